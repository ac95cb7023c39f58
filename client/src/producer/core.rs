//! The rules of a producer: which batch is sent when and on which connection, and how its outcome
//! is handled.
//!
//! A pure state machine between the callers of `send`, who append, and the task that talks to
//! brokers, which asks [`Core::poll`] what to do and reports the results. Time and randomness come
//! in as arguments.

mod sending;
mod stalls;
mod topics;
mod whole_batches;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use highwater_proto::batch::{BatchBuilder, NewRecord};
use highwater_proto::{ApiError, BrokerId, Reason, TopicId};

use super::accumulator::{Accumulator, Appended, Gathered, Lane, Refused};
use super::failures::{Failures, Report};
use super::gathering::{BatchSizes, Gathering, Load};
use super::outcome::{Outcome, Stored};
use super::partitioner::{Sticky, partition_of_key};
use super::pipeline::{ConnectionId, Finished, Identity, Numbering, Pipeline};
use super::plan::{NotAppended, Resolutions};
use crate::Error;
use crate::leader_probe::{ANSWER_PATIENCE, LeaderProbe};
use crate::retry::{Backoff, wants_metadata};

/// Limits and times of a producer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rules {
    pub(crate) gathering: Gathering,
    pub(crate) max_in_flight: usize,
    pub(crate) numbering: Numbering,
    /// A record fails after this time, even if a request is in flight.
    pub(crate) delivery_timeout: Duration,
    /// A connection is closed after this time without a response.
    pub(crate) request_timeout: Duration,
    pub(crate) backoff: Backoff,
}

/// Whether a topic in use exists. Metadata may predate the topic, so a missing topic is requested
/// once more before it counts as deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Presence {
    /// It exists, as far as the producer knows.
    There,
    /// It was missing from the latest metadata.
    Missed,
    /// It was missing, and has been requested again since.
    AskedAgain,
}

#[derive(Debug)]
struct Topic {
    name: Arc<str>,
    id: TopicId,
    presence: Presence,
    /// 0 once it was deleted.
    partitions: u32,
    sticky: Sticky,
    sizes: BatchSizes,
    /// By partition. A recreated topic may have fewer partitions than there are pipelines.
    pipelines: Vec<Pipeline>,
}

/// See the module.
///
/// Invariants: `active` holds every lane with a batch in the accumulator or its pipeline;
/// `correlations` names exactly the batches in pipelines.
pub(crate) struct Core {
    rules: Rules,
    accumulator: Accumulator,
    names: HashMap<Arc<str>, usize>,
    topics: Vec<Topic>,
    /// Index of the last record's topic. The next record usually has the same topic.
    last_topic: usize,
    active: BTreeSet<Lane>,
    correlations: HashMap<u64, Lane>,
    next_correlation: u64,
    /// The broker of each connection.
    brokers: HashMap<ConnectionId, BrokerId>,
    identity: Option<Identity>,
    /// A failure suggests that the metadata is out of date.
    metadata_is_stale: bool,
    /// Connections that are gone since the shell asked last; see [`Core::take_ended`].
    ended: Vec<ConnectionId>,
    /// Decides when to look up the leaders again if a broker does not answer.
    leader_probe: LeaderProbe,
    /// The set of topics has changed since it was last reported.
    topics_changed: bool,
    closed: Option<Error>,
    failures: Failures,
    random: Box<dyn FnMut() -> u64 + Send>,
}

impl Core {
    pub(crate) fn new(rules: Rules, random: Box<dyn FnMut() -> u64 + Send>) -> Self {
        Self {
            rules,
            accumulator: Accumulator::new(rules.gathering),
            names: HashMap::new(),
            topics: Vec::new(),
            last_topic: 0,
            active: BTreeSet::new(),
            correlations: HashMap::new(),
            next_correlation: 0,
            brokers: HashMap::new(),
            identity: None,
            metadata_is_stale: false,
            ended: Vec::new(),
            leader_probe: LeaderProbe::new(ANSWER_PATIENCE),
            topics_changed: false,
            closed: None,
            failures: Failures::default(),
            random,
        }
    }

    /// The topic and partition of a sent batch.
    pub(crate) fn place_of(&self, correlation: u64) -> Option<(Arc<str>, u32)> {
        let lane = self.correlations.get(&correlation)?;
        Some((Arc::clone(&self.topics[lane.topic].name), lane.partition))
    }

