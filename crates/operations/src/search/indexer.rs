//! The task that keeps the key indexes of this broker's replicas up to date.
//!
//! It is here and not in `node`, because it decodes keys with the broker's schema registry.

use std::collections::{HashMap, HashSet};
use std::error::Error;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use highwater_machines::HostedPartition;
use highwater_net::health::Health;
use highwater_partition::{PartitionRole, ReadError, TierError};
use highwater_proto::task::spawn_blocking;
use highwater_search::StaleSchemas;
use highwater_search::index::{BLOCK_BYTES, Builder, IndexDirectory, remove_other_directories};
use highwater_storage::Offset;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::tier_loads::TierLoads;
use super::{Searcher, index_directory};
use crate::schemas::SchemaView;

/// How often the replicas are checked for new records.
const PERIOD: Duration = Duration::from_secs(2);
/// How often the files of a replica without new records are checked, and a failure is retried.
const SLOW_PERIOD: Duration = Duration::from_secs(60);
/// How long one read waits for object storage or the schema registry.
const PATIENCE: Duration = Duration::from_secs(10);

type Failure = Box<dyn Error + Send + Sync>;

/// Indexes one replica at a time, and uses at most half of a core.
pub struct Indexer {
    pub searcher: Arc<Searcher>,
    pub health: Arc<Health>,
}

/// The last visit of a replica that has left nothing to do, or has failed.
struct Visit {
    at: Instant,
    /// The committed offsets at that time. `None` after a failure.
    offsets: Option<Range<Offset>>,
}

/// How a read of the log has ended.
enum Step {
    Advanced,
    NeedsTier,
    NeedsSchemas,
}

impl Indexer {
    /// Runs until `stop`, and leaves no thread behind that writes to the data directory.
    pub async fn run(self, stop: CancellationToken) {
        let mut visits: HashMap<PathBuf, Visit> = HashMap::new();
        let mut kept = None;
        let mut has_backlog = false;
        while !stop.is_cancelled() {
            if !has_backlog && stop.run_until_cancelled(sleep(PERIOD)).await.is_none() {
                return;
            }
            let replicas = self.indexed_replicas();
            let paths = replicas.iter().map(|(_, index)| index.path().to_owned());
            let wanted: HashSet<PathBuf> = paths.collect();
            if kept.as_ref() != Some(&wanted) {
                visits.retain(|path, _| wanted.contains(path));
                self.remove_all_but(wanted.clone()).await;
                kept = Some(wanted);
            }
            has_backlog = false;
            for (partition, index) in replicas {
                if !stop.is_cancelled() {
                    has_backlog |= self.visit(&partition, index, &mut visits, &stop).await;
                }
            }
        }
    }

    /// None while the disk is full, because records need the space more than a cache does.
    fn indexed_replicas(&self) -> Vec<(Arc<HostedPartition>, IndexDirectory)> {
        let mut replicas = Vec::new();
        if self.health.store().was_refusing() {
            return replicas;
        }
        for partition in self.searcher.reader.partitions.hosted.load().iter() {
            let shared = &partition.shared;
            if shared.config().has_search_index && shared.role() != PartitionRole::Quarantined {
                let index = index_directory(&self.searcher.fs, partition);
                replicas.push((Arc::clone(partition), index));
            }
        }
        replicas
    }

    async fn remove_all_but(&self, wanted: HashSet<PathBuf>) {
        let fs = Arc::clone(&self.searcher.fs);
        let remove = move || remove_other_directories(&*fs, |path: &Path| wanted.contains(path));
        if let Ok(Err(error)) = spawn_blocking(remove).await {
            warn!(%error, "the files of a key index that is no longer used cannot be deleted");
        }
    }

    /// Adds at most one file to an index. Returns whether more is left to do.
    async fn visit(
        &self,
        partition: &Arc<HostedPartition>,
        index: IndexDirectory,
        visits: &mut HashMap<PathBuf, Visit>,
        stop: &CancellationToken,
    ) -> bool {
        let held = partition.log.committed();
        let path = index.path().to_owned();
        if let Some(last) = visits.get(&path)
            && last.at.elapsed() < SLOW_PERIOD
            && last.offsets.as_ref().is_none_or(|offsets| *offsets == held)
        {
            return false;
        }
        let offsets = match self.extend(partition, index, held.clone(), stop).await {
            Ok(true) => {
                visits.remove(&path);
                return true;
            }
            Ok(false) => Some(held),
            Err(error) => {
                warn!(?partition, %error, "the key index cannot be extended now, so searches scan");
                None
            }
        };
        let at = Instant::now();
        visits.insert(path, Visit { at, offsets });
        false
    }

