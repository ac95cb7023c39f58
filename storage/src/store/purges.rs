//! Purges, which take the bytes of removed records off the disk.

use super::Store;
use crate::error::Result;
use crate::mutex::lock;
use crate::purge::{Purge, PurgeStatus};
use crate::recovery::quarantine;
use crate::sync::Ordering;

impl Store {
    /// Whether records were removed since the last purge began. After a start that is not known,
    /// so it is true, except in a new directory.
    pub fn needs_purge(&self) -> bool {
        self.directory.has_removals.load(Ordering::Acquire)
    }

    /// Begins a purge of all records that were deleted, trimmed, compacted or truncated until now.
    /// Several purges may be in progress. Does no I/O.
    ///
    /// If a segment holds both trimmed and live batches, the purge copies the live ones. It leaves
    /// the segment as it is if those are more than about `max_copy_bytes`. With `u64::MAX`, it
    /// leaves none, whatever the limits of other purges are.
    pub fn begin_purge(&self, max_copy_bytes: u64) -> Purge {
        Purge::begin(&self.directory, &self.progress, max_copy_bytes)
    }

    /// Drops a purge that is not complete, and makes [`Store::needs_purge`] ask for another.
    pub fn abandon_purge(&self, purge: Purge) {
        drop(purge);
        self.directory.note_removal();
    }

    /// The paths of the segment files that a start has moved aside. No purge touches them. Blocks.
    ///
    /// # Errors
    /// If their directory cannot be read.
    pub fn quarantined_files(&self) -> Result<Vec<String>> {
        Ok(quarantine::list(&*self.directory.fs)?)
    }

    /// Lets a purge count the checkpoints that are taken anyway, so that it needs fewer of its own.
    /// Optional. Blocks for at most one sync of the journal.
    ///
    /// # Errors
    /// As [`Store::sync`].
    pub fn prepare_purge(&self, purge: &mut Purge) -> Result<()> {
        purge.prepare(&self.directory, &self.progress)
    }

    /// Lets a prepared purge use those checkpoints for its copies of partly trimmed segments too.
    /// Optional. [`Store::advance_purge`] reports the failures. Blocks.
    pub fn copy_for_purge(&self, purge: &mut Purge, should_stop: &dyn Fn() -> bool) {
        let mut cuts = lock(&self.front_cuts);
        purge.advance_cuts(&self.directory, &self.progress, &mut cuts, should_stop);
    }

    /// Does all that the purge can do now, and says what it needs next. It returns early once
    /// `should_stop` is true. Blocks.
    ///
    /// # Errors
    /// If a file cannot be read, written or removed, or a log has failed. The other files were
    /// purged then, and the purge can be advanced again.
    pub fn advance_purge(
        &self,
        purge: &mut Purge,
        should_stop: &dyn Fn() -> bool,
    ) -> Result<PurgeStatus> {
        let mut cuts = lock(&self.front_cuts);
        purge.advance(&self.directory, &self.progress, &mut cuts, should_stop)
    }
}
