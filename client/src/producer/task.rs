//! The task that sends a producer's batches to brokers. It executes the core's plan and reports the
//! results.

mod conversation;

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use highwater_proto::batch::{self, BatchBuilder, Compression, Compressor};
use highwater_proto::task::spawn;
use highwater_proto::{ApiError, BrokerId, Reason, v1};
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;
use v1::produce_service_client::ProduceServiceClient;

use self::conversation::Conversation;
use super::Shared;
use super::builder::Acks;
use super::core::Rules;
use super::pipeline::{ConnectionId, Identity};
use super::plan::{Body, Plan, Send};
use crate::cluster::{Cluster, Repeat};
use crate::metadata::Metadata;
use crate::monitor::{self, Alarm};
use crate::retry::Backoff;
use crate::transaction::{aborted, interrupted};
use crate::watch::{METADATA_MAX_AGE, Watch};
use crate::{Error, Problem, ProblemKind};

/// Bytes of batches that are gathered into one request, unless a single batch is larger.
const REQUEST_BYTES: usize = 1 << 20;
/// Batches in one request. Brokers allow a few thousand.
const REQUEST_BATCHES: usize = 1_000;
/// Requests that wait for the network on one connection. More only adds memory: the link is busy
/// with these.
const QUEUED_REQUESTS: usize = 4;
/// Metadata is asked for at most this often.
const REFRESH_INTERVAL: Duration = Duration::from_millis(100);

/// A produce stream to one broker. Dropping it ends the stream.
struct Connection {
    id: ConnectionId,
    requests: mpsc::Sender<v1::ProduceStreamRequest>,
    /// Requests that found the queue full.
    outbox: VecDeque<v1::ProduceStreamRequest>,
    _task: AbortOnDropHandle<()>,
}

impl Connection {
    fn has_room(&self) -> bool {
        self.outbox.is_empty() && self.requests.capacity() > 0
    }

    /// Moves requests from the outbox into the queue until that is full.
    fn pump(&mut self) {
        while let Some(request) = self.outbox.pop_front() {
            match self.requests.try_send(request) {
                Ok(()) => {}
                Err(mpsc::error::TrySendError::Full(request)) => {
                    self.outbox.push_front(request);
                    return;
                }
                // The stream is over. Its end is reported by its own task.
                Err(mpsc::error::TrySendError::Closed(_)) => return,
            }
        }
    }
}

/// See the module.
pub(super) struct Task {
    shared: Arc<Shared>,
    cluster: Arc<Cluster>,
    compressor: Compressor,
    acks: v1::Acks,
    /// Set if all batches are transactional.
    pub(super) transaction: Option<v1::TransactionOwner>,
    pub(super) override_owner: bool,
    request_timeout: Duration,
    backoff: Backoff,
    connections: HashMap<BrokerId, Connection>,
    next_connection: u64,
    /// The identity request in flight, if any.
    identity: Option<BoxFuture<'static, Result<Identity, Error>>>,
    /// The metadata request in flight, if any.
    refresh: Option<BoxFuture<'static, Result<Arc<Metadata>, Error>>>,
    refreshed_at: Instant,
    watch: Option<Watch>,
}

impl Task {
    pub(super) fn new(
        shared: Arc<Shared>,
        cluster: Arc<Cluster>,
        compression: Compression,
        acks: Acks,
        rules: &Rules,
    ) -> Self {
        Self {
            shared,
            cluster,
            compressor: Compressor::new(compression),
            acks: acks.into(),
            transaction: None,
            override_owner: false,
            request_timeout: rules.request_timeout,
            backoff: rules.backoff,
            connections: HashMap::new(),
            next_connection: 0,
            identity: None,
            refresh: None,
            refreshed_at: Instant::now(),
            watch: None,
        }
    }

    /// Runs until it is dropped.
    pub(super) async fn run(mut self) {
        let (mut alarm, mut checks) = (Alarm::new(&self.cluster.monitor), monitor::checks());
        loop {
            let wake_at = self.step();
            tokio::select! {
                _ = checks.tick() => alarm.set(self.stall()),
                () = self.shared.wake.notified() => {}
                () = tokio::time::sleep_until(wake_at.into()) => {}
                identity = pending_or(&mut self.identity) => self.identified(identity),
                metadata = pending_or(&mut self.refresh) => self.refreshed(metadata),
            }
        }
    }

