//! Brokers that share a bucket, which is a directory.

use std::path::Path;

use highwater_broker::Config;
use highwater_kit::embedded::Cluster;
use highwater_kit::{eventually, until};
use highwater_proto::v1;
use tempfile::TempDir;
use v1::admin_service_client::AdminServiceClient;

use crate::cluster::brokers::{Clients as _, stopped};
use crate::kafka::object_storage::chunk_in;

/// Each fills a chunk.
const RECORDS: u64 = 12;

pub(super) fn use_bucket(config: &mut Config, bucket: &Path) {
    config.remote.url = bucket.to_str().unwrap().to_owned();
    (config.remote.chunk_bytes, config.remote.check_ms) = (1 << 10, 10);
}

pub(super) async fn start(cluster: &mut Cluster, ids: &[u32], bucket: &Path) {
    let starting = cluster.start_all_with(ids, |_, config| use_bucket(config, bucket));
    starting.await.unwrap();
}

/// Three brokers, and the values of their topic `t`, which are all uploaded.
pub(super) async fn filled(
    replicas: u32,
    configs: &[(&str, &str)],
) -> (Cluster, TempDir, Vec<String>) {
    let (mut cluster, bucket) = (stopped(3, 3), tempfile::tempdir().unwrap());
    start(&mut cluster, &[1, 2, 3], bucket.path()).await;
    for id in 1..=3 {
        cluster.until_up(id).await;
    }
    let request = v1::CreateTopicRequest {
        name: "t".to_owned(),
        replication_factor: replicas,
        configs: (configs.iter().map(|&(name, it)| (name.into(), it.into()))).collect(),
        ..Default::default()
    };
    let mut admin = AdminServiceClient::new(cluster.client(1).channel);
    admin.create_topic(request).await.unwrap();
    // A broker that has not found the bucket yet copies whole logs.
    until("a check of the bucket by each", async || {
        let pages = cluster.pages("/metrics").await;
        let reads = pages
            .lines()
            .filter_map(|it| it.strip_prefix("highwater_remote_reads_total "));
        reads
            .filter(|count| count.parse::<u64>().unwrap() > 3)
            .count()
            == 3
    })
    .await;
    let mut values = Vec::new();
    while values.len() < RECORDS.try_into().unwrap() {
        let value = format!("{:1000}", values.len());
        // A retry may store it twice.
        let offset = cluster.produce("t", 0, &value).await;
        values.resize(usize::try_from(offset).unwrap() + 1, value);
    }
    for id in cluster.client(1).replicas("t", 0).await {
        until_remote(&cluster, id, |it| it.end_offset == values.len() as u64).await;
    }
    (cluster, bucket, values)
}

pub(super) async fn until_remote(
    cluster: &Cluster,
    id: u32,
    holds: impl Fn(&v1::RemoteDescription) -> bool,
) {
    let client = cluster.client(id);
    let mut admin = AdminServiceClient::new(client.channel);
    let request = v1::DescribeTopicRequest {
        name: "t".to_owned(),
        ..Default::default()
    };
    eventually(async || {
        let described = admin.describe_topic(request.clone()).await.ok()?;
        let remote = described.into_inner().partitions.remove(0).remote;
        remote.filter(&holds)
    })
    .await;
}

async fn read(cluster: &Cluster, count: usize) -> Vec<String> {
    let mut values = Vec::new();
    while values.len() < count {
        let offset = values.len() as u64;
        let fetching = cluster.ask(async |client| client.fetch("t", 0, offset).await);
        values.extend(fetching.await);
    }
    values
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_replica_copies_only_the_tail_and_serves_all_records() {
    let (mut cluster, bucket, values) = filled(1, &[]).await;
    let old = cluster.client(1).replicas("t", 0).await[0];
    until_remote(&cluster, old, |it| it.local_start_offset == 0).await;
    // The records of a lost chunk must not go with the old replica.
    std::fs::remove_file(chunk_in(bucket.path(), 3)).unwrap();
    let new = old % 3 + 1;
    cluster.client(1).move_to("t", 0, &[new]).await.unwrap();
    cluster.client(1).until_moved().await;
    until_remote(&cluster, new, |it| it.local_start_offset == it.end_offset).await;
    assert_eq!(read(&cluster, values.len()).await, values);
    cluster.stop_all(&[1, 2, 3]).await;
    start(&mut cluster, &[1, 2, 3], bucket.path()).await;
    assert_eq!(read(&cluster, values.len()).await, values);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_with_another_bucket_says_so_and_leaves_the_lead_to_others() {
    let (mut cluster, _bucket, values) = filled(3, &[("local.retention.ms", "0")]).await;
    let preferred = cluster.client(1).replicas("t", 0).await[0];
    until_remote(&cluster, preferred, |it| {
        it.local_start_offset == it.end_offset
    })
    .await;
    let other = tempfile::tempdir().unwrap();
    cluster.stop(preferred).await;
    start(&mut cluster, &[preferred], other.path()).await;
    let (client, is_mismatch) = (cluster.client(preferred), |it: &v1::HealthFinding| {
        it.reason == "REMOTE_MISMATCH" && it.message.contains("hands over what it leads")
    });
    until("the finding", async || {
        client.findings().await.iter().any(is_mismatch)
    })
    .await;
    assert_eq!(read(&cluster, values.len()).await, values);
    assert_eq!(std::fs::read_dir(other.path()).unwrap().count(), 0);
}
