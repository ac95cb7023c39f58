//! Drives one pass between a blocking thread and the replica's shard.

use std::time::Instant;

use highwater_consensus::{self as raft, Answer, RewriteStep};
use highwater_machines::HostedPartition;
use highwater_partition::compaction::{Activity, Error, Pass, PassLimits, Step, Survey};
use highwater_proto::task::spawn_blocking;
use tokio_util::sync::CancellationToken;
use tracing::{debug, info};

use super::Cleaner;

/// Bytes between checks of the throttle and the stop signal.
const STEP_BYTES: u64 = 1 << 20;

impl Cleaner {
    pub(super) async fn run_pass(
        &self,
        partition: &HostedPartition,
        survey: Survey,
        stop: &CancellationToken,
    ) -> Result<(), Error> {
        let (began, config) = (Instant::now(), survey.config().clone());
        let rewritable = ask(partition, RewriteStep::Prepare).await?;
        let (log, limits) = (partition.reader.clone(), self.limits());
        let mut pass =
            blocking(move || Pass::new(log, survey, &rewritable, limits, rand::random())).await?;
        let (mut uncheckpointed_bytes, mut is_throttled) = (0, false);
        loop {
            let advance = if is_throttled {
                Pass::small_step
            } else {
                Pass::step
            };
            let step;
            (step, pass) = blocking(move || Ok((advance(&mut pass)?, pass))).await?;
            if stop.is_cancelled() || *partition.shared.config() != config {
                // Dropping them removes files.
                return blocking(move || {
                    drop((step, pass));
                    Err(Error::Overtaken)
                })
                .await;
            }
            match step {
                Step::Read(bytes) => {
                    uncheckpointed_bytes += bytes;
                    is_throttled = stop.run_until_cancelled(self.charge(bytes)).await == Some(true);
                }
                Step::Begin(indexes) => {
                    let begun = ask(partition, |answer| RewriteStep::Begin(indexes, answer));
                    pass.begun(begun.await?.map_err(refused)?)?;
                }
                Step::Install(rewritten) => {
                    let installed =
                        ask(partition, |answer| RewriteStep::Install(rewritten, answer));
                    installed.await?.map_err(refused)?;
                    // Frees the originals as it goes, so that no log needs room for a full copy.
                    if uncheckpointed_bytes >= self.config.storage.checkpoint_interval_bytes {
                        uncheckpointed_bytes = 0;
                        self.shards.request_checkpoint();
                    }
                }
                Step::Done => break,
            }
        }
        let removed_records = pass.removed_records();
        self.metrics.passes.inc();
        self.metrics.removed_records.inc_by(removed_records);
        let clean_offset = partition.reader.cleaned().clean_offset;
        info!(?partition, %clean_offset, removed_records, took = ?began.elapsed(), "compacted");
        Ok(())
    }

    fn limits(&self) -> PassLimits {
        let (produce, fetch) = (&self.config.produce, &self.config.fetch);
        PassLimits {
            key_map_bytes: self.controller.config().compaction.key_map_bytes,
            max_decompressed_bytes: produce
                .max_decompressed_bytes
                .max(fetch.max_decompressed_bytes) as usize,
            step_bytes: STEP_BYTES,
        }
    }

    /// Counts bytes that were read, and waits if the throttle asks for that. Says whether it did.
    async fn charge(&self, bytes: u64) -> bool {
        self.metrics.read_bytes.inc_by(bytes);
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        let written_bytes = self.store.written_bytes();
        self.throttle.make_way(bytes, written_bytes).await
    }
}

async fn ask<T>(
    partition: &HostedPartition,
    step: impl FnOnce(Answer<T>) -> RewriteStep,
) -> Result<T, Error> {
    partition.rewrite(step).await.map_err(refused)
}

fn refused(error: raft::Error) -> Error {
    debug!(%error, "a shard refused a step of compaction");
    match error {
        raft::Error::EntriesNeeded => Error::NotDue(Activity::Replication),
        // A log that has failed is reported by its replica.
        _ => Error::Overtaken,
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let done = spawn_blocking(work).await;
    done.map_err(|panic| Error::NotDue(Activity::Failed(panic.to_string())))?
}
