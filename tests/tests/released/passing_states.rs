//! Data directories in a state that the next start ends, opened by today's broker.
//!
//! One was forked and has not been started since. The other is the same later, with a
//! `write.caching` topic that lost its third record with the power: its checkpoint holds a lost
//! tail. `tests/kafka-clients/harness/passing_states.py` writes both.

use highwater_client::{Client, Record};
use tempfile::TempDir;
use uuid::{Uuid, uuid};

use super::data::{records, started, unpacked};

/// The id that `fork` was given.
const CLUSTER_ID: Uuid = uuid!("0c0f7e2a-51d4-4b6e-9a38-7f1b2d9c4e05");
/// The segment of `cached` begins at offset 0, and reserves an offset for each byte of its file.
const RESERVED_UNTIL: u64 = 65_536;

#[tokio::test]
async fn a_forked_directory_opens_whole_as_its_new_cluster_and_goes_on() {
    let data = unpacked("fork-pending");
    let pending = data.path().join("succession");
    assert!(pending.exists());
    goes_on(&data, "plain", "0:one 1:two 2:three", 3).await;
    assert!(!pending.exists());
}

#[tokio::test]
async fn a_directory_with_a_lost_tail_keeps_the_rest_and_gives_no_offset_twice() {
    let data = unpacked("lost-tail");
    goes_on(&data, "cached", "0:one 1:two", RESERVED_UNTIL).await;
}

/// Starts twice, because what the first start wrote must open too. Each start appends a record.
async fn goes_on(data: &TempDir, topic: &str, stored: &str, next_offset: u64) {
    let mut expected = stored.to_owned();
    for offset in [next_offset, next_offset + 1] {
        let (broker, client) = started(data).await;
        let cluster = client.admin().topology(&[]).await.unwrap();
        assert_eq!(Uuid::parse_str(&cluster.cluster_id), Ok(CLUSTER_ID));
        let committed = client.admin().committed_offsets("readers").await.unwrap();
        let committed = committed.iter().map(|(at, offset)| (&*at.topic, offset.0));
        assert_eq!(Vec::from_iter(committed), [("plain", 2)]);

        let producer = client.producer().build().unwrap();
        let sent = producer.send(Record::to(topic).value("new")).await;
        assert_eq!(sent.unwrap().await.unwrap().offset, offset);
        producer.close().await.unwrap();
        expected += &format!(" {offset}:new");
        assert_eq!(shown(&client, topic).await, expected);
        drop(client);
        broker.shutdown().await;
    }
}

/// Such as `0:one 1:two`.
async fn shown(client: &Client, topic: &str) -> String {
    let shown = records(client, topic, 0).await.into_iter().map(|record| {
        let value = record.value.unwrap();
        format!("{}:{}", record.offset, String::from_utf8_lossy(&value))
    });
    Vec::from_iter(shown).join(" ")
}
