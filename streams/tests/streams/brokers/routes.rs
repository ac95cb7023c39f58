//! Upgrades that change the ways of events.

use std::sync::mpsc;
use std::time::Duration;

use highwater_client::Record;
use highwater_streams::{App, Client, OnUnreadable, Topic, at};
use tokio::sync::oneshot;

use super::past::{attempt, command};
use super::{Cluster, app, until};
use crate::fixture::{minutes, text};

/// Counts all events of `in`, or only the first of each key.
fn counting(only_firsts: bool, works: bool) -> App {
    let app = app();
    let events = app.stream(&text("in"));
    let firsts = events.key_by(String::clone).deduplicate(minutes(1));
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
        assert!(error.contains("leads its events to other steps"), "{error}");
        cluster.run(counting(!only_firsts, true)).await;
    }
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
async fn the_way_of_old_records_stays_until_they_are_read() {
    let program = |works: Option<bool>, only_firsts: bool| {
        let app = app();
        let mut events = app.stream(&text("in"));
        events.to(&Topic::text("copy"));
        if only_firsts {
            events = events.deduplicate(minutes(1));
        }
        if let Some(works) = works {
            let events = events.try_map(move |_| works.then_some(()).ok_or("a bad release"));
            events.count().from_history().to(&Topic::json("out"));
        }
        app.unreadable(OnUnreadable::Stop)
    };
    let cluster = Cluster::new(1).await;
    cluster.send(&["a"]).await;
    cluster.run(program(None, false)).await;
    let bad = program(Some(false), false);
    cluster.assert_refused(bad, "a bad release").await;
    let reason = "around `count` change while a new step still needs";
    cluster
        .assert_refused(program(Some(true), true), reason)
        .await;
    cluster.run(program(Some(true), false)).await;
    cluster.run(program(Some(true), true)).await;
    assert_eq!(cluster.shown("out").await, "a=1");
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

/// The `map` runs before the moved topic if both steps have it, and otherwise behind it.
fn mapping(maps_both: bool, works: bool) -> App {
    let app = app();
    let ones = app.stream(&text("in")).key_by(String::clone).map(|_| 1_u64);
    let tens = ones.map(|number| number * 10);
    let total = tens.fold(0_u64, move |total, number| {
        assert!(works, "a bad release");
        *total += number;
    });
    // Without a sorter, a record that panics is dropped for the count too, and may be replayed.
    total.in_arrival_order().to(&Topic::json("out"));
    let counted = if maps_both { tens } else { ones };
    counted.count();
    app.unreadable(OnUnreadable::Stop)
}

#[tokio::test]
async fn the_events_in_a_moved_topic_pass_a_map_once() {
    let cluster = Cluster::new(1).await;
    cluster.run(mapping(true, true)).await;
    for (maps_both, expected) in [(true, "a=10"), (false, "a=20")] {
        cluster.send(&["a"]).await;
        let bad = mapping(maps_both, false);
        cluster.assert_refused(bad, "a bad release").await;
        let reason = "has a `map` on the other side";
        cluster
            .assert_refused(mapping(!maps_both, true), reason)
            .await;
        cluster.run(mapping(maps_both, true)).await;
        cluster.run(mapping(!maps_both, true)).await;
        assert_eq!(cluster.shown("out").await, expected);
    }
}

const REPLAY: &str = "app dead app --replay";

#[tokio::test]
async fn a_dead_record_of_a_moved_topic_passes_a_map_once() {
    for maps_both in [true, false] {
        let cluster = Cluster::new(1).await;
        cluster.run(mapping(true, true)).await;
        cluster.send(&["a"]).await;
        let bad = mapping(maps_both, false).unreadable(OnUnreadable::Dead);
        cluster.run(bad).await;
        cluster.run(mapping(!maps_both, true)).await;
        let notes = attempt(&cluster, REPLAY).await.notes.concat();
        cluster.run(mapping(!maps_both, true)).await;
        assert_eq!(cluster.shown("out").await, "");
        assert!(notes.contains("twice or never"), "{notes}");

        cluster.run(mapping(maps_both, true)).await;
        command(&cluster, REPLAY).await;
        cluster.run(mapping(maps_both, true)).await;
        assert_eq!(cluster.shown("out").await, "a=10");
    }
}

#[tokio::test]
async fn a_dead_record_waits_while_its_moved_topic_does_not_lead_to_a_step_that_stays() {
    let program = |is_behind: bool, works: bool| {
        let app = app();
        let events = app.stream(&text("in"));
        let moved = events.key_by(String::clone);
        moved.count();
        let checked = (if is_behind { moved } else { events }).fold(0_u64, move |count, _| {
            assert!(works, "a bad release");
            *count += 1;
        });
        checked.in_arrival_order().to(&Topic::json("out"));
        app
    };
    let cluster = Cluster::new(1).await;
    cluster.send(&["a"]).await;
    cluster.run(program(true, false)).await;
    cluster.run(program(false, true)).await;
    let notes = attempt(&cluster, REPLAY).await.notes.concat();
    assert!(notes.contains("twice or never"), "{notes}");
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
    assert!(status.notes[0].contains("the events in app-fold-moved"));
}

#[tokio::test]
async fn no_further_step_follows_one_that_still_gets_old_records() {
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
    let reason = "around `all` change while a new step still needs";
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
        events.fold((), move |(), _| assert!(works, "a bad release"));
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
        assert!(error.contains("leads its events to other steps"), "{error}");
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
