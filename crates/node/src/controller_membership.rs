//! Maintains the controller group's membership. Runs on the group's leader.
//!
//! Every registered broker's replica is a member, so that each broker holds the cluster's image: as
//! a learner at first. One, three or five of them are voters: as many as configured, or the largest
//! odd number that brokers can fill. Learners are promoted when they have caught up, and two at a
//! time, so that the number of voters is never even: a group of two loses its majority if either
//! fails. A voter that has been silent for long swaps places with a responsive learner, and so does
//! one whose rack has more voters than it needs.
//!
//! A replica whose broker is gone or fully drained hands over its vote and is then removed. If no
//! replica can take the vote, the voter count shrinks to the next odd number. This task also
//! requests the partition reassignments that such brokers need, and finally removes the brokers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_cluster::ControllerClient;
use highwater_consensus::machine::Role;
use highwater_consensus::{
    FollowerStatus, MemberChange, Members, ReplicaId, ShardOperation, Shards,
};
use highwater_controller::{CONTROLLER_GROUP, ClusterView, Command, Racks};
use highwater_machines::GroupMachine;
use highwater_proto::BrokerId;
use highwater_storage::RaftIndex;
use tokio::time::Instant;
use tracing::{info, warn};

/// Interval between checks while this broker leads the group.
const INTERVAL: Duration = Duration::from_millis(250);
/// Interval at which other brokers note who votes.
const FOLLOWING_INTERVAL: Duration = Duration::from_secs(1);
/// How long to wait for a membership change before checking the group again.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum lag behind the commit index for promoting a learner, so that it catches up quickly.
const CLOSE_ENTRIES: u64 = 100;
/// Silence of a voter after which another broker takes its place. Longer than a restart takes.
const LOST_AFTER: Duration = Duration::from_secs(60);

/// The current state of the group.
struct ControllerView<'a> {
    members: &'a Members,
    followers: &'a [FollowerStatus],
    commit: RaftIndex,
    /// The registered brokers' replicas.
    registered: &'a [ReplicaId],
    /// The registered replicas that must leave.
    leaving: &'a BTreeSet<ReplicaId>,
    /// Voters that have been silent for a long time.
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
    let voters = members.voters.len();
    if voters < target {
        let missing = if voters.is_multiple_of(2) { 1 } else { 2 };
        let mut voters = members.voters.clone();
        let mut promote = |_| {
            let best = view.best(&fit, &voters)?;
            voters.push(best);
            Some(MemberChange::AddVoter(best))
        };
        return (0..missing).map(&mut promote).collect();
    }
    let lost = members.voters.iter().find(|id| view.lost.contains(id));
    let old = lost.copied().or_else(|| view.crowding(&fit))?;
    Some(vec![
        MemberChange::AddVoter(view.best(&fit, &view.voters_without(old))?),
        MemberChange::AddLearner(old),
    ])
}

impl ControllerView<'_> {
    /// Learners that can become voters.
    fn fit(&self) -> Vec<ReplicaId> {
        // A new leader assumes that all followers are in sync, even absent ones. A follower with no
        // entries has not responded yet.
        let is_fit = |follower: &&FollowerStatus| {
            follower.is_in_sync
                && follower.matched > RaftIndex(0)
                && follower.matched.0.saturating_add(CLOSE_ENTRIES) >= self.commit.0
                && self.members.learners.contains(&follower.replica)
                && !self.leaves(&follower.replica)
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
        // Prefer other leaving voters, and pick the leader last.
        let mut others = self.voters_without(leaving);
        others.sort_by_key(|id| (!self.leaves(id), *id == self.me, *id));
        for other in others {
            if left == largest_odd(left) {
                break;
            }
            changes.push(demote(other));
            left -= 1;
        }
        Some(changes)
    }

    /// Whether every other voter knows that these are the members.
    fn all_know(&self, since: RaftIndex) -> bool {
        let mut voters = self.followers.iter().filter(|other| !other.is_learner);
        voters.all(|voter| voter.committed >= since)
    }
}

