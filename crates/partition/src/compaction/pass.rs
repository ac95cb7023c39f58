//! One cleaning of one log, in small steps.
//!
//! Its driver calls [`Pass::step`] on a thread that may block, and takes what needs the log's owner
//! to the shard. A pass may be dropped at any point: each group of segments that was swapped in
//! leaves a correct log, and only the last one moves the clean offset.

use std::collections::VecDeque;
use std::ops::Range;

use highwater_consensus::Rewritable;
use highwater_proto::batch::{
    self, BatchHeader, Compression, Compressor, KeyedRecord, Records, Retained,
};
use highwater_storage::{
    Cleaned, Frame, FrameKind, LogReader, Offset, RaftIndex, Rewrite, Rewritten,
};

use super::replaced::Replaced;
use super::{Activity, Survey};
use crate::aborted::Overlapping;
use crate::{BadSnapshot, State};

/// A small step reads this part of a step.
const SMALL_STEP_PART: u64 = 4;

/// The memory that a pass may use.
#[derive(Clone, Copy, Debug)]
pub struct PassLimits {
    /// Bytes of the key map and the bitmap. If they run out, the pass cleans as far as it got.
    pub key_map_bytes: usize,
    /// Bytes of the records of one batch.
    pub max_decompressed_bytes: usize,
    /// Bytes that one step reads, but at least one batch.
    pub step_bytes: u64,
}

/// What a step did or needs.
#[derive(Debug)]
pub enum Step {
    /// It read so many bytes.
    Read(u64),
    /// A rewrite of these entries must be begun and given to [`Pass::begun`].
    Begin(Range<RaftIndex>),
    /// This must be installed in the log.
    Install(Box<Rewritten>),
    /// The pass is complete.
    Done,
}

