//! The controller's Raft group: its voters, and the progress of each replica.

use std::time::Duration;

use highwater_net::access::{Caller, Permission, Resource};
use highwater_proto::{ApiError, BrokerId, boxed};
use uuid::Uuid;

use super::Cluster;

/// The controller group as its leader sees it.
pub struct Quorum {
    pub leader: BrokerId,
    pub term: u64,
    /// The number of committed entries.
    pub committed: u64,
    /// By broker id.
    pub members: Vec<QuorumMember>,
}

/// A broker's replica of the controller group.
pub struct QuorumMember {
    pub broker: BrokerId,
    pub directory_id: Uuid,
    pub is_voter: bool,
    /// The number of committed entries that it holds.
    pub replicated: u64,
    /// How long ago its broker was last heard.
    pub silence: Duration,
}

impl Cluster {
    /// Asks the active controller for the state of its group.
    ///
    /// # Errors
    /// Missing permission; `NOT_CONTROLLER` if there is no active controller.
    #[boxed]
    pub async fn quorum(&self, caller: &Caller) -> Result<Quorum, ApiError> {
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
