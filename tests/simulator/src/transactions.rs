//! Transactions over two partitions of their own, in runs with a coordinator.
//!
//! A reader of committed records must never meet one whose commit nobody has asked for. At the end,
//! every replica of both partitions must show the same transactions, among them all that were
//! acknowledged or read, and their group must have the offsets of exactly those. Where the
//! partitions are compacted, each key must also have kept its last committed record.
//!
//! Left out: transactions that belong to a group's member, and the search for orphans.

mod actors;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::rc::Rc;

use highwater_partition::{AbortedIndex, PartitionLog};
use highwater_proto::batch::BatchHeader;
use highwater_storage::{Frame, Offset};

pub(super) use self::actors::offsets_in;
use super::bug::Bug;
use super::counts::Counter;
use super::durable::READ_BYTES;
use super::plan::TRANSACTIONAL_GROUPS;
use super::process::Hosted;
use super::schedule::MS;
use super::violation::{Check, Checked, Violation, broken};
use super::world::{Event, World};

/// How far a reader begins before the last stable offset.
const READ_OFFSETS: u64 = 16;

/// What the clients know of their transactions.
pub(super) type Transactions = Rc<RefCell<Known>>;

/// See [`Transactions`].
#[derive(Debug, Default)]
pub(super) struct Known {
    /// Those whose commit was asked for.
    asked: BTreeSet<u64>,
    /// Those whose commit was acknowledged, or whose records were read as committed.
    pub(super) committed: BTreeSet<u64>,
    /// Those that carry an offset, and those whose offset is committed in the end.
    pub(super) with_offset: BTreeSet<u64>,
    offsets: BTreeSet<u64>,
    /// Producers that have not committed since the trouble ended.
    producing: usize,
}

impl Known {
    /// A reader of committed records has got one of this transaction `from` somewhere.
    pub(super) fn shown(&mut self, id: u64, from: impl Display) -> Checked {
        if !self.asked.contains(&id) {
            let detail = format!("{from} shows the open or aborted transaction {id}");
            return broken(Check::NoUncommittedRead, detail);
        }
        self.committed.insert(id);
        Ok(())
    }

    /// The transactions that were `found` in a partition are those of the `other`, among them all
    /// that are `due`, and `offsets` are theirs.
    pub(super) fn check_atomic(
        &self,
        found: &BTreeSet<u64>,
        other: &BTreeSet<u64>,
        due: &BTreeSet<u64>,
        offsets: &BTreeSet<u64>,
    ) -> Checked {
        let torn = found.symmetric_difference(other).next();
        let lost = due.difference(found).next();
        let aborted = found.difference(&self.asked).next();
        if torn.or(lost).or(aborted).is_some() {
            let detail = format!("torn {torn:?}, lost {lost:?}, aborted {aborted:?}");
            return broken(Check::Atomicity, detail);
        }
        if let Some(id) = (&(found & &self.with_offset) ^ offsets).first() {
            let detail = format!("transaction {id} has only its records or only its offset");
            return broken(Check::Atomicity, detail);
        }
        Ok(())
    }
}

impl World {
    pub(super) fn begin_transactions(&mut self) {
        if !self.plan.transactional.is_empty() {
            let actors = actors::all(&self.actors.link, &self.transactions);
            self.spawn("transactions are not complete", actors);
            self.schedule.after(MS, Event::ReadCommitted);
        }
    }

