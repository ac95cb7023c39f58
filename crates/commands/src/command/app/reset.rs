//! `highwater app reset`

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use highwater_client::{Admin, Client, Error, Offset, Producer, Record, TopicSummary};
use highwater_proto::CollectTree as _;
use highwater_streams_plan::{INPUTS_KEY, Input, PLAN_KEY, Plan, UNFINISHED, topics};
use highwater_terminal::{Table, counted};
use serde::Serialize;
use serde_json::{Value, json};

use super::app_topics::existing_topics;
use super::ledger::{Ledger, REWINDS_KEY};
use super::losses::Dependencies;
use super::stored::{StoredApp, or_no_group};
use super::warnings::Warnings;
use crate::confirm::Consent;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;
use crate::offset_spec::{self, OffsetSpec};
use crate::positions::{self, Position};

/// Options of `highwater app reset`.
#[derive(Debug, Args)]
#[command(after_help = "\
Results that the app has already written are not removed. If the command fails, run it again.

Examples:
  # Process all input again
  highwater app reset word-count --to earliest
  # Process the last day again
  highwater app reset word-count --to @-1d")]
pub(crate) struct Options {
    /// Name of the app
    app: String,

    /// Where to resume in each input: earliest, latest, -N (records before the end) or @TIME.
    /// Tables are read from their start
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true)]
    #[arg(value_parser = OffsetSpec::parse_option)]
    #[arg(add = offset_spec::completer())]
    to: OffsetSpec,

    #[command(flatten)]
    consent: Consent,
}

/// Where reading resumes in an input, as JSON.
#[derive(Debug, Serialize)]
struct Start {
    topic: String,
    partition: u32,
    offset: u64,
}

/// What a reset is to do.
struct Change {
    app: StoredApp,
    starts: Vec<Start>,
    /// What the plan topic holds afterwards.
    left: Vec<(String, Value)>,
}

pub(super) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let what = format!("cannot reset app \"{}\"", options.app);
    let client = context.connect(&what).await?;
    let mut warnings = Warnings::new(context);
    let mut change = prepare(&options, context, &client, &mut warnings, &what).await?;
    let deed = format!("discard the state of app {}", options.app);
    options.consent.ask_of_cluster(context, &what, &deed)?;
    if options.consent.is_awaited(context) {
        change = prepare(&options, context, &client, &mut warnings, &what).await?;
    }
    reset(&client, &mut change.app, &change.starts, &change.left)
        .await
        .map_err(|error| explain(&what, &error).remedy("run the command again"))?;
    let starts = change.starts;
    let mut table = Table::new(["TOPIC", "PARTITION", "OFFSET"]);
    for start in &starts {
        table.row([&start.topic, &start.partition, &start.offset]);
    }
    context.answer(|| table.to_string(), || &starts)
}

async fn prepare(
    options: &Options,
    context: &CommandContext,
    client: &Client,
    warnings: &mut Warnings<'_>,
    what: &str,
) -> Result<Change, Failure> {
    let admin = client.admin();
    let app = StoredApp::get_stopped(context, client, &options.app, what).await?;
    let mut reread = BTreeMap::new();
    let mut recreated = BTreeSet::new();
    let mut has_events = false;
    let (plan, mut kept, mut starts) = (app.plan(what)?, Vec::new(), Vec::new());
    let tables = plan.known_inputs().filter(|input| input.is_table);
    let tables = Vec::from_iter(tables.map(|input| input.topic.clone()));
    for input in inputs(&admin, &app, &plan, what).await? {
        let (topic, is_table) = (&input.name, tables.contains(&input.name));
        kept.push(kept_input(&plan, &input, is_table));
        let to = match is_table {
            true => OffsetSpec::Start,
            false => options.to,
        };
        let found = positions::find(&admin, what, topic, &[], to).await?;
        starts.extend(found.iter().map(|position| Start {
            topic: topic.clone(),
            partition: position.partition,
            offset: position.nearest_held(),
        }));
        let expired = found.iter().filter(|at| at.held.start > 0).count();
        if expired > 0 && !is_table && matches!(to, OffsetSpec::Start) {
            warnings.note(&format!(
                "warning: {topic} has deleted its oldest records in {}, so the new state lacks \
                 them",
                counted(expired as u64, "partition")
            ));
        }
        let is_read_again = found.iter().any(|at| at.nearest_held() < at.held.end);
        has_events |= is_read_again && (!is_table || moves_changes(&plan));
        let offsets = Vec::from_iter(found.iter().map(Position::nearest_held));
        reread.insert(topic.clone(), offsets);
        if plan
            .input(topic)
            .is_some_and(|it| it.id != input.id.to_string())
        {
            recreated.insert(topic.clone());
        }
    }
    for input in kept.iter().filter(|input| input.has_grown) {
        let warning = format!(
            "warning: {} has grown, so the app may get the older records of a key after the newer \
             ones. For a table, `versioned` lets the newest win",
            input.topic
        );
        warnings.note(&warning);
    }
    if has_events {
        warn_of_copies(&admin, &app, warnings).await;
    }
    let ledger = Ledger::without_progress(&admin, &app).await;
    let ledger = ledger.map_err(|error| explain(what, &error))?;
    let rewinds = ledger.after_reset(&app, reread, &recreated, has_events);
    let left = left_records(&admin, &app, &kept, json!(rewinds)).await;
    let left = left.map_err(|error| explain(what, &error))?;
    Ok(Change { app, starts, left })
}

