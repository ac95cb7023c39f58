//! More written partitions than the process may have files.

use highwater_client::{Client, Record};

use crate::faults::scene::{Scene, setup};

const OPEN_FILES: usize = 256;
const PARTITIONS: u32 = 400;

#[test]
fn partitions_leave_handles_for_connections_and_store_their_records() {
    let mut scene = Scene::new(setup().environment("OPEN_FILES", OPEN_FILES.to_string()));
    let places = scene.topic("wide", PARTITIONS, &[]);
    let address = scene.broker.address().to_string();
    for _ in 0..2 {
        // Each round needs a new connection.
        scene.runtime.block_on(async {
            let client = Client::connect(address.as_str()).await.unwrap();
            let producer = client.producer().build().unwrap();
            let mut deliveries = Vec::new();
            for partition in 0..PARTITIONS {
                let record = Record::to("wide").partition(partition).value("v");
                deliveries.push(producer.send(record).await.unwrap());
            }
            for delivery in deliveries {
                delivery.await.unwrap();
            }
        });
    }
    let handles = format!("/proc/{}/fd", scene.broker.process_id().unwrap());
    let handles = std::fs::read_dir(handles).unwrap().count();
    assert!(handles < OPEN_FILES * 3 / 4, "{handles} handles are open");
    let log = scene.broker.log();
    assert!(!log.contains("cannot be accepted"), "{log}");
    scene.broker.kill().unwrap();
    scene.broker.start().unwrap();
    for place in places {
        assert_eq!(scene.call(|| scene.api.latest(place)).unwrap().0, 2);
    }
}
