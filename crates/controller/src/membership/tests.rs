use proptest::prelude::*;

use super::*;
use crate::testing::changed_by;

const MEMBERS_SINCE: RaftIndex = RaftIndex(10);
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
        members_since: MEMBERS_SINCE,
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
fn nobody_is_promoted_who_lacks_the_last_change_of_members_though_the_log_is_short() {
    let three = members(&[1], &[2, 3]);
    let silent: Vec<_> = followers(&three, &[], &[])
        .into_iter()
        .map(|follower| FollowerStatus {
            matched: MEMBERS_SINCE.previous(),
            ..follower
        })
        .collect();
    let view = ControllerView {
        members: &three,
        members_since: MEMBERS_SINCE,
        followers: &silent,
        commit: MEMBERS_SINCE,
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
fn a_lost_member_that_has_just_caught_up_gives_its_vote_and_gets_none() {
    let group = members(&[1, 2, 3], &[4, 5]);
    let changes = decide(&ControllerView {
        members: &group,
        members_since: MEMBERS_SINCE,
        followers: &followers(&group, &[], &[]),
        commit: COMMIT,
        registered: &ids(&[1, 2, 3, 4, 5]),
        leaving: &BTreeSet::new(),
        me: ReplicaId(1),
        lost: &ids(&[2, 4]).into_iter().collect(),
        wanted_voters: 3,
        spread: &Spread::default(),
    });
    let swap = [
        MemberChange::AddVoter(ReplicaId(5)),
        MemberChange::AddLearner(ReplicaId(2)),
    ];
    assert_eq!(changes, Some(swap.into()));
}

#[test]
fn a_lost_voter_is_replaced_although_the_group_cannot_grow() {
    let (three, all) = (members(&[1, 2, 3], &[4, 5]), &[1, 2, 3, 4, 5]);
    let swap = vec![
        MemberChange::AddVoter(ReplicaId(4)),
        MemberChange::AddLearner(ReplicaId(3)),
    ];
    assert_eq!(decided(&three, all, &[], &[3, 5], 5), Some(swap));
    assert_eq!(decided(&three, all, &[], &[5], 5), None);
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
        members_since: MEMBERS_SINCE,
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
    let start = Duration::ZERO;
    let mut quiet = Quiet::default();
    quiet.observe(&followers(&group, &[], &[2, 3]), start);
    quiet.observe(&followers(&group, &[], &[2]), start + LOST_AFTER / 2);
    quiet.observe(&followers(&group, &[], &[2, 3]), start + LOST_AFTER);
    assert_eq!(quiet.lost(start + LOST_AFTER), [ReplicaId(2)].into());
}

fn leaving(members: &Members, registered: &[u64], leaving: &[u64]) -> Option<Vec<MemberChange>> {
    decide(&ControllerView {
        members,
        members_since: MEMBERS_SINCE,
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

#[test]
fn a_removal_waits_for_no_minority_of_lost_voters() {
    let group = members(&[1, 2, 3], &[4]);
    let may_remove = |unaware: &[u64], lost: &[u64]| {
        let mut followers = followers(&group, unaware, unaware);
        for follower in &mut followers {
            follower.committed = follower.matched;
        }
        let view = ControllerView {
            members: &group,
            members_since: MEMBERS_SINCE,
            followers: &followers,
            commit: COMMIT,
            registered: &ids(&[1, 2, 3, 4]),
            leaving: &[ReplicaId(4)].into(),
            lost: &ids(lost).into_iter().collect(),
            me: ReplicaId(1),
            wanted_voters: 3,
            spread: &Spread::default(),
        };
        view.all_know()
    };
    assert!(may_remove(&[4], &[]) && may_remove(&[3], &[3]));
    assert!(!may_remove(&[3], &[]) && !may_remove(&[2, 3], &[2, 3]));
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
