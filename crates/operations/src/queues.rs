//! Taking and acknowledging the records of queues, for both protocols.
//!
//! A request waits by itself (`exchange`), and calls only the queues that may have records for it.
//! Each of those has a task at its partition's leader, the *feeder*, which makes one step of all
//! calls that have gathered. A feeder runs while its queue has callers, locks or dead letters, so
//! an idle queue costs nothing.

pub(crate) mod author;
mod dead_letters;
mod exchange;
mod feeder;
mod findings;
mod kept;
mod letter_thread;
mod memory;
mod stock;
mod taken;

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use highwater_cluster::{ControllerClient, ProducerIds, QueueLeaders};
use highwater_consensus::Clock;
use highwater_machines::HostedPartition;
use highwater_net::access::Authorizer;
use highwater_partition::queue::Holder;
use highwater_proto::task::spawn;
use highwater_proto::{ApiError, Reason, TopicIdPartition};
use highwater_storage::LogId;
use highwater_storage::mutex::lock;
use tokio::sync::mpsc::{self, error::TrySendError};
use tokio::time::{sleep, timeout};

pub use exchange::{
    Exchange, Exchanged, MAX_ACKNOWLEDGEMENTS, PartOutcome, QueuePart, TakeForm, TakeLimits,
};
use feeder::{Call, Feeder};
pub(crate) use findings::{queue_findings, retention_finding};
use letter_thread::LetterThread;
use memory::Memory;
pub use taken::Taken;

use crate::reader::Reader;

/// Calls that may wait for one feeder: one of each session that a broker may have.
const MAX_WAITING_CALLS: usize = 10_000;
/// The least and the most time between two searches for queues that need a feeder.
const SEARCH_PAUSE: Duration = Duration::from_millis(100);
const SEARCH_INTERVAL: Duration = Duration::from_secs(30);

/// The replica that has a queue, and its group.
type FeederId = (LogId, Arc<str>);

/// The queues of the partitions that are led here.
pub struct Queues {
    reader: Arc<Reader>,
    leaders: QueueLeaders,
    producer_ids: ProducerIds,
    controller: ControllerClient,
    authorizer: Arc<Authorizer>,
    clock: Clock,
    memory: Memory,
    /// Held while a batch of dead letters is built.
    letter_turn: Arc<tokio::sync::Mutex<()>>,
    letter_thread: LetterThread,
    /// The version of the leaderships at which the metadata was last brought up to date.
    caught_up_at: AtomicU64,
    /// A feeder leaves only while this is locked and no call waits for it, so none is lost.
    feeders: Mutex<HashMap<FeederId, mpsc::Sender<Call>>>,
    couriers: dead_letters::OwnCouriers,
}

impl Queues {
    pub fn new(
        reader: Arc<Reader>,
        leaders: QueueLeaders,
        controller: ControllerClient,
        authorizer: Arc<Authorizer>,
        clock: Clock,
    ) -> Self {
        Self {
            producer_ids: ProducerIds::new(controller.clone(), reader.partitions.me()),
            reader,
            leaders,
            controller,
            authorizer,
            clock,
            memory: Memory::default(),
            letter_turn: Arc::default(),
            letter_thread: LetterThread::default(),
            caught_up_at: AtomicU64::new(0),
            feeders: Mutex::default(),
            couriers: Mutex::default(),
        }
    }

    /// Releases what a session of Kafka's protocol still holds in these partitions. It does not
    /// wait, and calls that are made afterwards come after it.
    pub fn release(
        self: &Arc<Self>,
        group: &Arc<str>,
        holder: Holder,
        partitions: impl IntoIterator<Item = TopicIdPartition>,
    ) {
        let hosted = self.reader.partitions.hosted.load();
        for place in partitions {
            // Without a feeder there is no lock. If it has no room, the locks end by their time.
            if let Some(here) = hosted.get(place.topic, place.index)
                && let Some(feeder) = lock(&self.feeders).get(&feeder_id(here, group))
            {
                drop(feeder.try_send(Call::Release(holder)));
            }
        }
    }

    /// Gives a feeder to each queue with locks or dead letters that this broker comes to lead. Runs
    /// until the broker stops.
    pub async fn keep(self: Arc<Self>) {
        let partitions = &self.reader.partitions;
        let mut leaderships = partitions.hosted.leaderships().watch();
        let keeping = async {
            loop {
                self.wake_feeders();
                sleep(SEARCH_PAUSE).await;
                drop(timeout(SEARCH_INTERVAL, leaderships.changed()).await);
            }
        };
        self.reader.stop.run_until_cancelled(keeping).await;
    }

    fn wake_feeders(self: &Arc<Self>) {
        let hosted = self.reader.partitions.hosted.load();
        for here in hosted.iter().filter(|it| it.shared.role().is_serving()) {
            let queues = here.shared.queues();
            for (group, _) in queues.iter().filter(|(_, queue)| queue.needs_upkeep()) {
                // A feeder without room is awake.
                drop(self.call(here, group, Call::Wake));
            }
        }
    }

    /// Sends a call to the feeder of a queue, which is started if there is none.
    fn call(
        self: &Arc<Self>,
        here: &Arc<HostedPartition>,
        group: &Arc<str>,
        mut call: Call,
    ) -> Result<(), ApiError> {
        let (id, mut feeders) = (feeder_id(here, group), lock(&self.feeders));
        if let Some(feeder) = feeders.get(&id) {
            match feeder.try_send(call) {
                Ok(()) => return Ok(()),
                Err(TrySendError::Closed(unsent)) => call = unsent,
                Err(TrySendError::Full(_)) => {
                    let message = "too many calls wait for this queue: try again shortly";
                    return Err(ApiError::new(Reason::Throttled, message));
                }
            }
        }
        let (sender, calls) = mpsc::channel(MAX_WAITING_CALLS);
        drop(sender.try_send(call));
        feeders.insert(id, sender);
        let feeder = Feeder::new(Arc::clone(self), Arc::clone(here), Arc::clone(group), calls);
        let stop = self.reader.stop.clone();
        spawn(async move {
            stop.run_until_cancelled(feeder.run()).await;
        });
        Ok(())
    }

    /// A broker that was away may lead before it knows that a group's configs have changed. It
    /// would give up records that the group wants kept.
    async fn catch_up(&self) {
        let version = self.reader.partitions.hosted.leaderships().version();
        if self.caught_up_at.load(Ordering::Relaxed) != version {
            self.controller.catch_up().await;
            self.caught_up_at.store(version, Ordering::Relaxed);
        }
    }

    fn now_ms(&self) -> Option<i64> {
        self.leaders.clock.now_for_delays().map(|now| now.0)
    }
}

fn feeder_id(here: &HostedPartition, group: &Arc<str>) -> FeederId {
    (here.reader.id(), Arc::clone(group))
}

fn no_queue(here: &HostedPartition, group: &str) -> ApiError {
    let (index, topic) = (here.index, &here.topic.name);
    let message = format!(
        "share group {group} has no queue in partition {index} of topic {topic}: join the group \
         with that topic, and take from the partitions that it assigns"
    );
    ApiError::new(Reason::QueueNotOpen, message)
}
