//! Tables and aggregates.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use highwater_streams::aggregate::{count, distinct, max, mean, min, sum, top};
use highwater_streams::{App, Session, Table, TestDriver, Tumbling, at};
use serde_json::Value as Json;

use crate::fixture::{Fixture, Texts, minutes, patient, seconds, text};

#[test]
fn words_are_counted_once_across_partitions_and_crashes() {
    let test = Fixture::new(|lines| {
        let words = lines.flat_map(|line| Vec::from_iter(line.split(' ').map(String::from)));
        words.key_by(String::clone).count().changes()
    });
    let test = test.with(|driver| driver.partitions(3));
    test.send_to("in", "1", "to be or", "10:00");
    test.restart();
    test.send_to("in", "2", "not to be", "10:00");
    test.driver.crash();
    let expected = [("to", 2), ("be", 2), ("or", 1), ("not", 1)];
    assert_eq!(
        BTreeMap::from_iter(test.rows()),
        expected
            .map(|(word, count)| (word.into(), Some(count)))
            .into()
    );
}

#[test]
fn the_last_record_wins_and_is_written_once_a_commit_but_each_is_a_change() {
    let written = text("written");
    let test = Fixture::of(|app| {
        let rows = app.table(&text("in")).filter(|_, row| row != "x");
        rows.to(&written);
        rows.changes()
    });
    let written = test.driver.output(&written);
    test.send("newer", "10:05");
    test.send("last", "10:00");
    assert_eq!(test.take(), [Some("newer".into()), Some("last".into())]);
    assert_eq!(written.take_changes(), [("k".into(), Some("last".into()))]);
    test.send("x", "10:00");
    assert_eq!(test.take(), [None]);
    assert_eq!(written.take_changes(), [("k".into(), None)]);
}

#[test]
fn a_join_of_tables_sends_only_changes_of_its_result() {
    let test = Fixture::of(|app| {
        let right = app.stream(&text("right")).latest();
        app.table(&text("in"))
            .join(&right, |left, right| left.len() + right.len())
            .changes()
    });
    test.send("a", "10:00");
    assert_eq!(test.take(), []);
    test.send_to("right", "k", "bb", "10:00");
    assert_eq!(test.take(), [Some(3)]);
    test.restart();
    test.send("c", "10:00");
    assert_eq!(test.take(), []);
    test.driver
        .input(&text("in"))
        .delete("k".into(), at("10:00"));
    assert_eq!(test.take(), [None]);
}

#[test]
fn a_regrouped_row_leaves_its_old_group() {
    let test = Fixture::of(|app| {
        let by_city = app
            .table(&text("in"))
            .regroup(|name, city| (city.clone(), name.len()));
        by_city
            .aggregate((count(), sum(usize::clone), top(1, usize::clone)))
            .changes()
    });
    test.send_to("in", "ann", "oslo", "10:00");
    test.send_to("in", "robert", "oslo", "10:00");
    assert_eq!(test.take(), [Some((1, 3, vec![3])), Some((2, 9, vec![6]))]);
    test.restart();
    test.send_to("in", "robert", "rome", "10:00");
    assert_eq!(test.take(), [Some((1, 3, vec![3])), Some((1, 6, vec![6]))]);
    test.driver
        .input(&text("in"))
        .delete("ann".into(), at("10:00"));
    assert_eq!(test.rows(), [("oslo".to_owned(), None)]);
}

#[test]
fn a_held_change_survives_a_crash() {
    let test = Fixture::new(|events| events.count().at_most_every(seconds(10)).changes());
    for _ in 0..3 {
        test.send("x", "10:00");
        test.restart();
        assert_eq!(test.take(), []);
        test.driver.advance_clock(seconds(4));
    }
    assert_eq!(test.take(), [Some(3)]);
    test.send("x", "10:00");
    assert_eq!(test.finish(), [Some(4)]);
}

