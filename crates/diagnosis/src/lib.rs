//! Why a partition does or does not move.
//!
//! [`Brokers::explain_topic`] and [`explain_group`] are the entry points. `gather` queries brokers
//! and the coordinator for `facts`; `partition` and `group` are pure rules that derive a verdict.
//! Facts gathered at different times may conflict; the first rule that applies then decides.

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
