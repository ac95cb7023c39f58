//! Joins of a stream with a stream or a table.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use highwater_streams::{App, Late, LateReason, TestDriver, Within, at};

use crate::fixture::{Fixture, clock, minutes, text};

fn both(left: Option<&String>, right: Option<&String>) -> String {
    [left, right]
        .map(|side| side.map_or("-", String::as_str))
        .join(" ")
}

fn with_row(event: String, row: Option<&String>) -> Option<String> {
    Some(both(Some(&event), row))
}

fn outer(within: Within) -> Fixture<String> {
    let test = Fixture::of(|app| {
        let (left, right) = (text("left").partitions(3), text("right").partitions(2));
        let pairs = app
            .stream(&left)
            .join(&app.stream(&right), within)
            .outer(both);
        pairs.map_events(|_, pair, time| format!("{pair} {}", clock(time)))
    });
    test.with(TestDriver::manual_watermarks)
}

#[test]
fn both_ends_of_the_span_are_included() {
    let test = outer(Within::between(minutes(1), minutes(2)));
    test.send_to("right", "k", "a", "9:58:59.999");
    test.send_to("right", "k", "b", "9:59");
    test.restart();
    test.send_to("left", "k", "L", "10:00");
    test.send_to("right", "k", "c", "10:02");
    test.send_to("right", "k", "d", "10:02:00.001");
    assert_eq!(test.take(), ["L b 10:00:00", "L c 10:02:00"]);
    test.restart();
    assert_eq!(test.finish(), ["- a 09:59:59.999", "- d 10:03:00.001"]);
}

#[test]
fn an_event_is_without_partner_only_when_none_can_come() {
    let test = outer(Within::after(minutes(10)).grace(minutes(1)));
    let watermark = |time| ["left", "right"].map(|topic| test.watermark(topic, time));
    test.send_to("left", "1", "first", "10:00");
    test.send_to("left", "2", "second", "10:00");
    watermark("10:11");
    test.send_to("right", "1", "paid", "10:10");
    assert_eq!(test.take(), ["first paid 10:10:00"]);
    watermark("10:11:00.001");
    test.send_to("right", "2", "paid", "10:10");
    assert_eq!(test.finish(), ["second - 10:10:00"]);
    assert_eq!(test.driver.late()[0].value.as_ref().unwrap(), "\"paid\"");
}

#[test]
fn late_left_has_the_late_events_of_the_left_side_alone() {
    let test = Fixture::of(|app| {
        let within = Within::after(minutes(10)).grace(minutes(1));
        let [left, right] = ["left", "right"].map(|name| app.stream(&text(name)));
        left.join(&right, within).late_left()
    });
    let test = test.with(TestDriver::manual_watermarks);
    test.watermark("left", "10:11");
    test.watermark("right", "10:11");
    test.send_to("left", "k", "in time", "10:10");
    test.send_to("left", "k", "late", "10:09:59.999");
    test.send_to("right", "k", "other side", "10:00");
    let late = Late {
        value: "late".to_owned(),
        reason: LateReason::JoinClosed,
        watermark: at("10:11"),
    };
    assert_eq!(test.finish(), [late]);
    let [unhandled] = test.driver.late().try_into().unwrap();
    assert_eq!(unhandled.value.unwrap(), "other side");
}

#[test]
fn an_event_meets_the_row_of_its_moment_also_when_both_are_read_again() {
    let test = Fixture::of(|app| {
        app.stream(&text("in"))
            .with_table(&app.table(&text("rates")), with_row)
    });
    test.send("a", "10:00");
    test.send_to("rates", "k", "1", "10:01");
    test.send("b", "10:01");
    test.driver
        .input(&text("rates"))
        .delete("k".into(), at("10:02"));
    test.send("c", "10:03");
    test.driver.crash();
    assert_eq!(test.take(), ["a -", "b 1", "c -"]);
}

#[test]
fn an_event_sees_an_aggregate_of_its_own_stream_without_a_commit() {
    let test = Fixture::new(|events| {
        let events = events.key_by(String::clone);
        events.with_table(&events.count(), |_, count| count.copied())
    });
    (0..3).for_each(|_| test.send("x", "10:00"));
    assert_eq!(test.take(), [1, 2, 3]);
}

#[test]
fn a_versioned_table_answers_as_of_the_time_of_the_event() {
    let test = Fixture::of(|app| {
        let rates = app.table(&text("rates")).versioned(minutes(10));
        app.stream(&text("in"))
            .with_table(&rates.map(|_, rate| format!("{rate}%")), with_row)
    });
    let test = test.with(TestDriver::manual_watermarks);
    test.send("b", "10:05");
    test.send("a", "10:02");
    test.send_to("rates", "k", "2", "10:05");
    test.restart();
    test.send_to("rates", "k", "1", "10:00");
    test.watermark("in", "10:30");
    assert!(test.take().is_empty());
    test.watermark("rates", "10:30");
    assert_eq!(test.take(), ["a 1%", "b 2%"]);
    test.send_to("rates", "k", "late", "10:04");
    test.send_to("rates", "k", "newest", "10:10");
    test.send_to("rates", "k", "3", "10:28");
    test.send("c", "10:25");
    // It waits for the versions that can still come at its own watermark.
    assert!(test.take().is_empty());
    test.watermark("in", "10:31");
    test.watermark("rates", "10:31");
    assert_eq!(test.take(), ["c newest%"]);
    assert_eq!(test.driver.late()[0].reason, "history_expired");
}

#[test]
fn every_task_sees_a_table_that_is_everywhere() {
    let test = Fixture::of(|app| {
        let names = app.table_everywhere(&text("names"));
        app.stream(&text("in"))
            .with_everywhere(&names, String::clone, with_row)
    });
    let test = test.with(|driver| driver.partitions(4));
    test.send_to("names", "fr", "France", "10:00");
    for key in ["a", "b", "c", "d"] {
        test.send_to("in", key, "fr", "10:00");
    }
    assert_eq!(test.take(), ["fr France"; 4]);
}

#[test]
fn a_busy_key_shrinks_the_chunks_of_a_join() {
    static HELD: AtomicUsize = AtomicUsize::new(0);
    static MOST: AtomicUsize = AtomicUsize::new(0);
    let (app, left, right) = (App::new("app"), text("left"), text("right"));
    let pairs = app
        .stream(&left)
        .join(&app.stream(&right), Within::around(minutes(1)));
    pairs
        .inner(|_, _| HELD.fetch_add(1, Relaxed) + 1)
        .inspect(|_, held, _| {
            MOST.fetch_max(*held, Relaxed);
            HELD.fetch_sub(1, Relaxed);
        });
    let test = app.test();
    for (topic, events) in [(&left, 1024), (&right, 100)] {
        test.commit();
        for _ in 0..events {
            test.input(topic).send("k".into(), "v".into(), at("10:00"));
        }
    }
    // The right events come again, all at once.
    test.crash();
    test.commit();
    assert_eq!(MOST.load(Relaxed), 64 * 1024);
}
