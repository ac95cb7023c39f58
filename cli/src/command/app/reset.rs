//! `highwater app reset`

use std::collections::BTreeSet;

use clap::Args;
use highwater_client::{Admin, Client, Error, Offset, Record};
use highwater_streams_plan::topics;
use highwater_terminal::Table;
use jiff::Timestamp;
use serde::Serialize;

use super::stored::{StoredApp, or_no_group};
use crate::confirm::Consent;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;
use crate::offset_spec::{self, OffsetSpec};
use crate::positions;

/// Options of `highwater app reset`.
#[derive(Debug, Args)]
#[command(
    after_help = "Results that the app has written stay. If the command fails, run it again."
)]
pub(crate) struct Options {
    /// Name of the app
    app: String,

    /// Where to resume in each input: earliest, latest or @TIME. Tables are read from their start
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true)]
    #[arg(value_parser = |text: &str| OffsetSpec::parse(text, Timestamp::now()))]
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

pub(super) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let what = format!("cannot reset app \"{}\"", options.app);
    let client = context.connect(&what).await?;
    let admin = client.admin();
    let app = StoredApp::get(&client, &options.app, &what).await?;
    app.require_stopped(&what)?;
    let mut starts = Vec::new();
    let (plan, mut of_tables) = (app.plan(&what)?, Vec::new());
    for topic in inputs(&admin, &app, &what).await? {
        let found = positions::find(&admin, &what, &topic, &[], options.to).await?;
        if plan.input(&topic).is_some_and(|input| input.is_table) {
            context.note(&format!("{topic} is a table, so it is read from its start"));
            of_tables.extend(
                found
                    .iter()
                    .map(|position| (topic.clone(), position.partition)),
            );
            continue;
        }
        starts.extend(found.iter().map(|position| Start {
            topic: topic.clone(),
            partition: position.partition,
            offset: position.nearest_held(),
        }));
    }
    let deed = format!("discard the state of app {}", app.name);
    options.consent.ask_of_cluster(context, &what, &deed)?;
    reset(&client, &app, &starts, &of_tables)
        .await
        .map_err(|error| {
            explain(&what, &error).remedy("run the command again before the app starts")
        })?;
    let mut table = Table::new(["TOPIC", "PARTITION", "OFFSET"]);
    for start in &starts {
        table.row([&start.topic, &start.partition, &start.offset]);
    }
    context.answer(|| table.to_string(), || &starts)
}

/// The inputs that still exist. After an earlier reset only the group's offsets name them.
async fn inputs(admin: &Admin, app: &StoredApp, what: &str) -> Result<Vec<String>, Failure> {
    let failure = |error| explain(what, &error);
    let planned = app
        .plan(what)?
        .stages
        .into_iter()
        .flat_map(|stage| stage.inputs);
    let mut read: BTreeSet<_> = planned.map(|input| input.topic).collect();
    let committed = or_no_group(admin.committed_offsets(&app.name).await).map_err(failure)?;
    read.extend(
        committed
            .keys()
            .map(|partition| partition.topic.to_string()),
    );
    let existing = admin.topics().await.map_err(failure)?.into_iter();
    let names = existing.map(|topic| topic.name);
    Ok(names
        .filter(|name| read.contains(name) && app.topic(name).is_none())
        .collect())
}

/// Tables lose their offsets, so that a repeated reset, which finds no plan, leaves them alone.
async fn reset(
    client: &Client,
    app: &StoredApp,
    starts: &[Start],
    of_tables: &[(String, u32)],
) -> Result<(), Error> {
    let admin = client.admin().override_owner();
    // This comes first because it fails if a copy has started meanwhile.
    let offset = |start: &Start| (start.topic.clone(), start.partition, Offset(start.offset));
    let offsets: Vec<_> = starts.iter().map(offset).collect();
    admin.set_group_offsets(&app.name, &offsets).await?;
    if !of_tables.is_empty() {
        or_no_group(admin.delete_group_offsets(&app.name, of_tables).await)?;
    }
    let kept = [topics::plan, topics::late, topics::dead].map(|topic| topic(&app.name));
    for topic in app
        .topics
        .iter()
        .filter(|topic| !kept.contains(&topic.name))
    {
        admin.delete_topic(&topic.name, Some(topic.id)).await?;
    }
    let plan = topics::plan(&app.name);
    let producer = client.producer().override_owner().build()?;
    for key in app.records.keys() {
        drop(producer.send(Record::to(&plan).key(key)).await?);
    }
    producer.close().await
}
