use super::*;

fn plan(answers: &[Answer]) -> Vec<OfflinePartition> {
    super::plan(answers, &[])
}

/// What brokers say of partition 0 of topic `t` on these brokers.
fn answers(placed: &[u32], states: &[(u32, Option<v1::ReplicaState>)]) -> Vec<Answer> {
    let described = |replica| v1::LeaderlessPartition {
        partition: Some(v1::TopicPartition {
            topic: "t".to_owned(),
            ..v1::TopicPartition::default()
        }),
        epoch: 3,
        replica_broker_ids: placed.to_vec(),
        replica,
        ..v1::LeaderlessPartition::default()
    };
    let answer = |(broker, replica): &(u32, Option<v1::ReplicaState>)| {
        let partitions = vec![described(replica.clone())];
        (*broker, v1::DescribeLeaderlessResponse { partitions })
    };
    states.iter().map(answer).collect()
}

fn holds(last_term: u64, last_index: u64) -> Option<v1::ReplicaState> {
    Some(v1::ReplicaState {
        replica_id: 10 * last_term + last_index,
        is_voter: true,
        last_term,
        last_index,
        log_end_offset: last_index * 100,
        high_watermark: last_index * 90,
        ..v1::ReplicaState::default()
    })
}

fn survivor(answers: &[Answer]) -> Option<(u32, Vec<u32>)> {
    let mut planned = plan(answers);
    assert!(planned.len() <= 1);
    let lost = planned.pop()?;
    Some((lost.survivor.map_or(0, |at| at.broker), lost.lost))
}

#[test]
fn the_highest_term_and_then_the_highest_index_wins() {
    let placed = [1, 2, 3, 4, 5];
    let states = [(1, holds(3, 90)), (2, holds(4, 20))];
    assert_eq!(
        survivor(&answers(&placed, &states)),
        Some((2, vec![3, 4, 5]))
    );
    let states = [(1, holds(4, 21)), (2, holds(4, 20))];
    assert_eq!(
        survivor(&answers(&placed, &states)),
        Some((1, vec![3, 4, 5]))
    );
    let states = [(4, holds(4, 20)), (2, holds(4, 20))];
    assert_eq!(
        survivor(&answers(&placed, &states)),
        Some((2, vec![1, 3, 5]))
    );
}

#[test]
fn a_failed_replica_on_a_broker_that_is_up_is_told_from_one_that_is_gone() {
    let damaged = holds(3, 9).map(|state| v1::ReplicaState {
        failure: "a segment is missing".to_owned(),
        ..state
    });
    let planned = plan(&answers(&[1, 2], &[(1, damaged)]));
    assert_eq!(planned[0].survivor, None);
    assert_eq!(planned[0].lost, [1, 2]);
    assert_eq!(planned[0].failed, [1]);
}

#[test]
fn a_repaired_replica_has_no_vote_and_is_kept_if_it_is_chosen_or_the_last() {
    let repaired = holds(3, 9).map(|state| v1::ReplicaState {
        failure: "a repair has given up entries".to_owned(),
        is_repaired: true,
        ..state
    });
    let states = [(1, repaired), (2, holds(3, 8))];
    let both = answers(&[1, 2, 3], &states);
    assert_eq!(survivor(&both), Some((2, vec![1, 3])));
    let chosen = super::plan(&both, &[39]).remove(0);
    assert_eq!((chosen.kept_log(), chosen.failure), (Some(39), None));
    let alone = answers(&[1, 2, 3], &states[..1]);
    assert_eq!(survivor(&alone), Some((1, vec![2, 3])));
    assert!(!plan(&alone)[0].is_lossless);
}

#[test]
fn a_majority_that_is_left_gives_up_nothing() {
    let states = [(1, holds(3, 9)), (2, holds(3, 8))];
    assert_eq!(survivor(&answers(&[1, 2, 3], &states)), None);
}

