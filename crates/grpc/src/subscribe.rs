//! A subscription: the server pushes batches as long as the client's byte credit lasts.
//!
//! Only the transport drives the stream. It polls one message beyond its capacity, so a slow client
//! uses little more memory than its window. All of it is charged to the budget until sent.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::BoxStream;
use highwater_cluster::api_error;
use highwater_net::access::{Caller, QuotaKind};
use highwater_net::{AnswerCharges, explain};
use highwater_operations::{Form, Found, PartitionReader, Reader, Room, Watch};
use highwater_proto::{ApiError, Reason, v1};
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_stream::StreamExt as _;
use tonic::{Status, Streaming};
use v1::subscribe_request::Request as Asked;

use super::decode::{invalid, isolation};
use super::due_partitions::DuePartitions;
use super::fetch::{count_errors, data, form, name, open, with_marks};

/// What a subscriber receives.
pub(super) type SubscriptionStream = BoxStream<'static, Result<v1::SubscribeResponse, Status>>;

/// The partitions being read.
struct Assignment {
    id: u64,
    /// In polling order; `None` for partitions that failed.
    reads: Vec<Option<Reading>>,
    /// Those that changed, or were not read to their end.
    due: Arc<DuePartitions>,
    /// The earliest time since which a partition waits for a leader or a commit.
    waits_since: Option<Instant>,
    /// Partitions that could not be opened, until their errors are sent.
    refused: Vec<v1::FetchedPartition>,
    /// Where the next round starts, so that partitions are served fairly.
    next: usize,
    /// These watches mark `due`.
    _watches: Vec<Watch>,
}

/// One partition being read.
struct Reading {
    reader: PartitionReader,
    /// Since when it waits for a leader or a commit.
    waits_since: Option<Instant>,
    /// Whether the client wants to hear of the end.
    reports_end: bool,
    /// Whether the last item showed records that an open transaction holds back.
    was_held_back: Option<bool>,
    /// Whether the last read reached the end, so that only a change can bring more.
    is_at_end: bool,
}

/// One subscription.
pub(super) struct Subscription {
    reader: Arc<Reader>,
    caller: Caller,
    requests: Streaming<v1::SubscribeRequest>,
    requests_ended: bool,
    assignment: Option<Assignment>,
    form: Form,
    /// Bytes that may be sent; below 0 after a batch that was larger than the credit left.
    credit: i64,
    changed: Arc<Notify>,
    /// Memory of the messages that are handed out.
    charges: AnswerCharges,
}

/// What the subscription does next.
enum Step {
    Push(v1::SubscribeResponse),
    Wait,
}

impl Subscription {
    pub(super) fn new(
        reader: Arc<Reader>,
        caller: Caller,
        requests: Streaming<v1::SubscribeRequest>,
    ) -> Self {
        Self {
            reader,
            caller,
            requests,
            requests_ended: false,
            assignment: None,
            form: Form::Batches,
            credit: 0,
            changed: Arc::new(Notify::new()),
            charges: AnswerCharges::default(),
        }
    }

    /// The memory charges of its messages in flight.
    pub(super) fn charges(&self) -> AnswerCharges {
        self.charges.clone()
    }

    /// The messages for the client. Ends after an error.
    pub(super) fn into_stream(self) -> SubscriptionStream {
        let messages = futures::stream::unfold(Some(self), |subscription| async move {
            let mut subscription = subscription?;
            match subscription.next().await {
                Ok(Some(message)) => Some((Ok(message), Some(subscription))),
                Ok(None) => None,
                Err(error) => Some((Err(error.into_status()), None)),
            }
        });
        Box::pin(messages)
    }

    /// The next message; `None` when the client has ended the subscription.
    async fn next(&mut self) -> Result<Option<v1::SubscribeResponse>, ApiError> {
        if let Some(pause) = self.caller.pause(QuotaKind::Consume) {
            let paused = self.reader.stop.run_until_cancelled(pause).await;
            paused.ok_or_else(api_error::shutting_down)?;
        }
        loop {
            self.take_requests()?;
            if let Step::Push(message) = self.look().await? {
                return Ok(Some(message));
            }
            if self.requests_ended && (self.credit <= 0 || self.is_idle()) {
                return Ok(None);
            }
            let stop = self.reader.stop.clone();
            let give_up_at = self.gives_up_at();
            tokio::select! {
                () = tokio::time::sleep_until(give_up_at.unwrap_or_else(Instant::now)),
                    if give_up_at.is_some() => {}
                request = self.requests.next(), if !self.requests_ended => self.take(request)?,
                () = self.changed.notified() => {}
                () = stop.cancelled() => return Err(api_error::shutting_down()),
            }
        }
    }

