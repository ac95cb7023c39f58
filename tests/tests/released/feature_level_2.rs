//! Data directories of feature level 2, opened by today's broker.
//!
//! librdkafka wrote them through the Kafka port: a compacted topic, a topic whose name begins with
//! `__`, and a classic group with two members and their offsets. One directory was left by
//! `kill -9`, so its state is in events. The other is the same after a start and an orderly stop,
//! so its state is in snapshots.

use std::collections::BTreeSet;

use highwater_client::{Client, GroupState};

use super::data::{records, started, unpacked, values};

#[tokio::test]
async fn a_directory_of_feature_level_2_opens_whole() {
    for name in ["feature-level-2-killed", "feature-level-2-stopped"] {
        let data = unpacked(name);
        // Twice: what the first start wrote must open, too.
        for _ in 0..2 {
            let (broker, client) = started(&data).await;
            assert_eq!(client.admin().cluster().await.unwrap().feature_level, 9);
            check_topics(&client).await;
            check_group(&client).await;
            drop(client);
            broker.shutdown().await;
        }
    }
}

/// No key occurs twice, so compaction must keep all records, and also the last one without a key.
async fn check_topics(client: &Client) {
    let configs = client.admin().topic("table").await.unwrap().configs;
    assert_eq!(configs["cleanup.policy"], "compact");
    assert_eq!(configs["retention.ms"], "1");
    assert_eq!(configs["min.cleanable.dirty.ratio"], "0.1");
    for partition in 0..2 {
        let records = records(client, "table", partition).await;
        assert_eq!(records.len(), 21);
        for (number, record) in records.into_iter().enumerate() {
            assert_eq!(
                record.key,
                (number < 20).then(|| format!("key {number}").into())
            );
            assert_eq!(
                record.value,
                Some(format!("value {partition} {number}").into())
            );
        }
    }
    assert_eq!(values(client, "__heartbeats", 0).await, ["beat"]);
}

async fn check_group(client: &Client) {
    let group = client.admin().group("readers").await.unwrap();
    assert_eq!(
        (group.state, group.assignor.as_str()),
        (GroupState::Stable, "range")
    );
    let members = group.members.iter().map(|member| {
        let partitions = member
            .partitions
            .iter()
            .map(|one| (&*one.topic, one.partition));
        (
            member.client_id.as_str(),
            member.instance_id.as_deref(),
            partitions.collect(),
        )
    });
    let expected = [
        ("first", Some("fixed"), vec![("table", 0)]),
        ("second", None, vec![("table", 1)]),
    ];
    assert_eq!(members.collect::<BTreeSet<_>>(), expected.into());
    let committed = client.admin().committed_offsets("readers").await.unwrap();
    let committed = committed
        .iter()
        .map(|(at, offset)| (at.partition, offset.0));
    assert_eq!(committed.collect::<Vec<_>>(), [(0, 7), (1, 8)]);
}
