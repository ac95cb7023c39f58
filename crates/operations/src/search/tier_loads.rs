//! Waiting for the records that a read has begun to load from object storage.

use std::sync::Arc;

use highwater_machines::HostedPartition;
use highwater_partition::{TierError, Watch};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// Hears of a partition's loads. It must exist before the read, or it could miss the end of one.
pub(super) struct TierLoads {
    ended: Arc<Notify>,
    _watch: Watch,
}

impl TierLoads {
    pub(super) fn watch(partition: &HostedPartition) -> Self {
        let ended = Arc::new(Notify::new());
        Self {
            _watch: partition.shared.watch(Arc::clone(&ended)),
            ended,
        }
    }

    /// Returns when the read is worth repeating. Appends wake it too, so it also checks the time.
    pub(super) async fn wait(&self, by: Instant) -> Result<(), TierError> {
        let waited = timeout_at(by, self.ended.notified()).await;
        if waited.is_err() || Instant::now() >= by {
            return Err(TierError::Loading);
        }
        Ok(())
    }
}
