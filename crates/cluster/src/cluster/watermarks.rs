//! Answers peers' queries about the offsets of local partitions.

use std::sync::Arc;
use std::time::Duration;

use highwater_machines::{Hosted, HostedPartition, HostedPartitions};
use highwater_partition::compaction::vouched_offset;
use highwater_partition::{ReadError, SearchError};
use highwater_proto::internal::v1 as wire;
use highwater_proto::task::{join_all, spawn_blocking};
use highwater_proto::{ApiError, BrokerId, PartitionIndex, Reason, TopicId, boxed};
use highwater_storage::{Offset, Term};
use tokio::time::Instant;
use tracing::debug;
use wire::watermark_service_client::WatermarkServiceClient;

use crate::peer::Peers;

/// Questions in one request: each is looked up, and may wait for a majority.
pub const MAX_QUESTIONS: usize = 10_000;
/// The limit for decompressing a batch, needed if a group's offset lies inside it.
const MAX_DECOMPRESSED_BYTES: usize = 64 << 20;
/// How long a leader may take to confirm its leadership with a majority.
const READ_INDEX_LIMIT: Duration = Duration::from_secs(5);
/// The timeout for an election that the query triggers.
const LEADER_LIMIT: Duration = Duration::from_secs(2);
/// How long another broker may take to measure lags.
const MEASURE_LIMIT: Duration = Duration::from_secs(5);

/// Answers other brokers for the partitions that are led here.
pub(super) struct Watermarks {
    pub(super) hosted: Arc<Hosted>,
}

fn check_count(questions: usize) -> Result<(), ApiError> {
    if questions > MAX_QUESTIONS {
        let message = format!("at most {MAX_QUESTIONS} partitions may be asked about at once");
        return Err(ApiError::new(Reason::LimitExceeded, message));
    }
    Ok(())
}

impl Watermarks {
    pub(super) async fn get_high_watermarks(
        &self,
        request: wire::GetHighWatermarksRequest,
    ) -> Result<wire::GetHighWatermarksResponse, ApiError> {
        check_count(request.partitions.len())?;
        let hosted = self.hosted.load();
        let answers = request.partitions.iter().map(|question| {
            let partition = TopicId::from_slice(&question.topic_id)
                .and_then(|topic| hosted.get(topic, PartitionIndex(question.partition)))
                .cloned();
            async move {
                let partition = partition?;
                high_watermark(&partition, Offset(question.expected)).await
            }
        });
        let answers = join_all(answers).await;
        let answer = |offset: Option<Offset>| wire::WatermarkAnswer {
            high_watermark: offset.map(|offset| offset.0),
        };
        let partitions = answers.into_iter().map(answer).collect();
        Ok(wire::GetHighWatermarksResponse { partitions })
    }

    pub(super) async fn measure_lag(
        &self,
        request: wire::MeasureLagRequest,
    ) -> Result<wire::MeasureLagResponse, ApiError> {
        check_count(request.partitions.len())?;
        let partitions = measure_lags(self.hosted.load(), request.partitions).await;
        Ok(wire::MeasureLagResponse { partitions })
    }

    pub(super) async fn get_clean_offsets(
        &self,
        request: wire::GetCleanOffsetsRequest,
    ) -> Result<wire::GetCleanOffsetsResponse, ApiError> {
        check_count(request.replicas.len())?;
        let hosted = self.hosted.load();
        let mut clean_offsets = Vec::with_capacity(request.replicas.len());
        for question in &request.replicas {
            clean_offsets.push(clean_offset(&hosted, question).await.map_or(0, u64::from));
        }
        Ok(wire::GetCleanOffsetsResponse { clean_offsets })
    }
}

async fn clean_offset(
    hosted: &HostedPartitions,
    question: &wire::CleanOffsetQuestion,
) -> Option<Offset> {
    let topic = TopicId::from_slice(&question.topic_id)?;
    let partition = hosted.get(topic, PartitionIndex(question.partition))?;
    let status = partition.shards.status(partition.group).await.ok()??;
    (status.replica.0 == question.replica_id)
        .then(|| vouched_offset(&status, &partition.reader, Term(question.term)))
}

