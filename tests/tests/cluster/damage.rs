//! Replicas whose files are damaged, gone or old: the others continue, and rebuild them.

use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use highwater_client::{Admin, Moves, OngoingMove};
use highwater_kit::cluster::Cluster;
use highwater_kit::process::{Broker, Setup};
use highwater_kit::wait_for;
use highwater_proto::{ApiError, Offset, Reason, v1};
use highwater_tests::data_files::{FileKind, copy_folder, files, flip_bit};
use highwater_tests::stamp::Place;
use highwater_tests::workload::api::{Api, Failure, named};
use highwater_tests::workload::{Load, places};
use v1::fetched_partition::Data;

use crate::cluster::behind::commit;
use crate::cluster::controller_damage::reasons;
use crate::cluster::recover::findings;
use crate::cluster::scene::{BROKERS, Scene, calm, lingering, setup, wait_for_acks_in};

/// The findings about replicas that are not whole.
pub(crate) const ILL: [&str; 4] = [
    "LOG_DAMAGED",
    "LOG_FAILED",
    "REPLICA_REBUILDING",
    "SEGMENT_DAMAGED",
];

/// The directories of a broker's replicas of a partition.
pub(crate) fn replicas(scene: &Scene, broker: u32, place: Place) -> BTreeSet<PathBuf> {
    let data_dir = scene.cluster.broker(broker).data_dir();
    let topic = data_dir.join("topics").join(place.topic.to_string());
    let prefix = format!("{}-", place.partition);
    let entries = fs::read_dir(topic).into_iter().flatten();
    let paths = entries.map(|entry| entry.unwrap().path());
    let is_replica = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        name.starts_with(&prefix) && path.is_dir()
    };
    paths.filter(is_replica).collect()
}

/// Brokers that write no checkpoint for the bytes that they take.
pub(crate) fn without_checkpoints(setup: Setup) -> Setup {
    setup.set("storage.checkpoint_interval_bytes", 1 << 30)
}

/// Kills a broker that runs [`without_checkpoints`] under load, and removes the segments of
/// `places` with entries that it has to apply again. Returns how many of its replicas have to leave
/// their groups for that.
pub(crate) fn lose_unapplied_entries(scene: &mut Scene, broker: u32, places: &[Place]) -> usize {
    scene.cluster.kill(broker).unwrap();
    let broker = scene.cluster.broker(broker);
    // Opening the directory moves the entries from the journal into the segments.
    let data_dir = broker.data_dir().to_str().unwrap();
    let repair = ["repair", "--data-dir", data_dir, "--accept-loss"];
    let opened = broker.run(&repair).unwrap();
    assert!(opened.status.success(), "{opened:?}");
    let segments = places.iter().map(|place| {
        let segments = files(broker.data_dir(), FileKind::Segment(*place)).unwrap();
        (segments.iter()).for_each(|segment| fs::remove_file(segment).unwrap());
        segments.len()
    });
    segments.filter(|count| *count > 0).count()
}

/// Everything that a broker serves of a partition up to an offset, as it is on its disk. `None`
/// where it cannot serve that now.
pub(crate) fn held(scene: &Scene, broker: u32, place: Place, upto: Offset) -> Option<Vec<Bytes>> {
    served(scene, broker, place, upto).ok()
}

/// The same, or why it cannot serve that now.
fn served(scene: &Scene, broker: u32, place: Place, upto: Offset) -> Result<Vec<Bytes>, Failure> {
    let _context = scene.runtime.enter();
    let api = Api::new(scene.cluster.broker(broker).address());
    let mut batches = Vec::new();
    let mut from = 0;
    while from < upto.0 {
        let wanted = v1::FetchPartition {
            partition: Some(named(place)),
            offset: from,
            max_bytes: 0,
            leader_epoch: None,
        };
        let request = v1::FetchRequest {
            partitions: vec![wanted],
            min_bytes: 0,
            max_bytes: 1 << 20,
            max_wait_ms: 0,
            format: v1::RecordFormat::Batches.into(),
            allow_follower: true,
            ..Default::default()
        };
        let answer = scene.runtime.block_on(api.fetch(request))?;
        let fetched = answer.partitions.into_iter().next().unwrap();
        if let Some(error) = fetched.error {
            println!("broker {broker} from {from}: {}", error.message);
            return Err(error.into());
        }
        let Some(Data::RecordBatches(data)) = fetched.data else {
            let refusal = ApiError::new(Reason::OffsetNotAvailable, "nothing is there yet");
            return Err(v1::Error::from(refusal).into());
        };
        batches.extend(data.batches);
        from = fetched.next_offset;
    }
    Ok(batches)
}

