//! The task that reads the logs of this broker through, so that damage is found and repaired while
//! other replicas are still whole.

use std::sync::Arc;
use std::time::Duration;

use highwater_config::LiveConfig;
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
    pub(super) config: LiveConfig,
    pub(super) hosted: Arc<Hosted>,
    pub(super) metrics: metrics::Scrub,
}

impl Scrubber {
    /// Works until it is dropped.
    pub(super) async fn run(self) {
        let (started, mut last_pass) = (Instant::now(), None);
        loop {
            let config = self.config.get();
            let interval = Duration::from_millis(config.scrub.interval_ms);
            let first = started + interval.min(FIRST_PASS_AFTER);
            let due = last_pass.map_or(first, |began| began + interval);
            tokio::select! {
                () = tokio::time::sleep_until(due), if config.scrub.bytes_per_second > 0 => {}
                () = self.config.changed_from(&config) => continue,
            }
            let began = Instant::now();
            let is_complete = tokio::select! {
                is_complete = self.pass() => is_complete,
                () = self.config.wait_for(|it| it.scrub.bytes_per_second == 0) => continue,
            };
            last_pass = Some(began);
            if is_complete {
                self.metrics.completed.set(now_ms() / 1000);
                info!(took = ?began.elapsed(), "all stored data was scrubbed");
            }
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
            let config = self.config.get();
            let rate = config.scrub.bytes_per_second.max(1);
            let seconds = bytes.max(LEAST_STEP_BYTES) as f64 / rate as f64;
            let paid_at = began + Duration::from_secs_f64(seconds);
            drop(tokio::time::timeout_at(paid_at, self.config.changed_from(&config)).await);
        }
        Ok(())
    }
}
