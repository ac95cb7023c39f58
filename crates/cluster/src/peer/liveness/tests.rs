use super::*;

const A: BrokerId = BrokerId(1);
const B: BrokerId = BrokerId(2);
const LIMITS: Limits = Limits {
    interval_ms: 100,
    missed: 3,
    stall_ms: 5000,
};

/// Two brokers and the time; heartbeats arrive at once unless the way is cut.
struct Pair {
    a: Liveness,
    b: Liveness,
    b_run: u64,
    b_pulse: Pulse,
    now_ms: u64,
    a_to_b: bool,
    b_to_a: bool,
}

impl Pair {
    fn new() -> Self {
        let mut pair = Self {
            a: Liveness::new(10, LIMITS),
            b: Liveness::new(20, LIMITS),
            b_run: 20,
            b_pulse: Pulse::default(),
            now_ms: 0,
            a_to_b: true,
            b_to_a: true,
        };
        pair.a.set_others(&[B]);
        pair.b.set_others(&[A]);
        pair
    }

    /// One that is up.
    fn up() -> Self {
        let mut pair = Self::new();
        assert_eq!(pair.intervals(3), [Change::Up(B)]);
        pair
    }

    /// What A sees change in so many intervals.
    fn intervals(&mut self, count: u32) -> Vec<Change> {
        let mut changes = Vec::new();
        for _ in 0..count {
            self.now_ms += 100;
            let (beats, changed) = self.a.tick(&Pulse::default(), self.now_ms);
            changes.extend(changed);
            for (_, beat) in beats {
                if self.a_to_b {
                    self.b.heard(A, 10, beat, self.now_ms);
                }
            }
            for (_, beat) in self.b.tick(&self.b_pulse, self.now_ms).0 {
                if self.b_to_a {
                    changes.extend(self.a.heard(B, self.b_run, beat, self.now_ms));
                }
            }
        }
        changes
    }
}

#[test]
fn two_brokers_that_hear_each_other_are_up_within_three_intervals_and_stay_so() {
    let mut pair = Pair::up();
    assert_eq!(pair.intervals(1000), []);
    assert_eq!(pair.a.up().collect::<Vec<_>>(), [B]);
}

#[test]
fn a_broker_that_is_about_to_stop_is_up_and_says_so() {
    let mut pair = Pair::up();
    assert!(!pair.a.is_leaving(B));
    pair.b_pulse.is_leaving = true;
    assert_eq!(pair.intervals(1), []);
    assert!(pair.a.is_leaving(B));
    // A new run of the broker is not leaving.
    pair.b_pulse.is_leaving = false;
    pair.b_run += 1;
    pair.intervals(3);
    assert!(!pair.a.is_leaving(B));
}

#[test]
fn a_stop_is_known_once_its_heartbeat_is_answered() {
    let mut pair = Pair::up();
    pair.b_pulse.is_stopping = true;
    pair.b_to_a = false;
    pair.intervals(1);
    pair.b_to_a = true;
    pair.intervals(1);
    assert!(pair.a.stopping().eq([B]) && !pair.b.is_stop_known());
    pair.intervals(1);
    assert!(pair.b.is_stop_known());

    pair.b_pulse.is_stopping = false;
    pair.b_run += 1;
    pair.intervals(1);
    assert_eq!(pair.a.stopping().next(), None);
}

#[test]
fn a_stop_awaits_no_answer_of_a_broker_that_is_down_or_stops_too() {
    assert!(Pair::new().a.is_stop_known());

    let mut pair = Pair::up();
    pair.b_pulse.is_stopping = true;
    pair.intervals(1);
    assert!(!pair.a.is_stop_known(), "B waits to be told");
    pair.a.tick(&pair.b_pulse, pair.now_ms + 100);
    assert!(pair.a.is_stop_known());
}

