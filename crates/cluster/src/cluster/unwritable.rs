//! The partitions that accept no records, as this broker sees them. Logs that fail while they lead,
//! and full disks, are reported elsewhere.

use highwater_consensus::ReplicaId;
use highwater_controller::{Partition, ReplicaAssignment};
use highwater_machines::HostedPartition;
use highwater_partition::PartitionRole;
use highwater_proto::election::{Election, Outlook, PATIENCE, Standing};
use highwater_proto::{CollectTree as _, PartitionIndex, TopicId};

use super::leaders::Leaders;
use super::partitions::Partitions;

/// The number of unwritable partitions, by cause.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Unwritable {
    /// Partitions of the whole cluster, including the coordinators', that cannot get a leader.
    pub leaderless: usize,
    /// Partitions led here with fewer in-sync replicas than `min.insync.replicas`.
    pub below_min_in_sync: usize,
}

impl Partitions {
    /// Counts them now.
    pub fn unwritable(&self) -> Unwritable {
        let image = self.cluster.image();
        let hosted = self.hosted.load();
        let mut counted = Unwritable::default();
        for topic in image.topics() {
            for (index, partition) in topic.numbered() {
                let here = hosted.replica(topic.id, index).map(AsRef::as_ref);
                let election = self.election(topic.id, index, partition);
                let is_stuck = election.is_some_and(|election| election.is_stuck());
                if is_stuck || here.is_some_and(fails_alone) {
                    counted.leaderless += 1;
                } else if here.is_some_and(|here| self.is_below_min_in_sync(partition, here)) {
                    counted.below_min_in_sync += 1;
                }
            }
        }
        counted
    }

    /// What this broker knows of a partition that has no leader, or is about to lose it for lack of
    /// a majority; `None` if it has one. Of quarantined replicas, and of those that lost their page
    /// cache, it knows only its own.
    pub fn election(
        &self,
        topic: TopicId,
        index: PartitionIndex,
        partition: &Partition,
    ) -> Option<Election> {
        let hosted = self.hosted.load();
        let here = hosted.replica(topic, index).map(AsRef::as_ref);
        let has_failed = hosted.lost_reason(topic, index).is_some()
            || here.is_some_and(|here| here.shared.role() == PartitionRole::Quarantined);
        election(&self.leaders, partition, here, has_failed)
    }

    fn is_below_min_in_sync(&self, partition: &Partition, here: &HostedPartition) -> bool {
        let wanted = here.shared.config().min_insync_replicas as usize;
        // A newly elected leader has not published its in-sync set yet.
        here.shared.role().is_serving()
            && (1..wanted).contains(&self.leaders.in_sync(partition).len())
    }
}

/// Whether an only replica does not become the leader on demand, as when its log still names other
/// voters.
fn fails_alone(here: &HostedPartition) -> bool {
    let is_overdue = |waited| waited >= PATIENCE;
    here.is_sole_replica && here.shared.leader_wanted_for().is_some_and(is_overdue)
}

