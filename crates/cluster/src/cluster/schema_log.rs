//! The log of the schema registry, wherever its leader is.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use highwater_consensus::machine::Refusal;
use highwater_controller::wire::encode_cluster_id;
use highwater_controller::{
    BrokerState, ClusterImage, Command, CreateTopic, SCHEMAS_TOPIC, SCHEMAS_TOPIC_ID,
    default_replication_factor,
};
use highwater_machines::{HostedPartition, PartitionName};
use highwater_partition as partition;
use highwater_proto::internal::v1 as wire;
use highwater_proto::task::spawn_blocking;
use highwater_proto::{ApiError, PartitionIndex, Reason, TopicIdPartition, batch, boxed};
use highwater_storage::{FrameKind, Offset};
use tokio::time::Instant;
use tracing::info;
use wire::schema_log_service::{APPEND_TO_SCHEMA_LOG, READ_SCHEMA_LOG};

use super::leader_call::{CallError, CallPolicy, LeaderMethod, Retry, Target};
use super::{ControllerClient, Partitions, unexpected};
use crate::api_error;
use crate::peer::Peers;

/// Bytes of a batch of the log, and of a message that holds one.
const MAX_BATCH_BYTES: u32 = 16 << 20;
pub(super) const MAX_SCHEMA_LOG_MESSAGE_BYTES: usize = 2 * MAX_BATCH_BYTES as usize;
const PIECE_BYTES: u64 = 1 << 20;
/// The time that one broker gets to answer a read.
const ATTEMPT: Duration = Duration::from_secs(2);
const APPEND_LIMIT: Duration = Duration::from_secs(5);

const PLACE: TopicIdPartition = TopicIdPartition {
    topic: SCHEMAS_TOPIC_ID,
    index: PartitionIndex(0),
};

/// Reads and appends through the leader, and answers other brokers if this one is that.
#[derive(Clone)]
pub struct SchemaLog {
    partitions: Partitions,
    peers: Peers,
    controller: ControllerClient,
}

impl SchemaLog {
    pub fn new(partitions: Partitions, peers: Peers, controller: ControllerClient) -> Self {
        Self {
            partitions,
            peers,
            controller,
        }
    }

    pub fn controller(&self) -> &ControllerClient {
        &self.controller
    }

    /// What this broker knows of the cluster.
    pub fn image(&self) -> Arc<ClusterImage> {
        self.partitions.cluster.image()
    }

    /// Whether the registry has ever changed. "No" needs the controller's word.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` if a user's topic has its name; those of a read barrier.
    #[boxed]
    pub async fn exists(&self, by: Instant) -> Result<bool, ApiError> {
        let mut image = self.partitions.cluster.image();
        if image.topic(SCHEMAS_TOPIC_ID).is_none() {
            image = self.controller.newest_image(Some(by)).await?;
        }
        match image.topic_named(SCHEMAS_TOPIC) {
            Some(topic) if topic.id != SCHEMAS_TOPIC_ID => Err(name_is_taken(SCHEMAS_TOPIC)),
            topic => Ok(topic.is_some()),
        }
    }

    /// Creates the topic unless it exists.
    ///
    /// # Errors
    /// What the controller refuses.
    pub async fn create(&self) -> Result<(), ApiError> {
        let image = self.partitions.cluster.image();
        if image.topic(SCHEMAS_TOPIC_ID).is_some() {
            return Ok(());
        }
        let staying = image.brokers().filter(|it| it.state == BrokerState::Active);
        let replicas = default_replication_factor(0, staying.count());
        let configs = [
            ("cleanup.policy", "compact".to_owned()),
            ("max.message.bytes", MAX_BATCH_BYTES.to_string()),
            ("segment.bytes", (2 * MAX_BATCH_BYTES).to_string()),
        ];
        let creating = self.controller.ask(Command::CreateTopic(CreateTopic {
            topic_id: SCHEMAS_TOPIC_ID,
            name: SCHEMAS_TOPIC.to_owned(),
            partitions: Some(1),
            replication_factor: Some(replicas),
            assignments: Vec::new(),
            configs: configs.map(|(name, value)| (name.to_owned(), value)).into(),
            avoid: BTreeSet::new(),
            validate_only: false,
        }));
        match creating.await {
            Ok(_) => info!(topic = SCHEMAS_TOPIC, "the schema registry is in use"),
            Err(error) if error.reason != Reason::TopicAlreadyExists => return Err(error),
            Err(error) => {
                if let Some(name) = error.metadata.get(api_error::COLLIDING_TOPIC) {
                    return Err(name_is_taken(name));
                }
            }
        }
        Ok(())
    }

