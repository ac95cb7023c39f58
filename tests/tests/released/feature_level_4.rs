//! Data directories of feature level 4, opened by today's broker.
//!
//! `import --keep-offsets` wrote the topic `kept`, which has one replica and
//! `min.insync.replicas=2`: its log has batches without records, and one with a gap. The group `g`
//! has a classic member of librdkafka and one of KIP-848. One directory was left by `kill -9`; the
//! other is the same after a start and an orderly stop.

use highwater_client::Record;

use super::data::{records, started, unpacked};

#[tokio::test]
async fn a_directory_of_feature_level_4_opens_whole_and_goes_on() {
    for name in ["feature-level-4-killed", "feature-level-4-stopped"] {
        let data = unpacked(name);
        let mut expected = vec![2, 5, 6, 7];
        for offset in [10, 11] {
            let (broker, client) = started(&data).await;
            let admin = client.admin();
            assert_eq!(admin.cluster().await.unwrap().feature_level, 9);
            let group = admin.group("g").await.unwrap();
            let owned = group.members.iter().map(|member| member.partitions.len());
            assert_eq!(Vec::from_iter(owned), [1, 1]);

            let producer = client.producer().build().unwrap();
            let sent = producer
                .send(Record::to("kept").partition(0).value("new"))
                .await;
            assert_eq!(sent.unwrap().await.unwrap().offset, offset);
            producer.close().await.unwrap();
            expected.push(offset);
            let found = records(&client, "kept", 0).await;
            assert_eq!(Vec::from_iter(found.iter().map(|it| it.offset)), expected);
            drop((admin, client));
            broker.shutdown().await;
        }
    }
}
