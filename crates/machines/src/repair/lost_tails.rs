//! What a repair notes at the end of each log, for the start of its replica to act on.

use std::collections::BTreeMap;

use highwater_controller::is_controller_log;
use highwater_proto::CollectTree as _;
use highwater_storage::{Finding, LogId, LostTail, Offset, RecoveredLog, Repair, TailKind};

use super::{Replicated, applied_offset, replicated_logs};

/// The lost tails of the damaged logs.
pub(super) fn of(plan: &Repair) -> BTreeMap<LogId, LostTail> {
    let replicated = replicated_logs(plan);
    let tail = |(finding, found): (&Finding, &RecoveredLog)| {
        // A cancelled move leaves the log as its partition's only replica.
        let is_replicated = replicated
            .get(&finding.log)
            .is_some_and(|why| *why != Replicated::CancelledMove);
        Some((finding.log, tail_of(finding, found, is_replicated)?))
    };
    plan.damaged_logs().filter_map(tail).collect_tree()
}

/// The logs of partitions that must not vote in their groups again.
pub(super) fn out_of_group(plan: &Repair) -> Vec<LogId> {
    let tails = of(plan);
    let partitions = plan.logs().iter().filter(|it| !is_controller_log(it));
    let has_left = |log: &LogId| tails.get(log).map(|it| it.kind) == Some(TailKind::OutOfGroup);
    partitions.map(|it| it.log.id()).filter(has_left).collect()
}

fn tail_of(finding: &Finding, found: &RecoveredLog, is_replicated: bool) -> Option<LostTail> {
    let end = found
        .log
        .next_offset()
        .max(applied_offset(found).unwrap_or_default());
    // Raft never needs an applied entry for an election, so a replica that lacks only such entries
    // keeps its vote.
    let applied_end = found.applied.index.next();
    let may_vote = !finding.unknown_tail
        && !finding.hard_state_in_doubt
        && finding.missing.iter().all(|hole| hole.to <= applied_end);
    if is_replicated && !may_vote {
        return Some(LostTail {
            kind: TailKind::OutOfGroup,
            ..LostTail::of_unknown_length(end)
        });
    }
    if finding.unknown_tail {
        return Some(LostTail::of_unknown_length(end));
    }
    // The end is intact. One skipped offset changes the loss epoch, which tells those who depend on
    // the partition. A log without offsets has no such readers.
    let mut tail = LostTail::of_one_offset(end);
    if is_replicated {
        tail.kind = TailKind::Intact;
    }
    (end > Offset(0)).then_some(tail)
}
