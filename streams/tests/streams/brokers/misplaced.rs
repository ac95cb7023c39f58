//! Inputs whose keys are not in the partitions that murmur2 gives for them.

use crc_fast::{CrcAlgorithm, checksum};
use highwater_client::{Record, partition_of_key};
use highwater_streams::{App, Time, Topic, at};
use highwater_streams_plan::{PLAN_KEY, Plan};

use super::past::change_plan;
use super::processes::{Process, broker_of_parent};
use super::{Cluster, app, pair, runs, until};
use crate::fixture::{minutes, text};

const KEYS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

fn counting(input: &Topic<String, String>) -> App {
    let app = app();
    app.stream(input).count().to(&Topic::json("out"));
    app
}

fn lookup(rows: &Topic<String, String>) -> App {
    let app = app();
    let rows = app.table(rows);
    let events = app.stream(&text("in"));
    let found = events.with_table(&rows, |_, row| row.cloned());
    found.to(&text("out"));
    app
}

async fn send_shifted(cluster: &Cluster, topic: &str, key: &str, shift: u32) {
    send_shifted_at(cluster, topic, key, shift, at("10:00")).await;
}

/// Sends a key to the partition that is `shift` places behind its own, of two.
async fn send_shifted_at(cluster: &Cluster, topic: &str, key: &str, shift: u32, time: Time) {
    let partition = (partition_of_key(key.as_bytes(), 2) + shift) % 2;
    let record = Record::to(topic).partition(partition).key(key).value(key);
    let record = record.timestamp_ms(time.as_millis());
    cluster.producer.send(record).await.unwrap().await.unwrap();
}

async fn repartitioned(cluster: &Cluster) -> Vec<String> {
    let stored = cluster.table("app-plan").await;
    let plan: Plan = serde_json::from_str(&stored[PLAN_KEY]).unwrap();
    plan.repartitioned.into_iter().collect()
}

#[tokio::test]
async fn a_join_is_right_if_another_partitioner_has_placed_either_side() {
    for misplaced in ["in", "rows"] {
        let cluster = Cluster::new(2).await;
        cluster.create("rows", 2).await;
        for topic in ["rows", "in"] {
            for key in KEYS {
                send_shifted(&cluster, topic, key, u32::from(topic == misplaced)).await;
            }
        }
        cluster.run(lookup(&text("rows"))).await;
        assert_eq!(cluster.shown("out").await, "a=a b=b c=c d=d e=e f=f");
        assert_eq!(repartitioned(&cluster).await, [misplaced]);
    }
}

/// Where librdkafka's default partitioner, `consistent_random`, puts a key that is not empty.
fn librdkafka_partition(key: &str, partitions: u32) -> u32 {
    let crc32 = checksum(CrcAlgorithm::Crc32IsoHdlc, key.as_bytes());
    u32::try_from(crc32).unwrap() % partitions
}

#[tokio::test]
async fn joins_and_counts_are_right_for_events_from_librdkafka() {
    // The partitions that kcat gives these keys with its defaults.
    assert_eq!(
        KEYS.map(|key| librdkafka_partition(key, 8)),
        [3, 1, 7, 4, 2, 0]
    );

    let cluster = Cluster::new(8).await;
    cluster.create("rows", 8).await;
    for key in KEYS {
        cluster.send_to("rows", key, key, at("10:00")).await;
        let event = Record::to("in").key(key).value(key);
        let event = event.partition(librdkafka_partition(key, 8));
        let event = event.timestamp_ms(at("10:00").as_millis());
        cluster.producer.send(event).await.unwrap().await.unwrap();
        // A second producer uses murmur2, so the key's events are in two partitions.
        cluster.send_to("in", key, key, at("10:00")).await;
    }
    let app = app();
    let rows = app.table(&text("rows"));
    let events = app.stream(&text("in"));
    let found = events.with_table(&rows, |_, row| row.cloned());
    found.count().to(&Topic::json("out"));
    cluster.run(app).await;
    assert_eq!(cluster.shown("out").await, "a=2 b=2 c=2 d=2 e=2 f=2");
    assert_eq!(repartitioned(&cluster).await, ["in"]);
}

