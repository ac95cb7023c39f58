//! The admin client, with its calls for topics and metadata.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::join_all;
use highwater_proto::{BrokerId, Reason, TopicId, v1};
use v1::admin_service_client::AdminServiceClient;
use v1::cluster_service_client::ClusterServiceClient;

use crate::cluster::{Cluster, MAX_RESPONSE_BYTES, Repeat};
use crate::metadata;
use crate::{Error, Isolation};

/// Manages topics, consumer groups and brokers. Made by [`Client::admin`](crate::Client::admin).
///
/// ```no_run
/// # async fn example(client: highwater_client::Client) -> Result<(), highwater_client::Error> {
/// use highwater_client::{ConfigChanges, NewTopic, StartOffset};
///
/// let admin = client.admin();
/// admin.create_topic(NewTopic::new("orders").partitions(8)).await?;
/// admin.alter_topic("orders", ConfigChanges::new().set("retention.ms", 86_400_000)).await?;
///
/// // The group `billing` reads partition 0 again from the first record.
/// let first = admin.find_offset("orders", 0, StartOffset::Earliest).await?;
/// admin.set_group_offsets("billing", &[("orders".to_owned(), 0, first.offset)]).await?;
///
/// for (partition, offset) in admin.committed_offsets("billing").await? {
///     println!("{}/{} continues at {offset}", partition.topic, partition.partition);
/// }
/// # Ok(())
/// # }
/// ```
///
/// - Topics: [`create_topic`](Self::create_topic), [`topics`](Self::topics),
///   [`topic`](Self::topic), [`alter_topic`](Self::alter_topic),
///   [`add_partitions`](Self::add_partitions), [`delete_topic`](Self::delete_topic).
/// - Records: [`find_offset`](Self::find_offset), [`record_at`](Self::record_at),
///   [`trim_partition`](Self::trim_partition).
/// - Consumer groups: [`groups`](Self::groups), [`group`](Self::group),
///   [`committed_offsets`](Self::committed_offsets),
///   [`set_group_offsets`](Self::set_group_offsets),
///   [`delete_group_offsets`](Self::delete_group_offsets), [`delete_group`](Self::delete_group).
/// - Replicas: [`topology`](Self::topology), [`reassign`](Self::reassign),
///   [`reassignments`](Self::reassignments), [`cancel_reassignments`](Self::cancel_reassignments),
///   [`transfer_leader`](Self::transfer_leader).
/// - Brokers: [`cluster`](Self::cluster), [`broker_status`](Self::broker_status),
///   [`recommission_broker`](Self::recommission_broker), [`replace_broker`](Self::replace_broker),
///   [`trust_clock`](Self::trust_clock).
/// - Recovery: [`lost_partitions`](Self::lost_partitions),
///   [`recover_partition`](Self::recover_partition).
///
/// Calls that only read are repeated until they succeed or the request timeout has passed. Calls
/// that change something are repeated only if the failed attempt certainly had no effect.
#[derive(Clone)]
pub struct Admin {
    pub(crate) cluster: Arc<Cluster>,
    override_owner: bool,
    isolation: Isolation,
}

impl std::fmt::Debug for Admin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Admin").finish_non_exhaustive()
    }
}

/// Makes one unary request: the method of the client, the request, and whether repeating is safe.
macro_rules! ask {
    ($self:ident, $client:ident . $method:ident, $request:expr, $repeat:expr) => {{
        let message = $request;
        $self
            .cluster
            .ask($repeat, |channel| {
                let request = $self.cluster.request(message.clone());
                async move {
                    let mut client =
                        $client::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
                    client.$method(request).await
                }
            })
            .await
    }};
}

mod access;
mod clock;
mod cluster;
mod connections;
mod deprecated;
mod group;
mod moves;
mod reassignment;
mod records;
mod recovery;
mod slow_log;
mod topic;
mod topic_changes;
mod topology;
mod transactions;

pub use access::NewUser;
pub use cluster::{BrokerDescription, BrokerStatus, ClusterDescription, Finding};
pub use connections::ClientConnection;
pub use group::{GroupDescription, GroupState, GroupSummary, MemberDescription};
pub use moves::Moves;
pub use reassignment::{CopyProgress, OngoingMove, PlannedMove, Reassignment};
pub use slow_log::SlowOperation;
pub use topic::{PartitionDescription, TopicDescription, TopicSummary};
pub use topic_changes::{ConfigChanges, CreatedTopic, NewTopic};
pub use topology::{PartitionPlacement, TopicPlacement, Topology};
pub use transactions::{TransactionDescription, TransactionState};

