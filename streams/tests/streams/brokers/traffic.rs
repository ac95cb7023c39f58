//! A table of upgrades. In each a copy of the new program starts beside one of the old while events
//! arrive, and then takes over.

use std::collections::BTreeMap;
use std::sync::{LazyLock, Mutex, mpsc};
use std::time::Duration;

use highwater_client::Record;
use highwater_streams::aggregate::count;
use highwater_streams::{App, Status, Stream, Table, Topic, Tumbling, Within, at};
use serde::{Deserialize, Serialize};

use super::{Cluster, app, runs, until};
use crate::fixture::minutes;

const KEYS: u64 = 10;
/// The events of each key: 10 before the new program starts, 30 beside the old one, 10 after it.
const ROUNDS: u64 = 50;

#[derive(Clone, Serialize, Deserialize)]
struct Click {
    user: u64,
    round: u64,
}

#[derive(Clone, Serialize, Deserialize)]
struct NotedClick {
    user: u64,
    #[serde(default)]
    note: Option<String>,
    round: u64,
}

type Clicks = Stream<u64, Click>;
type Program = fn(&App);

fn topic<V: highwater_streams::Value + highwater_streams::Stored>(name: &str) -> Topic<u64, V> {
    Topic::json(name)
}

fn clicks(app: &App) -> Clicks {
    static IN: LazyLock<Topic<u64, Click>> = LazyLock::new(|| topic("in"));
    app.stream(&IN)
}

fn others(app: &App) -> Clicks {
    static OTHER: LazyLock<Topic<u64, Click>> = LazyLock::new(|| topic("other"));
    app.stream(&OTHER)
}

fn by_user(app: &App) -> Clicks {
    clicks(app).key_by(|click| click.user)
}

/// Its rows are two days older than the events, and each is 1.
fn rows(app: &App) -> Table<u64, u64> {
    static ROWS: LazyLock<Topic<u64, u64>> = LazyLock::new(|| topic("rows"));
    app.table(&ROWS)
}

fn total(events: &Clicks, name: &str) {
    events.count().named(name).to(&topic(name));
}

fn window(events: &Clicks, name: &str) {
    let windows = events.window(Tumbling::of(minutes(60))).count().named(name);
    windows.map(|window| window.value).to(&topic(name));
}

/// Events that find no row are dropped.
fn found(events: &Clicks, rows: &Table<u64, u64>, name: &str) -> Clicks {
    events
        .with_table(rows, |click, row| row.map(|_| click))
        .named(name)
}

async fn send(cluster: &Cluster, rounds: std::ops::Range<u64>) {
    for round in rounds {
        for (name, user) in ["in", "other"]
            .into_iter()
            .flat_map(|it| (0..KEYS).map(move |n| (it, n)))
        {
            let (key, time) = (user.to_string(), at("10:00") + Duration::from_secs(round));
            let value = serde_json::to_string(&Click { user, round }).unwrap();
            let record = Record::to(name)
                .key(&key)
                .value(&value)
                .timestamp_ms(time.as_millis());
            drop(cluster.producer.send(record).await.unwrap());
        }
        cluster.producer.flush().await.unwrap();
    }
}

