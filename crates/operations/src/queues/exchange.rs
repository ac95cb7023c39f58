//! One request of a worker: it acknowledges records, and may wait for new ones.

use std::collections::HashSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::join_all;
use highwater_cluster::{api_error, queue_end};
use highwater_consensus::machine::Refusal;
use highwater_machines::{HostedPartition, unknown_topic};
use highwater_net::access::{Caller, Permission, QuotaKind, Resource};
use highwater_net::budget::Charge;
use highwater_partition::queue::{Acknowledgement, Demand, Holder, Supply, Unsettled};
use highwater_partition::{Attendance, QueueNotes, Watch, Watcher};
use highwater_proto::boxed;
use highwater_proto::{ApiError, Reason, TopicIdPartition};
use highwater_storage::mutex::lock;
use highwater_topic::ShareConfig;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::feeder::{Asked, Call, Served};
use super::taken::Taken;
use super::{Queues, no_queue};
use crate::groups::intake::group_id;
use crate::named::{self, Named};
use crate::position::{leader_term, still_opening};

/// The most acknowledgements of one request for one partition: one for each lock that a queue can
/// have.
pub const MAX_ACKNOWLEDGEMENTS: usize = 100_000;
/// How long a request waits for a step. The records of its other partitions are locked meanwhile.
pub(super) const ANSWER_LIMIT: Duration = Duration::from_secs(10);
/// A request that waits for a due time looks at least so often, because clocks can be set.
const CLOCK_INTERVAL: Duration = Duration::from_secs(1);

/// A worker's request to the partitions that are led here.
#[derive(Debug)]
pub struct Exchange<'a> {
    pub group: &'a str,
    pub holder: Holder,
    pub parts: Vec<QueuePart<'a>>,
    /// `None`: it only acknowledges.
    pub take: Option<TakeLimits>,
}

/// A partition of a request.
#[derive(Debug)]
pub struct QueuePart<'a> {
    pub partition: Named<'a>,
    /// In the order of their offsets, without overlaps.
    pub acknowledgements: Vec<Acknowledgement>,
    /// Whether records are taken from it, if the request takes any.
    pub takes: bool,
}

/// How much a request takes, and how long it waits for the first record.
#[derive(Clone, Copy, Debug)]
pub struct TakeLimits {
    pub max_records: u32,
    /// The first record or batch may have more. 0: `fetch.default_partition_bytes`.
    pub max_bytes: u32,
    pub form: TakeForm,
    pub deadline: Instant,
}

/// How records are delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TakeForm {
    /// Decoded.
    Records,
    /// In batches, which may hold other records as well.
    Batches,
    /// The same, and a batch that is begun is granted to its end.
    WholeBatches,
}

/// The answer to a request.
pub struct Exchanged {
    /// In the order of the request.
    pub parts: Vec<PartOutcome>,
    /// How long the group's locks last.
    pub lock_ms: u32,
    /// The memory that it takes.
    pub charge: Charge,
}

/// What has happened in one partition.
#[derive(Debug)]
pub struct PartOutcome {
    /// `None` if it was not found here, or must not be read.
    pub partition: Option<TopicIdPartition>,
    /// The acknowledgements that failed, by their places; or why all did.
    pub settled: Result<Vec<(usize, ApiError)>, ApiError>,
    pub taken: Result<Taken, ApiError>,
}

/// A partition of a request that is under way.
struct Part {
    /// `None` once it has failed.
    here: Option<Arc<HostedPartition>>,
    acknowledgements: Vec<Acknowledgement>,
    takes: bool,
    /// Whether it was called since the request last slept.
    is_asked: bool,
    due_ms: Option<i64>,
    outcome: PartOutcome,
}

/// The place of a part that was called, whether it sent acknowledgements, and its answer.
type Called = (usize, bool, oneshot::Receiver<Result<Served, ApiError>>);

/// A request that is under way.
struct Exchanging<'a> {
    queues: &'a Arc<Queues>,
    caller: &'a Caller,
    group: Arc<str>,
    holder: Holder,
    parts: Vec<Part>,
    /// The part that is served first. It is drawn by lot, so that none starves.
    first: usize,
    demand: Arc<Mutex<Demand>>,
    charge: Charge,
    /// Whether the client has to act on an error.
    is_urgent: bool,
    changes: Arc<Changes>,
    watches: Vec<Watch>,
    /// Tells retention that the queues have a worker.
    _attendance: Vec<Attendance>,
}

/// Wakes a request when one of its partitions or their queues change.
#[derive(Debug, Default)]
struct Changes(Notify);

