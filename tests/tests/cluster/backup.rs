//! Points, restores and the collector, with single brokers whose bucket is a directory.

mod losses;
mod new_cluster;
mod restores;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use highwater_broker::Broker;
use highwater_client::access::NewUser;
use highwater_client::{Admin, Client, NewTopic, Point, Record, Restore, StartOffset};
use highwater_config::Config;
use highwater_kit::{eventually, http_get, until};
use highwater_tests::backup::{take_point, until_restored};
use tempfile::TempDir;

/// Records of a topic. Each fills a chunk, so the first ones are listed by a page.
const RECORDS: usize = 40;

/// Stores each number in a batch of more than 1 KiB. Ten keys take turns.
pub(crate) async fn produce(client: &Client, topic: &str, numbers: std::ops::Range<usize>) {
    let producer = client.producer().build().unwrap();
    for number in numbers {
        let (key, value) = ((number % 10).to_string(), format!("{number:1000}"));
        let record = Record::to(topic).key(&key).value(&value);
        producer.send(record).await.unwrap().await.unwrap();
    }
}

/// The committed numbers of a topic.
pub(crate) async fn numbers(client: &Client, topic: &str) -> Vec<usize> {
    let consumer = client.consumer().topic(topic, StartOffset::Earliest);
    let (mut consumer, mut all) = (consumer.build().await.unwrap(), Vec::new());
    while let Some(record) = consumer.next_until_end().await.unwrap() {
        let value = String::from_utf8(record.value.unwrap().into()).unwrap();
        all.push(value.trim().parse().unwrap());
    }
    all
}

/// A cluster of one broker.
struct Site {
    client: Client,
    admin: Admin,
    broker: Broker,
    data: TempDir,
}

impl Site {
    async fn empty(bucket: &TempDir) -> Self {
        Self::start(tempfile::tempdir().unwrap(), bucket).await
    }

    /// It keeps three points, which take a tenth of a second each.
    async fn start(data: TempDir, bucket: &TempDir) -> Self {
        Self::configured(data, bucket, |_| ()).await
    }

    /// It takes points only on request, keeps them all, and collects only when it is pruned.
    async fn on_request(bucket: &TempDir) -> Self {
        Self::configured(tempfile::tempdir().unwrap(), bucket, on_request).await
    }

    async fn configured(data: TempDir, bucket: &TempDir, change: impl FnOnce(&mut Config)) -> Self {
        let builder = Broker::builder().data_dir(data.path());
        let builder = builder.http_address("127.0.0.1:0").configure(|config| {
            let (remote, storage) = (&mut config.remote, &mut config.storage);
            remote.url = bucket.path().to_str().unwrap().to_owned();
            (remote.chunk_bytes, remote.check_ms, remote.points_kept) = (1 << 10, 10, 3);
            (remote.point_interval_ms, remote.collect_interval_ms) = (100, 100);
            remote.enable_by_default = true;
            (storage.reserve_bytes, storage.min_free_bytes) = (0, 0);
            storage.journal_file_bytes = 1 << 20;
            (config.shards.threads, config.groups.coordinators) = (1, 1);
            (config.compaction.check_ms, config.upkeep.retention_check_ms) = (50, 50);
            change(config);
        });
        let broker = builder.start().await.unwrap();
        let client = Client::connect(broker.address()).await.unwrap();
        Self {
            admin: client.admin(),
            client,
            broker,
            data,
        }
    }

    /// The topic `t` has its records only in the bucket, and an exact point has them.
    async fn filled(bucket: &TempDir) -> (Self, Point) {
        let site = Self::empty(bucket).await;
        let topic = NewTopic::new("t").partitions(1);
        let topic = topic.config("local.retention.ms", 0);
        site.admin.create_topic(topic).await.unwrap();
        site.produce("t", 0..RECORDS).await;
        site.until_evicted(RECORDS).await;
        let point = take_point(&site.admin).await;
        (site, point)
    }

