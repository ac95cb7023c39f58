//! Commits and restarts at chosen points between the passes of a task.

use std::sync::Arc;
use std::time::Duration;

use super::super::Simulation;
use crate::error::{Error, Result};
use crate::host::Host;
use crate::task::{Announce, Worked};
use crate::topology::Plan;
use crate::{
    App, Calls, Context, Pattern, Process, Session, Stream, TestDriver, Time, Topic, Tumbling,
    Within, at,
};

const MINUTE: Duration = Duration::from_mins(1);
const HOUR: Duration = Duration::from_hours(1);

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

#[test]
fn an_input_that_is_ahead_pauses_while_the_sender_of_another_has_a_backlog() {
    let app = App::new("app");
    let [slow, fast, out] = ["slow", "fast", "out"].map(topic);
    let repartitioned = app.stream(&slow).key_by(|_| 0);
    let rows = app.table(&fast);
    repartitioned
        .with_table(&rows, |_, row| row.copied())
        .to(&out);
    let driver = app.test();
    driver.set_clock(at("20:00"));
    for minute in 0..20 {
        let time = at("10:00") + MINUTE * minute;
        driver.input(&fast).send(0, minute, time);
        driver.input(&slow).send(0, 0, time);
    }
    let old = Default::default();
    let plan = Plan::new(
        "app",
        &driver.graph,
        &driver.topics(),
        &old,
        driver.tolerance,
    );
    driver.run(|simulation| {
        // Unlike the driver's own plan, this one lets an input wait for another.
        simulation.plan = Arc::new(plan?);
        simulation.crash()?;
        let [sender, receiver] = &mut simulation.tasks[..] else {
            panic!("the app has two stages");
        };
        let now = simulation.now;
        for _ in 0..15 {
            sender.fetch(&simulation.topics, now)?;
            sender.task.work(&sender.store, 1, now)?;
            let commit = sender.task.seal(&sender.store, now, Announce::Changes)?;
            sender.commit(commit.unwrap(), &mut simulation.topics);
            receiver.fetch(&simulation.topics, now)?;
            while receiver.task.work(&receiver.store, 100, now)? != Worked::Nothing {}
            let mut inputs = receiver.task.inputs.iter();
            let table = inputs.find(|input| !input.is_moved()).unwrap();
            let sent = sender.task.inputs[0].position;
            assert!((sent..=sent + 1).contains(&table.position), "{sent}");
        }
        Ok(())
    });
    driver.advance_clock(MINUTE);
    let expected = Vec::from_iter((0..20).map(|minute| (0, minute)));
    assert_eq!(driver.output(&out).take(), expected);
}

/// Passes events on, and then wakes each second.
struct Tick;

impl Process<u32, u32> for Tick {
    type State = ();
    type Out = u32;

    fn on_event(&self, key: &u32, _: u32, state: &mut Option<()>, context: &mut Context<'_, u32>) {
        context.emit(*key);
        self.on_clock_timer(key, state, context);
    }

    fn on_clock_timer(&self, _: &u32, _: &mut Option<()>, context: &mut Context<'_, u32>) {
        context.wake_at_clock(context.clock() + Duration::from_secs(1));
    }
}

#[test]
fn repeating_timers_of_later_steps_do_not_keep_a_task_from_its_input() {
    let (app, input) = (App::new("app"), topic("in"));
    let tick = |events: Stream<_, _>, name| events.process(Tick).named(name);
    ["a", "b", "c"].into_iter().fold(app.stream(&input), tick);
    let driver = app.test();
    for key in 0..3 {
        driver.input(&input).send(key, 0, at("10:00"));
    }
    driver.commit();
    for key in 3..6 {
        driver.input(&input).send(key, 0, at("10:00"));
    }
    driver.crash();
    let position = driver.run(|simulation| {
        for _ in 0..100 {
            simulation.now.wall = simulation.now.wall + Duration::from_secs(1);
            pass(simulation)?;
            simulation.seal(Announce::Changes)?;
        }
        Ok(simulation.tasks[0].task.inputs[0].position)
    });
    assert_eq!(position, 6);
}

