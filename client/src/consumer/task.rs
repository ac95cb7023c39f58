//! A consumer's background task, which executes the core's plan. Subscriptions and lookups report
//! to the core themselves.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use highwater_proto::ApiError;
use highwater_proto::task::{spawn, spawn_on};
use tokio::sync::Notify;
use tokio_util::task::AbortOnDropHandle;

use super::Shared;
use super::broker_subscription::SubscriptionId;
use super::plan::{Locate, Open};
use super::subscription::Subscription;
use crate::cluster::{Cluster, current_runtime};
use crate::leader_probe::SUBSCRIPTION_PATIENCE;
use crate::metadata::Metadata;
use crate::monitor::{self, Alarm};
use crate::watch::{METADATA_MAX_AGE, Watch};
use crate::{Error, Problem, ProblemKind, Reason, offsets};

/// Metadata is asked for at most this often.
const REFRESH_INTERVAL: Duration = Duration::from_millis(100);

/// A subscription that is open. Dropping it ends it.
struct OpenSubscription {
    news: Arc<Notify>,
    task: AbortOnDropHandle<()>,
}

/// See the module.
pub(super) struct Task {
    shared: Arc<Shared>,
    cluster: Arc<Cluster>,
    subscriptions: HashMap<SubscriptionId, OpenSubscription>,
    /// The last lookup for each place among the assigned partitions. A new one ends the one before.
    locates: HashMap<usize, AbortOnDropHandle<()>>,
    /// The metadata request in flight, if any.
    refresh: Option<BoxFuture<'static, Result<Arc<Metadata>, Error>>>,
    refreshed_at: Instant,
    watch: Option<Watch>,
}

impl Task {
    pub(super) fn new(shared: Arc<Shared>, cluster: Arc<Cluster>) -> Self {
        Self {
            shared,
            cluster,
            subscriptions: HashMap::new(),
            locates: HashMap::new(),
            refresh: None,
            refreshed_at: Instant::now(),
            watch: None,
        }
    }

    /// Runs until the handle is dropped, with the consumer. Not `async`, so that the task is
    /// compiled once instead of in each crate that builds a consumer.
    pub(super) fn spawn(self) -> Result<AbortOnDropHandle<()>, Error> {
        Ok(AbortOnDropHandle::new(spawn_on(
            &current_runtime()?,
            self.run(),
        )))
    }

    async fn run(mut self) {
        let (mut alarm, mut checks) = (Alarm::new(&self.cluster.monitor), monitor::checks());
        loop {
            let wake_at = self.step();
            let resets = self.shared.core().take_resets();
            for reset in resets {
                self.cluster.monitor.report(reset);
            }
            tokio::select! {
                () = self.shared.wake.notified() => {}
                _ = checks.tick() => alarm.observe(self.stall()),
                () = sleep_until(wake_at) => {}
                metadata = pending_or(&mut self.refresh) => self.refreshed(metadata),
            }
        }
    }

    fn stall(&self) -> Option<Problem> {
        let (topic, partition, refusal) = self.shared.core().stall(Instant::now())?;
        let metadata = self.cluster.metadata();
        let (reason, cause) = match (metadata.leader(&topic, partition), refusal) {
            (Some((_, address)), Some(refusal)) => (
                refusal.reason,
                format!("its leader at {address} responds \"{}\"", refusal.message),
            ),
            (Some((_, address)), None) => (
                Reason::BrokerNotAvailable,
                format!("its leader at {address} does not serve it"),
            ),
            (None, _) => (Reason::LeaderNotAvailable, "it has no leader".to_owned()),
        };
        Some(Problem::new(
            ProblemKind::ReadingStalled,
            format!("partition {partition} of topic {topic}"),
            reason,
            format!("{cause}; the consumer keeps trying, and `highwater topic explain` says more"),
        ))
    }

