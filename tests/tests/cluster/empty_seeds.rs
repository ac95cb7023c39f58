//! Seeds that lost their disks, while another broker still holds the cluster.

use std::fs;

use highwater_client::{Admin, Client, Reassignment, Record, StartOffset};
use highwater_kit::cluster::Cluster;
use highwater_kit::wait_for;

use crate::cluster::controller_damage::{offline_recover, reasons};
use crate::cluster::recover::recover;
use crate::cluster::scene::{Scene, setup};

/// The seeds. Broker 4 came later.
const SEEDS: [u32; 3] = [1, 2, 3];
const RECORDS: usize = 100;

/// A cluster whose last broker is no seed and has a replica of everything.
fn with_a_fourth() -> Scene {
    let mut cluster = Cluster::new(&setup(), 4).unwrap();
    let seeds = SEEDS.map(|seed| format!("{seed}@{}", cluster.network().door(seed)));
    for broker in cluster.numbers() {
        set_seeds(&mut cluster, broker, &seeds.join(","));
        cluster.spawn(broker).unwrap();
    }
    cluster.wait_ready().unwrap();
    Scene::around(cluster)
}

fn set_seeds(cluster: &mut Cluster, broker: u32, seeds: &str) {
    let set = cluster.change(broker, |broker| {
        broker.set("cluster.seeds", format!("{seeds:?}"));
        Ok(())
    });
    set.unwrap();
}

/// Starts the seeds with empty data directories.
fn lose_seeds(scene: &mut Scene) {
    for seed in SEEDS {
        scene.cluster.kill(seed).unwrap();
        fs::remove_dir_all(scene.cluster.broker(seed).data_dir()).unwrap();
    }
    for seed in SEEDS {
        scene.cluster.spawn(seed).unwrap();
    }
}

fn client_of(scene: &Scene, broker: u32) -> Client {
    let address = scene.cluster.broker(broker).address().to_string();
    scene.runtime.block_on(Client::connect(&address)).unwrap()
}

/// Makes a topic with a replica on each broker, and records in it.
fn fill(scene: &Scene) -> Vec<String> {
    let client = client_of(scene, 1);
    let admin = client.admin();
    scene.topic_with("events", 1, 4, &[]);
    let values: Vec<_> = (0..RECORDS)
        .map(|number| format!("record {number}"))
        .collect();
    scene.runtime.block_on(async {
        let producer = client.producer().build().unwrap();
        for value in &values {
            let record = Record::to("events").value(value);
            producer.send(record).await.unwrap().await.unwrap();
        }
    });
    scene.until_in_sync(&admin, "events", 4);
    values
}

fn values(scene: &Scene, client: &Client) -> Vec<String> {
    scene.runtime.block_on(async {
        let consumer = client.consumer();
        let consumer = consumer.assign("events", 0, StartOffset::Earliest).build();
        let mut consumer = consumer.await.unwrap();
        let mut values = Vec::new();
        while values.len() < RECORDS {
            let record = consumer.recv().await.unwrap();
            values.push(String::from_utf8(record.value.unwrap().to_vec()).unwrap());
        }
        values
    })
}

/// Lets partitions begin again that lost their majority.
fn recover_partitions(scene: &Scene, admin: &Admin) {
    let lost = wait_for("partitions without a leader", || {
        let lost = scene.runtime.block_on(admin.lost_partitions(&[])).ok()?;
        (!lost.is_empty()).then_some(lost)
    });
    for partition in &lost {
        recover(scene, admin, partition);
    }
}

#[test]
fn seeds_that_come_back_empty_found_nothing_beside_the_cluster_and_find_back_into_it() {
    let mut scene = with_a_fourth();
    let records = fill(&scene);
    lose_seeds(&mut scene);
    for seed in SEEDS {
        wait_for("a seed that names the cluster", || {
            let log = scene.cluster.broker(seed).log();
            log.contains("and broker 4 of cluster").then_some(())
        });
    }
    for seed in SEEDS {
        let log = scene.cluster.broker(seed).log();
        let this_run = log.rsplit("--- start ").next().unwrap();
        assert!(!this_run.contains("cluster bootstrapped"), "{this_run}");
    }

    // The documented recovery: the controllers are permanently lost, and so are
    // three of four disks.
    for broker in scene.cluster.numbers() {
        scene.cluster.kill(broker).unwrap();
    }
    offline_recover(&scene, 4, &["--accept-loss", "--yes"]).unwrap();
    let seeds = format!("4@{}", scene.cluster.network().door(4));
    for broker in scene.cluster.numbers() {
        set_seeds(&mut scene.cluster, broker, &seeds);
    }
    scene.cluster.start(4).unwrap();
    let client = client_of(&scene, 4);
    let admin = client.admin();
    for seed in SEEDS {
        scene.replace(&admin, seed);
    }
    recover_partitions(&scene, &admin);
    wait_for("replicas that can be made anew", || {
        let growing = admin.reassign(Reassignment::replication_factor("events", 3));
        scene.runtime.block_on(growing).ok()
    });
    scene.until_in_sync(&admin, "events", 3);
    assert_eq!(values(&scene, &client_of(&scene, 1)), records);
}

#[test]
fn two_clusters_where_there_should_be_one_are_told_by_both() {
    let mut scene = with_a_fourth();
    // No other broker can hear broker 4.
    scene.cluster.network().isolate(4);
    lose_seeds(&mut scene);
    scene.cluster.wait_ready().unwrap();
    scene.cluster.network().heal();
    for broker in [1, 4] {
        wait_for("a finding", || {
            reasons(&scene, broker)
                .contains("OTHER_CLUSTER")
                .then_some(())
        });
    }
}
