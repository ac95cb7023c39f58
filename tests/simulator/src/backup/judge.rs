//! Restores a point from the bucket alone, and compares that with what the clients know.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use highwater_backup::{Contents, Entry, Error, Objects, Records, Root, Seed};
use highwater_consensus::GroupId;
use highwater_controller::backup::KeptPoint;
use highwater_partition::remote::Object;
use highwater_partition::{PointState, RestoreGap};
use highwater_proto::loss::LossCause;
use highwater_storage::{Frame, FrameKind, NewFrame, Offset};

use crate::bug::Bug;
use crate::counts::Counter;
use crate::ledger::Seen;
use crate::node::TrueClock;
use crate::plan::is_plain;
use crate::transactions::{self, offsets_in, visible};
use crate::violation::{Check, Checked, Violation, broken};
use crate::world::World;

/// The records that a restored partition is taken to get.
const NEW_RECORDS: u64 = 100;

/// What had been acknowledged when a point was begun.
#[derive(Debug)]
pub(super) struct Due {
    ends: BTreeMap<GroupId, Offset>,
    transactions: BTreeSet<u64>,
}

/// A partition as readers would find it after a restore.
struct Restored {
    state: PointState,
    /// The offsets before the gap that the restore leaves.
    offsets: Range<Offset>,
    /// Their frames, without those of earlier gaps.
    frames: Vec<Frame>,
}

impl World {
    pub(super) fn due_now(&self) -> Due {
        let groups = self.plan.groups.iter().map(|it| it.group);
        Due {
            ends: groups.map(|it| (it, self.ledger.acked_end(it))).collect(),
            transactions: self.transactions.borrow().committed.clone(),
        }
    }

    /// Whether none of these points has to restore. Where the bucket loses objects, only the points
    /// that are called restorable have to.
    pub(super) fn are_given_up(&self, points: &BTreeSet<u64>) -> bool {
        let state = &self.backups.state;
        points.iter().all(|number| {
            let point = state.point(*number);
            self.backups.is_lossy && point.is_none_or(|it| !state.is_restorable(it))
        })
    }

    pub(super) fn check_point(&mut self, point: KeptPoint) -> Checked {
        if self.are_given_up(&[point.id.number].into()) {
            return Ok(());
        }
        let in_point = |Violation { check, detail }| Violation {
            check: match check {
                Check::PointsStay | Check::OffsetGivenOnce => check,
                _ => Check::PointsRestore,
            },
            detail: format!("point {}: {detail}", point.id.number),
        };
        self.restore(point).map_err(in_point)
    }

    fn restore(&mut self, point: KeptPoint) -> Checked {
        let bucket = self.working_bucket();
        let root = Root::read(&*bucket, point.id).map_err(lost)?;
        let (mut found, mut offsets) = (Vec::new(), BTreeSet::new());
        for entry in root.entries(&*bucket, |_| true).map_err(lost)?.values() {
            let records = match &entry.contents {
                Contents::Groups(snapshot) => {
                    offsets = offsets_in(snapshot)?;
                    continue;
                }
                Contents::Records(records) => records,
            };
            let (group, restored) = (entry.group, self.restored(&*bucket, entry, records)?);
            let range = restored.offsets;
            let highest = self.backups.log_starts.entry(group).or_default();
            *highest = range.start.max(*highest);
            let due = self.backups.due[&point.id.number].ends.get(&group);
            if point.is_exact && due > Some(&range.end) {
                let detail = format!("group {} ends at {}, not {due:?}", group.0, range.end);
                return broken(Check::NoAckedLoss, detail);
            }
            if is_plain(group) {
                self.check_records(group, records, restored.frames)?;
            } else {
                let shown = visible(restored.state.aborted(), &restored.frames);
                found.push(transactions::whole(shown)?);
            }
        }
        let known = self.transactions.borrow();
        let due = &self.backups.due[&point.id.number].transactions;
        found.iter().try_for_each(|one| match point.is_exact {
            true => known.check_atomic(one, &found[0], due, &offsets),
            false => known.check_atomic(one, one, &BTreeSet::new(), &(one & &known.with_offset)),
        })
    }

