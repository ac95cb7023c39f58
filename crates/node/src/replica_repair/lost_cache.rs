//! The findings about `write.caching` partitions after a power loss.

use std::ops::Range;

use highwater_machines::HostedPartition;
use highwater_net::health::{HealthFinding, HealthState, finding};
use highwater_partition::PartitionRole;
use highwater_proto::{FindingReason, SortIndirect as _};
use highwater_storage::LostTail;

/// Partitions that get a finding of their own for one reason. A power loss hits all at once.
const MAX_LISTED: usize = 20;
const CAUSE: &str =
    "they were not synced (write.caching) when the machine stopped or their file was corrupted";

/// What the local replicas may have lost with the page cache, or have skipped for that reason.
pub(super) fn findings<'a>(
    replicas: impl Iterator<Item = &'a HostedPartition>,
) -> Vec<HealthFinding> {
    abridged(replicas.filter_map(finding_of).collect())
}

fn abridged(mut all: Vec<HealthFinding>) -> Vec<HealthFinding> {
    all.sort_indirect_by(|a, b| (&a.reason, &a.message).cmp(&(&b.reason, &b.message)));
    let mut listed = Vec::new();
    for alike in all.chunk_by(|a, b| a.reason == b.reason) {
        listed.extend(alike.iter().take(MAX_LISTED).cloned());
        if let Some(next) = alike.get(MAX_LISTED) {
            let (count, more) = (alike.len(), alike.len() - MAX_LISTED);
            let message = format!(
                "{count} partitions on this broker may have lost their last records, \
                 of which {more} are not listed"
            );
            listed.push(finding(next.state, next.reason, message));
        }
    }
    listed
}

fn finding_of(here: &HostedPartition) -> Option<HealthFinding> {
    let shared = &here.shared;
    if shared.role() == PartitionRole::Quarantined {
        return None;
    }
    let whose = || format!("partition {} of topic {}", here.index, here.topic.name);
    // An only replica settles its lost tail by itself within a second.
    if let Some(lost) = here.reader.lost_tail().filter(|_| !here.is_sole_replica) {
        return Some(unsettled(&whose(), lost));
    }
    let skipped = shared.recent_loss()?.offsets;
    let matters = shared.config().write_caching && skipped.end > shared.log_start().0;
    matters.then(|| settled(&whose(), &skipped))
}

fn unsettled(whose: &str, lost: LostTail) -> HealthFinding {
    let message = format!(
        "the replica of {whose} may have lost its records from offset {} on: {CAUSE}. It catches \
         up with a leader. Unless half of the replicas kept their memory, one is elected only when \
         all are up, so that the most complete one wins: start their brokers. If one is gone for \
         good, `highwater cluster recover` continues without it",
        lost.from_offset
    );
    finding(HealthState::Warning, FindingReason::CacheLost, message)
}

fn settled(whose: &str, skipped: &Range<u64>) -> HealthFinding {
    let Range { start, end } = skipped;
    let message = format!(
        "{whose} may have lost acknowledged records from offset {start} on, as a topic with \
         write.caching does when the machine stops. It takes records again, from offset {end} on, \
         so that no offset is given twice. Produce the lost records again if they are needed. This \
         stays until the broker restarts, or the partition starts at that offset"
    );
    finding(HealthState::Warning, FindingReason::OffsetsSkipped, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_findings_of_many_partitions_are_counted() {
        let of = |index: u32| settled(&format!("partition {index}"), &(1..2));
        let listed = abridged((0..1_000).map(of).collect());
        assert_eq!(listed.len(), MAX_LISTED + 1);
        assert!(listed[MAX_LISTED].message.contains("980 are not listed"));
    }
}
