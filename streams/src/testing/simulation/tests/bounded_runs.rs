//! Bounded runs: partitions that end before the others, and one run after another.

use std::sync::Arc;
use std::time::Duration;

use super::super::Simulation;
use crate::error::{Error, Result};
use crate::task::Announce;
use crate::{App, TestDriver, Topic, Tumbling, at};

fn input() -> Topic<u32, u32> {
    Topic::json("in").max_delay(Duration::MAX).partitions(2)
}

fn output() -> Topic<u32, u64> {
    Topic::json("out")
}

fn minutely() -> TestDriver {
    minutely_in(App::new("app"))
}

fn minutely_in(app: App) -> TestDriver {
    let events = app.stream(&input()).key_by(|_| 0_u32);
    let counts = events.window(Tumbling::of(Duration::from_mins(1))).count();
    counts.map(|it| it.value).to(&output());
    app.test()
}

/// A key of the same partition as key 0, or of the other.
fn key(is_beside_zero: bool) -> u32 {
    let of = |key: u32| highwater_client::partition_of_key(key.to_string().as_bytes(), 2);
    (0..99)
        .find(|key| (of(*key) == of(0)) == is_beside_zero)
        .unwrap()
}

/// Lets the first stage end and commit, and leaves its last marks unread.
fn end_first_stage(driver: &TestDriver) {
    driver.run(|simulation| {
        simulation.settle()?;
        simulation.end_complete_inputs(true);
        simulation.commit(Announce::Nothing)
    });
}

#[test]
fn a_partition_that_has_ended_keeps_no_window_open() {
    let driver = minutely();
    for time in ["10:00", "10:05"] {
        driver.input(&input()).send(key(true), 0, at(time));
    }
    assert_eq!(driver.output(&output()).take(), []);
    end_first_stage(&driver);
    assert_eq!(driver.output(&output()).take(), [(0, 1)]);
}

#[test]
fn a_task_that_opens_again_in_its_run_releases_no_change_behind_its_watermark() {
    let (app, minute) = (App::new("app"), Duration::from_mins(1));
    let [busy, empty] = ["busy", "empty"].map(|name| Topic::<u32, u32>::json(name).partitions(1));
    let rows = app.stream(&busy).merge(&app.stream(&empty)).latest();
    let changes = rows.at_most_every(minute).changes().key_by(|_| 0_u32);
    let counts = changes.window(Tumbling::of(minute)).count();
    counts.map(|it| it.value).to(&output());
    let driver = app.test();
    driver.input(&busy).send(0, 0, at("10:00"));
    driver.input(&busy).send(1, 0, at("10:05"));
    driver.run(|simulation| {
        let first = &mut simulation.tasks[0].task;
        first.end_at(true, |topic| {
            (**topic == *"empty").then_some(crate::task::End::of_log(0))
        });
        simulation.settle()?;
        simulation.now.wall = simulation.now.wall + 2 * minute;
        simulation.crash()
    });
    driver.finish();
    assert_eq!(driver.late().len(), 0);
    assert_eq!(driver.output(&output()).take(), [(0, 1), (0, 1)]);
}

#[test]
fn an_event_behind_the_end_of_a_run_that_was_killed_is_a_straggler() {
    let (driver, next) = (minutely(), minutely());
    for time in ["10:00", "10:05"] {
        driver.input(&input()).send(key(true), 0, at(time));
    }
    end_first_stage(&driver);
    let plan = next.run(|simulation| {
        simulation.tasks.clear();
        Ok(Arc::clone(&simulation.plan))
    });
    driver.run(|simulation| {
        simulation.plan = plan;
        simulation.crash()
    });
    driver.input(&input()).send(key(false), 0, at("10:00"));
    driver.finish();
    assert_eq!(driver.output(&output()).take(), [(0, 1), (0, 1)]);
    assert_eq!(driver.late().len(), 1);
    assert_eq!(driver.stragglers(), 1);
}

/// Runs up to the end of the input, and opens the tasks again for the next run.
fn run_once(driver: &TestDriver, run: fn(&mut Simulation) -> Result<()>) {
    driver.run(run);
    driver.crash();
}

#[test]
fn catch_up_leaves_windows_open_for_the_next_run() {
    let driver = minutely();
    for is_beside_zero in [true, false] {
        let input = driver.input(&input());
        input.send(key(is_beside_zero), 0, at("10:00"));
        run_once(&driver, Simulation::catch_up);
        assert_eq!(driver.output(&output()).take(), []);
    }
    for is_beside_zero in [true, false] {
        let input = driver.input(&input());
        input.send(key(is_beside_zero), 0, at("10:05"));
    }
    run_once(&driver, Simulation::catch_up);
    assert_eq!(driver.output(&output()).take(), [(0, 2)]);
    assert_eq!(driver.late(), []);
}

/// Closes the window of 10:00 with `run_to_end`, and then sends an event of `time`.
fn send_after_end(app: App, time: &str) -> TestDriver {
    let driver = minutely_in(app);
    driver.input(&input()).send(0, 0, at("10:00"));
    run_once(&driver, Simulation::finish);
    assert_eq!(driver.output(&output()).take(), [(0, 1)]);
    driver.input(&input()).send(0, 0, at(time));
    driver
}

#[test]
fn an_event_for_a_window_that_run_to_end_has_closed_stops_each_later_run() {
    let driver = send_after_end(App::new("app"), "10:00:59.999");
    for _ in 0..2 {
        let error = driver.run(|simulation| Ok(simulation.finish().err()));
        let Some(error @ Error::Closed { closed_until, .. }) = &error else {
            panic!("{error:?}");
        };
        assert_eq!(*closed_until, at("10:01"));
        assert!(error.to_string().contains("App::catch_up"));
        driver.crash();
    }
    assert!(driver.run(|simulation| Ok(simulation.take("out").is_empty())));
}

#[test]
fn an_event_for_a_later_window_goes_on_after_run_to_end() {
    let driver = send_after_end(App::new("app"), "10:01");
    driver.finish();
    assert_eq!(driver.output(&output()).take(), [(0, 1)]);
    assert_eq!(driver.late(), []);
    assert_eq!(driver.stragglers(), 0);
}

#[test]
fn an_app_can_treat_an_event_as_late_whose_window_run_to_end_has_closed() {
    let driver = send_after_end(App::new("app").allow_late_after_end(), "10:00:30");
    driver.finish();
    assert_eq!(driver.output(&output()).take(), []);
    assert_eq!(driver.late().len(), 1);
}