#[test]
fn aggregates_merge_with_their_sessions() {
    let test = Fixture::new(|events| {
        let numbers = (min(f64::clone), max(f64::clone), mean(f64::clone));
        let all = (numbers, distinct(|n: &f64| n.to_bits()), top(2, f64::clone));
        let sessions = events
            .try_map(|text| text.parse())
            .window(Session::with_gap(minutes(5)));
        sessions.aggregate(all).map(|session| session.value)
    });
    let test = test.with(TestDriver::manual_watermarks);
    for (value, time) in [
        ("2", "10:00"),
        ("1", "10:08"),
        ("7", "10:08"),
        ("2", "10:04"),
    ] {
        test.send(value, time);
    }
    assert_eq!(test.finish(), [((1.0, 7.0, 3.0), 3, vec![7.0, 2.0])]);
}

#[test]
fn a_change_that_falls_due_during_a_restart_reopens_no_window() {
    let test = Fixture::new(|events| {
        let changes = events.latest().at_most_every(minutes(10)).changes();
        let counts = changes.window(Tumbling::of(minutes(1))).count();
        counts.map(|window| window.start)
    });
    test.send_to("in", "k", "x", "10:00");
    test.send_to("in", "other", "x", "10:05");
    test.restart();
    test.send_to("in", "other", "x", "10:11");
    assert!(!test.finish().contains(&at("10:00")));
}

#[test]
fn a_delete_does_not_move_a_time_that_comes_from_values() {
    let rows = text("rows").event_time(|row| at(row));
    let test = Fixture::of(|app| app.table(&rows).versioned(minutes(1)).changes());
    let input = test.driver.input(&rows);
    input.send("a".into(), "09:00".into(), at("10:00"));
    input.delete("a".into(), at("10:00"));
    input.send("b".into(), "09:01".into(), at("10:00"));
    assert!(test.finish().contains(&Some("09:01".to_owned())));
}

#[test]
fn changes_that_are_held_until_a_bounded_run_ends_are_not_late() {
    // More than one pass gives.
    const KEYS: usize = 4500;
    let test = Fixture::of(|app| {
        let events = app.stream(&patient("in"));
        let keys = events.flat_map(|_| (0..KEYS).map(|key| key.to_string()));
        let rows = keys.key_by(String::clone).latest();
        let changes = rows.at_most_every(minutes(600)).changes();
        let counts = changes.window(Tumbling::of(minutes(1))).count();
        counts.map(|window| window.value)
    });
    test.send("", "10:00");
    test.watermark("in", "10:05");
    assert_eq!(test.finish().len(), KEYS);
    assert!(test.driver.late().is_empty());
}

#[test]
fn a_versioned_aggregate_counts_events_that_are_out_of_order() {
    let test = Fixture::new(|events| {
        let counts = events.count().map(|_, count| *count);
        counts.versioned(minutes(1)).changes()
    });
    test.send("x", "10:05");
    test.restart();
    test.send("x", "10:00");
    assert_eq!(test.finish(), [Some(1), Some(2)]);
    assert!(test.driver.late().is_empty());
}

#[test]
fn a_versioned_join_follows_a_row_that_is_older_than_its_partner() {
    let test = Fixture::of(|app| {
        let [left, right] = ["left", "right"].map(|name| app.table(&patient(name)));
        let joined = left.join(&right, |left, right| format!("{left}{right}"));
        app.stream(&patient("in"))
            .with_table(&joined.versioned(minutes(60)), |_, row| row.cloned())
    });
    test.send_to("right", "k", "1", "10:00");
    test.send_to("left", "k", "a", "10:05");
    test.send_to("right", "k", "2", "10:01");
    test.send("", "10:06");
    assert_eq!(test.finish(), ["a2"]);
}

#[test]
fn the_last_change_of_a_join_wins_through_its_stream_of_changes() {
    let test = Fixture::of(|app| {
        let [left, right] = ["left", "right"].map(|name| app.table(&patient(name)));
        let joined = left.join(&right, |left, right| format!("{left}{right}"));
        let rows = joined.changes().filter_map(|row| row).latest();
        rows.versioned(minutes(60)).changes()
    });
    test.send_to("right", "k", "1", "10:00");
    test.send_to("left", "k", "a", "10:05");
    test.restart();
    test.send_to("right", "k", "2", "10:01");
    assert_eq!(test.finish(), ["a1", "a2"].map(|row| Some(row.to_owned())));
}

