//! A bucket that loses, mangles or refuses what is put, and partitions whose replicas are lost.

use std::time::{Duration, Instant};

use highwater_client::Restore;
use highwater_kit::{eventually, until, wait_for, wait_until};
use highwater_tests::backup::{take_point, until_restored};

use super::mock::{Fault, Mock};
use super::site::{GET_FOOTER, PUT_CHUNK, PUT_ROOT, Site};
use super::{total, with_bucket};
use crate::cluster::backup::{numbers, produce};
use crate::cluster::recover::{client, findings, lost_with, recover};
use crate::cluster::scene::{BROKERS, Scene};

/// Waits for a finding, and returns its message.
fn finding(scene: &Scene, reason: &str) -> String {
    wait_for(reason, || findings(scene, reason).pop()).message
}

#[test]
fn a_put_that_is_lost_or_mangled_is_counted_and_made_again() {
    let bucket = Mock::start();
    let (mut site, _) = Site::filled(&bucket, 1);
    for fault in [Fault::Lose, Fault::Mangle] {
        let failures = total(&site.scene, "highwater_remote_failures_total");
        bucket.set_trap(PUT_CHUNK, fault);
        site.produce(1);
        site.until_evicted();
        assert_eq!(bucket.caught(), Some(1));
        assert!(total(&site.scene, "highwater_remote_failures_total") > failures);
    }
    site.assert_intact();
}

#[test]
fn a_bucket_that_refuses_chunks_is_a_finding_and_the_disk_keeps_the_records() {
    let bucket = Mock::start();
    let (mut site, _) = Site::filled(&bucket, 1);
    bucket.set_trap(PUT_CHUNK, Fault::Refuse);
    site.produce(1);
    let message = finding(&site.scene, "REMOTE_BEHIND");
    assert!(message.contains("403 Forbidden"), "{message}");
    site.produce(1);
    site.assert_holds_all("t");
    bucket.clear_trap();
    site.until_evicted();
    wait_until("its end", || {
        findings(&site.scene, "REMOTE_BEHIND").is_empty()
    });
}

#[test]
fn points_that_fail_are_a_finding_and_nothing_that_the_last_one_names_is_collected() {
    let bucket = Mock::start();
    let (site, _) = Site::filled(&bucket, 1);
    let last = site.point();
    bucket.set_trap(PUT_ROOT, Fault::Refuse);
    site.run(site.admin.delete_topic("t", None)).unwrap();
    site.request_point();
    let message = finding(&site.scene, "REMOTE_POINT_OLD");
    assert!(message.contains("403 Forbidden"), "{message}");
    let restore = Restore::topic("t").named("copy").point(last.number);
    site.run(site.admin.restore(restore)).unwrap();
    site.run(until_restored(&site.admin));
    site.assert_holds_all("copy");
    bucket.clear_trap();
    site.assert_collected();
    wait_until("its end", || {
        findings(&site.scene, "REMOTE_POINT_OLD").is_empty()
    });
}

#[test]
fn a_verification_that_outlasts_its_point_checks_the_rest_in_the_newest() {
    /// After so long, a broker answers with what it has checked.
    const CALL_TIME: Duration = Duration::from_secs(3);
    let bucket = Mock::start();
    let (mut site, _) = Site::filled(&bucket, 1);
    // More than are read at a time.
    site.produce(19);
    site.until_evicted();
    site.point();
    bucket.set_trap(GET_FOOTER, Fault::HoldAfter);
    let outlasting = async {
        until("the verification", async || bucket.caught().is_some()).await;
        let began = Instant::now();
        take_point(&site.admin).await;
        let newest = take_point(&site.admin).await;
        until("the call's time", async || began.elapsed() > CALL_TIME).await;
        bucket.clear_trap();
        newest
    };
    let verifying = site.admin.verify_point(None, None, false, |_| ());
    let (newest, verified) = site.run(async { tokio::join!(outlasting, verifying) });
    let verified = verified.unwrap();
    assert_eq!(verified.point.number, newest.number);
    assert_eq!((verified.objects, verified.lost.len()), (20, 0));
}

#[test]
fn a_recovery_begins_a_hold_and_a_partition_without_any_replica_comes_back_from_a_point() {
    let bucket = tempfile::tempdir().unwrap();
    let mut scene = Scene::steady_with(with_bucket(bucket.path().to_str().unwrap()), BROKERS);
    let sole = scene.topic_with("sole", 1, 1, &[])[0];
    scene.topic_with("pairs", 3, 2, &[]);
    let client = client(&scene);
    let admin = client.admin();
    scene.runtime.block_on(produce(&client, "sole", 0..3));
    let point = scene.runtime.block_on(take_point(&admin));
    let victim = scene.leader(sole);
    scene.cluster.kill(victim).unwrap();

    let lost = lost_with(&scene, &admin, &[victim], 3);
    for partition in lost.iter().filter(|it| it.topic == "pairs") {
        recover(&scene, &admin, partition);
    }
    assert!(finding(&scene, "REMOTE_HELD").contains("recovery"));
    let restore = Restore::topic("sole").named("again").point(point.number);
    scene.runtime.block_on(async {
        eventually(async || admin.restore(restore.clone()).await.ok()).await;
        until_restored(&admin).await;
        assert_eq!(numbers(&client, "again").await, [0, 1, 2]);
    });
}
