//! The purge, which takes the bytes of removed records off the disk.
//!
//! Checkpoints only move old segment and journal files to the pools, and a reused file keeps its
//! old bytes until they are overwritten. A purge covers all that was removed before it began:
//!
//! 1. It waits for one checkpoint. After that, the removed segments have left their logs, and all
//!    removed frames are in journal files that were begun. The purge then ends the [`Epoch`].
//! 2. It waits for two more checkpoints, after which no start can need the removed bytes.
//! 3. It [cuts](crate::log::FrontCuts) trimmed batches off the first segments, deletes recycled
//!    files, and erases the [`Leftovers`] in all other files, until the epoch has no [`Claim`].
//!
//! A busy store takes the checkpoints anyway, and overwrites most leftovers. So the later the last
//! step runs, the less it has to do.
//!
//! Nothing of this is stored. A start takes all unused parts of its files for leftovers.

mod epochs;
mod leftovers;
mod removals;

use std::path::Path;
use std::sync::Arc;

pub(crate) use epochs::{Claim, Epoch, Epochs};
pub(crate) use leftovers::{Leftovers, PIECE_PAUSE};
pub(crate) use removals::UnsyncedRemovals;

use crate::checkpoint::Progress;
use crate::directory::Directory;
use crate::error::Result;
use crate::log::FrontCuts;
use crate::sync::Ordering;
use crate::{journal, pool, segment};

/// A purge in progress: see [`crate::Store::begin_purge`]. If it is dropped, the next purge does
/// its work.
#[derive(Debug)]
pub struct Purge {
    /// The number of the checkpoint that the next step waits for.
    awaited_checkpoint: u64,
    /// `None` until the first checkpoint is done.
    epoch: Option<Epoch>,
    max_copy_bytes: u64,
    kept_segments: usize,
    /// See [`Directory::full_purges`].
    _full: Option<Arc<()>>,
}

/// How far a purge has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PurgeStatus {
    /// Take a checkpoint, and advance the purge again.
    NeedsCheckpoint,
    /// A file is still being read or moved, or a log is corrupt or not running. Try again later.
    Waiting,
    /// The removed bytes are durably gone.
    Complete {
        /// The segments that keep their trimmed records, because too much else would have to be
        /// copied.
        kept_segments: usize,
    },
}

impl Purge {
    pub(crate) fn begin(directory: &Directory, progress: &Progress, max_copy_bytes: u64) -> Self {
        directory.has_removals.store(false, Ordering::Release);
        let full = (max_copy_bytes == u64::MAX).then(|| Arc::clone(&directory.full_purges));
        let kept_segments = FrontCuts::claim_trimmed(directory, max_copy_bytes);
        Self {
            awaited_checkpoint: progress.next_to_begin(),
            epoch: None,
            max_copy_bytes,
            kept_segments,
            _full: full,
        }
    }

    /// Ends the epoch if the first checkpoint is done.
    pub(crate) fn prepare(&mut self, directory: &Directory, progress: &Progress) -> Result<()> {
        if self.epoch.is_none() && progress.newest() >= self.awaited_checkpoint {
            directory.journal.sync()?;
            self.epoch = Some(directory.files.epochs().end_current());
            self.awaited_checkpoint = progress.next_to_begin() + 1;
        }
        Ok(())
    }

    /// Does nothing before the epoch has ended.
    pub(crate) fn advance_cuts(
        &mut self,
        directory: &Directory,
        progress: &Progress,
        cuts: &mut FrontCuts,
        should_stop: &dyn Fn() -> bool,
    ) {
        if let Some(epoch) = self.epoch {
            // A purge without a limit relies on the same claims.
            if Arc::strong_count(&directory.full_purges) == 1 {
                let released = FrontCuts::release_large(directory, epoch, self.max_copy_bytes);
                self.kept_segments += released;
            }
            cuts.advance(directory, progress, epoch, should_stop);
        }
    }

    pub(crate) fn advance(
        &mut self,
        directory: &Directory,
        progress: &Progress,
        cuts: &mut FrontCuts,
        should_stop: &dyn Fn() -> bool,
    ) -> Result<PurgeStatus> {
        directory.check()?;
        self.prepare(directory, progress)?;
        let is_ready = progress.newest() >= self.awaited_checkpoint;
        let Some(epoch) = self.epoch.filter(|_| is_ready) else {
            return Ok(PurgeStatus::NeedsCheckpoint);
        };
        // The older checkpoint may lack a truncation, whose record a start would then need.
        directory.journal.sync()?;

        self.advance_cuts(directory, progress, cuts, should_stop);
        let erased = erase_leftovers(directory, epoch, should_stop);
        // One file that fails must not keep the others from their checkpoints.
        if cuts.needs_checkpoint() || has_files_for_checkpoint(directory, epoch) {
            return Ok(PurgeStatus::NeedsCheckpoint);
        }
        cuts.take_failure().and(erased)?;
        if directory.files.epochs().has_claims_until(epoch) {
            return Ok(PurgeStatus::Waiting);
        }
        for name in [journal::DIRECTORY, pool::DIRECTORY, segment::POOL_DIRECTORY] {
            directory.unsynced_removals.add(Path::new(name));
        }
        directory.unsynced_removals.sync(&*directory.fs)?;
        Ok(PurgeStatus::Complete {
            kept_segments: self.kept_segments,
        })
    }
}

/// Deletes or erases all that is due and within reach. Goes on after an error, and returns the
/// first.
fn erase_leftovers(
    directory: &Directory,
    epoch: Epoch,
    should_stop: &dyn Fn() -> bool,
) -> Result<()> {
    // In the order in which files move, so that few are missed on their way.
    let recycled = directory.files.purge_pool(epoch);
    directory.next_files.remove_due(&*directory.fs, epoch);
    let segments = directory.files.erase_due(epoch, should_stop);
    let pooled = directory.pool.erase_due(epoch);
    let journal = directory.journal.erase_due(epoch);
    recycled.and(segments).and(pooled)?;
    journal
}

/// Whether files with due bytes wait for a checkpoint to release them.
fn has_files_for_checkpoint(directory: &Directory, epoch: Epoch) -> bool {
    let has_segments = (directory.registry().leaving_segments())
        .any(|sealed| sealed.segment.segment().has_due_frames(epoch));
    has_segments || directory.journal.has_due_groups(epoch)
}
