//! The client crate's producer and consumer while brokers are killed and frozen.

use highwater_tests::checker::{Circumstances, judge};
use highwater_tests::workload::client_run::{ClientRun, MAX_ON_THEIR_WAY};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use crate::cluster::scene::{BROKERS, Scene, calm, lingering, rounds};

/// When so many records are acknowledged, every partition has its leader again.
const MORE_THAN_ON_THEIR_WAY: u64 = 2 * MAX_ON_THEIR_WAY as u64;

fn finish(run: ClientRun<'_>, circumstances: &Circumstances) {
    run.wait_for_acks(500).unwrap();
    let (history, finals) = run.finish().unwrap();
    let summary = judge(&history, &finals, circumstances);
    assert_eq!(summary.unknown, 0, "every record was delivered: {summary}");
    assert_eq!(summary.acked, summary.final_records, "{summary}");
}

#[test]
fn the_client_crate_goes_on_by_itself_when_any_broker_is_killed() {
    let mut scene = Scene::new();
    let places = scene.topic("events", 3);
    let addresses = scene.cluster.addresses();
    let run = ClientRun::start(&scene.runtime, addresses, "events", places).unwrap();
    let mut random = StdRng::seed_from_u64(5);
    for _ in 0..rounds(1) {
        run.wait_for_acks(random.random_range(100..500)).unwrap();
        let victim = random.random_range(1..=BROKERS);
        scene.cluster.kill(victim).unwrap();
        run.wait_for_acks(MORE_THAN_ON_THEIR_WAY).unwrap();
        scene.cluster.start(victim).unwrap();
    }
    finish(run, &calm());
}

#[test]
fn the_client_crate_goes_on_by_itself_when_brokers_are_restarted_in_turn() {
    let mut scene = Scene::new();
    let places = scene.topic("events", 3);
    let addresses = scene.cluster.addresses();
    let run = ClientRun::start(&scene.runtime, addresses, "events", places).unwrap();
    for number in scene.cluster.numbers() {
        run.wait_for_acks(300).unwrap();
        scene.cluster.terminate(number).unwrap();
        run.wait_for_acks(MORE_THAN_ON_THEIR_WAY).unwrap();
        scene.cluster.start(number).unwrap();
    }
    finish(run, &calm());
}

#[test]
fn the_client_crate_leaves_a_frozen_leader() {
    let scene = Scene::new();
    let places = scene.topic("events", 3);
    let addresses = scene.cluster.addresses();
    let run = ClientRun::start(&scene.runtime, addresses, "events", places.clone()).unwrap();
    run.wait_for_acks(500).unwrap();
    let leader = scene.leader(places[0]);
    scene.cluster.freeze(leader).unwrap();
    run.wait_for_acks(MORE_THAN_ON_THEIR_WAY).unwrap();
    scene.cluster.thaw(leader).unwrap();
    finish(run, &lingering());
}