    fn stall(&self) -> Option<Problem> {
        let metadata = self.cluster.metadata();
        let (topic, partition, cause) = self.shared.core().stall(Instant::now(), &metadata)?;
        Some(Problem::new(
            ProblemKind::DeliveryStalled,
            format!("partition {partition} of topic {topic}"),
            cause.reason,
            format!("records wait, and are retried until the delivery timeout: {cause}"),
        ))
    }

    /// Does all work that is due and returns the next wake-up time.
    fn step(&mut self) -> Instant {
        let now = Instant::now();
        for connection in self.connections.values_mut() {
            connection.pump();
        }
        let plan = self.plan(now);
        if plan.wants_identity && self.identity.is_none() {
            let cluster = Arc::clone(&self.cluster);
            let backoff = self.backoff;
            self.identity = Some(Box::pin(async move {
                let identity = init_producer_id(cluster, backoff).await;
                if identity.is_err() {
                    // It is asked for again at once.
                    tokio::time::sleep(backoff.wait(1, crate::random::number())).await;
                }
                identity
            }));
        }
        let aged = self.refreshed_at + METADATA_MAX_AGE;
        if (plan.wants_metadata || now >= aged) && self.refresh.is_none() {
            self.start_refresh(now);
        }
        if let Some(topics) = plan.watch {
            let shared = Arc::clone(&self.shared);
            let cluster = Arc::clone(&self.cluster);
            self.watch = Watch::start(Arc::clone(&self.cluster), topics, move || {
                // Metadata that is read under the core's lock has every topic that the core knows.
                shared.settle(|core| core.learn_all(&cluster.metadata()));
                shared.wake.notify_one();
            });
        }
        for connection in plan.hung {
            self.hang_up(now, connection);
        }
        self.shared.resolve(plan.resolutions);
        self.send(plan.sends);
        plan.wake_at
            .map_or(aged, |wake_at| wake_at.min(aged))
            .max(now)
    }

    fn plan(&mut self, now: Instant) -> Plan {
        let metadata = self.cluster.metadata();
        let shared = Arc::clone(&self.shared);
        let mut core = shared.core();
        // Remove a connection exactly when the core learns of its end. The transport drops the
        // request queue at a different time. Requests queued in between would get no response, nor
        // would those on a connection that is replaced before it reports its end.
        let ended = core.take_ended();
        self.connections
            .retain(|_, connection| !ended.contains(&connection.id));
        let mut connect = |broker: BrokerId, address: &str| {
            if !self.connections.contains_key(&broker) {
                let connection = self.open(address);
                self.connections.insert(broker, connection);
            }
            let connection = &self.connections[&broker];
            connection.has_room().then_some(connection.id)
        };
        let mut plan = core.poll(now, &metadata, &mut connect);
        // A transaction cannot continue under another identity.
        if self.transaction.is_some() && std::mem::take(&mut plan.wants_identity) {
            let lost = || interrupted("a partition lost its earlier records");
            let cause = core.transaction_failure().map_or_else(lost, aborted);
            plan.resolutions.extend(core.close(cause));
        }
        plan
    }

    fn open(&mut self, address: &str) -> Connection {
        let id = ConnectionId(self.next_connection);
        self.next_connection += 1;
        let (requests, queue) = mpsc::channel(QUEUED_REQUESTS);
        let conversation = Conversation {
            shared: Arc::clone(&self.shared),
            cluster: Arc::clone(&self.cluster),
            connection: id,
            address: address.to_owned(),
            carried: false,
        };
        Connection {
            id,
            requests,
            outbox: VecDeque::new(),
            _task: AbortOnDropHandle::new(spawn(conversation.run(queue))),
        }
    }

    fn hang_up(&mut self, now: Instant, hung: ConnectionId) {
        self.connections
            .retain(|_, connection| connection.id != hung);
        let error = ApiError::new(
            Reason::RequestTimedOut,
            format!(
                "no response within {} s",
                self.request_timeout.as_secs_f64()
            ),
        );
        self.shared
            .settle(|core| core.disconnected(now, hung, &error, true));
        self.shared.wake.notify_one();
    }