#[tokio::test]
async fn old_events_find_a_table_that_is_loaded_first_if_either_side_is_repartitioned() {
    for misplaced in ["in", "rows"] {
        let cluster = Cluster::new(2).await;
        cluster.create("rows", 2).await;
        for (topic, time) in [("in", at("09:00")), ("rows", at("10:00"))] {
            for key in KEYS {
                send_shifted_at(&cluster, topic, key, u32::from(topic == misplaced), time).await;
            }
        }
        cluster.run(lookup(&text("rows").load_first())).await;
        assert_eq!(cluster.shown("out").await, "a=a b=b c=c d=d e=e f=f");
    }
}

#[tokio::test]
async fn the_newest_row_wins_in_a_table_that_is_loaded_first_and_has_keys_in_two_partitions() {
    let cluster = Cluster::new(2).await;
    cluster.create("rows", 2).await;
    for (value, time) in [("old", at("10:00")), ("new", at("11:00"))] {
        for (key, place) in KEYS.into_iter().zip(0..) {
            // Each partition has old rows and new rows, so neither order of reading is right.
            let partition = (place + u32::from(value == "new")) % 2;
            let row = Record::to("rows")
                .partition(partition)
                .key(key)
                .value(value);
            let row = row.timestamp_ms(time.as_millis());
            cluster.producer.send(row).await.unwrap().await.unwrap();
        }
    }
    for key in KEYS {
        send_shifted_at(&cluster, "in", key, 0, at("09:00")).await;
    }
    let app = app();
    let rows = app.table(&text("rows").load_first());
    let lasting = rows.expire_after(minutes(24 * 60));
    let events = app.stream(&text("in"));
    for (table, output) in [(&rows, "out"), (&lasting, "lasting")] {
        let found = events.with_table(table, |_, row| row.cloned());
        found.named(output).to(&text(output));
    }
    cluster.run(app).await;
    for output in ["out", "lasting"] {
        let expected = "a=new b=new c=new d=new e=new f=new";
        assert_eq!(cluster.shown(output).await, expected, "{output}");
    }
}

#[tokio::test]
async fn changes_of_a_repartitioned_table_that_is_loaded_first_precede_events_after_a_restart() {
    for is_bounded in [false, true] {
        let cluster = Cluster::new(2).await;
        cluster.create("rows", 2).await;
        let mut expected = String::new();
        for (row, time) in [("old", at("10:00")), ("new", at("11:00"))] {
            for key in KEYS {
                cluster.send_to("rows", key, row, time).await;
                cluster.send_to("in", key, "event", time).await;
            }
            expected = KEYS.map(|key| format!("{key}={row}")).join(" ");
            let app = lookup(&text("rows").load_first().repartition());
            if is_bounded {
                cluster.catch_up(app).await;
            } else {
                let instance = cluster.start(app).await;
                cluster.await_output(&expected).await;
                instance.stop().await.unwrap();
            }
        }
        assert_eq!(cluster.shown("out").await, expected);
    }
}

#[tokio::test]
async fn a_new_table_is_searched_whole_for_misplaced_keys_before_any_task_starts() {
    let cluster = Cluster::new(2).await;
    cluster.create("rows", 2).await;
    for key in (0..5000).map(|number| number.to_string()) {
        let row = Record::to("rows").key(&key).value("row");
        drop(cluster.producer.send(row).await.unwrap());
    }
    cluster.producer.flush().await.unwrap();
    send_shifted(&cluster, "rows", "a", 1).await;
    let _instance = cluster.start(lookup(&text("rows").load_first())).await;
    let plans = cluster.records("app-plan").await;
    let mut plans = plans.iter().map(pair).filter(|(key, _)| key == PLAN_KEY);
    let first: Plan = serde_json::from_str(&plans.next().unwrap().1).unwrap();
    assert!(first.repartitioned.contains("rows"));
}

#[tokio::test]
async fn a_running_lookup_finds_rows_that_another_partitioner_places() {
    for rows in [text("rows"), text("rows").load_first()] {
        let cluster = Cluster::new(2).await;
        cluster.create("rows", 2).await;
        send_shifted(&cluster, "rows", "a", 0).await;
        send_shifted(&cluster, "in", "a", 0).await;
        let mut instance = cluster.start(lookup(&rows)).await;
        cluster.await_output("a=a").await;

        send_shifted_at(&cluster, "rows", "b", 1, at("10:01")).await;
        until(&mut instance, |status| status.misplaced > 0).await;
        send_shifted_at(&cluster, "in", "b", 0, at("10:02")).await;
        cluster.await_output("a=a b=b").await;
    }
}

