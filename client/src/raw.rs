//! Single requests in the protocol's messages, for tools that handle record batches themselves.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_proto::{ApiError, Offset, Reason, v1};
use v1::fetch_service_client::FetchServiceClient;
use v1::produce_outcome::Outcome;
use v1::produce_service_client::ProduceServiceClient;

use crate::cluster::{Cluster, MAX_RESPONSE_BYTES, Repeat};
use crate::offsets::at_leader;
use crate::{Client, Error};

/// Sends single requests to the right broker, and repeats them until the request timeout. It serves
/// `highwater import` and `export` and the streams library, and is not a stable interface.
#[derive(Clone)]
pub struct RawClient {
    cluster: Arc<Cluster>,
    override_owner: bool,
}

impl RawClient {
    /// Shares the connections of `client`.
    pub fn new(client: &Client) -> Self {
        Self {
            cluster: Arc::clone(&client.cluster),
            override_owner: false,
        }
    }

    /// Lets [`produce`](Self::produce) also write to topics that have the config `owner`.
    #[must_use]
    pub fn override_owner(mut self) -> Self {
        self.override_owner = true;
        self
    }

    /// Fails if the broker refuses to let this client read the topic. Any other outcome passes.
    pub(crate) async fn check_may_read(cluster: &Arc<Cluster>, topic: &str) -> Result<(), Error> {
        const TIMEOUT: Duration = Duration::from_secs(2);
        let partitions = cluster.topic(topic).await?.partitions();
        let has_leader = |partition: &u32| cluster.metadata().leader(topic, *partition).is_some();
        let Some(partition) = (0..partitions).find(has_leader) else {
            return Ok(());
        };
        let from = crate::groups::named(topic, partition);
        let raw = Self {
            cluster: Arc::clone(cluster),
            override_owner: false,
        };
        // The permission is checked before the offset, so no records have to be read.
        let beyond_end = Offset(i64::MAX.cast_unsigned());
        match tokio::time::timeout(TIMEOUT, raw.fetch(&from, beyond_end, 1)).await {
            Ok(Err(error)) if error.reason() == Reason::TopicAuthorizationFailed => Err(error),
            _ => Ok(()),
        }
    }

    /// Gets a new identity for an idempotent producer.
    pub async fn init_producer_id(&self) -> Result<v1::InitProducerIdResponse, Error> {
        let call = |line| async move {
            let request = self.cluster.request(v1::InitProducerIdRequest::default());
            let mut client = ProduceServiceClient::new(line);
            client.init_producer_id(request).await
        };
        self.cluster.ask(Repeat::Safe, call).await
    }

    /// Appends a batch and returns its base offset. A batch without a producer id may be stored
    /// more than once.
    pub async fn produce(&self, to: &v1::TopicPartition, batch: Bytes) -> Result<Offset, Error> {
        let message = v1::ProduceRequest {
            allow_gaps: highwater_proto::batch::BatchHeader::parse(&batch)
                .is_ok_and(|it| !it.is_dense()),
            override_owner: self.override_owner,
            ..request(to, batch)
        };
        self.append(to, &message).await
    }

    /// Appends a batch without a producer id if the partition ends at `offset`, also to a topic
    /// that has an owner. After `false` it may be stored all the same, if it had to be sent twice.
    pub async fn produce_at(
        &self,
        to: &v1::TopicPartition,
        batch: Bytes,
        offset: Offset,
    ) -> Result<bool, Error> {
        let message = v1::ProduceRequest {
            expected_offset: Some(offset.0),
            override_owner: true,
            ..request(to, batch)
        };
        match self.append(to, &message).await {
            Err(error) if error.reason() == Reason::OffsetOutOfRange => Ok(false),
            appended => appended.map(|_| true),
        }
    }

    async fn append(
        &self,
        to: &v1::TopicPartition,
        message: &v1::ProduceRequest,
    ) -> Result<Offset, Error> {
        let call = |line| async move {
            let request = self.cluster.request(message.clone());
            let response = ProduceServiceClient::new(line).produce(request).await?;
            let first = response.into_inner().outcomes.pop();
            match first
                .and_then(|first| first.outcome)
                .ok_or_else(no_answer)?
            {
                Outcome::Ack(ack) => Ok(Offset(ack.base_offset)),
                Outcome::Error(error) => Err(error.into()),
            }
        };
        at_leader(&self.cluster, &to.topic, to.partition, call).await
    }

    /// Reads the batches from `offset` on, without waiting for new ones.
    pub async fn fetch(
        &self,
        from: &v1::TopicPartition,
        offset: Offset,
        max_bytes: u32,
    ) -> Result<v1::FetchedPartition, Error> {
        let message = &v1::FetchRequest {
            accepts_gaps: true,
            partitions: vec![v1::FetchPartition {
                partition: Some(from.clone()),
                offset: offset.0,
                max_bytes,
                ..Default::default()
            }],
            max_bytes,
            ..Default::default()
        };
        let call = |line| async move {
            let mut client =
                FetchServiceClient::new(line).max_decoding_message_size(MAX_RESPONSE_BYTES);
            let response = client.fetch(self.cluster.request(message.clone())).await?;
            let fetched = response.into_inner().partitions.pop();
            let mut fetched = fetched.ok_or_else(no_answer)?;
            match fetched.error.take() {
                Some(error) => Err(error.into()),
                None => Ok(fetched),
            }
        };
        at_leader(&self.cluster, &from.topic, from.partition, call).await
    }

    /// Commits offsets with their metadata.
    pub async fn commit_offsets(&self, request: v1::CommitOffsetsRequest) -> Result<(), Error> {
        self.cluster.commit_offsets(request).await
    }
}

fn request(to: &v1::TopicPartition, batch: Bytes) -> v1::ProduceRequest {
    v1::ProduceRequest {
        acks: v1::Acks::Quorum.into(),
        items: vec![v1::ProduceItem {
            partition: Some(to.clone()),
            payload: Some(v1::produce_item::Payload::RecordBatch(batch)),
        }],
        ..Default::default()
    }
}

fn no_answer() -> ApiError {
    let problem = "the broker returned nothing for the partition";
    ApiError::new(Reason::UnknownServerError, problem)
}
