//! The times that steps keep beside their entries. Later versions must read this form.

use std::time::Duration;

use crate::aggregate::count;
use crate::{App, TestDriver, Topic, at};

const EXPECTED: &str = include_str!("stored_times.txt");

fn lines(driver: &TestDriver) -> impl Iterator<Item = String> + use<> {
    let entries = driver.stored().into_iter();
    entries.map(|(key, value)| format!("{} {}\n", key.escape_ascii(), value.escape_ascii()))
}

#[test]
fn times_keep_their_stored_form() {
    let (app, span) = (App::new("app"), Duration::from_mins(5));
    let [events, rows] = ["events", "rows"].map(|name| Topic::<u32, u32>::json(name).partitions(1));
    let (stream, table) = (app.stream(&events), app.table(&rows));
    let distinct = stream.deduplicate(span);
    distinct.with_table(&table.expire_after(span), |_, row| row.copied());
    let joined = table.join_on(&table, |row| *row, |_, row| row.copied());
    let groups = joined.regroup(|_, row| (*row, 1)).aggregate(count());
    groups.expire_after(span).named("groups");
    table
        .join(&joined, |_, _| 0)
        .expire_after(span)
        .named("joined");
    let driver = app.test().manual_watermarks();
    for time in ["10:00", "10:10"] {
        driver.input(&events).send(1, 1, at(time));
    }
    for (key, row, time) in [(7, 7, "10:00"), (1, 1, "10:01"), (1, 7, "10:02")] {
        driver.input(&rows).send(key, row, at(time));
        driver.commit();
    }
    driver.input(&rows).delete(1, at("10:03"));
    driver.commit();
    let stores = [
        "deduplicate/2",
        "with_table/3",
        "join_on-right/3",
        "table_join/2",
    ];
    let lines = lines(&driver);
    let own = lines.filter(|line| stores.iter().any(|store| line.starts_with(store)));
    assert_eq!(String::from_iter(own), EXPECTED);
}

#[test]
fn the_times_of_changes_that_are_sorted_keep_their_stored_form() {
    let app = App::new("app");
    let topic = Topic::<u32, u32>::json("rows").partitions(1);
    let rows = app.table(&topic);
    rows.join(&rows, |_, _| 0).in_time_order();
    (rows.join_on(&rows, |row| *row, |_, row| row.copied())).in_time_order();
    (rows.regroup(|_, row| (*row, 1)).aggregate(count())).in_time_order();
    let driver = app.test().manual_watermarks();
    driver.input(&topic).send(1, 7, at("10:00"));
    driver.commit();
    let own = lines(&driver).filter(|line| !line.starts_with('/'));
    assert_eq!(String::from_iter(own), include_str!("sorted_changes.txt"));
}
