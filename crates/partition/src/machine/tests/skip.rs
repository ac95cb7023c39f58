//! Offsets are skipped on request, once, and only at the end of the log.

use super::*;

const FAR: u64 = 10_000_000_000;

fn skip(from: u64, to: u64) -> Command {
    Command::Skip(Offset(from)..Offset(to))
}

fn leader() -> Leader {
    let mut leader = Leader::new();
    leader.offset_of(produce(None, 10));
    leader.commit_all();
    leader
}

#[test]
fn the_next_record_follows_the_skipped_offsets_and_a_retry_skips_no_more() {
    let mut leader = leader();
    leader.handle(skip(10, FAR)).unwrap();
    leader.handle(produce(None, 1)).unwrap();
    leader.commit_all();
    leader.handle(skip(10, FAR)).unwrap();
    leader.commit_all();

    let restarted = PartitionMachine::new(&leader.machine.snapshot(), Limits::default()).unwrap();
    let state = restarted.state();
    assert_eq!(state.next_offset, Offset(FAR + 1));
    assert_eq!(state.losses.epoch(), FAR);
    assert_eq!(state.losses.records_in(0..FAR + 1), 11);
}

#[test]
fn a_retry_completes_a_skip_of_which_only_a_part_was_committed() {
    let mut leader = leader();
    leader.handle(skip(10, 500)).unwrap();
    leader.commit_all();
    leader.handle(skip(10, FAR)).unwrap();
    leader.commit_all();
    let losses = &leader.machine.state().losses;
    assert_eq!(losses.latest().unwrap().offsets, 10..FAR);
}

#[test]
fn a_skip_elsewhere_or_too_far_is_refused() {
    let mut leader = leader();
    for from in [9, 11] {
        let refusal = leader.refusal_of(skip(from, FAR));
        assert!(matches!(refusal, Error::SkipsElsewhere { .. }), "{refusal}");
    }
    for to in [3, 10, 1 << 43, u64::MAX] {
        let refusal = leader.refusal_of(skip(10, to));
        assert!(matches!(refusal, Error::TooManySkipped { .. }), "{refusal}");
    }
}
