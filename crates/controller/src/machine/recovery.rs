//! Validates the unclean recovery of a partition from one replica.
//!
//! An operator has declared the other replicas permanently lost. The controller checks that the
//! request matches the current partition, that the partition needs recovery, and that the replicas
//! really are lost. A briefly unreachable broker is not lost: it may hold the only copy of some
//! records, and return at any moment.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_consensus::Members;
use highwater_consensus::machine::Decision;
use highwater_proto::{BrokerId, CollectTree as _, PartitionIndex, TopicId};

use super::{ControllerMachine, Decided, propose};
use crate::command::{RecoverPartition, RecoveryReport, Response, Trace};
use crate::error::Error;
use crate::event::Event;
use crate::image::{Broker, BrokerState, ClusterImage, Topic};
use crate::partition::{Partition, Recovery, ReplicaAssignment};

/// A broker unreachable for this long counts as lost. Longer than a restart or a machine migration.
const LOST_AFTER: Duration = Duration::from_secs(60);
/// The same for a broker named in `replace` or `decommission`. Longer than a machine stalls.
pub const AWAY_AFTER: Duration = Duration::from_secs(5);

impl ClusterImage {
    /// How long a broker must be unreachable before its replicas count as lost.
    pub fn lost_after(&self, broker: BrokerId) -> Duration {
        let is_named = |broker: &Arc<Broker>| broker.state != BrokerState::Active;
        match self.broker(broker).is_some_and(is_named) {
            true => AWAY_AFTER,
            false => LOST_AFTER,
        }
    }

    /// Checks that each abandoned replica is lost: its data directory is gone, it is unusable, or
    /// its broker has been unreachable long enough.
    ///
    /// # Errors
    /// The first broker that may hold it, and what to do.
    pub fn check_lost(
        &self,
        partition: &Partition,
        command: &RecoverPartition,
    ) -> Result<(), String> {
        let given_up = partition.one_per_broker();
        let given_up = given_up.filter(|at| command.lost.contains(&at.broker));
        for ReplicaAssignment { broker, .. } in
            given_up.filter(|at| !partition.lost.contains(&at.id))
        {
            match command.traces.get(broker) {
                Some(Trace::Useless) => {}
                Some(Trace::Silent(silence)) if *silence >= self.lost_after(*broker) => {}
                Some(Trace::Silent(silence)) => {
                    return Err(format!(
                        "broker {broker} sent a heartbeat {:.1} s ago and may return with its \
                         data. It counts as lost after {} s without a heartbeat; if its disk is \
                         lost, run `highwater cluster replace {broker}`, and {} s are enough",
                        silence.as_secs_f64(),
                        LOST_AFTER.as_secs(),
                        AWAY_AFTER.as_secs()
                    ));
                }
                Some(Trace::Held) | None => {
                    return Err(format!(
                        "broker {broker} is up and its replica is not known to be corrupt, so no \
                         recovery is needed"
                    ));
                }
            }
        }
        Ok(())
    }
}

