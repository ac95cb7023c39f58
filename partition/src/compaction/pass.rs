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

use super::key_map::KeyMap;
use super::{Activity, Survey};
use crate::aborted::Overlapping;
use crate::{BadSnapshot, State};

/// The memory that a pass may use.
#[derive(Clone, Copy, Debug)]
pub struct PassLimits {
    /// Bytes of the key map. If the keys do not fit, the pass cleans as far as they do.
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
    /// The state that the log has unless somebody else changed it.
    expected: Cleaned,
    /// The end of what is to be mapped.
    dirty_end: Offset,
    groups: VecDeque<(Range<RaftIndex>, Offset)>,
    rewrite: Option<Rewrite>,
    filter: Filter,
    compressor: Compressor,
}

/// Decides which records stay.
#[derive(Debug)]
struct Filter {
    keys: KeyMap,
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
        let filter = Filter {
            keys: KeyMap::new(
                plan.dirty.end.0 - plan.dirty.start.0,
                limits.key_map_bytes,
                secret,
            ),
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
        if self.filter.mapped_below < self.dirty_end {
            return self.map_keys().map(Step::Read);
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
            return rewrite.copy(self.step_bytes, filter).map(Step::Read);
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

    fn map_keys(&mut self) -> Result<u64, Error> {
        let frames = match self
            .log
            .read(self.filter.mapped_below, self.dirty_end, self.step_bytes)
        {
            Ok(read) if !read.frames.is_empty() => read.frames,
            Ok(_) | Err(highwater_storage::Error::OffsetOutOfRange { .. }) => {
                return Err(Error::Overtaken);
            }
            Err(error) => return Err(error.into()),
        };
        for frame in &frames {
            if let Some(full_at) = self.filter.map(frame).map_err(bad_batch(frame))? {
                self.dirty_end = full_at;
            }
            self.filter.mapped_below = frame.next_offset().min(self.dirty_end);
            if self.filter.mapped_below == self.dirty_end {
                break;
            }
        }
        Ok(frames.iter().map(|frame| frame.payload.len() as u64).sum())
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
        if frame.kind != FrameKind::Batch
            || self.aborted.contains(&BatchHeader::parse(&frame.payload)?)
        {
            return Ok(None);
        }
        let mut records = self.open(frame)?;
        while let Some(record) = records.next_keyed()? {
            let offset = Offset(record.offset.0);
            if let Some(key) = record.key
                && offset >= self.mapped_below
                && !self.keys.insert(key, offset)
            {
                return Ok(Some(offset));
            }
        }
        Ok(None)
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
        match self
            .open(frame)?
            .retain(compressor, |record| self.keeps(record))?
        {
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
        let is_last = self.keys.get(key).is_none_or(|last| last <= offset);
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

    fn open(&self, frame: &Frame) -> Result<Records, batch::Error> {
        let max_bytes = self.max_decompressed_bytes.max(frame.payload.len());
        Records::open(frame.payload.clone(), max_bytes).map_err(|bad| bad.source)
    }
}

fn bad_batch(frame: &Frame) -> impl FnOnce(batch::Error) -> Error + use<> {
    let offset = frame.base_offset;
    move |source| Error::Batch { offset, source }
}