#[test]
fn the_newest_change_wins_among_rows_that_get_one_key() {
    let test = Fixture::new(|events| {
        let named = events.count().changes().map_events(|key, _, _| key.clone());
        let rows = named.key_by(|_| String::new()).latest();
        rows.versioned(minutes(60)).changes()
    });
    test.send_to("in", "newer", "x", "10:05");
    test.restart();
    test.send_to("in", "last", "x", "10:00");
    assert_eq!(test.finish(), [Some("newer".to_owned())]);
}

#[test]
fn the_time_of_a_row_does_not_fall_if_a_lookup_needs_each_change() {
    let test = Fixture::new(|events| {
        let counts = events.count();
        events.with_table(&counts, |_, count| count.copied());
        counts.changes()
    });
    test.send("x", "10:05");
    test.restart();
    test.send("x", "10:00");
    let rows = [1, 2].map(|count| ("k".to_owned(), Some(count), at("10:05")));
    assert_eq!(test.driver.output(&test.out).take_timed(), rows);
}

#[test]
fn the_time_of_a_joined_row_does_not_fall() {
    for is_by_foreign_key in [false, true] {
        let test = Fixture::of(|app| {
            let [left, right] = ["left", "right"].map(|name| app.table(&patient(name)));
            let joined = match is_by_foreign_key {
                true => left.join_on(&right, String::clone, |_, right| right.cloned()),
                false => left.join(&right, |_, right| right.clone()),
            };
            joined.changes()
        });
        test.send_to("right", "k", "1", "10:00");
        test.send_to("left", "k", "k", "10:05");
        test.restart();
        test.send_to("right", "k", "2", "10:01");
        test.restart();
        test.send_to("right", "k", "3", "10:06");
        let rows = [("1", "10:05"), ("2", "10:05"), ("3", "10:06")];
        let rows = rows.map(|(row, time)| ("k".to_owned(), Some(row.to_owned()), at(time)));
        assert_eq!(test.driver.output(&test.out).take_timed(), rows);
    }
}

#[test]
fn an_operator_with_state_gets_the_rows_of_a_commit_in_parts() {
    const KEYS: usize = 5000;
    let app = App::new("app");
    let passed = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&passed);
    let rows = app.stream(&text("in")).reduce(|_, new| new);
    let rows = rows.map(move |_, row| {
        counter.fetch_add(1, Ordering::Relaxed);
        row.clone()
    });
    let joined = rows.outer_join(&app.table(&text("right")), |row, _| row.cloned());
    joined.to(&text("out"));
    let test = app.test();
    let input = test.input(&text("in"));
    for key in 0..KEYS {
        input.send(key.to_string(), "old".into(), at("10:00"));
    }
    assert_eq!(passed.load(Ordering::Relaxed), 4096);
    input.send("0".into(), "new".into(), at("10:00"));
    let rows = BTreeMap::from_iter(test.output(&text("out")).take());
    assert_eq!(rows.len(), KEYS);
    assert_eq!(rows["0"], "new");
}

#[test]
fn the_delete_of_a_group_is_not_older_than_its_row() {
    let test = Fixture::of(|app| {
        let rows = app.table(&patient("in"));
        let groups = rows.regroup(|_, group| (group.clone(), ()));
        groups.aggregate(count()).changes()
    });
    let input = test.driver.input(&patient("in"));
    test.send_to("in", "early", "group", "10:00");
    test.send_to("in", "late", "group", "10:05");
    input.delete("late".to_owned(), at("10:06"));
    test.restart();
    input.delete("early".to_owned(), at("10:01"));
    let last = test.driver.output(&test.out).take_timed().pop();
    assert_eq!(last, Some(("group".to_owned(), None, at("10:06"))));
}

