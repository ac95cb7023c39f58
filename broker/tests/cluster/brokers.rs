//! Brokers that found a cluster, and what their clients do.

use bytes::Bytes;
use highwater_broker::Broker;
use highwater_kit::embedded::Cluster;
use highwater_kit::{eventually, http_get, until};
use highwater_proto::{ApiError, v1};
use tonic::transport::{Channel, Endpoint};
use v1::admin_service_client::AdminServiceClient;
use v1::cluster_service_client::ClusterServiceClient;
use v1::fetch_service_client::FetchServiceClient;
use v1::groups_service_client::GroupsServiceClient;
use v1::placement_service_client::PlacementServiceClient;
use v1::produce_service_client::ProduceServiceClient;

/// Brokers numbered from 1, of which the first `seeds` are the seeds. None runs.
pub(crate) fn stopped(brokers: u32, seeds: u32) -> Cluster {
    Cluster::new(brokers, seeds, |_, config| {
        config.compaction.check_ms = 50;
        config.compaction.replica_wait_ms = 0;
    })
}

/// A running cluster of so many brokers, all of them seeds.
pub(crate) async fn running(brokers: u32) -> Cluster {
    let mut cluster = stopped(brokers, brokers);
    let all: Vec<_> = (1..=brokers).collect();
    cluster.start_all(&all).await;
    // New replicas avoid brokers that have not been heard yet.
    for id in all {
        cluster.until_up(id).await;
    }
    cluster
}

/// What clients do with the brokers that run.
pub(crate) trait Clients {
    fn client(&self, id: u32) -> Client;

    fn clients(&self) -> Vec<Client>;

    /// A page of all their HTTP listeners.
    async fn pages(&self, path: &str) -> String;

    /// Waits until all others know that a broker is down.
    async fn until_down(&self, id: u32) {
        until_known(self.clients(), id, false).await;
    }

    /// Waits until all know that a broker is up.
    async fn until_up(&self, id: u32) {
        until_known(self.clients(), id, true).await;
    }

    /// Asks each in turn until one answers. Only errors that pass are allowed.
    async fn ask<T>(&self, mut question: impl AsyncFnMut(Client) -> Result<T, ApiError>) -> T {
        let clients = self.clients();
        eventually(async || {
            for client in &clients {
                match question(client.clone()).await {
                    Ok(answer) => return Some(answer),
                    Err(error) => assert!(error.is_retriable(), "{error}"),
                }
            }
            None
        })
        .await
    }

    /// Appends one record at whichever broker leads the partition.
    async fn produce(&self, topic: &str, partition: u32, value: &str) -> u64 {
        let ack = self.ask(async |client| client.produce(topic, partition, value).await);
        ack.await.base_offset
    }

    /// The values of a partition, from whichever broker leads it.
    async fn values(&self, topic: &str, partition: u32) -> Vec<String> {
        self.ask(async |client| client.fetch(topic, partition, 0).await)
            .await
    }
}

impl Clients for Cluster {
    fn client(&self, id: u32) -> Client {
        Client::of(&self.brokers()[&id])
    }

    fn clients(&self) -> Vec<Client> {
        self.brokers().keys().map(|id| self.client(*id)).collect()
    }

    async fn pages(&self, path: &str) -> String {
        let mut pages = String::new();
        for address in self.http_addresses() {
            pages += &http_get(address, path).await.1;
        }
        pages
    }
}

async fn until_known(clients: Vec<Client>, id: u32, is_up: bool) {
    let is_so = |other: &v1::Broker| other.broker_id == id && other.alive == is_up;
    for client in clients {
        until("news of the broker", async || {
            client.metadata().await.brokers.iter().any(is_so)
        })
        .await;
    }
}

/// A client of one broker.
#[derive(Clone)]
pub(crate) struct Client {
    pub(crate) channel: Channel,
}

impl Client {
    pub(crate) fn of(broker: &Broker) -> Self {
        let address = format!("http://{}", broker.address());
        let channel = Endpoint::from_shared(address).unwrap().connect_lazy();
        Self { channel }
    }

    pub(crate) async fn create(
        &self,
        topic: &str,
        partitions: u32,
        replication_factor: u32,
    ) -> Result<v1::CreateTopicResponse, ApiError> {
        let request = v1::CreateTopicRequest {
            name: topic.to_owned(),
            partitions,
            replication_factor,
            ..Default::default()
        };
        let mut admin = AdminServiceClient::new(self.channel.clone());
        Ok(admin.create_topic(request).await?.into_inner())
    }

    pub(crate) async fn describe(
        &self,
        topic: &str,
    ) -> Result<v1::DescribeTopicResponse, ApiError> {
        let request = v1::DescribeTopicRequest {
            name: topic.to_owned(),
            ..Default::default()
        };
        let mut admin = AdminServiceClient::new(self.channel.clone());
        Ok(admin.describe_topic(request).await?.into_inner())
    }

