//! Apps whose topics lose records.

use std::fs;
use std::path::Path;
use std::process::{Command, ExitCode};

use highwater_broker::{Broker, Clock, command_line};
use highwater_client::Reason;
use highwater_kit::{ReservedPort, in_time};
use highwater_proto::loss::UNKNOWN_END_DISTANCE;
use highwater_streams::{App, Error, Running, Topic, Tumbling, at};

use super::past::{attempt, command, reset};
use super::savepoints::Savepoint;
use super::{Cluster, app, runs, until};
use crate::fixture::{minutes, text};

const CHANGELOG: &str = "app-fold-state";
const TOPICS: [&str; 4] = [CHANGELOG, "app-fold-moved", "app-plan", "out"];
/// A broker takes all variables that begin with `HIGHWATER_` as its settings.
const DATA_DIR: &str = "DATA_DIR_TO_REPAIR";
/// The value of the record that a repair gives up.
const DAMAGED: &str = "damaged";

/// Strings the values of all events together, behind a repartition topic.
fn joining() -> App {
    let app = app();
    let events = app.stream(&text("in")).key_by(|_| "all".to_owned());
    let joined = events.fold(String::new(), |all, value| all.push_str(value));
    joined.to(&text("out"));
    app
}

/// Has partition 0 continue as after a loss of unknown length, also while an app writes to it.
async fn skip_offsets(cluster: &Cluster, topic: &str) {
    let admin = cluster.client.admin().override_owner();
    let is_skipped = async || {
        let end = admin.high_watermark(topic, 0).await.unwrap().0;
        let skipped = admin.skip_offsets(topic, 0, end..end + UNKNOWN_END_DISTANCE);
        match skipped.await {
            Ok(()) => true,
            Err(error) if error.reason() == Reason::OffsetOutOfRange => false,
            Err(error) => panic!("{error}"),
        }
    };
    highwater_kit::until("the skip", is_skipped).await;
}

fn cause_in(topic: &str) -> String {
    format!("halted because {topic}/0 may have lost records")
}

async fn assert_halts(instance: &mut Running, topic: &str) {
    let error = in_time(instance.wait()).await.unwrap_err();
    assert!(matches!(error, Error::Halted { .. }), "{error}");
    assert!(error.to_string().contains(&cause_in(topic)), "{error}");
}

#[tokio::test]
async fn an_app_starts_after_a_loss_only_when_each_loss_is_accepted() {
    for topic in TOPICS {
        let cluster = Cluster::new(1).await;
        cluster.send(&["a"]).await;
        cluster.run(joining()).await;
        for (value, expected) in [("b", "all=ab"), ("c", "all=abc")] {
            skip_offsets(&cluster, topic).await;
            cluster.send(&[value]).await;
            cluster.assert_refused(joining(), &cause_in(topic)).await;
            cluster.assert_refused(joining(), "app resume app").await;
            command(&cluster, "app resume app").await;
            cluster.run(joining()).await;
            assert_eq!(cluster.shown("out").await, expected, "{topic}");
        }
    }
}

#[tokio::test]
async fn the_commands_find_and_settle_a_loss_that_no_instance_has_seen() {
    let cluster = Cluster::new(1).await;
    cluster.send(&["a"]).await;
    cluster.run(joining()).await;
    let saved = Savepoint::make(&cluster).await;
    let restore = saved.line("restore");
    for remedy in ["app resume app", &restore, "app reset app --to earliest"] {
        for topic in TOPICS {
            skip_offsets(&cluster, topic).await;
        }
        let notes = attempt(&cluster, "app describe app").await.notes.concat();
        assert!(notes.contains("may have lost records"), "{notes}");
        let second_savepoint = saved.line("savepoint") + "-2";
        let failures = attempt(&cluster, &second_savepoint).await.failures;
        assert!(format!("{failures:?}").contains("it is halted"));

        command(&cluster, remedy).await;
        cluster.run(joining()).await;
        assert_eq!(cluster.shown("out").await, "all=a", "{remedy}");
    }
}

#[tokio::test]
async fn a_running_app_commits_nothing_after_a_loss() {
    for topic in [CHANGELOG, "app-fold-moved", "out"] {
        let cluster = Cluster::new(1).await;
        cluster.send(&["a"]).await;
        let mut instance = cluster.start(joining()).await;
        cluster.await_output("all=a").await;
        skip_offsets(&cluster, topic).await;
        cluster.send(&["b"]).await;
        assert_halts(&mut instance, topic).await;
        assert_eq!(cluster.shown("out").await, "all=a", "{topic}");
    }
}

