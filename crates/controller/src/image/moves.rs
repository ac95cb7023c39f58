//! How replicas of partitions, and brokers, come and go.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_consensus::ReplicaId;
use highwater_proto::{BrokerId, CollectTree as _, PartitionIndex, TopicId};
use uuid::Uuid;

use super::{Broker, BrokerState, ClusterImage, Topic, no_topic};
use crate::balance::Absence;
use crate::partition::{Partition, Reassignment, RemovedReplica, ReplicaAssignment};

impl ClusterImage {
    /// The partitions whose replicas are being changed, by topic and number.
    pub fn reassigned(
        &self,
    ) -> impl ExactSizeIterator<Item = (&Arc<Topic>, PartitionIndex, &Partition)> {
        self.reassigned.iter().map(|(id, index)| {
            let topic = self.topic(*id).expect("a deleted topic is moved no more");
            (topic, *index, &topic.partitions[index.0 as usize])
        })
    }

    /// The number of moves that can go on while these brokers are down. Only those count towards
    /// [`MOVES_UNDER_WAY`](crate::MOVES_UNDER_WAY): the others may wait for ever.
    pub fn moves_in_progress(&self, down: &BTreeSet<BrokerId>) -> usize {
        self.going_on(down).count()
    }

    /// How many of them take a replica off a dead broker.
    pub(crate) fn replacements_in_progress(&self, absence: &Absence) -> usize {
        let replaces =
            |it: &&Partition| it.removing().any(|old| absence.dead.contains(&old.broker));
        self.going_on(&absence.down).filter(replaces).count()
    }

    /// How many of them empty a draining broker or rebuild a lost replica.
    pub(crate) fn due_moves_in_progress(&self, down: &BTreeSet<BrokerId>) -> usize {
        let draining = self.draining();
        let is_due = |it: &&Partition| {
            (it.removing()).any(|old| draining.contains(&old.broker) || it.lost.contains(&old.id))
        };
        self.going_on(down).filter(is_due).count()
    }

    /// How many of them replace a replica on `broker` with a new one there.
    pub fn rebuilds_in_progress(&self, broker: BrokerId, down: &BTreeSet<BrokerId>) -> usize {
        let is_there = |at: &ReplicaAssignment| at.broker == broker;
        let rebuilds = |it: &&Partition| it.removing().any(is_there) && it.adding().any(is_there);
        self.going_on(down).filter(rebuilds).count()
    }

    fn going_on(&self, down: &BTreeSet<BrokerId>) -> impl Iterator<Item = &Partition> {
        let goes_on = move |partition: &&Partition| {
            // The voters may be the target already, also if the move is cancelled.
            let mut moving = partition.reassignment.iter();
            partition.keeps_majority(&partition.replicas, down)
                && moving.all(|moving| partition.keeps_majority(&moving.target, down))
                && partition.leads_to(down).next().is_none()
        };
        let moving = self.reassigned().map(|(.., partition)| partition);
        moving.filter(goes_on)
    }

    /// Replicas that are members of no group any more and that their brokers may still hold, by id.
    pub fn removed_replicas(&self) -> impl ExactSizeIterator<Item = (ReplicaId, &RemovedReplica)> {
        self.removed.iter().map(|(id, removed)| (*id, removed))
    }

    /// The removed replica of this id, while its broker may still hold it.
    pub fn removed_replica(&self, id: ReplicaId) -> Option<&RemovedReplica> {
        self.removed.get(&id)
    }

    /// Data directories of brokers that were removed, and the ids that they had.
    pub fn retired(&self) -> impl ExactSizeIterator<Item = (Uuid, BrokerId)> {
        self.retired
            .iter()
            .map(|(incarnation, id)| (*incarnation, *id))
    }

    /// Whether a broker with this data directory was removed from the cluster.
    pub fn is_retired(&self, incarnation_id: Uuid) -> bool {
        self.retired.contains_key(&incarnation_id)
    }

    /// Whether a replica of a live topic is or will be on `broker`.
    pub fn holds_replicas(&self, broker: BrokerId) -> bool {
        self.tally.of(broker).replicas > 0
    }

    /// Brokers that are being decommissioned.
    pub fn draining(&self) -> BTreeSet<BrokerId> {
        let draining = |broker: &&Arc<Broker>| broker.state == BrokerState::Draining;
        self.brokers()
            .filter(draining)
            .map(|broker| broker.id)
            .collect_tree()
    }

    /// The brokers whose replicas are not expected back.
    pub(crate) fn gone(&self, absence: &Absence) -> BTreeSet<BrokerId> {
        &(&self.draining() & &absence.down) | &absence.dead
    }

