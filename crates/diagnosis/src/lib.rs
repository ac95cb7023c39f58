//! How a cluster looks, and why a partition does or does not move.
//!
//! [`view`] and [`top`] make the documents of `docs/reference/json.md` from the client's answers.
//!
//! [`Brokers::explain_topics`] and [`explain_group`] say why. `gather` queries brokers and the
//! coordinator for `facts`; `partition`, `group` and `queue` are pure rules that derive a
//! diagnosis. Facts gathered at different times may conflict; the first rule that applies then
//! decides.

mod bucket;
mod cause;
mod classic;
mod count;
mod explain;
mod facts;
mod gather;
mod group;
mod line;
mod partition;
mod queue;
mod shell;
pub mod top;
mod transaction;
pub mod view;

pub use cause::Progress;
pub use count::Accuracy;
pub use explain::explain_group;
pub use gather::{Brokers, now_ms};
use highwater_client::age;
pub use line::Line;
pub use shell::quoted;

#[cfg(test)]
mod tests;