/// As [`Partitions::election`]. `here` is the replica on this broker.
fn election(
    leaders: &Leaders,
    partition: &Partition,
    here: Option<&HostedPartition>,
    has_failed: bool,
) -> Option<Election> {
    let announced = leaders.table.get(partition.group);
    // Only voters are announced as in sync.
    let is_announced = |id: ReplicaId| {
        announced
            .as_ref()
            .is_some_and(|it| it.in_sync.contains(&id))
    };
    let standing = |placed: &ReplicaAssignment| match partition.replica_on(placed.broker) {
        None => Standing::Lost,
        Some(new) if new != placed && !is_announced(new.id) => Standing::Rebuilding,
        Some(_) if placed.broker == leaders.me && has_failed => Standing::Failed,
        Some(_) if leaders.is_up(placed.broker) => Standing::Votes,
        Some(_) => Standing::Down,
    };
    // A learner does not notice that its leader is gone, and a removed replica never has one. A
    // sole replica becomes the leader on demand.
    let leader = leaders.of(partition, here).0;
    let is_witness = partition.everybody().nth(1).is_some()
        && partition.replica_on(leaders.me).is_some_and(|mine| {
            let may_stay = partition.coming().contains(mine) || leader.is_none();
            partition.replicas.contains(mine) && may_stay || is_announced(mine.id)
        });
    let witness = here.filter(|_| is_witness);
    let leaderless_for = witness.and_then(|here| here.shared.leaderless_for());
    let is_led = leaderless_for.is_none() && leader.is_some_and(|leader| leaders.is_up(leader));
    // The voters of a move may be the new ones already.
    if is_led && partition.reassignment.is_some() && !partition.is_rebuilding() {
        return None;
    }
    let has_lost_cache = !is_led && here.is_some_and(|here| here.reader.lost_tail().is_some());
    let replicas = partition.replicas.iter();
    let election = Election {
        replicas: replicas.clone().map(|at| at.broker.0).collect(),
        voters: Vec::new(),
        standings: replicas
            .map(|at| (at.broker.0, standing(at)))
            .collect_tree(),
        cache_lost: has_lost_cache
            .then_some(leaders.me.0)
            .into_iter()
            .collect_tree(),
        leaderless_for: leaderless_for.unwrap_or_default(),
    };
    (!is_led || matches!(election.outlook(), Outlook::NoQuorum(_))).then_some(election)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use highwater_consensus::GroupId;
    use highwater_controller::Reassignment;
    use highwater_proto::BrokerId;
    use tokio::sync::watch;

    use super::*;
    use crate::peer::LeaderTable;

    fn replica(id: u64, broker: u32) -> ReplicaAssignment {
        ReplicaAssignment {
            id: ReplicaId(id),
            broker: BrokerId(broker),
        }
    }

    fn on(brokers: &[u32]) -> Partition {
        let replicas = brokers.iter().map(|at| replica(u64::from(*at) * 10, *at));
        Partition::new(GroupId(7), replicas.collect())
    }

    /// Whether broker 1 counts the partition while these others are up.
    fn is_stuck(partition: &Partition, up: &[u32], has_failed: bool) -> bool {
        let up: BTreeSet<_> = up.iter().copied().map(BrokerId).collect();
        let leaders = Leaders {
            me: BrokerId(1),
            table: Arc::new(LeaderTable::new(Arc::default())),
            up: watch::Sender::new(Arc::new(up)).subscribe(),
        };
        election(&leaders, partition, None, has_failed).is_some_and(|it| it.is_stuck())
    }

    #[test]
    fn a_partition_needs_a_majority_of_its_replicas_to_have_a_leader() {
        let is_leaderless = |brokers: &[u32], up: &[u32]| is_stuck(&on(brokers), up, false);
        assert!(!is_leaderless(&[1, 2, 3], &[2]));
        assert!(is_leaderless(&[1, 2, 3], &[]));
        assert!(is_leaderless(&[2, 3], &[2]), "one of two is no majority");
        assert!(!is_leaderless(&[1], &[]) && is_leaderless(&[2], &[]));
    }

    #[test]
    fn a_replica_that_is_quarantined_lost_or_being_rebuilt_is_no_voter() {
        let mut partition = on(&[1, 2, 3]);
        assert!(!is_stuck(&partition, &[2, 3], true));
        assert!(is_stuck(&partition, &[2], true));
        partition.reassignment = Some(Reassignment {
            target: vec![replica(10, 1), replica(20, 2), replica(31, 3)],
            is_cancelled: false,
        });
        assert!(!is_stuck(&partition, &[2, 3], false));
        assert!(is_stuck(&partition, &[2, 3], true));
        assert!(is_stuck(&partition, &[3], false));
        partition.lost.insert(ReplicaId(20));
        assert!(is_stuck(&partition, &[2, 3], false));
    }
}