/// Two brokers that do not hold the same served different records, or not all.
pub(crate) fn assert_equal_replicas(scene: &Scene, places: &[Place]) {
    let mut router = scene.router();
    for place in places {
        let end = wait_for("the end", || {
            let asked = async { router.leader(*place).await.latest(*place).await };
            let end = scene.runtime.block_on(asked);
            end.inspect_err(|_| router.failed(*place)).ok()
        });
        let mut all = scene.cluster.numbers().map(|broker| {
            let held = || held(scene, broker, *place, end);
            (broker, wait_for("all that was committed", held))
        });
        let (_, first) = all.next().unwrap();
        for (broker, other) in all {
            assert!(
                first == other,
                "broker {broker} holds other records of {place:?}"
            );
        }
    }
}

/// A cluster with a load, and a broker that follows in the first partition and in the controller's
/// group.
struct Hurt {
    scene: Scene,
    places: Vec<Place>,
    load: Load,
    victim: u32,
}

impl Hurt {
    fn new() -> Self {
        Self::on(Scene::new())
    }

    fn on(scene: Scene) -> Self {
        let places = scene.topic("events", 3);
        let load = scene.load(places.clone());
        wait_for_acks_in(&load, &places, 200);
        let leader = scene.leader(places[0]);
        let controller = wait_for("a controller", || {
            let api = scene.router().any();
            let metadata = scene.runtime.block_on(api.metadata()).ok()?;
            metadata.controller_broker_id
        });
        let mut brokers = scene.cluster.numbers();
        let victim = brokers.find(|broker| ![leader, controller].contains(broker));
        let victim = victim.unwrap();
        // The other two may have acknowledged everything without it.
        wait_for("records to damage", || {
            held(&scene, victim, places[0], Offset(200))
        });
        Self {
            scene,
            places,
            load,
            victim,
        }
    }

    fn wait_for_acks(&self) {
        wait_for_acks_in(&self.load, &self.places, 50);
    }

    /// Stops the victim, damages its files and starts it. `damage` is given its data directory and
    /// the first partition. The stop is in order: what its last checkpoint covers is in segments
    /// only, and cannot be had from the journal again.
    fn damage(&mut self, damage: impl FnOnce(&Path, Place)) -> BTreeSet<PathBuf> {
        let stopped = self.scene.cluster.change(self.victim, Broker::terminate);
        stopped.unwrap();
        self.wait_for_acks();
        let before = replicas(&self.scene, self.victim, self.places[0]);
        damage(
            self.scene.cluster.broker(self.victim).data_dir(),
            self.places[0],
        );
        self.scene.cluster.start(self.victim).unwrap();
        before
    }

    /// Waits until a new replica has taken the place of those that were here.
    fn wait_until_rebuilt(&self, before: &BTreeSet<PathBuf>) {
        wait_for("another replica", || {
            let now = replicas(&self.scene, self.victim, self.places[0]);
            (!now.is_empty() && now.is_disjoint(before)).then_some(())
        });
        self.wait_until_well();
    }

    /// Waits until the victim serves its records again. A missing segment is fetched, unless it had
    /// entries that were not applied yet: then the replica is rebuilt.
    fn wait_until_whole(&self) {
        let (scene, victim, place) = (&self.scene, self.victim, self.places[0]);
        wait_for("the records", || held(scene, victim, place, Offset(200)));
        self.wait_until_well();
    }

    /// Waits until nothing is to be rebuilt any more.
    fn wait_until_well(&self) {
        let address = self.scene.cluster.broker(self.victim).address();
        let api = {
            let _context = self.scene.runtime.enter();
            Api::new(address)
        };
        wait_for("a broker that is well", || {
            let described = self.scene.runtime.block_on(api.describe_cluster()).ok()?;
            let mut findings = described.findings.iter();
            (!findings.any(|finding| ILL.contains(&&*finding.reason))).then_some(())
        });
    }

    /// The rebuilt replica counts: another broker can go, and nothing is lost.
    fn judge(self) {
        let Self {
            mut scene,
            places,
            load,
            victim,
        } = self;
        let other = victim % BROKERS + 1;
        scene.cluster.kill(other).unwrap();
        wait_for_acks_in(&load, &places, 50);
        scene.cluster.start(other).unwrap();
        wait_for_acks_in(&load, &places, 50);
        load.judge(&calm());
        assert_equal_replicas(&scene, &places);
    }
}

