//! Keeps a copy of an earlier program from running tasks whose state it would leave wrong.
//!
//! The group gives the tasks of the later program to such a copy while none of its own is a member.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_streams_plan::{Plan, Stage, TaskReport, TaskStatus, UNFINISHED};

use super::assignment::Assignment;
use super::plan_topic::Reading;
use super::session::Session;
use super::{Instance, plan_topic};
use crate::error::Result;
use crate::topology::Routes;

/// How often a copy that waits for a later program reads the stored plan again.
pub(super) const PLAN_INTERVAL: Duration = Duration::from_secs(2);

/// Starts the tasks that have arrived, except those of stages that a later program with other
/// state or moved topics has changed. Returns whether any waits.
pub(super) async fn start_tasks(
    session: &Session,
    assignment: &mut Assignment<'_>,
) -> Result<bool> {
    let (instance, own) = (&session.instance, &session.deployment.stored);
    let (tasks, mut waiting) = (assignment.tasks_to_start(), BTreeMap::new());
    let stored = match tasks.is_empty() {
        true => Plan::default(),
        false => plan_topic::read(instance).await?,
    };
    for task in tasks {
        let stage = &own.stages[task.stage];
        let is_same = |it: &Stage| it.name == stage.name && it.format == stage.format;
        let is_changed = !stored.stages.iter().any(is_same);
        let Some(difference) = difference(own, &stored).filter(|_| is_changed) else {
            assignment.start(task).await;
            continue;
        };
        let note = format!(
            "this copy does not begin the task, because {}",
            reason(&difference)
        );
        let subject = format!("{}/{}", stage.name, task.partition);
        instance.warn("superseded", format_args!("{subject}: {note}"));
        let status = TaskStatus {
            stage: stage.name.clone(),
            partition: task.partition,
            owner: session.member_id.clone(),
            reported_at_ms: instance.now().wall.as_millis(),
            ..TaskStatus::default()
        };
        let notes = vec![note];
        waiting.insert(task, TaskReport { status, notes });
    }
    let waits = !waiting.is_empty();
    instance.board().waiting = waiting;
    Ok(waits)
}

/// Why a copy whose plan was `own` must not make another: that would count as the later one, and
/// take the tasks. Moved topics do not count, since a copy of the same program may have added one.
///
/// A reset or a restore does not say which program comes next, so a copy that is out stays out.
pub(super) fn absence(instance: &Instance, own: &Plan, stored: &Plan) -> Option<String> {
    if is_cleared(stored) {
        let note = "this copy stays out of the group, because a later program has run before a \
                    reset or a restore. Start the program that is to run, or restart this copy";
        return instance.board().absence.as_ref().map(|_| note.to_owned());
    }
    difference_in_state(own, stored).map(|difference| note_of_absence(&difference))
}

/// The same for a copy whose program would lead events another way than the stored plan, both as
/// it ran and as it is planned `next`.
pub(super) fn absence_for_routes([own, next]: [&Plan; 2], stored: &Plan) -> Option<String> {
    let topic = rerouted_topic(own, stored).and(rerouted_topic(next, stored))?;
    let difference = format!("does something else with the events in {topic}");
    Some(note_of_absence(&difference))
}

/// Whether a program has started, or a reset or a restore has begun, that this copy would have
/// prevented had it been in the group. It must have joined, so that any further one finds it there.
pub(super) async fn has_missed_change(session: &Session) -> Result<bool> {
    let (instance, deployment) = (&session.instance, &session.deployment);
    let mut reading = Reading::new(instance);
    reading.read_on().await?;
    Ok(is_cleared(&reading.plan)
        || reading.plan.version != deployment.stored.version
        || reading.outdates(&deployment.stored)?
        || rerouted_topic(&deployment.stored, &reading.plan).is_some()
        || !deployment.is_current(instance).await?)
}

/// Whether a reset or a restore has begun, or no program has started since a reset.
fn is_cleared(stored: &Plan) -> bool {
    stored.stages.is_empty() || stored.version == UNFINISHED
}

/// A moved topic of `own` whose events the stored plan would lose, repeat or not understand.
fn rerouted_topic<'a>(own: &'a Plan, stored: &'a Plan) -> Option<&'a str> {
    let routes = Routes::new(own).zip(Routes::new(stored));
    let inputs = own.stages.iter().flat_map(|stage| &stage.inputs);
    let mut moved = inputs.filter(|input| input.moved_format.is_some());
    let rerouted = moved.find(|input| {
        let topic = &input.topic;
        if stored.input(topic).and_then(|it| it.moved_format) != input.moved_format {
            return Routes::leads_to_kept(own, stored, topic);
        }
        (routes.as_ref()).is_some_and(|(own, stored)| own.change_behind(stored, topic).is_some())
    });
    rerouted.map(|input| &*input.topic)
}

/// Reports `note` until another plan is stored.
pub(super) async fn stay_out(
    instance: &Instance,
    note: String,
    mut reading: Reading<'_>,
) -> Result<()> {
    instance.board().absence = Some(note.clone());
    let seen = reading.plan.clone();
    while reading.plan == seen {
        instance.warn("absent", &note);
        tokio::time::sleep(PLAN_INTERVAL).await;
        reading.read_on().await?;
    }
    Ok(())
}

/// How the stored plan differs from `own` in what it keeps between steps and starts.
fn difference(own: &Plan, stored: &Plan) -> Option<String> {
    let mut inputs = stored.stages.iter().flat_map(|stage| &stage.inputs);
    let moved = inputs.find(|input| {
        own.input(&input.topic).and_then(|own| own.moved_format) != input.moved_format
    });
    let moved = moved.map(|input| format!("moves other events through {}", input.topic));
    difference_in_state(own, stored).or(moved)
}

/// How the stored plan differs from `own` in its steps with state or their types.
fn difference_in_state(own: &Plan, stored: &Plan) -> Option<String> {
    let mut used = own.state.iter().filter(|(_, state)| state.is_used);
    let state = used.find_map(|(step, own)| match stored.state.get(step)? {
        state if !state.is_used => Some(format!("lacks the step `{step}`")),
        state if state.formats != own.formats => Some(format!("has another type in `{step}`")),
        state if state.other_key_type(own).is_some() => {
            Some(format!("has another type of key in `{step}`"))
        }
        _ => None,
    });
    lacking_step(own, stored).or(state)
}

/// Says so if the stored plan uses a step with state, and `own` does not.
fn lacking_step(own: &Plan, stored: &Plan) -> Option<String> {
    let is_lacking = |step: &String| own.state.get(step).is_none_or(|state| !state.is_used);
    let mut used = stored.state.iter().filter(|(_, state)| state.is_used);
    let (step, _) = used.find(|(step, _)| is_lacking(step))?;
    Some(format!("has the step `{step}`, which would miss events"))
}

fn note_of_absence(difference: &str) -> String {
    let reason = reason(difference);
    format!("this copy stays out of the group, because {reason}")
}

fn reason(difference: &str) -> String {
    format!(
        "the program that started last {difference}. Start an instance of that program. To go \
         back, stop all instances and then restart this one"
    )
}
