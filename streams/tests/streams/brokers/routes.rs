//! Upgrades of a stopped app that change where the events in its repartition topics go.
//!
//! The operators that fail take their events in arrival order. Otherwise a commit could move an
//! event from the repartition topic into the operator's state before it fails.

use std::sync::mpsc;
use std::time::Duration;

use highwater_client::Record;
use highwater_streams::aggregate::sum;
use highwater_streams::{App, Client, OnUnreadable, Topic, at};
use tokio::sync::oneshot;

use super::{Cluster, app, until};
use crate::fixture::{minutes, text};

/// Counts all events of `in`, or only the first of each key.
fn counting(only_firsts: bool, works: bool) -> App {
    let app = app();
    let events = app.stream(&text("in"));
    let firsts = events.key_by(String::clone).deduplicate(minutes(1));
    let firsts = firsts.in_arrival_order();
    firsts.try_map(move |_| works.then_some(()).ok_or("a bad release"));
    let counted = if only_firsts { firsts } else { events };
    counted
        .key_by(String::clone)
        .count()
        .to(&Topic::json("out"));
    app.unreadable(OnUnreadable::Stop)
}

#[tokio::test]
async fn a_step_neither_misses_nor_repeats_the_events_on_their_way_to_another() {
    for only_firsts in [false, true] {
        let cluster = Cluster::new(1).await;
        cluster.send(&["a"]).await;
        let bad = counting(only_firsts, false);
        cluster.assert_refused(bad, "a bad release").await;
        let changed = counting(!only_firsts, true);
        let started = changed.run_to_end_on(&cluster.client).await;
        cluster.run(counting(only_firsts, true)).await;
        assert_eq!(cluster.shown("out").await, "a=1");
        let error = started.unwrap_err().to_string();
        assert!(error.contains("miss them or get them twice"), "{error}");
        cluster.run(counting(!only_firsts, true)).await;
    }
}

#[tokio::test]
async fn an_output_neither_misses_nor_repeats_the_events_that_wait_in_an_operator() {
    let program = |writes_found: bool| {
        let app = app();
        let events = app.stream(&text("in"));
        // The empty table holds the event back until a run to the end.
        let rows = app.table(&text("rows").max_delay(Duration::MAX).starts_empty());
        let found = events.with_table(&rows, |event, _| Some(event));
        found.to(&Topic::text("found"));
        let written = if writes_found { found } else { events };
        written.to(&Topic::text("out"));
        app
    };
    for writes_found in [false, true] {
        let cluster = Cluster::new(1).await;
        cluster.create("rows", 1).await;
        cluster.send(&["a"]).await;
        let mut old = cluster.start(program(writes_found)).await;
        until(&mut old, |status| status.summary.records == 1).await;
        old.stop().await.unwrap();
        let reason = "wait for their turn in `with_table`, and this program would let `out` miss";
        cluster.assert_refused(program(!writes_found), reason).await;
        cluster.run(program(writes_found)).await;
        cluster.run(program(!writes_found)).await;
        assert_eq!(cluster.records("out").await.len(), 1);
    }
}

#[tokio::test]
async fn a_rollback_that_is_refused_for_unprocessed_events_can_follow_the_advice() {
    let program = |is_new: bool, works: bool| {
        let app = app().unreadable(OnUnreadable::Stop);
        let events = app.stream(&text("in"));
        events.count().to(&Topic::json("out"));
        if is_new {
            let firsts = events.key_by(String::clone).deduplicate(minutes(1));
            let firsts = firsts.in_arrival_order();
            let checked = firsts.try_map(move |it| works.then_some(it).ok_or("a crash"));
            checked.to(&Topic::text("firsts"));
        }
        app
    };
    let cluster = Cluster::new(1).await;
    cluster.run(program(false, true)).await;
    cluster.send(&["a"]).await;
    cluster
        .assert_refused(program(true, false), "a crash")
        .await;
    let advice = "Start the program that ran last and then this one beside it";
    cluster.assert_refused(program(false, true), advice).await;

    let mut new = cluster.start(program(true, true)).await;
    until(&mut new, |status| !status.tasks.is_empty()).await;
    let mut old = cluster.start(program(false, true)).await;
    until(&mut old, |status| !status.tasks.is_empty()).await;
    new.stop().await.unwrap();
    assert_eq!(cluster.records("firsts").await.len(), 1);
    cluster.send(&["a"]).await;
    cluster.await_output("a=2").await;

    // The upgrade may roll out again, and is guarded again.
    let mut new = cluster.start(program(true, true)).await;
    until(&mut new, |status| !status.tasks.is_empty()).await;
    let reason = "an upgrade has replaced this program";
    cluster.assert_refused(program(false, true), reason).await;
}

