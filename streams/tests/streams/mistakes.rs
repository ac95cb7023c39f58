//! Bad records, failing functions, and programs that cannot run.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use highwater_streams::aggregate::{count, sum};
use highwater_streams::{
    App, OnUnreadable, Pattern, Sliding, TestDriver, Topic, Tumbling, Within, at,
};

use crate::fixture::{Fixture, Texts, minutes, text};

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
    assert_eq!(test.take(), [Some((1, 1)), Some((2, 3))]);
    let [first, _] = test.driver.dead().try_into().unwrap();
    assert!(first.reason.starts_with("panicked: a number"));
}

/// Sends an event to `in`, and returns the error with which the app ends.
fn end_of(build: impl FnOnce(&App, Texts) -> Texts) -> String {
    let test = Fixture::of(|app| build(app, app.stream(&text("in"))));
    let ended = catch_unwind(AssertUnwindSafe(|| {
        test.send("x", "10:00");
        test.finish()
    }));
    *ended.unwrap_err().downcast().unwrap()
}

#[test]
fn a_failure_on_an_event_without_a_record_ends_the_app() {
    fn bug<T>() -> T {
        panic!("a bug")
    }
    let windows = |events: Texts| events.window(Tumbling::of(minutes(1))).count();
    let any = || Pattern::first("a", |_: &String| true);
    let errors = [
        ("map", end_of(|_, events| windows(events).map(|_| bug()))),
        (
            "try_map",
            end_of(|_, events| windows(events).try_map(|_| Err("a bug"))),
        ),
        (
            "map",
            end_of(|_, events| events.count().changes().map(|_| bug())),
        ),
        (
            "left",
            end_of(|app, events| {
                let join = events.join(&app.stream(&text("right")), Within::after(minutes(1)));
                join.left(|_, _| bug())
            }),
        ),
        (
            "map",
            end_of(|_, events| events.find(any()).map(|_, _| bug())),
        ),
    ];
    for (step, error) in errors {
        assert!(
            error.starts_with(&format!("operator `{step}` failed")),
            "{error}"
        );
        assert!(
            error.contains("a bug. The event (key \"k\", time 2025-01-01T10:0"),
            "{error}"
        );
    }
}

#[test]
fn an_event_that_fails_after_it_has_waited_for_the_watermark_is_dead() {
    let looked_up = Fixture::of(|app| {
        let rows = app.table(&text("rows")).versioned(minutes(1));
        let events = app.stream(&text("in"));
        events.with_table(&rows, |_, _| -> Option<String> { panic!("a bug") })
    });
    let searched = Fixture::new(|events| {
        let found = events.find(Pattern::first("a", |_| panic!("a bug")));
        found.map(|key, _| key.clone())
    });
    for (step, test) in [("with_table", looked_up), ("find", searched)] {
        test.send("x", "10:00");
        test.restart();
        assert!(test.finish().is_empty());
        let [dead] = test.driver.dead().try_into().unwrap();
        assert_eq!(dead.step, step);
        assert_eq!(dead.value.unwrap(), "x");
    }
}

#[test]
#[should_panic = "operator `to` failed: the result cannot be written"]
fn a_computed_result_that_cannot_be_written_ends_the_app() {
    let test = Fixture::new(|events| {
        let windows = events.window(Tumbling::of(minutes(1))).count();
        windows.map(|window| BTreeMap::from([((1, 2), window.value)]))
    });
    test.send("x", "10:00");
    test.finish();
}

#[test]
fn a_late_event_that_json_cannot_hold_keeps_its_value() {
    let test = Fixture::new(|events| {
        let maps = events.map(|text| BTreeMap::from([((1, 2), text)]));
        let moved = maps.key_by(|_| "all".to_owned());
        moved.window(Tumbling::of(minutes(1))).count()
    });
    test.send("first", "10:05");
    test.driver.commit();
    test.send("late", "10:00");
    let [late] = test.driver.late().try_into().unwrap();
    let value: BTreeMap<(i32, i32), String> = rmp_serde::from_slice(&late.value.unwrap()).unwrap();
    assert_eq!(value, BTreeMap::from([((1, 2), "late".to_owned())]));
}

#[test]
#[should_panic = "too many of the 1,000 records up to offset 500 of in/0"]
fn the_app_ends_if_most_records_are_dead() {
    let test = Fixture::new(|events| events.try_map(|text| text.parse::<u8>()));
    (0..600).for_each(|_| test.send("x", "10:00"));
}

/// Sends 1,100 records without a commit, of which those at `bad` panic. Returns the dead values.
fn dead_of_panics(limit: usize, bad: &[u32]) -> Vec<u32> {
    let (app, panics) = (App::new("test").max_dead_per_thousand(limit), bad.to_vec());
    let input = Topic::<String, u32>::json("in");
    app.stream(&input)
        .map(move |number| assert!(!panics.contains(&number)));
    let test = app.test();
    (0..1100).for_each(|number| test.input(&input).send("k".into(), number, at("10:00")));
    let values = test.dead().into_iter().map(|dead| dead.value.unwrap());
    Vec::from_iter(values.map(|value| serde_json::from_slice::<u32>(&value).unwrap()))
}

