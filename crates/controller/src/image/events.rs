//! How each event changes the image.

use std::sync::Arc;

use highwater_proto::{BrokerId, CollectTree as _, ProducerId, TopicId};
use highwater_storage::RaftIndex;
use highwater_topic::config_keys::Overrides;
use uuid::Uuid;

use super::{Broker, ClusterImage, DeletedTopic, FOUNDING_REPLICA, Topic, no_topic};
use crate::event::Event;
use crate::feature::LATEST_FEATURE_LEVEL;
use crate::name::folded;
use crate::partition::Partition;

impl ClusterImage {
    /// Applies the events of the entry at `index`. The error says why they are invalid; the image
    /// is then unusable.
    pub(crate) fn apply(&mut self, index: RaftIndex, events: &[Event]) -> Result<(), String> {
        for event in events {
            self.apply_one(event)?;
            if matches!(event, Event::PolicyChanged { .. }) {
                self.policy_index = index;
            }
            if event.changes_metadata() {
                self.metadata_version = index;
            }
        }
        Ok(())
    }

    fn apply_one(&mut self, event: &Event) -> Result<(), String> {
        match event {
            Event::ClusterFounded {
                cluster_id,
                balances,
            } => self.found_cluster(*cluster_id, *balances)?,
            Event::FeatureLevelSet { level } => self.raise_feature_level(*level)?,
            Event::BrokerRegistered(broker) => self.register_broker(broker)?,
            Event::TopicCreated(topic) => self.create_topic(topic)?,
            Event::TopicConfigsAltered {
                topic_id,
                overrides,
            } => self.alter_topic(*topic_id, overrides)?,
            Event::PartitionsAdded {
                topic_id,
                partitions,
            } => self.add_partitions(*topic_id, partitions)?,
            Event::TopicDeleted { topic_id } => self.delete_topic(*topic_id)?,
            Event::TopicDeletionReported { topic_id, broker } => {
                self.report_deletion(*topic_id, *broker)?;
            }
            Event::ProducerIdsGranted { first, count, .. } => {
                self.grant_producers(*first, *count)?
            }
            Event::ReassignmentStarted {
                topic_id,
                partition,
                target,
            } => self.start_reassignment(*topic_id, *partition, target)?,
            Event::ReassignmentCancelled {
                topic_id,
                partition,
            } => self.cancel_reassignment(*topic_id, *partition)?,
            Event::ReassignmentEnded {
                topic_id,
                partition,
                is_done,
            } => self.end_reassignment(*topic_id, *partition, *is_done)?,
            Event::ReplicaRemovalReported { replica } => self.report_removal(*replica)?,
            Event::ReplicationFactorSet {
                topic_id,
                replication_factor,
            } => self.set_replication_factor(*topic_id, *replication_factor)?,
            Event::PartitionRecovered {
                topic_id,
                partition,
                group,
                survivor,
                recovery,
                is_lossy,
            } => {
                let place = (*topic_id, *partition);
                self.recover_partition(place, *group, *survivor, recovery, *is_lossy)?;
            }
            Event::RecoveryReported {
                topic_id,
                partition,
            } => self.report_recovery(*topic_id, *partition)?,
            Event::BrokerStateSet { broker, state } => self.set_broker_state(*broker, *state)?,
            Event::BrokerRemoved { broker } => self.remove_broker(*broker)?,
            Event::BrokerSetBack { broker } => self.set_back_broker(*broker)?,
            Event::ClusterSucceeded { cluster_id } => self.change_cluster_id(*cluster_id)?,
            Event::PolicyChanged { delta, .. } => Arc::make_mut(&mut self.policy).apply(delta),
            Event::ClusterConfigAltered { set, unset } => self.alter_cluster_config(set, unset),
            Event::MaintenanceSet { broker, enabled } => self.set_maintenance(*broker, *enabled),
            Event::BucketBound { identity } => self.bucket = Some(*identity),
            Event::Backup(event) => self.apply_to_backup(event)?,
            Event::GroupConfigsSet { group, overrides } => self.group_configs.set(group, overrides),
            Event::Erasure(event) => Arc::make_mut(&mut self.erasures).apply(event)?,
        }
        Ok(())
    }

    fn alter_topic(&mut self, id: TopicId, overrides: &Overrides) -> Result<(), String> {
        self.change_topic(id, |topic| {
            topic.overrides.clone_from(overrides);
            topic.config = Topic::config_of(overrides, topic.replication_factor);
        })
    }

    fn alter_cluster_config(&mut self, set: &Overrides, unset: &[String]) {
        let values = Arc::make_mut(&mut self.cluster_config);
        values.retain(|key, _| !unset.contains(key));
        values.extend(set.clone());
    }

