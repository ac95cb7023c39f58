//! Why a partition does or does not move.
//!
//! [`Brokers::explain_topic`] and [`explain_group`] answer. `gather` asks brokers and coordinator;
//! what they say is put down as `facts`; `partition` and `group` are rules that make one verdict of
//! it and are pure. Facts that contradict each other, because they were asked for one after the
//! other, give a verdict all the same: that of the first rule that applies.

pub mod age;
mod cause;
mod classic;
mod explain;
mod facts;
mod gather;
mod group;
mod line;
mod partition;
pub mod question;
mod transaction;

pub use cause::Progress;
pub use explain::explain_group;
pub use gather::{Brokers, now_ms};
pub use line::Line;

#[cfg(test)]
mod tests;
