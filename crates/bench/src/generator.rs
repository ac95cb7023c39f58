//! A load generator for one producer: open loop at a fixed rate, or closed loop.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use highwater_client::{Delivery, Error, Producer, Record, RecordMetadata};
use tokio::sync::{Semaphore, mpsc};

use crate::observer::Counter;
use crate::payload::Payload;
use crate::schedule::Schedule;
use crate::spikes::Sending;
use crate::tally::Tally;
use crate::timer::Timer;
use crate::window::Window;

/// The maximum records sent in a row before acknowledgements are checked.
const MAX_GROUP_RECORDS: u64 = 256;

/// Groups that are sent and not yet watched; more make the generator wait.
const UNWATCHED_GROUPS: usize = 1024;

/// How long after the window's end records that were due before it are still sent: a late wake-up
/// is no lack of capacity.
const PATIENCE: Duration = Duration::from_millis(100);

/// When a generator sends.
#[derive(Debug)]
pub(crate) enum Pace {
    /// Whole batches of `records` records, as long as there are permits for them.
    Closed { batches: Semaphore, records: u64 },
    /// Each record when it is due.
    Open(Schedule),
}

/// One producer and what feeds it.
#[derive(Debug)]
pub(crate) struct Generator {
    pub(crate) producer: Producer,
    pub(crate) pace: Pace,
    pub(crate) topic: Arc<str>,
    pub(crate) payload: Arc<Payload>,
    /// Each record's key is its number, 8 bytes, big-endian, so that the consumer knows when it was
    /// due.
    pub(crate) is_numbered: bool,
    pub(crate) window: Window,
    pub(crate) counter: Arc<Counter>,
    pub(crate) timer: Timer,
}

/// Records that were sent in a row, and the last one's acknowledgement. Earlier records are
/// acknowledged by then, or a moment later if the group spans batches of two partitions.
struct Group {
    begin: Begin,
    records: u64,
    delivery: Delivery,
}

/// The start of a group's latency.
#[derive(Debug, Clone, Copy)]
enum Begin {
    /// Since it was sent.
    Sent(Instant),
    /// Since each record was due, the first of which has this number.
    Due {
        schedule: Schedule,
        first: u64,
        sending: Sending,
    },
}

/// Why a generator stopped before its time.
type Stopped = Box<dyn std::error::Error + Send + Sync>;

impl Generator {
    /// Sends until the window ends, and waits for what was sent.
    pub(crate) async fn run(self) -> Tally {
        let (groups, sent) = mpsc::channel(UNWATCHED_GROUPS);
        // Both run on one task, so that neither hands over to another thread.
        let (mut tally, watched) = tokio::join!(self.send(groups), self.watch(sent));
        tally.add(watched);
        if let Err(error) = self.producer.close().await
            && tally.errors == 0
        {
            tally.failed(1, error);
        }
        tally
    }

    async fn send(&self, groups: mpsc::Sender<Group>) -> Tally {
        let mut tally = Tally::new(self.window);
        let sent = match &self.pace {
            Pace::Closed { batches, records } => self.send_freely(batches, *records, &groups).await,
            Pace::Open(schedule) => self.send_scheduled(*schedule, &groups, &mut tally).await,
        };
        if let Err(error) = sent {
            tally.failed(1, error);
        }
        tally
    }

    /// Sends a batch whenever one is acknowledged.
    async fn send_freely(
        &self,
        batches: &Semaphore,
        records: u64,
        groups: &mpsc::Sender<Group>,
    ) -> Result<(), Stopped> {
        let mut first = 0;
        loop {
            batches.acquire().await?.forget();
            let now = Instant::now();
            if now >= self.window.to {
                return Ok(());
            }
            // With one timestamp a batch of so many records always has the producer's configured
            // size.
            let delivery = self.send_records(first, records, Some(now_ms())).await?;
            let group = Group {
                begin: Begin::Sent(now),
                records,
                delivery,
            };
            groups.send(group).await?;
            first += records;
        }
    }