#[test]
fn a_replica_with_a_truncated_segment_becomes_whole() {
    let mut hurt = Hurt::new();
    hurt.damage(|data_dir, place| {
        let segments = files(data_dir, FileKind::Segment(place)).unwrap();
        let file = OpenOptions::new().write(true).open(&segments[0]).unwrap();
        file.set_len(4096).unwrap();
    });
    hurt.wait_until_whole();
    hurt.judge();
}

#[test]
fn a_replica_with_a_missing_segment_becomes_whole() {
    let mut hurt = Hurt::new();
    hurt.damage(|data_dir, place| {
        let segments = files(data_dir, FileKind::Segment(place)).unwrap();
        fs::remove_file(&segments[0]).unwrap();
    });
    hurt.wait_until_whole();
    hurt.judge();
}

#[test]
fn a_replica_with_flipped_bits_is_repaired_once_they_are_read() {
    let mut hurt = Hurt::new();
    let before = hurt.damage(|data_dir, place| {
        let segments = files(data_dir, FileKind::Segment(place)).unwrap();
        flip_bit(&segments[0], 0.5).unwrap();
    });
    let (victim, place) = (hurt.victim, hurt.places[0]);
    // The damaged batch is never served, and its readers are sent elsewhere.
    wait_for("damage", || {
        let refusal = served(&hurt.scene, victim, place, Offset(200)).err()?;
        assert!(!refusal.is(Reason::DataLoss), "{}", refusal.message);
        refusal.is(Reason::NotLeaderOrFollower).then_some(())
    });
    hurt.wait_until_whole();
    assert_eq!(replicas(&hurt.scene, victim, place), before);
    hurt.judge();
}

#[test]
fn what_a_damaged_journal_held_is_rebuilt() {
    // Nothing is in a checkpoint: everything of the last run is in the journal only.
    let setup = without_checkpoints(setup());
    let mut hurt = Hurt::on(Scene::around(Cluster::started(&setup, BROKERS).unwrap()));
    // Enough for several files, so that the one in the middle is not the last.
    wait_for_acks_in(&hurt.load, &hurt.places, 200);
    let victim = hurt.victim;
    hurt.scene.cluster.kill(victim).unwrap();
    hurt.wait_for_acks();
    let data_dir = hurt.scene.cluster.broker(victim).data_dir().to_owned();
    let journal = files(&data_dir, FileKind::Journal).unwrap();
    flip_bit(&journal[journal.len() / 2], 0.5).unwrap();
    hurt.scene.cluster.start(victim).unwrap();
    let found = reasons(&hurt.scene, victim);
    assert!(found.contains("JOURNAL_DAMAGED"), "{found:?}");
    hurt.wait_until_well();
    hurt.judge();
}

#[test]
fn damaged_coordinators_of_groups_become_whole_and_the_groups_go_on() {
    let mut scene = Scene::new();
    let partitions = 10;
    scene.topic("orders", partitions);
    let addresses = scene.cluster.addresses();
    let addresses: Vec<_> = addresses.iter().map(ToString::to_string).collect();
    let groups: Vec<_> = (0..12).map(|number| format!("group-{number}")).collect();
    for group in &groups {
        let committing = commit(&addresses, group, partitions, 3, "here");
        scene.runtime.block_on(committing);
    }
    let admin = scene.admin();
    let coordinators = wait_for("where groups are kept", || {
        let described = admin.topic("__consumer_groups");
        scene.runtime.block_on(described).ok()
    });
    let topic = coordinators.id;
    let count = u32::try_from(coordinators.partitions.len()).unwrap();
    let places = places(topic, count);
    let victim = 3;
    scene.cluster.change(victim, Broker::terminate).unwrap();
    for place in &places {
        let data_dir = scene.cluster.broker(victim).data_dir();
        let segments = files(data_dir, FileKind::Segment(*place)).unwrap();
        let file = OpenOptions::new().write(true).open(&segments[0]).unwrap();
        file.set_len(4096).unwrap();
    }
    scene.cluster.start(victim).unwrap();
    wait_for("a cluster that is well", || {
        for finding in findings(&scene, "LOG_DAMAGED") {
            assert!(!finding.message.contains("repair"), "{finding:?}");
        }
        // Unlike the findings, a scrub tells of the damage from the start on.
        let scrubbed = scene
            .runtime
            .block_on(admin.scrub(victim, None, None))
            .ok()?;
        let is_well = ILL.iter().all(|reason| findings(&scene, reason).is_empty());
        (scrubbed.damaged.is_empty() && is_well).then_some(())
    });
    // They count: with another broker gone, nothing is answered or committed without them.
    scene.cluster.kill(1).unwrap();
    for group in &groups {
        let offsets = wait_for("the group's offsets", || {
            scene.runtime.block_on(admin.commits(group)).ok()
        });
        assert_eq!(offsets.offsets.values().next().unwrap().metadata, "here");
        let committing = commit(&addresses, group, partitions, 1, "on");
        scene.runtime.block_on(committing);
    }
}

