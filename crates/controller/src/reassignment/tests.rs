use highwater_consensus::GroupId;
use proptest::prelude::*;

use super::*;
use crate::partition::{Reassignment, ReplicaAssignment};
use crate::testing::changed_by;

const COMMIT: RaftIndex = RaftIndex(5_000);
const SINCE: RaftIndex = RaftIndex(4_000);

fn ids(ids: &[u64]) -> Vec<ReplicaId> {
    ids.iter().copied().map(ReplicaId).collect()
}

/// Each replica is on a broker of its own number.
fn replicas(ids: &[u64]) -> Vec<ReplicaAssignment> {
    let replica = |id: &u64| ReplicaAssignment {
        id: ReplicaId(*id),
        broker: BrokerId(u32::try_from(*id).unwrap()),
    };
    ids.iter().map(replica).collect()
}

fn moving(from: &[u64], to: &[u64], is_cancelled: bool) -> Partition {
    let mut partition = Partition::new(GroupId(100), replicas(from));
    partition.reassignment = Some(Reassignment {
        target: replicas(to),
        is_cancelled,
    });
    partition
}

fn members(voters: &[u64], learners: &[u64]) -> Members {
    Members {
        voters: ids(voters),
        learners: ids(learners),
        outgoing: Vec::new(),
    }
}

/// All followers, with their matched and commit indexes.
fn followers(members: &Members, leader: u64, matched: u64, committed: u64) -> Vec<FollowerStatus> {
    let all = members.voters.iter().chain(&members.learners);
    all.filter(|id| id.0 != leader)
        .map(|id| FollowerStatus {
            replica: *id,
            matched: RaftIndex(matched),
            is_in_sync: true,
            committed: RaftIndex(committed),
            is_learner: members.learners.contains(id),
            log_copy: None,
        })
        .collect()
}

/// A settled group whose move may begin.
fn view<'a>(
    partition: &'a Partition,
    members: &'a Members,
    followers: &'a [FollowerStatus],
) -> ReassignmentView<'a> {
    ReassignmentView {
        partition,
        members,
        members_since: SINCE,
        is_changing: false,
        followers,
        commit: COMMIT,
        may_begin: true,
    }
}

fn decided(partition: &Partition, members: &Members, matched: u64, committed: u64) -> Step {
    let leader = members.voters[0].0;
    decide(&view(
        partition,
        members,
        &followers(members, leader, matched, committed),
    ))
}

fn change(changes: &[MemberChange]) -> Step {
    Step::Change(changes.to_vec())
}

#[test]
fn a_new_replica_learns_first_and_changes_places_with_the_old_one_in_one_step() {
    let partition = moving(&[1, 2, 3], &[4, 1, 2], false);
    let step = |members, matched, committed| decided(&partition, &members, matched, committed);
    let before = members(&[1, 2, 3], &[]);
    assert_eq!(
        step(before, 5_000, 5_000),
        change(&[MemberChange::AddLearner(ReplicaId(4))])
    );
    let learning = members(&[1, 2, 3], &[4]);
    assert_eq!(step(learning.clone(), 3_999, 5_000), Step::Wait);
    let swap = [
        MemberChange::AddVoter(ReplicaId(4)),
        MemberChange::Remove(ReplicaId(3)),
    ];
    assert_eq!(step(learning, 4_000, 5_000), change(&swap));
    let after = members(&[1, 2, 4], &[]);
    assert_eq!(
        step(after.clone(), 5_000, 3_999),
        Step::Wait,
        "one does not know it"
    );
    assert_eq!(step(after, 5_000, 4_000), Step::Report);
}

#[test]
fn a_cancelled_change_is_undone_unless_it_was_made() {
    let partition = moving(&[1, 2, 3], &[1, 2, 4], true);
    let step = |members| decided(&partition, &members, 5_000, 5_000);
    let leave = change(&[MemberChange::Remove(ReplicaId(4))]);
    assert_eq!(step(members(&[1, 2, 3], &[4])), leave);
    assert_eq!(step(members(&[1, 2, 3], &[])), Step::Report);
    assert_eq!(step(members(&[1, 2, 4], &[])), Step::Report);
}

