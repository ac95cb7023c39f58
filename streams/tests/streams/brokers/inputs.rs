//! Topics that are not as an app expects them, or that come while it runs.

use highwater_client::{NewTopic, Offset, Record, partition_of_key};
use highwater_streams::{App, Compression, TableReader, Topic, at};

use super::past::attempt;
use super::savepoints::Savepoint;
use super::{Cluster, app, runs, until, word_count};
use crate::fixture::{minutes, patient, text};

fn counting(input: &Topic<String, String>) -> App {
    let app = app();
    app.stream(input).count().to(&Topic::json("out"));
    app
}

async fn send_at(cluster: &Cluster, key: &str, partition: u32) {
    let record = Record::to("in").partition(partition).key(key).value("v");
    cluster.producer.send(record).await.unwrap().await.unwrap();
}

#[tokio::test]
async fn a_topic_that_grows_under_a_running_count_changes_no_count() {
    let cluster = Cluster::new(2).await;
    let keys = Vec::from_iter((0..30).map(|key| key.to_string()));
    let mut copy = cluster.start(counting(&text("in"))).await;
    for partitions in [2, 3] {
        for key in &keys {
            send_at(&cluster, key, partition_of_key(key.as_bytes(), partitions)).await;
        }
        until(&mut copy, |it| {
            it.summary.records == 30 * u64::from(partitions - 1)
        })
        .await;
        if partitions == 2 {
            cluster
                .client
                .admin()
                .add_partitions("in", 3)
                .await
                .unwrap();
        }
    }
    copy.stop().await.unwrap();
    cluster.run(counting(&text("in"))).await;
    let counts = cluster.table("out").await;
    assert_eq!(
        counts,
        keys.into_iter().map(|key| (key, "2".to_owned())).collect()
    );
}

#[tokio::test]
async fn a_topic_that_matches_is_read_when_it_comes_and_chosen_ones_are_created() {
    let (cluster, app) = (Cluster::new(1).await, app());
    (app.stream(&text("in*"))).to_each(&text("o*"), |_, value| value.clone());
    let mut copy = cluster.start(app).await;
    until(&mut copy, runs(1)).await;
    // The app does not know this topic, and would take it to have one partition.
    cluster.create("out", 3).await;
    cluster.send_to("in", "a", "other", at("10:00")).await;
    cluster.create("in-2", 2).await;
    cluster.send_to("in-2", "b", "out", at("10:00")).await;
    cluster.await_output("b=out").await;
    copy.stop().await.unwrap();
    assert_eq!(
        cluster.records("out").await[0].partition,
        partition_of_key(b"b", 3)
    );
    assert_eq!(cluster.shown("other").await, "a=other");
}

#[tokio::test]
async fn a_table_is_written_compacted_and_can_be_read_while_the_app_runs() {
    let cluster = Cluster::new(3).await;
    let mut copy = cluster
        .start(word_count(app().compression(Compression::Lz4)))
        .await;
    let out = cluster.client.admin().topic("out").await.unwrap();
    assert_eq!(out.configs["cleanup.policy"], "compact");
    let counts = Topic::<String, u64>::json("out");
    let counts = TableReader::open(&cluster.client, &counts).await.unwrap();
    assert_eq!(counts.get(&"a".into()).await.unwrap(), None);
    for (count, shown) in [(1, "a=1 b=1"), (2, "a=2 b=2")] {
        cluster.send(&["a b"]).await;
        cluster.await_output(shown).await;
        assert_eq!(counts.get(&"a".into()).await.unwrap(), Some(count));
    }
    let mut rows = counts.rows().await.unwrap();
    rows.sort();
    assert_eq!(rows, [("a".to_owned(), 2), ("b".to_owned(), 2)]);
    until(&mut copy, |status| status.summary.records == 2).await;
}

#[tokio::test]
async fn a_run_to_the_end_expires_what_its_last_events_have_passed() {
    let (cluster, app) = (Cluster::new(1).await, app());
    // Chunks begin small, so the last one has the last two events.
    for (key, time) in [("old", "10:00"), ("new", "10:01"), ("new", "10:06")] {
        cluster.send_to("in", key, "v", at(time)).await;
    }
    let counts = app.stream(&text("in")).rekey(|key, _| key.clone()).count();
    counts.expire_after(minutes(6)).to(&Topic::json("out"));
    cluster.run(app).await;
    assert_eq!(cluster.shown("out").await, "new=2");
}

