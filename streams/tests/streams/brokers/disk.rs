//! State on disk.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use highwater_broker::Broker;
use highwater_client::{Record, Restore};
use highwater_streams::{App, Backend, Topic, at};
use serde::{Deserialize, Serialize};

use super::{Cluster, app, bare_word_count, pair, runs, until};
use crate::backup::take_point;
use crate::fixture::{minutes, patient, seconds, text};

fn in_folder(folder: &Path) -> App {
    bare_word_count(app().state(Backend::Disk(folder.into())).cache_bytes(0))
}

fn overwrite_files(folder: &Path) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            overwrite_files(&path)
        } else {
            fs::write(path, "damage").unwrap()
        }
    }
}

fn copy_files(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let (path, copy) = (entry.path(), to.join(entry.file_name()));
        if path.is_dir() {
            copy_files(&path, &copy);
        } else {
            fs::copy(path, copy).unwrap();
        }
    }
}

#[tokio::test]
async fn a_start_reads_only_what_the_checkpoint_lacks_and_rebuilds_a_damaged_one() {
    let (cluster, folder) = (Cluster::new(1).await, tempfile::tempdir().unwrap());

    cluster.send(&["a b"]).await;
    cluster.run(in_folder(folder.path())).await;
    cluster.send(&["a"]).await;
    cluster.run(bare_word_count(app())).await;

    cluster.send(&["a b"]).await;
    let copy = cluster.start(in_folder(folder.path())).await;
    cluster.await_output("a=3 b=2").await;
    assert_eq!(copy.status().restored_records, 1);
    cluster
        .assert_refused(in_folder(folder.path()), "another instance uses it")
        .await;
    copy.stop().await.unwrap();

    overwrite_files(folder.path());
    cluster.send(&["b"]).await;
    cluster.run(in_folder(folder.path())).await;
    assert_eq!(cluster.table("out").await["b"], "3");
}

#[tokio::test]
async fn checkpoints_of_another_state_log_are_not_used() {
    let folder = tempfile::tempdir().unwrap();
    for _ in 0..2 {
        let cluster = Cluster::new(1).await;
        cluster.send(&["a"]).await;
        cluster.run(in_folder(folder.path())).await;
        assert_eq!(cluster.shown("out").await, "a=1");
    }
}

#[tokio::test]
async fn a_checkpoint_that_cannot_be_written_is_rebuilt_while_the_app_runs() {
    let (cluster, folder) = (Cluster::new(1).await, tempfile::tempdir().unwrap());
    cluster.send(&["a"]).await;
    let mut copy = cluster.start(in_folder(folder.path())).await;
    cluster.await_output("a=1").await;

    // Open files can still be read, and no new one can be created.
    let keyspaces = folder.path().join("app/highwater-checkpoints-1/keyspaces");
    fs::rename(&keyspaces, folder.path().join("gone")).unwrap();
    cluster.send(&["b"]).await;
    until(&mut copy, |status| status.restored_records > 0).await;
    cluster.send(&["a b"]).await;
    cluster.await_output("a=2 b=2").await;
    copy.stop().await.unwrap();
    assert!(keyspaces.exists());
    assert_eq!(cluster.shown("out").await, "a=2 b=2");
}

#[tokio::test]
async fn a_checkpoint_from_after_a_backup_is_not_used_with_the_restored_brokers() {
    let folder = tempfile::tempdir().unwrap();
    let [data, backup, state] = ["data", "backup", "state"].map(|name| folder.path().join(name));
    let start = async |data: &Path| Broker::builder().data_dir(data).start().await.unwrap();
    let mut cluster = Cluster::of(vec![start(&data).await], 1).await;
    cluster.send(&["a b"]).await;
    cluster.run(in_folder(&state)).await;
    cluster.brokers.remove(0).shutdown().await;
    copy_files(&data, &backup);

    let mut cluster = Cluster::joining(start(&data).await).await;
    cluster.send(&["a"]).await;
    cluster.run(in_folder(&state)).await;
    cluster.brokers.remove(0).shutdown().await;

    // Another copy writes other records at the offsets that the checkpoint has.
    let cluster = Cluster::joining(start(&backup).await).await;
    cluster.send(&["b c d"]).await;
    cluster.run(bare_word_count(app())).await;
    cluster.send(&["a b"]).await;
    cluster.run(in_folder(&state)).await;
    assert_eq!(cluster.shown("out").await, "a=2 b=3 c=1 d=1");
}