    /// The deadline for a partition without a leader.
    fn gives_up_at(&self) -> Option<Instant> {
        Some(self.assignment.as_ref()?.waits_since? + self.reader.patience())
    }

    fn is_idle(&self) -> bool {
        self.assignment
            .as_ref()
            .is_none_or(|assignment| assignment.reads.iter().all(Option::is_none))
    }

    /// Takes the requests that have arrived, so that pushing does not keep a new assignment
    /// waiting.
    fn take_requests(&mut self) -> Result<(), ApiError> {
        use futures::FutureExt as _;
        while !self.requests_ended
            && let Some(request) = self.requests.next().now_or_never()
        {
            self.take(request)?;
        }
        Ok(())
    }

    fn take(
        &mut self,
        request: Option<Result<v1::SubscribeRequest, Status>>,
    ) -> Result<(), ApiError> {
        let request = match request {
            None => {
                self.requests_ended = true;
                return Ok(());
            }
            Some(request) => request.map_err(|status| explain(&status))?,
        };
        match request.request {
            Some(Asked::Assign(assign)) => self.assign(assign),
            Some(Asked::Credit(_)) if self.assignment.is_none() => Err(invalid(
                "the first message of a subscription must be an assignment",
            )),
            Some(Asked::Credit(credit)) => self.add_credit(credit.bytes),
            None => Err(invalid("the message is neither an assignment nor a credit")),
        }
    }

    fn assign(&mut self, assign: v1::SubscribeAssign) -> Result<(), ApiError> {
        let form = form(assign.format, assign.accepts_gaps)?;
        if self.assignment.is_none() {
            self.form = form;
        } else if form != self.form {
            return Err(invalid(
                "`format` and `accepts_gaps` are fixed by the first assignment of a subscription",
            ));
        }
        let wanted = &assign.partitions;
        let isolation = isolation(assign.isolation)?;
        let opened = open(
            &self.reader,
            &self.caller,
            assign.allow_follower,
            isolation,
            wanted,
        )?;
        let (mut reads, mut refused) = (Vec::new(), Vec::new());
        for (opened, wanted) in opened.into_iter().zip(assign.partitions) {
            match opened {
                Ok(reader) => reads.push(Reading {
                    reader,
                    waits_since: None,
                    reports_end: assign.report_end,
                    was_held_back: None,
                    is_at_end: false,
                }),
                Err(error) => refused.push(v1::FetchedPartition {
                    partition: wanted.partition,
                    next_offset: wanted.offset,
                    error: Some(error.into()),
                    ..v1::FetchedPartition::default()
                }),
            }
        }
        reads.shrink_to_fit();
        let due = Arc::new(DuePartitions::new(reads.len(), Arc::clone(&self.changed)));
        let watch = |(at, read): (usize, &Reading)| read.reader.watch(due.clone(), at);
        self.assignment = Some(Assignment {
            id: assign.assignment_id,
            _watches: reads.iter().enumerate().map(watch).collect(),
            reads: reads.into_iter().map(Some).collect(),
            due,
            waits_since: None,
            refused,
            next: 0,
        });
        Ok(())
    }

    fn add_credit(&mut self, bytes: u64) -> Result<(), ApiError> {
        let most = self.reader.config.fetch.max_credit_bytes;
        let credit = i64::try_from(bytes)
            .ok()
            .and_then(|bytes| self.credit.checked_add(bytes))
            .filter(|credit| u64::try_from(*credit).unwrap_or(0) <= most);
        self.credit = credit.ok_or_else(|| {
            ApiError::new(
                Reason::LimitExceeded,
                format!("the credit would exceed fetch.max_credit_bytes ({most})"),
            )
            .with("limit", "fetch.max_credit_bytes")
            .with("most", most)
        })?;
        Ok(())
    }