/// What steps make of a row whose value is JSON's null. That type is stored as MessagePack.
fn with_null_row(build: impl FnOnce(&Texts, Table<String, Json>) -> Texts) -> Vec<String> {
    let test = Fixture::new(|events| build(&events, events.map(|_| Json::Null).latest()));
    test.send("x", "10:00");
    test.restart();
    test.finish()
}

#[test]
fn a_null_value_stays_a_row() {
    let show = |table: Table<String, Json>| table.changes().map(|row| format!("{row:?}"));
    let counted = with_null_row(|_, rows| {
        let groups = rows.regroup(|_, row| ("all".to_owned(), row.clone()));
        show(groups.aggregate(count()).map(|_, count| (*count).into()))
    });
    let joined = with_null_row(|_, rows| {
        show(rows.join_on(&rows, |_| "k".to_owned(), |row, _| Some(row.clone())))
    });
    let held = with_null_row(|_, rows| show(rows.at_most_every(minutes(5))));
    let found = with_null_row(|events, rows| {
        let rows = rows.versioned(minutes(5));
        events.with_table(&rows, |_, row| Some(format!("{row:?}")))
    });
    assert_eq!(
        [counted, joined, held, found],
        ["Some(Number(1))", "Some(Null)", "Some(Null)", "Some(Null)"].map(|it| [it])
    );
}

#[test]
fn a_row_with_nan_leaves_the_top_of_its_group() {
    let test = Fixture::of(|app| {
        let groups = app.table(&text("in")).regroup(|name, ratio| {
            let ratio: f64 = ratio.parse().unwrap();
            ("all".to_owned(), (name.clone(), ratio))
        });
        let best = groups.aggregate(top(3, |(name, _): &(String, f64)| name.len()));
        best.map(|_, best| format!("{best:?}")).changes()
    });
    test.send_to("in", "ann", "NaN", "10:00");
    test.send_to("in", "bob", "NaN", "10:00");
    test.restart();
    test.send_to("in", "bob", "1", "10:00");
    let expected = r#"[("ann", NaN), ("bob", 1.0)]"#.to_owned();
    assert_eq!(test.take().pop(), Some(Some(expected)));
}

#[test]
fn a_float_leaves_the_sum_and_the_mean_of_its_group_without_a_trace() {
    let test = Fixture::of(|app| {
        let groups = app.table(&text("in"));
        let groups = groups.regroup(|_, number| ("all".to_owned(), number.clone()));
        let double = |number: &String| number.parse::<f64>().unwrap();
        let single = |number: &String| number.parse::<f32>().unwrap();
        let all = groups.aggregate((sum(double), (count(), sum(single)), mean(double)));
        all.map(|_, all| format!("{all:?}")).changes()
    });
    test.send_to("in", "ann", "1.5", "10:00");
    for (visitor, meanwhile) in [
        ("NaN", "(NaN, (2, NaN), NaN)"),
        ("-inf", "(-inf, (2, -inf), -inf)"),
        ("1e30", "(1e30, (2, 1e30), 5e29)"),
        ("1e300", "(1e300, (2, inf), 5e299)"),
    ] {
        test.send_to("in", "bob", visitor, "10:00");
        assert_eq!(test.take().pop().flatten().unwrap(), meanwhile);
        test.restart();
        test.send_to("in", "bob", "0.25", "10:00");
        let after = test.take().pop().flatten().unwrap();
        assert_eq!(after, "(1.75, (2, 1.75), 0.875)");
    }
}

/// The deletes of a row that lives five minutes, after changes at these times. `false` deletes it.
fn deletes_after(is_regrouped: bool, changes: &[(bool, &str)]) -> usize {
    let test = Fixture::of(|app| {
        let rows = app.table(&text("in"));
        let rows: Table<String, u64> = if is_regrouped {
            rows.regroup(|key, _| (key.clone(), 1_u64))
                .aggregate(count())
        } else {
            rows.map(|_, _| 1_u64)
        };
        rows.expire_after(minutes(5)).changes()
    });
    for (has_row, time) in changes {
        if *has_row {
            test.send("row", time);
        } else {
            test.driver.input(&text("in")).delete("k".into(), at(time));
        }
        test.driver.commit();
    }
    // Another row moves time on.
    test.send_to("in", "other", "row", "10:30");
    test.driver.advance_clock(minutes(10));
    let mut rows = test.rows();
    rows.retain(|(key, row)| key == "k" && row.is_none());
    rows.len()
}

