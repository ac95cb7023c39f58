//! Bounded runs in which a partition ends before the others.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::stored_times::lines;
use crate::task::Announce;
use crate::{App, TestDriver, Topic, Tumbling, at};

fn input() -> Topic<u32, u32> {
    Topic::json("in").max_delay(Duration::MAX).partitions(2)
}

fn output() -> Topic<u32, u64> {
    Topic::json("out")
}

fn minutely() -> TestDriver {
    let app = App::new("app");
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
fn a_task_that_opens_again_in_its_run_knows_which_senders_have_finished() {
    let driver = minutely();
    driver.input(&input()).send(key(true), 0, at("10:00"));
    driver.run(|simulation| {
        let mut empty = simulation.tasks.iter_mut().filter(|it| it.id.stage == 0);
        let empty = empty.find(|it| simulation.topics.end(&"in".into(), it.id.partition) == 0);
        empty.unwrap().task.end_at(true, |_| Some(0));
        simulation.settle()?;
        let mut later = simulation.tasks.iter_mut().filter(|it| it.id.stage == 1);
        later.try_for_each(|it| it.reopen(&simulation.plan, simulation.now))
    });
    driver.input(&input()).send(key(true), 0, at("10:05"));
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
        first.end_at(true, |topic| (**topic == *"empty").then_some(0));
        simulation.settle()?;
        simulation.now.wall = simulation.now.wall + 2 * minute;
        simulation.crash()
    });
    driver.finish();
    assert_eq!(driver.late().len(), 0);
    assert_eq!(driver.output(&output()).take(), [(0, 1), (0, 1)]);
}

#[test]
fn the_marks_of_a_run_that_was_killed_make_nothing_late_in_the_next() {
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
    assert_eq!(driver.output(&output()).take(), [(0, 2), (0, 1)]);
    assert_eq!(driver.late().len(), 0);
}

#[test]
fn provisional_watermarks_keep_their_stored_form() {
    let driver = minutely();
    driver.input(&input()).send(key(true), 0, at("10:05"));
    end_first_stage(&driver);
    driver.commit();
    let own = lines(&driver).filter(|line| line.starts_with("/provisional"));
    let finished = r"\x00\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01";
    let expected = [
        "/provisional \\x00\\xf0\\xf3\\x9a\\x95\\x84e\n".to_owned(),
        format!("/provisional/app-window-moved \\x02{finished}{finished}\n"),
    ];
    assert_eq!(BTreeSet::from_iter(own), expected.into());
}
