//! The rules of queues, on a partition's machine without Raft.

mod bench;
mod dead_letters;
mod delays;
mod model;

use highwater_proto::queue::Confirmation;
use highwater_proto::v1::QueueObstacle;
use highwater_storage::{RaftIndex, SegmentInfo};

use self::bench::{Bench, GROUP, acknowledge};
use super::*;
use crate::{Command, Error, Response, State};

const ACCEPT: Verdict = Verdict::Accept;
const RELEASE: Verdict = Verdict::Release(None);

fn ann() -> Holder {
    Holder::session("ann")
}

fn bob() -> Holder {
    Holder::session("bob")
}

fn nat() -> Holder {
    Holder::native("nat")
}

#[test]
fn one_held_record_keeps_no_other_back() {
    let mut bench = Bench::new(|_| {});
    (0..101).for_each(|_| bench.produce_many(1_000));
    assert_eq!(bench.take(ann(), 1), "0x1");
    for from in (1..101_000).step_by(500) {
        let end = (from + 500).min(101_000);
        assert_eq!(bench.take(bob(), 500), format!("{from}-{}x1", end - 1));
        assert_eq!(bench.settle(bob(), from..end, ACCEPT), None);
    }
    let state = bench.state();
    assert_eq!((state.start_offset, state.locked), (0, 1));
    assert_eq!((state.accepted, state.available), (100_999, 0));
    assert!(bench.machine.snapshot().len() < 1_000);
}

#[test]
fn a_batch_is_granted_to_its_end_only_where_that_is_asked_for() {
    let mut bench = Bench::new(|config| config.max_locks = 25);
    (0..3).for_each(|_| bench.produce_many(10));
    assert_eq!(bench.take(ann(), 3), "0-2x1");
    bench.ends_batches = true;
    assert_eq!(bench.take(ann(), 8), "3-19x1");
    assert_eq!(bench.take(ann(), 8), "20-24x1");
    assert_eq!(bench.take(bob(), 8), "");
    assert_eq!(bench.state().obstacle(), QueueObstacle::LocksFull);
}

#[test]
fn the_acknowledgements_of_a_session_apply_together_or_not_at_all() {
    let mut bench = Bench::new(|_| {});
    bench.produce_many(10);
    assert_eq!(bench.take(ann(), 4), "0-3x1");
    assert_eq!(bench.take(bob(), 2), "4-5x1");
    let both = [acknowledge(0..2, ACCEPT), acknowledge(3..5, ACCEPT)];
    let failed = bench.step(|draft| draft.settle(ann(), &both));
    assert_eq!(failed, [(1, Unsettled::NotHeld(Offset(4)))]);
    assert_eq!(bench.state().locked, 6);

    assert_eq!(bench.settle(ann(), 0..1, ACCEPT), None);
    assert_eq!(bench.settle(ann(), 2..3, ACCEPT), None);
    assert_eq!(bench.settle(ann(), 0..1, ACCEPT), None, "below the start");
    let done = Some(Unsettled::NotHeld(Offset(2)));
    assert_eq!(bench.settle(ann(), 1..4, ACCEPT), done);
    let beyond = Some(Unsettled::NeverDelivered(Offset(6)));
    assert_eq!(bench.settle(bob(), 5..7, ACCEPT), beyond);
}

#[test]
fn a_grant_fences_an_earlier_delivery_and_an_accept_may_be_repeated() {
    let mut bench = Bench::new(|_| {});
    bench.produce_many(3);
    bench.take(nat(), 3);
    let first = Acknowledgement {
        grant: Some(bench.queue().version() - 1),
        ..acknowledge(1..2, ACCEPT)
    };
    bench.pass_ms(30_000);
    assert_eq!(bench.take(nat(), 3), "0-2x2");
    let failed = bench.step(|draft| draft.settle(nat(), &[first, acknowledge(2..3, ACCEPT)]));
    assert_eq!(failed, [(0, Unsettled::NotHeld(Offset(1)))]);
    assert_eq!(bench.settle(nat(), 2..3, ACCEPT), None);
    assert_eq!((bench.state().accepted, bench.state().locked), (1, 2));
    let lost = Some(Unsettled::NotHeld(Offset(2)));
    assert_eq!(bench.settle(nat(), 2..3, Verdict::Renew), lost);

    let unknown = Acknowledgement {
        grant: Some(bench.queue().version()),
        ..acknowledge(2..3, ACCEPT)
    };
    let failed = bench.step(|draft| draft.settle(nat(), &[unknown]));
    assert_eq!(failed, [(0, Unsettled::NotHeld(Offset(2)))]);
}