#[tokio::test]
async fn a_run_to_the_end_hands_its_time_on_through_a_table() {
    let (cluster, app) = (Cluster::new(1).await, app());
    for (key, time) in [("old", "10:00"), ("new", "10:01"), ("new", "10:06")] {
        cluster.send_to("in", key, "v", at(time)).await;
    }
    let changes = app.table(&text("in")).changes();
    let rows = changes.rekey(|key, _| key.clone()).count();
    let rows = rows.expire_after(minutes(6)).map(|_, _| 1);
    rows.to(&Topic::json("out"));
    cluster.run(app).await;
    assert_eq!(cluster.shown("out").await, "new=1");
}

#[tokio::test]
async fn an_empty_partition_that_holds_time_back_is_named_with_the_setting() {
    let (cluster, app) = (Cluster::new(1).await, app());
    app.stream(&patient("in")).sort_by_time();
    let mut copy = cluster.start(app).await;
    let is_advice = |it: &String| it.contains("in/0 has had no event") && it.contains("idle_after");
    until(&mut copy, |status| status.notes.iter().any(is_advice)).await;
}

#[tokio::test]
async fn an_input_may_grow_while_its_stage_merges_a_wider_topic() {
    let program = || {
        let app = app();
        let events = app.stream(&text("in"));
        events.count().to(&Topic::json("out"));
        events
            .merge(&app.stream(&text("wide")))
            .to(&Topic::text("all"));
        app
    };
    let cluster = Cluster::new(1).await;
    cluster.create("wide", 3).await;
    cluster.send(&["a", "b", "c", "d"]).await;
    cluster.run(program()).await;
    let admin = cluster.client.admin();
    admin.add_partitions("in", 2).await.unwrap();
    cluster.send(&["a"]).await;
    cluster.run(program()).await;
    assert_eq!(cluster.shown("out").await, "a=2 b=1 c=1 d=1");
}

#[tokio::test]
async fn records_that_an_added_partition_has_lost_are_not_skipped_without_a_word() {
    let (cluster, program) = (Cluster::new(1).await, || counting(&text("in")));
    let admin = cluster.client.admin();
    send_at(&cluster, "a", 0).await;
    cluster.run(program()).await;
    let saved = Savepoint::make(&cluster).await;
    admin.add_partitions("in", 2).await.unwrap();
    send_at(&cluster, "a", 1).await;
    admin.trim_partition("in", 1, None).await.unwrap();
    send_at(&cluster, "a", 1).await;

    for _before_and_after_the_grown_plan_is_stored in 0..2 {
        cluster.assert_refused(program(), "of in/1").await;
    }
    let skipped = [("in".into(), 1, Offset(1))];
    admin.set_group_offsets("app", &skipped).await.unwrap();
    cluster.run(program()).await;
    assert_eq!(cluster.shown("out").await, "a=2");
    let failures = attempt(&cluster, &saved.line("restore")).await.failures;
    assert!(format!("{failures:?}").contains("in/1 no longer has offset 0"));
}

#[tokio::test]
async fn an_app_without_state_and_offsets_reads_what_an_added_partition_still_has() {
    let program = || {
        let app = app();
        app.stream(&text("in")).to(&text("out"));
        app
    };
    let cluster = Cluster::new(1).await;
    let admin = cluster.client.admin();
    send_at(&cluster, "a", 0).await;
    cluster.run(program()).await;
    admin.add_partitions("in", 2).await.unwrap();
    send_at(&cluster, "b", 1).await;
    cluster.run(program()).await;
    admin.trim_partition("in", 1, None).await.unwrap();
    admin.delete_group("app").await.unwrap();
    cluster.run(program()).await;
    let copied = cluster.records("out").await;
    assert_eq!(copied.len(), 3);
}

#[tokio::test]
async fn a_table_reader_follows_a_topic_that_is_created_anew_or_grows() {
    let cluster = Cluster::new(1).await;
    let admin = cluster.client.admin();
    let create = async || {
        let topic = NewTopic::new("rows").partitions(1);
        admin.create_topic(topic).await.unwrap();
    };
    let key = super::rescaling::key(1);
    let write = async |partition, value: &str| {
        let producer = cluster.client.producer().build().unwrap();
        let record = Record::to("rows").partition(partition).key(&key);
        let sent = producer.send(record.value(value)).await;
        sent.unwrap().await.unwrap();
    };
    create().await;
    write(0, "old").await;
    let reader = TableReader::open(&cluster.client, &text("rows")).await;
    let reader = reader.unwrap();
    let row = async || reader.get(&key).await.unwrap().unwrap();
    assert_eq!(row().await, "old");

    admin.delete_topic("rows", None).await.unwrap();
    create().await;
    write(0, "new").await;
    assert_eq!(row().await, "new");

    admin.add_partitions("rows", 2).await.unwrap();
    write(1, "moved").await;
    assert_eq!(row().await, "moved");
    assert_eq!(reader.rows().await.unwrap(), [(key, "moved".to_owned())]);
}