    pub(crate) fn placement(&self) -> PlacementServiceClient<Channel> {
        PlacementServiceClient::new(self.channel.clone())
    }

    /// What the broker has to say of itself.
    pub(crate) async fn findings(&self) -> Vec<v1::HealthFinding> {
        let mut cluster = ClusterServiceClient::new(self.channel.clone());
        let request = v1::DescribeClusterRequest::default();
        let described = cluster.describe_cluster(request).await.unwrap();
        described.into_inner().findings
    }

    /// Gives a partition other replicas.
    pub(crate) async fn move_to(
        &self,
        topic: &str,
        partition: u32,
        brokers: &[u32],
    ) -> Result<Vec<v1::PlannedMove>, ApiError> {
        let request = v1::MoveReplicasRequest {
            moves: vec![v1::PartitionMove {
                partition: Some(named(topic, partition)),
                broker_ids: brokers.to_vec(),
            }],
            validate_only: false,
        };
        Ok(self
            .placement()
            .move_replicas(request)
            .await?
            .into_inner()
            .moves)
    }

    /// The changes of replicas that are under way.
    pub(crate) async fn moves(&self) -> Result<Vec<v1::Move>, ApiError> {
        let request = v1::ListMovesRequest::default();
        Ok(self
            .placement()
            .list_moves(request)
            .await?
            .into_inner()
            .moves)
    }

    /// Waits until no change of replicas is under way.
    pub(crate) async fn until_moved(&self) {
        until("the end of all moves", async || match self.moves().await {
            Ok(moves) => moves.is_empty(),
            Err(error) => {
                assert!(error.is_retriable(), "{error}");
                false
            }
        })
        .await;
    }

    /// The brokers that hold a partition, the preferred leader first.
    pub(crate) async fn replicas(&self, topic: &str, partition: usize) -> Vec<u32> {
        let described = self.describe(topic).await.unwrap();
        described.partitions[partition].replica_broker_ids.clone()
    }

    /// The broker that leads a partition, once one does.
    pub(crate) async fn leader(&self, topic: &str, partition: usize) -> u32 {
        eventually(async || {
            self.describe(topic).await.unwrap().partitions[partition].leader_broker_id
        })
        .await
    }

    pub(crate) async fn metadata(&self) -> v1::ClusterMetadata {
        let mut cluster = ClusterServiceClient::new(self.channel.clone());
        let answer = cluster
            .get_metadata(v1::GetMetadataRequest::default())
            .await;
        answer.unwrap().into_inner().metadata.unwrap()
    }

    pub(crate) fn groups(&self) -> GroupsServiceClient<Channel> {
        GroupsServiceClient::new(self.channel.clone())
    }

    pub(crate) async fn produce(
        &self,
        topic: &str,
        partition: u32,
        value: &str,
    ) -> Result<v1::ProduceAck, ApiError> {
        let record = v1::Record {
            value: Some(Bytes::copy_from_slice(value.as_bytes())),
            ..Default::default()
        };
        let request = v1::ProduceRequest {
            items: vec![v1::ProduceItem {
                partition: Some(named(topic, partition)),
                payload: Some(v1::produce_item::Payload::Records(v1::Records {
                    records: vec![record],
                })),
            }],
            ..Default::default()
        };
        let mut producer = ProduceServiceClient::new(self.channel.clone());
        let mut answer = producer.produce(request).await?.into_inner();
        match answer.outcomes.remove(0).outcome.unwrap() {
            v1::produce_outcome::Outcome::Ack(ack) => Ok(ack),
            v1::produce_outcome::Outcome::Error(error) => Err(error.into()),
        }
    }

    pub(crate) async fn fetch(
        &self,
        topic: &str,
        partition: u32,
        offset: u64,
    ) -> Result<Vec<String>, ApiError> {
        let request = v1::FetchRequest {
            partitions: vec![v1::FetchPartition {
                partition: Some(named(topic, partition)),
                offset,
                ..Default::default()
            }],
            max_bytes: 1 << 20,
            format: v1::RecordFormat::Records.into(),
            ..Default::default()
        };
        let mut fetcher = FetchServiceClient::new(self.channel.clone());
        let fetched = fetcher
            .fetch(request)
            .await?
            .into_inner()
            .partitions
            .remove(0);
        if let Some(error) = fetched.error {
            return Err(error.into());
        }
        let Some(v1::fetched_partition::Data::Records(records)) = fetched.data else {
            return Ok(Vec::new());
        };
        let value = |record: v1::Record| String::from_utf8(record.value.unwrap().into()).unwrap();
        Ok(records.records.into_iter().map(value).collect())
    }
}

pub(crate) fn named(topic: &str, partition: u32) -> v1::TopicPartition {
    v1::TopicPartition {
        topic: topic.to_owned(),
        topic_id: Bytes::new(),
        partition,
    }
}
