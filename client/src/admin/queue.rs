//! The queues of share groups, and the configs of groups.

use highwater_proto::description::{GroupConfig, QueueState};
use highwater_proto::{Offset, boxed, v1};

use super::{Admin, decode};
use crate::Error;
use crate::cluster::Repeat;
use crate::groups::named;
use crate::rpc::Route;

/// The progress of a share group in one partition, from [`Admin::describe_queues`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct QueueDescription {
    /// Name of the topic.
    pub topic: String,
    /// Number of the partition.
    pub partition: u32,
    /// `None` if the queue is not open yet. The error says why the partition's leader has not
    /// answered, or why the queue cannot be opened.
    pub state: Result<Option<QueueState>, Error>,
}

impl Admin {
    /// The queues of a share group, by topic and partition. Topics that the user may not describe
    /// are left out.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND`, also for a consumer group.
    #[boxed]
    pub async fn describe_queues(&self, group: &str) -> Result<Vec<QueueDescription>, Error> {
        let request = v1::DescribeQueuesRequest {
            group_id: group.to_owned(),
        };
        let answer = self
            .call(Route::Coordinator(group, Repeat::Safe), &request)
            .await?;
        descriptions(answer.queues)
    }

    /// Lets queues (topic, partition, offset) of a share group without members begin again, and
    /// founds the group if there is none. Their locks and counts are forgotten, and dead letters
    /// before the offset are kept. An offset outside its partition is moved to the nearest end.
    ///
    /// # Errors
    /// `NON_EMPTY_GROUP`, `UNKNOWN_TOPIC_OR_PARTITION`, and `GROUP_ID_NOT_FOUND` for a consumer
    /// group. After `REQUEST_TIMED_OUT` the reset may still be made.
    #[boxed]
    pub async fn reset_queues(
        &self,
        group: &str,
        queues: &[(String, u32, Offset)],
    ) -> Result<(), Error> {
        let resets = queues
            .iter()
            .map(|(topic, partition, offset)| v1::QueueReset {
                partition: Some(named(topic, *partition)),
                offset: offset.0,
            });
        let request = v1::ResetQueuesRequest {
            group_id: group.to_owned(),
            queues: resets.collect(),
        };
        self.call(Route::Coordinator(group, Repeat::Unsafe), &request)
            .await?;
        Ok(())
    }

    /// Deletes the queues that a share group without members has in these topics.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND`, `NON_EMPTY_GROUP`, `UNKNOWN_TOPIC_OR_PARTITION`.
    pub async fn delete_queues(&self, group: &str, topics: &[&str]) -> Result<(), Error> {
        let request = v1::DeleteQueuesRequest {
            group_id: group.to_owned(),
            topics: topics.iter().map(|&topic| topic.to_owned()).collect(),
        };
        self.call(Route::Coordinator(group, Repeat::Safe), &request)
            .await?;
        Ok(())
    }

    /// The configs of a group, by name. The group need not exist.
    ///
    /// # Errors
    /// `GROUP_AUTHORIZATION_FAILED`.
    #[boxed]
    pub async fn group_configs(&self, group: &str) -> Result<Vec<GroupConfig>, Error> {
        let request = v1::DescribeGroupConfigsRequest {
            group_id: group.to_owned(),
        };
        let response = self.call(Route::Any(Repeat::Safe), &request).await?;
        decode(response.configs)
    }

    /// Sets configs (name, value) of a group and returns others to their defaults, all or none.
    /// Returns its configs when all live brokers have the change. The group need not exist.
    ///
    /// # Errors
    /// `INVALID_CONFIG` names the config, `UNSUPPORTED` a broker that must be upgraded.
    pub async fn alter_group_configs(
        &self,
        group: &str,
        set: &[(&str, &str)],
        unset: &[&str],
    ) -> Result<Vec<GroupConfig>, Error> {
        self.send_alteration(alteration(group, set, unset)).await
    }

    /// Checks whether [`Admin::alter_group_configs`] would succeed, and changes nothing. Returns
    /// the configs that the group would have.
    ///
    /// # Errors
    /// As [`Admin::alter_group_configs`].
    #[cfg(feature = "tools")]
    pub async fn validate_group_configs(
        &self,
        group: &str,
        set: &[(&str, &str)],
        unset: &[&str],
    ) -> Result<Vec<GroupConfig>, Error> {
        let request = v1::AlterGroupConfigsRequest {
            validate_only: true,
            ..alteration(group, set, unset)
        };
        self.send_alteration(request).await
    }

    async fn send_alteration(
        &self,
        request: v1::AlterGroupConfigsRequest,
    ) -> Result<Vec<GroupConfig>, Error> {
        let response = self.call(Route::Any(Repeat::Safe), &request).await?;
        decode(response.configs)
    }
}

fn alteration(group: &str, set: &[(&str, &str)], unset: &[&str]) -> v1::AlterGroupConfigsRequest {
    let set = set.iter();
    let set = set.map(|&(name, value)| (name.to_owned(), value.to_owned()));
    v1::AlterGroupConfigsRequest {
        group_id: group.to_owned(),
        set: set.collect(),
        unset: unset.iter().map(|&name| name.to_owned()).collect(),
        validate_only: false,
    }
}

fn descriptions(queues: Vec<v1::QueueDescription>) -> Result<Vec<QueueDescription>, Error> {
    let mut descriptions = Vec::new();
    for queue in queues {
        let place = queue.partition.unwrap_or_default();
        descriptions.push(QueueDescription {
            topic: place.topic,
            partition: place.partition,
            state: match queue.error {
                Some(error) => Err(Error::Api(error.into())),
                None => Ok(decode(queue.state)?),
            },
        });
    }
    Ok(descriptions)
}
