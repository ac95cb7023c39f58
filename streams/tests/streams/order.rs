//! The order in which operators take events, and the events that wait for their turn.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use highwater_streams::{
    Aggregate, App, Stored, Table, TestDriver, Time, Topic, Tumbling, Value, at,
};
use serde::{Deserialize, Serialize};

use crate::fixture::{Fixture, Texts, minutes, patient, seconds};

/// The events of the topics `one` and `other`.
fn merged(app: &App) -> Texts {
    let one = app.stream(&patient("one"));
    one.merge(&app.stream(&patient("other")))
}

fn concatenate(all: String, next: String) -> String {
    all + &next
}

fn last_row(test: &Fixture<Option<String>>) -> String {
    test.take().pop().flatten().unwrap()
}

#[test]
fn an_operator_takes_events_by_time_unless_it_goes_by_their_arrival() {
    for (goes_by_arrival, expected) in [(false, "abc"), (true, "bca")] {
        let test = Fixture::of(|app| {
            let rows = merged(app).reduce(concatenate);
            if goes_by_arrival {
                rows.in_arrival_order();
            }
            rows.changes()
        });
        test.send_to("one", "k", "b", "10:01");
        test.send_to("one", "k", "c", "10:02");
        test.send_to("other", "k", "a", "10:00");
        assert_eq!(last_row(&test), expected);
        assert_eq!(test.driver.stragglers(), 0);
    }
}

#[test]
fn a_partition_keeps_its_order_whatever_its_times() {
    let test = Fixture::of(|app| merged(app).reduce(concatenate).changes());
    test.send_to("one", "k", "b", "10:05");
    test.send_to("one", "k", "c", "10:00");
    test.send_to("other", "k", "a", "10:04");
    test.send_to("other", "k", "d", "10:06");
    assert_eq!(last_row(&test), "abcd");
}

#[test]
#[should_panic = "`in_arrival_order` must directly follow an operator that works by key"]
fn a_stateless_operator_has_no_order_to_give_up() {
    Fixture::new(|events| events.map(|it| it).in_arrival_order()).take();
}

#[test]
#[should_panic = "does not sort by event time, and follows `sort_by_time`"]
fn a_sort_cannot_go_by_arrival() {
    Fixture::new(|events| events.sort_by_time().in_arrival_order()).take();
}

#[test]
fn a_straggler_is_handled_at_once_and_counted_once() {
    let test = Fixture::of(|app| merged(app).reduce(concatenate).changes());
    test.send_to("one", "k", "b", "10:01");
    test.restart();
    test.send_to("other", "k", "a", "10:00");
    test.driver.crash();
    assert_eq!(last_row(&test), "ba");
    assert_eq!(test.driver.stragglers(), 1);
    test.send_to("other", "k", "c", "10:02");
    assert_eq!(last_row(&test), "bac");
    assert_eq!(test.driver.stragglers(), 1);
}

/// Sends `w`, and after a restart three stragglers.
fn send_stragglers<W: Value + Stored>(test: &Fixture<W>) {
    test.send_to("one", "k", "w", "10:05");
    test.restart();
    for value in ["x", "y", "z"] {
        test.send_to("other", "k", value, "10:00");
    }
}

fn with_count(events: &Texts, counts: &Table<String, u64>) -> Texts {
    events.with_table(counts, |value, count| Some(format!("{value}={}", count?)))
}

#[test]
fn each_straggler_finds_the_change_that_it_has_caused_and_no_later_one() {
    let test = Fixture::of(|app| {
        let events = merged(app);
        with_count(&events.deduplicate(Duration::ZERO), &events.count())
    });
    send_stragglers(&test);
    assert_eq!(test.take(), ["w=1", "x=2", "y=3", "z=4"]);
    assert_eq!(test.driver.stragglers(), 3);
}

