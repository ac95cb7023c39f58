//! A partition's replicas and their reassignment.

use std::collections::BTreeSet;

use highwater_consensus::{GroupId, ReplicaId};
use highwater_proto::{BrokerId, CollectTree as _, PartitionIndex, TopicId};

/// One replica of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReplicaAssignment {
    /// Its id, never used again.
    pub id: ReplicaId,
    /// The broker that holds it.
    pub broker: BrokerId,
}

/// A partition of a topic.
///
/// Invariants: no two of `replicas` are on one broker, and no two of the replicas that a
/// reassignment leads to. A broker may hold one of each: then the second takes the place of the
/// first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// Its Raft group, never used again.
    pub group: GroupId,
    /// Its replicas, the preferred leader first.
    pub replicas: Vec<ReplicaAssignment>,
    /// The group's initial voters, used by a replica that starts from the first log entry. Empty if
    /// the log predates the group; no replica can start that way then.
    pub founders: Vec<ReplicaId>,
    /// Incremented when its replicas or reassignment change. Reports name the epoch they saw.
    pub epoch: u64,
    /// Replicas whose data is permanently lost. They are never started again.
    pub lost: BTreeSet<ReplicaId>,
    /// The reassignment in progress.
    pub reassignment: Option<Reassignment>,
    /// The unclean recovery, kept until the partition is fully replicated again.
    pub recovery: Option<Recovery>,
    /// The Raft group made by its last recovery that may have lost committed entries. It is kept
    /// for coordinators, which may hear of it at any later time.
    pub last_loss: Option<GroupId>,
}

/// A change of replicas that is under way.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reassignment {
    /// The replicas at its end, the preferred leader first. Those that are not replicas of the
    /// partition yet have new ids.
    pub target: Vec<ReplicaAssignment>,
    /// Whether it is cancelled. It still completes if the voters already equal `target`.
    pub is_cancelled: bool,
}

/// An unclean recovery from the most complete replica, after the majority was permanently lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovery {
    /// The brokers whose replicas were abandoned. If no data survived, this includes the recovering
    /// broker, which starts with an empty log.
    pub lost: BTreeSet<BrokerId>,
    /// The end of the surviving log. Records acknowledged after it are lost.
    pub log_end_offset: u64,
    /// Whether the recovery is durable. Membership does not change until then.
    pub has_begun: bool,
}

/// A replica that is no member of its group any more, while its broker may still hold it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemovedReplica {
    /// Its topic.
    pub topic_id: TopicId,
    /// Its partition.
    pub partition: PartitionIndex,
    /// Its group.
    pub group: GroupId,
    /// The broker that holds it.
    pub broker: BrokerId,
}

impl Partition {
    /// A new partition with these replicas.
    pub fn new(group: GroupId, replicas: Vec<ReplicaAssignment>) -> Self {
        Self {
            group,
            founders: replicas.iter().map(|replica| replica.id).collect(),
            replicas,
            epoch: 0,
            lost: BTreeSet::new(),
            reassignment: None,
            recovery: None,
            last_loss: None,
        }
    }

    /// The replica that `broker` runs, or should: of two the new one, and none whose data is lost.
    pub fn replica_on(&self, broker: BrokerId) -> Option<&ReplicaAssignment> {
        let is_there = |replica: &&ReplicaAssignment| {
            replica.broker == broker && !self.lost.contains(&replica.id)
        };
        let old = self.replicas.iter().filter(is_there);
        self.adding().filter(is_there).chain(old).next()
    }

    /// The replica on `broker` that is stopped for a new one there, unless its data is lost.
    pub fn replaced_on(&self, broker: BrokerId) -> Option<&ReplicaAssignment> {
        let old = self.replicas.iter().find(|at| at.broker == broker)?;
        (!self.lost.contains(&old.id) && self.replica_on(broker) != Some(old)).then_some(old)
    }

    /// The replicas that a reassignment adds.
    pub fn adding(&self) -> impl Iterator<Item = &ReplicaAssignment> {
        let target = self.reassignment.iter().flat_map(|moving| &moving.target);
        target.filter(|replica| !self.replicas.contains(replica))
    }

    /// The replicas that a reassignment takes away.
    pub fn removing(&self) -> impl Iterator<Item = &ReplicaAssignment> {
        let target = self.reassignment.as_ref().map(|moving| &moving.target);
        let leaves = move |replica: &&ReplicaAssignment| {
            target.is_some_and(|target| !target.contains(replica))
        };
        self.replicas.iter().filter(leaves)
    }

    /// The replicas that a reassignment which is not cancelled adds on one of these brokers.
    pub fn leads_to(
        &self,
        brokers: &BTreeSet<BrokerId>,
    ) -> impl Iterator<Item = &ReplicaAssignment> {
        let moving = self.reassignment.as_ref();
        let is_meant = moving.is_some_and(|moving| !moving.is_cancelled);
        let new = self.adding().filter(move |_| is_meant);
        new.filter(|new| brokers.contains(&new.broker))
    }

