//! Calls about queues at the leaders of partitions, on whichever broker these are.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use highwater_consensus::machine::Refusal;
use highwater_consensus::{Acks, Reply};
use highwater_controller::wire::encode_cluster_id;
use highwater_coordinator::PendingControl;
use highwater_coordinator::share::Outcome;
use highwater_machines::{self as replica, HostedPartition, PartitionName, unknown_topic_id};
use highwater_partition::{self as partition, FirstSequence, PartitionRole, PartitionShared};
use highwater_proto::batch;
use highwater_proto::internal::v1 as wire;
use highwater_proto::queue::{Confirmation, Control};
use highwater_proto::rpc::{DEFAULT_MESSAGE_BYTES, Unary};
use highwater_proto::task::spawn_blocking;
use highwater_proto::transaction::decode_partition;
use highwater_proto::v1::{QueueObstacle, QueueState};
use highwater_proto::wire::Wire;
use highwater_proto::{ApiError, Reason, TopicIdPartition, boxed};
use highwater_storage::{Offset, Term};
use highwater_topic::{MAX_BATCH_BYTES, ShareConfig};
use tokio::time::Instant;
use wire::queue_leader_service::{APPEND_DEAD_LETTERS, CONTROL_QUEUE, READ_QUEUE};

use super::leader_call::{CallError, CallPolicy, LeaderMethod, LocalHandler, Retry, Target};
use super::queue_starts;
use super::{Partitions, high_watermark, unexpected};
use crate::api_error;
use crate::peer::Peers;
use crate::trusted_clock::TrustedClock;

/// Bytes of a message with a batch of dead letters, and of a batch's records when it is searched.
pub(super) const MAX_QUEUE_MESSAGE_BYTES: usize = MAX_BATCH_BYTES as usize + (1 << 20);
/// The time that a leader gets to answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);
/// Memory of a control, for the mailbox.
const CONTROL_BYTES: usize = 512;
const POLICY: CallPolicy = CallPolicy {
    target: Target::LeaderOrReplica,
    retry: Retry::Attempts(3),
    timeout: ANSWER_LIMIT,
    times_out_locally: true,
    max_response_bytes: DEFAULT_MESSAGE_BYTES,
};

/// Asks the leader, and answers other brokers if this one is that.
#[derive(Clone)]
pub struct QueueLeaders {
    pub partitions: Partitions,
    pub peers: Peers,
    pub clock: Arc<TrustedClock>,
}

impl QueueLeaders {
    /// Opens, resets or drops a queue.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_ID`; `LIMIT_EXCEEDED` if the partition has too many queues; retriable ones.
    #[boxed]
    pub async fn control(&self, pending: &PendingControl) -> Result<Outcome, ApiError> {
        let request = wire::ControlQueueRequest {
            target: Some(self.target(pending.partition)),
            control: Some((&pending.control).into()),
            confirmed: pending.confirmed.encode(),
        };
        let local = |request| self.control_queue(request).boxed();
        let response = self
            .call(pending.partition, &CONTROL_QUEUE, &local, request)
            .await?;
        let confirmation = Confirmation {
            generation: response.generation,
            start: response.start_offset,
        };
        let term = Some(Term(response.term)).filter(|term| term.0 != 0);
        Ok(Outcome::At(confirmation, term))
    }

    /// Where a queue stands; `None` if the group has none there.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_ID`; why the leader does not answer.
    #[boxed]
    pub async fn state(
        &self,
        target: TopicIdPartition,
        group: &str,
    ) -> Result<Option<QueueState>, ApiError> {
        let request = wire::ReadQueueRequest {
            target: Some(self.target(target)),
            group: group.to_owned(),
        };
        let local = |request| self.read_queue(request).boxed();
        Ok(self.call(target, &READ_QUEUE, &local, request).await?.state)
    }

    /// Appends the batch of an idempotent producer, unless it is stored already.
    ///
    /// # Errors
    /// Those of a produce request.
    #[boxed]
    pub async fn append(&self, target: TopicIdPartition, batch: &Bytes) -> Result<(), ApiError> {
        let request = wire::AppendDeadLettersRequest {
            target: Some(self.target(target)),
            batch: batch.clone(),
        };
        let local = |request| self.append_dead_letters(request).boxed();
        self.call(target, &APPEND_DEAD_LETTERS, &local, request)
            .await?;
        Ok(())
    }

