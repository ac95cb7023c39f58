//! Produce. A batch stays a slice of its frame until it is in the log.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use highwater_kafka::ErrorCode;
use highwater_kafka::messages::{
    BatchIndexAndErrorMessage, PartitionProduceResponse, ProduceRequest, ProduceResponse,
    TopicProduceResponse,
};
use highwater_net::budget::Charge;
use highwater_operations::Operations;
use highwater_operations::transaction::Protocol;
use highwater_operations::{
    Acks, Admission, AppendError, Appender, BatchRules, FirstSequence, Lanes, Outcome, OwnerName,
    Ownership, PartitionName, Pending, Writable,
};
use highwater_proto::{ApiError, Reason};
use highwater_storage::mutex::lock;
use tokio::time::Instant;

use super::call::Call;
use super::dispatch::{Answering, Request};
use super::frames::{self, Disconnect, Response};
use super::open_batches::{BatchKey, OpenBatches};
use super::{ids, metadata, transactions};

/// Memory that a topic or a batch of a request takes until it is answered, beside its frame.
const ITEM_BYTES: usize = 512;

/// The batches of one connection that are on their way.
#[derive(Default)]
pub(super) struct Pipeline {
    lanes: Lanes,
    open: Mutex<OpenBatches>,
}

/// A batch that was sent to its partition.
struct Sent {
    pending: Pending,
    /// Present if its producer may continue a sequence.
    key: Option<BatchKey>,
}

impl Pipeline {
    /// Hands the batches of a request to their partitions.
    pub(super) async fn begin<'a>(
        &'a self,
        operations: &'a Operations,
        mut request: Request,
        mut memory: Charge,
    ) -> Result<Answering<'a>, Disconnect> {
        let (config, appender) = (&operations.config, &operations.appender);
        request.decoded_bytes = request
            .decoded_bytes
            .min(config.produce.max_items * ITEM_BYTES);
        let mut body: ProduceRequest = request.decode()?;
        let frame_bytes = request.body.len();
        let Request { header, call, .. } = request;
        // Some clients send an empty id for none.
        let owner = body.transactional_id.as_deref().filter(|id| !id.is_empty());
        let rules = BatchRules {
            owner: owner.map(OwnerName::Id),
            protocol: transactions::protocol(&call),
            ownership: Ownership::Respect,
            normalizes: true,
        };
        let admission = appender.admission(&call.caller, rules, frame_bytes as u64);
        let throttle_time_ms = call.throttle();
        let items: usize = body
            .topic_data
            .iter()
            .map(|topic| 1 + topic.partition_data.len())
            .sum();
        // Only a request with many tiny items is charged for them. If all requests were, those that
        // hold the whole budget would wait for each other.
        let unpaid = (items * ITEM_BYTES).saturating_sub(frame_bytes.max(4 * ITEM_BYTES));
        if unpaid > 0 {
            memory.merge(frames::charge(&operations.budget, &config.requests, unpaid).await?);
        }
        let (memory, arrived) = (Arc::new(memory), Instant::now());
        let mut sent = Vec::with_capacity(items);
        for topic in &mut body.topic_data {
            for data in &mut topic.partition_data {
                let to = PartitionName {
                    topic_id: ids::topic_id(topic.topic_id),
                    ..ids::partition(&topic.name, data.index)
                };
                let batch = data.records.take().unwrap_or_default();
                let send = |acks| self.send(&admission, to, batch, acks, &memory);
                sent.push(acks(body.acks).and_then(send));
            }
        }
        let timeout_ms = match u32::try_from(body.timeout_ms) {
            Ok(0) | Err(_) => config.produce.default_timeout_ms,
            Ok(asked) => asked.min(config.produce.max_timeout_ms),
        };
        let deadline = arrived + Duration::from_millis(timeout_ms.into());
        Ok(Box::pin(async move {
            let mut outcomes = Vec::with_capacity(sent.len());
            for sent in sent {
                outcomes.push(self.outcome(appender, sent, deadline).await);
                operations.metrics.records.acknowledged(arrived.elapsed());
            }
            let wants_response = body.acks != 0;
            let response = ProduceResponse {
                throttle_time_ms,
                ..response(operations, &call, body, outcomes)
            };
            if !wants_response {
                return silence(response);
            }
            Ok(Response::paid(
                header.response(&response)?,
                Arc::into_inner(memory),
            ))
        }))
    }

    fn send(
        &self,
        admission: &Admission<'_>,
        to: PartitionName<'_>,
        batch: Bytes,
        acks: Acks,
        memory: &Arc<Charge>,
    ) -> Result<Sent, ApiError> {
        let (appender, rules) = (admission.appender, admission.rules);
        let partition = appender.open(admission.caller, to);
        let topic_id = partition.as_ref().ok().map(Writable::topic_id);
        let mut key = None;
        let admitted = admission.admit_tracked(partition, batch, |stamp, is_authorized| {
            // Transactions of version 2 need no record, since each begins at sequence 0.
            if rules.owner.is_some() && rules.protocol == Protocol::V2 {
                return FirstSequence::Zero;
            }
            let key = *key.insert(self.open().key(stamp, to));
            if !is_authorized {
                return FirstSequence::Zero;
            }
            let topic_id = topic_id.or_else(|| appender.topic_id(to));
            self.open().arrive(key, topic_id, Instant::now())
        });
        let batch = admitted.inspect_err(|error| self.note_refusal(key, error))?;
        let pending = appender.append(&self.lanes, batch, acks, Some(Arc::clone(memory)));
        Ok(Sent { pending, key })
    }

    async fn outcome(
        &self,
        appender: &Appender,
        sent: Result<Sent, ApiError>,
        by: Instant,
    ) -> Outcome {
        let Sent { pending, key } = sent?;
        let outcome = pending.outcome(appender, by).await;
        let appended = outcome.inspect_err(|refused| self.note_refusal(key, &refused.error))?;
        if let Some(key) = key {
            self.open().acknowledged(key);
        }
        Ok(appended)
    }

    fn note_refusal(&self, key: Option<BatchKey>, error: &ApiError) {
        if let Some(key) = key {
            self.open().refused(key, error.reason);
        }
    }

    fn open(&self) -> MutexGuard<'_, OpenBatches> {
        lock(&self.open)
    }
}