    /// Whether a reassignment that is not cancelled may be unable to end without this replica: it
    /// adds it, or keeps it while it lowers their number.
    pub fn waits_for(&self, replica: ReplicaId) -> bool {
        let lowers = self.coming().len() < self.replicas.len();
        (self.coming().iter()).any(|at| at.id == replica && (lowers || !self.replicas.contains(at)))
    }

    /// Whether a reassignment that is not cancelled cannot end without these brokers: it adds a
    /// replica on one, or it would leave no majority elsewhere although the partition has one. A
    /// target that is about to be renewed is judged afterwards.
    pub fn move_depends_on(&self, brokers: &BTreeSet<BrokerId>) -> bool {
        let loses_majority = self.keeps_majority(&self.replicas, brokers)
            && !self.keeps_majority(self.coming(), brokers);
        self.leads_to(brokers).next().is_some() || loses_majority && !self.needs_new_target()
    }

    /// Whether a reassignment that is not cancelled leads to a replica whose data directory is
    /// lost: such a one never ends.
    pub fn leads_to_lost(&self) -> bool {
        let moving = self.reassignment.as_ref();
        let is_meant = moving.is_some_and(|moving| !moving.is_cancelled);
        is_meant && self.adding().any(|new| self.lost.contains(&new.id))
    }

    /// Whether a reassignment that is not cancelled cannot reach its target, because a replica that
    /// it adds is lost, or half of the target. Unless the voters already equal the target, it is
    /// undone and starts again with new replicas on the same brokers.
    pub fn needs_new_target(&self) -> bool {
        let moving = self.reassignment.as_ref();
        let lacks_majority = moving.is_some_and(|moving| {
            let lost = moving.target.iter().filter(|at| self.lost.contains(&at.id));
            !moving.is_cancelled && lost.count() * 2 >= moving.target.len()
        });
        lacks_majority || self.leads_to_lost()
    }

    /// Whether a reassignment only replaces an unusable replica on the same broker.
    pub fn is_rebuilding(&self) -> bool {
        let brokers = |replicas: &[ReplicaAssignment]| -> BTreeSet<_> {
            replicas.iter().map(|at| at.broker).collect_tree()
        };
        let target = self
            .reassignment
            .as_ref()
            .map(|moving| brokers(&moving.target));
        target.is_some_and(|target| target == brokers(&self.replicas))
    }

    /// Whether a reassignment or unclean recovery is in progress.
    pub fn is_changing(&self) -> bool {
        self.reassignment.is_some() || self.is_in_unclean_recovery()
    }

    /// Whether its replica is to begin a new group.
    pub fn is_in_unclean_recovery(&self) -> bool {
        let recovery = self.recovery.as_ref();
        recovery.is_some_and(|recovery| !recovery.has_begun)
    }

    /// Its replicas and those that a reassignment adds.
    pub fn everybody(&self) -> impl Iterator<Item = &ReplicaAssignment> {
        self.replicas.iter().chain(self.adding())
    }

    /// Its replicas and those that a reassignment adds on other brokers.
    pub fn one_per_broker(&self) -> impl Iterator<Item = &ReplicaAssignment> {
        let is_taken = |broker| self.replicas.iter().any(|old| old.broker == broker);
        let elsewhere = self.adding().filter(move |new| !is_taken(new.broker));
        self.replicas.iter().chain(elsewhere)
    }

    /// Whether `replica` remains when those on the `lost` brokers are given up.
    pub fn keeps(&self, replica: &ReplicaAssignment, lost: &BTreeSet<BrokerId>) -> bool {
        !self.lost.contains(&replica.id) && !lost.contains(&replica.broker)
    }

    /// Whether a majority of `replicas` remains when those on the `lost` brokers are given up.
    pub fn keeps_majority(
        &self,
        replicas: &[ReplicaAssignment],
        lost: &BTreeSet<BrokerId>,
    ) -> bool {
        replicas.iter().filter(|at| self.keeps(at, lost)).count() * 2 > replicas.len()
    }

    /// The replicas that run on other brokers than the `lost` ones. Only they can still vote.
    pub fn running_without(&self, lost: &BTreeSet<BrokerId>) -> BTreeSet<ReplicaId> {
        let left = self.everybody().filter(|at| !lost.contains(&at.broker));
        let running = left.filter_map(|at| self.replica_on(at.broker));
        running.map(|at| at.id).collect_tree()
    }

    /// The replicas that it has or will have.
    pub fn coming(&self) -> &[ReplicaAssignment] {
        match &self.reassignment {
            Some(moving) if !moving.is_cancelled => &moving.target,
            _ => &self.replicas,
        }
    }
}
