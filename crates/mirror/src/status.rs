//! What a mirror reports while it runs.

use std::time::Duration;

use crate::Error;

/// An event to report to the user immediately.
#[derive(Clone, Debug)]
pub enum Event {
    /// Information; the copy continues.
    Note(String),
    /// A topic, partition or group failed. The others continue.
    Failed {
        /// What could not be copied, such as `topic "orders"`.
        subject: String,
        /// Why.
        error: Error,
    },
}

/// How far the copy of a topic is.
#[derive(Clone, Debug, Default)]
pub struct TopicStatus {
    /// The topic's name in the source.
    pub topic: String,
    /// Its number of partitions.
    pub partitions: u32,
    /// Records copied since this run began.
    pub records: u64,
    /// Source offsets that remain, as last seen. `None` until every partition was measured.
    pub lag: Option<u64>,
    /// Time since every partition was last known to be complete, or else since the run began.
    pub behind: Duration,
    /// The groups whose offsets in this topic were copied.
    pub groups: Vec<String>,
}
