//! What the writer of a log shares with its readers and with checkpoints.

use std::path::PathBuf;
use std::sync::{Arc, Weak};

use super::damaged_ranges::DamagedRanges;
use super::front_cut::FrontCut;
use super::{Cleaned, DamageKind, DamagedRange, LostTail, MissingFrames};
use crate::error::{Error, Result, Scope};
use crate::mutex::lock;
use crate::poison::Poison;
use crate::segment::{self, Generation, Segment, SegmentEnd};
use crate::sync::{ArcSwap, AtomicBool, AtomicU64, Mutex, MutexGuard, Ordering};
use crate::{LogId, Offset, RaftIndex};

/// The shared part of a log.
#[derive(Debug)]
pub(crate) struct LogShared {
    id: LogId,
    view: ArcSwap<View>,
    poison: Poison,
    damage: DamagedRanges,
    /// Counts what the log wrote, so that a checkpoint knows which logs it can leave as they were.
    changes: AtomicU64,
    /// The count of changes with the last refill.
    refilled_at: AtomicU64,
    /// The clean offset in each of the two checkpoints that are kept.
    checkpointed_clean: Mutex<[Offset; 2]>,
    /// The cut that a purge has requested.
    front_cut: Mutex<Weak<FrontCut>>,
}

/// The segments of a log as they are now. Frames that are appended to the last one show by
/// themselves.
#[derive(Clone, Debug, Default)]
pub(crate) struct View {
    /// From oldest to newest; only those with files, because a head holds no records.
    pub(crate) segments: Vec<Arc<Segment>>,
    /// What is missing between them.
    pub(crate) holes: Vec<MissingFrames>,
    pub(crate) lost_tail: Option<LostTail>,
    /// The next offset where there is no segment.
    pub(crate) next_offset: Offset,
    pub(crate) cleaned: Cleaned,
}

impl LogShared {
    pub(crate) fn new(id: LogId) -> Self {
        Self {
            id,
            view: ArcSwap::default(),
            poison: Poison::default(),
            damage: DamagedRanges::default(),
            changes: AtomicU64::new(1),
            refilled_at: AtomicU64::new(0),
            checkpointed_clean: Mutex::default(),
            front_cut: Mutex::default(),
        }
    }

    pub(crate) fn id(&self) -> LogId {
        self.id
    }

    pub(crate) fn view(&self) -> Arc<View> {
        self.view.load_full()
    }

    pub(crate) fn show(&self, view: View) {
        self.view.store(Arc::new(view));
    }

    /// A checkpoint was written in which the log has this clean offset, and these changes.
    pub(crate) fn note_checkpointed(&self, clean_offset: Offset, changes: u64) {
        let mut kept = self.checkpointed_clean();
        *kept = [kept[1], clean_offset];
        drop(kept);
        // The checkpoint does not mark them, so forgetting them is no change.
        self.damage.remove(|range| {
            range.kind == DamageKind::Refilled
                && changes >= self.refilled_at.load(Ordering::Acquire)
        });
    }

    /// A refill has left `parts` of the damage in `whole`.
    pub(super) fn note_refilled(&self, whole: MissingFrames, parts: Vec<DamagedRange>) {
        self.refilled_at.store(self.changes(), Ordering::Release);
        self.damage.replace(whole, parts);
    }

    /// The frames were replaced by others, of which no checkpoint knows.
    pub(super) fn forget_checkpointed(&self) {
        *self.checkpointed_clean() = Default::default();
    }

    pub(super) fn checkpointed_clean(&self) -> MutexGuard<'_, [Offset; 2]> {
        lock(&self.checkpointed_clean)
    }

    pub(super) fn front_cut(&self) -> Option<Arc<FrontCut>> {
        lock(&self.front_cut).upgrade()
    }

    pub(super) fn set_front_cut(&self, cut: &Arc<FrontCut>) {
        *lock(&self.front_cut) = Arc::downgrade(cut);
    }

    /// Whether a cut waits for the log to be captured. That is no change of the log, because a
    /// checkpoint fails without a changed log, and a log that is not running has no owner to ask.
    pub(crate) fn has_front_cut_for_owner(&self) -> bool {
        self.front_cut().is_some_and(|cut| cut.needs_owner())
    }

    pub(crate) fn note_change(&self) {
        self.changes.fetch_add(1, Ordering::Release);
    }

    pub(crate) fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    /// # Errors
    /// [`Error::Poisoned`] after a failed write or sync of this log.
    pub(crate) fn check(&self) -> Result<()> {
        self.poison.check(Scope::Log(self.id))
    }

    pub(crate) fn poison(&self, error: &dyn std::fmt::Display) -> Error {
        self.poison.set(Scope::Log(self.id), error)
    }

    pub(crate) fn poison_reason(&self) -> Option<Arc<str>> {
        self.poison.reason()
    }

    pub(crate) fn damage(&self) -> &DamagedRanges {
        &self.damage
    }

    /// Forgets damage that is repaired or has left the log.
    pub(super) fn forget_damage(&self, is_gone: impl Fn(&DamagedRange) -> bool) {
        if self.damage.remove(is_gone) {
            self.note_change();
        }
    }

    /// Converts a failed segment read into the caller's error. Damage is recorded for the owner. A
    /// failed log is an exception: its unsynced bytes are in an unknown state.
    pub(crate) fn read_error(&self, error: segment::Error) -> Error {
        match error {
            segment::Error::Io(error) => error.into(),
            segment::Error::Damaged { hole, reason } => {
                if self.poison.reason().is_none() {
                    self.note_damage(&hole, &reason, DamageKind::Met);
                }
                Error::Damaged {
                    log: self.id,
                    from: hole.from,
                    from_offset: hole.from_offset,
                    reason,
                }
            }
        }
    }

    /// Converts a failure to open a segment into the writer's error. It is fatal unless it is
    /// transient.
    pub(crate) fn write_error(&self, error: segment::Error) -> Error {
        let error = self.read_error(error);
        if error.is_retriable() {
            error
        } else {
            self.poison(&error)
        }
    }

    pub(super) fn note_damage(&self, hole: &segment::Hole, reason: &str, kind: DamageKind) {
        let range = DamagedRange::new(MissingFrames::from(*hole), kind, reason);
        let reason = range.reason.to_string();
        if self.damage.add(range) {
            tracing::error!(log = %self.id, reason, "stored data is corrupt");
            self.note_change();
        }
    }

    /// The error for a read that starts in a hole.
    pub(crate) fn hole_error(&self, hole: &MissingFrames) -> Error {
        Error::Damaged {
            log: self.id,
            from: hole.from,
            from_offset: hole.from_offset,
            reason: format!(
                "frames {} to {} (offsets {} to {}) were lost",
                hole.from, hole.to, hole.from_offset, hole.to_offset
            ),
        }
    }
}