#[test]
fn a_lost_voter_need_not_know_that_a_change_was_made() {
    for is_cancelled in [false, true] {
        for (lost, expected) in [(4, Step::Report), (2, Step::Wait)] {
            let mut partition = moving(&[1, 2, 3], &[1, 2, 4], is_cancelled);
            partition.lost.insert(ReplicaId(lost));
            let members = members(&[1, 2, 4], &[]);
            let mut followers = followers(&members, 1, 5_000, 5_000);
            followers[1].committed = RaftIndex(0);
            let step = decide(&view(&partition, &members, &followers));
            assert_eq!(step, expected, "{lost}");
        }
    }
}

#[test]
fn a_minority_that_is_out_of_sync_need_not_know_that_a_change_was_made() {
    for (unaware, behind, expected) in [
        (&[4][..], &[4][..], Step::Report),
        (&[4], &[2], Step::Wait),
        (&[2, 4], &[2, 4], Step::Wait),
    ] {
        let members = members(&[1, 2, 4], &[]);
        let mut followers = followers(&members, 1, 5_000, 5_000);
        for follower in &mut followers {
            follower.is_in_sync = !behind.contains(&follower.replica.0);
            if unaware.contains(&follower.replica.0) {
                follower.committed = RaftIndex(0);
            }
        }
        let partition = moving(&[1, 2, 3], &[1, 2, 4], false);
        let step = decide(&view(&partition, &members, &followers));
        assert_eq!(step, expected, "{unaware:?} {behind:?}");
    }
}

#[test]
fn a_change_whose_target_is_lost_is_undone() {
    let step = |target: &[u64], lost: u64, learners: &[u64]| {
        let mut partition = moving(&[1, 2, 3], target, false);
        partition.lost.insert(ReplicaId(lost));
        decided(&partition, &members(&[1, 2, 3], learners), 5_000, 5_000)
    };
    let leave = change(&[MemberChange::Remove(ReplicaId(4))]);
    assert_eq!(step(&[1, 2, 4], 4, &[4]), leave, "although it caught up");
    assert_eq!(step(&[1, 2, 4], 4, &[]), Step::Report);
    assert_eq!(step(&[1, 2], 2, &[]), Step::Report);
    let join = change(&[MemberChange::AddLearner(ReplicaId(4))]);
    assert_eq!(step(&[1, 2, 4], 2, &[]), join, "a majority is left");
    assert_eq!(step(&[1, 2, 4], 3, &[]), join, "it leaves anyway");
}

#[test]
fn no_change_is_made_to_voters_without_a_majority_in_sync() {
    for (target, learners, goes_on) in [
        (&[3][..], &[][..], false),
        (&[1, 3], &[], false),
        (&[3, 4], &[4], false),
        (&[1, 2], &[], true),
        (&[1, 3, 4], &[4], true),
    ] {
        let members = members(&[1, 2, 3], learners);
        let mut followers = followers(&members, 1, 5_000, 5_000);
        followers[1].is_in_sync = false;
        let step = decide(&view(
            &moving(&[1, 2, 3], target, false),
            &members,
            &followers,
        ));
        assert_eq!(step != Step::Wait, goes_on, "{target:?}");
    }
}

#[test]
fn before_voters_leave_those_that_stay_in_sync_are_asked_for_damage() {
    for (target, learners, is_cancelled, expected) in [
        (&[1][..], &[][..], false, Some(&[1][..])),
        (&[1, 3, 4], &[4], false, Some(&[1, 4][..])),
        (&[1, 3, 4], &[], false, None),
        (&[1, 3, 4], &[4], true, None),
        (&[1, 2, 3, 4], &[4], false, None),
    ] {
        let members = members(&[1, 2, 3], learners);
        let mut followers = followers(&members, 1, 5_000, 5_000);
        followers[1].is_in_sync = false;
        let partition = moving(&[1, 2, 3], target, is_cancelled);
        let view = view(&partition, &members, &followers);
        let expected = expected.map(|ids| ids.iter().copied().map(BrokerId).collect::<Vec<_>>());
        assert_eq!(view.heirs(&decide(&view)), expected, "{target:?}");
    }
}

