//! Replicas with damage in old segments: they keep their votes, and the partition comes back
//! without an operator.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use highwater_client::{Admin, Reason, Reassignment, Record, StartOffset};
use highwater_kit::cluster::Cluster;
use highwater_kit::process::Setup;
use highwater_kit::{PATIENCE, wait_for};
use highwater_proto::{Offset, v1};
use highwater_tests::data_files::{FileKind, files};
use highwater_tests::stamp::Place;

use crate::cluster::damage::{ILL, assert_equal_replicas, held, replicas};
use crate::cluster::recover::{client, findings};
use crate::cluster::scene::{BROKERS, Scene, setup};

/// Records of a kilobyte each: enough for several segments.
const RECORDS: usize = 300;
/// Records in the first segment, and in a later one.
const EARLY: usize = 20;
const LATE: usize = 150;

/// A partition whose records are on all of its replicas.
struct Filled {
    scene: Scene,
    admin: Admin,
    place: Place,
    sent: usize,
}

fn value(number: usize) -> String {
    format!("record {number:04} {}", ".".repeat(1000))
}

/// Sends records, ten in a batch.
fn send(scene: &Scene, topic: &str, numbers: std::ops::Range<usize>) {
    let client = client(scene);
    scene.runtime.block_on(async {
        let producer = client.producer().build().unwrap();
        for number in numbers {
            let value = value(number);
            let record = Record::to(topic).value(&value);
            let delivery = producer.send(record).await.unwrap();
            if number % 10 == 9 {
                delivery.await.unwrap();
            }
        }
    });
}

impl Filled {
    fn new(setup: Setup, replicas: u32) -> Self {
        // On a busy machine no broker must seem to be down by chance.
        let setup = setup.direct().set("cluster.missed_heartbeats", 15);
        let scene = Scene::around(Cluster::started(&setup, BROKERS).unwrap());
        let place = scene.topic_with("events", 1, replicas, &[])[0];
        let mut filled = Self {
            admin: scene.admin(),
            scene,
            place,
            sent: 0,
        };
        filled.send(RECORDS);
        for broker in filled.holders() {
            let end = Offset(RECORDS as u64);
            let held = || held(&filled.scene, broker, place, end);
            wait_for("all records on each replica", held);
        }
        filled
    }

    fn holders(&self) -> Vec<u32> {
        let described = wait_for("the topic", || {
            let describing = self.admin.topic("events");
            self.scene.runtime.block_on(describing).ok()
        });
        described.partitions[0].replicas.clone()
    }

    fn send(&mut self, count: usize) {
        send(&self.scene, "events", self.sent..self.sent + count);
        self.sent += count;
    }

    /// The segment of a broker that holds a record, and where in it.
    fn find(&self, broker: u32, number: usize) -> Option<(PathBuf, usize)> {
        let data_dir = self.scene.cluster.broker(broker).data_dir();
        let wanted = format!("record {number:04}").into_bytes();
        let segments = files(data_dir, FileKind::Segment(self.place)).unwrap();
        segments.into_iter().find_map(|path| {
            let bytes = fs::read(&path).ok()?;
            let at = bytes.windows(wanted.len()).position(|at| at == wanted)?;
            Some((path, at))
        })
    }

    /// Changes one byte of a record.
    fn damage(&self, broker: u32, number: usize) {
        let (path, at) = self.find(broker, number).unwrap();
        let file = OpenOptions::new().write(true).open(path).unwrap();
        file.write_all_at(b"R", at as u64).unwrap();
    }

    fn while_stopped(&mut self, broker: u32, harm: impl FnOnce(&Self)) {
        self.scene.cluster.terminate(broker).unwrap();
        harm(self);
        self.scene.cluster.start(broker).unwrap();
    }

    fn lead(&self, broker: u32) {
        wait_for("another leader", || {
            let transfer = self.admin.transfer_leader("events", 0, Some(broker));
            self.scene.runtime.block_on(transfer).ok()?;
            (self.scene.leader(self.place) == broker).then_some(())
        });
    }