    /// Builds one message from the partitions' data and errors, in round-robin order.
    async fn look(&mut self) -> Result<Step, ApiError> {
        let Some(assignment) = &mut self.assignment else {
            return Ok(Step::Wait);
        };
        let most = u64::from(self.reader.config.fetch.push_bytes)
            .min(self.caller.fetch_allowance().max(1))
            .min(u64::try_from(self.credit).unwrap_or(0));
        let mut partitions = std::mem::take(&mut assignment.refused);
        let (mut used, mut offsets) = (0, 0);
        assignment.waits_since = None;
        for at in assignment.due.take_from(assignment.next) {
            let Some(reading) = &mut assignment.reads[at] else {
                continue;
            };
            let from = reading.reader.offset();
            let room = Room {
                bytes: most.saturating_sub(used),
                is_empty: used == 0,
            };
            match push(&self.reader, reading, room, self.form).await {
                Ok(None) => {}
                Ok(Some((fetched, bytes))) => {
                    used += bytes;
                    offsets += reading.reader.offset().0.saturating_sub(from.0);
                    assignment.next = at + 1;
                    partitions.push(fetched);
                }
                Err(error) => {
                    partitions.push(failed(&reading.reader, error));
                    assignment.reads[at] = None;
                    continue;
                }
            }
            if !reading.is_at_end {
                assignment.due.mark(at);
            }
            let waits = assignment
                .waits_since
                .into_iter()
                .chain(reading.waits_since);
            assignment.waits_since = waits.min();
        }
        if partitions.is_empty() {
            return Ok(Step::Wait);
        }
        self.credit = self
            .credit
            .saturating_sub(i64::try_from(used).unwrap_or(i64::MAX));
        let assignment_id = assignment.id;
        self.reader.metrics.records.fetched(offsets, used);
        count_errors(&self.reader, "Subscribe", &partitions);
        self.caller.charge(QuotaKind::Consume, used);
        self.pay(used).await?;
        Ok(Step::Push(v1::SubscribeResponse {
            assignment_id,
            partitions,
            credit_used_bytes: used,
        }))
    }

    /// Charges the next message to the memory budget, waiting as long as other streams may.
    async fn pay(&self, bytes: u64) -> Result<(), ApiError> {
        let budget = &self.reader.budget;
        let wait = Duration::from_millis(u64::from(self.reader.config.requests.memory_wait_ms));
        let paid = tokio::time::timeout(wait, budget.clone().charge(bytes)).await;
        let charge = paid.ok().flatten().ok_or_else(|| budget.exhausted())?;
        self.charges.add(charge);
        Ok(())
    }
}

/// Reads from one partition and advances its position. `None` if there is no data or no capacity
/// left.
async fn push(
    reader: &Reader,
    reading: &mut Reading,
    room: Room,
    form: Form,
) -> Result<Option<(v1::FetchedPartition, u64)>, ApiError> {
    let read = reader.read(&reading.reader, room, form).await?;
    if let Found::Awaits(awaited) = read.found {
        reading.is_at_end = false;
        let since = *reading.waits_since.get_or_insert_with(Instant::now);
        return match since.elapsed() >= reader.patience() {
            true => Err(reading.reader.give_up(awaited)),
            false => Ok(None),
        };
    }
    reading.waits_since = None;
    let end = reading.reader.end(read.marks);
    let is_held_back = Some(end < read.marks.high_watermark);
    reading.is_at_end = read.next_offset >= end;
    let reports = reading.reports_end && reading.is_at_end && is_held_back != reading.was_held_back;
    if read.next_offset == reading.reader.offset() && !reports {
        return Ok(None);
    }
    reading.was_held_back = is_held_back;
    reading.reader.seek(read.next_offset);
    let fetched = v1::FetchedPartition {
        partition: Some(name(&reading.reader)),
        data: data(read.found),
        next_offset: read.next_offset.0,
        ..v1::FetchedPartition::default()
    };
    Ok(Some((with_marks(fetched, read.marks), read.bytes)))
}

/// The response for a partition that can no longer be read.
fn failed(reader: &PartitionReader, error: ApiError) -> v1::FetchedPartition {
    let answer = v1::FetchedPartition {
        partition: Some(name(reader)),
        next_offset: reader.offset().0,
        error: Some(error.into()),
        ..v1::FetchedPartition::default()
    };
    with_marks(answer, reader.marks())
}
