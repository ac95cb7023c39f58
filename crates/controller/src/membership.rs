//! The next change of the controller group's members, as its leader decides it. Pure.
//!
//! Every registered broker's replica is a member, so that each broker holds the cluster's image: as
//! a learner at first. One, three or five of them are voters: as many as configured, or the largest
//! odd number that brokers can fill. Learners are promoted when they have caught up, and two at a
//! time, so that the number of voters is never even: a group of two loses its majority if either
//! fails. A voter that has been silent for long swaps places with a responsive learner, and so does
//! one whose rack has more voters than it needs.
//!
//! A replica whose broker is gone or fully drained hands over its vote and is then removed. If no
//! replica can take the vote, the voter count shrinks to the next odd number. Then its broker is
//! removed.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_consensus::{FollowerStatus, MemberChange, Members, ReplicaId, ReplicaStatus};
use highwater_proto::{BrokerId, CollectTree as _, SortIndirect as _};
use highwater_storage::RaftIndex;

use crate::image::ClusterImage;
use crate::racks::Racks;
use crate::reassignment::may_promote;

/// Silence of a voter after which another broker takes its place. Longer than a restart takes.
const LOST_AFTER: Duration = Duration::from_secs(60);

/// What the leader does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Change the members.
    Change(Vec<MemberChange>),
    /// Remove a broker that was decommissioned, holds nothing and has no vote.
    RemoveBroker(BrokerId),
}

/// What a leader remembers during its term.
#[derive(Debug, Default)]
pub struct Membership {
    quiet: Quiet,
}

impl Membership {
    /// The next step, if there is one. `now` counts from any fixed moment.
    pub fn next(
        &mut self,
        image: &ClusterImage,
        status: &ReplicaStatus,
        wanted_voters: usize,
        dead: &BTreeSet<BrokerId>,
        now: Duration,
    ) -> Option<Step> {
        self.quiet.observe(&status.followers, now);
        // A broker in a crash loop catches up too often to be quiet.
        let mut lost = self.quiet.lost(now);
        let of_dead = image
            .controller_replicas()
            .filter(|at| dead.contains(&at.broker));
        lost.extend(of_dead.map(|at| at.id));
        let brokers = image.controller_replicas().map(|at| (at.id, at.broker));
        let view = ControllerView {
            members: &status.members,
            members_since: status.members_since,
            followers: &status.followers,
            commit: status.commit,
            registered: &Vec::from_iter(image.controller_replicas().map(|at| at.id)),
            leaving: &image
                .drained()
                .map(|at| at.controller_replica)
                .collect_tree(),
            lost: &lost,
            me: status.replica,
            wanted_voters,
            spread: &Spread {
                brokers: brokers.collect_tree(),
                racks: image.racks(),
            },
        };
        if let Some(changes) = decide(&view) {
            return Some(Step::Change(changes));
        }
        let is_settled = !status.is_changing && view.all_know();
        let mut drained = image.drained().filter(|_| is_settled);
        let gone = drained.find(|it| !status.members.voters.contains(&it.controller_replica));
        gone.map(|broker| Step::RemoveBroker(broker.id))
    }
}

/// The current state of the group.
struct ControllerView<'a> {
    members: &'a Members,
    /// The entry that made them members.
    members_since: RaftIndex,
    followers: &'a [FollowerStatus],
    commit: RaftIndex,
    /// The registered brokers' replicas.
    registered: &'a [ReplicaId],
    /// The registered replicas that must leave.
    leaving: &'a BTreeSet<ReplicaId>,
    /// Members that have been silent for a long time, or whose brokers count as dead.
    lost: &'a BTreeSet<ReplicaId>,
    /// The local replica, which is the leader.
    me: ReplicaId,
    wanted_voters: usize,
    spread: &'a Spread,
}

/// The racks of the replicas.
#[derive(Default)]
struct Spread {
    brokers: BTreeMap<ReplicaId, BrokerId>,
    racks: Racks,
}

