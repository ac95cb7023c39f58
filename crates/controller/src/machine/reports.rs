//! What brokers report of reassignments: the members of a group, and the replicas they deleted.

use std::collections::BTreeSet;

use highwater_consensus::ReplicaId;
use highwater_consensus::machine::Decision;
use highwater_proto::{BrokerId, CollectTree as _};

use super::cancelling::{factor_set, settled_factor};
use super::moves::NewIds;
use super::{ControllerMachine, propose};
use crate::command::{MembersReport, Response};
use crate::event::Event;
use crate::partition::ReplicaAssignment;

impl ControllerMachine {
    /// A leader's report either ends its reassignment or changes nothing. Reports for an earlier
    /// partition epoch are ignored. A reassignment that was undone only because replicas are lost
    /// starts again in the same entry.
    pub(super) fn report_members(&self, report: &MembersReport) -> Decision<Response> {
        let (topic_id, index) = (report.topic_id, report.partition);
        let partition = self.view().partition(topic_id, index);
        let partition = partition.filter(|partition| partition.epoch == report.epoch);
        let ids = |replicas: &[ReplicaAssignment]| {
            replicas
                .iter()
                .map(|at| at.id)
                .collect_tree::<BTreeSet<_>>()
        };
        let is_done = partition.and_then(|partition| {
            let moving = partition.reassignment.as_ref()?;
            let is = |replicas| report.learners.is_empty() && report.voters == ids(replicas);
            let may_be_undone = moving.is_cancelled || partition.needs_new_target();
            if is(&moving.target) {
                Some(true)
            } else if may_be_undone && is(&partition.replicas) {
                Some(false)
            } else {
                None
            }
        });
        let (Some(is_done), Some(topic)) = (is_done, self.view().topic(topic_id)) else {
            return self.unchanged(Response::Done);
        };
        let mut events = vec![Event::ReassignmentEnded {
            topic_id,
            partition: index,
            is_done,
        }];
        if let Some(undone) = partition.filter(|at| !is_done && at.needs_new_target()) {
            events.push(Event::ReassignmentStarted {
                topic_id,
                partition: index,
                target: NewIds::of(self.view()).renewed(undone),
            });
        }
        // A cancelled reassignment may still have completed.
        let ended = partition.and_then(|partition| partition.reassignment.as_ref());
        if let Some(cancelled) = ended.filter(|moving| moving.is_cancelled) {
            let settled =
                settled_factor(topic, |other, partition| match is_done && other == index {
                    true => cancelled.target.len(),
                    false => partition.coming().len(),
                });
            // Only an operator's cancellation takes back a higher number, and it does so at once.
            // Otherwise balancing adds the missing replicas.
            let settled = settled.filter(|factor| is_done || *factor > topic.replication_factor);
            events.extend(settled.map(|factor| factor_set(topic, factor)));
        }
        propose(&events, Response::Done)
    }

    /// A report may come twice.
    pub(super) fn report_removal(
        &self,
        replica: ReplicaId,
        broker: BrokerId,
    ) -> Decision<Response> {
        let removed = self.view().removed_replica(replica);
        if removed.is_none_or(|removed| removed.broker != broker) {
            return self.unchanged(Response::Done);
        }
        propose(&[Event::ReplicaRemovalReported { replica }], Response::Done)
    }
}
