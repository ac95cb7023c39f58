//! What all logs of a data directory share: the disk, the journal, and the list of logs.

use std::collections::{BTreeMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use crate::config::{BLOCK_BYTES, Config};
use crate::error::{Error, Result, Scope};
use crate::fs::{self, Fs, Shortage};
use crate::identity::Identity;
use crate::journal::{Journal, Random};
use crate::log::{Frontiers, LogShared, NextFile, NextFiles, Sealed};
use crate::mutex::lock;
use crate::poison::Poison;
use crate::pool::Pool;
use crate::purge::{Leftovers, UnsyncedRemovals};
use crate::run_mark::RunMark;
use crate::segment::{ActiveSegment, Generation, SealedSegment, SegmentFiles, SegmentSpec};
use crate::slow_log::SlowLog;
use crate::space::{Gauge, Space};
use crate::sync::{AtomicBool, Mutex, MutexGuard, Ordering};
use crate::{LogId, Offset};

/// Journal files to set aside, whatever their size.
const LEAST_RESERVED_FILES: u64 = 2;

/// A data directory in use.
pub(crate) struct Directory {
    pub(crate) fs: Arc<dyn Fs>,
    pub(crate) config: Config,
    pub(crate) identity: Arc<Mutex<Identity>>,
    pub(crate) files: Arc<SegmentFiles>,
    pub(crate) next_files: NextFiles,
    pub(crate) unsynced_removals: Arc<UnsyncedRemovals>,
    pub(crate) pool: Arc<Pool>,
    pub(crate) journal: Journal,
    pub(crate) poison: Arc<Poison>,
    pub(crate) random: Random,
    pub(crate) frontiers: Frontiers,
    pub(crate) gauge: Gauge,
    pub(crate) slow_log: SlowLog,
    pub(crate) run_mark: RunMark,
    pub(crate) registry: Mutex<Registry>,
    /// Whether a log has released data that no checkpoint has retired yet.
    pub(crate) has_leaving: AtomicBool,
    /// Whether records were removed that no purge has begun with.
    pub(crate) has_removals: AtomicBool,
    /// Each purge without a limit on its copies holds a clone.
    pub(crate) full_purges: Arc<()>,
    /// Whether a repair waits for a checkpoint that has not begun.
    pub(crate) wants_checkpoint: AtomicBool,
}

/// The logs, and what the last checkpoint says of them.
#[derive(Debug, Default)]
pub(crate) struct Registry {
    /// The directories of all logs, deleted ones included as long as their files are there.
    pub(crate) directories: HashSet<String>,
    /// Directories found at startup that belong to no log. Unless they are marked, their contents
    /// were never acknowledged.
    pub(crate) strangers: HashSet<String>,
    pub(crate) logs: BTreeMap<LogId, Registered>,
    /// Deleted logs whose files are still there.
    pub(crate) deleted: Vec<Deleted>,
    /// Segments removed from their logs, each with the first checkpoint that omits it.
    pub(crate) retired: Vec<(u64, Sealed)>,
}

impl Registry {
    /// The segments that the next one or two checkpoints will delete.
    pub(crate) fn leaving_segments(&self) -> impl Iterator<Item = &Sealed> {
        let retired = self.retired.iter().map(|(_, sealed)| sealed);
        let deleted = self.deleted.iter().flat_map(|deleted| &deleted.segments);
        retired.chain(deleted)
    }
}

/// One log.
#[derive(Debug)]
pub(crate) struct Registered {
    pub(crate) shared: Arc<LogShared>,
    pub(crate) directory: String,
    /// The encoded entry in the last checkpoint; `None` for a log created since.
    pub(crate) entry: Option<Bytes>,
    /// The file of the snapshot that the last checkpoint names.
    pub(crate) snapshot_file: Option<PathBuf>,
    /// The changes of the log that are in `entry` and need no journal.
    pub(crate) checkpointed_changes: u64,
    /// The clean offset that is in `entry`.
    pub(crate) clean_offset: Offset,
}

/// A log that is gone.
#[derive(Debug)]
pub(crate) struct Deleted {
    pub(crate) log: LogId,
    pub(crate) directory: String,
    pub(crate) segments: Vec<Sealed>,
    pub(crate) next_file: Option<Arc<NextFile>>,
    /// The first checkpoint without it; `None` before there is one.
    pub(crate) gone_since: Option<u64>,
}

/// What a new segment is for, which decides how far it may fill the disk.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Down to the floor.
    Records,
    /// Records that a group cannot go on without: half of the space below the floor.
    UrgentRecords,
    /// Frames without records, such as trims and deletes: even the reserve.
    Events,
}

