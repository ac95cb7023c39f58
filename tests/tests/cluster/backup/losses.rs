//! Buckets that lose objects or are lost, and what brokers say of their buckets.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use highwater_client::ConfigChanges;

use super::*;

const COMPACTED: [(&str, &str); 1] = [("cleanup.policy", "compact")];

/// A site with the plain topic `t` and the compacted topic `k`, which are whole on its disk and in
/// the point.
async fn backed_up(bucket: &TempDir) -> (Site, Point) {
    let site = Site::on_request(bucket).await;
    site.topic("t", &[], 0..RECORDS).await;
    site.topic("k", &COMPACTED, 0..10).await;
    site.until_uploaded("t", RECORDS).await;
    let point = take_point(&site.admin).await;
    (site, point)
}

/// The files in the bucket whose names end like that.
fn objects(bucket: &TempDir, ending: &str) -> Vec<PathBuf> {
    let all = files(bucket.path()).into_iter();
    all.filter(|it| it.to_str().unwrap().ends_with(ending))
        .collect()
}

fn flip_a_bit(path: &Path) {
    let mut bytes = fs::read(path).unwrap();
    bytes[500] ^= 1;
    fs::write(path, bytes).unwrap();
}

async fn lost_objects(site: &Site, point: &Point) -> usize {
    let verifying = site
        .admin
        .verify_point(None, Some(point.number), true, |_| ());
    verifying.await.unwrap().lost.len()
}

async fn is_exact(site: &Site, point: &Point) -> bool {
    let points = site.admin.points(None).await.unwrap();
    points
        .iter()
        .any(|it| it.number == point.number && it.is_exact)
}

