//! Records on several brokers.

use highwater_broker::Config;
use highwater_kit::embedded::Cluster;
use highwater_kit::until;
use highwater_proto::{ApiError, Reason, v1};
use v1::admin_service_client::AdminServiceClient;

use crate::cluster::brokers::{Clients as _, named, running};

#[tokio::test(flavor = "multi_thread")]
async fn records_outlive_any_one_broker() {
    for lost in 1..=3 {
        let mut cluster = running(3).await;
        cluster.client(3).create("t", 3, 3).await.unwrap();
        for partition in 0..3 {
            assert_eq!(cluster.produce("t", partition, "a").await, 0);
        }
        cluster.stop_all(&[lost]).await;
        let left: Vec<_> = (1..=3).filter(|id| *id != lost).collect();
        for partition in 0..3 {
            assert_eq!(cluster.produce("t", partition, "b").await, 1);
            assert_eq!(cluster.values("t", partition).await, ["a", "b"]);
        }
        // The controller goes on, too, and puts replicas where brokers are, once it is known which
        // those are.
        cluster.until_down(lost).await;
        cluster.client(left[0]).create("u", 1, 2).await.unwrap();
        assert_eq!(cluster.produce("u", 0, "c").await, 0);
        cluster.start_all(&[lost]).await;
        for partition in 0..3 {
            assert_eq!(cluster.produce("t", partition, "d").await, 2);
        }
        cluster.stop_all(&[1, 2, 3]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn partitions_are_led_where_there_is_room() {
    let mut cluster = running(3).await;
    cluster.stop_all(&[1]).await;
    let without_room = |_, config: &mut Config| config.storage.min_free_bytes = 1 << 50;
    cluster.start_all_with(&[1], without_room).await.unwrap();
    // Replicas are placed on brokers that are up.
    cluster.until_up(1).await;
    let client = cluster.client(2);
    client.create("t", 6, 3).await.unwrap();
    // The controller prefers no full broker by itself.
    client.move_to("t", 0, &[1, 2, 3]).await.unwrap();
    for partition in 0..6 {
        assert_eq!(cluster.produce("t", partition, "a").await, 0);
    }
    let findings = cluster.client(1).findings().await;
    let is_full = |finding: &v1::HealthFinding| finding.reason == "DISK_FULL";
    assert!(findings.iter().any(is_full), "{findings:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_room_refuses_records_that_no_majority_could_store() {
    let mut cluster = running(3).await;
    cluster.client(1).create("t", 1, 3).await.unwrap();
    cluster.stop_all(&[2, 3]).await;
    let without_room = |_, config: &mut Config| config.storage.min_free_bytes = 1 << 50;
    cluster.start_all_with(&[2, 3], without_room).await.unwrap();
    // So the first that it hears of the others is that they are full.
    cluster.stop_all(&[1]).await;
    cluster.start_all(&[1]).await;
    cluster.until_up(2).await;
    cluster.until_up(3).await;
    let first = cluster.client(1);
    until("broker 1 to lead", async || first.leader("t", 0).await == 1).await;
    until("a refusal", async || {
        first.produce("t", 0, "a").await.unwrap_err().reason == Reason::DiskFull
    })
    .await;
    assert!(cluster.values("t", 0).await.is_empty());
    cluster.stop_all(&[2]).await;
    cluster.start_all(&[2]).await;
    assert_eq!(cluster.produce("t", 0, "b").await, 0);
    cluster.stop_all(&[1, 2, 3]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_without_room_deletes_what_its_leader_has_trimmed() {
    let mut cluster = running(3).await;
    cluster.client(1).create("t", 1, 3).await.unwrap();
    cluster.produce("t", 0, "a").await;
    let held = async |cluster: &Cluster| {
        let described = cluster.client(3).describe("t").await.unwrap_or_default();
        let partition = described.partitions.first();
        partition.map_or(0..0, |it| it.log_start_offset..it.high_watermark)
    };
    until("the record", async || held(&cluster).await.end > 0).await;
    cluster.stop_all(&[3]).await;
    // It needs a new file, so the follower gets no further.
    cluster.produce("t", 0, &"b".repeat(900_000)).await;
    let trimming = cluster.ask(async |client| {
        let request = v1::TrimPartitionsRequest {
            items: vec![v1::TrimItem {
                partition: Some(named("t", 0)),
                before_offset: None,
            }],
            ..Default::default()
        };
        let mut admin = AdminServiceClient::new(client.channel);
        let mut trimmed = admin.trim_partitions(request).await?.into_inner();
        let error = trimmed.outcomes.remove(0).error;
        error.map_or(Ok(()), |error| Err(ApiError::from(error)))
    });
    trimming.await;
    let without_room = |_, config: &mut Config| config.storage.min_free_bytes = 1 << 50;
    cluster.start_all_with(&[3], without_room).await.unwrap();
    until("the trim", async || held(&cluster).await.start > 0).await;
    cluster.stop_all(&[3]).await;
    cluster.start_all(&[3]).await;
    until("its end", async || held(&cluster).await.start > 1).await;
    cluster.stop_all(&[1, 2, 3]).await;
}