/// The number of voters, given the configured number `wanted` and the number of brokers.
pub(super) fn voters(wanted: usize, brokers: usize) -> usize {
    largest_odd(wanted.min(brokers))
}

fn largest_odd(most: usize) -> usize {
    if most.is_multiple_of(2) {
        most.saturating_sub(1)
    } else {
        most
    }
}

/// The task that maintains the membership.
pub(super) struct ControllerMembership {
    pub(super) shards: Shards<GroupMachine>,
    pub(super) cluster: Arc<ClusterView>,
    pub(super) controller: ControllerClient,
    /// As configured.
    pub(super) wanted_voters: usize,
}

impl ControllerMembership {
    /// Works until it is dropped.
    pub(super) async fn run(self) {
        let mut role = self.cluster.watch_role();
        let leads = |role: &Option<Role>| matches!(role, Some(Role::Leader { serving: true, .. }));
        loop {
            let mut quiet = Quiet::default();
            while leads(&role.borrow()) {
                self.look(&mut quiet).await;
                tokio::time::sleep(INTERVAL).await;
            }
            if let Ok(Some(status)) = self.shards.status(CONTROLLER_GROUP).await {
                self.cluster.set_voters(status.members.voters);
            }
            // The view outlives this task, so the wait ends only by the role or the time.
            drop(tokio::time::timeout(FOLLOWING_INTERVAL, role.wait_for(leads)).await);
        }
    }

    /// Checks the group and makes the next change.
    async fn look(&self, quiet: &mut Quiet) {
        let Ok(Some(status)) = self.shards.status(CONTROLLER_GROUP).await else {
            return;
        };
        self.cluster.set_voters(status.members.voters.clone());
        quiet.observe(&status.followers, Instant::now());
        let image = self.cluster.image();
        let brokers = image.controller_replicas().map(|at| (at.id, at.broker));
        let spread = Spread {
            brokers: brokers.collect(),
            racks: image.racks(),
        };
        let registered: Vec<_> = image.controller_replicas().map(|at| at.id).collect();
        let leaving: BTreeSet<_> = image.drained().map(|at| at.controller_replica).collect();
        let view = ControllerView {
            members: &status.members,
            followers: &status.followers,
            commit: status.commit,
            registered: &registered,
            leaving: &leaving,
            lost: &quiet.lost(Instant::now()),
            me: status.replica,
            wanted_voters: self.wanted_voters,
            spread: &spread,
        };
        if image.wants_moves() {
            let avoid = BTreeSet::new();
            self.ask(Command::ContinueMoves { avoid }).await;
        }
        let Some(changes) = decide(&view) else {
            let is_settled = !status.is_changing && view.all_know(status.members_since);
            let has_no_vote = |id| !status.members.voters.contains(&id);
            let mut drained = image.drained();
            let gone = drained.find(|broker| has_no_vote(broker.controller_replica));
            if let Some(broker) = gone.filter(|_| is_settled) {
                let broker = broker.id;
                self.ask(Command::RemoveBroker { broker }).await;
                info!(%broker, "a broker that was decommissioned is removed");
            }
            return;
        };
        let changing =
            self.shards
                .perform(CONTROLLER_GROUP, |answer| ShardOperation::ChangeMembers {
                    group: CONTROLLER_GROUP,
                    term: Some(status.term),
                    changes: changes.clone(),
                    answer,
                });
        match tokio::time::timeout(CHANGE_TIMEOUT, changing).await {
            Ok(Ok(members)) => info!(
                voters = ?members.voters.iter().map(|id| id.0).collect::<Vec<_>>(),
                learners = ?members.learners.iter().map(|id| id.0).collect::<Vec<_>>(),
                "the controller group's members changed"
            ),
            Ok(Err(error)) => {
                warn!(%error, ?changes, "the controller group's members cannot be changed now");
            }
            Err(_) => warn!(
                ?changes,
                "the controller group's members are not changed yet: too few of its voters answer"
            ),
        }
    }
}

