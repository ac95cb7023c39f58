//! Listing, describing and aborting transactions.

use std::time::Duration;

use futures::future::join_all;
use highwater_proto::{TopicPartition, v1};
use tokio::time::timeout;
use v1::transactions_service_client::TransactionsServiceClient;

use crate::cluster::{MAX_RESPONSE_BYTES, Repeat};
use crate::groups::ask_coordinator;
use crate::line::Line;
use crate::{Admin, Error, TransactionOwner, metadata};

/// How long a broker may take to list. It waits a while for coordinators without a leader.
const LIST_LIMIT: Duration = Duration::from_secs(5);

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
}

impl std::fmt::Display for TransactionState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Empty => "empty",
            Self::Open => "open",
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
    /// Whether it is open only until the batches that came with its commit are stored.
    pub(crate) is_staging: bool,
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
                Wire::Ongoing => TransactionState::Open,
                Wire::PrepareCommit => TransactionState::Committing,
                Wire::PrepareAbort => TransactionState::Aborting,
                Wire::CompleteCommit => TransactionState::Committed,
                Wire::CompleteAbort => TransactionState::Aborted,
            },
            owner: TransactionOwner::of_message(described.owner.unwrap_or_default()),
            producer_id: producer.producer_id,
            producer_epoch: producer.producer_epoch,
            timeout: Duration::from_millis(described.timeout_ms.into()),
            age: described.age_ms.map(Duration::from_millis),
            partitions: partitions.collect(),
            coordinator: described.coordinator_broker_id,
            is_staging: described.is_staging,
        }
    }
}

fn client(line: Line) -> TransactionsServiceClient<Line> {
    TransactionsServiceClient::new(line).max_decoding_message_size(MAX_RESPONSE_BYTES)
}

impl Admin {
    /// Lists the current or last transaction of every owner, sorted by owner.
    ///
    /// # Errors
    /// `COORDINATOR_NOT_AVAILABLE` if the list is still incomplete after the request timeout.
    pub async fn transactions(&self) -> Result<Vec<TransactionDescription>, Error> {
        self.list_transactions(false).await
    }

    /// Lists the transactions that are not complete, and so hold back readers.
    ///
    /// # Errors
    /// As [`Admin::transactions`].
    pub async fn open_transactions(&self) -> Result<Vec<TransactionDescription>, Error> {
        self.list_transactions(true).await
    }

    /// The open transactions of the coordinators that answer at once, and whether those are all.
    pub(super) async fn reachable_transactions(
        &self,
    ) -> Result<(Vec<TransactionDescription>, bool), Error> {
        let brokers = self.raw().metadata(&[]).await?.brokers;
        let asked = brokers
            .iter()
            .filter(|it| it.alive)
            .map(|broker| async move {
                let line = self.cluster.channel(&metadata::address_of(broker)).ok()?;
                let request = self
                    .cluster
                    .request(v1::ListTransactionsRequest { open_only: true });
                let answer = timeout(LIST_LIMIT, client(line).list_transactions(request)).await;
                Some(answer.ok()?.ok()?.into_inner())
            });
        let answers = Vec::from_iter(join_all(asked).await.into_iter().flatten());
        let is_missing = |index| {
            let mut elsewhere = answers.iter().map(|it| &it.elsewhere);
            elsewhere.all(|others| others.iter().any(|it| it.coordinator == index))
        };
        let first = answers.first().map(|it| &it.elsewhere);
        let are_all =
            first.is_some_and(|others| !others.iter().any(|it| is_missing(it.coordinator)));
        let listed = answers.into_iter().flat_map(|it| it.transactions);
        Ok((listed.map(Into::into).collect(), are_all))
    }

    async fn list_transactions(
        &self,
        open_only: bool,
    ) -> Result<Vec<TransactionDescription>, Error> {
        let listed = self.cluster.ask_all_coordinators(|line| async move {
            let request = self
                .cluster
                .request(v1::ListTransactionsRequest { open_only });
            let answer = client(line).list_transactions(request).await?;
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
    pub async fn transaction(
        &self,
        owner: &TransactionOwner,
    ) -> Result<TransactionDescription, Error> {
        let request = v1::DescribeTransactionRequest {
            owner: Some(owner.message()),
        };
        let key = owner.coordinator_key();
        let answer = ask_coordinator!(self, key, describe_transaction, request, Repeat::Safe)?;
        Ok(answer.transaction.unwrap_or_default().into())
    }

    /// Aborts a transaction as its timeout would. Returns `false` if it is no longer open.
    ///
    /// # Errors
    /// `TRANSACTIONAL_ID_NOT_FOUND`.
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
        Ok(ask_coordinator!(self, key, abort_transaction, request, Repeat::Unsafe)?.aborted)
    }
}
