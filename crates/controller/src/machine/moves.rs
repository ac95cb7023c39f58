//! Partition reassignment.
//!
//! A reassignment starts with the target replicas. The partition's leader changes the Raft group
//! and reports its membership, which decides whether the reassignment completed or was rolled back.
//! Only then are the removed replicas deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_consensus::ReplicaId;
use highwater_consensus::machine::Decision;
use highwater_proto::{BrokerId, CollectTree as _, PartitionIndex, TopicId};

use super::assignment::check_brokers;
use super::cancelling::{cancellation, factor_set, settled_factor};
use super::{
    ControllerMachine, Decided, check_min_insync_replicas, check_replication_factor, propose,
};
use crate::balance::{Absence, Disks, Room};
use crate::command::{MoveReplicas, PartitionMove, PlannedMove, Response, SetReplicationFactor};
use crate::coordinators;
use crate::error::Error;
use crate::event::Event;
use crate::image::{ClusterImage, Topic, is_to_begin_anew};
use crate::partition::{Partition, ReplicaAssignment};
use crate::placement::Placement;

/// Maximum concurrent reassignments. More start as these finish, based on which brokers are up
/// then. Balancing counts all moves. Replacements of dead brokers count only their own kind, and so
/// do the moves for draining brokers and lost replicas: other moves may wait long, as for a disk.
pub const MOVES_UNDER_WAY: usize = 256;

/// Gives ids to new replicas.
pub(super) struct NewIds(ReplicaId);

impl NewIds {
    pub(super) fn of(view: &ClusterImage) -> Self {
        Self(view.next.replica)
    }

    /// A partition's replicas on `brokers`, reusing the usable ones other than `without`.
    fn target(
        &mut self,
        partition: &Partition,
        brokers: &[BrokerId],
        without: Option<ReplicaId>,
    ) -> Vec<ReplicaAssignment> {
        let of_use = |replica: &&ReplicaAssignment| {
            Some(replica.id) != without && !partition.lost.contains(&replica.id)
        };
        let replica = |broker: &BrokerId| {
            let mut kept = partition.replicas.iter().filter(of_use);
            match kept.find(|replica| replica.broker == *broker) {
                Some(kept) => *kept,
                None => self.on(*broker),
            }
        };
        brokers.iter().map(replica).collect()
    }

    /// The target of a partition's reassignment, with new replicas in place of those that are lost
    /// and those that it adds, which are deleted when it is undone.
    pub(super) fn renewed(&mut self, partition: &Partition) -> Vec<ReplicaAssignment> {
        let replica = |at: &ReplicaAssignment| {
            let stays = partition.replicas.contains(at) && !partition.lost.contains(&at.id);
            if stays { *at } else { self.on(at.broker) }
        };
        partition.coming().iter().map(replica).collect()
    }

    fn on(&mut self, broker: BrokerId) -> ReplicaAssignment {
        let id = self.0;
        self.0 = ReplicaId(id.0 + 1);
        ReplicaAssignment { id, broker }
    }
}

impl ControllerMachine {
    pub(super) fn move_replicas(&self, command: &MoveReplicas) -> Decided {
        let view = self.view();
        let mut ids = NewIds::of(view);
        let mut sizes = BTreeMap::new();
        let mut events = Vec::new();
        let mut planned = Vec::new();
        for wanted in &command.moves {
            let (topic, partition) = self.find_partition(wanted)?;
            check_move(view, topic, partition, wanted, command.allow_resize)?;
            if sizes
                .insert((topic.id, wanted.partition), wanted.brokers.len())
                .is_some()
            {
                return Err(invalid(
                    wanted,
                    "it appears twice in the request".to_owned(),
                ));
            }
            let target = ids.target(partition, &wanted.brokers, None);
            if target == partition.replicas {
                continue;
            }
            planned.push(plan(topic, wanted.partition, partition, &wanted.brokers));
            start(&mut events, topic.id, wanted.partition, partition, target);
        }
        if command.allow_resize {
            events.extend(factor_changes(view, &sizes));
        }
        Ok(self.begin(&events, planned, command.validate_only))
    }

    pub(super) fn set_replication_factor(
        &self,
        command: &SetReplicationFactor,
        disks: &Disks,
    ) -> Decided {
        let view = self.view();
        let topic = self.find(&command.topic, command.topic_id)?;
        let wanted = command.replication_factor;
        check_replication_factor(view, wanted)?;
        check_min_insync_replicas(&topic.config, wanted)?;
        let mut placement = Placement::new(view, &command.avoid, Room::reported(view, disks));
        let mut ids = NewIds::of(view);
        let mut events = Vec::new();
        let mut planned = Vec::new();
        if topic.replication_factor != wanted {
            events.push(Event::ReplicationFactorSet {
                topic_id: topic.id,
                replication_factor: wanted,
            });
        }
        let wanted = usize::try_from(wanted).unwrap_or(usize::MAX);
        for (index, partition) in topic.numbered() {
            if partition.replicas.len() == wanted && !partition.is_changing() {
                continue;
            }
            check_steady(topic, index, partition)?;
            let bytes = disks.size_of(partition.group);
            let brokers = resize(&mut placement, partition, bytes, wanted);
            let target = ids.target(partition, &brokers, None);
            planned.push(plan(topic, index, partition, &brokers));
            start(&mut events, topic.id, index, partition, target);
        }
        Ok(self.begin(&events, planned, command.validate_only))
    }

