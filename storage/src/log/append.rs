//! Appending frames to a log.
//!
//! An append that needs new files gets all of them before it writes a byte, so that a full disk
//! leaves no trace. Any later failure is fatal for the log, except when the disk has no room for
//! bytes in an existing file, as on a copy-on-write file system. Then everything that the append
//! wrote is truncated, and as after any truncation the log continues in another file: nothing is
//! overwritten.

use std::ops::Range;
use std::sync::Arc;

use super::head::Head;
use super::log::{Active, Log};
use super::shared::Frontier;
use crate::directory::Purpose;
use crate::error::{Error, Result};
use crate::frame::{self, EncodedFrame, FrameHeader, FrameKind, NewFrame};
use crate::journal::{Record, Turn, Written};
use crate::segment::{ActiveSegment, SegmentEnd, SegmentSpec, next_file_bytes};
use crate::{Offset, RaftIndex};

/// What an append found.
struct Before {
    /// The files of the log.
    segments: usize,
    /// Where the last of them ended, if it was written.
    active_end: Option<SegmentEnd>,
}

/// A run of frames for one segment file.
struct Run {
    /// The segment, when it is a new one; otherwise the active one.
    opened: Option<ActiveSegment>,
    frames: Range<usize>,
}

impl Log {
    /// Appends frames with contiguous indexes from [`Log::last_index`] + 1 on. They can be read at
    /// once, and are durable when the turn's ticket is done (see [`Log::ticket`] for
    /// `write.caching`).
    ///
    /// # Errors
    /// [`Error::NoSpace`], [`Error::Exhausted`]: the log holds what it did. [`Error::Invalid`]: a
    /// frame breaks a rule, nothing changed. Any other poisons the log.
    pub fn append(&mut self, turn: &mut Turn, frames: &[NewFrame]) -> Result<()> {
        self.append_for(turn, frames, Purpose::Records)
    }

    /// As [`Log::append`], for records that a group cannot go on without. They may take half of the
    /// space below the disk's floor.
    ///
    /// # Errors
    /// As [`Log::append`].
    pub fn append_urgent(&mut self, turn: &mut Turn, frames: &[NewFrame]) -> Result<()> {
        self.append_for(turn, frames, Purpose::UrgentRecords)
    }

    fn append_for(&mut self, turn: &mut Turn, frames: &[NewFrame], purpose: Purpose) -> Result<()> {
        self.check_writable()?;
        let headers = self.check_frames(frames)?;
        if frames.is_empty() {
            return Ok(());
        }
        if self.spec.write_caching && self.must_outlast_cache(frames) {
            turn.sync_first(self.cached_frontiers());
        }
        let bytes: u64 = headers.iter().map(FrameHeader::frame_bytes).sum();
        let fits_head = self.head_bytes() + bytes <= self.directory.config.head_bytes;
        if self.active.is_none() && fits_head && frames.iter().all(Head::takes) {
            self.append_to_head(turn, frames);
        } else if self.heads.is_empty() {
            self.append_to_files(turn, frames, &headers, purpose)?;
        } else {
            self.append_after_heads(turn, frames, purpose)?;
        }
        for frame in frames {
            if frame.term > self.last_term() {
                self.terms.push((frame.index, frame.term));
            }
        }
        self.next_index = RaftIndex(self.next_index.0 + frames.len() as u64);
        self.next_offset = headers
            .last()
            .map_or(self.next_offset, FrameHeader::next_offset);
        self.shared.note_change();
        Ok(())
    }

    /// The headers that the frames will have, each checked to follow the one before.
    fn check_frames(&self, frames: &[NewFrame]) -> Result<Vec<FrameHeader>> {
        let (mut index, mut offset, mut term) =
            (self.next_index, self.next_offset, self.last_term());
        let mut headers = Vec::with_capacity(frames.len());
        for frame in frames {
            if frame.index != index || frame.term < term {
                return Err(Error::invalid(format!(
                    "frame {} of term {} does not follow index {} of term {term}",
                    frame.index,
                    frame.term,
                    index.previous()
                )));
            }
            if frame.payload.len() as u64 > self.directory.config.max_payload_bytes {
                return Err(Error::invalid(format!(
                    "frame {index} has {} bytes of payload",
                    frame.payload.len()
                )));
            }
            let header = FrameHeader::new(frame, offset)
                .map_err(|error| Error::invalid(format!("frame {index}: {error}")))?;
            (index, offset, term) = (index.next(), header.next_offset(), frame.term);
            headers.push(header);
        }
        Ok(headers)
    }

    fn append_to_head(&mut self, turn: &mut Turn, frames: &[NewFrame]) {
        // After a truncation the positions of the last head would be written twice.
        let goes_on = self
            .heads
            .last()
            .is_some_and(|head| head.spec().generation.next() == self.next_generation);
        if !goes_on {
            let segment = self.next_spec(self.next_index, self.next_offset, 0);
            turn.add(&Record::SegmentOpened {
                log: self.shared.id(),
                segment,
            });
            self.heads.push(Head::new(segment));
        }
        let (log, offset) = (self.shared.id(), self.next_offset);
        let head = self.heads.last_mut().expect("pushed when there was none");
        let encoded = encode(frames, offset, head.spec().salt);
        let position = head.append(&encoded, frames);
        turn.add_frames(log, head.spec().generation, position, &encoded);
        self.wrote_journal = true;
    }

