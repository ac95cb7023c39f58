//! New steps that need what an app has read already.

use highwater_client::{Offset, OffsetCommit, Record, TopicPartition, partition_of_key};
use highwater_streams::aggregate::count;
use highwater_streams::{App, OnUnreadable, Topic, at};
use highwater_streams_plan::progress::{FillPlace, Metadata};

use super::{Cluster, app};
use crate::fixture::{minutes, text};

/// Looks up the events of `in` in `rows`, once for each name.
fn lookups(names: &[&str]) -> App {
    let app = app();
    let (events, rows) = (app.stream(&text("in")), app.table(&text("rows")));
    rows.to(&Topic::text("copy"));
    for name in names {
        let found = events.with_table(&rows, |_, row| row.cloned());
        found.named(name).to(&Topic::text(name));
    }
    app
}

async fn cluster_with_rows(partitions: u32, keys: &[&str]) -> Cluster {
    let cluster = Cluster::new(partitions).await;
    cluster.create("rows", partitions).await;
    for key in keys {
        cluster.send_to("rows", key, "row", at("09:00")).await;
    }
    cluster
}

#[tokio::test]
async fn a_fill_does_not_begin_where_an_abandoned_one_has_stopped() {
    let cluster = cluster_with_rows(1, &["a", "b"]).await;
    cluster.run(lookups(&[])).await;
    cluster.run(lookups(&["first"])).await;
    let admin = cluster.client.admin().override_owner();
    let commits = admin.commits("app").await.unwrap().offsets;
    let (_, done) = commits.iter().find(|(of, _)| of.is("rows", 0)).unwrap();
    let halfway = Metadata {
        fill: Some(FillPlace {
            epoch: Some(Metadata::parse(&done.metadata).unwrap().epoch),
            offset: 1,
            watermark_ms: i64::MIN,
        }),
        ..Metadata::NOTHING
    };
    let commit = OffsetCommit {
        partition: TopicPartition {
            topic: "rows".into(),
            partition: 0,
        },
        offset: Offset(2),
        metadata: halfway.to_string(),
    };
    admin.set_group_commits("app", &[commit]).await.unwrap();
    cluster.send(&["a", "b"]).await;
    cluster.run(lookups(&["second"])).await;
    assert_eq!(cluster.shown("second").await, "a=row b=row");
}

#[tokio::test]
async fn a_new_lookup_gets_the_rows_of_a_table_that_only_an_earlier_program_has_read() {
    let (cluster, without) = (cluster_with_rows(1, &["a"]).await, app());
    cluster.run(lookups(&["first"])).await;
    without.stream(&text("in")).to(&Topic::text("out"));
    cluster.run(without).await;
    cluster.send(&["a"]).await;
    cluster.run(lookups(&["second"])).await;
    assert_eq!(cluster.shown("second").await, "a=row");
}

#[tokio::test]
async fn an_aggregate_with_another_input_still_has_rows_for_a_new_step() {
    let program = |input: &str, has_total: bool| {
        let app = app();
        let counts = app.stream(&text(input)).count();
        if has_total {
            let rows = counts.regroup(|_, _| ("rows".to_owned(), ()));
            rows.aggregate(count()).to(&Topic::json("out"));
        }
        app
    };
    let cluster = cluster_with_rows(1, &["a"]).await;
    cluster.run(program("rows", false)).await;
    cluster.send(&["b"]).await;
    let reason = "a new step needs old records of stage `count`";
    cluster.assert_refused(program("in", true), reason).await;
    cluster.run(program("in", false)).await;
    cluster.run(program("in", true)).await;
    assert_eq!(cluster.shown("out").await, "rows=2");
}

#[tokio::test]
async fn old_records_reach_no_older_step_with_state() {
    let (cluster, [old, careless, careful]) = (Cluster::new(1).await, [app(), app(), app()]);
    cluster.send(&["a"]).await;
    old.stream(&text("in")).count();
    cluster.run(old).await;
    let unique = |app: &App| {
        app.stream(&text("in"))
            .deduplicate(minutes(1))
            .from_history()
    };
    unique(&careless).count();
    let reason = "`deduplicate` would reach step `count` a second time";
    cluster.assert_refused(careless, reason).await;
    unique(&careful)
        .count()
        .named("anew")
        .to(&Topic::json("out"));
    cluster.run(careful).await;
    assert_eq!(cluster.shown("out").await, "a=1");
}

