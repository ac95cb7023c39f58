//! The removed bytes in the files of segments, and how a purge erases those after the frames.

use std::ops::Range;
use std::sync::{Arc, Weak};

use super::SegmentEnd;
use super::error::{Error, Result};
use super::file::Segment;
use super::files::SegmentFiles;
use crate::Offset;
use crate::fs;
use crate::mutex::lock;
use crate::purge::{Claim, Epoch, Leftovers, PIECE_PAUSE};
use crate::sync::{Mutex, thread};

/// What a segment's file holds of removed records.
#[derive(Debug, Default)]
pub(super) struct Removed {
    /// The bytes after the frames.
    leftovers: Leftovers,
    /// Whether some of the leftovers were frames, of which readers may still have slices.
    was_cut: bool,
    /// Present if a purge waits for the frames to leave the disk.
    frames: Option<Claim>,
    /// The log's start, if whole batches of the segment may lie below it.
    trimmed_below: Option<Offset>,
}

/// The segments that may have leftovers.
#[derive(Debug, Default)]
pub(super) struct WithLeftovers(Mutex<Vec<Weak<Segment>>>);

impl WithLeftovers {
    fn add(&self, segment: &Arc<Segment>) {
        let mut segments = lock(&self.0);
        if segments.len() == segments.capacity() {
            // The list must not grow without bounds in a store that is never purged.
            segments.retain(|segment| segment.strong_count() > 0);
        }
        segments.push(Arc::downgrade(segment));
    }

    fn list(&self) -> Vec<Weak<Segment>> {
        let has_leftovers = |segment: Arc<Segment>| !lock(&segment.removed).leftovers.is_empty();
        let mut segments = lock(&self.0);
        segments.retain(|segment| segment.upgrade().is_some_and(has_leftovers));
        segments.clone()
    }
}

impl SegmentFiles {
    /// Durably erases the due leftovers of all segments. Blocks.
    ///
    /// # Errors
    /// The first error of the disk, after all segments were tried.
    pub(crate) fn erase_due(&self, epoch: Epoch, should_stop: &dyn Fn() -> bool) -> fs::Result<()> {
        let mut result = Ok(());
        for segment in self.with_leftovers.list().iter().filter_map(Weak::upgrade) {
            if should_stop() {
                break;
            }
            match segment.erase_due(epoch) {
                Ok(()) => {}
                Err(Error::Io(error)) => result = result.and(Err(error)),
                // The file is missing or has another size. Its repair replaces it.
                Err(Error::Damaged { .. }) => segment.forget_leftovers(),
            }
        }
        result
    }
}

impl Segment {
    /// Takes over the leftovers of the file's earlier uses.
    pub(super) fn inherit(self: &Arc<Self>, leftovers: Leftovers) {
        if !leftovers.is_empty() {
            lock(&self.removed).leftovers = leftovers;
            self.files.with_leftovers.add(self);
        }
    }

    /// Notes that anything may follow the frames.
    pub(crate) fn note_unknown_tail(self: &Arc<Self>) {
        let tail = self.end().position..self.spec().file_bytes;
        let claim = self.files.epochs().claim();
        lock(&self.removed).leftovers.add(tail, claim);
        self.files.with_leftovers.add(self);
    }

    /// Keeps purges away from the bytes after the frames.
    pub(crate) fn forget_leftovers(&self) {
        lock(&self.removed).leftovers = Leftovers::default();
    }

    /// Ends the segment earlier. The frames after `end` become leftovers.
    pub(super) fn cut(self: &Arc<Self>, end: SegmentEnd) {
        let claim = self.files.epochs().claim();
        {
            // Under one lock, so that no purge takes these frames for older leftovers.
            let mut removed = lock(&self.removed);
            let former_end = self.end().position;
            self.set_end(end);
            removed.leftovers.note_overwritten(former_end);
            removed.leftovers.add(end.position..former_end, claim);
            removed.was_cut = true;
        }
        self.files.with_leftovers.add(self);
    }

    /// The log's start, if whole batches of the segment may lie below it.
    pub(crate) fn trimmed_below(&self) -> Option<Offset> {
        lock(&self.removed).trimmed_below
    }