#[test]
fn repeating_timers_do_not_keep_a_bounded_run_from_its_end() {
    let (app, input) = (App::new("app"), topic("in"));
    app.stream(&input).process(Tick);
    let driver = app.test();
    for key in 0..20 {
        driver.input(&input).send(key, 0, at("10:00"));
    }
    driver.run(|simulation| {
        for _ in 0..20 {
            simulation.end_complete_inputs(true);
            simulation.share_progress();
            (0..10).try_for_each(|_| pass(simulation))?;
            simulation.now.wall = simulation.now.wall + Duration::from_secs(1);
            simulation.seal(Announce::Changes)?;
        }
        assert!(simulation.tasks[0].is_finished);
        Ok(())
    });
}

/// Writes to `out` for each minute with an event, or with a change that was held for an hour.
fn hold_before_a_window(events: &Stream<u32, u32>, out: &Topic<u32, u32>) {
    let held = events.latest().at_most_every(HOUR).changes().map(|_| 0);
    let counts = held.merge(events).window(Tumbling::of(MINUTE)).count();
    counts.map(|_| 0).to(out);
}

fn restart_amid_timers(keeps_holds: bool) {
    let (app, [input, out]) = (App::new("app"), ["in", "out"].map(topic));
    hold_before_a_window(&app.stream(&input).sort_by_time(), &out);
    let driver = app.test();
    driver.input(&input).send(0, 0, at("10:00"));
    for _ in 0..20 {
        driver.input(&input).send(1, 0, at("10:05"));
    }
    let ends = || Vec::from_iter(driver.output(&out).take_timed().iter().map(|it| it.2));
    assert_eq!(ends(), [at("10:00:59.999")]);
    driver.input(&input).send(1, 0, at("10:07"));
    driver.crash();
    driver.run(|simulation| {
        pass(simulation)?;
        pass(simulation)?;
        simulation.seal(Announce::Changes)
    });
    // Later versions must read this stored form.
    let holds = || driver.stored().into_iter().find(|it| it.0 == b"/holds");
    let stored = holds().unwrap().1.escape_ascii().to_string();
    let names = [
        r"\x0csort_by_time",
        r"\x06latest",
        r"\rat_most_every",
        r"\x06window",
    ];
    let each = names.map(|name| format!(r"{name}\xc0\x83\x9b\x95\x84e"));
    assert_eq!(stored, format!(r"\x04{}", each.concat()));
    if !keeps_holds {
        driver.store(b"/holds", &[0]);
    }

    driver.run(|simulation| {
        simulation.now.wall = simulation.now.wall + HOUR;
        simulation.crash()?;
        pass(simulation)?;
        pass(simulation)
    });
    // The held change of key 0 joins the open window.
    let results = [1, 0].map(|key| (key, 0, at("10:05:59.999")));
    assert_eq!(driver.output(&out).take_timed(), results);
    driver.finish();
    assert_eq!(ends(), [at("10:07:59.999")]);
    assert_eq!(driver.late(), []);
}

#[test]
fn a_restart_amid_timers_opens_no_window_again_behind_them() {
    restart_amid_timers(true);
}

#[test]
fn due_timers_without_a_stored_hold_open_no_window_again() {
    restart_amid_timers(false);
}

#[test]
fn a_restart_leaves_open_sessions_and_the_windows_behind_them_alone() {
    let (app, [input, out]) = (App::new("app"), ["in", "out"].map(topic));
    let sessions = Session::with_gap(MINUTE).allowed_lateness(MINUTE);
    let counts = app.stream(&input).window(sessions).count();
    hold_before_a_window(&counts.named("sessions").map(|_| 0), &out);
    let driver = app.test();
    driver.input(&input).send(0, 0, at("10:00"));
    driver.input(&input).send(1, 0, at("10:05"));
    assert_eq!(driver.output(&out).take(), [(0, 0)]);
    driver.run(|simulation| {
        simulation.now.wall = simulation.now.wall + HOUR;
        simulation.crash()?;
        pass(simulation)?;
        let it = &mut simulation.tasks[0];
        let commit = it.task.seal(&it.store, simulation.now, Announce::Nothing)?;
        let commit = commit.unwrap();
        assert!(commit.output.is_empty(), "a window has closed twice");
        assert!(
            !commit
                .changes
                .iter()
                .any(|it| it.key.starts_with(b"sessions"))
        );
        Ok(())
    });
}