    fn target(&self, partition: TopicIdPartition) -> wire::QueueTarget {
        wire::QueueTarget {
            cluster_id: encode_cluster_id(self.peers.cluster_id().unwrap_or_default()),
            asking_broker_id: self.partitions.me().0,
            partition: Some(partition.into()),
        }
    }

    async fn call<'a, Q: Clone, R>(
        &'a self,
        partition: TopicIdPartition,
        remote: &'a Unary<Q, R>,
        local: LocalHandler<'a, Q, R>,
        request: Q,
    ) -> Result<R, ApiError> {
        let method = LeaderMethod {
            partitions: &self.partitions,
            peers: &self.peers,
            remote,
            local,
            policy: POLICY,
        };
        self.check_topic(partition)?;
        let result = method.call_leader(partition, request).await;
        if matches!(&result, Err(CallError::Failed(error)) if error.is_retriable()) {
            // No retry helps if the topic was deleted during the call.
            self.check_topic(partition)?;
        }
        Ok(result?)
    }

    fn check_topic(&self, partition: TopicIdPartition) -> Result<(), ApiError> {
        match self.partitions.cluster.image().topic(partition.topic) {
            Some(_) => Ok(()),
            None => Err(unknown_topic_id(partition.topic)),
        }
    }

    /// The asking broker knows the topic, so one that is unknown here is still to come.
    async fn led_here(&self, target: TopicIdPartition) -> Result<Arc<HostedPartition>, ApiError> {
        let here = self.partitions.find(PartitionName {
            topic: "",
            topic_id: Some(target.topic),
            partition: target.index.0,
        });
        let here = here.map_err(|_| not_leader())?;
        let role = here.await_leader(Instant::now() + ANSWER_LIMIT).await;
        let leads = role.is_some_and(PartitionRole::is_serving);
        leads.then_some(here).ok_or_else(not_leader)
    }

    pub(super) async fn control_queue(
        &self,
        request: wire::ControlQueueRequest,
    ) -> Result<wire::ControlQueueResponse, ApiError> {
        let target = partition_of(request.target)?;
        let mut control = Control::decode(request.control).map_err(malformed)?;
        let confirmed = Wire::decode(request.confirmed).map_err(malformed)?;
        let here = self.led_here(target).await?;
        let PartitionRole::Serving { term } = here.shared.role() else {
            return Err(not_leader());
        };
        control.action = queue_starts::resolve(&here, &control, confirmed).await?;
        let command = partition::Command::ControlQueue(control);
        let answer = here.execute(command, CONTROL_BYTES, Instant::now() + ANSWER_LIMIT);
        match answer.await.map_err(api_error::of_replica)? {
            partition::Response::QueueControlled(confirmation) => Ok(wire::ControlQueueResponse {
                generation: confirmation.generation,
                start_offset: confirmation.start,
                term: term.0,
            }),
            _ => Err(unexpected()),
        }
    }

    pub(super) async fn read_queue(
        &self,
        request: wire::ReadQueueRequest,
    ) -> Result<wire::ReadQueueResponse, ApiError> {
        let here = self.led_here(partition_of(request.target)?).await?;
        let confirmed = high_watermark(&here, Offset(u64::MAX)).await;
        confirmed.ok_or_else(not_leader)?;
        let group = request.group;
        let config = self.partitions.cluster.image().share_config(&group);
        let now_ms = self.clock.now_for_delays().map(|now| now.0);
        let describing = spawn_blocking(move || queue_state(&here, &group, &config, now_ms));
        let state = describing.await.map_err(|_| unexpected())?;
        Ok(wire::ReadQueueResponse { state })
    }

    pub(super) async fn append_dead_letters(
        &self,
        request: wire::AppendDeadLettersRequest,
    ) -> Result<wire::AppendDeadLettersResponse, ApiError> {
        let here = self.led_here(partition_of(request.target)?).await?;
        let batch = request.batch;
        let header = batch::check_intact(&batch).map_err(|it| ApiError::from(&it))?;
        let min_in_sync = here.shared.config().min_insync_replicas as usize;
        let (bytes, (reply, answer)) = (batch.len(), Reply::once());
        let command = partition::Command::Produce {
            batch,
            header,
            first_sequence: FirstSequence::Any,
            transaction: None,
        };
        here.send(command, bytes, Acks::Quorum { min_in_sync }, reply);
        match answer.await.unwrap_or(Err(Refusal::Indefinite.into())) {
            Ok(_) | Err(replica::Error::Partition(partition::Error::DuplicateSequence { .. })) => {
                Ok(wire::AppendDeadLettersResponse {})
            }
            Err(error) => Err(api_error::of_replica(error)),
        }
    }
}

