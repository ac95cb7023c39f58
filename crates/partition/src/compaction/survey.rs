//! Whether a log is due for cleaning, and how far.

use std::ops::Range;
use std::sync::Arc;

use highwater_consensus::machine::Timestamp;
use highwater_proto::loss::Losses;
use highwater_storage::{Cleaned, LogReader, Offset, RaftIndex, SegmentInfo};
use highwater_topic::TopicConfig;

use super::Activity;
use crate::aborted::AbortedIndex;
use crate::retention::{Appended, SegmentAges, older};
use crate::{Limits, PartitionShared, State};

/// Retention deletes a segment when its newest record is too old. So segments are merged only if
/// they were written within the same such fraction of `retention.ms`; otherwise old records would
/// never be deleted.
const RETENTION_PARTS: u64 = 4;

/// Cleaning is due when the dirty part holds this fraction of the aborted transactions that a
/// partition may have. Only cleaning removes them, and a full index refuses new transactions.
const ABORTED_PARTS: usize = 4;

const NEEDS_REMOTE: &str = "this replica reads its oldest records from object storage, which is \
                            not compacted. Trim those, copy the topic into a new compacted one, \
                            or set cleanup.policy back to delete";

/// One look at a compacted log.
#[derive(Clone, Debug)]
pub struct Survey {
    segments: Vec<DatedSegment>,
    config: Arc<TopicConfig>,
    now: Option<Timestamp>,
    pub(super) cleaned: Cleaned,
    pub(super) log_start: Offset,
    stable_offset: Offset,
    high_watermark: Offset,
    expired_below: Offset,
    rewritable_below: RaftIndex,
    aborted: Arc<AbortedIndex>,
    losses: Arc<Losses>,
    max_aborted: usize,
    needs_remote: bool,
}

/// A segment, and by when its first and its last record were appended.
#[derive(Clone, Copy, Debug)]
struct DatedSegment {
    info: SegmentInfo,
    first_by: Option<Timestamp>,
    newest_by: Option<Timestamp>,
}

/// The work of one pass.
#[derive(Debug)]
pub(super) struct Plan {
    /// The offsets whose keys are mapped.
    pub(super) dirty: Range<Offset>,
    /// Runs of segments that are rewritten together, each with its base offset.
    pub(super) groups: Vec<(Range<RaftIndex>, Offset)>,
}

impl Survey {
    /// Looks at a replica. `now` is `None` while the clock is in doubt.
    pub fn of(
        shared: &PartitionShared,
        log: &LogReader,
        ages: &mut SegmentAges,
        now: Option<Timestamp>,
    ) -> Self {
        let committed = shared.high_watermark();
        let (cleaned, segments) = (log.cleaned(), log.segments());
        if let Some(now) = now {
            ages.observe(&segments, committed, now);
        }
        let appended = Appended {
            ages,
            marks: &shared.marks(),
        };
        let dated = |info| DatedSegment {
            info,
            first_by: appended.first_by(&info),
            newest_by: appended.newest_by(&info),
        };
        Self {
            segments: segments.into_iter().map(dated).collect(),
            config: shared.config(),
            now,
            cleaned,
            log_start: shared.log_start(),
            stable_offset: shared.last_stable_offset(),
            high_watermark: shared.high_watermark(),
            expired_below: shared.delete_horizon().expired_below(),
            rewritable_below: RaftIndex(u64::MAX),
            aborted: Arc::clone(&shared.transactions().aborted),
            losses: shared.losses(),
            max_aborted: Limits::default().max_aborted,
            needs_remote: shared.needs_remote(),
        }
    }

    /// The same for a partition with another [`Limits::max_aborted`] than the default.
    #[must_use]
    pub fn with_max_aborted(self, max_aborted: usize) -> Self {
        Self {
            max_aborted,
            ..self
        }
    }

