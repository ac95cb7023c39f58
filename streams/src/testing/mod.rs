//! Runs an app in a test: the same tasks, with no broker, no threads and no waiting.

mod simulation;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use highwater_client::partition_of_key;
use highwater_proto::batch::{Header, Record};
use highwater_streams_plan::{headers, topics};

use self::simulation::Simulation;
use crate::error::Result;
use crate::task::{Tolerance, TopicWriter};
use crate::time::Now;
use crate::topic::{key_bytes, pattern};
use crate::topology::{Graph, Plan, Work};
use crate::{Key, Time, Topic, Value};

/// A time for tests: `"10:00"`, `"10:00:05"` or `"10:04:59.999"` on 2025-01-01 in UTC, or a whole
/// RFC 3339 timestamp.
///
/// # Panics
/// If the text is none of these.
#[track_caller]
pub fn at(time: &str) -> Time {
    let padding = if time.find(':') == Some(1) { "0" } else { "" };
    match time
        .parse()
        .or_else(|_| format!("2025-01-01T{padding}{time}Z").parse())
    {
        Ok(time) => time,
        Err(_) => panic!("{time:?} is not a time such as 10:00 or 10:04:59.999"),
    }
}

/// Runs an app under a virtual clock, over topics in memory. See the [crate] for an example.
///
/// The clock shows the time of the newest event sent, unless it is [set](TestDriver::set_clock).
/// Time passes only when the test says so. Everything but sending and crashing also commits.
/// Events that are sent between two commits are processed in their order, as in a backlog. A
/// commit does not wait for quiet partitions, so an older event that is sent after it is a
/// [straggler](TestDriver::stragglers).
///
/// # Panics
/// The methods panic with the app's error where a running app would end with it.
pub struct TestDriver {
    name: String,
    graph: Graph,
    tolerance: Tolerance,
    partitions: u32,
    /// The topics that exist for patterns to match.
    others: Vec<String>,
    state: RefCell<State>,
}

#[derive(Default)]
struct State {
    /// Started at the first use.
    simulation: Option<Simulation>,
    is_clock_set: bool,
    has_finished: bool,
    sent: u32,
}

impl TestDriver {
    pub(crate) fn new(graph: Graph, name: String, tolerance: Tolerance) -> Self {
        Self {
            name,
            graph,
            tolerance,
            partitions: 1,
            others: Vec::new(),
            state: RefCell::default(),
        }
    }

    /// Starts over with this many partitions in each topic that does not set [`Topic::partitions`].
    /// A partition without events holds time back as on brokers. See [`Topic::max_delay`].
    #[must_use]
    pub fn partitions(self, partitions: u32) -> Self {
        assert!(partitions > 0, "a topic needs at least one partition");
        Self {
            partitions,
            state: RefCell::default(),
            ..self
        }
    }

    /// Starts over with these topics in addition, for the inputs whose names are patterns.
    #[must_use]
    pub fn with_topics(self, names: &[&str]) -> Self {
        Self {
            others: names.iter().map(ToString::to_string).collect(),
            state: RefCell::default(),
            ..self
        }
    }

    /// Starts over with watermarks that only [`TestInput::watermark`] moves, and events do not.
    /// An operator that depends on order then takes events as they are sent, and may count them as
    /// [stragglers](TestDriver::stragglers).
    #[must_use]
    pub fn manual_watermarks(mut self) -> Self {
        for node in &mut self.graph.nodes {
            if let Work::Read(reading) = &mut node.work {
                reading.topic.time.disorder = Duration::ZERO;
                reading.topic.time.is_manual = true;
            }
        }
        Self {
            state: RefCell::default(),
            ..self
        }
    }

