//! Transactions of processes that are killed and frozen, on brokers that are killed and cut off.
//!
//! Each round kills one worker. It also hits one broker, in turn, and so with time the controller
//! and every coordinator and leader. Four rounds have seven kills, so `HIGHWATER_TEST_ROUNDS=572`
//! makes a thousand.

mod restore;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::process::Command;

use highwater_client::{Client, Offset, Record, StartOffset};
use highwater_kit::cluster::Cluster;
use highwater_kit::process::Setup;
use highwater_kit::{quick_or_thorough, wait_for};
use rustix::process::Signal;

use crate::cluster::group_processes::{Member, addresses};
use crate::cluster::object_storage::with_bucket;
use crate::cluster::scene::{BROKERS, Scene, rounds};

const WORKERS: u32 = 3;
const PARTITIONS: u32 = 4;

/// A cluster, and workers that run one job of `test-client transactions`.
struct Workers {
    processes: BTreeMap<u32, Member>,
    job: &'static str,
    /// What all workers print.
    log: tempfile::NamedTempFile,
    client: Client,
    scene: Scene,
}

impl Workers {
    fn start(job: &'static str, topics: &[&str]) -> Self {
        let scene = Scene::with_network();
        for topic in topics {
            scene.topic(topic, PARTITIONS);
        }
        Self::start_in(scene, job)
    }

    fn start_in(scene: Scene, job: &'static str) -> Self {
        let client = scene
            .runtime
            .block_on(Client::connect(&addresses(&scene)))
            .unwrap();
        let log = tempfile::NamedTempFile::new().unwrap();
        let mut workers = Self {
            processes: BTreeMap::new(),
            job,
            log,
            client,
            scene,
        };
        (0..WORKERS).for_each(|number| workers.restart(number));
        workers
    }

    /// Kills a worker with SIGKILL, and starts it again.
    fn restart(&mut self, number: u32) {
        self.assert_running();
        self.processes.remove(&number);
        // Slow workers spare the brokers most of the transactions between the faults.
        let work_ms = quick_or_thorough("100", "20");
        let child = Command::new(env!("CARGO_BIN_EXE_test-client"))
            .arg("transactions")
            .args([self.job, &number.to_string(), &addresses(&self.scene)])
            .arg(work_ms)
            .stdout(File::options().append(true).open(&self.log).unwrap())
            .spawn();
        self.processes.insert(number, Member(child.unwrap()));
    }

    fn assert_running(&mut self) {
        for (number, process) in &mut self.processes {
            assert_eq!(process.0.try_wait().unwrap(), None, "worker {number} ended");
        }
    }

    fn printed(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap()
    }

    /// Waits for some more commits. `feed` makes work for them.
    fn progress(&self, feed: &mut impl FnMut(&Self)) {
        let (mut log, mut printed) = (File::open(&self.log).unwrap(), String::new());
        log.seek(SeekFrom::End(0)).unwrap();
        feed(self);
        wait_for("more commits", || {
            log.read_to_string(&mut printed).unwrap();
            (printed.matches("committed").count() >= 5).then_some(())
        });
    }

    fn round(&mut self, round: u32, feed: &mut impl FnMut(&Self)) {
        self.progress(feed);
        self.restart(rand::random_range(0..WORKERS));
        let broker = round % BROKERS + 1;
        if round % 4 == 3 {
            self.scene.cluster.network().isolate(broker);
            self.progress(feed);
            self.scene.cluster.network().heal();
        } else {
            self.scene.cluster.kill(broker).unwrap();
            self.progress(feed);
            self.scene.cluster.start(broker).unwrap();
        }
    }

    /// Waits until a worker is, or is not, a member of its group.
    fn wait_for_member(&self, number: u32, is_member: bool) {
        wait_for("a change of the members", || {
            let group = self
                .scene
                .runtime
                .block_on(self.client.admin().group(self.job))
                .ok()?;
            let is_listed = group
                .members
                .iter()
                .any(|member| member.client_id == number.to_string());
            (is_listed == is_member).then_some(())
        });
    }

    /// Kills all workers, and ends the transactions that they left open.
    fn stop(&mut self) {
        self.assert_running();
        self.processes.clear();
        let admin = self.client.admin();
        wait_for("all transactions to end", || {
            let open = self
                .scene
                .runtime
                .block_on(admin.open_transactions())
                .ok()?;
            for transaction in &open {
                self.scene
                    .runtime
                    .block_on(admin.abort_transaction(transaction))
                    .ok()?;
            }
            open.is_empty().then_some(())
        });
    }

    /// Gives the copiers more input.
    fn feed(&self, produced: &mut u64) {
        self.scene.runtime.block_on(async {
            let producer = self.client.producer().build().unwrap();
            for _ in 0..60 {
                *produced += 1;
                let key = format!("{produced}");
                let record = Record::to("input").partition(rand::random_range(0..PARTITIONS));
                drop(producer.send(record.key(&key).value(&key)).await.unwrap());
            }
            producer.close().await.unwrap();
        });
    }