/// A new cluster gets all records from the bucket alone.
async fn assert_restores(site: Site, bucket: &TempDir) {
    let point = take_point(&site.admin).await;
    assert_eq!(lost_objects(&site, &point).await, 0);
    site.stop().await;
    let restored = Site::on_request(bucket).await;
    restored
        .restore(Restore::cluster(&point.cluster_id).point(point.number))
        .await;
    assert_eq!(restored.numbers("t").await, all());
    assert_eq!(restored.numbers("k").await, Vec::from_iter(0..10));
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_verification_finds_lost_or_damaged_is_written_again_from_the_disk() {
    let remove = |path: &Path| fs::remove_file(path).unwrap();
    for (ending, harm) in [
        (".chunk", remove as fn(&Path)),
        (".chunk", flip_a_bit),
        (".page", remove),
    ] {
        let bucket = tempfile::tempdir().unwrap();
        let (site, point) = backed_up(&bucket).await;
        for path in objects(&bucket, ending) {
            harm(&path);
        }
        assert!(lost_objects(&site, &point).await > 0, "{ending}");
        assert!(!is_exact(&site, &point).await, "{ending}");
        assert_restores(site, &bucket).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_the_collector_misses_is_written_again_without_an_operator() {
    let bucket = tempfile::tempdir().unwrap();
    let (site, point) = backed_up(&bucket).await;
    let data = site.stop().await;
    for path in objects(&bucket, ".chunk") {
        fs::remove_file(path).unwrap();
    }
    // Each start is followed by a pass.
    let site = Site::configured(data, &bucket, |config| {
        on_request(config);
        config.remote.collect_interval_ms = 100;
    });
    let site = site.await;
    until("the report", async || !is_exact(&site, &point).await).await;
    assert_restores(site, &bucket).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_point_is_exact_while_evicted_records_are_lost() {
    let bucket = tempfile::tempdir().unwrap();
    let site = Site::on_request(&bucket).await;
    site.topic("t", &[("local.retention.ms", "0")], 0..5).await;
    site.until_evicted(5).await;
    let point = take_point(&site.admin).await;
    fs::remove_file(recorded(&bucket, &point).first().unwrap()).unwrap();
    site.refuses(Restore::topic("t").named("copy"), "is inconsistent")
        .await;

    let after = site.admin.request_point().await.unwrap();
    let next = eventually(async || {
        let newest = site.admin.points(None).await.unwrap().pop();
        newest.filter(|it| it.number > after)
    });
    let flaws = next.await.flaws.join("; ");
    assert!(
        flaws.contains("lacks records of partition 0 of topic t"),
        "{flaws}"
    );
    site.finding("REMOTE_MISSING").await;

    let before = Some(highwater_client::Offset(1));
    site.admin.trim_partition("t", 0, before).await.unwrap();
    take_point(&site.admin).await;
    site.until_no_finding("REMOTE_MISSING").await;
    site.restore(Restore::topic("t").named("copy")).await;
    assert_eq!(site.numbers("copy").await, [1, 2, 3, 4]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_begins_the_backup_again_in_an_emptied_bucket() {
    let bucket = tempfile::tempdir().unwrap();
    let (site, point) = backed_up(&bucket).await;
    for folder in [point.cluster_id.as_str(), "identities"] {
        fs::remove_dir_all(bucket.path().join(folder)).unwrap();
    }
    assert!(
        site.finding("REMOTE_MISMATCH")
            .await
            .contains("remote reset")
    );
    assert!(site.admin.reset_backup().await.unwrap() > 0);
    site.until_no_finding("REMOTE_MISMATCH").await;
    assert_restores(site, &bucket).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_begins_the_backup_again_in_another_bucket() {
    let old = tempfile::tempdir().unwrap();
    let (site, _) = backed_up(&old).await;
    // The replacement of the first page then begins in the middle of it.
    site.topic("trimmed", &[], 0..RECORDS).await;
    site.until_uploaded("trimmed", RECORDS).await;
    let before = Some(highwater_client::Offset(7));
    site.admin
        .trim_partition("trimmed", 0, before)
        .await
        .unwrap();
    let new = tempfile::tempdir().unwrap();
    let site = Site::configured(site.stop().await, &new, on_request).await;
    site.finding("REMOTE_MISMATCH").await;
    site.admin.reset_backup().await.unwrap();
    take_point(&site.admin).await;
    site.restore(Restore::topic("trimmed").named("copy")).await;
    assert_eq!(site.numbers("copy").await, Vec::from_iter(7..RECORDS));
    assert_restores(site, &new).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_identity_is_written_again_by_the_cluster_and_by_a_restore() {
    let bucket = tempfile::tempdir().unwrap();
    let (site, point) = backed_up(&bucket).await;
    let identity = files(&bucket.path().join("identities"))
        .pop_first()
        .unwrap();
    fs::remove_file(&identity).unwrap();
    until("the identity", async || identity.exists()).await;
    take_point(&site.admin).await;
    site.stop().await;

    fs::remove_file(&identity).unwrap();
    let restored = Site::on_request(&bucket).await;
    restored.restore(Restore::cluster(&point.cluster_id)).await;
    assert_eq!(restored.numbers("t").await, all());
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_brokers_user_can_read_a_directory() {
    let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
    let bucket = tempfile::tempdir().unwrap();
    let (site, point) = backed_up(&bucket).await;
    let data = site.stop().await;
    for file in files(bucket.path()) {
        assert_eq!(mode(&file), 0o600, "{}", file.display());
        let folders = file.ancestors().skip(1);
        for folder in folders.take_while(|it| *it != bucket.path()) {
            assert_eq!(mode(folder), 0o700, "{}", folder.display());
        }
    }
    // As an earlier version has left it.
    let folder = bucket.path().join(&point.cluster_id);
    fs::set_permissions(&folder, fs::Permissions::from_mode(0o755)).unwrap();
    let _site = Site::configured(data, &bucket, on_request).await;
    until("the folder to be closed", async || mode(&folder) == 0o700).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_was_compacted_says_which_trim_lets_it_be_evicted() {
    let bucket = tempfile::tempdir().unwrap();
    let site = Site::on_request(&bucket).await;
    let configs = [COMPACTED[0], ("max.compaction.lag.ms", "1")];
    site.topic("t", &configs, 0..RECORDS).await;
    until("compaction", async || site.numbers("t").await.len() == 10).await;
    let evicting = ConfigChanges::new().set("cleanup.policy", "delete");
    let evicting = evicting.set("local.retention.ms", 0);
    site.admin.alter_topic("t", evicting).await.unwrap();
    let message = site.finding("REMOTE_NOT_EVICTING").await;
    let offset = message.rsplit(' ').next().unwrap().parse().unwrap();
    site.produce("t", RECORDS..RECORDS + 3).await;

    let before = Some(highwater_client::Offset(offset));
    site.admin.trim_partition("t", 0, before).await.unwrap();
    site.until_evicted(RECORDS + 3).await;
    site.until_no_finding("REMOTE_NOT_EVICTING").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_point_writes_only_the_new_records_of_a_quiet_partition() {
    let bucket = tempfile::tempdir().unwrap();
    let site = Site::configured(tempfile::tempdir().unwrap(), &bucket, |config| {
        on_request(config);
        config.remote.chunk_bytes = 16 << 20;
    });
    let site = site.await;
    site.topic("t", &[], 0..0).await;
    for round in 0..8 {
        site.produce("t", round * 5..(round + 1) * 5).await;
        take_point(&site.admin).await;
    }
    let packs = files(bucket.path()).into_iter();
    let packs = packs.filter(|it| it.to_str().unwrap().contains("/pack-"));
    let written: u64 = packs.map(|it| it.metadata().unwrap().len()).sum();
    let produced = RECORDS as u64 * 1_000;
    assert!((produced..produced * 3 / 2).contains(&written), "{written}");
    site.restore(Restore::topic("t").named("copy")).await;
    assert_eq!(site.numbers("copy").await, all());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_point_fills_a_bucket_that_has_lost_all_but_its_identity() {
    let bucket = tempfile::tempdir().unwrap();
    let (site, point) = backed_up(&bucket).await;
    fs::remove_dir_all(bucket.path().join(&point.cluster_id)).unwrap();
    assert_restores(site, &bucket).await;
}
