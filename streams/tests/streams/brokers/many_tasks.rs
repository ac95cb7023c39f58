//! What the tasks of one worker add to a commit together.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use highwater_client::{Record, partition_of_key};
use highwater_streams::{App, Context, Process, Topic};

use super::{Cluster, app, runs, until};
use crate::fixture::minutes;

const TASKS: u32 = 96;
const ENTRY_BYTES: usize = 1 << 20;

async fn send_to_each_task(cluster: &Cluster) {
    for partition in 0..TASKS {
        let is_there = |key: &u32| partition_of_key(key.to_string().as_bytes(), TASKS) == partition;
        let key = (0..).find(is_there).unwrap().to_string();
        let record = Record::to("in").key(&key).value("x");
        drop(cluster.producer.send(record).await.unwrap());
    }
    cluster.producer.flush().await.unwrap();
}

/// Each task has written an entry, and no commit has more than twice the 16 MiB that make it due.
async fn assert_small_commits(cluster: &Cluster, log: &str) {
    // The records of a commit have one timestamp.
    let mut commits = BTreeMap::<i64, u32>::new();
    for record in cluster.records(log).await {
        let is_entry = record.value.is_some_and(|it| it.len() >= ENTRY_BYTES);
        *commits.entry(record.timestamp_ms).or_default() += u32::from(is_entry);
    }
    assert_eq!(commits.values().sum::<u32>(), TASKS);
    assert!(commits.values().all(|count| *count <= 32), "{commits:?}");
}

/// Makes an entry for an event, at once or by a timer.
struct Grow {
    has_timer: bool,
    events: &'static AtomicU32,
}

impl Process<u32, String> for Grow {
    type State = String;
    type Out = ();

    fn on_event(
        &self,
        key: &u32,
        _: String,
        state: &mut Option<String>,
        context: &mut Context<'_, ()>,
    ) {
        match self.has_timer {
            true => context.wake_at_clock(context.clock() + Duration::from_millis(1)),
            false => self.on_clock_timer(key, state, context),
        }
        self.events.fetch_add(1, Relaxed);
    }

    fn on_clock_timer(&self, _: &u32, state: &mut Option<String>, _: &mut Context<'_, ()>) {
        *state = Some("x".repeat(ENTRY_BYTES));
    }
}

async fn grow_in_each_task(has_timer: bool, events: &'static AtomicU32) {
    let cluster = Cluster::new(TASKS).await;
    let growing = |app: App| {
        let app = app.workers(1);
        let input = app.stream(&Topic::<u32, _>::text("in"));
        input.process(Grow { has_timer, events });
        app
    };
    let mut copy = cluster
        .start(growing(app().commit_every(minutes(60))))
        .await;
    until(&mut copy, runs(TASKS as usize)).await;
    send_to_each_task(&cluster).await;
    // A copy that had to join again has seen some events twice.
    until(&mut copy, |_| events.load(Relaxed) >= TASKS).await;
    copy.stop().await.unwrap();
    cluster.run(growing(app())).await;
    assert_small_commits(&cluster, "app-process-state").await;
}

#[tokio::test]
async fn a_commit_does_not_wait_for_a_chunk_of_each_task() {
    static EVENTS: AtomicU32 = AtomicU32::new(0);
    grow_in_each_task(false, &EVENTS).await;
}

#[tokio::test]
async fn a_commit_does_not_fire_the_timers_of_each_task() {
    static EVENTS: AtomicU32 = AtomicU32::new(0);
    grow_in_each_task(true, &EVENTS).await;
}