    /// Waits until the copiers have committed all input, and stops them.
    fn check_copies(&mut self, produced: u64) {
        let (mut done, admin) = (0, self.client.admin());
        while done < produced {
            done = wait_for("more input to be committed", || {
                let offsets = self.scene.runtime.block_on(admin.committed_offsets("copy"));
                let mut committed = 0;
                for (at, offset) in offsets.ok()? {
                    let losses = admin.losses(&at.topic, at.partition);
                    let losses = self.scene.runtime.block_on(losses).ok()?;
                    committed += losses.records_in(0..offset.0);
                }
                (committed > done).then_some(committed)
            });
        }
        self.stop();
        let output = self.read("output");
        assert_eq!(output.iter().find(|(_, copies)| copies.len() != 1), None);
        assert_eq!(output.len() as u64, produced);
    }

    /// The committed values of each key.
    fn read(&self, topic: &str) -> BTreeMap<String, Vec<i64>> {
        self.read_on(topic, &mut [0; PARTITIONS as usize])
    }

    /// The same from a position in each partition, which it advances.
    fn read_on(&self, topic: &str, positions: &mut [u64]) -> BTreeMap<String, Vec<i64>> {
        let text = |bytes: Option<bytes::Bytes>| String::from_utf8(bytes.unwrap().into()).unwrap();
        self.scene.runtime.block_on(async {
            let mut consumer = self.client.consumer();
            for (partition, position) in (0..PARTITIONS).zip(&*positions) {
                consumer =
                    consumer.assign(topic, partition, StartOffset::Offset(Offset(*position)));
            }
            let mut consumer = consumer.build().await.unwrap();
            let mut values = BTreeMap::<_, Vec<_>>::new();
            while let Some(record) = consumer.next_until_end().await.unwrap() {
                positions[record.partition as usize] = record.offset + 1;
                values
                    .entry(text(record.key))
                    .or_default()
                    .push(text(record.value).parse().unwrap());
            }
            values
        })
    }
}

/// Chunks that the workers fill within a few seconds, at either of their paces.
fn with_small_chunks(setup: Setup) -> Setup {
    setup.set("remote.chunk_bytes", quick_or_thorough(4 << 10, 32 << 10))
}

#[test]
fn no_transfer_is_torn_lost_or_seen_before_its_commit() {
    // The fourth round is the first that cuts a broker off.
    check_bank(&mut Workers::start("transfer", &["accounts"]), rounds(4));
}

#[test]
fn transfers_stay_whole_while_their_records_are_evicted() {
    let bucket = tempfile::tempdir().unwrap();
    let setup = with_small_chunks(with_bucket(bucket.path().to_str().unwrap()));
    let scene = Scene::around(Cluster::started(&setup, BROKERS).unwrap());
    scene.topic_with(
        "accounts",
        PARTITIONS,
        BROKERS,
        &[("local.retention.ms", "0")],
    );
    check_bank(&mut Workers::start_in(scene, "transfer"), rounds(1));
}

fn assert_balanced(transfers: &BTreeMap<String, Vec<i64>>) {
    for (id, entries) in transfers {
        assert!(
            matches!(entries[..], [a, b] if a + b == 0),
            "transfer {id}: {entries:?}"
        );
    }
}

fn check_bank(bank: &mut Workers, rounds: u32) {
    // Partitions are read one after the other, so a view may have only half of a new transfer.
    let (mut seen, mut positions) = (BTreeMap::new(), [0; PARTITIONS as usize]);
    for round in 0..rounds {
        bank.round(round, &mut |_| {});
        seen.extend(bank.read_on("accounts", &mut positions));
    }
    bank.stop();
    let transfers = bank.read("accounts");
    assert_balanced(&transfers);
    for id in seen.keys() {
        assert!(
            transfers.contains_key(id),
            "transfer {id} was read, and then aborted"
        );
    }
    for line in bank.printed().lines() {
        let (outcome, id) = line.split_once(' ').unwrap();
        assert_eq!(transfers.contains_key(id), outcome == "committed", "{line}");
    }
}

#[test]
fn each_input_record_has_exactly_one_output_record() {
    let mut copiers = Workers::start("copy", &["input", "output"]);
    let mut produced = 0;
    let mut feed = |workers: &Workers| workers.feed(&mut produced);
    for round in 0..rounds(1) {
        if round % 3 == 0 {
            copiers.wait_for_member(0, true);
            copiers.progress(&mut feed);
            copiers.processes[&0].signal(Signal::STOP);
            copiers.wait_for_member(0, false);
            copiers.processes[&0].signal(Signal::CONT);
        }
        copiers.round(round, &mut feed);
    }
    copiers.check_copies(produced);
}
