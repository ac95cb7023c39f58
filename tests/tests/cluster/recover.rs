//! Partitions whose majority of replicas is permanently lost. They are recovered from the rest, and
//! replicas that return too late take no part.

use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt as _;

use highwater_client::{
    Admin, Client, OfflinePartition, Offset, Producer, Reason, Reassignment, Record, StartOffset,
};
use highwater_kit::cluster::Cluster;
use highwater_kit::wait_for;
use highwater_proto::v1;
use highwater_tests::data_files::{FileKind, files};
use highwater_tests::stamp::Place;
use highwater_tests::workload::api::Api;

use crate::cluster::damage::{held, lose_unapplied_entries, without_checkpoints};
use crate::cluster::scene::{BROKERS, Scene, calm, lingering, setup, wait_for_acks_in};

/// Replicas of each partition: one is not a majority, while two of three brokers are a majority of
/// the controller.
const REPLICAS: u32 = 2;

pub(crate) fn client(scene: &Scene) -> Client {
    let addresses: Vec<_> = scene.cluster.addresses();
    let addresses: Vec<_> = addresses.iter().map(ToString::to_string).collect();
    let addresses = addresses.join(",");
    let connecting = Client::connect(&addresses);
    scene.runtime.block_on(connecting).unwrap()
}

/// The findings of all brokers that answer with this reason.
pub(crate) fn findings(scene: &Scene, reason: &str) -> Vec<v1::HealthFinding> {
    let _context = scene.runtime.enter();
    let brokers = scene.cluster.numbers();
    let described = brokers.filter_map(|broker| {
        let api = Api::new(scene.cluster.broker(broker).address());
        scene.runtime.block_on(api.describe_cluster()).ok()
    });
    let all = described.flat_map(|described| described.findings);
    all.filter(|finding| finding.reason == reason).collect()
}

pub(crate) fn lost(scene: &Scene, admin: &Admin) -> Vec<OfflinePartition> {
    wait_for("an answer of all that are up", || {
        scene.runtime.block_on(admin.lost_partitions(&[])).ok()
    })
}

/// The partitions that can be recovered without these brokers, which are not to be waited for. On a
/// busy machine another broker may not be heard for a moment: it is waited for.
pub(crate) fn lost_with(
    scene: &Scene,
    admin: &Admin,
    gone: &[u32],
    count: usize,
) -> Vec<OfflinePartition> {
    for broker in gone {
        name_as_lost(scene, admin, *broker);
    }
    let gone: BTreeSet<_> = gone.iter().collect();
    wait_for("partitions that have lost these brokers alone", || {
        let doomed = lost(scene, admin);
        let is_lost = |at: &OfflinePartition| {
            let mut silent = at.silent.iter();
            let lost: BTreeSet<_> = at.lost.iter().collect();
            lost == gone && silent.all(|silent| silent.lost_in.is_zero())
        };
        (doomed.len() == count && doomed.iter().all(is_lost)).then_some(doomed)
    })
}

/// Says that a broker which is down has lost its disk.
pub(crate) fn name_as_lost(scene: &Scene, admin: &Admin, broker: u32) {
    wait_for("the broker's death to be known", || {
        let allowed = scene.runtime.block_on(admin.replace_broker(broker, false));
        allowed.ok()
    });
}

/// Recovers a partition. A newly elected controller has missed the lost brokers
/// for less time than others.
pub(crate) fn recover(scene: &Scene, admin: &Admin, partition: &OfflinePartition) {
    wait_for("a partition to begin again", || {
        let recovering = admin.recover_partition(partition);
        let Err(error) = scene.runtime.block_on(recovering) else {
            return Some(());
        };
        let message = error.to_string();
        // An earlier try may have been made though nothing was heard of it.
        let is_done = message.contains("changed since") || message.contains("has a leader");
        let may_try = error.is_retriable() || message.contains("may return");
        assert!(is_done || may_try, "{error}");
        is_done.then_some(())
    });
}

/// A topic of two replicas, and its partitions.
fn topic(scene: &Scene) -> Vec<Place> {
    scene.topic_with("events", 3, REPLICAS, &[])
}

