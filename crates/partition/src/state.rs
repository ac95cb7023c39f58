//! The applied state of a partition: what its log says up to the applied index, the same on every
//! replica. Only how far back a producer's retries are recognized may differ: see
//! `ProducerTable::store`.

use std::sync::Arc;

use bytes::Bytes;
use highwater_consensus::machine::{BatchFacts, Timestamp};
use highwater_proto::ProducerId;
use highwater_proto::batch::{BatchHeader, TimestampType};
use highwater_proto::internal::v1 as wire;
use highwater_proto::loss::{Loss, LossCause, Losses};
use highwater_proto::transaction::Marker;
use highwater_proto::wire::Wire;
use highwater_storage::{Frame, FrameKind, Offset, Term, frame_bytes};
use prost::Message;

use super::compaction::{CleaningNote, DeleteHorizon};
use super::evicted::EvictedProducers;
use super::marks::TimeMarks;
use super::producer_limits::ProducerCount;
use super::producers::{ProducerSummary, ProducerTable, StoredBatch};
use super::queue::{self, Queues};
use super::remote::{ErasureChecked, Object, Remote};
use super::transactions::{Announcement, TransactionTable};

/// Form of the events that this program writes and understands.
pub(super) const VERSION: u32 = 1;
/// The version of the snapshots that this program writes. It reads all earlier versions too.
const SNAPSHOT_VERSION: u32 = 4;

/// The replicated state.
///
/// Invariants: `log_start <= next_offset`; neither ever goes back.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    /// Offset that the next record gets.
    pub next_offset: Offset,
    /// First offset held.
    pub log_start: Offset,
    /// Idempotent producers.
    pub producers: ProducerTable,
    /// Those that made room for others lately.
    pub evicted: EvictedProducers,
    /// Their transactions.
    pub transactions: TransactionTable,
    /// When the records were in the log. Readers hold it, too.
    pub marks: Arc<TimeMarks>,
    /// Which tombstones may be removed.
    pub delete_horizon: Arc<DeleteHorizon>,
    /// What is in object storage.
    pub remote: Arc<Remote>,
    /// The progress of share groups.
    pub queues: Arc<Queues>,
    /// The offsets that were skipped because their records may be lost.
    pub losses: Arc<Losses>,
}

/// A snapshot that no known version wrote.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the partition's snapshot cannot be used: {reason}")]
pub struct BadSnapshot {
    /// What is wrong with it.
    pub reason: String,
}

impl State {
    /// The first offset of the oldest open transaction, or the next offset if none is open. Never
    /// below the log start.
    pub fn last_stable_offset(&self) -> Offset {
        let stable = self.transactions.view().stable_offset(self.next_offset);
        stable.max(self.log_start)
    }

    pub(super) fn producer_count(&self) -> ProducerCount {
        ProducerCount {
            remembered: self.producers.len(),
            evicted: self.evicted.count(),
        }
    }

    /// The producers that a snapshot remembers, by id.
    ///
    /// # Errors
    /// [`BadSnapshot`] when no known version wrote it.
    pub fn producers_in(
        snapshot: &[u8],
        now: Timestamp,
    ) -> Result<Vec<ProducerSummary>, BadSnapshot> {
        let state = Self::decode(snapshot)?;
        Ok(state.producers.summaries(now, state.transactions.view()))
    }

    /// Applies an entry as the log stores it. The error says why it is invalid.
    pub(super) fn apply_frame(&mut self, frame: &Frame) -> Result<(), String> {
        match frame.kind {
            FrameKind::Batch => BatchHeader::parse(&frame.payload)
                .map_err(|error| error.to_string())
                .and_then(|header| self.apply_batch(frame.base_offset, &(&header).into())),
            FrameKind::Events => self.apply_events(&frame.payload),
            _ => self.apply_lost(frame.base_offset, frame.offset_count),
        }
    }

    /// Applies the batch at `base_offset`. The error says why it is invalid.
    pub(super) fn apply_batch(
        &mut self,
        base_offset: Offset,
        facts: &BatchFacts,
    ) -> Result<(), String> {
        self.check_base(base_offset)?;
        // Markers are no part of a producer's sequence.
        if let Some(stamp) = facts.producer.as_ref().filter(|_| !facts.is_control) {
            let evicted = self.evicted.remove(stamp.id);
            self.producers
                .store(stamp, stored_batch(facts, base_offset), evicted);
        }
        self.transactions.apply_batch(base_offset, facts);
        self.next_offset = base_offset.plus(facts.offset_count);
        Ok(())
    }