impl ControllerMembership {
    /// Executes a command on this broker, which leads the controller.
    async fn ask(&self, command: Command) {
        if let Err(error) = self.controller.execute_here(command).await {
            warn!(%error, "cannot advance the removal or replacement of a broker");
        }
    }
}

/// Since when members are quiet.
#[derive(Default)]
struct Quiet {
    since: BTreeMap<ReplicaId, Instant>,
}

impl Quiet {
    fn observe(&mut self, followers: &[FollowerStatus], now: Instant) {
        let before = std::mem::take(&mut self.since);
        for follower in followers.iter().filter(|follower| !follower.is_in_sync) {
            let since = before.get(&follower.replica).copied().unwrap_or(now);
            self.since.insert(follower.replica, since);
        }
    }

    fn lost(&self, now: Instant) -> BTreeSet<ReplicaId> {
        let is_lost = |since: &Instant| now.saturating_duration_since(*since) >= LOST_AFTER;
        let lost = self.since.iter().filter(|(_, since)| is_lost(since));
        lost.map(|(id, _)| *id).collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::testing::changed_by;

    const COMMIT: RaftIndex = RaftIndex(1_000);

    fn ids(ids: &[u64]) -> Vec<ReplicaId> {
        ids.iter().copied().map(ReplicaId).collect()
    }

    fn members(voters: &[u64], learners: &[u64]) -> Members {
        Members {
            voters: ids(voters),
            learners: ids(learners),
            outgoing: Vec::new(),
        }
    }

    /// All followers of leader `1`. They are caught up and responsive, except those listed.
    fn followers(members: &Members, behind: &[u64], silent: &[u64]) -> Vec<FollowerStatus> {
        let all = members.voters.iter().chain(&members.learners);
        all.filter(|id| id.0 != 1)
            .map(|id| FollowerStatus {
                replica: *id,
                matched: if behind.contains(&id.0) {
                    RaftIndex(1)
                } else {
                    COMMIT
                },
                is_in_sync: !silent.contains(&id.0),
                committed: COMMIT,
                is_learner: members.learners.contains(id),
                log_copy: None,
            })
            .collect()
    }

    fn decided(
        members: &Members,
        registered: &[u64],
        behind: &[u64],
        silent: &[u64],
        wanted_voters: usize,
    ) -> Option<Vec<MemberChange>> {
        decide(&ControllerView {
            members,
            followers: &followers(members, behind, silent),
            commit: COMMIT,
            registered: &ids(registered),
            leaving: &BTreeSet::new(),
            me: ReplicaId(1),
            lost: &ids(silent).into_iter().collect(),
            wanted_voters,
            spread: &Spread::default(),
        })
    }

    fn promote(ids: &[u64]) -> Option<Vec<MemberChange>> {
        let promoted = ids
            .iter()
            .copied()
            .map(ReplicaId)
            .map(MemberChange::AddVoter);
        Some(promoted.collect())
    }

    #[test]
    fn each_registered_broker_becomes_a_learner_first() {
        let alone = members(&[1], &[]);
        let add = |id| Some(vec![MemberChange::AddLearner(ReplicaId(id))]);
        assert_eq!(decided(&alone, &[1], &[], &[], 3), None);
        assert_eq!(decided(&alone, &[1, 2, 3], &[], &[], 3), add(2));
        let two = members(&[1], &[2]);
        assert_eq!(decided(&two, &[1, 2, 3], &[], &[], 3), add(3));
        // No member is removed while no broker is registered, as in an old cluster's log.
        assert_eq!(decided(&alone, &[], &[], &[], 3), None);
    }

    #[test]
    fn learners_are_promoted_in_pairs_when_they_have_caught_up() {
        let three = members(&[1], &[2, 3]);
        let all = &[1, 2, 3];
        assert_eq!(decided(&three, all, &[], &[], 3), promote(&[2, 3]));
        assert_eq!(decided(&three, all, &[3], &[], 3), None);
        assert_eq!(decided(&three, all, &[], &[2], 3), None);
        assert_eq!(decided(&three, all, &[], &[], 1), None);
        assert_eq!(decided(&members(&[1], &[2]), &[1, 2], &[], &[], 3), None);
    }

    #[test]
    fn nobody_is_promoted_who_never_answered_though_the_log_is_short() {
        let three = members(&[1], &[2, 3]);
        let silent: Vec<_> = followers(&three, &[], &[])
            .into_iter()
            .map(|follower| FollowerStatus {
                matched: RaftIndex(0),
                ..follower
            })
            .collect();
        let view = ControllerView {
            members: &three,
            followers: &silent,
            commit: RaftIndex(CLOSE_ENTRIES - 1),
            registered: &ids(&[1, 2, 3]),
            leaving: &BTreeSet::new(),
            me: ReplicaId(1),
            lost: &BTreeSet::new(),
            wanted_voters: 3,
            spread: &Spread::default(),
        };
        assert_eq!(decide(&view), None);
    }

    #[test]
    fn five_voters_are_made_where_they_are_wanted() {
        let three = members(&[1, 2, 3], &[4, 5, 6]);
        let all = &[1, 2, 3, 4, 5, 6];
        assert_eq!(decided(&three, all, &[], &[], 3), None);
        assert_eq!(decided(&three, all, &[4], &[], 5), promote(&[5, 6]));
        let five = members(&[1, 2, 3, 5, 6], &[4]);
        assert_eq!(decided(&five, all, &[], &[], 5), None);
    }

    #[test]
    fn a_lost_voter_changes_places_with_a_learner_that_is_there() {
        let four = members(&[1, 2, 3], &[4]);
        let all = &[1, 2, 3, 4];
        let swap = vec![
            MemberChange::AddVoter(ReplicaId(4)),
            MemberChange::AddLearner(ReplicaId(3)),
        ];
        assert_eq!(decided(&four, all, &[], &[3], 3), Some(swap));
        assert_eq!(decided(&four, all, &[4], &[3], 3), None);
        assert_eq!(decided(&four, all, &[], &[3, 4], 3), None);
    }

    /// The voters at which the changes end, if replica N is on broker N in the Nth of these racks.
    fn settled(mut group: Members, racks: &[&str], silent: &[u64]) -> Vec<u64> {
        let numbers = || (1..=u32::try_from(racks.len()).unwrap()).map(BrokerId);
        let spread = Spread {
            brokers: numbers().map(|id| (ReplicaId(id.0.into()), id)).collect(),
            racks: Racks::new(numbers().zip(racks).map(|(id, it)| (id, Some(*it), true))),
        };
        while let Some(changes) = decide(&ControllerView {
            members: &group,
            followers: &followers(&group, &[], silent),
            commit: COMMIT,
            registered: &Vec::from_iter(spread.brokers.keys().copied()),
            leaving: &BTreeSet::new(),
            lost: &BTreeSet::new(),
            me: ReplicaId(1),
            wanted_voters: 3,
            spread: &spread,
        }) {
            group = changed_by(group, &changes);
        }
        group.voters.sort_unstable();
        group.voters.iter().map(|id| id.0).collect()
    }

    #[test]
    fn voters_spread_over_the_racks() {
        let racks = ["a", "a", "b", "b", "c"];
        let crowded = || members(&[1, 2, 3], &[4, 5]);
        assert_eq!(
            settled(members(&[1], &[2, 3, 4, 5]), &racks, &[]),
            [1, 3, 5]
        );
        assert_eq!(settled(crowded(), &racks, &[]), [1, 3, 5]);
        assert_eq!(settled(crowded(), &racks, &[5]), [1, 2, 3]);
        assert_eq!(
            settled(crowded(), &["a", "a", "b", "b", "b"], &[]),
            [1, 2, 3]
        );
    }

    #[test]
    fn nothing_is_begun_before_a_change_is_over() {
        let joint = Members {
            outgoing: ids(&[1]),
            ..members(&[1, 2, 3], &[])
        };
        assert_eq!(decided(&joint, &[1, 2, 3, 4], &[], &[], 3), None);
    }

    #[test]
    fn silence_counts_from_its_beginning_and_ends_with_a_word() {
        let group = members(&[1, 2, 3], &[]);
        let start = Instant::now();
        let mut quiet = Quiet::default();
        quiet.observe(&followers(&group, &[], &[2, 3]), start);
        quiet.observe(&followers(&group, &[], &[2]), start + LOST_AFTER / 2);
        quiet.observe(&followers(&group, &[], &[2, 3]), start + LOST_AFTER);
        assert_eq!(quiet.lost(start + LOST_AFTER), [ReplicaId(2)].into());
    }

    fn leaving(
        members: &Members,
        registered: &[u64],
        leaving: &[u64],
    ) -> Option<Vec<MemberChange>> {
        decide(&ControllerView {
            members,
            followers: &followers(members, &[], &[]),
            commit: COMMIT,
            registered: &ids(registered),
            leaving: &ids(leaving).into_iter().collect(),
            me: ReplicaId(1),
            lost: &BTreeSet::new(),
            wanted_voters: 3,
            spread: &Spread::default(),
        })
    }

    #[test]
    fn who_leaves_gives_its_vote_to_a_learner_and_is_then_removed() {
        let four = members(&[1, 2, 3], &[4]);
        let swap = |last| vec![MemberChange::AddVoter(ReplicaId(4)), last];
        let learner = MemberChange::AddLearner(ReplicaId(1));
        assert_eq!(leaving(&four, &[1, 2, 3, 4], &[1]), Some(swap(learner)));
        let gone = MemberChange::Remove(ReplicaId(3));
        assert_eq!(leaving(&four, &[1, 2, 4], &[]), Some(swap(gone)));
        let learner = members(&[2, 3, 4], &[1]);
        assert_eq!(leaving(&learner, &[1, 2, 3, 4], &[1]), None);
        assert_eq!(
            leaving(&learner, &[2, 3, 4], &[]),
            Some(vec![MemberChange::Remove(ReplicaId(1))])
        );
    }

    #[test]
    fn the_voters_shrink_to_an_odd_number_where_too_few_stay() {
        let three = members(&[1, 2, 3], &[]);
        let demote = |id| MemberChange::AddLearner(ReplicaId(id));
        assert_eq!(
            leaving(&three, &[1, 2, 3], &[3]),
            Some(vec![demote(3), demote(2)])
        );
        // Its successor is registered and has to catch up first.
        let successor = members(&[1, 2, 3], &[]);
        assert_eq!(
            leaving(&successor, &[1, 2, 4], &[]),
            Some(vec![MemberChange::AddLearner(ReplicaId(4))])
        );
        assert_eq!(leaving(&members(&[1], &[]), &[1], &[1]), None);
    }

    proptest! {
        /// Whichever members are silent or behind, the number of voters stays odd and never falls.
        /// Once all recover, every broker is a member and the voter count is as expected.
        #[test]
        fn any_way_leads_to_the_members_that_should_be(
            brokers in 1..8_u64,
            wanted in proptest::sample::select(vec![1, 3, 5]),
            bad in proptest::collection::vec((0..9_u64, 0..9_u64), 0..12),
        ) {
            let registered: Vec<u64> = (1..=brokers).collect();
            let mut group = members(&[1], &[]);
            let well = std::iter::repeat_n((0, 0), 24);
            for (behind, silent) in bad.into_iter().chain(well) {
                let silent = if silent == 1 { 0 } else { silent };
                let changes = decided(&group, &registered, &[behind], &[silent], wanted);
                let Some(changes) = changes else { continue };
                let next = changed_by(group.clone(), &changes);
                prop_assert!(next.voters.len() % 2 == 1);
                prop_assert!(next.voters.len() >= group.voters.len());
                prop_assert!(next.voters.len() <= group.voters.len() + 2);
                prop_assert!(next.voters.contains(&ReplicaId(1)), "who leads stays");
                group = next;
            }
            prop_assert_eq!(group.voters.len() + group.learners.len(), registered.len());
            prop_assert_eq!(group.voters.len(), largest_odd(wanted.min(registered.len())));
        }
    }
}