impl ControllerMachine {
    pub(super) fn recover_partition(&self, command: &RecoverPartition) -> Decided {
        let view = self.view();
        let topic = self.find_any(&command.topic, command.topic_id)?;
        let index = command.partition;
        let partition = topic.partition(index).ok_or(Error::UnknownPartition {
            topic: topic.name.clone(),
            partition: index,
        })?;
        let cannot = |problem: String| {
            let (topic, partition) = (topic.name.clone(), index);
            Err(Error::CannotRecover {
                topic,
                partition,
                problem,
            })
        };
        if partition.epoch != command.epoch {
            return cannot(
                "its replicas changed since it was inspected: inspect it again".to_owned(),
            );
        }
        let Some(survivor) = partition.everybody().find(|at| at.id == command.survivor) else {
            return cannot(format!(
                "replica {} does not belong to this partition",
                command.survivor.0
            ));
        };
        let is_empty = view.beginner(topic, partition) == Some(*survivor);
        let is_lost = partition.lost.contains(&survivor.id) && !is_empty;
        if is_lost || command.lost.contains(&survivor.broker) {
            return cannot(format!("replica {} is lost", survivor.id.0));
        }
        let held_by: BTreeSet<_> = partition.everybody().map(|at| at.broker).collect_tree();
        if let Some(stranger) = command.lost.difference(&held_by).next() {
            return cannot(format!("broker {stranger} holds no replica of it"));
        }
        let checked = check_needed(topic, partition, command)
            .and_then(|()| view.check_seeded(topic, command))
            .and_then(|()| view.check_lost(partition, command));
        if let Err(problem) = checked {
            return cannot(problem);
        }
        let mut lost = command.lost.clone();
        if is_empty {
            // So its broker knows that it is to begin without a log.
            lost.insert(survivor.broker);
        }
        let mut events = match partition.replicas.contains(survivor) {
            true => Vec::new(),
            false => end_move(topic.id, index, partition),
        };
        events.push(Event::PartitionRecovered {
            topic_id: topic.id,
            partition: index,
            group: view.next.group,
            survivor: survivor.id,
            recovery: Recovery {
                lost,
                log_end_offset: command.log_end_offset,
                has_begun: false,
            },
            is_lossy: command.is_lossy,
        });
        Ok(propose(&events, Response::Done))
    }

    /// A report may be repeated or stale.
    pub(super) fn report_recovery(&self, report: &RecoveryReport) -> Decision<Response> {
        let partition = self.view().partition(report.topic_id, report.partition);
        let recovery = partition
            .filter(|partition| partition.group == report.group)
            .and_then(|partition| partition.recovery.as_ref());
        if recovery.is_none_or(|recovery| recovery.has_begun) {
            return self.unchanged(Response::Done);
        }
        let reported = Event::RecoveryReported {
            topic_id: report.topic_id,
            partition: report.partition,
        };
        propose(&[reported], Response::Done)
    }
}

/// Checks that the partition may be unable to go on without a recovery. Where that depends on the
/// state of the survivor, its broker has checked it.
fn check_needed(
    topic: &Topic,
    partition: &Partition,
    command: &RecoverPartition,
) -> Result<(), String> {
    let failed = command
        .traces
        .iter()
        .filter(|(_, it)| **it == Trace::Useless);
    let out = failed.map(|(broker, _)| broker).chain(&command.lost);
    let running = partition.running_without(&out.copied().collect_tree());
    let ids = |replicas: &[ReplicaAssignment]| Vec::from_iter(replicas.iter().map(|at| at.id));
    // While its voters change, it needs a majority of the new ones too.
    let target = partition.reassignment.as_ref().map(|it| ids(&it.target));
    let members = Members {
        voters: ids(&partition.replicas),
        outgoing: target.unwrap_or_default(),
        learners: Vec::new(),
    };
    let all = members.voters.len();
    let left = members.voters.iter().filter(|id| running.contains(id));
    let left = left.count();
    // After a power loss a cached partition may need all its replicas.
    let lacks_cached = topic.config.write_caching && left < all;
    // The log of an only replica may have lost the entries by which the others left.
    let is_alone = members.voters == [command.survivor];
    if members.have_majority(|id| running.contains(id)) && !lacks_cached && !is_alone {
        return Err(format!(
            "{left} of {all} replicas remain. That is a majority, so no recovery is needed"
        ));
    }
    Ok(())
}

/// Makes the replicas that a move adds the partition's own, so that one can be the survivor for
/// brokers of any version. Those that leave count as removed at once, so that nobody deletes them.
fn end_move(topic_id: TopicId, index: PartitionIndex, partition: &Partition) -> Vec<Event> {
    let ended = Event::ReassignmentEnded {
        topic_id,
        partition: index,
        is_done: true,
    };
    let leaving = partition.removing();
    let forgotten = leaving.map(|at| Event::ReplicaRemovalReported { replica: at.id });
    std::iter::once(ended).chain(forgotten).collect()
}