#[test]
fn a_straggler_waits_for_its_change_while_another_operator_holds_that() {
    let test = Fixture::of(|app| {
        let events = merged(app);
        // This table holds the join back until its watermark moves.
        let slow = app.stream(&patient("slow")).sort_by_time().latest();
        let counts = events.count().outer_join(&slow, |count, _| count.copied());
        with_count(&events, &counts)
    });
    send_stragglers(&test);
    test.restart();
    assert_eq!(test.take(), [""; 0]);
    test.send_to("slow", "k", "row", "10:06");
    assert_eq!(test.take(), ["w=1", "x=2", "y=3", "z=4"]);
    assert_eq!(test.driver.stragglers(), 3);
}

#[test]
fn a_straggler_that_is_moved_for_a_lookup_is_on_time_for_its_window() {
    let test = Fixture::of(|app| {
        let events = merged(app);
        with_count(&events, &events.count()).to(&Topic::text("counts"));
        let windows = events.window(Tumbling::of(minutes(1)));
        windows.reduce(concatenate).map(|window| window.value)
    });
    send_stragglers(&test);
    test.send_to("other", "k", "!", "10:02");
    assert_eq!(test.take(), ["xyz"]);
    assert!(test.driver.late().is_empty());
}

#[test]
fn a_slower_partition_does_not_save_a_late_event() {
    let test = Fixture::of(|app| merged(app).window(Tumbling::of(minutes(1))).count());
    test.send_to("other", "k", "on time", "10:00");
    test.send_to("one", "k", "on time", "10:05");
    test.send_to("one", "k", "late", "10:00");
    let counts = test.finish().into_iter().map(|window| window.value);
    assert_eq!(Vec::from_iter(counts), [1, 1]);
    let [late] = test.driver.late().try_into().unwrap();
    assert_eq!(late.value.unwrap(), "late");
    assert_eq!(test.driver.stragglers(), 0);
}

#[test]
fn an_event_that_only_the_clock_has_made_late_is_a_straggler() {
    let test = Fixture::new(|events| events.window(Tumbling::of(minutes(1))).count());
    test.send("on time", "10:00");
    test.driver.advance_clock(minutes(2));
    test.send("delayed", "10:00:30");
    assert_eq!(test.driver.late().len(), 1);
    assert_eq!(test.driver.stragglers(), 1);
}

/// A count that shows how many events it has taken so far.
struct Counting {
    commutes: bool,
    taken: Arc<AtomicUsize>,
}

impl Aggregate<String> for Counting {
    type State = u64;
    type Output = u64;

    fn start(&self) -> u64 {
        0
    }
    fn add(&self, count: &mut u64, _: &String, _: Time) {
        self.taken.fetch_add(1, Relaxed);
        *count += 1;
    }
    fn merge(&self, count: &mut u64, later: u64) {
        *count += later;
    }
    fn finish(&self, count: &u64) -> u64 {
        *count
    }
    fn commutes(&self) -> bool {
        self.commutes
    }
}

#[test]
fn an_aggregate_that_commutes_waits_only_if_its_changes_are_used() {
    for (commutes, has_changes_used, taken_at_once) in
        [(true, false, 1), (true, true, 0), (false, false, 0)]
    {
        let app = App::new("app");
        let out = Topic::json("out");
        let taken = Arc::new(AtomicUsize::new(0));
        let counts = merged(&app).aggregate(Counting {
            commutes,
            taken: Arc::clone(&taken),
        });
        counts.to(&out);
        if has_changes_used {
            counts.changes().to(&Topic::json("changes"));
        }
        let test = app.test();
        let input = test.input(&patient("one"));
        input.send("k".into(), "x".into(), at("10:00"));
        assert_eq!(taken.load(Relaxed), taken_at_once);
        assert_eq!(test.output(&out).take(), [("k".to_owned(), 1)]);
    }
}

#[test]
fn the_driver_gives_results_beside_quiet_partitions_without_waiting() {
    type Setting = fn(Topic<String, String>) -> Topic<String, String>;
    let settings: [Setting; 6] = [
        |topic| topic,
        |topic| topic.max_delay(seconds(30)),
        |topic| topic.max_delay(Duration::MAX),
        |topic| topic.disorder(minutes(60)),
        Topic::ingestion_time,
        Topic::processing_time,
    ];
    for (index, set) in settings.into_iter().enumerate() {
        let test = Fixture::of(|app| {
            let rows = app.table(&set(Topic::text("rows")));
            let events = app.stream(&set(Topic::text("in")));
            let found = events.with_table(&rows, |_, row| row.cloned());
            let all = found.key_by(|_| "all".to_owned());
            all.reduce(concatenate).changes()
        });
        let test = test.with(|driver| driver.partitions(3));
        let mut expected = String::new();
        for key in ["a", "b", "c", "d"] {
            test.send_to("rows", key, key, "10:00");
            test.send_to("in", key, "", "10:00");
            expected += key;
            assert_eq!(test.take(), [Some(expected.clone())], "settings {index}");
        }
    }
}

