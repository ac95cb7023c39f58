//! The dead letters that a queue keeps.

use highwater_proto::wire::Wire as _;

use super::*;

const ALL: std::ops::Range<Offset> = Offset(0)..Offset(u64::MAX);

fn listed(bench: &Bench) -> Vec<(u64, u32, String)> {
    let letters = bench.queue().dead_letters_before(ALL.end);
    let show = |(at, it): (Offset, &Cause)| (at.0, it.deliveries, it.reason.to_string());
    letters.map(show).collect()
}

/// Offset 0 is rejected, 1 is accepted, and 2 and 3 reach the limit of one delivery.
fn with_dead_letters() -> Bench {
    let mut bench = Bench::new(|config| config.delivery_limit = 1);
    bench.produce_many(4);
    bench.take(nat(), 4);
    bench.settle(nat(), 0..1, Verdict::Reject("bad".into()));
    bench.settle(nat(), 1..2, ACCEPT);
    bench.settle(nat(), 2..3, RELEASE);
    bench.settle(nat(), 3..4, RELEASE);
    bench
}

#[test]
fn a_job_that_is_given_up_is_kept_until_it_is_replayed_or_discarded() {
    let mut bench = with_dead_letters();
    let exhausted = |offset| (offset, 1, "delivery limit reached".to_owned());
    let expected = [exhausted(3), exhausted(2), (0, 1, "bad".to_owned())];
    assert_eq!(listed(&bench), expected);
    let state = bench.state();
    assert_eq!((state.start_offset, state.dead_letters), (4, 3));
    assert_eq!(bench.queue().first_needed(), Offset(0));
    assert_eq!(bench.take(nat(), 9), "");

    let discarded = bench.step(|it| it.resolve(Offset(2)..Offset(3), Resolution::Discard));
    assert_eq!(discarded.count, 1);
    for count in [2, 0] {
        let replayed = bench.step(|draft| draft.resolve(ALL, Resolution::Replay));
        assert_eq!(replayed, Resolved { count, next: None });
    }
    assert_eq!(bench.take(nat(), 9), "0x1 3x1");
    assert_eq!(listed(&bench), []);
}

#[test]
fn a_seek_keeps_the_dead_letters_before_it_and_a_trim_counts_them_as_lost() {
    let mut bench = with_dead_letters();
    bench.control(2, Action::Reset(Start::Offset(3)));
    assert_eq!(bench.state().dead_letters, 2);
    bench.trim(2);
    assert_eq!((bench.state().dead_letters, bench.state().lost), (1, 1));
}

#[test]
fn a_dead_letter_frees_its_key_and_takes_its_place_again_when_it_is_replayed() {
    let mut bench = Bench::new(|config| config.orders_by_key = true);
    bench.produce(&[(Some("a"), 0, None); 3]);
    assert_eq!(bench.take(nat(), 9), "0x1");
    bench.settle(nat(), 0..1, Verdict::Reject("bad".into()));
    assert_eq!(bench.take(nat(), 9), "1x1");
    bench.settle(nat(), 1..2, ACCEPT);
    bench.step(|draft| draft.resolve(ALL, Resolution::Replay));
    assert_eq!(bench.take(nat(), 9), "0x1");
}

#[test]
fn without_room_for_dead_letters_jobs_wait_and_none_is_dropped() {
    let mut bench = Bench::new(|config| config.max_locks = 100_000);
    bench.produce_many(100_005);
    for offsets in [0..100_000, 100_000..100_005] {
        bench.take(nat(), 200_000);
        bench.settle(nat(), offsets, Verdict::Reject("bad".into()));
    }
    let state = bench.state();
    assert_eq!((state.dead_letters, state.dead), (100_000, 5));
    assert_eq!(state.obstacle(), QueueObstacle::DeadLetterBlocked);
    let replayed = bench.step(|draft| draft.resolve(ALL, Resolution::Replay));
    assert_eq!(
        (replayed.count, bench.state().available),
        (100_005, 100_005)
    );
}