    /// Reads all records in order, as a program does.
    fn read(&self) -> Result<(), Reason> {
        let client = client(&self.scene);
        let reading = async {
            let consumer = client.consumer().assign("events", 0, StartOffset::Earliest);
            let mut consumer = consumer.build().await?;
            for number in 0..self.sent {
                let record = consumer.recv().await?;
                assert_eq!(record.value.unwrap(), value(number).as_bytes());
            }
            Ok::<_, highwater_client::Error>(())
        };
        let limited = async { tokio::time::timeout(PATIENCE, reading).await };
        let read = self.scene.runtime.block_on(limited).unwrap();
        read.map_err(|error| error.reason())
    }

    /// The offsets that a scrub finds damaged on a broker.
    fn scrub(&self, broker: u32) -> Vec<std::ops::Range<u64>> {
        let report = wait_for("a scrub", || {
            let scrubbing = self.admin.scrub(broker, Some("events"), None);
            let report = self.scene.runtime.block_on(scrubbing).ok();
            report.filter(|report| report.replicas == 1)
        });
        let ranges = report.damaged.iter();
        ranges.map(|at| at.start_offset..at.end_offset).collect()
    }

    /// The partition takes records and gives all, and every replica becomes whole.
    fn assert_back(&mut self) {
        self.send(10);
        self.read().unwrap();
        let holders = self.holders();
        wait_for("whole replicas", || {
            let is_whole = holders.iter().all(|at| self.scrub(*at).is_empty());
            let is_well = ILL.iter().all(|ill| findings(&self.scene, ill).is_empty());
            (is_whole && is_well).then_some(())
        });
        self.scene
            .until_in_sync(&self.admin, "events", holders.len());
        if holders.len() == BROKERS as usize {
            assert_equal_replicas(&self.scene, &[self.place]);
        }
    }

    /// The id of the partition's log on a broker.
    fn log_on(&self, broker: u32) -> String {
        let directory = replicas(&self.scene, broker, self.place).pop_first();
        let directory = directory.unwrap().display().to_string();
        directory.rsplit_once('-').unwrap().1.to_owned()
    }

    /// Accepts a loss on a stopped broker. Returns what was printed.
    fn accept_loss(&self, broker: u32, more: &[&str]) -> Result<String, String> {
        let broker = self.scene.cluster.broker(broker);
        let data_dir = broker.data_dir().to_str().unwrap();
        let repair = ["repair", "--data-dir", data_dir, "--include-replicated"];
        let arguments = [&repair, &["--accept-loss", "--yes"][..], more].concat();
        let finished = broker.run(&arguments).unwrap();
        match finished.status.success() {
            true => Ok(finished.stdout),
            false => Err(finished.stderr),
        }
    }

    fn critical_finding(&self, saying: &str) -> v1::HealthFinding {
        wait_for(saying, || {
            let mut found = findings(&self.scene, "SEGMENT_DAMAGED").into_iter();
            found.find(|at| at.state() == v1::HealthState::Critical && at.message.contains(saying))
        })
    }
}

#[test]
fn a_wrong_byte_in_the_leader_that_is_met_while_a_new_replica_is_filled_is_repaired() {
    let mut filled = Filled::new(setup(), 3);
    let before = replicas(&filled.scene, 1, filled.place);
    filled.while_stopped(1, |filled| filled.damage(1, EARLY));
    filled.lead(1);
    filled.scene.cluster.kill(3).unwrap();
    filled.scene.replace(&filled.admin, 3);
    filled.assert_back();
    assert_eq!(replicas(&filled.scene, 1, filled.place), before);
}

#[test]
fn a_leader_without_an_old_segment_keeps_its_vote_until_a_new_replica_is_filled() {
    let mut filled = Filled::new(setup(), 3);
    filled.scene.cluster.kill(3).unwrap();
    filled.while_stopped(1, |filled| {
        fs::remove_file(filled.find(1, EARLY).unwrap().0).unwrap();
    });
    filled.send(10);
    // The gap is known from a checkpoint this time, and no file stands for it.
    filled.scene.cluster.kill(1).unwrap();
    filled.scene.cluster.start(1).unwrap();
    filled.scene.replace(&filled.admin, 3);
    filled.assert_back();
}