    pub(super) fn replace_replica(
        &self,
        topic_id: TopicId,
        index: PartitionIndex,
        replica: ReplicaId,
    ) -> Decided {
        let view = self.view();
        let topic = view.topic(topic_id);
        let partition = topic.and_then(|topic| topic.partition(index));
        let (Some(topic), Some(partition)) = (topic, partition) else {
            let name = topic_id.to_string();
            return Err(Error::UnknownTopic { name });
        };
        // The move is undone. That deletes a new replica, and lets an old one be rebuilt. An
        // automatic move then begins again.
        if partition.waits_for(replica) {
            let (event, undone) = cancellation(topic, index, partition);
            return Ok(self.begin(&[event], vec![undone], false));
        }
        check_steady(topic, index, partition)?;
        if !partition.replicas.iter().any(|at| at.id == replica) {
            return Err(Error::InvalidReplicas {
                topic: topic.name.clone(),
                partition: index,
                problem: format!("replica {} does not belong to this partition", replica.0),
            });
        }
        let brokers = brokers_of(&partition.replicas);
        let target = NewIds::of(view).target(partition, &brokers, Some(replica));
        let mut events = Vec::new();
        let planned = vec![plan(topic, index, partition, &brokers)];
        start(&mut events, topic_id, index, partition, target);
        Ok(self.begin(&events, planned, false))
    }

    pub(super) fn continue_moves(&self, absence: &Absence, disks: &Disks) -> Decision<Response> {
        let (view, avoid) = (self.view(), &absence.down);
        let gone = view.gone(absence);
        let room = MOVES_UNDER_WAY.saturating_sub(view.due_moves_in_progress(avoid));
        let mut ids = NewIds::of(view);
        let mut events = Vec::new();
        let mut planned = Vec::new();
        for (topic, index, partition) in view.reassigned() {
            if partition.move_depends_on(&gone)
                || view.delays_replacement(partition, absence)
                || is_to_begin_anew(topic, partition)
            {
                let (event, undone) = cancellation(topic, index, partition);
                events.push(event);
                planned.push(undone);
            }
        }
        for due in view.due_moves(absence, disks, room) {
            let index = due.planned.partition;
            if let Some(partition) = view.partition(due.topic_id, index) {
                let target = ids.target(partition, &due.planned.to, None);
                start(&mut events, due.topic_id, index, partition, target);
                planned.push(due.planned);
            }
        }
        self.grow_own_topics(&absence.all(), &mut ids, &mut events, &mut planned);
        self.begin(&events, planned, false)
    }

    /// Adds replicas to what the cluster created for itself when it had too few brokers.
    fn grow_own_topics(
        &self,
        avoid: &BTreeSet<BrokerId>,
        ids: &mut NewIds,
        events: &mut Vec<Event>,
        planned: &mut Vec<PlannedMove>,
    ) {
        let view = self.view();
        let mut placement = Placement::new(view, avoid, Room::default());
        let wanted = coordinators::REPLICATION_FACTOR;
        for (topic, index, partition) in view.due_to_grow() {
            let is_planned =
                |other: &PlannedMove| other.topic == topic.name && other.partition == index;
            let brokers = resize(&mut placement, partition, 0, wanted);
            let held = brokers_of(&partition.replicas);
            let mut new = brokers.iter().filter(|broker| !held.contains(broker));
            // It waits for three brokers that are up: one that is not may never come back.
            let has_room = brokers.len() == wanted && !new.any(|broker| avoid.contains(broker));
            if planned.iter().any(is_planned) || !has_room {
                continue;
            }
            if usize::try_from(topic.replication_factor).is_ok_and(|factor| factor != wanted) {
                events.push(Event::ReplicationFactorSet {
                    topic_id: topic.id,
                    replication_factor: u32::try_from(wanted).unwrap_or(u32::MAX),
                });
            }
            let target = ids.target(partition, &brokers, None);
            planned.push(plan(topic, index, partition, &brokers));
            start(events, topic.id, index, partition, target);
        }
    }

    /// Starts or cancels reassignments, except in a dry run.
    pub(super) fn begin(
        &self,
        events: &[Event],
        planned: Vec<PlannedMove>,
        validate_only: bool,
    ) -> Decision<Response> {
        let response = Response::Moves(planned);
        if validate_only || events.is_empty() {
            return self.unchanged(response);
        }
        propose(events, response)
    }

