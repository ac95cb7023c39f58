//! Records on several brokers.

use highwater_broker::Config;
use highwater_proto::v1;

use crate::cluster::brokers::{Clients as _, running};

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