/// The offset up to which a queue with this config reads.
pub fn queue_end(shared: &PartitionShared, config: &ShareConfig, is_native: bool) -> Offset {
    match config.reads_committed(is_native) {
        true => shared.last_stable_offset(),
        false => shared.high_watermark(),
    }
}

/// Where the queue of a group stands in a partition that is led here, as far as that is known
/// without reading the log.
pub fn queue_counts(
    shared: &PartitionShared,
    group: &str,
    config: &ShareConfig,
    now_ms: Option<i64>,
) -> Option<QueueState> {
    let queues = shared.queues();
    let queue = queues.get(group)?;
    let end = queue_end(shared, config, queue.is_native());
    let notes = shared.queue_notes(group);
    let is_failing = notes.dead_letter_error.is_some();
    let max_entries = notes.max_entries.unwrap_or(u64::MAX);
    let unread = shared.losses().records_in(queue.next().0..end.0);
    let mut state = queues.describe(queue, config, (unread, now_ms), is_failing, max_entries);
    if let Some(error) = notes.dead_letter_error.filter(|_| state.dead > 0) {
        state.dead_letter_error = error;
    }
    Some(state)
}

/// Where the queue of a group stands in a partition that is led here. Blocks, for the times of
/// records on this broker's disk.
pub fn queue_state(
    here: &HostedPartition,
    group: &str,
    config: &ShareConfig,
    now_ms: Option<i64>,
) -> Option<QueueState> {
    let (shared, log) = (&here.shared, here.log.without_tier());
    let mut state = queue_counts(shared, group, config, now_ms)?;
    let next = Offset(state.next_offset);
    let end = queue_end(shared, config, shared.queues().get(group)?.is_native());
    if let PartitionRole::Serving { term } = shared.role() {
        state.leader_epoch = term.0;
    }
    // An open transaction holds back all that lies between the two.
    let (left, most) = (
        Offset(state.start_offset)..shared.high_watermark(),
        MAX_QUEUE_MESSAGE_BYTES,
    );
    if state.reads_committed && shared.last_stable_offset() < left.end {
        state.waiting += shared.losses().records_in(end.max(next).0..left.end.0);
    }
    let oldest = (!left.is_empty()).then(|| log.record_time(left, most));
    let oldest = oldest.and_then(|found| found.ok()?);
    state.oldest_timestamp_ms = oldest.map(|(_, time_ms)| time_ms).filter(|it| *it >= 0);
    // A delay has no state: the records wait from the first on that is too young.
    let delays = config.delay_ms > 0 && next < end;
    let young_ms = now_ms.map(|now| now.saturating_sub_unsigned(config.delay_ms) + 1);
    let young = young_ms.filter(|_| delays);
    let young = young.and_then(|since| log.find_time(next..end, since, most).ok()?);
    if let Some((offset, time_ms)) = young {
        let (delayed, due_ms) = (
            shared.losses().records_in(offset.0..end.0),
            time_ms.saturating_add_unsigned(config.delay_ms),
        );
        state.available = state.available.saturating_sub(delayed);
        state.waiting += delayed;
        state.next_due_ms = Some(state.next_due_ms.map_or(due_ms, |it| it.min(due_ms)));
        if state.available == 0 && state.obstacle() == QueueObstacle::Unspecified {
            state.set_obstacle(QueueObstacle::BackingOff);
        }
    }
    Some(state)
}

fn partition_of(target: Option<wire::QueueTarget>) -> Result<TopicIdPartition, ApiError> {
    decode_partition(target.and_then(|target| target.partition)).map_err(malformed)
}

fn not_leader() -> ApiError {
    api_error::of_raft(&Refusal::NotLeader { leader: None })
}

fn malformed(problem: String) -> ApiError {
    ApiError::new(Reason::InvalidRequest, problem)
}
