//! Reading committed offsets while transactions are about to replace them.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_machines::HostedCoordinator;
use highwater_proto::{CollectTree as _, TopicIdPartition};
use tokio::time::Instant;

/// How long a request waits for transactions that have staged offsets.
const PATIENCE: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(5);

/// What to do about an offset for which a transaction has staged a newer one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stability {
    /// Answer the old one.
    Ignored,
    /// Wait a moment for the transaction, and report the partition if it has not ended.
    Awaited,
}

impl Stability {
    /// Waits for the offsets that are staged now. Later ones do not count, or a busy group would
    /// never be stable. Returns the partitions for which it has waited in vain.
    pub(super) async fn wait(
        self,
        coordinator: &HostedCoordinator,
        group: &str,
        wanted: Option<&[TopicIdPartition]>,
    ) -> BTreeSet<TopicIdPartition> {
        let view = &coordinator.view.transactions;
        let mut awaited = view.staged(group);
        if self == Self::Ignored || awaited.is_empty() {
            return BTreeSet::new();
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
        awaited
            .iter()
            .map(|staging| staging.partition)
            .collect_tree()
    }
}
