//! One broker whose topic `t` has most of its records only in a bucket, which is a directory.

use std::path::{Path, PathBuf};

use highwater_broker::Broker;
use highwater_kafka::ErrorCode;
use highwater_kafka::messages::*;
use highwater_kit::{eventually, http_get, until};
use highwater_proto::batch::{BatchHeader, Compression};
use highwater_proto::v1;
use tempfile::TempDir;
use v1::remote_service_client::RemoteServiceClient;

use crate::cluster::brokers::Client;
use crate::kafka::connection::Connection;
use crate::kafka::fetch::offset_at;
use crate::kafka::records::*;

/// Batches of two records. Each fills a chunk, so the first ones are listed by a page.
const BATCHES: i64 = 40;
const END: i64 = 2 * BATCHES;
const EARLIEST: i64 = -2;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

struct Scene {
    client: Connection,
    broker: Broker,
    bucket: TempDir,
    /// What a fetch gave before anything was evicted.
    written: Vec<u8>,
}

impl Scene {
    /// All records are in both tiers.
    async fn uploaded() -> Self {
        let bucket = tempfile::tempdir().unwrap();
        let builder = builder().configure(|config| {
            config.remote.url = bucket.path().to_str().unwrap().to_owned();
            (config.remote.chunk_bytes, config.remote.check_ms) = (1 << 10, 10);
            config.upkeep.retention_check_ms = 50;
        });
        let (broker, mut client) = start(builder, &[("retention.ms", "-1")]).await;
        assert_eq!(offset_at(&mut client, LATEST_TIERED).await.0, -1);
        // The next is taken in five minutes, so none is written while a test changes the bucket.
        let mut remote = RemoteServiceClient::new(Client::of(&broker).channel);
        until("the first point", async || {
            let described = remote.describe_remote(v1::DescribeRemoteRequest {}).await;
            !described.unwrap().into_inner().points.is_empty()
        })
        .await;
        for at in 0..BATCHES {
            let times = [10 * at, 10 * at + 5];
            let batch = batch_of(&[b'x'; 600], &times, Compression::None, None);
            client.append(batch).await.unwrap();
        }
        let written = client.batches_from(0).await;
        let mut scene = Self {
            client,
            broker,
            bucket,
            written,
        };
        scene.until_offset(LATEST_TIERED, END - 1).await;
        scene
    }

    async fn evicted() -> Self {
        let mut scene = Self::uploaded().await;
        scene.set("local.retention.ms", "0").await;
        scene.until_offset(EARLIEST_LOCAL, END).await;
        scene
    }

    async fn set(&mut self, name: &str, value: &str) {
        let resource = IncrementalAlterConfigsResource {
            resource_type: 2,
            resource_name: "t".to_owned(),
            configs: vec![IncrementallyAlterableConfig {
                name: name.to_owned(),
                config_operation: 0,
                value: Some(value.to_owned()),
            }],
        };
        let request = IncrementalAlterConfigsRequest {
            resources: vec![resource],
            validate_only: false,
        };
        let answer = self.client.ask(1, request).await;
        assert_eq!(answer.responses[0].error_code, ErrorCode::None);
    }

    async fn until_offset(&mut self, which: i64, offset: i64) {
        until("the offset", async || {
            offset_at(&mut self.client, which).await.0 == offset
        })
        .await;
    }

    /// The batches from an offset on, or the first error.
    async fn read(&mut self, mut offset: i64) -> Result<Vec<u8>, ErrorCode> {
        let mut all = Vec::new();
        while offset < END {
            let found = fetched(self.client.ask(12, long_poll(offset, 1)).await);
            if found.error_code != ErrorCode::None {
                return Err(found.error_code);
            }
            let batches = found.records.0.concat();
            for batch in batches.chunks(self.batch_bytes()) {
                let header = BatchHeader::parse(batch).unwrap();
                offset = header.base_offset.0.cast_signed() + 2;
            }
            all.extend(batches);
        }
        Ok(all)
    }

    fn batch_bytes(&self) -> usize {
        self.written.len() / usize::try_from(BATCHES).unwrap()
    }

    async fn finding(&self, reason: &str) -> v1::HealthFinding {
        finding(&self.broker, reason).await
    }

    async fn until_well(&mut self) {
        until("the records", async || self.read(0).await.is_ok()).await;
        assert!(self.read(0).await.unwrap() == self.written);
        let client = Client::of(&self.broker);
        until("no findings", async || client.findings().await.is_empty()).await;
    }
}

async fn finding(broker: &Broker, reason: &str) -> v1::HealthFinding {
    let client = Client::of(broker);
    eventually(async || (client.findings().await.into_iter()).find(|it| it.reason == reason)).await
}

async fn free_bytes(broker: &Broker) -> u64 {
    let (_, page) = http_get(broker.addresses().http.unwrap(), "/metrics").await;
    let mut lines = page.lines();
    let value = lines.find_map(|line| line.strip_prefix("highwater_disk_free_bytes "));
    value.unwrap().parse().unwrap()
}

