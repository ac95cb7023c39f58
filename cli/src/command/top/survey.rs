//! Samples the cluster's state.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use highwater_client::protocol::{
    Broker as BrokerMetadata, CommittedOffset, DescribeTopicResponse, ListedGroup,
    PartitionDescription, TopicMetadata,
};
use highwater_client::{Admin, ApiError, Error, Reason};
use tokio::time::timeout;

use super::sample::{Broker, Group, Log, Partition, Sample, Topic};
use crate::command::group::state_text;

/// Topics and groups that are asked for at a time.
const ASKED_AT_ONCE: usize = 32;

/// The timeout for a topic or the group list. After it, the page is shown without that part.
const PATIENCE: Duration = Duration::from_secs(4);

/// Takes a sample. Also returns the error if groups could not be listed.
pub(super) async fn sample(admin: &Admin) -> Result<(Sample, Option<Error>), Error> {
    let metadata = admin.raw().metadata(&[]).await?;
    let (topics, groups) = futures::join!(topics(admin, metadata.topics), groups(admin));
    let (groups, problem) = match groups {
        Ok(groups) => (groups, None),
        Err(error) => (Vec::new(), Some(error)),
    };
    let mut sample = Sample {
        brokers: metadata.brokers.into_iter().map(Broker::from).collect(),
        topics: topics?,
        groups,
    };
    sample.topics.sort_by(|a, b| a.name.cmp(&b.name));
    Ok((sample, problem))
}

async fn topics(admin: &Admin, known: Vec<TopicMetadata>) -> Result<Vec<Topic>, Error> {
    let asked = known.into_iter().map(|known| async move {
        match timeout(PATIENCE, admin.raw().describe_topic(&known.name)).await {
            Ok(Ok(topic)) => Ok(Some(Topic::from(topic))),
            // It was deleted meanwhile.
            Ok(Err(error)) if error.reason() == Reason::UnknownTopicOrPartition => Ok(None),
            Ok(Err(error)) if !error.is_retriable() => Err(error),
            // Its leaders are still known.
            Ok(Err(_)) | Err(_) => Ok(Some(Topic::from(known))),
        }
    });
    let asked = stream::iter(asked).buffered(ASKED_AT_ONCE);
    asked
        .try_filter_map(async |topic| Ok(topic))
        .try_collect()
        .await
}

async fn groups(admin: &Admin) -> Result<Vec<Group>, Error> {
    let Ok(groups) = timeout(PATIENCE, admin.raw().list_groups()).await else {
        let seconds = PATIENCE.as_secs();
        let why = format!("groups have no coordinator that answers within {seconds} s");
        return Err(ApiError::new(Reason::CoordinatorNotAvailable, why).into());
    };
    let asked = groups?.into_iter().map(|group| async move {
        let offsets = admin.raw().group_offsets(&group.group_id).await?;
        let assigned = assigned(admin, &group).await;
        Ok(Group {
            assigned,
            ..joined(group, offsets)
        })
    });
    let asked = stream::iter(asked).buffered(ASKED_AT_ONCE);
    asked.try_collect().await
}

/// The partitions that members have. None if the group has gone meanwhile.
async fn assigned(admin: &Admin, group: &ListedGroup) -> BTreeSet<(String, u32)> {
    let mut assigned = BTreeSet::new();
    if group.members > 0
        && let Ok(described) = admin.raw().describe_group(&group.group_id).await
    {
        for topic in described.members.iter().flat_map(|member| &member.assigned) {
            assigned.extend(
                topic
                    .partitions
                    .iter()
                    .map(|number| (topic.topic.clone(), *number)),
            );
        }
    }
    assigned
}

fn joined(group: ListedGroup, offsets: Vec<CommittedOffset>) -> Group {
    let committed = offsets.into_iter().filter_map(|offset| {
        let named = offset.partition.filter(|named| !named.topic.is_empty())?;
        Some(((named.topic, named.partition), offset.offset?))
    });
    Group {
        state: state_text(group.state()),
        id: group.group_id,
        members: group.members,
        assigned: BTreeSet::new(),
        committed: committed.collect::<BTreeMap<_, _>>(),
    }
}

impl From<BrokerMetadata> for Broker {
    fn from(broker: BrokerMetadata) -> Self {
        Self {
            id: broker.broker_id,
            is_up: broker.alive,
        }
    }
}

impl From<DescribeTopicResponse> for Topic {
    fn from(topic: DescribeTopicResponse) -> Self {
        Self {
            name: topic.name,
            id: topic.topic_id.to_vec(),
            partitions: topic.partitions.into_iter().map(Partition::from).collect(),
        }
    }
}

impl From<TopicMetadata> for Topic {
    fn from(topic: TopicMetadata) -> Self {
        let partitions = topic.partitions.into_iter().map(|partition| Partition {
            number: partition.partition,
            leader: partition.leader_broker_id,
            replicas: partition.replica_broker_ids,
            log: None,
        });
        Self {
            name: topic.name,
            id: topic.topic_id.to_vec(),
            partitions: partitions.collect(),
        }
    }
}

impl From<PartitionDescription> for Partition {
    fn from(partition: PartitionDescription) -> Self {
        let is_told = partition.leader_broker_id.is_some() && partition.error.is_none();
        Self {
            number: partition.partition,
            leader: partition.leader_broker_id,
            replicas: partition.replica_broker_ids,
            log: is_told.then_some(Log {
                start: partition.log_start_offset,
                high_watermark: partition.high_watermark,
                bytes: partition.log_bytes,
                dirty_bytes: partition
                    .replica
                    .and_then(|replica| Some(replica.compaction?.dirty_bytes)),
            }),
        }
    }
}
