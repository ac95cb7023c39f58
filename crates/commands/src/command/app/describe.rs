//! `highwater app describe`

use clap::Args;
use highwater_client::age::{since, span};
use highwater_diagnosis::now_ms;
use highwater_streams_plan::takeover::{HEARTBEAT_KEY, Heartbeat, REQUEST_KEY, Request};
use highwater_streams_plan::{Stage, TaskReport, TaskStatus, topics};
use highwater_terminal::{Summary, Table, human_bytes, visible};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::losses::Dependencies;
use super::stored::StoredApp;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

/// Options of `highwater app describe`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater app describe word-count")]
pub(crate) struct Options {
    /// Name of the app
    app: String,
}

/// An app, as JSON.
#[derive(Debug, Serialize)]
struct Described {
    app: String,
    copies: Vec<String>,
    stages: Vec<Stage>,
    tasks: Vec<TaskReport>,
    /// Steps that the program has dropped, and whose state is kept.
    unused_state: Vec<String>,
}

pub(super) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let what = format!("cannot describe app \"{}\"", options.app);
    let client = context.connect(&what).await?;
    let app = StoredApp::get(context, &client, &options.app, &what).await?;
    let plan = app.plan(&what)?;
    if app.is_unfinished() {
        context.note(
            "`app reset` or `app restore` has not finished, so no instance starts. Run it \
                   again",
        );
    }
    let dependencies = Dependencies::read(&client.admin(), &app.name, &plan).await;
    let dependencies = dependencies.map_err(|error| explain(&what, &error))?;
    if let Some(cause) = dependencies.halt(&app, &plan) {
        context.note(&format!(
            "the app is halted because {}. Run `app reset` or `app restore`, or `app resume` to \
             keep its state",
            visible(cause.as_bytes())
        ));
    }
    note_takeover(&app, context);
    note_kept_records(&app, context);
    let tasks = app.reports(&plan);
    let unused = plan.state.into_iter().filter(|(_, state)| !state.is_used);
    let described = Described {
        app: app.name,
        copies: app.copies,
        stages: plan.stages,
        tasks,
        unused_state: unused.map(|(step, _)| step).collect(),
    };
    context.answer(|| text(&described, now_ms()), || &described)
}

fn note_takeover(app: &StoredApp, context: &CommandContext) {
    let request = app.records.get(REQUEST_KEY);
    let Some(request) = request.and_then(|json| Request::deserialize(json).ok()) else {
        return;
    };
    let heartbeat = app.records.get(HEARTBEAT_KEY);
    let heartbeat = heartbeat.and_then(|json| Heartbeat::deserialize(json).ok());
    let mut note = "a new topology is taking over, so the app reads no input".to_owned();
    if let Some(heartbeat) = heartbeat.filter(|heartbeat| heartbeat.id == request.id) {
        let activity = visible(heartbeat.note.as_bytes());
        note = format!("{note}. Its last report was: {activity}");
    }
    context.note(&note);
}

/// Late events and dead letters do not expire, so somebody has to discard them.
fn note_kept_records(app: &StoredApp, context: &CommandContext) {
    for name in [topics::late(&app.name), topics::dead(&app.name)] {
        let Some(topic) = app.topic(&name) else {
            continue;
        };
        if topic.partitions.iter().any(|it| it.start < it.end) {
            context.note(&format!(
                "{name} keeps records. To discard them once they are handled: highwater topic \
                 trim {name} --before end --override-owner"
            ));
        }
    }
}

