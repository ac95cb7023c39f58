//! Commits and restarts at chosen points between the passes of a task.

use std::time::Duration;

use super::Simulation;
use crate::error::Result;
use crate::task::Announce;
use crate::{App, Topic, at};

fn topic(name: &str) -> Topic<u32, u32> {
    Topic::json(name).disorder(Duration::ZERO)
}

/// Gives each task one pass of one record and four timers.
fn pass(simulation: &mut Simulation) -> Result<()> {
    for it in &mut simulation.tasks {
        it.fetch(&simulation.topics, simulation.now)?;
        it.task.work(&it.store, 1, simulation.now)?;
    }
    Ok(())
}

#[test]
fn a_commit_before_a_task_reads_its_backlog_lets_no_rows_pass_its_events() {
    let (app, [events, rows, out]) = (App::new("app"), ["events", "rows", "out"].map(topic));
    app.stream(&events)
        .key_by(|_| 0)
        .with_table(&app.table(&rows), |_, row| row.copied())
        .to(&out);
    let driver = app.test();
    driver.input(&rows).send(0, 1, at("10:00"));
    driver.input(&events).send(0, 0, at("10:01"));
    driver.input(&rows).send(0, 2, at("10:02"));
    driver.crash();
    driver.run(|simulation| {
        pass(simulation)?;
        simulation.seal(Announce::Changes)
    });
    assert_eq!(driver.output(&out).take(), [(0, 1)]);
}