    /// A topic that the app reads.
    #[track_caller]
    pub fn input<K: Key, V: Value>(&self, topic: &Topic<K, V>) -> TestInput<'_, K, V> {
        let Some(partitions) = self.topics().get(topic.name()).copied() else {
            panic!("the app does not use the topic {}", topic.name());
        };
        TestInput {
            driver: self,
            topic: topic.clone(),
            partitions,
        }
    }

    /// A topic that the app writes.
    #[track_caller]
    pub fn output<K: Key, V: Value>(&self, topic: &Topic<K, V>) -> TestOutput<'_, K, V> {
        let mut patterns = self.graph.topics();
        let is_used = patterns.any(|used| pattern::matches(&used.name, topic.name()));
        assert!(is_used, "the app does not use the topic {}", topic.name());
        TestOutput {
            driver: self,
            topic: topic.clone(),
        }
    }

    /// Takes the new records of the topic `<app>-late`.
    #[track_caller]
    pub fn late(&self) -> Vec<SetAside> {
        self.take(&topics::late(&self.name))
            .into_iter()
            .map(SetAside::new)
            .collect()
    }

    /// Takes the new records of the topic `<app>-dead`.
    #[track_caller]
    pub fn dead(&self) -> Vec<SetAside> {
        self.take(&topics::dead(&self.name))
            .into_iter()
            .map(SetAside::new)
            .collect()
    }

    /// The number of events so far that came too late to be handled in their order: after a commit
    /// that had processed a later one.
    #[track_caller]
    pub fn stragglers(&self) -> u64 {
        self.run(|simulation| simulation.settle().map(|()| simulation.stragglers()))
    }

    /// Sets the clock without letting time pass. From then on events do not move it.
    #[track_caller]
    pub fn set_clock(&self, time: Time) {
        self.state.borrow_mut().is_clock_set = true;
        self.change_clock(|now| now.wall = time);
    }

    /// Lets time pass while nothing arrives.
    #[track_caller]
    pub fn advance_clock(&self, by: Duration) {
        self.change_clock(|now| {
            *now = Now {
                wall: now.wall + by,
                elapsed: now.elapsed + by,
            }
        });
    }

    /// Commits, as often as it takes for everything sent to pass through all stages.
    #[track_caller]
    pub fn commit(&self) {
        self.run(Simulation::settle);
    }

    /// Drops everything that is not committed, and restarts all tasks from their stored state.
    #[track_caller]
    pub fn crash(&self) {
        self.run(Simulation::crash);
    }

    /// The committed entries of the state of all tasks, in order.
    #[doc(hidden)] // For our own fuzzer.
    pub fn stored(&self) -> Vec<(Vec<u8>, Vec<u8>)> {
        self.run(|simulation| simulation.stored())
    }

    /// Puts an entry into the committed state of each task, which reads it after a crash.
    #[doc(hidden)] // For our own fuzzer.
    pub fn store(&self, key: &[u8], value: &[u8]) {
        self.run(|simulation| {
            simulation.store(key, value);
            Ok(())
        });
    }

    /// Ends the input and time with it, so that all windows close and all timers fire.
    #[track_caller]
    pub fn finish(&self) {
        self.run(Simulation::finish);
        self.state.borrow_mut().has_finished = true;
    }

    #[track_caller]
    fn change_clock(&self, change: impl FnOnce(&mut Now)) {
        self.run(|simulation| {
            simulation.settle()?;
            change(&mut simulation.now);
            simulation.settle()
        });
    }

    #[track_caller]
    fn take(&self, topic: &str) -> Vec<Record> {
        self.run(|simulation| simulation.settle().map(|()| simulation.take(topic)))
    }

    fn topics(&self) -> BTreeMap<String, u32> {
        let named = self
            .graph
            .topics()
            .filter(|it| !pattern::is_pattern(&it.name));
        let named = named.map(|topic| (topic.name.to_string(), topic.partitions));
        let others = self.others.iter().map(|name| (name.clone(), None));
        let all = others.chain(named);
        all.map(|(name, size)| (name, size.unwrap_or(self.partitions)))
            .collect()
    }

    #[track_caller]
    fn run<T>(&self, act: impl FnOnce(&mut Simulation) -> Result<T>) -> T {
        let simulation = &mut self.state.borrow_mut().simulation;
        or_panic(act(match simulation {
            Some(simulation) => simulation,
            None => {
                let (topics, old) = (self.topics(), Default::default());
                let plan = Plan::new(&self.name, &self.graph, &topics, &old, self.tolerance);
                let mut plan = or_panic(plan);
                // No time passes while the driver works, so no input can wait for another.
                plan.patience = Duration::ZERO;
                plan.max_straggler_wait = Duration::ZERO;
                let now = Now {
                    wall: Time::from_millis(0),
                    elapsed: Duration::ZERO,
                };
                simulation.insert(or_panic(Simulation::new(plan, now)))
            }
        }))
    }
}

#[track_caller]
fn or_panic<T>(result: Result<T, impl std::fmt::Display>) -> T {
    match result {
        Ok(value) => value,
        Err(error) => panic!("{error}"),
    }
}

/// Writes to a topic of a [`TestDriver`].
pub struct TestInput<'a, K, V> {
    driver: &'a TestDriver,
    topic: Topic<K, V>,
    partitions: u32,
}

