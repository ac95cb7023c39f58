//! What was sent, acknowledged and seen, and what follows from that for everything that is found.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use highwater_consensus::GroupId;
use highwater_partition::erasure::Selection;
use highwater_proto::batch::{self, BatchHeader, Compression, Compressor};
use highwater_proto::{ProducerId, Sequence};
use highwater_storage::{Frame, FrameKind, LogReader, Offset};

use super::ageing::seconds_since;
use super::schedule::Time;
use super::violation::{Check, Checked, broken};

/// From here on a batch is what its producer sent; the log itself writes the bytes before.
pub(super) const SENT_FROM: usize = 21;

/// Names a batch. It stands in the batch as its timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BatchNumber(pub(super) u64);

/// All batches of a run, and where they stand.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    sent: BTreeMap<BatchNumber, Sent>,
    groups: BTreeMap<GroupId, Places>,
    acked: u64,
    /// The records that may be missing from their batches.
    pub(super) erased: BTreeMap<GroupId, Selection>,
}

#[derive(Debug)]
struct Sent {
    group: GroupId,
    batch: Bytes,
    records: u64,
    sent_at: Time,
    fate: Fate,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Open,
    Acked,
    Refused,
}

/// Where the batches of one group stand.
#[derive(Debug, Default)]
struct Places {
    /// By base offset.
    placed: BTreeMap<u64, Placed>,
    by_batch: BTreeMap<BatchNumber, u64>,
    /// The offset after the last record that was acknowledged.
    acked_end: u64,
    /// The groups that it was recovered from.
    predecessors: Vec<GroupId>,
}

impl Places {
    /// The last batch that has one of these offsets, with its first offset.
    fn overlapping(&self, offsets: &Range<u64>) -> Option<(u64, Placed)> {
        let (base, last) = self.placed.range(..offsets.end).next_back()?;
        (last.end > offsets.start).then_some((*base, *last))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Placed {
    end: u64,
    batch: BatchNumber,
    seen: Seen,
}

/// How it is known where a batch stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Seen {
    /// A leader acknowledged it.
    Acked,
    /// It was read below a high watermark.
    Read,
    /// It stands in a replica's log when all is over.
    Drained,
}

impl Seen {
    /// The promise that is broken when two sights contradict each other.
    fn promise(self, other: Self) -> Check {
        if self == Self::Read || other == Self::Read {
            Check::NoUncommittedRead
        } else if self == Self::Acked && other == Self::Acked {
            Check::StoredOnce
        } else if self == Self::Acked || other == Self::Acked {
            Check::NoAckedLoss
        } else {
            Check::ReplicasAgree
        }
    }
}

impl Ledger {
    /// Notes a batch that is about to be sent for the first time. Answers the offset that it cannot
    /// be below: the end of what is acknowledged already.
    pub(super) fn send(
        &mut self,
        number: BatchNumber,
        group: GroupId,
        batch: Bytes,
        records: u32,
        sent_at: Time,
    ) -> u64 {
        let sent = Sent {
            group,
            batch,
            records: u64::from(records),
            sent_at,
            fate: Fate::Open,
        };
        self.sent.insert(number, sent);
        self.groups.entry(group).or_default().acked_end
    }

    /// A leader acknowledged a batch at an offset that is not to be below `floor`.
    pub(super) fn ack(&mut self, number: BatchNumber, base_offset: u64, floor: u64) -> Checked {
        let Some(sent) = self.sent.get_mut(&number) else {
            return broken(Check::NoPhantom, format!("batch {} was not sent", number.0));
        };
        if base_offset < floor {
            return broken(
                Check::RealTimeOrder,
                format!(
                    "batch {} was sent when everything below {floor} was acknowledged, and got \
                     {base_offset}",
                    number.0
                ),
            );
        }
        if sent.fate != Fate::Acked {
            self.acked += 1;
        }
        sent.fate = Fate::Acked;
        let (group, end) = (sent.group, base_offset + sent.records);
        self.place(group, base_offset, number, Seen::Acked)?;
        let places = self.groups.entry(group).or_default();
        places.acked_end = places.acked_end.max(end);
        Ok(())
    }