#[test]
fn a_majority_that_lost_its_cache_continues_from_the_most_complete_with_a_loss() {
    let unsure = |last_index| {
        holds(3, last_index).map(|state| v1::ReplicaState {
            has_lost_cache: true,
            is_placement_binding: true,
            ..state
        })
    };
    let known = answers(&[1, 2, 3], &[(1, unsure(8)), (2, unsure(9))]);
    assert_eq!(survivor(&known), Some((2, vec![3])));
    assert!(!plan(&known)[0].is_lossless);
}

#[test]
fn a_move_needs_a_majority_of_the_new_voters_too() {
    let promoted = holds(3, 9).map(|state| v1::ReplicaState {
        voter_broker_ids: vec![1, 2],
        ..state
    });
    let states = [(1, promoted), (2, holds(3, 8))];
    assert_eq!(survivor(&answers(&[1], &states)), None);
    assert_eq!(survivor(&answers(&[1], &states[..1])), Some((1, vec![2])));
}

#[test]
fn a_new_voter_that_is_ahead_is_kept() {
    let stale = holds(3, 9).map(|state| v1::ReplicaState {
        voter_broker_ids: vec![2, 3, 4],
        ..state
    });
    let states = [(1, stale), (2, holds(4, 20))];
    assert_eq!(survivor(&answers(&[1], &states)), Some((2, vec![3, 4])));
}

#[test]
fn a_replica_that_a_move_has_removed_is_not_taken_for_one_that_is_rebuilt() {
    let state = |is_voter, last_index| {
        holds(3, last_index).map(|state| v1::ReplicaState {
            is_voter,
            voter_broker_ids: vec![3, 4, 5],
            ..state
        })
    };
    let states = [
        (1, state(false, 8)),
        (2, state(false, 8)),
        (5, state(true, 9)),
    ];
    let known = answers(&[1, 2, 3], &states);
    assert_eq!(survivor(&known), Some((5, vec![3, 4])));
    let why = elections(&known).pop_first().unwrap().1.why_stuck("t");
    assert!(why.unwrap().contains("bring brokers 3, 4 back"));
}

#[test]
fn a_replica_that_a_move_has_removed_is_kept_if_the_one_that_stays_has_failed() {
    let state = |last_index, failure: &str| {
        holds(3, last_index).map(|state| v1::ReplicaState {
            is_voter: !failure.is_empty(),
            voter_broker_ids: vec![1],
            failure: failure.to_owned(),
            ..state
        })
    };
    let states = [
        (1, state(9, "the journal is corrupt")),
        (2, state(7, "")),
        (3, state(8, "")),
    ];
    for (placed, kept) in [(&[1, 2, 3][..], 3), (&[1, 2], 2)] {
        let known = answers(placed, &states[..placed.len()]);
        assert_eq!(survivor(&known), Some((kept, vec![1])));
        assert!(!plan(&known)[0].is_lossless);
    }
}

#[test]
fn a_replica_that_a_move_adds_is_kept_if_it_has_the_most() {
    let state = |last_index, failure: &str| {
        holds(3, last_index).map(|state| v1::ReplicaState {
            is_voter: !failure.is_empty(),
            voter_broker_ids: vec![1],
            failure: failure.to_owned(),
            is_placement_binding: true,
            ..state
        })
    };
    let (damaged, added) = (|end| (1, state(end, "zeros")), |end| (2, state(end, "")));
    for (states, kept) in [
        (vec![damaged(7), added(9), (3, state(8, ""))], 2),
        (vec![damaged(9), added(9)], 2),
        (vec![added(9)], 2),
        (vec![damaged(9), added(8)], 2),
        (vec![added(0)], 0),
        (vec![(2, state(9, "zeros"))], 0),
    ] {
        let known = answers(&[1], &states);
        assert_eq!(survivor(&known), Some((kept, vec![1])), "{states:?}");
        assert!(!plan(&known)[0].is_lossless);
    }
    for (end, kept) in [(8, 3), (9, 3), (10, 2)] {
        let known = answers(&[3, 4, 5], &[added(end), (3, holds(3, 9))]);
        assert_eq!(survivor(&known), Some((kept, vec![4, 5])));
    }
}