#[test]
fn a_partition_is_shrunk_to_a_damaged_replica_only_once_that_is_repaired() {
    let mut filled = Filled::new(setup(), 3);
    let [kept, other, down] = filled.holders()[..] else {
        panic!("three brokers hold it")
    };
    // Only the broker that is down could repair it.
    filled.scene.cluster.kill(down).unwrap();
    filled.while_stopped(other, |filled| filled.damage(other, EARLY));
    filled.while_stopped(kept, |filled| {
        fs::remove_file(filled.find(kept, EARLY).unwrap().0).unwrap();
    });
    filled.send(10);
    let (scene, admin) = (&filled.scene, &filled.admin);
    wait_for("a move to the preferred leader alone", || {
        let moving = admin.reassign(Reassignment::replication_factor("events", 1));
        scene.runtime.block_on(moving).ok()
    });
    wait_for("the move to wait, and to say why", || {
        let waits = |broker| {
            scene
                .cluster
                .broker(broker)
                .log()
                .contains("known to be whole")
        };
        (waits(kept) || waits(other)).then_some(())
    });
    filled.critical_finding(&format!("Start brokers {down}"));
    assert_eq!(filled.holders().len(), 3);
    filled.scene.cluster.start(down).unwrap();
    let is_alone = || (filled.holders() == [kept]).then_some(());
    wait_for("one replica", is_alone);
    // What it fetched was durable before the others were deleted.
    filled.scene.cluster.kill(kept).unwrap();
    filled.scene.cluster.start(kept).unwrap();
    filled.assert_back();
}

#[test]
fn one_of_two_replicas_fetches_the_files_that_it_lacks() {
    let mut filled = Filled::new(setup(), 2);
    for broker in filled.holders() {
        let before = replicas(&filled.scene, broker, filled.place);
        filled.while_stopped(broker, |filled| {
            for number in [EARLY, LATE] {
                fs::remove_file(filled.find(broker, number).unwrap().0).unwrap();
            }
        });
        filled.assert_back();
        assert_eq!(replicas(&filled.scene, broker, filled.place), before);
    }
}

/// Damages the preferred leader where nobody reads, and shrinks the partition to it.
fn shrink_to_unnoticed_damage(does_it_lead: bool) {
    let mut filled = Filled::new(setup(), 3);
    let [kept, other, _] = filled.holders()[..] else {
        panic!("three brokers hold it")
    };
    filled.while_stopped(kept, |filled| filled.damage(kept, EARLY));
    filled.lead(kept);
    if !does_it_lead {
        filled.lead(other);
    }
    let (scene, admin) = (&filled.scene, &filled.admin);
    wait_for("a move to the preferred leader alone", || {
        let moving = admin.reassign(Reassignment::replication_factor("events", 1));
        scene.runtime.block_on(moving).ok()
    });
    wait_for("one replica", || (filled.holders() == [kept]).then_some(()));
    filled.assert_back();
}

#[test]
fn a_leader_that_stays_alone_is_scrubbed_and_repaired_first() {
    shrink_to_unnoticed_damage(true);
}

#[test]
fn a_follower_that_stays_alone_is_scrubbed_and_repaired_first() {
    shrink_to_unnoticed_damage(false);
}

#[test]
fn replicas_that_each_lack_another_file_repair_each_other() {
    let mut filled = Filled::new(setup(), 3);
    let lacking = [(1, EARLY), (2, LATE), (3, 85)];
    // All are stopped first, so that none is whole.
    for (broker, _) in lacking {
        filled.scene.cluster.terminate(broker).unwrap();
    }
    for (broker, number) in lacking {
        fs::remove_file(filled.find(broker, number).unwrap().0).unwrap();
    }
    for (broker, _) in lacking {
        filled.scene.cluster.spawn(broker).unwrap();
    }
    filled.scene.cluster.wait_ready().unwrap();
    filled.assert_back();
}