/// How far a segment is durable by itself, without the journal.
#[derive(Debug)]
pub(crate) struct Frontier {
    segment: Arc<Segment>,
    directory: PathBuf,
    log: Arc<LogShared>,
    durable: Mutex<SegmentEnd>,
    /// Whether the file's name was made durable.
    has_name: AtomicBool,
    /// Whether the segment has left its log, so it need not be made durable.
    is_retired: AtomicBool,
    /// Of the bytes since the last sync, about so many came in large writes.
    large_bytes: AtomicU64,
}

impl Frontier {
    /// The frontier of a segment whose frames are durable up to `durable`.
    pub(crate) fn new(
        segment: Arc<Segment>,
        directory: PathBuf,
        log: Arc<LogShared>,
        durable: SegmentEnd,
        has_name: bool,
    ) -> Self {
        Self {
            segment,
            directory,
            log,
            durable: Mutex::new(durable),
            has_name: AtomicBool::new(has_name),
            is_retired: AtomicBool::new(false),
            large_bytes: AtomicU64::new(0),
        }
    }

    /// How far the segment is durable: at most to its end, and not at all until its name is
    /// durable.
    pub(crate) fn durable(&self) -> SegmentEnd {
        if !self.has_name.load(Ordering::Acquire) {
            return self.segment.spec().start();
        }
        let durable = *self.lock();
        let end = self.segment.end();
        if end.position < durable.position {
            end
        } else {
            durable
        }
    }

    /// Which segment it is.
    pub(crate) fn generation(&self) -> Generation {
        self.segment.spec().generation
    }

    /// The index after the last durable frame; `None` when no frame is.
    pub(crate) fn durable_next_index(&self) -> Option<RaftIndex> {
        let next = self.durable().next_index;
        (next > self.segment.spec().first_index).then_some(next)
    }

    /// Syncs the data written so far, but not the file's name.
    ///
    /// # Errors
    /// The log is poisoned.
    pub(crate) fn sync(&self) -> Result<()> {
        self.log.check()?;
        let end = self
            .segment
            .sync()
            .map_err(|error| self.log.poison(&error))?;
        // The journal and a checkpoint may sync at once, and come here in either order.
        let mut durable = self.lock();
        if end.position > durable.position {
            *durable = end;
        }
        self.large_bytes.store(0, Ordering::Relaxed);
        Ok(())
    }

    /// Counts a large write that ends at `position`. Returns whether at least half of what a sync
    /// up to there would write came in such.
    pub(crate) fn count_large_write(&self, bytes: u64, position: u64) -> bool {
        let large_bytes = self.large_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        2 * large_bytes >= position.saturating_sub(self.lock().position)
    }

    /// See [`File::begin_sync`](crate::fs::File::begin_sync).
    pub(crate) fn begin_sync(&self) {
        self.segment.begin_sync();
    }

    /// Whether bytes were written that no sync covers.
    pub(crate) fn is_dirty(&self) -> bool {
        self.segment.is_dirty()
    }

    /// The directory, if the file's name is not durable yet.
    pub(crate) fn unsynced_directory(&self) -> Option<&PathBuf> {
        (!self.has_name.load(Ordering::Acquire)).then_some(&self.directory)
    }

    pub(crate) fn set_named(&self) {
        self.has_name.store(true, Ordering::Release);
    }

    pub(crate) fn retire(&self) {
        self.is_retired.store(true, Ordering::Release);
    }

    pub(crate) fn is_retired(&self) -> bool {
        self.is_retired.load(Ordering::Acquire)
    }

    /// Whether nothing will ever have to be synced here again.
    pub(crate) fn is_done(&self) -> bool {
        self.is_retired()
            || (self.segment.is_sealed()
                && !self.segment.is_dirty()
                // A segment that was synced to close its file has not told its frontier.
                && self.durable().position == self.segment.end().position
                && self.unsynced_directory().is_none())
    }

    pub(crate) fn log(&self) -> &Arc<LogShared> {
        &self.log
    }

    fn lock(&self) -> MutexGuard<'_, SegmentEnd> {
        lock(&self.durable)
    }
}