#[tokio::test]
async fn a_start_waits_until_a_moved_topic_knows_the_outcome_of_its_last_transaction() {
    let cluster = Cluster::new(1).await;
    cluster.send(&["a"]).await;
    let set_aside = counting(true, false).unreadable(OnUnreadable::Dead);
    cluster.run(set_aside).await;
    let event = cluster.records("app-dead").await.remove(0).value.unwrap();
    let producer = cluster.client.producer().override_owner();
    let producer = producer.transactional("last").await.unwrap();
    let open = producer.transaction().await.unwrap();
    let record = Record::to("app-deduplicate-moved").key("a").value(&event);
    open.send(record).await.unwrap().await.unwrap();

    let mut start = std::pin::pin!(counting(false, true).start(&cluster.client));
    let early = tokio::time::timeout(Duration::from_secs(1), &mut start).await;
    assert!(early.is_err(), "it has not waited");
    open.commit().await.unwrap();
    let error = start.await.err().unwrap().to_string();
    assert!(error.contains("has unprocessed events"), "{error}");
}

#[tokio::test]
async fn steps_that_share_a_state_log_stay_together_when_one_of_their_inputs_grows() {
    let cluster = Cluster::new(1).await;
    cluster.create("other", 1).await;
    for round in 0..3 {
        let app = app();
        let (events, other) = (app.stream(&text("in")), app.stream(&text("other")));
        events.count().named("own").to(&Topic::json("own"));
        let both = events.deduplicate(minutes(1)).merge(&other);
        both.count().to(&Topic::json("out"));
        cluster.send(&["a"]).await;
        cluster.send_to("other", "a", "v", at("10:00")).await;
        cluster.run(app).await;
        if round == 0 {
            let admin = cluster.client.admin();
            admin.add_partitions("other", 2).await.unwrap();
        }
    }
    assert_eq!(cluster.shown("own").await, "a=3");
    assert_eq!(cluster.shown("out").await, "a=4");
}

/// Multiplies by ten before or behind the repartition topic.
fn mapping(maps_first: bool, works: bool) -> App {
    let app = app();
    let mut numbers = app
        .stream(&text("in"))
        .map(|_| 1_u64)
        .key_by(|_| "a".to_owned());
    if maps_first {
        numbers = numbers.map(|number| number * 10);
    }
    numbers = numbers
        .window_by_count(1, sum(u64::clone))
        .in_arrival_order();
    if !maps_first {
        numbers = numbers.map(|number| number * 10);
    }
    let total = numbers.fold(0_u64, move |total, number| {
        assert!(works, "a bad release");
        *total += number;
    });
    total.in_arrival_order().to(&Topic::json("out"));
    app.unreadable(OnUnreadable::Stop)
}

#[tokio::test]
async fn the_events_in_a_moved_topic_pass_a_map_once() {
    let cluster = Cluster::new(1).await;
    cluster.run(mapping(true, true)).await;
    for (maps_first, expected) in [(true, "a=10"), (false, "a=20")] {
        cluster.send(&["a"]).await;
        let bad = mapping(maps_first, false);
        cluster.assert_refused(bad, "a bad release").await;
        let reason = "has a `map` on the other side";
        cluster
            .assert_refused(mapping(!maps_first, true), reason)
            .await;
        cluster.run(mapping(maps_first, true)).await;
        cluster.run(mapping(!maps_first, true)).await;
        assert_eq!(cluster.shown("out").await, expected);
    }
}

#[tokio::test]
async fn a_copy_that_was_out_of_the_group_does_not_join_a_program_with_other_routes() {
    let cluster = Cluster::new(1).await;
    let address = cluster.brokers[0].address().to_owned();
    let ((started, has_started), (thaw, thawed)) = (oneshot::channel(), mpsc::channel());
    // The copy has this thread alone, so it stands still between its start and its joining.
    let old = tokio::task::spawn_blocking(move || {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().build().unwrap().block_on(async {
            let client = Client::connect(&address).await.unwrap();
            let mut old = mapping(true, true).start(&client).await.unwrap();
            started.send(()).unwrap();
            thawed.recv().unwrap();
            until(&mut old, |it| it.tasks.len() + it.notes.len() > 0).await;
            old.status()
        })
    });
    has_started.await.unwrap();
    cluster.run(mapping(false, true)).await;
    thaw.send(()).unwrap();
    let status = old.await.unwrap();
    assert_eq!(status.tasks, []);
    assert!(status.notes[0].contains("stands by"));
}