/// Reports how much there is to read in the partitions that are led here. Records are read off the
/// network threads.
pub async fn measure_lags(
    hosted: Arc<HostedPartitions>,
    questions: Vec<wire::LagQuestion>,
) -> Vec<wire::LagAnswer> {
    let measuring = spawn_blocking(move || {
        let answer = |question: &wire::LagQuestion| wire::LagAnswer {
            lag: measure_lag(&hosted, question),
        };
        questions.iter().map(answer).collect()
    });
    // Only a panic, which has been logged, leaves no answers.
    measuring.await.unwrap_or_default()
}

/// The answers of another broker to at most [`MAX_QUESTIONS`], in order; empty if it does not
/// respond.
#[boxed]
pub async fn measure_lags_on(
    peers: &Peers,
    leader: BrokerId,
    questions: Vec<wire::LagQuestion>,
) -> Vec<wire::LagAnswer> {
    let cluster_id = peers.cluster_id().unwrap_or_default();
    let request = wire::MeasureLagRequest {
        cluster_id: bytes::Bytes::copy_from_slice(cluster_id.as_bytes()),
        partitions: questions,
        asking_broker_id: peers.me().broker.0,
    };
    let calling = async {
        let channel = peers.channel(leader).ok()?;
        let answered = WatermarkServiceClient::new(channel)
            .measure_lag(request)
            .await;
        Some(answered.ok()?.into_inner().partitions)
    };
    let answered = tokio::time::timeout(MEASURE_LIMIT, calling).await;
    answered.ok().flatten().unwrap_or_default()
}

fn measure_lag(
    hosted: &HostedPartitions,
    question: &wire::LagQuestion,
) -> Option<wire::MeasuredLag> {
    let topic = TopicId::from_slice(&question.topic_id)?;
    let partition = hosted.get(topic, PartitionIndex(question.partition))?;
    // A sole replica knows its log end even if it has held no election since startup.
    let leads = partition.shared.role().is_serving();
    if (!leads && !partition.is_sole_replica) || partition.shared.is_short() {
        return None;
    }
    let log = partition.log.without_tier();
    let start = log.start();
    let from = Offset(question.offset).max(start);
    let upto = log.end_of_lag(MAX_DECOMPRESSED_BYTES);
    let found = log.record_time(from..upto.max(from), MAX_DECOMPRESSED_BYTES);
    let next_timestamp_ms = match found {
        Ok(found) => found.map(|(_, timestamp_ms)| timestamp_ms),
        Err(SearchError::Read(ReadError::Tier(_))) => log.appended_by(from),
        Err(error) => {
            debug!(?partition, %error, "cannot determine a group's lag in seconds");
            None
        }
    };
    let records = partition.shared.losses().records_in(from.0..upto.0);
    Some(wire::MeasuredLag {
        skipped_offsets: upto.0.saturating_sub(from.0) - records,
        log_start_offset: start.0,
        high_watermark: upto.0,
        next_timestamp_ms: next_timestamp_ms.filter(|timestamp_ms| *timestamp_ms >= 0),
    })
}

/// The high watermark of a locally led partition. A value below `expected` is returned only if no
/// other leader can have advanced it; `None` if that is uncertain.
pub async fn high_watermark(partition: &HostedPartition, expected: Offset) -> Option<Offset> {
    let seen = partition.shared.high_watermark();
    if seen >= expected {
        // Committed records stay committed under any leader.
        return Some(seen);
    }
    partition.await_leader(Instant::now() + LEADER_LIMIT).await;
    let by = Instant::now() + READ_INDEX_LIMIT;
    let confirming = partition.shards.confirm_leadership(partition.group, by);
    confirming.await.ok()?;
    let leads = partition.shared.role().is_serving();
    leads.then(|| partition.shared.high_watermark())
}
