//! The usual pictures of stream processing. The guide's pictures are drawn from these tests.

use std::sync::mpsc;

use highwater_streams::aggregate::collect;
use highwater_streams::{Session, Sliding, TestDriver, Topic, Tumbling, Windowed, Windows, at};

use crate::fixture::{Fixture, minutes, seconds, show, text};
use crate::timeline::{Timeline, assert_in_guide};

type Collecting = Fixture<Windowed<Vec<String>>>;

fn collecting(topic: &Topic<String, String>, windows: Windows) -> Collecting {
    Fixture::of(|app| app.stream(topic).window(windows).aggregate(collect(9)))
        .with(TestDriver::manual_watermarks)
}

fn shown(windows: Vec<Windowed<Vec<String>>>) -> Vec<String> {
    windows.into_iter().map(show).collect()
}

fn counts(windows: Windows, times: &[&str]) -> Timeline<u64> {
    let test =
        Fixture::new(|events| events.window(windows).count()).with(TestDriver::manual_watermarks);
    for time in times {
        test.send("x", time);
        test.restart();
    }
    Timeline {
        events: times.iter().map(|time| ("*", at(time))).collect(),
        windows: test.finish(),
    }
}

/// Sends events and watermarks, given with their times, and returns the windows that have closed.
fn play(test: &Collecting, script: &[(&str, &str)]) -> Vec<String> {
    for &(name, time) in script {
        match name {
            "watermark" => test.watermark("in", time),
            event => test.send(event, time),
        }
    }
    shown(test.take())
}

#[test]
fn event_time_and_processing_time_group_differently() {
    let events = [("A", 0, 5), ("C", 2, 6), ("B", 1, 7), ("D", 3, 8)];
    let second = |number| at("10:00") + seconds(number);
    let run = |topic| {
        let test = collecting(&topic, Tumbling::of(seconds(2)));
        for (value, happens, arrives) in events {
            test.driver.set_clock(second(arrives));
            test.send(value, &format!("10:00:0{happens}"));
        }
        assert_eq!(test.driver.late(), []);
        test.finish()
    };

    let happened = Timeline {
        events: events.map(|(name, time, _)| (name, second(time))).into(),
        windows: run(text("in")),
    };
    assert_eq!(
        happened.results(),
        ["10:00:00-10:00:02 [A, B]", "10:00:02-10:00:04 [C, D]"]
    );
    happened.assert_in_guide("By event time: when they happened", seconds(1));

    let arrived = Timeline {
        events: events.map(|(name, _, time)| (name, second(time))).into(),
        windows: run(text("in").processing_time()),
    };
    assert_eq!(
        arrived.results(),
        [
            "10:00:04-10:00:06 [A]",
            "10:00:06-10:00:08 [C, B]",
            "10:00:08-10:00:10 [D]"
        ]
    );
    arrived.assert_in_guide("By processing time: when they arrived", seconds(1));
}

#[test]
fn ingestion_time_does_not_depend_on_when_an_event_is_processed() {
    let test = collecting(&text("in").ingestion_time(), Tumbling::of(seconds(2)));
    test.driver.set_clock(at("11:00"));
    test.send("A", "10:00:02");
    assert_eq!(shown(test.finish()), ["10:00:02-10:00:04 [A]"]);
}

#[test]
fn a_window_answers_when_the_watermark_reaches_its_end() {
    let test = collecting(&text("in"), Tumbling::of(minutes(2)));
    let events = [("E1", "10:00"), ("E3", "10:02"), ("E2", "10:01")];
    assert!(play(&test, &events).is_empty());
    assert!(play(&test, &[("watermark", "10:01:59.999")]).is_empty());
    let closing = [("watermark", "10:02")];
    let closed = play(&test, &closing);
    assert_eq!(closed, ["10:00:00-10:02:00 [E1, E2]"]);
    assert_in_guide(&story(&[&events, &closing], &closed[0]));
    test.send("E4", "10:03");
    assert_eq!(shown(test.finish()), ["10:02:00-10:04:00 [E3, E4]"]);
}

#[test]
fn an_event_for_a_closed_window_is_late() {
    let test = collecting(&text("in"), Tumbling::of(minutes(2)));
    let (in_time, too_late) = ([("E1", "10:00"), ("watermark", "10:02")], [("E2", "10:01")]);
    let closed = play(&test, &in_time);
    assert_eq!(closed, ["10:00:00-10:02:00 [E1]"]);
    test.restart();
    assert!(play(&test, &too_late).is_empty());
    assert!(test.finish().is_empty());
    let [late] = test.driver.late().try_into().unwrap();
    assert_eq!((&*late.step, &*late.reason), ("window", "window_closed"));
    assert_eq!(late.value.unwrap(), "E2");
    let outcome = format!("{}; E2 is late", closed[0]);
    assert_in_guide(&story(&[&in_time, &too_late], &outcome));
}

/// What [`play`] sent and what came of it, as one line.
fn story(scripts: &[&[(&str, &str)]], outcome: &str) -> String {
    let steps = scripts.concat().into_iter();
    let steps = Vec::from_iter(steps.map(|(name, time)| format!("{name} {time}")));
    format!("{:50}->  {outcome}\n", steps.join("   "))
}

#[test]
fn the_end_of_a_tumbling_window_belongs_to_the_next() {
    let times = ["10:00", "10:04:59.999", "10:05", "10:14:59.999"];
    let tumbling = counts(Tumbling::of(minutes(5)), &times);
    assert_eq!(
        tumbling.results(),
        [
            "10:00:00-10:05:00 2",
            "10:05:00-10:10:00 1",
            "10:10:00-10:15:00 1"
        ]
    );
    tumbling.assert_in_guide("Tumbling::of(5 min)", minutes(1));

    let shifted = Tumbling::of(minutes(5)).offset(minutes(1));
    assert_eq!(
        counts(shifted, &["1969-12-31T23:59Z", "10:01"]).results(),
        ["23:56:00-00:01:00 1", "10:01:00-10:06:00 1"]
    );
}

#[test]
fn an_event_counts_in_each_sliding_window_that_holds_it() {
    let times = ["10:01", "10:03", "10:04:30", "10:06", "10:08"];
    let sliding = counts(Sliding::of(minutes(5), minutes(2)), &times);
    assert_eq!(
        sliding.results(),
        [
            "09:58:00-10:03:00 1",
            "10:00:00-10:05:00 3",
            "10:02:00-10:07:00 3",
            "10:04:00-10:09:00 3",
            "10:06:00-10:11:00 2",
            "10:08:00-10:13:00 1"
        ]
    );
    let title = "Sliding::of(5 min, 2 min): an event counts in each window that holds it";
    sliding.assert_in_guide(title, minutes(1));
}

#[test]
fn an_event_between_two_sessions_makes_them_one() {
    let sessions = |times| counts(Session::with_gap(minutes(5)), times);
    let apart = sessions(&["10:10", "10:12", "10:20"]);
    assert_eq!(
        apart.results(),
        ["10:10:00-10:17:00 2", "10:20:00-10:25:00 1"]
    );
    apart.assert_in_guide("Session::with_gap(5 min)", minutes(1));

    let merged = sessions(&["10:10", "10:12", "10:20", "10:16"]);
    assert_eq!(merged.results(), ["10:10:00-10:25:00 4"]);
    merged.assert_in_guide("An event in between merges them", minutes(1));

    assert_eq!(sessions(&["10:10", "10:15", "10:05"]).windows.len(), 3);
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
