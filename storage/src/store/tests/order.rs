//! Terms, votes, commits and offsets that go back are neither written nor read as good.

use super::*;

fn hard_state(term: u64, vote: u64, commit: u64) -> HardState {
    HardState {
        term: Term(term),
        vote,
        commit: RaftIndex(commit),
    }
}

/// Three batches of term 2, of which two are committed.
fn voted(store: &Store) -> Log {
    let mut log = create(store, 1);
    append(store, &mut log, &[1, 2, 3].map(|at| batch(at, 2, 100)));
    vote(store, &mut log, 2, 7, 2);
    log
}

#[test]
fn a_hard_state_that_takes_something_back_is_not_written() {
    let fs = SimFs::new(1);
    let store = open(&fs).store;
    let mut log = voted(&store);
    let mut turn = store.turn();
    for (wrong, rule) in [
        (hard_state(1, 7, 2), "the term would go back"),
        (hard_state(2, 8, 2), "the vote of this term is cast"),
        (hard_state(2, 0, 2), "the vote of this term is cast"),
        (hard_state(3, 0, 1), "the commit index would go back"),
        (hard_state(3, 0, 4), "the log ends at 3"),
    ] {
        let refused = log.advance_hard_state(&mut turn, wrong);
        assert!(
            matches!(&refused, Err(Error::Invalid { reason }) if reason.ends_with(rule)),
            "{wrong:?}: {refused:?}"
        );
    }
    store.submit(turn);
    store.sync().unwrap();
    let found = open(&crash(&fs, CrashMode::Process));
    for log in [&log, &found.logs[0].log] {
        assert_eq!(log.hard_state(), hard_state(2, 7, 2));
    }
}

#[test]
fn a_vote_is_cast_once_in_each_term() {
    let store = open(&SimFs::new(1)).store;
    let mut log = voted(&store);
    for next in [(2, 7, 3), (3, 0, 3), (3, 8, 3), (4, 9, 3)] {
        let next = hard_state(next.0, next.1, next.2);
        log.advance_hard_state(&mut store.turn(), next).unwrap();
        assert_eq!(log.hard_state(), next);
    }
}

/// Why a log is damaged whose writer began a second segment in a state that `spoil` has changed.
fn damage_after(spoil: impl FnOnce(&mut Log), term: u64) -> Option<String> {
    let fs = SimFs::new(1);
    let store = open(&fs).store;
    let mut log = voted(&store);
    log.roll();
    spoil(&mut log);
    append_synced(&store, &mut log, &[batch(4, term, 100)]);
    let found = open(&crash(&fs, CrashMode::PowerDropped)).logs.remove(0);
    assert_eq!(entries(&found.log).len(), 4, "nothing is cut off");
    Some(found.damage?.reason)
}

#[test]
fn a_segment_that_does_not_go_on_from_the_one_before_is_damage() {
    assert_eq!(damage_after(|_| {}, 2), None);
    assert_eq!(
        damage_after(|log| log.pretend_end(Term(1), Offset(6)), 1).unwrap(),
        "entry 4 is of term 1, the one before it of term 2"
    );
    assert_eq!(
        damage_after(|log| log.pretend_end(Term(2), Offset(5)), 2).unwrap(),
        "entry 4 begins at offset 5, the one before it ends at 6"
    );
}
