//! Brokers that evict all they can to a bucket, while they are killed and the bucket hangs.

mod aborts;
mod conformance;
mod erasure;
mod failures;
mod inspect;
mod kills;
mod mock;
pub(crate) mod servers;
mod site;

use std::net::SocketAddr;

use highwater_kit::cluster::Cluster;
use highwater_kit::process::Setup;
use highwater_kit::{http_get, wait_until};
use rustix::process::Signal;

use self::servers::Server;
use crate::cluster::scene::{BROKERS, Scene, calm, rounds, setup, wait_for_acks_in};

/// The configs of a topic that keeps nothing on the disks that it can evict.
const EVICTING: [(&str, &str); 1] = [("local.retention.bytes", "0")];
const S3_URL: &str = "s3://logs/a/prefix";
/// A secret of the form that Garage asks for.
const SECRET: &str = "1234567812345678123456781234567812345678123456781234567812345678";

/// Brokers that upload small chunks to this bucket.
pub(crate) fn with_bucket(url: &str) -> Setup {
    setup()
        .set("remote.url", format!("{url:?}"))
        .set("remote.chunk_bytes", 32 << 10)
        .set("remote.check_ms", 20)
}

/// The same with the bucket `logs` of the S3 server at this address.
fn with_s3(address: SocketAddr, access_key: &str) -> Setup {
    with_bucket(S3_URL)
        .set("remote.endpoint", format!("\"http://{address}\""))
        .environment("AWS_ACCESS_KEY_ID", access_key)
        .environment("AWS_SECRET_ACCESS_KEY", SECRET)
}

/// The sum of a metric over the brokers, which all run.
fn total(scene: &Scene, metric: &str) -> u64 {
    let of_broker = |number| {
        let page = http_get(scene.cluster.broker(number).http_address(), "/metrics");
        let page = scene.runtime.block_on(page).1;
        let line = page.lines().find_map(|line| line.strip_prefix(metric));
        line.unwrap().trim().parse::<u64>().unwrap()
    };
    scene.cluster.numbers().map(of_broker).sum()
}

fn has_finding(scene: &Scene, reason: &str) -> bool {
    let described = scene.runtime.block_on(scene.admin().cluster());
    described.is_ok_and(|it| it.findings.iter().any(|it| it.reason == reason))
}

/// Kills brokers under load, with `meanwhile` after each start, and judges all records.
fn endure(setup: Setup, meanwhile: impl Fn(&Scene, &dyn Fn())) {
    let mut scene = Scene::around(Cluster::started(&setup.direct(), BROKERS).unwrap());
    let places = scene.topic_with("events", 2, BROKERS, &EVICTING);
    let load = scene.bulk_load(places.clone());
    let go_on = || wait_for_acks_in(&load, &places, 50);
    for round in 0..rounds(2) {
        let victim = round % BROKERS + 1;
        scene.cluster.kill(victim).unwrap();
        go_on();
        scene.cluster.start(victim).unwrap();
        go_on();
    }
    meanwhile(&scene, &go_on);
    wait_until("an eviction", || {
        let described = scene.runtime.block_on(scene.admin().topic("events"));
        let mut partitions = described.into_iter().flat_map(|it| it.partitions);
        partitions.any(|it| it.remote.is_some_and(|remote| remote.local_start.0 > 100))
    });
    let (summary, _) = load.judge(&calm());
    assert!(summary.final_records >= summary.acked, "{summary}");
    assert!(total(&scene, "highwater_remote_loaded_bytes_total") > 64 << 10);
}

#[test]
fn nothing_is_lost_or_doubled_in_a_directory_when_brokers_are_killed() {
    let bucket = tempfile::tempdir().unwrap();
    endure(with_bucket(bucket.path().to_str().unwrap()), |_, _| ());
}

#[test]
fn nothing_is_lost_in_a_real_server_and_records_are_taken_while_it_hangs() {
    let Some(server) = Server::start() else {
        return;
    };
    endure(server.setup(), |scene, go_on| {
        server.signal(Signal::STOP);
        wait_until("the finding", || has_finding(scene, "REMOTE_BEHIND"));
        go_on();
        server.signal(Signal::CONT);
        wait_until("its end", || !has_finding(scene, "REMOTE_BEHIND"));
    });
}
