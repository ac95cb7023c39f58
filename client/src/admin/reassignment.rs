//! Starting, watching and cancelling moves of replicas.

use highwater_proto::v1;

use super::{Admin, BrokerDescription, Moves};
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

/// The move of one partition that a call started, checked or cancelled.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PlannedMove {
    /// Name of the topic.
    pub topic: String,
    /// Number of the partition.
    pub partition: u32,
    /// Ids of the brokers with a replica before the move, the preferred leader first.
    pub from: Vec<u32>,
    /// Ids of the brokers with a replica after the move.
    pub to: Vec<u32>,
}

/// A move that is not complete, from [`Admin::reassignments`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OngoingMove {
    /// Which partition moves, and where to.
    pub plan: PlannedMove,
    /// Ids of the brokers that get a new replica, even in place of one that they have.
    pub adding: Vec<u32>,
    /// Ids of the brokers whose replica is removed.
    pub removing: Vec<u32>,
    /// Whether the move is being undone.
    pub is_cancelled: bool,
    /// The progress of the new replicas. `None` if the partition's leader did not answer.
    pub progress: Option<CopyProgress>,
}

/// How much of a log the slowest new replica has. An entry is about one batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CopyProgress {
    /// Entries that the replica has.
    pub entries_copied: u64,
    /// Entries that the partition has.
    pub entries: u64,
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
                self.cluster.call(Route::Any(repeat), &request).await?.moves
            }
            Request::ReplicationFactor(request) => {
                self.cluster
                    .call(Route::Any(Repeat::Safe), &request)
                    .await?
                    .moves
            }
            Request::Decommission(request) => {
                self.cluster
                    .call(Route::Any(Repeat::Safe), &request)
                    .await?
                    .moves
            }
        };
        Ok(convert(moves))
    }

    /// Lists the moves that are not complete, of one topic or of all.
    ///
    /// # Errors
    /// The broker cannot be reached; `UNKNOWN_TOPIC_OR_PARTITION`.
    pub async fn reassignments(&self, topic: Option<&str>) -> Result<Vec<OngoingMove>, Error> {
        self.moves(topic).await.map(convert)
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
        Ok(convert(self.cluster.call(route, &request).await?.moves))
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
        let answer = self
            .cluster
            .call(Route::Any(Repeat::Safe), &request)
            .await?;
        Ok(convert(answer.moves))
    }

    /// Cancels the decommissioning of a broker, and the moves that it started.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` if the broker is not being decommissioned.
    pub async fn recommission_broker(&self, broker: u32) -> Result<Vec<PlannedMove>, Error> {
        let request = v1::CancelDecommissionRequest { broker_id: broker };
        let answer = self
            .cluster
            .call(Route::Any(Repeat::Unsafe), &request)
            .await?;
        Ok(convert(answer.moves))
    }
}

fn convert<Message, Own: From<Message>>(moves: Vec<Message>) -> Vec<Own> {
    moves.into_iter().map(Own::from).collect()
}

impl From<v1::PlannedMove> for PlannedMove {
    fn from(planned: v1::PlannedMove) -> Self {
        Self {
            topic: planned.topic,
            partition: planned.partition,
            from: planned.from_broker_ids,
            to: planned.to_broker_ids,
        }
    }
}

impl From<v1::Move> for OngoingMove {
    fn from(ongoing: v1::Move) -> Self {
        Self {
            plan: PlannedMove {
                topic: ongoing.topic,
                partition: ongoing.partition,
                from: ongoing.from_broker_ids,
                to: ongoing.to_broker_ids,
            },
            adding: ongoing.adding_broker_ids,
            removing: ongoing.removing_broker_ids,
            is_cancelled: ongoing.is_cancelled,
            progress: ongoing.progress.map(|progress| CopyProgress {
                // A replica may have entries that are not committed yet.
                entries_copied: progress.entries_copied.min(progress.entries),
                entries: progress.entries,
            }),
        }
    }
}
