//! The next step of a partition's reassignment, as its leader decides it. Pure.
//!
//! A change has two steps: the new replicas join the group as learners and catch up; one joint
//! change then makes them voters and removes the old ones. So the number of voters never falls
//! below the smaller of the old and new counts. The next step is always derived from the image and
//! the group's members, never from earlier steps: leaders may change, crash and come back at any
//! point.
//!
//! Voters leave only while a replica that stays knows of no damage. That holds also if all are
//! damaged, because those that leave may have what the others lack. A new replica is whole, so only
//! a change that adds none waits: for a scrub of a replica that stays, and if that finds damage,
//! for a repair, an accepted loss, or its cancellation.
//!
//! Nor do they leave before a majority of the target is known to run. A new replica shows that by
//! catching up, and an old one by an answer. Being in sync proves too little for it: a leader
//! assumes that for a while after an election or a broker's return.
//!
//! A change whose target is out of reach because replicas are lost is undone like a cancelled one.
//! The controller then starts it again with new replicas.
//!
//! A change is reported as made when the voters know that the joint configuration is left. One that
//! does not could only be elected with votes of replicas that are deleted. A lost voter is not
//! waited for: it never runs again. Nor is a minority that is out of sync, for whatever reason: the
//! others can elect a leader, and its request for a vote tells such a voter what is committed. A
//! damaged voter is rebuilt only after the change, so each would wait for the other.

mod progress;

use std::collections::{BTreeMap, BTreeSet};

use highwater_consensus::{FollowerStatus, MemberChange, Members, ReplicaId, ReplicaStatus};
use highwater_proto::{BrokerId, CollectTree as _};
use highwater_storage::RaftIndex;

pub use self::progress::Progress;
use crate::partition::{Partition, ReplicaAssignment};

/// Maximum lag behind the commit index for promoting a learner, so that it catches up quickly.
const CLOSE_ENTRIES: u64 = 1_000;

/// The next step for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Next {
    /// What to do.
    pub step: Step,
    /// If it removes voters: the brokers that are asked first, for [`may_remove_voters`].
    pub heirs: Option<Vec<BrokerId>>,
}

/// Whether the voters of `partition` may leave, once its new replicas have caught up. Each answer
/// is from a broker of its target whose replica runs, and says whether that is whole.
pub fn may_remove_voters(partition: &Partition, answers: &BTreeMap<BrokerId, bool>) -> bool {
    let runs = |at: &&ReplicaAssignment| {
        answers.contains_key(&at.broker) || !partition.replicas.contains(at)
    };
    let target = partition.coming();
    answers.values().any(|is_whole| *is_whole)
        && 2 * target.iter().filter(runs).count() > target.len()
}

/// Whether each voter that is waited for knows of the members that the entry at `since` has made.
/// Until then, no replica that has left may be deleted.
pub fn all_know(
    since: RaftIndex,
    followers: &[FollowerStatus],
    lost: &BTreeSet<ReplicaId>,
) -> bool {
    let voters = followers.iter().filter(|other| !other.is_learner);
    let unaware = Vec::from_iter(voters.clone().filter(|it| it.committed < since));
    // The leader is a voter too.
    let is_minority = 2 * unaware.len() <= voters.count();
    (unaware.iter()).all(|it| lost.contains(&it.replica) || is_minority && !it.is_in_sync)
}

/// The next step for each of the partitions that one broker leads. At most `at_once` of them copy
/// their records. The brokers in `away` have been silent for [`AWAY_AFTER`](crate::AWAY_AFTER).
/// Moves to them are counted apart, so that they hold up no others.
pub fn steps(
    led: &[(&Partition, &ReplicaStatus)],
    at_once: usize,
    away: &BTreeSet<BrokerId>,
) -> Vec<Next> {
    let queue = |partition: &Partition| {
        usize::from(partition.adding().any(|new| away.contains(&new.broker)))
    };
    let mut begun = [0; 2];
    for (partition, status) in led {
        let has_begun = ReassignmentView::of(partition, status).has_begun();
        begun[queue(partition)] += usize::from(has_begun);
    }
    let next = |(partition, status): &(&Partition, &ReplicaStatus)| {
        let mut view = ReassignmentView::of(partition, status);
        let begun = &mut begun[queue(partition)];
        view.may_begin = *begun < at_once;
        let step = decide(&view);
        if matches!(&step, Step::Change(changes) if joins(changes)) && !view.has_begun() {
            *begun += 1;
        }
        let heirs = view.heirs(&step);
        Next { step, heirs }
    };
    led.iter().map(next).collect()
}

/// The leader's view of a partition that is being reassigned.
struct ReassignmentView<'a> {
    partition: &'a Partition,
    members: &'a Members,
    /// The entry that made them members.
    members_since: RaftIndex,
    /// Whether a membership change may be in flight.
    is_changing: bool,
    followers: &'a [FollowerStatus],
    commit: RaftIndex,
    /// Whether another partition may begin to copy its records.
    may_begin: bool,
}

