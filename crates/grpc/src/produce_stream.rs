//! A produce stream: batches in, coalesced acks out.
//!
//! The stream is one state machine that the transport polls; it has no task and no queue of its own
//! between client and shard, unless its client sends many tiny messages ([`requests`]). Shards put
//! outcomes into its [`OutcomeQueue`] from their threads. It reads no further while too much is
//! unanswered or the client does not read its answers: that is the back-pressure.

mod requests;

use std::collections::HashMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use highwater_cluster::api_error;
use highwater_consensus::GroupId;
use highwater_net::access::{Caller, QuotaKind};
use highwater_net::budget::Charge;
use highwater_net::{MessageCharges, explain};
use highwater_operations::{
    Acks, Appender, BatchRules, Lanes, Outcome, OutcomeQueue, Writable, Written, not_in_time,
};
use highwater_proto::{ApiError, Reason, v1};
use tokio::time::{Instant, Sleep};
use tokio_stream::Stream;
use tokio_util::sync::WaitForCancellationFutureOwned;
use tonic::{Status, Streaming};

use self::requests::{Arrived, Requests};
use super::in_flight::{Entry, InFlight};
use super::produce;

/// Messages read in one go before other streams of the thread get their turn.
const MESSAGES_PER_POLL: usize = 32;

/// The method's name in metrics.
const METHOD: &str = "ProduceStream";

/// The settings fixed by the first message.
#[derive(Clone, Copy, Debug)]
struct Terms {
    acks: Acks,
    timeout: Duration,
}

/// The answers of a produce stream, made while its requests are read.
pub(crate) struct ProduceStream {
    appender: Arc<Appender>,
    caller: Caller,
    requests: Requests,
    terms: Option<Terms>,
    in_flight: InFlight,
    /// The partitions that were written to, if they are still there.
    partitions: HashMap<GroupId, Written>,
    outcomes: Arc<OutcomeQueue>,
    lanes: Lanes,
    /// No request is read before this ends, because the caller has exceeded its quota.
    pause: Option<BoxFuture<'static, ()>>,
    timer: Pin<Box<Sleep>>,
    stop: Pin<Box<WaitForCancellationFutureOwned>>,
    /// Set when no more requests are read: how the stream ends once all is answered.
    end: Option<Result<(), Status>>,
}

impl ProduceStream {
    pub(super) fn new(
        appender: Arc<Appender>,
        caller: Caller,
        requests: Streaming<v1::ProduceStreamRequest>,
        charges: MessageCharges,
    ) -> Self {
        let stop = Box::pin(appender.stop.clone().cancelled_owned());
        Self {
            appender,
            caller,
            requests: Requests::new(requests, charges),
            terms: None,
            in_flight: InFlight::default(),
            partitions: HashMap::new(),
            outcomes: Arc::default(),
            lanes: Lanes::default(),
            pause: None,
            timer: Box::pin(tokio::time::sleep(Duration::ZERO)),
            stop,
            end: None,
        }
    }

    fn may_read(&self) -> bool {
        let config = &self.appender.config.produce;
        self.end.is_none()
            && self.in_flight.bytes() < config.max_stream_bytes
            && self.in_flight.len() < config.max_stream_batches
    }

    /// Takes the outcomes that shards have left.
    fn collect_acks(&mut self) {
        let outcomes = self.outcomes.take();
        if outcomes.is_empty() {
            return;
        }
        let now = Instant::now();
        for (tag, outcome) in outcomes {
            let group = self.in_flight.group(tag);
            let to = group.and_then(|group| self.partitions.get(&group));
            let outcome = self.appender.conclude(to, outcome);
            self.conclude(tag, outcome, now);
        }
    }

    fn conclude(&mut self, tag: u64, outcome: Outcome, now: Instant) {
        if let (Some(terms), Some(deadline)) = (self.terms, self.in_flight.deadline(tag)) {
            let left = deadline.saturating_duration_since(now);
            let after = terms.timeout.saturating_sub(left);
            self.appender.count(METHOD, &outcome, after);
        }
        self.in_flight.complete(tag, outcome);
    }

    /// Answers the batches that have timed out.
    fn expire(&mut self, cx: &mut TaskContext<'_>) {
        while let Some(deadline) = self.in_flight.next_deadline() {
            if self.timer.deadline() != deadline {
                self.timer.as_mut().reset(deadline);
            }
            if self.timer.as_mut().poll(cx).is_pending() {
                return;
            }
            let now = Instant::now();
            for tag in self.in_flight.expired(now) {
                self.conclude(tag, Err(not_in_time().into()), now);
            }
        }
    }

