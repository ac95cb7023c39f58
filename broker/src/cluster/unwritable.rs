//! The partitions that accept no records as this broker sees them, for metrics. Failed logs and
//! full disks are reported elsewhere.

use std::time::Duration;

use super::leaders::Leaders;
use super::partitions::Partitions;
use crate::controller::Partition;
use crate::replica::HostedPartition;

/// A partition that has had no leader for so long is not just electing one: that takes a second or
/// two.
pub(crate) const ELECTION_PATIENCE: Duration = Duration::from_secs(5);

/// The number of unwritable partitions, by cause.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Unwritable {
    /// Partitions of the whole cluster, including the coordinators', that cannot get a leader.
    pub(crate) leaderless: usize,
    /// Partitions led here with fewer in-sync replicas than `min.insync.replicas`.
    pub(crate) below_min_in_sync: usize,
}

impl Partitions {
    /// Counts them now.
    pub(crate) fn unwritable(&self) -> Unwritable {
        let image = self.cluster.image();
        let hosted = self.hosted.load();
        let mut counted = Unwritable::default();
        for topic in image.topics() {
            for (index, partition) in topic.numbered() {
                let here = hosted.replica(topic.id, index).map(AsRef::as_ref);
                if is_leaderless(&self.leaders, partition, here) {
                    counted.leaderless += 1;
                } else if here.is_some_and(|here| self.is_below_min_in_sync(partition, here)) {
                    counted.below_min_in_sync += 1;
                }
            }
        }
        counted
    }

    fn is_below_min_in_sync(&self, partition: &Partition, here: &HostedPartition) -> bool {
        let wanted = here.shared.config().min_insync_replicas as usize;
        // A newly elected leader has not published its in-sync set yet.
        here.shared.role().is_serving()
            && (1..wanted).contains(&self.leaders.in_sync(partition).len())
    }
}

/// Whether a partition has no leader and is not about to get one: too few of its replicas are up,
/// or elections have failed for a while. `here` is the replica on this broker.
fn is_leaderless(leaders: &Leaders, partition: &Partition, here: Option<&HostedPartition>) -> bool {
    let replicas = &partition.replicas;
    let up = replicas
        .iter()
        .filter(|replica| leaders.is_up(replica.broker));
    if up.count() <= replicas.len() / 2 {
        return true;
    }
    // A sole replica becomes the leader on demand.
    let time = here.and_then(|here| here.shared.leaderless_for());
    replicas.len() > 1
        && time.is_some_and(|time| time >= ELECTION_PATIENCE)
        && leaders.of(partition, here).0.is_none()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use highwater_proto::BrokerId;
    use tokio::sync::watch;

    use super::*;
    use crate::controller::ReplicaAssignment;
    use crate::peer::LeaderTable;
    use crate::raft::{GroupId, ReplicaId};

    #[test]
    fn a_partition_needs_a_majority_of_its_replicas_to_have_a_leader() {
        let is_leaderless = |on: &[u32], up: &[u32]| {
            let replicas = on.iter().map(|broker| ReplicaAssignment {
                id: ReplicaId(u64::from(*broker) * 10),
                broker: BrokerId(*broker),
            });
            let partition = Partition::new(GroupId(7), replicas.collect());
            let up: BTreeSet<_> = up.iter().copied().map(BrokerId).collect();
            let leaders = Leaders {
                me: BrokerId(1),
                table: Arc::new(LeaderTable::new(Arc::default())),
                up: watch::Sender::new(Arc::new(up)).subscribe(),
            };
            is_leaderless(&leaders, &partition, None)
        };
        assert!(!is_leaderless(&[1, 2, 3], &[2]));
        assert!(is_leaderless(&[1, 2, 3], &[]));
        assert!(is_leaderless(&[2, 3], &[2]), "one of two is no majority");
        assert!(!is_leaderless(&[1], &[]) && is_leaderless(&[2], &[]));
    }
}
