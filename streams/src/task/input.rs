//! One partition that a task reads: its buffered batches, its position and its watermark.

mod bounds;
mod fetching;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_client::partition_of_key;
use highwater_proto::batch::{Record, Records};

use self::bounds::Following;
use self::fetching::Fetching;
use super::chunk::{Events, Origin};
use super::timing::Timing;
use super::{MAX_BATCH_BYTES, Opening, Progress, Setup};
use crate::Time;
use crate::error::{Error, Result, catch_panic};
use crate::host::Host;
use crate::time::{Mark, Now, OrderKey, STRAGGLER_WAIT};
use crate::topology::{FetchFor, Loading, Reading, ToJson};

/// An input asks for more batches while it holds less than this.
const BUFFER_BYTES: usize = 256 << 10;

/// A key must fit the state log's key even if each of its bytes is escaped there.
const MAX_STATE_KEY_BYTES: usize = 16 << 10;

/// Why a stream cannot read a record without a value.
pub(crate) const NULL_VALUE: &str = "the value is null. `Topic::skip_nulls` leaves such records \
                                     out, and `App::stream_with_nulls` reads them";

/// Turns records into typed events.
pub(crate) trait Source: Send {
    /// Decodes a record. An event is held until `accept` or the next `decode`.
    fn decode(&mut self, record: &Record) -> Result<Decoded>;
    /// Adds the event decoded last to the chunk.
    fn accept(&mut self, time: Time, order: OrderKey, origin: Origin);
    /// Takes the chunk. The next one reuses the memory of `previous`.
    fn take(&mut self, previous: Option<Events>) -> Option<Events>;
}

pub(crate) enum Decoded {
    Event(Time),
    /// An event of a repartition topic that has brought its order key along.
    OrderedEvent(Time, OrderKey),
    Mark {
        sender: u16,
        mark: Mark,
        has_lag: bool,
    },
    Unreadable(String),
    /// The program leaves it out.
    Skipped,
}

/// Where a bounded run stops in a partition.
#[derive(Clone, Copy)]
pub(crate) struct End {
    pub(crate) offset: u64,
    /// The partition has further records. They may precede those of other partitions, so its bounds
    /// must not follow the others.
    pub(crate) has_more: bool,
}

impl End {
    /// The end of a partition that has no record from `offset` on.
    pub(crate) fn of_log(offset: u64) -> Self {
        Self {
            offset,
            has_more: false,
        }
    }
}

pub(crate) struct Input {
    pub(crate) topic: Arc<str>,
    /// The offset after the last processed record.
    pub(crate) position: u64,
    /// The index of its source in the stage's steps.
    pub(crate) step: usize,
    partition: u32,
    pub(super) is_table: bool,
    /// Its place among the inputs at one stream time.
    pub(super) rank: u16,
    /// How far its watermark is behind its stream time.
    disorder: Duration,
    following: Following,
    /// Its bounds can follow those of other partitions.
    has_neighbours: bool,
    /// In a backlog it does not run far ahead of the task's other inputs.
    pub(super) is_aligned: bool,
    pub(super) loading: Loading,
    /// It is the repartition topic of a table, and a later operator sorts its changes.
    has_sorted_changes: bool,
    /// The task's watermark depends on it.
    pub(super) counts: bool,
    pub(super) source: Box<dyn Source>,
    pub(super) timing: Timing,
    /// The task has committed nothing of this input, which so says nothing about the task's time.
    pub(super) is_joining: bool,
    /// The partition and the number of partitions, if a step relies on where the keys are.
    placement: Option<(u32, u32)>,
    /// It is a partition of a retry topic.
    is_retry: bool,
    to_json: Option<ToJson>,
    fetch: Option<(FetchFor, Arc<Host>)>,
    fetching: Option<Fetching>,
    keeps_state: bool,
    is_timed_by_value: bool,
    /// The next record.
    head: Option<(Record, Decoded)>,
    batches: VecDeque<Records>,
    buffered_bytes: usize,
    /// The size of the batches that a task with state has finished since it was last sealed.
    pub(super) absorbed_bytes: usize,
    /// The offset after everything that was received.
    received: u64,
    /// The leader had nothing more after the last batch.
    is_caught_up: bool,
    /// The end of the records that were there when the task started, once it is known.
    backlog_end: u64,
    /// For the repartition topic of a `load_first` table, the end of the changes that precede all
    /// events of this task. `u64::MAX` until it is known, and 0 for any other topic.
    load_end: u64,
    /// The time that it had reached when the task looked last, and since when.
    reached: (Time, Duration),
    /// A high watermark that the position has not reached yet, and when it was asked for.
    unconfirmed: Option<(u64, Now)>,
    /// The offset at which a bounded run stops.
    end: u64,
    /// See [`End::has_more`].
    has_more_after_end: bool,
}