    /// Applies a range of lost records, whose offsets stay used.
    ///
    /// Sequences and producer expiries in that range are lost too, so a producer's state is reset
    /// if its next batch is not consecutive; see [`ProducerTable::store`].
    pub(super) fn apply_lost(
        &mut self,
        base_offset: Offset,
        offset_count: u32,
    ) -> Result<(), String> {
        self.check_base(base_offset)?;
        self.skip_to(base_offset.plus(offset_count), LossCause::Failure);
        Ok(())
    }

    /// Continues at `end`, and notes the offsets before it as a loss.
    pub(super) fn skip_to(&mut self, end: Offset, cause: LossCause) {
        if end > self.next_offset {
            let offsets = self.next_offset.0..end.0;
            Arc::make_mut(&mut self.losses).add(Loss { offsets, cause });
            self.next_offset = end;
        }
    }

    fn check_base(&self, base_offset: Offset) -> Result<(), String> {
        if base_offset == self.next_offset {
            return Ok(());
        }
        Err(format!(
            "it begins at offset {base_offset}, the next is {}",
            self.next_offset
        ))
    }

    /// Applies encoded events, all or none. The error says why no correct leader of a known version
    /// wrote them.
    pub(super) fn apply_events(&mut self, data: &[u8]) -> Result<(), String> {
        let events = decode_events(data)?;
        if let Some(Recorded { object, .. }) = &events.recorded
            && object.span.offsets.end > self.next_offset
        {
            return Err(format!("{object} ends beyond offset {}", self.next_offset));
        }
        if let Some(event) = &events.queue {
            event.check(self.next_offset)?;
        }
        if let Some(log_start) = events.log_start {
            if log_start < self.log_start || log_start > self.next_offset {
                return Err(format!(
                    "log start {log_start} is not in {}..={}",
                    self.log_start, self.next_offset
                ));
            }
            self.trim(log_start);
        }
        if let Some(recorded) = events.recorded {
            let end = recorded.object.span.offsets.end;
            let remote = Arc::make_mut(&mut self.remote);
            if let Some(first_number) = recorded.replaces_with_names_from {
                remote.replace(recorded.object, first_number, self.log_start);
            } else if remote.record(recorded.object, self.log_start)
                && recorded.moves_aborted
                && end > self.transactions.view().moved_below
            {
                self.transactions.move_aborted_below(end);
            }
        }
        if let Some(checked) = events.erasure_checked {
            Arc::make_mut(&mut self.remote).note_checked(checked);
        }
        if let Some(event) = events.queue {
            let bytes = frame_bytes(u32::try_from(data.len()).unwrap_or(u32::MAX));
            Arc::make_mut(&mut self.queues).apply(event, bytes, self.log_start, self.next_offset);
        }
        if let Some(marker) = &events.marker {
            self.transactions.apply_marker(marker, self.next_offset);
        }
        if let Some(announced) = events.announced {
            self.transactions.apply_announcement(announced);
        }
        for id in events.expired.iter().filter(|_| events.are_evicted) {
            if let Some(progress) = self.producers.progress(*id) {
                self.evicted.insert(*id, progress);
            }
        }
        self.transactions.forget(&events.expired);
        self.producers.forget(events.expired);
        if let Some(note) = events.cleaning {
            Arc::make_mut(&mut self.delete_horizon).apply(note);
            self.transactions.forget_aborted_below(note.clean_offset);
        }
        if let Some(now) = events.noted {
            self.producers.note_time(now);
            self.evicted.note_time(now);
            self.transactions.note_time(now);
            Arc::make_mut(&mut self.marks).note(self.next_offset, now);
        }
        Ok(())
    }

    pub(super) fn trim(&mut self, log_start: Offset) {
        self.log_start = log_start;
        Arc::make_mut(&mut self.marks).forget_below(log_start);
        self.transactions.set_log_start(log_start);
        if self.remote.has_expired(log_start) {
            Arc::make_mut(&mut self.remote).forget_below(log_start);
        }
        if !self.queues.is_unused() {
            Arc::make_mut(&mut self.queues).trim(log_start, &self.losses);
        }
        if !self.losses.is_empty() {
            Arc::make_mut(&mut self.losses).forget_below(log_start.0);
        }
    }