    /// Opens a file that begins with the frames that were in memory until now.
    fn append_after_heads(
        &mut self,
        turn: &mut Turn,
        frames: &[NewFrame],
        purpose: Purpose,
    ) -> Result<()> {
        let mut all = self.head_frames();
        // A repair may have given a head frames that stand for lost records.
        let held: u64 = all.iter().map(|frame| u64::from(frame.offset_count)).sum();
        all.extend_from_slice(frames);
        let mut headers = Vec::with_capacity(all.len());
        let mut offset = Offset(self.next_offset.0.saturating_sub(held));
        for frame in &all {
            let header = FrameHeader::new(frame, offset).expect("checked when it came");
            offset = header.next_offset();
            headers.push(header);
        }
        self.append_to_files(turn, &all, &headers, purpose)?;
        self.heads.clear();
        self.last_needed = self.last_index();
        Ok(())
    }

    /// Writes frames to the active segment and to those that have to follow it.
    fn append_to_files(
        &mut self,
        turn: &mut Turn,
        frames: &[NewFrame],
        headers: &[FrameHeader],
        purpose: Purpose,
    ) -> Result<()> {
        if self.spec.write_caching {
            self.directory.note_cached_write()?;
        }
        // Retention cannot make room while a transaction is open, so aborts may go below the floor.
        let has_records = |frame: &NewFrame| !Head::takes(frame) && !frame.is_abort_marker();
        let purpose = match frames.iter().any(has_records) {
            true => purpose,
            false => Purpose::Events,
        };
        let runs = self.open_runs(headers, purpose)?;
        let before = Before {
            segments: self.sealed.len() + usize::from(self.active.is_some()),
            active_end: self.active.as_ref().map(|active| active.segment.end()),
        };
        let mark = turn.mark();
        let mut runs = runs.into_iter();
        while let Some(run) = runs.next() {
            let Err(error) = self.write_run(turn, run, frames, headers) else {
                continue;
            };
            turn.rewind(mark);
            self.directory
                .discard(runs.filter_map(|run| Some(run.opened?.seal())));
            if !error.is_retriable() {
                return Err(self.shared.poison(&error));
            }
            self.cut_off(turn, &before);
            return Err(error);
        }
        if self.is_beyond_reservation() {
            // The next segment reserves offsets again.
            self.seal_active();
        }
        Ok(())
    }

    /// Whether these frames are journaled even in a cached log, once all before them are synced.
    /// After a change of members the old ones are deleted. The first frame of a term keeps a log
    /// with other records at the same offsets, which that term overruled, from winning an election.
    fn must_outlast_cache(&self, frames: &[NewFrame]) -> bool {
        let last_term = self.last_term();
        (frames.iter()).any(|frame| frame.kind == FrameKind::ConfChange || frame.term > last_term)
    }

    /// Whether the active segment of a cached log has more offsets than it reserves.
    fn is_beyond_reservation(&self) -> bool {
        let active = self.active.as_ref().filter(|_| self.spec.write_caching);
        active.is_some_and(|Active { segment, .. }| {
            segment.end().next_offset > segment.spec().reserved_until()
        })
    }

    /// Truncates a partly written append.
    fn cut_off(&mut self, turn: &mut Turn, before: &Before) {
        self.seal_active();
        let opened = self.sealed.split_off(before.segments);
        if let (Some(end), Some(last)) = (before.active_end, self.sealed.last_mut()) {
            last.segment.cut(end);
        }
        // Nothing that was submitted speaks of these.
        opened.iter().for_each(|sealed| sealed.frontier.retire());
        let opened = opened.into_iter().map(|sealed| sealed.segment);
        self.note_truncated(turn, self.next_index);
        self.directory.discard(opened);
    }

    /// Spreads frames over the active segment and as many new ones as they need, and opens those.
    fn open_runs(&mut self, headers: &[FrameHeader], purpose: Purpose) -> Result<Vec<Run>> {
        let generation = self.next_generation;
        let mut runs: Vec<Run> = vec![];
        let mut last_bytes = self.last_file_bytes();
        let mut left = 0;
        if let Some(active) = &self.active {
            let spec = active.segment.spec();
            // The file may have been closed. If no handle is available, nothing has changed yet.
            (active.segment.make_ready()).map_err(|error| self.shared.write_error(error))?;
            last_bytes = Some(spec.file_bytes);
            left = spec.file_bytes - active.segment.end().position;
            runs.push(Run {
                opened: None,
                frames: 0..0,
            });
        }
        for (at, header) in headers.iter().enumerate() {
            let bytes = header.frame_bytes();
            if bytes > left {
                let config = &self.directory.config;
                let file_bytes = |last| {
                    let (first, most) = (config.first_segment_bytes, self.spec.max_segment_bytes);
                    next_file_bytes(last, first, most, bytes)
                };
                let (least, wanted) = (file_bytes(None), file_bytes(last_bytes));
                let spec = self.next_spec(header.index, header.base_offset, wanted);
                let opened = match self.open_segment(spec, bytes, least, purpose) {
                    Ok(opened) => opened,
                    Err(error) => {
                        self.next_generation = generation;
                        self.directory
                            .discard(runs.into_iter().filter_map(|run| Some(run.opened?.seal())));
                        return Err(if error.is_retriable() {
                            error
                        } else {
                            self.shared.poison(&error)
                        });
                    }
                };
                let file_bytes = opened.spec().file_bytes;
                left = file_bytes - opened.end().position;
                last_bytes = Some(file_bytes);
                runs.push(Run {
                    opened: Some(opened),
                    frames: at..at,
                });
            }
            left -= bytes;
            runs.last_mut()
                .expect("the first frame opened one")
                .frames
                .end = at + 1;
        }
        Ok(runs)
    }