impl Input {
    pub(super) fn open(
        opening: &Opening<'_>,
        step: usize,
        reading: &Reading,
        progress: Progress,
    ) -> Result<Self> {
        let Opening {
            plan, store, now, ..
        } = *opening;
        let stage = &plan.stages[opening.id.stage];
        let (planned, topic) = (&stage.steps[step], &reading.topic);
        let counts = stage.counts(planned);
        let needs = planned.needs;
        let is_checked = needs.placed_keys && reading.moved_format.is_none() && topic.checks_keys;
        let timing = Timing::open(plan, reading, store, progress, now)?;
        let wait = topic.time.max_delay.unwrap_or(STRAGGLER_WAIT);
        let wait = wait.min(plan.max_straggler_wait);
        let neighbours = &planned.neighbours;
        let awaits_load =
            planned.loading.goes_first() && reading.moved_format.is_some() && needs.frontier;
        Ok(Self {
            topic: Arc::clone(&topic.name),
            position: progress.offset,
            step,
            is_table: reading.is_table,
            partition: opening.id.partition,
            rank: planned.rank,
            disorder: planned.disorder,
            following: Following::new(wait, plan.writers.contains_key(&*topic.name)),
            has_neighbours: !neighbours.for_frontier.is_empty()
                || !neighbours.for_watermark.is_empty(),
            is_aligned: counts || needs.order,
            loading: planned.loading,
            has_sorted_changes: reading.is_table && reading.moved_format.is_some() && needs.order,
            counts,
            source: (reading.source)(&Setup::new(planned, store)),
            reached: (timing.reached(), now.elapsed),
            timing,
            is_joining: progress.is_joining,
            placement: (is_checked && planned.partitions > 1)
                .then_some((opening.id.partition, planned.partitions)),
            is_retry: false,
            to_json: reading.to_json,
            fetch: reading.fetch.clone().zip(Some(Arc::clone(opening.host))),
            fetching: None,
            is_timed_by_value: topic.is_timed_by_value,
            keeps_state: plan.state_topic(opening.id.stage).is_some(),
            head: None,
            batches: VecDeque::new(),
            buffered_bytes: 0,
            absorbed_bytes: 0,
            received: progress.offset,
            is_caught_up: false,
            backlog_end: u64::MAX,
            load_end: if awaits_load { u64::MAX } else { 0 },
            unconfirmed: None,
            end: u64::MAX,
            has_more_after_end: false,
        })
    }

    /// Makes it read a retry topic, whose records are like those of its own topic.
    pub(super) fn into_retry(mut self, topic: &Arc<str>) -> Self {
        self.topic = Arc::clone(topic);
        self.is_retry = true;
        self
    }

    pub(crate) fn is_moved(&self) -> bool {
        matches!(self.timing, Timing::Moved(_))
    }

    /// The value of a record of a moved topic, for people to read.
    pub(super) fn json_of(&self, record: &Record) -> Option<String> {
        let to_json = self.to_json?;
        catch_panic(|| to_json(record)).ok()?
    }

