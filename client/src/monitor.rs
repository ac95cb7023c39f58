//! Collects a client's problems and counters, and reports them to the log and the program.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use highwater_proto::Reason;
use tokio::sync::broadcast;
use tokio::time::{Interval, MissedTickBehavior};

use crate::{Event, Health, Problem, ProblemKind, Statistics};

/// How long something may wait before it is a problem. Elections take less.
pub(crate) const PATIENCE: Duration = Duration::from_millis(1_400);
/// How often tasks check for stalls. With [`PATIENCE`], programs are notified within 2 s.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// How often a problem that lasts is reported.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);
/// How long a broker stays a problem after the last attempt to reach it. It may have been removed.
const BROKER_MEMORY: Duration = Duration::from_secs(60);
/// Events that are kept for a program that reads them late.
const QUEUED_EVENTS: usize = 256;

/// Holds records that are not acknowledged.
pub(crate) trait Buffer: Send + Sync {
    fn buffered_bytes(&self) -> usize;
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Monitor {
    state: Mutex<State>,
    events: broadcast::Sender<Event>,
    pub(crate) records_acknowledged: AtomicU64,
    pub(crate) records_failed: AtomicU64,
    pub(crate) records_fetched: AtomicU64,
    connection_errors: AtomicU64,
}

#[derive(Debug, Default)]
struct State {
    connected: BTreeSet<String>,
    problems: BTreeMap<Source, Lasting>,
    buffers: Vec<Weak<dyn Buffer>>,
    last_alarm: u64,
}

/// Each source has at most one problem at a time.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    Broker(String),
    Alarm(u64),
}

#[derive(Debug)]
struct Lasting {
    problem: Problem,
    reported_at: Instant,
    seen_at: Instant,
}

impl Default for Monitor {
    fn default() -> Self {
        Self {
            state: Mutex::default(),
            events: broadcast::Sender::new(QUEUED_EVENTS),
            records_acknowledged: AtomicU64::new(0),
            records_failed: AtomicU64::new(0),
            records_fetched: AtomicU64::new(0),
            connection_errors: AtomicU64::new(0),
        }
    }
}

impl Monitor {
    pub(crate) fn subscribe(&self) -> broadcast::Receiver<Event> {
        self.events.subscribe()
    }

    pub(crate) fn health(&self) -> Health {
        let state = self.state();
        let current = state.problems.iter().filter(|(source, lasting)| {
            matches!(source, Source::Alarm(_)) || lasting.seen_at.elapsed() < BROKER_MEMORY
        });
        Health {
            connected_brokers: state.connected.iter().cloned().collect(),
            problems: current
                .map(|(_, lasting)| lasting.problem.clone())
                .collect(),
        }
    }

    pub(crate) fn statistics(&self) -> Statistics {
        let buffers = self.state().buffers.clone();
        let buffers = buffers.iter().filter_map(Weak::upgrade);
        Statistics {
            records_acknowledged: self.records_acknowledged.load(Ordering::Relaxed),
            records_failed: self.records_failed.load(Ordering::Relaxed),
            buffered_bytes: buffers.map(|buffer| buffer.buffered_bytes()).sum(),
            records_fetched: self.records_fetched.load(Ordering::Relaxed),
            connection_errors: self.connection_errors.load(Ordering::Relaxed),
        }
    }

    /// Counts a buffer in the statistics for as long as it exists.
    pub(crate) fn add_buffer(&self, buffer: Weak<impl Buffer + 'static>) {
        let mut state = self.state();
        state.buffers.retain(|buffer| buffer.strong_count() > 0);
        state.buffers.push(buffer);
    }

    /// Whether the broker answered the latest call to it.
    pub(crate) fn is_connected(&self, address: &str) -> bool {
        self.state().connected.contains(address)
    }

    pub(crate) fn broker_answered(&self, address: &str) {
        let mut state = self.state();
        if !state.connected.contains(address) {
            state.connected.insert(address.to_owned());
            self.resolve(state, &Source::Broker(address.to_owned()));
        }
    }

    pub(crate) fn broker_failed(&self, address: &str, cause: &str) {
        self.connection_errors.fetch_add(1, Ordering::Relaxed);
        let problem = Problem::new(
            ProblemKind::BrokerUnreachable,
            format!("broker {address}"),
            Reason::BrokerNotAvailable,
            format!("cannot be reached: {cause}"),
        );
        let mut state = self.state();
        state.connected.remove(address);
        self.raise(state, Source::Broker(address.to_owned()), problem);
    }

    /// Reports a problem once, without listing it.
    pub(crate) fn report(&self, problem: Problem) {
        tracing::warn!(reason = problem.reason.name(), "{problem}");
        // Sending fails if there is no subscriber.
        drop(self.events.send(Event::Problem(problem)));
    }

