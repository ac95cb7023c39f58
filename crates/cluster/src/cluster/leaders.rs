//! This broker's view of the partition leaders, from its own replicas and from the announcements of
//! leaders on other brokers.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_consensus::ReplicaId;
use highwater_consensus::machine::Role;
use highwater_controller::{CONTROLLER_GROUP, ClusterImage, Partition};
use highwater_machines::HostedPartition;
use highwater_partition::PartitionRole;
use highwater_proto::{BrokerId, SortIndirect as _};
use highwater_storage::Term;
use tokio::sync::watch;

use crate::peer::LeaderTable;

/// The sources of leader information.
#[derive(Clone)]
pub struct Leaders {
    pub me: BrokerId,
    /// What leaders announced.
    pub table: Arc<LeaderTable>,
    /// The other brokers that are up.
    pub up: watch::Receiver<Arc<BTreeSet<BrokerId>>>,
}

/// A reported leader and its term; `None` if the leader of that term is unknown.
type KnownLeader = (Option<BrokerId>, Term);

impl Leaders {
    /// Whether a broker is up, as this one sees it.
    pub fn is_up(&self, broker: BrokerId) -> bool {
        broker == self.me || self.up.borrow().contains(&broker)
    }

    /// The leader of a partition and its term. A leader that is down does not count. A sole replica
    /// is reported even before its election, which the first request that needs it triggers, unless
    /// a move adds others whose votes it may need. It is always reported while its broker counts
    /// as down: one that cannot write still serves reads.
    pub fn of(
        &self,
        partition: &Partition,
        hosted: Option<&HostedPartition>,
    ) -> (Option<BrokerId>, Term) {
        let on = |replica: ReplicaId| {
            let mut replicas = partition.everybody();
            let found = replicas.find(|candidate| candidate.id == replica);
            found.map(|replica| replica.broker)
        };
        let role = hosted.map(|hosted| hosted.shared.role());
        let seen_here = match role {
            Some(PartitionRole::Serving { term } | PartitionRole::Opening { term }) => {
                (Some(self.me), term)
            }
            Some(PartitionRole::Following { term, leader }) => (leader.and_then(on), term),
            Some(PartitionRole::Quarantined) | None => (None, Term(0)),
        };
        let announced = self.table.get(partition.group);
        let announced =
            announced.map_or((None, Term(0)), |leader| (on(leader.replica), leader.term));
        let (leader, term) = newer(seen_here, self.not_over(announced, seen_here));
        let sole = match &partition.replicas[..] {
            [sole] if partition.adding().next().is_none() || !self.is_up(sole.broker) => {
                Some(sole.broker)
            }
            _ => None,
        };
        let has_failed = |leader| leader == self.me && role == Some(PartitionRole::Quarantined);
        let leader = leader.filter(|leader| self.is_up(*leader) && !has_failed(*leader));
        (leader.or(sole), term)
    }

    /// The brokers with an in-sync replica of a partition, sorted, as its leader last announced
    /// them.
    pub fn in_sync(&self, partition: &Partition) -> Vec<BrokerId> {
        if let [sole] = &partition.replicas[..] {
            return vec![sole.broker];
        }
        let in_sync = self.table.in_sync(partition.group);
        let replicas = partition.everybody();
        let mut brokers: Vec<_> = replicas
            .filter(|replica| in_sync.contains(&replica.id))
            .map(|replica| replica.broker)
            .collect();
        brokers.sort_indirect();
        brokers.dedup();
        brokers
    }

    /// The broker that leads the controller group, given the state of the local controller replica.
    pub fn controller(&self, image: &ClusterImage, role: Option<Role>) -> Option<BrokerId> {
        let on = |replica: ReplicaId| {
            let mut replicas = image.controller_replicas();
            let found = replicas.find(|candidate| candidate.id == replica);
            found.map(|replica| replica.broker)
        };
        let seen_here = match role {
            Some(Role::Leader { term, .. }) => (Some(self.me), term),
            Some(Role::Follower { term, leader }) => (leader.and_then(on), term),
            Some(Role::Quarantined) | None => (None, Term(0)),
        };
        let announced = self.table.get(CONTROLLER_GROUP);
        let announced =
            announced.map_or((None, Term(0)), |leader| (on(leader.replica), leader.term));
        let (leader, _) = newer(seen_here, self.not_over(announced, seen_here));
        leader.filter(|leader| self.is_up(*leader))
    }

    /// The announced leader, unless it is this broker and the local replica knows that it stepped
    /// down. Stepping down is not announced, and without a majority no successor replaces the
    /// announcement.
    fn not_over(&self, announced: KnownLeader, seen_here: KnownLeader) -> KnownLeader {
        let (leader, term) = announced;
        let is_over =
            leader == Some(self.me) && seen_here.0 != Some(self.me) && seen_here.1 >= term;
        (leader.filter(|_| !is_over), term)
    }
}