#[test]
fn partitions_begin_again_without_a_broker_that_is_gone_and_that_comes_back_too_late() {
    let mut scene = Scene::steady(BROKERS);
    let places = topic(&scene);
    let admin = scene.admin();
    let load = scene.load(places.clone());
    wait_for_acks_in(&load, &places, 100);
    wait_for("everything to be led", || {
        lost(&scene, &admin).is_empty().then_some(())
    });

    scene.cluster.kill(3).unwrap();
    let doomed = lost_with(&scene, &admin, &[3], 2);
    for partition in &doomed {
        let survivor = partition.survivor.as_ref().unwrap();
        assert!(survivor.high_watermark <= survivor.log_end_offset);
        assert!(survivor.high_watermark > 0);
    }
    for partition in &doomed {
        recover(&scene, &admin, partition);
        let again = scene.runtime.block_on(admin.recover_partition(partition));
        assert!(again.is_err(), "it was looked at before it began again");
    }
    wait_for_acks_in(&load, &places, 50);
    for partition in &doomed {
        let end = partition.survivor.as_ref().unwrap().log_end_offset;
        let says = format!("in partition {} from offset {end} on", partition.partition);
        wait_for(&says, || {
            let told = findings(&scene, "PARTITION_RECOVERED");
            told.iter()
                .any(|it| it.message.contains(&says))
                .then_some(())
        });
    }

    // Its replicas belong to abandoned groups: they are kept and shown, and elect no leader.
    scene.cluster.start(3).unwrap();
    wait_for("replicas that nothing places there", || {
        (!findings(&scene, "UNKNOWN_REPLICA").is_empty()).then_some(())
    });
    wait_for_acks_in(&load, &places, 50);

    let growing = admin.reassign(Reassignment::replication_factor("events", REPLICAS));
    scene.runtime.block_on(growing).unwrap();
    wait_for("all replicas again", || {
        findings(&scene, "PARTITION_RECOVERED")
            .is_empty()
            .then_some(())
    });
    wait_for_acks_in(&load, &places, 50);
    load.judge(&calm());
}

#[test]
fn a_broker_that_stands_still_for_a_moment_is_not_given_up() {
    let scene = Scene::steady(BROKERS);
    let places = topic(&scene);
    let admin = scene.admin();
    let load = scene.load(places.clone());
    wait_for_acks_in(&load, &places, 50);
    scene.cluster.freeze(3).unwrap();
    let doomed = wait_for("partitions without a leader", || {
        let doomed = lost(&scene, &admin);
        let is_so = doomed.len() == 2 && doomed.iter().all(|at| at.lost == [3]);
        is_so.then_some(doomed)
    });
    for partition in &doomed {
        assert!(!partition.silent[0].lost_in.is_zero(), "{partition:?}");
        // A client that does not look at that asks the same.
        let refused = wait_for("an answer", || {
            let recovering = admin.recover_partition(partition);
            let refused = scene.runtime.block_on(recovering).unwrap_err();
            (!refused.is_retriable()).then_some(refused)
        });
        assert_eq!(refused.reason(), Reason::PolicyViolation);
        assert!(
            refused.to_string().contains("broker 3 sent a heartbeat"),
            "{refused}"
        );
    }
    scene.cluster.thaw(3).unwrap();
    wait_for_acks_in(&load, &places, 50);
    assert_eq!(findings(&scene, "PARTITION_RECOVERED"), []);
    load.judge(&lingering());
}

#[test]
fn a_partition_that_begins_again_survives_a_crash_at_any_moment() {
    let mut scene = Scene::steady(BROKERS);
    let places = topic(&scene);
    let admin = scene.admin();
    let load = scene.load(places.clone());
    wait_for_acks_in(&load, &places, 100);
    scene.cluster.kill(3).unwrap();
    let doomed = lost_with(&scene, &admin, &[3], 2);
    for partition in &doomed {
        recover(&scene, &admin, partition);
        let survivor = partition.survivor.as_ref().unwrap().broker;
        // Whether the new members are in a checkpoint by now is up to chance.
        scene.cluster.kill(survivor).unwrap();
        scene.cluster.start(survivor).unwrap();
    }
    wait_for_acks_in(&load, &places, 50);
    for broker in 1..3 {
        scene.cluster.kill(broker).unwrap();
        scene.cluster.start(broker).unwrap();
        wait_for_acks_in(&load, &places, 50);
    }
    scene.cluster.start(3).unwrap();
    wait_for_acks_in(&load, &places, 50);
    load.judge(&calm());
}

