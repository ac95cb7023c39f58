//! Where a record that causes a panic is dropped.

use std::panic::resume_unwind;
use std::time::Duration;

use crate::task::{Announce, CHUNK_RECORDS, Worked};
use crate::{App, Topic, at};

const POISON: u32 = 13;

fn look_up(value: u32, _: Option<&u32>) -> Option<u32> {
    match value {
        // Unlike `panic!`, this prints nothing.
        POISON => resume_unwind(Box::new("poison")),
        _ => Some(value),
    }
}

#[test]
fn the_operators_before_a_sorter_keep_a_record_whether_or_not_it_was_held() {
    for is_held in [false, true] {
        let [events, rows, copies, results] =
            ["events", "rows", "copies", "results"].map(Topic::<u32, u32>::json);
        let rows = rows.max_delay(Duration::MAX);
        let app = App::new("app");
        let stream = app.stream(&events);
        stream.to(&copies);
        stream.with_table(&app.table(&rows), look_up).to(&results);
        let driver = app.test();
        if !is_held {
            driver.input(&rows).send(0, 0, at("10:05"));
        }
        for value in [1, POISON, 2] {
            driver.input(&events).send(0, value, at("10:00"));
            driver.commit();
        }
        driver.finish();
        assert_eq!(driver.output(&copies).take(), [(0, 1), (0, POISON), (0, 2)]);
        assert_eq!(driver.output(&results).take(), [(0, 1), (0, 2)]);
        assert_eq!(driver.dead().len(), 1);
    }
}

#[test]
fn a_record_that_panics_in_two_branches_is_dropped_in_both_and_has_a_dead_letter_for_each() {
    for is_held in [false, true] {
        let [events, rows, first, second] =
            ["events", "rows", "first", "second"].map(Topic::<u32, u32>::json);
        let rows = rows.max_delay(Duration::MAX);
        let app = App::new("app");
        let stream = app.stream(&events);
        let table = app.table(&rows);
        stream.with_table(&table, look_up).named("one").to(&first);
        stream.with_table(&table, look_up).named("two").to(&second);
        let driver = app.test();
        if !is_held {
            driver.input(&rows).send(0, 0, at("10:05"));
        }
        for value in [1, POISON, 2] {
            driver.input(&events).send(0, value, at("10:00"));
            driver.commit();
        }
        driver.finish();
        assert_eq!(driver.output(&first).take(), [(0, 1), (0, 2)]);
        assert_eq!(driver.output(&second).take(), [(0, 1), (0, 2)]);
        let operators: Vec<_> = driver.dead().into_iter().map(|it| it.step).collect();
        assert_eq!(operators, ["one", "two"]);
    }
}

#[test]
fn all_held_events_of_a_record_are_dropped_before_the_next_commit() {
    let [events, rows, results] = ["events", "rows", "results"].map(Topic::<u32, u32>::json);
    let rows = rows.max_delay(Duration::MAX);
    let app = App::new("app");
    let pairs = app.stream(&events).flat_map(|value| [value, value + 100]);
    pairs.with_table(&app.table(&rows), look_up).to(&results);
    let driver = app.test();
    let tasks = driver.run(|simulation| Ok(std::mem::take(&mut simulation.tasks)));
    for value in [POISON, 2] {
        driver.input(&events).send(0, value, at("10:00"));
    }
    let tasks = driver.run(|simulation| {
        simulation.tasks = tasks;
        simulation.work()?;
        simulation.seal(Announce::Changes)?;
        Ok(std::mem::take(&mut simulation.tasks))
    });
    driver.input(&rows).send(0, 0, at("10:05"));
    driver.run(|simulation| {
        simulation.tasks = tasks;
        // A worker commits right after the pass that has dropped a record.
        while !simulation.tasks[0].task.has_skipped_poison() {
            let it = &mut simulation.tasks[0];
            it.fetch(&simulation.topics, simulation.now)?;
            match it.task.work(&it.store, CHUNK_RECORDS, simulation.now)? {
                Worked::Nothing => panic!("no record was dropped"),
                Worked::Something(_) => {}
                Worked::Poisoned => it.reopen(&simulation.plan, simulation.now)?,
            }
        }
        simulation.seal(Announce::Changes)
    });
    driver.finish();
    assert_eq!(driver.output(&results).take(), [(0, 2), (0, 102)]);
    assert_eq!(driver.dead().len(), 1);
}

#[test]
fn a_panic_in_the_pass_of_a_commit_commits_nothing() {
    let [events, results] = ["events", "results"].map(Topic::<u32, u32>::json);
    let app = App::new("app");
    let stream = app.stream(&events);
    stream.flat_map(|value| look_up(value, None)).to(&results);
    let driver = app.test();
    let tasks = driver.run(|simulation| Ok(std::mem::take(&mut simulation.tasks)));
    for value in [1, POISON] {
        driver.input(&events).send(0, value, at("10:00"));
    }
    driver.run(|simulation| {
        simulation.tasks = tasks;
        let it = &mut simulation.tasks[0];
        it.fetch(&simulation.topics, simulation.now)?;
        assert_eq!(it.task.gather(CHUNK_RECORDS, simulation.now)?, 2);
        let error = simulation.seal(Announce::Changes).unwrap_err();
        assert!(error.to_string().contains("poison"), "{error}");
        simulation.crash()
    });
    driver.finish();
    assert_eq!(driver.output(&results).take(), [(0, 1)]);
    assert_eq!(driver.dead().len(), 1);
}
