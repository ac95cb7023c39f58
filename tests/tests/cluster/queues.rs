//! A queue and its workers while brokers are killed and restarted, and while its partition moves.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use highwater_client::{Client, Error, Job, Moves};
use highwater_kit::{in_time, quick_or_thorough, until, wait_until};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::cluster::scene::Scene;
use crate::queues::stage::{DELIVERY_LIMIT, LOCK, Stage, TOPIC, expect};

/// Partitions and offsets.
type Places = BTreeSet<(u32, u64)>;

#[derive(Debug, Default)]
struct Ledger {
    delivered: Places,
    confirmed: Places,
    /// Delivered after their accept was confirmed.
    repeated: Places,
}

/// A worker that accepts every record.
struct Work {
    stage: Stage,
    ledger: Arc<Mutex<Ledger>>,
    produced: usize,
    stop: oneshot::Sender<()>,
    worker: JoinHandle<Result<(), Error>>,
}

fn stage(scene: &Scene, configs: &[(&str, &str)]) -> Stage {
    let addresses = scene.cluster.addresses();
    let addresses = Vec::from_iter(addresses.iter().map(ToString::to_string)).join(",");
    let client = scene.runtime.block_on(Client::connect(&addresses));
    scene.runtime.block_on(Stage::on(client.unwrap(), configs))
}

async fn accept(job: Job, ledger: Arc<Mutex<Ledger>>) -> Result<(), Error> {
    let place = (job.record.partition, job.record.offset);
    {
        let mut ledger = ledger.lock().unwrap();
        ledger.delivered.insert(place);
        if ledger.confirmed.contains(&place) {
            ledger.repeated.insert(place);
        }
    }
    job.accept().await?;
    ledger.lock().unwrap().confirmed.insert(place);
    Ok(())
}

impl Work {
    fn start(scene: &Scene) -> Self {
        // The records of a lost answer come again when their locks end.
        let stage = stage(scene, &[(LOCK, "2000"), (DELIVERY_LIMIT, "1000")]);
        let (ledger, (stop, stopped)) = (Arc::<Mutex<Ledger>>::default(), oneshot::channel());
        let noted = Arc::clone(&ledger);
        let handler = move |job: Job| accept(job, Arc::clone(&noted));
        let worker = stage.queue().run(4, handler).until(stopped);
        Self {
            stage,
            ledger,
            produced: 0,
            stop,
            worker: scene.runtime.spawn(worker),
        }
    }

    /// Produces records, and returns when the worker is among them.
    fn begin_round(&mut self, scene: &Scene) {
        let records = quick_or_thorough(80, 300);
        scene.runtime.block_on(self.stage.fill(records));
        self.await_deliveries(self.produced + 10);
        self.produced += records;
    }

    fn await_deliveries(&self, count: usize) {
        wait_until("deliveries", || {
            assert!(!self.worker.is_finished(), "the worker has ended");
            self.ledger.lock().unwrap().delivered.len() >= count
        });
    }

    fn judge(self, scene: &Scene) {
        self.await_deliveries(self.produced);
        drop(self.stop);
        let ended = scene.runtime.block_on(in_time(self.worker));
        ended.unwrap().unwrap();
        let ledger = self.ledger.lock().unwrap();
        assert_eq!(ledger.delivered.len(), self.produced);
        assert!(ledger.repeated.is_empty(), "{:?}", ledger.repeated);
        assert!(ledger.confirmed.len() > self.produced / 2);
    }
}

#[test]
fn a_rolling_restart_and_a_killed_leader_repeat_no_accepted_record_and_skip_none() {
    let mut scene = Scene::new();
    let places = scene.topic(TOPIC, 3);
    let mut work = Work::start(&scene);
    for number in scene.cluster.numbers() {
        work.begin_round(&scene);
        scene.cluster.terminate(number).unwrap();
        scene.cluster.start(number).unwrap();
    }
    let leader = scene.leader(places[0]);
    work.begin_round(&scene);
    scene.cluster.kill(leader).unwrap();
    work.begin_round(&scene);
    work.judge(&scene);
}

#[test]
fn a_queue_moves_with_its_partition_and_keeps_its_locks_and_counts() {
    let scene = Scene::steady(2);
    let place = scene.topic_with(TOPIC, 1, 1, &[])[0];
    let other = 3 - scene.leader(place);
    let stage = stage(&scene, &[]);
    scene.runtime.block_on(async {
        stage.fill(4).await;
        let mut jobs = stage.jobs().await;
        let held = expect(&mut jobs, 0, 1).await;
        expect(&mut jobs, 1, 1).await.accept().await.unwrap();
        expect(&mut jobs, 2, 1).await.release().await.unwrap();

        let (admin, moves) = (stage.client.admin(), Moves::new());
        let moves = moves.partition(TOPIC, 0, &[other]);
        admin.reassign(moves).await.unwrap();
        until("the end of the move", async || {
            let moving = admin.reassignments(None).await;
            moving.is_ok_and(|moving| moving.is_empty())
        })
        .await;

        expect(&mut jobs, 2, 2).await.accept().await.unwrap();
        expect(&mut jobs, 3, 1).await.accept().await.unwrap();
        held.accept().await.unwrap();
        assert_eq!(stage.finished().await.accepted, 4);
    });
    assert_eq!(scene.leader(place), other);
}
