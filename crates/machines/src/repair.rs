//! What the state machines need when the loss of entries of their logs is accepted.
//!
//! Lost entries may have given out ids and epochs that are still in use. So a controller or a
//! coordinator whose log has an unknown end gets a new applied state, as after a recovery. It is
//! stored with the repair, and no entry records it: that is right only for a group's only member.

mod damaged_log;
mod transactions;

use bytes::Bytes;
pub use damaged_log::replicated_logs;
use highwater_consensus::machine::{CommittedEntry, EntryKind};
use highwater_consensus::{Members, ReplicaId};
use highwater_controller::{
    self as controller, ClusterImage, ControllerMachine, is_controller_log,
};
use highwater_coordinator::{self as coordinator, CoordinatorMachine};
use highwater_partition::{self as partition, PartitionMachine};
use highwater_storage::{Frame, FrameKind, LogId, Offset, RecoveredLog, Repair};
pub use transactions::Settlement;

/// What the operator has to see to after a repair.
#[derive(Debug, Default)]
pub struct Aftermath {
    /// Whether the controller's log has lost entries that other brokers may have.
    pub needs_recovery: bool,
    /// The logs of coordinators whose producers could not be fenced.
    pub unfenced: Vec<LogId>,
}

/// Accepts the loss of all findings, durably.
///
/// # Errors
/// As [`Repair::execute`].
pub fn accept_loss(
    mut plan: Repair,
    settlement: Settlement,
) -> highwater_storage::Result<Aftermath> {
    plan.advance(settlement.states)?;
    let shortened = plan.findings().iter().filter(|it| it.unknown_tail);
    let shortened = Vec::from_iter(shortened.map(|it| it.log));
    let mut aftermath = Aftermath::default();
    plan.execute_with(applied_offset, |logs| {
        let Some(found) = logs.iter_mut().rfind(|it| is_controller_log(it)) else {
            return;
        };
        let controller = controller_of(found);
        let image = controller.as_ref().map(ControllerMachine::image);
        aftermath.needs_recovery = shortened.contains(&found.log.id())
            && image.and_then(|image| skip_ids(found, image)).is_none();
        let coordinators = image
            .and_then(|it| coordinator_logs(it))
            .unwrap_or_default();
        for found in logs {
            let log = found.log.id();
            let has_lost_epochs = coordinators.contains(&log) && shortened.contains(&log);
            if has_lost_epochs && retire_producers(found).is_none() {
                aftermath.unfenced.push(log);
            }
        }
    })?;
    Ok(aftermath)
}

fn applied_offset(found: &RecoveredLog) -> Option<Offset> {
    // The snapshot of a coordinator is refused, or has no offset.
    let machine = PartitionMachine::new(&found.applied.snapshot, partition::Limits::default());
    let machine = machine.ok().filter(|_| !is_controller_log(found))?;
    Some(machine.state().next_offset)
}

/// `None` if the state stays as it is.
fn skip_ids(found: &mut RecoveredLog, image: &ClusterImage) -> Option<()> {
    replace_state(found, image.after_lost_entries()?.snapshot())
}

/// `None` if the state stays as it is.
fn retire_producers(found: &mut RecoveredLog) -> Option<()> {
    let limits = coordinator::Limits::default();
    let machine = CoordinatorMachine::new(&found.applied.snapshot, limits).ok()?;
    let snapshot = machine.snapshot_after_lost_entries(events(unapplied(found)?));
    replace_state(found, snapshot.ok()?)
}

fn coordinator_logs(image: &ClusterImage) -> Option<Vec<LogId>> {
    let partitions = &image.coordinators()?.partitions;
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
    let indexes = found.applied.index.next()..found.log.last_index().next();
    found.log.frames(indexes).map(Result::ok).collect()
}

/// As of the applied state.
fn is_sole_member(found: &RecoveredLog) -> bool {
    Members::as_of(&found.applied) == Members::of_voters([ReplicaId(found.log.id().0)])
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
    let frames = unapplied(found)?;
    if !is_sole_member(found) || frames.iter().any(|it| it.kind == FrameKind::ConfChange) {
        return None;
    }
    let applied = &mut found.applied;
    if let Some(last) = frames.last() {
        (applied.index, applied.term) = (last.index, last.term);
    }
    applied.snapshot = snapshot;
    Some(())
}
