//! `__consumer_offsets`: the commits of all groups, as a compacted topic in Kafka's format.
//!
//! Nothing is stored for it. While somebody reads a partition, its coordinator's leader compares
//! the commits with those that it saw last, and numbers the changes. The numbers of a term begin
//! above those of all earlier ones, so after a change of leader a reader gets all commits once more
//! and misses none.

mod view;

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use highwater_kafka::RecordBatches;
use highwater_kafka::messages::FetchResponsePartition;
use highwater_net::access::{Permission, QuotaKind};
use highwater_operations::{Cluster, CommitSource, Groups, OFFSETS_TOPIC, OffsetAt, TopicMetadata};
use highwater_proto::{ApiError, PartitionIndex, Reason};
use highwater_storage::mutex::lock;
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;
use uuid::Uuid;

use self::view::View;
use super::call::Call;
use super::fetch::Wanted;
use super::ids;

/// A comparison takes all commits of a coordinator, so it is made this often at most.
const REFRESH_INTERVAL: Duration = Duration::from_millis(500);

/// The partitions that have been read here.
#[derive(Default)]
pub(super) struct OffsetsTopic(Mutex<HashMap<i32, Arc<tokio::sync::Mutex<Partition>>>>);

#[derive(Default)]
struct Partition {
    view: View,
    refreshed_at: Option<Instant>,
}

/// A test of whether a topic's name or id is that of this topic.
pub(super) fn recognizer(cluster: &Cluster) -> impl Fn(&str, Uuid) -> bool {
    let own = cluster.coordinators_id();
    move |name, id| name == OFFSETS_TOPIC || own.is_some_and(|own| own.0 == id)
}

/// As [`Cluster::all_topics`], with this one.
pub(super) fn all_topics(cluster: &Cluster, call: &Call) -> Vec<TopicMetadata> {
    let mut topics = cluster.all_topics(&call.caller);
    topics.extend(cluster.offsets_topic(&call.caller));
    topics
}

/// Finds a topic by its id or else its name, this one included.
pub(super) fn find(
    cluster: &Cluster,
    call: &Call,
    name: &str,
    id: Uuid,
) -> Result<TopicMetadata, ApiError> {
    if recognizer(cluster)(name, id)
        && let Some(topic) = cluster.offsets_topic(&call.caller)
    {
        return Ok(topic);
    }
    match ids::topic_id(id) {
        Some(id) => cluster.topic_with_id(&call.caller, id),
        None => cluster.topic_named(&call.caller, name),
    }
}

/// The answer to ListOffsets. Records have no order in time, so a time gives the first offset.
pub(super) async fn find_offset(
    groups: &Groups,
    call: &Call,
    index: i32,
    at: OffsetAt,
) -> Result<i64, ApiError> {
    let source = source(groups, call, Permission::Describe, index).await?;
    if at != OffsetAt::Latest {
        return Ok(0);
    }
    source.check_not_replaced().await?;
    Ok(refreshed(groups, call, &source, index).await?.view.end())
}

/// The answer to Fetch, which takes from `room`, and how long the response may wait.
pub(super) async fn read(
    groups: &Groups,
    call: &Call,
    Wanted {
        partition: wanted, ..
    }: Wanted<'_>,
    room: &mut u64,
) -> (FetchResponsePartition, Duration) {
    let mut response = FetchResponsePartition {
        partition_index: wanted.partition,
        high_watermark: -1,
        ..Default::default()
    };
    let found = holding(groups, call, wanted.partition, wanted.fetch_offset).await;
    let view = match &found {
        Ok(partition) => &partition.view,
        Err(error) => {
            response.error_code = call.code(error);
            return (response, Duration::ZERO);
        }
    };
    let most = u64::from(wanted.partition_max_bytes.max(1).unsigned_abs()).min(*room);
    let batches = view.read(wanted.fetch_offset, most.min(call.caller.fetch_allowance()));
    let bytes = batches.iter().map(|batch| batch.len() as u64).sum();
    call.caller.charge(QuotaKind::Consume, bytes);
    *room = room.saturating_sub(bytes);
    (response.high_watermark, response.last_stable_offset) = (view.end(), view.end());
    (response.log_start_offset, response.records) = (0, RecordBatches(batches));
    (
        response,
        if bytes > 0 {
            Duration::ZERO
        } else {
            REFRESH_INTERVAL
        },
    )
}

/// A partition, if it reaches to `offset`.
async fn holding(
    groups: &Groups,
    call: &Call,
    index: i32,
    offset: i64,
) -> Result<OwnedMutexGuard<Partition>, ApiError> {
    let source = source(groups, call, Permission::Read, index).await?;
    let partition = refreshed(groups, call, &source, index).await?;
    if (0..=partition.view.end()).contains(&offset) {
        return Ok(partition);
    }
    drop(partition);
    source.check_not_replaced().await?;
    let message = "no commit has that offset";
    Err(ApiError::new(Reason::OffsetOutOfRange, message))
}

async fn source<'a>(
    groups: &'a Groups,
    call: &Call,
    permission: Permission,
    index: i32,
) -> Result<CommitSource<'a>, ApiError> {
    let number = PartitionIndex(index.cast_unsigned());
    groups.commit_source(&call.caller, permission, number).await
}

async fn refreshed(
    groups: &Groups,
    call: &Call,
    source: &CommitSource<'_>,
    index: i32,
) -> Result<OwnedMutexGuard<Partition>, ApiError> {
    let shared = Arc::clone(lock(&call.port.offsets_topic.0).entry(index).or_default());
    let mut partition = shared.lock_owned().await;
    let is_fresh = partition
        .refreshed_at
        .is_some_and(|at| at.elapsed() < REFRESH_INTERVAL);
    if !is_fresh || partition.view.term != source.term {
        let commits = source.commits().await?;
        partition
            .view
            .update(source.term, commits, |id| groups.topic_name(id));
        partition.refreshed_at = Some(Instant::now());
    }
    Ok(partition)
}
