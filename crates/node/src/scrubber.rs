//! The task that reads the logs of this broker through, so that damage is found and repaired while
//! other replicas are still whole.

use std::sync::Arc;
use std::time::Duration;

use highwater_config::ScrubConfig;
use highwater_consensus::now_ms;
use highwater_machines::{Hosted, HostedPartition, scrub_step};
use highwater_net::metrics;
use highwater_storage::RaftIndex;
use rand::seq::SliceRandom as _;
use tokio::time::Instant;
use tracing::{info, warn};

/// After a start the disk is needed for catching up.
const FIRST_PASS_AFTER: Duration = Duration::from_secs(300);
/// What a step counts as at least: it may have opened a file.
const LEAST_STEP_BYTES: u64 = 64 << 10;

/// See the module's documentation.
pub(super) struct Scrubber {
    pub(super) config: ScrubConfig,
    pub(super) hosted: Arc<Hosted>,
    pub(super) metrics: metrics::Scrub,
}

impl Scrubber {
    /// Works until it is dropped.
    pub(super) async fn run(self) {
        if self.config.bytes_per_second == 0 {
            return;
        }
        let interval = Duration::from_millis(self.config.interval_ms);
        tokio::time::sleep(interval.min(FIRST_PASS_AFTER)).await;
        loop {
            let began = Instant::now();
            if self.pass().await {
                self.metrics.completed.set(now_ms() / 1000);
                info!(took = ?began.elapsed(), "all stored data was scrubbed");
            }
            tokio::time::sleep_until(began + interval).await;
        }
    }

    /// Says whether everything was read.
    async fn pass(&self) -> bool {
        let mut replicas: Vec<_> = self.hosted.load().replicas().cloned().collect();
        // A broker that restarts more often than a pass takes must not always read the same logs.
        replicas.shuffle(&mut rand::rng());
        let mut is_complete = true;
        for replica in replicas {
            if let Err(error) = self.read_through(&replica).await {
                warn!(partition = ?replica, error, "a log cannot be scrubbed in this pass");
                is_complete = false;
            }
        }
        is_complete
    }

    async fn read_through(&self, replica: &HostedPartition) -> Result<(), String> {
        let mut scrub = replica.reader.scrub(RaftIndex(0));
        while scrub.position().is_some() {
            let began = Instant::now();
            let bytes;
            (scrub, bytes) = scrub_step(scrub).await?;
            self.metrics.read_bytes.inc_by(bytes);
            let seconds = bytes.max(LEAST_STEP_BYTES) as f64 / self.config.bytes_per_second as f64;
            tokio::time::sleep_until(began + Duration::from_secs_f64(seconds)).await;
        }
        Ok(())
    }
}
