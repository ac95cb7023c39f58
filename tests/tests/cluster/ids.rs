//! No producer id and no schema id is given out twice, whatever a cluster has lost. The tests of
//! restores are in `backup/new_cluster.rs`.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;

use highwater_client::schemas::{Definition, Format, SchemaId};
use highwater_client::{Client, Offset, Reason, Reassignment};
use highwater_kit::cluster::Cluster;
use highwater_kit::{eventually, until, wait_for};
use highwater_proto::PartitionIndex;
use highwater_tests::data_files::{FileKind, files};
use highwater_tests::stamp::Place;
use highwater_tests::workload::api::Api;

use crate::cluster::controller_damage::recover_from;
use crate::cluster::copies::{fork, stop_and_copy};
use crate::cluster::damage::{held, without_checkpoints};
use crate::cluster::recover::{client, lost_with, recover};
use crate::cluster::scene::{Scene, setup};

const SCHEMAS: &str = "__highwater_schemas";
/// No skip after a loss ends below this schema id.
pub(crate) const SKIPPED: u32 = 4_000_000;

pub(crate) async fn producer_id(broker: SocketAddr) -> i64 {
    let api = Api::new(broker);
    let (id, _) = eventually(async || api.init_producer().await.ok()).await;
    id.0
}

/// Registers a schema with this name in a subject of the same name, and returns its id.
pub(crate) async fn schema_id(client: &Client, name: &str) -> u32 {
    // A log gets its first segment when it has 4 KiB.
    let doc = "d".repeat(5_000);
    let text = format!(r#"{{"type":"record","name":"{name}","doc":"{doc}","fields":[]}}"#);
    let schema = Definition::new(Format::Avro, text);
    let schemas = client.schemas();
    eventually(async || schemas.register(name, &schema).await.ok())
        .await
        .id
}

impl Scene {
    fn single() -> Self {
        Self::around(Cluster::started(&without_checkpoints(setup()), 1).unwrap())
    }

    fn producer_id(&self) -> i64 {
        let address = self.cluster.broker(1).address();
        self.runtime.block_on(producer_id(address))
    }

    fn schema_id(&self, name: &str) -> u32 {
        self.runtime.block_on(schema_id(&client(self), name))
    }

    /// The partition of the schema log, and the brokers of its replicas.
    fn schema_log(&self) -> (Place, Vec<u32>) {
        let admin = self.admin();
        let topic = wait_for("the schema log", || {
            self.runtime.block_on(admin.topic(SCHEMAS)).ok()
        });
        let place = Place {
            topic: topic.id,
            partition: PartitionIndex(0),
        };
        (place, topic.partitions[0].replicas.clone())
    }

    /// Asks one broker for the subjects, and for a schema by its id.
    fn assert_has_forgotten(&self, broker: u32, id: u32, kept: &[&str]) {
        let address = self.cluster.broker(broker).address();
        // The client gets this broker, whichever one it wants.
        let connector = tower::service_fn(move |_| async move {
            let stream = tokio::net::TcpStream::connect(address).await;
            stream.map(hyper_util::rt::TokioIo::new)
        });
        self.runtime.block_on(async {
            let builder = Client::builder().connector(connector);
            let client = builder.connect(&address.to_string()).await.unwrap();
            let schemas = client.schemas();
            let versions = eventually(async || schemas.versions(None).await.ok()).await;
            let listed = versions.iter().filter(|version| !version.is_deleted);
            let subjects: Vec<_> = listed.map(|version| version.subject.as_str()).collect();
            assert_eq!(subjects, kept, "at broker {broker}");
            let error = schemas.schema(SchemaId::Number(id)).await.unwrap_err();
            assert_eq!(error.reason(), Reason::ResourceNotFound);
        });
    }

    /// Damages the entry of stopped broker 1 that holds `content`, and accepts the loss.
    fn damage_and_repair(&self, kind: FileKind, content: &str) {
        let broker = self.cluster.broker(1);
        let data_dir = broker.data_dir().to_str().unwrap();
        let repair = || {
            let arguments = ["repair", "--data-dir", data_dir, "--accept-loss", "--yes"];
            let done = broker.run(&arguments).unwrap();
            assert!(done.status.success(), "{done:?}");
            done.stdout
        };
        // Opening the directory moves the entries from the journal into the segments.
        repair();
        for segment in files(broker.data_dir(), kind).unwrap() {
            let mut bytes = fs::read(&segment).unwrap();
            let mut windows = bytes.windows(content.len());
            if let Some(at) = windows.position(|window| window == content.as_bytes()) {
                bytes[at] ^= 1;
                fs::write(&segment, bytes).unwrap();
            }
        }
        let report = repair();
        assert!(report.contains("are lost"), "{report}");
    }
}

/// Lets `continue_copy` prepare two copies of a stopped broker. The original and both copies then
/// give out different producer ids.
fn assert_distinct_producer_ids(continue_copy: impl Fn(&Scene)) {
    let mut original = Scene::single();
    let mut ids = vec![original.producer_id()];
    let mut copies = Vec::new();
    for _ in 0..2 {
        copies.push(stop_and_copy(&mut original));
        original.cluster.start(1).unwrap();
    }
    ids.push(original.producer_id());
    original.cluster.kill(1).unwrap();
    for mut copy in copies {
        continue_copy(&copy);
        copy.cluster.start(1).unwrap();
        ids.push(copy.producer_id());
    }
    let distinct: BTreeSet<_> = ids.iter().collect();
    assert_eq!(distinct.len(), ids.len(), "{ids:?}");
}

#[test]
fn two_forks_of_one_copy_give_out_different_producer_ids() {
    assert_distinct_producer_ids(|copy| drop(fork(copy, &[1], &[])));
}

#[test]
fn two_recoveries_of_one_controller_give_out_different_producer_ids() {
    assert_distinct_producer_ids(|copy| drop(recover_from(copy, 1)));
}

#[test]
fn a_repaired_controller_gives_out_no_producer_id_of_its_lost_entries() {
    let mut scene = Scene::single();
    for number in 0..20 {
        scene.topic_with(&format!("{number:0>200}"), 1, 1, &[]);
    }
    scene.topic_with("in-one-entry", 1, 1, &[]);
    let lost = scene.producer_id();
    let copy = stop_and_copy(&mut scene);
    let mut ids = BTreeSet::from([lost]);
    for mut scene in [scene, copy] {
        scene.damage_and_repair(FileKind::Controller, "in-one-entry");
        scene.cluster.start(1).unwrap();
        ids.insert(scene.producer_id());
    }
    assert_eq!(ids.len(), 3, "{ids:?}");
}

#[test]
fn a_registry_that_a_recovered_controller_has_forgotten_does_not_begin_at_id_1() {
    let mut original = Scene::single();
    let mut earlier = stop_and_copy(&mut original);
    original.cluster.start(1).unwrap();
    assert_eq!(original.schema_id("Lost"), 1);
    original.cluster.kill(1).unwrap();
    recover_from(&earlier, 1);
    earlier.cluster.start(1).unwrap();
    let id = earlier.schema_id("New");
    assert!(id > SKIPPED, "{id}");
    assert_eq!(earlier.schema_id("Next"), id + 1);
}

#[test]
fn a_repaired_schema_log_skips_ids() {
    let mut scene = Scene::single();
    assert_eq!([scene.schema_id("Kept"), scene.schema_id("Lost")], [1, 2]);
    let (place, _) = scene.schema_log();
    scene.cluster.kill(1).unwrap();
    scene.damage_and_repair(FileKind::Segment(place), "Lost");
    scene.cluster.start(1).unwrap();
    scene.assert_has_forgotten(1, 2, &["Kept"]);
    let id = scene.schema_id("New");
    assert!(id > SKIPPED, "{id}");
}

#[test]
fn a_recovered_schema_log_skips_ids_and_every_broker_forgets_what_it_has_lost() {
    // With five controllers any two may be gone, though they are the majority of a partition.
    let mut scene = Scene::steady_with(setup().set("cluster.controller_voters", 5), 5);
    assert_eq!(scene.schema_id("Kept"), 1);
    let (place, mut doomed) = scene.schema_log();
    let survivor = doomed.pop().unwrap();
    wait_for("the schema on the survivor", || {
        held(&scene, survivor, place, Offset(3))
    });
    scene.cluster.kill(survivor).unwrap();
    assert_eq!(scene.schema_id("Lost"), 2);
    let mut others: Vec<_> = scene.cluster.numbers().collect();
    others.retain(|broker| *broker != survivor && !doomed.contains(broker));
    for broker in &others {
        scene.assert_has_forgotten(*broker, 3, &["Kept", "Lost"]);
    }
    for broker in &doomed {
        scene.cluster.kill(*broker).unwrap();
    }
    scene.cluster.start(survivor).unwrap();
    let admin = scene.admin();
    recover(&scene, &admin, &lost_with(&scene, &admin, &doomed, 1)[0]);

    // One of them looks before the next change, and the other only after it.
    scene.assert_has_forgotten(others[0], 2, &["Kept"]);
    let id = scene.schema_id("New");
    assert!(id > SKIPPED, "{id}");
    scene.assert_has_forgotten(others[1], 2, &["Kept", "New"]);
    assert_eq!(scene.schema_id("Next"), id + 1);
}

#[test]
fn a_schema_log_without_any_replica_restarts_empty_and_skips_ids() {
    let mut scene = Scene::steady_with(setup().set("cluster.controller_voters", 5), 5);
    assert_eq!(scene.schema_id("Lost"), 1);
    let admin = scene.admin();
    scene.runtime.block_on(async {
        let shrinking = Reassignment::replication_factor(SCHEMAS, 2);
        admin.reassign(shrinking).await.unwrap();
        until("two replicas", async || {
            let moves = admin.reassignments(Some(SCHEMAS)).await;
            moves.is_ok_and(|moves| moves.is_empty())
        })
        .await;
    });
    let (_, holders) = scene.schema_log();
    for broker in &holders {
        scene.cluster.kill(*broker).unwrap();
    }
    for broker in &holders {
        scene.replace(&admin, *broker);
    }
    let lost = wait_for("a replica to restart on", || {
        let mut lost = scene.runtime.block_on(admin.lost_partitions(&[])).ok()?;
        lost.pop().filter(|partition| partition.survivor.is_some())
    });
    recover(&scene, &admin, &lost);
    scene.assert_has_forgotten(1, 1, &[]);
    let id = scene.schema_id("New");
    assert!(id > SKIPPED, "{id}");
}
