//! Programs and topics that change between runs.

use highwater_client::{Offset, Record};
use highwater_streams::aggregate::{count, sum};
use highwater_streams::{App, Status, Topic, Tumbling};

use super::past::reset;
use super::{Cluster, app, runs, until, word_count, words};
use crate::fixture::{minutes, text};

#[tokio::test]
async fn a_new_copy_with_one_more_step_takes_over_and_renames_nothing() {
    let cluster = Cluster::new(1).await;
    cluster.send(&["a"]).await;
    let old = cluster.start(word_count(app())).await;
    cluster.await_output("a=1").await;

    let new = app();
    let words = words(&new).filter(|word| word != "the");
    words.count().named("added").to(&Topic::json("added"));
    words.count().to(&Topic::json("out"));
    let mut new = cluster.start(new).await;
    until(&mut new, |status| {
        status.tasks.iter().any(|task| task.stage == "count")
    })
    .await;
    old.stop().await.unwrap();
    cluster.send(&["the a"]).await;
    cluster.await_output("a=2").await;
    new.stop().await.unwrap();
    assert_eq!(cluster.shown("added").await, "a=1");
    let topics = cluster.client.admin().topics().await.unwrap();
    assert!(
        topics
            .iter()
            .all(|topic| !topic.name.starts_with("app-added"))
    );
}

#[tokio::test]
async fn the_state_of_a_step_that_is_left_out_is_kept_for_its_return() {
    let cluster = Cluster::new(1).await;
    for has_step in [true, false, true] {
        let app = app();
        let events = app.stream(&text("in"));
        events.count().to(&Topic::json("out"));
        if has_step {
            events.count().named("other").to(&Topic::json("other"));
        }
        cluster.send(&["a"]).await;
        cluster.run(app).await;
    }
    assert_eq!(cluster.shown("out").await, "a=3");
    assert_eq!(cluster.shown("other").await, "a=2");
}

#[tokio::test]
async fn state_of_another_type_is_refused_unless_it_is_converted() {
    let cluster = Cluster::new(1).await;
    cluster.send(&["abc"]).await;
    let old = app();
    old.stream(&text("in")).aggregate(sum(String::len));
    cluster.run(old).await;

    cluster.send(&["abc"]).await;
    let halves = |app: &App| app.stream(&text("in")).aggregate(sum(|_: &String| 0.5));
    let (careless, other, careful) = (app(), app(), app());
    halves(&careless);
    cluster
        .assert_refused(careless, "operator `aggregate` has stored another type")
        .await;
    other
        .stream(&text("in"))
        .window(Tumbling::of(minutes(1)))
        .count()
        .named("aggregate");
    cluster
        .assert_refused(other, "was \"aggregate\" and is \"windows of 60000 ms")
        .await;
    halves(&careful)
        .state_from(|old: usize| old as f64)
        .to(&Topic::json("out"));
    cluster.run(careful).await;
    assert_eq!(cluster.shown("out").await, "abc=3.5");
}

#[tokio::test]
async fn an_input_may_grow() {
    let direct = || {
        let app = App::new("direct").state(highwater_streams::Backend::Memory);
        app.stream(&text("in")).count().to(&Topic::json("direct"));
        app
    };
    let cluster = Cluster::new(1).await;
    cluster.send(&["a"]).await;
    cluster.run(direct()).await;
    let mut copy = cluster.start(word_count(app())).await;
    cluster.await_output("a=1").await;
    cluster
        .client
        .admin()
        .add_partitions("in", 2)
        .await
        .unwrap();
    until(&mut copy, runs(3)).await;
    cluster
        .producer
        .send(Record::to("in").partition(1).value("a"))
        .await
        .unwrap()
        .await
        .unwrap();
    cluster.await_output("a=2").await;
    copy.stop().await.unwrap();
    let elsewhere = Record::to("in").partition(1).key("a").value("a");
    cluster
        .producer
        .send(elsewhere)
        .await
        .unwrap()
        .await
        .unwrap();
    cluster.run(direct()).await;
    assert_eq!(cluster.shown("direct").await, "a=2");
}

/// Counts `in`. The new program does so in a second step too.
fn counts(is_new: bool) -> App {
    let app = app();
    let events = app.stream(&text("in"));
    events.count().to(&Topic::json("out"));
    if is_new {
        events.count().named("added").to(&Topic::json("added"));
    }
    app
}

fn notes(words: &'static str) -> impl Fn(&Status) -> bool {
    move |status| status.notes.iter().any(|note| note.contains(words))
}

fn has_stage(name: &'static str) -> impl Fn(&Status) -> bool {
    move |status| status.tasks.iter().any(|task| task.stage == name)
}