#[tokio::test]
async fn the_rows_of_an_aggregate_are_no_history_of_events() {
    let (cluster, [old, new]) = (Cluster::new(1).await, [app(), app()]);
    old.stream(&text("in")).count();
    cluster.run(old).await;
    let changes = new.stream(&text("in")).count().changes();
    changes.count().named("added").from_history();
    let reason = "step `added` cannot get old events, because step `count` before it";
    cluster.assert_refused(new, reason).await;
}

#[tokio::test]
async fn a_new_lookup_finds_the_rows_that_were_written_before_its_table_grew() {
    let keys = ["a", "b", "c", "d"];
    let cluster = cluster_with_rows(1, &keys).await;
    cluster.run(lookups(&[])).await;
    for topic in ["in", "rows"] {
        let admin = cluster.client.admin();
        admin.add_partitions(topic, 4).await.unwrap();
    }
    cluster.run(lookups(&[])).await;
    for key in keys {
        let partition = partition_of_key(key.as_bytes(), 4);
        let record = Record::to("in").partition(partition).key(key).value(key);
        cluster.producer.send(record).await.unwrap().await.unwrap();
    }
    cluster.run(lookups(&["found"])).await;
    assert_eq!(cluster.shown("found").await, "a=row b=row c=row d=row");
}

#[tokio::test]
async fn an_input_that_grows_does_not_cut_off_the_rows_that_pass_an_older_step() {
    let program = |works: Option<bool>| {
        let app = app();
        let last = app.stream(&text("in")).latest();
        if let Some(works) = works {
            let rows = last.regroup(move |_, _| {
                assert!(works, "a bad release");
                ("rows".to_owned(), ())
            });
            rows.aggregate(count()).to(&Topic::json("out"));
        }
        app.unreadable(OnUnreadable::Stop)
    };
    let cluster = Cluster::new(1).await;
    cluster.send(&["a", "b"]).await;
    cluster.run(program(None)).await;
    cluster
        .assert_refused(program(Some(false)), "a bad release")
        .await;
    let admin = cluster.client.admin();
    admin.add_partitions("in", 2).await.unwrap();
    let reason = "a new step still needs its old rows";
    cluster.assert_refused(program(Some(true)), reason).await;
}

#[tokio::test]
async fn old_records_pass_no_moved_topic_that_an_older_step_reads() {
    let program = |has_total: bool| {
        let app = app();
        let events = app.stream(&text("in"));
        events.count().to(&Topic::json("out"));
        if has_total {
            let rows = events.latest().regroup(|_, _| ("rows".to_owned(), ()));
            rows.aggregate(count());
        }
        app
    };
    let cluster = Cluster::new(1).await;
    cluster.send(&["a"]).await;
    cluster.run(program(false)).await;
    let admin = cluster.client.admin();
    admin.add_partitions("in", 2).await.unwrap();
    let started = program(true).run_to_end_on(&cluster.client).await;
    assert_eq!(cluster.shown("out").await, "a=1");
    let error = started.unwrap_err().to_string();
    assert!(error.contains("and so reach `count` too"), "{error}");
}

#[tokio::test]
async fn from_history_on_an_older_step_gives_no_history_to_a_new_one_before_it() {
    let cluster = Cluster::new(1).await;
    for (key, has_step) in [("a", false), ("b", true)] {
        let app = app();
        let mut events = app.stream(&text("in"));
        if has_step {
            events = events.deduplicate(minutes(1));
            events.to(&Topic::text("out"));
        }
        events.count().from_history();
        cluster.send(&[key]).await;
        cluster.run(app).await;
    }
    assert_eq!(cluster.shown("out").await, "b=b");
}

#[tokio::test]
async fn an_input_that_comes_back_has_no_part_in_the_fills_that_it_has_missed() {
    let cluster = cluster_with_rows(1, &["a"]).await;
    cluster.send(&["b"]).await;
    for (has_rows, has_history) in [(true, false), (false, true), (true, true)] {
        let app = app();
        let mut events = app.stream(&text("in"));
        if has_rows {
            events = events.merge(&app.stream(&text("rows")));
        }
        events.to(&Topic::text("copy"));
        if has_history {
            events.count().from_history().to(&Topic::json("out"));
        }
        cluster.run(app).await;
    }
    assert_eq!(cluster.shown("out").await, "b=1");
}