#[test]
fn a_sole_replica_in_which_a_reader_met_damage_gets_its_advice_without_a_write() {
    let mut filled = Filled::new(setup(), 1);
    let broker = filled.holders()[0];
    filled.while_stopped(broker, |filled| filled.damage(broker, EARLY));
    assert_eq!(filled.read(), Err(Reason::DataLoss));
    wait_for("the advice to repair", || {
        let mut found = findings(&filled.scene, "LOG_DAMAGED").into_iter();
        found.find(|at| at.message.contains("--accept-loss"))
    });
}

#[test]
fn replicas_with_wrong_bytes_in_different_segments_repair_each_other() {
    let mut filled = Filled::new(setup(), 3);
    filled.while_stopped(1, |filled| filled.damage(1, EARLY));
    filled.while_stopped(2, |filled| filled.damage(2, LATE));
    filled.lead(1);
    // Without the whole one, each of the two needs the vote and the records of the other.
    filled.scene.cluster.kill(3).unwrap();
    filled.read().unwrap();
    filled.lead(2);
    filled.read().unwrap();
    filled.scene.cluster.start(3).unwrap();
    filled.assert_back();
}

#[test]
fn damage_that_no_replica_in_reach_can_repair_is_critical_and_outlives_a_restart() {
    let mut filled = Filled::new(setup(), 3);
    for broker in [1, 2] {
        filled.while_stopped(broker, |filled| filled.damage(broker, EARLY));
    }
    filled.scene.cluster.kill(3).unwrap();
    let [found] = &filled.scrub(1)[..] else {
        panic!("one range is corrupt")
    };
    assert!(found.contains(&(EARLY as u64)), "{found:?}");
    let finding = filled.critical_finding("Start brokers 3");
    assert!(!finding.message.contains("no action"), "{finding:?}");
    filled.while_stopped(2, |_| ());
    filled.send(10);
    filled.scene.cluster.start(3).unwrap();
    filled.assert_back();
}

#[test]
fn records_that_are_damaged_on_all_replicas_are_an_error_and_writes_go_on() {
    let mut filled = Filled::new(setup(), 2);
    for broker in filled.holders() {
        filled.while_stopped(broker, |filled| filled.damage(broker, EARLY));
    }
    assert_eq!(filled.read(), Err(Reason::DataLoss));
    filled.critical_finding("--accept-loss --include-replicated --log ");
    wait_for("the replica's own finding", || {
        let describing = filled.admin.topic("events");
        let mut described = filled.scene.runtime.block_on(describing).ok()?;
        let finding = described.partitions.remove(0).replica?.finding?;
        (finding.reason == "SEGMENT_DAMAGED").then_some(())
    });
    filled.send(10);
}

#[test]
fn a_scrub_misses_no_file_that_was_deleted_while_it_is_open() {
    let mut filled = Filled::new(setup(), 3);
    filled.lead(1);
    filled.read().unwrap();
    // The second is in the segment that is still written.
    for number in [EARLY, RECORDS - 1] {
        fs::remove_file(filled.find(1, number).unwrap().0).unwrap();
        let found = filled.scrub(1);
        let is_found = found.iter().any(|range| range.contains(&(number as u64)));
        assert!(is_found || filled.find(1, number).is_some(), "{found:?}");
        let restored = || filled.find(1, number);
        wait_for("the file to be back", restored);
    }
    filled.assert_back();
}

#[test]
fn a_loss_that_was_accepted_in_one_log_spreads_to_no_other() {
    let mut filled = Filled::new(setup(), 3);
    let other = filled.scene.topic_with("other", 1, 3, &[])[0];
    let [lossy, hurt, _] = filled.holders()[..] else {
        panic!("three brokers hold it")
    };
    send(&filled.scene, "other", 0..RECORDS);
    let all = || held(&filled.scene, lossy, other, Offset(RECORDS as u64));
    wait_for("all records", all);
    let log = &filled.log_on(lossy);
    filled.while_stopped(lossy, |filled| {
        fs::remove_file(filled.find(lossy, EARLY).unwrap().0).unwrap();
        let data_dir = filled.scene.cluster.broker(lossy).data_dir();
        fs::remove_file(&files(data_dir, FileKind::Segment(other)).unwrap()[0]).unwrap();
        let refusal = filled.accept_loss(lossy, &["--log", "999"]).unwrap_err();
        assert!(refusal.contains("no log 999 is corrupt"), "{refusal}");
        let accepted = filled.accept_loss(lossy, &["--log", log]).unwrap();
        assert!(accepted.contains("the loss is accepted"), "{accepted}");
        assert!(!accepted.contains(&other.topic.to_string()), "{accepted}");
    });
    filled.while_stopped(hurt, |filled| {
        fs::remove_file(filled.find(hurt, EARLY).unwrap().0).unwrap();
    });
    let restored = || filled.find(hurt, EARLY);
    wait_for("the records to be back", restored);
}

