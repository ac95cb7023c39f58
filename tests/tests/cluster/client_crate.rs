//! The client crate's producer and consumer while brokers are killed and frozen.

use highwater_tests::checker::Circumstances;
use highwater_tests::stamp::Place;
use highwater_tests::workload::{Load, Sizes};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::cluster::scene::{BROKERS, Scene, calm, lingering, rounds};

/// New records that each partition must take during a fault.
const RECORDS: u64 = 100;

fn start(scene: &Scene, places: Vec<Place>) -> Load {
    let addresses = scene.cluster.addresses();
    let load = Load::new(
        scene.runtime.handle(),
        addresses,
        places,
        Sizes::SINGLE_RECORDS,
    );
    load.client_crate("events").unwrap()
}

fn finish(load: Load, circumstances: &Circumstances) {
    load.wait_for_acks(500).unwrap();
    let (summary, _) = load.judge(circumstances);
    summary.assert_all_delivered();
}

#[test]
fn the_client_crate_goes_on_by_itself_when_any_broker_is_killed() {
    let mut scene = Scene::new();
    let places = scene.topic("events", 3);
    let load = start(&scene, places);
    let mut random = StdRng::seed_from_u64(5);
    for _ in 0..rounds(1) {
        load.wait_for_acks(random.random_range(100..500)).unwrap();
        let victim = random.random_range(1..=BROKERS);
        scene.cluster.kill(victim).unwrap();
        load.wait_for_deliveries(RECORDS).unwrap();
        scene.cluster.start(victim).unwrap();
    }
    finish(load, &calm());
}

#[test]
fn the_client_crate_goes_on_by_itself_when_brokers_are_restarted_in_turn() {
    let mut scene = Scene::new();
    let places = scene.topic("events", 3);
    let load = start(&scene, places);
    for number in scene.cluster.numbers() {
        load.wait_for_acks(300).unwrap();
        load.hurry_during(|| scene.cluster.terminate(number).unwrap());
        load.wait_for_deliveries(RECORDS).unwrap();
        scene.cluster.start(number).unwrap();
    }
    finish(load, &calm());
}

#[test]
fn the_client_crate_leaves_a_frozen_leader() {
    let scene = Scene::new();
    let places = scene.topic("events", 3);
    let load = start(&scene, places.clone());
    load.wait_for_acks(500).unwrap();
    let leader = scene.leader(places[0]);
    scene.cluster.freeze(leader).unwrap();
    load.wait_for_deliveries(RECORDS).unwrap();
    scene.cluster.thaw(leader).unwrap();
    finish(load, &lingering());
}