#[tokio::test]
async fn an_app_goes_on_in_a_cluster_that_is_restored_from_its_bucket() {
    let [bucket, state, data] = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let start = async |name| {
        let builder = Broker::builder().data_dir(data.path().join(name));
        let builder = builder.configure(|config| {
            config.remote.url = bucket.path().to_str().unwrap().to_owned();
            (config.remote.enable_by_default, config.remote.check_ms) = (true, 10);
        });
        builder.start().await.unwrap()
    };
    let mut old = Cluster::of(vec![start("old").await], 1).await;
    old.send(&["a b"]).await;
    old.run(in_folder(state.path())).await;
    old.send(&["c"]).await;
    let point = take_point(&old.client.admin()).await;
    old.send(&["a"]).await;
    old.run(in_folder(state.path())).await;
    old.brokers.remove(0).shutdown().await;

    let new = Cluster::joining(start("new").await).await;
    let restore = Restore::cluster(point.cluster_id).point(point.number);
    new.client.admin().restore(restore).await.unwrap();
    new.send(&["b d"]).await;
    new.run(in_folder(state.path())).await;
    assert_eq!(new.shown("out").await, "a=1 b=2 c=1 d=1");
}

#[tokio::test]
async fn a_checkpoint_that_has_lost_its_empty_journal_is_rebuilt() {
    let (cluster, folder) = (Cluster::new(1).await, tempfile::tempdir().unwrap());
    cluster.send(&["a b"]).await;
    cluster.run(in_folder(folder.path())).await;
    fs::remove_file(folder.path().join("app/highwater-checkpoints-1/0.jnl")).unwrap();
    let mut copy = cluster.start(in_folder(folder.path())).await;
    until(&mut copy, runs(2)).await;
    assert_eq!(copy.status().restored_records, 2);
    copy.stop().await.unwrap();
}

#[tokio::test]
async fn a_folder_that_is_deleted_while_the_app_runs_is_rebuilt() {
    let (cluster, folder) = (Cluster::new(1).await, tempfile::tempdir().unwrap());
    let mut copy = cluster.start(in_folder(folder.path())).await;
    until(&mut copy, runs(2)).await;
    fs::rename(folder.path().join("app"), folder.path().join("gone")).unwrap();
    cluster.send(&["a"]).await;
    until(&mut copy, |status| status.restored_records > 0).await;
    cluster.send(&["a"]).await;
    cluster.await_output("a=2").await;
    copy.stop().await.unwrap();
}

#[tokio::test]
async fn new_entries_that_are_large_bring_the_commit_forward() {
    let cluster = Cluster::new(1).await;
    let keys = Vec::from_iter((0..40).map(|key| key.to_string()));
    cluster
        .send(&Vec::from_iter(keys.iter().map(|key| &**key)))
        .await;
    let app = app().commit_every(minutes(60));
    app.stream(&text("in"))
        .fold(String::new(), |state, _| *state = "x".repeat(1 << 20))
        .map(|_, state| state.len())
        .to(&Topic::json("out"));
    let mut copy = cluster.start(app).await;
    until(&mut copy, |status| status.summary.records >= 16).await;
    copy.stop().await.unwrap();
}

#[tokio::test]
async fn entries_that_may_have_grown_bring_the_commit_forward() {
    let (cluster, app) = (Cluster::new(1).await, app().commit_every(minutes(60)));
    cluster.send(&["a"]).await;
    let value = "x".repeat(512 << 10);
    for _ in 0..260 {
        cluster.send_to("in", "a", &value, at("10:00")).await;
    }
    app.stream(&text("in")).fold(String::new(), |state, value| {
        *state += &value[..value.len() / 64]
    });
    let mut copy = cluster.start(app).await;
    until(&mut copy, |status| status.summary.records >= 250).await;
    copy.stop().await.unwrap();
}

