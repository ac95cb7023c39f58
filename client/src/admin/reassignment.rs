//! Starting, watching and cancelling moves of replicas.

use highwater_proto::description::{BrokerDescription, OngoingMove, PlannedMove};
use highwater_proto::{boxed, v1};

use super::{Admin, Moves, decode};
use crate::Error;
use crate::cluster::Repeat;
use crate::rpc::Route;

/// A change of which brokers hold replicas, for [`Admin::reassign`]. [`Moves`] converts into it.
///
/// ```no_run
/// # async fn example(admin: highwater_client::Admin) -> Result<(), highwater_client::Error> {
/// use highwater_client::{Moves, Reassignment};
///
/// for planned in admin.reassign(Reassignment::decommission(3).validate_only()).await? {
///     println!("{}/{} would move to {:?}", planned.topic, planned.partition, planned.to);
/// }
/// admin.reassign(Moves::new().partition("orders", 0, &[1, 2, 4])).await?;
/// println!("{} partitions are moving", admin.reassignments(None).await?.len());
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq)]
#[must_use]
pub struct Reassignment(Request);

#[derive(Clone, Debug, PartialEq)]
enum Request {
    Moves(v1::MoveReplicasRequest),
    ReplicationFactor(v1::SetReplicationFactorRequest),
    Decommission(v1::DecommissionBrokerRequest),
}

impl Reassignment {
    /// Changes the number of replicas of each partition of a topic. The controller chooses the
    /// brokers.
    pub fn replication_factor(topic: &str, replicas: u32) -> Self {
        Self(Request::ReplicationFactor(
            v1::SetReplicationFactorRequest {
                topic: topic.to_owned(),
                replication_factor: replicas,
                ..Default::default()
            },
        ))
    }

    /// Moves all replicas off a broker, then removes it from the cluster.
    pub fn decommission(broker: u32) -> Self {
        Self(Request::Decommission(v1::DecommissionBrokerRequest {
            broker_id: broker,
            validate_only: false,
        }))
    }

    /// Only checks the change and plans its moves.
    pub fn validate_only(mut self) -> Self {
        match &mut self.0 {
            Request::Moves(request) => request.validate_only = true,
            Request::ReplicationFactor(request) => request.validate_only = true,
            Request::Decommission(request) => request.validate_only = true,
        }
        self
    }
}

impl From<Moves> for Reassignment {
    fn from(moves: Moves) -> Self {
        Self(Request::Moves(moves.request))
    }
}

impl Admin {
    /// Starts to move replicas, and returns the moves; partitions that need none are left out. The
    /// moves continue after the call: [`Admin::reassignments`] lists those that are not complete.
    ///
    /// # Errors
    /// - Of a topic: `UNKNOWN_TOPIC_OR_PARTITION`, `REASSIGNMENT_IN_PROGRESS`,
    ///   `INVALID_REPLICA_ASSIGNMENT`, `INVALID_REPLICATION_FACTOR`, `INVALID_CONFIG`.
    /// - Of a broker: `POLICY_VIOLATION` if too few would remain; `INVALID_REQUEST` if the cluster
    ///   has no such broker.
    pub async fn reassign(
        &self,
        change: impl Into<Reassignment>,
    ) -> Result<Vec<PlannedMove>, Error> {
        let moves = match change.into().0 {
            Request::Moves(request) => {
                let repeat = if request.validate_only {
                    Repeat::Safe
                } else {
                    Repeat::Unsafe
                };
                self.call(Route::Any(repeat), &request).await?.moves
            }
            Request::ReplicationFactor(request) => {
                self.call(Route::Any(Repeat::Safe), &request).await?.moves
            }
            Request::Decommission(request) => {
                self.call(Route::Any(Repeat::Safe), &request).await?.moves
            }
        };
        decode(moves)
    }

    /// Lists the moves that are not complete, of one topic or of all.
    ///
    /// # Errors
    /// The broker cannot be reached; `UNKNOWN_TOPIC_OR_PARTITION`.
    pub async fn reassignments(&self, topic: Option<&str>) -> Result<Vec<OngoingMove>, Error> {
        decode(self.moves(topic).await?)
    }

    /// Lists the moves as one broker knows them, of one topic or of all. It needs no controller.
    /// Only the moves of partitions that this broker leads have a progress.
    ///
    /// # Errors
    /// The broker cannot be reached; `UNKNOWN_TOPIC_OR_PARTITION`.
    pub async fn reassignments_on(
        &self,
        broker: &BrokerDescription,
        topic: Option<&str>,
    ) -> Result<Vec<OngoingMove>, Error> {
        let request = v1::ListMovesRequest {
            topic: topic.unwrap_or_default().to_owned(),
            as_known_here: true,
        };
        let route = Route::BrokerBriefly(&broker.address);
        decode(self.call(route, &request).await?.moves)
    }

    /// Cancels moves and restores the previous replicas: of one partition, of a topic, or all. A
    /// move that is almost complete finishes.
    ///
    /// # Errors
    /// `NO_REASSIGNMENT_IN_PROGRESS`; `POLICY_VIOLATION` for a move that belongs to a
    /// decommissioning, which [`Admin::recommission_broker`] cancels.
    pub async fn cancel_reassignments(
        &self,
        topic: Option<&str>,
        partition: Option<u32>,
    ) -> Result<Vec<PlannedMove>, Error> {
        let request = v1::CancelMovesRequest {
            topic: topic.unwrap_or_default().to_owned(),
            partition,
        };
        let answer = self.call(Route::Any(Repeat::Safe), &request).await?;
        decode(answer.moves)
    }

    /// Cancels the decommissioning of a broker, and the moves that it started.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` if the broker is not being decommissioned.
    #[boxed]
    pub async fn recommission_broker(&self, broker: u32) -> Result<Vec<PlannedMove>, Error> {
        let request = v1::CancelDecommissionRequest { broker_id: broker };
        let answer = self.call(Route::Any(Repeat::Unsafe), &request).await?;
        decode(answer.moves)
    }
}