    fn find_partition(&self, wanted: &PartitionMove) -> Result<(&Arc<Topic>, &Partition), Error> {
        let topic = self.find_any(&wanted.topic, wanted.topic_id)?;
        let partition = topic.partition(wanted.partition);
        let partition = partition.ok_or_else(|| Error::UnknownPartition {
            topic: topic.name.clone(),
            partition: wanted.partition,
        })?;
        Ok((topic, partition))
    }
}

/// Checks that nothing else is changing a partition's replicas.
fn check_steady(topic: &Topic, index: PartitionIndex, state: &Partition) -> Result<(), Error> {
    if !state.is_changing() {
        return Ok(());
    }
    let (topic, partition) = (topic.name.clone(), index);
    Err(match state.is_in_unclean_recovery() {
        true => Error::BeingRecovered { topic, partition },
        false => Error::AlreadyMoving { topic, partition },
    })
}

/// Validates a partition's target brokers.
fn check_move(
    view: &ClusterImage,
    topic: &Topic,
    partition: &Partition,
    wanted: &PartitionMove,
    allow_resize: bool,
) -> Result<(), Error> {
    let brokers = &wanted.brokers;
    check_steady(topic, wanted.partition, partition)?;
    let check = || {
        check_brokers(view, brokers, &partition.replicas)
            .map_err(|problem| invalid(wanted, problem))
    };
    if allow_resize && !topic.is_internal() {
        check()?;
        let count = u32::try_from(brokers.len()).unwrap_or(u32::MAX);
        return check_min_insync_replicas(&topic.config, count);
    }
    // A change of the topic's number that was cancelled halfway leaves partitions with another.
    let keeps_number = brokers.len() == partition.replicas.len() && partition.recovery.is_none();
    if !keeps_number && brokers.len() != topic.replication_factor as usize {
        let (name, named) = (&topic.name, brokers.len());
        let remedy = match topic.is_internal() {
            true => "the cluster chooses their number, so name as many".to_owned(),
            false => format!(
                "for another number: highwater topic alter {name} -r {}",
                named.max(1)
            ),
        };
        return Err(invalid(
            wanted,
            format!(
                "{named} brokers are named and the topic has {} replicas of each partition; \
                 {remedy}",
                topic.replication_factor
            ),
        ));
    }
    if let Some(id) = brokers.iter().find(|id| view.broker(**id).is_none()) {
        return Err(Error::UnknownBroker { id: *id });
    }
    check()
}

/// The new replication factors of topics whose partitions get these numbers of replicas.
fn factor_changes(
    view: &ClusterImage,
    sizes: &BTreeMap<(TopicId, PartitionIndex), usize>,
) -> Vec<Event> {
    let topics: BTreeSet<_> = sizes.keys().map(|(topic, _)| *topic).collect_tree();
    let change = |id| {
        let topic = view.topic(id)?;
        let factor = settled_factor(topic, |index, partition| {
            let size = sizes.get(&(id, index)).copied();
            size.unwrap_or(partition.coming().len())
        })?;
        Some(factor_set(topic, factor))
    };
    topics.into_iter().filter_map(change).collect()
}

fn invalid(wanted: &PartitionMove, problem: String) -> Error {
    Error::InvalidReplicas {
        topic: wanted.topic.clone(),
        partition: wanted.partition,
        problem,
    }
}

/// A change that only puts the same replicas in another order is done at once.
fn start(
    events: &mut Vec<Event>,
    topic_id: TopicId,
    partition: PartitionIndex,
    before: &Partition,
    target: Vec<ReplicaAssignment>,
) {
    let set =
        |replicas: &[ReplicaAssignment]| replicas.iter().copied().collect_tree::<BTreeSet<_>>();
    let is_order_only = set(&target) == set(&before.replicas);
    events.push(Event::ReassignmentStarted {
        topic_id,
        partition,
        target,
    });
    if is_order_only {
        events.push(Event::ReassignmentEnded {
            topic_id,
            partition,
            is_done: true,
        });
    }
}

pub(super) fn plan(
    topic: &Topic,
    index: PartitionIndex,
    partition: &Partition,
    brokers: &[BrokerId],
) -> PlannedMove {
    PlannedMove {
        topic: topic.name.clone(),
        partition: index,
        from: brokers_of(&partition.replicas),
        to: brokers.to_vec(),
    }
}

pub(super) fn brokers_of(replicas: &[ReplicaAssignment]) -> Vec<BrokerId> {
    replicas.iter().map(|replica| replica.broker).collect()
}

/// The brokers of a partition of so many bytes that is to have `wanted` replicas.
fn resize(
    placement: &mut Placement,
    partition: &Partition,
    bytes: u64,
    wanted: usize,
) -> Vec<BrokerId> {
    let mut brokers = brokers_of(&partition.replicas);
    while brokers.len() < wanted {
        match placement.extend(&brokers, bytes) {
            Some(broker) => brokers.push(broker),
            None => break,
        }
    }
    while brokers.len() > wanted {
        match placement.shrink(&brokers) {
            Some(broker) => brokers.retain(|other| *other != broker),
            None => break,
        }
    }
    brokers
}
