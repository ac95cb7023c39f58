//! Why a producer's records wait.

use std::sync::Arc;
use std::time::Instant;

use highwater_proto::{ApiError, Reason};

use super::Core;
use crate::metadata::Metadata;
use crate::monitor::PATIENCE;
use crate::producer::accumulator::Lane;
use crate::producer::gathering::Load;

impl Core {
    /// The first partition whose records have waited too long, and why. Records that only queue
    /// behind others, which are being acknowledged, do not count.
    pub(crate) fn stall(
        &self,
        now: Instant,
        metadata: &Metadata,
    ) -> Option<(Arc<str>, u32, ApiError)> {
        self.active.iter().find_map(|lane| {
            let cause = self.stall_of(*lane, now, metadata)?;
            Some((
                Arc::clone(&self.topics[lane.topic].name),
                lane.partition,
                cause,
            ))
        })
    }

    fn stall_of(&self, lane: Lane, now: Instant, metadata: &Metadata) -> Option<ApiError> {
        let topic = &self.topics[lane.topic];
        let pipeline = &topic.pipelines[lane.partition as usize];
        let is_long_ago = |at: Instant| now.saturating_duration_since(at) >= PATIENCE;
        let oldest = pipeline
            .oldest()
            .or(self.accumulator.due_at(lane, Load::Low))?;
        if !is_long_ago(oldest) {
            return None;
        }
        if let Some(error) = pipeline.last_error() {
            return Some(error.clone());
        }
        let (reason, cause) = if metadata.leader(&topic.name, lane.partition).is_none() {
            (Reason::LeaderNotAvailable, "the partition has no leader")
        } else if pipeline.wants_identity() {
            (
                Reason::BrokerNotAvailable,
                "no broker has granted a producer id",
            )
        } else if is_long_ago(pipeline.oldest_attempt()?.0) {
            (Reason::RequestTimedOut, "the leader has not responded yet")
        } else {
            return None;
        };
        Some(ApiError::new(reason, cause))
    }
}
