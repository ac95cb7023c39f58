//! Long polling: waits until several partitions together have enough data for one response.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use highwater_machines::unknown_topic;
use highwater_net::access::{Caller, QuotaKind};
use highwater_net::budget::Charge;
use highwater_proto::ApiError;
use highwater_proto::boxed;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::reader::{Awaited, Form, Found, Marks, PartitionReader, Read, Reader, Room};

/// With [`Leaderless::Fails`], how long records wait for the elections of other partitions. One
/// that was not used since the broker started needs less.
const HOLD_FOR_ELECTIONS: Duration = Duration::from_millis(200);

/// What a poll does about a partition that has no leader after the first wait for elections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leaderless {
    /// It is waited for until the deadline.
    Waits,
    /// It fails at once, so that the client asks for the others without it.
    Fails,
}

/// How much data to wait for, and how long.
#[derive(Clone, Copy, Debug)]
pub struct PollLimits {
    /// Respond as soon as this many bytes are available.
    pub min_bytes: u64,
    /// Bytes of the answer. The first partition gives one batch at least.
    pub max_bytes: u64,
    /// The latest time for the response.
    pub deadline: Instant,
    pub leaderless: Leaderless,
}

/// The read result or error of one partition.
#[derive(Debug)]
pub struct Polled {
    /// `None`: the partition was not opened.
    pub marks: Option<Marks>,
    pub outcome: Result<Read, ApiError>,
}

/// The answer of all partitions, in the order in which they were asked for.
pub struct Answer {
    pub partitions: Vec<Polled>,
    /// The memory that it takes.
    pub charge: Charge,
    bytes: u64,
    offsets: u64,
    /// Bytes that count towards the minimum.
    available_bytes: u64,
    /// Whether the client has to act on an error or a redirection.
    is_urgent: bool,
    /// Whether a partition has records that are on their way from object storage.
    is_loading: bool,
}

impl Reader {
    /// Reads the partitions until they have enough data, one fails, or the deadline passes. Between
    /// reads it sleeps until a partition changes. Without any records it waits a little beyond the
    /// deadline for those that are being loaded: a client may ask not to wait, and expect what is
    /// there.
    ///
    /// # Errors For the request as a whole: `THROTTLED` if there is no memory for the response.
    pub async fn poll(
        &self,
        readers: &[Result<PartitionReader, ApiError>],
        limits: PollLimits,
        form: Form,
    ) -> Result<Answer, ApiError> {
        let polling = self
            .poll_until(readers, limits, form, pin!(std::future::pending()))
            .await;
        polling.expect("nothing interrupts it")
    }

    /// As [`poll`](Self::poll). `None` if `interruption` ends while it sleeps.
    #[boxed]
    pub async fn poll_until(
        &self,
        readers: &[Result<PartitionReader, ApiError>],
        limits: PollLimits,
        form: Form,
        mut interruption: Pin<&mut (dyn Future<Output = ()> + Send)>,
    ) -> Option<Result<Answer, ApiError>> {
        let changed = Arc::new(Notify::new());
        let opened = || readers.iter().filter_map(|reader| reader.as_ref().ok());
        let _watches: Vec<_> = opened()
            .map(|reader| reader.watch(changed.clone(), 0))
            .collect();
        self.await_elections(readers, limits.leaderless).await;
        let caller = opened().next().map(|reader| &reader.caller);
        let max_bytes = caller
            .map_or(u64::MAX, Caller::fetch_allowance)
            .min(limits.max_bytes);
        let mut loaded_by = None;
        loop {
            let is_last = Instant::now() >= limits.deadline || self.stop.is_cancelled();
            let gives_up = |awaited| {
                is_last || (awaited == Awaited::Leader && limits.leaderless == Leaderless::Fails)
            };
            let answer = match self.look(readers, max_bytes, gives_up, form).await {
                Ok(answer) => answer,
                Err(error) => return Some(Err(error)),
            };
            let is_enough = is_last || answer.available_bytes >= limits.min_bytes;
            let is_loading = answer.is_loading && answer.offsets == 0 && !self.stop.is_cancelled();
            let by = is_loading.then(|| *loaded_by.get_or_insert(Instant::now() + self.patience()));
            let by = by.filter(|by| is_enough && Instant::now() < *by);
            if answer.is_urgent || (is_enough && by.is_none()) {
                self.metrics.records.fetched(answer.offsets, answer.bytes);
                if let Some(caller) = caller {
                    caller.charge(QuotaKind::Consume, answer.bytes);
                }
                return Some(Ok(answer));
            }
            // Any change since the watches began has left a permit, so none is missed.
            drop(answer);
            tokio::select! {
                () = changed.notified() => {}
                () = &mut interruption => return None,
                () = tokio::time::sleep_until(by.unwrap_or(limits.deadline)) => {}
                () = self.stop.cancelled() => {}
            }
        }
    }