fn text(app: &Described, now_ms: i64) -> String {
    let mut summary = Summary::default();
    summary
        .line("APP", &app.app)
        .line("INSTANCES", app.copies.len());
    if !app.unused_state.is_empty() {
        summary.line("UNUSED STATE", app.unused_state.join(", "));
    }
    if app.stages.is_empty() {
        return summary
            .line("PLAN", "none until the app starts")
            .to_string();
    }
    let mut stages = Table::new(["STAGE", "TASKS", "READS", "OPERATORS", "WRITES"]);
    for stage in &app.stages {
        let inputs: Vec<_> = stage.inputs.iter().map(|input| &*input.topic).collect();
        let (steps, outputs) = (stage.steps.join(", "), stage.outputs.join(", "));
        stages.row([
            &stage.name,
            &stage.tasks,
            &inputs.join(", "),
            &steps,
            &outputs,
        ]);
    }
    let mut tasks = Table::new([
        "TASK",
        "OWNER",
        "REPORTED",
        "LAG",
        "STATE",
        "WATERMARK",
        "HELD BY",
    ]);
    let mut notes = String::new();
    for TaskReport {
        status: task,
        notes: own,
    } in &app.tasks
    {
        for note in own.iter().filter(|_| app.copies.contains(&task.owner)) {
            let note = format!("{}/{}: {note}", task.stage, task.partition);
            notes.extend([&*visible(note.as_bytes()), "\n"]);
        }
        // A task that nobody runs reports nothing, while its input grows.
        let (owner, lag, hold) = match app.copies.contains(&task.owner) {
            true => (task.owner.as_str(), lag(task), held_by(task)),
            false if task.restore_records_left.is_some() => ("-", "-".to_owned(), "-".to_owned()),
            false => ("-", "-".to_owned(), held_by(task)),
        };
        tasks.row([
            &format!("{}/{}", task.stage, task.partition),
            &owner,
            &format!("{} ago", span(since(task.reported_at_ms, now_ms))),
            &lag,
            &human_bytes(task.state_bytes),
            &watermark(task),
            &hold,
        ]);
    }
    let gap = if notes.is_empty() { "" } else { "\n" };
    format!("{summary}\n{stages}\n{tasks}{gap}{notes}")
}

/// A task that starts may have yet to look at its inputs.
fn lag(task: &TaskStatus) -> String {
    match (task.restore_records_left, task.lag) {
        (Some(_), 0) => "-".to_owned(),
        (_, lag) => lag.to_string(),
    }
}

fn watermark(task: &TaskStatus) -> String {
    match task.watermark_ms.map(Timestamp::from_millisecond) {
        None => "-".to_owned(),
        Some(Ok(time)) => time.to_string(),
        Some(Err(_)) => "the end of time".to_owned(),
    }
}

fn held_by(task: &TaskStatus) -> String {
    match (task.restore_records_left, &task.held_by) {
        (Some(0), _) => "the restore of its state".to_owned(),
        (Some(left), _) => format!("the restore of its state, {left} records left"),
        (None, Some(hold)) => {
            let lasted = span(since(hold.since_ms, task.reported_at_ms));
            format!(
                "{}/{} for {lasted}: {}",
                hold.topic, hold.partition, hold.reason
            )
        }
        (None, None) => "-".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use highwater_streams_plan::{Hold, HoldReason};

    use super::*;

    #[test]
    fn a_task_that_nobody_runs_shows_no_lag() {
        let stage = r#"{"name":"s","tasks":1,"format":1,"inputs":[],"steps":[],"outputs":[]}"#;
        let status = TaskStatus {
            owner: "copy".to_owned(),
            lag: 4711,
            ..TaskStatus::default()
        };
        let mut app = Described {
            app: "app".to_owned(),
            copies: vec![status.owner.clone()],
            stages: vec![serde_json::from_str(stage).unwrap()],
            tasks: vec![TaskReport {
                status,
                notes: vec![],
            }],
            unused_state: vec![],
        };
        assert!(text(&app, 0).contains("4711"));
        app.copies.clear();
        assert!(!text(&app, 0).contains("4711"));
    }

    #[test]
    fn the_partition_that_holds_time_back_is_named_with_duration_and_cause() {
        let task = TaskStatus {
            reported_at_ms: 200_000,
            held_by: Some(Hold {
                topic: "views".to_owned(),
                partition: 3,
                since_ms: 20_000,
                reason: HoldReason::Oldest,
            }),
            ..TaskStatus::default()
        };
        assert_eq!(
            held_by(&task),
            "views/3 for 3 min: its watermark is the lowest"
        );
    }
}
