//! Brokers of other clusters that this one has met.
//!
//! A broker that lost its disk restarts with no knowledge of its cluster, but the remaining brokers
//! keep calling it. A call to its broker id from a cluster member thus proves that a cluster
//! exists. While this broker has no cluster, that prevents it from founding one; later such calls
//! are reported to the operator.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use highwater_proto::{BrokerId, SortIndirect as _};
use highwater_storage::mutex::lock;
use uuid::Uuid;

/// After this silence a broker no longer counts as calling. A refused broker retries every second.
const CALLS_WITHIN: Duration = Duration::from_secs(5);
/// Maximum brokers remembered. Real brokers never exceed it.
const MAX_STRANGERS: usize = 1024;

/// A broker of another cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stranger {
    /// Its number there.
    pub broker: BrokerId,
    /// Its cluster.
    pub cluster_id: Uuid,
    /// Whether it was heard just now, and not only some time ago.
    pub is_calling: bool,
}

/// See the module's documentation.
#[derive(Debug, Default)]
pub(super) struct Strangers {
    callers: Mutex<BTreeMap<BrokerId, (Uuid, Instant)>>,
    /// The foreign cluster that answered at each peer's address.
    answering: Mutex<BTreeMap<BrokerId, Uuid>>,
}

impl Strangers {
    /// A broker of another cluster has called this one by its number.
    pub(super) fn called(&self, broker: BrokerId, cluster_id: Uuid) {
        let mut callers = lock(&self.callers);
        if callers.len() < MAX_STRANGERS || callers.contains_key(&broker) {
            callers.insert(broker, (cluster_id, Instant::now()));
        }
    }

    /// The strangers that have called since the process started, those still calling first.
    pub(super) fn callers(&self) -> Vec<Stranger> {
        let callers = lock(&self.callers);
        let callers = callers.iter().map(|(broker, (cluster_id, at))| Stranger {
            broker: *broker,
            cluster_id: *cluster_id,
            is_calling: at.elapsed() < CALLS_WITHIN,
        });
        let mut callers: Vec<_> = callers.collect();
        callers.sort_indirect_by_key(|caller| !caller.is_calling);
        callers
    }

    /// Records that the address of `broker` answers for this cluster; `None` if it answers for the
    /// local broker's own cluster, or for no cluster.
    pub(super) fn answered(&self, broker: BrokerId, cluster_id: Option<Uuid>) {
        let mut answering = lock(&self.answering);
        match cluster_id {
            Some(cluster_id) => answering.insert(broker, cluster_id),
            None => answering.remove(&broker),
        };
    }

    /// The queried peers whose addresses answer for another cluster, with that cluster's id.
    pub(super) fn answering(&self) -> Vec<(BrokerId, Uuid)> {
        let answering = lock(&self.answering);
        answering
            .iter()
            .map(|(id, cluster)| (*id, *cluster))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn callers_are_remembered_and_answers_are_true_until_the_next() {
        let strangers = Strangers::default();
        let cluster_id = Uuid::from_u128(1);
        strangers.called(BrokerId(4), cluster_id);
        let caller = Stranger {
            broker: BrokerId(4),
            cluster_id,
            is_calling: true,
        };
        assert_eq!(strangers.callers(), [caller]);

        strangers.answered(BrokerId(1), Some(cluster_id));
        assert_eq!(strangers.answering(), [(BrokerId(1), cluster_id)]);
        strangers.answered(BrokerId(1), None);
        assert_eq!(strangers.answering(), []);
    }
}
