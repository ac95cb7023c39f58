//! A consumer group with its members and its lag.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use highwater_client::{
    Admin, Error, GroupCommits, GroupDescription, GroupState, GroupSummary, Isolation,
    MemberDescription, MemberState, Offset, TopicPartition, lag,
};
use serde::Serialize;

use crate::age::since;
use crate::count::{Accuracy, Held};
use crate::now_ms;

/// Longer than an election. The client would wait a whole request timeout for a missing leader.
const LEADER_PATIENCE: std::time::Duration = std::time::Duration::from_secs(8);

/// A group in a list.
#[derive(Debug, Serialize)]
pub struct Listed {
    pub group: String,
    pub state: &'static str,
    /// Only for a group of Kafka's classic protocol.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub classic_protocol_type: Option<String>,
    pub members: u32,
    pub committed_partitions: u32,
}

/// A group.
#[derive(Debug, Serialize)]
pub struct Group {
    pub group: String,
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
    pub members: Vec<Member>,
    pub partitions: Vec<Partition>,
}

/// A member.
#[derive(Debug, Serialize)]
pub struct Member {
    pub member: String,
    pub instance: Option<String>,
    pub client: String,
    pub state: &'static str,
    pub epoch: i64,
    pub partitions: usize,
    pub host: Option<String>,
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

/// A partition that has a committed offset or a member.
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

impl From<GroupSummary> for Listed {
    fn from(group: GroupSummary) -> Self {
        Self {
            group: group.id,
            state: state_name(group.state),
            classic_protocol_type: group.classic_protocol_type,
            members: group.members,
            committed_partitions: group.committed_partitions,
        }
    }
}

impl Group {
    /// Asks the group's coordinator, and the leaders of its partitions.
    ///
    /// # Errors
    /// As [`Admin::group`].
    pub async fn ask(admin: &Admin, id: &str) -> Result<Self, Error> {
        let group = admin.group(id).await?;
        let partitions = partitions(admin, &group, &admin.commits(id).await?).await;
        let (lag, lag_seconds) = together(&partitions);
        Ok(Self {
            group: group.id,
            state: state_name(group.state),
            classic_protocol_type: group.classic_protocol_type,
            epoch: group.epoch,
            assignor: group.assignor,
            coordinator: group.coordinator,
            lag,
            lag_accuracy: accuracy(&partitions),
            lag_seconds,
            topics: topics(&partitions),
            members: group.members.into_iter().map(Member::from).collect(),
            partitions,
        })
    }
}

impl From<MemberDescription> for Member {
    fn from(member: MemberDescription) -> Self {
        Self {
            member: member.id,
            instance: member.instance_id,
            client: member.client_id,
            host: member.host,
            state: match member.state {
                MemberState::Stable => "stable",
                MemberState::Revoking => "revoking",
                MemberState::Waiting => "waiting",
                MemberState::Away => "away",
                _ => "unknown",
            },
            epoch: member.epoch,
            partitions: member.partitions.len(),
        }
    }
}

/// A group's state as one word.
pub(crate) fn state_name(state: GroupState) -> &'static str {
    match state {
        GroupState::Empty => "empty",
        GroupState::Rebalancing => "reconciling",
        GroupState::Stable => "stable",
        _ => "unknown",
    }
}

/// The committed or assigned partitions, with their end offsets if available.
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
    let mut places: BTreeSet<_> = commits.offsets.keys().collect();
    places.extend(members.keys());
    let names = BTreeSet::from_iter(places.iter().map(|place| &*place.topic));
    let describe = async |name| {
        let asking = tokio::time::timeout(LEADER_PATIENCE, admin.topic(name));
        Some((name, asking.await.ok()?.ok()?.partitions))
    };
    let topics = join_all(names.into_iter().map(describe)).await;
    let topics = BTreeMap::from_iter(topics.into_iter().flatten());
    let measure = async |place: &TopicPartition| {
        let committed = commits.offsets.get(place).map(|commit| commit.offset.0);
        let described = topics.get(&*place.topic);
        let described = described.and_then(|all| all.get(place.partition as usize));
        let held = described.and_then(Held::of);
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
    join_all(places.into_iter().map(measure)).await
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
fn seconds(ms: u64) -> f64 {
    ms as f64 / 1_000.0
}

/// The sum of the lags of partitions, and the longest in time.
fn together<'a>(partitions: impl IntoIterator<Item = &'a Partition>) -> (u64, Option<f64>) {
    let longest = |one: Option<f64>, other: Option<f64>| match (one, other) {
        (Some(one), Some(other)) => Some(one.max(other)),
        (one, other) => one.or(other),
    };
    let add = |(lag, seconds), partition: &Partition| {
        (
            lag + partition.lag.unwrap_or(0),
            longest(seconds, partition.lag_seconds),
        )
    };
    partitions.into_iter().fold((0, None), add)
}

fn accuracy(partitions: &[Partition]) -> Accuracy {
    Accuracy::of_sum(partitions.iter().map(|partition| partition.lag_accuracy))
}

/// Partitions by topic; they come sorted.
fn topics(partitions: &[Partition]) -> Vec<Topic> {
    let of_topics = partitions.chunk_by(|a, b| a.topic == b.topic);
    let topics = of_topics.map(|of_topic| {
        let (lag, lag_seconds) = together(of_topic);
        let topic = of_topic[0].topic.clone();
        Topic {
            topic,
            lag,
            lag_accuracy: accuracy(of_topic),
            lag_seconds,
        }
    });
    topics.collect()
}