    pub(crate) fn note_trimmed(&self, log_start: Offset) {
        lock(&self.removed).trimmed_below = Some(log_start);
    }

    /// Notes that no whole batch lies below `log_start`, unless the log's start has risen since.
    pub(crate) fn note_nothing_trimmed(&self, log_start: Offset) {
        let mut removed = lock(&self.removed);
        if removed.trimmed_below == Some(log_start) {
            removed.trimmed_below = None;
            removed.frames = None;
        }
    }

    /// Makes purges wait until the frames have left the disk. An earlier claim stays.
    pub(crate) fn claim_frames(&self) {
        let claim = self.files.epochs().claim();
        lock(&self.removed).frames.get_or_insert(claim);
    }

    /// Makes the purges that wait for the frames of `original` wait for these frames too.
    pub(crate) fn share_claim_of(&self, original: &Self) {
        let claim = lock(&original.removed).frames.clone();
        lock(&self.removed).frames = claim;
    }

    /// Undoes [`Segment::claim_frames`].
    pub(crate) fn release_frames(&self) {
        lock(&self.removed).frames = None;
    }

    /// Whether the purge of `epoch` waits for the frames to leave the disk.
    pub(crate) fn has_due_frames(&self, epoch: Epoch) -> bool {
        let removed = lock(&self.removed);
        (removed.frames.as_ref()).is_some_and(|claim| claim.is_due(epoch))
    }

    /// Whether the purge of `epoch` waits for any bytes of the file.
    pub(super) fn has_due_bytes(&self, epoch: Epoch) -> bool {
        self.has_due_frames(epoch) || lock(&self.removed).leftovers.has_due(epoch)
    }

    /// The leftovers for the file's next use, which include the frames.
    pub(super) fn take_leftovers(&self) -> Leftovers {
        let removed = std::mem::take(&mut *lock(&self.removed));
        let claim = (removed.frames).unwrap_or_else(|| self.files.epochs().claim());
        let mut leftovers = removed.leftovers;
        let end = self.end().position;
        leftovers.note_overwritten(end);
        // The tail of a file from an earlier run may be unknown and forgotten.
        let until = if self.is_whole() {
            end
        } else {
            self.spec().file_bytes
        };
        leftovers.add(0..until, claim);
        leftovers
    }

    /// Leaves the leftovers alone while a reader may have a slice of them.
    fn erase_due(self: &Arc<Self>, epoch: Epoch) -> Result<()> {
        if !lock(&self.removed).leftovers.has_due(epoch) {
            return Ok(());
        }
        let was_cut = lock(&self.removed).was_cut;
        if was_cut {
            // Closing the file drops its map, unless a reader still uses that.
            self.sync()?;
            if !self.close_if_clean() || !self.has_no_slices() {
                return Ok(());
            }
        }
        let was_open = self.may_be_open();
        let mut position = 0;
        while let Some(erased_until) = self.erase_piece(epoch, position)? {
            if position > 0 && !self.is_sealed() {
                thread::sleep(PIECE_PAUSE);
            }
            position = erased_until;
        }
        // Leftovers that frames have overwritten are not gone before this sync either.
        self.sync()?;
        lock(&self.removed).leftovers.forget_due(epoch);
        if !was_open {
            self.close_if_clean();
        }
        Ok(())
    }

    /// Erases the first due piece at or after `position`, and returns its end.
    fn erase_piece(self: &Arc<Self>, epoch: Epoch, position: u64) -> Result<Option<u64>> {
        let _writing = self.lock_writing();
        let Some(piece) = self.next_due_piece(epoch, position) else {
            return Ok(None);
        };
        let erased = self.open()?.file.erase(piece.clone());
        if !matches!(erased, Ok(false)) {
            self.set_dirty();
        }
        erased?;
        Ok(Some(piece.end))
    }

    fn next_due_piece(&self, epoch: Epoch, position: u64) -> Option<Range<u64>> {
        let removed = lock(&self.removed);
        let after_frames = position.max(self.end().position);
        removed.leftovers.next_due_piece(epoch, after_frames)
    }
}
