//! Which partitions of a consumer are not being read.

use std::sync::Arc;
use std::time::Instant;

use highwater_proto::ApiError;

use super::Core;
use crate::consumer::partition::State;
use crate::monitor::CHECK_INTERVAL;

impl Core {
    /// The first partition that should be read, and that no broker serves; with the leader's
    /// reason if it has given one.
    pub(crate) fn stall(&self, now: Instant) -> Option<(Arc<str>, u32, Option<ApiError>)> {
        let stalled = self
            .partitions
            .iter()
            .find(|partition| match partition.state {
                State::ToLocate(_) | State::Locating(_) | State::ToRead => true,
                // A retry that has only just begun may fail like the attempt before it.
                State::Reading { since, .. } => {
                    partition.failures > 0 && now < since + CHECK_INTERVAL
                }
                State::Paused(_) | State::Halted => false,
            })?;
        let refusal = stalled.refusal.clone();
        Some((Arc::clone(&stalled.topic), stalled.partition, refusal))
    }

    /// Whether a partition is paused or has failed, so that it is no longer fetched.
    pub(crate) fn is_stopped(&self, place: usize) -> bool {
        matches!(
            self.partitions[place].state,
            State::Paused(_) | State::Halted
        )
    }
}
