//! One call to a leader: verdicts, a take, or both.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_proto::{ApiError, Reason, TopicId, v1};
use v1::queues_service_client::QueuesServiceClient;

use super::builder::Settings;
use super::holdings::Taken;
use super::outbox::Run;
use super::place::{Place, Queue};
use super::routes::{Address, Take};
use crate::cluster::{Cluster, MAX_RESPONSE_BYTES, Repeat, Slot};
use crate::{ConsumedRecord, Header};

/// The most acknowledgements of a call. With the longest reasons they take 1 MiB.
const MAX_ACKNOWLEDGEMENTS: usize = 4_000;
/// How long a poll waits for a record.
const POLL_WAIT_MS: u32 = 5_000;
/// A poll without an outcome lasts so long at least, even at a broker that does not hold it.
const SHORTEST_POLL: Duration = Duration::from_millis(100);

/// See the module.
pub(super) struct Call {
    pub(super) broker: Address,
    /// Empty in a long poll, whose answer they would wait for.
    pub(super) verdicts: BTreeMap<Queue, Vec<Run>>,
    pub(super) take: Option<Take>,
}

/// What became of a call.
pub(super) struct Outcome {
    pub(super) broker: Address,
    pub(super) take: Option<Take>,
    /// How long locks last; `None` if the call failed as a whole.
    pub(super) lock: Option<Duration>,
    pub(super) records: Vec<Taken>,
    pub(super) parts: Vec<Part>,
}

/// What became of a call in one queue.
pub(super) struct Part {
    pub(super) queue: Queue,
    pub(super) runs: Vec<Run>,
    /// The runs that were refused, by their places; or why all failed.
    pub(super) settled: Result<HashMap<usize, ApiError>, ApiError>,
    /// Why no record was taken.
    pub(super) error: Option<ApiError>,
}

/// The answers about queues, and the duration of locks in milliseconds.
type Answer = (Vec<v1::QueuePartitionResponse>, u32);

impl Call {
    pub(super) fn to(broker: Address) -> Self {
        Self {
            broker,
            verdicts: BTreeMap::new(),
            take: None,
        }
    }

    /// How many more acknowledgements fit.
    pub(super) fn room(&self) -> usize {
        MAX_ACKNOWLEDGEMENTS.saturating_sub(self.verdicts.values().map(Vec::len).sum())
    }

    pub(super) fn waits(&self) -> bool {
        self.take.as_ref().is_some_and(|take| take.waits)
    }

    pub(super) async fn send(mut self, cluster: Arc<Cluster>, settings: Arc<Settings>) -> Outcome {
        if let Some(take) = &self.take {
            for queue in take.queues.iter() {
                self.verdicts.entry(queue.clone()).or_default();
            }
        }
        let began_at = tokio::time::Instant::now();
        let wait_ms = if self.waits() { POLL_WAIT_MS } else { 0 };
        let mut answer = self.ask(&cluster, &settings, wait_ms).await;
        if let Some(allowed_ms) = answer.as_ref().err().and_then(allowed_wait_ms) {
            answer = self.ask(&cluster, &settings, allowed_ms).await;
        }
        if self.waits() && answer.as_ref().is_ok_and(|(parts, _)| parts.is_empty()) {
            tokio::time::sleep_until(began_at + SHORTEST_POLL).await;
        }
        self.outcome(answer)
    }

    async fn ask(
        &self,
        cluster: &Cluster,
        settings: &Settings,
        max_wait_ms: u32,
    ) -> Result<Answer, ApiError> {
        let slot = match self.waits() {
            true => cluster.stream_slot(&self.broker),
            false => Slot::default(),
        };
        let line = cluster
            .channel_for(&self.broker, &slot)
            .map_err(|error| ApiError::new(Reason::BrokerNotAvailable, error.to_string()))?;
        let mut client =
            QueuesServiceClient::new(line).max_decoding_message_size(MAX_RESPONSE_BYTES);
        let wait = Duration::from_millis(max_wait_ms.into());
        let time = Repeat::Safe.share(cluster.settings.request_timeout) + wait;
        let (group_id, member_id) = (settings.group.clone(), settings.member_id.clone());
        let partitions = self.partitions();
        let Some(take) = &self.take else {
            let mut request = tonic::Request::new(v1::SettleRequest {
                group_id,
                member_id,
                partitions,
            });
            request.set_timeout(time);
            let answer = client.settle(request).await?.into_inner();
            return Ok((answer.partitions, answer.lock_duration_ms));
        };
        let mut request = tonic::Request::new(v1::TakeRequest {
            group_id,
            member_id,
            partitions,
            max_records: u32::try_from(take.records).unwrap_or(u32::MAX),
            max_bytes: 0,
            max_wait_ms,
        });
        request.set_timeout(time);
        let answer = client.take(request).await?.into_inner();
        Ok((answer.partitions, answer.lock_duration_ms))
    }

