//! The partition's state machine.

mod admission;
mod command;
mod queues;
mod remote;
mod skip;
mod time_notes;
mod topic_limits;
mod transactions;

use bytes::{Bytes, BytesMut};
use highwater_consensus::machine::{
    BatchFacts, CommittedEntry, Decision, EntryKind, InvalidEntry, NewEntry, Refusal, Timestamp,
};
use highwater_proto::batch::{self, BatchHeader, ProducerStamp};
use highwater_storage::{Offset, RaftIndex};
use highwater_topic::{TimestampType, TopicConfig};

use self::admission::check_first;
use self::topic_limits::{check_size, check_timestamps};
use super::error::Error;
use super::pending::Pending;
use super::producer_limits::ProducerLimits;
use super::producers::{Progress, SequenceCheck};
use super::request_ids::is_request;
use super::state::{BadSnapshot, Events, State, decode_events, stored_batch};
use super::transactions::ProposedStatuses;

pub use command::{Command, FirstSequence, Response, TrimTo, Verification};
pub use topic_limits::{NO_TIMESTAMP, check_timestamp};

/// Limits on a partition's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// `producer.id.expiration.ms`: a producer that was silent for so long is forgotten. Longer
    /// than any client retries a batch.
    pub producer_expiration_ms: u64,
    /// `producer.id.expiration.min.ms`: the same while a partition holds more than three quarters
    /// of the producers that it may.
    pub producer_expiration_min_ms: u64,
    /// `transactions.max_aborted`: aborted transactions in the log, beyond which none may begin.
    pub max_aborted: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            producer_expiration_ms: 24 * 60 * 60 * 1_000,
            producer_expiration_min_ms: 15 * 60 * 1_000,
            max_aborted: 250_000,
        }
    }
}

/// A partition: applied state, this term's proposals, and the rules.
///
/// Followers have no proposals; there `pending` is empty. The state depends on the log alone.
#[derive(Debug)]
pub struct PartitionMachine {
    state: State,
    pending: Pending,
    statuses: ProposedStatuses,
    limits: Limits,
}

impl PartitionMachine {
    /// The machine whose applied state is `snapshot`; an empty one means a new partition.
    ///
    /// # Errors
    /// [`BadSnapshot`] when no known version wrote it.
    pub fn new(snapshot: &[u8], limits: Limits) -> Result<Self, BadSnapshot> {
        Ok(Self {
            state: State::decode(snapshot)?,
            pending: Pending::default(),
            statuses: ProposedStatuses::default(),
            limits,
        })
    }

    /// Takes the applied state of another replica of the partition, as of a later entry.
    ///
    /// # Errors
    /// Why it is no such state; nothing changed.
    pub fn restore(&mut self, snapshot: &[u8]) -> Result<(), String> {
        let later = State::decode(snapshot).map_err(|error| error.to_string())?;
        let now = &self.state;
        if later.next_offset < now.next_offset || later.log_start < now.log_start {
            return Err(format!(
                "the snapshot holds offsets {} to {}, which is less than {} to {}",
                later.log_start, later.next_offset, now.log_start, now.next_offset
            ));
        }
        (self.state, self.pending) = (later, Pending::default());
        self.statuses = ProposedStatuses::default();
        Ok(())
    }

    /// The applied state. Its next offset is the high watermark.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// The offset after everything applied and proposed.
    pub fn log_end(&self) -> Offset {
        self.pending.next_offset().unwrap_or(self.state.next_offset)
    }

    /// See [`Machine::decide`](highwater_consensus::machine::Machine::decide); `config` is the
    /// topic's configuration in force, and `limits` are those that this broker has for producers.
    ///
    /// # Errors
    /// Why the command is refused; nothing was written.
    pub fn decide(
        &self,
        config: &TopicConfig,
        limits: &ProducerLimits,
        command: Command,
        now: Timestamp,
    ) -> Result<Decision<Response>, Error> {
        match command {
            Command::Produce {
                batch,
                header,
                first_sequence,
                transaction,
            } => self
                .decide_produce(config, batch, &header, first_sequence, transaction, now)
                .and_then(|decision| self.with_room(decision, header.producer.as_ref(), limits)),
            Command::ProduceAt { offset, .. } if offset != self.log_end() => {
                Ok(answer_now(Response::LogEndsElsewhere))
            }
            Command::ProduceAt { batch, header, .. } => {
                self.decide_produce(config, batch, &header, FirstSequence::Zero, None, now)
            }
            Command::EndTransaction(marker) => Ok(self.decide_end(marker)),
            Command::Probe {
                abort,
                next_sequence,
            } => Ok(self.decide_probe(abort, next_sequence)),
            Command::AbortOrphan(orphan) => Ok(self.decide_orphan(orphan)),
            Command::CommitOrphan(orphan, marker) => Ok(self.decide_lost_marker(orphan, marker)),
            Command::Skip(offsets) => self.decide_skip(offsets),
            Command::NoteLoss => Ok(skip::propose(1)),
            Command::Trim { to } => self.decide_trim(to),
            Command::ExpireProducers { trusted } => Ok(self.decide_expiry(limits, trusted, now)),
            Command::NoteTime { trusted } => Ok(self.decide_note(trusted, now)),
            Command::NoteCleaned {
                clean_offset,
                trusted,
            } => Ok(self.decide_cleaned(config, clean_offset, trusted, now)),
            Command::RecordObject(object) => self.decide_record(*object, None),
            Command::ReplaceObject(new) => self.decide_record(new.object, Some(new.first_number)),
            Command::NoteErasureChecked(checked) => Ok(remote::propose_checked(checked)),
            Command::ControlQueue(control) => self.decide_control(control, now),
            Command::StepQueue(step) => self.decide_step(*step),
            // The replica answers it, if it leads.
            Command::Capture => Err(Refusal::NotLeader { leader: None }.into()),
            Command::ListProducers => Ok(answer_now(Response::Producers(
                self.state
                    .producers
                    .summaries(now, self.state.transactions.view()),
            ))),
        }
    }

