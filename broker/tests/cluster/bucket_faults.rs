//! Replicas that stand differently to one bucket.

use highwater_kit::embedded::Cluster;
use highwater_kit::until;
use highwater_proto::{ApiError, Reason, v1};
use v1::admin_service_client::AdminServiceClient;
use v1::fetch_service_client::FetchServiceClient;

use crate::cluster::brokers::{Client, Clients as _, named};
use crate::cluster::object_storage::{filled, start, until_remote};
use crate::kafka::object_storage::chunk_in;

/// Sets a config of the topic `t`, or only checks that.
async fn alter(client: Client, config: (&str, &str), validate_only: bool) -> Result<(), ApiError> {
    let request = v1::AlterTopicRequest {
        name: "t".to_owned(),
        set: [(config.0.to_owned(), config.1.to_owned())].into(),
        validate_only,
        ..Default::default()
    };
    let mut admin = AdminServiceClient::new(client.channel);
    admin.alter_topic(request).await?;
    Ok(())
}

/// Moves one of the two replicas of `t`, so that the new one has only the tail. Returns the brokers
/// of the whole one and of the new one.
async fn move_one(cluster: &Cluster) -> (u32, u32) {
    let client = cluster.client(1);
    let replicas = client.replicas("t", 0).await;
    let (whole, new) = (replicas[0], 6 - replicas[0] - replicas[1]);
    client.move_to("t", 0, &[whole, new]).await.unwrap();
    client.until_moved().await;
    until_remote(cluster, new, |it| it.local_start_offset == it.end_offset).await;
    (whole, new)
}

#[tokio::test(flavor = "multi_thread")]
async fn compaction_is_refused_once_a_replica_has_only_the_tail() {
    let (cluster, _bucket, _) = filled(2, &[]).await;
    let compact = ("cleanup.policy", "compact");
    cluster
        .ask(async |client| alter(client, compact, true).await)
        .await;
    let (whole, new) = move_one(&cluster).await;
    let refusal = alter(cluster.client(whole), compact, false)
        .await
        .unwrap_err();
    assert_eq!(refusal.reason, Reason::PolicyViolation);
    assert!(
        refusal.message.contains(&format!("broker {new} reads")),
        "{refusal}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_whole_replica_writes_the_chunk_again_that_another_misses() {
    let (cluster, bucket, _) = filled(2, &[]).await;
    let (_, new) = move_one(&cluster).await;
    let chunk = chunk_in(bucket.path(), 3);
    let bytes = std::fs::read(&chunk).unwrap();
    std::fs::remove_file(&chunk).unwrap();
    let request = v1::FetchRequest {
        partitions: vec![v1::FetchPartition {
            partition: Some(named("t", 0)),
            offset: 3,
            ..Default::default()
        }],
        max_bytes: 1 << 20,
        format: v1::RecordFormat::Records.into(),
        allow_follower: true,
        ..Default::default()
    };
    let mut fetcher = FetchServiceClient::new(cluster.client(new).channel);
    until("the chunk", async || {
        drop(fetcher.fetch(request.clone()).await);
        std::fs::read(&chunk).is_ok_and(|found| found == bytes)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_alone_does_not_find_the_bucket_gives_way() {
    let (mut cluster, _bucket, _) = filled(3, &[]).await;
    let empty = tempfile::tempdir().unwrap();
    cluster.stop(3).await;
    start(&mut cluster, &[3], empty.path()).await;
    cluster.until_up(3).await;
    let client = cluster.client(1);
    // Each broker is the first leader of one, and none lacks records.
    client.create("u", 3, 3).await.unwrap();
    for partition in 0..3 {
        until("another leader", async || {
            client.leader("u", partition).await != 3
        })
        .await;
    }
}