    /// Whether a move keeps a replica that is lost or [gone](Self::gone) from being replaced: it
    /// waits for a broker that is stopped for maintenance, and so never counts as dead. A rebuild
    /// on that broker is left out, because it would begin again at once.
    pub(crate) fn delays_replacement(&self, partition: &Partition, absence: &Absence) -> bool {
        let held = || partition.replicas.iter();
        let is_awaited = |new: &ReplicaAssignment| {
            self.is_in_maintenance(new.broker) && held().all(|at| at.broker != new.broker)
        };
        if !partition.leads_to(&absence.down).any(is_awaited) {
            return false;
        }
        let gone = self.gone(absence);
        held().any(|at| gone.contains(&at.broker) || partition.lost.contains(&at.id))
    }

    /// Whether draining brokers, lost replicas or partitions that are due to grow require a
    /// reassignment to start or to be cancelled.
    pub fn wants_moves(&self) -> bool {
        let draining = self.draining();
        let is_astray = |(topic, _, partition): (&Arc<Topic>, _, &Partition)| {
            partition.move_depends_on(&draining) || is_to_begin_anew(topic, partition)
        };
        self.tally.awaiting_rebuild > 0
            || draining.iter().any(|id| self.tally.of(*id).at_rest > 0)
            || self.reassigned().any(is_astray)
            || self.due_to_grow().next().is_some()
    }

    /// Brokers that are being decommissioned and hold no replica of a topic any more.
    pub fn drained(&self) -> impl Iterator<Item = &Arc<Broker>> {
        let is_drained = |broker: &&Arc<Broker>| {
            broker.state == BrokerState::Draining && !self.holds_replicas(broker.id)
        };
        self.brokers().filter(is_drained)
    }

    /// The partition of this topic and number.
    pub fn partition(&self, topic: TopicId, index: PartitionIndex) -> Option<&Partition> {
        self.topic(topic)?.partition(index)
    }

    pub(super) fn start_reassignment(
        &mut self,
        topic_id: TopicId,
        index: PartitionIndex,
        target: &[ReplicaAssignment],
    ) -> Result<(), String> {
        let partition = self
            .partition(topic_id, index)
            .ok_or_else(|| no_topic(topic_id))?;
        if partition.is_changing() {
            return Err(format!("partition {index} of {topic_id} is moved already"));
        }
        if target.is_empty() {
            return Err(format!("partition {index} of {topic_id} is moved nowhere"));
        }
        let new: Vec<_> = target
            .iter()
            .filter(|replica| !partition.replicas.contains(replica))
            .map(|replica| replica.id)
            .collect();
        for id in new {
            self.use_replica(id)?;
        }
        let target = target.to_vec();
        self.change_partition(topic_id, index, |partition| {
            partition.reassignment = Some(Reassignment {
                target,
                is_cancelled: false,
            });
        })?;
        Arc::make_mut(&mut self.reassigned).insert((topic_id, index));
        Ok(())
    }

    pub(super) fn cancel_reassignment(
        &mut self,
        topic_id: TopicId,
        index: PartitionIndex,
    ) -> Result<(), String> {
        self.check_reassigned(topic_id, index)?;
        self.change_partition(topic_id, index, |partition| {
            if let Some(moving) = &mut partition.reassignment {
                moving.is_cancelled = true;
            }
        })
    }

    pub(super) fn end_reassignment(
        &mut self,
        topic_id: TopicId,
        index: PartitionIndex,
        is_done: bool,
    ) -> Result<(), String> {
        let partition = self.check_reassigned(topic_id, index)?;
        let leaving: Vec<_> = if is_done {
            partition.removing().copied().collect()
        } else {
            partition.adding().copied().collect()
        };
        let group = partition.group;
        let removed = Arc::make_mut(&mut self.removed);
        for ReplicaAssignment { id, broker } in leaving {
            let entry = RemovedReplica {
                topic_id,
                partition: index,
                group,
                broker,
            };
            removed.insert(id, entry);
        }
        Arc::make_mut(&mut self.reassigned).remove(&(topic_id, index));
        self.change_partition(topic_id, index, |partition| {
            if let Some(moving) = partition.reassignment.take().filter(|_| is_done) {
                partition.replicas = moving.target;
            }
            let replicas = &partition.replicas;
            partition
                .lost
                .retain(|lost| replicas.iter().any(|replica| replica.id == *lost));
        })?;
        self.settle_recoveries(topic_id)
    }

    pub(super) fn report_removal(&mut self, replica: ReplicaId) -> Result<(), String> {
        let removed = Arc::make_mut(&mut self.removed).remove(&replica);
        removed
            .map(drop)
            .ok_or_else(|| format!("the removal of replica {} is reported again", replica.0))
    }