    /// The same as of a state that the replica has captured.
    pub(super) fn at_capture(self, state: &State, rewritable_below: RaftIndex) -> Self {
        Self {
            log_start: state.log_start,
            stable_offset: state.last_stable_offset(),
            high_watermark: state.next_offset,
            expired_below: state.delete_horizon.expired_below(),
            rewritable_below,
            needs_remote: self.needs_remote
                || state.transactions.view().moved_below > state.log_start,
            ..self
        }
    }

    /// The configuration by which it judges.
    pub fn config(&self) -> &TopicConfig {
        &self.config
    }

    /// The first offset that is not clean.
    pub fn clean_offset(&self) -> Offset {
        self.cleaned.clean_offset.max(self.log_start)
    }

    /// Estimated bytes that are not clean.
    pub fn dirty_bytes(&self) -> u64 {
        self.bytes_in(self.clean_offset()..self.high_watermark)
    }

    /// Their part of the log, from 0 to 1.
    pub fn dirty_ratio(&self) -> f64 {
        self.dirty_ratio_below(self.high_watermark)
    }

    /// [`Activity::Queued`] if a pass is due, otherwise what it waits for.
    pub fn activity(&self) -> Activity {
        self.plan().err().unwrap_or(Activity::Queued)
    }

    /// Whether the active segment should be closed so that it can be cleaned: it has exceeded the
    /// maximum lag, holds many aborted transactions, or has been open for `open_ms` and enough is
    /// dirty.
    pub fn should_roll(&self, open_ms: u64) -> bool {
        let policy = self.config.compaction;
        let active = self
            .segments
            .last()
            .filter(|last| !last.info.sealed && self.is_dirty(last));
        active.is_some_and(|active| {
            self.is_older(active.first_by, policy.max_lag_ms)
                || self.has_many_aborted_from(active.info.base_offset)
                || self.is_older(active.first_by, open_ms)
                    && self.dirty_ratio() >= policy.min_dirty_ratio
        })
    }

    /// Tombstones below this offset go. They are in the clean part, so this log holds no older
    /// value that they hide.
    ///
    /// The record or abort marker before the last stable offset stays until another follows, as in
    /// Kafka's active segment: clients and programs take it as the sign that they are at the end.
    pub(super) fn tombstones_expired_below(&self) -> Offset {
        let last = Offset(self.stable_offset.0.saturating_sub(1));
        self.expired_below.min(self.cleaned.clean_offset).min(last)
    }

    pub(super) fn plan(&self) -> Result<Plan, Activity> {
        // A pass must see every record from the log start on, and know which are aborted.
        if self.needs_remote {
            return Err(Activity::Blocked(NEEDS_REMOTE.to_owned()));
        }
        let policy = self.config.compaction;
        let live = || {
            self.segments
                .iter()
                .filter(|one| one.info.next_offset > self.log_start)
        };
        let cleanable: Vec<_> = live()
            .take_while(|one| self.obstacle(one).is_none())
            .collect();
        let end = cleanable
            .last()
            .map_or(self.log_start, |last| last.info.next_offset);
        let dirty = self.clean_offset()..end.min(self.stable_offset);

        let oldest_dirty = live().find(|one| self.is_dirty(one));
        let is_overdue = self.has_many_aborted_from(dirty.start)
            || oldest_dirty.is_some_and(|one| self.is_older(one.first_by, policy.max_lag_ms));
        let is_worthwhile =
            |end| is_overdue || self.dirty_ratio_below(end) >= policy.min_dirty_ratio;
        if !dirty.is_empty() && is_worthwhile(dirty.end) {
            return Ok(Plan {
                dirty,
                groups: self.group(&cleanable),
            });
        }
        if dirty.start <= dirty.end
            && let Some(plan) = self.plan_expiry(cleanable)
        {
            return Ok(plan);
        }
        Err(if dirty.start >= self.high_watermark {
            Activity::Clean
        } else if !is_worthwhile(self.high_watermark) {
            Activity::DirtyRatio
        } else if dirty.end == self.stable_offset && dirty.end < self.high_watermark {
            Activity::OpenTransaction(dirty.end)
        } else {
            live()
                .find_map(|one| self.obstacle(one))
                .unwrap_or(Activity::Replication)
        })
    }