impl Admin {
    pub(crate) fn new(cluster: Arc<Cluster>) -> Self {
        Self {
            cluster,
            override_owner: false,
            isolation: Isolation::Committed,
        }
    }

    /// An admin that also alters, extends, trims and deletes topics with the config `owner`.
    #[must_use]
    pub fn override_owner(&self) -> Self {
        Self {
            override_owner: true,
            ..self.clone()
        }
    }

    /// An admin whose [`Admin::find_offset`] answers for consumers with this isolation. The default
    /// is committed, with which the latest offset is the last stable offset.
    #[must_use]
    pub fn isolation(&self, isolation: Isolation) -> Self {
        Self {
            isolation,
            ..self.clone()
        }
    }

    /// Creates a topic.
    ///
    /// # Errors
    /// `TOPIC_ALREADY_EXISTS`, `INVALID_TOPIC`, `INVALID_PARTITIONS`, `INVALID_REPLICATION_FACTOR`,
    /// `INVALID_CONFIG`.
    pub async fn create_topic(&self, topic: NewTopic) -> Result<CreatedTopic, Error> {
        let (name, is_made) = (topic.request.name.clone(), !topic.request.validate_only);
        let created = ask!(
            self,
            AdminServiceClient.create_topic,
            topic.request,
            Repeat::Unsafe
        )?;
        let id = TopicId::from_slice(&created.topic_id);
        if is_made {
            self.cluster.take_up_new_topic(&name, id).await;
        }
        Ok(CreatedTopic {
            id,
            partitions: created.partitions,
            replication_factor: created.replication_factor,
        })
    }

