//! The writer of one log.

use std::path::PathBuf;
use std::sync::Arc;

use super::head::Head;
use super::lost_tail::LostTail;
use super::next_file::NextFile;
use super::retired::Retired;
use super::shared::{Frontier, LogShared, View};
use super::{
    AppliedState, Cleaned, Damage, DamagedRange, HardState, LogReader, LogSpec, SegmentInfo,
};
use crate::checkpoint::{CapturedLog, LogStart};
use crate::directory::{Deleted, Directory};
use crate::error::{Error, Result};
use crate::journal::{Record, Ticket, Turn};
use crate::segment::{ActiveSegment, Generation, SealedSegment, Segment};
use crate::{LogId, NewFrame, Offset, RaftIndex, Term};

/// The writer of one log. It belongs to one shard thread.
///
/// - Indexes are contiguous from the first to the last but for known damage, terms never fall,
///   offsets are dense.
/// - Segments are in the order of their indexes, which but around a hole is that of their
///   generations. Only the last can be active, and heads follow all files.
/// - What is written to a segment is in the turn's journal record too, unless `write.caching` is
///   on. The journal may sync the segment instead of writing that record.
#[derive(Debug)]
pub struct Log {
    pub(super) shared: Arc<LogShared>,
    pub(super) directory: Arc<Directory>,
    pub(super) spec: LogSpec,
    pub(super) hard_state: HardState,
    pub(super) log_start: Offset,
    /// Frames below this index may be deleted once the checkpointed applied state covers them.
    pub(super) compact_below: RaftIndex,
    pub(super) start: LogStart,
    pub(super) cleaned: Cleaned,
    pub(super) next_index: RaftIndex,
    pub(super) next_offset: Offset,
    pub(super) next_generation: Generation,
    /// Where each term begins, from the first index on.
    pub(super) terms: Vec<(RaftIndex, Term)>,
    pub(super) sealed: Vec<Sealed>,
    pub(super) active: Option<Active>,
    pub(super) heads: Vec<Head>,
    /// No checkpoint may be durable before the frames up to here are: they have moved from a head
    /// to a file, or made up for a lost tail.
    pub(super) last_needed: RaftIndex,
    /// The file that was ordered for the next segment.
    pub(super) next_file: Option<Arc<NextFile>>,
    pub(super) retired: Retired,
    pub(super) damage: Option<Damage>,
    /// The term of the applied state with which it resumed in spite of damage.
    pub(super) resumed_in: Term,
    pub(super) lost_tail: Option<LostTail>,
    /// Whether this turn wrote something that cached frames need, too.
    pub(super) wrote_journal: bool,
    /// The last ticket that cached frames wait for.
    pub(super) cached_after: Ticket,
}

/// A segment that takes no more frames, and how far it is durable.
#[derive(Debug)]
pub(crate) struct Sealed {
    pub(crate) segment: SealedSegment,
    pub(crate) frontier: Arc<Frontier>,
}

impl Sealed {
    /// Notes that the segment has left its log: it needs no sync, and purges wait for its file.
    pub(crate) fn retire(&self) {
        self.frontier.retire();
        self.segment.segment().claim_frames();
    }
}

/// The segment that is written, and how far it is durable.
#[derive(Debug)]
pub(crate) struct Active {
    pub(crate) segment: ActiveSegment,
    pub(crate) frontier: Arc<Frontier>,
}

/// A log as creation or recovery hands it over.
#[derive(Debug)]
pub(crate) struct LogParts {
    pub(crate) spec: LogSpec,
    pub(crate) hard_state: HardState,
    pub(crate) log_start: Offset,
    pub(crate) start: LogStart,
    pub(crate) cleaned: Cleaned,
    pub(crate) next_index: RaftIndex,
    pub(crate) next_offset: Offset,
    pub(crate) next_generation: Generation,
    pub(crate) terms: Vec<(RaftIndex, Term)>,
    pub(crate) sealed: Vec<Sealed>,
    pub(crate) heads: Vec<Head>,
    pub(crate) damage: Option<Damage>,
    pub(crate) lost_tail: Option<LostTail>,
}

