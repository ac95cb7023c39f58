//! Replicas move, and brokers come and go, while records go in and out and brokers are killed.

use highwater_client::{Admin, Moves, Reason, Reassignment};
use highwater_kit::cluster::Cluster;
use highwater_kit::{quick_or_thorough, wait_for};
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use crate::cluster::scene::{Scene, calm, rounds, setup, wait_for_acks_in};

const TOPIC: &str = "events";
/// One more than replicas, so that there is somewhere to go.
const BROKERS: u32 = 4;

fn scene() -> Scene {
    Scene::around(Cluster::started(&setup().direct(), BROKERS).unwrap())
}

impl Scene {
    /// Waits until nothing moves any more.
    fn until_moved(&self, admin: &Admin) {
        wait_for("the end of all moves", || {
            let moves = self.runtime.block_on(admin.reassignments(None));
            moves.ok().filter(Vec::is_empty)
        });
    }

    /// Begins moves, however often that takes on a busy machine.
    pub(crate) fn begin_moves(&self, admin: &Admin, moves: &Moves) {
        wait_for("moves to begin", || {
            let moving = admin.reassign(moves.clone());
            match self.runtime.block_on(moving) {
                Ok(_) => Some(()),
                // An earlier try of which nothing was heard.
                Err(error) if error.reason() == Reason::ReassignmentInProgress => Some(()),
                Err(error) if error.is_retriable() => None,
                Err(error) => panic!("{error}"),
            }
        });
    }

    fn replicas(&self, admin: &Admin, partition: u32) -> Vec<u32> {
        let described = wait_for("the topic's replicas", || {
            self.runtime.block_on(admin.topic(TOPIC)).ok()
        });
        let mut partitions = described.partitions.into_iter();
        let found = partitions.find(|one| one.partition == partition);
        found.unwrap().replicas
    }
}

#[test]
fn moves_end_whoever_is_killed_meanwhile() {
    let mut scene = scene();
    let places = scene.topic(TOPIC, 4);
    let load = scene.load(places.clone());
    let admin = scene.admin();
    let mut random = StdRng::seed_from_u64(7);
    for round in 0..rounds(1) {
        wait_for_acks_in(&load, &places, 20);
        let mut targets = Vec::new();
        let mut moves = Moves::new();
        for place in &places {
            let mut brokers: Vec<_> = (1..=BROKERS).collect();
            brokers.shuffle(&mut random);
            brokers.truncate(3);
            moves = moves.partition(TOPIC, place.partition.0, &brokers);
            targets.push(brokers);
        }
        scene.begin_moves(&admin, &moves);
        load.hurry();
        // A leader, a target or another broker.
        let victim = if round % 2 == 0 {
            scene.leader(places[0])
        } else {
            random.random_range(1..=BROKERS)
        };
        scene.cluster.kill(victim).unwrap();
        wait_for_acks_in(&load, &places, 10);
        scene.cluster.start(victim).unwrap();
        scene.until_moved(&admin);
        for (place, target) in places.iter().zip(targets) {
            assert_eq!(scene.replicas(&admin, place.partition.0), target);
        }
    }
    wait_for_acks_in(&load, &places, 20);
    load.judge(&calm());
}

