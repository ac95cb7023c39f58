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
    /// Whether records keep their offsets.
    pub offsets: Offsets,
    /// Continues a copy that was finished, if nothing else has written to the target. Also accepts
    /// a source that has the same topics under a new cluster id.
    pub resume: bool,
    /// Notes in the links that the source's access control replaces the target's.
    pub replaces_access: bool,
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

/// Whether records keep their offsets. That is decided for each partition when it begins to follow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Offsets {
    /// They do if the target is Highwater, unless an earlier copy of the topic has renumbered them.
    /// A partition fails if its offsets are taken in the target.
    Default,
    /// They must, so a copy that has renumbered them fails too.
    Keep,
    /// A new copy closes the gaps. An existing one is renumbered where its offsets are taken.
    Renumber,
}

/// A choice of consumer groups.
#[derive(Clone, Debug)]
pub enum Groups {
    /// Every group with an offset in a copied topic.
    All,
    /// These groups only.
    Named(Vec<String>),
}