#[tokio::test]
async fn a_running_app_finds_a_loss_in_its_plan_topic() {
    let cluster = Cluster::new(1).await;
    let mut instance = cluster.start(joining()).await;
    until(&mut instance, runs(2)).await;
    skip_offsets(&cluster, "app-plan").await;
    assert_halts(&mut instance, "app-plan").await;
}

#[tokio::test]
async fn a_loss_from_before_the_first_result_does_not_halt_an_app() {
    let cluster = Cluster::new(1).await;
    cluster.create("out", 1).await;
    skip_offsets(&cluster, "out").await;
    for value in ["a", "b"] {
        cluster.send(&[value]).await;
        cluster.run(joining()).await;
    }
    assert_eq!(cluster.shown("out").await, "all=ab");
}

#[tokio::test]
async fn the_offsets_that_an_input_has_skipped_are_neither_lag_nor_deleted_records() {
    let cluster = Cluster::new(1).await;
    cluster.send(&["a"]).await;
    cluster.run(joining()).await;
    let saved = Savepoint::make(&cluster).await;

    // The app's offset is before the start of the partition then.
    skip_offsets(&cluster, "in").await;
    let admin = cluster.client.admin();
    admin.trim_partition("in", 0, None).await.unwrap();
    command(&cluster, &saved.line("restore")).await;
    cluster.send(&["b"]).await;
    // A bounded run must get to the end of a log that ends with skipped offsets.
    skip_offsets(&cluster, "in").await;
    assert_eq!(cluster.run(joining()).await.records, 1);

    let mut instance = cluster.start(joining()).await;
    until(&mut instance, runs(2)).await;
    skip_offsets(&cluster, "in").await;
    cluster.send(&["c"]).await;
    // The loss ends the session, and the summary lacks a commit that was under way then.
    let is_processed = async || {
        assert!(instance.status().tasks.iter().all(|task| task.lag < 1000));
        cluster.shown("out").await == "all=abc"
    };
    highwater_kit::until("the result", is_processed).await;
}

#[tokio::test]
async fn lag_counts_the_records_on_both_sides_of_a_loss() {
    let cluster = Cluster::new(1).await;
    cluster.send(&["a"]).await;
    skip_offsets(&cluster, "in").await;
    cluster.send(&["b"]).await;
    // The task reports its lag when it opens, and then stays in its first call.
    let (release, held) = std::sync::mpsc::channel::<()>();
    let held = std::sync::Mutex::new(held);
    let app = app();
    let events = app.stream(&text("in"));
    let waiting = events.filter(move |_| held.lock().unwrap().recv().is_err());
    waiting.to(&text("out"));
    let mut instance = cluster.start(app).await;
    until(&mut instance, runs(1)).await;
    assert_eq!(instance.status().tasks[0].lag, 2);
    drop(release);
    cluster.await_output("a=a b=b").await;
}

#[tokio::test]
async fn time_goes_on_in_an_input_that_ends_with_skipped_offsets() {
    let cluster = Cluster::new(1).await;
    let app = app();
    let windows = app.stream(&text("in")).window(Tumbling::of(minutes(1)));
    let counts = windows.count().map(|count| count.value);
    counts.to(&Topic::json("out"));
    for (key, time) in [("a", "10:00"), ("a", "10:00:30"), ("b", "10:01")] {
        cluster.send_to("in", key, key, at(time)).await;
        skip_offsets(&cluster, "in").await;
    }
    let _instance = cluster.start(app).await;
    cluster.await_output("a=2").await;
}

#[test]
#[ignore = "a child process of other tests"]
fn repair_process() {
    let Ok(data_dir) = std::env::var(DATA_DIR) else {
        return;
    };
    let line = ["highwater-broker", "repair", "--accept-loss", "--yes"];
    let arguments = line.into_iter().chain(["--data-dir", &data_dir]);
    let status = command_line::main_with(arguments, Clock::default());
    assert_eq!(status, ExitCode::SUCCESS);
}

/// The command sets up logging for its whole process, so it gets its own.
fn repair(data_dir: &Path) {
    let output = Command::new(std::env::current_exe().unwrap())
        .args(["--ignored", "--exact", "brokers::losses::repair_process"])
        .env_clear()
        .env(DATA_DIR, data_dir)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
}

/// Flips a bit in the first `count` places with [`DAMAGED`] of each log file below `path`.
fn corrupt_logs(path: &Path, count: usize) {
    if path.is_dir() {
        for entry in fs::read_dir(path).unwrap() {
            corrupt_logs(&entry.unwrap().path(), count);
        }
    } else if path
        .extension()
        .is_some_and(|it| it == "segment" || it == "journal")
    {
        let mut bytes = fs::read(path).unwrap();
        let windows = bytes.windows(DAMAGED.len()).enumerate();
        let matches = windows.filter(|(_, window)| *window == DAMAGED.as_bytes());
        let places: Vec<_> = matches.map(|(place, _)| place).take(count).collect();
        for place in places {
            bytes[place] ^= 1;
            fs::write(path, &bytes).unwrap();
        }
    }
}

