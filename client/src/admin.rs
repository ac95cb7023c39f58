//! The admin client, with its calls for topics and metadata.

use std::sync::Arc;

use highwater_proto::description::FinalBackup;
use highwater_proto::wire::Wire;
use highwater_proto::{ApiError, Reason, TopicId, boxed, v1};

use crate::cluster::{Cluster, Repeat};
use crate::rpc::{Route, Rpc};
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
/// - Share groups: [`describe_queues`](Self::describe_queues),
///   [`reset_queues`](Self::reset_queues), [`delete_queues`](Self::delete_queues),
///   [`group_configs`](Self::group_configs), [`alter_group_configs`](Self::alter_group_configs).
///   They are listed, described and deleted as consumer groups are.
/// - The cluster: [`health`](Self::health), [`cluster`](Self::cluster),
///   [`broker_status`](Self::broker_status), [`topology`](Self::topology).
///
/// The feature `tools` adds the methods with which the command line moves replicas, maintains
/// brokers, recovers partitions and manages the backup. Those may change in any release.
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

mod access;
#[cfg(feature = "tools")]
mod bounds;
#[cfg(feature = "tools")]
mod broker_config;
#[cfg(feature = "tools")]
mod clock;
mod cluster;
#[cfg(feature = "tools")]
mod connections;
mod dead_letters;
#[cfg(feature = "tools")]
mod erasure;
mod group;
mod health;
mod leadership;
#[cfg(feature = "tools")]
mod many_topics;
#[cfg(feature = "tools")]
mod moves;
pub mod question;
mod queue;
#[cfg(feature = "tools")]
mod reassignment;
mod records;
#[cfg(feature = "tools")]
mod recovery;
#[cfg(feature = "tools")]
mod remote;
mod requests;
#[cfg(feature = "tools")]
mod scrub;
#[cfg(feature = "tools")]
mod slow_log;
mod topic;
mod topic_changes;
mod topology;
mod transactions;
#[cfg(feature = "tools")]
mod upkeep;

pub use access::NewUser;
#[cfg(feature = "tools")]
pub use bounds::Bounds;
#[cfg(feature = "tools")]
pub use broker_config::BrokerConfigValue;
#[cfg(feature = "tools")]
pub use connections::ClientConnection;
pub use group::{CommittedOffset, CoordinatedGroups, GroupCommits};
pub use health::{BrokerReport, ClusterHealth, GROUPS_TOPIC};
#[cfg(feature = "tools")]
pub use leadership::merge_topic_views;
use leadership::prevailing_view;
#[cfg(feature = "tools")]
pub use moves::Moves;
pub use queue::QueueDescription;
#[cfg(feature = "tools")]
pub use reassignment::Reassignment;
#[cfg(feature = "tools")]
pub use remote::Restore;
#[cfg(feature = "tools")]
pub use scrub::ScrubReport;
#[cfg(feature = "tools")]
pub use slow_log::SlowOperation;
pub use topic::TopicSummary;
pub use topic_changes::{ConfigChanges, CreatedTopic, NewTopic};
pub use topology::{PartitionPlacement, TopicPlacement, Topology};
#[cfg(feature = "tools")]
pub use upkeep::{Leaderships, StopCheck};

impl Admin {
    pub(crate) fn new(cluster: Arc<Cluster>) -> Self {
        Self {
            cluster,
            override_owner: false,
            isolation: Isolation::Committed,
        }
    }

    pub(crate) fn call<R: Rpc>(
        &self,
        route: Route<'_>,
        request: &R,
    ) -> impl Future<Output = Result<R::Response, Error>> {
        self.cluster.call(route, request)
    }

    /// Returns an admin that may also alter, extend, trim and delete topics that have the config
    /// `owner`.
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
    #[boxed]
    pub async fn create_topic(&self, topic: NewTopic) -> Result<CreatedTopic, Error> {
        let (name, is_made) = (topic.request.name.clone(), !topic.request.validate_only);
        let created = self
            .call(Route::Any(Repeat::Unsafe), &topic.request)
            .await?;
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
    #[boxed]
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

    /// Changes the configs of a topic.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION`, `INVALID_CONFIG`.
    #[boxed]
    pub async fn alter_topic(&self, name: &str, changes: ConfigChanges) -> Result<(), Error> {
        let request = v1::AlterTopicRequest {
            name: name.to_owned(),
            set: changes.set.into_iter().collect(),
            unset: changes.unset,
            validate_only: changes.validate_only,
            override_owner: self.override_owner,
            ..v1::AlterTopicRequest::default()
        };
        self.call(Route::Any(Repeat::Safe), &request).await?;
        Ok(())
    }

    /// Deletes a topic and its records. If an id is given, only a topic with that id is deleted,
    /// not a newer one of the same name.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION`, `UNKNOWN_TOPIC_ID`.
    #[boxed]
    pub async fn delete_topic(&self, name: &str, id: Option<TopicId>) -> Result<(), Error> {
        self.delete_topic_with_report(name, id).await.map(drop)
    }

    /// As [`Admin::delete_topic`], and says what the backup in object storage has of the topic.
    /// `None` if the topic was empty, or is not backed up.
    ///
    /// # Errors
    /// As [`Admin::delete_topic`].
    #[boxed]
    pub async fn delete_topic_with_report(
        &self,
        name: &str,
        id: Option<TopicId>,
    ) -> Result<Option<FinalBackup>, Error> {
        let request = v1::DeleteTopicRequest {
            name: name.to_owned(),
            topic_id: id_bytes(id),
            override_owner: self.override_owner,
        };
        let deleted = self.call(Route::Any(Repeat::Unsafe), &request).await?;
        let id = TopicId::from_slice(&deleted.topic_id);
        self.cluster.forget_topic(name, id);
        decode(deleted.backup)
    }

    /// Increases the number of partitions of a topic to `total`. Later records of a key may go to
    /// another partition than earlier ones.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION`, `INVALID_PARTITIONS`.
    #[boxed]
    pub async fn add_partitions(&self, name: &str, total: u32) -> Result<(), Error> {
        let request = v1::AddPartitionsRequest {
            name: name.to_owned(),
            total_partitions: total,
            override_owner: self.override_owner,
            ..v1::AddPartitionsRequest::default()
        };
        self.call(Route::Any(Repeat::Unsafe), &request).await?;
        Ok(())
    }

    /// Checks whether [`Admin::add_partitions`] would succeed, and adds no partitions.
    ///
    /// # Errors
    /// As [`Admin::add_partitions`].
    #[cfg(feature = "tools")]
    #[boxed]
    pub async fn validate_partitions(&self, name: &str, total: u32) -> Result<(), Error> {
        let request = v1::AddPartitionsRequest {
            name: name.to_owned(),
            total_partitions: total,
            validate_only: true,
            override_owner: self.override_owner,
            ..v1::AddPartitionsRequest::default()
        };
        self.call(Route::Any(Repeat::Safe), &request).await?;
        Ok(())
    }
}

/// Converts a part of a response to its description.
fn decode<T: Wire<M>, M>(message: M) -> Result<T, Error> {
    T::decode(message).map_err(malformed_response)
}

fn malformed_response(problem: String) -> Error {
    let message = format!("this client cannot read the broker's response, upgrade it: {problem}");
    Error::Api(ApiError::new(Reason::UnknownServerError, message))
}

fn id_bytes(id: Option<TopicId>) -> bytes::Bytes {
    id.map_or_else(bytes::Bytes::new, |id| {
        bytes::Bytes::copy_from_slice(id.as_bytes())
    })
}
