//! Finds a group's coordinator and sends it requests.

mod items;
mod lag;
mod watermarks;

use std::sync::Arc;
use std::time::Duration;

use highwater_cluster::api_error;
use highwater_cluster::peer::Peers;
use highwater_cluster::{ControllerClient, Partitions};
use highwater_config::Config;
use highwater_consensus as raft;
use highwater_controller::{self as controller, Topic};
use highwater_coordinator::{self as coordinator, Command, coordinator_of};
use highwater_machines::{self as replica, HostedCoordinator};
use highwater_partition::PartitionRole;
use highwater_proto::task::join_all;
use highwater_proto::{ApiError, BrokerId, PartitionIndex, Reason, TopicId};
pub(crate) use items::Items;
pub use lag::{GroupLags, MeasuredGroups, PartitionLag};
use tokio::time::Instant;
use uuid::Uuid;

/// The error metadata key that names a group's coordinator.
const HINT: &str = "coordinator_broker_id";
/// Memory of a command beside the text it holds, for the mailbox.
const COMMAND_BYTES: usize = 512;
/// Polling interval while waiting for a local coordinator to start.
const START_PAUSE: Duration = Duration::from_millis(20);
/// The retry delay suggested to a client while no coordinator is elected.
const RETRY_SOON: Duration = Duration::from_millis(50);

/// Asks the coordinators that are led here.
#[derive(Clone)]
pub struct Coordinators {
    pub config: Arc<Config>,
    pub partitions: Partitions,
    pub peers: Peers,
    pub controller: ControllerClient,
}

/// A coordinator that is led here, as far as is known.
pub(crate) struct LocalCoordinator {
    pub index: PartitionIndex,
    pub coordinator: HostedCoordinator,
}

/// The broker that an error names as the coordinator.
pub(crate) fn hint_of(error: &ApiError) -> Option<u32> {
    error.metadata.get(HINT)?.parse().ok()
}

/// The error for a response of an unexpected type.
pub(crate) fn unexpected() -> ApiError {
    ApiError::new(
        Reason::UnknownServerError,
        "the coordinator responded to another request",
    )
}

pub(crate) fn not_available(detail: &str) -> ApiError {
    ApiError::new(
        Reason::CoordinatorNotAvailable,
        format!("the group has no coordinator at the moment: {detail}"),
    )
    .retry_after(RETRY_SOON)
}

impl Coordinators {
    /// The coordinator of a group, if it is led here.
    ///
    /// # Errors `NOT_COORDINATOR` with the coordinator's id, `COORDINATOR_NOT_AVAILABLE`, and the
    /// controller's errors if the coordinators must be created first.
    pub(crate) async fn place_of(&self, group: &str) -> Result<LocalCoordinator, ApiError> {
        let topic = self.coordinators().await?;
        let index = coordinator_of(group, topic.partitions.len());
        self.place_at(&topic, index).await
    }

    /// All coordinators that [`exist`](Self::exist), each as [`place_of`](Self::place_of).
    pub(crate) async fn places(
        &self,
    ) -> Result<Vec<(PartitionIndex, Result<LocalCoordinator, ApiError>)>, ApiError> {
        if !self.exist().await? {
            return Ok(Vec::new());
        }
        let topic = self.coordinators().await?;
        // Together, since each may wait for its leader.
        let looked_for = topic.numbered().map(|(index, _)| {
            let place = self.place_at(&topic, index);
            async move { (index, place.await) }
        });
        Ok(join_all(looked_for).await)
    }

    /// Whether the cluster has coordinators. Without them it has no groups and no transactions. A
    /// read must not create them: that fixes their number, and is refused before a restore.
    ///
    /// # Errors
    /// The controller's, if this broker knows of none and cannot make sure. It may have missed them
    /// and their commits.
    pub(crate) async fn exist(&self) -> Result<bool, ApiError> {
        if self.partitions.cluster.image().coordinators().is_some() {
            return Ok(true);
        }
        let newest = self.controller.read_barrier().await?;
        Ok(newest.coordinators().is_some())
    }

    /// A number that changes whenever a coordinator may have lost entries; 0 if it never has. The
    /// controller knows of recoveries, and only the coordinator of an offline repair.
    pub(crate) fn loss_epoch(&self, place: &LocalCoordinator) -> u64 {
        let image = self.partitions.cluster.image();
        let partition = image
            .coordinators()
            .and_then(|topic| topic.partition(place.index));
        let recovery = partition.and_then(|partition| partition.last_loss);
        let repair = u64::from(place.coordinator.view.repair_id());
        recovery.map_or(0, |group| group.0).wrapping_add(repair)
    }

    /// The coordinator of this number, if it exists and is led here.
    pub(crate) async fn place_numbered(&self, index: PartitionIndex) -> Option<LocalCoordinator> {
        let topic = Arc::clone(self.partitions.cluster.image().coordinators()?);
        self.place_at(&topic, index).await.ok()
    }

