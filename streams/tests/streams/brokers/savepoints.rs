//! What a restore brings back besides the state.

use crc_fast::{CrcAlgorithm, checksum};
use highwater_streams::{App, Topic};
use highwater_streams_plan::UNFINISHED;
use serde_json::{Value, json};

use super::past::{attempt, change_plan, command, reset};
use super::{Cluster, app};
use crate::fixture::text;

/// Counts by key. With the bug, `early` fails before the moved topic, and `late` behind it.
fn counting(has_bug: bool) -> App {
    let app = app();
    let events = app.stream(&text("in"));
    events
        .inspect(move |_, value, _| assert!(!has_bug || value != "early"))
        .key_by(String::clone)
        .fold(0_u64, move |count, value| {
            assert!(!has_bug || value != "late");
            *count += 1;
        })
        .to(&Topic::json("out"));
    app
}

struct Savepoint(tempfile::TempDir);

impl Savepoint {
    async fn make(cluster: &Cluster) -> Self {
        let saved = Self(tempfile::tempdir().unwrap());
        command(cluster, &saved.line("savepoint")).await;
        saved
    }

    fn line(&self, verb: &str) -> String {
        format!("app {verb} app {}/file", self.0.path().display())
    }

    /// Takes a field out of its head.
    fn remove(&self, field: &str) {
        let path = self.0.path().join("file");
        let text = std::fs::read_to_string(&path).unwrap();
        let mut lines = Vec::from_iter(text.lines().map(String::from));
        let mut head: Value = serde_json::from_str(&lines[0]).unwrap();
        head.as_object_mut().unwrap().remove(field).unwrap();
        lines[0] = head.to_string();
        lines.pop();
        let crc32 = checksum(CrcAlgorithm::Crc32IsoHdlc, lines.concat().as_bytes());
        lines.push(json!({ "crc32": crc32 }).to_string());
        std::fs::write(path, lines.join("\n") + "\n").unwrap();
    }
}

async fn cluster_with_dead_records() -> Cluster {
    let cluster = Cluster::new(1).await;
    cluster.send(&["early", "late"]).await;
    cluster.run(counting(true)).await;
    cluster
}

/// Replays, and runs the corrected program.
async fn replay(cluster: &Cluster) {
    command(cluster, "app dead app --replay").await;
    cluster.run(counting(false)).await;
}

/// One more event of each key shows what the state holds.
async fn counts(cluster: &Cluster) -> String {
    cluster.send(&["early", "late"]).await;
    cluster.run(counting(false)).await;
    cluster.shown("out").await
}

#[tokio::test]
async fn a_replay_after_a_restore_sends_the_records_that_were_dead_at_the_savepoint() {
    let cluster = cluster_with_dead_records().await;
    let saved = Savepoint::make(&cluster).await;
    cluster.send(&["early", "late"]).await;
    cluster.run(counting(true)).await;
    command(&cluster, &saved.line("restore")).await;
    replay(&cluster).await;
    assert_eq!(counts(&cluster).await, "early=3 late=3");
}

#[tokio::test]
async fn a_savepoint_without_a_note_of_the_dead_topic_goes_by_its_offsets() {
    let cluster = Cluster::new(1).await;
    cluster.send(&["early"]).await;
    cluster.run(counting(true)).await;
    let saved = Savepoint::make(&cluster).await;
    saved.remove("dead");
    cluster.send(&["early", "late"]).await;
    cluster.run(counting(true)).await;
    command(&cluster, &saved.line("restore")).await;
    replay(&cluster).await;
    assert_eq!(counts(&cluster).await, "early=3 late=2");
}

#[tokio::test]
async fn a_replay_that_a_restore_has_undone_is_made_once_more() {
    let cluster = cluster_with_dead_records().await;
    let saved = Savepoint::make(&cluster).await;
    for _ in 0..2 {
        replay(&cluster).await;
        command(&cluster, &saved.line("restore")).await;
    }
    for _ in 0..2 {
        replay(&cluster).await;
    }
    let later = Savepoint::make(&cluster).await;
    command(&cluster, &later.line("restore")).await;
    replay(&cluster).await;
    assert_eq!(counts(&cluster).await, "early=2 late=2");
}

#[tokio::test]
async fn a_reset_counts_for_a_replay_only_if_the_savepoint_was_made_after_it() {
    let cluster = cluster_with_dead_records().await;
    let before = Savepoint::make(&cluster).await;
    reset(&cluster, "earliest").await;
    cluster.run(counting(true)).await;
    command(&cluster, &before.line("restore")).await;
    replay(&cluster).await;
    assert_eq!(counts(&cluster).await, "early=2 late=2");

    let cluster = cluster_with_dead_records().await;
    reset(&cluster, "earliest").await;
    cluster.run(counting(false)).await;
    let after = Savepoint::make(&cluster).await;
    command(&cluster, &after.line("restore")).await;
    replay(&cluster).await;
    assert_eq!(counts(&cluster).await, "early=2 late=2");
}

#[tokio::test]
async fn a_reset_after_a_restore_that_has_failed_knows_the_inputs() {
    let cluster = Cluster::new(1).await;
    cluster.send(&["early"]).await;
    cluster.run(counting(false)).await;
    let saved = Savepoint::make(&cluster).await;
    command(&cluster, "app delete app").await;
    cluster.create("app-fold-state", 1).await;
    let failures = attempt(&cluster, &saved.line("restore")).await.failures;
    assert_eq!(failures.len(), 1);
    let admin = cluster.client.admin();
    admin.delete_topic("app-fold-state", None).await.unwrap();
    reset(&cluster, "latest").await;
    assert_eq!(counts(&cluster).await, "early=1 late=1");
}

#[tokio::test]
async fn no_replay_runs_before_an_interrupted_restore_has_finished() {
    let cluster = Cluster::new(1).await;
    cluster.run(counting(true)).await;
    let saved = Savepoint::make(&cluster).await;
    cluster.send(&["early", "late"]).await;
    cluster.run(counting(true)).await;
    // A restore begins with this.
    change_plan(&cluster, |plan| plan.version = UNFINISHED).await;
    let failures = attempt(&cluster, "app dead app --replay").await.failures;
    command(&cluster, &saved.line("restore")).await;
    replay(&cluster).await;
    assert_eq!(counts(&cluster).await, "early=2 late=2");
    assert!(format!("{failures:?}").contains("has not finished"));
}

#[tokio::test]
async fn a_restore_warns_of_a_replay_that_it_cannot_take_back() {
    let cluster = cluster_with_dead_records().await;
    let saved = Savepoint::make(&cluster).await;
    let restore = async || {
        let mut notes = attempt(&cluster, &saved.line("restore")).await.notes;
        notes.retain(|note| note.starts_with("warning"));
        notes
    };
    reset(&cluster, "earliest").await;
    cluster.run(counting(false)).await;
    replay(&cluster).await;
    let notes = restore().await;
    assert!(notes.concat().contains("has skipped"), "{notes:?}");
    assert_eq!(notes.len(), 1);

    replay(&cluster).await;
    cluster.send(&["early"]).await;
    cluster.run(counting(true)).await;
    assert_eq!(restore().await, [""; 0]);
    cluster.run(counting(true)).await;
    replay(&cluster).await;
    let notes = restore().await;
    assert!(notes.concat().contains("twice"), "{notes:?}");
    assert_eq!(notes.len(), 1);
}
