//! State on disk.

use std::fs;
use std::path::Path;

use highwater_streams::{App, Backend};

use super::{Cluster, app, bare_word_count, until};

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
        .assert_refused(in_folder(folder.path()), "another copy uses it")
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
