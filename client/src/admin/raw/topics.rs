//! Descriptions of topics.

use std::collections::BTreeSet;

use futures::future::join_all;
use highwater_proto::{BrokerId, Reason, v1};
use v1::admin_service_client::AdminServiceClient;

use super::RawAdmin;
use crate::cluster::{MAX_RESPONSE_BYTES, Repeat};
use crate::{Error, metadata};

impl RawAdmin<'_> {
    /// What [`Admin::topic`](crate::Admin::topic) is made from.
    pub async fn describe_topic(self, name: &str) -> Result<v1::DescribeTopicResponse, Error> {
        self.describe_with_leaders(name, false).await
    }

    /// Asks any broker, and each partition's leader for its part.
    async fn describe_with_leaders(
        self,
        name: &str,
        needs_configs: bool,
    ) -> Result<v1::DescribeTopicResponse, Error> {
        let request = v1::DescribeTopicRequest {
            name: name.to_owned(),
            as_known_here: false,
            needs_configs,
        };
        let mut topic = ask!(
            self,
            AdminServiceClient.describe_topic,
            request.clone(),
            Repeat::Safe
        )?;
        let metadata = self.cluster.refresh(&[name.to_owned()]).await?;
        let is_from_leader = |partition: &v1::PartitionDescription| {
            let replica = partition.replica.as_ref();
            replica.is_some_and(|replica| replica.standing() == v1::ReplicaStanding::Leading)
        };
        let led_elsewhere = topic.partitions.iter().filter(|p| !is_from_leader(p));
        let leaders: BTreeSet<u32> = led_elsewhere.filter_map(|p| p.leader_broker_id).collect();
        // The metadata is not held while waiting: each update meanwhile would copy all topics.
        let asked = leaders.into_iter().map(move |leader| {
            let request = request.clone();
            let address = metadata.address(BrokerId(leader));
            let channel = address.and_then(|address| self.cluster.channel(address).ok());
            async move {
                let channel = channel?;
                let mut client =
                    AdminServiceClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
                let request = self.cluster.short_request(request);
                let described = client.describe_topic(request).await.ok()?;
                Some((leader, described.into_inner()))
            }
        });
        for (leader, described) in join_all(asked).await.into_iter().flatten() {
            if described.topic_id != topic.topic_id {
                continue;
            }
            for seen_there in described.partitions {
                let mut partitions = topic.partitions.iter_mut();
                let seen_here = partitions.find(|here| here.partition == seen_there.partition);
                let Some(seen_here) =
                    seen_here.filter(|here| seen_there.leader_epoch >= here.leader_epoch)
                else {
                    continue;
                };
                if seen_there.leader_broker_id == Some(leader) {
                    *seen_here = seen_there;
                } else if seen_there.leader_broker_id.is_none()
                    && seen_here.leader_broker_id == Some(leader)
                {
                    // It has stepped down, which is not announced to other brokers.
                    seen_here.leader_broker_id = None;
                    seen_here.in_sync_broker_ids.clear();
                }
            }
        }
        Ok(topic)
    }

    /// As [`Self::describe_topic`], but `TOPIC_AUTHORIZATION_FAILED` if this user may not read the
    /// topic's configs.
    pub async fn describe_topic_with_configs(
        self,
        name: &str,
    ) -> Result<v1::DescribeTopicResponse, Error> {
        let topic = self.describe_with_leaders(name, true).await?;
        // Older brokers leave the configs out.
        if topic.configs.is_empty() {
            let message = format!(
                "this user may not read the configs of topic {name}. To allow it: `highwater \
                 grant USER describe-configs topic {name}`"
            );
            return Err(crate::ApiError::new(Reason::TopicAuthorizationFailed, message).into());
        }
        Ok(topic)
    }

    /// What [`Admin::topic_on`](crate::Admin::topic_on) is made from.
    pub async fn describe_topic_on(
        self,
        broker: &v1::Broker,
        name: &str,
    ) -> Result<v1::DescribeTopicResponse, Error> {
        self.describe_topic_at(&metadata::address_of(broker), name)
            .await
    }

    pub(in crate::admin) async fn describe_topic_at(
        self,
        address: &str,
        name: &str,
    ) -> Result<v1::DescribeTopicResponse, Error> {
        let request = v1::DescribeTopicRequest {
            name: name.to_owned(),
            as_known_here: true,
            needs_configs: false,
        };
        let channel = self.cluster.channel(address)?;
        let mut client =
            AdminServiceClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
        let request = self.cluster.short_request(request);
        Ok(client.describe_topic(request).await?.into_inner())
    }

    /// What [`Admin::topics`](crate::Admin::topics) is made from.
    pub async fn list_topics(self) -> Result<Vec<v1::TopicMetadata>, Error> {
        Ok(self.linearizable_metadata(&[]).await?.topics)
    }
}