    /// A leader refused a batch that is sent only once, for certain.
    pub(super) fn refuse(&mut self, number: BatchNumber) -> Checked {
        if let Some(sent) = self.sent.get_mut(&number) {
            sent.fate = Fate::Refused;
            let place = self
                .groups
                .get(&sent.group)
                .and_then(|places| places.by_batch.get(&number));
            if let Some(offset) = place {
                let detail = format!("batch {} was refused and stands at {offset}", number.0);
                return broken(Check::FailedMeansFailed, detail);
            }
        }
        Ok(())
    }

    /// A frame with offsets was found in a group's log. Answers the number of its batch, or `None`
    /// for offsets that a recovery has skipped.
    pub(super) fn found(
        &mut self,
        group: GroupId,
        frame: &Frame,
        seen: Seen,
    ) -> Checked<Option<BatchNumber>> {
        let offset = frame.base_offset.0;
        if frame.kind == FrameKind::Lost && self.lineage(group).count() > 1 {
            return Ok(None);
        }
        let phantom = |what: &str| {
            broken(
                Check::NoPhantom,
                format!("group {} has at {offset} {what}", group.0),
            )
        };
        if frame.kind != FrameKind::Batch {
            return phantom("what is no batch");
        }
        let Ok(header) = BatchHeader::parse(&frame.payload) else {
            return phantom("a batch without a header");
        };
        if header.base_offset.0 != offset || header.offset_count != frame.offset_count {
            return phantom("a batch that says that it stands elsewhere");
        }
        if !header.is_dense() && self.erased.contains_key(&group) {
            return self.found_erased(group, frame);
        }
        let number = BatchNumber(header.base_timestamp_ms.unsigned_abs());
        let is_own = |of| self.lineage(group).any(|(related, _)| related == of);
        match self.sent.get(&number) {
            Some(sent) if !is_own(sent.group) => return phantom("a batch of another group"),
            Some(sent) if sent.batch[SENT_FROM..] != frame.payload[SENT_FROM..] => {
                return phantom("a batch that was changed");
            }
            None => return phantom("a batch that nobody sent"),
            Some(_) => {}
        }
        self.place(group, offset, number, seen)?;
        Ok(Some(number))
    }

    /// A batch that lacks records must lack exactly those of the erasure. It is unknown only if it
    /// was trimmed before the erasure began.
    fn found_erased(&self, group: GroupId, frame: &Frame) -> Checked<Option<BatchNumber>> {
        let offset = frame.base_offset.0;
        let Some(placed) = self
            .groups
            .get(&group)
            .and_then(|it| it.placed.get(&offset))
        else {
            return Ok(None);
        };
        let mut payload = self.batch(placed.batch).to_vec();
        batch::set_position(&mut payload, highwater_proto::Offset(offset), 0).expect("it was sent");
        let mut expected = Frame {
            payload: payload.into(),
            ..frame.clone()
        };
        let compressor = &mut Compressor::new(Compression::None);
        let erased = self.erased[&group].erase(&mut expected, compressor);
        if erased.is_err() || expected.payload[SENT_FROM..] != frame.payload[SENT_FROM..] {
            let detail = format!(
                "group {} lacks other records at {offset} than erased",
                group.0
            );
            return broken(Check::NoAckedLoss, detail);
        }
        Ok(Some(placed.batch))
    }

    /// The groups that `group` was recovered from, and then itself.
    fn lineage(&self, group: GroupId) -> impl Iterator<Item = (GroupId, &Places)> {
        let predecessors = self.groups.get(&group).into_iter();
        let groups = predecessors.flat_map(|it| it.predecessors.iter().copied());
        groups
            .chain([group])
            .filter_map(|group| Some((group, self.groups.get(&group)?)))
    }

    /// Fails if any group of a partition is known to have a batch at one of these `offsets`, which
    /// `who` gives to new records.
    pub(super) fn check_unused(&self, group: GroupId, offsets: Range<u64>, who: &str) -> Checked {
        let is_related = |other: &GroupId| self.lineage(*other).any(|(it, _)| it == group);
        let successors = self.groups.keys().copied().filter(is_related);
        for (related, places) in successors.flat_map(|it| self.lineage(it)) {
            if let Some((at, other)) = places.overlapping(&offsets) {
                let (related, batch) = (related.0, other.batch.0);
                let detail = format!("{who} gets {offsets:?}; group {related} had {batch} at {at}");
                return broken(Check::OffsetGivenOnce, detail);
            }
        }
        Ok(())
    }