#[tokio::test]
async fn state_that_timers_only_read_leaves_the_cache() {
    static LOADED: AtomicUsize = AtomicUsize::new(0);
    static DROPPED: AtomicUsize = AtomicUsize::new(0);

    /// With whether it was loaded.
    #[derive(Serialize, Deserialize)]
    struct State(#[serde(deserialize_with = "load")] bool);

    fn load<'a, D: serde::Deserializer<'a>>(from: D) -> Result<bool, D::Error> {
        bool::deserialize(from)?;
        LOADED.fetch_add(1, Relaxed);
        Ok(true)
    }

    impl Clone for State {
        fn clone(&self) -> Self {
            Self(false)
        }
    }

    impl Drop for State {
        fn drop(&mut self) {
            DROPPED.fetch_add(usize::from(self.0), Relaxed);
        }
    }

    let (cluster, app) = (Cluster::new(1).await, app().cache_bytes(0));
    app.stream(&patient("in"))
        .fold(State(false), |_, _| {})
        .expire_after(minutes(10));
    let mut copy = cluster.start(app).await;
    // The last event makes the timers of `a` and `b` fire too early.
    let events = [
        ("a", "10:00"),
        ("b", "10:00"),
        ("a", "10:05"),
        ("b", "10:05"),
        ("c", "10:06"),
        ("c", "10:07"),
        ("c", "10:11"),
    ];
    for (records, (key, time)) in (1..).zip(events) {
        cluster.send_to("in", key, "x", at(time)).await;
        until(&mut copy, |status| status.summary.records == records).await;
    }
    until(&mut copy, |_| DROPPED.load(Relaxed) == LOADED.load(Relaxed)).await;
    assert!(LOADED.load(Relaxed) >= 2);
    copy.stop().await.unwrap();
}

#[tokio::test]
async fn keys_that_a_lookup_does_not_find_bring_the_commit_forward() {
    let cluster = Cluster::new(1).await;
    let look_up = |app: App| {
        app.stream(&text("in"))
            .with_table(&app.table(&text("rows")), |_, row| row.cloned())
            .to(&text("out"));
        app
    };
    cluster.create("rows", 1).await;
    cluster.send_to("rows", "k", "row", at("10:00")).await;
    cluster.run(look_up(app())).await;
    for key in 0..1100 {
        let key = format!("{key:16000}");
        cluster.send_to("in", &key, "x", at("10:00")).await;
    }
    let app = look_up(app().commit_every(minutes(60)));
    let mut copy = cluster.start(app).await;
    until(&mut copy, |status| status.summary.records >= 1000).await;
    copy.stop().await.unwrap();
}

#[tokio::test]
async fn the_changes_that_wait_before_a_lookup_are_not_one_entry() {
    // So large that a commit comes while they are kept.
    const ROW_BYTES: usize = 256 << 10;
    let (cluster, app) = (Cluster::new(2).await, app());
    cluster.create("rows", 2).await;
    for second in 0..100 {
        let row = format!("{second}{}", " ".repeat(ROW_BYTES));
        let time = at("10:00") + seconds(second);
        cluster.send_to("rows", "k", &row, time).await;
    }
    // One event of each sender, so the first is handled while the other may still come.
    for (partition, time) in [(0, "10:01:35"), (1, "10:01:30")] {
        let event = Record::to("in").partition(partition).value("k");
        let event = event.timestamp_ms(at(time).as_millis());
        cluster.producer.send(event).await.unwrap().await.unwrap();
    }
    let found = |_, row: Option<&String>| Some(row?.trim().to_owned());
    app.stream(&Topic::<(), _>::text("in"))
        .key_by(String::clone)
        .with_table(&app.table(&text("rows")), found)
        .to(&text("out"));
    cluster.run(app).await;

    let out = cluster.records("out").await;
    let out = BTreeSet::from_iter(out.iter().map(|record| pair(record).1));
    assert_eq!(Vec::from_iter(out), ["90", "95"]);
    // A block has the value of a change and a copy of its record.
    for record in cluster.records("app-with_table-state").await {
        assert!(record.value.map_or(0, |value| value.len()) < 3 * ROW_BYTES);
    }
}