    /// Creates a topic of one partition with these numbers.
    async fn topic(&self, name: &str, configs: &[(&str, &str)], numbers: std::ops::Range<usize>) {
        let mut topic = NewTopic::new(name).partitions(1);
        for (key, value) in configs {
            topic = topic.config(key, value);
        }
        self.admin.create_topic(topic).await.unwrap();
        self.produce(name, numbers).await;
    }

    /// Waits until the bucket has the chunks of a topic up to an offset.
    async fn until_uploaded(&self, topic: &str, end: usize) {
        until("the upload", async || {
            let remote = self.admin.topic(topic).await.unwrap().partitions[0].remote;
            remote.is_some_and(|it| it.end.0 >= end as u64)
        })
        .await;
    }

    async fn until_no_finding(&self, reason: &str) {
        until("the end of the finding", async || {
            let findings = self.admin.cluster().await.unwrap().findings;
            findings.iter().all(|it| it.reason != reason)
        })
        .await;
    }

    async fn stop(self) -> TempDir {
        drop((self.client, self.admin));
        self.broker.shutdown().await;
        self.data
    }

    async fn produce(&self, topic: &str, numbers: std::ops::Range<usize>) {
        produce(&self.client, topic, numbers).await;
    }

    async fn numbers(&self, topic: &str) -> Vec<usize> {
        numbers(&self.client, topic).await
    }

    async fn until_evicted(&self, records: usize) {
        until("the eviction", async || {
            let remote = self.admin.topic("t").await.unwrap().partitions[0].remote;
            remote.is_some_and(|it| it.local_start.0 == records as u64)
        })
        .await;
    }

    async fn restore(&self, restore: Restore) {
        // The newest point may be dropped between the choice and the restore.
        eventually(async || self.admin.restore(restore.clone()).await.ok()).await;
        until_restored(&self.admin).await;
    }

    /// It never succeeds, though a point that is dropped meanwhile gives another error.
    async fn refuses(&self, restore: Restore, cause: &str) {
        until("the refusal", async || {
            let refused = self.admin.restore(restore.clone()).await.unwrap_err();
            refused.to_string().contains(cause)
        })
        .await;
    }

    /// Ends the hold, and waits until the cluster that took `old` has no point any more.
    async fn release(&self, old: &Point) {
        eventually(async || self.admin.release_hold().await.ok()).await;
        until("the old points to go", async || {
            let points = self.admin.points(Some(&old.cluster_id)).await;
            points.unwrap().is_empty()
        })
        .await;
    }

    async fn finding(&self, reason: &str) -> String {
        eventually(async || {
            let mut findings = self.admin.cluster().await.unwrap().findings.into_iter();
            Some(findings.find(|it| it.reason == reason)?.message)
        })
        .await
    }

    /// Until the kept points have all been replaced.
    async fn turn_over(&self) {
        let first_new = take_point(&self.admin).await.number;
        for _ in 0..3 {
            take_point(&self.admin).await;
        }
        // Only periodic points displace periodic ones, which takes some of their intervals.
        until("the old points to be replaced", async || {
            let points = self.admin.points(None).await;
            points.is_ok_and(|points| points.iter().all(|point| point.number >= first_new))
        })
        .await;
    }
}

fn on_request(config: &mut Config) {
    config.remote.points_kept = 100;
    config.remote.point_interval_ms = 3_600_000;
    config.remote.collect_interval_ms = 3_600_000;
}

pub(crate) fn files(directory: &Path) -> BTreeSet<PathBuf> {
    let below = |path: PathBuf| match path.is_dir() {
        true => files(&path),
        false => BTreeSet::from([path]),
    };
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    entries.flat_map(|it| below(it.path())).collect()
}

/// The chunks and pages of a cluster's topics.
fn recorded(bucket: &TempDir, point: &Point) -> BTreeSet<PathBuf> {
    files(&bucket.path().join(&point.cluster_id).join("topics"))
}

