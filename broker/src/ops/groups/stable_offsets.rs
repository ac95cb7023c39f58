//! Reading committed offsets while transactions are about to replace them.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_proto::{ApiError, Reason, TopicIdPartition};
use tokio::time::Instant;

use crate::replica::HostedCoordinator;

/// How long a request waits for transactions that have staged offsets.
const PATIENCE: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(5);

/// What to do about an offset for which a transaction has staged a newer one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stability {
    /// Answer the old one.
    Ignored,
    /// Wait a moment for the transaction, then answer what is committed.
    Preferred,
    /// Wait a moment, then refuse: a consumer that starts there might process records twice.
    Required,
}

impl Stability {
    /// Waits for the offsets that are staged now. Later ones do not count, or a busy group would
    /// never be stable.
    ///
    /// # Errors
    /// `UNSTABLE_OFFSET_COMMIT`.
    pub(super) async fn wait(
        self,
        coordinator: &HostedCoordinator,
        group: &str,
        wanted: Option<&[TopicIdPartition]>,
    ) -> Result<(), ApiError> {
        let view = &coordinator.view.transactions;
        let mut awaited = view.staged(group);
        if self == Self::Ignored || awaited.is_empty() {
            return Ok(());
        }
        if let Some(wanted) = wanted.map(BTreeSet::from_iter) {
            awaited.retain(|staging| wanted.contains(&staging.partition));
        }
        let by = Instant::now() + PATIENCE;
        while !awaited.is_empty() && Instant::now() < by {
            tokio::time::sleep(PAUSE).await;
            let staged = view.staged(group);
            awaited.retain(|staging| staged.binary_search(staging).is_ok());
        }
        if awaited.is_empty() || self == Self::Preferred {
            return Ok(());
        }
        let message = "an unfinished transaction may commit newer offsets: try again, or see \
                       `highwater transaction list`";
        Err(ApiError::new(Reason::UnstableOffsetCommit, message))
    }
}
