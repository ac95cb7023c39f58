//! Sends dead letters in the two errands of the product: a step logs the courier with its next
//! batch, and another finishes the records once that is stored.
//!
//! A letter has the sum of its queue's partition and era as its key, and the record's offset as its
//! timestamp.

use std::sync::Arc;

use highwater_consensus::GroupId;
use highwater_machines::Error;
use highwater_partition::queue::{Courier, Draft, Queue};
use highwater_partition::{self as partition, Command, FirstSequence};
use highwater_proto::batch::{
    BatchBuilder, BatchHeader, Compression, NewRecord, ProducerStamp, Record,
};
use highwater_proto::{
    PartitionIndex, ProducerEpoch, ProducerId, Sequence, TopicId, TopicIdPartition,
};
use highwater_storage::Offset;

use super::eras::era_of;
use super::{DEAD_LETTER_GROUP, Work, refusal};
use crate::bug::Bug;
use crate::counts::Counter;
use crate::link::Step;
use crate::schedule::{MS, Time};
use crate::violation::Checked;

/// The most letters of a batch.
const LETTERS_AT_ONCE: usize = 8;
/// How long it waits for an answer before it sends a batch again, in microseconds.
const PATIENCE: u64 = 500 * MS;

/// The dead letters of one feeder, in one term.
#[derive(Default)]
pub(super) struct Post {
    errand: Option<Errand>,
    /// The id that it has drawn. A courier of an earlier term gets no new batch.
    producer: Option<ProducerId>,
}

/// A batch that is on its way.
struct Errand {
    call: u64,
    era: u64,
    courier: Arc<Courier>,
    by: Time,
}

/// What an errand has done, for the queue's next step.
pub(super) enum Report {
    Addressed {
        before: Option<Arc<Courier>>,
        courier: Courier,
    },
    Posted(Arc<Courier>),
}

impl Post {
    /// Takes the answer to the batch that is on its way, or begins the next errand.
    pub(super) fn turn(&mut self, queue: &Queue, work: &Work) -> Checked<Option<Report>> {
        let Some(errand) = self.errand.take() else {
            return Ok(self.begin(queue, work));
        };
        match work.link.answered(errand.call) {
            Some(Ok(_) | Err(Error::Partition(partition::Error::DuplicateSequence { .. }))) => {
                let mut eras = work.eras.borrow_mut();
                if !eras.judge(errand.era).posted(&errand.courier.offsets) {
                    work.link.count(Counter::RepeatedLetters);
                }
                return Ok(Some(Report::Posted(errand.courier)));
            }
            Some(Err(error)) => drop(refusal(error)?),
            None => self.errand = Some(errand).filter(|it| work.link.now() < it.by),
        }
        Ok(None)
    }

    fn begin(&mut self, queue: &Queue, work: &Work) -> Option<Report> {
        let offsets = Vec::from_iter(queue.dead().take(LETTERS_AT_ONCE));
        if offsets.is_empty() {
            return None;
        }
        let before = queue.courier().cloned();
        if let Some(courier) = before.clone().filter(|it| !it.offsets.is_empty()) {
            let era = era_of(queue.version());
            let step = Step::Partition(DEAD_LETTER_GROUP, append(&courier, era, work));
            let (call, by) = (work.link.post(step), work.link.now().plus(PATIENCE));
            self.errand = Some(Errand {
                call,
                era,
                courier,
                by,
            });
            return None;
        }
        let (producer, sequence) = match &before {
            Some(own) if self.producer == Some(own.producer) => (own.producer, own.sequence),
            _ => (ProducerId(work.link.new_id().cast_signed()), Sequence(0)),
        };
        self.producer = Some(producer);
        let courier = Courier {
            producer,
            target: TopicIdPartition {
                topic: TopicId::default(),
                index: PartitionIndex(0),
            },
            sequence,
            offsets,
        };
        Some(Report::Addressed { before, courier })
    }
}

impl Report {
    pub(super) fn tell(self, draft: &mut Draft<'_>) {
        match self {
            Self::Addressed { before, courier } => draft.address(before.as_ref(), courier),
            Self::Posted(courier) => draft.posted(&courier),
        }
    }
}

/// The era and the offset of the record that a letter is about, if that is one of `source`.
pub(super) fn subject(letter: &Record, source: GroupId) -> Option<(u64, Offset)> {
    let key = u64::from_be_bytes(letter.key.as_deref()?.try_into().ok()?);
    let (era, offset) = (era_of(key), Offset(letter.timestamp_ms.unsigned_abs()));
    (key == era + source.0).then_some((era, offset))
}

fn append(courier: &Courier, era: u64, work: &Work) -> Command {
    let (mut builder, key) = (BatchBuilder::new(), (era + work.source.0).to_be_bytes());
    for offset in &courier.offsets {
        let letter = NewRecord {
            timestamp_ms: offset.0.cast_signed(),
            key: Some(&key),
            ..NewRecord::default()
        };
        builder.append(&letter).expect("small records fit");
    }
    let stamp = (work.bug != Some(Bug::LetterWithoutSequence)).then_some(ProducerStamp {
        id: courier.producer,
        epoch: ProducerEpoch(0),
        sequence: courier.sequence,
    });
    let batch = builder.finish(Compression::None, stamp);
    let batch = batch.expect("it has a record");
    Command::Produce {
        header: BatchHeader::parse(&batch).expect("the builder writes headers"),
        batch,
        first_sequence: FirstSequence::Any,
        transaction: None,
    }
}