/// `expected` has outputs, each with the value that all keys have there in the end.
async fn upgrade(old: Program, new: Program, expected: &[(&str, u64)]) {
    let cluster = Cluster::new(2).await;
    cluster.create("other", 2).await;
    cluster.create("rows", 2).await;
    for key in 0..KEYS {
        let time = at("10:00") - minutes(48 * 60);
        cluster.send_to("rows", &key.to_string(), "1", time).await;
    }
    let built = |program: Program| {
        let app = app();
        program(&app);
        app
    };
    send(&cluster, 0..10).await;
    let mut old = cluster.start(built(old)).await;
    until(&mut old, |it| {
        it.summary.records >= 10 * KEYS && it.tasks.iter().all(|it| it.lag == 0)
    })
    .await;
    let (mut copy, ()) = tokio::join!(cluster.start(built(new)), send(&cluster, 10..25));
    let ((), ()) = tokio::join!(
        until(&mut copy, |it| !it.tasks.is_empty()),
        send(&cluster, 25..35)
    );
    let (stopped, ()) = tokio::join!(old.stop(), send(&cluster, 35..40));
    stopped.unwrap();
    send(&cluster, 40..ROUNDS - 1).await;
    copy.stop().await.unwrap();
    // The same program plans the same again.
    send(&cluster, ROUNDS - 1..ROUNDS).await;
    assert_eq!(cluster.run(built(new)).await.late, 0);
    for (output, value) in expected {
        let rows = (0..KEYS).map(|key| (key.to_string(), value.to_string()));
        assert_eq!(
            cluster.table(output).await,
            BTreeMap::from_iter(rows),
            "{output}"
        );
    }
}

fn waits_for_predecessor(status: &Status) -> bool {
    let mut notes = status.notes.iter();
    notes.any(|note| note.contains("waits until the running instances"))
}

#[tokio::test]
async fn a_task_with_a_new_input_waits_for_the_last_commit_of_its_predecessor() {
    let cluster = Cluster::new(1).await;
    cluster.create("other", 1).await;
    send(&cluster, 0..1).await;
    let (release, held) = mpsc::channel::<()>();
    let (old, new, held) = (app(), app(), Mutex::new(held));
    let (enter, mut entered) = tokio::sync::mpsc::unbounded_channel();
    let slow = clicks(&old).map(move |click| {
        enter.send(()).unwrap();
        held.lock().unwrap().recv().unwrap_err();
        click
    });
    total(&slow, "a");
    total(&by_user(&new), "a");
    let old = cluster.start(old).await;
    entered.recv().await.unwrap();
    let mut copy = cluster.start(new).await;
    until(&mut copy, waits_for_predecessor).await;
    drop(release);
    until(&mut copy, runs(2)).await;
    old.stop().await.unwrap();
    copy.stop().await.unwrap();
    send(&cluster, 1..2).await;
    let new = app();
    total(&by_user(&new), "a");
    cluster.run(new).await;
    let counts = cluster.table("a").await;
    assert_eq!(Vec::from_iter(counts.values()), ["2"; 10]);
}

/// The new program's input has offsets, because an earlier one has read it.
#[tokio::test]
async fn a_task_that_returns_to_an_input_waits_for_the_last_commit_of_its_predecessor() {
    let cluster = Cluster::new(1).await;
    cluster.create("other", 1).await;
    send(&cluster, 0..1).await;
    let first = || {
        let app = app();
        total(&clicks(&app), "a");
        app
    };
    cluster.run(first()).await;
    let (release, held) = mpsc::channel::<()>();
    let (second, held) = (app(), Mutex::new(held));
    let (enter, mut entered) = tokio::sync::mpsc::unbounded_channel();
    let slow = others(&second).map(move |click| {
        enter.send(()).unwrap();
        held.lock().unwrap().recv().unwrap_err();
        click
    });
    total(&slow, "a");
    let second = cluster.start(second).await;
    entered.recv().await.unwrap();
    let mut copy = cluster.start(first()).await;
    until(&mut copy, waits_for_predecessor).await;
    drop(release);
    until(&mut copy, runs(1)).await;
    second.stop().await.unwrap();
}

macro_rules! upgrades {
    ($($name:ident: $old:expr, $new:expr, $expected:expr;)*) => {$(
        #[tokio::test]
        async fn $name() {
            upgrade($old, $new, &$expected).await;
        }
    )*};
}

const BOTH: [(&str, u64); 2] = [("a", ROUNDS), ("b", ROUNDS)];

fn count_and_window(app: &App) {
    let events = by_user(app);
    total(&events, "a");
    window(&events, "b");
}

fn two_counts(app: &App) {
    total(&clicks(app), "a");
    total(&others(app), "b");
}