#[tokio::test]
async fn counts_are_right_in_a_topic_that_has_grown_before_its_first_read() {
    let cluster = Cluster::new(2).await;
    for key in KEYS {
        send_shifted(&cluster, "in", key, 0).await;
    }
    let admin = cluster.client.admin();
    admin.add_partitions("in", 3).await.unwrap();
    for key in KEYS {
        let partition = partition_of_key(key.as_bytes(), 3);
        let record = Record::to("in").partition(partition).key(key).value(key);
        cluster.producer.send(record).await.unwrap().await.unwrap();
    }
    cluster.run(counting(&text("in"))).await;
    assert_eq!(cluster.shown("out").await, "a=2 b=2 c=2 d=2 e=2 f=2");
}

#[tokio::test]
async fn a_bounded_run_plans_again_at_its_first_misplaced_key() {
    let cluster = Cluster::new(2).await;
    for shift in [0, 1] {
        for key in KEYS {
            send_shifted(&cluster, "in", key, shift).await;
        }
        cluster.run(counting(&text("in"))).await;
        assert_eq!(repartitioned(&cluster).await.len(), shift as usize);
    }
    assert_eq!(cluster.shown("out").await, "a=2 b=2 c=2 d=2 e=2 f=2");
}

#[tokio::test]
async fn all_instances_follow_the_one_that_meets_a_misplaced_key() {
    let cluster = Cluster::new(2).await;
    let mut instances = Vec::new();
    for _ in 0..2 {
        instances.push(cluster.start(counting(&text("in"))).await);
    }
    for instance in &mut instances {
        until(instance, runs(1)).await;
    }
    send_shifted(&cluster, "in", "a", 0).await;
    cluster.await_output("a=1").await;
    send_shifted(&cluster, "in", "a", 1).await;
    cluster.await_output("a=2").await;
    for instance in &mut instances {
        until(instance, runs(2)).await;
    }
    let found: u64 = instances.iter().map(|it| it.status().misplaced).sum();
    assert!(found > 0);
    for shift in [0, 1] {
        send_shifted(&cluster, "in", "a", shift).await;
    }
    cluster.await_output("a=4").await;
}

#[tokio::test]
async fn an_app_that_has_stored_misplaced_state_stops_unless_it_trusts_the_partitioning() {
    let cluster = Cluster::new(2).await;
    let trusted = text("in").trust_partitioning();
    for key in 0..20 {
        send_shifted(&cluster, "in", &key.to_string(), 0).await;
    }
    send_shifted(&cluster, "in", "a", 1).await;
    cluster.run(counting(&trusted)).await;
    assert!(repartitioned(&cluster).await.is_empty());

    send_shifted(&cluster, "in", "a", 1).await;
    let remedy = "`Topic::trust_partitioning` lets the app go on";
    cluster.assert_refused(counting(&text("in")), remedy).await;
    cluster.run(counting(&trusted)).await;
    assert_eq!(cluster.table("out").await["a"], "2");

    // Under a plan of an earlier version no further record is needed.
    change_plan(&cluster, |plan| plan.version -= 1).await;
    cluster.assert_refused(counting(&text("in")), remedy).await;
}

#[tokio::test]
#[ignore = "a child process of other tests"]
async fn one_count() {
    let Some(broker) = broker_of_parent() else {
        return;
    };
    counting(&text("in")).run_to_end(&broker).await.unwrap();
}

#[tokio::test]
async fn one_log_line_says_why_an_input_is_repartitioned() {
    let cluster = Cluster::new(2).await;
    for expected in [1, 0] {
        send_shifted(&cluster, "in", "a", 1).await;
        let log = Process::warnings("misplaced::one_count", &cluster).await;
        let line = "in is repartitioned from now on, because the key at offset 0 of in/";
        assert_eq!(log.matches(line).count(), expected, "{log}");
    }
}