impl Watcher for Changes {
    fn changed(&self, _tag: usize) {
        self.0.notify_one();
    }

    fn queues_changed(&self, _tag: usize) {
        self.0.notify_one();
    }
}

impl Queues {
    /// Settles the acknowledgements, and waits until there are records to take, a partition fails,
    /// or the deadline passes. It may be dropped at any time: what is granted afterwards is given
    /// back.
    ///
    /// # Errors
    /// For the request as a whole: an invalid group id, no permission for the group, too many
    /// partitions or one of them twice.
    pub async fn exchange(
        self: &Arc<Self>,
        caller: &Caller,
        request: Exchange<'_>,
    ) -> Result<Exchanged, ApiError> {
        let stop = &self.reader.stop;
        self.exchange_until(caller, request, stop).await
    }

    /// The same, but `interruption` ends the wait for records too.
    ///
    /// # Errors
    /// As [`exchange`](Self::exchange).
    #[boxed]
    pub async fn exchange_until<'a>(
        self: &'a Arc<Self>,
        caller: &'a Caller,
        request: Exchange<'a>,
        interruption: &CancellationToken,
    ) -> Result<Exchanged, ApiError> {
        let take = request.take;
        let mut exchanging = Exchanging::open(self, caller, request)?;
        exchanging.await_leaders().await;
        exchanging.ask_all().await;
        if let Some(take) = take {
            exchanging
                .wait_for_records(take.deadline, interruption)
                .await;
        }
        Ok(exchanging.finish().await)
    }
}

