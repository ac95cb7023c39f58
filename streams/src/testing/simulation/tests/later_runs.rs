//! A run that follows `run_to_end`.

use std::time::Duration;

use super::super::Simulation;
use crate::{App, Topic, at};

#[test]
#[should_panic(expected = "allow_late_after_end")]
fn a_version_that_would_change_an_answered_lookup_ends_the_app() {
    let [events, rows, out] = ["events", "rows", "out"].map(Topic::<u32, u32>::json);
    let app = App::new("app");
    let versions = app.table(&rows).versioned(Duration::from_hours(1));
    let results = app
        .stream(&events)
        .with_table(&versions, |_, row| row.copied());
    results.to(&out);
    let driver = app.test();
    driver.input(&rows).send(0, 1, at("10:00"));
    driver.input(&events).send(0, 0, at("10:05"));
    driver.run(Simulation::finish);
    assert_eq!(driver.output(&out).take(), [(0, 1)]);
    driver.crash();
    driver.input(&rows).send(0, 2, at("10:05"));
}