    fn partitions(&self) -> Vec<v1::QueuePartitionRequest> {
        let partition = |(queue, runs): (&Queue, &Vec<Run>)| v1::QueuePartitionRequest {
            partition: Some(queue.named()),
            acknowledgements: runs.iter().map(Run::acknowledgement).collect(),
        };
        self.verdicts.iter().map(partition).collect()
    }

    fn outcome(self, answer: Result<Answer, ApiError>) -> Outcome {
        let lock_ms = answer.as_ref().ok().map(|(_, lock_ms)| u64::from(*lock_ms));
        let mut answers = answer.map(|(answers, _)| by_queue(answers));
        let (now, mut records, mut parts) = (Instant::now(), Vec::new(), Vec::new());
        for (queue, runs) in self.verdicts {
            let (settled, error) = match &mut answers {
                Err(error) => (Err(error.clone()), Some(error.clone())),
                Ok(answers) => match answers.remove(&(queue.topic_id, queue.partition)) {
                    Some(answer) => {
                        let deliveries = answer.deliveries.into_iter();
                        records.extend(deliveries.filter_map(|one| taken(&queue, one, now)));
                        let settled = match answer.settle_error {
                            Some(error) => Err(ApiError::from(error)),
                            None => Ok(answer.failed.into_iter().map(refusal).collect()),
                        };
                        (settled, answer.error.map(ApiError::from))
                    }
                    None if runs.is_empty() => (Ok(HashMap::new()), None),
                    None => {
                        let problem = "the broker did not respond to the acknowledgements";
                        (
                            Err(ApiError::new(Reason::UnknownServerError, problem)),
                            None,
                        )
                    }
                },
            };
            parts.push(Part {
                queue,
                runs,
                settled,
                error,
            });
        }
        Outcome {
            broker: self.broker,
            take: self.take,
            lock: lock_ms.map(Duration::from_millis),
            records,
            parts,
        }
    }
}

/// The longest wait that a broker allows, if it has refused a longer one.
fn allowed_wait_ms(error: &ApiError) -> Option<u32> {
    let limit = error.metadata.get("limit")?;
    let most = error.metadata.get("most")?.parse().ok()?;
    (limit == "fetch.max_wait_ms").then_some(most)
}

fn by_queue(
    answers: Vec<v1::QueuePartitionResponse>,
) -> HashMap<(TopicId, u32), v1::QueuePartitionResponse> {
    let keyed = answers.into_iter().filter_map(|mut answer| {
        let named = answer.partition.take()?;
        Some((
            (TopicId::from_slice(&named.topic_id)?, named.partition),
            answer,
        ))
    });
    keyed.collect()
}

fn refusal(failed: v1::FailedAcknowledgement) -> (usize, ApiError) {
    let mut error = ApiError::from(failed.error.unwrap_or_default());
    // Only the first few come with a message.
    if error.message.is_empty() {
        error.reason.help().clone_into(&mut error.message);
    }
    (failed.index as usize, error)
}

fn taken(queue: &Queue, delivery: v1::Delivery, at: Instant) -> Option<Taken> {
    let record = delivery.record?;
    let header = |header: v1::Header| Header {
        key: header.key,
        value: header.value,
    };
    Some(Taken {
        place: Place {
            offset: record.offset,
            grant: delivery.grant,
            queue: queue.clone(),
        },
        record: ConsumedRecord {
            topic: Arc::clone(&queue.topic),
            partition: queue.partition,
            offset: record.offset,
            timestamp_ms: record.timestamp_ms.unwrap_or(-1),
            key: record.key,
            value: record.value,
            headers: record.headers.into_iter().map(header).collect(),
        },
        delivery_count: delivery.delivery_count,
        runs_alone: delivery.runs_alone,
        at,
    })
}
