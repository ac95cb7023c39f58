//! Writes held events to the changelog as blocks, and reads them back.
//!
//! `highwater_streams_plan::held` has the format.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use highwater_proto::Offset;
use highwater_proto::batch::{BatchBuilder, Compression, Header, NewRecord, Record, Records};
use highwater_streams_plan::held::{Block, HeldEvent, RecordRef, SortKey, Source, block_prefix};

use super::queue::{Held, KeptOrigin};
use crate::error::{Error, Result, catch_panic};
use crate::metadata::Carried;
use crate::state::{Format, RoundTrips, parts};
use crate::task::chunk::Arrival;
use crate::task::outbox::MAX_HEADERS;
use crate::task::{Event, Input, MAX_BATCH_BYTES, Pass, Setup, StateLog};
use crate::time::OrderKey;
use crate::topic::key_bytes;
use crate::{BoxError, Key, Stored, Time};

/// A block is closed at this size. It is the unit that is loaded when the bound reaches it. Two
/// must fit into one batch of the changelog, or each would leave half a batch buffer unused.
const BLOCK_BYTES: usize = 240 << 10;
/// About what an event takes in a block besides its key, its value and its record.
const EVENT_OVERHEAD_BYTES: usize = 32;

/// The partitions that a task reads.
pub(crate) struct Sources<'a> {
    pub(crate) inputs: &'a [Input],
    pub(crate) partition: u32,
}

pub(super) struct StoredBlock {
    pub(super) number: u64,
    pub(super) bytes: usize,
    /// How many of its last events are still held. `None` if the task has not loaded it yet.
    pub(super) remaining: Option<usize>,
}

type VisitBlock<'a> = dyn FnMut(StoredBlock, HeldEvent<'_>) -> Result<()> + 'a;

