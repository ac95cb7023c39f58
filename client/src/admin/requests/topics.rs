//! Descriptions of topics.

use std::collections::BTreeSet;

use futures::future::{BoxFuture, join_all};
use highwater_proto::{BrokerId, v1};

use crate::Admin;
use crate::Error;
use crate::admin::prevailing_view;
use crate::cluster::Repeat;
use crate::rpc::Route;

impl Admin {
    /// What [`Admin::topic`] is made from.
    pub(crate) async fn describe_topic(
        &self,
        name: &str,
    ) -> Result<v1::DescribeTopicResponse, Error> {
        self.describe_with_leaders(name, false).await
    }

    /// Asks any broker, and each partition's leader for its part.
    pub(in crate::admin) fn describe_with_leaders<'a>(
        &'a self,
        name: &'a str,
        needs_configs: bool,
    ) -> BoxFuture<'a, Result<v1::DescribeTopicResponse, Error>> {
        Box::pin(async move {
            let request = v1::DescribeTopicRequest {
                name: name.to_owned(),
                as_known_here: false,
                needs_configs,
            };
            let mut topic = self
                .cluster
                .call(Route::Any(Repeat::Safe), &request)
                .await?;
            let metadata = self.cluster.refresh(&[name.to_owned()]).await?;
            let leader_here = |partition: &v1::PartitionDescription| {
                let leads = partition.replica.as_ref()?.standing() == v1::ReplicaStanding::Leading;
                partition.leader_broker_id.filter(|_| leads)
            };
            let led_elsewhere = topic.partitions.iter().filter(|p| leader_here(p).is_none());
            let leaders: BTreeSet<u32> = led_elsewhere.filter_map(|p| p.leader_broker_id).collect();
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
                    let described = self.cluster.call(route, &request).await.ok()?;
                    Some((leader, described))
                }
            });
            let mut answers: Vec<_> = join_all(asked).await.into_iter().flatten().collect();
            answers.retain(|(_, described)| described.topic_id == topic.topic_id);
            for (number, partition) in topic.partitions.iter_mut().enumerate() {
                let there = answers.iter().filter_map(|(broker, described)| {
                    Some((Some(*broker), described.partitions.get(number)?))
                });
                // Of equal views the last wins.
                let views = there.chain([(leader_here(partition), &*partition)]);
                if let Some(view) = prevailing_view(views, |id| !down.contains(&BrokerId(id))) {
                    *partition = view;
                }
            }
            Ok(topic)
        })
    }

    pub(in crate::admin) async fn describe_topic_at(
        &self,
        address: &str,
        name: &str,
    ) -> Result<v1::DescribeTopicResponse, Error> {
        let request = v1::DescribeTopicRequest {
            name: name.to_owned(),
            as_known_here: true,
            needs_configs: false,
        };
        self.cluster
            .call(Route::BrokerBriefly(address), &request)
            .await
    }

    /// What [`Admin::topics`] is made from.
    pub(crate) async fn list_topics(&self) -> Result<Vec<v1::TopicMetadata>, Error> {
        Ok(self.linearizable_metadata(&[]).await?.topics)
    }
}