    /// The topic whose partitions are the coordinators. It is created if there is none.
    async fn coordinators(&self) -> Result<Arc<Topic>, ApiError> {
        if let Some(topic) = self.partitions.cluster.image().coordinators() {
            return Ok(Arc::clone(topic));
        }
        let create = controller::Command::CreateCoordinators {
            topic_id: TopicId(Uuid::new_v4()),
            count: self.config.groups.coordinators,
            avoid: std::collections::BTreeSet::new(),
        };
        self.controller.ask(create).await?;
        let image = self.partitions.cluster.image();
        let topic = image.coordinators().cloned();
        topic.ok_or_else(|| not_available("this broker has not heard of it yet"))
    }

    async fn place_at(
        &self,
        topic: &Topic,
        index: PartitionIndex,
    ) -> Result<LocalCoordinator, ApiError> {
        let deadline = Instant::now() + self.config.fetch.leader_wait();
        let is_here = topic
            .partition(index)
            .is_some_and(|placed| placed.replica_on(self.partitions.me()).is_some());
        let coordinator = loop {
            if let Some(coordinator) = self.partitions.hosted.load().coordinator(index) {
                break coordinator.clone();
            }
            if !is_here {
                return Err(self.elsewhere(topic, index, None));
            }
            if Instant::now() >= deadline {
                return Err(not_available(
                    "its replica on this broker is not started yet",
                ));
            }
            tokio::time::sleep(START_PAUSE).await;
        };
        let role = coordinator.partition.await_leader(deadline).await;
        if role.is_some_and(PartitionRole::is_serving) {
            Ok(LocalCoordinator { index, coordinator })
        } else {
            Err(self.elsewhere(topic, index, Some(&coordinator)))
        }
    }

    /// The error for a coordinator that is led elsewhere or has no leader.
    fn elsewhere(
        &self,
        topic: &Topic,
        index: PartitionIndex,
        hosted: Option<&HostedCoordinator>,
    ) -> ApiError {
        let hosted = hosted.map(|hosted| hosted.partition.as_ref());
        let known = topic
            .partition(index)
            .map(|placed| self.partitions.leaders.of(placed, hosted).0);
        match known
            .flatten()
            .filter(|leader| *leader != self.partitions.me())
        {
            Some(leader) => not_coordinator(leader),
            None => not_available("one is being elected"),
        }
    }

    /// Asks a coordinator.
    ///
    /// # Errors The coordinator's refusals; `NOT_COORDINATOR` with the new coordinator if it
    /// changed; `REQUEST_TIMED_OUT` when the outcome is not known.
    pub(crate) async fn ask(
        &self,
        place: &LocalCoordinator,
        command: Command,
        bytes: usize,
    ) -> Result<coordinator::Response, ApiError> {
        let partition = &place.coordinator.partition;
        let executing = partition.execute(command, COMMAND_BYTES + bytes, self.answered_by());
        executing.await.map_err(|error| {
            let error = match error {
                replica::Error::Refused(refusal) => api_error::of_raft_to_coordinator(&refusal),
                error => api_error::of_replica(error),
            };
            self.with_coordinator(place, error)
        })
    }

    /// Makes sure that a coordinator is still led here, as of now.
    ///
    /// # Errors
    /// As [`ask`](Self::ask); all are definite.
    pub(crate) async fn confirm_leadership(
        &self,
        place: &LocalCoordinator,
    ) -> Result<(), ApiError> {
        let partition = &place.coordinator.partition;
        let confirming = partition
            .shards
            .confirm_leadership(partition.group, self.answered_by());
        confirming.await.map_err(|error| {
            let error = match error {
                raft::Error::Refused(refusal) => api_error::of_raft_to_coordinator(&refusal),
                error => not_available(&error.to_string()),
            };
            self.with_coordinator(place, error)
        })
    }

    /// The deadline for a coordinator's response.
    fn answered_by(&self) -> Instant {
        Instant::now() + self.config.requests.timeout()
    }

    /// Adds the current coordinator to an error that says that this broker is not the coordinator.
    pub(super) fn with_coordinator(&self, place: &LocalCoordinator, error: ApiError) -> ApiError {
        if error.reason != Reason::NotCoordinator {
            return error;
        }
        match self.partitions.cluster.image().coordinators() {
            Some(topic) => self.elsewhere(topic, place.index, Some(&place.coordinator)),
            None => error,
        }
    }
}

fn not_coordinator(leader: BrokerId) -> ApiError {
    ApiError::new(
        Reason::NotCoordinator,
        format!("broker {leader} coordinates the group: ask it"),
    )
    .with(HINT, leader)
    .retry_after(RETRY_SOON)
}
