//! Watermarks, lateness and timers.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use highwater_streams::aggregate::sum;
use highwater_streams::{
    Aggregate, App, Context, LateReason, Process, Session, Sliding, Time, Tumbling, Windowed, at,
};

use crate::fixture::{Fixture, Texts, clock, minutes, patient, seconds, show};

fn per_minute(events: Texts) -> Texts {
    events.window(Tumbling::of(minutes(1))).count().map(show)
}

fn moved_per_minute(events: Texts) -> Texts {
    per_minute(events.key_by(String::clone))
}

#[test]
fn the_last_window_of_a_live_stream_answers_without_further_events() {
    let test = Fixture::new(moved_per_minute).with(|driver| driver.partitions(4));
    test.send("x", "10:00:30");
    test.restart();
    test.driver.advance_clock(seconds(30));
    assert!(test.take().is_empty());
    test.driver.advance_clock(seconds(1));
    assert_eq!(test.take(), ["10:00:00-10:01:00 1"]);
}

#[test]
fn in_a_replay_empty_partitions_do_not_count_and_time_ignores_the_clock() {
    let test = Fixture::new(moved_per_minute).with(|driver| driver.partitions(4));
    test.driver.set_clock(at("2026-01-01T00:00Z"));
    test.send("x", "10:00");
    test.send("x", "10:01");
    assert!(test.take().is_empty());
    test.driver.advance_clock(minutes(60));
    assert_eq!(test.take(), ["10:00:00-10:01:00 1"]);
    assert_eq!(test.finish(), ["10:01:00-10:02:00 1"]);
}

#[test]
fn an_event_far_ahead_of_the_clock_makes_nobody_late() {
    let test = Fixture::new(per_minute);
    test.driver.set_clock(at("10:00"));
    test.send("x", "12:00");
    test.send("x", "10:00");
    assert_eq!(
        test.finish(),
        ["10:00:00-10:01:00 1", "12:00:00-12:01:00 1"]
    );
}

#[test]
fn lateness_does_not_depend_on_batches_or_commits() {
    for build in [per_minute, moved_per_minute] {
        let test = Fixture::new(build);
        for time in ["10:00", "10:01:30", "10:00:59", "10:01:10"] {
            test.send("x", time);
        }
        // All four are read again together.
        test.driver.crash();
        assert_eq!(
            test.finish(),
            ["10:00:00-10:01:00 1", "10:01:00-10:02:00 2"]
        );
        assert_eq!(test.driver.late().len(), 1);
    }
}

#[test]
fn an_event_that_misses_some_sliding_windows_is_reported_once() {
    let test = Fixture::new(|events| {
        let windows = events.window(Sliding::of(minutes(3), minutes(1)));
        let late = windows.late();
        windows.count();
        windows.count().named("second");
        late.map(|late| (late.reason, late.watermark))
    });
    test.send("x", "10:02");
    test.send("x", "10:00");
    assert_eq!(
        test.finish(),
        [(LateReason::SomeWindowsClosed, at("10:02"))]
    );
    assert_eq!(test.driver.late(), []);
}

#[test]
fn an_old_event_is_late_only_if_no_open_session_takes_it() {
    let test = Fixture::new(|events| {
        events
            .window(Session::with_gap(minutes(5)))
            .count()
            .map(show)
    });
    for time in ["10:10", "10:14", "10:18", "10:06", "10:01"] {
        test.send("x", time);
    }
    assert_eq!(test.finish(), ["10:06:00-10:23:00 4"]);
    assert_eq!(test.driver.late().len(), 1);
}

#[test]
fn changed_windows_answer_early() {
    for windows in [Tumbling::of(minutes(1)), Session::with_gap(minutes(1))] {
        let test =
            Fixture::new(|events| events.window(windows.early(seconds(1))).count().map(show));
        test.send("x", "10:00");
        test.restart();
        test.driver.advance_clock(seconds(1));
        test.driver.advance_clock(seconds(1));
        assert_eq!(
            test.finish(),
            ["10:00:00-10:01:00 1 so far", "10:00:00-10:01:00 1"]
        );
    }
}