#[test]
fn three_short_runs_in_a_row_are_a_crash_loop_until_one_lasts() {
    let mut pair = Pair::up();
    pair.intervals(700);
    let loops_after_restart = |pair: &mut Pair| {
        pair.b_run += 1;
        pair.intervals(50);
        pair.a.crash_loop_ms(B)
    };
    let seen = [(); 5].map(|()| loops_after_restart(&mut pair));
    assert_eq!(seen, [0, 0, 0, 15_000, 20_000]);
    pair.b_to_a = false;
    pair.intervals(10);
    assert_eq!(pair.a.crash_loop_ms(B), 25_900);
    pair.b_to_a = true;
    pair.intervals(600);
    assert_eq!(pair.a.crash_loop_ms(B), 0);
    assert_eq!(loops_after_restart(&mut pair), 0);
}

#[test]
fn a_broker_without_room_is_up_and_says_so() {
    let mut pair = Pair::up();
    for is_full in [true, false] {
        pair.b_pulse.is_full = is_full;
        assert_eq!(pair.intervals(1), []);
        assert_eq!(
            (pair.a.is_full(B), pair.a.is_leaving(B)),
            (is_full, is_full)
        );
    }
}

#[test]
fn a_broker_is_down_after_three_heartbeats_are_missed() {
    let mut pair = Pair::up();
    pair.b_to_a = false;
    assert_eq!(pair.intervals(3), []);
    assert_eq!(pair.intervals(1), [Change::Down(B, Cause::Silent)]);
    assert_eq!(pair.intervals(100), []);
    pair.b_to_a = true;
    assert_eq!(pair.intervals(2), [Change::Up(B)]);
}

#[test]
fn a_broker_that_is_down_is_missing_with_the_cause_and_since_when() {
    let mut pair = Pair::up();
    assert_eq!(pair.a.missing(pair.now_ms), []);
    let heard_at_ms = pair.now_ms;
    pair.b_to_a = false;
    pair.intervals(10);
    let unheard_ms = pair.now_ms - heard_at_ms;
    let missing = pair.a.missing(pair.now_ms);
    assert_eq!(missing, [(B, Cause::Silent, unheard_ms)]);
    let never_heard = Pair::new().a.missing(700);
    assert_eq!(never_heard, [(B, Cause::Silent, 700)]);
}

#[test]
fn a_broker_that_does_not_hear_us_is_down_though_it_is_heard() {
    let mut pair = Pair::up();
    pair.a_to_b = false;
    assert_eq!(pair.intervals(3), []);
    assert_eq!(pair.intervals(2), [Change::Down(B, Cause::Deaf)]);
    pair.a_to_b = true;
    assert_eq!(pair.intervals(3), [Change::Up(B)]);
}

#[test]
fn a_broker_that_answered_late_and_then_died_is_silent_and_not_deaf() {
    let mut pair = Pair::up();
    pair.a_to_b = false;
    assert_eq!(pair.intervals(2), []);
    pair.b_to_a = false;
    assert_eq!(pair.intervals(3), [Change::Down(B, Cause::Silent)]);
}

#[test]
fn a_link_that_never_worked_in_one_direction_is_never_up() {
    let mut pair = Pair::new();
    pair.a_to_b = false;
    assert_eq!(pair.intervals(100), []);
}

#[test]
fn a_restart_is_noticed_however_fast_it_was() {
    let mut pair = Pair::up();
    pair.b = Liveness::new(21, LIMITS);
    pair.b.set_others(&[A]);
    pair.b_run = 21;
    let down = Change::Down(B, Cause::Restarted);
    assert_eq!(pair.intervals(4), [down, Change::Up(B)]);
}

#[test]
fn what_was_said_to_an_earlier_run_of_ours_is_no_answer() {
    let mut a = Liveness::new(11, LIMITS);
    a.set_others(&[B]);
    let beat = |count| Heartbeat {
        count,
        heard_run_id: 10,
        heard_count: 1,
        ..Heartbeat::default()
    };
    for count in 1..10 {
        assert_eq!(a.tick(&Pulse::default(), count * 100).1, []);
        assert_eq!(a.heard(B, 20, beat(count), count * 100), None);
    }
}