impl<K: Key, V: Value> TestInput<'_, K, V> {
    /// Sends a record with the timestamp `time`, and lets the app process it.
    #[track_caller]
    pub fn send(&self, key: K, value: V, time: Time) {
        self.send_with_headers(key, value, time, &[]);
    }

    /// Like [`TestInput::send`], with headers.
    #[track_caller]
    pub fn send_with_headers(&self, key: K, value: V, time: Time, headers: &[Header]) {
        let mut bytes = Vec::new();
        or_panic(self.topic.codec.encode(&value, &mut bytes));
        // The event's own time moves the clock too, unless it stands for a wrong clock.
        let own = self.topic.event_time.as_ref().map(|time| time(&value));
        let own = own.filter(|own| *own <= time + Duration::from_hours(1));
        let times = (time, own.unwrap_or(time).max(time));
        self.append(
            key_bytes(&key, &mut Vec::new()),
            Some(&bytes),
            times,
            headers,
        );
    }

    /// Sends a record with a null value, which deletes the key from a table.
    #[track_caller]
    pub fn delete(&self, key: K, time: Time) {
        self.send_bytes(key_bytes(&key, &mut Vec::new()), None, time);
    }

    /// Sends a record as it is. Records without a key go to the partitions in turn.
    #[track_caller]
    pub fn send_bytes(&self, key: Option<&[u8]>, value: Option<&[u8]>, time: Time) {
        self.append(key, value, (time, time), &[]);
    }

    #[track_caller]
    fn append(
        &self,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        (time, clock): (Time, Time),
        headers: &[Header],
    ) {
        let (turn, is_clock_set) = {
            let mut state = self.driver.state.borrow_mut();
            assert!(!state.has_finished, "nothing can be sent after `finish`");
            state.sent += 1;
            (state.sent % self.partitions, state.is_clock_set)
        };
        let (name, graph) = (self.topic.name(), &self.driver.graph);
        let on_unreadable = self.driver.tolerance.on_unreadable;
        let partition = key.map_or(turn, |key| partition_of_key(key, self.partitions));
        self.driver.run(|simulation| {
            if !is_clock_set {
                simulation.now.wall = simulation.now.wall.max(clock);
            }
            let mut writer = TopicWriter::new(&simulation.plan, name);
            or_panic(writer.write(partition, time, key, value, headers));
            for batch in writer.take() {
                let record = simulation.append(batch);
                graph.update_everywhere(name, partition, record, on_unreadable)?;
            }
            if graph.inputs().any(|topic| topic.time.is_manual) {
                // Events have no stream times that could order them.
                simulation.work_without_waiting()
            } else {
                simulation.work()
            }
        });
    }

    /// Raises the watermark of all partitions of the topic.
    #[track_caller]
    pub fn watermark(&self, watermark: Time) {
        self.driver
            .run(|simulation| simulation.raise_watermark(self.topic.name(), watermark));
    }
}

/// Reads a topic of a [`TestDriver`]. Each method commits, and takes the records that are new.
pub struct TestOutput<'a, K, V> {
    driver: &'a TestDriver,
    topic: Topic<K, V>,
}

impl<K: Key, V: Value> TestOutput<'_, K, V> {
    /// The keys and values, without deletes.
    #[track_caller]
    pub fn take(&self) -> Vec<(K, V)> {
        self.take_as(|key, value, _| Some((key, value?)))
    }

    /// The keys, values and timestamps, without deletes.
    #[track_caller]
    pub fn take_timed(&self) -> Vec<(K, V, Time)> {
        self.take_as(|key, value, it| Some((key, value?, Time::from_millis(it.timestamp_ms))))
    }

    /// The keys and values, with `None` for a delete.
    #[track_caller]
    pub fn take_changes(&self) -> Vec<(K, Option<V>)> {
        self.take_as(|key, value, _| Some((key, value)))
    }

    /// The keys, values and headers, without deletes.
    #[track_caller]
    pub fn take_with_headers(&self) -> Vec<(K, V, Vec<Header>)> {
        self.take_as(|key, value, record| Some((key, value?, record.headers.collect())))
    }

    #[track_caller]
    fn take_as<T>(&self, select: impl Fn(K, Option<V>, Record) -> Option<T>) -> Vec<T> {
        let mut taken = Vec::new();
        for record in self.driver.take(self.topic.name()) {
            let (key, value) = or_panic(self.topic.decode(&record));
            taken.extend(select(key, value, record));
        }
        taken
    }
}

/// A record of an app's late or dead topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetAside {
    /// The record's key.
    pub key: Option<Bytes>,
    /// The record's value.
    pub value: Option<Bytes>,
    /// The operator that set it aside.
    pub step: String,
    /// Why.
    pub reason: String,
}

impl SetAside {
    fn new(record: Record) -> Self {
        let text = |name: &str| {
            let value = record
                .headers
                .iter()
                .find_map(|header| header.value.filter(|_| header.key == name));
            String::from_utf8_lossy(&value.unwrap_or_default()).into_owned()
        };
        Self {
            step: text(headers::STEP),
            reason: text(headers::REASON),
            key: record.key,
            value: record.value,
        }
    }
}
