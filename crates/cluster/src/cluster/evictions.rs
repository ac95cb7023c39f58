//! Each replica evicts alone, so brokers ask each other which have the records that are in the
//! bucket.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_controller::wire::encode_cluster_id;
use highwater_controller::{ClusterView, Topic};
use highwater_machines::{Hosted, HostedPartition};
use highwater_partition::LostObject;
use highwater_partition::remote::Object;
use highwater_proto::internal::v1 as wire;
use highwater_proto::task::join_all;
use highwater_proto::{ApiError, BrokerId, PartitionIndex, Reason, TopicId, boxed};
use tokio::time::timeout;
use tonic::Status;
use tracing::debug;
use wire::bucket_service_client::BucketServiceClient;

use crate::peer::Peers;

/// How long another broker may take to answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);

/// Answers for the replicas that are here, and asks about the others.
#[derive(Clone)]
pub struct Evictions {
    pub hosted: Arc<Hosted>,
    pub cluster: Arc<ClusterView>,
    pub peers: Peers,
}

impl Evictions {
    /// The broker and partition of a replica of the topic that needs the bucket for some records.
    ///
    /// # Errors
    /// `BROKER_NOT_AVAILABLE` if none is found, and a broker does not answer.
    #[boxed]
    pub async fn find(
        &self,
        topic: &Topic,
    ) -> Result<Option<(BrokerId, PartitionIndex)>, ApiError> {
        let mut brokers = BTreeSet::new();
        for partition in &topic.partitions {
            let all = partition.everybody();
            brokers.extend(
                all.filter(|at| !partition.lost.contains(&at.id))
                    .map(|at| at.broker),
            );
        }
        let asking = Vec::from_iter(brokers.iter().map(|id| self.find_on(*id, topic.id)));
        let answers = join_all(asking).await;
        let mut outcome = Ok(None);
        for (broker, answer) in brokers.into_iter().zip(answers) {
            match answer {
                Ok(Some(partition)) => return Ok(Some((broker, partition))),
                Ok(None) => {}
                Err(cause) => {
                    let message = format!(
                        "broker {broker} does not say whether it has evicted records of topic \
                         `{}`: {cause}",
                        topic.name
                    );
                    outcome = Err(ApiError::new(Reason::BrokerNotAvailable, message));
                }
            }
        }
        outcome
    }

    async fn find_on(
        &self,
        broker: BrokerId,
        topic: TopicId,
    ) -> Result<Option<PartitionIndex>, String> {
        let me = self.peers.me().broker;
        if broker == me {
            return Ok(self.find_here(topic));
        }
        let request = wire::FindEvictedRequest {
            cluster_id: encode_cluster_id(self.peers.cluster_id().unwrap_or_default()),
            asking_broker_id: me.0,
            topic_id: Bytes::copy_from_slice(topic.as_bytes()),
        };
        let channel = self.peers.channel(broker).map_err(|error| error.message)?;
        let mut client = BucketServiceClient::new(channel);
        match timeout(ANSWER_LIMIT, client.find_evicted(request)).await {
            Ok(Ok(found)) => Ok(found.into_inner().partition.map(PartitionIndex)),
            Ok(Err(status)) => Err(status.message().to_owned()),
            Err(_) => Err("no response in time".to_owned()),
        }
    }

    fn find_here(&self, topic: TopicId) -> Option<PartitionIndex> {
        let replicas = self.hosted.load().of_topic(topic);
        let evicted = replicas.iter().find(|here| here.shared.needs_remote());
        evicted.map(|here| here.index)
    }
}

/// Tells another broker of a chunk that the replica `here` cannot write again. Its own replica may.
pub async fn report_lost_chunk(
    peers: &Peers,
    broker: BrokerId,
    here: &HostedPartition,
    chunk: &Object,
) {
    let request = wire::ReportLostChunkRequest {
        cluster_id: encode_cluster_id(peers.cluster_id().unwrap_or_default()),
        asking_broker_id: peers.me().broker.0,
        topic_id: Bytes::copy_from_slice(here.topic.id.as_bytes()),
        partition: here.index.0,
        chunk: Some(chunk.encode()),
    };
    let Ok(channel) = peers.channel(broker) else {
        return;
    };
    let mut client = BucketServiceClient::new(channel);
    let answer = timeout(ANSWER_LIMIT, client.report_lost_chunk(request)).await;
    debug!(partition = ?here, %broker, ?answer, "a lost chunk was reported");
}

impl Evictions {
    pub(super) async fn find_evicted(
        &self,
        request: wire::FindEvictedRequest,
    ) -> Result<wire::FindEvictedResponse, Status> {
        let found = TopicId::from_slice(&request.topic_id).and_then(|topic| self.find_here(topic));
        let partition = found.map(|index| index.0);
        Ok(wire::FindEvictedResponse { partition })
    }

    /// The replica takes the chunk for lost until it has read it, or has written it again.
    pub(super) async fn report_lost_chunk(
        &self,
        request: wire::ReportLostChunkRequest,
    ) -> Result<wire::ReportLostChunkResponse, Status> {
        let object = Object::decode(request.chunk.unwrap_or_default(), None);
        let object = object.map_err(Status::invalid_argument)?;
        let hosted = self.hosted.load();
        let index = PartitionIndex(request.partition);
        let here =
            TopicId::from_slice(&request.topic_id).and_then(|topic| hosted.get(topic, index));
        let start = object.span.offsets.start;
        if let Some(here) = here
            && let first = start.max(here.shared.log_start())
            && here.shared.lost_object().is_none()
            && here.shared.remote().holds(first)
            && here.log.local_start() <= first
        {
            let reason = format!("broker {} cannot read it", request.asking_broker_id);
            here.shared
                .set_lost_object(Some(LostObject { object, reason }));
        }
        Ok(wire::ReportLostChunkResponse {})
    }
}
