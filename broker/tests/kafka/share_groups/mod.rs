//! Share groups. Requests are about the group `g` and partition 0 of the topic `t`.
//!
//! The rules of a queue are pinned by the partition's tests. These cover the translation, the
//! sessions and the waiting.

mod administration;
mod deliveries;
mod members;
mod sessions;

use highwater_broker::{Broker, BrokerBuilder};
use highwater_kafka::ErrorCode;
use highwater_kafka::messages::*;
use highwater_kit::{eventually, in_time};

use crate::kafka::connection::Connection;
use crate::kafka::records::{self, batch};

const GAP: i8 = 0;
pub(crate) const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;
/// The type of a group among the resources with configs.
const GROUP: i8 = 32;
const LOCK_DURATION: &str = "share.record.lock.duration.ms";
/// Longer than any test.
const LONG_MS: i32 = 600_000;

/// The first and the last offset of adjacent records, and their delivery count.
type Acquired = (i64, i64, i16);

/// No wait of a fetch ends by its time.
fn builder() -> BrokerBuilder {
    records::builder().configure(|config| {
        config.groups.coordinators = 1;
        config.fetch.max_wait_ms = LONG_MS.cast_unsigned();
        config.requests.timeout_ms = 2 * LONG_MS.cast_unsigned();
    })
}

/// A broker on which the group has a queue from offset 0 on, and a connection to it.
async fn start(builder: BrokerBuilder) -> (Broker, Connection) {
    let (broker, mut kafka) = records::start(builder, &[]).await;
    open_queue(&mut kafka).await;
    (broker, kafka)
}

/// Founds the group. No lock and no member's session ends by its time.
pub(crate) async fn open_queue(kafka: &mut Connection) {
    prolong(kafka).await;
    eventually(async || (reset(kafka, "t", 0).await == ErrorCode::None).then_some(())).await;
}

async fn prolong(kafka: &mut Connection) {
    for name in [LOCK_DURATION, "share.session.timeout.ms"] {
        configure(kafka, name, &LONG_MS.to_string()).await;
    }
}

async fn configure(kafka: &mut Connection, name: &str, value: &str) {
    eventually(async || (try_configure(kafka, name, value).await == ErrorCode::None).then_some(()))
        .await;
}

async fn try_configure(kafka: &mut Connection, name: &str, value: &str) -> ErrorCode {
    let config = IncrementallyAlterableConfig {
        name: name.into(),
        config_operation: 0,
        value: Some(value.into()),
    };
    let request = IncrementalAlterConfigsRequest {
        resources: vec![IncrementalAlterConfigsResource {
            resource_type: GROUP,
            resource_name: "g".into(),
            configs: vec![config],
        }],
        validate_only: false,
    };
    kafka.ask(1, request).await.responses[0].error_code
}

/// The error of the request, or else that of the partition.
async fn reset(kafka: &mut Connection, topic: &str, start_offset: i64) -> ErrorCode {
    let partition = AlterShareGroupOffsetsRequestPartition {
        partition_index: 0,
        start_offset,
    };
    let request = AlterShareGroupOffsetsRequest {
        group_id: "g".into(),
        topics: vec![AlterShareGroupOffsetsRequestTopic {
            topic_name: topic.into(),
            partitions: vec![partition],
        }],
    };
    let response = kafka.ask(0, request).await;
    let of_partition = response.responses.first();
    of_partition.map_or(response.error_code, |it| it.partitions[0].error_code)
}

/// Appends one batch of so many records.
async fn append(kafka: &mut Connection, count: usize) {
    kafka.append(batch(&vec![1; count])).await.unwrap();
}

fn heartbeat(member: &str, member_epoch: i32) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: member.into(),
        member_epoch,
        rack_id: None,
        subscribed_topic_names: (member_epoch == 0).then(|| vec!["t".into()]),
    }
}

