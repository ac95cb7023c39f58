//! The controller's Raft group: its voters, and the progress of each replica.

use std::time::Duration;

use highwater_proto::{ApiError, BrokerId};
use uuid::Uuid;

use super::Cluster;
use crate::access::{Caller, Permission, Resource};

/// The controller group as its leader sees it.
pub(crate) struct Quorum {
    pub(crate) leader: BrokerId,
    pub(crate) term: u64,
    /// The number of committed entries.
    pub(crate) committed: u64,
    /// By broker id.
    pub(crate) members: Vec<QuorumMember>,
}

/// A broker's replica of the controller group.
pub(crate) struct QuorumMember {
    pub(crate) broker: BrokerId,
    pub(crate) directory_id: Uuid,
    pub(crate) is_voter: bool,
    /// The number of committed entries that it holds.
    pub(crate) replicated: u64,
    /// How long ago its broker was last heard.
    pub(crate) silence: Duration,
}

impl Cluster {
    /// Asks the active controller for the state of its group.
    ///
    /// # Errors
    /// Missing permission; `NOT_CONTROLLER` if there is no active controller.
    pub(crate) async fn quorum(&self, caller: &Caller) -> Result<Quorum, ApiError> {
        caller.may(Permission::Describe, Resource::Cluster)?;
        let quorum = self.controller.quorum().await?;
        let image = self.partitions.cluster.image();
        let members = quorum.members.iter().filter_map(|member| {
            let broker = image.broker(BrokerId(member.broker_id))?;
            Some(QuorumMember {
                broker: broker.id,
                directory_id: broker.incarnation_id,
                is_voter: member.is_voter,
                replicated: member.matched_index,
                silence: Duration::from_millis(member.silence_ms),
            })
        });
        Ok(Quorum {
            leader: BrokerId(quorum.leader_broker_id),
            term: quorum.term,
            committed: quorum.commit_index,
            members: members.collect(),
        })
    }
}
