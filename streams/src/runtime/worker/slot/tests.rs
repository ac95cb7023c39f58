use highwater_broker::Broker;
use highwater_client::{Client, GroupMember, NewTopic, Record};
use highwater_kit::in_time;

use super::*;
use crate::runtime::{Backend, Instance, Settings, Until, session};
use crate::{App, Topic};

const LOG: &str = "app-count-state";
/// The first time at which a store is lost that was last complete at zero.
const TOO_LATE: Duration = MAX_LAG.saturating_add(Duration::from_nanos(1));

/// A standby whose test decides what it reads and when it ticks.
struct Standby {
    slot: Slot,
    consumer: BatchConsumer,
    _keeps: (GroupMember, Broker),
}

impl Standby {
    /// It has read the entry `a`, at the time zero.
    async fn new() -> Self {
        let broker = Broker::builder().in_memory().start().await.unwrap();
        let client = Client::connect(broker.address()).await.unwrap();
        let input = NewTopic::new("in").partitions(1);
        client.admin().create_topic(input).await.unwrap();
        let app = App::new("app");
        let counts = app.stream(&Topic::<String, _>::text("in")).count();
        counts.to(&Topic::json("out"));
        let settings = Settings {
            backend: Some(Backend::Memory),
            ..Settings::new("app")
        };
        let instance = Instance::new(&client, settings, app.take_graph(), Until::Stopped);
        let deployment = Arc::new(
            crate::runtime::deploying::deploy_for_test(&instance)
                .await
                .unwrap(),
        );
        let member = session::join(&instance, &deployment).unwrap();
        let session = Session::new(&instance, &deployment, &member);
        let (stores, host) = (Stores::open(&instance).await.unwrap(), Host::new(None));
        let mut consumer = client.consumer().build_batches().await.unwrap();
        let id = session.plan().tasks().next().unwrap();
        let slot = Slot::new(&session, &stores, &host, id, &mut consumer).await;
        let mut standby = Self {
            slot: slot.unwrap(),
            consumer,
            _keeps: (member, broker),
        };
        standby.slot.following = Following::new(Duration::ZERO, Duration::ZERO);
        standby.write("a").await;
        standby.read("a").await;
        standby.tick(Duration::ZERO).await;
        // The probe that this began may be answered before or after the test's next write.
        standby.slot.probe = None;
        standby
    }

    async fn write(&self, key: &str) {
        let producer = self.slot.session.instance.producer().override_owner();
        let producer = producer.build().unwrap();
        let sent = producer.send(Record::to(LOG).key(key).value("1")).await;
        sent.unwrap().await.unwrap();
    }

    fn has(&self, key: &str) -> bool {
        self.slot.store.get(key.as_bytes()).unwrap().is_some()
    }

    async fn read(&mut self, key: &str) {
        while !self.has(key) {
            let event = in_time(self.consumer.recv_batch()).await.unwrap();
            let now = self.slot.session.instance.now();
            (self.slot.receive(LOG, event, &mut self.consumer, now)).unwrap();
        }
    }

    async fn tick(&mut self, elapsed: Duration) {
        let wall = Time::from_millis(0);
        let ticked = self.slot.tick(&mut self.consumer, Now { wall, elapsed });
        ticked.await.unwrap();
    }

    /// Asks for the end of the log, which happens after the time zero.
    async fn probe(&mut self) {
        self.slot.next_probe = Duration::ZERO;
        in_time(async {
            while self.slot.ends.is_empty() {
                self.tick(Duration::ZERO).await;
                tokio::task::yield_now().await;
            }
        })
        .await;
    }
}

#[tokio::test]
async fn a_standby_that_stays_behind_its_log_is_emptied_and_reads_it_from_the_start() {
    let mut standby = Standby::new().await;
    standby.write("b").await;
    standby.probe().await;
    standby.tick(MAX_LAG).await;
    assert!(standby.has("a"));
    standby.tick(TOO_LATE).await;
    assert!(!standby.has("a"));
    standby.read("b").await;
    assert!(standby.has("a"));
}

#[tokio::test]
async fn a_standby_of_a_quiet_log_keeps_its_state() {
    let mut standby = Standby::new().await;
    standby.probe().await;
    standby.tick(TOO_LATE).await;
    assert!(standby.has("a"));
}

#[tokio::test]
async fn a_task_that_has_run_without_a_change_keeps_its_state_as_a_standby() {
    let mut standby = Standby::new().await;
    standby.slot.committed = vec![Progress::start(0)];
    standby.slot.open(&mut standby.consumer).await.unwrap();
    standby.tick(TOO_LATE).await;
    standby.slot.stand_by(&mut standby.consumer).await.unwrap();
    standby.tick(TOO_LATE).await;
    assert!(standby.has("a"));
}

#[tokio::test]
async fn the_lag_of_a_restoring_task_grows_with_its_input() {
    let mut standby = Standby::new().await;
    let session = Arc::clone(&standby.slot.session);
    standby.slot.committed = vec![Progress::start(0)];
    standby.slot.phase = Phase::Restoring { end: u64::MAX };
    let producer = session.instance.producer().build().unwrap();
    let sent = producer.send(Record::to("in").key("k").value("1")).await;
    sent.unwrap().await.unwrap();
    standby.probe().await;
    let id = standby.slot.id;
    in_time(async {
        while session.instance.board().tasks[&id].status.lag != 1 {
            standby.tick(Duration::ZERO).await;
            tokio::task::yield_now().await;
        }
    })
    .await;
}
