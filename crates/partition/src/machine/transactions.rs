//! The rules for transactional batches and for the ends of transactions.

use highwater_consensus::machine::{BatchFacts, Decision, EntryKind, NewEntry, Timestamp};
use highwater_proto::batch::{self, BatchHeader, ProducerStamp};
use highwater_proto::transaction::{Marker, Outcome, Producer};
use highwater_proto::{ProducerId, Sequence};
use highwater_storage::{Offset, RaftIndex};

use super::{PartitionMachine, Response, Verification, events_entry};
use crate::error::Error;
use crate::state::Events;
use crate::transactions::{Announcement, OpenTransaction, Status};

/// What must precede the batch that opens a transaction.
#[derive(Default)]
pub(super) struct Opening {
    /// An earlier transaction of its producer that is still open, and is aborted.
    pub(super) orphan: Option<OpenTransaction>,
    announced: Option<Announcement>,
}

impl Opening {
    pub(super) fn entries(self) -> impl Iterator<Item = NewEntry> {
        let announcement = self.announced.map(|announced| {
            events_entry(&Events {
                announced: Some(announced),
                ..Events::default()
            })
        });
        let abort = self.orphan.map(control_batch);
        abort.into_iter().chain(announcement)
    }
}

impl PartitionMachine {
    /// A producer's transactions as the next decision must see them.
    pub(super) fn status(&self, id: ProducerId) -> Status {
        let applied = || self.state.transactions.status(id);
        self.statuses.get(id).unwrap_or_else(applied)
    }

    /// Refuses an epoch that a marker has ended.
    pub(super) fn check_fence(&self, stamp: &ProducerStamp) -> Result<(), Error> {
        let current = self.status(stamp.id).fence.epoch;
        if stamp.epoch >= current {
            return Ok(());
        }
        Err(Error::InvalidProducerEpoch {
            producer_id: stamp.id,
            found: stamp.epoch,
            current,
        })
    }

    /// Checks that a batch fits its producer's transaction.
    pub(super) fn check_transaction(
        &self,
        header: &BatchHeader,
        verified: Option<Verification>,
    ) -> Result<Opening, Error> {
        let Some(producer) = header.producer.map(Producer::from) else {
            return Ok(Opening::default());
        };
        let (Status { open, fence }, producer_id) = (self.status(producer.id), producer.id);
        if !header.transactional {
            return match open {
                None => Ok(Opening::default()),
                Some(_) => Err(Error::TransactionOpen { producer_id }),
            };
        }
        let number = verified.map_or(fence.number, |it| it.number);
        let continues = open.is_some_and(|open| open.may_be(producer, number));
        let limit = self.limits.max_aborted;
        match verified {
            _ if number < fence.number => Err(Error::TransactionEnded { producer_id }),
            _ if continues => Ok(Opening::default()),
            None => Err(Error::Unverified { producer_id }),
            Some(_) if self.state.transactions.view().aborted.len() >= limit => {
                Err(Error::TooManyAborted { limit })
            }
            Some(verified) => Ok(Opening {
                orphan: open,
                // An earlier announcement whose batch was lost must not count for this one.
                announced: (verified.shares_epoch || fence.is_announced).then_some(Announcement {
                    producer_id,
                    number,
                }),
            }),
        }
    }

    pub(super) fn decide_end(&self, marker: Marker) -> Decision<Response> {
        let Status { open, fence } = self.status(marker.producer.id);
        if marker.number < fence.number {
            return self.answer_when_applied(Response::TransactionEnded);
        }
        // An orphan of another epoch or number is no part of a commit.
        let aborted = open.filter(|open| {
            marker.outcome == Outcome::Abort || !open.may_be(marker.producer, marker.number)
        });
        let events = Events {
            marker: Some(marker),
            ..Events::default()
        };
        let mut entries = Vec::from_iter(aborted.map(control_batch));
        entries.push(NewEntry {
            kind: EntryKind::Events,
            data: events.encode(),
        });
        Decision::Propose {
            entries,
            response: Response::TransactionEnded,
        }
    }