/// Waits until the replicas of a partition move, or do not any more.
fn wait_for_moves(
    scene: &Scene,
    admin: &Admin,
    what: &str,
    wanted: impl Fn(&[OngoingMove]) -> bool,
) {
    wait_for(what, || {
        let moves = scene.runtime.block_on(admin.reassignments(Some("events")));
        moves.ok().filter(|moves| wanted(moves))
    });
}

/// Cancels the move of a partition, or gives the reason why that is refused.
fn cancel_move(scene: &Scene, admin: &Admin, partition: u32) -> Result<(), Reason> {
    wait_for("an answer", || {
        let cancelling = admin.cancel_reassignments(Some("events"), Some(partition));
        match scene.runtime.block_on(cancelling) {
            Ok(_) => Some(Ok(())),
            Err(error) if error.is_retriable() => None,
            Err(error) => Some(Err(error.reason())),
        }
    })
}

#[test]
fn a_rebuilding_that_is_cancelled_while_its_broker_is_away_begins_again_in_the_same_run() {
    // The first broker alone decides, and holds no replica.
    let (controller, others, victim) = (1, [2, 4], 3);
    let setup = without_checkpoints(setup()).set("cluster.controller_voters", 1);
    let mut scene = Scene::around(Cluster::started(&setup, 4).unwrap());
    let places = scene.topic("events", 1);
    let admin = scene.admin();
    scene.begin_moves(&admin, &Moves::new().partition("events", 0, &[2, 3, 4]));
    wait_for_moves(&scene, &admin, "the end of the move", <[_]>::is_empty);
    let load = scene.load(places.clone());
    wait_for_acks_in(&load, &places, 200);
    wait_for("records on the victim", || {
        held(&scene, victim, places[0], Offset(200))
    });
    assert_eq!(lose_unapplied_entries(&mut scene, victim, &places), 1);
    // A leader that does not reach the controller takes no step of the rebuilding.
    scene.cluster.network().part(&others, &[controller]);
    let before = replicas(&scene, victim, places[0]);
    let started = scene.cluster.change(victim, |broker| {
        // The files of the old replica go with a checkpoint.
        broker.set("storage.checkpoint_interval_bytes", 256 << 10);
        broker.start()
    });
    started.unwrap();
    wait_for_moves(&scene, &admin, "a rebuilding", |moves| {
        let is_rebuilding = |at: &OngoingMove| at.partition == 0 && at.adding == [victim];
        moves.iter().any(is_rebuilding)
    });

    let cancel = || cancel_move(&scene, &admin, 0);
    assert_eq!(cancel(), Err(Reason::PolicyViolation));
    scene.cluster.freeze(victim).unwrap();
    wait_for("its absence to be known", || cancel().ok());
    scene.cluster.network().heal();
    wait_for_moves(&scene, &admin, "the end of the rebuilding", |moves| {
        moves.iter().all(|at| at.partition != 0)
    });
    scene.cluster.thaw(victim).unwrap();
    wait_for("the old replica", || {
        let log = scene.cluster.broker(victim).log();
        log.contains("replica is back in its place").then_some(())
    });
    wait_for("another replica", || {
        let now = replicas(&scene, victim, places[0]);
        (!now.is_empty() && now.is_disjoint(&before)).then_some(())
    });
    let log = scene.cluster.broker(victim).log();
    assert_eq!(log.matches("--- start ").count(), 2, "{log}");
    wait_for_acks_in(&load, &places, 50);
    load.judge(&lingering());
}

#[test]
fn a_broker_that_is_set_back_to_an_old_copy_is_rebuilt() {
    let mut hurt = Hurt::new();
    let backup = tempfile::tempdir().unwrap();
    let copy = backup.path().join("copy");
    hurt.scene.cluster.kill(hurt.victim).unwrap();
    copy_folder(hurt.scene.cluster.broker(hurt.victim).data_dir(), &copy).unwrap();
    hurt.scene.cluster.start(hurt.victim).unwrap();
    wait_for_acks_in(&hurt.load, &hurt.places, 200);
    let before = hurt.damage(|data_dir, _| {
        fs::remove_dir_all(data_dir).unwrap();
        copy_folder(&copy, data_dir).unwrap();
    });
    hurt.wait_until_rebuilt(&before);
    hurt.judge();
}
