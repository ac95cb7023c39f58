//! What the leaders of partitions do about moves. Each look ends what the one before began, so that
//! anything can happen in between.

use std::sync::Arc;

use highwater_consensus::machine::Role;
use highwater_consensus::{GroupId, MemberChange, ReplicaStatus, ShardOperation};
use highwater_controller::reassignment::{Step, steps};
use highwater_controller::{AWAY_AFTER, ClusterImage, Command, MembersReport, Partition};
use highwater_proto::{PartitionIndex, TopicId};
use highwater_storage::Term;
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::broker_of;
use crate::bug::Bug;
use crate::plan::NodeId;
use crate::process::Confirmation;
use crate::world::World;

/// What one process has begun.
#[derive(Default)]
pub(super) struct Moving {
    /// The partitions that it led when it asked the controller for this image.
    led: Vec<Led>,
    image: Arc<ClusterImage>,
    /// Reports with their epochs, which wait for a majority to confirm the leadership.
    reports: Vec<(Led, u64, Confirmation)>,
}

#[derive(Clone, Copy)]
struct Led {
    topic_id: TopicId,
    partition: PartitionIndex,
    group: GroupId,
    term: Term,
}

impl World {
    pub(super) fn move_replicas(&mut self, id: NodeId, image: &Arc<ClusterImage>) {
        if self.management.is_hollow {
            for (topic, index, partition) in image.reassigned() {
                if partition.replicas[0].broker == broker_of(id) {
                    self.ask(id, &target_reached(topic.id, index, partition));
                }
            }
            return;
        }
        let Some(process) = &mut self.nodes[id.0].process else {
            return;
        };
        let mut moving = std::mem::take(&mut process.agent.moving);
        self.report_members(id, &mut moving);
        self.take_steps(id, &mut moving);
        moving.led = self.led(id, image);
        // The read barrier.
        let is_reached = |(leader, _): (NodeId, _)| !self.network.is_cut(id, leader);
        let newest = self.nodes.iter().filter_map(|node| node.process.as_ref());
        let newest = newest.map(|process| process.agent.view.image().version());
        let newest = newest.fold(self.management.newest.version(), u64::max);
        if !self.controller().is_some_and(is_reached) || image.version() < newest {
            moving.led.clear();
        }
        moving.image = Arc::clone(image);
        if let Some(process) = &mut self.nodes[id.0].process {
            process.agent.moving = moving;
        }
    }

    fn led(&mut self, id: NodeId, image: &ClusterImage) -> Vec<Led> {
        let mut led = Vec::new();
        for (topic, index, partition) in image.reassigned() {
            let group = partition.group;
            let process = self.nodes[id.0].process.as_ref();
            let status = process.and_then(|process| process.shard.status(group));
            match status.map(|status| status.role) {
                Some(Role::Leader {
                    term,
                    serving: true,
                }) => led.push(Led {
                    topic_id: topic.id,
                    partition: index,
                    group,
                    term,
                }),
                Some(_) => self.operate(id, ShardOperation::ElectIfNeeded { group }),
                None => {}
            }
        }
        led
    }

    /// The status of a replica that still leads in the same term.
    fn status_of(&self, id: NodeId, led: Led) -> Option<ReplicaStatus> {
        let status = self.nodes[id.0].process.as_ref()?.shard.status(led.group)?;
        let (term, serving) = (led.term, true);
        (status.role == Role::Leader { term, serving }).then_some(status)
    }

    fn take_steps(&mut self, id: NodeId, moving: &mut Moving) {
        let all = Vec::from_iter(moving.led.iter().filter_map(|led| {
            let partition = moving.image.partition(led.topic_id, led.partition)?;
            Some((*led, partition, self.status_of(id, *led)?))
        }));
        let states = Vec::from_iter(all.iter().map(|(_, at, status)| (*at, status)));
        let away = self.silent(id, AWAY_AFTER);
        let next = steps(&states, self.management.moves_at_once, &away);
        for ((led, partition, status), next) in all.iter().zip(next) {
            let group = led.group;
            match next.step {
                _ if self.bug == Some(Bug::MoveEndsEarly)
                    && !status.members.learners.is_empty() =>
                {
                    self.ask(id, &target_reached(led.topic_id, led.partition, partition));
                }
                Step::Wait => {}
                Step::Change(changes) => self.change_members(id, group, led.term, changes),
                Step::Report => {
                    let (answer, confirmed) = oneshot::channel();
                    self.operate(id, ShardOperation::ReadIndex { group, answer });
                    moving.reports.push((*led, partition.epoch, confirmed));
                }
            }
        }
    }

    fn report_members(&mut self, id: NodeId, moving: &mut Moving) {
        moving.reports.retain_mut(|(led, epoch, confirmed)| {
            let confirmed = confirmed.try_recv();
            let status = self.status_of(id, *led).filter(|it| !it.is_changing);
            if let (Ok(Ok(_)), Some(status)) = (&confirmed, status) {
                let report = MembersReport {
                    topic_id: led.topic_id,
                    partition: led.partition,
                    epoch: *epoch,
                    voters: status.members.voters.into_iter().collect(),
                    learners: status.members.learners.into_iter().collect(),
                };
                self.ask(id, &Command::ReportMembers(report));
            }
            matches!(confirmed, Err(TryRecvError::Empty))
        });
    }

    /// What came of it is seen by looking at the members.
    pub(super) fn change_members(
        &mut self,
        id: NodeId,
        group: GroupId,
        term: Term,
        changes: Vec<MemberChange>,
    ) {
        self.note(format_args!("{id} group {} is to {changes:?}", group.0));
        let change = ShardOperation::ChangeMembers {
            group,
            term: Some(term),
            changes,
            answer: oneshot::channel().0,
        };
        self.operate(id, change);
    }
}

/// The report that a partition has the voters that it is to have.
pub(super) fn target_reached(topic_id: TopicId, index: PartitionIndex, at: &Partition) -> Command {
    Command::ReportMembers(MembersReport {
        topic_id,
        partition: index,
        epoch: at.epoch,
        voters: at.coming().iter().map(|replica| replica.id).collect(),
        learners: [].into(),
    })
}