#[tokio::test]
async fn an_old_copy_does_not_read_past_a_new_step_while_the_new_copy_is_away() {
    let cluster = Cluster::new(1).await;
    let mut old = cluster.start(counts(false)).await;
    until(&mut old, runs(1)).await;
    let mut copy = cluster.start(counts(true)).await;
    until(&mut copy, runs(1)).await;
    copy.stop().await.unwrap();
    cluster.send(&["a"]).await;
    until(&mut old, notes("stands by")).await;
    old.stop().await.unwrap();
    cluster.send(&["a"]).await;
    cluster.run(counts(true)).await;
    assert_eq!(cluster.shown("out").await, "a=2");
    assert_eq!(cluster.shown("added").await, "a=2");
}

#[tokio::test]
async fn an_old_instance_that_restarts_during_an_upgrade_is_refused() {
    let cluster = Cluster::new(1).await;
    cluster.run(counts(false)).await;
    let mut new = cluster.start(counts(true)).await;
    until(&mut new, runs(1)).await;
    let reason = "other stateful operators (added)";
    cluster.assert_refused(counts(false), reason).await;
    cluster.send(&["a"]).await;
    cluster.await_output("a=1").await;
    new.stop().await.unwrap();
    assert_eq!(cluster.shown("added").await, "a=1");

    // A rollback, after which the upgrade may roll out again.
    let mut old = cluster.start(counts(false)).await;
    until(&mut old, runs(1)).await;
    let mut new = cluster.start(counts(true)).await;
    until(&mut new, runs(1)).await;
}

#[tokio::test]
async fn an_old_copy_does_not_replace_the_plan_of_a_new_step_when_an_input_grows() {
    let cluster = Cluster::new(1).await;
    let mut old = cluster.start(counts(false)).await;
    until(&mut old, runs(1)).await;
    let mut copy = cluster.start(counts(true)).await;
    until(&mut copy, runs(1)).await;
    copy.stop().await.unwrap();
    let admin = cluster.client.admin();
    admin.add_partitions("in", 2).await.unwrap();
    cluster.send(&["a"]).await;
    until(&mut old, notes("stands by")).await;
    old.stop().await.unwrap();
    cluster.run(counts(true)).await;
    assert_eq!(cluster.shown("added").await, "a=1");
}

#[tokio::test]
async fn a_new_operator_gets_its_rows_after_a_new_key_by_and_after_offsets_were_set() {
    let program = |is_moved: bool, has_total: bool| {
        let app = app();
        let mut events = app.stream(&text("in"));
        if is_moved {
            events = events.key_by(String::clone);
        }
        let counts = events.count();
        if has_total {
            let rows = counts.regroup(|_, _| ("rows".to_owned(), ()));
            rows.aggregate(count()).to(&Topic::json("out"));
        }
        app
    };
    for is_moved in [true, false] {
        let cluster = Cluster::new(1).await;
        cluster.send(&["a", "b"]).await;
        cluster.run(program(false, false)).await;
        if !is_moved {
            let (admin, offsets) = (cluster.client.admin(), [("in".to_owned(), 0, Offset(2))]);
            admin
                .override_owner()
                .set_group_offsets("app", &offsets)
                .await
                .unwrap();
        }
        cluster.run(program(is_moved, true)).await;
        assert_eq!(cluster.shown("out").await, "rows=2");
    }
}

#[tokio::test]
async fn an_input_that_grows_does_not_leave_a_new_step_without_its_rows() {
    let program = |works: Option<bool>| {
        let app = app();
        let counts = app.stream(&text("in")).count();
        if let Some(works) = works {
            let rows = counts.regroup(move |_, _| {
                assert!(works, "a bad release");
                ("rows".to_owned(), ())
            });
            rows.aggregate(count()).to(&Topic::json("out"));
        }
        app
    };
    let cluster = Cluster::new(1).await;
    cluster.send(&["a", "b"]).await;
    cluster.run(program(None)).await;
    cluster
        .assert_refused(program(Some(false)), "a bad release")
        .await;
    let admin = cluster.client.admin();
    admin.add_partitions("in", 2).await.unwrap();
    cluster.run(program(Some(true))).await;
    assert_eq!(cluster.shown("out").await, "rows=2");
}

#[tokio::test]
async fn events_are_not_moved_away_from_state_that_another_hash_has_placed() {
    let (cluster, [old, new]) = (Cluster::new(2).await, [app(), app()]);
    let elsewhere = 1 - highwater_client::partition_of_key(b"a", 2);
    let record = Record::to("in").partition(elsewhere).key("a").value("a");
    cluster.producer.send(record).await.unwrap().await.unwrap();
    old.stream(&text("in").trust_partitioning()).count();
    cluster.run(old).await;
    new.stream(&text("in").repartition()).count();
    let reason = "stage `count` has keys in other tasks than murmur2 gives";
    cluster.assert_refused(new, reason).await;
}