impl Log {
    pub(crate) fn new(directory: Arc<Directory>, shared: Arc<LogShared>, parts: LogParts) -> Self {
        let log = Self {
            shared,
            directory,
            spec: parts.spec,
            hard_state: parts.hard_state,
            log_start: parts.log_start,
            compact_below: RaftIndex(0),
            start: parts.start,
            cleaned: parts.cleaned,
            next_index: parts.next_index,
            next_offset: parts.next_offset,
            next_generation: parts.next_generation,
            terms: parts.terms,
            sealed: parts.sealed,
            active: None,
            heads: parts.heads,
            last_needed: RaftIndex(0),
            next_file: None,
            retired: Retired::default(),
            damage: parts.damage,
            resumed_in: Term(0),
            lost_tail: parts.lost_tail,
            wrote_journal: false,
            cached_after: Ticket::default(),
        };
        log.show();
        log
    }

    /// The log's id, which is the replica's.
    pub fn id(&self) -> LogId {
        self.shared.id()
    }

    /// The first index that is still there; one after [`Log::last_index`] when there is none.
    pub fn first_index(&self) -> RaftIndex {
        self.start.index
    }

    /// The last index; one before [`Log::first_index`] when there is none.
    pub fn last_index(&self) -> RaftIndex {
        self.next_index.previous()
    }

    /// The term of the entry at `index`; known from one before the first index to the last, `None`
    /// above it. Never reads the disk.
    ///
    /// # Errors
    /// [`Error::Compacted`] below that.
    pub fn term_at(&self, index: RaftIndex) -> Result<Option<Term>> {
        if index >= self.next_index {
            return Ok(None);
        }
        if index >= self.start.index {
            return Ok(Some(self.term_of(index)));
        }
        if index.next() == self.start.index {
            return Ok(Some(self.start.term_before));
        }
        Err(Error::Compacted {
            index,
            first: self.start.index,
        })
    }

    /// The offset the next record gets.
    pub fn next_offset(&self) -> Offset {
        self.next_offset
    }

    /// The log start offset, as last set.
    pub fn log_start(&self) -> Offset {
        self.log_start
    }

    /// The hard state as last set.
    pub fn hard_state(&self) -> HardState {
        self.hard_state
    }

    /// Whether frames skip the journal.
    pub fn write_caching(&self) -> bool {
        self.spec.write_caching
    }

    /// How the log is kept.
    pub fn spec(&self) -> &LogSpec {
        &self.spec
    }

    /// Damage found by recovery, unless the log was resumed with it. Such a log rejects appends.
    pub fn damage(&self) -> Option<&Damage> {
        self.damage.as_ref()
    }

    /// The ticket that this log's writes wait for, given that its last turn got `submitted`. It
    /// differs only for `write.caching` logs: cached frames wait only for the journal records that
    /// locate them.
    pub fn ticket(&mut self, submitted: Ticket) -> Ticket {
        if std::mem::take(&mut self.wrote_journal) || !self.spec.write_caching {
            self.cached_after = submitted;
        }
        self.cached_after
    }

    /// Marks the log for the next checkpoint because its group has applied more entries.
    pub fn note_applied(&self) {
        self.shared.note_change();
    }

    /// A reader of this log for other threads.
    pub fn reader(&self) -> LogReader {
        LogReader::new(Arc::clone(&self.shared))
    }

    /// Captures the log for a checkpoint. `applied` is the group's state at or below the last
    /// durable index. The turns that wrote to the log must be submitted before the checkpoint is
    /// finished.
    pub fn capture(&mut self, applied: AppliedState) -> CapturedLog {
        super::capture::capture(self, applied)
    }

    /// The largest segment from now on, in bytes. Checkpoints keep it, the journal does not: set it
    /// again after a start.
    pub fn set_max_segment_bytes(&mut self, bytes: u64) {
        if bytes != self.spec.max_segment_bytes {
            self.spec.max_segment_bytes = bytes;
            self.shared.note_change();
        }
    }