fn joined_counts(app: &App) {
    let joined = clicks(app).join(&others(app), Within::after(Duration::ZERO));
    joined.inner(|click, _| click.round).to(&topic("pairs"));
    two_counts(app);
}

fn one_lookup(app: &App) {
    total(&found(&clicks(app), &rows(app), "first"), "a");
}

upgrades! {
    a_filter_before_the_second_step_of_a_moved_topic: count_and_window, |app| {
        let events = by_user(app);
        total(&events, "a");
        window(&events.filter(|_| true).map(|click| click), "b");
    }, BOTH;
    a_filter_before_the_step_that_names_a_moved_topic: count_and_window, |app| {
        let events = by_user(app);
        total(&events.filter(|_| true), "a");
        window(&events, "b");
    }, BOTH;
    a_join_between_two_counts: two_counts, joined_counts,
        [("a", ROUNDS), ("b", ROUNDS), ("pairs", ROUNDS - 1)];
    a_join_that_is_removed: joined_counts, two_counts, BOTH;
    an_optional_field: |app| {
        let last = by_user(app).reduce(|one, next| Click { round: one.round + next.round, ..one });
        last.map(|_, click| click.round).to(&topic("a"));
    }, |app| {
        let events = app.stream(&topic::<NotedClick>("in")).key_by(|click| click.user);
        let last = events.reduce(|one, next| NotedClick { round: one.round + next.round, ..one });
        last.map(|_, click| click.round).to(&topic("a"));
    }, [("a", (0..ROUNDS).sum())];
    a_second_lookup_in_a_table: one_lookup, |app| {
        total(&found(&found(&clicks(app), &rows(app), "first"), &rows(app), "second"), "a");
    }, [("a", ROUNDS)];
    a_lookup_in_the_versions_of_a_table: one_lookup, |app| {
        let versions = rows(app).versioned(minutes(24 * 60));
        total(&found(&found(&clicks(app), &rows(app), "first"), &versions, "second"), "a");
    }, [("a", ROUNDS)];
    a_lookup_in_a_new_table_of_old_rows: |app| window(&clicks(app), "a"), |app| {
        window(&found(&clicks(app), &rows(app).versioned(minutes(24 * 60)), "lookup"), "a");
    }, [("a", ROUNDS)];
    a_lookup_in_an_aggregate: |app| {
        rows(app).changes().aggregate(count());
        total(&clicks(app), "a");
    }, |app| {
        let counts = rows(app).changes().aggregate(count());
        total(&found(&clicks(app), &counts, "lookup"), "a");
    }, [("a", ROUNDS)];
    a_join_of_tables: one_lookup, |app| {
        one_lookup(app);
        let sums = rows(app).join(&rows(app).map(|_, row| row + 1), |one, two| one + two);
        sums.to(&topic("b"));
    }, [("a", ROUNDS), ("b", 3)];
    a_key_by: |app| total(&clicks(app), "a"), |app| total(&by_user(app), "a"), [("a", ROUNDS)];
    a_key_by_that_is_removed: count_and_window, |app| {
        window(&clicks(app), "b");
        total(&clicks(app), "a");
    }, BOTH;
    steps_from_history: |app| total(&by_user(app), "a"), |app| {
        let events = by_user(app);
        let windows = events.window(Tumbling::of(minutes(60))).count().from_history();
        windows.map(|window| window.value).to(&topic("b"));
        total(&events, "a");
        clicks(app).count().named("direct").from_history().to(&topic("c"));
    }, [("a", ROUNDS), ("b", ROUNDS), ("c", ROUNDS)];
}

#[tokio::test]
async fn history_cannot_pass_an_old_step_with_state() {
    let (cluster, [old, new]) = (Cluster::new(1).await, [app(), app()]);
    clicks(&old).deduplicate(minutes(1));
    cluster.run(old).await;
    clicks(&new).deduplicate(minutes(1)).count().from_history();
    let reason = "operator `count` cannot get old events, because operator `deduplicate` before it";
    cluster.assert_refused(new, reason).await;
}
