//! One partition that a task reads: its buffered batches, its position and its watermark.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use highwater_proto::batch::{Record, Records};
use highwater_streams_plan::HoldReason;

use super::chunk::{Events, Origin};
use super::{MAX_BATCH_BYTES, Progress, Setup, StateLog};
use crate::error::{Error, Result, catch_panic};
use crate::time::{Bounds, Mark, Now, PartitionTime, Senders};
use crate::topic::Clock;
use crate::topology::{Plan, Reading, ToJson};
use crate::{BoxError, Time};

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
    fn accept(&mut self, time: Time, origin: Origin);
    /// Takes the chunk. The next one reuses the memory of `previous`.
    fn take(&mut self, previous: Option<Events>) -> Option<Events>;
}

pub(crate) enum Decoded {
    Event(Time),
    Mark {
        sender: u16,
        mark: Mark,
    },
    Unreadable(String),
    /// The program leaves it out.
    Skipped,
}

enum Timing {
    Partition(PartitionTime),
    /// The highest reading of the clock.
    Processing(Time),
    Moved {
        senders: Senders,
        is_changed: bool,
    },
}

pub(crate) struct Input {
    pub(crate) topic: Arc<str>,
    /// The offset after the last processed record.
    pub(crate) position: u64,
    /// The index of its source in the stage's steps.
    pub(super) step: usize,
    pub(super) is_table: bool,
    pub(super) source: Box<dyn Source>,
    to_json: Option<ToJson>,
    keeps_state: bool,
    is_timed_by_value: bool,
    timing: Timing,
    /// The next record.
    head: Option<(Record, Decoded)>,
    batches: VecDeque<Records>,
    buffered_bytes: usize,
    /// The offset after everything that was received.
    received: u64,
    /// The leader had nothing more after the last batch.
    is_caught_up: bool,
    /// The leader has confirmed the end since [`Input::await_confirmation`].
    is_end_confirmed: bool,
    /// The offset at which a bounded run stops.
    end: u64,
}

impl Input {
    pub(super) fn open(
        plan: &Plan,
        step: usize,
        reading: &Reading,
        setup: &Setup<'_>,
        progress: Progress,
        now: Now,
    ) -> Result<Self> {
        let topic = &reading.topic;
        let timing = if let Some(sender) = plan.sender_of(reading) {
            let stored = setup.store.get(&marks_key(&topic.name))?;
            let marks = stored.and_then(|bytes| postcard::from_bytes(&bytes).ok());
            let senders = Senders::new(marks.unwrap_or_default(), plan.stages[sender].tasks);
            Timing::Moved {
                senders,
                is_changed: false,
            }
        } else if topic.clock == Clock::Processing {
            Timing::Processing(progress.task_watermark)
        } else {
            Timing::Partition(PartitionTime::new(
                progress.watermark,
                progress.is_live,
                topic.disorder,
                now,
            ))
        };
        Ok(Self {
            topic: Arc::clone(&topic.name),
            position: progress.offset,
            step,
            is_table: reading.is_table,
            source: (reading.source)(setup),
            to_json: reading.to_json,
            timing,
            is_timed_by_value: topic.is_timed_by_value,
            keeps_state: plan
                .reader_of(&topic.name)
                .and_then(|stage| plan.state_topic(stage))
                .is_some(),
            head: None,
            batches: VecDeque::new(),
            buffered_bytes: 0,
            received: progress.offset,
            is_caught_up: false,
            is_end_confirmed: false,
            end: u64::MAX,
        })
    }

    pub(crate) fn is_moved(&self) -> bool {
        matches!(self.timing, Timing::Moved { .. })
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
    }

    /// The leader, asked at `asked`, reported this high watermark.
    pub(crate) fn confirm_end(&mut self, high_watermark: u64, asked: Now) {
        if let Timing::Partition(time) = &mut self.timing
            && self.position >= high_watermark
        {
            time.confirm_end(asked);
            self.is_end_confirmed = true;
        }
    }

    /// For an idle input: whether that was confirmed since [`Input::await_confirmation`].
    pub(super) fn is_confirmed(&self) -> bool {
        match &self.timing {
            _ if self.has_ended() => true,
            Timing::Moved { senders, .. } => senders.have_all_reported(),
            _ => self.is_end_confirmed,
        }
    }

    pub(super) fn await_confirmation(&mut self) {
        self.is_end_confirmed = false;
        if let Timing::Moved { senders, .. } = &mut self.timing {
            senders.await_marks();
        }
    }

