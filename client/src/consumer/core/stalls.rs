//! Which partitions of a consumer are not being read.

use std::sync::Arc;
use std::time::Instant;

use super::Core;
use crate::consumer::partition::State;
use crate::monitor::CHECK_INTERVAL;

impl Core {
    /// The first partition that should be read, and that no broker serves.
    pub(crate) fn stall(&self, now: Instant) -> Option<(Arc<str>, u32)> {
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
        Some((Arc::clone(&stalled.topic), stalled.partition))
    }

    /// Whether a partition is paused or has failed, so that it is no longer fetched.
    pub(crate) fn is_stopped(&self, place: usize) -> bool {
        matches!(
            self.partitions[place].state,
            State::Paused(_) | State::Halted
        )
    }
}