    /// Indexes the first offsets that no file covers. Returns whether more is left to do.
    async fn extend(
        &self,
        partition: &Arc<HostedPartition>,
        index: IndexDirectory,
        held: Range<Offset>,
        stop: &CancellationToken,
    ) -> Result<bool, Failure> {
        let to_tidy = index.clone();
        let gap = spawn_blocking(move || to_tidy.tidy(held.start.0..held.end.0)).await??;
        let is_tail = gap.end == held.end.0;
        let offsets = Offset(gap.start)..Offset(gap.end);
        let is_small = offsets.start >= partition.log.local_start()
            && partition.reader.estimated_bytes(offsets) < BLOCK_BYTES;
        // Scanning less than a block is cheap, and the next records will complete the block.
        if gap.is_empty() || (is_tail && is_small) {
            return Ok(false);
        }
        let building = stop.run_until_cancelled(self.build(partition, gap.clone()));
        let Some(built) = building.await else {
            return Ok(false);
        };
        let (mut builder, outcome) = built?;
        let is_at_end = builder.next_offset() >= gap.end;
        let has_no_block = builder.offsets().is_empty();
        if is_at_end && (!is_tail || has_no_block) {
            builder.end_block();
        }
        spawn_blocking(move || index.store(builder)).await??;
        // Retention may have overtaken the reading, which is no failure.
        let is_overtaken = partition.log.start().0 > gap.start;
        if !is_overtaken {
            outcome?;
        }
        Ok(!(is_at_end && is_tail))
    }

    /// Reads `offsets` until the builder is full. The blocks before a failed read remain valid.
    async fn build(
        &self,
        partition: &Arc<HostedPartition>,
        offsets: Range<u64>,
    ) -> Result<(Builder, Result<(), Failure>), Failure> {
        let max_bytes = self.searcher.reader.config.fetch.max_decompressed_bytes;
        let mut builder = Builder::new(offsets.start, max_bytes as usize);
        let mut schemas = SchemaView::new(&self.searcher.schemas, None);
        while builder.next_offset() < offsets.end && !builder.is_full() {
            let loads = TierLoads::watch(partition);
            let partition = Arc::clone(partition);
            let view = schemas.clone();
            let began = Instant::now();
            let read = move || {
                let step = read_into(&mut builder, &partition, Offset(offsets.end), &view);
                (builder, step)
            };
            let step;
            (builder, step) = spawn_blocking(read).await?;
            let outcome = match step {
                Ok(Step::Advanced) => {
                    drop(loads);
                    sleep(began.elapsed()).await;
                    Ok(())
                }
                Ok(Step::NeedsTier) => {
                    let waited = loads.wait(Instant::now() + PATIENCE).await;
                    waited.map_err(Failure::from)
                }
                Ok(Step::NeedsSchemas) => {
                    let updated = schemas.update(Instant::now() + PATIENCE).await;
                    updated.map_err(Failure::from)
                }
                Err(error) => Err(error),
            };
            if outcome.is_err() {
                return Ok((builder, outcome));
            }
        }
        Ok((builder, Ok(())))
    }
}

/// Adds the next frames below `end` to the builder. Blocks.
fn read_into(
    builder: &mut Builder,
    partition: &HostedPartition,
    end: Offset,
    schemas: &SchemaView,
) -> Result<Step, Failure> {
    let from = Offset(builder.next_offset());
    // Only `read_cached` loads ahead from object storage.
    let found = match partition.log.read_cached(from, end, BLOCK_BYTES) {
        Ok(Some(found)) => Ok(found),
        Ok(None) => partition.log.read(from, end, BLOCK_BYTES),
        Err(error) => Err(error),
    };
    let frames = match found {
        Ok(found) => found.frames,
        Err(ReadError::Tier(TierError::Loading)) => return Ok(Step::NeedsTier),
        Err(ReadError::Tier(TierError::Lost(lost))) if lost.contains(&from) => {
            builder.add_unreadable(lost.end.min(end).0);
            return Ok(Step::Advanced);
        }
        Err(error) => return Err(error.into()),
    };
    if frames.is_empty() {
        return Err(format!("the log has no frame at offset {from}").into());
    }
    match builder.add(&frames, schemas) {
        Ok(()) => Ok(Step::Advanced),
        Err(StaleSchemas) => Ok(Step::NeedsSchemas),
    }
}