#[test]
fn a_new_replica_that_does_not_answer_is_waited_for_whatever_is_left() {
    for (placed, state, kept) in [
        (&[1][..], holds(3, 9), 2),
        (&[1, 2], holds(3, 9), 2),
        (&[1], None, 0),
    ] {
        let mut known = answers(placed, &[(2, state)]);
        known[0].1.partitions[0].silent = Vec::from([1, 3].map(|broker_id| v1::SilentBroker {
            broker_id,
            lost_after_ms: 60_000,
            ..v1::SilentBroker::default()
        }));
        assert_eq!(survivor(&known), Some((kept, vec![1, 3])));
        assert_eq!(plan(&known)[0].silent[1].lost_in, Duration::from_secs(60));
    }
}

#[test]
fn a_replica_that_is_being_rebuilt_is_kept_if_it_has_the_most() {
    let rebuilt = |end| {
        let is_voter = false;
        let state = holds(3, end).map(|state| v1::ReplicaState { is_voter, ..state });
        (3, state)
    };
    for (states, kept, lost) in [
        (vec![rebuilt(5)], 3, vec![1, 2]),
        (vec![rebuilt(0)], 0, vec![1, 2, 3]),
        (vec![(2, holds(3, 4)), rebuilt(5)], 3, vec![1]),
        (vec![(2, holds(3, 5)), rebuilt(5)], 2, vec![1, 3]),
    ] {
        let known = answers(&[1, 2, 3], &states);
        assert_eq!(survivor(&known), Some((kept, lost)));
    }
}

#[test]
fn the_replica_that_a_rebuild_replaces_is_kept_if_it_is_repaired_and_has_the_most() {
    let state = |last_index, failure: &str| {
        holds(3, last_index).map(|state| v1::ReplicaState {
            is_voter: false,
            failure: failure.to_owned(),
            ..state
        })
    };
    let planned = |copied, replaced| {
        let mut known = answers(&[1, 2, 3], &[(3, state(copied, ""))]);
        known[0].1.partitions[0].replaced = replaced;
        known[0].1.partitions[0].group_count = 7;
        plan(&known).remove(0)
    };
    for (copied, replaced, kept, is_stopped) in [
        (5, state(9, ""), 39, true),
        (0, state(9, ""), 39, true),
        (9, state(9, ""), 39, false),
        (9, state(5, ""), 39, false),
        (5, state(9, "zeros"), 35, false),
    ] {
        let lost = planned(copied, replaced);
        assert_eq!(
            (lost.request.replica_id, lost.is_stopped),
            (kept, is_stopped)
        );
        assert_eq!(lost.group_count, if is_stopped { 0 } else { 7 });
        assert_eq!((lost.lost, lost.is_lossless), (vec![1, 2], false));
    }
    let lost = planned(0, state(9, "zeros"));
    assert_eq!(lost.survivor, None);
    assert_eq!(lost.repairable[0].log, 39);
}

#[test]
fn each_failed_replica_that_may_end_later_than_the_kept_one_is_named() {
    let failed = |last_index| {
        holds(3, last_index).map(|state| v1::ReplicaState {
            failure: "zeros".to_owned(),
            ..state
        })
    };
    let states = [
        (1, holds(3, 7)),
        (2, failed(7)),
        (3, failed(8)),
        (4, None),
        (5, None),
    ];
    let mut known = answers(&[1, 2, 3, 4, 5], &states);
    known[3].1.partitions[0].replaced = failed(9);
    known[4].1.partitions[0].replaced = failed(0);
    let named = plan(&known).remove(0).repairable;
    let named = Vec::from_iter(named.iter().map(|it| (it.broker, it.log_end_offset)));
    assert_eq!(named, [(3, Some(800)), (4, Some(900)), (5, None)]);
}

