//! Bad records, failing functions, and programs that cannot run.

use highwater_streams::aggregate::{count, sum};
use highwater_streams::{App, OnUnreadable, Pattern, Sliding, Tumbling, at};

use crate::fixture::{Fixture, minutes, text};

#[test]
fn unreadable_and_refused_records_are_dead() {
    let test = Fixture::new(|events| {
        let [zero, one] = events.try_map(|text| text.parse()).split(usize::clone);
        zero.merge(&one)
    });
    let input = test.driver.input(&text("in"));
    input.send_bytes(Some(b"k"), Some(b"\xff"), at("10:00"));
    input.send_bytes(None, Some(b"1"), at("10:00"));
    input.delete("k".into(), at("10:00"));
    for value in ["1", "x", "2", "0"] {
        test.send(value, "10:00");
    }
    assert_eq!(test.take(), [1, 0]);
    let dead = test.driver.dead();
    assert_eq!(
        Vec::from_iter(dead.iter().map(|dead| &dead.step)),
        ["read", "read", "read", "try_map", "split"]
    );
    assert_eq!(dead[0].value.as_deref().unwrap(), b"\xff");
}

#[test]
fn a_record_that_panics_leaves_no_trace_in_state() {
    let number = |text: &String| text.parse::<u32>().expect("a number");
    let test = Fixture::new(|events| events.aggregate((count(), sum(number))).changes());
    for value in ["1", "x", "2", "y"] {
        test.send(value, "10:00");
    }
    assert_eq!(test.take(), [Some((2, 3))]);
    let [first, _] = test.driver.dead().try_into().unwrap();
    assert!(first.reason.starts_with("panicked: a number"));
}

#[test]
fn a_panic_on_the_result_of_a_window_costs_only_that_result() {
    let test = Fixture::new(|events| {
        events
            .window(Tumbling::of(minutes(1)))
            .count()
            .map(|window| 6 / (window.value - 1))
    });
    for time in ["10:00", "10:01", "10:01"] {
        test.send("x", time);
    }
    assert_eq!(test.finish(), [6]);
    assert_eq!(test.driver.dead().len(), 1);
}

#[test]
#[should_panic = "more than half of the 1,000 records up to offset 500 of in/0"]
fn the_app_ends_if_most_records_are_dead() {
    let test = Fixture::new(|events| events.try_map(|text| text.parse::<u8>()));
    (0..600).for_each(|_| test.send("x", "10:00"));
}

#[test]
#[should_panic = "the record at offset 0 of in/0 cannot be processed: step `try_map`: invalid"]
fn the_app_can_stop_at_the_first_bad_record() {
    let app = App::new("test").unreadable(OnUnreadable::Stop);
    app.stream(&text("in")).try_map(|text| text.parse::<u8>());
    app.test()
        .input(&text("in"))
        .send("k".into(), "x".into(), at("10:00"));
}

#[test]
#[should_panic = "two steps are called `count`"]
fn a_second_step_of_a_kind_needs_a_name() {
    Fixture::new(|events| events.count().changes().count().changes()).take();
}

#[test]
#[should_panic = "the size is the first argument"]
fn windows_with_gaps_are_refused() {
    Fixture::new(|events| events.window(Sliding::of(minutes(1), minutes(5))).count()).take();
}

#[test]
#[should_panic = "the pattern (a, no b) can end in `without`, so it needs `within`"]
fn an_endless_absence_is_refused() {
    let pattern = Pattern::first("a", |_| true).without("b", |_| true);
    Fixture::new(|events| events.find(pattern).timed_out()).take();
}
