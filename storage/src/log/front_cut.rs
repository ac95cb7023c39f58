//! Removes the trimmed batches of a segment that also holds live batches, or that is still active.
//!
//! Checkpoints delete only whole sealed segments. So a purge copies the live frames to a new file,
//! which replaces the segment as in a [rewrite](super::rewrite), and the log then starts at the
//! first of them. The log's owner does its part whenever a checkpoint captures the log:
//!
//! 1. The purge requests the cut. The owner seals the segment and reserves a generation.
//! 2. The purge writes and syncs the copy. The owner swaps the copy in.

use std::sync::Arc;

use super::capture::move_start;
use super::log::Log;
use super::output::{Output, SYNC_BYTES};
use super::shared::LogShared;
use crate::checkpoint::Progress;
use crate::config::BLOCK_BYTES;
use crate::directory::Directory;
use crate::error::{Error, Result};
use crate::mutex::lock;
use crate::purge::Epoch;
use crate::segment::{Segment, SegmentEnd};
use crate::sync::Mutex;
use crate::{Offset, RaftIndex};

/// The copy needs one file. The unused generation keeps it from being the log's newest segment,
/// after whose end a start would look for cached frames.
const GENERATIONS: u32 = 2;
/// Bytes that are copied at once.
const COPY_BYTES: u64 = 1 << 20;

/// The cuts that purges have requested.
#[derive(Debug, Default)]
pub(crate) struct FrontCuts {
    requests: Vec<Request>,
    /// The first error since [`FrontCuts::take_failure`].
    failure: Option<Error>,
}

#[derive(Debug)]
struct Request {
    log: Arc<LogShared>,
    cut: Arc<FrontCut>,
    /// The checkpoint that captures the log at the latest, if the log has an owner.
    served_by: u64,
}

/// What a purge shares with the owner of the log.
#[derive(Debug)]
pub(super) struct FrontCut {
    original: Arc<Segment>,
    /// Where the trimmed batches end.
    trimmed_end: SegmentEnd,
    /// Not locked during I/O.
    step: Mutex<Step>,
}

#[derive(Debug)]
enum Step {
    /// The owner must seal the segment.
    Requested,
    /// The purge must write the copy.
    Sealed(Output),
    /// The owner must swap the copy in.
    Copied(Output),
    /// The cut is being copied, or is over.
    Idle,
}

impl FrontCuts {
    /// Makes purges wait for the segments with trimmed records. Returns how many segments are left
    /// out because more than `max_copy_bytes` of them are live.
    pub(crate) fn claim_trimmed(directory: &Directory, max_copy_bytes: u64) -> usize {
        let mut left_out = 0;
        for (_, segment, log_start) in trimmed_segments(directory) {
            if estimated_live_bytes(&segment, log_start) > max_copy_bytes {
                left_out += 1;
            } else {
                segment.claim_frames();
            }
        }
        left_out
    }

    /// Gives up the claimed segments that have since grown too large. Returns their number.
    pub(crate) fn release_large(directory: &Directory, epoch: Epoch, max_copy_bytes: u64) -> usize {
        let mut released = 0;
        for (_, segment, log_start) in trimmed_segments(directory) {
            let is_large = estimated_live_bytes(&segment, log_start) > max_copy_bytes;
            if is_large && segment.has_due_frames(epoch) {
                segment.release_frames();
                released += 1;
            }
        }
        released
    }

    /// Writes the copies that owners have prepared, and requests the cuts that are due. Blocks.
    pub(crate) fn advance(
        &mut self,
        directory: &Directory,
        progress: &Progress,
        epoch: Epoch,
        should_stop: &dyn Fn() -> bool,
    ) {
        for request in &mut self.requests {
            if should_stop() {
                return;
            }
            if let Err(error) = request.advance(directory, progress) {
                self.failure.get_or_insert(error);
            }
        }
        // A cut that did not succeed stays in the list, so that it is not requested again at once.
        self.requests.retain(Request::is_in_log);
        let mut requested = Vec::from_iter(self.requests.iter().map(|request| request.log.id()));
        requested.sort_unstable();
        let mut last_log = None;
        for (log, segment, log_start) in trimmed_segments(directory) {
            let is_first_of_log = last_log.replace(log.id()) != Some(log.id());
            let is_new = is_first_of_log && requested.binary_search(&log.id()).is_err();
            if !is_new || !segment.has_due_frames(epoch) || should_stop() {
                continue;
            }
            match Request::new(log, segment, log_start, progress) {
                Ok(request) => self.requests.extend(request),
                Err(error) => self.failure = self.failure.take().or(Some(error)),
            }
        }
    }

    /// Whether a cut waits for the owner of its log.
    pub(crate) fn needs_checkpoint(&self) -> bool {
        let is_open = |request: &Request| !matches!(*lock(&request.cut.step), Step::Idle);
        self.requests.iter().any(is_open)
    }

    /// Forgets the cuts that did not succeed, so that the next advance requests them again.
    ///
    /// # Errors
    /// The first error of a cut since the last call.
    pub(crate) fn take_failure(&mut self) -> Result<()> {
        self.requests.clear();
        self.failure.take().map_or(Ok(()), Err)
    }
}

impl Request {
    /// `None` if there is nothing to cut. Blocks.
    fn new(
        log: Arc<LogShared>,
        original: Arc<Segment>,
        log_start: Offset,
        progress: &Progress,
    ) -> Result<Option<Self>> {
        log.check()?;
        let trimmed_end = original.end_of_records_below(log_start);
        let Some(trimmed_end) = trimmed_end.map_err(|error| log.read_error(error))? else {
            original.note_nothing_trimmed(log_start);
            return Ok(None);
        };
        let cut = Arc::new(FrontCut {
            original,
            trimmed_end,
            step: Mutex::new(Step::Requested),
        });
        log.set_front_cut(&cut);
        let served_by = progress.next_to_begin();
        Ok(Some(Self {
            log,
            cut,
            served_by,
        }))
    }