    /// Reads the messages that have arrived. Returns whether more may be ready.
    fn read(&mut self, cx: &mut TaskContext<'_>) -> bool {
        for _ in 0..MESSAGES_PER_POLL {
            self.pause
                .take_if(|pause| pause.as_mut().poll(cx).is_ready());
            if self.pause.is_some() || !self.may_read() {
                return false;
            }
            match self.requests.poll_next(cx) {
                Poll::Pending => return false,
                Poll::Ready(None) => self.end = Some(Ok(())),
                Poll::Ready(Some(Err(status))) => {
                    self.end = Some(Err(explain(&status).into_status()));
                }
                Poll::Ready(Some(Ok(Arrived { message, charge }))) => {
                    let charge = charge.map(Arc::new);
                    if let Err(error) = self.accept(message, charge.as_ref()) {
                        self.end = Some(Err(error.into_status()));
                    }
                }
            }
        }
        true
    }

    fn accept(
        &mut self,
        message: v1::ProduceStreamRequest,
        charge: Option<&Arc<Charge>>,
    ) -> Result<(), ApiError> {
        let terms = match self.terms {
            Some(terms) => terms,
            None => {
                let config = &self.appender.config.produce;
                let acks = produce::acks(message.acks)?;
                let timeout = produce::timeout(config, message.timeout_ms)?;
                *self.terms.insert(Terms { acks, timeout })
            }
        };
        produce::check_item_count(&self.appender.config.produce, message.items.len())?;
        let deadline = Instant::now() + terms.timeout;
        let rules = produce::rules(message.transaction.as_ref(), message.override_owner);
        for item in message.items {
            self.append(item, rules, terms.acks, deadline, charge);
        }
        self.pause = self.caller.pause(QuotaKind::Produce);
        Ok(())
    }

    fn append(
        &mut self,
        mut item: v1::ProduceStreamItem,
        rules: BatchRules<'_>,
        acks: Acks,
        deadline: Instant,
        charge: Option<&Arc<Charge>>,
    ) {
        let bytes = item.item.as_ref().map_or(0, produce::payload_bytes);
        let admission = self.appender.admission(&self.caller, rules, bytes);
        let found = produce::open(&self.appender, &self.caller, item.item.as_ref());
        let group = found.as_ref().ok().map(Writable::group);
        let lane_bytes = group.map_or(0, |group| self.in_flight.lane_bytes(group));
        let entry = Entry {
            correlation_id: item.correlation_id,
            group,
            bytes,
            deadline,
            charge: charge.cloned(),
        };
        let named = item.item.as_mut().and_then(|item| item.partition.take());
        let tag = self.in_flight.push(entry, named);
        let most = self.appender.config.produce.max_partition_bytes;
        let sent = found.and_then(|to| {
            let written = self.partitions.entry(to.group()).or_default();
            if written.is_gone() {
                *written = to.downgrade();
            }
            if lane_bytes > 0 && lane_bytes + bytes > most {
                return Err(partition_is_behind(most));
            }
            let payload = item.item.and_then(|item| item.payload);
            let batch = produce::batch_of(payload, self.appender.now_ms())?;
            let batch = admission.admit(to, batch)?;
            let queue = (&self.outcomes, tag);
            self.appender
                .append_tagged(&self.lanes, batch, acks, charge.cloned(), queue);
            Ok(())
        });
        if let Err(error) = sent {
            self.conclude(tag, Err(error.into()), Instant::now());
        }
    }
}

impl Stream for ProduceStream {
    type Item = Result<v1::ProduceStreamResponse, Status>;

    fn poll_next(
        self: Pin<&mut Self>,
        cx: &mut TaskContext<'_>,
    ) -> Poll<Option<Result<v1::ProduceStreamResponse, Status>>> {
        let this = self.get_mut();
        this.outcomes.register(cx.waker());
        if this.end.is_none() && this.stop.as_mut().poll(cx).is_ready() {
            this.end = Some(Err(api_error::shutting_down().into_status()));
        }
        this.collect_acks();
        let more = this.read(cx);
        this.expire(cx);
        let outcomes = this.in_flight.take_ready();
        if !outcomes.is_empty() {
            return Poll::Ready(Some(Ok(v1::ProduceStreamResponse { outcomes })));
        }
        if this.in_flight.len() == 0
            && let Some(end) = this.end.take()
        {
            this.end = Some(Ok(()));
            return Poll::Ready(end.err().map(Err));
        }
        if more {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }
}

fn partition_is_behind(most: u64) -> ApiError {
    ApiError::new(
        Reason::Throttled,
        format!(
            "the stream has {most} bytes for this partition that are not acknowledged \
             (produce.max_partition_bytes): wait for some"
        ),
    )
    .with("limit", "produce.max_partition_bytes")
    .with("most", most)
}