    /// The state as bytes; equal states give equal bytes.
    pub(super) fn encode(&self) -> Bytes {
        let transactions = self.transactions.encode();
        let delete_horizon = self.delete_horizon.encode();
        let remote = self.remote.encode(self.transactions.view().moved_below);
        let queues = self.queues.encode();
        let snapshot = wire::PartitionSnapshot {
            version: SNAPSHOT_VERSION,
            transactions,
            next_offset: self.next_offset.0,
            log_start: self.log_start.0,
            producers: self.producers.encode(),
            evicted_producers: self.evicted.encode(),
            time_marks: Some(self.marks.encode()),
            delete_horizon,
            remote,
            queues,
            losses: Losses::encode(&self.losses),
        };
        snapshot.encode_to_vec().into()
    }

    /// Decodes a snapshot; an empty one means a new partition.
    pub(super) fn decode(snapshot: &[u8]) -> Result<Self, BadSnapshot> {
        if snapshot.is_empty() {
            return Ok(Self::default());
        }
        let bad = |reason: String| BadSnapshot { reason };
        let snapshot =
            wire::PartitionSnapshot::decode(snapshot).map_err(|error| bad(error.to_string()))?;
        if !(1..=SNAPSHOT_VERSION).contains(&snapshot.version) {
            return Err(bad(format!("version {} is not known", snapshot.version)));
        }
        let next_offset = Offset(snapshot.next_offset);
        let marks = match snapshot.time_marks {
            Some(marks) => TimeMarks::decode(&marks).map_err(bad)?,
            None => TimeMarks::undated(next_offset),
        };
        let log_start = Offset(snapshot.log_start);
        let transactions = snapshot.transactions.unwrap_or_default();
        let remote = snapshot.remote.unwrap_or_default();
        let moved_below = Offset(remote.aborted_moved_below);
        let state = Self {
            next_offset,
            log_start,
            transactions: TransactionTable::decode(transactions, log_start, moved_below)
                .map_err(bad)?,
            remote: Arc::new(Remote::decode(remote).map_err(bad)?),
            queues: Arc::new(Queues::decode(snapshot.queues).map_err(bad)?),
            losses: Arc::new(Losses::decode(snapshot.losses).map_err(bad)?),
            producers: ProducerTable::decode(snapshot.producers).map_err(bad)?,
            evicted: EvictedProducers::decode(&snapshot.evicted_producers).map_err(bad)?,
            marks: Arc::new(marks),
            delete_horizon: Arc::new(DeleteHorizon::decode(snapshot.delete_horizon).map_err(bad)?),
        };
        state.check().map_err(bad)?;
        Ok(state)
    }

    /// Checks what holds after any log: before a snapshot is stored, and after one is read.
    pub(super) fn check(&self) -> Result<(), String> {
        if self.log_start > self.next_offset {
            return Err("its log start lies beyond its next offset".to_owned());
        }
        if self.losses.epoch() > self.next_offset.0 {
            return Err("its latest loss ends beyond its next offset".to_owned());
        }
        self.producers.check(self.next_offset)?;
        self.queues.check(self.log_start, self.next_offset)?;
        self.remote.check(self.log_start..self.next_offset)?;
        if self.transactions.view().moved_below > self.remote.end().max(self.log_start) {
            return Err("no chunk has the aborted transactions that it has moved".to_owned());
        }
        self.transactions.view().check(self.next_offset)
    }
}

/// What is remembered of a batch for its producer.
pub(super) fn stored_batch(facts: &BatchFacts, base_offset: Offset) -> StoredBatch {
    let sequence = facts
        .producer
        .map(|stamp| stamp.sequence)
        .unwrap_or_default();
    let by_leader = facts.timestamp_type == TimestampType::LogAppendTime;
    StoredBatch {
        sequence,
        // As it was sent it had a record for each offset, whatever is left of them.
        record_count: facts.offset_count,
        base_offset,
        log_append_time: by_leader.then_some(Timestamp(facts.max_timestamp_ms)),
    }
}

/// The events of one entry, taken together.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Events {
    /// New log start.
    pub(super) log_start: Option<Offset>,
    /// The end of a transaction.
    pub(super) marker: Option<Marker>,
    /// The number of a transaction that is about to open.
    pub(super) announced: Option<Announcement>,
    /// Producers to forget.
    pub(super) expired: Vec<ProducerId>,
    /// Whether they make room for another.
    pub(super) are_evicted: bool,
    /// The leader's clock.
    pub(super) noted: Option<Timestamp>,
    /// How far all replicas have compacted.
    pub(super) cleaning: Option<CleaningNote>,
    /// An object that is in the bucket.
    pub(super) recorded: Option<Recorded>,
    /// The leader's part of an erasure is done.
    pub(super) erasure_checked: Option<ErasureChecked>,
    /// A change of a queue.
    pub(super) queue: Option<queue::Event>,
}