/// Makes `link` lead to `target` in one step.
fn relink(link: &Path, target: &Path) {
    let new = link.with_extension("new");
    std::os::unix::fs::symlink(target, &new).unwrap();
    std::fs::rename(new, link).unwrap();
}

/// The chunk that begins at an offset.
pub(crate) fn chunk_in(bucket: &Path, offset: u64) -> PathBuf {
    let is_it = |path: &PathBuf| {
        let name = path.file_name().unwrap().to_str().unwrap();
        name.starts_with(&format!("{offset:020}-")) && name.ends_with(".chunk")
    };
    files(bucket).into_iter().find(is_it).unwrap()
}

fn files(directory: &Path) -> Vec<PathBuf> {
    let below = |path: PathBuf| {
        if path.is_dir() {
            files(&path)
        } else {
            vec![path]
        }
    };
    let entries = std::fs::read_dir(directory).unwrap();
    entries.flat_map(|it| below(it.unwrap().path())).collect()
}

#[tokio::test]
async fn evicted_records_are_fetched_and_found_as_before() {
    let mut scene = Scene::evicted().await;
    assert!(scene.read(0).await.unwrap() == scene.written);
    let from_middle = scene.read(41).await.unwrap();
    assert!(from_middle == scene.written[20 * scene.batch_bytes()..]);
    for (which, expected) in [
        (EARLIEST, (0, -1)),
        (EARLIEST_PENDING_UPLOAD, (END, -1)),
        (-3, (END - 1, 395)),
        (71, (15, 75)),
        (386, (78, 390)),
        (396, (-1, -1)),
    ] {
        assert_eq!(offset_at(&mut scene.client, which).await, expected);
    }
}

#[tokio::test]
async fn retention_drops_records_in_both_tiers_and_nothing_else_does() {
    let mut scene = Scene::evicted().await;
    scene.set("remote.storage.enable", "false").await;
    scene.set("retention.bytes", "13500").await;
    let start = eventually(async || {
        Some(offset_at(&mut scene.client, EARLIEST).await.0).filter(|start| *start > 0)
    })
    .await;
    // Ten batches are a little less than the limit.
    assert_eq!(start, END - 22);
    assert_eq!(
        scene.read(start - 1).await,
        Err(ErrorCode::OffsetOutOfRange)
    );
    let kept = scene.read(start).await.unwrap();
    assert!(scene.written.ends_with(&kept));
    scene.set("local.retention.ms", "-1").await;
    scene.set("local.retention.bytes", "5000").await;
    scene.set("remote.log.delete.on.disable", "true").await;
    scene.until_offset(EARLIEST, END - 8).await;
}

#[tokio::test]
async fn a_chunk_that_is_lost_before_its_eviction_is_written_again() {
    let mut scene = Scene::uploaded().await;
    let chunk = chunk_in(scene.bucket.path(), 10);
    let bytes = std::fs::read(&chunk).unwrap();
    std::fs::remove_file(&chunk).unwrap();
    scene.set("local.retention.ms", "0").await;
    scene.until_offset(EARLIEST_LOCAL, END).await;
    assert!(std::fs::read(&chunk).unwrap() == bytes);
    scene.until_well().await;
}

#[tokio::test]
async fn a_damaged_chunk_is_an_error_and_a_finding_until_it_is_back() {
    let mut scene = Scene::evicted().await;
    let chunk = chunk_in(scene.bucket.path(), 10);
    let bytes = std::fs::read(&chunk).unwrap();
    let mut damaged = bytes.clone();
    damaged[500] ^= 1;
    std::fs::write(&chunk, damaged).unwrap();
    assert_eq!(scene.read(0).await, Err(ErrorCode::CorruptMessage));
    assert!(scene.read(12).await.unwrap() == scene.written[6 * scene.batch_bytes()..]);
    let message = scene.finding("REMOTE_MISSING").await.message;
    let name = chunk.file_name().unwrap().to_str().unwrap();
    assert!(message.contains(name), "{message}");
    assert!(message.contains("offsets 10 to 11"), "{message}");
    std::fs::write(&chunk, bytes).unwrap();
    scene.until_well().await;
}

#[tokio::test]
async fn a_chunk_that_cannot_be_opened_is_a_finding_while_the_others_can() {
    let mut scene = Scene::evicted().await;
    let chunk = chunk_in(scene.bucket.path(), 10);
    let bytes = std::fs::read(&chunk).unwrap();
    std::fs::remove_file(&chunk).unwrap();
    std::os::unix::fs::symlink(&chunk, &chunk).unwrap();
    let mut reader = Connection::to(&scene.broker).await;
    reader.send(12, long_poll(10, 1)).await;
    let message = scene.finding("REMOTE_BEHIND").await.message;
    let name = chunk.file_name().unwrap().to_str().unwrap();
    assert!(message.contains(name), "{message}");
    std::fs::remove_file(&chunk).unwrap();
    std::fs::write(&chunk, bytes).unwrap();
    scene.until_well().await;
}