impl<'a> Exchanging<'a> {
    fn open(
        queues: &'a Arc<Queues>,
        caller: &'a Caller,
        request: Exchange<'_>,
    ) -> Result<Self, ApiError> {
        let (reader, take) = (&queues.reader, request.take);
        let group = group_id(request.group)?;
        caller.may(Permission::Read, Resource::Group(&group))?;
        reader.check_count(request.parts.len())?;
        let open = |part: QueuePart<'_>| {
            let find = |it| named::partition(&reader.partitions, caller, Permission::Read, it);
            let here = part.partition.and_then(find);
            Part::new(here, part.acknowledgements, part.takes && take.is_some())
        };
        let parts = Vec::from_iter(request.parts.into_iter().map(open));
        let mut seen = HashSet::with_capacity(parts.len());
        let mut found = parts.iter().filter_map(|part| part.outcome.partition);
        if let Some(twice) = found.find(|partition| !seen.insert(*partition)) {
            let message = format!("partition {} of a topic is named twice", twice.index);
            return Err(ApiError::new(Reason::InvalidRequest, message));
        }
        let attendance = (parts.iter().flat_map(|part| &part.here))
            .filter(|here| here.shared.queues().get(&group).is_some())
            .map(|here| here.shared.note_queue(&group, QueueNotes::attend))
            .collect();
        let fetch = &reader.config.fetch;
        let max_bytes = match take.map_or(0, |it| it.max_bytes) {
            0 => fetch.default_partition_bytes,
            max_bytes => max_bytes.min(fetch.max_bytes),
        };
        let (form, allowance) = (take.map(|it| it.form), caller.fetch_allowance());
        let affordable = take.filter(|_| allowance > 0);
        let demand = Demand {
            records: affordable.map_or(0, |it| it.max_records.into()),
            bytes: allowance.min(max_bytes.into()),
            is_empty: true,
            is_of_batches: form != Some(TakeForm::Records),
            ends_batches: form == Some(TakeForm::WholeBatches),
        };
        let nothing = reader.budget.try_charge(0);
        Ok(Self {
            queues,
            caller,
            group,
            holder: request.holder,
            first: rand::random_range(0..parts.len().max(1)),
            is_urgent: parts.iter().any(|part| part.here.is_none()),
            parts,
            demand: Arc::new(Mutex::new(demand)),
            charge: nothing.expect("a budget always has no bytes to give"),
            changes: Arc::default(),
            watches: Vec::new(),
            _attendance: attendance,
        })
    }

    /// Starts the elections that are needed. Only acknowledgements wait for them.
    async fn await_leaders(&self) {
        let by = Instant::now() + self.queues.reader.patience();
        let mut elections = Vec::new();
        for part in &self.parts {
            let opening = part.here.iter().filter(|it| it.shared.role().is_opening());
            match part.acknowledgements.is_empty() {
                true => opening.for_each(|here| here.elect_if_needed()),
                false => elections.extend(opening.map(|here| here.await_leader(by))),
            }
        }
        join_all(elections).await;
    }

    async fn wait_for_records(&mut self, deadline: Instant, interruption: &CancellationToken) {
        let stop = &self.queues.reader.stop;
        while !self.is_answered() && Instant::now() < deadline && !stop.is_cancelled() {
            if self.watches.is_empty() && self.watch() {
                // What changed before this is found by the next look, without a sleep.
                self.changes.0.notify_one();
            }
            let due_ms = self.parts.iter().filter_map(|part| part.due_ms).min();
            let pause = due_ms.map(|due_ms| {
                let left_ms = self.queues.now_ms().map(|now| due_ms.saturating_sub(now));
                let left = left_ms.map(|ms| Duration::from_millis(ms.max(1).unsigned_abs()));
                left.map_or(CLOCK_INTERVAL, |left| left.min(CLOCK_INTERVAL))
            });
            let by = pause.map_or(deadline, |pause| deadline.min(Instant::now() + pause));
            tokio::select! {
                () = self.changes.0.notified() => {}
                () = sleep_until(by) => {}
                () = stop.cancelled() => {}
                () = interruption.cancelled() => return,
            }
            if Instant::now() < deadline {
                self.ask_all().await;
            }
        }
    }

    /// Watches the partitions that it takes from, and returns whether there are any.
    fn watch(&mut self) -> bool {
        let taking = self.parts.iter().filter(|part| part.takes);
        let watch = |here: &Arc<HostedPartition>| here.shared.watch_as(self.changes.clone(), 0);
        self.watches = taking.flat_map(|part| &part.here).map(watch).collect();
        !self.watches.is_empty()
    }

    fn is_answered(&self) -> bool {
        self.is_urgent || !lock(&self.demand).is_empty
    }

    /// Sends the acknowledgements, and calls the queues that may have records until one has.
    async fn ask_all(&mut self) {
        self.parts.iter_mut().for_each(|part| part.is_asked = false);
        loop {
            let calls = self.call_some();
            if calls.is_empty() {
                return;
            }
            let answers = calls.into_iter().map(async |(at, acknowledges, answer)| {
                let served = match timeout(ANSWER_LIMIT, answer).await {
                    Ok(Ok(served)) => served,
                    _ => Err(api_error::of_raft(&Refusal::Indefinite)),
                };
                (at, acknowledges, served)
            });
            for (at, acknowledges, served) in join_all(Vec::from_iter(answers)).await {
                match served {
                    Ok(served) => self.receive(at, acknowledges, served),
                    Err(error) => self.fail(at, acknowledges, error),
                }
            }
            if self.is_answered() {
                return;
            }
        }
    }

    /// Calls the queues with acknowledgements, and as many others as may meet the demand.
    fn call_some(&mut self) -> Vec<Called> {
        let (config, mut wanted) = (self.config(), lock(&self.demand).records);
        let mut calls = Vec::new();
        for at in (self.first..self.parts.len()).chain(0..self.first) {
            let part = &self.parts[at];
            let (acknowledges, takes) =
                (!part.acknowledgements.is_empty(), part.takes && wanted > 0);
            let Some(here) =
                (part.here.as_ref()).filter(|_| acknowledges || (takes && !part.is_asked))
            else {
                continue;
            };
            let supply = match self.supply(here, &config, acknowledges) {
                Ok(supply) => supply,
                Err(error) => {
                    self.fail(at, acknowledges, error);
                    continue;
                }
            };
            let part = &mut self.parts[at];
            (part.is_asked, part.due_ms) = (true, supply.due_ms);
            let Some(here) = (part.here.as_ref()).filter(|_| acknowledges || supply.records > 0)
            else {
                continue;
            };
            wanted = wanted.saturating_sub(if takes { supply.records } else { 0 });
            let (reply, answer) = oneshot::channel();
            let asked = Box::new(Asked {
                holder: self.holder,
                acknowledgements: std::mem::take(&mut part.acknowledgements),
                resolution: None,
                demand: takes.then(|| Arc::clone(&self.demand)),
                reply,
            });
            part.is_asked = takes;
            match self.queues.call(here, &self.group, Call::Exchange(asked)) {
                Ok(()) => calls.push((at, acknowledges, answer)),
                Err(error) => self.fail(at, acknowledges, error),
            }
        }
        calls
    }

    /// What a queue may have. A partition that elects its leader has nothing yet.
    fn supply(
        &self,
        here: &HostedPartition,
        config: &ShareConfig,
        needs_leader: bool,
    ) -> Result<Supply, ApiError> {
        if here.shared.is_deleted() {
            return Err(unknown_topic(&here.topic.name));
        }
        if leader_term(here, here.shared.role(), None)?.is_none() {
            return if needs_leader {
                Err(still_opening())
            } else {
                Ok(Supply::default())
            };
        }
        let queues = here.shared.queues();
        let queue = queues.get(&self.group);
        let queue = queue.ok_or_else(|| no_queue(here, &self.group))?;
        let end = queue_end(&here.shared, config, queue.is_native());
        let supply = queues.supply(queue, config, end, || self.queues.now_ms());
        if supply.records > 0 {
            // A permission may have been revoked while the request waited.
            (self.caller).may(Permission::Read, Resource::Group(&self.group))?;
            (self.caller).may(Permission::Read, Resource::Topic(&here.topic.name))?;
        }
        Ok(supply)
    }

    fn receive(&mut self, at: usize, acknowledges: bool, served: Served) {
        let part = &mut self.parts[at];
        if acknowledges {
            let failed = served.unsettled.into_iter();
            part.outcome.settled = Ok(failed.map(|(at, why)| (at, of_unsettled(why))).collect());
        }
        part.due_ms = part.due_ms.into_iter().chain(served.due_ms).min();
        (served.charges.into_iter()).for_each(|charge| self.charge.merge(charge));
        match served.error {
            Some(error) if served.taken.granted.is_empty() => self.fail(at, false, error),
            _ => part.outcome.taken = Ok(served.taken),
        }
    }

    fn fail(&mut self, at: usize, acknowledges: bool, error: ApiError) {
        let part = &mut self.parts[at];
        let error = match part.here.take() {
            Some(here) => self.queues.reader.partitions.with_leader_of(&here, error),
            None => error,
        };
        if acknowledges {
            part.outcome.settled = Err(error.clone());
        }
        part.outcome.taken = Err(error);
        self.is_urgent = true;
    }

    async fn finish(mut self) -> Exchanged {
        let (reader, mut records, mut bytes) = (&self.queues.reader, 0, 0);
        let has_waited_in_vain = !self.is_answered();
        for part in &mut self.parts {
            let is_opening = part.here.iter().any(|it| it.shared.role().is_opening());
            match &mut part.outcome.taken {
                Ok(_) if is_opening && part.takes && has_waited_in_vain => {
                    part.outcome.taken = Err(still_opening());
                }
                Ok(taken) => {
                    records += taken.count();
                    taken.thin_out(reader).await;
                    bytes += taken.bytes();
                }
                Err(_) => {}
            }
        }
        reader.metrics.records.fetched(records, bytes);
        self.caller.charge(QuotaKind::Consume, bytes);
        Exchanged {
            lock_ms: self.config().lock_ms,
            parts: self.parts.into_iter().map(|part| part.outcome).collect(),
            charge: self.charge,
        }
    }

    fn config(&self) -> Arc<ShareConfig> {
        let cluster = &self.queues.reader.partitions.cluster;
        cluster.image().share_config(&self.group)
    }
}

