//! The client crate's producer and consumer while the broker is killed.

use highwater_tests::checker::Circumstances;
use highwater_tests::workload::{Load, Sizes};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::faults::scene::{Scene, rounds, setup};

#[test]
fn the_client_crate_delivers_each_record_once_and_in_order_over_kills() {
    let mut scene = Scene::new(setup().tiny());
    let places = scene.topic("events", 3, &[("segment.bytes", "65536")]);
    let addresses = vec![scene.broker.address()];
    let load = Load::new(
        scene.runtime.handle(),
        addresses,
        places,
        Sizes::SINGLE_RECORDS,
    );
    let load = load.client_crate("events").unwrap();
    let mut random = StdRng::seed_from_u64(5);
    for _ in 0..rounds(4) {
        load.wait_for_acks(random.random_range(100..1_000)).unwrap();
        scene.broker.kill().unwrap();
        scene.broker.start().unwrap();
    }
    load.wait_for_acks(500).unwrap();
    let (summary, _) = load.judge(&Circumstances::default());
    summary.assert_all_delivered();
}
