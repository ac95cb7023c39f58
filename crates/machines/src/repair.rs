//! What the state machines need when the loss of entries of their logs is accepted.
//!
//! Lost entries may have given out ids and epochs that are still in use. So a controller or a
//! coordinator whose log has an unknown end gets a new applied state, as after a recovery. It is
//! stored with the repair, and no entry records it: that is right only for a group's only member.

mod damaged_log;
mod lost_tails;
mod members;
mod transactions;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
pub use damaged_log::{Replicated, replicated_logs};
use highwater_consensus::Members;
use highwater_controller::{
    self as controller, ClusterImage, ControllerMachine, is_controller_log,
};
use highwater_coordinator::{self as coordinator, CoordinatorMachine};
use highwater_partition::{self as partition, PartitionMachine};
use highwater_proto::CollectTree as _;
use highwater_storage::{
    AppliedState, Frame, FrameKind, LogId, Offset, RaftIndex, RecoveredLog, Repair,
};
pub use members::is_sole_voter;
use members::{is_alone, replica_of};
pub use transactions::Settlement;
use uuid::Uuid;

use crate::tail::events;

/// What the operator has to see to after a repair.
#[derive(Debug, PartialEq, Eq)]
pub struct Aftermath {
    /// Whether the controller goes back, perhaps to a retention that deletes more.
    pub loses_configs: bool,
    /// Whether a coordinator goes back, and with it committed offsets and transactions.
    pub loses_commits: bool,
    /// Whether the controller's log has lost entries that other brokers may have.
    pub needs_recovery: bool,
    /// The logs of partitions that cannot vote beside their other replicas any more.
    pub out_of_group: Vec<LogId>,
    /// Whether transactional producers must be stopped, because they cannot be fenced.
    pub has_unfenced_producers: bool,
}

impl Aftermath {
    /// What [`accept_loss`] will return, unless a log cannot be replayed.
    pub fn expected(plan: &Repair, image: Option<&ClusterImage>, settlement: &Settlement) -> Self {
        let due = Amendments::of(plan, image, settlement);
        let is_amendable = |log: &LogId| {
            let mut logs = plan.logs().iter();
            logs.any(|it| it.log.id() == *log && is_alone(it))
        };
        Self {
            loses_configs: due.controller.is_some(),
            loses_commits: due.loses_commits,
            needs_recovery: !due.controller.iter().all(is_amendable),
            out_of_group: lost_tails::out_of_group(plan),
            has_unfenced_producers: due.has_unknown_coordinators
                || !due.coordinators.iter().all(is_amendable),
        }
    }
}

/// The logs that need a new applied state.
struct Amendments {
    controller: Option<LogId>,
    coordinators: BTreeSet<LogId>,
    /// Whether one of those goes back, and is not only fenced.
    loses_commits: bool,
    /// The entry that names them may be lost.
    has_unknown_coordinators: bool,
}

impl Amendments {
    fn of(plan: &Repair, image: Option<&ClusterImage>, settlement: &Settlement) -> Self {
        let must_fence = |log: &LogId| settlement.fences_producers || is_shortened(plan, *log);
        let may_be_one = |it: &RecoveredLog| is_shortened(plan, it.log.id()) && may_coordinate(it);
        let coordinators = image.and_then(coordinator_logs);
        let controller = controller_log(plan.logs()).map(|it| it.log.id());
        Self {
            controller: controller.filter(|log| is_shortened(plan, *log)),
            loses_commits: (coordinators.iter().flatten()).any(|log| is_shortened(plan, *log)),
            has_unknown_coordinators: coordinators.is_none()
                && (!settlement.in_doubt.is_empty() || plan.logs().iter().any(may_be_one)),
            coordinators: coordinators
                .into_iter()
                .flatten()
                .filter(must_fence)
                .collect_tree(),
        }
    }
}

fn is_shortened(plan: &Repair, log: LogId) -> bool {
    plan.findings()
        .iter()
        .any(|it| it.log == log && it.unknown_tail)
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
    let due = Amendments::of(&plan, image, &settlement);
    let (mut unfenced, mut states) = (due.coordinators, settlement.states);
    let mut shortened = unfenced.clone();
    shortened.retain(|log| is_shortened(&plan, *log));
    let mut fence = |found: &RecoveredLog| {
        let log = unfenced.get(&found.log.id())?;
        // A count of the repairs would not do, because the loss may have taken it back.
        let repair_id = shortened
            .contains(log)
            .then(|| Uuid::new_v4().as_fields().0.max(1));
        retire_producers(found, repair_id).inspect(|_| _ = unfenced.remove(&found.log.id()))
    };
    // Logs that keep their end come first: a repair that is killed may find no loss the next time.
    let early = plan
        .logs()
        .iter()
        .filter(|it| !is_shortened(&plan, it.log.id()));
    states.extend(early.filter_map(|found| Some((found.log.id(), fence(found)?))));
    let out_of_group = lost_tails::out_of_group(&plan);
    let tails = lost_tails::of(&plan);
    plan.advance(states, &tails)?;
    let repaired: BTreeSet<_> = plan.findings().iter().map(|it| it.log).collect_tree();
    let mut needs_recovery = false;
    plan.execute_with(applied_offset, |logs| {
        for found in logs {
            if repaired.contains(&found.log.id())
                && let Some(index) = members::last_committed_change(found)
            {
                found.log.restore_commit(index);
            }
            let is_controller = due.controller == Some(found.log.id());
            let amended = if is_controller {
                skip_ids(found)
            } else {
                fence(found)
            };
            match amended {
                Some(applied) => found.applied = applied,
                None if is_controller => needs_recovery = true,
                None => {}
            }
        }
    })?;
    Ok(Aftermath {
        loses_configs: due.controller.is_some(),
        loses_commits: due.loses_commits,
        needs_recovery,
        out_of_group,
        has_unfenced_producers: due.has_unknown_coordinators || !unfenced.is_empty(),
    })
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
    let (mut machine, frames) = (controller_of(found)?, unapplied(found)?);
    for entry in events(&frames) {
        machine.apply(&entry).ok()?;
    }
    state_after(
        found,
        &frames,
        machine
            .image()
            .after_lost_entries(Uuid::new_v4())?
            .snapshot(),
    )
}