#[test]
fn a_renewal_keeps_its_record_only_and_writes_nothing() {
    let mut bench = Bench::new(|_| {});
    bench.produce_many(3);
    bench.take(ann(), 3);
    bench.pass_ms(20_000);
    let version = bench.queue().version();
    assert_eq!(bench.settle(ann(), 1..2, Verdict::Renew), None);
    assert_eq!(bench.queue().version(), version);
    bench.pass_ms(20_000);
    assert_eq!(bench.take(bob(), 3), "0x2 2x2");
    bench.pass_ms(10_000);
    assert_eq!(bench.take(bob(), 3), "1x2");
    bench.config.allows_renewal = false;
    let refused = bench.settle(bob(), 1..2, Verdict::Renew);
    assert_eq!(refused, Some(Unsettled::NoRenewal));
}

#[test]
fn a_renewal_replaces_earlier_ones_only_where_they_overlap() {
    let mut bench = Bench::new(|_| {});
    bench.produce_many(6);
    bench.take(ann(), 6);
    for offsets in [1..6, 2..4, 3..5] {
        bench.pass_ms(5_000);
        assert_eq!(bench.settle(ann(), offsets, Verdict::Renew), None);
    }
    bench.pass_ms(10_000);
    for expired in ["0x2", "1x2 5x2", "2x2", "3-4x2"] {
        bench.pass_ms(5_000);
        assert_eq!(bench.take(bob(), 6), expired);
    }
}

#[test]
fn the_locks_of_a_step_that_commits_after_it_was_given_up_end() {
    let mut bench = Bench::new(|_| {});
    bench.produce_many(1);
    let step = bench.draft_take(nat(), 1).1.unwrap();
    bench.deadlines.failed(std::time::Duration::ZERO);
    bench.pass_ms(1);
    bench.execute(Command::StepQueue(Box::new(step)));
    bench.pass_ms(1);
    bench.pass_ms(30_000);
    assert_eq!(bench.take(bob(), 1), "0x2");
}

#[test]
fn a_seek_back_that_a_repair_gave_up_is_known_by_the_next_step() {
    let mut bench = Bench::new(|_| {});
    bench.produce_many(10);
    bench.take(ann(), 10);
    bench.settle(ann(), 0..8, ACCEPT);
    let mut repaired = bench.queue().clone();
    bench.control(4, Action::Reset(Start::Offset(2)));
    let step = bench.draft_take(bob(), 3).1.unwrap();
    repaired.apply(&step, Offset(0));
    bench.commit(step);
    assert_eq!(repaired.next(), bench.queue().next());
    assert!(repaired.unfinished().eq(bench.queue().unfinished()));
}

#[test]
fn from_half_the_limit_on_fewer_records_go_together() {
    let mut bench = Bench::new(|_| {});
    bench.produce_many(20);
    let mut takes = Vec::new();
    for _ in 0..6 {
        takes.push(bench.take(ann(), 500));
        bench.step(|draft| draft.release_all(ann()));
    }
    assert_eq!(takes, ["0-19x1", "0-19x2", "0-19x3", "0-9x4", "0x5", "1x5"]);
    assert_eq!(bench.state().exhausted, 2);
}

