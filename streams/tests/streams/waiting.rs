//! When time goes on without an event, with the default settings and with others.

use std::time::Duration;

use highwater_client::partition_of_key;
use highwater_streams::{App, Pattern, Stream, Topic, Tumbling, Within, at};

use crate::fixture::{Fixture, Texts, minutes, patient, seconds, show};

fn counts(events: &Texts) -> Texts {
    let moved = events.key_by(String::clone);
    moved.window(Tumbling::of(seconds(5))).count().map(show)
}

fn counting(topic: &Topic<String, String>) -> Fixture<String> {
    let test = Fixture::of(|app| counts(&app.stream(topic))).with(|it| it.partitions(3));
    test.driver.set_clock(at("10:00"));
    test
}

fn left_join(app: &App) -> Stream<String, bool> {
    let (left, right) = (app.stream(&patient("in")), app.stream(&patient("right")));
    let joined = left.join(&right, Within::after(seconds(5)));
    joined.left(|_, partner| partner.is_some())
}

#[test]
fn events_in_order_are_not_late_because_they_take_time_to_arrive() {
    let test = counting(&patient("in"));
    for number in 0..10 {
        let time = at("09:59:15") + seconds(3 * number);
        test.send("x", &time.to_string());
        test.driver.advance_clock(seconds(3));
    }
    test.driver.advance_clock(minutes(3));
    assert_eq!(test.take().len(), 6);
    assert_eq!(test.driver.late(), []);
}

#[test]
fn the_last_window_closes_two_minutes_after_its_end() {
    let test = counting(&patient("in"));
    test.send("x", "10:00");
    test.restart();
    test.driver.advance_clock(seconds(124));
    assert!(test.take().is_empty());
    test.driver.advance_clock(seconds(1));
    assert_eq!(test.take(), ["10:00:00-10:00:05 1"]);
}

#[test]
fn without_a_limit_of_the_delay_only_events_move_time() {
    let topic = patient("in").max_delay(Duration::MAX);
    let test = counting(&topic.idle_after(seconds(1)));
    test.send("x", "10:00");
    test.driver.advance_clock(minutes(600));
    assert!(test.take().is_empty());
    test.send("x", "10:00:05");
    assert_eq!(test.take(), ["10:00:00-10:00:05 1"]);
}

#[test]
fn a_join_waits_for_history_that_is_loaded_later() {
    let test = Fixture::of(left_join);
    test.driver.set_clock(at("20:00"));
    for topic in ["in", "right"] {
        test.driver.advance_clock(minutes(10));
        for time in ["10:00", "10:01", "10:02"] {
            test.send_to(topic, "k", "x", time);
        }
    }
    assert_eq!(test.finish(), [true; 3]);
}

#[test]
fn an_empty_partition_waits_for_history_that_has_reached_the_present_in_another() {
    let test = counting(&patient("in"));
    let keys = (0..).map(|key: u32| key.to_string());
    for partition in 0..2 {
        let mut keys = keys.clone();
        let key = keys.find(|key| partition_of_key(key.as_bytes(), 3) == partition);
        for time in ["09:00", "09:30", "10:00"] {
            test.send_to("in", key.as_ref().unwrap(), "x", time);
        }
        test.driver.advance_clock(minutes(2));
    }
    assert!(test.take().is_empty());
    test.driver.advance_clock(minutes(3));
    let counts = test
        .take()
        .into_iter()
        .map(|window| window[18..].to_owned());
    assert_eq!(Vec::from_iter(counts), ["2"; 3]);
}

#[test]
fn a_live_input_waits_for_an_empty_one_but_not_for_one_that_is_rarely_written() {
    for (has_old_event, expected) in [(false, &[][..]), (true, &[false])] {
        let test = Fixture::of(left_join);
        test.driver.set_clock(at("10:00"));
        if has_old_event {
            test.send_to("right", "k", "x", "01:00");
        }
        test.send("x", "10:00");
        test.driver.crash();
        test.driver.advance_clock(minutes(3));
        assert_eq!(test.take(), expected);
    }
}

#[test]
fn an_old_event_in_a_quiet_partition_does_not_stop_the_time_of_a_live_topic() {
    let test = Fixture::of(|app| {
        let unpaid = Pattern::first("order", |it: &String| it == "order")
            .without("paid", |it| it == "paid")
            .within(seconds(5));
        (app.stream(&patient("in")).find(unpaid)).map(|key, _| key.clone())
    });
    let test = test.with(|driver| driver.partitions(4));
    test.driver.set_clock(at("10:00"));
    test.send_to("in", "a", "order", "09:58:30");
    test.send_to("in", "c", "other", "10:00");
    test.driver.crash();
    test.driver.advance_clock(seconds(34));
    assert!(test.take().is_empty());
    test.driver.advance_clock(seconds(1));
    assert_eq!(test.take(), ["a"]);
}

#[test]
fn one_fast_clock_makes_nobody_late_unless_that_lead_is_allowed() {
    for (topic, late) in [(patient("in"), 0), (patient("in").max_lead(minutes(60)), 1)] {
        let test = Fixture::of(|app| counts(&app.stream(&topic)));
        test.driver.set_clock(at("10:00"));
        test.send("x", "10:30");
        test.send("x", "10:00");
        assert_eq!(test.driver.late().len(), late);
    }
}

#[test]
fn if_all_clocks_are_fast_time_follows_the_apps_own() {
    let test = counting(&patient("in"));
    test.send("x", "10:30");
    test.driver.advance_clock(minutes(33));
    assert_eq!(test.take(), ["10:30:00-10:30:05 1"]);
}

#[test]
fn fast_clocks_after_a_history_let_time_go_on_unless_they_are_far_ahead() {
    for (time, windows) in [("10:00:05", 2), ("10:30", 0)] {
        let test = Fixture::of(|app| counts(&app.stream(&patient("in"))));
        test.driver.set_clock(at("10:00"));
        test.send("x", "09:00");
        test.send("x", time);
        test.driver.advance_clock(minutes(3));
        assert_eq!(test.take().len(), windows);
    }
}

#[test]
fn a_table_that_is_only_looked_up_does_not_hold_time_back() {
    let test = Fixture::of(|app| {
        let (events, rows) = (app.stream(&patient("in")), app.table(&patient("rows")));
        counts(&events.with_table(&rows, |event, _| Some(event)))
    });
    test.send("x", "10:00");
    test.send("x", "10:00:05");
    assert_eq!(test.take(), ["10:00:00-10:00:05 1"]);
}