    /// Encodes batches outside the lock, and hands them to their connections in requests of a
    /// decent size.
    fn send(&mut self, sends: Vec<Send>) {
        if sends.is_empty() {
            return;
        }
        let mut made = Vec::new();
        let mut requests = Requests::new(self.acks, self.request_timeout);
        for send in sends {
            match encode(send.body, &mut self.compressor, self.transaction.is_some()) {
                Ok(encoded) => {
                    let payload = encoded.payload.clone();
                    let item = item(
                        send.correlation,
                        &send.topic,
                        *send.topic_id.as_bytes(),
                        send.partition,
                        encoded.payload,
                    );
                    requests.add(send.connection, item, payload.len());
                    if encoded.is_new {
                        made.push((send.correlation, payload, encoded.builder));
                    }
                }
                Err(error) => {
                    let (now, error) = (Instant::now(), ApiError::from(&error));
                    self.shared
                        .settle(|core| core.refused(now, send.connection, send.correlation, error));
                }
            }
        }
        let mut core = self.shared.core();
        for (correlation, payload, builder) in made {
            core.encoded(correlation, payload, builder);
        }
        drop(core);
        for (connection, mut request) in requests.finished() {
            request.transaction.clone_from(&self.transaction);
            request.override_owner = self.override_owner;
            let of_id = |c: &&mut Connection| c.id == connection;
            if let Some(connection) = self.connections.values_mut().find(of_id) {
                connection.outbox.push_back(request);
                connection.pump();
            }
        }
    }

    fn identified(&mut self, identity: Result<Identity, Error>) {
        self.identity = None;
        match identity {
            Ok(identity) => self.shared.core().identify(identity),
            Err(error) if error.is_retriable() => {
                tracing::debug!(%error, "no producer id yet");
                self.shared.core().doubt_metadata();
            }
            // The user may write to no topic, but that can change before the next record.
            Err(error) if error.reason() == Reason::ClusterAuthorizationFailed => {
                self.shared.settle(|core| core.abandon_all(&error));
            }
            Err(error) => self.shared.settle(|core| core.close(error)),
        }
    }

    fn start_refresh(&mut self, now: Instant) {
        let cluster = Arc::clone(&self.cluster);
        let topics = self.shared.core().question();
        let not_before = self.refreshed_at + REFRESH_INTERVAL;
        self.refreshed_at = now.max(not_before);
        self.refresh = Some(Box::pin(async move {
            tokio::time::sleep_until(not_before.into()).await;
            cluster.refresh(&topics).await
        }));
    }

    fn refreshed(&mut self, metadata: Result<Arc<Metadata>, Error>) {
        self.refresh = None;
        match metadata {
            // The response may predate a topic that was looked up since.
            Ok(_) => {
                let cluster = Arc::clone(&self.cluster);
                self.shared
                    .settle(|core| core.answered(&cluster.metadata()));
            }
            Err(error) => tracing::debug!(%error, "cannot refresh metadata"),
        }
    }
}

impl Drop for Task {
    /// The task also ends with its runtime. No caller may be left waiting.
    fn drop(&mut self) {
        self.shared.abandon();
    }
}

/// Waits for the future if there is one, and for ever if there is none.
async fn pending_or<T>(future: &mut Option<BoxFuture<'static, T>>) -> T {
    match future {
        Some(future) => future.await,
        None => std::future::pending().await,
    }
}

async fn init_producer_id(cluster: Arc<Cluster>, backoff: Backoff) -> Result<Identity, Error> {
    let answer = cluster
        .ask_with(backoff, Repeat::Safe, |channel| {
            let request = cluster.request(v1::InitProducerIdRequest::default());
            async move {
                let mut client = ProduceServiceClient::new(channel);
                client.init_producer_id(request).await
            }
        })
        .await?;
    Identity::parse(answer.producer_id, answer.producer_epoch)
}

struct Encoded {
    payload: Bytes,
    /// The core does not have the bytes yet.
    is_new: bool,
    builder: Option<BatchBuilder>,
}