/// Joins until the member has its partition.
async fn join(kafka: &mut Connection, member: &str) -> ShareGroupHeartbeatResponse {
    eventually(async || {
        let response = kafka.ask(1, heartbeat(member, 0)).await;
        let is_assigned = !response.assignment.as_ref()?.topic_partitions.is_empty();
        is_assigned.then_some(response)
    })
    .await
}

pub(crate) fn ack(first_offset: i64, last_offset: i64, types: &[i8]) -> AcknowledgementBatch {
    AcknowledgementBatch {
        first_offset,
        last_offset,
        acknowledge_types: types.to_vec(),
    }
}

pub(crate) fn acquired(response: &ShareFetchResponse) -> Vec<Acquired> {
    let partitions = response.responses.iter().flat_map(|it| &it.partitions);
    let ranges = partitions.flat_map(|it| &it.acquired_records);
    Vec::from_iter(ranges.map(|it| (it.first_offset, it.last_offset, it.delivery_count)))
}

/// A member's share session. Its requests have the epochs in turn, from 0 on.
pub(crate) struct Worker {
    pub(crate) kafka: Connection,
    pub(crate) epoch: i32,
    member: String,
    /// With its id, and no partitions.
    topic: ShareTopic,
}

impl Worker {
    pub(crate) async fn new(mut kafka: Connection, member: &str) -> Self {
        let topic_id = eventually(async || {
            let mut topics = kafka.all_metadata().await.topics.into_iter();
            Some(topics.find(|it| it.name.as_deref() == Some("t"))?.topic_id)
        })
        .await;
        Self {
            kafka,
            epoch: 0,
            member: member.to_owned(),
            topic: ShareTopic {
                topic_id,
                partitions: Vec::new(),
            },
        }
    }

    async fn at(broker: &Broker, member: &str) -> Self {
        Self::new(Connection::to(broker).await, member).await
    }

    /// The next request: it does not wait, and takes at most 1,000 records.
    pub(crate) fn fetch(&mut self, batches: &[AcknowledgementBatch]) -> ShareFetchRequest {
        let common = self.acknowledge(batches);
        ShareFetchRequest {
            group_id: common.group_id,
            member_id: common.member_id,
            share_session_epoch: common.share_session_epoch,
            topics: common.topics,
            max_records: 1_000,
            share_acquire_mode: 1,
            ..Default::default()
        }
    }

    pub(crate) fn long_poll(&mut self) -> ShareFetchRequest {
        ShareFetchRequest {
            max_wait_ms: LONG_MS,
            ..self.fetch(&[])
        }
    }

    fn acknowledge(&mut self, batches: &[AcknowledgementBatch]) -> ShareAcknowledgeRequest {
        let mut topic = self.topic.clone();
        topic.partitions.push(SharePartition {
            partition_index: 0,
            acknowledgement_batches: batches.to_vec(),
        });
        self.epoch += 1;
        ShareAcknowledgeRequest {
            group_id: Some("g".into()),
            member_id: Some(self.member.clone()),
            share_session_epoch: self.epoch - 1,
            is_renew_ack: false,
            topics: vec![topic],
        }
    }

    /// Sends the next fetch with a change.
    pub(crate) async fn ask(
        &mut self,
        change: impl FnOnce(&mut ShareFetchRequest),
    ) -> ShareFetchResponse {
        let mut request = self.fetch(&[]);
        change(&mut request);
        in_time(self.kafka.ask(2, request)).await
    }

    /// Waits for records.
    pub(crate) async fn take(&mut self, max_records: i32) -> Vec<Acquired> {
        let asking = self.ask(|it| (it.max_records, it.max_wait_ms) = (max_records, LONG_MS));
        acquired(&asking.await)
    }

    /// The error of the request, or else that of the partition.
    pub(crate) async fn settle(&mut self, batches: &[AcknowledgementBatch]) -> ErrorCode {
        let request = self.acknowledge(batches);
        settled(&self.kafka.ask(2, request).await)
    }
}

fn settled(response: &ShareAcknowledgeResponse) -> ErrorCode {
    let of_partition = response.responses.first();
    of_partition.map_or(response.error_code, |it| it.partitions[0].error_code)
}
