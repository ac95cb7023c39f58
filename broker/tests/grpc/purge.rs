//! The bytes of removed records leave the data directory without any command.

use std::path::{Path, PathBuf};

use highwater_broker::Config;
use highwater_kit::until;
use highwater_proto::batch::{BatchBuilder, Compression, NewRecord};
use highwater_proto::v1;

use crate::grpc::test_broker::{TestBroker, config, named};

const MARKER: &str = "marker-of-a-removed-record";
const LIVE: &str = "a-record-that-stays";

fn config_with(purge_ms: u64) -> Config {
    let mut config = config();
    config.storage.purge_ms = purge_ms;
    config.storage.journal_file_bytes = 64 << 10;
    config.compaction.check_ms = 20;
    config
}

/// The files below `directory` that contain `text`. `None` if a file has moved during the search.
fn files_with(directory: &Path, text: &str) -> Option<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(directory).ok()? {
        let path = entry.ok()?.path();
        if path.is_dir() {
            found.extend(files_with(&path, text)?);
        } else if String::from_utf8_lossy(&std::fs::read(&path).ok()?).contains(text) {
            found.push(path);
        }
    }
    Some(found)
}

async fn until_purged(broker: &TestBroker) {
    let is_clean = || files_with(&broker.data_dir(), MARKER).is_some_and(|found| found.is_empty());
    until("no file has the marker", async || is_clean()).await;
}

async fn write_key(broker: &TestBroker, topic: &str, value: &str) {
    let mut builder = BatchBuilder::new();
    let record = NewRecord {
        key: Some(b"key"),
        value: Some(value.as_bytes()),
        ..NewRecord::default()
    };
    builder.append(&record).unwrap();
    let batch = builder.finish(Compression::None, None).unwrap();
    broker.append(topic, 0, batch).await.unwrap();
}

async fn trim(broker: &TestBroker, topic: &str, before_offset: u64) {
    let request = v1::TrimPartitionsRequest {
        items: vec![v1::TrimItem {
            partition: Some(named(topic, 0)),
            before_offset: Some(before_offset),
        }],
        ..Default::default()
    };
    let trimmed = broker.admin().trim_partitions(request).await.unwrap();
    assert_eq!(trimmed.into_inner().outcomes[0].error, None);
}

/// Writes the marker to four topics, and removes it from each in another way.
async fn write_and_remove_markers(broker: &TestBroker) {
    let configs = [
        ("cleanup.policy", "compact"),
        ("max.compaction.lag.ms", "1"),
    ];
    let compacted = v1::CreateTopicRequest {
        name: "compacted".to_owned(),
        partitions: 1,
        configs: configs
            .map(|(key, value)| (key.into(), value.into()))
            .into(),
        ..Default::default()
    };
    broker.admin().create_topic(compacted).await.unwrap();
    for topic in ["deleted", "emptied", "trimmed"] {
        broker.create(topic, 1).await;
    }
    for topic in ["compacted", "deleted", "emptied", "trimmed"] {
        write_key(broker, topic, MARKER).await;
    }
    let is_on_disk = || files_with(&broker.data_dir(), MARKER).is_some_and(|found| found.len() > 4);
    until("the segments and the journal have the marker", async || {
        is_on_disk()
    })
    .await;

    write_key(broker, "compacted", LIVE).await;
    let delete = v1::DeleteTopicRequest {
        name: "deleted".to_owned(),
        ..Default::default()
    };
    broker.admin().delete_topic(delete).await.unwrap();
    trim(broker, "emptied", 1).await;
    write_key(broker, "trimmed", LIVE).await;
    trim(broker, "trimmed", 1).await;
}

async fn assert_live_records_stay(broker: &TestBroker) {
    for topic in ["compacted", "trimmed"] {
        assert_eq!(broker.values(topic, 0, 1).await, [LIVE], "{topic}");
    }
    assert_eq!(broker.high_watermark("emptied", 0).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn compacted_deleted_and_trimmed_records_leave_the_disk() {
    let broker = TestBroker::start_with(config_with(500)).await;
    write_and_remove_markers(&broker).await;
    until_purged(&broker).await;
    assert_live_records_stay(&broker).await;

    let broker = broker.restart().await;
    assert_live_records_stay(&broker).await;
    until_purged(&broker).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_topic_gets_no_removed_records_and_a_restart_makes_up_for_the_purge() {
    // No purge is due during this run, and files are released after every few records.
    let mut config = config_with(86_400_000);
    config.storage.checkpoint_interval_bytes = 4096;
    let broker = TestBroker::start_with(config).await;
    write_and_remove_markers(&broker).await;
    let topics = broker.data_dir().join("topics");
    // Only the partly trimmed and the emptied topic keep their segments without a purge.
    until("the other segments have left their topics", async || {
        write_key(&broker, "trimmed", "filler").await;
        files_with(&topics, MARKER).is_some_and(|found| found.len() == 2)
    })
    .await;

    let id = broker.create("new", 4).await;
    for partition in 0..4 {
        broker.append_values("new", partition, &[LIVE]).await;
    }
    let directory = topics.join(uuid::Uuid::from_slice(&id).unwrap().to_string());
    assert_eq!(files_with(&directory, LIVE).unwrap().len(), 4);
    assert_eq!(files_with(&directory, MARKER), Some(vec![]));

    let broker = (broker.restart_with(|config| config.storage.purge_ms = 500)).await;
    until_purged(&broker).await;
    assert_eq!(broker.values("trimmed", 0, 1).await[0], LIVE);
}