fn all() -> Vec<usize> {
    Vec::from_iter(0..RECORDS)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_topic_keeps_the_objects_of_a_deleted_one_and_then_they_go() {
    let bucket = tempfile::tempdir().unwrap();
    let (site, point) = Site::filled(&bucket).await;
    site.refuses(Restore::topic("t"), "exists already").await;
    site.restore(Restore::topic("t").named("copy")).await;
    site.admin.delete_topic("t", None).await.unwrap();
    site.turn_over().await;
    site.refuses(Restore::topic("t"), "no restore point of")
        .await;
    site.produce("copy", RECORDS..RECORDS + 1).await;
    assert_eq!(site.numbers("copy").await, Vec::from_iter(0..=RECORDS));

    let strange = bucket.path().join(&point.cluster_id).join("topics/notes");
    std::fs::write(&strange, "of somebody else").unwrap();
    site.admin.delete_topic("copy", None).await.unwrap();
    until("their deletion", async || {
        recorded(&bucket, &point) == BTreeSet::from([strange.clone()])
    })
    .await;
    let http = site.broker.addresses().http.unwrap();
    let page = http_get(http, "/metrics").await.1;
    assert!(!page.contains("highwater_remote_deleted_objects_total 0"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_is_made_again_shares_no_object_with_the_deleted_one() {
    let bucket = tempfile::tempdir().unwrap();
    let (site, point) = Site::filled(&bucket).await;
    let old = recorded(&bucket, &point);
    site.admin.delete_topic("t", None).await.unwrap();
    let topic = NewTopic::new("t").partitions(1);
    let topic = topic.config("local.retention.ms", 0);
    site.admin.create_topic(topic).await.unwrap();
    let site = Site::start(site.stop().await, &bucket).await;
    site.produce("t", 100..103).await;
    site.until_evicted(3).await;
    until("the old objects to go", async || {
        recorded(&bucket, &point).is_disjoint(&old)
    })
    .await;
    assert_eq!(site.numbers("t").await, [100, 101, 102]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_compacted_topic_comes_back_twice_with_its_last_values() {
    let bucket = tempfile::tempdir().unwrap();
    let site = Site::empty(&bucket).await;
    let topic = NewTopic::new("k").partitions(1);
    let topic = topic.config("cleanup.policy", "compact");
    let topic = topic.config("max.compaction.lag.ms", 1);
    site.admin.create_topic(topic).await.unwrap();
    site.produce("k", 0..RECORDS).await;
    let last = |end: usize| Vec::from_iter(end - 10..end);
    until("compaction", async || {
        site.numbers("k").await == last(RECORDS)
    })
    .await;
    take_point(&site.admin).await;
    site.restore(Restore::topic("k").named("once")).await;
    until("compaction", async || {
        site.numbers("once").await == last(RECORDS)
    })
    .await;
    site.produce("once", RECORDS..RECORDS + 5).await;
    site.turn_over().await;
    site.restore(Restore::topic("once").named("twice")).await;
    until("compaction", async || {
        site.numbers("twice").await == last(RECORDS + 5)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trial_has_everything_and_leaves_the_bucket_as_it_is() {
    let bucket = tempfile::tempdir().unwrap();
    let (site, point) = Site::filled(&bucket).await;
    let user = NewUser::new("billing").password("a long secret");
    site.admin.create_user(user).await.unwrap();
    take_point(&site.admin).await;
    site.stop().await;
    let before = files(bucket.path());

    let trial = Site::empty(&bucket).await;
    assert!(trial.admin.groups().await.unwrap().is_empty());
    let unknown = trial.admin.group("readers").await.unwrap_err();
    assert_eq!(unknown.reason(), highwater_proto::Reason::GroupIdNotFound);
    trial
        .restore(Restore::cluster(&point.cluster_id).trial())
        .await;
    assert_eq!(trial.admin.users(None).await.unwrap()[0].name, "billing");
    trial.produce("t", RECORDS..RECORDS + 3).await;
    assert_eq!(trial.numbers("t").await, Vec::from_iter(0..RECORDS + 3));
    assert!(trial.finding("REMOTE_HELD").await.contains("trial"));
    assert!(trial.admin.request_point().await.is_err());
    assert!(trial.admin.release_hold().await.is_err());
    let again = Restore::cluster(&point.cluster_id);
    trial.refuses(again, "only an empty cluster").await;
    trial.stop().await;
    assert_eq!(files(bucket.path()), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_that_is_restored_beside_its_original_keeps_its_records() {
    let bucket = tempfile::tempdir().unwrap();
    let (original, point) = Site::filled(&bucket).await;
    let restored = Site::empty(&bucket).await;
    restored.restore(Restore::cluster(&point.cluster_id)).await;
    assert!(original.finding("REMOTE_SHARED").await.contains("claims/"));
    original.admin.delete_topic("t", None).await.unwrap();
    original.turn_over().await;
    assert_eq!(restored.numbers("t").await, all());

    original.stop().await;
    restored.release(&point).await;
    let restored = Site::start(restored.stop().await, &bucket).await;
    assert_eq!(restored.numbers("t").await, all());
    restored.admin.delete_topic("t", None).await.unwrap();
    until("its objects to go", async || {
        recorded(&bucket, &point).is_empty()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_point_of_a_restore_is_collected_like_any_other() {
    let bucket = tempfile::tempdir().unwrap();
    let (original, point) = Site::filled(&bucket).await;
    original.stop().await;
    let restored = Site::empty(&bucket).await;
    restored.restore(Restore::cluster(&point.cluster_id)).await;
    restored.release(&point).await;
    assert_eq!(restored.numbers("t").await, all());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clone_on_the_same_bucket_harms_nothing() {
    let bucket = tempfile::tempdir().unwrap();
    let data = Site::filled(&bucket).await.0.stop().await;
    let copy = tempfile::tempdir().unwrap();
    let mut copying = Command::new("cp");
    copying
        .arg("-a")
        .arg(data.path().join("."))
        .arg(copy.path());
    assert!(copying.status().unwrap().success());
    let (one, other) = tokio::join!(Site::start(data, &bucket), Site::start(copy, &bucket));
    for site in [&one, &other] {
        assert!(site.finding("REMOTE_SHARED").await.contains("a copy"));
    }
    one.admin.delete_topic("t", None).await.unwrap();
    other.produce("t", RECORDS..RECORDS + 3).await;
    other.until_evicted(RECORDS + 3).await;
    tokio::join!(one.turn_over(), other.turn_over());
    assert_eq!(other.numbers("t").await, Vec::from_iter(0..RECORDS + 3));
}

#[tokio::test(flavor = "multi_thread")]
async fn verify_names_what_is_absent_or_damaged() {
    let bucket = tempfile::tempdir().unwrap();
    let (site, point) = Site::filled(&bucket).await;
    let lost = async |reads| {
        let verify = async || {
            site.admin
                .verify_point(None, None, reads, |_| ())
                .await
                .ok()
        };
        let verified = eventually(verify).await;
        assert_eq!(verified.objects, RECORDS as u64);
        BTreeSet::from_iter(verified.lost.into_iter().map(|it| it.start_offset))
    };
    assert!(lost(true).await.is_empty());
    let chunk = |offset| {
        let is_it = |path: &PathBuf| path.to_str().unwrap().contains(&format!("/{offset:020}-"));
        recorded(&bucket, &point).into_iter().find(is_it).unwrap()
    };
    std::fs::remove_file(chunk(3)).unwrap();
    let mut bytes = std::fs::read(chunk(35)).unwrap();
    bytes[500] ^= 1;
    std::fs::write(chunk(35), bytes).unwrap();
    assert_eq!(lost(false).await, [3].into());
    assert_eq!(lost(true).await, [3, 35].into());
    // The partition has a finding with the same reason, which may come first.
    until("the advice to verify", async || {
        let findings = site.admin.cluster().await.unwrap().findings;
        let mut missing = findings.iter().filter(|it| it.reason == "REMOTE_MISSING");
        missing.any(|it| it.message.contains("verify"))
    })
    .await;
}