#[test]
fn an_entry_of_the_task_that_cannot_be_read_is_an_error() {
    for key in [
        "/holds",
        "/watermark",
        "/marks/app-sort_by_time-moved",
        "/watermarks/app-sort_by_time-moved",
    ] {
        let app = App::new("app");
        let sorted = app.stream(&topic("in")).key_by(|_| 0_u32).sort_by_time();
        sorted.with_table(&sorted.count(), |_, count| count.copied());
        let driver = app.test();
        driver.store(key.as_bytes(), &[1]);
        let error = driver.run(|simulation| Ok(simulation.crash().err()));
        let cause = format!("the entry `{key}` of a changelog cannot be read");
        assert!(
            matches!(&error, Some(Error::Incompatible(text)) if text.starts_with(&cause)),
            "{key}: {error:?}"
        );
    }
}

#[test]
fn without_a_stored_hold_a_very_late_answer_opens_no_window_again() {
    let (app, [input, out]) = (App::new("app"), ["in", "out"].map(topic));
    let events = app.stream(&input);
    let sorted = events.filter(|value| *value == 0).sort_by_time();
    let slow = events.filter(|value| *value == 1);
    let answers = slow.map_async(Calls::at_most(1), |_, _| async { Ok::<_, String>(()) });
    let both = sorted.merge(&answers.map(|_| 1));
    both.window(Tumbling::of(MINUTE))
        .count()
        .map(|_| 0)
        .to(&out);
    let driver = app.test();
    driver.input(&input).send(0, 0, at("10:00"));
    for _ in 0..20 {
        driver.input(&input).send(1, 0, at("10:05"));
    }
    assert_eq!(driver.output(&out).take(), [(0, 0)]);

    // The call is open at the commit.
    let (stalled, _runtime) = Host::stalled();
    driver.input(&input).send(0, 1, at("10:00"));
    driver.input(&input).send(1, 0, at("10:07"));
    driver.run(|simulation| {
        simulation.tasks[0].host = stalled;
        simulation.crash()?;
        (0..3).try_for_each(|_| pass(simulation))?;
        simulation.seal(Announce::Changes)?;
        simulation.store(b"/holds", &[0]);
        simulation.tasks[0].host = Host::new(None);
        simulation.crash()?;
        (0..2).try_for_each(|_| pass(simulation))
    });
    assert_eq!(driver.output(&out).take(), [(1, 0)]);
    assert_eq!(driver.late().len(), 1);
}

/// Runs a program with `spans[0]` until 10:05, and then continues with `spans[1]`.
fn upgraded(
    spans: [Duration; 2],
    build: fn(&Stream<u32, u32>, Duration) -> Stream<u32, u32>,
) -> TestDriver {
    let [old, new] = spans.map(|span| {
        let app = App::new("app");
        build(&app.stream(&topic("in")), span).to(&topic("out"));
        app.test()
    });
    old.input(&topic("in")).send(0, 0, at("10:00"));
    old.input(&topic("in")).send(1, 0, at("10:05"));
    assert_eq!(old.output(&topic("out")).take(), [(0, 0)]);
    upgrade(&old, &new);
    old
}

/// Restarts the tasks of `old` with the program of `new`, which has the same stages.
fn upgrade(old: &TestDriver, new: &TestDriver) {
    let plan = new.run(|simulation| Ok(Arc::clone(&simulation.plan)));
    old.run(|simulation| {
        simulation.plan = plan;
        simulation.crash()
    });
}

#[test]
fn a_longer_grace_opens_no_window_again() {
    let driver = upgraded([Duration::ZERO, HOUR], |events, grace| {
        let counts = events.window(Tumbling::of(MINUTE).grace(grace)).count();
        counts.map(|_| 0)
    });
    driver.input(&topic("in")).send(0, 0, at("10:00"));
    driver.finish();
    assert_eq!(driver.output(&topic("out")).take(), [(1, 0)]);
    assert_eq!(driver.late().len(), 1);
}

