//! A group with its members and its lag.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client::{
    Admin, Error, GroupCommits, GroupConfig, GroupDescription, GroupKind, Isolation,
    MemberDescription, Offset, TopicPartition, lag,
};
use highwater_proto::CollectTree as _;
use highwater_proto::task::join_all;
use serde::Serialize;

use super::queue::Queue;
use crate::age::since;
use crate::count::{Accuracy, Held};
use crate::now_ms;

/// Longer than an election. The client would wait a whole request timeout for a missing leader.
const LEADER_PATIENCE: std::time::Duration = std::time::Duration::from_secs(8);

/// A group.
#[derive(Debug, Serialize)]
pub struct Group {
    pub group: String,
    pub kind: &'static str,
    pub state: &'static str,
    /// Only for a group of Kafka's classic protocol.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub classic_protocol_type: Option<String>,
    pub epoch: i64,
    pub assignor: String,
    pub coordinator: u32,
    /// Records that are there and unread, of the partitions whose end is known.
    pub lag: u64,
    #[serde(skip_serializing_if = "Accuracy::is_exact")]
    pub lag_accuracy: Accuracy,
    /// The longest that a record waits in any partition.
    pub lag_seconds: Option<f64>,
    pub topics: Vec<Topic>,
    pub members: Vec<MemberDescription>,
    pub partitions: Vec<Partition>,
    /// Only for a share group.
    #[serde(flatten)]
    pub share: Option<Share>,
}

/// What only a share group has.
#[derive(Debug, Serialize)]
pub struct Share {
    /// Whether it was created over gRPC.
    pub native: bool,
    pub queues: Vec<Queue>,
    /// Those that it sets. They take another right than the rest, so [`Group::ask`] leaves them
    /// out.
    pub configs: Option<Vec<GroupConfig>>,
}

/// The partitions of a topic together.
#[derive(Debug, Serialize)]
pub struct Topic {
    pub topic: String,
    pub lag: u64,
    #[serde(skip_serializing_if = "Accuracy::is_exact")]
    pub lag_accuracy: Accuracy,
    pub lag_seconds: Option<f64>,
}

/// A partition of a topic in which the group has a committed offset or a member.
#[derive(Debug, Serialize)]
pub struct Partition {
    pub topic: String,
    pub partition: u32,
    pub committed: Option<u64>,
    pub end: Option<u64>,
    pub lag: Option<u64>,
    #[serde(skip_serializing_if = "Accuracy::is_exact")]
    pub lag_accuracy: Accuracy,
    /// The age of the oldest uncommitted record; 0 if there is none.
    pub lag_seconds: Option<f64>,
    pub member: Option<String>,
}

/// The lag in one partition, as far as it is known.
pub(super) struct Lag<'a> {
    pub(super) topic: &'a str,
    pub(super) records: u64,
    pub(super) accuracy: Accuracy,
    pub(super) seconds: Option<f64>,
}

impl Group {
    /// Asks the group's coordinator, and the leaders of its partitions.
    ///
    /// # Errors
    /// As [`Admin::group`].
    pub async fn ask(admin: &Admin, id: &str) -> Result<Self, Error> {
        let group = admin.group(id).await?;
        let (partitions, share) = if group.kind == GroupKind::Share {
            (Vec::new(), Some(Share::ask(admin, &group).await?))
        } else {
            let commits = admin.commits(id).await?;
            (partitions(admin, &group, &commits).await, None)
        };
        let lags = match &share {
            Some(share) => Vec::from_iter(share.queues.iter().map(Queue::lag)),
            None => Vec::from_iter(partitions.iter().map(Partition::lag)),
        };
        let ((lag, lag_seconds), lag_accuracy) = (together(&lags), accuracy(&lags));
        let topics = topics(&lags);
        Ok(Self {
            group: group.id,
            kind: group.kind.name(),
            state: group.state.name(),
            classic_protocol_type: group.classic_protocol_type,
            epoch: group.epoch,
            assignor: group.assignor,
            coordinator: group.coordinator,
            lag,
            lag_accuracy,
            lag_seconds,
            topics,
            members: group.members,
            partitions,
            share,
        })
    }
}

impl Share {
    async fn ask(admin: &Admin, group: &GroupDescription) -> Result<Self, Error> {
        let queues = admin.describe_queues(&group.id).await?.into_iter();
        let queues = queues.map(|queue| Queue::new(&group.id, queue, now_ms()));
        Ok(Self {
            native: group.is_native,
            queues: queues.collect(),
            configs: None,
        })
    }
}