    /// Frames were read from `log`. Those that compaction has rewritten are checked elsewhere.
    pub(super) fn read(&mut self, group: GroupId, frames: &[Frame], log: &LogReader) -> Checked {
        let intact_from = log.cleaned().compacted_below;
        for frame in frames.iter().filter(|frame| frame.index >= intact_from) {
            self.found(group, frame, Seen::Read)?;
        }
        Ok(())
    }

    /// The same for frames without their log: those that are as they were sent are noted.
    pub(super) fn read_unchanged(&mut self, group: GroupId, frames: &[Frame]) -> Checked {
        for frame in frames {
            let header = BatchHeader::parse(&frame.payload).ok();
            let number = header.map(|it| BatchNumber(it.base_timestamp_ms.unsigned_abs()));
            let sent = number.and_then(|number| self.sent.get(&number));
            if sent.is_some_and(|sent| sent.batch[SENT_FROM..] == frame.payload[SENT_FROM..]) {
                self.found(group, frame, Seen::Read)?;
            }
        }
        Ok(())
    }

    /// Notes where a batch stands; a place once taken stays as it is, and so does a batch.
    fn place(&mut self, group: GroupId, base: u64, number: BatchNumber, seen: Seen) -> Checked {
        let sent = &self.sent[&number];
        let (fate, end) = (sent.fate, base + sent.records);
        let is_known = self
            .groups
            .get(&group)
            .is_some_and(|it| it.by_batch.contains_key(&number));
        // A batch that was sent to an earlier group is among the last ones of the kept replica.
        // Those stay where they are, even if a lost leader had overruled them.
        if sent.group == group && !is_known && self.lineage(group).count() > 1 {
            self.check_unused(group, base..end, &format!("batch {}", number.0))?;
        }
        let places = self.groups.entry(group).or_default();
        if let Some((at, other)) = places.overlapping(&(base..end))
            && (at != base || other.batch != number)
        {
            return broken(
                seen.promise(other.seen),
                format!(
                    "group {} has batch {} at {base} ({seen:?}), where batch {} was at {at} ({:?})",
                    group.0, number.0, other.batch.0, other.seen
                ),
            );
        }
        if let Some(at) = places.by_batch.get(&number).filter(|at| **at != base) {
            return broken(
                Check::StoredOnce,
                format!(
                    "group {} has batch {} at {at} and at {base}",
                    group.0, number.0
                ),
            );
        }
        if fate == Fate::Refused {
            return broken(
                Check::FailedMeansFailed,
                format!(
                    "batch {} was refused and stands at {base} of group {}",
                    number.0, group.0
                ),
            );
        }
        places.placed.entry(base).or_insert(Placed {
            end,
            batch: number,
            seen,
        });
        places.by_batch.insert(number, base);
        Ok(())
    }

    /// How far a log, whose last frames may not be committed, holds what is known to be.
    pub(super) fn agreed_end(&self, group: GroupId, start: Offset, frames: &[Frame]) -> Offset {
        let Some(places) = self.groups.get(&group) else {
            return start;
        };
        let mut end = start;
        for frame in frames {
            let last = places.placed.range(..frame.next_offset().0).next_back();
            let Some((base, placed)) = last.filter(|(_, it)| it.end > frame.base_offset.0) else {
                continue;
            };
            let sent = &self.sent[&placed.batch].batch;
            if *base != frame.base_offset.0 || sent[SENT_FROM..] != frame.payload[SENT_FROM..] {
                break;
            }
            end = frame.next_offset();
        }
        end
    }

    /// A new group continues with the batches of an old one below `end`. Answers how many
    /// acknowledged ones stand behind that.
    pub(super) fn recover(&mut self, old: GroupId, new: GroupId, end: Offset) -> u64 {
        let before = self.groups.entry(old).or_default();
        let all = before.placed.iter().map(|(base, placed)| (*base, *placed));
        let (kept, lost): (BTreeMap<_, _>, _) = all.partition(|(_, it)| it.end <= end.0);
        let places = Places {
            by_batch: kept.iter().map(|(base, it)| (it.batch, *base)).collect(),
            placed: kept,
            acked_end: end.0,
            predecessors: [&before.predecessors[..], &[old]].concat(),
        };
        self.groups.insert(new, places);
        let is_acked = |it: &&Placed| self.sent[&it.batch].fate == Fate::Acked;
        lost.values().filter(is_acked).count() as u64
    }

