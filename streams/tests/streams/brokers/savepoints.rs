//! What a restore brings back besides the state.

use crc_fast::{CrcAlgorithm, checksum};
use highwater_client::{Offset, OffsetCommit, Record, TopicPartition};
use highwater_kit::{quick_or_thorough, setting};
use highwater_streams::{App, Topic};
use highwater_streams_plan::UNFINISHED;
use rand::prelude::*;
use serde_json::{Value, json};

use super::past::{attempt, change_plan, command, reset};
use super::{Cluster, app, in_time};
use crate::fixture::text;

const REPLAY: &str = "app dead app --replay";

/// Counts by key. With the bug, `early` fails before the moved topic, and `late` behind it.
fn counting(has_bug: bool) -> App {
    let app = app();
    let events = app.stream(&text("in"));
    events
        .inspect(move |_, value, _| assert!(!has_bug || !value.starts_with("early")))
        .key_by(String::clone)
        .fold(0_u64, move |count, value| {
            assert!(!has_bug || !value.starts_with("late"));
            *count += 1;
        })
        .to(&Topic::json("out"));
    app
}

pub(super) struct Savepoint(tempfile::TempDir);

impl Savepoint {
    pub(super) async fn make(cluster: &Cluster) -> Self {
        let saved = Self(tempfile::tempdir().unwrap());
        command(cluster, &saved.line("savepoint")).await;
        saved
    }

    pub(super) fn line(&self, verb: &str) -> String {
        format!("app {verb} app {}/file", self.0.path().display())
    }

    /// A savepoint with these lines and their checksum.
    pub(super) fn of_lines(lines: Vec<String>) -> Self {
        let saved = Self(tempfile::tempdir().unwrap());
        saved.write(lines);
        saved
    }

    /// Its lines before the checksum.
    fn lines(&self) -> Vec<String> {
        let text = std::fs::read_to_string(self.0.path().join("file")).unwrap();
        let mut lines: Vec<_> = text.lines().map(String::from).collect();
        lines.pop();
        lines
    }

    fn write(&self, mut lines: Vec<String>) {
        let crc32 = checksum(CrcAlgorithm::Crc32IsoHdlc, lines.concat().as_bytes());
        lines.push(json!({ "crc32": crc32 }).to_string());
        std::fs::write(self.0.path().join("file"), lines.join("\n") + "\n").unwrap();
    }

    pub(super) fn head(&self) -> Value {
        serde_json::from_str(&self.lines()[0]).unwrap()
    }

