//! Replacing sealed segments by copies with fewer records.
//!
//! Any thread writes the copies, into files that nothing names yet. They cover the same indexes,
//! terms and offsets as the originals: each run of removed entries becomes one filler frame. Once
//! they are synced, the log's owner swaps them in, in memory only.
//!
//! An erasure keeps every entry instead, and only changes the payloads of batches.
//!
//! The next checkpoint makes the swap durable, together with an applied state that no longer needs
//! the removed entries. Like all segments, the originals are deleted when no kept checkpoint names
//! them and no reader holds them. So a crash leaves either the originals or the copies, and the
//! start removes the others.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::Cleaned;
use super::log::Log;
use super::output::{Output, SYNC_BYTES};
use crate::config::BLOCK_BYTES;
use crate::error::{Error, Result};
use crate::frame;
use crate::segment::Segment;
use crate::{Frame, FrameKind, NewFrame, Offset, RaftIndex};

/// Files of one rewrite at most. Their sizes double, so four hold as much as the originals.
const MAX_FILES: u32 = 16;
/// The first file has this fraction of the originals' size, since it is unknown how much will
/// remain.
const FIRST_FILE_PART: u64 = 8;

/// A copy of some sealed segments that is being written. Dropping it removes its files.
#[derive(Debug)]
pub struct Rewrite {
    indexes: Range<RaftIndex>,
    base: Cleaned,
    originals: Vec<Arc<Segment>>,
    next_index: RaftIndex,
    /// Stands for the entries removed since the last frame that was written.
    filler: Option<NewFrame>,
    output: Output,
}

/// A copy that is complete and synced.
#[derive(Debug)]
pub struct Rewritten {
    rewrite: Rewrite,
    cleaned: Cleaned,
    is_compaction: bool,
}

impl Log {
    /// How far compaction has come.
    pub fn cleaned(&self) -> Cleaned {
        self.cleaned
    }

    /// Begins to rewrite the sealed segments that hold exactly `indexes`. Does no I/O.
    ///
    /// # Errors
    /// [`Error::Invalid`] if there are no such segments or they are not committed;
    /// [`Error::Damaged`], [`Error::Poisoned`].
    pub fn begin_rewrite(&mut self, indexes: Range<RaftIndex>) -> Result<Rewrite> {
        let sealed = &self.sealed[self.rewritable(&indexes)?];
        let originals: Vec<_> = sealed
            .iter()
            .map(|sealed| Arc::clone(sealed.segment.segment()))
            .collect();
        let bytes: u64 = originals
            .iter()
            .map(|one| one.end().position - BLOCK_BYTES)
            .sum();
        let first_file_bytes = (bytes / FIRST_FILE_PART).next_power_of_two();
        let file_bytes = first_file_bytes..=self.spec.max_segment_bytes.max(bytes + BLOCK_BYTES);
        let output = self.output(originals[0].spec().start(), MAX_FILES, file_bytes)?;
        Ok(Rewrite {
            next_index: indexes.start,
            indexes,
            base: self.cleaned,
            originals,
            filler: None,
            output,
        })
    }

    /// Puts the copies in place of their originals. Every later [`Log::capture`] must be given a
    /// state that has applied all of their entries. Does no I/O unless it fails.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the originals have left or were rewritten meanwhile;
    /// [`Error::Damaged`], [`Error::Poisoned`]. The log is unchanged then.
    pub fn install_rewritten(&mut self, rewritten: Rewritten) -> Result<()> {
        let Rewritten {
            mut rewrite,
            cleaned,
            ..
        } = rewritten;
        if !Arc::ptr_eq(&rewrite.output.shared, &self.shared) || rewrite.base != self.cleaned {
            return Err(Error::invalid("the log was replaced during the rewrite"));
        }
        let places = self.rewritable(&rewrite.indexes)?;
        self.swap_in(places, &mut rewrite.output, cleaned);
        self.directory.note_removal();
        self.show();
        Ok(())
    }

    /// The places of the sealed segments that hold exactly `indexes`.
    fn rewritable(&self, indexes: &Range<RaftIndex>) -> Result<Range<usize>> {
        self.check_writable()?;
        // A copy would not have the place of the damaged frames, in which they are repaired.
        self.check_undamaged(self.shared.damage().all().first())?;
        let segments = || self.sealed.iter().map(|sealed| &sealed.segment);
        let first = segments().position(|one| one.spec().first_index == indexes.start);
        let last = segments().position(|one| one.end().next_index == indexes.end);
        let is_committed = indexes.end <= self.hard_state.commit.next();
        match first.zip(last) {
            Some((first, last)) if is_committed && !indexes.is_empty() => Ok(first..last + 1),
            _ => Err(Error::invalid(format!(
                "indexes {} to {} of log {} are not whole, sealed and committed segments",
                indexes.start,
                indexes.end,
                self.id()
            ))),
        }
    }
}

impl Rewrite {
    /// The compaction state of the log when this began.
    pub fn base(&self) -> Cleaned {
        self.base
    }

    /// Whether all originals were copied.
    pub fn is_complete(&self) -> bool {
        self.next_index == self.indexes.end
    }