#[test]
fn a_failed_replica_is_kept_only_if_it_is_chosen_and_then_never_without_a_loss() {
    let state = |last_index, failure: &str| {
        holds(3, last_index).map(|state| v1::ReplicaState {
            failure: failure.to_owned(),
            is_placement_binding: true,
            ..state
        })
    };
    for (placed, lost) in [(&[1, 2, 3][..], vec![3]), (&[1, 2], vec![])] {
        let known = answers(placed, &[(1, state(8, "")), (2, state(7, "zeros"))]);
        let kept = super::plan(&known, &[37]).remove(0);
        assert_eq!((kept.request.replica_id, kept.lost), (37, lost));
        assert_eq!(kept.failure.as_deref(), Some("zeros"));
        assert!(!kept.is_lossless);
        assert_eq!(Vec::from_iter(kept.unused.iter().map(|it| it.log)), [38]);
        // A whole one that is named is not taken for a failed one.
        assert_eq!(super::plan(&known, &[38])[0].failure, None);
    }
}

#[test]
fn a_chosen_replica_is_kept_although_another_ends_later_and_then_not_without_a_loss() {
    let state = |last_index| {
        holds(3, last_index).map(|state| v1::ReplicaState {
            is_placement_binding: true,
            ..state
        })
    };
    let known = answers(&[1, 2, 3, 4], &[(1, state(8)), (2, state(7))]);
    for (chosen, other, is_lossless) in [(38, 37, true), (37, 38, false)] {
        let kept = super::plan(&known, &[chosen]).remove(0);
        assert_eq!(
            (kept.kept_log(), kept.is_lossless),
            (Some(chosen), is_lossless)
        );
        assert_eq!((kept.unused[0].log, kept.lost), (other, vec![3, 4]));
    }
}

#[test]
fn an_only_replica_is_recovered_only_if_it_waits_for_removed_voters() {
    let state = |is_voter, has_stale_voters| {
        let state = holds(3, 9).map(|state| v1::ReplicaState {
            is_voter,
            has_stale_voters,
            ..state
        });
        answers(&[1], &[(1, state)])
    };
    assert_eq!(survivor(&state(true, false)), None);
    for is_voter in [true, false] {
        assert_eq!(survivor(&state(is_voter, true)), Some((1, vec![])));
    }
}

#[test]
fn what_one_holder_knows_to_be_led_is_led() {
    let mut known = answers(&[1, 2, 3], &[(1, holds(3, 9))]);
    known.push((2, v1::DescribeLeaderlessResponse::default()));
    assert_eq!(survivor(&known), None);
    known[1].0 = 4;
    assert_eq!(survivor(&known), Some((1, vec![2, 3])));
}

#[test]
fn a_holder_that_has_missed_a_move_is_waited_for_unless_its_replica_has_failed() {
    for (failure, is_stuck) in [("", false), ("the data directory failed", true)] {
        let old = holds(3, 9).map(|state| v1::ReplicaState {
            failure: failure.to_owned(),
            ..state
        });
        let mut known = answers(&[4], &[(1, Some(v1::ReplicaState::default())), (4, old)]);
        known[1].1.partitions[0].epoch -= 1;
        let found = elections(&known).values().any(Election::is_stuck);
        assert_eq!(found, is_stuck, "{failure}");
    }
}

#[test]
fn a_replica_of_no_use_is_lost_though_its_broker_answers() {
    let damaged = holds(9, 9).map(|state| v1::ReplicaState {
        failure: "a bit flipped".to_owned(),
        ..state
    });
    let learner = holds(3, 7).map(|state| v1::ReplicaState {
        is_voter: false,
        ..state
    });
    let states = [(1, damaged), (2, holds(3, 8)), (3, learner)];
    assert_eq!(
        survivor(&answers(&[1, 2, 3], &states)),
        Some((2, vec![1, 3]))
    );
}

#[test]
fn no_loss_is_claimed_only_where_every_majority_has_a_remaining_replica() {
    let state = |is_placement_binding, voters: &[u32]| {
        holds(3, 9).map(|state| v1::ReplicaState {
            is_placement_binding,
            voter_broker_ids: voters.to_vec(),
            ..state
        })
    };
    let is_lossless = |placed: &[u32], states: &[(u32, Option<v1::ReplicaState>)]| {
        plan(&answers(placed, states))[0].is_lossless
    };
    assert!(is_lossless(&[1, 2], &[(1, state(true, &[1, 2]))]));
    assert!(!is_lossless(&[1, 2, 3], &[(1, state(true, &[1, 2, 3]))]));
    // The new voters of a move may have gone on alone, unless its last leader knows better.
    let moved = |knows| [(1, state(knows, &[1, 4, 5])), (2, state(false, &[1, 4, 5]))];
    assert!(is_lossless(&[1, 2, 3], &moved(true)));
    assert!(!is_lossless(&[1, 2, 3], &moved(false)));
}