#[tokio::test]
async fn a_directory_that_does_not_exist_is_not_created() {
    let parent = tempfile::tempdir().unwrap();
    let builder = builder().configure(|config| {
        config.remote.url = parent.path().join("typo").to_str().unwrap().to_owned();
        config.remote.check_ms = 10;
    });
    let broker = builder.start().await.unwrap();
    let client = Client::of(&broker);
    let says_so = |it: &v1::HealthFinding| it.message.contains("the directory cannot be opened");
    until("the finding", async || {
        client.findings().await.iter().any(says_so)
    })
    .await;
    assert_eq!(std::fs::read_dir(parent.path()).unwrap().count(), 0);
}

#[tokio::test]
async fn an_emptied_bucket_gets_nothing_and_the_disk_keeps_the_records() {
    let mut scene = Scene::evicted().await;
    let aside = tempfile::tempdir().unwrap();
    std::fs::rename(scene.bucket.path(), aside.path()).unwrap();
    std::fs::create_dir(scene.bucket.path()).unwrap();
    scene.finding("REMOTE_MISMATCH").await;
    let batch = batch_of(&[b'x'; 2000], &[0], Compression::None, None);
    assert_eq!(scene.client.append(batch.clone()).await, Ok(END));
    let error = scene.read(0).await.unwrap_err();
    assert!(error.is_retriable(), "{error:?}");
    assert_eq!(scene.client.batches_from(END).await.len(), batch.len());

    // Fails unless the directory is still empty.
    std::fs::rename(aside.path(), scene.bucket.path()).unwrap();
    scene.until_well().await;
    scene.until_offset(EARLIEST_LOCAL, END + 1).await;
}

#[tokio::test]
async fn a_disk_that_runs_short_evicts_and_refuses_records_only_while_the_bucket_fails() {
    const DISK_BYTES: u64 = 16 << 20;
    const FLOOR_BYTES: u64 = 4 << 20;
    let [folder, bucket] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let link = folder.path().join("bucket");
    relink(&link, bucket.path());
    let builder = builder().memory_limit(DISK_BYTES);
    let builder = builder.http_address("127.0.0.1:0").configure(|config| {
        config.remote.url = link.to_str().unwrap().to_owned();
        (config.remote.chunk_bytes, config.remote.check_ms) = (512 << 10, 10);
        (config.storage.min_free_bytes, config.storage.pool_bytes) = (FLOOR_BYTES, 0);
        config.upkeep.disk_check_ms = 20;
    });
    let configs = [("retention.ms", "-1"), ("segment.bytes", "524288")];
    let (broker, mut client) = start(builder, &configs).await;
    let batch = batch_of(&vec![b'x'; 128 << 10], &[0], Compression::None, None);

    // More than the disk has. Records are evicted below two floors, and refused below one.
    for offset in 0..150 {
        let has_room = async || free_bytes(&broker).await >= FLOOR_BYTES / 2 * 3;
        until("room", has_room).await;
        assert_eq!(client.append(batch.clone()).await, Ok(offset));
        if offset == 8 {
            let is_uploaded = async || offset_at(&mut client, LATEST_TIERED).await.0 >= 3;
            until("the upload", is_uploaded).await;
            assert_eq!(offset_at(&mut client, EARLIEST_LOCAL).await.0, 0);
        }
    }
    assert!(offset_at(&mut client, EARLIEST_LOCAL).await.0 > 0);

    relink(&link, &link);
    // A chunk, because all earlier ones may be uploaded.
    for _ in 0..4 {
        client.append(batch.clone()).await.unwrap();
    }
    finding(&broker, "REMOTE_BEHIND").await;
    // A checkpoint may still free the room of what was evicted.
    let admin = Client::of(&broker);
    until("the full disk", async || {
        while client.append(batch.clone()).await.is_ok() {}
        (admin.findings().await.iter()).any(|it| it.reason == "DISK_FULL")
    })
    .await;
    until("the time until the disk is full", async || {
        let message = finding(&broker, "REMOTE_BEHIND").await.message;
        message.contains("is full in about")
    })
    .await;

    relink(&link, bucket.path());
    let last = eventually(async || client.append(batch.clone()).await.ok()).await;
    let mut offset = 0;
    while offset <= last {
        let found = fetched(client.ask(12, long_poll(offset, 1)).await);
        assert_eq!(found.error_code, ErrorCode::None);
        for stored in found.records.0.concat().chunks(batch.len()) {
            let header = BatchHeader::parse(stored).unwrap();
            assert_eq!(header.base_offset.0.cast_signed(), offset);
            offset += 1;
        }
    }
}