#[test]
fn a_new_leader_releases_the_locks_of_sessions_and_exhausts_nothing() {
    let mut bench = Bench::new(|config| (config.delivery_limit, config.backoff_ms) = (1, Some(9)));
    bench.produce_many(2);
    bench.take(ann(), 1);
    bench.take(nat(), 1);
    bench.pass_ms(29_000);
    bench.deadlines = Deadlines::default();
    assert_eq!(bench.take(bob(), 2), "0x1");
    assert_eq!(bench.settle(bob(), 0..1, ACCEPT), None);
    bench.pass_ms(29_000);
    assert_eq!((bench.state().locked, bench.state().exhausted), (1, 0));
    bench.pass_ms(1_000);
    assert_eq!((bench.state().locked, bench.state().exhausted), (0, 1));
}

#[test]
fn the_back_off_doubles_up_to_its_limit_and_waits_for_a_trusted_clock() {
    let mut bench = Bench::new(|it| (it.backoff_ms, it.max_backoff_ms) = (Some(100), 300));
    bench.produce_many(1);
    assert_eq!(bench.take(nat(), 1), "0x1");
    for (pause_ms, delivery) in [(100, "0x2"), (200, "0x3"), (300, "0x4")] {
        bench.settle(nat(), 0..1, RELEASE);
        bench.pass_ms(pause_ms - 1);
        assert_eq!(bench.take(nat(), 1), "");
        assert_eq!(bench.state().obstacle(), QueueObstacle::BackingOff);
        bench.pass_ms(1);
        bench.is_clock_trusted = false;
        assert_eq!(bench.take(nat(), 1), "");
        bench.is_clock_trusted = true;
        assert_eq!(bench.take(nat(), 1), delivery);
    }
    bench.settle(nat(), 0..1, Verdict::GiveBack);
    assert_eq!(bench.take(nat(), 1), "0x4");
}

#[test]
fn a_pause_that_begins_while_the_clock_is_in_doubt_is_kept_and_ends() {
    let mut bench = Bench::new(|_| {});
    bench.produce_many(1);
    bench.take(nat(), 1);
    bench.is_clock_trusted = false;
    bench.settle(nat(), 0..1, Verdict::Release(Some(500)));
    bench.pass_ms(1_000);
    bench.is_clock_trusted = true;
    assert_eq!(bench.take(nat(), 1), "");
    bench.pass_ms(500);
    assert_eq!(bench.take(nat(), 1), "0x2");

    bench.is_clock_trusted = false;
    bench.settle(nat(), 0..1, Verdict::Release(Some(500)));
    for (time_ms, taken) in [(0, ""), (499, ""), (1, "0x3")] {
        bench.pass_ms(time_ms);
        assert_eq!(bench.take(nat(), 1), taken);
    }
}

#[test]
fn a_queue_rests_when_records_are_only_given_back_and_not_once_some_are_finished() {
    let mut bench = Bench::new(|_| {});
    bench.produce_many(2);
    for _ in 0..=100 {
        assert_eq!(bench.take(nat(), 1), "0x1");
        bench.settle(nat(), 0..1, Verdict::GiveBack);
    }
    for (time_ms, taken) in [(0, ""), (999, ""), (1, "0-1x1")] {
        bench.pass_ms(time_ms);
        assert_eq!(bench.take(nat(), 2), taken);
    }
    bench.settle(nat(), 0..1, Verdict::Accept);
    bench.settle(nat(), 1..2, Verdict::GiveBack);
    assert_eq!(bench.take(nat(), 1), "1x1");
}

#[test]
fn a_control_is_answered_with_the_start_of_its_queue() {
    let mut bench = Bench::new(|_| {});
    bench.produce_many(3);
    let answers = [
        (2, Action::Open(Start::Latest), 0),
        (3, Action::Reset(Start::Offset(9)), 3),
        (4, Action::Drop, 0),
        (5, Action::Open(Start::Latest), 3),
    ];
    for (generation, action, start) in answers {
        // The second is a repetition.
        for _ in 0..2 {
            assert_eq!(
                bench.confirm(generation, action),
                Confirmation { generation, start }
            );
        }
    }
}

