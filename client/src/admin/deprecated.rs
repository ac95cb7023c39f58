//! Released methods that return the protocol's messages, as calls of their successors.

use highwater_proto::v1;

use super::{Admin, Moves, PlannedMove, Reassignment};
use crate::Error;

impl Admin {
    /// Moves replicas to other brokers.
    ///
    /// # Errors
    /// As [`Admin::reassign`].
    #[deprecated(note = "use `Admin::reassign`")]
    pub async fn move_replicas(&self, moves: Moves) -> Result<Vec<v1::PlannedMove>, Error> {
        self.reassign(moves).await.map(messages)
    }

    /// Starts a [`Reassignment::replication_factor`].
    ///
    /// # Errors
    /// As [`Admin::reassign`].
    #[deprecated(note = "use `Admin::reassign`")]
    pub async fn set_replication_factor(
        &self,
        topic: &str,
        replicas: u32,
    ) -> Result<Vec<v1::PlannedMove>, Error> {
        let change = Reassignment::replication_factor(topic, replicas);
        self.reassign(change).await.map(messages)
    }

    /// Checks a [`Reassignment::replication_factor`], and changes nothing.
    ///
    /// # Errors
    /// As [`Admin::reassign`].
    #[deprecated(note = "use `Admin::reassign`")]
    pub async fn validate_replication_factor(
        &self,
        topic: &str,
        replicas: u32,
    ) -> Result<Vec<v1::PlannedMove>, Error> {
        let change = Reassignment::replication_factor(topic, replicas).validate_only();
        self.reassign(change).await.map(messages)
    }

    /// Starts a [`Reassignment::decommission`].
    ///
    /// # Errors
    /// As [`Admin::reassign`].
    #[deprecated(note = "use `Admin::reassign`")]
    pub async fn decommission_broker(&self, broker: u32) -> Result<Vec<v1::PlannedMove>, Error> {
        let change = Reassignment::decommission(broker);
        self.reassign(change).await.map(messages)
    }

    /// Checks a [`Reassignment::decommission`], and changes nothing.
    ///
    /// # Errors
    /// As [`Admin::reassign`].
    #[deprecated(note = "use `Admin::reassign`")]
    pub async fn validate_decommission(&self, broker: u32) -> Result<Vec<v1::PlannedMove>, Error> {
        let change = Reassignment::decommission(broker).validate_only();
        self.reassign(change).await.map(messages)
    }

    /// Cancels the moves of one partition, of a topic, or all.
    ///
    /// # Errors
    /// As [`Admin::cancel_reassignments`].
    #[deprecated(note = "use `Admin::cancel_reassignments`")]
    pub async fn cancel_moves(
        &self,
        topic: Option<&str>,
        partition: Option<u32>,
    ) -> Result<Vec<v1::PlannedMove>, Error> {
        self.cancel_reassignments(topic, partition)
            .await
            .map(messages)
    }

    /// Cancels the decommissioning of a broker.
    ///
    /// # Errors
    /// As [`Admin::recommission_broker`].
    #[deprecated(note = "use `Admin::recommission_broker`")]
    pub async fn cancel_decommission(&self, broker: u32) -> Result<Vec<v1::PlannedMove>, Error> {
        self.recommission_broker(broker).await.map(messages)
    }
}

fn messages(moves: Vec<PlannedMove>) -> Vec<v1::PlannedMove> {
    let message = |planned: PlannedMove| v1::PlannedMove {
        topic: planned.topic,
        partition: planned.partition,
        from_broker_ids: planned.from,
        to_broker_ids: planned.to,
    };
    moves.into_iter().map(message).collect()
}