/// Picks the higher term; within one term, the entry that has a leader.
fn newer(one: KnownLeader, other: KnownLeader) -> KnownLeader {
    match one.1.cmp(&other.1) {
        std::cmp::Ordering::Less => other,
        std::cmp::Ordering::Greater => one,
        std::cmp::Ordering::Equal => (one.0.or(other.0), one.1),
    }
}

#[cfg(test)]
mod tests {
    use highwater_consensus::{GroupId, Leadership};
    use highwater_controller::{Reassignment, ReplicaAssignment};

    use super::*;

    const GROUP: GroupId = GroupId(7);

    fn partition(replicas: &[(u64, u32)]) -> Partition {
        let replicas = replicas.iter().map(|(id, broker)| ReplicaAssignment {
            id: ReplicaId(*id),
            broker: BrokerId(*broker),
        });
        Partition::new(GROUP, replicas.collect())
    }

    /// What broker 1 knows when broker 2 is up and these leaders, by term and replica, were
    /// announced.
    fn leaders(announced: &[(u64, u64)]) -> Leaders {
        let table = LeaderTable::new(Arc::default());
        for (term, replica) in announced {
            table.learn(&[Leadership {
                group: GROUP,
                term: Term(*term),
                replica: ReplicaId(*replica),
                in_sync: vec![ReplicaId(30), ReplicaId(*replica)],
            }]);
        }
        Leaders {
            me: BrokerId(1),
            table: Arc::new(table),
            up: watch::Sender::new(Arc::new(BTreeSet::from([BrokerId(2)]))).subscribe(),
        }
    }

    #[test]
    fn a_leader_that_was_announced_leads_as_long_as_it_is_up() {
        let replicated = partition(&[(20, 2), (30, 3)]);
        let of = |announced| leaders(announced).of(&replicated, None);
        assert_eq!(of(&[]), (None, Term(0)));
        assert_eq!(of(&[(4, 20)]), (Some(BrokerId(2)), Term(4)));
        assert_eq!(of(&[(4, 20), (5, 30)]), (None, Term(5)), "broker 3 is down");
        assert_eq!(of(&[(6, 99)]), (None, Term(6)), "a replica of no broker");
    }

    #[test]
    fn who_has_stepped_down_does_not_call_itself_the_leader() {
        let known = leaders(&[(4, 10)]);
        let announced = (Some(BrokerId(1)), Term(4));
        let seen = |seen_here| known.not_over(announced, seen_here);
        assert_eq!(seen((None, Term(4))), (None, Term(4)));
        assert_eq!(seen((None, Term(5))), (None, Term(4)));
        assert_eq!(seen((Some(BrokerId(1)), Term(4))), announced);
        assert_eq!(
            seen((None, Term(3))),
            announced,
            "it has yet to hear of its own term"
        );
        let other = (Some(BrokerId(2)), Term(4));
        assert_eq!(known.not_over(other, (None, Term(4))), other);
    }

    #[test]
    fn whoever_leads_says_who_keeps_up() {
        let replicated = partition(&[(30, 3), (20, 2), (10, 1)]);
        let in_sync = |announced| leaders(announced).in_sync(&replicated);
        assert_eq!(in_sync(&[]), []);
        assert_eq!(in_sync(&[(4, 20)]), [BrokerId(2), BrokerId(3)]);
        let sole = partition(&[(30, 3)]);
        assert_eq!(leaders(&[]).in_sync(&sole), [BrokerId(3)]);
    }

    #[test]
    fn the_only_replica_leads_before_it_is_elected() {
        let sole = partition(&[(30, 3)]);
        assert_eq!(leaders(&[]).of(&sole, None), (Some(BrokerId(3)), Term(0)));
    }

    #[test]
    fn a_move_does_not_hide_the_only_replica_on_a_broker_that_is_down() {
        let leader = |from, announced| {
            let mut moving = partition(&[from]);
            moving.reassignment = Some(Reassignment {
                target: partition(&[(10, 1)]).replicas,
                is_cancelled: false,
            });
            leaders(announced).of(&moving, None).0
        };
        assert_eq!(leader((20, 2), &[]), None, "it is up, and gets elected");
        assert_eq!(leader((30, 3), &[]), Some(BrokerId(3)));
        assert_eq!(leader((30, 3), &[(4, 10)]), Some(BrokerId(1)));
    }

    #[test]
    fn the_higher_term_is_believed_and_of_one_term_who_knows_its_leader() {
        let broker = |id| Some(BrokerId(id));
        assert_eq!(
            newer((broker(1), Term(3)), (broker(2), Term(2))),
            (broker(1), Term(3))
        );
        assert_eq!(
            newer((broker(1), Term(3)), (None, Term(4))),
            (None, Term(4))
        );
        assert_eq!(
            newer((None, Term(3)), (broker(2), Term(3))),
            (broker(2), Term(3))
        );
    }
}
