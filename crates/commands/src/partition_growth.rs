//! Guards compacted topics against more partitions.
//!
//! Compaction works within one partition. More partitions send a key to another one, where neither
//! a new value nor a tombstone replaces the value that the old partition holds.

use clap::Args;
use highwater_client::{Reason, TopicDescription};

use crate::failure::Failure;
use crate::retention_change::{POLICY, is_compacted, may_hold_records};

/// The option of the commands that add partitions.
#[derive(Debug, Args)]
pub(crate) struct Growth {
    /// Add partitions even to a compacted topic that has records. Keys then move to other
    /// partitions, and their old values are never removed
    #[arg(long)]
    force: bool,
}

impl Growth {
    /// Refuses to add partitions to a topic for which [`strands_keys`] is true, unless forced.
    pub(crate) fn check_forced(&self, what: &str) -> Result<(), Failure> {
        if self.force {
            return Ok(());
        }
        let why = "it is compacted: keys would move to other partitions, where neither updates nor \
                   tombstones replace their old values";
        Err(Failure::new(what, why)
            .because(Reason::PolicyViolation)
            .remedy("create a topic with more partitions, and copy the records to it")
            .remedy("to add them anyway: --force (over HTTP: force=true)"))
    }
}

/// Whether more partitions could leave values of this topic where no later record replaces them.
pub(crate) fn strands_keys(topic: &TopicDescription) -> bool {
    let is_compacted = match topic.configs.get(POLICY.0) {
        Some(policy) => is_compacted(Some(policy)),
        // The user may not see the configs.
        None => topic.partitions.iter().any(|it| it.compaction().is_some()),
    };
    is_compacted && may_hold_records(topic)
}