#[test]
fn a_delay_counts_from_the_timestamp_or_from_the_first_sight_of_a_future_one() {
    let mut bench = Bench::new(|config| config.delay_ms = 1_000);
    bench.produce(&[
        (None, -400, None),
        (None, 9_999_999, None),
        (None, i64::MAX, None),
    ]);
    assert_eq!(bench.take(nat(), 9), "");
    bench.pass_ms(600);
    assert_eq!(bench.take(nat(), 9), "0x1");
    bench.pass_ms(400);
    assert_eq!(bench.take(nat(), 9), "1-2x1");
}

#[test]
fn a_header_delays_its_record_alone_and_a_malformed_one_is_due() {
    let mut bench = Bench::new(|config| config.delay_header = Some("due".to_owned()));
    bench.produce(&[
        (None, 0, Some("50")),
        (None, 0, Some("soon")),
        (None, 0, None),
    ]);
    assert_eq!(bench.take(nat(), 9), "1-2x1");
    bench.pass_ms(50);
    assert_eq!(bench.take(nat(), 9), "0x1");
}

#[test]
fn a_key_waits_through_retries_and_dead_letters() {
    let mut bench = Bench::new(|config| {
        (config.orders_by_key, config.dead_letter_topic) = (true, Some("dead".to_owned()));
    });
    bench.produce(&[Some("a"), Some("a"), None, None, Some("b")].map(|key| (key, 0, None)));
    assert_eq!(bench.take(nat(), 9), "0x1 2-4x1");
    bench.settle(nat(), 0..1, RELEASE);
    assert_eq!(bench.take(nat(), 9), "0x2");
    bench.settle(nat(), 0..1, Verdict::Reject("bad".into()));
    assert_eq!(bench.take(nat(), 9), "");
    let state = bench.state();
    assert_eq!(state.obstacle(), QueueObstacle::KeyBlocked);
    assert_eq!(
        (state.blocked, state.dead, state.blocking_offset),
        (1, 1, 0)
    );
    bench.post_dead_letters();
    assert_eq!(bench.take(nat(), 9), "1x1");
}

#[test]
fn order_by_key_can_be_switched_on_and_off() {
    let mut bench = Bench::new(|_| {});
    bench.produce(&[(Some("a"), 0, None); 4]);
    assert_eq!(bench.take(nat(), 1), "0x1");
    bench.config.orders_by_key = true;
    assert_eq!(bench.take(nat(), 9), "", "older records go first");
    bench.settle(nat(), 0..1, ACCEPT);
    assert_eq!(bench.take(nat(), 9), "1x1");
    bench.config.orders_by_key = false;
    assert_eq!(bench.take(nat(), 9), "2-3x1");
}

#[test]
fn switching_order_by_key_on_holds_back_only_the_keys_of_unfinished_records() {
    let mut bench = Bench::new(|config| config.delay_header = Some("due".to_owned()));
    bench.produce(&[(Some("ada"), 0, Some("500")), (Some("bob"), 0, None)]);
    assert_eq!(bench.take(nat(), 9), "1x1");
    bench.config.orders_by_key = true;
    bench.produce(&[Some("ada"), Some("bob"), Some("eve")].map(|key| (key, 0, None)));
    assert_eq!(bench.take(nat(), 9), "4x1");
    assert_eq!(bench.settle(nat(), 1..2, ACCEPT), None);
    assert_eq!(bench.take(nat(), 9), "3x1");
    bench.pass_ms(500);
    assert_eq!(bench.take(nat(), 9), "0x1");
}

