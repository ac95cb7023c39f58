//! A simulated producer that sends its batches in order, with at most five in flight.

use std::collections::VecDeque;

use bytes::Bytes;
use highwater_consensus::GroupId;
use highwater_proto::batch::{
    BatchBuilder, BatchHeader, Compression, Header, NewRecord, ProducerStamp,
};
use highwater_proto::{ProducerEpoch, ProducerId, Sequence};

use super::chance::Chance;
use super::ledger::BatchNumber;
use super::node::TrueClock;
use super::plan::{NodeId, Plan};
use super::queues::DUE_HEADER;
use super::schedule::{MS, Time};

/// Batches from a producer's oldest that is not done to its newest, at most.
const MOST_IN_FLIGHT: u64 = 5;

/// Names one sending of one batch.
pub(super) type AttemptId = u64;

/// See the module's documentation.
#[derive(Debug)]
pub(super) struct Producer {
    pub(super) group: GroupId,
    /// `None` for one that sends each batch once, whatever becomes of it.
    id: Option<ProducerId>,
    next_sequence: Sequence,
    pub(super) pending: VecDeque<Pending>,
    /// Batches that it made.
    made: u64,
    /// The broker that it takes for the leader's.
    pub(super) target: NodeId,
    /// When the last that it sent arrives: its connection keeps the order.
    pub(super) last_arrival: Time,
    pub(super) is_resend_planned: bool,
}

/// A batch that is not done.
#[derive(Clone, Debug)]
pub(super) struct Pending {
    pub(super) number: BatchNumber,
    /// Its place among all batches of its producer.
    place: u64,
    pub(super) batch: Bytes,
    pub(super) header: BatchHeader,
    /// No offset below this is possible: that much was acknowledged when it was sent first.
    pub(super) floor: u64,
    /// The sending whose answer it waits for.
    pub(super) attempt: Option<AttemptId>,
}

impl Producer {
    pub(super) fn new(group: GroupId, id: Option<ProducerId>, target: NodeId) -> Self {
        Self {
            group,
            id,
            next_sequence: Sequence(0),
            pending: VecDeque::new(),
            made: 0,
            target,
            last_arrival: Time::default(),
            is_resend_planned: false,
        }
    }

    /// Its partition was recovered: it gives up what is not done, and takes a new id.
    pub(super) fn begin_anew(&mut self, group: GroupId) {
        let id = self.id.map(|id| ProducerId(id.0 + 1000));
        *self = Self::new(group, id, self.target);
    }

    pub(super) fn is_idempotent(&self) -> bool {
        self.id.is_some()
    }

    pub(super) fn may_send(&self) -> bool {
        let oldest = self
            .pending
            .front()
            .map_or(self.made, |oldest| oldest.place);
        self.made - oldest < MOST_IN_FLIGHT
    }

    /// Makes the next batch. It is to be given to [`Producer::push`] at once.
    ///
    /// For queues, most records have keys. Those behind the first, whose timestamp names the batch,
    /// are dated `now`, and some of them are due up to two seconds later.
    pub(super) fn make(
        &mut self,
        number: BatchNumber,
        chance: &mut Chance,
        plan: &Plan,
        now: Time,
    ) -> (Bytes, BatchHeader) {
        let mut builder = BatchBuilder::new();
        for _ in 0..chance.within(1..=4) {
            let bytes = usize::try_from(chance.within(1..=plan.max_value_bytes)).unwrap_or(1);
            let filler = u8::try_from(chance.next() % 256).unwrap_or(0);
            let (key, value) = ([filler % 50], vec![filler; bytes]);
            let is_tombstone = plan.compacts && filler >= 200;
            let has_key = plan.compacts || plan.erases || (plan.has_queues() && filler < 200);
            let clock = (plan.has_queues() && !builder.is_empty()).then(|| TrueClock::of(plan));
            let due = clock.filter(|_| filler.is_multiple_of(8)).map(|clock| {
                let due_ms = clock.at(now.plus(u64::from(filler) * 8 * MS));
                Header::new(DUE_HEADER, due_ms.to_string())
            });
            let record = NewRecord {
                timestamp_ms: clock.map_or(number.0.cast_signed(), |clock| clock.at(now)),
                key: has_key.then_some(&key),
                value: (!is_tombstone).then_some(&value),
                headers: due.as_slice(),
            };
            builder.append(&record).expect("small records fit");
        }
        let stamp = self.id.map(|id| ProducerStamp {
            id,
            epoch: ProducerEpoch(0),
            sequence: self.next_sequence,
        });
        let batch = builder
            .finish(Compression::None, stamp)
            .expect("it has a record");
        let header = BatchHeader::parse(&batch).expect("the builder writes headers");
        self.next_sequence = self.next_sequence.plus(header.record_count);
        (batch, header)
    }

    /// Takes the batch that was made last among those to be sent.
    pub(super) fn push(
        &mut self,
        number: BatchNumber,
        batch: Bytes,
        header: BatchHeader,
        floor: u64,
    ) {
        self.pending.push_back(Pending {
            number,
            place: self.made,
            batch,
            header,
            floor,
            attempt: None,
        });
        self.made += 1;
    }

    /// The batches that wait to be sent, oldest first.
    pub(super) fn unsent(&mut self) -> impl Iterator<Item = &mut Pending> {
        self.pending
            .iter_mut()
            .filter(|pending| pending.attempt.is_none())
    }

    /// A batch is done. False when it was before.
    pub(super) fn finish(&mut self, number: BatchNumber) -> bool {
        let before = self.pending.len();
        self.pending.retain(|pending| pending.number != number);
        self.pending.len() < before
    }

    /// An attempt failed: the batch is to be sent again.
    pub(super) fn give_up(&mut self, attempt: AttemptId) {
        for pending in &mut self.pending {
            if pending.attempt == Some(attempt) {
                pending.attempt = None;
            }
        }
    }
}