    /// Appends a record to a partition of its topic: the one given, that of its key, or any.
    /// `clock` supplies the time if it is needed.
    pub(crate) fn append(
        &mut self,
        clock: impl FnOnce() -> Instant,
        topic: &str,
        partition: Option<u32>,
        record: &NewRecord<'_>,
    ) -> Result<Appended, NotAppended> {
        if let Some(error) = &self.closed {
            return Err(NotAppended::Failed(Box::new(error.clone())));
        }
        let place = self.place(topic).ok_or(NotAppended::UnknownTopic)?;
        let entry = &mut self.topics[place];
        let partitions = entry.partitions;
        // A record that may go anywhere should rather leave a slow partition.
        let is_bound = partition.is_some() || record.key.is_some() || partitions == 1;
        let partition = match (partition, record.key) {
            _ if partitions == 0 => return Err(NotAppended::UnknownTopic),
            (Some(partition), _) if partition >= partitions => {
                return Err(NotAppended::UnknownPartition(partition));
            }
            (Some(partition), _) => partition,
            (None, Some(key)) => partition_of_key(key, partitions),
            (None, None) => entry.sticky.partition(partitions, &mut self.random),
        };
        let lane = Lane {
            topic: place,
            partition,
        };
        let in_flight = entry.pipelines[partition as usize].len();
        let full_bytes = match Load::of(in_flight, self.rules.max_in_flight) {
            Load::High if is_bound => entry.sizes.grown,
            _ => entry.sizes.usual,
        };
        let name = &entry.name;
        let outcome = || Outcome::new(Arc::clone(name), partition);
        let appended = self
            .accumulator
            .append(clock, lane, full_bytes, record, outcome);
        let completed = match &appended {
            Ok(appended) => appended.completed,
            Err(Refused::Full { completed }) => *completed,
            Err(Refused::Record(_)) => false,
        };
        if completed {
            let random = (self.random)();
            entry.sticky.batch_completed(partition, partitions, random);
        }
        match appended {
            Ok(appended) => {
                if appended.opened {
                    self.active.insert(lane);
                }
                Ok(appended)
            }
            Err(Refused::Full { completed }) => Err(NotAppended::Full { completed }),
            Err(Refused::Record(error)) => Err(NotAppended::Failed(Box::new(Error::Record(
                Arc::new(error),
            )))),
        }
    }

    fn place(&mut self, topic: &str) -> Option<usize> {
        let last = self.topics.get(self.last_topic);
        if last.is_none_or(|last| *last.name != *topic) {
            self.last_topic = *self.names.get(topic)?;
        }
        Some(self.last_topic)
    }

    /// Refuses a partition that a known topic does not have.
    pub(crate) fn check_partition(&mut self, topic: &str, partition: u32) -> Result<(), Error> {
        match self.place(topic).map(|place| self.topics[place].partitions) {
            Some(count @ 1..) if partition >= count => {
                Err(no_such_partition(topic, partition, count))
            }
            _ => Ok(()),
        }
    }

    /// Makes all buffered records due now. Returns the slots of all unacknowledged batches.
    pub(crate) fn flush(&mut self) -> Vec<Arc<Outcome>> {
        let mut outcomes = Vec::new();
        for lane in &self.active {
            outcomes.extend(self.topics[lane.topic].pipelines[lane.partition as usize].outcomes());
            self.accumulator.complete(*lane);
            outcomes.extend(self.accumulator.outcomes(*lane));
        }
        outcomes
    }

    /// The first failure since this was last asked.
    pub(super) fn take_failure(&mut self, report: Report) -> Option<Error> {
        self.failures.take(report)
    }

    /// The free space in the buffer.
    pub(super) fn free_bytes(&self) -> usize {
        self.accumulator.free_bytes()
    }

    /// How many records have ever failed.
    pub(crate) fn failed_records(&self) -> u64 {
        self.failures.records
    }

    /// Refuses records from now on. Those already accepted are still sent.
    pub(crate) fn refuse_records(&mut self) {
        self.closed.get_or_insert(Error::Closed);
    }

    /// Bytes buffered: gathered, or sent and not acknowledged.
    pub(crate) fn buffered_bytes(&self) -> usize {
        self.accumulator.buffered_bytes()
    }

