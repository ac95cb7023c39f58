//! The state transitions of one owner's transaction. They work on a copy, which the machine
//! proposes if it differs from the original.

use std::collections::BTreeMap;

use highwater_proto::transaction::{Outcome, Producer};
use highwater_proto::{ProducerId, Reason};

use super::{Answer, End, Init, Losses, Participants, Phase, Protocol, Transaction};

/// Why a step of a transaction is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// Nothing is known about the owner.
    #[error("no producer has used this transactional id or lane, or it has expired")]
    UnknownOwner,
    /// The owner has another producer id, or none.
    #[error("the producer id has expired or belongs to another owner: initialize a new producer")]
    UnknownProducer,
    /// The producer's epoch is outdated.
    #[error(
        "the producer's epoch is over: another producer has taken over, or the request is late"
    )]
    Fenced,
    /// The epoch ended with an abort.
    #[error(
        "the transaction was aborted, because of its timeout, by an operator or a recovery, or \
         when its member left the group: run it again"
    )]
    Aborted,
    /// The previous transaction is not complete.
    #[error("the previous transaction is still being completed: try again")]
    Concurrent,
    /// A partition or group was not added.
    #[error("the partition or group is not part of an open transaction of the producer: abort")]
    NotEnlisted,
    /// The request contradicts the state.
    #[error("there is no open transaction that could end this way: the state is {0:?}")]
    InvalidState(Phase),
    /// A limit is reached.
    #[error("{setting} ({limit}) is reached: use fewer, or raise the limit")]
    Limit {
        /// Its name.
        setting: &'static str,
        /// Its value.
        limit: usize,
    },
}

impl Error {
    /// The reason reported to clients.
    pub fn reason(&self) -> Reason {
        match self {
            Self::UnknownOwner => Reason::TransactionalIdNotFound,
            Self::UnknownProducer => Reason::InvalidProducerIdMapping,
            Self::Fenced | Self::Aborted => Reason::ProducerFenced,
            Self::Concurrent => Reason::ConcurrentTransactions,
            Self::NotEnlisted => Reason::TransactionAbortable,
            Self::InvalidState(_) => Reason::InvalidTxnState,
            Self::Limit { .. } => Reason::LimitExceeded,
        }
    }
}

impl Transaction {
    /// The state of a new owner.
    pub(crate) fn new(init: Init, now_ms: i64) -> Self {
        Self {
            producer: Producer::new(init.spare_id.0, 0),
            previous: init.previous,
            is_native: init.is_native,
            timeout_ms: init.timeout_ms,
            since_ms: now_ms,
            ..Self::default()
        }
    }

    pub(crate) fn init(&mut self, init: Init, now_ms: i64) -> Result<Answer, Error> {
        let is_repeated = init.previous.is_some() && init.previous == self.previous;
        if !is_repeated
            && init
                .previous
                .is_some_and(|previous| previous != self.producer)
        {
            return Err(Error::Fenced);
        }
        if self.phase == Phase::Ongoing {
            self.abort(now_ms);
        }
        // A new producer has to wait for the completion, and the old one must not resume first.
        if self.phase.is_ending() {
            if init.previous.is_none() {
                self.previous = None;
            }
            return Ok(Answer::Refused(Error::Concurrent.into()));
        }
        if !is_repeated {
            *self = Self {
                producer: self.producer.bumped(),
                number: self.number,
                ..Self::new(init, now_ms)
            };
        }
        self.hand_out(Some(init.spare_id))
    }

    /// The open transaction with only those of the `asked` participants that are new.
    pub(crate) fn enlist(
        &self,
        producer: Producer,
        asked: &Participants,
        losses: &Losses,
        now_ms: i64,
    ) -> Result<Self, Error> {
        self.check(producer)?;
        let participants = Participants {
            partitions: &asked.partitions - &self.participants.partitions,
            groups: &asked.groups - &self.participants.groups,
        };
        let mut addition = Self {
            participants,
            awaited: BTreeMap::new(),
            known_loss: losses.spared_until(self).unwrap_or(self.known_loss),
            ..*self
        };
        addition.begin(now_ms);
        Ok(addition)
    }

    pub(crate) fn verify(&self, producer: Producer, asked: &Participants) -> Result<Answer, Error> {
        // A batch that arrives while the transaction ends is late. It must not join the next one.
        self.check_producer(producer)?;
        if self.phase == Phase::Ongoing && self.participants.includes(asked) {
            return Ok(Answer::Number(self.number));
        }
        Err(Error::NotEnlisted)
    }

    /// Whether `end` is about a transaction that has been ended before.
    pub(crate) fn has_ended(&self, end: &End) -> bool {
        match end.protocol {
            Protocol::V1 => end.producer == self.producer && self.phase != Phase::Ongoing,
            Protocol::V2 => self.previous == Some(end.producer),
        }
    }