    pub(crate) fn received(&self) -> u64 {
        self.received
    }

    pub(crate) fn wants_more(&self) -> bool {
        self.buffered_bytes < BUFFER_BYTES && self.received < self.end
    }

    pub(crate) fn push(&mut self, batch: Bytes, now: Now) -> Result<()> {
        let records = Records::open(batch, MAX_BATCH_BYTES);
        let records = records.map_err(|source| Error::bad_batch(&self.topic, source))?;
        self.received = self.received.max(records.header().next_offset().0);
        self.buffered_bytes += records.body_bytes();
        self.batches.push_back(records);
        self.is_caught_up = false;
        if let Timing::Partition(time) = &mut self.timing {
            time.records_arrived(now);
        }
        Ok(())
    }

    /// Everything that can be read was received, and reading continues at `offset`.
    pub(crate) fn caught_up(&mut self, offset: u64) {
        self.received = self.received.max(offset);
        self.is_caught_up = true;
        self.backlog_end = self.backlog_end.min(self.received);
    }

    /// Whether it holds all events back until [`Input::end_load_at`] is called.
    pub(crate) fn awaits_load_end(&self) -> bool {
        self.load_end == u64::MAX
    }

    pub(crate) fn end_load_at(&mut self, offset: u64) {
        self.load_end = offset;
    }

    /// The first end stays, because the records beyond it may have been discarded.
    pub(super) fn end_at(&mut self, end: End) {
        self.end = self.end.min(end.offset);
        self.has_more_after_end |= end.has_more;
    }

    /// Whether a bounded run has yet to read it to its end.
    pub(crate) fn is_before_end(&self) -> bool {
        self.end < u64::MAX && !self.has_ended()
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.position >= self.end && self.head.is_none()
    }

    /// Whether it has yet to reach the end that its partition had when the task opened.
    pub(super) fn is_starting(&self) -> bool {
        self.backlog_end == u64::MAX && !self.has_ended()
    }

    /// The record that `peek` saw.
    pub(super) fn head(&self) -> Option<&Record> {
        self.head.as_ref().map(|(record, _)| record)
    }

    pub(super) fn has_head(&self) -> bool {
        self.head.is_some()
    }

    /// Whether records may be on their way, so that the other inputs have to wait.
    pub(super) fn is_awaited(&self) -> bool {
        // A task that fires timers or waits for calls does not look into the batches that arrive.
        let is_coming = !self.is_caught_up || !self.batches.is_empty() || self.fetching.is_some();
        self.head.is_none() && is_coming && !self.has_ended()
    }

    /// The time of the record that `peek` saw, which is `Time::MIN` if that is no event.
    #[inline]
    pub(super) fn head_time(&self) -> Option<Time> {
        self.head.as_ref().map(|(_, decoded)| match decoded {
            Decoded::Event(time) | Decoded::OrderedEvent(time, _) => *time,
            _ => Time::MIN,
        })
    }

    /// Whether it has input to process, or will have some from a task that has.
    pub(super) fn has_lag(&self) -> bool {
        self.has_head() || self.is_awaited() || self.timing.has_lagging_sender()
    }

    /// Whether it is behind `time` and on its way there: it has advanced within `patience`.
    pub(super) fn is_approaching(&mut self, time: Time, patience: Duration, now: Now) -> bool {
        let reached = self.timing.reached();
        if reached != self.reached.0 {
            self.reached = (reached, now.elapsed);
        }
        (self.counts || (self.is_aligned && self.is_moved()))
            && self.head.is_none()
            && !self.has_ended()
            && reached < time
            && now.elapsed < self.reached.1 + patience
    }