impl Spread {
    /// How many of the `voters` share a rack with `replica`.
    fn neighbours(&self, replica: ReplicaId, voters: &[ReplicaId]) -> usize {
        let broker = |id: &ReplicaId| self.brokers.get(id).copied();
        let voters = Vec::from_iter(voters.iter().filter_map(broker));
        broker(&replica).map_or(0, |broker| self.racks.neighbours(broker, &voters))
    }
}

/// What to change next; all of it goes through one joint configuration.
fn decide(view: &ControllerView<'_>) -> Option<Vec<MemberChange>> {
    let members = view.members;
    if !members.outgoing.is_empty() {
        return None;
    }
    let is_member = |id: &ReplicaId| members.voters.contains(id) || members.learners.contains(id);
    if let Some(new) = view.registered.iter().find(|id| !is_member(id)) {
        return Some(vec![MemberChange::AddLearner(*new)]);
    }
    let mut learners = members.learners.iter();
    if let Some(gone) = learners.find(|id| view.is_gone(id)) {
        return Some(vec![MemberChange::Remove(*gone)]);
    }
    let fit = view.fit();
    let staying = view.registered.len() - view.leaving.len();
    let target = self::voters(view.wanted_voters, staying);
    let leaving = members.voters.iter().find(|id| view.leaves(id));
    if let Some(leaving) = leaving {
        return view.without(*leaving, &fit, target);
    }
    let lost = members.voters.iter().find(|id| view.lost.contains(id));
    let voters = members.voters.len();
    if voters < target {
        let missing = if voters.is_multiple_of(2) { 1 } else { 2 };
        let mut voters = members.voters.clone();
        let mut promote = |_| {
            let best = view.best(&fit, &voters)?;
            voters.push(best);
            Some(MemberChange::AddVoter(best))
        };
        let promoted: Option<Vec<_>> = (0..missing).map(&mut promote).collect();
        if promoted.is_some() || lost.is_none() {
            return promoted;
        }
    }
    let old = lost.copied().or_else(|| view.crowding(&fit))?;
    Some(vec![
        MemberChange::AddVoter(view.best(&fit, &view.voters_without(old))?),
        MemberChange::AddLearner(old),
    ])
}