    /// A pass that only removes expired tombstones. It leaves the dirty part alone, whose
    /// tombstones would call for the next such pass, whatever the ratio.
    fn plan_expiry(&self, mut segments: Vec<&DatedSegment>) -> Option<Plan> {
        let first = self
            .cleaned
            .first_tombstone
            .filter(|first| *first < self.tombstones_expired_below())?;
        let end = self.clean_offset();
        segments.retain(|one| one.info.next_offset > first && one.info.base_offset < end);
        (!segments.is_empty()).then(|| Plan {
            dirty: end..end,
            groups: self.group(&segments),
        })
    }

    /// Why a segment cannot be cleaned yet.
    fn obstacle(&self, segment: &DatedSegment) -> Option<Activity> {
        let min_lag_ms = self.config.compaction.min_lag_ms;
        if !segment.info.sealed {
            Some(Activity::ActiveSegment)
        } else if segment.info.next_index > self.rewritable_below {
            Some(Activity::Replication)
        } else if min_lag_ms == 0
            || !self.is_dirty(segment)
            || self.is_older(segment.newest_by, min_lag_ms)
        {
            None
        } else if self.now.is_none() {
            Some(Activity::ClockInDoubt)
        } else {
            Some(Activity::MinLag)
        }
    }

    /// Joins neighbours as long as they fit into one segment.
    fn group(&self, segments: &[&DatedSegment]) -> Vec<(Range<RaftIndex>, Offset)> {
        let period = |segment: &DatedSegment| match self.config.age_limit_ms() {
            Some(limit_ms) => {
                Some(segment.newest_by?.0.unsigned_abs() / (limit_ms / RETENTION_PARTS).max(1))
            }
            None => Some(0),
        };
        let mut groups: Vec<(Range<RaftIndex>, Offset)> = Vec::new();
        let (mut bytes, mut group_period) = (0, None);
        for segment in segments {
            let info = segment.info;
            bytes += info.bytes;
            let is_same_age = info.base_offset == info.next_offset
                || group_period.is_some() && period(segment) == group_period;
            match groups.last_mut() {
                Some((indexes, _)) if is_same_age && bytes <= self.config.max_segment_bytes() => {
                    indexes.end = info.next_index
                }
                _ => {
                    groups.push((info.first_index..info.next_index, info.base_offset));
                    (bytes, group_period) = (info.bytes, period(segment));
                }
            }
        }
        groups.retain(|(indexes, _)| !indexes.is_empty());
        groups
    }

    fn has_many_aborted_from(&self, offset: Offset) -> bool {
        let mut aborted = self.aborted.ending_from(offset);
        aborted.nth(self.max_aborted / ABORTED_PARTS).is_some()
    }

    fn is_dirty(&self, segment: &DatedSegment) -> bool {
        segment.info.next_offset > segment.info.base_offset.max(self.clean_offset())
    }

    fn is_older(&self, time: Option<Timestamp>, limit_ms: u64) -> bool {
        time.zip(self.now)
            .is_some_and(|(time, now)| older(time, now, limit_ms))
    }

    fn dirty_ratio_below(&self, end: Offset) -> f64 {
        let (dirty, all) = (
            self.bytes_in(self.clean_offset()..end),
            self.bytes_in(self.log_start..end),
        );
        dirty as f64 / all.max(1) as f64
    }

    /// Takes the offsets of a segment to be of equal size, except for skipped ones.
    fn bytes_in(&self, offsets: Range<Offset>) -> u64 {
        let share = |DatedSegment { info, .. }: &DatedSegment| {
            let (from, to) = (
                info.base_offset.max(offsets.start),
                info.next_offset.min(offsets.end),
            );
            let weighted =
                u128::from(info.bytes) * u128::from(self.losses.records_in(from.0..to.0));
            let count = self
                .losses
                .records_in(info.base_offset.0..info.next_offset.0);
            u64::try_from(weighted.checked_div(count.into())?).ok()
        };
        self.segments.iter().filter_map(share).sum()
    }
}
