//! What the state machines need when the loss of entries of their logs is accepted.
//!
//! Lost entries may have given out ids and epochs that are still in use. So a controller or a
//! coordinator whose log has an unknown end gets a new applied state, as after a recovery. It is
//! stored with the repair, and no entry records it: that is right only for a group's only member.

mod damaged_log;
mod transactions;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
pub use damaged_log::replicated_logs;
use highwater_consensus::machine::{CommittedEntry, EntryKind};
use highwater_consensus::{Members, ReplicaId};
use highwater_controller::{
    self as controller, ClusterImage, ControllerMachine, is_controller_log,
};
use highwater_coordinator::{self as coordinator, CoordinatorMachine};
use highwater_partition::{self as partition, PartitionMachine};
use highwater_storage::{
    AppliedState, Frame, FrameKind, LogId, Offset, RaftIndex, RecoveredLog, Repair,
};
pub use transactions::Settlement;

/// What the operator has to see to after a repair.
#[derive(Debug, Default)]
pub struct Aftermath {
    /// Whether the controller's log has lost entries that other brokers may have.
    pub needs_recovery: bool,
    /// Whether transactional producers must be stopped, because they could not be fenced.
    pub has_unfenced_producers: bool,
}

/// Accepts the loss of all findings, durably. `image` is the [`latest_image`] of `plan`.
///
/// # Errors
/// As [`Repair::execute`].
pub fn accept_loss(
    mut plan: Repair,
    image: Option<&ClusterImage>,
    settlement: Settlement,
) -> highwater_storage::Result<Aftermath> {
    let Settlement {
        mut states,
        in_doubt,
        fences_producers,
        ..
    } = settlement;
    let shortened = plan.findings().iter().filter(|it| it.unknown_tail);
    let shortened = Vec::from_iter(shortened.map(|it| it.log));
    let must_fence = |log: &LogId| fences_producers || shortened.contains(log);
    let coordinators = image.and_then(coordinator_logs);
    // The entry that names them may be lost.
    let may_be_one = |it: &RecoveredLog| shortened.contains(&it.log.id()) && may_coordinate(it);
    let has_unknown_ones =
        coordinators.is_none() && (!in_doubt.is_empty() || plan.logs().iter().any(may_be_one));
    let mut unfenced = BTreeSet::from_iter(coordinators.into_iter().flatten().filter(must_fence));
    let mut fence = |found: &RecoveredLog| {
        unfenced.get(&found.log.id())?;
        retire_producers(found).inspect(|_| _ = unfenced.remove(&found.log.id()))
    };
    // Logs that keep their end come first: a repair that is killed may find no loss the next time.
    let early = plan
        .logs()
        .iter()
        .filter(|it| !shortened.contains(&it.log.id()));
    states.extend(early.filter_map(|found| Some((found.log.id(), fence(found)?))));
    plan.advance(states)?;
    let mut aftermath = Aftermath::default();
    plan.execute_with(applied_offset, |logs| {
        let controller = logs.iter_mut().rfind(|it| is_controller_log(it));
        if let Some(found) = controller.filter(|it| shortened.contains(&it.log.id())) {
            match skip_ids(found) {
                Some(applied) => found.applied = applied,
                None => aftermath.needs_recovery = true,
            }
        }
        for found in logs {
            if let Some(applied) = fence(found) {
                found.applied = applied;
            }
        }
    })?;
    aftermath.has_unfenced_producers = has_unknown_ones || !unfenced.is_empty();
    Ok(aftermath)
}

/// Whether the controller goes back, perhaps to a retention that deletes more.
pub fn loses_configs(plan: &Repair) -> bool {
    let mut damaged = plan.damaged_logs();
    damaged.any(|(finding, found)| finding.unknown_tail && is_controller_log(found))
}

/// What the logs hold, in words.
pub fn log_names(image: &ClusterImage) -> BTreeMap<LogId, String> {
    let mut names = BTreeMap::new();
    for topic in image.topics() {
        for (index, partition) in topic.numbered() {
            for replica in partition.replicas.iter().chain(partition.adding()) {
                let name = format!("partition {index} of topic {}", topic.name);
                names.insert(LogId(replica.id.0), name);
            }
        }
    }
    names
}

fn applied_offset(found: &RecoveredLog) -> Option<Offset> {
    // The snapshot of a coordinator is refused, or has no offset.
    let machine = PartitionMachine::new(&found.applied.snapshot, partition::Limits::default());
    let machine = machine.ok().filter(|_| !is_controller_log(found))?;
    Some(machine.state().next_offset)
}

/// `None` if the state stays as it is.
fn skip_ids(found: &RecoveredLog) -> Option<AppliedState> {
    let mut machine = controller_of(found)?;
    for entry in events(unapplied(found)?) {
        machine.apply(&entry).ok()?;
    }
    state_at_end(found, machine.image().after_lost_entries()?.snapshot())
}

/// `None` if the state stays as it is.
fn retire_producers(found: &RecoveredLog) -> Option<AppliedState> {
    let limits = coordinator::Limits::default();
    let machine = CoordinatorMachine::new(&found.applied.snapshot, limits).ok()?;
    let snapshot = machine.snapshot_after_lost_entries(events(unapplied(found)?));
    state_at_end(found, snapshot.ok()?)
}

fn coordinator_logs(image: &ClusterImage) -> Option<Vec<LogId>> {
    let partitions = &image.coordinators()?.partitions;
    let replicas = partitions.iter().flat_map(|it| &it.replicas);
    Some(replicas.map(|it| LogId(it.id.0)).collect())
}

/// A coordinator's log has no offsets.
fn may_coordinate(found: &RecoveredLog) -> bool {
    found.log.next_offset() == Offset(0) && !is_controller_log(found)
}

/// The metadata after all entries that can be read, up to one that needs a lost one.
pub fn latest_image(plan: &Repair) -> Option<ClusterImage> {
    let found = plan.logs().iter().rfind(|it| is_controller_log(it))?;
    let indexes = (found.applied.index.next().0..=found.log.last_index().0).map(RaftIndex);
    let frames = indexes.filter_map(|at| found.log.frames(at..at.next()).next()?.ok());
    let mut machine = controller_of(found)?;
    drop(events(frames.collect()).try_for_each(|entry| machine.apply(&entry)));
    Some(ClusterImage::clone(machine.image()))
}

fn controller_of(found: &RecoveredLog) -> Option<ControllerMachine> {
    ControllerMachine::new(&found.applied.snapshot, controller::Limits::default()).ok()
}

/// The frames after the applied state; `None` if they cannot be read.
fn unapplied(found: &RecoveredLog) -> Option<Vec<Frame>> {
    let indexes = found.applied.index.next()..found.log.last_index().next();
    found.log.frames(indexes).map(Result::ok).collect()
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

/// The applied state after the whole log with this `snapshot`, if the group has no other member.
fn state_at_end(found: &RecoveredLog, snapshot: Bytes) -> Option<AppliedState> {
    let frames = unapplied(found)?;
    let mut applied = found.applied.clone();
    applied.conf_state = Members::conf_state_after(&applied, frames.iter()).ok()?;
    if let Some(last) = frames.last() {
        (applied.index, applied.term) = (last.index, last.term);
    }
    applied.snapshot = snapshot;
    let is_alone = Members::as_of(&applied).is_alone(ReplicaId(found.log.id().0));
    is_alone.then_some(applied)
}
