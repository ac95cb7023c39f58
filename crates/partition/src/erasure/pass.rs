//! One pass over the segments of a replica, in small steps.
//!
//! The driver calls [`Pass::step`] on a thread that may block. After a [`Step::Match`], it either
//! gives up or has the log's owner begin the rewrite of that segment. The pass stays at the match
//! until the log no longer has it, so a refused or failed rewrite is simply tried again.

use highwater_proto::batch::{Compression, Compressor};
use highwater_proto::description::ErasureCheck;
use highwater_storage::{Frame, LogReader, Offset, Rewrite, Rewritten, SegmentInfo};

use super::{Error, Selection};

/// Bytes that one step reads, but at least one batch.
const STEP_BYTES: u64 = 1 << 20;

/// What a step did or needs.
#[derive(Debug)]
pub enum Step {
    /// It has read so many bytes.
    Read(u64),
    /// This segment has a selected record. It must be sealed before it can be rewritten.
    Match(SegmentInfo),
    /// This must be installed in the log.
    Install(Box<Rewritten>),
    /// The log has no selected record.
    Done,
}

/// See the module's documentation.
#[derive(Debug)]
pub struct Pass {
    log: LogReader,
    selection: Selection,
    next: Offset,
    rewrite: Option<Rewrite>,
    compressor: Compressor,
}

impl Pass {
    /// A pass from the offset `from` on. From 0, it includes the trimmed and evicted records that
    /// are still in the segments. It ends at the `high_watermark`, because later records may yet be
    /// truncated.
    pub fn new(
        log: LogReader,
        mut selection: Selection,
        from: Offset,
        high_watermark: Offset,
    ) -> Self {
        selection.end = selection.end.min(high_watermark);
        Self {
            log,
            selection,
            next: from,
            rewrite: None,
            compressor: Compressor::new(Compression::None),
        }
    }

    /// Does the next piece of work. Blocks.
    ///
    /// # Errors
    /// Any. The pass can go on afterwards.
    pub fn step(&mut self) -> Result<Step, Error> {
        if let Some(rewrite) = self.rewrite.take() {
            return self.copy(rewrite);
        }
        let frames = self.read()?;
        if frames.is_empty() {
            return Ok(Step::Done);
        }
        let mut bytes = 0;
        for frame in &frames {
            let check = self.selection.check(std::slice::from_ref(frame))?;
            if check.matches > 0 {
                return self.segment_of(frame).map(Step::Match);
            }
            bytes += check.bytes;
            self.next = frame.next_offset();
        }
        Ok(Step::Read(bytes))
    }

    /// Takes the rewrite of the segment of a [`Step::Match`].
    pub fn begun(&mut self, rewrite: Rewrite) {
        self.rewrite = Some(rewrite);
    }

    /// The offset from which a new pass would continue this one.
    pub fn position(&self) -> Offset {
        self.next
    }

    /// Counts the next records instead, and goes on past matches. `None` at the end. Blocks.
    ///
    /// # Errors
    /// As [`Pass::step`].
    pub fn count(&mut self) -> Result<Option<ErasureCheck>, Error> {
        let frames = self.read()?;
        let Some(last) = frames.last() else {
            return Ok(None);
        };
        let check = self.selection.check(&frames)?;
        self.next = last.next_offset();
        Ok(Some(check))
    }

    /// The next frames, or none at the end.
    fn read(&self) -> Result<Vec<Frame>, Error> {
        let segments = self.log.segments();
        let (Some(first), Some(last)) = (segments.first(), segments.last()) else {
            return Ok(Vec::new());
        };
        let from = self.next.max(first.base_offset);
        let end = self.selection.end.min(last.next_offset);
        if from >= end {
            return Ok(Vec::new());
        }
        match self.log.read(from, end, STEP_BYTES) {
            Ok(read) if !read.frames.is_empty() => Ok(read.frames),
            Ok(_) | Err(highwater_storage::Error::OffsetOutOfRange { .. }) => Err(Error::Overtaken),
            Err(error) => Err(error.into()),
        }
    }

    fn segment_of(&self, frame: &Frame) -> Result<SegmentInfo, Error> {
        let has_frame = |it: &SegmentInfo| (it.first_index..it.next_index).contains(&frame.index);
        let found = self.log.segments().into_iter().find(has_frame);
        found.ok_or(Error::Overtaken)
    }

    fn copy(&mut self, mut rewrite: Rewrite) -> Result<Step, Error> {
        if rewrite.is_complete() {
            return Ok(Step::Install(Box::new(rewrite.finish_erasure()?)));
        }
        let erase = |frame: &mut Frame| self.selection.erase(frame, &mut self.compressor).map(drop);
        let bytes = rewrite.copy_all(STEP_BYTES, erase)?;
        self.rewrite = Some(rewrite);
        Ok(Step::Read(bytes))
    }
}
