//! An erasure in a real server, while brokers are killed and another topic takes writes.

use std::fs;
use std::path::{Path, PathBuf};

use highwater_client::{Client, ErasureStep, Record};
use highwater_kit::cluster::Cluster;
use highwater_kit::{wait_for, wait_until};
use highwater_proto::v1;

use super::EVICTING;
use super::servers::Server;
use crate::cluster::scene::{BROKERS, Scene, calm, wait_for_acks_in};

const KEY: &str = "key-of-the-erased-person";
const RECORDS: u64 = 600;

fn files_with_key(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    // Running servers delete files and folders at any time.
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let path = entry.path();
        found.extend(files_with_key(&path));
        let content = fs::read(&path).unwrap_or_default();
        if String::from_utf8_lossy(&content).contains(KEY) {
            found.push(path);
        }
    }
    found
}

async fn write(scene: &Scene) {
    let address = scene.cluster.broker(1).address().to_string();
    let client = Client::connect(&address).await.unwrap();
    let producer = client.producer().build().unwrap();
    for number in 0..RECORDS {
        let key = if number % 3 == 0 { KEY } else { "other" };
        let record = Record::to("people").key(key).value(&[b'.'; 500]);
        drop(producer.send(record).await.unwrap());
        if number % 20 == 19 {
            producer.flush().await.unwrap();
        }
    }
}

#[test]
fn an_erased_key_is_on_no_disk_and_not_in_a_real_server() {
    let Some(server) = Server::start() else {
        return;
    };
    let setup = server.setup().set("remote.point_interval_ms", 1_000);
    let mut scene = Scene::around(Cluster::started(&setup.direct(), BROKERS).unwrap());
    scene.topic_with("people", 1, BROKERS, &EVICTING);
    let places = scene.topic_with("events", 1, BROKERS, &EVICTING);
    let load = scene.load(places.clone());
    scene.runtime.block_on(write(&scene));
    wait_until("an upload", || !files_with_key(&server.folder()).is_empty());

    let admin = scene.admin();
    let topic = v1::TopicToErase {
        name: "people".to_owned(),
        end_offsets: vec![RECORDS],
        ..Default::default()
    };
    let request = v1::EraseRequest {
        topics: vec![topic],
        keys: vec![KEY.into()],
        drop_backups: true,
        ..Default::default()
    };
    let id = scene.runtime.block_on(admin.erase(request)).unwrap();
    let steps = [
        ErasureStep::Confirm,
        ErasureStep::Backups,
        ErasureStep::Complete,
    ];
    for (victim, step) in (1..).zip(steps) {
        scene.cluster.kill(victim).unwrap();
        scene.cluster.start(victim).unwrap();
        wait_until("the next step", || {
            let erasures = scene.runtime.block_on(admin.erasures(None));
            erasures.is_ok_and(|all| all.iter().any(|erasure| erasure.step >= step))
        });
    }
    wait_for_acks_in(&load, &places, 20);
    load.judge(&calm());

    let mut left = files_with_key(&server.folder());
    for number in scene.cluster.numbers() {
        left.extend(files_with_key(scene.cluster.broker(number).data_dir()));
    }
    assert_eq!(left, Vec::<PathBuf>::new());
    let in_bucket = wait_for("a scan", || {
        let scanning = admin.verify_erasure(id, None, |_| ());
        scene.runtime.block_on(scanning).ok()
    });
    assert_eq!(in_bucket.matches, 0);
    assert!(in_bucket.records >= RECORDS * 2 / 3, "{in_bucket:?}");
}