/// Visits each block of an operator with its first event.
pub(super) fn scan(setup: &Setup<'_>, prefix: &str, visit: &mut VisitBlock<'_>) -> Result<()> {
    setup.store.scan(prefix.as_bytes(), &mut |key, value| {
        let value = parts::complete(setup.store, key, value)?;
        let parse = || -> Result<_, BoxError> {
            let number = str::from_utf8(&key[prefix.len()..])?.parse()?;
            let (count, first) = postcard::from_bytes::<(u64, HeldEvent<'_>)>(&value)?;
            if count == 0 {
                return Err("a block is empty".into());
            }
            Ok((number, first))
        };
        let (number, first) = parse().map_err(|error| unreadable(setup.name, &error))?;
        let block = StoredBlock {
            number,
            bytes: value.len(),
            remaining: None,
        };
        visit(block, first)
    })
}

fn unreadable(operator: &str, error: &BoxError) -> Error {
    Error::Incompatible(format!(
        "events that wait before operator `{operator}` cannot be read: {error}. If their type has \
         changed, convert them with `state_from`, or let the earlier program process them with \
         `App::catch_up`"
    ))
}

/// The blocks of one input of an operator.
pub(super) struct Blocks<V> {
    operator: String,
    is_left: bool,
    format: Format<V>,
    round_trips: RoundTrips,
}

/// Where the parts of one event are among the bytes that are gathered for a block.
struct Encoded {
    key: Option<Range<usize>>,
    value: Range<usize>,
    metadata: Range<usize>,
    record: Option<RecordRef>,
}

/// A block while its events are encoded.
#[derive(Default)]
struct Draft {
    bytes: Vec<u8>,
    events: Vec<Encoded>,
    records: BatchBuilder,
    /// The indexes of the task's inputs that the records are from.
    inputs: Vec<usize>,
    key: Vec<u8>,
}

impl<V: Stored> Blocks<V> {
    pub(super) fn new(setup: &Setup<'_>, is_left: bool) -> Self {
        Self {
            operator: setup.name.to_owned(),
            is_left,
            format: Format::new(setup.upgrades),
            round_trips: RoundTrips::default(),
        }
    }

    fn key(&self, number: u64) -> Vec<u8> {
        format!("{}{number}", block_prefix(&self.operator)).into_bytes()
    }

    fn read_value(&self, bytes: &[u8]) -> Result<V, BoxError> {
        // A panic of `state_from` is not the fault of the record that is being processed.
        catch_panic(|| self.format.read(bytes))?
    }

    /// Refuses a block that an earlier program has written with another type.
    pub(super) fn check_type(&self, event: &HeldEvent<'_>) -> Result<()> {
        let read = self.read_value(event.value).map(drop);
        read.map_err(|error| unreadable(&self.operator, &error))
    }

    pub(super) fn delete(&self, log: &mut StateLog, block: &StoredBlock) -> Result<(), BoxError> {
        parts::write(log, &self.key(block.number), None, block.bytes)
    }

    /// Writes a block of the first of these events, and returns how many it has.
    pub(super) fn write<K: Key>(
        &mut self,
        log: &mut StateLog,
        sources: &Sources<'_>,
        number: u64,
        events: &mut [Held<K, V>],
    ) -> Result<(StoredBlock, usize), BoxError> {
        let mut draft = Draft::default();
        for held in &*events {
            let start = draft.bytes.len();
            self.format.write(&held.event.value, &mut draft.bytes)?;
            let value = start..draft.bytes.len();
            let written = &draft.bytes[value.clone()];
            self.round_trips
                .note(&self.format, &held.event.value, written)?;
            let has_key = key_bytes(&held.event.key, &mut draft.key).is_some();
            draft.add(value, has_key, &held.origin)?;
            if draft.is_full() {
                break;
            }
        }
        let events = &mut events[..draft.events.len()];
        let keys = events
            .iter()
            .map(|held| (&held.event.order, held.event.time));
        let (bytes, batch) = draft.finish(sources, self.is_left, keys.collect())?;
        parts::write(log, &self.key(number), Some(&bytes), 0)?;

        // A record would otherwise keep the whole batch in memory that it has arrived in.
        let arrivals = events
            .iter_mut()
            .filter_map(|it| it.origin.arrival.as_mut());
        for (arrival, copy) in arrivals.zip(open_batch(batch)?) {
            arrival.record = Record {
                offset: arrival.record.offset,
                ..copy
            };
        }
        let block = StoredBlock {
            number,
            bytes: bytes.len(),
            remaining: None,
        };
        Ok((block, events.len()))
    }

    /// The events of a block that are still held. Those up to `opened_at` are not, if the block is
    /// older than the task.
    pub(super) fn read<K: Key>(
        &self,
        pass: &Pass<'_>,
        stored: &StoredBlock,
        opened_at: &SortKey,
    ) -> Result<VecDeque<Held<K, V>>> {
        let key = self.key(stored.number);
        let first_part = pass.store.get(&key)?.unwrap_or_default();
        let bytes = parts::complete(pass.store, &key, &first_part)?;
        let decode = || -> Result<_, BoxError> {
            let mut block: Block<'_> = postcard::from_bytes(&bytes)?;
            let released = match stored.remaining {
                Some(remaining) => block.events.len().saturating_sub(remaining),
                None => block.events.partition_point(|it| it.sort_key <= *opened_at),
            };
            let records = open_batch(Bytes::copy_from_slice(block.records))?;
            let mut events = VecDeque::with_capacity(block.events.len() - released);
            for event in block.events.drain(released..) {
                let origin = read_origin(pass, &event, &block.sources, &records)?;
                let order = OrderKey {
                    position: event.sort_key.position,
                    path: event.sort_key.path,
                };
                let key = K::read(event.key)?;
                let time = Time::from_millis(event.time_ms);
                let event = Event::computed(key, self.read_value(event.value)?, time, order);
                events.push_back(Held { event, origin });
            }
            Ok(events)
        };
        decode().map_err(|error| unreadable(&self.operator, &error))
    }
}

impl Draft {
    /// Adds an event whose value is among the bytes already, and whose key is in `self.key`.
    fn add(
        &mut self,
        value: Range<usize>,
        has_key: bool,
        origin: &KeptOrigin,
    ) -> Result<(), BoxError> {
        self.bytes.extend_from_slice(&self.key);
        let key = value.end..self.bytes.len();
        if let Some(carried) = origin.carried.clone() {
            let stored = carried.into_stored().unwrap_or_default();
            postcard::to_extend(&stored, &mut self.bytes)?;
        }
        let metadata = key.end..self.bytes.len();
        let arrival = origin.arrival.as_ref();
        let record = arrival.map(|it| self.add_record(it)).transpose()?;
        self.events.push(Encoded {
            key: has_key.then_some(key),
            value,
            metadata,
            record,
        });
        Ok(())
    }

    fn add_record(&mut self, Arrival { input, record }: &Arrival) -> Result<RecordRef, BoxError> {
        let known = self.inputs.iter().position(|known| known == input);
        let source = known.unwrap_or_else(|| {
            self.inputs.push(*input);
            self.inputs.len() - 1
        });
        let index = self.records.record_count();
        // That is too many to write already, so the rest need no memory.
        let headers: Vec<Header> = record.headers.iter().take(MAX_HEADERS + 1).collect();
        self.records.append(&NewRecord {
            timestamp_ms: record.timestamp_ms,
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &headers,
        })?;
        Ok(RecordRef {
            index,
            source: source.try_into()?,
            offset: record.offset.0,
        })
    }

    fn is_full(&self) -> bool {
        let overhead = self.events.len() * EVENT_OVERHEAD_BYTES;
        self.bytes.len() + self.records.batch_bytes() + overhead >= BLOCK_BYTES
    }

    /// The bytes of the block, and the batch of its records.
    fn finish(
        mut self,
        sources: &Sources<'_>,
        is_left: bool,
        keys: Vec<(&OrderKey, Time)>,
    ) -> Result<(Vec<u8>, Bytes), BoxError> {
        let mut batch = Bytes::new();
        if !self.records.is_empty() {
            batch = self.records.finish(Compression::None, None)?;
        }
        let events = self.events.into_iter().zip(keys);
        let events = events.map(|(event, (order, time))| HeldEvent {
            sort_key: SortKey {
                position: order.position,
                is_left,
                path: order.path.clone(),
            },
            time_ms: time.as_millis(),
            key: event.key.map(|key| &self.bytes[key]),
            value: &self.bytes[event.value],
            record: event.record,
            metadata: &self.bytes[event.metadata],
        });
        let inputs = self.inputs.iter().map(|index| &sources.inputs[*index]);
        let inputs = inputs.map(|input| Source {
            topic: input.topic.to_string(),
            partition: sources.partition,
            is_repartition_topic: input.is_moved(),
        });
        let block = Block {
            events: events.collect(),
            sources: inputs.collect(),
            records: &batch,
        };
        // Twice the estimate, so that the buffer need not grow.
        let overhead = 2 * block.events.len() * EVENT_OVERHEAD_BYTES;
        let mut bytes = Vec::with_capacity(self.bytes.len() + batch.len() + overhead);
        postcard::to_extend(&block, &mut bytes)?;
        Ok((bytes, batch))
    }
}

fn open_batch(batch: Bytes) -> Result<Vec<Record>, BoxError> {
    if batch.is_empty() {
        return Ok(Vec::new());
    }
    Ok(Records::open(batch, MAX_BATCH_BYTES)?.collect::<Result<_, _>>()?)
}

fn read_origin(
    pass: &Pass<'_>,
    event: &HeldEvent<'_>,
    sources: &[Source],
    records: &[Record],
) -> Result<KeptOrigin, BoxError> {
    let mut kept = KeptOrigin::default();
    if !event.metadata.is_empty() {
        let carried = Carried::from_stored(postcard::from_bytes(event.metadata)?);
        kept.carried = Some(Box::new(carried));
    }
    if let Some(place) = event.record {
        let missing = "an event names a record that its block lacks";
        let source = sources.get(place.source as usize).ok_or(missing)?;
        let record = Record {
            offset: Offset(place.offset),
            ..records.get(place.index as usize).ok_or(missing)?.clone()
        };
        let input = pass.inputs.iter().position(|it| *it.topic == source.topic);
        match input.filter(|_| source.partition == pass.partition()) {
            Some(input) => kept.arrival = Some(Arrival { input, record }),
            // After an upgrade or with another number of tasks, no dead letter could be replayed.
            None if kept.carried.is_none() => {
                let topic = (!source.is_repartition_topic).then_some(&*source.topic);
                let carried = Carried::of_record(&record, topic, source.partition, true);
                kept.carried = Some(Box::new(carried));
            }
            None => {}
        }
    }
    Ok(kept)
}