#[test]
fn late_events_correct_a_result_until_it_is_final() {
    for windows in [Tumbling::of(minutes(1)), Session::with_gap(minutes(1))] {
        let windows = windows.allowed_lateness(minutes(5));
        let test = Fixture::new(|events| events.window(windows).count().map(show));
        test.send("x", "10:00");
        test.watermark("in", "10:00:59");
        assert_eq!(test.take(), [""; 0]);
        test.restart();
        test.watermark("in", "10:01");
        assert_eq!(test.take(), ["10:00:00-10:01:00 1 so far"]);
        test.restart();
        test.send("x", "10:00");
        assert_eq!(test.take(), ["10:00:00-10:01:00 2 so far"]);
        test.watermark("in", "10:06");
        test.send("x", "10:00");
        assert_eq!(test.finish(), ["10:00:00-10:01:00 2"]);
        assert_eq!(test.driver.late().len(), 1);
    }
}

#[test]
fn results_of_many_windows_with_grace_are_not_late_for_the_next_window() {
    let test = Fixture::new(|events| {
        events
            .flat_map(|count| 0..count.parse::<u32>().unwrap())
            .key_by(|n| *n)
            .window(Tumbling::of(minutes(1)).grace(minutes(1)))
            .count()
            .key_by(|_| "all".to_owned())
            .window(Tumbling::of(minutes(1)))
            .aggregate(sum(|window: &Windowed<u64>| window.value))
            .named("total")
            .map(show)
    });
    for (count, time) in [
        ("5000", "10:00"),
        ("0", "10:01:30"),
        ("1", "10:00"),
        ("0", "10:02"),
    ] {
        test.send(count, time);
        test.driver.commit();
    }
    assert_eq!(test.take(), ["10:00:00-10:01:00 5001"]);
}

#[test]
fn a_stream_can_be_merged_with_its_own_repartitioned_results() {
    let test = Fixture::new(|events| events.merge(&moved_per_minute(events.clone())));
    test.send("x", "10:00");
    test.send("y", "10:01");
    assert_eq!(test.take(), ["x", "y", "10:00:00-10:01:00 1"]);
}

/// Reports each minute that passes without an event.
struct Silence;

impl Process<String, String> for Silence {
    type State = Time;
    type Out = String;

    fn on_event(
        &self,
        _: &String,
        _: String,
        due: &mut Option<Time>,
        context: &mut Context<'_, String>,
    ) {
        context.wake_at(*due.insert(context.time() + minutes(1)));
    }

    fn on_timer(&self, key: &String, due: &mut Option<Time>, context: &mut Context<'_, String>) {
        if *due == Some(context.time()) {
            context.emit(format!("{key} {}", clock(context.time())));
            self.on_event(key, String::new(), due, context);
        }
    }
}

#[test]
fn timers_survive_a_crash_fire_between_events_and_end_with_the_input() {
    let test = Fixture::new(|events| events.process(Silence));
    test.send_to("in", "a", "", "10:00");
    test.restart();
    test.send_to("in", "b", "", "10:02:10");
    test.send_to("in", "a", "", "10:02:20");
    test.driver.crash();
    assert_eq!(test.take(), ["a 10:01:00", "a 10:02:00"]);
    assert_eq!(test.finish(), ["b 10:03:10", "a 10:03:20"]);
}

#[test]
fn timers_fire_between_the_events_that_another_step_passes_on() {
    let befores: [fn(Texts) -> Texts; 3] = [
        |events| events.sort_by_time(),
        |events| events.deduplicate(seconds(1)),
        |events| events.window(Tumbling::of(seconds(1))).count().map(show),
    ];
    for before in befores {
        let test = Fixture::new(|events| before(events).process(Silence));
        for (key, time) in [("a", "10:00"), ("b", "10:01:10"), ("a", "10:01:20")] {
            test.send_to("in", key, "", time);
        }
        test.send_to("in", "b", "", "10:01:30");
        test.driver.crash();
        assert_eq!(test.take().concat().get(..10), Some("a 10:01:00"));
    }
}

/// Sorts events of which none is released before the input ends.
fn sorted_at_the_end(app: &App) -> Texts {
    app.stream(&patient("in").disorder(minutes(24 * 60)))
        .sort_by_time()
}