    /// Turns `write.caching` on or off. Turning it off syncs what is only cached. Blocks.
    ///
    /// # Errors
    /// A failed sync poisons the log.
    pub fn set_write_caching(&mut self, turn: &mut Turn, caching: bool) -> Result<()> {
        if caching == self.spec.write_caching {
            return Ok(());
        }
        self.check_writable()?;
        if !caching {
            // New frames are durable through the journal, so earlier ones must be synced in their
            // segments.
            self.seal_active();
            let frontiers = Vec::from_iter(self.recoverable_frontiers());
            self.directory.frontiers.sync(&frontiers)?;
            for frontier in frontiers {
                turn.add(&Record::SegmentSynced {
                    log: self.id(),
                    generation: frontier.generation(),
                    end: frontier.durable(),
                });
            }
        } else if self.active.is_none() && self.heads.is_empty() && !self.sealed.is_empty() {
            // The last file may hold frames that a start left out. They would pass for cached ones.
            self.note_truncated(turn, self.next_index);
        }
        self.spec.write_caching = caching;
        self.note_spec(turn);
        Ok(())
    }

    /// Closes the active segment, so that retention can remove it; the next append opens another.
    pub fn roll(&mut self) {
        self.seal_active();
    }

    /// The segments from oldest to newest.
    pub fn segments(&self) -> Vec<SegmentInfo> {
        self.reader().segments()
    }

    /// # Errors
    /// [`Error::Poisoned`], or [`Error::Damaged`] for a log that recovery could not fully restore.
    pub(super) fn check_writable(&self) -> Result<()> {
        self.directory.check()?;
        self.shared.check()?;
        self.check_undamaged(self.shared.damage().blocking().as_ref())?;
        match &self.damage {
            None => Ok(()),
            Some(damage) => Err(Error::Damaged {
                log: self.id(),
                from: damage
                    .missing
                    .first()
                    .map_or(self.next_index, |hole| hole.from),
                from_offset: damage
                    .missing
                    .first()
                    .map_or(self.next_offset, |hole| hole.from_offset),
                reason: damage.reason.clone(),
            }),
        }
    }

    pub(super) fn check_undamaged(&self, range: Option<&DamagedRange>) -> Result<()> {
        range.map_or(Ok(()), |range| {
            Err(Error::Damaged {
                log: self.id(),
                from: range.missing.from,
                from_offset: range.missing.from_offset,
                reason: range.reason.to_string(),
            })
        })
    }

    /// The hard state to persist. Its commit index covers only frames that are durable by the time
    /// it is.
    pub(super) fn durable_hard_state(&self) -> HardState {
        let commit = if self.spec.write_caching {
            self.hard_state.commit.min(self.synced_index())
        } else {
            // Groups are durable in order, so the frames up to the commit index are when the record
            // is.
            self.hard_state.commit
        };
        HardState {
            commit,
            ..self.hard_state
        }
    }

    /// The segments that have files, from oldest to newest, and how far each is durable.
    pub(super) fn files(&self) -> impl DoubleEndedIterator<Item = (&Arc<Segment>, &Arc<Frontier>)> {
        let sealed = (self.sealed.iter()).map(|it| (it.segment.segment(), &it.frontier));
        let active = (self.active.iter()).map(|it| (it.segment.segment(), &it.frontier));
        sealed.chain(active)
    }

    /// The last index that is durable in its segment.
    pub(super) fn synced_index(&self) -> RaftIndex {
        let newest_first = self.files().rev();
        let mut reached = newest_first.filter_map(|(_, frontier)| frontier.durable_next_index());
        reached.next().unwrap_or(self.start.index).previous()
    }

    pub(super) fn last_term(&self) -> Term {
        self.terms
            .last()
            .map_or(self.start.term_before, |(_, term)| *term)
    }

    pub(super) fn term_of(&self, index: RaftIndex) -> Term {
        let count = self.terms.partition_point(|(first, _)| *first <= index);
        count
            .checked_sub(1)
            .map_or(self.start.term_before, |at| self.terms[at].1)
    }