    /// The batches that were acknowledged and end above `log_start` must be among `found`, which is
    /// in order of offset.
    pub(super) fn check_nothing_lost(
        &self,
        group: GroupId,
        log_start: u64,
        found: &[(u64, BatchNumber)],
    ) -> Checked {
        let Some(places) = self.groups.get(&group) else {
            return Ok(());
        };
        for (base, placed) in &places.placed {
            let is_kept = placed.end > log_start;
            if is_kept && found.binary_search(&(*base, placed.batch)).is_err() {
                let check = if self.sent[&placed.batch].fate == Fate::Acked {
                    Check::NoAckedLoss
                } else {
                    Check::NoUncommittedRead
                };
                return broken(
                    check,
                    format!(
                        "group {} had batch {} at {base} ({:?}); it is gone",
                        group.0, placed.batch.0, placed.seen
                    ),
                );
            }
        }
        Ok(())
    }

    /// The batches that end within `gone` expired by age: none of them was sent less than
    /// `least` microseconds ago. Answers how many there are.
    pub(super) fn check_ages(
        &self,
        group: GroupId,
        gone: Range<Offset>,
        now: Time,
        least: u64,
    ) -> Checked<u64> {
        let Some(places) = self.groups.get(&group) else {
            return Ok(0);
        };
        let mut count = 0;
        for (base, placed) in places.placed.range(..gone.end.0) {
            if placed.end <= gone.start.0 || placed.end > gone.end.0 {
                continue;
            }
            count += 1;
            let sent_at = self.sent[&placed.batch].sent_at;
            if now < sent_at.plus(least) {
                let (batch, age) = (placed.batch.0, seconds_since(sent_at, now));
                let detail = format!(
                    "group {} let go batch {batch} at {base}, {age} s after it was sent by the \
                     true time",
                    group.0
                );
                return broken(Check::KeptForItsTime, detail);
            }
        }
        Ok(count)
    }

    /// An idempotent producer's batches follow one another in its order without a gap. `found` is
    /// in order of offset.
    pub(super) fn check_producers(&self, group: GroupId, found: &[(u64, BatchNumber)]) -> Checked {
        let mut next: BTreeMap<ProducerId, Sequence> = BTreeMap::new();
        for (offset, number) in found {
            let header = BatchHeader::parse(&self.sent[number].batch);
            let Some(stamp) = header.as_ref().ok().and_then(|header| header.producer) else {
                continue;
            };
            let records = u32::try_from(self.sent[number].records).unwrap_or(u32::MAX);
            let expected = next.insert(stamp.id, stamp.sequence.plus(records));
            if expected.is_some_and(|expected| expected != stamp.sequence) {
                return broken(
                    Check::ProducerOrder,
                    format!(
                        "group {} has sequence {} of producer {} at {offset}, where {expected:?} \
                         comes next",
                        group.0, stamp.sequence, stamp.id
                    ),
                );
            }
        }
        Ok(())
    }

    /// The batches that are known to stand below `end`, as they were sent, with their offsets.
    pub(super) fn placed_below(
        &self,
        group: GroupId,
        end: Offset,
    ) -> impl Iterator<Item = (u64, Bytes)> {
        let placed = self
            .groups
            .get(&group)
            .into_iter()
            .flat_map(move |places| places.placed.range(..end.0));
        placed.map(|(base, placed)| (*base, self.batch(placed.batch)))
    }

    /// The bytes of a batch as it was sent.
    pub(super) fn batch(&self, number: BatchNumber) -> Bytes {
        self.sent[&number].batch.clone()
    }

    /// The offset after the last record of a group that was acknowledged.
    pub(super) fn acked_end(&self, group: GroupId) -> Offset {
        Offset(self.groups.get(&group).map_or(0, |places| places.acked_end))
    }

    /// Batches that were acknowledged.
    pub(super) fn acked(&self) -> u64 {
        self.acked
    }
}
