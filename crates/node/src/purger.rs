//! The task that takes the bytes of removed records off the disk within `storage.purge_ms`.
//!
//! Each check begins a purge if records were removed since the last check. The purge then idles for
//! most of its time, because a busy broker takes the checkpoints that it needs anyway, and
//! overwrites most of the bytes.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use highwater_consensus::{Shards, now_ms};
use highwater_machines::GroupMachine;
use highwater_net::metrics;
use highwater_proto::task::spawn_blocking;
use highwater_storage::{Purge, PurgeStatus, Store};
use tokio::task::JoinError;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use super::tasks::every;

/// Checks within the time limit.
const CHECKS: u32 = 10;
/// The checks after a removal from which the purge copies the live part of trimmed segments.
const CHECKS_UNTIL_COPY: u32 = 4;
/// The checks after a removal at which the purge is finished. The others are for retries.
const CHECKS_UNTIL_FINISH: u32 = 7;
const SHORTEST_PERIOD: Duration = Duration::from_millis(10);
/// The most checkpoints that one check requests. A purge needs about seven, unless a file cannot be
/// removed.
const MAX_CHECKPOINTS: usize = 12;

/// See the module's documentation.
pub(super) struct Purger {
    /// The time within which removed bytes must be gone.
    pub(super) limit: Duration,
    pub(super) max_copy_bytes: u64,
    pub(super) store: Arc<Store>,
    pub(super) shards: Shards<GroupMachine>,
    pub(super) metrics: metrics::Purge,
}

/// A purge that is not complete.
struct Pending {
    purge: Purge,
    /// Its records were removed after this time.
    since: Instant,
    copy_at: Instant,
    finish_at: Instant,
}

/// Why a purge is not complete yet.
#[derive(Debug, thiserror::Error)]
pub(super) enum Delay {
    #[error("a removed file is still being read, or a replica is corrupt or not running")]
    Waiting,
    #[error("checkpoints fail, or cannot remove a file")]
    Checkpoints,
    #[error(transparent)]
    Storage(#[from] highwater_storage::Error),
}

impl Purger {
    /// Runs until `stop`, and leaves no thread behind that writes to the data directory.
    pub(super) async fn run(self, stop: CancellationToken) {
        let mut checks = every(self.period());
        let mut last_check = None;
        let mut queue = VecDeque::new();
        while stop.run_until_cancelled(checks.tick()).await.is_some() {
            let previous_check = last_check.replace(Instant::now());
            if self.store.needs_purge() {
                queue.push_back(self.begin(previous_check));
            }
            self.show_oldest(&queue);
            // After a panic, which has been logged, the next purge does the work of the lost ones.
            queue = self.advance_all(queue, &stop).await.unwrap_or_default();
            self.show_oldest(&queue);
        }
    }

    fn period(&self) -> Duration {
        (self.limit / CHECKS).max(SHORTEST_PERIOD)
    }

    /// Without a previous check, the records were removed before the broker started. Their time may
    /// be nearly up, so their purge is finished at the next check.
    fn begin(&self, previous_check: Option<Instant>) -> Pending {
        let since = previous_check.unwrap_or_else(Instant::now);
        let finish_checks = previous_check.map_or(1, |_| CHECKS_UNTIL_FINISH);
        // Half a period early, so that a timer's jitter cannot cost a whole period.
        let after = |checks: u32| since + self.period() * checks - self.period() / 2;
        Pending {
            purge: self.store.begin_purge(self.max_copy_bytes),
            since,
            copy_at: after(CHECKS_UNTIL_COPY),
            finish_at: after(finish_checks),
        }
    }

