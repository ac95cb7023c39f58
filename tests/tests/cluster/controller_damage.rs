//! The controller's own replicas whose files are damaged, gone or old: the others continue, and
//! give the broker another one.

use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};
use std::path::Path;

use highwater_client::Record;
use highwater_kit::cluster::Cluster;
use highwater_kit::process::Broker;
use highwater_kit::wait_for;
use highwater_proto::loss::UNKNOWN_END_DISTANCE;
use highwater_tests::data_files::{FileKind, copy_folder, files, flip_bit};
use highwater_tests::workload::api::Api;

use crate::cluster::damage::{assert_equal_replicas, replicas};
use crate::cluster::recover::{client, lost_with, recover};
use crate::cluster::scene::{BROKERS, Scene, calm, setup, wait_for_acks_in};

/// The reasons of a broker's health findings.
pub(crate) fn reasons(scene: &Scene, broker: u32) -> BTreeSet<String> {
    let _context = scene.runtime.enter();
    let api = Api::new(scene.cluster.broker(broker).address());
    let described = wait_for("an answer", || {
        scene.runtime.block_on(api.describe_cluster()).ok()
    });
    let findings = described.findings.into_iter();
    findings.map(|finding| finding.reason).collect()
}

/// Has a broker create a topic, which takes a majority of the controllers.
fn create(scene: &Scene, broker: u32, topic: &str, replicas: u32) {
    let _context = scene.runtime.enter();
    let api = Api::new(scene.cluster.broker(broker).address());
    wait_for("a topic", || {
        let creating = api.create_topic(topic, 1, replicas, &[]);
        match scene.runtime.block_on(creating) {
            Ok(_) => Some(()),
            // It was created by an earlier try whose answer was lost.
            Err(failure) if failure.reason == "TOPIC_ALREADY_EXISTS" => Some(()),
            Err(failure) => {
                assert!(failure.retriable, "{failure:?}");
                None
            }
        }
    });
}

/// What happens to a data directory.
type Damage = fn(&Path);

/// The directories of a broker's replicas of the controller.
fn controller_logs(data_dir: &Path) -> BTreeSet<String> {
    let entries = fs::read_dir(data_dir.join("controller"));
    let names = entries
        .into_iter()
        .flatten()
        .map(|entry| entry.unwrap().file_name());
    names
        .map(|name| name.to_string_lossy().into_owned())
        .collect()
}

fn flip(data_dir: &Path) {
    flip_bit(&files(data_dir, FileKind::Controller).unwrap()[0], 0.5).unwrap();
}

fn truncate(data_dir: &Path) {
    let segments = files(data_dir, FileKind::Controller).unwrap();
    let file = OpenOptions::new().write(true).open(&segments[0]).unwrap();
    file.set_len(64).unwrap();
}

fn remove(data_dir: &Path) {
    fs::remove_dir_all(data_dir.join("controller")).unwrap();
}

#[test]
fn a_damaged_replica_of_the_controller_is_replaced_and_the_data_of_partitions_stays() {
    // On a busy machine, the elections of so many partitions take longer than the default timeout.
    let patient = setup()
        .set("cluster.election_timeout_ms", 3_000)
        // Nothing expires here, and each check visits every partition.
        .set("upkeep.retention_check_ms", 60_000);
    let mut scene = Scene::steady_with(patient, BROKERS);
    let places = scene.topic("events", 3);
    // Makes the controller's log so long that it has files.
    scene.topic("wide", 120);
    let load = scene.load(places.clone());
    wait_for_acks_in(&load, &places, 50);
    let damages: [(u32, Damage); 3] = [(1, flip), (2, truncate), (3, remove)];
    for (victim, damage) in damages {
        scene.cluster.change(victim, Broker::terminate).unwrap();
        wait_for_acks_in(&load, &places, 20);
        let data_dir = scene.cluster.broker(victim).data_dir().to_owned();
        let before = (
            controller_logs(&data_dir),
            replicas(&scene, victim, places[0]),
        );
        damage(&data_dir);
        scene.cluster.start(victim).unwrap();
        assert!(
            reasons(&scene, victim).contains("CONTROLLER_REPLICA_REPLACED"),
            "{:?}",
            reasons(&scene, victim)
        );
        assert_eq!(replicas(&scene, victim, places[0]), before.1);
        wait_for_acks_in(&load, &places, 20);
        wait_for("only another log", || {
            let now = controller_logs(&data_dir);
            now.is_disjoint(&before.0).then_some(())
        });
    }
    // Each of the new ones votes: with any of the brokers down the others are a majority of the
    // controller. Two such majorities contain all three.
    for down in 1..BROKERS {
        scene.cluster.kill(down).unwrap();
        create(
            &scene,
            down % BROKERS + 1,
            &format!("without-{down}"),
            BROKERS,
        );
        scene.cluster.start(down).unwrap();
        assert!(!reasons(&scene, down).contains("CONTROLLER_REPLICA_REPLACED"));
    }
    wait_for_acks_in(&load, &places, 20);
    load.judge(&calm());
    assert_equal_replicas(&scene, &places);
}