    /// Refuses further records and fails all unacknowledged ones.
    pub(crate) fn close(&mut self, error: Error) -> Resolutions {
        let resolutions = self.abandon_all(&error);
        self.closed.get_or_insert(error);
        resolutions
    }

    /// Fails all unacknowledged records.
    pub(crate) fn abandon_all(&mut self, error: &Error) -> Resolutions {
        let mut resolutions = Resolutions::default();
        for place in 0..self.topics.len() {
            self.abandon_topic(place, error, &mut resolutions);
        }
        resolutions
    }

    /// Marks the metadata as stale, because brokers may have moved.
    pub(crate) fn doubt_metadata(&mut self) {
        self.metadata_is_stale = true;
    }

    /// A fresh identity from the broker.
    pub(crate) fn identify(&mut self, identity: Identity) {
        self.identity = Some(identity);
    }

    /// Stores a newly encoded batch and recycles its `builder`.
    pub(crate) fn encoded(
        &mut self,
        correlation: u64,
        payload: Bytes,
        builder: Option<BatchBuilder>,
    ) {
        if let Some(pipeline) = self.pipeline_of(correlation) {
            pipeline.encoded(correlation, payload);
        }
        if let Some(builder) = builder {
            self.accumulator.recycle(builder);
        }
    }

    /// The broker stored a batch.
    pub(crate) fn acknowledged(&mut self, correlation: u64, stored: Stored) -> Resolutions {
        let mut resolutions = Resolutions::default();
        if let Some(pipeline) = self.pipeline_of(correlation) {
            let finished = pipeline.acknowledged(correlation);
            self.finish(finished, Some(stored), &mut resolutions);
        }
        resolutions
    }

    /// The broker refused a batch that was sent on `connection`. A duplicate counts as success: the
    /// batch is stored, but its offset is unknown.
    pub(crate) fn refused(
        &mut self,
        now: Instant,
        connection: ConnectionId,
        correlation: u64,
        error: ApiError,
    ) -> Resolutions {
        if error.reason == Reason::DuplicateSequenceNumber {
            return self.acknowledged(correlation, Stored::SOMEWHERE);
        }
        let mut resolutions = Resolutions::default();
        self.metadata_is_stale |= wants_metadata(&error);
        let random = (self.random)();
        let backoff = self.rules.backoff;
        if let Some(pipeline) = self.pipeline_of(correlation) {
            let wait = backoff.wait_after(&error, pipeline.failures() + 1, random);
            let finished = pipeline.refused(connection, correlation, error, now + wait);
            self.finish(finished, None, &mut resolutions);
        }
        resolutions
    }

    /// A connection is gone. `carried` says whether it ever carried anything.
    pub(crate) fn disconnected(
        &mut self,
        now: Instant,
        connection: ConnectionId,
        error: &ApiError,
        carried: bool,
    ) -> Resolutions {
        let mut resolutions = Resolutions::default();
        self.metadata_is_stale = true;
        self.brokers.remove(&connection);
        self.ended.push(connection);
        let lanes: Vec<Lane> = self.active.iter().copied().collect();
        for lane in lanes {
            let random = (self.random)();
            let backoff = self.rules.backoff;
            let pipeline = self.pipeline(lane);
            let wait = backoff.wait_after(error, pipeline.failures() + 1, random);
            let finished = pipeline.disconnected(connection, error, carried, now + wait);
            self.finish(finished, None, &mut resolutions);
        }
        resolutions
    }

    /// The connections that ended since the last call. Nothing may be sent on them, because their
    /// end is reported only once.
    pub(crate) fn take_ended(&mut self) -> Vec<ConnectionId> {
        std::mem::take(&mut self.ended)
    }

    fn finish(
        &mut self,
        finished: Vec<Finished>,
        stored: Option<Stored>,
        resolutions: &mut Resolutions,
    ) {
        for batch in finished {
            self.correlations.remove(&batch.correlation);
            self.accumulator.release(batch.buffered_bytes);
            let result = match (batch.error, stored) {
                (None, Some(stored)) => Ok(stored),
                (error, _) => Err(error.unwrap_or(Error::Closed)),
            };
            if let Err(error) = &result {
                self.failures.add(&batch.outcome, batch.record_count, error);
            }
            resolutions.add(batch.outcome, batch.record_count, result);
        }
    }