#[test]
fn timers_fire_between_the_events_that_are_released_at_once() {
    let test = Fixture::of(|app| sorted_at_the_end(app).process(Silence));
    test.send("", "10:01:30");
    test.send("", "10:00");
    assert_eq!(test.finish(), ["k 10:01:00", "k 10:02:30"]);
}

/// More than one pass through the steps may make.
const CROWD: usize = 4500;

#[test]
fn timers_fire_between_the_events_that_a_bounded_run_releases_in_parts() {
    let betweens: [fn(&App, Texts) -> Texts; 4] = [
        |_, events| events.map(|it| it),
        |_, events| events.deduplicate(seconds(1)),
        |_, events| (events.process(Watermarks).named("first")).map(|it| it.to_string()),
        |app, events| events.with_table(&app.table(&patient("rows")), |it, _| Some(it)),
    ];
    for between in betweens {
        let test = Fixture::of(|app| between(app, sorted_at_the_end(app)).process(Silence));
        test.send("", "10:00");
        (0..CROWD).for_each(|_| test.send("", "10:01:30"));
        assert_eq!(test.finish(), ["k 10:01:00", "k 10:02:30"]);
    }
}

/// Gives the watermark that each event meets.
struct Watermarks;

impl<V> Process<String, V> for Watermarks {
    type State = ();
    type Out = i64;

    fn on_event(&self, _: &String, _: V, _: &mut Option<()>, context: &mut Context<'_, i64>) {
        context.emit(context.watermark().as_millis());
    }
}

#[test]
fn the_watermark_does_not_fall_between_the_held_changes_of_a_bounded_run() {
    let test = Fixture::of(|app| {
        let rows = app.stream(&patient("in").disorder(minutes(60))).latest();
        let changes = rows.at_most_every(minutes(5)).changes();
        changes.process(Watermarks)
    });
    (0..CROWD).for_each(|key| test.send_to("in", &key.to_string(), "", "10:01"));
    test.driver.commit();
    test.send("", "10:00");
    let watermarks = test.finish();
    assert_eq!(watermarks.len(), CROWD + 1);
    assert!(watermarks.is_sorted());
}

/// Numbers its results, so that the next step can tell how many were made at once.
#[derive(Clone, Default)]
struct Numbering(Arc<AtomicUsize>);

impl Numbering {
    fn next(&self) -> usize {
        self.0.fetch_add(1, Ordering::Relaxed)
    }

    fn made_since(&self, number: usize) -> usize {
        self.0.load(Ordering::Relaxed) - number
    }
}

impl Aggregate<String> for Numbering {
    type State = ();
    type Output = usize;

    fn start(&self) {}
    fn add(&self, _: &mut (), _: &String, _: Time) {}
    fn merge(&self, _: &mut (), _: ()) {}
    fn finish(&self, _: &()) -> usize {
        self.next()
    }
}

fn assert_in_parts(made_at_once: &[usize]) {
    assert_eq!(made_at_once.len(), CROWD);
    assert!(made_at_once.iter().all(|made| *made < CROWD));
}

#[test]
fn provisional_results_of_many_windows_come_in_parts() {
    for windows in [
        Tumbling::of(minutes(1)).allowed_lateness(minutes(60)),
        Session::with_gap(minutes(60)).early(minutes(1)),
    ] {
        let numbering = Numbering::default();
        let test = Fixture::new(|events| {
            let keys = events.flat_map(|_| (0..CROWD).map(|key| key.to_string()));
            let windows = keys.key_by(String::clone).window(windows);
            let results = windows.aggregate(numbering.clone());
            results.map(move |result| numbering.made_since(result.value))
        });
        test.send("", "10:00");
        test.driver.advance_clock(minutes(2));
        assert_in_parts(&test.take());
    }
}

impl Process<String, String> for Numbering {
    type State = ();
    type Out = usize;

    fn on_event(
        &self,
        _: &String,
        value: String,
        _: &mut Option<()>,
        context: &mut Context<'_, usize>,
    ) {
        for millis in (1..).take(CROWD).filter(|_| value == "set") {
            context.wake_at(context.time() + Duration::from_millis(millis));
        }
    }

