//! The cluster moves replicas by itself.

use std::sync::Arc;
use std::time::Duration;

use highwater_broker::{Broker, Config};
use highwater_kit::embedded::Cluster;
use highwater_kit::{eventually, in_time, until};
use highwater_proto::{Reason, v1};
use highwater_storage::fs::{Fault, FsOperation, SimFs};

use crate::cluster::brokers::{Client, Clients as _};
use crate::cluster::members::{decommission, until_gone};

const PARTITIONS: u32 = 6;

/// Brokers 1 to 3 of five, which hold the topic `t`. Each moves one partition at a time.
async fn with_topic(settings: fn(u32, &mut Config)) -> Cluster {
    let mut cluster = Cluster::new(5, 3, settings);
    let one_at_a_time = |_, config: &mut Config| config.cluster.moves_at_once = 1;
    (cluster.start_all_with(&[1, 2, 3], one_at_a_time).await).unwrap();
    for id in 1..=3 {
        cluster.until_up(id).await;
    }
    cluster.client(1).create("t", PARTITIONS, 3).await.unwrap();
    for partition in 0..PARTITIONS {
        cluster.produce("t", partition, "a").await;
    }
    cluster
}

async fn join(cluster: &mut Cluster, id: u32) {
    cluster.restart(id).await;
    cluster.until_up(id).await;
}

/// Starts a broker whose disk is too full for records.
async fn join_full(cluster: &Cluster, id: u32) -> Broker {
    let disk = SimFs::new(1);
    disk.set_capacity_bytes(32 << 20);
    let builder = cluster.builder(id).file_system(Arc::new(disk));
    let builder = builder.configure(|config| config.storage.min_free_bytes = 64 << 20);
    let broker = in_time(builder.start()).await.unwrap();
    cluster.until_up(id).await;
    broker
}