fn encode(
    body: Body,
    compressor: &mut Compressor,
    is_transactional: bool,
) -> Result<Encoded, batch::Error> {
    match body {
        Body::Gathered(mut builder, stamp) => Ok(Encoded {
            payload: match stamp {
                Some(stamp) if is_transactional => {
                    builder.finish_transactional(compressor, stamp)?
                }
                _ => builder.finish_with(compressor, stamp)?,
            },
            is_new: true,
            builder: Some(builder),
        }),
        Body::Encoded(payload) => Ok(Encoded {
            payload,
            is_new: false,
            builder: None,
        }),
        Body::Restamp(payload, stamp) => {
            let mut payload = BytesMut::from(&payload[..]);
            batch::set_producer(&mut payload, Some(stamp))?;
            Ok(Encoded {
                payload: payload.freeze(),
                is_new: true,
                builder: None,
            })
        }
    }
}

fn item(
    correlation_id: u64,
    topic: &str,
    topic_id: [u8; 16],
    partition: u32,
    payload: Bytes,
) -> v1::ProduceStreamItem {
    v1::ProduceStreamItem {
        correlation_id,
        item: Some(v1::ProduceItem {
            partition: Some(v1::TopicPartition {
                topic: topic.to_owned(),
                topic_id: Bytes::copy_from_slice(&topic_id),
                partition,
            }),
            payload: Some(v1::produce_item::Payload::RecordBatch(payload)),
        }),
    }
}

/// Batches gathered into requests, in order per connection.
struct Requests {
    acks: v1::Acks,
    timeout_ms: u32,
    open: HashMap<ConnectionId, (v1::ProduceStreamRequest, usize)>,
    finished: Vec<(ConnectionId, v1::ProduceStreamRequest)>,
}

impl Requests {
    fn new(acks: v1::Acks, timeout: Duration) -> Self {
        Self {
            acks,
            timeout_ms: ack_timeout_ms(timeout),
            open: HashMap::new(),
            finished: Vec::new(),
        }
    }

    fn add(&mut self, connection: ConnectionId, item: v1::ProduceStreamItem, bytes: usize) {
        let empty = || {
            let request = v1::ProduceStreamRequest {
                acks: self.acks.into(),
                timeout_ms: self.timeout_ms,
                items: Vec::new(),
                ..Default::default()
            };
            (request, 0)
        };
        let open = self.open.entry(connection).or_insert_with(empty);
        let (request, held_bytes) = &*open;
        let is_full = held_bytes + bytes > REQUEST_BYTES || request.items.len() == REQUEST_BATCHES;
        if is_full && !request.items.is_empty() {
            let full = std::mem::replace(open, empty());
            self.finished.push((connection, full.0));
        }
        open.0.items.push(item);
        open.1 += bytes;
    }

    fn finished(mut self) -> Vec<(ConnectionId, v1::ProduceStreamRequest)> {
        let open = self.open.into_iter();
        self.finished
            .extend(open.map(|(connection, (request, _))| (connection, request)));
        self.finished
    }
}

/// How long the broker may wait for an acknowledgement. It should report a stuck partition before
/// the client closes the connection, which would delay all other partitions. Brokers refuse to wait
/// much longer than the limit here.
fn ack_timeout_ms(request_timeout: Duration) -> u32 {
    const LONGEST_MS: u32 = 30_000;
    let two_thirds = request_timeout.as_millis() * 2 / 3;
    u32::try_from(two_thirds).map_or(LONGEST_MS, |ms| ms.clamp(1, LONGEST_MS))
}

#[cfg(test)]
mod tests {
    use highwater_proto::TopicId;
    use highwater_proto::batch::NewRecord;

    use super::*;
    use crate::cluster::Settings;
    use crate::producer::core::Core;
    use crate::producer::gathering::Gathering;
    use crate::producer::pipeline::Numbering;

