//! What to copy, and how.

use std::collections::BTreeMap;
use std::time::Duration;

/// Settings of a [`Mirror`](crate::Mirror).
#[derive(Clone, Debug)]
pub struct Options {
    /// Keeps copying, instead of stopping at the end offsets seen at the start.
    pub follow: bool,
    /// Checks and measures, and writes nothing.
    pub dry_run: bool,
    /// Gives each record its offset in the source. The target must be Highwater.
    pub keep_offsets: bool,
    /// Continues a copy that was finished, if nothing else has written to the target.
    pub resume: bool,
    /// Put before the name of each topic in the target.
    pub prefix: String,
    /// Replicas of the topics that are created; `None` for the target's default.
    pub replicas: Option<u32>,
    /// Configs of the topics that are created, in place of the source's.
    pub configs: BTreeMap<String, String>,
    /// The groups whose offsets are copied.
    pub groups: Groups,
    /// Time between two checks for new commits, topics, partitions and configs.
    pub interval: Duration,
    /// How long an operation is retried; `None` for no limit.
    pub timeout: Option<Duration>,
    /// Partitions that are copied at the same time, at least one. It bounds memory and connections.
    pub parallel: usize,
}

/// A choice of consumer groups.
#[derive(Clone, Debug)]
pub enum Groups {
    /// Every group with an offset in a copied topic.
    All,
    /// These groups only.
    Named(Vec<String>),
}
