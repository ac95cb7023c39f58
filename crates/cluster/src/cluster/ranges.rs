//! Committed entries for a replica on another broker whose own are damaged.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_consensus::RepairStep;
use highwater_controller::ClusterView;
use highwater_machines::{Hosted, HostedPartition};
use highwater_proto::internal::v1 as wire;
use highwater_proto::task::spawn_blocking;
use highwater_proto::{BrokerId, PartitionIndex, TopicId};
use highwater_storage::frame::MAX_PAYLOAD_BYTES;
use highwater_storage::{
    Compaction, Error as StorageError, ExportedFrames, MissingFrames, Offset, RaftIndex,
};
use tonic::Status;
use tracing::debug;
use wire::range_service_client::RangeServiceClient;

use crate::peer::Peers;

/// Payload bytes of one answer; a larger frame goes alone.
const PIECE_BYTES: u64 = 2 << 20;
/// The largest answer: the largest frame, and room for headers.
const MAX_ANSWER_BYTES: usize = MAX_PAYLOAD_BYTES as usize + (4 << 20);
/// How long another broker may take to read and send one piece.
const ANSWER_LIMIT: Duration = Duration::from_secs(15);

/// Answers other brokers for the replicas that are here.
pub(super) struct Ranges {
    pub(super) hosted: Arc<Hosted>,
    pub(super) cluster: Arc<ClusterView>,
}

impl Ranges {
    pub(super) async fn fetch_range(
        &self,
        request: wire::FetchRangeRequest,
    ) -> Result<wire::FetchRangeResponse, Status> {
        let not_here = || Status::unavailable("the replica is not on this broker");
        let (hosted, index) = (self.hosted.load(), PartitionIndex(request.partition));
        let here = TopicId::from_slice(&request.topic_id)
            .and_then(|topic| hosted.replica(topic, index))
            .filter(|here| here.group.0 == request.group_id)
            .ok_or_else(not_here)?;
        let status = here.shards.status(here.group).await.ok().flatten();
        let status = status.filter(|status| status.replica.0 == here.reader.id().0);
        let status = status.ok_or_else(not_here)?;
        if request.verify && status.failure.is_some() {
            return Err(Status::unavailable("the replica has left its group"));
        }

        let committed = RaftIndex(request.to_index).min(status.commit.next());
        let indexes = RaftIndex(request.from_index)..committed;
        let mut answer = export(here, indexes).await?;
        answer.is_verified =
            request.verify && self.hosted.verifications().is_verified(here, &self.cluster);
        answer.is_damaged = status.failure.is_some() || !here.reader.damaged_ranges().is_empty();
        Ok(answer)
    }
}

/// The first frames of the committed `indexes`, if they are here.
async fn export(
    here: &HostedPartition,
    indexes: Range<RaftIndex>,
) -> Result<wire::FetchRangeResponse, Status> {
    let mut answer = wire::FetchRangeResponse::default();
    if indexes.is_empty() {
        return Ok(answer);
    }
    let (reader, in_files) = (here.reader.clone(), indexes.clone());
    let read = spawn_blocking(move || reader.export(in_files, PIECE_BYTES));
    let exported = match read.await {
        Ok(Err(StorageError::Damaged { .. })) => {
            answer.is_range_damaged = true;
            return Ok(answer);
        }
        Ok(Err(StorageError::Compacted { .. })) => {
            let without_file = here.repair(|answer| RepairStep::Export(indexes, answer));
            without_file.await
        }
        Ok(read) => read.map_err(|error| error.to_string()),
        Err(_) => return Err(Status::internal("reading the log panicked")),
    };
    match exported {
        Ok(exported) => {
            answer.frames = exported.frames;
            answer.trimmed_below = exported.trimmed_below.map(|index| index.0);
            answer.rewritten_below = exported.compaction.rewritten_below.0;
            answer.compacted_below = Some(exported.compaction.compacted_below.0);
            answer.as_of = exported.compaction.as_of.0;
            answer.clean_offset = exported.compaction.clean_offset.0;
        }
        Err(error) => debug!(?here, error, "entries for a repair cannot be read"),
    }
    Ok(answer)
}

/// The `compacted_below` of a peer's message. A broker that knows no erasure sends none, because
/// only compaction rewrites its logs.
pub(crate) fn compacted_below(sent: Option<u64>, rewritten_below: u64) -> RaftIndex {
    RaftIndex(sent.unwrap_or(rewritten_below).min(rewritten_below))
}

/// The frames of an answer, if it has any.
pub fn exported(answer: wire::FetchRangeResponse) -> Option<ExportedFrames> {
    (!answer.frames.is_empty()).then_some(ExportedFrames {
        frames: answer.frames,
        trimmed_below: answer.trimmed_below.map(RaftIndex),
        compaction: Compaction {
            rewritten_below: RaftIndex(answer.rewritten_below),
            compacted_below: compacted_below(answer.compacted_below, answer.rewritten_below),
            as_of: RaftIndex(answer.as_of),
            clean_offset: Offset(answer.clean_offset),
        },
    })
}

/// Asks `broker` for the first of the entries that the replica `here` misses.
///
/// # Errors
/// UNIMPLEMENTED from a version that does not serve them.
pub async fn fetch_range(
    peers: &Peers,
    broker: BrokerId,
    here: &HostedPartition,
    wanted: MissingFrames,
) -> Result<wire::FetchRangeResponse, Status> {
    let request = wire::FetchRangeRequest {
        from_index: wanted.from.0,
        to_index: wanted.to.0,
        ..request_about(peers, here)
    };
    send(peers, broker, request).await
}

/// Whether the replica on `broker` is whole, by a scrub that the first such question begins.
///
/// # Errors
/// As [`fetch_range`]; UNAVAILABLE if the replica does not run or has failed.
pub async fn is_verified_whole(
    peers: &Peers,
    broker: BrokerId,
    here: &HostedPartition,
) -> Result<bool, Status> {
    let request = wire::FetchRangeRequest {
        verify: true,
        ..request_about(peers, here)
    };
    let answer = send(peers, broker, request).await?;
    Ok(answer.is_verified && !answer.is_damaged)
}

fn request_about(peers: &Peers, here: &HostedPartition) -> wire::FetchRangeRequest {
    let cluster_id = peers.cluster_id().unwrap_or_default();
    wire::FetchRangeRequest {
        cluster_id: Bytes::copy_from_slice(cluster_id.as_bytes()),
        asking_broker_id: peers.me().broker.0,
        topic_id: Bytes::copy_from_slice(here.topic.id.as_bytes()),
        partition: here.index.0,
        group_id: here.group.0,
        ..Default::default()
    }
}

async fn send(
    peers: &Peers,
    broker: BrokerId,
    request: wire::FetchRangeRequest,
) -> Result<wire::FetchRangeResponse, Status> {
    let client = RangeServiceClient::new(peers.channel(broker)?);
    let mut client = client.max_decoding_message_size(MAX_ANSWER_BYTES);
    let answer = tokio::time::timeout(ANSWER_LIMIT, client.fetch_range(request)).await;
    let answer = answer.map_err(|_| Status::deadline_exceeded("the broker did not respond"))?;
    Ok(answer?.into_inner())
}