    pub(crate) fn leader_was_away(&mut self, now: Now) {
        if let Timing::Partition(time) = &mut self.timing {
            time.leader_was_away(now);
        }
    }

    pub(crate) fn raise_watermark(&mut self, watermark: Time) {
        if let Timing::Partition(time) = &mut self.timing {
            time.watermark = time.watermark.max(watermark);
        }
    }

    pub(crate) fn end_at(&mut self, offset: u64) {
        self.end = offset;
    }

    pub(super) fn has_ended(&self) -> bool {
        self.position >= self.end && self.head.is_none()
    }

    /// Whether records may be on their way, so that the other inputs have to wait.
    pub(super) fn is_awaited(&self) -> bool {
        self.head.is_none() && !self.is_caught_up && !self.has_ended()
    }

    /// The time of the next record, which is `Time::MIN` if that is no event.
    pub(super) fn peek(&mut self, now: Now) -> Result<Option<Time>> {
        if self.head.is_none() {
            self.read_head()?;
            self.decode_head()?;
        }
        if let Timing::Processing(clock) = &mut self.timing {
            *clock = now.wall.max(*clock);
            if let Some((_, Decoded::Event(time))) = &mut self.head {
                *time = *clock;
            }
        }
        Ok(self.head.as_ref().map(|(_, decoded)| match decoded {
            Decoded::Event(time) => *time,
            _ => Time::MIN,
        }))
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
                Ok(result) => result?,
                Err(panic) => Decoded::Unreadable(panic),
            }
        };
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

    /// Lets a consumed event move the watermark.
    #[inline]
    pub(super) fn observe_event(&mut self, record: &Record, time: Time, now: Now) {
        if let Timing::Partition(partition) = &mut self.timing
            && (record.value.is_some() || !self.is_timed_by_value)
        {
            partition.observe(time, now);
        }
    }

    pub(super) fn observe_mark(&mut self, sender: u16, mark: Mark) {
        if let Timing::Moved {
            senders,
            is_changed,
        } = &mut self.timing
        {
            *is_changed |= senders.observe(sender, mark);
        }
    }

    /// See [`Senders::allow`].
    pub(super) fn allow(&mut self, sender: u16, watermark: Time, sent_at: Time, now: Now) {
        if let Timing::Moved { senders, .. } = &mut self.timing {
            senders.allow(sender, watermark, sent_at, now);
        }
    }

    #[inline]
    pub(super) fn bounds(&self, now: Now) -> Bounds {
        let bounds = match &self.timing {
            Timing::Partition(time) => time.bounds(now),
            Timing::Processing(clock) => Bounds::of(*clock, false),
            Timing::Moved { senders, .. } => senders.bounds(),
        };
        if self.has_ended() {
            Bounds::of(bounds.reach, true)
        } else {
            bounds
        }
    }

    pub(super) fn hold_reason(&self, task: Bounds, now: Now) -> HoldReason {
        match &self.timing {
            Timing::Partition(time) if self.head.is_none() => time.hold_reason(now),
            Timing::Moved { senders, .. } if self.head.is_none() => senders.hold_reason(task),
            _ => HoldReason::Oldest,
        }
    }

    pub(super) fn progress(&self, task_watermark: Time) -> Progress {
        let mut progress = Progress {
            task_watermark,
            ..Progress::start(self.position)
        };
        if let Timing::Partition(time) = &self.timing {
            (progress.watermark, progress.is_live) = (time.watermark, time.is_live);
        }
        progress
    }

    /// Stores the watermarks of a moved topic, which may be too many for an offset's metadata.
    pub(super) fn flush(&mut self, log: &mut StateLog) -> Result<(), BoxError> {
        if let Timing::Moved {
            senders,
            is_changed,
        } = &mut self.timing
            && std::mem::take(is_changed)
        {
            let marks = postcard::to_stdvec(&senders.marks())?;
            log.write(&marks_key(&self.topic), Some(&marks))?;
        }
        Ok(())
    }
}

#[inline]
pub(crate) fn check_state_key(key: Option<&[u8]>) -> Result<(), String> {
    if key.is_some_and(|key| key.len() > MAX_STATE_KEY_BYTES) {
        return Err(format!(
            "steps with state take keys of up to {MAX_STATE_KEY_BYTES} bytes"
        ));
    }
    Ok(())
}

/// No step has an empty name, so no cache uses this key.
fn marks_key(topic: &str) -> Vec<u8> {
    format!("/watermarks/{topic}").into_bytes()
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
