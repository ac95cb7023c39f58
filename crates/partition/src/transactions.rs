//! What a partition remembers of transactions: which are open, which were aborted, and which have
//! ended.
//!
//! A transaction opens with its producer's first transactional batch. It ends with a [`Marker`] in
//! an event, which takes no offset. If it is aborted, a control batch precedes that event.
//!
//! Batches do not tell apart the transactions of one epoch, so an [`Announcement`] precedes each of
//! those. Without it, one whose end a recovery has lost would share the outcome of the next.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use highwater_consensus::machine::{BatchFacts, Timestamp};
use highwater_proto::internal::v1 as wire;
use highwater_proto::transaction::{Marker, Outcome, Producer};
use highwater_proto::wire::{Wire, newtype, records};
use highwater_proto::{ProducerEpoch, ProducerId};
use highwater_storage::{Offset, RaftIndex};

use super::aborted::{AbortedIndex, AbortedTransaction};

/// A transaction that has written to the partition and has not ended there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct OpenTransaction {
    /// Its producer.
    pub producer: Producer,
    /// The offset of its first record.
    pub first_offset: Offset,
    /// Its number, if that was announced.
    pub number: Option<u64>,
}

/// The number of the transaction that a producer's next batch opens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Announcement {
    pub(super) producer_id: ProducerId,
    pub(super) number: u64,
}

records! {
    OpenTransaction as wire::OpenTransaction { producer, first_offset with newtype, number }
    Announcement as wire::TransactionAnnounced { producer_id, number }
}

/// What readers see of a partition's transactions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TransactionView {
    /// The open transactions, oldest first.
    pub open: Vec<OpenTransaction>,
    /// The aborted transactions that end at or after `log_start` and `moved_below`.
    pub aborted: Arc<AbortedIndex>,
    /// Only chunks know the aborted transactions of records below this offset.
    pub moved_below: Offset,
    /// The log start. Nothing is known about the records below it.
    pub log_start: Offset,
}

/// What a producer's markers and announcements have ruled out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Fence {
    /// Earlier epochs are over.
    pub(super) epoch: ProducerEpoch,
    /// Transactions with lower numbers have ended.
    pub(super) number: u64,
    /// Whether the next transaction that opens has exactly that number.
    pub(super) is_announced: bool,
}

/// The transactions of one producer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Status {
    pub(super) open: Option<OpenTransaction>,
    pub(super) fence: Fence,
}

/// The applied state of a partition's transactions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TransactionTable {
    view: Arc<TransactionView>,
    /// Each with the first time that was noted after it was set.
    fences: BTreeMap<ProducerId, (Fence, Option<Timestamp>)>,
}

/// This term's proposals that open or end a transaction, each with the status after it.
#[derive(Debug, Default)]
pub(super) struct ProposedStatuses(VecDeque<(RaftIndex, ProducerId, Status)>);

impl OpenTransaction {
    /// Whether it can be the transaction with this producer and number.
    pub fn may_be(&self, producer: Producer, number: u64) -> bool {
        self.producer == producer && self.number.is_none_or(|own| own == number)
    }
}

impl TransactionView {
    /// The open transaction of a producer.
    pub fn open_of(&self, id: ProducerId) -> Option<OpenTransaction> {
        self.open
            .iter()
            .find(|open| open.producer.id == id)
            .copied()
    }

    /// Checks that the transactions lie in order in a log that ends at `end`.
    pub(super) fn check(&self, end: Offset) -> Result<(), String> {
        let starts = self.open.iter().map(|open| open.first_offset);
        if !starts.chain([end]).is_sorted_by(|one, next| one < next) {
            return Err(format!(
                "its open transactions are out of order, or beyond offset {end}"
            ));
        }
        match self.aborted.ending_from(end).next() {
            Some(_) => Err(format!("a transaction is aborted beyond offset {end}")),
            None => Ok(()),
        }
    }

    /// The last stable offset of a log that ends at `end`.
    pub(super) fn stable_offset(&self, end: Offset) -> Offset {
        self.open.first().map_or(end, |oldest| oldest.first_offset)
    }
}

impl Fence {
    pub(super) fn after(self, marker: &Marker) -> Self {
        let next = if marker.ends_epoch {
            marker.producer.bumped()
        } else {
            marker.producer
        };
        Self {
            epoch: self.epoch.max(next.epoch),
            number: marker.number.saturating_add(1),
            is_announced: false,
        }
    }