#[tokio::test]
async fn the_rows_of_a_new_step_reach_no_older_step_as_events() {
    let program = |is_join: bool, name: &str| {
        let app = app();
        let rows = app.table(&text("in"));
        let derived = match is_join {
            true => rows.join_on(&rows, String::clone, |_, _| Some(1_u64)),
            false => rows.regroup(|key, _| (key.clone(), ())).aggregate(count()),
        };
        derived.named(name).changes().count();
        app
    };
    for is_join in [true, false] {
        let cluster = Cluster::new(1).await;
        cluster.run(program(is_join, "first")).await;
        let reason = "would reach step `count` a second time";
        cluster
            .assert_refused(program(is_join, "second"), reason)
            .await;
    }
}

#[tokio::test]
async fn a_new_step_gets_the_rows_that_pass_a_new_at_most_every() {
    let cluster = Cluster::new(1).await;
    cluster.send(&["a", "b"]).await;
    for has_total in [false, true] {
        let app = app();
        let counts = app.stream(&text("in")).count();
        if has_total {
            let calm = counts.at_most_every(minutes(1));
            let rows = calm.regroup(|_, _| ("rows".to_owned(), ()));
            rows.aggregate(count()).to(&Topic::json("out"));
        }
        cluster.run(app).await;
    }
    assert_eq!(cluster.shown("out").await, "rows=2");
}

#[tokio::test]
async fn old_records_reach_no_older_step_through_a_new_one_behind_a_moved_topic() {
    let (cluster, [old, new]) = (Cluster::new(1).await, [app(), app()]);
    let input = text("in").repartition();
    old.table(&input).changes().count();
    cluster.run(old).await;
    let rows = new.table(&input).versioned(minutes(1));
    rows.changes().count();
    rows.regroup(|key, _| (key.clone(), ())).aggregate(count());
    let reason = "`versioned` would reach step `count` a second time";
    cluster.assert_refused(new, reason).await;
}

#[tokio::test]
async fn a_new_lookup_before_an_older_step_with_history_gets_its_rows_after_a_restart() {
    let program = |works: Option<bool>| {
        let app = app();
        let (mut events, rows) = (app.stream(&text("in")), app.table(&text("rows")));
        rows.to(&Topic::text("copy"));
        if let Some(works) = works {
            let rows = rows.map(move |_, _| assert!(works, "a bad release"));
            events = events.with_table(&rows, |event, row| row.map(|()| event));
        }
        events.count().from_history().to(&Topic::json("out"));
        app.unreadable(OnUnreadable::Stop)
    };
    let cluster = cluster_with_rows(1, &["a"]).await;
    cluster.run(program(None)).await;
    cluster
        .assert_refused(program(Some(false)), "a bad release")
        .await;
    cluster.send(&["a"]).await;
    cluster.run(program(Some(true))).await;
    assert_eq!(cluster.shown("out").await, "a=1");
}

#[tokio::test]
async fn no_history_passes_a_lookup_that_comes_back() {
    let (cluster, app) = (cluster_with_rows(1, &["a"]).await, app());
    cluster.send(&["a"]).await;
    cluster.run(lookups(&["first"])).await;
    cluster.run(lookups(&[])).await;
    let (events, rows) = (app.stream(&text("in")), app.table(&text("rows")));
    let found = events.with_table(&rows, |_, row| row.cloned());
    found.named("first").count().from_history();
    let reason = "step `count` cannot get old events, because step `first` before it";
    cluster.assert_refused(app, reason).await;
}

/// Looks up the events of `in` in `rows`, which a bad release fails to read.
fn lookup(wants_history: bool, works: bool) -> App {
    let app = app();
    let rows = app.table(&text("rows")).map(move |_, row| {
        assert!(works, "a bad release");
        row.clone()
    });
    let events = app.stream(&text("in"));
    let found = events.with_table(&rows, |_, row| row.cloned());
    if wants_history {
        found.from_history();
    }
    found.to(&Topic::text("out"));
    app.unreadable(OnUnreadable::Stop)
}