    /// Duplicates are detected before size and timestamps are checked, so a retry of a stored batch
    /// succeeds even if the configuration has changed.
    fn decide_produce(
        &self,
        config: &TopicConfig,
        batch: Bytes,
        header: &BatchHeader,
        first: FirstSequence,
        transaction: Option<Verification>,
        now: Timestamp,
    ) -> Result<Decision<Response>, Error> {
        if let Some(stamp) = &header.producer
            && let Some(answer) = self.place(stamp, header.offset_count, first)?
        {
            return Ok(answer);
        }
        let opening = self.check_transaction(header, transaction)?;
        let base_offset = self.log_end().plus(opening.orphan.is_some().into());
        check_size(config, batch.len() as u64)?;
        let mut facts = BatchFacts::from(header);
        let data = match config.timestamp_type {
            TimestampType::CreateTime => {
                check_timestamps(config, header, now)?;
                batch
            }
            TimestampType::LogAppendTime => {
                facts.timestamp_type = batch::TimestampType::LogAppendTime;
                facts.max_timestamp_ms = now.0;
                stamp_with_append_time(batch, now)?
            }
        };
        let by_leader = config.timestamp_type == TimestampType::LogAppendTime;
        let entry = NewEntry {
            kind: EntryKind::Batch(facts),
            data,
        };
        Ok(Decision::Propose {
            entries: opening.entries().chain([entry]).collect(),
            response: Response::Produced {
                base_offset,
                log_append_time: by_leader.then_some(now),
                log_start: self.state.log_start,
            },
        })
    }

    /// Where an idempotent producer's batch belongs: `None` means append it.
    fn place(
        &self,
        stamp: &ProducerStamp,
        record_count: u32,
        first: FirstSequence,
    ) -> Result<Option<Decision<Response>>, Error> {
        self.check_fence(stamp)?;
        let Some(progress) = self.known_progress(stamp) else {
            return check_first(stamp, first).map(|()| None);
        };
        // The epoch of a request is a fingerprint: another one means that its key was used before.
        let check = if is_request(stamp.id) && stamp.epoch != progress.epoch {
            SequenceCheck::Fenced
        } else {
            progress.place(stamp, record_count)
        };
        match check {
            SequenceCheck::Next => Ok(None),
            SequenceCheck::Stored => self.duplicate(stamp, record_count).map(Some),
            SequenceCheck::OutOfOrder => Err(Error::OutOfOrderSequence {
                producer_id: stamp.id,
                epoch: stamp.epoch,
                expected: if stamp.epoch == progress.epoch {
                    progress.next
                } else {
                    highwater_proto::Sequence(0)
                },
                found: stamp.sequence,
            }),
            SequenceCheck::Fenced => Err(Error::InvalidProducerEpoch {
                producer_id: stamp.id,
                found: stamp.epoch,
                current: progress.epoch,
            }),
        }
    }

    /// The producer's progress in applied state and proposals.
    fn progress(&self, stamp: &ProducerStamp) -> Option<Progress> {
        let applied = || self.state.producers.progress(stamp.id);
        self.pending.progress(stamp.id).unwrap_or_else(applied)
    }

    /// The same, or else how far it had got when it was evicted.
    fn known_progress(&self, stamp: &ProducerStamp) -> Option<Progress> {
        let evicted = || self.evicted_progress(stamp.id);
        self.progress(stamp).or_else(evicted)
    }

    /// The answer to a batch that was sent before.
    fn duplicate(
        &self,
        stamp: &ProducerStamp,
        record_count: u32,
    ) -> Result<Decision<Response>, Error> {
        let pending = self.pending.duplicate(stamp, record_count);
        let (stored, after) = match pending {
            Some((stored, index)) => (stored, Some(index)),
            None => match self.state.producers.duplicate(stamp, record_count) {
                Some(stored) => (stored, None),
                None => {
                    return Err(Error::DuplicateSequence {
                        producer_id: stamp.id,
                        sequence: stamp.sequence,
                    });
                }
            },
        };
        let response = Response::Produced {
            base_offset: stored.base_offset,
            log_append_time: stored.log_append_time,
            log_start: self.state.log_start,
        };
        Ok(Decision::Answer { response, after })
    }