#[test]
fn a_loss_on_all_replicas_costs_no_other_record_of_its_segment() {
    let mut filled = Filled::new(setup(), 3);
    let file = |number| filled.find(1, number).unwrap().0;
    assert_eq!(file(0), file(EARLY));
    filled.damage(1, EARLY);
    for broker in 1..=3 {
        filled.damage(broker, 0);
    }
    for broker in 1..=3 {
        assert_eq!(filled.scrub(broker)[0].start, 0);
    }
    let restored = || filled.find(1, EARLY);
    wait_for("the record to be back", restored);

    // The others take over the accepted loss only where they lack the records too.
    filled.lead(2);
    filled.while_stopped(1, |filled| {
        filled.damage(1, EARLY);
        let refusal = filled.accept_loss(1, &[]).unwrap_err();
        assert!(refusal.contains("needs --log ID"), "{refusal}");
        filled
            .accept_loss(1, &["--log", &filled.log_on(1)])
            .unwrap();
    });
    for broker in [2, 3] {
        let is_repaired = || filled.scrub(broker).is_empty().then_some(());
        wait_for("a repair", is_repaired);
        assert!(filled.find(broker, EARLY).is_some(), "broker {broker}");
    }
    let scene = &filled.scene;
    let losses = scene.runtime.block_on(scene.admin().losses("events", 0));
    assert!(losses.unwrap().epoch() > RECORDS as u64);
}

#[test]
fn a_segment_that_is_cut_short_before_its_first_read_is_fetched() {
    let mut filled = Filled::new(setup(), 3);
    filled.lead(1);
    let (path, at) = filled.find(1, EARLY).unwrap();
    let file = OpenOptions::new().write(true).open(path).unwrap();
    file.set_len(at as u64).unwrap();
    filled.scrub(1);
    filled.read().unwrap();
    let restored = || filled.find(1, EARLY);
    wait_for("the record to be back", restored);
    filled.assert_back();
}

#[test]
fn health_names_the_replica_that_holds_a_part_of_what_all_lack() {
    let mut filled = Filled::new(setup(), 3);
    for broker in 1..=3 {
        filled.scene.cluster.terminate(broker).unwrap();
    }
    // Broker 2 lacks only the first batch of the segment that the others lack.
    let file = |broker, number| filled.find(broker, number).unwrap().0;
    let first = (0..LATE).find(|number| file(1, *number) == file(1, LATE));
    filled.damage(2, first.unwrap_or(LATE));
    for broker in [1, 3] {
        fs::remove_file(file(broker, LATE)).unwrap();
    }
    for broker in 1..=3 {
        filled.scene.cluster.spawn(broker).unwrap();
    }
    filled.scene.cluster.wait_ready().unwrap();
    filled.critical_finding("Brokers 2 may still hold these records");
    assert_eq!(filled.read(), Err(Reason::DataLoss));
}

#[test]
fn the_scrubber_finds_and_repairs_what_nobody_reads() {
    let mut filled = Filled::new(setup().set("scrub.interval_ms", 200), 2);
    let broker = filled.holders()[1];
    // The second is in the segment that is still written.
    let damaged = [EARLY, RECORDS - 1];
    for number in damaged {
        filled.damage(broker, number);
        wait_for("the record", || filled.find(broker, number));
    }
    filled.assert_back();
    let passed = filled.scene.cluster.broker(broker).log();
    assert!(passed.contains("all stored data was scrubbed"), "{passed}");
}
