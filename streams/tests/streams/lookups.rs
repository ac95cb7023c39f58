//! Which row an event finds.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_streams::{App, Calls, Context, Process, TestDriver, Time, Topic, at};
use rand::prelude::*;

use crate::fixture::{Fixture, minutes, patient, seconds, text};

/// Rows and events are there before the app starts. A value is its key and its second.
fn look_up(seed: u64, is_loaded_first: bool) {
    let mut chance = StdRng::seed_from_u64(seed);
    let [events, mut rows] = ["events", "rows"]
        .map(|name| Topic::<u8, (u8, u64)>::json(name).partitions(chance.random_range(1..4)));
    if is_loaded_first {
        rows = rows.load_first();
    }
    let (app, out, is_rekeyed) = (App::new("app"), Topic::json("out"), chance.random());
    let mut stream = app.stream(&events);
    if is_rekeyed {
        stream = stream.key_by(|(key, _)| *key);
    }
    let pair = |(_, event): (u8, u64), row: Option<&(u8, u64)>| Some((event, row.map(|it| it.1)));
    stream.with_table(&app.table(&rows), pair).to(&out);
    let driver = app.test();
    let (mut current, mut expected) = (BTreeMap::new(), Vec::new());
    for second in 0..60 {
        let (key, time) = (chance.random_range(0..6), at("10:00") + seconds(second));
        if chance.random() {
            driver.input(&rows).send(key, (key, second), time);
            current.insert(key, second);
        } else {
            let first_key = if is_rekeyed { chance.random() } else { key };
            driver.input(&events).send(first_key, (key, second), time);
            expected.push((key, (second, current.get(&key).copied())));
        }
    }
    for (key, (_, row)) in expected.iter_mut().filter(|_| is_loaded_first) {
        *row = current.get(key).copied();
    }
    driver.crash();
    let mut found = driver.output(&out).take();
    found.sort_by_key(|(_, (second, _))| *second);
    assert_eq!(found, expected, "seed {seed}");
}

#[test]
fn an_event_finds_the_row_of_its_time_with_any_number_of_partitions() {
    (0..100).for_each(|seed| look_up(seed, false));
}

#[test]
fn an_event_finds_the_newest_row_of_a_table_that_is_loaded_first() {
    (0..100).for_each(|seed| look_up(seed, true));
}

#[test]
fn after_a_crash_events_wait_for_the_queued_changes_of_a_table_that_is_loaded_first() {
    for repartitions in 0..3 {
        let test = Fixture::of(|app| {
            let mut rows = app.table(&text("rows").load_first());
            for number in 0..repartitions {
                let latest = rows
                    .changes()
                    .filter_map(|row| row)
                    .key_by(|_| "k".to_owned());
                rows = latest.latest().named(&format!("latest-{number}"));
            }
            let events = app.stream(&text("in"));
            events.with_table(&rows, |_, row| row.cloned())
        });
        test.send_to("rows", "k", "old", "10:00");
        test.send("event", "09:00");
        assert_eq!(test.take(), ["old"]);

        test.send_to("rows", "k", "new", "10:01");
        test.send("event", "09:01");
        test.driver.crash();
        assert_eq!(test.take(), ["new"], "{repartitions}");
    }
}

#[test]
fn a_delete_does_not_hold_back_the_rows_behind_it() {
    let rows = text("rows").event_time(|row| at(row));
    let test = Fixture::of(|app| {
        (app.stream(&text("in"))).with_table(&app.table(&rows), |_, row| row.cloned())
    });
    let input = test.driver.input(&rows);
    input.send("k".into(), "09:00:00".into(), at("20:00"));
    input.delete("other".into(), at("20:00"));
    input.send("k".into(), "09:00:01".into(), at("20:00"));
    test.send("x", "09:01");
    test.driver.crash();
    assert_eq!(test.take(), ["09:00:01"]);
}

#[test]
fn a_row_that_has_expired_is_not_found() {
    let test = Fixture::of(|app| {
        let rows = app.table(&text("rows")).expire_after(minutes(5));
        (app.stream(&text("in"))).with_table(&rows, |_, row| Some(row.is_some()))
    });
    test.send_to("rows", "k", "row", "10:00");
    for (time, is_found) in [("10:04", true), ("10:06", false)] {
        test.driver.advance_clock(minutes(3));
        test.restart();
        test.send("x", time);
        assert_eq!(test.take(), [is_found]);
    }
}