#[tokio::test]
async fn the_fill_of_a_lookup_goes_on_as_it_began_whatever_the_next_program_wants() {
    for (wants_history, expected) in [(false, "b=row"), (true, "a=row b=row")] {
        let cluster = cluster_with_rows(1, &["a", "b"]).await;
        cluster.send(&["a"]).await;
        cluster.run(lookups(&[])).await;
        let bad = lookup(wants_history, false);
        cluster.assert_refused(bad, "a bad release").await;
        cluster.send(&["b"]).await;
        cluster.run(lookup(!wants_history, true)).await;
        assert_eq!(cluster.shown("out").await, expected);
    }
}

#[tokio::test]
async fn a_lookup_that_began_with_history_gets_all_rows_when_it_comes_back() {
    let cluster = cluster_with_rows(1, &["a"]).await;
    cluster.run(lookups(&[])).await;
    cluster.run(lookup(true, true)).await;
    cluster.send_to("rows", "a", "new", at("09:30")).await;
    cluster.run(lookups(&[])).await;
    cluster.send(&["a"]).await;
    cluster.run(lookup(true, true)).await;
    assert_eq!(cluster.shown("out").await, "a=new");
}

#[tokio::test]
async fn a_step_that_comes_back_gets_no_history_from_a_task_that_has_not_run_without_it() {
    let program = |has_step: bool, counts_firsts: bool, works: bool| {
        let app = app();
        let events = app.stream(&text("in"));
        let mut events = events.try_map(move |it| works.then_some(it).ok_or("a bad release"));
        if has_step {
            let firsts = events.deduplicate(minutes(1)).from_history();
            events = if counts_firsts { firsts } else { events };
        }
        events.count().to(&Topic::json("out"));
        app.unreadable(OnUnreadable::Stop)
    };
    let cluster = Cluster::new(1).await;
    cluster.send(&["a"]).await;
    cluster.run(program(false, false, true)).await;
    cluster.send(&["b"]).await;
    let admin = cluster.client.admin().override_owner();
    let (partition, first) = admin
        .commits("app")
        .await
        .unwrap()
        .offsets
        .pop_first()
        .unwrap();
    for has_step in [true, false] {
        let bad = program(has_step, false, false);
        cluster.assert_refused(bad, "a bad release").await;
    }
    // A task may commit before its first record has arrived.
    let commit = OffsetCommit {
        partition,
        offset: first.offset,
        metadata: first.metadata,
    };
    admin.set_group_commits("app", &[commit]).await.unwrap();
    cluster.run(program(true, true, true)).await;
    assert_eq!(cluster.shown("out").await, "a=1 b=1");
}

#[tokio::test]
async fn no_input_joins_a_step_with_history_before_its_task_has_passed_that_upgrade() {
    let program = |merges: Option<bool>| {
        let app = app();
        let (events, other) = (app.stream(&text("in")), app.stream(&text("rows")));
        events.to(&Topic::text("echo"));
        other.to(&Topic::text("copy"));
        if let Some(merges) = merges {
            let events = if merges { events.merge(&other) } else { events };
            events.count().from_history().to(&Topic::json("out"));
        }
        app
    };
    let cluster = cluster_with_rows(1, &["b"]).await;
    cluster.send(&["a"]).await;
    cluster.run(program(None)).await;
    cluster.run(program(Some(false))).await;
    let commit = OffsetCommit {
        partition: TopicPartition {
            topic: "rows".into(),
            partition: 0,
        },
        offset: Offset(1),
        metadata: Metadata::NOTHING.to_string(),
    };
    let admin = cluster.client.admin().override_owner();
    admin.set_group_commits("app", &[commit]).await.unwrap();
    let reason = "around `count` change while a new step still needs";
    cluster.assert_refused(program(Some(true)), reason).await;
    cluster.run(program(Some(false))).await;
    cluster.run(program(Some(true))).await;
    assert_eq!(cluster.shown("out").await, "a=1");
}

#[tokio::test]
async fn a_fill_sends_no_record_to_the_dead_topic_again() {
    let cluster = Cluster::new(1).await;
    cluster.send(&["a", "fails", "panics"]).await;
    for has_step in [false, true] {
        let app = app();
        let events = app.stream(&text("in")).try_map(|value| {
            assert_ne!(value, "panics");
            (value != "fails").then_some(value).ok_or("a bad record")
        });
        events.to(&Topic::text("copy"));
        if has_step {
            events.count().from_history().to(&Topic::json("out"));
        }
        cluster.run(app).await;
    }
    assert_eq!(cluster.shown("out").await, "a=1");
    assert_eq!(cluster.records("app-dead").await.len(), 2);
}