impl ControllerView<'_> {
    /// Learners that can become voters.
    fn fit(&self) -> Vec<ReplicaId> {
        let is_fit = |follower: &&FollowerStatus| {
            may_promote(follower, self.members_since, self.commit)
                && self.members.learners.contains(&follower.replica)
                && !self.leaves(&follower.replica)
                && !self.lost.contains(&follower.replica)
        };
        let fit = self.followers.iter().filter(is_fit);
        fit.map(|follower| follower.replica).collect()
    }

    /// The one of `fit` whose rack has the fewest of the `voters`.
    fn best(&self, fit: &[ReplicaId], voters: &[ReplicaId]) -> Option<ReplicaId> {
        let others = fit.iter().copied().filter(|id| !voters.contains(id));
        others.min_by_key(|id| self.spread.neighbours(*id, voters))
    }

    fn voters_without(&self, voter: ReplicaId) -> Vec<ReplicaId> {
        let voters = self.members.voters.iter().copied();
        voters.filter(|id| *id != voter).collect()
    }

    /// A voter whose vote would be in a rack with fewer others on one of `fit`. A rack that is
    /// crowded has another voter beside the leader, so the leader stays.
    fn crowding(&self, fit: &[ReplicaId]) -> Option<ReplicaId> {
        let voters = &self.members.voters;
        let others = self.voters_without(self.me).into_iter();
        let worst = others.max_by_key(|id| self.spread.neighbours(*id, voters))?;
        let staying = self.voters_without(worst);
        let company = |id| self.spread.neighbours(id, &staying);
        (company(self.best(fit, &staying)?) < company(worst)).then_some(worst)
    }

    /// Whether no registered broker owns this replica. False while none is registered.
    fn is_gone(&self, id: &ReplicaId) -> bool {
        !self.registered.is_empty() && !self.registered.contains(id)
    }

    /// Whether a replica must give up its vote.
    fn leaves(&self, id: &ReplicaId) -> bool {
        self.is_gone(id) || self.leaving.contains(id)
    }

    /// Replaces a leaving voter with an eligible learner, or drops its vote if too few brokers
    /// remain. In that case another voter is demoted if the count would be even.
    fn without(
        &self,
        leaving: ReplicaId,
        fit: &[ReplicaId],
        target: usize,
    ) -> Option<Vec<MemberChange>> {
        let demote = |id: ReplicaId| {
            if self.is_gone(&id) {
                MemberChange::Remove(id)
            } else {
                MemberChange::AddLearner(id)
            }
        };
        let mut changes = vec![demote(leaving)];
        if let Some(replacement) = self.best(fit, &self.voters_without(leaving)) {
            changes.insert(0, MemberChange::AddVoter(replacement));
            return Some(changes);
        }
        let mut left = self.members.voters.len() - 1;
        if left < target || left == 0 {
            return None;
        }
        // Prefer other leaving voters, then those that are behind, and pick the leader last.
        let mut others = self.voters_without(leaving);
        let keeps_up = |id| (self.followers.iter()).all(|it| it.replica != id || it.is_in_sync);
        others.sort_indirect_by_key(|id| (!self.leaves(id), keeps_up(*id), *id == self.me, *id));
        for other in others {
            if left == largest_odd(left) {
                break;
            }
            changes.push(demote(other));
            left -= 1;
        }
        Some(changes)
    }

    /// Whether every other voter knows that these are the members. A minority that is lost is not
    /// waited for: the others can elect a leader, which tells it.
    fn all_know(&self) -> bool {
        let voters = self.followers.iter().filter(|other| !other.is_learner);
        let unaware = Vec::from_iter(voters.filter(|voter| voter.committed < self.members_since));
        2 * unaware.len() < self.members.voters.len()
            && (unaware.iter()).all(|voter| self.lost.contains(&voter.replica))
    }
}

/// The number of voters, given the configured number `wanted` and the number of brokers.
pub fn voters(wanted: usize, brokers: usize) -> usize {
    largest_odd(wanted.min(brokers))
}

/// The number of voters that a starting broker waits for: as many as the seeds allow. A seed that
/// was decommissioned counts only if another broker has come for it.
pub fn expected_voters(image: &ClusterImage, wanted: usize, seeds: &[BrokerId]) -> usize {
    let has_joined = |id| image.broker(id).is_some() || image.retired().any(|(_, it)| it == id);
    let to_come = seeds.iter().filter(|seed| !has_joined(**seed)).count();
    voters(wanted, seeds.len().min(image.brokers().len() + to_come))
}

fn largest_odd(most: usize) -> usize {
    if most.is_multiple_of(2) {
        most.saturating_sub(1)
    } else {
        most
    }
}

/// Since when members are quiet.
#[derive(Debug, Default)]
struct Quiet {
    since: BTreeMap<ReplicaId, Duration>,
}

impl Quiet {
    fn observe(&mut self, followers: &[FollowerStatus], now: Duration) {
        let before = std::mem::take(&mut self.since);
        for follower in followers.iter().filter(|follower| !follower.is_in_sync) {
            let since = before.get(&follower.replica).copied().unwrap_or(now);
            self.since.insert(follower.replica, since);
        }
    }

    fn lost(&self, now: Duration) -> BTreeSet<ReplicaId> {
        let is_lost = |since: &Duration| now.saturating_sub(*since) >= LOST_AFTER;
        let lost = self.since.iter().filter(|(_, since)| is_lost(since));
        lost.map(|(id, _)| *id).collect_tree()
    }
}