    /// Creates a topic unless one of its name exists, and returns whether it did. An existing topic
    /// keeps its partitions and configs.
    ///
    /// # Errors
    /// As [`Admin::create_topic`], without `TOPIC_ALREADY_EXISTS`.
    pub async fn ensure_topic(&self, topic: NewTopic) -> Result<bool, Error> {
        let name = topic.request.name.clone();
        match self.create_topic(topic).await {
            Ok(_) => Ok(true),
            // A user may be allowed to use a topic without being allowed to create it.
            Err(error) if error.reason() == Reason::TopicAuthorizationFailed => {
                let existing = self.linearizable_metadata(&[name]).await?.topics;
                if existing.is_empty() {
                    Err(error)
                } else {
                    Ok(false)
                }
            }
            Err(error) if error.reason() == Reason::TopicAlreadyExists => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Like [`Admin::describe_topic`], for a caller that cannot do without the topic's configs.
    ///
    /// # Errors
    /// Also `TOPIC_AUTHORIZATION_FAILED` if the broker withholds them from this user.
    #[doc(hidden)]
    pub async fn describe_topic_with_configs(
        &self,
        name: &str,
    ) -> Result<v1::DescribeTopicResponse, Error> {
        let topic = self.describe_topic(name).await?;
        if topic.configs.is_empty() {
            let message = format!(
                "this user may not read the configs of topic {name}. To allow it: `highwater \
                 grant USER describe-configs topic {name}`"
            );
            return Err(crate::ApiError::new(Reason::TopicAuthorizationFailed, message).into());
        }
        Ok(topic)
    }

    /// Describes a topic as [`Admin::topic`] does, in the protocol's message. Use it for details
    /// that only the message has.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION`.
    pub async fn describe_topic(&self, name: &str) -> Result<v1::DescribeTopicResponse, Error> {
        let request = v1::DescribeTopicRequest {
            name: name.to_owned(),
            as_known_here: false,
        };
        let mut topic = ask!(
            self,
            AdminServiceClient.describe_topic,
            request.clone(),
            Repeat::Safe
        )?;
        let metadata = self.cluster.refresh(&[name.to_owned()]).await?;
        let is_from_leader = |partition: &v1::PartitionDescription| {
            let replica = partition.replica.as_ref();
            replica.is_some_and(|replica| replica.standing() == v1::ReplicaStanding::Leading)
        };
        let led_elsewhere = topic.partitions.iter().filter(|p| !is_from_leader(p));
        let leaders: BTreeSet<u32> = led_elsewhere.filter_map(|p| p.leader_broker_id).collect();
        // The metadata is not held while waiting: each update meanwhile would copy all topics.
        let asked = leaders.into_iter().map(move |leader| {
            let request = request.clone();
            let address = metadata.address(BrokerId(leader));
            let channel = address.and_then(|address| self.cluster.channel(address).ok());
            async move {
                let channel = channel?;
                let mut client =
                    AdminServiceClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
                let request = self.cluster.short_request(request);
                let described = client.describe_topic(request).await.ok()?;
                Some((leader, described.into_inner()))
            }
        });
        for (leader, described) in join_all(asked).await.into_iter().flatten() {
            if described.topic_id != topic.topic_id {
                continue;
            }
            for seen_there in described.partitions {
                let mut partitions = topic.partitions.iter_mut();
                let seen_here = partitions.find(|here| here.partition == seen_there.partition);
                if let Some(seen_here) = seen_here
                    && seen_there.leader_broker_id == Some(leader)
                    && seen_there.leader_epoch >= seen_here.leader_epoch
                {
                    *seen_here = seen_there;
                }
            }
        }
        Ok(topic)
    }

    /// Describes a topic as [`Admin::topic_on`] does, in the protocol's message, which also has the
    /// replicas on that broker.
    ///
    /// # Errors
    /// The broker cannot be reached; `UNKNOWN_TOPIC_OR_PARTITION`.
    pub async fn describe_topic_on(
        &self,
        broker: &v1::Broker,
        name: &str,
    ) -> Result<v1::DescribeTopicResponse, Error> {
        self.describe_topic_at(&metadata::address_of(broker), name)
            .await
    }

    async fn describe_topic_at(
        &self,
        address: &str,
        name: &str,
    ) -> Result<v1::DescribeTopicResponse, Error> {
        let request = v1::DescribeTopicRequest {
            name: name.to_owned(),
            as_known_here: true,
        };
        let channel = self.cluster.channel(address)?;
        let mut client =
            AdminServiceClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
        let request = self.cluster.short_request(request);
        Ok(client.describe_topic(request).await?.into_inner())
    }

    /// Lists all topics as [`Admin::topics`] does, in the protocol's messages, which also name
    /// leaders and replicas.
    ///
    /// # Errors
    /// The broker cannot be reached; `NOT_CONTROLLER` while the controller has no leader.
    pub async fn list_topics(&self) -> Result<Vec<v1::TopicMetadata>, Error> {
        Ok(self.linearizable_metadata(&[]).await?.topics)
    }

    /// [`Admin::linearizable_topology`] in the protocol's message.
    ///
    /// # Errors
    /// The broker cannot be reached; `NOT_CONTROLLER` while the controller has no leader.
    pub async fn linearizable_metadata(
        &self,
        topics: &[String],
    ) -> Result<v1::ClusterMetadata, Error> {
        let request = v1::GetMetadataRequest {
            topics: topics.to_vec(),
            linearizable: true,
        };
        // A broker that is cut off from the controller is not waited for long: another one may not
        // be.
        self.ask_for_metadata(|| self.cluster.short_request(request.clone()))
            .await
    }

    /// Asks the brokers of this cluster only.
    async fn ask_for_metadata(
        &self,
        request: impl Fn() -> tonic::Request<v1::GetMetadataRequest>,
    ) -> Result<v1::ClusterMetadata, Error> {
        let asked = self.cluster.ask(Repeat::Safe, |line| {
            let request = request();
            async move {
                let mut client = ClusterServiceClient::new(line.clone())
                    .max_decoding_message_size(MAX_RESPONSE_BYTES);
                let answer = client.get_metadata(request).await?;
                if let Some(metadata) = &answer.get_ref().metadata {
                    self.cluster.check_answer(&line, metadata)?;
                }
                Ok(answer)
            }
        });
        Ok(asked.await?.metadata.unwrap_or_default())
    }

    /// [`Admin::topology`] in the protocol's message.
    ///
    /// # Errors
    /// The broker cannot be reached.
    pub async fn metadata(&self, topics: &[String]) -> Result<v1::ClusterMetadata, Error> {
        let request = v1::GetMetadataRequest {
            topics: topics.to_vec(),
            linearizable: false,
        };
        self.ask_for_metadata(|| self.cluster.request(request.clone()))
            .await
    }

    /// Describes the cluster as [`Admin::cluster`] does, in the protocol's message. Use it for
    /// details that only the message has, such as the disk space of the broker that answered.
    ///
    /// # Errors
    /// The broker cannot be reached.
    pub async fn describe_cluster(&self) -> Result<v1::DescribeClusterResponse, Error> {
        let request = v1::DescribeClusterRequest {};
        ask!(
            self,
            ClusterServiceClient.describe_cluster,
            request,
            Repeat::Safe
        )
    }

    /// [`Admin::broker_status`] of each broker, in the protocol's messages. A broker that fails to
    /// answer comes with its error.
    pub async fn describe_brokers(
        &self,
        brokers: Vec<v1::Broker>,
    ) -> Vec<(v1::Broker, Result<v1::DescribeClusterResponse, Error>)> {
        let asked = brokers.into_iter().map(|broker| async move {
            let described = self.describe_broker(&metadata::address_of(&broker)).await;
            (broker, described)
        });
        join_all(asked).await
    }

    async fn describe_broker(&self, address: &str) -> Result<v1::DescribeClusterResponse, Error> {
        let channel = self.cluster.channel(address)?;
        let mut client =
            ClusterServiceClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
        let request = self.cluster.short_request(v1::DescribeClusterRequest {});
        Ok(client.describe_cluster(request).await?.into_inner())
    }

    /// One broker's local metadata. The command line uses it to compare brokers.
    #[doc(hidden)]
    pub async fn metadata_on(&self, broker: &v1::Broker) -> Result<v1::ClusterMetadata, Error> {
        let channel = self.cluster.channel(&metadata::address_of(broker))?;
        let mut client =
            ClusterServiceClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
        let request = self
            .cluster
            .short_request(v1::GetMetadataRequest::default());
        let answer = client.get_metadata(request).await?.into_inner();
        Ok(answer.metadata.unwrap_or_default())
    }

    /// Changes the configs of a topic.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION`, `INVALID_CONFIG`.
    pub async fn alter_topic(&self, name: &str, changes: ConfigChanges) -> Result<(), Error> {
        let request = v1::AlterTopicRequest {
            name: name.to_owned(),
            set: changes.set.into_iter().collect(),
            unset: changes.unset,
            validate_only: changes.validate_only,
            override_owner: self.override_owner,
            ..v1::AlterTopicRequest::default()
        };
        ask!(self, AdminServiceClient.alter_topic, request, Repeat::Safe).map(drop)
    }

    /// Deletes a topic and its records. If an id is given, only a topic with that id is deleted,
    /// not a newer one of the same name.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION`, `UNKNOWN_TOPIC_ID`.
    pub async fn delete_topic(&self, name: &str, id: Option<TopicId>) -> Result<(), Error> {
        let request = v1::DeleteTopicRequest {
            name: name.to_owned(),
            topic_id: id_bytes(id),
            override_owner: self.override_owner,
        };
        let deleted = ask!(
            self,
            AdminServiceClient.delete_topic,
            request,
            Repeat::Unsafe
        )?;
        let id = TopicId::from_slice(&deleted.topic_id);
        self.cluster.forget_topic(name, id);
        Ok(())
    }

    /// Increases the number of partitions of a topic to `total`. Later records of a key may go to
    /// another partition than earlier ones.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION`, `INVALID_PARTITIONS`.
    pub async fn add_partitions(&self, name: &str, total: u32) -> Result<(), Error> {
        let request = v1::AddPartitionsRequest {
            name: name.to_owned(),
            total_partitions: total,
            override_owner: self.override_owner,
            ..v1::AddPartitionsRequest::default()
        };
        ask!(
            self,
            AdminServiceClient.add_partitions,
            request,
            Repeat::Unsafe
        )
        .map(drop)
    }

    /// Checks whether [`Admin::add_partitions`] would succeed, and adds no partitions.
    ///
    /// # Errors
    /// As [`Admin::add_partitions`].
    pub async fn validate_partitions(&self, name: &str, total: u32) -> Result<(), Error> {
        let request = v1::AddPartitionsRequest {
            name: name.to_owned(),
            total_partitions: total,
            validate_only: true,
            override_owner: self.override_owner,
            ..v1::AddPartitionsRequest::default()
        };
        ask!(
            self,
            AdminServiceClient.add_partitions,
            request,
            Repeat::Safe
        )
        .map(drop)
    }
}

fn id_bytes(id: Option<TopicId>) -> bytes::Bytes {
    id.map_or_else(bytes::Bytes::new, |id| {
        bytes::Bytes::copy_from_slice(id.as_bytes())
    })
}