/// A broker that can be stopped and repaired, and comes back at the same address.
struct Repairable {
    folder: tempfile::TempDir,
    port: ReservedPort,
}

impl Repairable {
    async fn start() -> (Self, Cluster) {
        let broker = Self {
            folder: tempfile::tempdir().unwrap(),
            port: ReservedPort::new(),
        };
        let cluster = Cluster::of(vec![broker.start_broker().await], 1).await;
        (broker, cluster)
    }

    async fn start_broker(&self) -> Broker {
        let builder = Broker::builder().data_dir(self.folder.path());
        let builder = builder.configure(|config| {
            config.groups.coordinators = 1;
            // A description waits this long for a repaired replica to show its loss.
            config.fetch.leader_wait_ms = 10_000;
        });
        builder.address(self.port.address()).start().await.unwrap()
    }

    /// Loses the commits from that of the group [`DAMAGED`] on, and no record.
    async fn lose_commits(&mut self, cluster: &mut Cluster) {
        // The copy is what a kill would leave. The checkpoint of a shutdown has the commits.
        let killed = tempfile::tempdir().unwrap();
        let mut copy = Command::new("cp");
        copy.arg("-R").arg(self.folder.path().join("."));
        assert!(copy.arg(killed.path()).status().unwrap().success());
        cluster.brokers.remove(0).shutdown().await;
        self.folder = killed;
        corrupt_logs(self.folder.path(), usize::MAX);
        repair(self.folder.path());
        cluster.brokers.push(self.start_broker().await);
    }

    async fn lose_record(&self, cluster: &mut Cluster, topic: &str) {
        let id = cluster.client.admin().topic(topic).await.unwrap().id;
        cluster.brokers.remove(0).shutdown().await;
        let data_dir = self.folder.path();
        corrupt_logs(&data_dir.join("topics").join(id.to_string()), 1);
        repair(data_dir);
        cluster.brokers.push(self.start_broker().await);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_app_halts_after_a_repair_of_its_changelog_or_output() {
    for topic in [CHANGELOG, "out"] {
        let (broker, mut cluster) = Repairable::start().await;
        cluster.send(&[DAMAGED]).await;
        cluster.run(joining()).await;
        broker.lose_record(&mut cluster, topic).await;
        let notes = attempt(&cluster, "app describe app").await.notes.concat();
        assert!(notes.contains(&cause_in(topic)), "{notes}");
        cluster.assert_refused(joining(), &cause_in(topic)).await;

        reset(&cluster, "earliest").await;
        cluster.run(joining()).await;
        assert_eq!(cluster.shown("out").await, "all=damaged");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_app_halts_after_a_repair_of_its_changelog_or_output() {
    for topic in [CHANGELOG, "out"] {
        let (broker, mut cluster) = Repairable::start().await;
        let mut instance = cluster.start(joining()).await;
        for (value, expected) in [(DAMAGED, "all=damaged"), ("+", "all=damaged+")] {
            cluster.send(&[value]).await;
            cluster.await_output(expected).await;
        }
        broker.lose_record(&mut cluster, topic).await;
        cluster.send(&["later"]).await;
        assert_halts(&mut instance, topic).await;
        assert_eq!(cluster.shown("out").await, "all=damaged+");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_app_halts_after_a_repair_of_its_offsets_and_can_be_resumed() {
    let (mut broker, mut cluster) = Repairable::start().await;
    cluster.send(&["a"]).await;
    cluster.run(joining()).await;
    command(
        &cluster,
        &format!("group seek {DAMAGED} --topics in --to 0"),
    )
    .await;
    cluster.send(&["b"]).await;
    cluster.run(joining()).await;
    let admin = cluster.client.admin();
    // A commit can return before its markers are written, and the copy must have them.
    for topic in TOPICS {
        admin.await_transactions(topic, 0).await.unwrap();
    }
    admin
        .override_owner()
        .trim_partition("app-fold-moved", 0, None)
        .await
        .unwrap();
    broker.lose_commits(&mut cluster).await;

    let cause = "a recovery or a repair may have set back its offsets";
    let notes = attempt(&cluster, "app describe app").await.notes.concat();
    assert!(notes.contains(cause), "{notes}");
    // The broker remembers the repair.
    cluster.brokers.remove(0).shutdown().await;
    cluster.brokers.push(broker.start_broker().await);
    cluster.assert_refused(joining(), cause).await;

    command(&cluster, "app resume app").await;
    cluster.run(joining()).await;
    assert_eq!(cluster.shown("out").await, "all=abb");
}