/// `None` if the state stays as it is.
fn retire_producers(found: &RecoveredLog, repair_id: Option<u32>) -> Option<AppliedState> {
    let limits = coordinator::Limits::default();
    let machine = CoordinatorMachine::new(&found.applied.snapshot, limits).ok()?;
    let frames = unapplied(found)?;
    let snapshot = machine.snapshot_after_lost_entries(events(&frames), repair_id);
    state_after(found, &frames, snapshot.ok()?)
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
pub fn latest_image(logs: &[RecoveredLog]) -> Option<ClusterImage> {
    let found = controller_log(logs)?;
    let mut machine = controller_of(found)?;
    drop(events(&readable(found)).try_for_each(|entry| machine.apply(&entry)));
    Some(ClusterImage::clone(machine.image()))
}

/// The same, unless other brokers may have entries that the controller's log here has lost.
pub fn trusted_image(logs: &[RecoveredLog]) -> Option<ClusterImage> {
    let found = controller_log(logs)?;
    // A replacement is behind until it has the entry that registers it.
    let own = replica_of(found);
    let is_filled = |image: &ClusterImage| image.controller_replicas().any(|at| at.id == own);
    latest_image(logs).filter(|image| is_whole(found) && is_filled(image) || is_alone(found))
}

/// Whether a log of events has lost none, also not in a repair that is over or was killed.
fn is_whole(found: &RecoveredLog) -> bool {
    let has_all = |frames: Vec<Frame>| frames.iter().all(|it| it.kind != FrameKind::Lost);
    found.damage.is_none()
        && found.log.lost_tail().is_none()
        && unapplied(found).is_some_and(has_all)
}

fn controller_log(logs: &[RecoveredLog]) -> Option<&RecoveredLog> {
    logs.iter().rfind(|it| is_controller_log(it))
}

/// The frames after the applied state that can be read.
fn readable(found: &RecoveredLog) -> Vec<Frame> {
    let indexes = (found.applied.index.next().0..=found.log.last_index().0).map(RaftIndex);
    let frames = indexes.filter_map(|at| found.log.frames(at..at.next()).next()?.ok());
    frames.collect()
}

fn controller_of(found: &RecoveredLog) -> Option<ControllerMachine> {
    ControllerMachine::new(&found.applied.snapshot, controller::Limits::default()).ok()
}

/// The frames after the applied state; `None` if they cannot be read.
fn unapplied(found: &RecoveredLog) -> Option<Vec<Frame>> {
    let indexes = found.applied.index.next()..found.log.last_index().next();
    found.log.frames(indexes).map(Result::ok).collect()
}

/// The applied state after `frames` with this `snapshot`, if the group has no other member.
fn state_after(found: &RecoveredLog, frames: &[Frame], snapshot: Bytes) -> Option<AppliedState> {
    let mut applied = found.applied.clone();
    applied.conf_state = Members::conf_state_after(&applied, frames.iter()).ok()?;
    if let Some(last) = frames.last() {
        (applied.index, applied.term) = (last.index, last.term);
    }
    applied.snapshot = snapshot;
    let is_alone = Members::as_of(&applied).is_alone(replica_of(found));
    is_alone.then_some(applied)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use highwater_controller::{DIRECTORY, FOUNDING_REPLICA};
    use highwater_storage::fs::SimFs;
    use highwater_storage::{Config, LogSpec, Store};

    use super::*;

    #[test]
    fn a_replica_of_the_controller_that_is_not_filled_yet_is_not_trusted() {
        let config = Config {
            journal_file_bytes: 64 << 10,
            min_free_bytes: 0,
            reserve_bytes: 0,
            ..Config::default()
        };
        let opened = Store::open(Arc::new(SimFs::new(1)), Box::new(|| 1), config);
        let store = opened.unwrap().store;
        for (id, is_trusted) in [(FOUNDING_REPLICA.0, true), (9, false)] {
            let spec = LogSpec {
                directory: format!("{DIRECTORY}{id}"),
                max_segment_bytes: 64 << 10,
                write_caching: false,
            };
            let applied = AppliedState {
                conf_state: Members::of_voters([FOUNDING_REPLICA]).encode().unwrap(),
                ..AppliedState::default()
            };
            let mut turn = store.turn();
            let log = store.create_log(&mut turn, LogId(id), spec, applied.clone());
            store.submit(turn);
            let logs = [RecoveredLog {
                log: log.unwrap(),
                applied,
                damage: None,
            }];
            assert!(latest_image(&logs).is_some());
            assert_eq!(trusted_image(&logs).is_some(), is_trusted);
        }
    }
}
