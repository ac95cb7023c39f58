//! An instance takes an app over while numbers arrive, and an instance is killed meanwhile.

use std::sync::{Arc, Mutex, mpsc};

use highwater_streams::aggregate::sum;
use highwater_streams::{App, OnUnreadable, Topic};

use super::killable::{Killable, Moment};
use super::past::attempt;
use super::{Cluster, app, assert_numbers, pair, runs, send_numbers, until};
use crate::fixture::{minutes, seconds};

const NUMBERS: u64 = 400;

/// Both programs count each number once. The new one also writes each number, and sums up the
/// counts. Those operators need the old records and the old rows.
fn program(is_new: bool) -> App {
    let app = app();
    let numbers = app.stream(&Topic::<u64, u64>::json("in"));
    let counts = numbers.key_by(|number| number % 2).count();
    counts.to(&Topic::json("out"));
    if is_new {
        let each = numbers.key_by(u64::clone).deduplicate(minutes(60));
        each.from_history().to(&Topic::json("each"));
        let total = counts.regroup(|_, count| ("all".to_owned(), *count));
        total.aggregate(sum(u64::clone)).to(&Topic::json("total"));
    }
    app
}

async fn take_over_with_a_kill(moment: Moment, kills_old: bool) {
    let cluster = Cluster::new(2).await;
    let send = |quarter: u64| {
        let numbers = quarter * NUMBERS / 4..(quarter + 1) * NUMBERS / 4;
        send_numbers(&cluster.producer, numbers)
    };
    send(0).await;
    let mut old = Killable::start(&cluster, program(false));
    old.reach(Moment::Running).await.unwrap();
    cluster.await_output("0=50 1=50").await;

    let mut new = Killable::start(&cluster, program(true));
    if !kills_old {
        new.kill_at(moment);
    }
    let (reached, ()) = tokio::join!(new.reach(moment), send(1));
    reached.unwrap();
    if kills_old {
        old.kill().await;
    } else {
        new.kill().await;
        if new.moment() < Some(Moment::Copying) {
            // The old instance goes on by itself.
            cluster.await_output("0=100 1=100").await;
        }
        new = Killable::start(&cluster, program(true));
    }
    let (reached, ()) = tokio::join!(new.reach(Moment::Running), send(2));
    reached.unwrap();
    send(3).await;
    old.stop().await.unwrap();
    new.stop().await.unwrap();

    cluster.run(program(true)).await;
    assert_eq!(cluster.shown("out").await, "0=200 1=200");
    assert_eq!(cluster.shown("total").await, "all=400");
    let each = cluster.records("each").await;
    let mut each: Vec<u64> = each.iter().map(|it| pair(it).1.parse().unwrap()).collect();
    each.sort_unstable();
    assert_numbers(each, NUMBERS);
}

macro_rules! kills {
    ($($name:ident: $moment:ident, $kills_old:expr;)*) => {$(
        #[tokio::test]
        async fn $name() {
            take_over_with_a_kill(Moment::$moment, $kills_old).await;
        }
    )*};
}

kills! {
    the_new_instance_is_killed_while_the_old_one_drains: Draining, false;
    the_new_instance_is_killed_while_the_old_one_leaves: Leaving, false;
    the_new_instance_is_killed_as_its_backfill_begins: Backfilling, false;
    the_new_instance_is_killed_when_its_backfill_has_written_results: BackfillCommitted, false;
    the_new_instance_is_killed_while_it_copies_state: Copying, false;
    the_new_instance_is_killed_when_its_plan_is_stored: Deployed, false;
    the_old_instance_is_killed_while_it_drains: Draining, true;
    the_old_instance_is_killed_while_it_leaves: Leaving, true;
}

#[tokio::test]
async fn the_old_instance_goes_on_if_the_backfill_fails() {
    let cluster = Cluster::new(2).await;
    send_numbers(&cluster.producer, 0..10).await;
    let _old = cluster.start(program(false)).await;
    cluster.await_output("0=5 1=5").await;

    let bad = app().unreadable(OnUnreadable::Stop);
    let numbers = bad.stream(&Topic::<u64, u64>::json("in"));
    let counts = numbers.key_by(|number| number % 2).count();
    counts.to(&Topic::json("out"));
    let failing = numbers.try_map(|_| Err::<u64, _>("a bad release"));
    failing.count().named("added").from_history();
    let mut bad = cluster.start(bad).await;
    let error = super::in_time(bad.wait()).await.unwrap_err().to_string();
    assert!(error.contains("a bad release"), "{error}");
    send_numbers(&cluster.producer, 10..20).await;
    cluster.await_output("0=10 1=10").await;
}