    #[test]
    fn requests_keep_order_and_stay_within_bytes_and_batches() {
        let connection = ConnectionId(1);
        let split = |batches: u64, bytes: usize| {
            let mut requests = Requests::new(v1::Acks::Quorum, Duration::from_secs(30));
            for correlation in 0..batches {
                let item = item(correlation, "t", [0; 16], 0, Bytes::new());
                requests.add(connection, item, bytes);
            }
            let items: Vec<Vec<u64>> = requests
                .finished()
                .into_iter()
                .map(|(_, request)| request.items.iter().map(|i| i.correlation_id).collect())
                .collect();
            assert_eq!(items.concat(), (0..batches).collect::<Vec<_>>());
            items.iter().map(Vec::len).collect::<Vec<_>>()
        };
        assert_eq!(split(5, REQUEST_BYTES / 2), [2, 2, 1]);
        assert_eq!(split(2, REQUEST_BYTES * 3), [1, 1]);
        assert_eq!(split(2_001, 10), [1_000, 1_000, 1]);
    }

    /// A task with a record to send and an identity, and a connection to broker 1 whose queue of
    /// requests the transport still holds.
    async fn connected_task() -> (Task, mpsc::Receiver<v1::ProduceStreamRequest>) {
        let cluster = Cluster::new(vec!["127.0.0.1:1".to_owned()], Settings::default());
        let topic = v1::TopicMetadata {
            name: "t".into(),
            topic_id: Bytes::from_static(&[1; 16]),
            partitions: vec![v1::PartitionMetadata {
                leader_broker_id: Some(1),
                ..v1::PartitionMetadata::default()
            }],
            max_message_bytes: None,
        };
        let broker = v1::Broker {
            broker_id: 1,
            host: "127.0.0.1".into(),
            port: 1,
            ..v1::Broker::default()
        };
        let answer = v1::ClusterMetadata {
            brokers: vec![broker],
            topics: vec![topic],
            ..v1::ClusterMetadata::default()
        };
        cluster.heard("127.0.0.1:1", &[], answer).unwrap();
        let rules = Rules {
            gathering: Gathering {
                batch_bytes: 200,
                max_batch_bytes: 1_000,
                linger: Duration::ZERO,
                buffer_bytes: 1_000,
                is_compressed: false,
            },
            max_in_flight: 5,
            numbering: Numbering::Off,
            delivery_timeout: Duration::from_secs(120),
            request_timeout: Duration::from_secs(30),
            backoff: Backoff::default(),
        };
        let mut core = Core::new(rules, Box::new(|| 0));
        core.learn("t", TopicId::from_slice(&[1; 16]).unwrap(), 1, None)
            .resolve();
        core.append(Instant::now, "t", None, &NewRecord::default())
            .unwrap();
        let shared = Shared::new(core, &cluster.monitor);
        let (acks, none) = (Acks::Quorum, Compression::None);
        let mut task = Task::new(shared, Arc::new(cluster), none, acks, &rules);
        let (requests, queue) = mpsc::channel(QUEUED_REQUESTS);
        let connection = Connection {
            id: ConnectionId(77),
            requests,
            outbox: VecDeque::new(),
            _task: AbortOnDropHandle::new(tokio::spawn(std::future::pending())),
        };
        task.connections.insert(BrokerId(1), connection);
        (task, queue)
    }

    #[tokio::test]
    async fn nothing_is_sent_on_a_connection_that_has_told_its_end() {
        let (mut task, queue) = connected_task().await;
        let lost = ApiError::new(Reason::NetworkException, "reset");
        let ended =
            |core: &mut Core| core.disconnected(Instant::now(), ConnectionId(77), &lost, true);
        task.shared.settle(ended);
        let plan = task.plan(Instant::now());
        assert_eq!(plan.sends.len(), 1);
        assert_ne!(plan.sends[0].connection, ConnectionId(77));
        drop(queue);
    }

    #[tokio::test]
    async fn a_connection_is_not_replaced_before_it_has_told_its_end() {
        let (mut task, queue) = connected_task().await;
        drop(queue);
        // What is out on it would be waited for: its end is told by a task that goes with it.
        task.plan(Instant::now());
        assert_eq!(task.connections[&BrokerId(1)].id, ConnectionId(77));
    }

    #[test]
    fn the_broker_gives_up_before_the_client_does() {
        assert_eq!(ack_timeout_ms(Duration::from_secs(30)), 20_000);
        assert_eq!(ack_timeout_ms(Duration::from_millis(1)), 1);
        assert_eq!(ack_timeout_ms(Duration::MAX), 30_000);
    }
}