    /// A reader of committed records fetches the newest ones from some replica.
    pub(super) fn read_committed(&mut self) -> Checked {
        let mut chance = self.actors.link.chance().split();
        let pause = chance.within(MS..=100 * MS);
        self.schedule.after(pause, Event::ReadCommitted);
        let (node, group) = (
            chance.place(self.plan.nodes),
            chance.pick(&TRANSACTIONAL_GROUPS),
        );
        let Some(hosted) = self.hosted_at(node, *group) else {
            return Ok(());
        };
        let (shared, known) = (&hosted.shared, &mut *self.transactions.borrow_mut());
        let (stable, high) = (shared.last_stable_offset(), shared.high_watermark());
        if stable < high {
            self.actors.link.count(Counter::ReadsBehindOpen);
        }
        let end = match self.bug {
            Some(Bug::StableOffsetIgnoresOpen) => high,
            _ => stable,
        };
        // Other checks judge a replica that cannot be read.
        let from = Offset(end.0.saturating_sub(READ_OFFSETS));
        let read = self.log_of(hosted).read(from, end, READ_BYTES);
        let view = shared.transactions();
        for (id, _) in visible(&view.aborted, &read.unwrap_or_default().frames) {
            known.shown(id, format_args!("replica {}", hosted.replica.0))?;
        }
        Ok(())
    }

    pub(super) fn check_transactions(&self) -> Checked {
        let known = self.transactions.borrow();
        let mut expected = None;
        for placed in self
            .placed
            .iter()
            .filter(|one| TRANSACTIONAL_GROUPS.contains(&one.group) && !one.is_removed)
        {
            let Some(hosted) = self.hosted_at(placed.node.0, placed.group) else {
                continue;
            };
            let found = committed(hosted, &self.log_of(hosted))?;
            let other = expected.get_or_insert_with(|| found.clone());
            let checked = known.check_atomic(&found, other, &known.committed, &known.offsets);
            checked.map_err(|violation| Violation {
                detail: format!("replica {}: {}", placed.replica.0, violation.detail),
                ..violation
            })?;
        }
        Ok(())
    }
}

/// The transactions in these frames that are not aborted, each with the number of its records.
pub(super) fn visible(aborted: &AbortedIndex, frames: &[Frame]) -> Vec<(u64, u32)> {
    let (Some(first), Some(last)) = (frames.first(), frames.last()) else {
        return Vec::new();
    };
    let aborted = aborted.overlapping(first.base_offset..last.next_offset());
    let headers = frames.iter().flat_map(|it| BatchHeader::parse(&it.payload));
    headers
        .filter(|header| !header.control && !aborted.contains(header))
        .map(|header| (header.base_timestamp_ms.unsigned_abs(), header.record_count))
        .collect()
}

/// The transactions that a reader of committed records finds in a replica.
fn committed(hosted: &Hosted, log: &PartitionLog) -> Checked<BTreeSet<u64>> {
    let shared = &hosted.shared;
    let (mut next, end) = (Offset(0), shared.high_watermark());
    if shared.last_stable_offset() != end {
        let open = format!("{:?}", shared.transactions().open);
        return broken(Check::NoHangingTransaction, open);
    }
    let mut shown = Vec::new();
    while next < end {
        let frames = log.read(next, end, READ_BYTES).unwrap_or_default().frames;
        let Some(last) = frames.last() else {
            return broken(Check::NoAckedLoss, format!("nothing can be read at {next}"));
        };
        next = last.next_offset();
        shown.extend(visible(&shared.transactions().aborted, &frames));
    }
    whole(shown)
}

/// The transactions that are [`visible`] in a whole log. Each is there once, and lacks no record.
pub(super) fn whole(shown: Vec<(u64, u32)>) -> Checked<BTreeSet<u64>> {
    let (mut found, mut last_of_key) = (BTreeSet::new(), BTreeMap::new());
    for (id, records) in shown {
        last_of_key.insert(actors::shared_key(id), (id, records));
        if !found.insert(id) {
            let detail = format!("transaction {id} is there twice");
            return broken(Check::StoredOnce, detail);
        }
    }
    if let Some((id, _)) = last_of_key
        .values()
        .find(|(_, records)| *records != actors::RECORDS)
    {
        let detail = format!("transaction {id} lost a record that no committed one replaces");
        return broken(Check::LastValueKept, detail);
    }
    Ok(found)
}