#[tokio::test]
async fn an_interrupted_backfill_that_cannot_go_on_repeats_its_results_only_when_told_to() {
    let (release, held) = mpsc::channel::<()>();
    let held = Arc::new(Mutex::new(held));
    let program = |works: bool| {
        let app = app().unreadable(OnUnreadable::Stop);
        let held = Arc::clone(&held);
        let numbers = app.stream(&Topic::<u64, u64>::json("in"));
        let checked = numbers.try_map(move |number| {
            if works || number != 1 {
                return Ok(number);
            }
            held.lock().unwrap().recv().unwrap_or(());
            Err("a bad release")
        });
        let each = checked.deduplicate(minutes(60));
        each.from_history().to(&Topic::json("each"));
        app
    };
    let cluster = Cluster::new(2).await;
    // The keys of these numbers are in different partitions, and so with different workers.
    let other = (0..).find(|key: &u64| partition_of(*key) != partition_of(1));
    for number in [1, other.unwrap()] {
        send_numbers(&cluster.producer, number..number + 1).await;
    }
    cluster.create("each", 2).await;
    let first = || {
        let app = app();
        let numbers = app.stream(&Topic::<u64, u64>::json("in"));
        numbers.count().to(&Topic::json("out"));
        app
    };
    cluster.run(first()).await;

    let mut bad = cluster.start(program(false)).await;
    let has_written = async || !cluster.records("each").await.is_empty();
    highwater_kit::until("a result of the backfill", has_written).await;
    drop(release);
    super::in_time(bad.wait()).await.unwrap_err();

    let admin = cluster.client.admin();
    admin.add_partitions("in", 3).await.unwrap();
    // The old program changes its topology for the new partition, and must keep that progress.
    cluster.run(first()).await;
    cluster.assert_refused(program(true), "a second time").await;
    assert_eq!(cluster.records("each").await.len(), 1);
    let remedy = "topic delete --override-owner app-backfill.offsets-state";
    cluster.assert_refused(program(true), remedy).await;
    let admin = admin.override_owner();
    let deleted = admin.delete_topic("app-backfill.offsets-state", None);
    deleted.await.unwrap();
    cluster.run(program(true)).await;
    assert_eq!(cluster.records("each").await.len(), 3);
}

fn partition_of(key: u64) -> u32 {
    highwater_client::partition_of_key(key.to_string().as_bytes(), 2)
}

#[tokio::test]
async fn instances_that_start_together_make_one_backfill() {
    let cluster = Cluster::new(2).await;
    send_numbers(&cluster.producer, 0..NUMBERS).await;
    cluster.run(program(false)).await;
    let start = || cluster.start(program(true));
    let (first, second, third) = tokio::join!(start(), start(), start());
    let mut instances = [first, second, third];
    for instance in &mut instances {
        until(instance, |status| !status.tasks.is_empty()).await;
    }
    for instance in instances {
        instance.stop().await.unwrap();
    }
    cluster.run(program(true)).await;
    assert_eq!(cluster.records("each").await.len() as u64, NUMBERS);
    assert_eq!(cluster.shown("total").await, "all=400");
}

#[tokio::test]
async fn a_takeover_waits_for_a_slow_operator_behind_a_repartition_topic_that_goes() {
    let (release, held) = mpsc::channel::<()>();
    let held = Arc::new(Mutex::new(held));
    let program = |has_relay: bool| {
        let app = app();
        let mut numbers = app.stream(&Topic::<u64, u64>::json("in"));
        if has_relay {
            let relay = numbers.key_by(|number| number % 7);
            numbers = relay.window_by_count(1, sum(u64::clone)).in_arrival_order();
            let held = Arc::clone(&held);
            numbers = numbers.inspect(move |_, _, _| held.lock().unwrap().recv().unwrap_or(()));
        }
        let counts = numbers.key_by(|number| number % 2).count();
        counts.to(&Topic::json("out"));
        app
    };
    let cluster = Cluster::new(2).await;
    let mut old = cluster.start(program(true)).await;
    until(&mut old, runs(6)).await;
    send_numbers(&cluster.producer, 0..NUMBERS).await;
    // The operator keeps the lock while it waits. Its worker may not have reported any record yet.
    until(&mut old, |_| held.try_lock().is_err()).await;
    let mut new = cluster.start(program(false)).await;
    let is_requested = async || cluster.table("app-plan").await.contains_key("takeover");
    highwater_kit::until("the request for the takeover", is_requested).await;
    drop(release);
    until(&mut new, runs(4)).await;
    cluster.await_output("0=200 1=200").await;
}

#[tokio::test]
async fn the_events_that_wait_in_a_removed_operator_are_passed_on_or_stop_the_upgrade() {
    let program = |has_lookup: bool| {
        let app = app();
        let mut numbers = app.stream(&Topic::<u64, u64>::json("in"));
        // The table has no row, so the lookup waits as long as its next one may take.
        let rows = Topic::<u64, u64>::json("rows").max_delay(minutes(60));
        let rows = app.table(&rows.starts_empty());
        if has_lookup {
            numbers = numbers.with_table(&rows, |number, _| Some(number));
        }
        numbers.to(&Topic::json("out"));
        app
    };
    let cluster = Cluster::new(1).await;
    cluster.create("rows", 1).await;
    send_numbers(&cluster.producer, 0..10).await;
    let mut old = cluster.start(program(true)).await;
    until(&mut old, |status| status.summary.records == 10).await;
    old.stop().await.unwrap();
    assert_eq!(cluster.shown("out").await, "");
    let reason = "events wait for their turn in `with_table`";
    cluster.assert_refused(program(false), reason).await;

    let mut old = cluster.start(program(true)).await;
    until(&mut old, runs(1)).await;
    let mut new = cluster.start(program(false)).await;
    until(&mut new, |status| !status.tasks.is_empty()).await;
    let written = cluster.records("out").await;
    let written = written.iter().map(|it| pair(it).1.parse().unwrap());
    assert_numbers(written.collect(), 10);
}

#[tokio::test]
async fn describe_says_that_a_backfill_is_under_way() {
    let cluster = Cluster::new(1).await;
    send_numbers(&cluster.producer, 0..1).await;
    cluster.run(program(false)).await;
    let (release, held) = mpsc::channel::<()>();
    let held = Mutex::new(held);
    let app = app().session_timeout(seconds(8));
    let numbers = app.stream(&Topic::<u64, u64>::json("in"));
    let slow = numbers.map(move |_| held.lock().unwrap().recv().is_err());
    slow.count().named("added").from_history();
    let _new = cluster.start(app).await;
    let is_reported = async || {
        let notes = attempt(&cluster, "app describe app").await.notes.concat();
        notes.contains("backfills its new operators")
    };
    highwater_kit::until("the report of the backfill", is_reported).await;
    drop(release);
}