#[test]
fn the_look_ahead_of_a_backlog_ends_at_its_share_of_the_memory_and_says_so() {
    let mut bench = Bench::new(|config| config.orders_by_key = true);
    bench.max_entries = 11;
    bench.produce(&[(Some("a"), 0, None); 100]);
    assert_eq!(bench.take(nat(), 9), "0x1");
    let state = bench.state();
    assert_eq!((state.blocked, state.next_offset), (10, 11));
    assert_eq!(state.obstacle(), QueueObstacle::QueueFull);
    bench.settle(nat(), 0..1, ACCEPT);
    assert_eq!(bench.take(nat(), 9), "1x1");
    assert_eq!(bench.state().next_offset, 12);
}

#[test]
fn only_the_last_delivery_of_a_record_whose_lock_has_expired_runs_alone() {
    for times_out in [false, true] {
        let mut bench = Bench::new(|config| config.delivery_limit = 3);
        bench.produce_many(1);
        bench.take(nat(), 1);
        if times_out {
            bench.pass_ms(bench.config.lock_ms.into());
        } else {
            bench.settle(nat(), 0..1, RELEASE);
        }
        for (delivery, runs_alone) in [("0x2", false), ("0x3", times_out)] {
            assert_eq!(bench.take(nat(), 1), delivery);
            assert_eq!(bench.runs_alone, runs_alone, "{delivery}");
            let decoded = State::decode(&bench.machine.snapshot()).unwrap();
            assert_eq!(decoded, *bench.machine.state());
            bench.settle(nat(), 0..1, RELEASE);
        }
    }
}

#[test]
fn only_a_native_group_backs_off_by_default() {
    let config = highwater_topic::ShareConfig::default();
    let pauses = |is_native| [1, 2, 3, 4].map(|it| config.backoff_after_ms(it, is_native));
    assert_eq!(pauses(true), [1_000, 2_000, 4_000, 8_000]);
    assert_eq!(pauses(false), [0; 4]);
}

#[test]
fn a_full_queue_stops_looking_ahead_and_still_delivers_again() {
    let mut bench = Bench::new(|it| (it.max_locks, it.backoff_ms) = (100_000, Some(1_000)));
    bench.produce_many(100_010);
    assert_eq!(bench.take(nat(), 200_000), "0-99999x1");
    bench.settle(nat(), 0..100_000, RELEASE);
    assert_eq!(bench.take(nat(), 9), "");
    assert_eq!(bench.state().obstacle(), QueueObstacle::QueueFull);
    bench.pass_ms(1_000);
    assert_eq!(bench.take(nat(), 2), "0-1x2");
}

#[test]
fn a_trim_counts_what_was_not_done_and_compaction_does_not() {
    let mut bench = Bench::new(|_| {});
    bench.produce_many(10);
    bench.take(nat(), 4);
    bench.settle(nat(), 1..2, ACCEPT);
    bench.trim(6);
    assert_eq!((bench.state().start_offset, bench.state().lost), (6, 5));
    assert_eq!(bench.take(nat(), 2), "6-7x1");
    bench.settle(nat(), 6..8, RELEASE);
    bench.remove(6);
    bench.remove(8);
    assert_eq!(bench.take(nat(), 9), "7x2 9x1");
    assert_eq!((bench.state().start_offset, bench.state().lost), (7, 5));
}

#[test]
fn a_control_counts_only_above_the_last_generation_and_open_changes_no_queue() {
    let mut bench = Bench::new(|_| {});
    bench.produce_many(10);
    bench.take(nat(), 4);
    assert_eq!(bench.control(5, Action::Open(Start::Latest)), 5);
    assert_eq!(bench.control(4, Action::Reset(Start::Latest)), 5);
    assert_eq!((bench.state().locked, bench.state().next_offset), (4, 4));
    bench.control(6, Action::Reset(Start::Offset(99)));
    assert_eq!((bench.state().locked, bench.state().next_offset), (0, 10));
    bench.control(8, Action::Drop);
    assert_eq!(bench.control(7, Action::Open(Start::EARLIEST)), 8);
    assert_eq!(bench.control(8, Action::Open(Start::EARLIEST)), 9);
    assert_eq!(bench.control(8, Action::Drop), 8);
    assert_eq!(bench.machine.state().queues.count(), 0);
}

