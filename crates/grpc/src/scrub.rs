//! Scrubbing on request.

use highwater_operations as ops;
use highwater_proto::wire::Wire;
use highwater_proto::{PartitionIndex, v1};
use highwater_storage::{LogId, RaftIndex};
use tonic::{Request, Response, Status};

use super::decode::caller;

/// The scrub service.
#[derive(Clone)]
pub(crate) struct Scrub(pub(crate) ops::Scrubbing);

impl Scrub {
    pub(crate) async fn scrub(
        &self,
        request: Request<v1::ScrubRequest>,
    ) -> Result<Response<v1::ScrubResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let position = request.position.unwrap_or_default();
        let position = (LogId(position.replica_id), RaftIndex(position.index));
        let partition = request.partition.map(PartitionIndex);
        let scrubbing = self.0.scrub(&caller, &request.topic, partition, position);
        let done = scrubbing.await?;
        Ok(Response::new(v1::ScrubResponse {
            read_bytes: done.read_bytes,
            replica_count: done.replica_count,
            damaged: done.damaged.encode(),
            position: done.position.map(|(log, index)| v1::ScrubPosition {
                replica_id: log.0,
                index: index.0,
            }),
        }))
    }
}
