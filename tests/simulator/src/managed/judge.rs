//! What must hold in a managed cluster, at each moment and in the end.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_controller::reconcile::Location;
use highwater_controller::{ClusterImage, Delta, Racks};
use highwater_proto::BrokerId;

use super::{CALM, FOUNDERS, SEGMENT_BYTES, node_of, since};
use crate::node::Placed;
use crate::plan::NodeId;
use crate::violation::{Check, Checked, broken};
use crate::world::World;

impl World {
    /// A broker shows an image. Images of one version are equal.
    pub(super) fn witness_image(&mut self, id: NodeId, image: &Arc<ClusterImage>) -> Checked {
        let (management, version) = (&mut self.management, image.version());
        if !management.is_hollow {
            let first = (management.images.entry(version)).or_insert_with(|| Arc::clone(image));
            if first != image {
                let detail = format!("{id} has another image of version {version}");
                return broken(Check::ReplicasAgree, detail);
            }
        }
        if version <= management.newest.version() {
            return Ok(());
        }
        self.witness_rights(image)?;
        self.witness_level(image)?;
        if self.management.recovers {
            self.witness_recoveries(image)?;
            self.backups.follow(image);
        }
        let management = &mut self.management;
        (management.newest, management.changed_at) = (Arc::clone(image), self.schedule.now());
        let controllers = image.controller_replicas();
        (management.routes).extend(controllers.map(|at| (at.id, node_of(at.broker))));
        if !management.is_hollow {
            self.note_placed(image);
        }
        Ok(())
    }

    /// Notes where the replicas are, for clients, perils and the last checks.
    fn note_placed(&mut self, image: &ClusterImage) {
        self.placed.clear();
        for topic in image.topics() {
            for (partition, placed) in topic.numbered() {
                for at in placed.everybody() {
                    let (topic_id, replica, node) = (topic.id, at.id, node_of(at.broker));
                    let location = Location {
                        topic_id,
                        partition,
                        replica,
                    };
                    self.management.locations.insert(replica, location);
                    self.management.routes.insert(replica, node);
                    self.placed.push(Placed {
                        is_coordinator: topic.is_internal(),
                        ..Placed::new(placed.group, replica, node, SEGMENT_BYTES)
                    });
                }
            }
        }
        for (replica, removed) in image.removed_replicas() {
            let location = Location {
                topic_id: removed.topic_id,
                partition: removed.partition,
                replica,
            };
            self.management.locations.insert(replica, location);
        }
    }

    /// Each partition has all of its voters, and the controller has given up none of them.
    pub(super) fn witness_members(&mut self, id: NodeId) -> Checked {
        let (management, process) = (&mut self.management, &self.nodes[id.0].process);
        let Some(process) = process.as_ref().filter(|_| !management.is_hollow) else {
            return Ok(());
        };
        for group in process.hosted().keys() {
            let known = management.members.entry(*group).or_default();
            if let Some(status) = process
                .shard
                .status(*group)
                .filter(|it| it.applied > known.0)
            {
                *known = (status.applied, status.members);
            }
        }
        for topic in management.newest.topics() {
            for partition in &topic.partitions {
                let known = management.members.get(&partition.group);
                let Some((_, members)) = known.filter(|(applied, _)| applied.0 > 0) else {
                    continue;
                };
                let mut voters = members.voters.iter().chain(&members.outgoing);
                let are_kept = voters.all(|id| partition.everybody().any(|at| at.id == *id));
                let are_all = members.voters.len() == topic.replication_factor as usize;
                if !are_kept || !are_all && partition.recovery.is_none() {
                    let detail = format!("{members:?} are the members of {partition:?}");
                    return broken(Check::RedundancyKept, detail);
                }
            }
        }
        Ok(())
    }

    /// What keeps a managed cluster from being at rest.
    pub(crate) fn missing_in_management(&self) -> Option<String> {
        let image = &self.management.newest;
        let Some((leader, members)) = self.controller() else {
            return Some("the controller has no leader".to_owned());
        };
        if image.topics().count() < self.management.topics.len() || !image.draining().is_empty() {
            return Some(format!("topics are missing, or brokers drain: {image:?}"));
        }
        if let Some((.., partition)) = image.reassigned().next() {
            let members = self.management.members.get(&partition.group);
            return Some(format!("{partition:?} still moves: {members:?}"));
        }
        if since(self.management.changed_at, self.now()) < 3 * CALM {
            return Some("the image has changed lately".to_owned());
        }
        if let Some((topic, index, _)) = image.recovered().next() {
            return Some(format!("{:?} lacks replicas", topic.partition(index)));
        }
        let absence = self.absence(leader);
        let live = BTreeSet::from_iter(image.brokers().map(|broker| broker.id));
        let live = &live - &absence.down;
        let voters = members.voters.iter().filter_map(|id| self.node_of(*id));
        let voters = Vec::from_iter(voters.map(super::broker_of));
        if voters.iter().filter(|id| live.contains(id)).count() != FOUNDERS {
            return Some(format!("the controller's voters are on {voters:?}"));
        }
        let behind = live.iter().find(|id| !self.is_in_step(node_of(**id)));
        let plan = image.plan_balance(&absence, &self.disks());
        if behind.is_some() || plan.cause.is_some() {
            return Some(format!("{behind:?} is behind, or there is {plan:?}"));
        }
        unbalanced(image, &live, &voters)
    }

    /// Whether a broker has reconciled the newest image.
    fn is_in_step(&self, id: NodeId) -> bool {
        let process = self.nodes[id.0].process.as_ref();
        let last = process.and_then(|process| process.agent.reconciling.last.as_ref());
        last.is_some_and(|last| Delta::between(last, &self.management.newest).is_empty())
    }
}

/// Judges the placement without the planner.
fn unbalanced(
    image: &ClusterImage,
    live: &BTreeSet<BrokerId>,
    voters: &[BrokerId],
) -> Option<String> {
    let racks = (image.brokers()).map(|it| (it.id, it.rack.as_deref(), live.contains(&it.id)));
    let racks = Racks::new(racks);
    let mut counts = std::collections::BTreeMap::from_iter(live.iter().map(|id| (*id, 0)));
    for topic in image.topics() {
        for partition in &topic.partitions {
            let on = Vec::from_iter(partition.replicas.iter().map(|at| at.broker));
            if on.iter().any(|id| !live.contains(id)) || racks.is_exposed(&on) {
                return Some(format!("{partition:?} is on a dead broker, or exposed"));
            }
            for id in on.iter().filter(|_| !topic.is_internal()) {
                *counts.entry(*id).or_default() += 1;
            }
        }
    }
    let (least, most) = (counts.values().min()?, counts.values().max()?);
    let is_uneven = !racks.are_shared() && most - least > 1.max(most / 10);
    (is_uneven || racks.is_exposed(voters)).then(|| format!("{counts:?}, voters {voters:?}"))
}
