//! Finding offsets: where to start reading, and where a partition ends.

use std::future::Future;
use std::time::Instant;

use highwater_proto::loss::Losses;
use highwater_proto::wire::Wire as _;
use highwater_proto::{ApiError, Offset, Reason, boxed, v1};
use v1::offset_spec::Spec;

use crate::attempt::{Attempt, Attempts, attempt};
use crate::cluster::Cluster;
use crate::line::Line;
use crate::retry::wants_metadata;
use crate::rpc;
use crate::{Error, Isolation};

/// A position in a partition: where to start reading, or what to look up with
/// [`Admin::find_offset`](crate::Admin::find_offset).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartOffset {
    /// The first record that the partition still holds.
    Earliest,
    /// At the end: only new records. By default the end is before the oldest open transaction.
    Latest,
    /// This offset.
    Offset(Offset),
    /// The first record whose timestamp, in milliseconds since 1970, is this or later. After the
    /// last record if there is none.
    Timestamp(i64),
}

impl StartOffset {
    /// This offset, given as a number or as an [`Offset`].
    pub fn at(offset: impl Into<Offset>) -> Self {
        Self::Offset(offset.into())
    }
}

/// What [`Admin::find_offset`](crate::Admin::find_offset) and
/// [`Admin::record_at`](crate::Admin::record_at) found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundOffset {
    /// The offset.
    pub offset: Offset,
    /// The timestamp of the record at this offset, if the lookup read one.
    pub timestamp_ms: Option<i64>,
}

/// Asks the partition's leader, following it if it moves, until the request timeout has passed.
pub(crate) async fn find(
    cluster: &Cluster,
    topic: &str,
    partition: u32,
    start: StartOffset,
    isolation: Isolation,
) -> Result<FoundOffset, Error> {
    let spec = match start {
        StartOffset::Earliest => Spec::Earliest(v1::EarliestOffset {}),
        StartOffset::Latest => Spec::Latest(v1::LatestOffset {}),
        StartOffset::Timestamp(timestamp_ms) => Spec::TimestampMs(timestamp_ms),
        StartOffset::Offset(offset) => {
            return Ok(FoundOffset {
                offset,
                timestamp_ms: None,
            });
        }
    };
    let list = |spec| list(cluster, topic, partition, spec, isolation);
    if let Some(found) = list(spec).await? {
        return Ok(found);
    }
    // If no record is at or after the timestamp, the result is the end offset. One may have come
    // before that was asked for, so the search is repeated.
    let end = list(Spec::Latest(v1::LatestOffset {})).await?;
    list(spec).await?.or(end).ok_or_else(no_offset)
}

/// The first record at or after an offset, with its timestamp if it has one; `None` if there is
/// none yet.
pub(crate) async fn record_at(
    cluster: &Cluster,
    topic: &str,
    partition: u32,
    offset: Offset,
) -> Result<Option<FoundOffset>, Error> {
    list(
        cluster,
        topic,
        partition,
        Spec::AtOffset(offset.0),
        Isolation::Committed,
    )
    .await
}

/// The offset below which records may have been appended more than `age_ms` ago.
pub(crate) async fn end_of_older(
    cluster: &Cluster,
    topic: &str,
    partition: u32,
    age_ms: u64,
) -> Result<Offset, Error> {
    let spec = Spec::OlderThanMs(age_ms);
    let found = list(cluster, topic, partition, spec, Isolation::Uncommitted).await?;
    found.map(|found| found.offset).ok_or_else(no_offset)
}

fn no_offset() -> Error {
    let problem = "the broker responded without an offset";
    Error::Api(ApiError::new(Reason::UnknownServerError, problem))
}

/// The end of a partition, and the offsets that it has skipped.
pub(crate) async fn end_and_losses(
    cluster: &Cluster,
    topic: &str,
    partition: u32,
    isolation: Isolation,
) -> Result<(Offset, Losses), Error> {
    let spec = Spec::Latest(v1::LatestOffset {});
    let listed = ask_leader(cluster, topic, partition, spec, isolation).await?;
    let end = Offset(listed.offset.ok_or_else(no_offset)?);
    let losses = Losses::decode(listed.losses)
        .map_err(|problem| ApiError::new(Reason::UnknownServerError, problem))?;
    Ok((end, losses))
}

/// Asks the partition's leader; `None` when there is no such offset.
async fn list(
    cluster: &Cluster,
    topic: &str,
    partition: u32,
    spec: Spec,
    isolation: Isolation,
) -> Result<Option<FoundOffset>, Error> {
    let listed = ask_leader(cluster, topic, partition, spec, isolation).await?;
    Ok(listed.offset.map(|offset| FoundOffset {
        offset: Offset(offset),
        timestamp_ms: Some(listed.timestamp_ms).filter(|time| *time >= 0),
    }))
}

