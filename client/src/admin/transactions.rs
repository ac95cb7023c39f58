//! Listing, describing and aborting transactions.

use std::time::Duration;

use highwater_proto::{TopicPartition, boxed, v1};

use crate::cluster::Repeat;
use crate::rpc::{self, Route};
use crate::{Admin, Error, TransactionOwner};

/// The state of an owner's current or last transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TransactionState {
    /// The producer has not begun a transaction.
    Empty,
    /// It has records and no decision yet.
    Open,
    /// The commit is decided, and the partitions are being notified.
    Committing,
    /// The abort is decided, and the partitions are being notified.
    Aborting,
    /// It is committed in all partitions.
    Committed,
    /// It is aborted in all partitions.
    Aborted,
    /// Its commit came together with its last batches. It is committed if all of those are stored,
    /// and aborted otherwise; neither its timeout nor an operator ends it.
    Staging,
}

impl std::fmt::Display for TransactionState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Empty => "empty",
            Self::Open => "open",
            Self::Staging => "staging",
            Self::Committing => "committing",
            Self::Aborting => "aborting",
            Self::Committed => "committed",
            Self::Aborted => "aborted",
        })
    }
}

/// An owner's current or last transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransactionDescription {
    /// The owner of the transaction.
    pub owner: TransactionOwner,
    /// The owner's producer id.
    pub producer_id: i64,
    /// The owner's producer epoch.
    pub producer_epoch: i32,
    /// The producer id in its batches. It is not the owner's if its end has used up the epochs.
    pub writer_id: i64,
    /// Its state.
    pub state: TransactionState,
    /// How long it may stay open.
    pub timeout: Duration,
    /// The time since it began; `None` if it is empty or complete.
    pub age: Option<Duration>,
    /// The partitions whose readers it holds back.
    pub partitions: Vec<TopicPartition>,
    /// The broker that coordinates it.
    pub coordinator: u32,
}

impl From<v1::DescribedTransaction> for TransactionDescription {
    fn from(described: v1::DescribedTransaction) -> Self {
        use v1::TransactionState as Wire;
        let producer = described.producer.unwrap_or_default();
        let partitions = described.partitions.iter().flat_map(|of| {
            of.partitions.iter().map(|partition| TopicPartition {
                topic: of.topic.as_str().into(),
                partition: *partition,
            })
        });
        Self {
            state: match described.state() {
                Wire::Unspecified | Wire::Empty => TransactionState::Empty,
                Wire::Ongoing if described.is_staging => TransactionState::Staging,
                Wire::Ongoing => TransactionState::Open,
                Wire::PrepareCommit => TransactionState::Committing,
                Wire::PrepareAbort => TransactionState::Aborting,
                Wire::CompleteCommit => TransactionState::Committed,
                Wire::CompleteAbort => TransactionState::Aborted,
            },
            owner: TransactionOwner::of_message(described.owner.unwrap_or_default()),
            producer_id: producer.producer_id,
            producer_epoch: producer.producer_epoch,
            writer_id: described.former_producer_id.unwrap_or(producer.producer_id),
            timeout: Duration::from_millis(described.timeout_ms.into()),
            age: described.age_ms.map(Duration::from_millis),
            partitions: partitions.collect(),
            coordinator: described.coordinator_broker_id,
        }
    }
}

impl Admin {
    /// Lists the current or last transaction of every owner, sorted by owner.
    ///
    /// # Errors
    /// `COORDINATOR_NOT_AVAILABLE` if the list is still incomplete after the request timeout.
    #[boxed]
    pub async fn transactions(&self) -> Result<Vec<TransactionDescription>, Error> {
        self.list_transactions(false).await
    }

    /// Lists the transactions that are not complete, and so hold back readers.
    ///
    /// # Errors
    /// As [`Admin::transactions`].
    #[boxed]
    pub async fn open_transactions(&self) -> Result<Vec<TransactionDescription>, Error> {
        self.list_transactions(true).await
    }

    #[boxed]
    async fn list_transactions(
        &self,
        open_only: bool,
    ) -> Result<Vec<TransactionDescription>, Error> {
        let listed = self.cluster.ask_all_coordinators(|line| async move {
            let request = self
                .cluster
                .request(v1::ListTransactionsRequest { open_only });
            let answer = rpc::send(line, request).await?;
            Ok(answer.map(|answer| (answer.transactions, answer.elsewhere)))
        });
        let mut listed: Vec<TransactionDescription> =
            listed.await?.into_iter().map(Into::into).collect();
        listed.sort_by(|a, b| a.owner.cmp(&b.owner));
        listed.dedup_by(|a, b| a.owner == b.owner);
        Ok(listed)
    }

    /// Describes an owner's current or last transaction.
    ///
    /// # Errors
    /// `TRANSACTIONAL_ID_NOT_FOUND`.
    #[boxed]
    pub async fn transaction(
        &self,
        owner: &TransactionOwner,
    ) -> Result<TransactionDescription, Error> {
        let request = v1::DescribeTransactionRequest {
            owner: Some(owner.message()),
        };
        let key = owner.coordinator_key();
        let answer = self
            .call(Route::Coordinator(key, Repeat::Safe), &request)
            .await?;
        Ok(answer.transaction.unwrap_or_default().into())
    }

    /// Aborts a transaction as its timeout would. Returns `false` if it is no longer open.
    ///
    /// # Errors
    /// `TRANSACTIONAL_ID_NOT_FOUND`.
    #[boxed]
    pub async fn abort_transaction(
        &self,
        transaction: &TransactionDescription,
    ) -> Result<bool, Error> {
        let request = v1::AbortTransactionRequest {
            owner: Some(transaction.owner.message()),
            producer: Some(v1::ProducerIdentity {
                producer_id: transaction.producer_id,
                producer_epoch: transaction.producer_epoch,
            }),
        };
        let key = transaction.owner.coordinator_key();
        Ok(self
            .call(Route::Coordinator(key, Repeat::Unsafe), &request)
            .await?
            .aborted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_parallel_commit_that_waits_for_its_batches_is_not_open() {
        let states = [false, true].map(|is_staging| {
            let described = v1::DescribedTransaction {
                state: v1::TransactionState::Ongoing.into(),
                is_staging,
                ..Default::default()
            };
            TransactionDescription::from(described).state.to_string()
        });
        assert_eq!(states, ["open", "staging"]);
    }

    #[test]
    fn a_transaction_that_has_used_up_its_epochs_keeps_the_id_of_its_batches() {
        let writers = [None, Some(7)].map(|former_producer_id| {
            let described = v1::DescribedTransaction {
                producer: Some(v1::ProducerIdentity {
                    producer_id: 8,
                    producer_epoch: 0,
                }),
                former_producer_id,
                ..Default::default()
            };
            TransactionDescription::from(described).writer_id
        });
        assert_eq!(writers, [8, 7]);
    }
}
