//! New operators that need what an app has read already.

use highwater_client::{Offset, OffsetCommit, Record, partition_of_key};
use highwater_streams::aggregate::count;
use highwater_streams::{App, OnUnreadable, Topic, at};
use highwater_streams_plan::progress::Metadata;
use highwater_streams_plan::{Fill, state_log};

use super::past::{change_plan, reset};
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
    let reason = "`deduplicate` would reach operator `count` a second time";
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
    let reason = "operator `added` cannot get old events, because operator `count` before it";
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
    cluster.run(program(Some(true))).await;
    assert_eq!(cluster.shown("out").await, "rows=2");
}

#[tokio::test]
async fn old_records_reach_no_older_operator_that_shares_their_repartition_topic() {
    let program = |has_total: bool| {
        let app = app();
        let events = app.stream(&text("in"));
        events.count().to(&Topic::json("out"));
        if has_total {
            let rows = events.latest().regroup(|_, _| ("rows".to_owned(), ()));
            rows.aggregate(count()).to(&Topic::json("total"));
        }
        app
    };
    let cluster = Cluster::new(1).await;
    cluster.send(&["a"]).await;
    cluster.run(program(false)).await;
    let admin = cluster.client.admin();
    admin.add_partitions("in", 2).await.unwrap();
    cluster.run(program(true)).await;
    assert_eq!(cluster.shown("out").await, "a=1");
    assert_eq!(cluster.shown("total").await, "rows=1");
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
async fn an_input_that_comes_back_has_no_part_in_the_backfills_that_it_has_missed() {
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
        let reason = "would reach operator `count` a second time";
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
    let reason = "operator `count` cannot get old events, because operator `first` before it";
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
async fn the_backfill_of_a_lookup_goes_on_as_it_began_whatever_the_next_program_wants() {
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
async fn a_backfill_sends_no_record_to_the_dead_topic_again() {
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

/// Counts `in`. The new program also counts the rows of that table.
fn counts_and_total(has_total: bool) -> App {
    let app = app();
    let counts = app.stream(&text("in")).count();
    if has_total {
        let rows = counts.regroup(|_, count| ("all".to_owned(), *count));
        let total = rows.aggregate(highwater_streams::aggregate::sum(u64::clone));
        total.to(&Topic::json("out"));
    }
    app
}

#[tokio::test]
async fn the_rows_of_an_aggregate_include_the_records_that_its_input_has_lost() {
    let cluster = Cluster::new(1).await;
    cluster.send(&["a", "b", "a"]).await;
    cluster.run(counts_and_total(false)).await;
    let admin = cluster.client.admin();
    admin.trim_partition("in", 0, None).await.unwrap();
    cluster.send(&["a"]).await;
    cluster.run(counts_and_total(true)).await;
    assert_eq!(cluster.shown("out").await, "all=4");
}

#[tokio::test]
async fn a_row_that_takes_several_records_of_the_changelog_is_backfilled() {
    const BYTES: usize = 2 * state_log::PART_BYTES + 100;
    let cluster = Cluster::new(1).await;
    cluster.send(&["a"]).await;
    for has_lookup in [false, true] {
        let app = app();
        let events = app.stream(&text("in"));
        let rows = events.fold(String::new(), |row, _| *row = "x".repeat(BYTES));
        if has_lookup {
            let lengths = rows.map(|_, row| row.len());
            let probes = app.stream(&text("probes"));
            let found = probes.with_table(&lengths, |_, length| length.copied());
            found.to(&Topic::json("out"));
            cluster.create("probes", 1).await;
            cluster.send_to("probes", "a", "", at("10:01")).await;
        }
        cluster.run(app).await;
    }
    assert_eq!(cluster.shown("out").await, format!("a={BYTES}"));
}

#[tokio::test]
async fn a_new_lookup_gets_the_rows_of_an_older_join_of_tables() {
    let cluster = cluster_with_rows(1, &["a"]).await;
    for has_lookup in [false, true] {
        let app = app();
        let rows = app.table(&text("rows"));
        let both = rows.join(&rows, |left, right| format!("{left}-{right}"));
        if has_lookup {
            let events = app.stream(&text("in"));
            let found = events.with_table(&both, |_, row| row.cloned());
            found.to(&Topic::text("out"));
            cluster.send(&["a"]).await;
        }
        cluster.run(app).await;
    }
    assert_eq!(cluster.shown("out").await, "a=row-row");
}

#[tokio::test]
async fn a_lookup_that_comes_back_has_no_row_that_was_deleted_without_it() {
    let cluster = cluster_with_rows(1, &["a", "b"]).await;
    cluster.run(lookups(&["found"])).await;
    let delete = Record::to("rows").key("a");
    let delete = delete.timestamp_ms(at("09:30").as_millis());
    cluster.producer.send(delete).await.unwrap().await.unwrap();
    cluster.run(lookups(&[])).await;
    cluster.send(&["a", "b"]).await;
    cluster.run(lookups(&["found"])).await;
    assert_eq!(cluster.shown("found").await, "b=row");
}

#[tokio::test]
async fn rows_that_an_older_expire_after_has_deleted_do_not_stay_in_a_new_operator() {
    let program = |has_total: bool| {
        let app = app();
        let events = app.stream(&text("in").trust_partitioning());
        let rows = events.latest().expire_after(minutes(1));
        if has_total {
            let rows = rows.regroup(|_, _| ("rows".to_owned(), ()));
            rows.aggregate(count()).to(&Topic::json("out"));
        }
        app
    };
    let cluster = Cluster::new(2).await;
    let own = partition_of_key(b"k", 2);
    send_to_partition(&cluster, own, "expires", "10:00").await;
    send_to_partition(&cluster, 1 - own, "stays", "11:00").await;
    cluster.run(program(false)).await;
    // With a record left to read, the first partition does not follow the other in the backfill.
    let newer = Record::to("in").partition(own).key("other").value("stays");
    let newer = newer.timestamp_ms(at("11:00").as_millis());
    cluster.producer.send(newer).await.unwrap().await.unwrap();
    cluster.run(program(true)).await;
    assert_eq!(cluster.shown("out").await, "rows=2");
}

/// Joins the values of all events in their order.
fn concatenation(has_fold: bool) -> App {
    let app = app();
    let events = app.stream(&text("in").trust_partitioning());
    events.to(&Topic::text("copy"));
    if has_fold {
        let all = events.key_by(|_| "all".to_owned());
        let joined = all.fold(String::new(), |joined, value| joined.push_str(value));
        joined.from_history().to(&Topic::text("out"));
    }
    app
}

async fn send_to_partition(cluster: &Cluster, partition: u32, value: &str, time: &str) {
    let record = Record::to("in").partition(partition).key("k").value(value);
    let record = record.timestamp_ms(at(time).as_millis());
    cluster.producer.send(record).await.unwrap().await.unwrap();
}

#[tokio::test]
async fn old_events_wait_for_earlier_ones_that_the_app_has_yet_to_read() {
    let cluster = Cluster::new(2).await;
    send_to_partition(&cluster, 0, "a", "10:00").await;
    send_to_partition(&cluster, 1, "b", "10:01").await;
    send_to_partition(&cluster, 1, "d", "10:03").await;
    cluster.run(concatenation(false)).await;
    send_to_partition(&cluster, 0, "c", "10:02").await;
    let summary = cluster.run(concatenation(true)).await;
    assert_eq!(cluster.shown("out").await, "all=abcd");
    assert_eq!(summary.stragglers, 0);
}

async fn backfill_topics(cluster: &Cluster) -> usize {
    let topics = cluster.client.admin().topics().await.unwrap();
    let topics = topics.iter();
    topics.filter(|it| it.name.contains("backfill")).count()
}

#[tokio::test]
async fn the_topics_of_a_backfill_go_when_it_ends_or_the_app_is_reset() {
    for resets in [false, true] {
        let cluster = cluster_with_rows(1, &["a"]).await;
        cluster.run(lookups(&[])).await;
        let bad = lookup(false, false);
        cluster.assert_refused(bad, "a bad release").await;
        assert!(backfill_topics(&cluster).await > 0);
        if resets {
            reset(&cluster, "earliest").await;
        } else {
            cluster.run(lookup(false, true)).await;
        }
        assert_eq!(backfill_topics(&cluster).await, 0);
    }
}

/// Release 0.1 has sent some old records to the new operator, and has left one in its topic.
#[tokio::test]
async fn a_backfill_that_release_0_1_has_begun_is_made_again() {
    let program = |works: bool| {
        let app = app();
        let events = app.stream(&text("in")).key_by(String::clone);
        let counts = events.fold(0_u64, move |count, value| {
            assert!(works || value != "b", "a bad release");
            *count += 1;
        });
        counts.to(&Topic::json("out"));
        app.unreadable(OnUnreadable::Stop)
    };
    let cluster = Cluster::new(1).await;
    cluster.send(&["a"]).await;
    cluster.run(program(true)).await;
    cluster.send(&["b"]).await;
    cluster
        .assert_refused(program(false), "a bad release")
        .await;
    cluster.send(&["a", "c"]).await;
    let admin = cluster.client.admin().override_owner();
    let commits = admin.commits("app").await.unwrap().offsets;
    let (partition, _) = commits.into_iter().find(|(at, _)| at.is("in", 0)).unwrap();
    let commit = OffsetCommit {
        partition,
        offset: Offset(4),
        metadata: format!("{} f2,0,2", Metadata::NOTHING),
    };
    admin.set_group_commits("app", &[commit]).await.unwrap();
    change_plan(&cluster, |plan| {
        plan.fills = vec![Fill {
            epoch: 2,
            steps: ["fold".to_owned()].into(),
            with_history: ["fold".to_owned()].into(),
            added: ["fold", "app-fold-moved"].map(String::from).into(),
        }];
    })
    .await;
    cluster.send(&["c"]).await;
    cluster.run(program(true)).await;
    assert_eq!(cluster.shown("out").await, "a=2 b=1 c=2");
}