    /// Reads the next record, if there is one.
    #[inline]
    pub(super) fn peek(&mut self, now: Now) -> Result<()> {
        if self.fetching.is_some() {
            self.finish_fetching()?;
        } else if self.head.is_none() {
            self.read_head()?;
            self.decode_head()?;
            if let Some((_, Decoded::Unreadable(_))) = &self.head {
                self.begin_fetching()?;
            }
        }
        // The clock stops with the input, so that a bounded run comes to an end.
        let has_ended = self.has_ended();
        if let Timing::Processing(clock) = &mut self.timing
            && !has_ended
        {
            *clock = now.wall.max(*clock);
            if let Some((_, Decoded::Event(time))) = &mut self.head {
                *time = *clock;
            }
        }
        Ok(())
    }

    /// Decodes the record where it lies, because it is too large to move cheaply.
    fn decode_head(&mut self) -> Result<()> {
        let Some((record, decoded)) = &mut self.head else {
            return Ok(());
        };
        *decoded = if self.keeps_state
            && let Err(cause) = check_state_key(record.key.as_deref())
        {
            Decoded::Unreadable(cause)
        } else {
            match catch_panic(|| self.source.decode(record)) {
                // A retried event may be of a type that the program has dropped since.
                Ok(Err(error)) if self.is_retry => Decoded::Unreadable(error.to_string()),
                Ok(result) => result?,
                Err(panic) => Decoded::Unreadable(panic),
            }
        };
        // A delete has no value to take a time from, and keeps its place among the rows.
        if record.value.is_none()
            && self.is_table
            && self.is_timed_by_value
            && let (Decoded::Event(time), Timing::Partition(partition)) = (decoded, &self.timing)
        {
            *time = partition.known.stream_time;
        }
        Ok(())
    }

    /// Puts the next record into `head`, with a placeholder for [`Input::decode_head`] to replace.
    fn read_head(&mut self) -> Result<()> {
        while let Some(batch) = self.batches.front_mut() {
            match batch.next() {
                Some(Ok(record)) if (self.position..self.end).contains(&record.offset.0) => {
                    self.head = Some((record, Decoded::Event(Time::MIN)));
                    return Ok(());
                }
                Some(Ok(_)) => {}
                Some(Err(source)) => return Err(Error::bad_batch(&self.topic, source)),
                None => {
                    self.buffered_bytes -= batch.body_bytes();
                    self.absorbed_bytes += usize::from(self.keeps_state) * batch.body_bytes();
                    self.batches.pop_front();
                }
            }
        }
        self.position = self.position.max(self.received.min(self.end));
        Ok(())
    }

    /// Consumes the record that `peek` saw.
    #[inline]
    pub(super) fn pop(&mut self) -> (Record, Decoded) {
        let (record, decoded) = self.head.take().expect("the record was peeked at");
        self.position = record.offset.0 + 1;
        (record, decoded)
    }

    /// Fails if a step relies on the record being in the partition of its key, and it is not.
    #[inline]
    pub(super) fn check_placement(&self, record: &Record) -> Result<()> {
        if let Some(((own, partitions), key)) = self.placement.zip(record.key.as_deref())
            && partition_of_key(key, partitions) != own
        {
            return Err(Error::Misplaced {
                topic: self.topic.to_string(),
                partition: own,
                offset: record.offset.0,
            });
        }
        Ok(())
    }
}

#[inline]
pub(crate) fn check_state_key(key: Option<&[u8]>) -> Result<(), String> {
    if key.is_some_and(|key| key.len() > MAX_STATE_KEY_BYTES) {
        return Err(format!(
            "stateful operators take keys of up to {MAX_STATE_KEY_BYTES} bytes"
        ));
    }
    Ok(())
}

/// Visits the records of a batch, and returns the offset after it.
pub(crate) fn read_records(
    topic: &str,
    batch: Bytes,
    mut visit: impl FnMut(Record) -> Result<()>,
) -> Result<u64> {
    let damaged = |source| Error::bad_batch(topic, source);
    let mut records = Records::open(batch, MAX_BATCH_BYTES).map_err(damaged)?;
    records.try_for_each(|record| visit(record.map_err(damaged)?))?;
    Ok(records.header().next_offset().0)
}