    /// Copies about `max_bytes` more. `filter` is given each batch: it may replace the payload and
    /// the max timestamp, and says whether the batch stays. All other entries are removed. Returns
    /// the bytes read. Blocks.
    ///
    /// # Errors
    /// Those of `filter` and of the disk. The rewrite must be dropped then.
    pub fn copy<E: From<Error>>(
        &mut self,
        max_bytes: u64,
        mut filter: impl FnMut(&mut Frame) -> std::result::Result<bool, E>,
    ) -> std::result::Result<u64, E> {
        self.copy_frames(max_bytes, |frame| {
            Ok(frame.kind == FrameKind::Batch && filter(frame)?)
        })
    }

    /// The same for an erasure, which removes no entry. `edit` is given each frame.
    ///
    /// # Errors
    /// Those of `edit` and of the disk. The rewrite must be dropped then.
    pub fn copy_all<E: From<Error>>(
        &mut self,
        max_bytes: u64,
        mut edit: impl FnMut(&mut Frame) -> std::result::Result<(), E>,
    ) -> std::result::Result<u64, E> {
        self.copy_frames(max_bytes, |frame| edit(frame).map(|()| true))
    }

    fn copy_frames<E: From<Error>>(
        &mut self,
        max_bytes: u64,
        mut keeps: impl FnMut(&mut Frame) -> std::result::Result<bool, E>,
    ) -> std::result::Result<u64, E> {
        let mut bytes = 0;
        for mut frame in self.read(max_bytes)? {
            bytes += (frame::HEADER_BYTES + frame.payload.len()) as u64;
            self.next_index = frame.index.next();
            if keeps(&mut frame)? {
                self.end_filler()?;
                self.output.push(&frame.into())?;
            } else {
                self.remove(&frame)?;
            }
        }
        self.output.flush(SYNC_BYTES)?;
        Ok(bytes)
    }

    /// Syncs what was copied so far. Blocks.
    ///
    /// # Errors
    /// Those of the disk. The rewrite must be dropped then.
    pub fn sync(&mut self) -> Result<()> {
        self.output.flush(0)
    }

    /// Syncs the copies. The arguments become the fields of the log's [`Cleaned`] with the same
    /// names. Blocks.
    ///
    /// # Errors
    /// [`Error::Invalid`] unless it is complete; those of the disk.
    pub fn finish(
        mut self,
        as_of: RaftIndex,
        clean_offset: Offset,
        first_tombstone: Option<Offset>,
    ) -> Result<Rewritten> {
        let synced = self.sync_copies()?;
        let cleaned = Cleaned {
            compacted_below: synced.compacted_below.max(self.indexes.end),
            as_of: synced.as_of.max(as_of),
            clean_offset,
            first_tombstone,
            ..synced
        };
        Ok(Rewritten {
            rewrite: self,
            cleaned,
            is_compaction: true,
        })
    }

    /// Syncs the copies that [`Rewrite::copy_all`] has made. Blocks.
    ///
    /// # Errors
    /// As [`Rewrite::finish`].
    pub fn finish_erasure(mut self) -> Result<Rewritten> {
        let synced = self.sync_copies()?;
        let cleaned = Cleaned {
            as_of: synced.as_of.max(self.indexes.end.previous()),
            ..synced
        };
        Ok(Rewritten {
            rewrite: self,
            cleaned,
            is_compaction: false,
        })
    }

    /// Completes the copies. Returns the log's state with the changes that every rewrite makes.
    fn sync_copies(&mut self) -> Result<Cleaned> {
        self.end_filler()?;
        self.output.finish()?;
        let Output { directory, end, .. } = &self.output;
        let original_end = self.originals.last().map(|last| last.end().next_offset);
        if (end.next_index, Some(end.next_offset)) != (self.indexes.end, original_end) {
            return Err(Error::invalid(
                "the copy does not end where its originals do",
            ));
        }
        Ok(Cleaned {
            version: directory.random(),
            rewritten_below: self.base.rewritten_below.max(self.indexes.end),
            ..self.base
        })
    }

    fn read(&self, max_bytes: u64) -> Result<Vec<Frame>> {
        let from = self.next_index;
        let place = self
            .originals
            .partition_point(|one| one.end().next_index <= from);
        let Some(original) = self.originals.get(place) else {
            return Ok(vec![]);
        };
        let frames = original.read_entries(from, self.indexes.end, max_bytes);
        frames.map_err(|error| self.output.shared.read_error(error))
    }

    fn remove(&mut self, frame: &Frame) -> Result<()> {
        if let Some(filler) = &mut self.filler
            && filler.term == frame.term
            && let Some(offset_count) = filler.offset_count.checked_add(frame.offset_count)
        {
            (filler.index, filler.offset_count) = (frame.index, offset_count);
            return Ok(());
        }
        self.end_filler()?;
        self.filler = Some(NewFrame {
            index: frame.index,
            term: frame.term,
            kind: FrameKind::Filler,
            offset_count: frame.offset_count,
            max_timestamp_ms: -1,
            payload: Bytes::new(),
        });
        Ok(())
    }

    fn end_filler(&mut self) -> Result<()> {
        self.filler
            .take()
            .map_or(Ok(()), |filler| self.output.push(&filler))
    }
}

impl Rewritten {
    /// The compaction state that the log has once this is installed.
    pub fn cleaned(&self) -> Cleaned {
        self.cleaned
    }

    /// Whether compaction has made it, and not an erasure.
    pub fn is_compaction(&self) -> bool {
        self.is_compaction
    }

    /// The index after its last entry.
    pub fn end(&self) -> RaftIndex {
        self.rewrite.indexes.end
    }
}