#[test]
fn one_of_two_replicas_that_lacks_unapplied_entries_is_given_up_by_the_command_that_health_names() {
    let mut scene = Scene::steady_with(without_checkpoints(setup()), BROKERS);
    let places = topic(&scene);
    let admin = scene.admin();
    let load = scene.load(places.clone());
    wait_for_acks_in(&load, &places, 100);
    let damaged = lose_unapplied_entries(&mut scene, 3, &places);
    assert_eq!(damaged, 2);
    scene.cluster.start(3).unwrap();
    let told = wait_for("findings", || {
        let mut told = findings(&scene, "LOG_DAMAGED");
        // A broker that has just started does not know the other replicas yet.
        told.retain(|finding| !finding.message.contains("look again in a moment"));
        (told.len() == damaged).then_some(told)
    });
    for finding in &told {
        assert_eq!(finding.state(), v1::HealthState::Critical);
        let names = [
            "`highwater cluster recover events`",
            "`highwater topic alter events -r 2`",
        ];
        assert!(
            names.iter().all(|name| finding.message.contains(name)),
            "{finding:?}"
        );
    }
    // The broker is up and reports its replicas as unusable, so no operator has to name it.
    wait_for("partitions that have lost broker 3 alone", || {
        let doomed = lost(&scene, &admin);
        let is_so = doomed.len() == damaged && doomed.iter().all(|at| at.lost == [3]);
        is_so.then_some(())
    });
    // A recovery is refused until the old leader has stepped down, so it may have to be repeated.
    wait_for("the recovery of both partitions", || {
        for partition in lost(&scene, &admin) {
            recover(&scene, &admin, &partition);
        }
        let described = scene.runtime.block_on(admin.topic("events")).ok()?;
        let mut partitions = described.partitions.iter();
        partitions.all(|at| !at.replicas.contains(&3)).then_some(())
    });
    wait_for_acks_in(&load, &places, 50);
    wait_for("replicas that can be made anew", || {
        let growing = admin.reassign(Reassignment::replication_factor("events", REPLICAS));
        scene.runtime.block_on(growing).ok()
    });
    wait_for("all replicas again", || {
        let told = ["PARTITION_RECOVERED", "LOG_DAMAGED"];
        let is_well = told
            .iter()
            .all(|reason| findings(&scene, reason).is_empty());
        is_well.then_some(())
    });
    wait_for_acks_in(&load, &places, 50);
    load.judge(&calm());
}

#[test]
fn a_recovery_that_meets_damage_is_not_reported_as_complete() {
    let mut scene = Scene::steady(BROKERS);
    let place = scene.topic_with("events", 1, REPLICAS, &[])[0];
    let client = client(&scene);
    let admin = client.admin();
    let described = scene.runtime.block_on(admin.topic("events"));
    let holders = described.unwrap().partitions[0].replicas.clone();
    let (survivor, gone) = (holders[0], holders[1]);
    let producer = {
        let _context = scene.runtime.enter();
        client.producer().build().unwrap()
    };
    // Too little for a checkpoint, so the recovery reads it again.
    send(&scene, &producer, &named("before", 3));
    scene.cluster.kill(gone).unwrap();
    let doomed = lost_with(&scene, &admin, &[gone], 1).remove(0);

    let data_dir = scene.cluster.broker(survivor).data_dir();
    let segment = files(data_dir, FileKind::Segment(place)).unwrap().remove(0);
    let bytes = fs::read(&segment).unwrap();
    let end = bytes.iter().rposition(|byte| *byte != 0).unwrap();
    let file = OpenOptions::new().write(true).open(segment).unwrap();
    file.write_all_at(&vec![0xff; end - 4096], 4096).unwrap();
    recover(&scene, &admin, &doomed);

    let complete = "a partition's recovery is complete";
    let log = wait_for("a second attempt", || {
        let log = scene.cluster.broker(survivor).log();
        let failures = log.matches("a partition cannot be recovered").count();
        (failures > 1 || log.contains(complete)).then_some(log)
    });
    assert!(!log.contains(complete), "{log}");
}