#[test]
fn a_longer_grace_takes_no_event_whose_partners_are_gone() {
    let driver = upgraded([Duration::ZERO, HOUR], |events, grace| {
        let [left, right] = events.split(|value| usize::from(*value > 0));
        let pairs = left.join(&right, Within::after(MINUTE).grace(grace));
        pairs.outer(|_, _| 0)
    });
    driver.input(&topic("in")).send(0, 1, at("10:00"));
    driver.finish();
    assert_eq!(driver.output(&topic("out")).take(), [(1, 0)]);
    assert_eq!(driver.late().len(), 1);
}

/// A pair of each event with itself, from a step that is new if its grace is.
fn paired(events: &Stream<u32, u32>, grace: Duration) -> Stream<u32, u32> {
    let pairs = events.join(events, Within::after(Duration::ZERO).grace(grace));
    let name = format!("join-{}", grace.as_secs());
    pairs.named(&name).inner(|value, _| *value)
}

#[test]
fn a_new_step_with_grace_lets_no_older_event_pass_a_sort() {
    let driver = upgraded([Duration::ZERO, HOUR], |events, grace| {
        paired(events, grace).sort_by_time()
    });
    driver.input(&topic("in")).send(0, 7, at("09:59"));
    driver.finish();
    assert_eq!(driver.output(&topic("out")).take(), [(1, 0)]);
    assert_eq!(driver.late().len(), 1);
}

#[test]
fn a_new_step_with_grace_lets_no_older_event_continue_a_pattern() {
    let driver = upgraded([Duration::ZERO, HOUR], |events, grace| {
        let zero = Pattern::first("zero", |value: &u32| *value == 0);
        let pattern = zero.then("any", |_| true).optional().overlapping();
        let found = paired(events, grace).find(pattern);
        found.map(|_, found| found.events().sum())
    });
    driver.input(&topic("in")).send(0, 7, at("09:59"));
    driver.finish();
    assert_eq!(driver.output(&topic("out")).take(), [(1, 0)]);
    assert_eq!(driver.late().len(), 1);
}

#[test]
fn a_longer_history_takes_no_event_whose_version_is_gone() {
    let [events, rows, out] = ["events", "rows", "out"].map(topic);
    let [driver, new] = [MINUTE, HOUR].map(|history| {
        let app = App::new("app");
        let versions = app.table(&rows).versioned(history);
        let found = (app.stream(&events)).with_table(&versions, |_, row| row.copied());
        found.to(&out);
        app.test()
    });
    driver.input(&rows).send(0, 1, at("10:00"));
    driver.input(&rows).send(0, 2, at("10:02"));
    driver.input(&rows).watermark(at("10:05"));
    driver.input(&events).watermark(at("10:05"));
    driver.input(&rows).send(0, 3, at("10:05"));
    driver.commit();
    let holds = driver.stored().into_iter().find(|it| it.0 == b"/holds");
    upgrade(&driver, &new);

    driver.input(&events).send(0, 0, at("10:01"));
    driver.input(&events).send(0, 0, at("10:04"));
    driver.input(&rows).watermark(at("10:06"));
    driver.input(&events).watermark(at("10:06"));
    assert_eq!(driver.output(&out).take(), [(0, 2)]);
    assert_eq!(driver.late().len(), 1);
    // Later versions must read this stored form.
    let holds: Vec<(String, Time)> = postcard::from_bytes(&holds.unwrap().1).unwrap();
    assert_eq!(holds[2], ("with_table/history".to_owned(), at("10:04")));
}

#[test]
fn the_deletes_of_a_shorter_expiry_open_no_window_again() {
    let driver = upgraded([HOUR, MINUTE / 2], |events, span| {
        let changes = events.latest().expire_after(span).changes();
        changes.window(Tumbling::of(MINUTE)).count().map(|_| 0)
    });
    driver.finish();
    assert_eq!(driver.output(&topic("out")).take(), [(1, 0)]);
    assert_eq!(driver.late().len(), 1);
}

/// Emits each key a minute later by the clock.
struct Alarm;

impl Process<u32, u32> for Alarm {
    type State = ();
    type Out = u32;

    fn on_event(&self, _: &u32, _: u32, _: &mut Option<()>, context: &mut Context<'_, u32>) {
        context.wake_at_clock(context.clock() + MINUTE);
    }