#[test]
fn a_step_is_refused_while_its_queue_has_an_entry_in_flight_or_has_changed() {
    let mut bench = Bench::new(|_| {});
    bench.produce_many(2);
    let step = bench.draft(|draft| draft.pass(Offset(1))).1.unwrap();
    let command = Command::StepQueue(Box::new(step));
    let (entry, response) = bench.propose(command.clone()).unwrap();
    assert_eq!(response, Response::QueueStepped);
    assert_eq!(bench.propose(command.clone()), Err(Error::QueueChanged));
    bench.machine.apply(&entry.unwrap()).unwrap();
    assert_eq!(bench.propose(command), Err(Error::QueueChanged));
}

#[test]
fn a_partition_has_a_limited_number_of_queues() {
    let mut bench = Bench::new(|_| {});
    let mut open = |group: String| {
        bench.propose(Command::ControlQueue(Control {
            group: group.into(),
            generation: 2,
            is_native: false,
            action: Action::Open(Start::Latest),
        }))
    };
    (1..MAX_QUEUES).for_each(|number| drop(open(number.to_string()).unwrap()));
    assert_eq!(open("more".to_owned()), Err(Error::TooManyQueues));
    assert!(open(GROUP.to_owned()).is_ok());
}

#[test]
fn a_restored_queue_is_as_it_was_before_the_partitions_were_captured() {
    let mut bench = Bench::new(|_| {});
    bench.produce_many(5);
    bench.take(nat(), 3);
    bench.settle(nat(), 0..1, ACCEPT);
    let earlier = Arc::clone(&bench.machine.state().queues);
    bench.settle(nat(), 1..3, ACCEPT);
    let term = highwater_storage::Term(1);
    let mut point = crate::PointState::of(bench.machine.state(), term, Offset(0));
    point.set_queues(&earlier);
    let snapshot = point.restored(&[], None).unwrap().snapshot;
    bench.machine = crate::PartitionMachine::new(&snapshot, crate::Limits::default()).unwrap();
    assert_eq!(bench.take(nat(), 9), "1-2x2 3-4x1");
}

#[test]
fn the_sizes_of_segments_leave_the_events_out() {
    let mut events = EventBytes::default();
    (0..1_000).for_each(|_| events.add(Offset(20), 1_000));
    let segment = |base, next, bytes| SegmentInfo {
        base_offset: Offset(base),
        next_offset: Offset(next),
        bytes,
        first_index: RaftIndex(1),
        next_index: RaftIndex(1),
        max_timestamp_ms: 0,
        sealed: true,
    };
    let mut segments = [
        segment(0, 10, 500_000),
        segment(10, 20, 900_000),
        segment(20, 20, 500_000),
        segment(20, 30, 600_000),
        segment(30, 40, 500_000),
    ];
    events.leave_out(&mut segments);
    let from = |at: usize| segments[at..].iter().map(|it| it.bytes).sum::<u64>();
    assert_eq!((from(0), from(1)), (2_000_000, 1_500_000));
    assert!((480_000..=500_000).contains(&from(4)), "{}", from(4));
}

#[test]
fn a_snapshot_with_a_queue_keeps_its_bytes() {
    let mut bench = Bench::new(|config| {
        (config.orders_by_key, config.dead_letter_topic) = (true, Some("dead".to_owned()));
    });
    bench.produce(&[Some("a"), Some("a"), None, None].map(|key| (key, 0, None)));
    bench.take(nat(), 9);
    bench.settle(nat(), 2..3, Verdict::Release(Some(7)));
    bench.settle(nat(), 3..4, Verdict::Reject("no".into()));
    let snapshot = bench.machine.snapshot();
    let hex = String::from_iter(snapshot.iter().map(|byte| format!("{byte:02x}")));
    assert_eq!(hex, include_str!("tests/snapshot.hex").trim());
    assert_eq!(State::decode(&snapshot).unwrap(), *bench.machine.state());
}