    async fn await_elections(
        &self,
        readers: &[Result<PartitionReader, ApiError>],
        leaderless: Leaderless,
    ) {
        let by = Instant::now() + self.patience();
        let elections = readers
            .iter()
            .flatten()
            .filter(|reader| reader.is_opening())
            .map(|reader| reader.await_leader(by));
        let held_records = async {
            loop {
                tokio::time::sleep(HOLD_FOR_ELECTIONS).await;
                if readers.iter().flatten().any(PartitionReader::has_records) {
                    return;
                }
            }
        };
        tokio::select! {
            biased;
            _ = join_all(elections) => {}
            () = held_records, if leaderless == Leaderless::Fails => {}
        }
    }

    async fn look(
        &self,
        readers: &[Result<PartitionReader, ApiError>],
        max_bytes: u64,
        gives_up: impl Fn(Awaited) -> bool,
        form: Form,
    ) -> Result<Answer, ApiError> {
        let nothing = self.budget.try_charge(0);
        let mut answer = Answer {
            partitions: Vec::with_capacity(readers.len()),
            charge: nothing.expect("a budget always has no bytes to give"),
            bytes: 0,
            offsets: 0,
            available_bytes: 0,
            is_urgent: false,
            is_loading: false,
        };
        for reader in readers {
            // Cached reads never wait, and thousands in a row would hold up the thread.
            tokio::task::coop::consume_budget().await;
            let reader = match reader {
                Ok(reader) if reader.partition.shared.is_deleted() => {
                    answer.fail(None, unknown_topic(reader.topic()));
                    continue;
                }
                Ok(reader) => reader,
                Err(error) => {
                    answer.fail(None, error.clone());
                    continue;
                }
            };
            let room = Room {
                bytes: max_bytes - answer.bytes.min(max_bytes),
                is_empty: answer.bytes == 0,
            };
            match self.read(reader, room, form).await {
                Ok(read) => match read.found {
                    Found::Awaits(awaited) if gives_up(awaited) => {
                        answer.fail(Some(read.marks), reader.give_up(awaited));
                    }
                    _ => {
                        let charge = self.budget.try_charge(read.bytes);
                        let charge = charge.ok_or_else(|| self.budget.exhausted())?;
                        answer.add(reader, read, charge);
                    }
                },
                Err(error) => answer.fail(Some(reader.marks()), error),
            }
        }
        Ok(answer)
    }
}

impl Answer {
    fn add(&mut self, from: &PartitionReader, read: Read, charge: Charge) {
        self.charge.merge(charge);
        self.bytes += read.bytes;
        self.offsets += read.next_offset.0.saturating_sub(from.offset().0);
        // Whole batches seldom fill a partition's limit exactly, and waiting adds nothing then.
        let is_full = read.next_offset < from.end(read.marks)
            && !matches!(read.found, Found::Awaits(_) | Found::Loading);
        self.is_loading |= matches!(read.found, Found::Loading);
        self.available_bytes += read.bytes.max(if is_full { from.max_bytes } else { 0 });
        // The client must learn that it has passed offsets without records.
        self.is_urgent |=
            read.bytes == 0 && read.next_offset > from.offset() && !from.waits_in_gaps;
        self.is_urgent |= matches!(read.found, Found::Nearer(_));
        self.partitions.push(Polled {
            marks: Some(read.marks),
            outcome: Ok(read),
        });
    }

    fn fail(&mut self, marks: Option<Marks>, error: ApiError) {
        self.is_urgent = true;
        let outcome = Err(error);
        self.partitions.push(Polled { marks, outcome });
    }
}
