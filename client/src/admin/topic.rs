//! Listing and describing topics.

use std::collections::BTreeSet;

use highwater_proto::description::{
    BrokerDescription, PartitionDescription, ReplicaState, TopicDescription,
};
use highwater_proto::task::join_all;
use highwater_proto::{BrokerId, CollectTree as _, TopicId, boxed, v1};

use super::{Admin, decode, prevailing_view};
use crate::Error;
use crate::cluster::Repeat;
use crate::rpc::Route;

/// A topic in a list, from [`Admin::topics`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicSummary {
    /// Name.
    pub name: String,
    /// Id of the topic. A topic that is recreated under the same name gets a new id.
    pub id: TopicId,
    /// Number of partitions.
    pub partitions: u32,
}

impl Admin {
    /// Lists all topics by name, including every change acknowledged before the call.
    ///
    /// # Errors
    /// The broker cannot be reached; `NOT_CONTROLLER` while the controller has no leader.
    #[boxed]
    pub async fn topics(&self) -> Result<Vec<TopicSummary>, Error> {
        let mut summaries = Vec::new();
        for topic in self.linearizable_metadata(&[]).await?.topics {
            summaries.push(TopicSummary {
                id: decode(topic.topic_id)?,
                name: topic.name,
                partitions: u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX),
            });
        }
        Ok(summaries)
    }

    /// Describes a topic: its configs and, for each partition, leader, replicas, offsets and size.
    /// Each partition is described by its leader, or by another broker if the leader does not
    /// answer. So the offsets may be too low, and are 0 if that broker has no replica. To act on
    /// one, use [`Admin::find_offset`].
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION`.
    #[boxed]
    pub async fn topic(&self, name: &str) -> Result<TopicDescription, Error> {
        self.describe_with_leaders(name, false).await
    }

    /// As [`Admin::topic`], which leaves out the configs for a user who may not read them.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION`; `TOPIC_AUTHORIZATION_FAILED` for such a user.
    #[boxed]
    pub async fn topic_with_configs(&self, name: &str) -> Result<TopicDescription, Error> {
        self.describe_with_leaders(name, true).await
    }

    /// Describes a topic from the view of one broker. Answers or fails quickly, even while
    /// partitions or the controller have no leader.
    ///
    /// # Errors
    /// The broker cannot be reached; `UNKNOWN_TOPIC_OR_PARTITION`.
    #[cfg(feature = "tools")]
    #[boxed]
    pub async fn topic_on(
        &self,
        broker: &BrokerDescription,
        name: &str,
    ) -> Result<TopicDescription, Error> {
        let request = v1::DescribeTopicRequest {
            name: name.to_owned(),
            as_known_here: true,
            needs_configs: false,
        };
        let route = Route::BrokerBriefly(&broker.address);
        decode(self.call(route, &request).await?)
    }

    /// Asks any broker, and each partition's leader for its part.
    #[boxed]
    async fn describe_with_leaders(
        &self,
        name: &str,
        needs_configs: bool,
    ) -> Result<TopicDescription, Error> {
        let request = v1::DescribeTopicRequest {
            name: name.to_owned(),
            as_known_here: false,
            needs_configs,
        };
        let response = self.call(Route::Any(Repeat::Safe), &request).await?;
        let mut topic: TopicDescription = decode(response)?;
        let metadata = self.cluster.refresh(&[name.to_owned()]).await?;
        let leaders = other_leaders(&topic);
        let down = metadata.down.clone();
        // The metadata is not held while waiting: each update meanwhile would copy all topics.
        let asked = leaders.into_iter().map(move |leader| {
            // One that counts as down may still serve reads, but gets no metadata any more.
            let request = v1::DescribeTopicRequest {
                as_known_here: metadata.down.contains(&BrokerId(leader)),
                ..request.clone()
            };
            let address = metadata.address(BrokerId(leader)).map(str::to_owned);
            async move {
                let address = address?;
                let route = Route::BrokerBriefly(&address);
                let described = self.call(route, &request).await.ok()?;
                Some((leader, decode::<TopicDescription, _>(described).ok()?))
            }
        });
        let answers: Vec<_> = join_all(asked).await.into_iter().flatten().collect();
        add_leaders_views(&mut topic, answers, |id| !down.contains(&BrokerId(id)));
        Ok(topic)
    }
}

/// The leader of a partition, if that is the broker that has described it.
fn leader_here(partition: &PartitionDescription) -> Option<u32> {
    let leads = partition.replica.as_ref()?.state == ReplicaState::Leading;
    partition.leader.filter(|_| leads)
}

/// The brokers that lead partitions of a topic, except the broker that has described it.
pub(super) fn other_leaders(topic: &TopicDescription) -> BTreeSet<u32> {
    let led_elsewhere = topic.partitions.iter().filter(|p| leader_here(p).is_none());
    led_elsewhere.filter_map(|p| p.leader).collect_tree()
}

/// Replaces each partition's description with its leader's, if that is among the `answers`.
pub(super) fn add_leaders_views(
    topic: &mut TopicDescription,
    mut answers: Vec<(u32, TopicDescription)>,
    is_up: impl Fn(u32) -> bool,
) {
    answers.retain(|(_, described)| described.id == topic.id);
    for (number, partition) in topic.partitions.iter_mut().enumerate() {
        let there = answers.iter().filter_map(|(broker, described)| {
            Some((Some(*broker), described.partitions.get(number)?))
        });
        // Of equal views the last wins.
        let views = there.chain([(leader_here(partition), &*partition)]);
        if let Some(view) = prevailing_view(views, &is_up) {
            *partition = view;
        }
    }
}