    fn is_in_log(&self) -> bool {
        let view = self.log.view();
        (view.segments.iter()).any(|segment| Arc::ptr_eq(segment, &self.cut.original))
    }

    /// Writes the copy if the owner has prepared it. Ends a cut that the owner has not taken on.
    fn advance(&mut self, directory: &Directory, progress: &Progress) -> Result<()> {
        let had_its_checkpoint = progress.newest() >= self.served_by;
        let step = {
            let mut step = lock(&self.cut.step);
            if !had_its_checkpoint && !matches!(*step, Step::Sealed(_)) {
                return Ok(());
            }
            std::mem::replace(&mut *step, Step::Idle)
        };
        if let Step::Sealed(mut output) = step
            && self.is_in_log()
        {
            directory.gauge.check(self.cut.copy_file_bytes())?;
            self.cut.copy(&mut output)?;
            *lock(&self.cut.step) = Step::Copied(output);
            self.served_by = progress.next_to_begin();
        }
        Ok(())
    }
}

impl FrontCut {
    /// Whether the cut waits for a checkpoint to capture its log.
    pub(super) fn needs_owner(&self) -> bool {
        matches!(*lock(&self.step), Step::Requested | Step::Copied(_))
    }

    fn copy_file_bytes(&self) -> u64 {
        let end = self.original.end().position;
        BLOCK_BYTES + end.saturating_sub(self.trimmed_end.position)
    }

    /// Copies and syncs the frames after the trimmed batches.
    fn copy(&self, output: &mut Output) -> Result<()> {
        let end = self.original.end().next_index;
        while output.end.next_index < end {
            let frames = (self.original).read_entries(output.end.next_index, end, COPY_BYTES);
            let frames = frames.map_err(|error| output.shared.read_error(error))?;
            if frames.is_empty() {
                // A truncation has shortened the segment. The owner compares the ends.
                break;
            }
            for frame in frames {
                output.push(&frame.into())?;
            }
            output.flush(SYNC_BYTES)?;
        }
        output.finish()
    }
}

impl Log {
    /// Tells the segments below the log's start that they hold trimmed records.
    pub(super) fn note_trimmed_segments(&self) {
        for (segment, _) in self.files() {
            if segment.spec().base_offset >= self.log_start {
                break;
            }
            segment.note_trimmed(self.log_start);
        }
    }

    /// Seals the active segment if a purge wants to cut it. If all its records are trimmed, the
    /// same capture deletes it.
    pub(super) fn seal_for_front_cut(&mut self) {
        let Some(cut) = self.shared.front_cut().filter(|cut| cut.needs_owner()) else {
            return;
        };
        let active = self.active.as_ref().map(|active| active.segment.segment());
        if active.is_some_and(|active| Arc::ptr_eq(active, &cut.original)) {
            self.roll();
        }
        // If this checkpoint fails, the next one must capture the log again.
        self.shared.note_change();
    }

    /// Does the owner's next step of a cut, if the log allows it. Does no I/O.
    pub(super) fn advance_front_cut(&mut self, applied: RaftIndex) {
        let Some(cut) = self.shared.front_cut() else {
            return;
        };
        let first = self.sealed.first().map(|first| first.segment.segment());
        let is_first = first.is_some_and(|first| Arc::ptr_eq(first, &cut.original));
        let is_intact = self.check_writable().is_ok() && self.shared.damage().all().is_empty();
        if !is_first || !is_intact {
            return;
        }
        let end = cut.original.end();
        let mut step = lock(&cut.step);
        match &mut *step {
            Step::Requested if cut.trimmed_end.next_index < end.next_index => {
                let file_bytes = cut.copy_file_bytes().next_power_of_two();
                match self.output(cut.trimmed_end, GENERATIONS, file_bytes..=file_bytes) {
                    Ok(output) => *step = Step::Sealed(output),
                    Err(error) => tracing::warn!(%error, "trimmed records cannot be purged"),
                }
            }
            Step::Copied(output)
                if output.end.next_index == end.next_index && end.next_index <= applied.next() =>
            {
                self.swap_in(0..1, output, self.cleaned);
                // What was trimmed after the request is left to a later purge.
                self.sealed[0].segment.segment().release_frames();
                let start = cut.trimmed_end;
                move_start(self, start.next_index, start.next_offset);
                self.show();
                *step = Step::Idle;
            }
            _ => {}
        }
    }
}

/// The segments that hold trimmed records, in the order of their logs, each with its log's start.
fn trimmed_segments(directory: &Directory) -> Vec<(Arc<LogShared>, Arc<Segment>, Offset)> {
    let logs: Vec<_> = {
        let registry = directory.registry();
        let logs = registry.logs.values();
        logs.map(|log| Arc::clone(&log.shared)).collect()
    };
    let mut trimmed = Vec::new();
    for log in logs {
        for segment in &log.view().segments {
            let Some(log_start) = segment.trimmed_below() else {
                break;
            };
            trimmed.push((Arc::clone(&log), Arc::clone(segment), log_start));
        }
    }
    trimmed
}

/// An estimate, because the exact number would take a read of the segment.
fn estimated_live_bytes(segment: &Segment, log_start: Offset) -> u64 {
    segment.estimated_bytes(log_start..Offset(u64::MAX))
}