    fn on_clock_timer(&self, key: &u32, _: &mut Option<()>, context: &mut Context<'_, u32>) {
        context.emit(*key);
    }
}

#[test]
fn a_timer_by_the_clock_that_is_due_as_the_input_ends_is_not_late() {
    let (app, [input, out]) = (App::new("app"), ["in", "out"].map(topic));
    app.stream(&input).process(Alarm).sort_by_time().to(&out);
    let driver = app.test();
    driver.input(&input).send(0, 0, at("10:00"));
    driver.input(&input).watermark(at("10:05"));
    driver.run(|simulation| {
        simulation.now.wall = simulation.now.wall + HOUR;
        simulation.end_complete_inputs(true);
        pass(simulation)
    });
    assert_eq!(driver.output(&out).take_timed(), [(0, 0, at("10:05"))]);
}

#[test]
fn the_rows_that_wait_for_a_commit_count_as_uncommitted() {
    let (app, [input, out]) = (
        App::new("app"),
        ["in", "out"].map(Topic::<u32, String>::text),
    );
    app.table(&input).to(&out);
    let driver = app.test();
    let bytes = || driver.run(|simulation| Ok(simulation.tasks[0].task.uncommitted_bytes()));
    for key in (0..100).chain(0..100) {
        driver
            .input(&input)
            .send(key, "x".repeat(1000), at("10:00"));
    }
    assert!((100_000..120_000).contains(&bytes()), "{}", bytes());
    driver.commit();
    assert!(bytes() < 1000, "{}", bytes());
}

#[test]
fn nothing_is_uncommitted_after_a_commit_to_many_partitions() {
    let (app, input) = (App::new("app"), topic("in"));
    app.stream(&input).to(&topic("out").partitions(1000));
    let driver = app.test();
    for key in 0..10 {
        driver.input(&input).send(key, 0, at("10:00"));
    }
    driver.commit();
    let bytes = driver.run(|simulation| Ok(simulation.tasks[0].task.uncommitted_bytes()));
    assert_eq!(bytes, 0);
}

#[test]
fn a_change_that_a_commit_releases_drops_no_version_of_a_waiting_event() {
    let (app, [events, rows, out]) = (App::new("app"), ["events", "rows", "out"].map(topic));
    let held = app.table(&rows).changes().latest_with_deletes();
    paired(&app.stream(&events), HOUR)
        .flat_map(|_| 0..10)
        .with_table(&held.versioned(MINUTE), |_, row| {
            Some(row.copied().unwrap_or(0))
        })
        .to(&out);
    let driver = app.test();
    driver.input(&rows).send(0, 1, at("10:00"));
    driver.input(&events).send(0, 0, at("10:01"));
    driver.commit();
    driver.input(&rows).send(0, 2, at("10:02"));
    driver.input(&rows).watermark(at("10:30"));
    driver.input(&events).watermark(at("10:30"));
    // With this change the watermark leaps, and more events are due than a pass takes.
    driver.input(&events).send(1, 0, at("12:01"));
    driver.input(&rows).send(0, 3, at("12:00"));
    driver.crash();
    driver.run(|simulation| {
        (0..3).try_for_each(|_| pass(simulation))?;
        simulation.seal(Announce::Changes)
    });
    assert_eq!(driver.output(&out).take(), [(0, 1); 10]);
}

#[test]
fn a_longer_grace_makes_no_result_of_a_clock_timer_late() {
    let [old, new] = [Duration::ZERO, HOUR].map(|grace| {
        let (app, minutes) = (App::new("app"), Tumbling::of(MINUTE));
        let counts = app.stream(&topic("in")).window(minutes.grace(grace));
        let alarms = counts.count().named("events").map(|_| 0).process(Alarm);
        let counts = alarms.window(minutes).count().named("alarms");
        counts.map(|_| 0).to(&topic("out"));
        app.test()
    });
    old.input(&topic("in")).send(0, 0, at("10:00"));
    old.input(&topic("in")).send(1, 0, at("10:05"));
    old.commit();
    upgrade(&old, &new);
    old.advance_clock(MINUTE);
    old.finish();
    assert_eq!(old.late().len(), 0);
    assert!(old.output(&topic("out")).take().contains(&(0, 0)));
}
