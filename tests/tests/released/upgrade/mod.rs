//! A cluster is upgraded from a release to this build while programs use it, one broker after the
//! other, and goes back again.
//!
//! `tests/tests/released/upgrade/run` builds the programs of the releases and runs this. Where
//! they are already, `RELEASES` names their folder; without it the tests are skipped, and say so.

mod readers;
mod scene;
mod wanderer;

use std::path::Path;

use highwater_proto::Reason;
use highwater_tests::checker::{Circumstances, judge};
use highwater_tests::workload::client_run::ClientRun;
use readers::Readers;
use scene::{Scene, Version};
use wanderer::Wanderer;

const TOPIC: &str = "orders";
const PARTITIONS: u32 = 4;
/// More than the producer has on its way: every partition has its leader again.
const RECORDS: u64 = 2_500;

/// Knows feature level 1.
const FIRST_RELEASE: &str = "a34dbf8";
/// Knows feature level 3.
const SECOND_RELEASE: &str = "0f0b87e1";

/// Brokers that run the release; `None` if its programs are not there.
fn released_cluster(release: &str) -> Option<Scene> {
    let releases = std::env::var_os("RELEASES");
    if releases.is_none() {
        highwater_tests::skip(
            "no programs of a release: tests/tests/released/upgrade/run builds them",
        );
    }
    releases.map(|folder| Scene::new(Path::new(&folder).join(release)))
}

#[test]
fn a_rolling_upgrade_from_the_first_release_and_the_way_back_lose_nothing() {
    if let Some(scene) = released_cluster(FIRST_RELEASE) {
        roll_forth_and_back(scene, |_, _| {});
    }
}

#[test]
fn a_rolling_upgrade_from_the_second_release_and_the_way_back_lose_nothing() {
    let Some(scene) = released_cluster(SECOND_RELEASE) else {
        return;
    };
    scene.transact(1, "teller").unwrap();
    assert_eq!(scene.feature_level(), 3);
    roll_forth_and_back(scene, |scene, step| {
        scene.compacted_topic(1, &format!("table-{step}")).unwrap();
        scene.transact(1, "teller").unwrap();
    });
}

/// `use_features` is called after each restart, with a name for that step.
fn roll_forth_and_back(mut scene: Scene, use_features: impl Fn(&Scene, &str)) {
    let places = scene.topic(TOPIC, PARTITIONS);
    let runtime = scene.runtime.clone();
    let run = ClientRun::start(&runtime, scene.cluster.addresses(), TOPIC, places).unwrap();
    let mut readers = Readers::start(&scene);
    let wanderer = Wanderer::new(&scene);
    let level = scene.feature_level();

    for version in [Version::Today, Version::Released] {
        for number in scene.cluster.numbers() {
            run.wait_for_acks(RECORDS).unwrap();
            scene.cluster.terminate(number).unwrap();
            run.wait_for_acks(RECORDS).unwrap();
            scene.start(number, version);
            readers.catch_up(run.history().note(|ledger| ledger.acked_records()));
            wanderer.send_to(number);
            // In both releases, the only voter that a move leaves can go on following the leader
            // that has removed itself, until a restart.
            if matches!(version, Version::Released) && !wanderer.arrives() {
                scene.cluster.terminate(number).unwrap();
                scene.start(number, version);
            }
            wanderer.assert_arrives_at(number);
            // The controller's current leader writes what the others must understand.
            let step = format!("{version:?}-{number}");
            scene.topic(&step, 1);
            use_features(&scene, &step);
            assert_eq!(scene.feature_level(), level, "it rises by itself");
        }
    }

    run.wait_for_acks(RECORDS).unwrap();
    let (history, finals) = run.finish().unwrap();
    let summary = judge(&history, &finals, &Circumstances::default());
    assert_eq!(summary.unknown, 0, "every record was delivered: {summary}");
    assert_eq!(summary.acked, summary.final_records, "{summary}");

    readers.catch_up(summary.final_records);
    readers.leave();
    let ends: Vec<_> = finals.iter().map(|log| log.high_watermark.0).collect();
    for group in readers::GROUPS {
        assert_eq!(scene.committed(group), ends, "{group} has read everything");
    }
}