/// A backlog with few rows, whose watermark is far behind the events.
fn look_up_expiring(seed: u64) {
    const SPAN: u64 = 20;
    let mut chance = StdRng::seed_from_u64(seed);
    let [events, rows] = ["events", "rows"].map(|name| {
        let topic = Topic::<u8, (u8, u64)>::json(name).max_delay(Duration::MAX);
        topic.partitions(chance.random_range(1..4))
    });
    let (app, out) = (App::new("app"), Topic::json("out"));
    let mut read = |topic| match app.stream(topic) {
        stream if chance.random() => stream.key_by(|(key, _)| *key),
        stream => stream,
    };
    let table = match seed % 3 {
        0 => app.table(&rows),
        1 => read(&rows).latest(),
        _ => read(&rows).reduce(|_, newer| newer),
    };
    let table = table.expire_after(seconds(SPAN)).map(|_, row| row.1);
    let table = match seed % 2 {
        0 => table,
        _ => table.versioned(minutes(60)),
    };
    let pair = |(_, event): (u8, u64), row: Option<&u64>| Some((event, row.copied()));
    read(&events).with_table(&table, pair).to(&out);
    let driver = app.test();
    let (mut current, mut expected) = (BTreeMap::new(), Vec::new());
    for second in 0..200 {
        let (key, time) = (chance.random_range(0..4), at("10:00") + seconds(second));
        if chance.random_ratio(1, 8) {
            driver.input(&rows).send(key, (key, second), time);
            current.insert(key, second);
        } else {
            driver.input(&events).send(key, (key, second), time);
            let row = current.get(&key).filter(|row| second < *row + SPAN);
            expected.push((key, (second, row.copied())));
        }
    }
    driver.crash();
    driver.finish();
    let mut found = driver.output(&out).take();
    found.sort_by_key(|(_, (second, _))| *second);
    assert_eq!(found, expected, "seed {seed}");
}

#[test]
fn an_event_finds_a_row_that_expires_for_exactly_its_span() {
    (0..90).for_each(look_up_expiring);
}

/// Orders name their customer. Both change at random, and the joined table follows.
#[test]
fn a_join_on_a_foreign_key_follows_both_tables() {
    for seed in 0..30 {
        let mut chance = StdRng::seed_from_u64(seed);
        let topics = ["orders", "customers"].map(Topic::<u8, u8>::json);
        let (app, out) = (App::new("app"), Topic::json("out"));
        let [orders, customers] = topics.each_ref().map(|topic| app.table(topic));
        let joined = orders.join_on(&customers, |customer| *customer, |_, name| name.copied());
        joined.to(&out);
        let driver = app.test().partitions(3);
        let mut tables = [BTreeMap::new(), BTreeMap::new()];
        for _ in 0..80 {
            let (side, key) = (chance.random_range(0..2), chance.random_range(0..5));
            let input = driver.input(&topics[side]);
            if chance.random_ratio(1, 4) {
                input.delete(key, at("10:00"));
                tables[side].remove(&key);
            } else {
                let value = chance.random_range(0..5);
                input.send(key, value, at("10:00"));
                tables[side].insert(key, value);
            }
            match chance.random_range(0..12) {
                0 => driver.crash(),
                1 => driver.commit(),
                _ => {}
            }
        }
        let mut found = BTreeMap::from_iter(driver.output(&out).take_changes());
        found.retain(|_, row| row.is_some());
        let expected = tables[0]
            .iter()
            .map(|(order, of)| (*order, tables[1].get(of).copied()));
        let expected = expected.filter(|(_, name)| name.is_some());
        assert_eq!(found, expected.collect(), "seed {seed}");
    }
}

