//! Compacted topics on several brokers. Records are written as `key=value`; an empty side is null.

use bytes::Bytes;
use highwater_broker::Config;
use highwater_kit::embedded::Cluster;
use highwater_kit::{eventually, until};
use highwater_proto::batch::{BatchBuilder, Compression, NewRecord, ProducerStamp, Records};
use highwater_proto::{ApiError, ProducerEpoch, ProducerId, Reason, Sequence, v1};
use v1::admin_service_client::AdminServiceClient;
use v1::fetch_service_client::FetchServiceClient;
use v1::offsets_service_client::OffsetsServiceClient;
use v1::produce_service_client::ProduceServiceClient;

use crate::cluster::brokers::{Client, Clients as _, named, running};

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_was_away_longer_than_the_delete_retention_brings_no_key_back() {
    let mut cluster = with_table(3).await;
    write(&cluster, "a=1 b=1 c=1 c=2").await.unwrap();
    until_all_hold(&cluster, "0:a=1 1:b=1 3:c=2").await;

    cluster.stop_all(&[3]).await;
    for records in ["b=2", "b=3", "a= b=4"] {
        write(&cluster, records).await.unwrap();
    }
    until_status(&cluster, |status| status.awaited_broker_ids == [3]).await;
    until_all_hold(&cluster, "3:c=2 6:a= 7:b=4").await;

    cluster.start_all(&[3]).await;
    until_all_hold(&cluster, "3:c=2 7:b=4").await;
    cluster.stop_all(&[1, 2, 3]).await;
    cluster.start_all(&[2, 3]).await;
    write(&cluster, "c=3").await.unwrap();
    until_all_hold(&cluster, "7:b=4 8:c=3").await;

    // With the default wait, a broker that is down holds cleaning back for a while.
    cluster.stop_all(&[2]).await;
    cluster
        .start_all_with(&[2], |_, config| {
            config.compaction.replica_wait_ms = 300_000
        })
        .await
        .unwrap();
    write(&cluster, "c=4").await.unwrap();
    until_status(&cluster, |status| status.clean_offset == 10).await;
    until_status(&cluster, |status| status.code == "REPLICATION").await;
    assert!(
        fetch(&cluster.client(2), 8, 1000, true)
            .await
            .0
            .contains(&"8:c=3".to_owned())
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_whose_first_batches_were_removed_is_copied() {
    let mut cluster = with_table(3).await;
    write(&cluster, "a=1").await.unwrap();
    until_all_hold(&cluster, "0:a=1").await;
    cluster.stop_all(&[3]).await;
    for records in ["a=2", "a=3", "b=1", "a=4"] {
        write(&cluster, records).await.unwrap();
    }
    until_all_hold(&cluster, "3:b=1 4:a=4").await;
    cluster.start_all(&[3]).await;
    until_all_hold(&cluster, "3:b=1 4:a=4").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_accepts_no_gaps_gets_runs_and_the_log_keeps_its_last_record() {
    let cluster = with_table(1).await;
    write(&cluster, "x=1 a=1 b=1 x=2 c=1 x=3").await.unwrap();
    write(&cluster, "x= y=").await.unwrap();
    until_all_hold(&cluster, "1:a=1 2:b=1 4:c=1 7:y=").await;

    let client = cluster.client(1);
    for (offset, max_bytes, runs, next) in [
        (0, 1000, &["1:a=1 2:b=1", "4:c=1", "7:y="][..], 8),
        (2, 1, &["2:b=1"], 3),
        (5, 1000, &["7:y="], 8),
    ] {
        let (batches, next_offset) = fetch(&client, offset, max_bytes, false).await;
        assert_eq!(batches, runs);
        assert_eq!(next_offset, next);
    }
    for (accepts_gaps, end) in [(true, 8), (false, 8)] {
        let spec = Some(v1::offset_spec::Spec::Latest(Default::default()));
        let item = v1::ListOffsetsItem {
            partition: Some(named("t", 0)),
            spec: Some(v1::OffsetSpec { spec }),
        };
        let request = v1::ListOffsetsRequest {
            items: vec![item],
            accepts_gaps,
            ..Default::default()
        };
        let listed = OffsetsServiceClient::new(client.channel.clone())
            .list_offsets(request)
            .await;
        assert_eq!(listed.unwrap().into_inner().offsets[0].offset, Some(end));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_with_a_record_without_a_key_is_refused_whatever_its_size() {
    let cluster = with_table(1).await;
    for bytes in [1, 200_000] {
        let error = write(&cluster, &format!("a={} =1", "x".repeat(bytes)))
            .await
            .unwrap_err();
        assert_eq!(error.reason, Reason::InvalidRecord);
        assert_eq!(error.metadata["records"], "1");
        assert!(
            error.message.contains("record 1 of the batch has no key"),
            "{error}"
        );
    }
    write(&cluster, "a=1").await.unwrap();
    until_all_hold(&cluster, "0:a=1").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cleaner_that_is_turned_off_removes_nothing_and_health_says_so() {
    stays_uncleaned(|config| config.compaction.enabled = false).await;
    stays_uncleaned(|config| config.upkeep.retention = false).await;
}

async fn stays_uncleaned(turn_off: fn(&mut Config)) {
    let mut cluster = with_table(1).await;
    cluster.stop_all(&[1]).await;
    cluster
        .start_all_with(&[1], |_, config| turn_off(config))
        .await
        .unwrap();
    write(&cluster, "a=1 a=2").await.unwrap();
    let is_stuck = |finding: &v1::HealthFinding| finding.reason == "COMPACTION_STUCK";
    until("the finding", async || {
        cluster.client(1).findings().await.iter().any(is_stuck)
    })
    .await;
    until("the metric", async || {
        cluster
            .pages("/metrics")
            .await
            .contains("compaction_stuck_replicas 1")
    })
    .await;
    until_all_hold(&cluster, "0:a=1 1:a=2").await;
}

/// A cluster whose topic `t` is cleaned as soon as possible.
async fn with_table(brokers: u32) -> Cluster {
    let cluster = running(brokers).await;
    let configs = [
        ("cleanup.policy", "compact"),
        ("max.compaction.lag.ms", "1"),
        ("delete.retention.ms", "0"),
    ];
    let request = v1::CreateTopicRequest {
        name: "t".to_owned(),
        replication_factor: brokers,
        configs: configs
            .map(|(name, value)| (name.into(), value.into()))
            .into(),
        ..Default::default()
    };
    AdminServiceClient::new(cluster.client(1).channel)
        .create_topic(request)
        .await
        .unwrap();
    cluster
}

async fn write(cluster: &Cluster, records: &str) -> Result<(), ApiError> {
    let mut builder = BatchBuilder::new();
    for record in records.split(' ') {
        let (key, value) = record.split_once('=').unwrap();
        let [key, value] = [key, value].map(|text| (!text.is_empty()).then_some(text.as_bytes()));
        builder
            .append(&NewRecord {
                key,
                value,
                ..NewRecord::default()
            })
            .unwrap();
    }
    // A producer of its own for each batch, so that retries store nothing twice.
    let producer = ProducerStamp {
        id: ProducerId(crc_fast::crc32_iscsi(records.as_bytes()).into()),
        epoch: ProducerEpoch(0),
        sequence: Sequence(0),
    };
    let batch = builder.finish(Compression::Lz4, Some(producer)).unwrap();
    let item = v1::ProduceItem {
        partition: Some(named("t", 0)),
        payload: Some(v1::produce_item::Payload::RecordBatch(batch)),
    };
    let request = v1::ProduceRequest {
        items: vec![item],
        ..Default::default()
    };
    eventually(async || {
        for client in cluster.clients() {
            let mut producer = ProduceServiceClient::new(client.channel);
            let mut answer = match producer.produce(request.clone()).await {
                Ok(answer) => answer.into_inner(),
                Err(status) => return Some(Err(status.into())),
            };
            let v1::produce_outcome::Outcome::Error(error) =
                answer.outcomes.remove(0).outcome.unwrap()
            else {
                return Some(Ok(()));
            };
            let error = ApiError::from(error);
            if !error.is_retriable() {
                return Some(Err(error));
            }
        }
        None
    })
    .await
}

/// The batches that one broker has, and the offset to read next.
async fn fetch(
    client: &Client,
    offset: u64,
    max_bytes: u32,
    accepts_gaps: bool,
) -> (Vec<String>, u64) {
    let partition = v1::FetchPartition {
        partition: Some(named("t", 0)),
        offset,
        ..Default::default()
    };
    let request = v1::FetchRequest {
        partitions: vec![partition],
        max_bytes,
        accepts_gaps,
        allow_follower: true,
        ..Default::default()
    };
    let answer = FetchServiceClient::new(client.channel.clone())
        .fetch(request)
        .await;
    let fetched = answer.unwrap().into_inner().partitions.remove(0);
    let Some(v1::fetched_partition::Data::RecordBatches(data)) = fetched.data else {
        return (vec![], fetched.next_offset);
    };
    let text = |bytes: Option<Bytes>| String::from_utf8(bytes.unwrap_or_default().into()).unwrap();
    let show = |batch| {
        let records = Records::open(batch, 1 << 20).unwrap();
        assert!(accepts_gaps || records.header().is_dense());
        let shown = records
            .map(Result::unwrap)
            .map(|one| format!("{}:{}={}", one.offset, text(one.key), text(one.value)));
        shown.collect::<Vec<_>>().join(" ")
    };
    (
        data.batches.into_iter().map(show).collect(),
        fetched.next_offset,
    )
}

async fn until_all_hold(cluster: &Cluster, records: &str) {
    for client in cluster.clients() {
        until(records, async || {
            fetch(&client, 0, 1 << 20, true).await.0.join(" ") == records
        })
        .await;
    }
}

async fn until_status(cluster: &Cluster, holds: fn(&v1::CompactionStatus) -> bool) {
    until("the status", async || {
        let mut statuses = Vec::new();
        for client in cluster.clients() {
            let described = client.describe("t").await.ok();
            statuses.extend(
                described.and_then(|mut topic| topic.partitions.remove(0).replica?.compaction),
            );
        }
        statuses.iter().any(holds)
    })
    .await;
}
