//! What the state machines need when the loss of entries of their logs is accepted.
//!
//! Lost entries may have given out ids and epochs that are still in use. So a controller or a
//! coordinator whose log has an unknown end gets a new applied state, as after a recovery. It is
//! stored with the repair, and no entry records it: that is right only for a group's only member.

use std::collections::BTreeSet;

use bytes::Bytes;
use highwater_consensus::machine::{CommittedEntry, EntryKind};
use highwater_consensus::{Members, ReplicaId};
use highwater_controller::{self as controller, ControllerMachine, is_controller_log};
use highwater_coordinator::{self as coordinator, CoordinatorMachine};
use highwater_partition::{self as partition, PartitionMachine};
use highwater_storage::{Frame, FrameKind, LogId, Offset, RecoveredLog, Repair};

/// What the operator has to see to after a repair.
#[derive(Debug, Default)]
pub struct Aftermath {
    /// Whether the controller's log has lost entries that other brokers may have.
    pub needs_recovery: bool,
    /// The transactions whose end may be among the lost entries, by their first offsets.
    pub in_doubt: BTreeSet<(LogId, Offset)>,
}

/// Accepts the loss of all findings, durably.
///
/// # Errors
/// As [`Repair::execute`].
pub fn accept_loss(plan: Repair) -> highwater_storage::Result<Aftermath> {
    let shortened = plan.findings().iter().filter(|it| it.unknown_tail);
    let shortened = Vec::from_iter(shortened.map(|it| it.log));
    let repaired = BTreeSet::from_iter(plan.findings().iter().map(|it| it.log));
    let mut aftermath = Aftermath::default();
    plan.execute_with(applied_offset, |logs| {
        for found in logs.iter().filter(|it| repaired.contains(&it.log.id())) {
            let open = open_at_losses(found).into_iter();
            aftermath
                .in_doubt
                .extend(open.map(|first| (found.log.id(), first)));
        }
        let Some(controller) = logs.iter_mut().rfind(|it| is_controller_log(it)) else {
            return;
        };
        aftermath.needs_recovery =
            shortened.contains(&controller.log.id()) && skip_ids(controller).is_none();
        let mut coordinators = coordinator_logs(controller).unwrap_or_default();
        coordinators.retain(|log| shortened.contains(log));
        for found in logs
            .iter_mut()
            .filter(|it| coordinators.contains(&it.log.id()))
        {
            retire_producers(found);
        }
    })?;
    Ok(aftermath)
}

/// The first offsets of the transactions that are open where a partition's replay meets a loss.
fn open_at_losses(found: &RecoveredLog) -> Vec<Offset> {
    let frames = unapplied(found).unwrap_or_default();
    let is_lost = |at: usize| frames[at].kind == FrameKind::Lost;
    let losses =
        (0..frames.len()).filter(|at| is_lost(*at) && !at.checked_sub(1).is_some_and(is_lost));
    let open = losses.flat_map(|at| {
        let before = frames[..at].iter().cloned();
        partition::State::open_after(&found.applied.snapshot, before).unwrap_or_default()
    });
    open.map(|(open, _)| open.first_offset).collect()
}

fn applied_offset(found: &RecoveredLog) -> Option<Offset> {
    // The snapshot of a coordinator is refused, or has no offset.
    let machine = PartitionMachine::new(&found.applied.snapshot, partition::Limits::default());
    let machine = machine.ok().filter(|_| !is_controller_log(found))?;
    Some(machine.state().next_offset)
}

/// `None` if the state stays as it is.
fn skip_ids(found: &mut RecoveredLog) -> Option<()> {
    let image = controller_of(found)?.image().after_lost_entries()?;
    replace_state(found, image.snapshot())
}

/// `None` if the state stays as it is.
fn retire_producers(found: &mut RecoveredLog) -> Option<()> {
    let limits = coordinator::Limits::default();
    let machine = CoordinatorMachine::new(&found.applied.snapshot, limits).ok()?;
    let snapshot = machine.snapshot_after_lost_entries(events(unapplied(found)?));
    replace_state(found, snapshot.ok()?)
}

fn coordinator_logs(controller: &RecoveredLog) -> Option<Vec<LogId>> {
    let machine = controller_of(controller)?;
    let partitions = &machine.image().coordinators()?.partitions;
    let replicas = partitions.iter().flat_map(|it| &it.replicas);
    Some(replicas.map(|it| LogId(it.id.0)).collect())
}

/// The controller after its whole log.
fn controller_of(found: &RecoveredLog) -> Option<ControllerMachine> {
    let limits = controller::Limits::default();
    let mut machine = ControllerMachine::new(&found.applied.snapshot, limits).ok()?;
    for entry in events(unapplied(found)?) {
        machine.apply(&entry).ok()?;
    }
    Some(machine)
}

/// The frames after the applied state; `None` if they cannot be read.
fn unapplied(found: &RecoveredLog) -> Option<Vec<Frame>> {
    let (mut next, end) = (found.applied.index.next(), found.log.last_index().next());
    let mut frames = vec![];
    while next < end {
        frames.extend(found.log.read(next, end, u64::MAX).ok()?);
        next = frames.last()?.index.next();
    }
    Some(frames)
}

fn events(frames: Vec<Frame>) -> impl Iterator<Item = CommittedEntry> {
    let events = frames.into_iter().filter(|it| it.kind == FrameKind::Events);
    events.map(|frame| CommittedEntry {
        index: frame.index,
        term: frame.term,
        kind: EntryKind::Events,
        base_offset: frame.base_offset,
        data: frame.payload,
    })
}

/// Makes `snapshot` the state after the whole log, if the group has no other member.
fn replace_state(found: &mut RecoveredLog, snapshot: Bytes) -> Option<()> {
    let (frames, applied) = (unapplied(found)?, &mut found.applied);
    let was_alone = Members::as_of(applied) == Members::of_voters([ReplicaId(found.log.id().0)]);
    if !was_alone || frames.iter().any(|it| it.kind == FrameKind::ConfChange) {
        return None;
    }
    if let Some(last) = frames.last() {
        (applied.index, applied.term) = (last.index, last.term);
    }
    applied.snapshot = snapshot;
    Some(())
}
