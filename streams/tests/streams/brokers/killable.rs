//! An instance with a thread, a runtime and connections of its own, which a test can kill.
//!
//! A kill drops the runtime. So the instance neither commits, nor leaves its group, nor withdraws
//! its takeover.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_streams::{App, Client, Error, Status};
use tokio::runtime::Builder;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::{Cluster, in_time};

/// The others wait this long for a killed instance.
const SESSION_TIMEOUT: Duration = Duration::from_secs(5);

/// The stages of a start, in their order. An instance skips those that it does not need.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Moment {
    Draining,
    Leaving,
    Backfilling,
    /// The backfill has committed some of its work.
    BackfillCommitted,
    Copying,
    /// Its plan is stored.
    Deployed,
    Running,
}

impl Moment {
    pub(super) const ALL: [Self; 7] = [
        Self::Draining,
        Self::Leaving,
        Self::Backfilling,
        Self::BackfillCommitted,
        Self::Copying,
        Self::Deployed,
        Self::Running,
    ];

    fn of(status: &Status) -> Option<Self> {
        let notes = status.notes.concat();
        let moments = [
            ("have drained", Self::Draining),
            ("have left", Self::Leaving),
            ("has read 0 old", Self::Backfilling),
            ("backfills", Self::BackfillCommitted),
            ("copies the state", Self::Copying),
        ];
        let mut moments = moments.into_iter();
        match moments.find(|(words, _)| notes.contains(words)) {
            Some((_, moment)) => Some(moment),
            None if !status.tasks.is_empty() => Some(Self::Running),
            None => notes.is_empty().then_some(Self::Deployed),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    Run,
    KillAt(Moment),
    Kill,
    Stop,
}

pub(super) struct Killable {
    order: watch::Sender<Order>,
    seen: watch::Receiver<BTreeSet<Moment>>,
    /// `None` once it has ended.
    thread: Option<JoinHandle<Result<(), Error>>>,
}

impl Killable {
    pub(super) fn start(cluster: &Cluster, app: App) -> Self {
        let address = cluster.brokers[0].address().to_owned();
        let (order, orders) = watch::channel(Order::Run);
        let (report, seen) = watch::channel(BTreeSet::new());
        let thread = tokio::task::spawn_blocking(move || {
            let runtime = Builder::new_current_thread().enable_all().build().unwrap();
            let app = app.session_timeout(SESSION_TIMEOUT);
            let ended = runtime.block_on(run(app, &address, &orders, &report));
            runtime.shutdown_background();
            ended
        });
        Self {
            order,
            seen,
            thread: Some(thread),
        }
    }

    /// Has it killed as soon as it reaches this moment or a later one.
    pub(super) fn kill_at(&self, moment: Moment) {
        self.order.send_replace(Order::KillAt(moment));
    }

    /// Waits until it has reached this moment or a later one, and fails if it ends before.
    pub(super) async fn reach(&mut self, moment: Moment) -> Result<(), Error> {
        let has_reached = |seen: &BTreeSet<Moment>| seen.last() >= Some(&moment);
        if in_time(self.seen.wait_for(has_reached)).await.is_ok() {
            return Ok(());
        }
        self.end(Order::Stop).await
    }

    /// The last moment that it has reached.
    pub(super) fn moment(&self) -> Option<Moment> {
        self.seen.borrow().last().copied()
    }

    pub(super) async fn kill(&mut self) {
        self.end(Order::Kill).await.unwrap();
    }

    pub(super) async fn stop(&mut self) -> Result<(), Error> {
        self.end(Order::Stop).await
    }

    async fn end(&mut self, order: Order) -> Result<(), Error> {
        self.order.send_replace(order);
        match self.thread.take() {
            Some(thread) => in_time(thread).await.unwrap(),
            None => Ok(()),
        }
    }
}

impl Drop for Killable {
    fn drop(&mut self) {
        self.order.send_replace(Order::Kill);
    }
}

async fn run(
    app: App,
    address: &str,
    orders: &watch::Receiver<Order>,
    report: &watch::Sender<BTreeSet<Moment>>,
) -> Result<(), Error> {
    let client = Client::connect(address).await?;
    let mut running = app.start(&client).await?;
    loop {
        let moment = Moment::of(&running.status());
        report.send_if_modified(|seen| moment.is_some_and(|moment| seen.insert(moment)));
        let order = *orders.borrow();
        match order {
            Order::Stop => return running.stop().await.map(drop),
            Order::Kill => break,
            Order::KillAt(due) if moment >= Some(due) => break,
            Order::Run | Order::KillAt(_) => {}
        }
        // Some stages last only milliseconds.
        let pause = Duration::from_millis(if order == Order::Run { 20 } else { 2 });
        if let Ok(ended) = tokio::time::timeout(pause, running.wait()).await {
            return ended;
        }
    }
    // Its tasks do not run again, so dropping it asks nothing of them.
    drop(running);
    Ok(())
}