impl std::fmt::Debug for Directory {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Directory")
            .field("journal", &self.journal)
            .finish_non_exhaustive()
    }
}

impl Directory {
    /// # Errors
    /// [`Error::Poisoned`] when the journal or a checkpoint failed.
    pub(crate) fn check(&self) -> Result<()> {
        self.poison.check(Scope::Directory)
    }

    /// Records that every frame is durable in its segment, so that a start needs neither the page
    /// cache nor the journal's references.
    pub(crate) fn set_clean(&self) -> fs::Result<()> {
        self.pool
            .with_reserve(|| self.run_mark.set_clean(&*self.fs))?;
        self.pool
            .with_reserve(|| lock(&self.identity).set_has_references(&*self.fs, false))
    }

    pub(crate) fn random(&self) -> u64 {
        lock(&self.random)()
    }

    pub(crate) fn registry(&self) -> MutexGuard<'_, Registry> {
        lock(&self.registry)
    }

    /// Creates a segment file of the size in `spec`, or as small as `least_bytes` if space is
    /// short.
    ///
    /// # Errors
    /// [`Error::NoSpace`], [`Error::Exhausted`]: nothing is left behind.
    pub(crate) fn create_segment(
        &self,
        log: LogId,
        directory: &Path,
        spec: SegmentSpec,
        least_bytes: u64,
        purpose: Purpose,
    ) -> Result<ActiveSegment> {
        let mut smaller = spec;
        loop {
            let created = if purpose == Purpose::Events {
                let is_least = smaller.file_bytes <= least_bytes;
                self.create_for_events(log, directory, smaller, is_least)
            } else {
                self.create_for_records(log, directory, smaller)
            };
            match created {
                Err(Error::NoSpace { .. }) if smaller.file_bytes > least_bytes => {
                    let half = (smaller.file_bytes / 2).next_multiple_of(BLOCK_BYTES);
                    smaller.file_bytes = half.max(least_bytes);
                }
                Err(error @ Error::NoSpace { .. }) => {
                    if purpose != Purpose::Events {
                        self.gauge.refused(least_bytes, spec.file_bytes);
                    }
                    if purpose == Purpose::UrgentRecords && self.fits_below_floor(least_bytes) {
                        return Ok(self.create_file(log, directory, smaller)?);
                    }
                    return Err(error);
                }
                created => return created,
            }
        }
    }

    /// Whether a file of `bytes` goes below the floor, but no further than urgent records may.
    fn fits_below_floor(&self, bytes: u64) -> bool {
        let free = self.space().free_bytes.saturating_sub(bytes);
        (self.config.urgent_floor_bytes()..self.config.floor_bytes()).contains(&free)
    }

    /// Creates the file of a later segment, if it fits above the minimum as it is.
    ///
    /// # Errors
    /// Nothing is left behind, and the failure does not count as a full disk.
    pub(crate) fn place_segment(
        &self,
        directory: &Path,
        generation: Generation,
        file_bytes: u64,
    ) -> Result<Leftovers> {
        if !self.files.has_pooled(directory, file_bytes) {
            self.gauge.check(file_bytes)?;
        }
        let (_, leftovers) = self.files.place(directory, generation, file_bytes)?;
        self.gauge.granted();
        Ok(leftovers)
    }

    /// A pooled file needs no new space. For a new file, pooled files are deleted as needed to keep
    /// the minimum free.
    fn create_for_records(
        &self,
        log: LogId,
        directory: &Path,
        spec: SegmentSpec,
    ) -> Result<ActiveSegment> {
        if !self.files.has_pooled(directory, spec.file_bytes) {
            while let Err(refused) = self.gauge.check(spec.file_bytes) {
                if !self.give_back()? {
                    return Err(refused);
                }
            }
        }
        let created = self.create_file(log, directory, spec)?;
        self.gauge.granted();
        Ok(created)
    }

    /// Only the smallest file may use the reserve. The journal and checkpoints have priority,
    /// because they free space.
    fn create_for_events(
        &self,
        log: LogId,
        directory: &Path,
        spec: SegmentSpec,
        is_least: bool,
    ) -> Result<ActiveSegment> {
        let create = || self.create_file(log, directory, spec);
        if is_least {
            return Ok(self.pool.with_reserve(create)?);
        }
        Ok(create()?)
    }

    /// If file handles run out, closes the files that need no sync and retries.
    pub(crate) fn create_file(
        &self,
        log: LogId,
        directory: &Path,
        spec: SegmentSpec,
    ) -> fs::Result<ActiveSegment> {
        match self.files.create(log, directory, spec) {
            Err(error)
                if error.shortage() == Some(Shortage::Handles)
                    && self.files.open_files().close_clean() =>
            {
                self.files.create(log, directory, spec)
            }
            created => created,
        }
    }

    /// Deletes one file that is pooled or created ahead. Returns false if only the reserve is left.
    fn give_back(&self) -> fs::Result<bool> {
        let was_pooled = self.files.give_back()? || self.pool.give_back()?;
        Ok(was_pooled || self.next_files.give_back(&*self.fs))
    }

    /// The disk space. Spare pooled files count as available.
    pub(crate) fn space(&self) -> Space {
        let spare_bytes = self.files.pool_bytes() + self.pool.spare_bytes();
        self.gauge.read(spare_bytes)
    }

    /// Deletes pooled files while free space is below the minimum.
    ///
    /// # Errors
    /// When a file cannot be removed.
    pub(crate) fn tend_space(&self) -> fs::Result<()> {
        self.files.collect()?;
        while self.gauge.is_short() && self.give_back()? {}
        self.gauge.try_again()
    }

    /// Gives back segments that were opened and not used.
    pub(crate) fn discard(&self, segments: impl Iterator<Item = SealedSegment>) {
        for segment in segments {
            self.note_removal();
            if let Err(error) = self.files.discard(segment) {
                // The file is unreferenced, so the next start removes it.
                tracing::warn!(%error, "an unused segment file could not be recycled");
            }
        }
    }

    /// Refills the reserve for the journal and the checkpoints, if there is space.
    pub(crate) fn restore_reserve(&self) {
        let bytes = self.config.journal_file_bytes;
        let mut count = self.config.reserve_bytes.div_ceil(bytes);
        if count > 0 {
            // A checkpoint on a full disk needs one file to roll the journal into, and the space of
            // another for itself.
            count = count.max(LEAST_RESERVED_FILES);
        }
        let reserved = self.pool.reserve(bytes, count);
        if let Err(error) = reserved {
            tracing::warn!(%error, "no space could be reserved for the journal");
        }
    }

    /// Bytes of the files that the next one or two checkpoints will delete.
    pub(crate) fn retired_bytes(&self) -> u64 {
        let registry = self.registry();
        let leaving = registry.leaving_segments();
        leaving.map(|sealed| sealed.segment.spec().file_bytes).sum()
    }

    /// Call this before writing bytes that bypass the journal.
    ///
    /// # Errors
    /// [`Error::Io`] or a retriable one: nothing may be cached.
    pub(crate) fn note_cached_write(&self) -> Result<()> {
        Ok(self.run_mark.set_running(&*self.fs)?)
    }

    /// Records that the next checkpoints may be able to delete log data.
    pub(crate) fn note_leaving(&self) {
        self.has_leaving.store(true, Ordering::Release);
    }

    /// Records that records were removed, whose bytes a purge must take off the disk. Call it after
    /// the removal.
    pub(crate) fn note_removal(&self) {
        self.has_removals.store(true, Ordering::Release);
    }

    /// Makes a checkpoint due, however little was written.
    pub(crate) fn want_checkpoint(&self) {
        self.wants_checkpoint.store(true, Ordering::Release);
    }
}