/// With `acks=0` the connection still waits for the leader's disk, so that a fast client is slowed
/// down instead of losing records.
fn acks(acks: i16) -> Result<Acks, ApiError> {
    match acks {
        0 | 1 => Ok(Acks::Leader),
        -1 => Ok(Acks::All),
        _ => Err(ApiError::new(
            Reason::InvalidRequest,
            format!("`acks` is {acks}: use 0, 1 or -1"),
        )),
    }
}

/// A client that wants no response learns of an error by losing its connection.
fn silence(response: ProduceResponse) -> Result<Response, Disconnect> {
    let mut partitions = response
        .responses
        .into_iter()
        .flat_map(|topic| topic.partition_responses);
    match partitions.find_map(|partition| partition.error_message) {
        Some(message) => Err(Disconnect::Unacknowledged(message)),
        None => Ok(Response::default()),
    }
}

fn record_errors(records: &[u64]) -> Vec<BatchIndexAndErrorMessage> {
    let indexes = records.iter().filter_map(|&index| index.try_into().ok());
    let at_fault = |batch_index| BatchIndexAndErrorMessage {
        batch_index,
        batch_index_error_message: None,
    };
    indexes.map(at_fault).collect()
}

fn response(
    operations: &Operations,
    call: &Call,
    request: ProduceRequest,
    outcomes: Vec<Outcome>,
) -> ProduceResponse {
    let mut hints = metadata::LeaderHints::new(&operations.cluster, call);
    let mut answer = |index, outcome: Outcome| match outcome {
        Ok(appended) => PartitionProduceResponse {
            index,
            base_offset: ids::offset(appended.base_offset),
            log_append_time_ms: appended.log_append_time_ms.unwrap_or(-1),
            log_start_offset: ids::offset(appended.log_start),
            ..Default::default()
        },
        Err(AppendError { error, records }) => PartitionProduceResponse {
            index,
            error_code: acks(request.acks)
                .map_or(ErrorCode::InvalidRequiredAcks, |_| call.code(&error)),
            base_offset: -1,
            current_leader: hints.leader_in(&error),
            record_errors: record_errors(&records),
            error_message: Some(error.message),
            ..Default::default()
        },
    };
    let mut outcomes = outcomes.into_iter();
    let topics = request.topic_data.into_iter().map(|topic| {
        let partitions = topic.partition_data.iter().zip(&mut outcomes);
        TopicProduceResponse {
            partition_responses: partitions
                .map(|(data, outcome)| answer(data.index, outcome))
                .collect(),
            name: topic.name,
            topic_id: topic.topic_id,
        }
    });
    ProduceResponse {
        responses: topics.collect(),
        node_endpoints: hints.endpoints,
        ..Default::default()
    }
}
