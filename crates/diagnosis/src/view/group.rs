//! A consumer group with its members and its lag.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use highwater_client::{
    Admin, Error, GroupCommits, GroupDescription, GroupState, GroupSummary, Isolation,
    MemberDescription, MemberState, Offset, StartOffset, lag,
};
use serde::Serialize;

use crate::age::since;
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
}

/// The partitions of a topic together.
#[derive(Debug, Serialize)]
pub struct Topic {
    pub topic: String,
    pub lag: u64,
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
    // Records behind an open transaction are lag too.
    let admin = &admin.isolation(Isolation::Uncommitted);
    let mut places: BTreeSet<_> = commits.offsets.keys().collect();
    places.extend(members.keys());
    let mut described = Vec::new();
    for place in places {
        let committed = commits.offsets.get(place).map(|commit| commit.offset.0);
        let member = members.get(place).map(|id| (*id).clone());
        described.push(measure(
            admin,
            Partition {
                topic: place.topic.to_string(),
                partition: place.partition,
                committed,
                end: None,
                lag: None,
                lag_seconds: None,
                member,
            },
        ));
    }
    join_all(described).await
}

/// Adds what the partition's leader says.
async fn measure(admin: &Admin, mut at: Partition) -> Partition {
    let asking = futures::future::join(
        admin.find_offset(&at.topic, at.partition, StartOffset::Earliest),
        admin.find_offset(&at.topic, at.partition, StartOffset::Latest),
    );
    let Ok((start, end)) = tokio::time::timeout(LEADER_PATIENCE, asking).await else {
        return at;
    };
    at.end = end.ok().map(|found| found.offset.0);
    let start = start.ok().map(|found| found.offset.0);
    if let (Some(start), Some(end)) = (start.or(at.committed), at.end) {
        let unread = lag::unread(at.committed, start..end);
        at.lag = Some(unread.end - unread.start);
        at.lag_seconds = match unread.is_empty() {
            true => Some(0.0),
            false => waiting(admin, &at.topic, at.partition, unread.start).await,
        };
    }
    at
}

/// How old the first record at or after an offset is, in seconds. `None` if it has no timestamp or
/// the lookup fails.
async fn waiting(admin: &Admin, topic: &str, partition: u32, offset: u64) -> Option<f64> {
    let found = admin.record_at(topic, partition, Offset(offset)).await;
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

/// Partitions by topic; they come sorted.
fn topics(partitions: &[Partition]) -> Vec<Topic> {
    let of_topics = partitions.chunk_by(|a, b| a.topic == b.topic);
    let topics = of_topics.map(|of_topic| {
        let (lag, lag_seconds) = together(of_topic);
        let topic = of_topic[0].topic.clone();
        Topic {
            topic,
            lag,
            lag_seconds,
        }
    });
    topics.collect()
}