#[test]
fn with_manual_watermarks_an_event_finds_no_row_that_is_sent_after_it() {
    let test = Fixture::of(|app| {
        let rows = app.table(&patient("rows"));
        let events = app.stream(&patient("in"));
        events.with_table(&rows, |_, row| Some(row.cloned()))
    });
    let test = test.with(TestDriver::manual_watermarks);
    test.send("", "10:00");
    test.send_to("rows", "k", "row", "10:01");
    test.send("", "10:02");
    assert_eq!(test.take(), [None, Some("row".to_owned())]);
}

#[test]
fn a_held_event_that_fails_becomes_a_dead_letter_and_stays_in_other_results() {
    let failures: [fn(Texts) -> Texts; 2] = [
        |events| events.try_map(|text| text.parse::<u8>().map(|_| text)),
        |events| events.inspect(|_, text, _| assert_ne!(text, "bad")),
    ];
    for fail in failures {
        let copies = patient("copies");
        let test = Fixture::of(|app| {
            let events = app.stream(&patient("in").disorder(minutes(60)));
            events.to(&copies);
            fail(events.sort_by_time()).named("check")
        });
        for (value, time) in [("2", "10:02"), ("bad", "10:01"), ("1", "10:00")] {
            test.send(value, time);
        }
        test.restart();
        assert_eq!(test.driver.dead(), []);

        assert_eq!(test.finish(), ["1", "2"]);
        let [dead] = test.driver.dead().try_into().unwrap();
        assert_eq!(dead.step, "check");
        assert_eq!(dead.key.unwrap(), "k");
        assert_eq!(dead.value.unwrap(), "bad");
        assert_eq!(test.driver.output(&copies).take().len(), 3);
    }
}

static IN_MEMORY: AtomicUsize = AtomicUsize::new(0);
static MOST_IN_MEMORY: AtomicUsize = AtomicUsize::new(0);

/// A text that counts in [`IN_MEMORY`] while it exists.
#[derive(Serialize, Deserialize)]
#[serde(from = "String")]
struct Tracked(String);

impl From<String> for Tracked {
    fn from(text: String) -> Self {
        MOST_IN_MEMORY.fetch_max(IN_MEMORY.fetch_add(1, Relaxed) + 1, Relaxed);
        Self(text)
    }
}

impl Clone for Tracked {
    fn clone(&self) -> Self {
        Self::from(self.0.clone())
    }
}

impl Drop for Tracked {
    fn drop(&mut self) {
        IN_MEMORY.fetch_sub(1, Relaxed);
    }
}

#[test]
fn a_sorter_keeps_only_a_part_of_its_events_in_memory_and_leaves_no_block_behind() {
    // With its record an event takes 256 KiB, so 64 fill the memory of a sorter.
    const EVENTS: u64 = 200;
    let test = Fixture::of(|app| {
        let events = app.stream(&patient("in").disorder(minutes(60)));
        let sorted = events.map(Tracked::from).sort_by_time();
        sorted.map_events(|_, _, time| time)
    });
    let text = "x".repeat(128 << 10);
    let times = Vec::from_iter((0..EVENTS).map(|second| at("10:00") + seconds(second)));
    for burst in times.rchunks(10) {
        for time in burst {
            test.send(&text, &time.to_string());
        }
        test.driver.commit();
    }
    assert_eq!(test.finish(), times);
    let most = MOST_IN_MEMORY.load(Relaxed);
    assert!(most < 100, "{most} events were in memory");
    let stored = test.driver.stored();
    assert!(stored.iter().all(|(_, value)| value.len() < 1000));
}