    fn raise(&self, mut state: MutexGuard<'_, State>, source: Source, mut problem: Problem) {
        let now = Instant::now();
        let mut reported_at = None;
        if let Some(known) = state.problems.get(&source)
            && known.problem.kind == problem.kind
        {
            problem.since = known.problem.since;
            reported_at = Some(known.reported_at).filter(|at| now < *at + REPEAT_INTERVAL);
        }
        let lasting = Lasting {
            problem: problem.clone(),
            reported_at: reported_at.unwrap_or(now),
            seen_at: now,
        };
        state.problems.insert(source, lasting);
        // The program's log may call back into the client.
        drop(state);
        if reported_at.is_none() {
            self.report(problem);
        }
    }

    fn resolve(&self, mut state: MutexGuard<'_, State>, source: &Source) {
        let Some(Lasting { problem, .. }) = state.problems.remove(source) else {
            return;
        };
        drop(state);
        let seconds = problem.since.elapsed().as_secs_f64();
        tracing::info!(
            "{}: the problem is over after {seconds:.1} s",
            problem.subject
        );
        drop(self.events.send(Event::Resolved(problem)));
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The problem of one task. Dropping the alarm takes it off the list.
#[derive(Debug)]
pub(crate) struct Alarm {
    monitor: Arc<Monitor>,
    id: u64,
    /// When the current, uninterrupted problem began.
    since: Option<Instant>,
}

impl Alarm {
    pub(crate) fn new(monitor: &Arc<Monitor>) -> Self {
        let mut state = monitor.state();
        state.last_alarm += 1;
        Self {
            monitor: Arc::clone(monitor),
            id: state.last_alarm,
            since: None,
        }
    }

    /// Notes what a check found. A problem is reported once it has lasted for [`PATIENCE`].
    pub(crate) fn observe(&mut self, problem: Option<Problem>) {
        if problem.is_none() || self.since.get_or_insert_with(Instant::now).elapsed() >= PATIENCE {
            self.set(problem);
        }
    }

    /// Reports a problem, or its end, at once.
    pub(crate) fn set(&mut self, problem: Option<Problem>) {
        let (monitor, source) = (&self.monitor, Source::Alarm(self.id));
        if let Some(mut problem) = problem {
            problem.since = *self.since.get_or_insert(problem.since);
            monitor.raise(monitor.state(), source, problem);
        } else if self.since.take().is_some() {
            monitor.resolve(monitor.state(), &source);
        }
    }
}

impl Drop for Alarm {
    fn drop(&mut self) {
        self.monitor
            .state()
            .problems
            .remove(&Source::Alarm(self.id));
    }
}

/// Ticks when a task should check for stalls.
pub(crate) fn checks() -> Interval {
    let mut checks = tokio::time::interval(CHECK_INTERVAL);
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    checks
}

/// Waits for `future`, and calls `complain` if that takes longer than [`PATIENCE`].
pub(crate) async fn if_slow<T>(future: impl Future<Output = T>, complain: impl FnOnce()) -> T {
    let mut future = std::pin::pin!(future);
    if let Ok(output) = tokio::time::timeout(PATIENCE, &mut future).await {
        return output;
    }
    complain();
    future.await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problem() -> Option<Problem> {
        Some(Problem::new(
            ProblemKind::DeliveryStalled,
            "t",
            Reason::DiskFull,
            "full",
        ))
    }

    #[test]
    fn a_problem_is_reported_once_when_it_lasts_and_once_when_it_ends() {
        let monitor = Arc::<Monitor>::default();
        let (mut events, mut alarm) = (monitor.subscribe(), Alarm::new(&monitor));
        alarm.observe(problem());
        alarm.observe(None);
        assert!(events.is_empty());
        alarm.since = Instant::now().checked_sub(PATIENCE);
        for found in [problem(), problem(), None, None] {
            alarm.observe(found);
        }
        assert!(matches!(events.try_recv(), Ok(Event::Problem(_))));
        assert!(matches!(events.try_recv(), Ok(Event::Resolved(_))));
        assert!(events.is_empty());
    }

    #[test]
    fn a_client_is_ok_while_it_reaches_a_broker_and_nothing_waits() {
        let monitor = Arc::<Monitor>::default();
        monitor.broker_failed("a:1", "refused");
        assert!(!monitor.health().is_ok());
        monitor.broker_answered("b:1");
        let mut alarm = Alarm::new(&monitor);
        alarm.set(problem());
        assert!(!monitor.health().is_ok());
        drop(alarm);
        assert!(monitor.health().is_ok());
    }
}