    /// Answers an end for which [`has_ended`](Self::has_ended) holds.
    pub(crate) fn repeat_end(&mut self, end: &End) -> Result<Answer, Error> {
        match (self.phase, end.protocol) {
            (Phase::Complete(outcome), _) if outcome == end.outcome => self.hand_out(end.spare_id),
            (Phase::Prepare(outcome), _) if outcome == end.outcome => Err(Error::Concurrent),
            (Phase::Staging, _) => Err(Error::Concurrent),
            (Phase::Empty, Protocol::V2) => Err(Error::Fenced),
            (_, Protocol::V2) if self.is_aborted() => Err(Error::Aborted),
            (phase, _) => Err(Error::InvalidState(phase)),
        }
    }

    pub(crate) fn end(&mut self, end: &End, now_ms: i64) -> Result<Answer, Error> {
        self.check(end.producer)?;
        if end.outcome == Outcome::Commit && self.phase != Phase::Ongoing && !self.is_native {
            return Err(Error::InvalidState(self.phase));
        }
        self.begin(now_ms);
        self.close(end.protocol);
        if end.awaited.is_empty() {
            self.decide(end.outcome, now_ms);
        } else {
            self.participants.partitions.extend(end.awaited.keys());
            (self.phase, self.awaited) = (Phase::Staging, end.awaited.clone());
        }
        self.hand_out(end.spare_id)
    }

    /// Aborts without the producer's consent.
    pub(crate) fn abort(&mut self, now_ms: i64) {
        self.begin(now_ms);
        self.close(Protocol::V2);
        self.decide(Outcome::Abort, now_ms);
    }

    /// Aborts the open transaction if a recovery may have lost a part of it: its commit would
    /// succeed without that part.
    pub(crate) fn review(&mut self, losses: &Losses, now_ms: i64) -> Answer {
        let Some(known_loss) = losses.spared_until(self) else {
            self.abort(now_ms);
            return Answer::Done;
        };
        self.known_loss = known_loss;
        Answer::Unchanged
    }

    /// Ends the producer id, because an unknown number of its epochs and transactions were lost.
    /// Partitions would take the batches of a repeated epoch for duplicates. An open transaction is
    /// aborted, since some of its partitions may be forgotten.
    pub(crate) fn retire(&mut self) {
        if self.phase == Phase::Ongoing {
            self.abort(self.since_ms);
        }
        self.producer = Producer::new(self.producer.id.0, i16::MAX);
        self.previous = None;
    }

    /// Whether the last transaction is aborted, and its producer id may be retired. An abort from
    /// before that is no surer: a deposed leader may have stored it while its successor committed.
    pub fn is_given_up(&self) -> bool {
        self.is_aborted() && self.producer.is_exhausted()
    }

    pub(crate) fn decide(&mut self, outcome: Outcome, now_ms: i64) {
        self.phase = Phase::Prepare(outcome);
        self.awaited.clear();
        if self.participants.count() == 0 {
            self.complete(outcome, now_ms);
        }
    }

    pub(crate) fn complete(&mut self, outcome: Outcome, now_ms: i64) {
        (self.phase, self.since_ms) = (Phase::Complete(outcome), now_ms);
        self.participants = Participants::default();
        self.number += 1;
    }

    fn begin(&mut self, now_ms: i64) {
        if self.phase != Phase::Ongoing {
            (self.phase, self.since_ms, self.previous) = (Phase::Ongoing, now_ms, None);
        }
    }

    fn close(&mut self, protocol: Protocol) {
        self.writer = self.producer;
        if protocol == Protocol::V2 {
            (self.previous, self.producer) = (Some(self.producer), self.producer.bumped());
        }
    }

    /// Answers with the current producer id and epoch, taking a new id if the epochs are exhausted.
    fn hand_out(&mut self, spare_id: Option<ProducerId>) -> Result<Answer, Error> {
        if self.producer.is_exhausted() {
            self.producer = Producer::new(spare_id.ok_or(Error::Fenced)?.0, 0);
        }
        Ok(Answer::Producer(self.producer))
    }

    /// Checks that `producer` may begin or continue a transaction now.
    fn check(&self, producer: Producer) -> Result<(), Error> {
        self.check_producer(producer)?;
        if self.phase.is_ending() {
            return Err(Error::Concurrent);
        }
        Ok(())
    }

    fn check_producer(&self, producer: Producer) -> Result<(), Error> {
        let is_previous = self.previous == Some(producer);
        if producer == self.producer && !producer.is_exhausted() {
            Ok(())
        } else if is_previous && self.is_aborted() {
            Err(Error::Aborted)
        } else if is_previous || producer.id == self.producer.id {
            Err(Error::Fenced)
        } else {
            Err(Error::UnknownProducer)
        }
    }

    fn is_aborted(&self) -> bool {
        matches!(
            self.phase,
            Phase::Prepare(Outcome::Abort) | Phase::Complete(Outcome::Abort)
        )
    }
}
