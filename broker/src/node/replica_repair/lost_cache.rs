//! The findings about `write.caching` partitions after a power loss.

use std::ops::Range;

use highwater_storage::{LostTail, Offset};

use crate::health::{HealthFinding, HealthState, finding};
use crate::partition::PartitionRole;
use crate::replica::HostedPartition;

/// What a local replica may have lost with the page cache, or has skipped for that reason.
pub(super) fn finding_of(here: &HostedPartition) -> Option<HealthFinding> {
    let shared = &here.shared;
    if shared.role() == PartitionRole::Quarantined {
        return None;
    }
    let whose = || format!("partition {} of topic {}", here.index, here.topic.name);
    if let Some(lost) = here.reader.lost_tail() {
        return Some(unsettled(&whose(), lost));
    }
    let skipped = shared.skipped()?;
    let matters = shared.config().write_caching && skipped.end > shared.log_start();
    matters.then(|| settled(&whose(), &skipped))
}

fn unsettled(whose: &str, lost: LostTail) -> HealthFinding {
    let message = format!(
        "the replica of {whose} may have lost its records from offset {} on: they were only in \
         memory (write.caching) when the machine stopped. It catches up with a leader. Unless half \
         of the replicas kept their memory, one is elected only when all are up, so that the most \
         complete one wins: start their brokers. If one is gone for good, `highwater cluster \
         recover` continues without it",
        lost.from_offset
    );
    finding(HealthState::Warning, "CACHE_LOST", message)
}

fn settled(whose: &str, skipped: &Range<Offset>) -> HealthFinding {
    let Range { start, end } = skipped;
    let message = format!(
        "{whose} may have lost acknowledged records from offset {start} on: they were only in \
         memory (write.caching) when the machine stopped. It takes records again, from offset \
         {end} on, so that no offset is given twice. Produce the lost records again if they are \
         needed. This stays until the broker restarts, or the partition starts at that offset"
    );
    finding(HealthState::Warning, "OFFSETS_SKIPPED", message)
}
