//! The usual pictures of stream processing.

use std::sync::mpsc;

use highwater_streams::aggregate::collect;
use highwater_streams::{Session, Sliding, TestDriver, Topic, Tumbling, Windows, at};

use crate::fixture::{Fixture, minutes, seconds, show, text};

fn collecting(topic: &Topic<String, String>, windows: Windows) -> Fixture<String> {
    Fixture::of(|app| {
        app.stream(topic)
            .window(windows)
            .aggregate(collect(9))
            .map(show)
    })
    .with(TestDriver::manual_watermarks)
}

fn counts(windows: Windows, times: &[&str]) -> Vec<String> {
    let test = Fixture::new(|events| events.window(windows).count().map(show))
        .with(TestDriver::manual_watermarks);
    for time in times {
        test.send("x", time);
        test.restart();
    }
    test.finish()
}

#[test]
fn event_time_and_processing_time_group_differently() {
    let run = |topic| {
        let test = collecting(&topic, Tumbling::of(seconds(2)));
        for (value, made, arrives) in [("A", 0, 5), ("C", 2, 6), ("B", 1, 7), ("D", 3, 8)] {
            test.driver.set_clock(at("10:00") + seconds(arrives));
            test.send(value, &format!("10:00:0{made}"));
        }
        assert_eq!(test.driver.late(), []);
        test.finish()
    };
    assert_eq!(
        run(text("in")),
        ["10:00:00-10:00:02 [A, B]", "10:00:02-10:00:04 [C, D]"]
    );
    assert_eq!(
        run(text("in").processing_time()),
        [
            "10:00:04-10:00:06 [A]",
            "10:00:06-10:00:08 [C, B]",
            "10:00:08-10:00:10 [D]"
        ]
    );
}

#[test]
fn ingestion_time_does_not_depend_on_when_an_event_is_processed() {
    let test = collecting(&text("in").ingestion_time(), Tumbling::of(seconds(2)));
    test.driver.set_clock(at("11:00"));
    test.send("A", "10:00:02");
    assert_eq!(test.finish(), ["10:00:02-10:00:04 [A]"]);
}

#[test]
fn a_window_answers_when_the_watermark_reaches_its_end() {
    let test = collecting(&text("in"), Tumbling::of(minutes(2)));
    test.send("E1", "10:00");
    test.send("E3", "10:02");
    test.send("E2", "10:01");
    test.watermark("in", "10:01:59.999");
    assert!(test.take().is_empty());
    test.watermark("in", "10:02");
    assert_eq!(test.take(), ["10:00:00-10:02:00 [E1, E2]"]);
    test.send("E4", "10:03");
    assert_eq!(test.finish(), ["10:02:00-10:04:00 [E3, E4]"]);
}

#[test]
fn an_event_for_a_closed_window_is_late() {
    let test = collecting(&text("in"), Tumbling::of(minutes(2)));
    test.send("E1", "10:00");
    test.watermark("in", "10:02");
    test.restart();
    test.send("E2", "10:01");
    assert_eq!(test.finish(), ["10:00:00-10:02:00 [E1]"]);
    let [late] = test.driver.late().try_into().unwrap();
    assert_eq!((&*late.step, &*late.reason), ("window", "window_closed"));
    assert_eq!(late.value.unwrap(), "E2");
}

#[test]
fn the_end_of_a_tumbling_window_belongs_to_the_next() {
    assert_eq!(
        counts(
            Tumbling::of(minutes(5)),
            &["10:00", "10:04:59.999", "10:05", "10:14:59.999"]
        ),
        [
            "10:00:00-10:05:00 2",
            "10:05:00-10:10:00 1",
            "10:10:00-10:15:00 1"
        ]
    );
    assert_eq!(
        counts(
            Tumbling::of(minutes(5)).offset(minutes(1)),
            &["1969-12-31T23:59Z", "10:01"]
        ),
        ["23:56:00-00:01:00 1", "10:01:00-10:06:00 1"]
    );
}

#[test]
fn an_event_counts_in_each_sliding_window_that_holds_it() {
    assert_eq!(
        counts(
            Sliding::of(minutes(5), minutes(2)),
            &["10:01", "10:03", "10:04:30", "10:06", "10:08"]
        ),
        [
            "09:58:00-10:03:00 1",
            "10:00:00-10:05:00 3",
            "10:02:00-10:07:00 3",
            "10:04:00-10:09:00 3",
            "10:06:00-10:11:00 2",
            "10:08:00-10:13:00 1"
        ]
    );
}

#[test]
fn an_event_between_two_sessions_makes_them_one() {
    let sessions = |times| counts(Session::with_gap(minutes(5)), times);
    assert_eq!(
        sessions(&["10:10", "10:12", "10:20"]),
        ["10:10:00-10:17:00 2", "10:20:00-10:25:00 1"]
    );
    assert_eq!(
        sessions(&["10:10", "10:12", "10:20", "10:16"]),
        ["10:10:00-10:25:00 4"]
    );
    assert_eq!(sessions(&["10:10", "10:15", "10:05"]).len(), 3);
}

#[test]
fn values_are_mapped_filtered_and_inspected() {
    let (print, printed) = mpsc::channel();
    let test = Fixture::new(|events| {
        events
            .try_map(|text| text.parse::<u32>())
            .map(|n| n * 2)
            .filter(|n| *n > 4)
            .inspect(move |_, n, _| print.send(*n).unwrap())
    });
    (1..=5).for_each(|n| test.send(&n.to_string(), "10:00"));
    assert_eq!(test.take(), [6, 8, 10]);
    assert_eq!(Vec::from_iter(printed.try_iter()), [6, 8, 10]);
}