    /// A piece from `offset` on. Its high watermark includes all that was acknowledged before the
    /// call.
    ///
    /// # Errors
    /// `LEADER_NOT_AVAILABLE` if no leader answered before `by`; `DATA_LOSS`.
    #[boxed]
    pub async fn read(
        &self,
        offset: u64,
        by: Instant,
    ) -> Result<wire::ReadSchemaLogResponse, ApiError> {
        let request = wire::ReadSchemaLogRequest {
            cluster_id: encode_cluster_id(self.peers.cluster_id().unwrap_or_default()),
            asking_broker_id: self.partitions.me().0,
            offset,
        };
        let method = LeaderMethod {
            partitions: &self.partitions,
            peers: &self.peers,
            remote: &READ_SCHEMA_LOG,
            local: &|request| self.read_schema_log(request).boxed(),
            policy: CallPolicy {
                target: Target::LeaderOrReplica,
                retry: Retry::Until(by),
                timeout: ATTEMPT,
                times_out_locally: true,
                max_response_bytes: MAX_SCHEMA_LOG_MESSAGE_BYTES,
            },
        };
        let result = method.call_leader(PLACE, request).await;
        result.map_err(|error| match error {
            CallError::Failed(error) if error.is_retriable() => no_schema_leader(&error.message),
            CallError::Failed(error) => error,
            CallError::NoResponse => no_schema_leader("no response in time"),
        })
    }

    /// Appends a batch if the log ends at `offset`, and returns whether it did.
    ///
    /// # Errors
    /// Those of a produce request.
    #[boxed]
    pub async fn append(&self, offset: u64, batch: Bytes) -> Result<bool, ApiError> {
        let request = wire::AppendToSchemaLogRequest {
            cluster_id: encode_cluster_id(self.peers.cluster_id().unwrap_or_default()),
            asking_broker_id: self.partitions.me().0,
            offset,
            batch,
        };
        let method = LeaderMethod {
            partitions: &self.partitions,
            peers: &self.peers,
            remote: &APPEND_TO_SCHEMA_LOG,
            local: &|request| self.append_to_schema_log(request).boxed(),
            policy: CallPolicy {
                target: Target::LeaderOrReplica,
                // A repeated append would take its own first copy for another writer's batch.
                retry: Retry::Never,
                timeout: APPEND_LIMIT,
                times_out_locally: false,
                max_response_bytes: MAX_SCHEMA_LOG_MESSAGE_BYTES,
            },
        };
        Ok(method.call_leader(PLACE, request).await?.appended)
    }

    fn hosted(&self) -> Result<Arc<HostedPartition>, ApiError> {
        self.partitions.find(PartitionName {
            topic: SCHEMAS_TOPIC,
            topic_id: Some(PLACE.topic),
            partition: PLACE.index.0,
        })
    }

    pub(super) async fn read_schema_log(
        &self,
        request: wire::ReadSchemaLogRequest,
    ) -> Result<wire::ReadSchemaLogResponse, ApiError> {
        let here = self.hosted()?;
        let end = super::high_watermark(&here, Offset(u64::MAX)).await;
        let not_leading = Refusal::NotLeader { leader: None };
        let end = end.ok_or_else(|| api_error::of_raft(&not_leading))?;
        let from = Offset(request.offset).max(here.log.start());
        let reading = spawn_blocking(move || match from < end {
            true => (here
                .log
                .read(from, end, PIECE_BYTES)
                .map(|read| read.frames))
            .map_err(|error| api_error::of_read(&error, here.is_damage_final())),
            false => Ok(Vec::new()),
        });
        let frames = reading.await.map_err(|_| unexpected())??;
        let next_offset = frames.last().map_or(end, |last| last.next_offset()).0;
        let batches = frames.into_iter().filter(|it| it.kind == FrameKind::Batch);
        Ok(wire::ReadSchemaLogResponse {
            batches: batches.map(|frame| frame.payload).collect(),
            next_offset,
            high_watermark: end.0,
        })
    }

    pub(super) async fn append_to_schema_log(
        &self,
        request: wire::AppendToSchemaLogRequest,
    ) -> Result<wire::AppendToSchemaLogResponse, ApiError> {
        let batch = request.batch;
        let header = batch::check_intact(&batch).map_err(|it| ApiError::from(&it))?;
        let bytes = batch.len();
        let command = partition::Command::ProduceAt {
            batch,
            header,
            offset: Offset(request.offset),
        };
        let here = self.hosted()?;
        let answer = here.execute(command, bytes, Instant::now() + APPEND_LIMIT);
        let response = answer.await.map_err(api_error::of_replica)?;
        let appended = response != partition::Response::LogEndsElsewhere;
        Ok(wire::AppendToSchemaLogResponse { appended })
    }
}

/// The error for a request that the registry cannot answer now.
pub fn no_schema_leader(cause: &str) -> ApiError {
    let message = format!(
        "the schema registry is unavailable, because the leader of {SCHEMAS_TOPIC} does not \
         respond ({cause}): try again shortly, or see `highwater cluster health`"
    );
    ApiError::new(Reason::LeaderNotAvailable, message)
}

fn name_is_taken(name: &str) -> ApiError {
    let message = format!(
        "the schema registry is off, because the topic {name} has the name that it needs: copy \
         that topic to another name, and delete it"
    );
    ApiError::new(Reason::PolicyViolation, message)
}