    /// Takes a field out of its head.
    fn remove(&self, fields: &[&str]) {
        let mut lines = self.lines();
        let mut head = self.head();
        let (last, outer) = fields.split_last().unwrap();
        let outer = outer.iter().fold(&mut head, |it, field| &mut it[field]);
        outer.as_object_mut().unwrap().remove(*last);
        lines[0] = head.to_string();
        self.write(lines);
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
    command(cluster, REPLAY).await;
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
    saved.remove(&["dead"]);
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

#[cfg(unix)]
#[tokio::test]
async fn a_restore_from_a_pipe_changes_nothing() {
    use std::io::Write;
    use std::os::fd::AsRawFd;

    let cluster = Cluster::new(1).await;
    cluster.send(&["early"]).await;
    cluster.run(counting(false)).await;
    let saved = Savepoint::make(&cluster).await;
    let (pipe, mut writer) = std::io::pipe().unwrap();
    let bytes = std::fs::read(saved.0.path().join("file")).unwrap();
    writer.write_all(&bytes).unwrap();
    drop(writer);
    let line = format!("app restore app /dev/fd/{}", pipe.as_raw_fd());
    let failures = attempt(&cluster, &line).await.failures;
    assert_eq!(counts(&cluster).await, "early=2 late=1");
    assert!(format!("{failures:?}").contains("regular file"));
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
    let failures = attempt(&cluster, REPLAY).await.failures;
    command(&cluster, &saved.line("restore")).await;
    replay(&cluster).await;
    assert_eq!(counts(&cluster).await, "early=2 late=2");
    assert!(format!("{failures:?}").contains("has not finished"));
}

#[tokio::test]
async fn no_savepoint_is_made_while_a_replay_runs() {
    let cluster = cluster_with_dead_records().await;
    // The savepoint waits for this transaction after it has begun its file.
    let other = cluster.client.producer().override_owner();
    let other = other.transactional("other").await.unwrap();
    let open = other.transaction().await.unwrap();
    let record = Record::to("app-fold-moved").value("");
    open.send(record).await.unwrap().await.unwrap();
    let saved = Savepoint(tempfile::tempdir().unwrap());
    let line = saved.line("savepoint");
    let (savepoint, ()) = tokio::join!(attempt(&cluster, &line), async {
        in_time(async {
            while std::fs::read_dir(saved.0.path()).unwrap().count() == 0 {
                tokio::task::yield_now().await;
            }
        })
        .await;
        command(&cluster, REPLAY).await;
        open.abort().await.unwrap();
    });
    if savepoint.failures.is_empty() {
        command(&cluster, &saved.line("restore")).await;
    }
    replay(&cluster).await;
    assert_eq!(counts(&cluster).await, "early=2 late=2");
    assert!(format!("{:?}", savepoint.failures).contains("meanwhile"));
}

#[tokio::test]
async fn a_replayed_record_counts_once_after_a_restore() {
    let cluster = cluster_with_dead_records().await;
    let saved = Savepoint::make(&cluster).await;
    cluster.send(&["early"]).await;
    cluster.run(counting(true)).await;
    replay(&cluster).await;
    assert!(!warns(&cluster, &saved.line("restore")).await);
    replay(&cluster).await;
    assert_eq!(counts(&cluster).await, "early=3 late=2");
}

#[tokio::test]
async fn a_replayed_record_counts_once_after_a_reset() {
    for fails_again in [false, true] {
        let cluster = cluster_with_dead_records().await;
        replay(&cluster).await;
        assert!(!warns(&cluster, "app reset app --to earliest").await);
        cluster.run(counting(fails_again)).await;
        replay(&cluster).await;
        assert_eq!(counts(&cluster).await, "early=2 late=2");
    }
}

#[tokio::test]
async fn an_unread_retry_is_dropped_by_a_reset_and_kept_by_a_savepoint() {
    let cluster = cluster_with_dead_records().await;
    command(&cluster, REPLAY).await;
    let saved = Savepoint::make(&cluster).await;
    reset(&cluster, "earliest").await;
    assert_eq!(counts(&cluster).await, "early=2 late=2");
    command(&cluster, &saved.line("restore")).await;
    replay(&cluster).await;
    assert_eq!(counts(&cluster).await, "early=3 late=3");
}

#[tokio::test]
async fn a_replay_leaves_nothing_for_a_state_that_has_had_the_record() {
    let cluster = cluster_with_dead_records().await;
    let before = Savepoint::make(&cluster).await;
    reset(&cluster, "earliest").await;
    cluster.run(counting(false)).await;
    let after = Savepoint::make(&cluster).await;
    command(&cluster, &before.line("restore")).await;
    replay(&cluster).await;
    command(&cluster, &after.line("restore")).await;
    replay(&cluster).await;
    assert_eq!(counts(&cluster).await, "early=2 late=2");
}

#[tokio::test]
async fn a_restore_of_a_deleted_app_says_what_it_cannot_bring_back() {
    for is_replayed in [false, true] {
        let cluster = cluster_with_dead_records().await;
        if is_replayed {
            replay(&cluster).await;
        }
        let saved = Savepoint::make(&cluster).await;
        command(&cluster, "app delete app").await;
        let notes = attempt(&cluster, &saved.line("restore")).await.notes;
        assert_eq!(notes.concat().contains("are gone"), !is_replayed);
    }
}

/// Runs a command, and returns whether it says that a record may be processed twice.
async fn warns(cluster: &Cluster, line: &str) -> bool {
    let outcome = attempt(cluster, line).await;
    assert!(outcome.failures.is_empty(), "{:?}", outcome.failures);
    outcome.notes.concat().contains("twice")
}

#[tokio::test]
async fn a_record_that_a_replay_has_skipped_goes_back_once_if_a_restore_undoes_the_reset() {
    for fails_again in [false, true] {
        let cluster = cluster_with_dead_records().await;
        let saved = Savepoint::make(&cluster).await;
        reset(&cluster, "earliest").await;
        cluster.run(counting(fails_again)).await;
        replay(&cluster).await;
        command(&cluster, &saved.line("restore")).await;
        replay(&cluster).await;
        assert_eq!(counts(&cluster).await, "early=2 late=2");
    }
}

#[tokio::test]
async fn a_record_that_waited_for_a_later_replay_waits_again_after_a_restore() {
    let cluster = cluster_with_dead_records().await;
    let other = app();
    other.stream(&text("in")).to(&text("copy"));
    cluster.run(other).await;
    command(&cluster, REPLAY).await;
    cluster.run(counting(false)).await;
    let saved = Savepoint::make(&cluster).await;
    replay(&cluster).await;
    command(&cluster, &saved.line("restore")).await;
    replay(&cluster).await;
    assert_eq!(counts(&cluster).await, "early=2 late=2");
}

#[tokio::test]
async fn a_record_that_release_0_1_has_appended_to_its_input_is_not_retried_after_a_restore() {
    for metadata in ["", r#"{"kept":[],"moved_from":0,"has_copies":true}"#] {
        let cluster = Cluster::new(1).await;
        cluster.send(&["early"]).await;
        cluster.run(counting(true)).await;
        let saved = Savepoint::make(&cluster).await;
        saved.remove(&["dead", "progress"]);
        cluster.send(&["early"]).await;
        let partition = TopicPartition {
            topic: "app-dead".into(),
            partition: 0,
        };
        let commits = [OffsetCommit {
            partition,
            offset: Offset(1),
            metadata: metadata.to_owned(),
        }];
        let admin = cluster.client.admin();
        let set = admin.set_group_commits("app-dead-replay", &commits);
        set.await.unwrap();
        assert!(warns(&cluster, &saved.line("restore")).await);
        replay(&cluster).await;
        assert_eq!(counts(&cluster).await, "early=2 late=1");
        assert!(warns(&cluster, "app reset app --to earliest").await);
    }
}

/// Runs random commands. Then it restores each savepoint, and replays to the corrected program.
async fn each_record_counts_once(seed: u64) {
    let (cluster, mut random) = (Cluster::new(1).await, StdRng::seed_from_u64(seed));
    let (mut keys, mut story) = (Vec::<String>::new(), Vec::new());
    let mut savepoints = Vec::new();
    for step in 0..8 {
        let action = [step, random.random_range(0..5)][usize::from(step > 1)];
        let mut has_bug = *[None, Some(false), Some(true)].choose(&mut random).unwrap();
        match action {
            0 => {
                let new = [format!("early{step}"), format!("late{step}")];
                cluster.send(&[&new[0], &new[1]]).await;
                keys.extend(new);
                has_bug = Some(true);
            }
            1 => savepoints.push(Savepoint::make(&cluster).await),
            2 => {
                reset(&cluster, "earliest").await;
                has_bug = has_bug.or(Some(false));
            }
            3 => {
                let line = savepoints.choose(&mut random).unwrap().line("restore");
                command(&cluster, &line).await;
            }
            _ => command(&cluster, REPLAY).await,
        }
        if let Some(has_bug) = has_bug {
            cluster.run(counting(has_bug)).await;
        }
        story.push((action, has_bug));
    }
    command(&cluster, REPLAY).await;
    savepoints.shuffle(&mut random);
    let keys = Vec::from_iter(keys.iter().map(String::as_str));
    for (sent, saved) in (2_u32..).zip(savepoints) {
        command(&cluster, &saved.line("restore")).await;
        // One more event of each key shows what the state holds.
        cluster.send(&keys).await;
        replay(&cluster).await;
        for (key, count) in cluster.table("out").await {
            let count: u32 = count.parse().unwrap();
            assert_eq!(count, sent, "seed {seed}: {key} after {story:?}");
        }
    }
}

#[tokio::test]
async fn no_order_of_savepoints_resets_replays_and_restores_loses_or_doubles_a_record() {
    let first = setting("HIGHWATER_SEED", 0);
    let count = setting("HIGHWATER_STREAMS_REPLAYS", quick_or_thorough(1, 3));
    for seed in first..first + count {
        each_record_counts_once(seed).await;
    }
}