    pub(super) fn set_broker_state(
        &mut self,
        id: BrokerId,
        state: BrokerState,
    ) -> Result<(), String> {
        let brokers = Arc::make_mut(&mut self.brokers);
        let broker = brokers.get_mut(&id).ok_or_else(|| no_broker(id))?;
        Arc::make_mut(broker).state = state;
        Ok(())
    }

    /// Removes a broker permanently. It reports nothing any more.
    pub(super) fn remove_broker(&mut self, id: BrokerId) -> Result<(), String> {
        if self.holds_replicas(id) {
            return Err(format!("broker {id} is removed and holds replicas"));
        }
        let removed = Arc::make_mut(&mut self.brokers).remove(&id);
        let broker = removed.ok_or_else(|| no_broker(id))?;
        self.set_maintenance(id, false);
        Arc::make_mut(&mut self.retired).insert(broker.incarnation_id, id);
        Arc::make_mut(&mut self.removed).retain(|_, removed| removed.broker != id);
        let waits_for_it: Vec<_> = self
            .deleted_topics()
            .filter(|deleted| deleted.waiting.contains(&id))
            .map(|deleted| deleted.topic.id)
            .collect();
        for topic in waits_for_it {
            self.report_deletion(topic, id)?;
        }
        Ok(())
    }

    /// A broker has a new data directory: its replicas' data is gone, and so is the data that it
    /// had yet to delete.
    pub(super) fn lose_replicas(&mut self, broker: BrokerId) {
        Arc::make_mut(&mut self.removed).retain(|_, removed| removed.broker != broker);
        self.lose_replicas_where(broker, &|_| true);
    }

    /// A broker's data directory was replaced by an old copy, so its replicas lack the entries that
    /// they acknowledged after it. For data that no other broker holds, only the copy is left.
    pub(super) fn set_back_broker(&mut self, broker: BrokerId) -> Result<(), String> {
        if self.broker(broker).is_none() {
            return Err(no_broker(broker));
        }
        let is_held_elsewhere = |partition: &Partition| {
            let mut others = partition.replicas.iter().filter(|at| at.broker != broker);
            others.any(|at| !partition.lost.contains(&at.id))
        };
        let goes_back = |partition: &Partition| {
            partition.replica_on(broker).is_some() && !is_held_elsewhere(partition)
        };
        if self.topics().flat_map(|it| &it.partitions).any(goes_back) {
            self.hold_after_recovery();
        }
        self.lose_replicas_where(broker, &is_held_elsewhere);
        Ok(())
    }

    /// Marks the replicas on `broker` of such partitions as lost.
    fn lose_replicas_where(&mut self, broker: BrokerId, is_affected: &dyn Fn(&Partition) -> bool) {
        let affected: Vec<_> = self
            .topics()
            .flat_map(|topic| topic.numbered().map(|(index, at)| (topic.id, index, at)))
            .filter(|(_, _, partition)| partition.everybody().any(|at| at.broker == broker))
            .filter(|(_, _, partition)| is_affected(partition))
            .map(|(topic_id, index, _)| (topic_id, index))
            .collect();
        for (topic_id, index) in affected {
            let changed = self.change_partition(topic_id, index, |partition| {
                let there = partition.everybody().filter(|at| at.broker == broker);
                let lost: Vec<_> = there.map(|replica| replica.id).collect();
                partition.lost.extend(lost);
            });
            debug_assert_eq!(changed, Ok(()), "the partition was just found");
        }
    }

    fn check_reassigned(
        &self,
        topic_id: TopicId,
        index: PartitionIndex,
    ) -> Result<&Partition, String> {
        self.partition(topic_id, index)
            .filter(|partition| partition.reassignment.is_some())
            .ok_or_else(|| format!("partition {index} of {topic_id} is not moved"))
    }

    /// Changes a partition that is there, and counts the change.
    pub(super) fn change_partition(
        &mut self,
        topic_id: TopicId,
        index: PartitionIndex,
        change: impl FnOnce(&mut Partition),
    ) -> Result<(), String> {
        let topic = self.topics.get_mut(&topic_id);
        let topic = Arc::make_mut(topic.ok_or_else(|| no_topic(topic_id))?);
        if let Some(partition) = topic.partitions.get_mut(index.0 as usize) {
            let tally = Arc::make_mut(&mut self.tally);
            tally.subtract([&*partition]);
            change(partition);
            partition.epoch = partition.epoch.saturating_add(1);
            tally.add([&*partition]);
        }
        Ok(())
    }
}

/// Whether an automatic reassignment can no longer finish. Once cancelled, it restarts with the
/// available brokers.
pub(crate) fn is_to_begin_anew(topic: &Topic, partition: &Partition) -> bool {
    partition.leads_to_lost() && (topic.is_internal() || partition.is_rebuilding())
}

fn no_broker(id: BrokerId) -> String {
    format!("there is no broker {id}")
}
