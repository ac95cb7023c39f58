//! Listing, describing and aborting transactions.

use highwater_proto::description::{TransactionDescription, TransactionOwner};
use highwater_proto::wire::Wire;
use highwater_proto::{boxed, v1};

use super::decode;
use crate::cluster::Repeat;
use crate::rpc::{self, Route};
use crate::{Admin, Error};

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
        let mut listed: Vec<TransactionDescription> = decode(listed.await?)?;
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
            owner: Some(owner.encode()),
        };
        let key = owner.coordinator_key();
        let answer = self
            .call(Route::Coordinator(key, Repeat::Safe), &request)
            .await?;
        decode(answer.transaction.unwrap_or_default())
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
            owner: Some(transaction.owner.encode()),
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