#[tokio::test]
async fn no_older_operator_gets_behind_one_whose_backfill_has_not_ended() {
    let program = |works: Option<bool>, only_firsts: bool| {
        let app = app();
        let mut events = app.stream(&text("in"));
        if let Some(works) = works {
            let checked = events.try_map(move |it| works.then_some(it).ok_or("a bad release"));
            let keyed = checked.key_by(String::clone);
            let firsts = keyed.deduplicate(minutes(1)).named("all").from_history();
            if only_firsts {
                events = firsts;
            }
        }
        events.count().to(&Topic::json("out"));
        app.unreadable(OnUnreadable::Stop)
    };
    let cluster = Cluster::new(1).await;
    cluster.send(&["a"]).await;
    cluster.run(program(None, false)).await;
    let bad = program(Some(false), false);
    cluster.assert_refused(bad, "a bad release").await;
    let reason = "`all` would reach operator `count` a second time";
    cluster
        .assert_refused(program(Some(true), true), reason)
        .await;
    cluster.run(program(Some(true), false)).await;
    cluster.run(program(Some(true), true)).await;
    assert_eq!(cluster.shown("out").await, "a=1");
}

#[tokio::test]
async fn an_output_neither_misses_nor_repeats_the_events_of_a_step_that_goes_or_comes() {
    let program = |only_firsts: bool, works: bool| {
        let app = app();
        let mut events = app.stream(&text("in")).key_by(String::clone);
        let failing = events.fold((), move |(), _| assert!(works, "a bad release"));
        failing.in_arrival_order();
        if only_firsts {
            events = events.deduplicate(minutes(1));
        }
        events.to(&Topic::text("out"));
        app.unreadable(OnUnreadable::Stop)
    };
    for only_firsts in [true, false] {
        let cluster = Cluster::new(1).await;
        cluster.send(&["a"]).await;
        let bad = program(only_firsts, false);
        cluster.assert_refused(bad, "a bad release").await;
        let changed = program(!only_firsts, true);
        let started = changed.run_to_end_on(&cluster.client).await;
        cluster.run(program(only_firsts, true)).await;
        assert_eq!(cluster.records("out").await.len(), 1);
        let error = started.unwrap_err().to_string();
        assert!(error.contains("miss them or get them twice"), "{error}");
        cluster.run(program(!only_firsts, true)).await;
    }
}

#[tokio::test]
async fn a_new_step_gets_no_old_records_that_wait_for_another() {
    let program = |works: Option<bool>| {
        let app = app();
        let events = app.stream(&text("in")).key_by(String::clone);
        events.to(&Topic::text("copy"));
        if let Some(works) = works {
            let all = events.fold((), move |(), _| assert!(works, "a bad release"));
            all.from_history();
        }
        if works == Some(true) {
            events.count().to(&Topic::json("out"));
        }
        app.unreadable(OnUnreadable::Stop)
    };
    let cluster = Cluster::new(1).await;
    cluster.send(&["a"]).await;
    cluster.run(program(None)).await;
    cluster
        .assert_refused(program(Some(false)), "a bad release")
        .await;
    cluster.send(&["b"]).await;
    cluster.run(program(Some(true))).await;
    assert_eq!(cluster.shown("out").await, "b=1");
}

#[tokio::test]
async fn merges_of_one_name_read_all_partitions_of_their_moved_topics() {
    let cluster = Cluster::new(1).await;
    for round in 0..3 {
        let app = app();
        let events = app.stream(&text("in"));
        let firsts = events.deduplicate(minutes(1));
        events.merge(&firsts).count().to(&Topic::json("out"));
        firsts.merge(&events).to(&Topic::text("both"));
        cluster.send(&["a", "b", "c", "d"]).await;
        cluster.run(app).await;
        if round == 0 {
            let admin = cluster.client.admin();
            admin.add_partitions("in", 2).await.unwrap();
        }
    }
    assert_eq!(cluster.shown("out").await, "a=4 b=4 c=4 d=4");
    assert_eq!(cluster.records("both").await.len(), 16);
}

#[tokio::test]
async fn merges_of_one_name_that_need_the_same_moved_topic_go_on_once_one_is_named() {
    let program = |name: &str| {
        let app = app();
        let events = app.stream(&text("in"));
        let firsts = events.deduplicate(minutes(1));
        let both = events.merge(&firsts);
        events.merge(&both).named(name).to(&Topic::text("all"));
        both.with_table(&firsts.count(), |event, _| Some(event));
        app
    };
    let cluster = Cluster::new(1).await;
    cluster.send(&["a"]).await;
    cluster.run(program("merge")).await;
    let admin = cluster.client.admin();
    admin.add_partitions("in", 2).await.unwrap();
    cluster.send(&["a"]).await;
    let reason = "Give one another name";
    cluster.assert_refused(program("merge"), reason).await;
    cluster.run(program("all")).await;
    assert_eq!(cluster.records("all").await.len(), 5);
}