#[test]
fn nothing_is_begun_before_a_change_is_over() {
    let partition = moving(&[1, 2, 3], &[1, 2, 4], false);
    let members = members(&[1, 2, 3], &[4]);
    let step = decide(&ReassignmentView {
        is_changing: true,
        ..view(&partition, &members, &followers(&members, 1, 5_000, 5_000))
    });
    assert_eq!(step, Step::Wait);
}

#[test]
fn only_so_many_begin_and_who_has_begun_goes_on() {
    let partition = moving(&[1], &[1, 4, 5], false);
    let step = |members: Members| {
        decide(&ReassignmentView {
            may_begin: false,
            ..view(&partition, &members, &followers(&members, 1, 0, 0))
        })
    };
    assert_eq!(step(members(&[1], &[])), Step::Wait);
    let second = change(&[MemberChange::AddLearner(ReplicaId(5))]);
    assert_eq!(step(members(&[1], &[4])), second);
}

#[test]
fn a_replica_that_is_being_filled_becomes_no_voter_of_a_short_log() {
    let partition = moving(&[1, 2, 3], &[1, 2, 4], false);
    let members = members(&[1, 2, 3], &[4]);
    let step = |matched| {
        decide(&ReassignmentView {
            members_since: RaftIndex(8),
            commit: RaftIndex(10),
            ..view(&partition, &members, &followers(&members, 1, matched, 10))
        })
    };
    assert_eq!([step(0), step(7)], [Step::Wait, Step::Wait]);
    let promoted = [
        MemberChange::AddVoter(ReplicaId(4)),
        MemberChange::Remove(ReplicaId(3)),
    ];
    assert_eq!(step(8), change(&promoted));
}

proptest! {
    /// For any lag and any time of cancellation, a change ends with the old or the new members. The
    /// number of voters always equals the old or the new number.
    #[test]
    fn any_way_leads_to_the_members_before_or_after(
        from in proptest::collection::btree_set(1..9_u64, 1..6),
        to in proptest::collection::btree_set(1..9_u64, 1..6),
        cancelled_at in 0..12_usize,
        behind in proptest::collection::vec(any::<bool>(), 12),
    ) {
        let (from, to): (Vec<_>, Vec<_>) = (from.into_iter().collect(), to.into_iter().collect());
        let mut group = members(&from, &[]);
        let mut ended = false;
        for look in 0..40 {
            let is_behind = behind.get(look).copied().unwrap_or(false);
            let (matched, committed) = if is_behind { (1, 1) } else { (5_000, 5_000) };
            let partition = moving(&from, &to, look >= cancelled_at);
            match decided(&partition, &group, matched, committed) {
                Step::Wait => prop_assert!(is_behind),
                Step::Change(changes) => {
                    let next = changed_by(group.clone(), &changes);
                    let is_either = [from.len(), to.len()].contains(&next.voters.len());
                    prop_assert!(is_either, "{:?} voters", next.voters);
                    group = next;
                }
                Step::Report => {
                    ended = true;
                    break;
                }
            }
        }
        let mut voters = group.voters.iter().map(|id| id.0).collect::<Vec<_>>();
        voters.sort_unstable();
        prop_assert!(ended && group.learners.is_empty());
        prop_assert!(voters == from || voters == to);
    }
}

#[test]
fn voters_leave_when_most_of_the_target_runs_and_one_of_it_is_whole() {
    for (target, answers, may) in [
        (&[1, 2][..], &[(1, true)][..], false),
        (&[1, 2], &[(1, true), (2, false)], true),
        (&[1, 2], &[(1, false), (2, false)], false),
        (&[1], &[(1, true)], true),
        (&[1, 2, 4], &[(1, true)], true),
        (&[1, 2, 4], &[(4, true)], false),
    ] {
        let partition = moving(&[1, 2, 3], target, false);
        let by_broker = answers.iter().map(|(id, it)| (BrokerId(*id), *it));
        let found = may_remove_voters(&partition, &by_broker.collect());
        assert_eq!(found, may, "{target:?} {answers:?}");
    }
}