#[boxed]
async fn ask_leader(
    cluster: &Cluster,
    topic: &str,
    partition: u32,
    spec: Spec,
    isolation: Isolation,
) -> Result<v1::ListedOffset, Error> {
    at_leader(cluster, topic, partition, |channel| {
        ask(cluster, channel, topic, partition, spec, isolation)
    })
    .await
}

/// Sends an idempotent request to the partition's leader, following the leader if it moves, until
/// the request timeout has passed.
pub(crate) async fn at_leader<T: Send + 'static, F>(
    cluster: &Cluster,
    topic: &str,
    partition: u32,
    call: impl Fn(Line) -> F + Sync,
) -> Result<T, Error>
where
    F: Future<Output = Result<T, ApiError>> + Send,
{
    let call = |line| attempt(call(line));
    Ok(try_leader(cluster, topic, partition, &call).await?.take())
}

fn try_leader<'a, 'f: 'a>(
    cluster: &'a Cluster,
    topic: &'a str,
    partition: u32,
    call: &'a (dyn Fn(Line) -> Attempt<'f> + Sync),
) -> Attempts<'a> {
    Box::pin(async move {
        if partition >= cluster.topic(topic).await?.partitions() {
            cluster.refresh(&[topic.to_owned()]).await?;
        }
        let give_up_at = Instant::now() + cluster.settings.request_timeout;
        let mut failures = 0;
        loop {
            let error = match leader(cluster, topic, partition) {
                Ok(channel) => match call(channel).await {
                    Ok(answer) => return Ok(answer),
                    Err(error) => error,
                },
                Err(error) => error,
            };
            failures += 1;
            let failed_at = Instant::now();
            cluster.hint(topic, partition, &error);
            let backoff = cluster.settings.backoff;
            let wait = backoff.wait_after(&error, failures, crate::random::number());
            let absent = error.code() == tonic::Code::NotFound && failures > 1;
            if absent || !error.is_retriable() || Instant::now() + wait > give_up_at {
                return Err(Error::Partition {
                    topic: topic.into(),
                    partition,
                    source: error,
                });
            }
            tokio::time::sleep(wait).await;
            if wants_metadata(&error)
                && let Err(error) = cluster
                    .refresh_unless_since(&[topic.to_owned()], failed_at)
                    .await
            {
                tracing::debug!(%error, "cannot refresh metadata");
            }
        }
    })
}

/// The connection to the partition's leader.
fn leader(cluster: &Cluster, topic: &str, partition: u32) -> Result<Line, ApiError> {
    let metadata = cluster.metadata();
    let known = metadata.topic(topic);
    if known.is_none_or(|known| partition >= known.partitions()) {
        return Err(unknown(topic, partition));
    }
    let Some((_, address)) = metadata.leader(topic, partition) else {
        let problem = format!("partition {partition} of topic {topic} has no leader");
        return Err(ApiError::new(Reason::LeaderNotAvailable, problem));
    };
    cluster
        .channel(address)
        .map_err(|error| ApiError::new(Reason::BrokerNotAvailable, error.to_string()))
}

/// Asks once.
async fn ask(
    cluster: &Cluster,
    channel: Line,
    topic: &str,
    partition: u32,
    spec: Spec,
    isolation: Isolation,
) -> Result<v1::ListedOffset, ApiError> {
    let metadata = cluster.metadata();
    let known = metadata.topic(topic);
    let known = known.ok_or_else(|| unknown(topic, partition))?;
    let request = cluster.request(v1::ListOffsetsRequest {
        items: vec![v1::ListOffsetsItem {
            partition: Some(v1::TopicPartition {
                topic: topic.to_owned(),
                topic_id: bytes::Bytes::copy_from_slice(known.id.as_bytes()),
                partition,
            }),
            spec: Some(v1::OffsetSpec { spec: Some(spec) }),
        }],
        isolation: v1::Isolation::from(isolation).into(),
        accepts_gaps: true,
    });
    let answer = rpc::send(channel, request).await?;
    let listed = answer.into_inner().offsets.into_iter().next();
    let listed = listed.unwrap_or_default();
    if let Some(error) = listed.error {
        return Err(error.into());
    }
    Ok(listed)
}

fn unknown(topic: &str, partition: u32) -> ApiError {
    let problem = format!("topic {topic} has no partition {partition}");
    ApiError::new(Reason::UnknownTopicOrPartition, problem)
}