#[tokio::test]
async fn a_topic_that_is_merged_beside_a_step_with_state_may_grow_and_go() {
    let cluster = Cluster::new(1).await;
    cluster.create("other", 1).await;
    for (round, merges) in [true, true, false].into_iter().enumerate() {
        let app = app();
        let events = app.stream(&text("in"));
        events.count().to(&Topic::json("out"));
        if merges {
            let both = events.merge(&app.stream(&text("other")));
            both.to(&Topic::text("both"));
        }
        cluster.send(&["a"]).await;
        cluster.run(app).await;
        if round == 0 {
            let admin = cluster.client.admin();
            admin.add_partitions("other", 2).await.unwrap();
        }
    }
    assert_eq!(cluster.shown("out").await, "a=3");
}

#[tokio::test]
async fn a_repartition_topic_is_drained_before_it_is_dropped() {
    let (cluster, old) = (Cluster::new(1).await, app());
    let unique = words(&old).deduplicate(minutes(1));
    unique.count().to(&Topic::json("out"));
    let mut old = cluster.start(old).await;
    until(&mut old, runs(2)).await;
    cluster.send(&["a", "b"]).await;
    let mut new = cluster.start(word_count(app())).await;
    until(&mut new, runs(2)).await;
    cluster.send(&["a"]).await;
    cluster.await_output("a=2 b=1").await;
    assert_eq!(old.status().tasks, []);
}

#[tokio::test]
async fn a_copy_does_not_take_back_a_stage_whose_state_a_later_program_keeps_otherwise() {
    let counted = |app: App, is_wide: bool| {
        if is_wide {
            app.stream(&Topic::<u64, String>::text("in")).count();
        } else {
            app.stream(&Topic::<u32, String>::text("in")).count();
        }
        app
    };
    for (old, new) in [
        (counts(true), counts(false)),
        (counted(app(), false), counted(app(), true)),
    ] {
        let cluster = Cluster::new(1).await;
        let mut old = cluster.start(old).await;
        until(&mut old, runs(1)).await;
        let mut copy = cluster.start(new).await;
        until(&mut copy, has_stage("count")).await;
        until(&mut old, |status| status.tasks.is_empty()).await;
        copy.stop().await.unwrap();
        until(&mut old, notes("stands by")).await;
    }
}

#[tokio::test]
async fn an_old_copy_does_not_bring_a_removed_step_back_when_an_input_grows() {
    let cluster = Cluster::new(1).await;
    let mut old = cluster.start(counts(true)).await;
    until(&mut old, runs(1)).await;
    let mut copy = cluster.start(counts(false)).await;
    until(&mut copy, runs(1)).await;
    copy.stop().await.unwrap();
    let admin = cluster.client.admin();
    admin.add_partitions("in", 2).await.unwrap();
    until(&mut old, notes("stands by")).await;
    let back = cluster.start(counts(true)).await;
    back.stop().await.unwrap();
    until(&mut old, has_stage("count")).await;
}

#[tokio::test]
async fn an_old_copy_that_stays_out_does_not_start_after_a_reset() {
    let cluster = Cluster::new(1).await;
    let mut old = cluster.start(counts(false)).await;
    until(&mut old, runs(1)).await;
    let mut copy = cluster.start(counts(true)).await;
    until(&mut copy, runs(1)).await;
    copy.stop().await.unwrap();
    cluster.send(&["a"]).await;
    let admin = cluster.client.admin();
    admin.add_partitions("in", 2).await.unwrap();
    until(&mut old, notes("stands by")).await;
    reset(&cluster, "earliest").await;
    let has_decided = |status: &Status| notes("reset")(status) || !status.tasks.is_empty();
    until(&mut old, has_decided).await;
    assert_eq!(old.status().tasks, []);
    cluster.run(counts(true)).await;
    assert_eq!(cluster.shown("added").await, "a=1");
}

#[tokio::test]
async fn instances_that_differ_before_their_repartition_topic_run_side_by_side() {
    let cluster = Cluster::new(2).await;
    let mut old = cluster.start(word_count(app())).await;
    until(&mut old, runs(4)).await;
    let new = app();
    let kept = words(&new).filter(|word| word != "the");
    kept.count().to(&Topic::json("out"));
    let mut new = cluster.start(new).await;
    until(&mut new, runs(2)).await;
    until(&mut old, runs(2)).await;
}

#[tokio::test]
async fn all_instances_of_a_program_go_on_when_its_input_grows() {
    let cluster = Cluster::new(2).await;
    let mut instances = [
        cluster.start(counts(false)).await,
        cluster.start(counts(false)).await,
    ];
    for instance in &mut instances {
        until(instance, runs(1)).await;
    }
    cluster.send(&["a", "b", "c"]).await;
    let admin = cluster.client.admin();
    admin.add_partitions("in", 4).await.unwrap();
    for instance in &mut instances {
        until(instance, runs(3)).await;
    }
    cluster.send(&["a", "b", "c"]).await;
    cluster.await_output("a=2 b=2 c=2").await;
}
