//! Delivers the controls that share groups have committed, until each partition has confirmed.
//!
//! Each coordinator that is led here has a task, which sleeps while no control is pending, and each
//! pending control has one. That repeats it until it is stopped, which is when the coordinator has
//! committed the answer. So an answer that is lost on the way needs no care.

use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

use highwater_cluster::{Coordination, QueueLeaders};
use highwater_coordinator::share::{Action, Outcome, Receipt, Request};
use highwater_coordinator::{Command, PendingControl};
use highwater_machines::HostedCoordinator;
use highwater_partition::PartitionRole;
use highwater_proto::task::join_all;
use highwater_proto::{ApiError, Reason, TopicIdPartition};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;
use tracing::debug;

use super::tasks::every;

/// Time between two checks of which coordinators are led here.
const INTERVAL: Duration = Duration::from_millis(200);
/// First attempts that are under way at a time, and as many repetitions.
const AT_ONCE: usize = 128;
/// How long an attempt may take: longer than an election.
const ATTEMPT_LIMIT: Duration = Duration::from_secs(5);
/// The pause after a first failure. It doubles up to [`LONG_PAUSE`].
const SHORT_PAUSE: Duration = Duration::from_millis(25);
/// The pause after many failures, and after an answer.
const LONG_PAUSE: Duration = Duration::from_secs(2);
/// The pause after a partition had no room. It gets some only when another group drops its queue.
const NO_ROOM_PAUSE: Duration = Duration::from_secs(10);
/// Answers that are reported together, and take less than 100 KiB of a log entry.
const RECEIPTS_AT_ONCE: usize = 1_024;
/// How long a coordinator may take to commit them.
const REPORT_LIMIT: Duration = Duration::from_secs(10);

/// A partition's answer, with the id of the group.
type Answered = (Arc<str>, Receipt);
/// What tells a control from all others: its group, partition and generation, and whether it drops.
/// A group that is founded again can repeat the generation of its drop.
type ControlKey = (Arc<str>, TopicIdPartition, u64, bool);

/// See the module's documentation.
pub(super) struct QueueControls {
    leaders: QueueLeaders,
    coordination: Arc<Coordination>,
    first_attempts: Semaphore,
    /// Apart, so that partitions that are down do not delay new controls.
    repetitions: Semaphore,
}

impl QueueControls {
    pub(super) fn new(leaders: QueueLeaders, coordination: Arc<Coordination>) -> Arc<Self> {
        Arc::new(Self {
            leaders,
            coordination,
            first_attempts: Semaphore::new(AT_ONCE),
            repetitions: Semaphore::new(AT_ONCE),
        })
    }

    /// Runs until it is dropped.
    pub(super) async fn run(self: Arc<Self>) {
        let (mut checks, mut serving) = (every(INTERVAL), TasksByKey::new());
        loop {
            checks.tick().await;
            serving.keep(self.led_here(), |coordinator| {
                Arc::clone(&self).serve(coordinator)
            });
        }
    }

    /// The coordinators that are led here, by Raft group and term.
    fn led_here(&self) -> Vec<((u64, u64), HostedCoordinator)> {
        let (hosted, mut led) = (self.leaders.partitions.hosted.load(), Vec::new());
        for coordinator in hosted.coordinators() {
            let partition = &coordinator.partition;
            if let PartitionRole::Serving { term } = partition.shared.role() {
                led.push(((partition.group.0, term.0), coordinator.clone()));
            } else if !coordinator.view.controls.is_empty() {
                // After a restart, no client may come to wake it.
                partition.elect_if_needed();
            }
        }
        led
    }

    /// Keeps a task for each pending control of a coordinator, and reports their answers.
    async fn serve(self: Arc<Self>, coordinator: HostedCoordinator) {
        let (mut controls, mut deliveries) = (coordinator.view.controls.watch(), TasksByKey::new());
        let (sender, mut answers) = mpsc::channel::<Answered>(RECEIPTS_AT_ONCE);
        loop {
            let mut answered = Vec::new();
            tokio::select! {
                all = controls.next() => {
                    deliveries.keep(all.into_iter().map(keyed).collect(), |pending| {
                        Arc::clone(&self).deliver(coordinator.clone(), pending, sender.clone())
                    });
                }
                _ = answers.recv_many(&mut answered, RECEIPTS_AT_ONCE) => {}
            }
            self.report(&coordinator, answered).await;
        }
    }