#[test]
fn a_lookup_behind_a_join_on_finds_each_version_of_a_row_that_many_refer_to() {
    let test = Fixture::of(|app| {
        let keys = app
            .stream(&patient("lefts"))
            .flat_map(|_| (0..100).map(|key| key.to_string()));
        let joined = keys.key_by(String::clone).latest().join_on(
            &app.table(&patient("rows")),
            |_| "k".to_owned(),
            |_, row| row.cloned(),
        );
        app.stream(&patient("in"))
            .with_table(&joined.versioned(minutes(60)), |_, row| row.cloned())
    });
    test.send_to("lefts", "k", "v", "09:59");
    test.driver.commit();
    let times = Vec::from_iter((0..50).map(|second| format!("10:00:{second:02}")));
    for time in &times {
        test.send_to("rows", "k", time, time);
    }
    // All changes come in one chunk now, and have more answers than a pass may give.
    test.driver.crash();
    for time in &times {
        test.send_to("in", "99", "v", time);
    }
    assert_eq!(test.finish(), times);
}

/// Passes each event on, and gives an empty text a second later.
struct Echo;

impl Process<String, String> for Echo {
    type State = ();
    type Out = String;

    fn on_event(
        &self,
        _: &String,
        text: String,
        _: &mut Option<()>,
        context: &mut Context<'_, String>,
    ) {
        context.emit(text);
        context.wake_at(context.time() + seconds(1));
    }

    fn on_timer(&self, _: &String, _: &mut Option<()>, context: &mut Context<'_, String>) {
        context.emit(String::new());
    }
}

/// Sends a row and an event for each of ten seconds, and has them read as a backlog.
fn backlog(test: &Fixture<(String, String)>) -> Vec<(String, String)> {
    let times = Vec::from_iter((0..10).map(|second| format!("10:00:{second:02}")));
    for time in &times {
        test.send_to("rows", "k", time, time);
        test.send(time, time);
    }
    test.driver.crash();
    Vec::from_iter(times.into_iter().map(|time| (time.clone(), time)))
}

#[test]
fn an_event_behind_the_result_of_a_timer_finds_no_newer_row() {
    let test = Fixture::of(|app| {
        let events = app.stream(&patient("in")).process(Echo);
        events.with_table(&app.table(&patient("rows")), |event, row| {
            (!event.is_empty()).then_some((event, row?.clone()))
        })
    });
    let expected = backlog(&test);
    assert_eq!(test.finish(), expected);
}

#[test]
fn a_row_behind_the_result_of_a_timer_is_found() {
    let test = Fixture::of(|app| {
        let rows = app.stream(&patient("rows")).process(Echo).latest();
        let events = app.stream(&patient("in"));
        events.with_table(&rows, |event, row| Some((event, row?.clone())))
    });
    let expected = backlog(&test);
    assert_eq!(test.finish(), expected);
}

#[test]
fn sorted_events_find_the_rows_that_they_have_made() {
    let test = Fixture::of(|app| {
        let [one, other] = ["in", "other"].map(|name| {
            let events = app.stream(&patient(name));
            events.sort_by_time().named(name)
        });
        let events = one.merge(&other);
        events.with_table(&events.count(), |_, count| count.copied())
    });
    for topic in ["in", "in", "other", "other"] {
        test.send_to(topic, "k", "x", "10:00");
    }
    assert_eq!(test.finish(), [1, 2, 3, 4]);
}

#[test]
fn sorted_events_of_one_time_keep_their_order_through_further_sorts_and_branches() {
    let test = Fixture::new(|events| {
        let sorted = events.sort_by_time().sort_by_time().named("again");
        let [short, long] = sorted.split(|text| usize::from(text.len() > 1));
        let so_far = long.merge(&short).reduce(|all, next| all + &next);
        sorted.with_table(&so_far, |_, all| all.cloned())
    });
    for text in ["a", "bb", "c"] {
        test.send(text, "10:00");
        test.restart();
    }
    assert_eq!(test.finish(), ["a", "abb", "abbc"]);
}

#[test]
fn the_answers_of_a_key_keep_their_order_in_branches_that_meet_again() {
    let test = Fixture::new(|events| {
        let parse = |_, text: String| async move { text.parse::<u32>() };
        let answers = events.map_async(Calls::at_most(10), parse).map(Result::ok);
        let [failed, parsed] = answers.split(|answer| usize::from(answer.is_some()));
        parsed.merge(&failed)
    });
    for text in ["1", "x", "3"] {
        test.send(text, "10:00");
    }
    test.driver.crash();
    assert_eq!(test.take(), [Some(1), None, Some(3)]);
}