/// What to do next about a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// A change is in flight, or a replica must come back or catch up.
    Wait,
    /// Change the members.
    Change(Vec<MemberChange>),
    /// Tell the controller what the members are.
    Report,
}

fn decide(role: &ReassignmentView<'_>) -> Step {
    let partition = role.partition;
    let Some(moving) = &partition.reassignment else {
        return Step::Wait;
    };
    if role.is_changing {
        return Step::Wait;
    }
    let target: BTreeSet<_> = moving
        .target
        .iter()
        .map(|replica| replica.id)
        .collect_tree();
    if role.are(&target) {
        return if all_know(role.members_since, role.followers, &partition.lost) {
            Step::Report
        } else {
            Step::Wait
        };
    }
    let members = role.members;
    if moving.is_cancelled || partition.needs_new_target() {
        let before = partition
            .replicas
            .iter()
            .map(|replica| replica.id)
            .collect_tree();
        return match members.learners.first().copied() {
            Some(learner) => Step::Change(vec![MemberChange::Remove(learner)]),
            None if role.are(&before) => Step::Report,
            None => Step::Wait,
        };
    }
    let new: Vec<_> = target
        .iter()
        .copied()
        .filter(|id| !members.voters.contains(id))
        .collect();
    if let Some(stranger) = new.iter().find(|id| !members.learners.contains(id)) {
        let may_join = role.may_begin || role.has_begun();
        return if may_join {
            Step::Change(vec![MemberChange::AddLearner(*stranger)])
        } else {
            Step::Wait
        };
    }
    if !new.iter().all(|id| role.has_caught_up(*id)) || !role.has_majority_of(&target) {
        return Step::Wait;
    }
    let leaving = members.voters.iter().chain(&members.learners);
    let leaving = leaving.filter(|id| !target.contains(id));
    let promoted = new.iter().map(|id| MemberChange::AddVoter(*id));
    let removed = leaving.map(|id| MemberChange::Remove(*id));
    Step::Change(promoted.chain(removed).collect())
}

impl ReassignmentView<'_> {
    /// Whether the members are exactly these voters.
    fn are(&self, voters: &BTreeSet<ReplicaId>) -> bool {
        let now: BTreeSet<_> = self.members.voters.iter().copied().collect_tree();
        now == *voters && self.members.learners.is_empty() && self.members.outgoing.is_empty()
    }

    /// Whether a replica that is added has joined: its records are being copied.
    fn has_begun(&self) -> bool {
        let mut adding = self.partition.adding();
        adding.any(|replica| self.members.learners.contains(&replica.id))
    }

    /// Whether most of these members are in sync. Otherwise a change to them would stop the group,
    /// and could be neither finished nor undone.
    fn has_majority_of(&self, voters: &BTreeSet<ReplicaId>) -> bool {
        let followers = self.followers.iter();
        let behind = followers.filter(|other| voters.contains(&other.replica) && !other.is_in_sync);
        2 * behind.count() < voters.len()
    }

    /// If `step` removes voters: the brokers of the replicas that stay and are in sync.
    fn heirs(&self, step: &Step) -> Option<Vec<BrokerId>> {
        let Step::Change(changes) = step else {
            return None;
        };
        let mut voters = self.members.voters.iter();
        let removes = voters.any(|id| changes.contains(&MemberChange::Remove(*id)));
        let moving = self.partition.reassignment.as_ref().filter(|_| removes)?;
        let is_behind = |id| {
            let mut followers = self.followers.iter();
            followers.any(|other| other.replica == id && !other.is_in_sync)
        };
        let staying = moving.target.iter().filter(|at| !is_behind(at.id));
        Some(staying.map(|at| at.broker).collect())
    }

    fn has_caught_up(&self, replica: ReplicaId) -> bool {
        let learner = self.followers.iter().find(|other| other.replica == replica);
        learner.is_some_and(|learner| may_promote(learner, self.members_since, self.commit))
    }
}

/// Whether a learner may become a voter. Any counts as in sync at first, so it must also hold the
/// log up to the last change of members: a voter stuck at old damage stops the group.
pub(crate) fn may_promote(
    learner: &FollowerStatus,
    members_since: RaftIndex,
    commit: RaftIndex,
) -> bool {
    learner.matched >= members_since
        && learner.is_in_sync
        && learner.matched.0.saturating_add(CLOSE_ENTRIES) >= commit.0
}

/// Whether the changes add a replica.
fn joins(changes: &[MemberChange]) -> bool {
    let joins = |change: &MemberChange| matches!(change, MemberChange::AddLearner(_));
    changes.iter().any(joins)
}

impl<'a> ReassignmentView<'a> {
    fn of(partition: &'a Partition, status: &'a ReplicaStatus) -> Self {
        Self {
            partition,
            members: &status.members,
            members_since: status.members_since,
            is_changing: status.is_changing,
            followers: &status.followers,
            commit: status.commit,
            may_begin: false,
        }
    }
}

#[cfg(test)]
mod tests;