/// Sends records and waits until all are acknowledged. The offsets that they have.
fn send(scene: &Scene, producer: &Producer, values: &[String]) -> Vec<u64> {
    scene.runtime.block_on(async {
        let mut deliveries = Vec::new();
        for value in values {
            let record = Record::to("events").value(value);
            deliveries.push(producer.send(record).await.unwrap());
        }
        let mut offsets = Vec::new();
        for delivery in deliveries {
            offsets.push(delivery.await.unwrap().offset);
        }
        offsets
    })
}

/// The first `count` values of the partition.
fn values(scene: &Scene, client: &Client, count: usize) -> Vec<String> {
    scene.runtime.block_on(async {
        let consumer = client.consumer();
        let consumer = consumer.assign("events", 0, StartOffset::Earliest).build();
        let mut consumer = consumer.await.unwrap();
        let mut values = Vec::new();
        while values.len() < count {
            let record = consumer.recv().await.unwrap();
            values.push(String::from_utf8(record.value.unwrap().to_vec()).unwrap());
        }
        values
    })
}

fn named(what: &str, count: usize) -> Vec<String> {
    (0..count)
        .map(|number| format!("{what} {number}"))
        .collect()
}

#[test]
fn what_only_the_lost_majority_held_is_named_given_up_and_never_comes_back() {
    // With five controllers any two may be gone, though they are the majority of a partition.
    let setup = setup().set("cluster.controller_voters", 5);
    let mut scene = Scene::around(Cluster::started(&setup, 5).unwrap());
    let place = scene.topic("events", 1)[0];
    let (client, leader) = (client(&scene), scene.leader(place));
    let admin = client.admin();
    let described = scene.runtime.block_on(admin.topic("events"));
    let holders = described.unwrap().partitions[0].replicas.clone();
    let survivor = *holders.iter().find(|broker| **broker != leader).unwrap();
    let mut doomed = holders;
    doomed.retain(|broker| *broker != survivor);
    doomed.sort_unstable();

    let producer = {
        let _context = scene.runtime.enter();
        client.producer().build().unwrap()
    };
    let before = named("before", 30);
    send(&scene, &producer, &before);
    wait_for("everything on the survivor", || {
        held(&scene, survivor, place, Offset(30))
    });
    scene.cluster.kill(survivor).unwrap();
    assert_eq!(send(&scene, &producer, &named("lost", 20))[19], 49);
    for broker in &doomed {
        scene.cluster.kill(*broker).unwrap();
    }
    scene.cluster.start(survivor).unwrap();

    // The first broker asked may not know yet that the survivor is back.
    let lost = lost_with(&scene, &admin, &doomed, 1).remove(0);
    let left = lost.survivor.as_ref().unwrap();
    assert_eq!((left.broker, left.log_end_offset), (survivor, 30));
    recover(&scene, &admin, &lost);
    let log = scene.cluster.broker(survivor).log();
    assert!(log.contains("log_end_offset=30"), "{log}");

    // The producer hears of the loss once: what it sends comes after records that are not there.
    // Then it continues, far beyond the offsets of the lost records.
    let told = scene.runtime.block_on(async {
        let record = Record::to("events").value("not stored");
        producer.send(record).await.unwrap().await.unwrap_err()
    });
    assert_eq!(told.reason(), Reason::OutOfOrderSequenceNumber);
    assert!(told.is_definite(), "{told}");
    let after = named("after", 10);
    let first = send(&scene, &producer, &after)[0];
    assert!(first >= 30 + highwater_proto::loss::UNKNOWN_END_DISTANCE);
    for broker in &doomed {
        scene.cluster.start(*broker).unwrap();
    }
    wait_for("replicas that nothing places there", || {
        (findings(&scene, "UNKNOWN_REPLICA").len() == doomed.len()).then_some(())
    });
    let growing = admin.reassign(Reassignment::replication_factor("events", 3));
    scene.runtime.block_on(growing).unwrap();
    wait_for("all replicas again", || {
        let told = findings(&scene, "PARTITION_RECOVERED");
        told.is_empty().then_some(())
    });
    let more = named("more", 10);
    assert_eq!(send(&scene, &producer, &more)[9], first + 19);
    let expected = [before, after, more].concat();
    assert_eq!(values(&scene, &client, expected.len()), expected);
}