/// Looks up `in` in the versions of `rows`, where only the test moves time.
fn versioned_lookup() -> (TestDriver, [Topic<u8, u64>; 3]) {
    let (app, topics) = (App::new("app"), ["in", "rows", "out"].map(Topic::json));
    let [events, rows, out] = &topics;
    let versions = app.table(rows).versioned(seconds(2000));
    let found = |_, row: Option<&u64>| Some(row.copied().unwrap_or(0));
    app.stream(events).with_table(&versions, found).to(out);
    (app.test().manual_watermarks(), topics)
}

#[test]
fn the_many_versions_of_a_key_are_small_entries_that_expire() {
    let (test, [events, rows, out]) = versioned_lookup();
    let (mut chance, mut versions) = (StdRng::seed_from_u64(1), BTreeMap::new());
    let (time, mut row) = (|second| at("10:00") + seconds(second), 0);
    for now in (2000..8000).step_by(500) {
        // Most come in order. Some are anywhere in the history, and many have one time.
        let mut all = Vec::from_iter(now..now + 500);
        all.extend((0..100).map(|_| chance.random_range(now - 2000..now)));
        all.extend([chance.random_range(now - 2000..now + 500); 300]);
        for second in all {
            row += 1;
            test.input(&rows).send(0, row, time(second));
            versions.insert(second, row);
        }
        test.commit();
        test.crash();
        let asked = now - 2000..now + 500;
        (asked.clone()).for_each(|second| test.input(&events).send(0, 0, time(second)));
        for topic in [&events, &rows] {
            test.input(topic).watermark(time(now + 500));
        }
        let row_at = |second| versions.range(..=second).last().map_or(0, |(_, row)| *row);
        let expected = Vec::from_iter(asked.map(|second| (0, row_at(second))));
        assert_eq!(test.output(&out).take(), expected);
        assert!(test.stored().iter().all(|(_, value)| value.len() < 2500));
    }
    let last = time(20_000);
    for topic in [&events, &rows] {
        test.input(topic).watermark(last);
    }
    (0..100).for_each(|_| test.input(&rows).send(0, 0, last));
    for topic in [&events, &rows] {
        test.input(topic).watermark(time(20_001));
    }
    let stored = test.stored().into_iter();
    assert_eq!(
        stored.filter(|it| it.0.starts_with(b"with_table")).count(),
        1
    );
}

#[test]
fn versions_that_were_stored_as_one_entry_are_cut_into_pages() {
    let (test, [events, rows, out]) = versioned_lookup();
    let time = |second| at("10:00") + seconds(second);
    test.input(&rows).send(0, 0, time(0));
    for topic in [&events, &rows] {
        test.input(topic).watermark(time(1));
    }
    let entry = |key: String| {
        let found = test.stored().into_iter().find(|it| it.0 == key.as_bytes());
        found.unwrap().1
    };
    let first = entry("with_table/0/0".into());
    let format = &postcard::take_from_bytes::<Vec<Time>>(&first).unwrap().1[..4];
    let page = |seconds: std::ops::Range<u64>| {
        let times = postcard::to_vec(&Vec::from_iter(seconds.clone().map(time))).unwrap();
        let rows = postcard::to_vec(&Vec::from_iter(seconds.map(Some))).unwrap();
        [&times, format, &rows].concat()
    };
    test.store(b"with_table/0/0", &page(0..400));
    test.crash();
    test.input(&rows).send(0, 400, time(400));
    (0..=400).for_each(|second| test.input(&events).send(0, 0, time(second)));
    test.finish();
    let expected = Vec::from_iter((0..=400).map(|row| (0, row)));
    assert_eq!(test.output(&out).take(), expected);

    // Later versions must read this stored form.
    let ends = postcard::to_vec(&vec![time(128), time(256)]).unwrap();
    assert!(entry("with_table/4/0".into()).starts_with(&ends));
    let second_page = format!("with_table/3/{},0", time(256).as_millis());
    assert_eq!(entry(second_page), page(128..256));
    assert_eq!(entry("with_table/0/0".into()), page(256..401));
}