    fn decide_trim(&self, to: TrimTo) -> Result<Decision<Response>, Error> {
        let high_watermark = self.state.next_offset;
        let target = match to {
            TrimTo::Offset(offset) => offset,
            TrimTo::HighWatermark => high_watermark,
        };
        if target > high_watermark {
            return Err(Error::OffsetOutOfRange {
                offset: target,
                log_start: self.state.log_start,
                high_watermark,
            });
        }
        let proposed = self.pending.log_start();
        if target <= self.state.log_start {
            let response = Response::Trimmed {
                log_start: self.state.log_start,
            };
            return Ok(Decision::Answer {
                response,
                after: None,
            });
        }
        if let Some((log_start, index)) = proposed
            && target <= log_start
        {
            let response = Response::Trimmed { log_start };
            return Ok(Decision::Answer {
                response,
                after: Some(index),
            });
        }
        let events = Events {
            log_start: Some(target),
            ..Events::default()
        };
        let response = Response::Trimmed { log_start: target };
        Ok(propose_events(&events, response))
    }

    /// See [`Machine::proposed`](highwater_consensus::machine::Machine::proposed).
    ///
    /// # Panics
    /// On a batch that is not its producer's next. That stops the replica before the write.
    pub fn proposed(&mut self, index: RaftIndex, entry: &NewEntry) {
        let base_offset = self.log_end();
        match entry.kind {
            EntryKind::Batch(facts) => {
                let count = facts.offset_count;
                self.project_batch(index, base_offset, &facts);
                let producer = facts.producer.filter(|_| !facts.is_control).map(|stamp| {
                    let progress = Progress::proposed(self.known_progress(&stamp), &stamp, count);
                    (stamp.id, progress, stored_batch(&facts, base_offset))
                });
                let next_offset = base_offset.plus(count);
                self.pending.push_batch(index, next_offset, producer);
            }
            EntryKind::Events => {
                let events =
                    decode_events(&entry.data).expect("decide proposes events of this version");
                if let Some(marker) = &events.marker {
                    self.project_marker(index, marker);
                }
                if let Some(announced) = events.announced {
                    self.project_announcement(index, announced);
                }
                self.pending.push_events(index, base_offset, events);
            }
            EntryKind::Lost { offset_count } => {
                let next_offset = base_offset.plus(offset_count);
                self.pending.push_batch(index, next_offset, None);
            }
        }
    }

    /// See [`Machine::retract`](highwater_consensus::machine::Machine::retract).
    pub fn retract(&mut self, from: RaftIndex) {
        self.pending.retract(from);
        self.statuses.retract(from);
    }

    /// See [`Machine::apply`](highwater_consensus::machine::Machine::apply).
    ///
    /// # Errors
    /// [`InvalidEntry`] when no correct leader of a known version wrote the entry; the state is
    /// unchanged.
    pub fn apply(&mut self, entry: &CommittedEntry) -> Result<(), InvalidEntry> {
        let applied = match entry.kind {
            EntryKind::Batch(facts) => self.state.apply_batch(entry.base_offset, &facts),
            EntryKind::Events => self.state.apply_events(&entry.data),
            EntryKind::Lost { offset_count } => {
                self.state.apply_lost(entry.base_offset, offset_count)
            }
        };
        applied.map_err(|reason| InvalidEntry {
            index: entry.index,
            reason,
        })?;
        self.pending.applied(entry.index);
        self.statuses.applied(entry.index);
        Ok(())
    }

    /// See [`Machine::apply_lost`](highwater_consensus::machine::Machine::apply_lost).
    ///
    /// # Errors
    /// [`InvalidEntry`] when the hole does not begin where the log ends; the state is unchanged.
    pub fn apply_lost(
        &mut self,
        index: RaftIndex,
        base_offset: Offset,
        offset_count: u32,
    ) -> Result<(), InvalidEntry> {
        self.state
            .apply_lost(base_offset, offset_count)
            .map_err(|reason| InvalidEntry { index, reason })?;
        self.pending.applied(index);
        Ok(())
    }

    /// See [`Machine::snapshot`](highwater_consensus::machine::Machine::snapshot).
    pub fn snapshot(&self) -> Bytes {
        self.state.encode()
    }
}

fn answer_now(response: Response) -> Decision<Response> {
    Decision::Answer {
        response,
        after: None,
    }
}

fn propose_events(events: &Events, response: Response) -> Decision<Response> {
    Decision::Propose {
        entries: vec![events_entry(events)],
        response,
    }
}

fn events_entry(events: &Events) -> NewEntry {
    NewEntry {
        kind: EntryKind::Events,
        data: events.encode(),
    }
}

/// The only rewrite of a batch before the log. Copies it only if its bytes are shared.
fn stamp_with_append_time(batch: Bytes, now: Timestamp) -> Result<Bytes, Error> {
    let mut copy = BytesMut::from(batch);
    batch::set_log_append_time(&mut copy, now.0).map_err(|error| Error::Malformed {
        reason: error.to_string(),
    })?;
    Ok(copy.freeze())
}

#[cfg(test)]
mod tests;