#[test]
fn a_row_that_was_deleted_does_not_expire() {
    for is_regrouped in [false, true] {
        let changes = [(true, "10:00"), (false, "10:01")];
        assert_eq!(deletes_after(is_regrouped, &changes), 1);
    }
}

#[test]
fn a_row_that_has_come_back_expires_once() {
    for is_regrouped in [false, true] {
        let changes = [(true, "10:00"), (false, "10:01"), (true, "10:02")];
        assert_eq!(deletes_after(is_regrouped, &changes), 2);
    }
}

#[test]
fn a_row_that_is_newer_than_its_delete_still_expires() {
    let changes = [(true, "10:01"), (false, "10:00")];
    assert_eq!(deletes_after(false, &changes), 2);
}

type Rows = Table<String, String>;

/// The right row changes at 10:09, and the left one comes after that with an older time.
fn expires_with_its_newer_side(join: fn(&Rows, &Rows) -> Rows, right: &[Option<&str>]) {
    let test = Fixture::of(|app| {
        let joined = join(&app.table(&text("in")), &app.table(&text("right")));
        joined.expire_after(minutes(5)).changes()
    });
    let test = test.with(TestDriver::manual_watermarks);
    for row in right {
        match row {
            Some(row) => test.send_to("right", "k", row, "10:09"),
            None => (test.driver.input(&text("right"))).delete("k".into(), at("10:09")),
        }
    }
    test.take();
    test.restart();
    test.send("k", "10:00");
    let at_watermark = |time| {
        for topic in ["in", "right"] {
            test.watermark(topic, time);
        }
        test.take()
    };
    assert_eq!(at_watermark("10:10"), [Some("k".to_owned())]);
    assert_eq!(at_watermark("10:14"), [None]);
}

#[test]
fn a_joined_row_does_not_expire_before_its_newer_side() {
    expires_with_its_newer_side(
        |left, right| left.outer_join(right, |it, _| it.cloned()),
        &[Some("row")],
    );
    for right in [&[Some("row")][..], &[Some("row"), None]] {
        expires_with_its_newer_side(
            |left, right| left.join_on(right, String::clone, |it, _| Some(it.clone())),
            right,
        );
    }
}

#[test]
fn a_group_that_was_empty_expires_by_the_time_of_its_new_row() {
    let test = Fixture::of(|app| {
        let groups = (app.table(&text("in"))).regroup(|_, group| (group.clone(), 1));
        let sizes = groups.aggregate(count()).expire_after(minutes(5));
        sizes.changes().map(Option::unwrap_or_default)
    });
    let test = test.with(TestDriver::manual_watermarks);
    let of_group = || {
        let rows = test.rows().into_iter().filter(|(group, _)| group == "g");
        rows.map(|(_, size)| size).next_back()
    };
    test.send_to("in", "x", "g", "10:00");
    test.send_to("in", "x", "other", "10:09");
    assert_eq!(of_group(), Some(0));
    test.restart();
    test.send_to("in", "y", "g", "10:01");
    test.watermark("in", "10:05:59.999");
    assert_eq!(of_group(), Some(1));
    test.watermark("in", "10:06");
    assert_eq!(of_group(), Some(0));
}

#[test]
fn the_delete_of_a_right_row_that_is_not_there_changes_no_joined_row() {
    let test = Fixture::of(|app| {
        let [left, right] = ["in", "right"].map(|name| app.table(&text(name)));
        (left.join_on(&right, String::clone, |it, _| Some(it.clone()))).changes()
    });
    test.send("absent", "10:00");
    assert_eq!(test.take(), [Some("absent".to_owned())]);
    (test.driver.input(&text("right"))).delete("absent".into(), at("10:08"));
    assert_eq!(test.take(), []);
}