    /// Opens a segment for a first frame of `frame_bytes`, in the prepared file or a new one.
    fn open_segment(
        &mut self,
        spec: SegmentSpec,
        frame_bytes: u64,
        least_bytes: u64,
        purpose: Purpose,
    ) -> Result<ActiveSegment> {
        let (log, path) = (self.shared.id(), self.directory_path());
        if let Some((file_bytes, leftovers)) = self.take_prepared(&spec, frame_bytes) {
            let prepared = SegmentSpec { file_bytes, ..spec };
            // After a failure a new file is tried, which knows ways around a shortage.
            if let Ok(segment) = self.directory.files.adopt(log, &path, prepared, leftovers) {
                return Ok(segment);
            }
        }
        (self.directory).create_segment(log, &path, spec, least_bytes, purpose)
    }

    fn write_run(
        &mut self,
        turn: &mut Turn,
        run: Run,
        frames: &[NewFrame],
        headers: &[FrameHeader],
    ) -> Result<()> {
        if let Some(segment) = run.opened {
            self.seal_active();
            turn.add(&Record::SegmentOpened {
                log: self.shared.id(),
                segment: *segment.spec(),
            });
            self.wrote_journal = true;
            self.active = Some(self.track(segment));
            self.show();
        }
        let Some(first) = headers
            .get(run.frames.start)
            .filter(|_| !run.frames.is_empty())
        else {
            return Ok(());
        };
        let log = self.shared.id();
        let active = self.active.as_mut().expect("the run's segment");
        let spec = *active.segment.spec();
        let encoded = encode(&frames[run.frames.clone()], first.base_offset, spec.salt);
        let position = active
            .segment
            .append(&encoded)
            .map_err(|error| self.shared.read_error(error))?;
        let end = active.segment.end();
        let bytes = end.position - position;
        // A power loss must not take the frames of heads, which were durable already.
        let is_cached = self.spec.write_caching
            && self.heads.is_empty()
            && !self.is_beyond_reservation()
            && !self.must_outlast_cache(frames);
        if is_cached {
            turn.count_cached(bytes);
            return Ok(());
        }
        self.wrote_journal = true;
        let begins_term = end.term > self.last_term() || !self.heads.is_empty();
        let may_refer = !self.spec.write_caching && !begins_term;
        if may_refer && self.directory.config.may_write_once(bytes) {
            let sealed = self.sealed.iter().rev().map(|sealed| &sealed.frontier);
            let earlier = sealed.take_while(|frontier| !frontier.is_done());
            let active = self.active.as_ref().expect("the run's segment");
            let written = Written {
                frontier: Arc::clone(&active.frontier),
                end,
                bytes,
                earlier: earlier.map(Arc::clone).collect(),
            };
            turn.add_written(&encoded, written);
        } else {
            turn.add_frames(log, spec.generation, position, &encoded);
        }
        Ok(())
    }

    /// Registers a new segment for checkpoints to sync.
    fn track(&self, segment: ActiveSegment) -> Active {
        let frontier = Arc::new(Frontier::new(
            Arc::clone(segment.segment()),
            self.directory_path(),
            Arc::clone(&self.shared),
            segment.spec().start(),
            false,
        ));
        self.directory.frontiers.add(Arc::clone(&frontier));
        Active { segment, frontier }
    }

    fn next_spec(
        &mut self,
        first_index: RaftIndex,
        base_offset: Offset,
        file_bytes: u64,
    ) -> SegmentSpec {
        let generation = self.next_generation;
        self.next_generation = generation.next();
        SegmentSpec {
            generation,
            salt: self.directory.random(),
            first_index,
            base_offset,
            file_bytes,
        }
    }
}

pub(super) fn encode(frames: &[NewFrame], base_offset: Offset, salt: u64) -> Vec<EncodedFrame> {
    let mut offset = base_offset;
    let mut encoded = Vec::with_capacity(frames.len());
    for frame in frames {
        encoded.push(frame::encode(frame, offset, salt).expect("its header was checked"));
        offset = offset.plus(frame.offset_count);
    }
    encoded
}