impl Part {
    fn new(
        here: Result<Arc<HostedPartition>, ApiError>,
        acknowledgements: Vec<Acknowledgement>,
        takes: bool,
    ) -> Self {
        let checked = here.clone().and_then(|_| check(&acknowledgements));
        Self {
            outcome: PartOutcome {
                partition: here.as_ref().ok().map(|here| here.id()),
                settled: checked.clone().map(|()| Vec::new()),
                taken: here.clone().map(|_| Taken::default()),
            },
            here: here.ok(),
            acknowledgements: checked.map_or(Vec::new(), |()| acknowledgements),
            takes,
            is_asked: false,
            due_ms: None,
        }
    }
}

fn check(all: &[Acknowledgement]) -> Result<(), ApiError> {
    let problem = if all.len() > MAX_ACKNOWLEDGEMENTS {
        format!("are more than {MAX_ACKNOWLEDGEMENTS}: send them in several requests")
    } else if !Acknowledgement::are_in_order(all) {
        "overlap, or are not in the order of their offsets: sort them".to_owned()
    } else {
        return Ok(());
    };
    let message = format!("nothing was changed, because a partition's acknowledgements {problem}");
    Err(ApiError::new(Reason::InvalidRequest, message))
}

fn of_unsettled(why: Unsettled) -> ApiError {
    let reason = match why {
        Unsettled::NotHeld(_) | Unsettled::NoRenewal => Reason::InvalidRecordState,
        Unsettled::NeverDelivered(_) => Reason::InvalidRequest,
    };
    ApiError::new(reason, why.to_string())
}