    fn fail_gathered(&mut self, batch: Gathered, error: Error, resolutions: &mut Resolutions) {
        self.accumulator.release(batch.buffered_bytes);
        let records = batch.builder.record_count();
        self.failures.add(&batch.outcome, records, &error);
        resolutions.add(batch.outcome, records, Err(error));
    }

    fn abandon_topic(&mut self, place: usize, error: &Error, resolutions: &mut Resolutions) {
        for partition in (0..).take(self.topics[place].pipelines.len()) {
            let lane = Lane {
                topic: place,
                partition,
            };
            self.abandon_lane(lane, error, resolutions);
        }
    }

    fn abandon_lane(&mut self, lane: Lane, error: &Error, resolutions: &mut Resolutions) {
        let finished = self.pipeline(lane).abandon(error);
        self.finish(finished, None, resolutions);
        self.accumulator.complete(lane);
        while let Some(batch) = self.accumulator.take_complete(lane) {
            self.fail_gathered(batch, error.clone(), resolutions);
        }
    }

    fn pipeline(&mut self, lane: Lane) -> &mut Pipeline {
        &mut self.topics[lane.topic].pipelines[lane.partition as usize]
    }

    fn pipeline_of(&mut self, correlation: u64) -> Option<&mut Pipeline> {
        let lane = *self.correlations.get(&correlation)?;
        Some(self.pipeline(lane))
    }
}

pub(crate) fn no_such_partition(topic: &str, partition: u32, partitions: u32) -> Error {
    Error::Partition {
        topic: topic.into(),
        partition,
        source: ApiError::new(
            Reason::UnknownTopicOrPartition,
            format!("the topic has {partitions} partitions, numbered from 0"),
        ),
    }
}

#[cfg(test)]
mod tests {
    use highwater_proto::batch::{BatchHeader, Compression};
    use highwater_proto::{ProducerEpoch, ProducerId, v1};
    use uuid::Uuid;

    use super::*;
    use crate::metadata::Metadata;
    use crate::producer::plan::{Body, Plan};

    const LINGER: Duration = Duration::from_millis(5);
    const CONNECTION: ConnectionId = ConnectionId(1);
    const IDENTITY: Identity = Identity {
        id: ProducerId(7),
        epoch: ProducerEpoch(0),
    };

    fn topic_id(byte: u8) -> TopicId {
        TopicId(Uuid::from_bytes([byte; 16]))
    }

    fn metadata(id: u8, partitions: u32) -> Metadata {
        let mut metadata = Metadata::default();
        metadata.update(
            &[],
            v1::ClusterMetadata {
                brokers: vec![v1::Broker {
                    broker_id: 1,
                    host: "b".into(),
                    port: 1,
                    ..v1::Broker::default()
                }],
                topics: vec![v1::TopicMetadata {
                    name: "t".into(),
                    topic_id: Bytes::from(vec![id; 16]),
                    partitions: (0..partitions)
                        .map(|partition| v1::PartitionMetadata {
                            partition,
                            leader_broker_id: Some(1),
                            leader_epoch: 1,
                            replica_broker_ids: vec![1],
                        })
                        .collect(),
                    max_message_bytes: None,
                }],
                ..v1::ClusterMetadata::default()
            },
        );
        metadata
    }

    fn core(partitions: u32) -> Core {
        let rules = Rules {
            gathering: Gathering {
                batch_bytes: 200,
                max_batch_bytes: 1_000,
                linger: LINGER,
                buffer_bytes: 1_000,
                is_compressed: false,
            },
            max_in_flight: 5,
            numbering: Numbering::On,
            delivery_timeout: Duration::from_secs(120),
            request_timeout: Duration::from_secs(30),
            backoff: Backoff::default(),
        };
        let mut core = Core::new(rules, Box::new(|| 0));
        core.learn("t", topic_id(1), partitions, None).resolve();
        core
    }

    fn append(core: &mut Core, now: Instant, value: &[u8]) -> Arc<Outcome> {
        let record = NewRecord {
            value: Some(value),
            ..NewRecord::default()
        };
        core.append(|| now, "t", None, &record).unwrap().outcome
    }

    fn poll(core: &mut Core, now: Instant) -> Plan {
        core.poll(now, &metadata(1, 4), &mut |_, _| Some(CONNECTION))
    }