    pub(super) fn decide_probe(&self, abort: Marker, sequence: Sequence) -> Decision<Response> {
        let Producer { id, epoch } = abort.producer;
        let is_open = self
            .status(id)
            .open
            .is_some_and(|open| open.producer == abort.producer);
        let progress = self.progress(&ProducerStamp {
            id,
            epoch,
            sequence,
        });
        if is_open && progress.is_some_and(|progress| progress.next == sequence) {
            return self.answer_when_applied(Response::BatchStored);
        }
        self.decide_end(abort)
    }

    pub(super) fn decide_orphan(&self, orphan: OpenTransaction) -> Decision<Response> {
        if self.status(orphan.producer.id).open != Some(orphan) {
            return self.answer_when_applied(Response::TransactionEnded);
        }
        Decision::Propose {
            entries: vec![control_batch(orphan)],
            response: Response::OrphanAborted,
        }
    }

    /// Unlike a coordinator's marker, this one may come after its producer has gone on, and must
    /// not end the next transaction.
    pub(super) fn decide_lost_marker(
        &self,
        orphan: OpenTransaction,
        marker: Marker,
    ) -> Decision<Response> {
        if self.status(orphan.producer.id).open != Some(orphan) {
            return self.answer_when_applied(Response::TransactionEnded);
        }
        match self.decide_end(marker) {
            Decision::Propose { entries, .. } => Decision::Propose {
                entries,
                response: Response::OrphanCommitted,
            },
            ended @ Decision::Answer { .. } => ended,
        }
    }

    fn answer_when_applied(&self, response: Response) -> Decision<Response> {
        Decision::Answer {
            response,
            after: self.pending.last_index(),
        }
    }

    /// The producers that have neither written nor ended a transaction for `silence_ms`, and have
    /// none open.
    pub(super) fn idle_producers(&self, now: Timestamp, silence_ms: u64) -> Vec<ProducerId> {
        let (producers, transactions) = (&self.state.producers, &self.state.transactions);
        let since = Timestamp(now.0.saturating_sub_unsigned(silence_ms));
        let mut idle = producers.silent(now, silence_ms);
        idle.extend(
            transactions
                .fenced_producers()
                .filter(|id| !producers.contains(*id)),
        );
        idle.retain(|id| {
            transactions.is_idle_since(*id, since) && self.statuses.get(*id).is_none()
        });
        idle
    }

    pub(super) fn project_batch(
        &mut self,
        index: RaftIndex,
        first_offset: Offset,
        facts: &BatchFacts,
    ) {
        let Some(stamp) = facts.producer.filter(|_| facts.is_transactional) else {
            return;
        };
        let Status { open, mut fence } = self.status(stamp.id);
        if facts.is_control || open.is_none() {
            let open = (!facts.is_control).then(|| fence.open(stamp.into(), first_offset));
            self.statuses.push(index, stamp.id, Status { open, fence });
        }
    }

    pub(super) fn project_announcement(&mut self, index: RaftIndex, announced: Announcement) {
        let mut status = self.status(announced.producer_id);
        status.fence = status.fence.announcing(announced.number);
        self.statuses.push(index, announced.producer_id, status);
    }

    pub(super) fn project_marker(&mut self, index: RaftIndex, marker: &Marker) {
        let id = marker.producer.id;
        let fence = self.status(id).fence.after(marker);
        self.statuses.push(index, id, Status { open: None, fence });
    }
}

fn control_batch(aborted: OpenTransaction) -> NewEntry {
    let data = batch::abort_marker(aborted.producer);
    let header = BatchHeader::parse(&data).expect("the producer is that of a valid batch");
    NewEntry {
        kind: EntryKind::Batch(BatchFacts::from(&header)),
        data,
    }
}