#[test]
fn large_batches_keep_a_release_out_only_until_a_clean_stop() {
    for release in [FIRST_RELEASE, SECOND_RELEASE] {
        let Some(mut scene) = released_cluster(release) else {
            return;
        };
        for number in scene.cluster.numbers() {
            scene.cluster.terminate(number).unwrap();
            scene.start(number, Version::Today);
        }
        scene.topic(TOPIC, 1);
        let lengths = [1, 200_000, 2, 200_000, 3];
        scene.send(TOPIC, &lengths);
        // Two of the three have all records.
        let mut refusals = 0;
        for number in scene.cluster.numbers() {
            scene.cluster.kill(number).unwrap();
        }
        for number in scene.cluster.numbers() {
            let identity =
                std::fs::read(scene.cluster.broker(number).data_dir().join("identity")).unwrap();
            if identity[9] == 1 {
                let refusal = scene.try_start(number, Version::Released).unwrap_err();
                assert!(
                    format!("{refusal:#}").contains("version 257"),
                    "{refusal:#}"
                );
                refusals += 1;
            }
        }
        assert!(refusals >= 2);
        scene.start_all(Version::Today);
        scene.send(TOPIC, &lengths);
        for number in scene.cluster.numbers() {
            scene.cluster.terminate(number).unwrap();
        }
        scene.start_all(Version::Released);
        assert_eq!(scene.read(TOPIC, 10), [lengths; 2].concat());
    }
}

#[test]
fn a_new_feature_waits_for_the_last_broker_and_then_keeps_the_release_out() {
    let Some(mut scene) = released_cluster(FIRST_RELEASE) else {
        return;
    };
    // Broker 1 leads the controller, so it drops the levels from the others' registrations.
    for number in [3, 2, 1] {
        let refusal = scene.compacted_topic(3, "table").unwrap_err();
        assert_eq!(refusal.reason(), Reason::Unsupported, "{refusal}");
        scene.cluster.terminate(number).unwrap();
        scene.start(number, Version::Today);
    }
    assert_eq!(scene.feature_level(), 1);
    scene.compacted_topic(3, "table").unwrap();

    scene.cluster.terminate(2).unwrap();
    let refusal = format!("{:#}", scene.try_start(2, Version::Released).unwrap_err());
    assert!(
        refusal.contains("version 2") || refusal.contains("feature level 2"),
        "{refusal}"
    );
    scene.start(2, Version::Today);
    scene.compacted_topic(2, "another").unwrap();
    assert_eq!(scene.feature_level(), 2);
}

#[test]
fn transactions_are_refused_until_the_last_broker_is_upgraded() {
    let Some(mut scene) = released_cluster(FIRST_RELEASE) else {
        return;
    };
    for number in [3, 2] {
        scene.cluster.terminate(number).unwrap();
        scene.start(number, Version::Today);
    }
    // The ids spread over the coordinators. Those on broker 1 refuse in the words of the release.
    let refusals = Vec::from_iter((0..16).map(|number| {
        let refusal = scene.transact(2, &format!("teller-{number}")).unwrap_err();
        assert_eq!(refusal.reason(), Reason::Unsupported, "{refusal}");
        refusal.to_string()
    }));
    let advice = "a transaction needs feature level 3, and broker 1 runs a version without it";
    let is_advised = refusals.iter().any(|refusal| refusal.contains(advice));
    assert!(is_advised, "{refusals:#?}");
    assert_eq!(scene.feature_level(), 1);

    scene.cluster.terminate(1).unwrap();
    scene.start(1, Version::Today);
    scene.transact(2, "teller-0").unwrap();
    assert_eq!(scene.feature_level(), 3);
}
