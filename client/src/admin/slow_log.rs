//! The operations of a broker that were slow.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use highwater_proto::{boxed, v1};

use super::Admin;
use crate::Error;
use crate::rpc::Route;

/// An operation that took 5 ms or longer, from [`Admin::slow_operations`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SlowOperation {
    /// Rises with each operation until the broker restarts.
    pub id: u64,
    /// `queue`, `turn`, `journal`, `checkpoint`, `sync`, `write`, `file`, `write_back`, `pause`,
    /// `share`, `peer` or `journal_full`.
    pub kind: String,
    /// The file, or the amount of work.
    pub detail: String,
    /// When it began, by the clock of this machine.
    pub started: SystemTime,
    /// How long it took.
    pub duration: Duration,
}

impl Admin {
    /// Lists the operations in one broker's slow log whose id is above `after_id`.
    ///
    /// # Errors
    /// `INVALID_REQUEST` if the cluster has no such broker; `UNSUPPORTED` if it is too old.
    #[boxed]
    pub async fn slow_operations(
        &self,
        broker: u32,
        after_id: u64,
    ) -> Result<Vec<SlowOperation>, Error> {
        let address = self.address_of(broker).await?;
        let request = v1::ListSlowOperationsRequest { after_id };
        let operations = self
            .call(Route::Broker(&address), &request)
            .await?
            .operations;
        let now = SystemTime::now();
        let decode = |operation: v1::SlowOperation| SlowOperation {
            id: operation.id,
            kind: operation.kind,
            detail: operation.detail,
            started: now
                .checked_sub(Duration::from_micros(operation.age_us))
                .unwrap_or(UNIX_EPOCH),
            duration: Duration::from_micros(operation.duration_us),
        };
        Ok(operations.into_iter().map(decode).collect())
    }
}