    pub(super) fn set_maintenance(&mut self, broker: BrokerId, enabled: bool) {
        let brokers = Arc::make_mut(&mut self.maintenance);
        match enabled {
            true => brokers.insert(broker),
            false => brokers.remove(&broker),
        };
    }

    fn found_cluster(&mut self, cluster_id: Uuid, balances: bool) -> Result<(), String> {
        if let Some(founded) = self.cluster_id {
            return Err(format!("cluster {founded} is bootstrapped a second time"));
        }
        self.cluster_id = Some(cluster_id);
        self.was_founded_balancing = balances;
        Ok(())
    }

    fn raise_feature_level(&mut self, level: u32) -> Result<(), String> {
        let current = self.feature_level;
        if level < current {
            return Err(format!("feature level {level} is below {current}"));
        }
        if level > LATEST_FEATURE_LEVEL {
            return Err(format!("feature level {level} is not known"));
        }
        self.hold_before_level(level);
        self.feature_level = level;
        Ok(())
    }

    fn add_partitions(&mut self, id: TopicId, partitions: &[Partition]) -> Result<(), String> {
        self.use_ids(partitions)?;
        Arc::make_mut(&mut self.tally).add(partitions);
        self.change_topic(id, |topic| topic.partitions.extend_from_slice(partitions))
    }

    fn set_replication_factor(&mut self, id: TopicId, factor: u32) -> Result<(), String> {
        self.change_topic(id, |topic| {
            topic.replication_factor = factor;
            topic.config = Topic::config_of(&topic.overrides, factor);
        })?;
        self.settle_recoveries(id)
    }

    fn register_broker(&mut self, broker: &Broker) -> Result<(), String> {
        let replica = broker.controller_replica;
        let known = self.broker(broker.id).cloned();
        if known
            .as_ref()
            .is_none_or(|known| known.controller_replica != replica)
        {
            let is_founding = replica == FOUNDING_REPLICA && self.brokers.is_empty();
            if !is_founding {
                self.use_replica(replica)?;
            }
        }
        Arc::make_mut(&mut self.brokers).insert(broker.id, Arc::new(broker.clone()));
        let replaced = known.filter(|known| known.incarnation_id != broker.incarnation_id);
        if let Some(replaced) = replaced {
            Arc::make_mut(&mut self.retired).insert(replaced.incarnation_id, broker.id);
            self.lose_replicas(broker.id);
        }
        Ok(())
    }

    fn create_topic(&mut self, topic: &Arc<Topic>) -> Result<(), String> {
        if self.topic(topic.id).is_some() || self.deleted.contains_key(&topic.id) {
            return Err(format!("topic {} is created a second time", topic.id));
        }
        self.use_ids(&topic.partitions)?;
        self.insert_topic(topic)
    }

    fn delete_topic(&mut self, id: TopicId) -> Result<(), String> {
        let topic = self.topics.remove(&id).ok_or_else(|| no_topic(id))?;
        self.names.remove(&folded(&topic.name));
        self.forget_restore(id);
        Arc::make_mut(&mut self.tally).subtract(&topic.partitions);
        let replicas = topic.partitions.iter().flat_map(Partition::everybody);
        let waiting = replicas.map(|replica| replica.broker).collect_tree();
        if !self.reassigned.is_empty() {
            Arc::make_mut(&mut self.reassigned).retain(|(topic, _)| *topic != id);
        }
        let deleted = Arc::new(DeletedTopic { topic, waiting });
        Arc::make_mut(&mut self.deleted).insert(id, deleted);
        Ok(())
    }

    pub(super) fn report_deletion(&mut self, id: TopicId, broker: BrokerId) -> Result<(), String> {
        let all = Arc::make_mut(&mut self.deleted);
        let entry = all.get_mut(&id).ok_or_else(|| no_topic(id))?;
        let deleted = Arc::make_mut(entry);
        if !deleted.waiting.remove(&broker) {
            return Err(format!(
                "broker {broker} reports the deletion of {id} a second time"
            ));
        }
        if deleted.waiting.is_empty() {
            all.remove(&id);
        }
        Ok(())
    }

    fn grant_producers(&mut self, first: ProducerId, count: u32) -> Result<(), String> {
        if first != self.next.producer {
            return Err(format!(
                "producer id {first} is granted, {} is next",
                self.next.producer
            ));
        }
        let next = first.0.checked_add(i64::from(count));
        self.next.producer = ProducerId(next.ok_or("producer ids are exhausted")?);
        Ok(())
    }
}