#[test]
fn a_rollback_does_not_bring_dead_records_closer_together() {
    for bad in [&[5, 6, 500, 1010, 1020][..], &[5, 6, 500, 1005]] {
        assert_eq!(dead_of_panics(3, bad), bad);
    }
}

#[test]
#[should_panic = "too many of the 1,000 records up to offset 1004 of in/0"]
fn panics_count_towards_the_limit() {
    dead_of_panics(3, &[5, 6, 500, 1004]);
}

#[test]
fn without_a_limit_every_record_may_fail_across_a_rollback() {
    let app = App::new("test").max_dead_per_thousand(1000);
    app.stream(&text("in")).map::<()>(|_| panic!("a bug"));
    let test = around_a_run(app, &text("in"), Some(b"\xff"));
    assert_eq!(test.dead().len(), 1502);
}

/// Sends a number, 1,500 times `between`, and another number.
fn around_a_run(app: App, input: &Topic<String, String>, between: Option<&[u8]>) -> TestDriver {
    let test = app.test();
    let input = test.input(input);
    input.send("k".into(), "1".into(), at("10:00"));
    (0..1500).for_each(|_| input.send_bytes(Some(b"k"), between, at("10:00")));
    input.send("k".into(), "2".into(), at("10:00"));
    test
}

#[test]
fn an_app_gets_past_a_run_of_bad_records_or_null_values() {
    let out = Topic::<String, u8>::json("out");
    for (app, input, between, dead) in [
        (
            App::new("test").max_dead_per_thousand(1000),
            text("in"),
            Some(&b"x"[..]),
            1500,
        ),
        (App::new("test"), text("in"), None, 1500),
        (
            App::new("test").unreadable(OnUnreadable::Stop),
            text("in").skip_nulls(),
            None,
            0,
        ),
    ] {
        app.stream(&input).try_map(|text| text.parse()).to(&out);
        let test = around_a_run(app, &input, between);
        assert_eq!(test.output(&out).take(), [("k".into(), 1), ("k".into(), 2)]);
        assert_eq!(test.dead().len(), dead);
    }
}

#[test]
fn a_stream_can_see_null_values_and_a_table_always_does() {
    let input = text("in").skip_nulls();
    let stream = Fixture::of(|app| app.stream_with_nulls(&input));
    let table = Fixture::of(|app| app.table(&input).changes());
    for test in [stream, table] {
        test.send("a", "10:00");
        assert_eq!(test.take(), [Some("a".to_owned())]);
        test.driver.input(&input).delete("k".into(), at("10:01"));
        assert_eq!(test.take(), [None]);
    }
}

#[test]
#[should_panic = "it reads the topic in in two ways"]
fn a_topic_is_not_read_both_with_and_without_nulls() {
    let input = text("in");
    let both = |app: &App| {
        app.stream_with_nulls(&input);
        app.stream(&input)
    };
    Fixture::of(both).take();
}

#[test]
#[should_panic = "the record at offset 0 of in/0 cannot be processed: operator `try_map`: invalid"]
fn the_app_can_stop_at_the_first_bad_record() {
    let app = App::new("test").unreadable(OnUnreadable::Stop);
    app.stream(&text("in")).try_map(|text| text.parse::<u8>());
    app.test()
        .input(&text("in"))
        .send("k".into(), "x".into(), at("10:00"));
}

#[test]
#[should_panic = "two operators are called `count`"]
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

#[test]
fn a_failure_on_a_moved_change_of_a_table_ends_the_app() {
    fn bug<T>() -> T {
        panic!("a bug")
    }
    let regrouped = end_of(|_, events| {
        let groups = events.latest().regroup(|_, row| (row.clone(), ()));
        let sums = groups.aggregate(sum(|(): &()| bug::<u32>()));
        sums.changes().map(|_| String::new())
    });
    let joined = end_of(|app, events| {
        let wider = app.table(&text("rows").partitions(2));
        let joined = events
            .latest()
            .outer_join(&wider, |_, _| bug::<Option<u8>>());
        joined.changes().map(|_| String::new())
    });
    for (step, key, error) in [("regroup", "x", regrouped), ("table_join", "k", joined)] {
        let start = format!("operator `{step}` failed: panicked: a bug. The event (key \"{key}\"");
        assert!(error.starts_with(&start), "{error}");
        assert!(error.contains("is a change of a table"), "{error}");
    }
}

/// No sample gets past the first field, so the second is not a part of the shape.
#[test]
#[should_panic = "`state_from` cannot tell a stored"]
fn a_conversion_between_types_of_one_shape_is_refused() {
    type Account<T> = (std::num::NonZeroU8, T);
    let euros = |(id, cents): Account<u32>| (id, f64::from(cents) / 100.0);
    Fixture::new(|events| events.count().state_from(euros).changes()).take();
}