#[test]
fn a_damaged_replica_is_kept_only_if_none_with_its_end_is_whole_and_then_with_a_loss() {
    let state = |last_index, is_damaged| {
        holds(3, last_index).map(|state| v1::ReplicaState {
            is_damaged,
            is_placement_binding: true,
            voter_broker_ids: vec![1, 4, 5],
            ..state
        })
    };
    let kept = |first, second| {
        let states = [(1, first), (2, second), (3, state(8, false))];
        let lost = plan(&answers(&[1, 2, 3], &states)).remove(0);
        (
            lost.survivor.unwrap().broker,
            lost.is_damaged,
            lost.is_lossless,
        )
    };
    assert_eq!(kept(state(9, false), state(9, false)), (1, false, true));
    assert_eq!(kept(state(9, true), state(9, false)), (2, false, true));
    assert_eq!(kept(state(9, true), state(9, true)), (1, true, false));
    assert_eq!(kept(state(9, true), state(8, false)), (1, true, false));
}

#[test]
fn where_nothing_is_left_there_is_nothing_to_begin_with() {
    let states = [(9, None)];
    assert_eq!(survivor(&answers(&[1, 2], &states)), Some((0, vec![1, 2])));
}

#[test]
fn a_broker_that_knows_older_replicas_is_not_asked() {
    let mut known = answers(&[1, 2, 3], &[(1, holds(3, 8)), (2, holds(9, 9))]);
    known[1].1.partitions[0].epoch = 2;
    known[1].0 = 9;
    assert_eq!(survivor(&known), Some((1, vec![2, 3])));
    let planned = plan(&known);
    assert_eq!(planned[0].request.epoch, 3);
    assert_eq!(planned[0].request.log_end_offset, 800);
}

#[test]
fn a_broker_that_is_heard_but_was_not_asked_is_unexplained() {
    let mut known = answers(&[1, 2, 3, 4], &[(1, None)]);
    let report = &mut known[0].1.partitions[0];
    report.lost_broker_ids = vec![3];
    report.silent = vec![v1::SilentBroker {
        broker_id: 4,
        silent_ms: 90_000,
        lost_after_ms: 60_000,
    }];
    assert_eq!(plan(&known)[0].lost, [1, 2, 3, 4]);
    assert_eq!(unexplained(&known, &plan(&known)), BTreeSet::from([2]));
}

#[test]
fn who_heard_a_silent_broker_last_says_how_long_it_still_has() {
    let states = [(1, holds(3, 8)), (2, holds(3, 7))];
    let mut known = answers(&[1, 2, 3, 4, 5], &states);
    let silent = |broker_id, silent_ms| v1::SilentBroker {
        broker_id,
        silent_ms,
        lost_after_ms: 60_000,
    };
    known[0].1.partitions[0].silent = vec![silent(4, 90_000), silent(5, 70_000)];
    known[1].1.partitions[0].silent = vec![silent(1, 3_000), silent(4, 20_000)];
    // Broker 3 answers: that its replica is of no use is known, not guessed.
    known.push((3, v1::DescribeLeaderlessResponse::default()));
    known[2].1.partitions = answers(&[1, 2, 3, 4, 5], &[(3, None)])[0]
        .1
        .partitions
        .clone();
    known[0].1.partitions[0].silent.push(silent(3, 0));
    let planned = plan(&known);
    let left: Vec<_> = planned[0]
        .silent
        .iter()
        .map(|at| (at.broker, at.lost_in.as_secs()))
        .collect();
    assert_eq!(left, [(4, 40), (5, 0)]);
}