    /// Encodes what is sent, as the task does; the correlations and headers.
    fn encode(core: &mut Core, plan: Plan) -> Vec<(u64, BatchHeader)> {
        let mut sent = Vec::new();
        for send in plan.sends {
            let payload = match send.body {
                Body::Gathered(mut builder, stamp) => {
                    let payload = builder.finish(Compression::None, stamp).unwrap();
                    core.encoded(send.correlation, payload.clone(), Some(builder));
                    payload
                }
                Body::Encoded(payload) => payload,
                Body::Restamp(payload, stamp) => {
                    let mut payload = payload.to_vec();
                    highwater_proto::batch::set_producer(&mut payload, Some(stamp)).unwrap();
                    Bytes::from(payload)
                }
            };
            sent.push((send.correlation, BatchHeader::parse(&payload).unwrap()));
        }
        sent
    }

    fn stored(base_offset: u64) -> Stored {
        Stored {
            base_offset: Some(base_offset),
            log_append_time_ms: None,
        }
    }

    /// The records in each batch that follows an acknowledgement, when three records of half a
    /// batch each had to wait for it.
    fn sent_after_waiting(partitions: u32, partition: Option<u32>) -> Vec<u32> {
        let (mut core, now) = (core(partitions), Instant::now());
        core.learn("t", topic_id(1), partitions, Some(10_000))
            .resolve();
        core.identify(IDENTITY);
        core.rules.max_in_flight = 1;
        let record = NewRecord {
            value: Some(&[0; 60]),
            ..NewRecord::default()
        };
        core.append(|| now, "t", Some(0), &record).unwrap();
        let now = now + LINGER;
        let plan = poll(&mut core, now);
        let (first, _) = encode(&mut core, plan)[0];
        for _ in 0..3 {
            core.append(|| now, "t", partition, &record).unwrap();
        }
        core.acknowledged(first, stored(0)).resolve();
        let plan = poll(&mut core, now);
        let sent = encode(&mut core, plan).into_iter();
        sent.map(|(_, header)| header.record_count).collect()
    }

    #[test]
    fn a_batch_grows_while_it_cannot_be_sent_and_then_does_not_linger() {
        assert_eq!(sent_after_waiting(1, None), [3]);
        assert_eq!(sent_after_waiting(2, Some(0)), [3]);
    }

    #[test]
    fn half_of_the_batches_in_flight_are_kept_for_full_ones() {
        let (mut core, mut now) = (core(1), Instant::now());
        core.identify(IDENTITY);
        core.rules.max_in_flight = 16;
        let mut send = |core: &mut Core, value: &[u8]| {
            append(core, now, value);
            now += LINGER;
            let plan = poll(core, now);
            assert!(plan.wake_at > Some(now), "the task would spin");
            encode(core, plan)
        };
        let sent = [(); 10].map(|()| send(&mut core, b"x").len());
        assert_eq!(sent, [1, 1, 1, 1, 1, 1, 1, 1, 0, 0]);
        core.acknowledged(0, stored(0)).resolve();
        assert_eq!(send(&mut core, b"x")[0].1.record_count, 3);
        assert_eq!(send(&mut core, &[0; 200]).len(), 1);
    }

    #[test]
    fn records_that_may_go_elsewhere_do_not_pile_up_at_a_slow_partition() {
        assert_eq!(sent_after_waiting(2, None), [2]);
    }

    #[tokio::test]
    async fn a_record_is_sent_after_its_linger_and_resolves_when_stored() {
        let mut core = core(1);
        let now = Instant::now();
        core.identify(IDENTITY);
        let outcome = append(&mut core, now, b"x");
        let plan = poll(&mut core, now);
        assert!(plan.sends.is_empty());
        assert_eq!(plan.wake_at, Some(now + LINGER));
        let plan = poll(&mut core, now + LINGER);
        let sent = encode(&mut core, plan);
        assert_eq!(sent[0].1.producer.unwrap().id, IDENTITY.id);
        core.acknowledged(sent[0].0, stored(42)).resolve();
        assert_eq!(outcome.done().await.unwrap(), stored(42));
        assert_eq!(core.buffered_bytes(), 0);
        let plan = poll(&mut core, now + LINGER);
        assert!(plan.wake_at.is_none() && core.active.is_empty());
    }

