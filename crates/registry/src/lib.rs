//! The schema registry's state and rules. Pure.
//!
//! The state is the last value of each key of a compacted topic. Every broker that needs it follows
//! that log with a [`Follower`]. To change it, a broker has a [`Decider`] make records from what it
//! has read, and appends them on the condition that the log still ends there.
//!
//! - An id never names two schemas: the highest id is a record of its own, a schema that is
//!   removed leaves its GUID behind, and ids are skipped after a loss.
//! - What a schema refers to stays as long as that schema does.
//!
//! Who may do what is not decided here.

mod compatibility;
mod decider;
mod deletion;
mod error;
mod failover;
mod follower;
mod record;
mod registration;
mod registry;
mod settings;
#[cfg(test)]
mod tests;

pub use decider::{Decider, Decision, Limits, Models};
pub use error::{Error, Missing};
pub use follower::{Changes, Follower};
pub use record::{Record, UnreadableRecord};
pub use registration::Registration;
pub use registry::Registry;
pub use settings::SettingsChange;