    /// Returns the purges that are still pending, oldest first.
    async fn advance_all(
        &self,
        mut queue: VecDeque<Pending>,
        stop: &CancellationToken,
    ) -> Result<VecDeque<Pending>, JoinError> {
        let now = Instant::now();
        let mut due: Option<Pending> = None;
        while let Some(mut later) = queue.pop_front_if(|pending| pending.finish_at <= now) {
            // A purge covers all earlier ones.
            if let Some(earlier) = due {
                later.since = earlier.since;
            }
            due = Some(later);
        }
        let mut still_pending = VecDeque::new();
        if let Some(due) = due {
            still_pending.extend(self.finish(due, stop).await?);
        }
        for mut pending in queue {
            let store = Arc::clone(&self.store);
            let stop = stop.clone();
            let preparing = spawn_blocking(move || {
                if let Err(error) = prepare(&store, &mut pending, &stop) {
                    debug!(%error, "a purge could not be prepared");
                }
                pending
            });
            still_pending.push_back(preparing.await?);
        }
        Ok(still_pending)
    }

    /// Returns the purge if it could not be completed now.
    async fn finish(
        &self,
        mut pending: Pending,
        stop: &CancellationToken,
    ) -> Result<Option<Pending>, JoinError> {
        let outcome;
        (pending.purge, outcome) =
            complete(&self.store, &self.shards, pending.purge, self.limit, stop).await?;
        let delay = match outcome {
            Ok(kept_segments) => {
                self.report_complete(kept_segments);
                return Ok(None);
            }
            Err(delay) => delay,
        };
        if pending.since.elapsed() > self.limit && !stop.is_cancelled() {
            warn!(
                reason = %delay,
                "removed records are still on the disk after storage.purge_ms; the purge is \
                 retried, and `highwater cluster health` shows failures of replicas and disks"
            );
        }
        Ok(Some(pending))
    }

    fn report_complete(&self, kept_segments: usize) {
        let kept = i64::try_from(kept_segments).unwrap_or(i64::MAX);
        self.metrics.kept_segments.set(kept);
        self.metrics.completed.inc();
        info!(kept_segments, "removed records were purged from the disk");
    }

    fn show_oldest(&self, queue: &VecDeque<Pending>) {
        let since_seconds = queue.front().map_or(0, |oldest| {
            (now_ms() / 1000).saturating_sub_unsigned(oldest.since.elapsed().as_secs())
        });
        self.metrics.pending_since.set(since_seconds);
    }
}

/// Does what needs no checkpoint of the purge's own.
fn prepare(
    store: &Store,
    pending: &mut Pending,
    stop: &CancellationToken,
) -> highwater_storage::Result<()> {
    store.prepare_purge(&mut pending.purge)?;
    if pending.copy_at <= Instant::now() {
        store.copy_for_purge(&mut pending.purge, &|| stop.is_cancelled());
    }
    Ok(())
}

/// Advances a purge, and takes the checkpoints that it needs, each within `patience`. Returns the
/// purge with the number of segments that keep trimmed records, or with why it is not complete.
pub(super) async fn complete(
    store: &Arc<Store>,
    shards: &Shards<GroupMachine>,
    mut purge: Purge,
    patience: Duration,
    stop: &CancellationToken,
) -> Result<(Purge, Result<usize, Delay>), JoinError> {
    for _ in 0..=MAX_CHECKPOINTS {
        let store = Arc::clone(store);
        let stopped = stop.clone();
        let advancing = spawn_blocking(move || {
            let status = store.advance_purge(&mut purge, &|| stopped.is_cancelled());
            (purge, status)
        });
        let status;
        (purge, status) = advancing.await?;
        match status {
            Ok(PurgeStatus::Complete { kept_segments }) => return Ok((purge, Ok(kept_segments))),
            Ok(PurgeStatus::NeedsCheckpoint) => {}
            Ok(PurgeStatus::Waiting) => return Ok((purge, Err(Delay::Waiting))),
            Err(error) => return Ok((purge, Err(Delay::Storage(error)))),
        }
        let checkpointed = shards.checkpointed_within(patience);
        if stop.run_until_cancelled(checkpointed).await != Some(true) {
            break;
        }
    }
    Ok((purge, Err(Delay::Checkpoints)))
}