    #[test]
    fn nothing_is_sent_without_an_identity() {
        let mut core = core(1);
        let now = Instant::now();
        append(&mut core, now, b"x");
        assert!(!poll(&mut core, now).wants_identity);
        let plan = poll(&mut core, now + LINGER);
        assert!(plan.wants_identity && plan.sends.is_empty());
        core.identify(IDENTITY);
        assert_eq!(poll(&mut core, now + LINGER).sends.len(), 1);
    }

    #[test]
    fn a_partition_without_a_leader_asks_for_metadata() {
        let mut core = core(1);
        let now = Instant::now();
        core.identify(IDENTITY);
        append(&mut core, now, b"x");
        let plan = core.poll(now + LINGER, &Metadata::default(), &mut |_, _| {
            panic!("nobody to connect to")
        });
        assert!(plan.wants_metadata && plan.sends.is_empty());
    }

    #[test]
    fn a_busy_connection_keeps_records_gathering() {
        let mut core = core(1);
        let now = Instant::now();
        core.identify(IDENTITY);
        append(&mut core, now, b"x");
        let plan = core.poll(now + LINGER, &metadata(1, 1), &mut |_, _| None);
        assert!(plan.sends.is_empty());
        append(&mut core, now + LINGER, b"y");
        let plan = poll(&mut core, now + LINGER);
        assert_eq!(encode(&mut core, plan)[0].1.record_count, 2);
    }

    #[test]
    fn keys_and_explicit_partitions_decide_and_the_rest_fills_batches() {
        let mut core = core(4);
        let now = Instant::now();
        let mut partition = |partition, key| {
            let record = NewRecord {
                key,
                value: Some(&[0; 90]),
                ..NewRecord::default()
            };
            let appended = core.append(|| now, "t", partition, &record).unwrap();
            crate::producer::Delivery::new(appended.outcome, 0, 0).partition()
        };
        assert_eq!(partition(None, Some(&b"foobar"[..])), 2);
        assert_eq!(partition(Some(3), Some(&b"foobar"[..])), 3);
        assert_eq!(partition(None, None), 0);
        // The second fills no batch of 200 bytes with the first: it completes it, and the next goes
        // elsewhere.
        assert_eq!(partition(None, None), 0);
        assert_eq!(partition(None, None), 1);
    }

    #[test]
    fn a_partition_that_does_not_exist_is_named() {
        let mut core = core(4);
        let error = core.append(Instant::now, "t", Some(4), &NewRecord::default());
        assert!(matches!(error, Err(NotAppended::UnknownPartition(4))));
        let error = core.check_partition("t", 4).unwrap_err();
        assert_eq!(error.reason(), Reason::UnknownTopicOrPartition);
        let unknown = core.append(Instant::now, "u", None, &NewRecord::default());
        assert!(matches!(unknown, Err(NotAppended::UnknownTopic)));
    }

    #[tokio::test]
    async fn a_lost_connection_sends_the_same_batch_again_after_a_wait() {
        let mut core = core(1);
        let now = Instant::now();
        core.identify(IDENTITY);
        let outcome = append(&mut core, now, b"x");
        let now = now + LINGER;
        let plan = poll(&mut core, now);
        let first = encode(&mut core, plan);
        let lost = ApiError::new(Reason::NetworkException, "reset");
        core.disconnected(now, CONNECTION, &lost, true).resolve();
        let plan = poll(&mut core, now);
        assert!(plan.sends.is_empty() && plan.wants_metadata);
        let plan = poll(&mut core, plan.wake_at.unwrap());
        let second = encode(&mut core, plan);
        assert_eq!(first, second);
        core.acknowledged(second[0].0, stored(0)).resolve();
        outcome.done().await.unwrap();
    }

    #[test]
    fn an_overdue_answer_reports_its_connection() {
        let mut core = core(1);
        let now = Instant::now();
        core.identify(IDENTITY);
        append(&mut core, now, b"x");
        let plan = poll(&mut core, now + LINGER);
        encode(&mut core, plan);
        let plan = poll(&mut core, now + LINGER + Duration::from_secs(30));
        assert_eq!(plan.hung, [CONNECTION]);
    }