    pub(super) fn announcing(self, number: u64) -> Self {
        Self {
            number,
            is_announced: true,
            ..self
        }
    }

    /// The transaction that a batch opens. It uses up the announcement.
    pub(super) fn open(&mut self, producer: Producer, first_offset: Offset) -> OpenTransaction {
        OpenTransaction {
            producer,
            first_offset,
            number: std::mem::take(&mut self.is_announced).then_some(self.number),
        }
    }
}

impl TransactionTable {
    /// What readers see.
    pub fn view(&self) -> &Arc<TransactionView> {
        &self.view
    }

    pub(super) fn status(&self, id: ProducerId) -> Status {
        let fence = self.fences.get(&id).map(|(fence, _)| *fence);
        Status {
            open: self.view.open_of(id),
            fence: fence.unwrap_or_default(),
        }
    }

    pub(super) fn apply_batch(&mut self, base_offset: Offset, facts: &BatchFacts) {
        let Some(stamp) = facts.producer.filter(|_| facts.is_transactional) else {
            return;
        };
        if facts.is_control {
            self.close(stamp.id, Some(base_offset));
        } else if self.view.open_of(stamp.id).is_none() {
            let mut none = Fence::default();
            let fence = self.fences.get_mut(&stamp.id);
            let fence = fence.map_or(&mut none, |(fence, _)| fence);
            let open = fence.open(stamp.into(), base_offset);
            Arc::make_mut(&mut self.view).open.push(open);
        }
    }

    pub(super) fn apply_announcement(&mut self, announced: Announcement) {
        let (fence, noted) = self.fences.entry(announced.producer_id).or_default();
        (*fence, *noted) = (fence.announcing(announced.number), None);
    }

    /// Takes back the announcements of the producers for which `is_doubted`. Returns whether there
    /// were any.
    pub(super) fn forget_announced(&mut self, is_doubted: impl Fn(ProducerId) -> bool) -> bool {
        let mut has_changed = false;
        for (id, (fence, _)) in &mut self.fences {
            if fence.is_announced && is_doubted(*id) {
                (fence.is_announced, has_changed) = (false, true);
            }
        }
        for open in &mut Arc::make_mut(&mut self.view).open {
            if open.number.is_some() && is_doubted(open.producer.id) {
                (open.number, has_changed) = (None, true);
            }
        }
        has_changed
    }

    pub(super) fn apply_marker(&mut self, marker: &Marker, next_offset: Offset) {
        let id = marker.producer.id;
        self.end(id, marker.outcome, next_offset);
        let (fence, noted) = self.fences.entry(id).or_default();
        (*fence, *noted) = (fence.after(marker), None);
    }

    /// An aborted transaction is still open here only if a repair gave up its control batch.
    pub(super) fn end(&mut self, id: ProducerId, outcome: Outcome, next_offset: Offset) {
        let last_offset = Offset(next_offset.0.saturating_sub(1));
        self.close(id, (outcome == Outcome::Abort).then_some(last_offset));
    }

    fn close(&mut self, id: ProducerId, aborted_at: Option<Offset>) {
        let Some(closed) = self.view.open_of(id) else {
            return;
        };
        let view = Arc::make_mut(&mut self.view);
        view.open.retain(|open| *open != closed);
        if let Some(marker_offset) = aborted_at {
            let stable_offset = view.stable_offset(marker_offset.plus(1));
            Arc::make_mut(&mut view.aborted).push(AbortedTransaction {
                producer_id: id,
                first_offset: closed.first_offset,
                marker_offset,
                stable_offset,
            });
        }
    }

    pub(super) fn set_log_start(&mut self, log_start: Offset) {
        Arc::make_mut(&mut self.view).log_start = log_start;
        self.forget_aborted_below(log_start);
    }

    /// No replica serves aborted records below `offset` any more.
    pub(super) fn forget_aborted_below(&mut self, offset: Offset) {
        if let Some(rest) = self.view.aborted.trimmed(offset) {
            Arc::make_mut(&mut self.view).aborted = Arc::new(rest);
        }
    }