#[test]
fn a_broker_that_is_set_back_while_all_are_down_is_rebuilt() {
    let mut scene = Scene::new();
    let mut places = scene.topic("events", 3);
    let load = scene.load(places.clone());
    wait_for_acks_in(&load, &places, 50);
    let victim = scene.leader(places[0]);
    let backup = tempfile::tempdir().unwrap();
    let copy = backup.path().join("copy");
    scene.cluster.kill(victim).unwrap();
    let data_dir = scene.cluster.broker(victim).data_dir().to_owned();
    copy_folder(&data_dir, &copy).unwrap();
    scene.cluster.start(victim).unwrap();
    wait_for_acks_in(&load, &places, 200);
    // Its replica on the victim is not in the copy at all.
    let later = scene.topic("later", 1);
    let more = scene.load(later.clone());
    wait_for_acks_in(&more, &later, 50);
    let before: BTreeSet<_> = places
        .iter()
        .chain(&later)
        .flat_map(|place| replicas(&scene, victim, *place))
        .collect();

    for broker in scene.cluster.numbers() {
        scene.cluster.kill(broker).unwrap();
    }
    fs::remove_dir_all(&data_dir).unwrap();
    copy_folder(&copy, &data_dir).unwrap();
    for broker in scene.cluster.numbers() {
        scene.cluster.spawn(broker).unwrap();
    }
    scene.cluster.wait_ready().unwrap();
    assert!(reasons(&scene, victim).contains("DIRECTORY_SET_BACK"));
    for place in places.iter().chain(&later) {
        wait_for("another replica in place of each", || {
            let now = replicas(&scene, victim, *place);
            (now.len() == 1 && now.is_disjoint(&before)).then_some(())
        });
    }
    wait_for_acks_in(&load, &places, 50);
    wait_for_acks_in(&more, &later, 50);
    // What was rebuilt counts: another broker can go.
    let other = victim % BROKERS + 1;
    scene.cluster.kill(other).unwrap();
    wait_for_acks_in(&load, &places, 50);
    scene.cluster.start(other).unwrap();
    assert!(!reasons(&scene, other).contains("DIRECTORY_SET_BACK"));
    load.judge(&calm());
    more.judge(&calm());
    places.extend(later);
    assert_equal_replicas(&scene, &places);
}

#[test]
fn an_only_replica_that_is_set_back_gives_no_offset_twice() {
    let mut scene = Scene::steady(BROKERS);
    let place = scene.topic_with("events", 1, 1, &[])[0];
    let (victim, client) = (scene.leader(place), client(&scene));
    let send = |scene: &Scene| {
        scene.runtime.block_on(async {
            let producer = client.producer().build().unwrap();
            let delivery = producer.send(Record::to("events").value("a")).await;
            delivery.unwrap().await.unwrap().offset
        })
    };
    assert_eq!(send(&scene), 0);
    let backup = tempfile::tempdir().unwrap();
    let copy = backup.path().join("copy");
    let data_dir = scene.cluster.broker(victim).data_dir().to_owned();
    scene.cluster.kill(victim).unwrap();
    copy_folder(&data_dir, &copy).unwrap();
    scene.cluster.start(victim).unwrap();
    assert_eq!(send(&scene), 1);

    scene.cluster.kill(victim).unwrap();
    fs::remove_dir_all(&data_dir).unwrap();
    copy_folder(&copy, &data_dir).unwrap();
    scene.cluster.start(victim).unwrap();
    assert!(send(&scene) > UNKNOWN_END_DISTANCE);
}

#[test]
fn a_learner_restarts_beside_an_idle_sole_voter() {
    let mut cluster = Cluster::started(&setup(), 2).unwrap();
    cluster.kill(2).unwrap();
    cluster.start(2).unwrap();
}

#[test]
fn a_broker_starts_with_a_replica_that_the_controller_has_removed() {
    let mut scene = Scene::new();
    let backup = tempfile::tempdir().unwrap();
    let copy = backup.path().join("copy");
    let data_dir = scene.cluster.broker(3).data_dir().to_owned();
    let restore = || {
        fs::remove_dir_all(&data_dir).unwrap();
        copy_folder(&copy, &data_dir).unwrap();
    };
    scene.cluster.kill(3).unwrap();
    copy_folder(&data_dir, &copy).unwrap();
    scene.cluster.start(3).unwrap();
    scene.cluster.kill(3).unwrap();
    restore();
    scene.cluster.start(3).unwrap();
    scene.cluster.kill(3).unwrap();
    // What a crash during the replacement leaves: the old replica, and the latest start number.
    fs::copy(data_dir.join("starts"), copy.join("starts")).unwrap();
    restore();
    scene.cluster.start(3).unwrap();
    assert!(reasons(&scene, 3).contains("CONTROLLER_REPLICA_REPLACED"));
}

