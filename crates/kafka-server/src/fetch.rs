//! Fetch. The batches of a response are slices of their segments.
//!
//! Fetch sessions (KIP-227) are declined with session id 0, so each request names its partitions.

use std::collections::HashSet;
use std::time::Duration;

use highwater_kafka::messages::{
    AbortedTransaction, FetchPartition, FetchRequest, FetchResponse, FetchResponsePartition,
    FetchTopic, FetchableTopicResponse,
};
use highwater_kafka::{ErrorCode, RecordBatches};
use highwater_net::budget::Charge;
use highwater_operations::Operations;
use highwater_operations::{
    FilteredBy, Form, Found, Isolation, Leaderless, PartitionName, PartitionReader, PollLimits,
    Polled, ReadFrom, Reader,
};
use highwater_proto::ApiError;
use tokio::time::Instant;

use super::call::Call;
use super::dispatch::Request;
use super::frames::{Disconnect, Response};
use super::gap::GapAnswer;
use super::metadata::LeaderHints;
use super::{ids, items};

/// Responses leave this part of the memory to producers, and each takes at most this part of the
/// rest: clients ask for 50 MiB by default. One batch is always served.
const MEMORY_PART: u64 = 4;

pub(super) async fn answer(
    operations: &Operations,
    request: Request,
) -> Result<Response, Disconnect> {
    let (call, body): (_, FetchRequest) = (&request.call, request.decode()?);
    let refuse = |error_code| {
        let response = FetchResponse {
            error_code,
            ..Default::default()
        };
        Response::of(&request.header, &response, &operations.budget)
    };
    if body.session_id != 0 && body.session_epoch > 0 {
        return refuse(ErrorCode::FetchSessionIdNotFound);
    }
    let count = body.topics.iter().map(|topic| topic.partitions.len()).sum();
    if let Err(error) = operations.reader.check_count(count) {
        return refuse(call.code(&error));
    }
    let (polled, memory) = poll(&operations.reader, call, &body, request.sends_files).await;
    let mut polled = polled.into_iter();
    let isolation = ids::isolation(body.isolation_level);
    let mut hints = LeaderHints::new(&operations.cluster, call);
    let topics = body.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut polled);
        let partitions = partitions
            .map(|(wanted, polled)| partition(call, &mut hints, isolation, wanted, polled));
        FetchableTopicResponse {
            partitions: partitions.collect(),
            topic: topic.topic,
            topic_id: topic.topic_id,
        }
    });
    let response = FetchResponse {
        responses: topics.collect(),
        node_endpoints: hints.endpoints,
        throttle_time_ms: call.throttle(),
        ..Default::default()
    };
    Ok(Response::paid(request.header.response(&response)?, memory))
}

/// What each partition of the request has, in their order.
async fn poll(
    reader: &Reader,
    call: &Call,
    request: &FetchRequest,
    sends_files: bool,
) -> (Vec<Polled>, Option<Charge>) {
    let mut readers = Vec::new();
    let mut seen = HashSet::new();
    let mut once = |opened: PartitionReader| {
        seen.insert(opened.partition())
            .then_some(opened)
            .ok_or_else(items::repeated)
    };
    for topic in &request.topics {
        let open = |wanted| open(reader, call, request, topic, wanted).and_then(&mut once);
        readers.extend(topic.partitions.iter().map(open));
    }
    let config = &reader.config.fetch;
    let at_most = |asked: i32, most: u32| u64::from(asked.max(0).unsigned_abs().min(most));
    let kept = reader.budget.total_bytes() / MEMORY_PART;
    let affordable = reader.budget.free_bytes().saturating_sub(kept) / MEMORY_PART;
    let max_bytes = at_most(request.max_bytes, config.max_bytes)
        .min(affordable)
        .max(1);
    let wait = Duration::from_millis(at_most(request.max_wait_ms, config.max_wait_ms));
    let limits = PollLimits {
        min_bytes: at_most(request.min_bytes, config.max_bytes).min(max_bytes),
        max_bytes,
        deadline: Instant::now() + wait,
        leaderless: Leaderless::Fails,
    };
    match reader.poll(&readers, limits, Form::Batches).await {
        Ok(answer) => {
            if sends_files {
                #[cfg(target_os = "linux")]
                reader.prepare_sendfile(&readers, &answer.partitions).await;
            }
            (answer.partitions, Some(answer.charge))
        }
        Err(error) => {
            // Clients fetch again at once.
            tokio::time::sleep(error.retry_after.unwrap_or_default()).await;
            let failed = |_| Polled {
                marks: None,
                outcome: Err(error.clone()),
            };
            (readers.iter().map(failed).collect(), None)
        }
    }
}

fn open(
    reader: &Reader,
    call: &Call,
    request: &FetchRequest,
    topic: &FetchTopic,
    wanted: &FetchPartition,
) -> Result<PartitionReader, ApiError> {
    let from = ReadFrom {
        partition: PartitionName {
            topic_id: ids::topic_id(topic.topic_id),
            ..ids::partition(&topic.topic, wanted.partition)
        },
        // A negative offset becomes one that is out of range.
        offset: wanted.fetch_offset.cast_unsigned(),
        max_bytes: wanted.partition_max_bytes.max(1).unsigned_abs(),
        known_epoch: ids::known_term(wanted.current_leader_epoch),
        allow_follower: false,
        isolation: ids::isolation(request.isolation_level),
        filtered_by: FilteredBy::Client,
    };
    let mut opened = reader.open(&call.caller, from)?;
    opened.waits_in_gaps = GapAnswer::to(call.version, from.offset) == GapAnswer::Nothing;
    if !request.rack_id.is_empty() {
        reader.prefer_rack(&call.caller, &mut opened, &request.rack_id);
    }
    Ok(opened)
}

fn partition(
    call: &Call,
    hints: &mut LeaderHints<'_>,
    isolation: Isolation,
    wanted: &FetchPartition,
    polled: Polled,
) -> FetchResponsePartition {
    let mut response = FetchResponsePartition {
        partition_index: wanted.partition,
        high_watermark: -1,
        // Clients that read uncommitted records expect null.
        aborted_transactions: (isolation == Isolation::Committed).then(Vec::new),
        ..Default::default()
    };
    let read = match polled.outcome {
        Ok(read) => read,
        Err(error) => {
            response.error_code = call.code(&error);
            response.current_leader = hints.leader_in(&error);
            return response;
        }
    };
    response.high_watermark = ids::offset(read.marks.high_watermark);
    response.last_stable_offset = ids::offset(read.marks.last_stable_offset);
    if let Some(list) = &mut response.aborted_transactions {
        list.extend(read.aborted.iter().map(|aborted| AbortedTransaction {
            producer_id: aborted.producer_id.0,
            first_offset: ids::offset(aborted.first_offset),
        }));
    }
    response.log_start_offset = ids::offset(read.marks.log_start);
    let from = wanted.fetch_offset.cast_unsigned();
    match read.found {
        Found::Batches(batches) => response.records = RecordBatches(batches),
        Found::Nearer(broker) => response.preferred_read_replica = ids::node_id(broker),
        Found::Nothing if read.next_offset.0 > from => {
            let batch = GapAnswer::to(call.version, from).batch(from..read.next_offset.0);
            response.records = RecordBatches(batch.into_iter().collect());
        }
        Found::Nothing | Found::Awaits(_) | Found::Records(_) => {}
    }
    response
}