    /// Sends each record when it is due.
    async fn send_scheduled(
        &self,
        schedule: Schedule,
        groups: &mpsc::Sender<Group>,
        tally: &mut Tally,
    ) -> Result<(), Stopped> {
        let Window { start, to, .. } = self.window;
        let end = schedule.due_by(to - start);
        let mut first = 0;
        while first < end {
            let now = Instant::now();
            if now >= to + PATIENCE {
                (first..end).for_each(|record| tally.unsent(start + schedule.due_at(record)));
                break;
            }
            let due = schedule.due_by(now - start).min(end) - first;
            let wanted = schedule.records_per_wake_up().min(end - first);
            if due < wanted {
                let next = start + schedule.due_at(first + wanted - 1);
                self.timer.sleep_until(next).await?;
                continue;
            }
            let records = due.min(MAX_GROUP_RECORDS.max(wanted));
            let delivery = self.send_records(first, records, None).await?;
            let sending = Sending {
                late: (start + schedule.due_at(first)).elapsed(),
                backlog_bytes: self.producer.buffered_bytes(),
            };
            let group = Group {
                begin: Begin::Due {
                    schedule,
                    first,
                    sending,
                },
                records,
                delivery,
            };
            groups.send(group).await?;
            first += records;
            if records < due {
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    /// Sends records one after the other; returns the acknowledgement of the last.
    async fn send_records(
        &self,
        first: u64,
        records: u64,
        timestamp_ms: Option<i64>,
    ) -> Result<Delivery, Error> {
        let mut number = first;
        loop {
            let key = number.to_be_bytes();
            let mut record = Record::to(&self.topic).value(self.payload.record(number));
            if self.is_numbered {
                record = record.key(&key);
            }
            if let Some(timestamp_ms) = timestamp_ms {
                record = record.timestamp_ms(timestamp_ms);
            }
            let delivery = self.producer.send(record).await?;
            number += 1;
            if number >= first + records {
                return Ok(delivery);
            }
        }
    }

    /// Waits for acknowledgements, in whatever order they come.
    async fn watch(&self, mut sent: mpsc::Receiver<Group>) -> Tally {
        let mut tally = Tally::new(self.window);
        let mut waiting = FuturesUnordered::new();
        let mut is_sending = true;
        while is_sending || !waiting.is_empty() {
            tokio::select! {
                biased;
                Some((begin, records, receipt)) = waiting.next(), if !waiting.is_empty() => {
                    self.count(&mut tally, begin, records, receipt);
                }
                group = sent.recv(), if is_sending => match group {
                    None => is_sending = false,
                    Some(Group { begin, records, delivery }) => {
                        waiting.push(async move { (begin, records, delivery.await) });
                    }
                }
            }
        }
        tally
    }

    fn count(
        &self,
        tally: &mut Tally,
        begin: Begin,
        records: u64,
        receipt: Result<RecordMetadata, Error>,
    ) {
        if let Pace::Closed { batches, .. } = &self.pace {
            batches.add_permits(1);
        }
        if let Err(error) = receipt {
            return tally.failed(records, error);
        }
        let now = Instant::now();
        let bytes = records * self.payload.record_bytes();
        self.counter.add(records, bytes);
        tally.done(now, records, bytes);
        match begin {
            Begin::Sent(at) => tally.took(at, now, records),
            Begin::Due {
                schedule,
                first,
                sending,
            } => {
                let due = |record| self.window.start + schedule.due_at(record);
                (first..first + records).for_each(|record| tally.took(due(record), now, 1));
                tally.slow_sends.record(due(first)..now, sending);
            }
        }
    }
}

/// Milliseconds since 1970.
pub(crate) fn now_ms() -> i64 {
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH);
    since_1970.map_or(0, |elapsed| {
        i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX)
    })
}