    #[test]
    fn an_answer_that_takes_long_makes_the_producer_ask_who_leads() {
        let mut core = core(1);
        let now = Instant::now();
        core.identify(IDENTITY);
        append(&mut core, now, b"x");
        let sent_at = now + LINGER;
        let plan = poll(&mut core, sent_at);
        assert!(!plan.wants_metadata);
        assert_eq!(plan.wake_at, Some(sent_at + ANSWER_PATIENCE));
        encode(&mut core, plan);
        assert!(poll(&mut core, sent_at + ANSWER_PATIENCE).wants_metadata);
        let plan = poll(&mut core, sent_at + ANSWER_PATIENCE);
        assert!(!plan.wants_metadata);
        assert_eq!(plan.wake_at, Some(sent_at + 2 * ANSWER_PATIENCE));
    }

    #[tokio::test]
    async fn a_record_that_was_never_sent_expires_definitely() {
        let mut core = core(1);
        let now = Instant::now();
        let outcome = append(&mut core, now, b"x");
        poll(&mut core, now + Duration::from_secs(119))
            .resolutions
            .resolve();
        poll(&mut core, now + Duration::from_secs(120))
            .resolutions
            .resolve();
        let error = outcome.done().await.unwrap_err();
        assert!(error.is_definite() && matches!(error, Error::DeliveryTimeout { .. }));
        assert_eq!(core.buffered_bytes(), 0);
        assert!(
            core.take_failure(Report::Any).is_some() && core.take_failure(Report::Any).is_none()
        );
    }

    #[test]
    fn the_buffer_is_full_until_batches_are_acknowledged() {
        let mut core = core(1);
        let now = Instant::now();
        core.identify(IDENTITY);
        let record = NewRecord {
            value: Some(&[7; 150]),
            ..NewRecord::default()
        };
        while core.append(|| now, "t", None, &record).is_ok() {}
        let plan = poll(&mut core, now);
        let sent = encode(&mut core, plan);
        assert!(matches!(
            core.append(|| now, "t", None, &record),
            Err(NotAppended::Full { .. })
        ));
        core.acknowledged(sent[0].0, stored(0)).resolve();
        core.append(|| now, "t", None, &record).unwrap();
    }

    #[test]
    fn flushing_sends_at_once() {
        let mut core = core(4);
        let now = Instant::now();
        core.identify(IDENTITY);
        append(&mut core, now, b"x");
        assert_eq!(core.flush().len(), 1);
        assert_eq!(poll(&mut core, now).sends.len(), 1);
        assert_eq!(core.flush().len(), 1);
    }

    #[tokio::test]
    async fn a_topic_made_again_gets_what_was_meant_for_the_old_one() {
        let mut core = core(2);
        let now = Instant::now();
        core.identify(IDENTITY);
        let outcome = append(&mut core, now, b"sent");
        core.flush();
        let plan = poll(&mut core, now);
        let first = encode(&mut core, plan);
        let gathered = append(&mut core, now, b"gathered");
        core.learn_all(&metadata(2, 1)).resolve();
        let gone = ApiError::new(Reason::UnknownTopicId, "");
        core.refused(now, CONNECTION, first[0].0, gone).resolve();
        assert!(poll(&mut core, now + LINGER).wants_identity);
        core.identify(Identity {
            id: ProducerId(8),
            ..IDENTITY
        });
        let plan = core.poll(now + LINGER, &metadata(2, 1), &mut |_, _| Some(CONNECTION));
        assert!(plan.sends.iter().all(|send| send.topic_id == topic_id(2)));
        let again = encode(&mut core, plan);
        let stamp = again[0].1.producer.unwrap();
        assert_eq!((stamp.id.0, stamp.sequence.0), (8, 0));
        core.acknowledged(again[0].0, stored(0)).resolve();
        assert_eq!(outcome.done().await.unwrap(), stored(0));
        // The other partition no longer exists.
        let error = gathered.done().await.unwrap_err();
        assert_eq!(error.reason(), Reason::UnknownTopicOrPartition);
        assert!(error.is_definite(), "{error}");
    }