impl Partition {
    fn lag(&self) -> Lag<'_> {
        Lag {
            topic: &self.topic,
            records: self.lag.unwrap_or(0),
            accuracy: self.lag_accuracy,
            seconds: self.lag_seconds,
        }
    }
}

/// All partitions of the topics with a committed or assigned partition, with their end offsets if
/// available. Clients commit only where they have read, so the others have unread records too.
async fn partitions(
    admin: &Admin,
    group: &GroupDescription,
    commits: &GroupCommits,
) -> Vec<Partition> {
    let mut members = BTreeMap::new();
    for member in &group.members {
        for place in member.partitions.iter().chain(&member.revoking) {
            members.insert(place, &member.id);
        }
    }
    let known = commits.offsets.keys().chain(members.keys().copied());
    let names: BTreeSet<&str> = known.clone().map(|place| &*place.topic).collect_tree();
    let describe = async |name| {
        let asking = tokio::time::timeout(LEADER_PATIENCE, admin.topic(name));
        Some((name, asking.await.ok()?.ok()?.partitions))
    };
    let topics = join_all(names.into_iter().map(describe)).await;
    let topics: BTreeMap<_, _> = topics.into_iter().flatten().collect_tree();
    let mut places: BTreeSet<TopicPartition> = known.cloned().collect_tree();
    for (name, described) in &topics {
        places.extend(described.iter().map(|one| TopicPartition {
            topic: (*name).into(),
            partition: one.partition,
        }));
    }
    let measure = async |place: &TopicPartition| {
        let committed = commits.offsets.get(place).map(|commit| commit.offset.0);
        let described = topics.get(&*place.topic);
        let described = described.and_then(|all| all.get(place.partition as usize));
        let held = described.and_then(Held::of);
        let held = held.as_ref();
        let lag_seconds = match held.map(|held| lag::unread(committed, held.start..held.end)) {
            None => None,
            Some(unread) if unread.is_empty() => Some(0.0),
            Some(unread) => waiting(admin, &place.topic, place.partition, unread.start).await,
        };
        Partition {
            topic: place.topic.to_string(),
            partition: place.partition,
            committed,
            end: held.and(described).map(|described| described.end.0),
            lag: held.map(|held| held.lag(committed)),
            lag_accuracy: Held::accuracy(held, committed),
            lag_seconds,
            member: members.get(place).map(|id| (*id).clone()),
        }
    };
    join_all(places.iter().map(measure)).await
}

/// How old the first record at or after an offset is, in seconds. `None` if it has no timestamp or
/// the lookup fails.
async fn waiting(admin: &Admin, topic: &str, partition: u32, offset: u64) -> Option<f64> {
    // Records behind an open transaction are lag too.
    let admin = admin.isolation(Isolation::Uncommitted);
    let asking = admin.record_at(topic, partition, Offset(offset));
    let found = tokio::time::timeout(LEADER_PATIENCE, asking).await.ok()?;
    let then_ms = found.ok().flatten()?.timestamp_ms?;
    Some(seconds(since(then_ms, now_ms())))
}

#[expect(
    clippy::cast_precision_loss,
    reason = "a millisecond in 285,000 years does not matter"
)]
pub(super) fn seconds(ms: u64) -> f64 {
    ms as f64 / 1_000.0
}

/// The sum of the lags of partitions, and the longest in time.
fn together(lags: &[Lag<'_>]) -> (u64, Option<f64>) {
    let seconds = lags.iter().filter_map(|lag| lag.seconds).reduce(f64::max);
    (lags.iter().map(|lag| lag.records).sum(), seconds)
}

fn accuracy(lags: &[Lag<'_>]) -> Accuracy {
    Accuracy::of_sum(lags.iter().map(|lag| lag.accuracy))
}

/// Lags by topic; they come sorted.
fn topics(lags: &[Lag<'_>]) -> Vec<Topic> {
    let of_topics = lags.chunk_by(|a, b| a.topic == b.topic);
    let topics = of_topics.map(|of_topic| {
        let (lag, lag_seconds) = together(of_topic);
        Topic {
            topic: of_topic[0].topic.to_owned(),
            lag,
            lag_accuracy: accuracy(of_topic),
            lag_seconds,
        }
    });
    topics.collect()
}
