//! Replica placement, leadership transfer and broker replacement.

use highwater_proto::{boxed, v1};

use super::Admin;
use crate::Error;
use crate::cluster::Repeat;
use crate::groups::named;
use crate::rpc::Route;

/// New replicas for some partitions, for [`Admin::reassign`]. Either all of these moves start,
/// or none.
///
/// ```
/// # use highwater_client::Moves;
/// let moves = Moves::new().partition("orders", 0, &[1, 2, 4]).partition("orders", 1, &[2, 4, 1]);
/// ```
#[derive(Clone, Debug, Default, PartialEq)]
#[must_use]
pub struct Moves {
    pub(super) request: v1::MoveReplicasRequest,
}

impl Moves {
    /// No moves.
    pub fn new() -> Self {
        Self::default()
    }

    /// Moves the replicas of a partition to these brokers. The first one is the preferred leader.
    pub fn partition(mut self, topic: &str, partition: u32, brokers: &[u32]) -> Self {
        self.request.moves.push(v1::PartitionMove {
            partition: Some(named(topic, partition)),
            broker_ids: brokers.to_vec(),
        });
        self
    }

    /// Only checks whether the replicas could be moved.
    pub fn validate_only(mut self) -> Self {
        self.request.validate_only = true;
        self
    }
}

impl Admin {
    /// Makes another broker the leader of a partition: `to`, or the one whose replica is most up to
    /// date.
    ///
    /// # Errors
    /// `INVALID_REPLICA_ASSIGNMENT` if `to` has no replica of the partition; `NOT_ENOUGH_REPLICAS`
    /// if its replica is behind.
    #[boxed]
    pub async fn transfer_leader(
        &self,
        topic: &str,
        partition: u32,
        to: Option<u32>,
    ) -> Result<(), Error> {
        let request = v1::TransferLeaderRequest {
            partition: Some(named(topic, partition)),
            to_broker_id: to,
        };
        self.call(Route::Leader(topic, partition), &request).await?;
        Ok(())
    }

    /// Allows a broker whose data directory is lost to start again with an empty one. With
    /// `validate_only`, only checks whether that is possible.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` while the broker is up; `INVALID_REQUEST` if the cluster has no such
    /// broker.
    #[boxed]
    pub async fn replace_broker(&self, broker: u32, validate_only: bool) -> Result<(), Error> {
        let request = v1::ReplaceBrokerRequest {
            broker_id: broker,
            validate_only,
        };
        self.call(Route::Any(Repeat::Safe), &request).await?;
        Ok(())
    }
}
