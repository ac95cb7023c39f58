//! The commits of all groups of one coordinator, for those who may read them as a topic.

use std::sync::Arc;

use highwater_controller::OFFSETS_TOPIC;
use highwater_coordinator::{Command, CommittedOffset, Response};
use highwater_net::access::{Caller, Permission, Resource};
use highwater_partition::PartitionRole;
use highwater_proto::{ApiError, PartitionIndex, Reason, TopicIdPartition, boxed};

use super::Groups;
use crate::coordinators::{LocalCoordinator, unexpected};

/// A coordinator that is led here, and whose commits its caller may read.
pub struct CommitSource<'a> {
    groups: &'a Groups,
    place: LocalCoordinator,
    /// The term in which this broker leads it.
    pub term: u64,
}

impl Groups {
    /// A partition of [`OFFSETS_TOPIC`].
    ///
    /// # Errors
    /// Missing permission on that topic; `NOT_LEADER_OR_FOLLOWER`.
    pub async fn commit_source(
        &self,
        caller: &Caller,
        permission: Permission,
        index: PartitionIndex,
    ) -> Result<CommitSource<'_>, ApiError> {
        caller.may(permission, Resource::Topic(OFFSETS_TOPIC))?;
        if let Some(place) = self.coordinators.place_numbered(index).await
            && let PartitionRole::Serving { term } = place.coordinator.partition.shared.role()
        {
            let (groups, term) = (self, term.0);
            return Ok(CommitSource {
                groups,
                place,
                term,
            });
        }
        Err(not_leader())
    }
}

impl CommitSource<'_> {
    /// Checks that no other broker has become the coordinator, and knows later commits.
    ///
    /// # Errors
    /// `NOT_LEADER_OR_FOLLOWER` if no majority confirms this leader.
    #[boxed]
    pub async fn check_not_replaced(&self) -> Result<(), ApiError> {
        let confirming = self.groups.coordinators.confirm_leadership(&self.place);
        confirming.await.map_err(|_| not_leader())
    }

    /// The last commit of each group in each partition.
    ///
    /// # Errors
    /// The coordinator has moved, or does not answer.
    #[boxed]
    pub async fn commits(
        &self,
    ) -> Result<Vec<(Arc<str>, TopicIdPartition, CommittedOffset)>, ApiError> {
        let coordinators = &self.groups.coordinators;
        match coordinators
            .ask(&self.place, Command::ListOffsets, 0)
            .await?
        {
            Response::AllOffsets(offsets) => Ok(offsets),
            _ => Err(unexpected()),
        }
    }
}

fn not_leader() -> ApiError {
    let message = "this broker does not lead that coordinator: refresh the metadata";
    ApiError::new(Reason::NotLeaderOrFollower, message)
}