    async fn deliver(
        self: Arc<Self>,
        coordinator: HostedCoordinator,
        pending: PendingControl,
        answers: mpsc::Sender<Answered>,
    ) {
        let (partition, control) = (pending.partition, &pending.control);
        let (mut turns, mut backoff) = (&self.first_attempts, SHORT_PAUSE);
        loop {
            let result = self.attempt(&pending, turns).await;
            let (outcome, pause) = match &result {
                Ok(outcome) => (Some(*outcome), LONG_PAUSE),
                Err(error) if error.reason == Reason::LimitExceeded => {
                    (Some(Outcome::NoRoom), NO_ROOM_PAUSE)
                }
                Err(_) => (None, backoff),
            };
            if let Err(error) = result {
                debug!(group = %control.group, ?partition, %error, "a queue cannot be changed now");
                (coordinator.view.controls).note_failure(partition, control, error);
            }
            if let Some(outcome) = outcome {
                let receipt = Receipt {
                    partition,
                    generation: control.generation,
                    outcome,
                };
                let sending = answers.send((Arc::clone(&control.group), receipt));
                if sending.await.is_err() {
                    return;
                }
            }
            tokio::time::sleep(pause).await;
            (turns, backoff) = (&self.repetitions, LONG_PAUSE.min(backoff * 2));
        }
    }

    async fn attempt(
        &self,
        pending: &PendingControl,
        turns: &Semaphore,
    ) -> Result<Outcome, ApiError> {
        let _turn = turns.acquire().await;
        // Boxed, so that a control does not hold the memory of a call while it waits.
        let calling = Box::pin(self.leaders.control(pending));
        let answer = tokio::time::timeout(ATTEMPT_LIMIT, calling).await;
        answer.unwrap_or_else(|_| {
            let message = "the partition's leader has not responded in time, and is asked again";
            Err(ApiError::new(Reason::RequestTimedOut, message))
        })
    }

    /// Hands answers to the coordinator, in one command for each group.
    async fn report(&self, coordinator: &HostedCoordinator, answered: Vec<Answered>) {
        let mut by_group: BTreeMap<Arc<str>, Vec<Receipt>> = BTreeMap::new();
        for (group, receipt) in answered {
            by_group.entry(group).or_default().push(receipt);
        }
        let (by, mut reports) = (Instant::now() + REPORT_LIMIT, Vec::new());
        for (group, receipts) in by_group {
            let bytes = size_of::<Request>() + size_of_val(&receipts[..]);
            let command = Command::from(Request {
                group,
                action: Action::Report(receipts),
                catalog: self.coordination.catalog(),
                at: self.coordination.now(),
            });
            reports.push(coordinator.partition.execute(command, bytes, by));
        }
        for error in join_all(reports).await.into_iter().filter_map(Result::err) {
            debug!(
                ?error,
                "a coordinator cannot accept the responses of partitions now"
            );
        }
    }
}

fn keyed(pending: PendingControl) -> (ControlKey, PendingControl) {
    let (partition, control) = (pending.partition, &pending.control);
    let (group, drops) = (Arc::clone(&control.group), control.action.start().is_none());
    let key = (group, partition, control.generation, drops);
    (key, pending)
}

/// One task for each key. Dropping this stops them.
struct TasksByKey<K> {
    running: HashMap<K, AbortHandle>,
    tasks: JoinSet<()>,
}

impl<K: Eq + Hash> TasksByKey<K> {
    fn new() -> Self {
        Self {
            running: HashMap::new(),
            tasks: JoinSet::new(),
        }
    }

    /// Starts a task for each of these keys that has none, and stops those of all other keys.
    fn keep<T, F>(&mut self, wanted: Vec<(K, T)>, start: impl Fn(T) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let mut others = std::mem::take(&mut self.running);
        for (key, subject) in wanted {
            let task = others.remove(&key).filter(|task| !task.is_finished());
            let task = task.unwrap_or_else(|| self.tasks.spawn(start(subject)));
            self.running.insert(key, task);
        }
        others.values().for_each(AbortHandle::abort);
        while self.tasks.try_join_next().is_some() {}
    }
}