    /// Publishes the current segments to readers.
    pub(super) fn show(&self) {
        self.note_trimmed_segments();
        let segments = self.files().map(|(file, _)| Arc::clone(file)).collect();
        let found = self.damage.iter().flat_map(|damage| &damage.missing);
        let holes = found.copied().chain(self.gaps()).collect();
        self.shared.show(View {
            segments,
            holes,
            lost_tail: self.lost_tail(),
            cleaned: self.cleaned,
            next_offset: self.next_offset,
        });
    }

    pub(super) fn seal_active(&mut self) {
        if let Some(Active { segment, frontier }) = self.active.take() {
            self.sealed.push(Sealed {
                segment: segment.seal(),
                frontier,
            });
        }
    }

    /// Sets generations aside for segments that another thread writes.
    pub(super) fn reserve_generations(&mut self, count: u32) -> Result<std::ops::Range<u32>> {
        // An ordered file may have the name of the next one.
        let first = self.next_generation.0 + u32::from(self.next_file.is_some());
        if first > u32::MAX / 2 {
            return Err(Error::invalid(format!(
                "log {} has used up its generations",
                self.id()
            )));
        }
        self.next_generation = Generation(first + count);
        Ok(first..first + count)
    }

    pub(super) fn directory_path(&self) -> PathBuf {
        PathBuf::from(&self.spec.directory)
    }

    fn note_spec(&mut self, turn: &mut Turn) {
        let LogSpec {
            max_segment_bytes,
            write_caching,
            ..
        } = self.spec;
        turn.add(&Record::SpecChanged {
            log: self.id(),
            max_segment_bytes,
            write_caching,
        });
        self.wrote_journal = true;
        self.shared.note_change();
    }

    /// Frees the unused space at the end of the last segment. Only safe after a restart: until
    /// then, a truncation could still be undone.
    pub(crate) fn release_tail(&self) {
        if let Some(last) = self.sealed.last()
            && let Err(error) = last.segment.segment().release_tail()
        {
            tracing::warn!(
                log = %self.id(),
                %error,
                "the space after the last segment could not be freed"
            );
        }
    }

    /// The files of the log's segments.
    pub(crate) fn segment_paths(&self) -> Vec<PathBuf> {
        self.shared
            .view()
            .segments
            .iter()
            .map(|segment| segment.path())
            .collect()
    }

    /// Takes the log apart, for checkpoints to remove its files.
    pub(crate) fn into_deleted(mut self) -> Deleted {
        self.seal_active();
        let mut segments = std::mem::take(&mut self.sealed);
        segments.extend(self.retired.capture().take());
        segments.iter().for_each(Sealed::retire);
        self.shared.show(View {
            next_offset: self.next_offset,
            ..View::default()
        });
        Deleted {
            log: self.id(),
            directory: std::mem::take(&mut self.spec.directory),
            segments,
            next_file: self.next_file.take(),
            gone_since: None,
        }
    }

    pub(super) fn last_file_bytes(&self) -> Option<u64> {
        let last = self.sealed.last()?;
        let (spec, end) = (last.segment.spec(), last.segment.end());
        // A segment that was closed early does not predict the size of the next one.
        let was_filled = end.position >= spec.file_bytes / 2;
        Some(if was_filled {
            spec.file_bytes
        } else {
            spec.file_bytes / 2
        })
    }

    /// The frames of all heads, as they came.
    pub(super) fn head_frames(&self) -> Vec<NewFrame> {
        self.heads
            .iter()
            .flat_map(Head::frames)
            .cloned()
            .map(NewFrame::from)
            .collect()
    }

    pub(super) fn head_bytes(&self) -> u64 {
        self.heads.iter().map(Head::bytes).sum()
    }
}

#[cfg(test)]
impl Log {
    /// Makes the writer wrong about where its frames end.
    pub(crate) fn pretend_end(&mut self, term: Term, next_offset: Offset) {
        (self.terms, self.next_offset) = (vec![(self.start.index, term)], next_offset);
    }
}