/// Runs `highwater-broker recover` on a stopped broker's data directory. What it printed.
pub(crate) fn offline_recover(
    scene: &Scene,
    broker: u32,
    arguments: &[&str],
) -> Result<String, String> {
    let broker = scene.cluster.broker(broker);
    let data_dir = broker.data_dir().to_str().unwrap();
    let finished = broker
        .run(&[&["recover", "--data-dir", data_dir], arguments].concat())
        .unwrap();
    let printed = finished.stdout + &finished.stderr;
    match finished.status.success() {
        true => Ok(printed),
        false => Err(printed),
    }
}

/// Chooses a stopped broker for the recovery of the controller. Returns the new cluster id.
pub(crate) fn recover_from(scene: &Scene, broker: u32) -> String {
    let done = offline_recover(scene, broker, &["--accept-loss", "--yes"]).unwrap();
    let cluster = done.split("continues as ").nth(1).unwrap();
    cluster.split('.').next().unwrap().to_owned()
}

#[test]
fn following_warns_of_a_newer_log_and_refuses_a_second_recovery() {
    let mut scene = Scene::new();
    scene.cluster.terminate(1).unwrap();
    create(&scene, 2, "missed", 2);
    for broker in [2, 3] {
        scene.cluster.kill(broker).unwrap();
    }
    let follow = |scene: &Scene, broker, cluster: &str| {
        offline_recover(scene, broker, &["--follow", cluster, "--yes"])
    };
    let warned = follow(&scene, 2, &recover_from(&scene, 1)).unwrap();
    assert!(warned.contains("log here is newer"), "{warned}");
    let better = recover_from(&scene, 2);
    let followed = follow(&scene, 1, &better).unwrap();
    assert!(!followed.contains("log here is newer"), "{followed}");

    scene.cluster.start(2).unwrap();
    scene.cluster.kill(2).unwrap();
    let refused = follow(&scene, 2, &recover_from(&scene, 3)).unwrap_err();
    assert!(refused.contains("would be mixed up"), "{refused}");
}

#[test]
fn a_controller_whose_majority_is_gone_for_good_begins_again_with_the_broker_that_is_left() {
    let mut scene = Scene::new();
    let places = scene.topic("events", 3);
    let load = scene.load(places.clone());
    wait_for_acks_in(&load, &places, 50);
    scene.cluster.kill(2).unwrap();
    // Broker 1 now has every acknowledged batch. Otherwise it might not know a writer at all.
    wait_for_acks_in(&load, &places, 50);
    scene.cluster.kill(3).unwrap();
    scene.cluster.kill(1).unwrap();
    let shown = offline_recover(&scene, 1, &[]).unwrap_err();
    assert!(shown.contains("controllers: brokers 1, 2, 3"), "{shown}");
    assert!(shown.contains("nothing was changed"), "{shown}");
    let nobody = offline_recover(&scene, 1, &["--accept-loss"]).unwrap_err();
    assert!(nobody.contains("cannot ask"), "{nobody}");
    let cluster = recover_from(&scene, 1);

    scene.cluster.start(1).unwrap();
    assert!(
        scene
            .cluster
            .broker(1)
            .log()
            .contains("controller restarts")
    );
    create(&scene, 1, "later", 1);
    // The topic had three replicas in each partition, of which one is left.
    let admin = scene.admin();
    for partition in lost_with(&scene, &admin, &[2, 3], places.len()) {
        recover(&scene, &admin, &partition);
    }
    wait_for_acks_in(&load, &places, 50);

    // An old broker reaches no other, though it returns with a vote of the old majority.
    scene.cluster.spawn(2).unwrap();
    wait_for("a broker that is refused", || {
        let log = scene.cluster.broker(2).log();
        log.contains(&format!("belongs to cluster {cluster}"))
            .then_some(())
    });
    wait_for_acks_in(&load, &places, 50);
    scene.cluster.kill(2).unwrap();
    offline_recover(&scene, 2, &["--follow", &cluster, "--yes"]).unwrap();
    scene.cluster.start(2).unwrap();
    create(&scene, 2, "together", 2);
    // The recovery happens once: later starts do not repeat it.
    scene.cluster.kill(1).unwrap();
    scene.cluster.start(1).unwrap();
    wait_for_acks_in(&load, &places, 50);
    let mut circumstances = calm();
    for (index, place) in (0..).zip(&places) {
        let losses = wait_for("its losses", || {
            scene.runtime.block_on(admin.losses("events", index)).ok()
        });
        assert!(!losses.is_empty());
        circumstances.losses.insert(*place, losses);
    }
    load.judge(&circumstances);
}
