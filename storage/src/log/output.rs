//! Segment files that any thread writes, and that the log's owner then swaps in.
//!
//! Nothing names them until a checkpoint has captured the swap, so after a crash the start removes
//! them.

use std::ops::{Range, RangeInclusive};
use std::path::PathBuf;
use std::sync::Arc;

use super::Cleaned;
use super::log::Log;
use super::shared::LogShared;
use crate::NewFrame;
use crate::directory::Directory;
use crate::error::{Error, Result};
use crate::frame::{self, EncodedFrame};
use crate::segment::{
    self, ActiveSegment, Generation, SealedSegment, SegmentEnd, SegmentSpec, next_file_bytes,
};

/// Bytes between two syncs. Larger bursts would delay the journal's syncs on the same disk.
pub(super) const SYNC_BYTES: u64 = 4 << 20;

/// The new files. Dropping it removes those that were not swapped in.
#[derive(Debug)]
pub(super) struct Output {
    pub(super) directory: Arc<Directory>,
    pub(super) shared: Arc<LogShared>,
    path: PathBuf,
    generations: Range<u32>,
    first_file_bytes: u64,
    max_file_bytes: u64,
    sealed: Vec<SealedSegment>,
    active: Option<ActiveSegment>,
    /// Frames for the active file that wait for one common write.
    buffered: Vec<EncodedFrame>,
    /// Where the frames end, the buffered ones included.
    pub(super) end: SegmentEnd,
    unsynced_bytes: u64,
}

impl Log {
    /// Up to `files` files for the frames from `start` on, whose sizes double within `file_bytes`.
    pub(super) fn output(
        &mut self,
        start: SegmentEnd,
        files: u32,
        file_bytes: RangeInclusive<u64>,
    ) -> Result<Output> {
        let least = self.directory.config.first_segment_bytes;
        Ok(Output {
            directory: Arc::clone(&self.directory),
            shared: Arc::clone(&self.shared),
            path: self.directory_path(),
            generations: self.reserve_generations(files)?,
            first_file_bytes: least.max(*file_bytes.start()),
            max_file_bytes: *file_bytes.end(),
            sealed: vec![],
            active: None,
            buffered: vec![],
            end: start,
            unsynced_bytes: 0,
        })
    }

    /// Puts the files of a finished `output` in place of the sealed segments at `places`.
    pub(super) fn swap_in(&mut self, places: Range<usize>, output: &mut Output, cleaned: Cleaned) {
        let copies = output.sealed.drain(..);
        let copies: Vec<_> = copies.map(|segment| self.durable(segment)).collect();
        if let Some(original) = self.sealed[places.clone()].first() {
            // The copies may have the trimmed records too.
            for copy in copies.iter().map(|copy| copy.segment.segment()) {
                if copy.spec().base_offset < self.log_start {
                    copy.share_claim_of(original.segment.segment());
                }
            }
        }
        let originals = self.sealed.splice(places, copies);
        self.retired.add_unjournaled(originals);
        self.cleaned = cleaned;
        self.shared.note_change();
        self.directory.note_leaving();
    }
}

impl Output {
    pub(super) fn push(&mut self, frame: &NewFrame) -> Result<()> {
        let invalid = |why: &dyn std::fmt::Display| {
            Error::invalid(format!("rewritten frame {}: {why}", frame.index))
        };
        if frame.payload.len() as u64 > self.directory.config.max_payload_bytes {
            return Err(invalid(&"its payload is too long"));
        }
        let spec = self.active.as_ref().map(ActiveSegment::spec);
        let (salt, file_bytes) = spec.map_or((0, 0), |spec| (spec.salt, spec.file_bytes));
        let mut encoded =
            frame::encode(frame, self.end.next_offset, salt).map_err(|error| invalid(&error))?;
        let bytes = encoded.header().frame_bytes();
        if self.end.position + bytes > file_bytes {
            encoded = encoded.with_salt(self.open(bytes)?.salt);
        }
        self.end = self.end.after(encoded.header());
        self.unsynced_bytes += bytes;
        self.buffered.push(encoded);
        Ok(())
    }

    /// Opens the next file. It may go below the disk's floor, because compaction makes room, but
    /// it leaves the journal's reserve alone.
    fn open(&mut self, frame_bytes: u64) -> Result<SegmentSpec> {
        self.seal()?;
        let generation = self.generations.next();
        let generation = generation
            .ok_or_else(|| Error::invalid("the copy is many times larger than its originals"))?;
        let last = self.sealed.last().map(|last| last.spec().file_bytes);
        let spec = SegmentSpec {
            generation: Generation(generation),
            salt: self.directory.random(),
            first_index: self.end.next_index,
            base_offset: self.end.next_offset,
            file_bytes: next_file_bytes(
                last,
                self.first_file_bytes,
                self.max_file_bytes,
                frame_bytes,
            ),
        };
        self.active = Some(
            self.directory
                .create_file(self.shared.id(), &self.path, spec)?,
        );
        self.end = spec.start();
        Ok(spec)
    }

    /// Writes the buffered frames, and syncs if at least `sync_bytes` are unsynced.
    pub(super) fn flush(&mut self, sync_bytes: u64) -> Result<()> {
        let Some(active) = &mut self.active else {
            return Ok(());
        };
        if !self.buffered.is_empty() {
            active.append(&self.buffered).map_err(of_copy)?;
            self.buffered.clear();
        }
        if self.unsynced_bytes >= sync_bytes {
            active.segment().sync().map_err(of_copy)?;
            self.unsynced_bytes = 0;
        }
        Ok(())
    }

    /// Makes the files and their names durable.
    pub(super) fn finish(&mut self) -> Result<()> {
        self.seal()?;
        Ok(self.directory.files.sync_directory(&self.path)?)
    }

    /// Whether it has opened the last file that it may have.
    pub(super) fn is_in_last_file(&self) -> bool {
        self.generations.is_empty()
    }

    /// Removes what was written, and goes on from `start`.
    pub(super) fn restart(&mut self, start: SegmentEnd) {
        self.discard();
        self.end = start;
    }

    fn discard(&mut self) {
        self.buffered.clear();
        let active = self.active.take().map(ActiveSegment::seal);
        self.directory.discard(self.sealed.drain(..).chain(active));
    }

    fn seal(&mut self) -> Result<()> {
        self.flush(0)?;
        if let Some(active) = &self.active {
            active.segment().release_tail().map_err(of_copy)?;
        }
        self.sealed
            .extend(self.active.take().map(ActiveSegment::seal));
        Ok(())
    }
}

impl Drop for Output {
    fn drop(&mut self) {
        self.discard();
    }
}

/// A failure of a copy is no damage of the log.
pub(super) fn of_copy(error: segment::Error) -> Error {
    match error {
        segment::Error::Io(error) => error.into(),
        segment::Error::Damaged { reason, .. } => Error::invalid(reason),
    }
}