    fn restored(
        &mut self,
        bucket: &dyn Objects,
        entry: &Entry,
        records: &Records,
    ) -> Checked<Restored> {
        let (seed, mut sown_frames) = (Seed::of(Some(entry)), Vec::new());
        let mut next = seed.begins().offset;
        let gap = RestoreGap {
            started_ms: TrueClock::of(&self.plan).at(self.now()),
            cause: LossCause::ClusterRestore,
        };
        let gap = (self.bug != Some(Bug::RestoreReusesOffsets)).then_some(gap);
        let sowing = seed.sow(bucket, gap, |frames| {
            for frame in frames {
                sown_frames.push(placed(frame, next));
                next = next.plus(frame.offset_count);
            }
            Ok(())
        });
        let mut snapshot = sowing.map_err(lost)?.snapshot;
        if self.bug == Some(Bug::AbortedNotRebuilt) {
            let restored = records.state.clone().restored(&[], gap);
            snapshot = restored.map_or(snapshot, |it| it.snapshot);
        }
        let state = PointState::decode(records.state.term, &snapshot);
        let state = state.or_else(|bad| broken(Check::StateFollowsLog, bad.to_string()))?;
        let (range, mut frames) = (state.offsets(), Vec::new());
        let in_chunks = range.start..seed.begins().offset;
        read_chunks(bucket, state.remote().objects(), &in_chunks, &mut frames).map_err(lost)?;
        frames.retain(|frame| frame.base_offset < in_chunks.end);
        frames.extend(sown_frames);
        frames.retain(|frame| frame.next_offset() > range.start);
        let follow = (frames.windows(2)).all(|it| it[0].next_offset() == it[1].base_offset);
        let ends = frames.first().zip(frames.last());
        let is_whole = ends.map_or(range.is_empty(), |(first, last)| {
            first.base_offset <= range.start && last.next_offset() == range.end
        });
        if !follow || !is_whole || state.last_stable_offset() != range.end {
            let detail = format!("group {} does not have all of {range:?}", entry.group.0);
            return broken(Check::NoAckedLoss, detail);
        }
        let next = range.end.0..range.end.0 + NEW_RECORDS;
        self.ledger
            .check_unused(entry.group, next, "a restored partition")?;
        let losses = state.losses();
        frames.retain(|frame| losses.next_used(frame.base_offset.0) == frame.base_offset.0);
        let end = records.state.offsets().end.0;
        let aborted = losses.records_in(end..range.end.0);
        self.counts.add(Counter::AbortedByRestore, aborted);
        Ok(Restored {
            offsets: range.start..Offset(end + aborted),
            state,
            frames,
        })
    }

    fn check_records(&mut self, group: GroupId, records: &Records, frames: Vec<Frame>) -> Checked {
        if !self.plan.compacts {
            let mut frames = frames.iter();
            return frames.try_for_each(|it| self.ledger.found(group, it, Seen::Read).map(drop));
        }
        let mut kinds = frames.iter().map(|frame| frame.kind);
        if !records.is_cleaned && kinds.any(|kind| kind != FrameKind::Batch) {
            return broken(Check::NoPhantom, "a compacted log passes for a whole one");
        }
        let folders = BTreeSet::from_iter(records.pieces.iter().map(|it| &it.object.name.folder));
        (self.counts).add(Counter::ReusedPieces, (folders.len() > 1).into());
        self.ledger.read_unchanged(group, &frames)?;
        let state = &records.state;
        let expired_below = state.tombstones_expired_below();
        self.check_keys(group, frames, state.offsets(), expired_below)
    }
}

fn read_chunks(
    bucket: &dyn Objects,
    objects: &[Object],
    offsets: &Range<Offset>,
    frames: &mut Vec<Frame>,
) -> Result<(), Error> {
    for object in objects.iter().filter(|it| it.span.overlaps(offsets)) {
        let path = object.to_string();
        let opened = object.open(&bucket.get(&path, None)?);
        let (own, footer) = opened.map_err(|reason| Error::Lost { path, reason })?;
        frames.extend(own);
        read_chunks(bucket, &footer.objects, offsets, frames)?;
    }
    Ok(())
}

fn placed(frame: &NewFrame, base_offset: Offset) -> Frame {
    Frame {
        index: frame.index,
        term: frame.term,
        kind: frame.kind,
        base_offset,
        offset_count: frame.offset_count,
        max_timestamp_ms: frame.max_timestamp_ms,
        payload: frame.payload.clone(),
    }
}

#[expect(clippy::needless_pass_by_value, reason = "it is given to map_err")]
fn lost(error: Error) -> Violation {
    Violation {
        check: Check::PointsStay,
        detail: error.to_string(),
    }
}