    #[tokio::test]
    async fn news_that_are_older_than_a_topic_do_not_take_it_away() {
        let mut core = core(1);
        let now = Instant::now();
        core.identify(IDENTITY);
        core.learn("new", topic_id(9), 1, None).resolve();
        let asked = core.question();
        assert_eq!(asked, ["t", "new"]);
        let record = NewRecord::default();
        let appended = core.append(|| now, "new", None, &record).unwrap();
        // What was asked for before it was known, and what the watch tells.
        core.answered(&metadata(1, 1)).resolve();
        core.learn_all(&metadata(1, 1)).resolve();
        assert!(poll(&mut core, now).wants_metadata);
        assert!(core.question().contains(&"new".to_owned()));
        core.learn("new", topic_id(9), 1, None).resolve();
        core.answered(&metadata(1, 1)).resolve();
        assert!(core.topics().contains(&"new".to_owned()));
        // Asked for twice, and not there.
        core.question();
        core.answered(&metadata(1, 1)).resolve();
        let error = appended.outcome.done().await.unwrap_err();
        assert_eq!(error.reason(), Reason::UnknownTopicOrPartition);
        assert_eq!(core.topics(), ["t"]);
    }

    #[tokio::test]
    async fn a_batch_that_is_stored_already_is_no_failure_and_takes_none_along() {
        let mut core = core(1);
        let now = Instant::now();
        core.identify(IDENTITY);
        let outcomes = [b"a", b"b", b"c"].map(|value| {
            let outcome = append(&mut core, now, value);
            core.flush();
            outcome
        });
        let plan = poll(&mut core, now);
        let sent = encode(&mut core, plan);
        let lost = ApiError::new(Reason::NetworkException, "reset");
        core.disconnected(now, CONNECTION, &lost, true).resolve();
        let later = now + Duration::from_secs(1);
        let plan = poll(&mut core, later);
        assert_eq!(encode(&mut core, plan), sent);
        for (correlation, _) in &sent[..2] {
            let stored = ApiError::new(Reason::DuplicateSequenceNumber, "long ago");
            core.refused(later, CONNECTION, *correlation, stored)
                .resolve();
        }
        core.acknowledged(sent[2].0, stored(2)).resolve();
        let [a, b, c] = outcomes;
        assert_eq!(a.done().await.unwrap(), Stored::SOMEWHERE);
        assert_eq!(b.done().await.unwrap(), Stored::SOMEWHERE);
        assert_eq!(c.done().await.unwrap(), stored(2));
        assert!(core.take_failure(Report::Any).is_none());
        // The next one follows under the same identity.
        append(&mut core, later, b"d");
        core.flush();
        let plan = poll(&mut core, later);
        let stamp = encode(&mut core, plan)[0].1.producer.unwrap();
        assert_eq!((stamp.id, stamp.sequence.0), (IDENTITY.id, 3));
    }

    #[tokio::test]
    async fn closing_fails_what_is_left_and_refuses_more() {
        let mut core = core(1);
        let outcome = append(&mut core, Instant::now(), b"x");
        core.close(Error::Closed).resolve();
        assert!(matches!(outcome.done().await, Err(Error::Closed)));
        let refused = core.append(Instant::now, "t", None, &NewRecord::default());
        let Err(NotAppended::Failed(error)) = refused else {
            panic!("{refused:?}");
        };
        assert!(matches!(*error, Error::Closed));
    }

    #[tokio::test]
    async fn batches_behind_a_refused_one_are_renumbered_and_stored() {
        let mut core = core(1);
        let now = Instant::now();
        core.identify(IDENTITY);
        let outcomes = [b"a", b"b"].map(|value| {
            let outcome = append(&mut core, now, value);
            core.flush();
            outcome
        });
        let plan = poll(&mut core, now);
        let sent = encode(&mut core, plan);
        let refuse = |core: &mut Core, correlation, reason| {
            let error = ApiError::new(reason, "");
            core.refused(now, CONNECTION, correlation, error).resolve();
        };
        refuse(&mut core, sent[0].0, Reason::InvalidRecord);
        refuse(&mut core, sent[1].0, Reason::OutOfOrderSequenceNumber);
        let error = outcomes[0].done().await.unwrap_err();
        assert_eq!(error.reason(), Reason::InvalidRecord);
        let later = now + Duration::from_secs(1);
        let plan = poll(&mut core, later);
        assert!(plan.wants_identity && plan.sends.is_empty());
        core.identify(Identity {
            id: ProducerId(8),
            ..IDENTITY
        });
        let plan = poll(&mut core, later);
        let again = encode(&mut core, plan);
        let stamp = again[0].1.producer.unwrap();
        assert_eq!((stamp.id.0, stamp.sequence.0), (8, 0));
        core.acknowledged(again[0].0, stored(5)).resolve();
        outcomes[1].done().await.unwrap();
    }
}
