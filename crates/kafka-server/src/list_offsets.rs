//! ListOffsets and OffsetForLeaderEpoch.

use std::collections::HashSet;

use highwater_kafka::ErrorCode;
use highwater_kafka::messages::{
    EpochEndOffset, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse,
    ListOffsetsTopicResponse, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
    OffsetForLeaderTopicResult,
};
use highwater_operations::{
    ElectionWait, FoundOffset, Groups, Isolation, LOOKUPS_AT_ONCE, OFFSETS_TOPIC, OffsetAt,
    PartitionName, Reader, within,
};
use highwater_proto::task::join_all;

use super::call::Call;
use super::{ids, items, offsets_topic};

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// A partition, the leader epoch that the client knows, and what it wants to know.
type Query<'a> = (PartitionName<'a>, i32, OffsetAt, Isolation);

pub(super) async fn list(
    reader: &Reader,
    groups: &Groups,
    call: &Call,
    request: ListOffsetsRequest,
) -> ListOffsetsResponse {
    let mut queries = Vec::new();
    for topic in &request.topics {
        for wanted in &topic.partitions {
            let at = match wanted.timestamp {
                LATEST => OffsetAt::Latest,
                EARLIEST => OffsetAt::Earliest,
                EARLIEST_LOCAL => OffsetAt::EarliestLocal,
                LATEST_TIERED => OffsetAt::LastUploaded,
                EARLIEST_PENDING_UPLOAD => OffsetAt::AfterUploaded,
                MAX_TIMESTAMP => OffsetAt::MaxTimestamp,
                // No record has another negative time.
                ..0 => OffsetAt::Timestamp(i64::MAX),
                timestamp_ms => OffsetAt::Timestamp(timestamp_ms),
            };
            let partition = ids::partition(&topic.name, wanted.partition_index);
            queries.push((
                partition,
                wanted.current_leader_epoch,
                at,
                ids::isolation(request.isolation_level),
            ));
        }
    }
    let mut found = find(reader, Some(groups), call, &queries).await.into_iter();
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut found);
        let partitions = partitions.map(|(wanted, found)| ListOffsetsPartitionResponse {
            partition_index: wanted.partition_index,
            old_style_offsets: Vec::from_iter(
                (call.version == 0 && wanted.max_num_offsets > 0 && found.offset >= 0)
                    .then_some(found.offset),
            ),
            ..found
        });
        ListOffsetsTopicResponse {
            partitions: partitions.collect(),
            name: topic.name,
        }
    });
    ListOffsetsResponse {
        topics: topics.collect(),
        ..Default::default()
    }
}

/// Tells consumers where an epoch ended. They use it to detect log truncation, which happens only
/// when a partition is recovered after the loss of its majority.
pub(super) async fn epoch_ends(
    reader: &Reader,
    call: &Call,
    request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let mut queries = Vec::new();
    for topic in &request.topics {
        for wanted in &topic.partitions {
            // Kafka's first epoch is 0, and the first term is 1.
            let epoch = u64::try_from(wanted.leader_epoch).unwrap_or(u64::MAX);
            let at = OffsetAt::EndOfEpoch(epoch.max(1));
            let partition = ids::partition(&topic.topic, wanted.partition);
            queries.push((
                partition,
                wanted.current_leader_epoch,
                at,
                Isolation::Uncommitted,
            ));
        }
    }
    let mut found = find(reader, None, call, &queries).await.into_iter();
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut found);
        let partitions = partitions.map(|(wanted, found)| EpochEndOffset {
            error_code: found.error_code,
            partition: wanted.partition,
            leader_epoch: if found.offset < 0 {
                -1
            } else {
                wanted.leader_epoch
            },
            end_offset: found.offset,
        });
        OffsetForLeaderTopicResult {
            partitions: partitions.collect(),
            topic: topic.topic,
        }
    });
    OffsetForLeaderEpochResponse {
        topics: topics.collect(),
        ..Default::default()
    }
}

/// The answers in the order of the queries, without the numbers of their partitions. With
/// `groups`, they may be about the topic of commits.
async fn find(
    reader: &Reader,
    groups: Option<&Groups>,
    call: &Call,
    queries: &[Query<'_>],
) -> Vec<ListOffsetsPartitionResponse> {
    let most = reader.config.offsets.max_items;
    if let Err(error) = within(queries.len(), "partitions", "offsets.max_items", most) {
        return vec![nothing(call.code(&error)); queries.len()];
    }
    let mut found = Vec::with_capacity(queries.len());
    let (mut seen, wait) = (HashSet::new(), &ElectionWait::default());
    for some in queries.chunks(LOOKUPS_AT_ONCE) {
        let mut round = Vec::new();
        for &query in some {
            let is_new = seen.insert((query.0.topic, query.0.partition));
            round.push(async move {
                match groups.filter(|_| query.0.topic == OFFSETS_TOPIC) {
                    _ if !is_new => nothing(call.code(&items::repeated())),
                    Some(groups) => Box::pin(find_commit(groups, call, query)).await,
                    None => find_one(reader, call, query, wait).await,
                }
            });
        }
        found.extend(join_all(round).await);
    }
    found
}

async fn find_one(
    reader: &Reader,
    call: &Call,
    query: Query<'_>,
    wait: &ElectionWait,
) -> ListOffsetsPartitionResponse {
    let (partition, known_epoch, at, isolation) = query;
    let (caller, known) = (&call.caller, ids::known_term(known_epoch));
    let find = |at| reader.find_offset(caller, partition, known, at, isolation, wait);
    let mut found = find(at).await;
    // A client keeps the epoch with its position, to detect truncation (KIP-320).
    if let Ok(found) = &mut found
        && let Some(offset) = found.offset
        && !matches!(at, OffsetAt::Latest | OffsetAt::EndOfEpoch(_))
    {
        let of_record = find(OffsetAt::EpochOf(offset)).await;
        found.leader_epoch = of_record.map_or(0, |record| record.leader_epoch);
    }
    match found {
        Ok(FoundOffset {
            offset: Some(offset),
            timestamp_ms,
            leader_epoch,
            ..
        }) => ListOffsetsPartitionResponse {
            offset: ids::offset(offset),
            timestamp: timestamp_ms.unwrap_or(-1),
            leader_epoch: ids::leader_epoch(leader_epoch),
            ..Default::default()
        },
        Ok(_) => nothing(ErrorCode::None),
        Err(error) => nothing(call.code(&error)),
    }
}

async fn find_commit(
    groups: &Groups,
    call: &Call,
    (partition, _, at, _): Query<'_>,
) -> ListOffsetsPartitionResponse {
    match offsets_topic::find_offset(groups, call, partition.partition.cast_signed(), at).await {
        Ok(offset) => ListOffsetsPartitionResponse {
            offset,
            ..Default::default()
        },
        Err(error) => nothing(call.code(&error)),
    }
}

fn nothing(error_code: ErrorCode) -> ListOffsetsPartitionResponse {
    ListOffsetsPartitionResponse {
        error_code,
        ..Default::default()
    }
}
