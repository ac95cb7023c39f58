//! Brokers that evict all they can to a bucket, while they are killed and the bucket hangs.
//!
//! `MINIO` names the program of a MinIO server.

mod aborts;
mod failures;
mod kills;
mod mock;
mod site;

use std::net::SocketAddr;
use std::process::{Command, Stdio};

use highwater_kit::cluster::Cluster;
use highwater_kit::process::Setup;
use highwater_kit::{ReservedPort, http_get, wait_until};
use highwater_tests::skip;
use rustix::process::Signal;

use crate::cluster::group_processes::Member;
use crate::cluster::scene::{BROKERS, Scene, calm, rounds, setup, wait_for_acks_in};

/// The configs of a topic that keeps nothing on the disks that it can evict.
const EVICTING: [(&str, &str); 1] = [("local.retention.bytes", "0")];

/// Brokers that upload small chunks to this bucket.
pub(crate) fn with_bucket(url: &str) -> Setup {
    setup()
        .set("remote.url", format!("{url:?}"))
        .set("remote.chunk_bytes", 32 << 10)
        .set("remote.check_ms", 20)
}

/// The same with the bucket `logs` of the S3 server at this address.
fn with_s3(address: SocketAddr, access_key: &str) -> Setup {
    with_bucket("s3://logs/a/prefix")
        .set("remote.endpoint", format!("\"http://{address}\""))
        .environment("AWS_ACCESS_KEY_ID", access_key)
        .environment("AWS_SECRET_ACCESS_KEY", Minio::SECRET)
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
fn endure(setup: &Setup, meanwhile: impl Fn(&Scene, &dyn Fn())) {
    let mut scene = Scene::around(Cluster::started(setup, BROKERS).unwrap());
    let places = scene.topic_with("events", 2, BROKERS, &EVICTING);
    let load = scene.bulk_load(places.clone());
    let go_on = || wait_for_acks_in(&load, &places, 50);
    for round in 0..rounds() {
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
    endure(&with_bucket(bucket.path().to_str().unwrap()), |_, _| ());
}

/// A MinIO server with the bucket `logs`.
pub(crate) struct Minio {
    server: Member,
    port: ReservedPort,
    _data: tempfile::TempDir,
}

impl Minio {
    const SECRET: &str = "12345678";

    /// `None` if the test is to be skipped.
    pub(crate) fn start() -> Option<Self> {
        let Some(program) = std::env::var_os("MINIO") else {
            skip("MINIO does not name the program of a MinIO server");
            return None;
        };
        let (data, port) = (tempfile::tempdir().unwrap(), ReservedPort::new());
        std::fs::create_dir(data.path().join("logs")).unwrap();
        let server = Command::new(program)
            .args([
                "server",
                "--quiet",
                "--address",
                &port.address().to_string(),
            ])
            .arg("--certs-dir")
            .args([data.path().join(".certs"), data.path().to_owned()])
            .envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")])
            .envs([
                ("MINIO_ROOT_USER", "test"),
                ("MINIO_ROOT_PASSWORD", Self::SECRET),
            ])
            .stdout(Stdio::null())
            .spawn();
        Some(Self {
            server: Member(server.unwrap()),
            port,
            _data: data,
        })
    }

    pub(crate) fn setup(&self) -> Setup {
        with_s3(self.port.address(), "test").set("remote.request_timeout_ms", 2_000)
    }
}

#[test]
fn nothing_is_lost_in_minio_and_records_are_taken_while_it_hangs() {
    let Some(minio) = Minio::start() else {
        return;
    };
    let server = &minio.server;
    endure(&minio.setup(), |scene, go_on| {
        server.signal(Signal::STOP);
        wait_until("the finding", || has_finding(scene, "REMOTE_BEHIND"));
        go_on();
        server.signal(Signal::CONT);
        wait_until("its end", || !has_finding(scene, "REMOTE_BEHIND"));
    });
}