#[test]
fn many_dead_letters_are_resolved_in_several_steps() {
    let mut bench = Bench::new(|config| config.max_locks = 100_000);
    bench.produce_many(10_004);
    bench.take(nat(), 20_000);
    let reject = |at: u64| acknowledge(at..at + 1, Verdict::Reject("bad".into()));
    let rejects: Vec<_> = (0..10_004).step_by(2).map(reject).collect();
    bench.step(|draft| draft.settle(nat(), &rejects));
    let first = bench.step(|draft| draft.resolve(ALL, Resolution::Discard));
    assert_eq!((first.count, first.next), (5_000, Some(Offset(10_000))));
    assert_eq!(bench.state().dead_letters, 2);
}

#[test]
fn nothing_is_kept_below_feature_level_10_or_if_the_group_says_so() {
    for (has_safe_defaults, keeps) in [(false, true), (true, false)] {
        let mut bench = Bench::new(|config| config.keeps_dead_letters = keeps);
        bench.has_safe_defaults = has_safe_defaults;
        bench.produce_many(1);
        bench.take(nat(), 1);
        bench.settle(nat(), 0..1, Verdict::Reject("bad".into()));
        assert_eq!(bench.queue().first_needed(), Offset(1));
    }
}

#[test]
fn dead_letters_and_deferred_records_keep_their_bytes_in_steps_and_snapshots() {
    use prost::Message as _;

    use highwater_proto::internal::v1::partition_event::Event::QueueStep;

    use crate::queue::deferred::Block;

    let hex = |bytes: Vec<u8>| -> String { bytes.iter().map(|it| format!("{it:02x}")).collect() };
    let mut bench = Bench::new(|_| {});
    bench.produce_many(200);
    let mut step = bench.draft(|draft| draft.pass(Offset(200))).1.unwrap();
    let cause = Cause {
        deliveries: 5,
        reason: "no".into(),
        timestamp_ms: 7,
    };
    step.dead_letters = vec![(Offset(1)..Offset(4), Some(cause))];
    step.dead_letters.push((Offset(3)..Offset(4), None));
    step.deferred = vec![Block {
        start: Offset(128),
        bits: 1 << 64 | 2,
        due_ms: 9,
    }];
    let Some(QueueStep(stored)) = Event::Stepped(step.clone()).encode() else {
        panic!("a step is stored as a step");
    };
    let block = "170880011102000000000000001901000000000000002009";
    let letters = "420e080110031a08080512026e6f1807420408031001";
    let expected = format!("0a046d61696c100118c801{letters}4a{block}");
    assert_eq!(hex(stored.encode_to_vec()), expected);

    bench.commit(step);
    let stored = bench.machine.state().queues.encode().unwrap();
    let letters = "4a0e080110021a08080512026e6f1807";
    let expected = format!("0a046d61696c1001200228c8013a00{letters}52{block}");
    assert_eq!(hex(stored.queues[0].encode_to_vec()), expected);
    let decoded = State::decode(&bench.machine.snapshot()).unwrap();
    assert_eq!(decoded, *bench.machine.state());
}

#[test]
fn dead_letters_take_the_memory_of_the_look_ahead_until_they_are_discarded() {
    let mut bench = Bench::new(|_| {});
    bench.max_entries = 3;
    bench.produce_many(4);
    for offset in 0..3 {
        bench.take(nat(), 1);
        let reject = Verdict::Reject(format!("reason {offset}").into());
        bench.settle(nat(), offset..offset + 1, reject);
    }
    assert_eq!(bench.take(nat(), 1), "");
    assert_eq!(bench.state().obstacle(), QueueObstacle::QueueFull);
    bench.step(|draft| draft.resolve(ALL, Resolution::Discard));
    assert_eq!(bench.take(nat(), 1), "3x1");
}
