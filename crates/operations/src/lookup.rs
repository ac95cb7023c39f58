//! Metadata piece by piece, for protocols that answer each topic with an error of its own.

use std::time::Duration;

use highwater_controller::Topic;
use highwater_machines::{unknown_topic, unknown_topic_id};
use highwater_net::access::{Caller, Permission, Resource};
use highwater_proto::is_topic_name;
use highwater_proto::{ApiError, BrokerId, Reason, SortIndirect as _, TopicId};

use super::cluster::Cluster;
use super::groups::OFFSETS_TOPIC;
use super::metadata::{ClusterMetadata, TopicMetadata, with_sources};

impl Cluster {
    /// The cluster without its topics.
    pub fn overview(&self, caller: &Caller) -> ClusterMetadata {
        with_sources(&self.partitions, |sources| sources.overview(caller))
    }

    /// How long no broker has heard from `broker`; at most this broker's uptime.
    pub fn silence(&self, broker: BrokerId) -> Duration {
        self.peers.silence(broker)
    }

    /// Whether `broker` is heard, and says that its disk or a shard makes no progress.
    pub fn is_stalled(&self, broker: BrokerId) -> bool {
        self.peers.outage(broker) > self.peers.silence(broker)
    }

    /// The topics that the caller may see, by name.
    pub fn all_topics(&self, caller: &Caller) -> Vec<TopicMetadata> {
        let mut topics: Vec<_> = with_sources(&self.partitions, |sources| {
            let seen = sources
                .image
                .client_topics()
                .filter(|topic| may_see(caller, topic));
            seen.map(|topic| sources.topic_in_full(topic)).collect()
        });
        topics.sort_indirect_by(|a, b| a.name.cmp(&b.name));
        topics
    }

    /// The id of the topic whose partitions are the coordinators, once a group has needed it.
    pub fn coordinators_id(&self) -> Option<TopicId> {
        Some(self.partitions.cluster.image().coordinators()?.id)
    }

    /// That topic under Kafka's name for it, if the caller may see it. It has no leader epochs.
    pub fn offsets_topic(&self, caller: &Caller) -> Option<TopicMetadata> {
        let mut topic = with_sources(&self.partitions, |sources| {
            Some(sources.topic_in_full(sources.image.coordinators()?))
        })?;
        OFFSETS_TOPIC.clone_into(&mut topic.name);
        topic
            .partitions
            .iter_mut()
            .for_each(|it| it.leader_epoch = 0);
        caller
            .can(Permission::Describe, Resource::Topic(OFFSETS_TOPIC))
            .then_some(topic)
    }

    /// One topic.
    ///
    /// # Errors
    /// Missing permission, `INVALID_TOPIC`, `UNKNOWN_TOPIC_OR_PARTITION`.
    pub fn topic_named(&self, caller: &Caller, name: &str) -> Result<TopicMetadata, ApiError> {
        caller.may(Permission::Describe, Resource::Topic(name))?;
        with_sources(&self.partitions, |sources| {
            match sources.image.topic_named(name) {
                Some(topic) => Ok(sources.topic_in_full(topic)),
                None if is_topic_name(name) => Err(unknown_topic(name)),
                None => Err(ApiError::new(
                    Reason::InvalidTopic,
                    unknown_topic(name).message,
                )),
            }
        })
    }

    /// One topic.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_ID`, also for a topic that the caller may not see.
    pub fn topic_with_id(&self, caller: &Caller, id: TopicId) -> Result<TopicMetadata, ApiError> {
        with_sources(&self.partitions, |sources| {
            let topic = sources
                .image
                .topic(id)
                .filter(|topic| may_see(caller, topic));
            Ok(sources.topic_in_full(topic.ok_or_else(|| unknown_topic_id(id))?))
        })
    }
}

fn may_see(caller: &Caller, topic: &Topic) -> bool {
    !topic.is_internal() && caller.can(Permission::Describe, Resource::Topic(&topic.name))
}
