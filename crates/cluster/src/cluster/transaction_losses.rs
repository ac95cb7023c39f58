//! Keeps a transaction from committing if a recovery may have lost a part of it.

use std::sync::Arc;

use highwater_coordinator::transaction::{
    Action, Answer, Command, Losses, Owner, Phase, Transaction,
};
use highwater_machines::HostedCoordinator;
use highwater_proto::{ApiError, Reason, boxed};
use tracing::warn;

use super::{TransactionSteps, ask_about_transaction};

/// In less time no partition loses its majority and is recovered.
const OUTAGE_MS: u64 = 2_000;

impl TransactionSteps {
    /// The losses that this broker knows of.
    pub fn losses(&self) -> Arc<Losses> {
        self.coordination.losses()
    }

    /// Whether a transaction is undecided, and older than the latest of them.
    pub fn needs_review(&self, transaction: &Transaction) -> bool {
        transaction.phase == Phase::Ongoing && transaction.known_loss < self.losses().latest()
    }

    /// Aborts an owner's undecided transaction if a loss has hit it.
    ///
    /// # Errors
    /// Why the coordinator does not answer.
    #[boxed]
    pub async fn review(
        &self,
        coordinator: &HostedCoordinator,
        owner: &Owner,
    ) -> Result<(), ApiError> {
        let review = Command::Act(owner.clone(), Action::Review(self.losses()));
        if ask_about_transaction(coordinator, review, 0, None).await? == Answer::Done {
            warn!(%owner, "aborted a transaction of which a recovery may have lost a part");
        }
        Ok(())
    }

    /// The same before a commit. A transaction that is old enough to have seen a recovery first
    /// waits briefly for the newest metadata: this broker may have been frozen or cut off.
    ///
    /// # Errors
    /// As [`review`](Self::review); `CONCURRENT_TRANSACTIONS` while it may have missed a recovery.
    #[boxed]
    pub async fn review_for_commit(
        &self,
        coordinator: &HostedCoordinator,
        owner: &Owner,
    ) -> Result<(), ApiError> {
        let open = coordinator.view.transactions.of(owner);
        let Some(open) = open.filter(|it| it.phase == Phase::Ongoing) else {
            return Ok(());
        };
        let now = self.peers.clock().unchecked();
        // The wall clock also counts a suspended machine's time, and that before a restart. An
        // earlier leader's may have been ahead.
        if now.0.abs_diff(open.since_ms) >= OUTAGE_MS {
            self.catch_up().await?;
        }
        match self.needs_review(&open) {
            true => self.review(coordinator, owner).await,
            false => Ok(()),
        }
    }

    /// Without a controller, commits go on unless another broker leads a Raft group that is newer
    /// than the metadata here: each recovery makes one.
    async fn catch_up(&self) -> Result<(), ApiError> {
        let is_current = self.controller.has_caught_up().await.unwrap_or_else(|| {
            let next_group = self.partitions.cluster.image().next_group();
            !self.partitions.leaders.table.knows_from(next_group)
        });
        if is_current {
            return Ok(());
        }
        Err(ApiError::new(
            Reason::ConcurrentTransactions,
            "the coordinator's broker lacks recent metadata, so it cannot rule out that a recovery \
             has lost a part of the transaction: try again, and see `highwater cluster health`",
        ))
    }
}