    /// Chunks know the aborted transactions of the records below `offset`.
    pub(super) fn move_aborted_below(&mut self, offset: Offset) {
        Arc::make_mut(&mut self.view).moved_below = offset;
        self.forget_aborted_below(offset);
    }

    pub(super) fn without_fences(&self) -> Self {
        Self {
            view: Arc::clone(&self.view),
            fences: BTreeMap::new(),
        }
    }

    pub(super) fn forget_open(&mut self) {
        Arc::make_mut(&mut self.view).open.clear();
    }

    /// Adds aborted transactions that it may have forgotten, as far as readers need them.
    pub(super) fn remember(&mut self, aborted: &[Arc<AbortedIndex>]) {
        let view = Arc::make_mut(&mut self.view);
        let all = aborted.iter().chain([&view.aborted]).map(Arc::as_ref);
        let from = view.log_start.max(view.moved_below);
        view.aborted = Arc::new(AbortedIndex::union(all, from));
    }

    pub(super) fn fence_count(&self) -> usize {
        self.fences.len()
    }

    pub(super) fn fenced_producers(&self) -> impl Iterator<Item = ProducerId> {
        self.fences.keys().copied()
    }

    /// Whether a producer has no open transaction, and has ended none after `time`.
    pub(super) fn is_idle_since(&self, id: ProducerId, time: Timestamp) -> bool {
        let noted = self.fences.get(&id).map(|(_, noted)| noted);
        noted.is_none_or(|noted| noted.is_some_and(|noted| noted <= time))
            && self.view.open_of(id).is_none()
    }

    pub(super) fn forget(&mut self, ids: &[ProducerId]) {
        for id in ids {
            self.fences.remove(id);
        }
    }

    pub(super) fn wants_time(&self) -> bool {
        self.fences.values().any(|(_, noted)| noted.is_none())
    }

    pub(super) fn note_time(&mut self, now: Timestamp) {
        for (_, noted) in self.fences.values_mut() {
            noted.get_or_insert(now);
        }
    }

    /// The table for a snapshot; `None` if it is empty.
    pub(super) fn encode(&self) -> Option<wire::PartitionTransactions> {
        let open = self.view.open.iter().map(OpenTransaction::encode);
        let fences = self
            .fences
            .iter()
            .map(|(id, (fence, noted))| wire::ProducerFence {
                producer: Some(Producer::new(id.0, fence.epoch.0).into()),
                number: fence.number,
                noted_ms: noted.map(|noted| noted.0),
                is_announced: fence.is_announced,
            });
        let table = wire::PartitionTransactions {
            open: open.collect(),
            aborted: self.view.aborted.encode(),
            fences: fences.collect(),
        };
        (table != wire::PartitionTransactions::default()).then_some(table)
    }

    pub(super) fn decode(
        table: wire::PartitionTransactions,
        log_start: Offset,
        moved_below: Offset,
    ) -> Result<Self, String> {
        let open = table.open.into_iter().map(OpenTransaction::decode);
        let fences = table.fences.into_iter().map(|stored| {
            let Producer { id, epoch } = Producer::decode(stored.producer)?;
            let fence = Fence {
                epoch,
                number: stored.number,
                is_announced: stored.is_announced,
            };
            Ok((id, (fence, stored.noted_ms.map(Timestamp))))
        });
        let view = TransactionView {
            open: open.collect::<Result<_, _>>()?,
            aborted: Arc::new(AbortedIndex::decode(&table.aborted)?),
            moved_below,
            log_start,
        };
        Ok(Self {
            view: Arc::new(view),
            fences: fences.collect::<Result<_, String>>()?,
        })
    }
}

impl ProposedStatuses {
    pub(super) fn get(&self, id: ProducerId) -> Option<Status> {
        let last = self.0.iter().rfind(|(_, producer, _)| *producer == id);
        last.map(|(_, _, status)| *status)
    }

    pub(super) fn push(&mut self, index: RaftIndex, id: ProducerId, status: Status) {
        self.0.push_back((index, id, status));
    }

    pub(super) fn applied(&mut self, index: RaftIndex) {
        while self.0.pop_front_if(|(at, ..)| *at <= index).is_some() {}
    }

    pub(super) fn retract(&mut self, from: RaftIndex) {
        self.0.retain(|(at, ..)| *at < from);
    }
}