/// Why a pass ended early. The log is intact.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Nothing can be cleaned now.
    #[error("compaction {0}")]
    NotDue(Activity),
    /// The log was trimmed or replaced meanwhile. The next pass starts over.
    #[error("the log changed during compaction")]
    Overtaken,
    /// The keys of a batch are unknown, so nothing behind it can be cleaned.
    #[error("the batch at offset {offset} cannot be compacted ({source}): trim the log past it")]
    Batch {
        /// Its base offset.
        offset: Offset,
        /// What is wrong with it.
        source: batch::Error,
    },
    /// The replica's state cannot be read.
    #[error(transparent)]
    Snapshot(#[from] BadSnapshot),
    /// The disk failed or is full.
    #[error(transparent)]
    Storage(#[from] highwater_storage::Error),
}

/// See the module's documentation.
#[derive(Debug)]
pub struct Pass {
    log: LogReader,
    step_bytes: u64,
    as_of: RaftIndex,
    /// The state that the log has unless it was changed concurrently.
    expected: Cleaned,
    /// The end of what is to be mapped.
    dirty_end: Offset,
    /// While the key map is full: the earlier records that are still to be looked up in it.
    unmarked: Option<Range<Offset>>,
    groups: VecDeque<(Range<RaftIndex>, Offset)>,
    rewrite: Option<Rewrite>,
    filter: Filter,
    compressor: Compressor,
}

/// Decides which records stay.
#[derive(Debug)]
struct Filter {
    replaced: Replaced,
    /// The keys of all dirty records below are mapped.
    mapped_below: Offset,
    aborted: Overlapping,
    log_start: Offset,
    expired_below: Offset,
    max_decompressed_bytes: usize,
    first_tombstone: Option<Offset>,
    removed_records: u64,
}

impl Pass {
    /// Plans a pass over the surveyed log. `secret` must be random.
    ///
    /// # Errors
    /// [`Error::NotDue`], [`Error::Snapshot`].
    pub fn new(
        log: LogReader,
        survey: Survey,
        rewritable: &Rewritable,
        limits: PassLimits,
        secret: u128,
    ) -> Result<Self, Error> {
        let state = State::decode(&rewritable.snapshot)?;
        let survey = survey.at_capture(&state, rewritable.below);
        let plan = survey.plan().map_err(Error::NotDue)?;
        let aborted = &state.transactions.view().aborted;
        // A trim overtakes a pass, so passes stay short where retention applies.
        let config = survey.config();
        let has_retention =
            config.cleanup.delete && config.retention_ms.or(config.retention_bytes).is_some();
        let bitmap_start = (!has_retention).then_some(survey.log_start);
        let filter = Filter {
            replaced: Replaced::new(&plan.dirty, bitmap_start, limits.key_map_bytes, secret),
            mapped_below: plan.dirty.start,
            aborted: aborted.overlapping(survey.log_start..plan.dirty.end),
            log_start: survey.log_start,
            expired_below: survey.tombstones_expired_below(),
            max_decompressed_bytes: limits.max_decompressed_bytes,
            first_tombstone: None,
            removed_records: 0,
        };
        Ok(Self {
            log,
            step_bytes: limits.step_bytes,
            as_of: rewritable.as_of,
            expected: survey.cleaned,
            dirty_end: plan.dirty.end,
            unmarked: None,
            groups: plan.groups.into(),
            rewrite: None,
            filter,
            compressor: Compressor::new(Compression::None),
        })
    }

    /// Does the next piece of work. Blocks.
    ///
    /// # Errors
    /// Any ends the pass.
    pub fn step(&mut self) -> Result<Step, Error> {
        self.advance(self.step_bytes)
    }

    /// The same for a disk that producers wait for: it does less and syncs what it wrote, so that
    /// their syncs never queue behind much.
    ///
    /// # Errors
    /// Any ends the pass.
    pub fn small_step(&mut self) -> Result<Step, Error> {
        let step = self.advance(self.step_bytes / SMALL_STEP_PART)?;
        if let Some(rewrite) = &mut self.rewrite {
            rewrite.sync()?;
        }
        Ok(step)
    }

    fn advance(&mut self, max_bytes: u64) -> Result<Step, Error> {
        if let Some(unmarked) = self.unmarked.take() {
            if !unmarked.is_empty() {
                return self.mark(unmarked, max_bytes).map(Step::Read);
            }
            self.filter.replaced.begin_window(self.filter.mapped_below);
        }
        if self.filter.mapped_below < self.dirty_end {
            return self.map_keys(max_bytes).map(Step::Read);
        }
        if let Some(complete) = self.rewrite.take_if(|rewrite| rewrite.is_complete()) {
            return self.finish(complete);
        }
        if let Some(rewrite) = &mut self.rewrite {
            let filter = |frame: &mut Frame| {
                self.filter
                    .clean(frame, &mut self.compressor)
                    .map_err(bad_batch(frame))
            };
            return rewrite.copy(max_bytes, filter).map(Step::Read);
        }
        while self
            .groups
            .pop_back_if(|(_, base_offset)| *base_offset >= self.dirty_end)
            .is_some()
        {}
        Ok(self
            .groups
            .pop_front()
            .map_or(Step::Done, |(indexes, _)| Step::Begin(indexes)))
    }

    /// Takes the rewrite that [`Step::Begin`] asked for.
    ///
    /// # Errors
    /// [`Error::Overtaken`].
    pub fn begun(&mut self, rewrite: Rewrite) -> Result<(), Error> {
        if rewrite.base() != self.expected {
            return Err(Error::Overtaken);
        }
        self.rewrite = Some(rewrite);
        Ok(())
    }

    /// The records that it has left out so far.
    pub fn removed_records(&self) -> u64 {
        self.filter.removed_records
    }

    fn map_keys(&mut self, max_bytes: u64) -> Result<u64, Error> {
        let frames = self.read(self.filter.mapped_below..self.dirty_end, max_bytes)?;
        for frame in &frames {
            if let Some(full_at) = self.filter.map(frame).map_err(bad_batch(frame))? {
                self.filter.mapped_below = full_at;
                self.unmarked = self.filter.replaced.before_window();
                if self.unmarked.is_none() {
                    self.dirty_end = full_at;
                }
                break;
            }
            self.filter.mapped_below = frame.next_offset().min(self.dirty_end);
        }
        Ok(payload_bytes(&frames))
    }

    fn mark(&mut self, unmarked: Range<Offset>, max_bytes: u64) -> Result<u64, Error> {
        let end = unmarked.end;
        let frames = self.read(unmarked, max_bytes)?;
        for frame in &frames {
            self.filter.mark(frame).map_err(bad_batch(frame))?;
            self.unmarked = Some(frame.next_offset()..end);
        }
        Ok(payload_bytes(&frames))
    }

    /// At least one frame.
    fn read(&self, offsets: Range<Offset>, max_bytes: u64) -> Result<Vec<Frame>, Error> {
        match self.log.read(offsets.start, offsets.end, max_bytes) {
            Ok(read) if !read.frames.is_empty() => Ok(read.frames),
            Ok(_) | Err(highwater_storage::Error::OffsetOutOfRange { .. }) => Err(Error::Overtaken),
            Err(error) => Err(error.into()),
        }
    }

    fn finish(&mut self, rewrite: Rewrite) -> Result<Step, Error> {
        let (clean_offset, first_tombstone) = match self.groups.is_empty() {
            true => (self.dirty_end, self.filter.first_tombstone),
            false => (self.expected.clean_offset, self.expected.first_tombstone),
        };
        let rewritten = rewrite.finish(self.as_of, clean_offset, first_tombstone)?;
        self.expected = rewritten.cleaned();
        Ok(Step::Install(Box::new(rewritten)))
    }
}

impl Filter {
    /// Maps the keys of a frame. Returns the offset of the first that does not fit.
    fn map(&mut self, frame: &Frame) -> Result<Option<Offset>, batch::Error> {
        match self.open_committed(frame)? {
            Some(records) => self.replaced.add(records, self.mapped_below),
            None => Ok(None),
        }
    }

    /// Marks the records of a frame that the mapped keys replace.
    fn mark(&mut self, frame: &Frame) -> Result<(), batch::Error> {
        match self.open_committed(frame)? {
            Some(records) => self.replaced.mark(&records),
            None => Ok(()),
        }
    }

    /// Takes the obsolete records out of a batch, and says whether any is left.
    fn clean(
        &mut self,
        frame: &mut Frame,
        compressor: &mut Compressor,
    ) -> Result<bool, batch::Error> {
        if frame.base_offset >= self.mapped_below {
            return Ok(true);
        }
        if frame.next_offset() <= self.log_start {
            return Ok(false);
        }
        let header = BatchHeader::parse(&frame.payload)?;
        if header.control {
            return Ok(self.keeps_tombstone(frame.base_offset));
        }
        if self.aborted.contains(&header) {
            self.removed_records += u64::from(header.record_count);
            return Ok(false);
        }
        let records = self.open(frame)?;
        self.replaced.mark(&records)?;
        match records.retain(compressor, |record| self.keeps(record))? {
            Retained::Nothing => return Ok(false),
            Retained::All => {}
            Retained::Part {
                batch,
                max_timestamp_ms,
            } => (frame.payload, frame.max_timestamp_ms) = (batch, max_timestamp_ms),
        }
        Ok(true)
    }

    fn keeps(&mut self, record: KeyedRecord<'_>) -> bool {
        let offset = Offset(record.offset.0);
        let Some(key) = record.key.filter(|_| offset < self.mapped_below) else {
            return true;
        };
        let is_last = !self.replaced.contains(key, offset);
        let stays = is_last && (!record.is_tombstone || self.keeps_tombstone(offset));
        self.removed_records += u64::from(!stays);
        stays
    }

    fn keeps_tombstone(&mut self, offset: Offset) -> bool {
        let stays = offset >= self.expired_below;
        if stays {
            self.first_tombstone.get_or_insert(offset);
        }
        stays
    }

    fn open_committed(&self, frame: &Frame) -> Result<Option<Records>, batch::Error> {
        let is_committed = frame.kind == FrameKind::Batch
            && !self.aborted.contains(&BatchHeader::parse(&frame.payload)?);
        is_committed.then(|| self.open(frame)).transpose()
    }

    fn open(&self, frame: &Frame) -> Result<Records, batch::Error> {
        let max_bytes = self.max_decompressed_bytes.max(frame.payload.len());
        Records::open(frame.payload.clone(), max_bytes).map_err(|bad| bad.source)
    }
}

fn payload_bytes(frames: &[Frame]) -> u64 {
    frames.iter().map(|frame| frame.payload.len() as u64).sum()
}

fn bad_batch(frame: &Frame) -> impl FnOnce(batch::Error) -> Error + use<> {
    let offset = frame.base_offset;
    move |source| Error::Batch { offset, source }
}