/// What the plan topic holds after a reset. That topic stays, so its losses must be accepted.
async fn left_records(
    admin: &Admin,
    app: &StoredApp,
    inputs: &[Input],
    rewinds: Value,
) -> Result<Vec<(String, Value)>, Error> {
    let dependencies = Dependencies::read(admin, &app.name, &Plan::default()).await?;
    let mut left = dependencies.acceptance();
    left.push((INPUTS_KEY.to_owned(), json!(inputs)));
    left.push((REWINDS_KEY.to_owned(), rewinds));
    Ok(left)
}

/// Says nothing to a user without permission on the replay group, which a reset does not need.
pub(super) async fn warn_of_copies(admin: &Admin, app: &StoredApp, warnings: &mut Warnings<'_>) {
    let ledger = Ledger::read(admin, app).await;
    if ledger.is_ok_and(|ledger| ledger.has_copies()) {
        warnings.note(
            "warning: a replay of release 0.1 may have appended copies of dead letters to the \
             inputs. Where the app reads both a record and its copy, it processes the record twice",
        );
    }
}

/// Whether the changes of a table may reach a repartition topic as events. The plan that a reset
/// leaves does not tell.
fn moves_changes(plan: &Plan) -> bool {
    let moves_events = |output: &String| {
        let input = plan.input(output);
        input.is_some_and(|input| input.moved_format.is_some() && !input.is_table)
    };
    let mut stages = plan.stages.iter().filter(|stage| stage.has_step("changes"));
    plan.stages.is_empty() || stages.any(|stage| stage.outputs.iter().any(moves_events))
}

/// What the app must still know of an input after the reset.
fn kept_input(plan: &Plan, topic: &TopicSummary, is_table: bool) -> Input {
    let id = topic.id.to_string();
    let is_same = plan.known_input(&topic.name).is_some_and(|it| it.id == id);
    Input {
        topic: topic.name.clone(),
        id,
        partitions: topic.partitions,
        is_table,
        has_grown: is_same && plan.has_grown(&topic.name, topic.partitions),
        ..Input::default()
    }
}

/// The inputs that still exist. After an earlier reset only the group's offsets name them.
async fn inputs(
    admin: &Admin,
    app: &StoredApp,
    plan: &Plan,
    what: &str,
) -> Result<Vec<TopicSummary>, Failure> {
    let failure = |error| explain(what, &error);
    let planned = plan.stages.iter().flat_map(|stage| &stage.inputs);
    let mut read: BTreeSet<_> = planned.map(|input| input.topic.clone()).collect_tree();
    let committed = or_no_group(admin.committed_offsets(&app.name).await).map_err(failure)?;
    read.extend(
        committed
            .keys()
            .map(|partition| partition.topic.to_string()),
    );
    let existing = existing_topics(admin, plan).await.map_err(failure)?;
    Ok(existing
        .into_iter()
        .filter(|topic| read.contains(&topic.name) && app.topic(&topic.name).is_none())
        .collect())
}

/// `left` is what the plan topic holds afterwards.
async fn reset(
    client: &Client,
    app: &mut StoredApp,
    starts: &[Start],
    left: &[(String, Value)],
) -> Result<(), Error> {
    let admin = client.admin().override_owner();
    let producer = client.producer().override_owner().build()?;
    // A copy that started between the next steps would read its events again into the old state.
    let plan = app.records.get(PLAN_KEY).filter(|plan| plan.is_object());
    if let Some(mut unfinished) = plan.cloned() {
        unfinished["version"] = UNFINISHED.into();
        write_plan(&producer, &app.name, &unfinished).await?;
    }
    // This fails if a copy has started meanwhile, which must then keep its state.
    let offset = |start: &Start| (start.topic.clone(), start.partition, Offset(start.offset));
    let offsets: Vec<_> = starts.iter().map(offset).collect();
    if let Err(error) = admin.set_group_offsets(&app.name, &offsets).await {
        if let Some(plan) = plan.filter(|_| error.is_definite()) {
            write_plan(&producer, &app.name, plan).await?;
        }
        return Err(error);
    }
    discard_state(client, &producer, app, left).await
}

pub(super) async fn write_plan(
    producer: &Producer,
    app: &str,
    plan: &impl Serialize,
) -> Result<(), Error> {
    let (topic, json) = (topics::plan(app), json!(plan).to_string());
    let sending = producer.send(Record::to(&topic).key(PLAN_KEY).value(&json));
    sending.await?.await.map(drop)
}

/// Sets keys of the plan topic.
pub(super) async fn write_records(
    producer: &Producer,
    app: &str,
    records: &[(String, Value)],
) -> Result<(), Error> {
    let topic = topics::plan(app);
    for (key, value) in records {
        let json = value.to_string();
        drop(
            producer
                .send(Record::to(&topic).key(key).value(&json))
                .await?,
        );
    }
    producer.flush().await
}

/// Deletes the topics with an app's state, and leaves only `left` in its plan topic.
pub(super) async fn discard_state(
    client: &Client,
    producer: &Producer,
    app: &mut StoredApp,
    left: &[(String, Value)],
) -> Result<(), Error> {
    let admin = client.admin().override_owner();
    app.refresh_retry_topics(&admin).await?;
    let kept = [topics::plan, topics::late, topics::dead].map(|topic| topic(&app.name));
    for topic in app
        .topics
        .iter()
        .filter(|topic| !kept.contains(&topic.name))
    {
        admin.delete_topic(&topic.name, Some(topic.id)).await?;
    }
    let plan = topics::plan(&app.name);
    write_records(producer, &app.name, left).await?;
    let is_left = |key: &str| left.iter().any(|(left, _)| left == key);
    for key in app.records.keys().filter(|key| !is_left(key)) {
        drop(producer.send(Record::to(&plan).key(key)).await?);
    }
    producer.flush().await
}
