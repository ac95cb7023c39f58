//! Samples the cluster's state.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use highwater_client::{
    Admin, ApiError, BrokerDescription, ConfigDetail, Error, GroupKind, GroupSummary,
    PartitionDescription, Reason, TopicDescription, TopicPlacement,
};
use highwater_proto::{CollectTree as _, SortIndirect as _};
use tokio::time::timeout;

use super::sample::{Broker, Group, Log, Partition, Queue, Queues, Sample, Topic};
use crate::count::Held;

/// Topics and groups that are asked for at a time.
const ASKED_AT_ONCE: usize = 32;

/// The timeout for a topic or the group list. After it, the page is shown without that part.
const PATIENCE: Duration = Duration::from_secs(4);

/// Takes a sample. Also returns the error if groups could not be listed.
///
/// # Errors
/// No broker can be reached, or a topic cannot be described for a lasting reason.
pub async fn sample(admin: &Admin) -> Result<(Sample, Option<Error>), Error> {
    let metadata = admin.topology(&[]).await?;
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
    sample.topics.sort_indirect_by(|a, b| a.name.cmp(&b.name));
    Ok((sample, problem))
}

async fn topics(admin: &Admin, known: Vec<TopicPlacement>) -> Result<Vec<Topic>, Error> {
    let mut requests = Vec::new();
    for some in known.chunks(Admin::TOPICS_AT_ONCE) {
        let names = Vec::from_iter(some.iter().map(|topic| topic.name.clone()));
        requests.push(async move {
            let described = admin.available_topics(&names, ConfigDetail::Omitted);
            let described = within_patience(described).await;
            (some, described)
        });
    }
    let mut responses = stream::iter(requests).buffered(ASKED_AT_ONCE);
    let mut topics = Vec::new();
    let mut left_out = Vec::new();
    while let Some((some, described)) = responses.next().await {
        let Some(mut described) = described? else {
            topics.extend(some.iter().cloned().map(Topic::from));
            continue;
        };
        for known in some {
            match described.remove(&known.name) {
                Some(topic) => topics.push(Topic::from(topic)),
                None => left_out.push(one_topic(admin, known.clone())),
            }
        }
    }
    let others = stream::iter(left_out).buffered(ASKED_AT_ONCE);
    let others: Vec<_> = others.try_collect().await?;
    topics.extend(others.into_iter().flatten());
    Ok(topics)
}

/// `None` if the topic was deleted meanwhile.
async fn one_topic(admin: &Admin, known: TopicPlacement) -> Result<Option<Topic>, Error> {
    let described = async {
        match admin.topic(&known.name).await {
            Err(error) if error.reason() == Reason::UnknownTopicOrPartition => Ok(None),
            described => Ok(Some(Topic::from(described?))),
        }
    };
    let described = within_patience(described).await?;
    Ok(described.unwrap_or_else(|| Some(Topic::from(known))))
}

/// `None` after a timeout or a passing failure. The page then shows only a topic's leaders.
async fn within_patience<T>(
    request: impl Future<Output = Result<T, Error>>,
) -> Result<Option<T>, Error> {
    match timeout(PATIENCE, request).await {
        Ok(Ok(response)) => Ok(Some(response)),
        Ok(Err(error)) if !error.is_retriable() => Err(error),
        Ok(Err(_)) | Err(_) => Ok(None),
    }
}

async fn groups(admin: &Admin) -> Result<Vec<Group>, Error> {
    let Ok(groups) = timeout(PATIENCE, admin.groups()).await else {
        let seconds = PATIENCE.as_secs();
        let why = format!("groups have no coordinator that responds within {seconds} s");
        return Err(ApiError::new(Reason::CoordinatorNotAvailable, why).into());
    };
    let asked = groups?.into_iter().map(|listed| group(admin, listed));
    let asked = stream::iter(asked).buffered(ASKED_AT_ONCE);
    asked.try_collect().await
}

async fn group(admin: &Admin, listed: GroupSummary) -> Result<Group, Error> {
    let mut group = Group {
        id: listed.id.clone(),
        state: listed.state.name(),
        members: listed.members,
        assigned: BTreeSet::new(),
        committed: BTreeMap::new(),
        queues: Queues::default(),
    };
    if listed.kind == GroupKind::Share {
        group.queues = queues(admin, &listed.id).await;
        return Ok(group);
    }
    let committed = admin.committed_offsets(&listed.id).await?.into_iter();
    let committed = committed.map(|(at, offset)| ((at.topic.to_string(), at.partition), offset.0));
    group.committed = committed.collect_tree();
    group.assigned = assigned(admin, &listed).await;
    Ok(group)
}

async fn queues(admin: &Admin, group: &str) -> Queues {
    let described = timeout(PATIENCE, admin.describe_queues(group)).await;
    let described = described.ok().and_then(Result::ok);
    let mut queues = Queues {
        known: BTreeMap::new(),
        is_incomplete: described.is_none(),
    };
    for queue in described.into_iter().flatten() {
        let Ok(Some(state)) = queue.state else {
            queues.is_incomplete = true;
            continue;
        };
        let known = Queue {
            lag: state.lag(),
            finished: state.accepted + state.rejected + state.exhausted,
        };
        queues.known.insert((queue.topic, queue.partition), known);
    }
    queues
}

/// The partitions that members have. None if the group has gone meanwhile.
async fn assigned(admin: &Admin, group: &GroupSummary) -> BTreeSet<(String, u32)> {
    let mut assigned = BTreeSet::new();
    if group.members > 0
        && let Ok(described) = admin.group(&group.id).await
    {
        let places = described
            .members
            .iter()
            .flat_map(|member| &member.partitions);
        assigned.extend(places.map(|at| (at.topic.to_string(), at.partition)));
    }
    assigned
}

impl From<BrokerDescription> for Broker {
    fn from(broker: BrokerDescription) -> Self {
        Self {
            id: broker.id,
            is_up: broker.is_up,
        }
    }
}

impl From<TopicDescription> for Topic {
    fn from(topic: TopicDescription) -> Self {
        Self {
            name: topic.name,
            id: topic.id.as_bytes().to_vec(),
            partitions: topic.partitions.into_iter().map(Partition::from).collect(),
        }
    }
}

impl From<TopicPlacement> for Topic {
    fn from(topic: TopicPlacement) -> Self {
        let partitions = topic.partitions.into_iter().map(|partition| Partition {
            number: partition.partition,
            leader: partition.leader,
            replicas: partition.replicas,
            log: None,
        });
        Self {
            name: topic.name,
            id: topic.id.as_bytes().to_vec(),
            partitions: partitions.collect(),
        }
    }
}

impl From<PartitionDescription> for Partition {
    fn from(partition: PartitionDescription) -> Self {
        let held = Held::of(&partition);
        let dirty_bytes = partition.compaction().map(|status| status.dirty_bytes);
        Self {
            number: partition.partition,
            leader: partition.leader,
            replicas: partition.replicas,
            log: held.map(|held| Log {
                held,
                high_watermark: partition.end.0,
                bytes: partition.log_bytes,
                dirty_bytes,
            }),
        }
    }
}