#[test]
fn a_cancelled_move_ends_whoever_is_killed_meanwhile() {
    let mut scene = scene();
    let places = scene.topic(TOPIC, 2);
    let load = scene.load(places.clone());
    let admin = scene.admin();
    for _ in 0..rounds(1) {
        wait_for_acks_in(&load, &places, 20);
        let before = scene.replicas(&admin, 0);
        let new = (1..=BROKERS).find(|id| !before.contains(id)).unwrap();
        let target = vec![before[0], before[1], new];
        let moving = Moves::new().partition(TOPIC, 0, &target);
        scene.begin_moves(&admin, &moving);
        load.hurry();
        let victim = scene.leader(places[0]);
        // It may be over already. The outcome of a request that timed out is unknown.
        let cancelling = admin.cancel_reassignments(Some(TOPIC), Some(0));
        let cancelled = match scene.runtime.block_on(cancelling) {
            Ok(_) => true,
            Err(error) => error.reason() != Reason::NoReassignmentInProgress,
        };
        scene.cluster.kill(victim).unwrap();
        wait_for_acks_in(&load, &places, 10);
        scene.cluster.start(victim).unwrap();
        scene.until_moved(&admin);
        let after = scene.replicas(&admin, 0);
        assert!(after == target || cancelled && after == before, "{after:?}");
    }
    wait_for_acks_in(&load, &places, 20);
    load.judge(&calm());
}

#[test]
fn a_move_ends_although_its_new_broker_gets_an_empty_disk() {
    let mut scene = scene();
    let places = scene.topic(TOPIC, 1);
    let load = scene.load(places.clone());
    let admin = scene.admin();
    wait_for_acks_in(&load, &places, 20);
    let before = scene.replicas(&admin, 0);
    let new = (1..=BROKERS).find(|id| !before.contains(id)).unwrap();
    let target = vec![before[0], before[1], new];
    scene.cluster.kill(new).unwrap();
    scene.begin_moves(&admin, &Moves::new().partition(TOPIC, 0, &target));
    scene.replace(&admin, new);
    scene.until_moved(&admin);
    wait_for("the replicas of the move", || {
        (scene.replicas(&admin, 0) == target).then_some(())
    });
    wait_for_acks_in(&load, &places, 20);
    load.judge(&calm());
}

#[test]
fn a_broker_is_decommissioned_under_load() {
    let mut scene = Scene::steady(BROKERS);
    let places = scene.topic(TOPIC, 4);
    let load = scene.load(places.clone());
    let admin = scene.admin();
    wait_for_acks_in(&load, &places, 20);
    let leaving = scene.leader(places[0]);
    let moved = scene
        .runtime
        .block_on(admin.reassign(Reassignment::decommission(leaving)));
    assert_eq!(moved.unwrap().len(), 3);
    load.hurry();
    // One of the others restarts meanwhile.
    let other = (1..=BROKERS).find(|id| *id != leaving).unwrap();
    scene.cluster.kill(other).unwrap();
    scene.cluster.start(other).unwrap();
    wait_for_acks_in(&load, &places, 20);
    scene.until_removed(&admin, leaving);
    scene.ends_as_removed(leaving);
    wait_for_acks_in(&load, &places, 20);
    for place in &places {
        assert!(!scene.replicas(&admin, place.partition.0).contains(&leaving));
    }
    load.judge(&calm());
}

#[test]
fn a_broker_that_lost_its_disk_is_replaced_under_load() {
    let mut scene = Scene::new();
    let places = scene.topic(TOPIC, 3);
    let load = scene.load(places.clone());
    let admin = scene.admin();
    wait_for_acks_in(&load, &places, 20);
    for lost in quick_or_thorough(vec![3], vec![3, 1]) {
        scene.cluster.kill(lost).unwrap();
        std::fs::remove_dir_all(scene.cluster.broker(lost).data_dir()).unwrap();
        wait_for("the broker's death to be known", || {
            let allowed = scene.runtime.block_on(admin.replace_broker(lost, false));
            allowed.ok()
        });
        scene.cluster.start(lost).unwrap();
        wait_for_acks_in(&load, &places, 20);
        wait_for("all replicas in sync", || {
            let described = scene.runtime.block_on(admin.topic(TOPIC)).ok()?;
            let mut partitions = described.partitions.iter();
            let is_whole = partitions.all(|one| one.in_sync_replicas.len() == 3);
            is_whole.then_some(())
        });
        scene.until_moved(&admin);
        wait_for_acks_in(&load, &places, 20);
    }
    load.judge(&calm());
}
