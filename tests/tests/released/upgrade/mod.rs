//! A cluster is upgraded from the last release to this build while programs use it, one broker
//! after the other, and is downgraded again.
//!
//! `tests/tests/released/upgrade/run` builds the programs of the release and runs this. Where they
//! are already, `RELEASES` names their folder; without it the tests are skipped, and say so.

mod readers;
mod scene;
mod wanderer;

use std::path::Path;

use highwater_client::NewTopic;
use highwater_kit::{eventually, until};
use highwater_proto::Reason;
use highwater_tests::checker::Circumstances;
use highwater_tests::workload::{Load, Sizes};
use readers::Readers;
use scene::{Scene, Version};
use wanderer::Wanderer;

const TOPIC: &str = "orders";
const PARTITIONS: u32 = 4;
/// New records for each partition before and during each broker's absence.
const RECORDS: u64 = 300;

/// Brokers that run the release; `None` if its programs are not there.
fn released_cluster() -> Option<Scene> {
    let releases = std::env::var_os("RELEASES");
    if releases.is_none() {
        highwater_kit::skip(
            "no programs of a release: tests/tests/released/upgrade/run builds them",
        );
    }
    releases.map(|folder| Scene::new(Path::new(&folder).join(super::releases::LAST)))
}

#[test]
fn a_rolling_upgrade_and_a_rolling_downgrade_lose_nothing() {
    let Some(mut scene) = released_cluster() else {
        return;
    };
    let places = scene.topic(TOPIC, PARTITIONS);
    let addresses = scene.cluster.addresses();
    let load = Load::new(
        scene.runtime.handle(),
        addresses,
        places,
        Sizes::SINGLE_RECORDS,
    );
    let load = load.client_crate(TOPIC).unwrap();
    let mut readers = Readers::start(&scene);
    let wanderer = Wanderer::new(&scene);
    assert_eq!(scene.feature_level(), 1);

    for version in [Version::Today, Version::Released] {
        for number in scene.cluster.numbers() {
            load.wait_for_deliveries(RECORDS).unwrap();
            load.hurry_during(|| scene.cluster.terminate(number).unwrap());
            load.wait_for_deliveries(RECORDS).unwrap();
            scene.start(number, version);
            readers.catch_up(load.history().note(|ledger| ledger.acked_records()));
            wanderer.send_to(number);
            wanderer.assert_arrives_at(number);
            // The controller's current leader writes what the others must understand.
            let step = format!("{version:?}-{number}");
            scene.topic(&step, 1);
            scene.compacted_topic(1, &format!("table-{step}")).unwrap();
            scene.transact(1, "teller").unwrap();
            assert_eq!(scene.feature_level(), 9);
        }
    }

    load.wait_for_deliveries(RECORDS).unwrap();
    let (summary, finals) = load.judge(&Circumstances::default());
    summary.assert_all_delivered();

    readers.catch_up(summary.final_records);
    readers.leave();
    let ends: Vec<_> = finals.iter().map(|log| log.high_watermark.0).collect();
    for group in readers::GROUPS {
        assert_eq!(scene.committed(group), ends, "{group} has read everything");
    }
}

#[test]
fn the_release_opens_directories_that_this_build_left_with_a_kill() {
    let Some(mut scene) = released_cluster() else {
        return;
    };
    for number in scene.cluster.numbers() {
        scene.cluster.terminate(number).unwrap();
        scene.start(number, Version::Today);
    }
    scene.topic(TOPIC, 1);
    let lengths = [1, 200_000, 2, 200_000, 3];
    scene.send(TOPIC, &lengths);
    for number in scene.cluster.numbers() {
        scene.cluster.kill(number).unwrap();
    }
    scene.start_all(Version::Released);
    assert_eq!(scene.read(TOPIC, lengths.len()), lengths);
}

#[test]
fn the_upgrade_command_waits_for_the_last_broker_and_then_keeps_the_release_out() {
    let Some(mut scene) = released_cluster() else {
        return;
    };
    for number in [3, 2, 1] {
        let refusal = scene.upgrade().unwrap_err();
        assert_eq!(refusal.reason(), Reason::Unsupported, "{refusal}");
        assert_eq!(scene.runtime.block_on(scene.find_upgrade_advice()), None);
        scene.cluster.terminate(number).unwrap();
        scene.start(number, Version::Today);
    }
    let advice = scene
        .runtime
        .block_on(eventually(async || scene.find_upgrade_advice().await));
    assert!(advice.contains("highwater cluster upgrade"), "{advice}");
    assert_eq!(scene.feature_level(), 9);
    // The release would ignore this config.
    let events = NewTopic::new("events").config(
        "confluent.value.subject.name.strategy",
        "io.confluent.kafka.serializers.subject.RecordNameStrategy",
    );
    let refusal = scene.create_at(1, events.clone()).unwrap_err();
    assert!(
        refusal.to_string().contains("needs feature level 10"),
        "{refusal}"
    );

    assert_eq!(scene.upgrade().unwrap(), 10);
    scene
        .runtime
        .block_on(until("the end of the finding", async || {
            scene.find_upgrade_advice().await.is_none()
        }));
    scene.create_at(1, events).unwrap();

    scene.cluster.terminate(2).unwrap();
    let refusal = format!("{:#}", scene.try_start(2, Version::Released).unwrap_err());
    assert!(
        refusal.contains("version 10") || refusal.contains("feature level 10"),
        "{refusal}"
    );
    scene.start(2, Version::Today);
    scene.compacted_topic(2, "table").unwrap();
    assert_eq!(scene.feature_level(), 10);
}