    fn on_timer(&self, _: &String, _: &mut Option<()>, context: &mut Context<'_, usize>) {
        context.emit(self.next());
    }
}

#[test]
fn many_timers_between_two_events_of_a_chunk_fire_in_parts() {
    let numbering = Numbering::default();
    let test = Fixture::new(|events| {
        let numbers = events.process(numbering.clone());
        numbers.map(move |number| numbering.made_since(number))
    });
    test.send("set", "10:00");
    test.driver.commit();
    test.send("", "10:01");
    test.send("", "10:01");
    // Both events are read again, in one chunk.
    test.driver.crash();
    assert_in_parts(&test.take());
}

/// Keeps 100 KB for each key, and wakes it at 10:01.
struct Heavy(Numbering);

impl Process<String, String> for Heavy {
    type State = String;
    type Out = usize;

    fn on_event(
        &self,
        _: &String,
        value: String,
        state: &mut Option<String>,
        context: &mut Context<'_, usize>,
    ) {
        *state = Some(value.repeat(100_000));
        context.wake_at(at("10:01"));
    }

    fn on_timer(&self, _: &String, _: &mut Option<String>, context: &mut Context<'_, usize>) {
        context.emit(self.0.next());
    }
}

#[test]
fn timers_of_large_entries_fire_in_small_parts() {
    let numbering = Numbering::default();
    let test = Fixture::new(|events| {
        let numbers = events.process(Heavy(numbering.clone()));
        numbers.map(move |number| numbering.made_since(number))
    });
    for key in 0..50 {
        test.send_to("in", &key.to_string(), "x", "10:00");
    }
    test.restart();
    test.watermark("in", "10:02");
    let made_at_once = test.take();
    assert_eq!(made_at_once.len(), 50);
    assert!(made_at_once.iter().all(|made| *made < 50));
}

/// Wakes each second from the event `set` on.
struct Ticking(Numbering);

impl Process<String, String> for Ticking {
    type State = ();
    type Out = usize;

    fn on_event(
        &self,
        _: &String,
        value: String,
        _: &mut Option<()>,
        context: &mut Context<'_, usize>,
    ) {
        if value == "set" {
            context.wake_at(context.time() + seconds(1));
        }
    }

    fn on_timer(&self, _: &String, _: &mut Option<()>, context: &mut Context<'_, usize>) {
        context.emit(self.0.next());
        context.wake_at(context.time() + seconds(1));
    }
}

#[test]
fn a_repeating_timer_crosses_a_gap_between_two_events_in_parts() {
    for is_sorted in [false, true] {
        let numbering = Numbering::default();
        let test = Fixture::new(|mut events| {
            if is_sorted {
                events = events.sort_by_time();
            }
            let numbers = events.process(Ticking(numbering.clone()));
            numbers.map(move |number| numbering.made_since(number))
        });
        test.send("set", "10:00");
        test.driver.commit();
        test.send("", "11:15");
        test.send("", "11:15:00.001");
        test.driver.crash();
        assert_in_parts(&test.take());
    }
}

#[test]
fn a_timer_repeats_up_to_the_newest_event_that_the_end_of_the_input_releases() {
    for is_repartitioned in [false, true] {
        let test = Fixture::of(|app| {
            let mut events = sorted_at_the_end(app);
            if is_repartitioned {
                events = events.key_by(|_| "all".to_owned());
            }
            events.process(Ticking(Numbering::default()))
        });
        test.send("set", "10:00");
        test.send("", "11:15");
        // The one that is still set fires as the input ends.
        assert_eq!(test.finish().len(), 75 * 60 + 1);
    }
}

#[test]
fn a_chunk_is_short_where_an_event_has_many_windows() {
    let numbering = Numbering::default();
    let test = Fixture::new(|events| {
        events
            .window(Sliding::of(seconds(1024), seconds(1)))
            .count();
        let counter = numbering.clone();
        let numbers = events.map(move |_| counter.next());
        numbers.map(move |number| numbering.made_since(number))
    });
    for _ in 0..70 {
        test.send("", "10:00");
    }
    test.driver.crash();
    assert_eq!(test.take().into_iter().max(), Some(64));
}