    /// Does all work that is due and returns the next wake-up time.
    fn step(&mut self) -> Option<Instant> {
        let metadata = self.cluster.metadata();
        let plan = self.shared.core().poll(Instant::now(), &metadata);
        if self.refresh.is_none() {
            if plan.wants_metadata {
                self.start_refresh();
            } else if plan.leader_probes || self.refreshed_at.elapsed() >= METADATA_MAX_AGE {
                self.start_shared_refresh();
            }
        }
        if let Some(topics) = plan.watch {
            let shared = Arc::clone(&self.shared);
            let cluster = Arc::clone(&self.cluster);
            self.watch = Watch::start(Arc::clone(&self.cluster), topics, move || {
                shared.learn(&cluster);
                shared.wake.notify_one();
            });
        }
        // The core has already removed the subscriptions that ended by themselves.
        self.subscriptions
            .retain(|_, subscription| !subscription.task.is_finished());
        for subscription in plan.closes {
            self.subscriptions.remove(&subscription);
        }
        for open in plan.opens {
            self.open(open);
        }
        for subscription in plan.asks {
            if let Some(subscription) = self.subscriptions.get(&subscription) {
                subscription.news.notify_one();
            }
        }
        self.locates.retain(|_, task| !task.is_finished());
        for planned in plan.locates {
            let place = planned.cursor.place;
            let locating = locate(Arc::clone(&self.shared), Arc::clone(&self.cluster), planned);
            let task = AbortOnDropHandle::new(spawn(locating));
            self.locates.insert(place, task);
        }
        plan.wake_at
    }

    fn open(&mut self, open: Open) {
        let id = open.subscription;
        let news = Arc::new(Notify::new());
        let subscription = Subscription {
            shared: Arc::clone(&self.shared),
            cluster: Arc::clone(&self.cluster),
            open,
            news: Arc::clone(&news),
        };
        let task = AbortOnDropHandle::new(spawn(subscription.run()));
        self.subscriptions
            .insert(id, OpenSubscription { news, task });
    }

    fn start_refresh(&mut self) {
        let cluster = Arc::clone(&self.cluster);
        let topics = self.shared.core().topics();
        let not_before = self.refreshed_at + REFRESH_INTERVAL;
        self.refreshed_at = Instant::now().max(not_before);
        self.refresh = Some(Box::pin(async move {
            tokio::time::sleep_until(not_before.into()).await;
            cluster.refresh(&topics).await
        }));
    }

    /// Refreshes metadata jointly with the client's other consumers, whose brokers may be silent.
    fn start_shared_refresh(&mut self) {
        let cluster = Arc::clone(&self.cluster);
        let topics = self.shared.core().topics();
        self.refreshed_at = Instant::now();
        let since = self.refreshed_at.checked_sub(SUBSCRIPTION_PATIENCE / 2);
        let since = since.unwrap_or(self.refreshed_at);
        self.refresh = Some(Box::pin(async move {
            cluster.refresh_unless_since(&topics, since).await
        }));
    }

    fn refreshed(&mut self, metadata: Result<Arc<Metadata>, Error>) {
        self.refresh = None;
        match metadata {
            Ok(_) => self.shared.learn(&self.cluster),
            Err(error) => tracing::debug!(%error, "cannot refresh metadata"),
        }
    }
}

impl Drop for Task {
    /// The task also ends with its runtime. No caller may be left waiting.
    fn drop(&mut self) {
        self.shared.is_closed.store(true, Ordering::Release);
        self.shared.arrived.wake();
    }
}

async fn sleep_until(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at.into()).await,
        None => std::future::pending().await,
    }
}

/// Waits for the future if there is one, and for ever if there is none.
async fn pending_or<T>(future: &mut Option<BoxFuture<'static, T>>) -> T {
    match future {
        Some(future) => future.await,
        None => std::future::pending().await,
    }
}

async fn locate(shared: Arc<Shared>, cluster: Arc<Cluster>, locate: Locate) {
    let found = offsets::find(
        &cluster,
        &locate.topic,
        locate.partition,
        locate.start,
        shared.isolation,
    )
    .await;
    let result = found
        .map(|found| found.offset)
        .map_err(|error| match error {
            Error::Api(error) | Error::Partition { source: error, .. } => error,
            error => ApiError::new(error.reason(), error.to_string()),
        });
    shared.core().located(Instant::now(), locate.cursor, result);
    shared.arrived.wake();
    shared.wake.notify_one();
}