#[test]
fn a_disk_that_finishes_no_sync_takes_its_broker_down() {
    let mut pair = Pair::up();
    pair.b_pulse.sync_age_ms = 5000;
    assert_eq!(pair.intervals(2), []);
    pair.b_pulse.sync_age_ms = 5001;
    assert_eq!(pair.intervals(2), [Change::Down(B, Cause::DiskStalled)]);
    pair.b_pulse.sync_age_ms = 0;
    assert_eq!(pair.intervals(2), [Change::Up(B)]);
}

#[test]
fn a_shard_that_stands_still_takes_its_broker_down_unless_it_rests() {
    let mut pair = Pair::up();
    let shard = |turns, is_ticking| ShardPulse { turns, is_ticking };
    pair.b_pulse.shards = vec![shard(9, true), shard(5, false)];
    assert_eq!(pair.intervals(51), []);
    assert_eq!(pair.intervals(2), [Change::Down(B, Cause::ShardStalled)]);
    pair.b_pulse.shards = vec![shard(10, true), shard(5, false)];
    assert_eq!(pair.intervals(2), [Change::Up(B)]);
}

#[test]
fn a_stall_is_an_outage_while_it_is_reported_and_no_silence() {
    let mut pair = Pair::up();
    let times = |pair: &Pair| (pair.a.outage_ms(B), pair.a.silence_ms(B));
    for (sync_age_ms, outage_ms) in [(5000, 0), (900_000, 900_000), (0, 0), (6000, 6000)] {
        pair.b_pulse.sync_age_ms = sync_age_ms;
        pair.intervals(2);
        assert_eq!(times(&pair), (outage_ms, 0));
    }
    pair.b_to_a = false;
    pair.intervals(10);
    assert_eq!(times(&pair), (1000, 1000));
    let (turns, is_ticking) = (9, true);
    pair.b_pulse.shards = vec![ShardPulse { turns, is_ticking }];
    pair.b_to_a = true;
    pair.intervals(101);
    assert_eq!(times(&pair), (10_000, 0));
}

#[test]
fn a_pause_of_our_own_takes_nobody_down() {
    let mut pair = Pair::up();
    pair.now_ms += 60_000;
    assert_eq!(pair.intervals(10), []);
}

#[test]
fn silence_counts_what_others_hear_and_not_our_own_pauses() {
    const C: BrokerId = BrokerId(3);
    let mut pair = Pair::up();
    for (one, other) in [(&mut pair.a, B), (&mut pair.b, A)] {
        one.set_others(&[other, C]);
    }
    // No broker has ever heard C: its silence counts from the next tick.
    pair.intervals(11);
    assert_eq!(pair.a.silence_ms(C), 1000);
    assert_eq!(pair.a.silence_ms(B), 0);
    assert_eq!(pair.a.silence_ms(BrokerId(9)), 0);
    // B hears it and A does not.
    let beat = |count| Heartbeat {
        count,
        ..Heartbeat::default()
    };
    pair.b.heard(C, 30, beat(1), pair.now_ms);
    pair.intervals(3);
    assert!(!pair.a.up().any(|broker| broker == C));
    assert!(pair.a.silence_ms(C) <= 100);
    // Then no broker hears C. A pause of A does not count as silence of C.
    pair.intervals(10);
    let before_ms = pair.a.silence_ms(C);
    assert!((600..=1000).contains(&before_ms), "{before_ms}");
    pair.now_ms += 60_000;
    assert_eq!(pair.a.silence_ms(C), before_ms);
    pair.intervals(1);
    assert_eq!(pair.a.silence_ms(C), before_ms + 100);
}

#[test]
fn heartbeats_that_were_overtaken_or_of_nobody_change_nothing() {
    let mut pair = Pair::up();
    let old = Heartbeat::default();
    assert_eq!(pair.a.heard(B, 20, old.clone(), pair.now_ms), None);
    assert_eq!(pair.a.heard(BrokerId(9), 1, old, pair.now_ms), None);
    assert_eq!(pair.intervals(10), []);
}

#[test]
fn a_broker_that_is_removed_is_down() {
    let mut pair = Pair::up();
    assert_eq!(pair.a.set_others(&[]), [Change::Down(B, Cause::Gone)]);
    assert_eq!(pair.a.tick(&Pulse::default(), 0).0, []);
}