/// The event that records an object.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Recorded {
    pub(super) object: Object,
    /// Whether the state forgets the aborted transactions that end in or before it.
    pub(super) moves_aborted: bool,
    /// Set for a [`Replacement`](crate::remote::Replacement), to its first number.
    pub(super) replaces_with_names_from: Option<u64>,
}

impl Events {
    pub(super) fn encode(&self) -> Bytes {
        use wire::partition_event::Event;
        let mut events = Vec::new();
        if let Some(offset) = self.log_start {
            events.push(Event::LogStartSet(wire::LogStartSet { offset: offset.0 }));
        }
        if let Some(marker) = self.marker {
            events.push(Event::TransactionEnded(marker.into()));
        }
        if !self.expired.is_empty() {
            let producer_ids = self.expired.iter().map(|id| id.0).collect();
            events.push(Event::ProducersExpired(wire::ProducersExpired {
                producer_ids,
                evicted: self.are_evicted,
            }));
        }
        if let Some(now) = self.noted {
            events.push(Event::TimeNoted(wire::TimeNoted {
                timestamp_ms: now.0,
            }));
        }
        events.extend(
            self.cleaning
                .map(|note| Event::CleaningNoted(note.encode())),
        );
        events.extend(self.recorded.as_ref().map(|recorded| {
            Event::ObjectRecorded(wire::ObjectRecorded {
                object: Some(recorded.object.encode()),
                moves_aborted: recorded.moves_aborted,
                replaces_with_names_from: recorded.replaces_with_names_from,
            })
        }));
        if let Some(checked) = self.erasure_checked {
            events.push(Event::ErasureChecked(wire::ErasureChecked {
                round: checked.round,
                term: checked.term.0,
                uploaded_end: checked.uploaded_end.0,
            }));
        }
        events.extend(self.queue.as_ref().and_then(queue::Event::encode));
        let wrap = |event| wire::PartitionEvent { event: Some(event) };
        let message = wire::PartitionEvents {
            version: VERSION,
            events: events.into_iter().map(wrap).collect(),
            announced: self.announced.encode(),
        };
        message.encode_to_vec().into()
    }
}

/// Decodes the events of one entry. The error says what is not understood.
pub(super) fn decode_events(data: &[u8]) -> Result<Events, String> {
    use wire::partition_event::Event;
    let message = wire::PartitionEvents::decode(data).map_err(|error| error.to_string())?;
    if message.version != VERSION {
        return Err(format!(
            "events of version {} are not known",
            message.version
        ));
    }
    let mut events = Events {
        announced: Wire::decode(message.announced)?,
        ..Events::default()
    };
    for event in message.events {
        match event.event {
            Some(Event::LogStartSet(set)) => events.log_start = Some(Offset(set.offset)),
            Some(Event::TransactionEnded(marker)) => {
                events.marker = Some(Marker::decode(Some(marker))?);
            }
            Some(Event::ProducersExpired(expired)) => {
                events.are_evicted |= expired.evicted;
                events
                    .expired
                    .extend(expired.producer_ids.into_iter().map(ProducerId));
            }
            Some(Event::CleaningNoted(noted)) => events.cleaning = Some(Wire::decode(noted)?),
            Some(Event::TimeNoted(noted)) => events.noted = Some(Timestamp(noted.timestamp_ms)),
            Some(Event::ObjectRecorded(recorded)) => {
                events.recorded = Some(Recorded {
                    object: Object::decode(recorded.object.unwrap_or_default(), None)?,
                    moves_aborted: recorded.moves_aborted,
                    replaces_with_names_from: recorded.replaces_with_names_from,
                });
            }
            Some(Event::ErasureChecked(checked)) => {
                events.erasure_checked = Some(ErasureChecked {
                    round: checked.round,
                    term: Term(checked.term),
                    uploaded_end: Offset(checked.uploaded_end),
                });
            }
            Some(event @ (Event::QueueControlled(_) | Event::QueueStep(_))) => {
                events.queue = Some(queue::Event::decode(Some(event))?);
            }
            None => return Err("it holds an event of an unknown kind".to_owned()),
        }
    }
    Ok(events)
}