async fn held_by(client: &Client, id: u32) -> usize {
    let partitions = client.describe("t").await.unwrap().partitions;
    let is_there = |it: &&v1::PartitionDescription| it.replica_broker_ids.contains(&id);
    partitions.iter().filter(is_there).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_broker_fills_and_a_dead_one_is_replaced() {
    let mut cluster = with_topic(|_, config| {
        config.cluster.balance_after_ms = 100;
        config.cluster.replace_dead_after_ms = 3_000;
    })
    .await;
    let first = cluster.client(1);
    join(&mut cluster, 4).await;
    until("the new broker's share", async || {
        held_by(&first, 4).await >= 4
    })
    .await;
    cluster.stop(2).await;
    until("the replacement", async || held_by(&first, 2).await == 0).await;
    for partition in 0..PARTITIONS {
        assert_eq!(cluster.values("t", partition).await, ["a"]);
    }
    cluster.stop_all(&[1, 3, 4]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_whose_data_directory_failed_is_replaced_although_it_runs() {
    let mut cluster = with_topic(|_, config| {
        config.cluster.balance_after_ms = 100;
        config.cluster.replace_dead_after_ms = 3_000;
    })
    .await;
    let (first, disk) = (cluster.client(1), SimFs::new(1));
    let builder = cluster.builder(4).file_system(Arc::new(disk.clone()));
    let builder = builder.configure(|config| config.storage.min_free_bytes = 0);
    let failing = in_time(builder.start()).await.unwrap();
    until("the new broker's share", async || {
        held_by(&first, 4).await >= 4
    })
    .await;
    disk.inject(Fault::new(FsOperation::SyncData, "journal").lasting());
    // Every broker writes a new topic into its replica of the controller.
    first.create("u", 1, 3).await.unwrap();
    until("the replacement", async || held_by(&first, 4).await == 0).await;

    let refused = Client::of(&failing).create("v", 1, 3).await.unwrap_err();
    assert!(refused.is_retriable() && refused.is_definite());
    assert!(refused.message.contains("ask another broker"), "{refused}");
    in_time(failing.shutdown()).await;
    cluster.stop_all(&[1, 2, 3]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_that_refuses_writes_is_found_although_none_gets_as_far_as_the_journal() {
    use FsOperation::{Create, Rename, Write};
    let mut cluster = with_topic(|_, config| config.cluster.balance_after_ms = 3_600_000).await;
    let (first, disk) = (cluster.client(1), SimFs::new(1));
    let builder = cluster.builder(4).file_system(Arc::new(disk.clone()));
    let builder = builder.configure(|config| config.storage.min_free_bytes = 0);
    let failing = in_time(builder.start()).await.unwrap();
    cluster.until_up(4).await;
    // The controller's log gets a file only once it has a few KiB.
    let is_its_file = |path: &String| path.contains("controller") && path.ends_with(".segment");
    for number in (0..u32::MAX).take_while(|_| !disk.files().keys().any(is_its_file)) {
        first.create(&format!("{number:0200}"), 1, 1).await.unwrap();
    }
    first.create("u", 4, 4).await.unwrap();
    let fourth = Client::of(&failing);
    let followed = eventually(async || {
        let mut partitions = first.describe("u").await.unwrap().partitions.into_iter();
        partitions.find(|it| it.in_sync_broker_ids.len() == 4 && it.leader_broker_id != Some(4))
    })
    .await;
    for (operation, file) in [(Write, ".segment"), (Create, ""), (Rename, "")] {
        disk.inject(Fault::new(operation, file).lasting());
    }
    // It asks for a new replica, and its replica of the controller fails at the answer.
    cluster.produce("u", followed.partition, "a").await;
    let found = until("the finding", async || {
        let findings = fourth.findings().await;
        findings.iter().any(|it| it.reason == "DIRECTORY_FAILED")
    });
    // The checkpoint of an idle broker would find it after a minute.
    let found = tokio::time::timeout(Duration::from_secs(45), found).await;
    found.unwrap();
    in_time(failing.shutdown()).await;
    cluster.stop_all(&[1, 2, 3]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_decommissioning_sends_nothing_to_a_full_disk() {
    let mut cluster = with_topic(|_, _| ()).await;
    let (first, full) = (cluster.client(1), join_full(&cluster, 4).await);
    let refused = decommission(&first, 3).await.unwrap_err();
    assert_eq!(refused.reason, Reason::PolicyViolation);
    assert!(refused.message.contains("has space"), "{refused}");

    join(&mut cluster, 5).await;
    let moves = decommission(&first, 3).await.unwrap();
    assert!(moves.iter().all(|it| it.to_broker_ids.contains(&5)));
    until_gone(&first, 3).await;
    assert_eq!(held_by(&first, 5).await, PARTITIONS as usize);
    in_time(full.shutdown()).await;
    cluster.stop_all(&[1, 2, 3, 5]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_topic_stays_off_a_full_disk() {
    let mut cluster = with_topic(|_, _| ()).await;
    let (first, full) = (cluster.client(1), join_full(&cluster, 4).await);
    first.create("u", 1, 3).await.unwrap();
    assert!(!first.replicas("u", 0).await.contains(&4));
    in_time(full.shutdown()).await;
    cluster.stop_all(&[1, 2, 3]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn moves_to_a_broker_that_is_down_or_full_hold_up_no_others() {
    for is_full in [false, true] {
        let mut cluster = with_topic(|_, _| ()).await;
        let first = cluster.client(1);
        join(&mut cluster, 5).await;
        let mut full = None;
        if is_full {
            full = Some(join_full(&cluster, 4).await);
        } else {
            join(&mut cluster, 4).await;
            cluster.stop(4).await;
        }
        // Each broker leads one of the first three partitions, and one of the others.
        for partition in 0..PARTITIONS {
            let mut target = first.replicas("t", partition as usize).await;
            target[2] = if partition < 3 { 4 } else { 5 };
            first.move_to("t", partition, &target).await.unwrap();
        }
        until("the moves to broker 5", async || {
            held_by(&first, 5).await == 3
        })
        .await;
        if let Some(full) = full {
            in_time(full.shutdown()).await;
        }
        cluster.stop_all(&[1, 2, 3, 5]).await;
    }
}
