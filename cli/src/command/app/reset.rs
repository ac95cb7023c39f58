//! `highwater app reset`

use std::collections::BTreeSet;

use clap::Args;
use highwater_client::{Admin, Client, Error, Offset, Record};
use highwater_streams_plan::{TABLES_KEY, topics};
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
    let (tables, mut starts) = (app.tables(&what)?, Vec::new());
    for topic in inputs(&admin, &app, &what).await? {
        let to = match tables.contains(&topic) {
            true => OffsetSpec::Start,
            false => options.to,
        };
        let found = positions::find(&admin, &what, &topic, &[], to).await?;
        starts.extend(found.iter().map(|position| Start {
            topic: topic.clone(),
            partition: position.partition,
            offset: position.nearest_held(),
        }));
    }
    let deed = format!("discard the state of app {}", app.name);
    options.consent.ask_of_cluster(context, &what, &deed)?;
    reset(&client, &app, &starts, &tables)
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

async fn reset(
    client: &Client,
    app: &StoredApp,
    starts: &[Start],
    tables: &[String],
) -> Result<(), Error> {
    let admin = client.admin().override_owner();
    // This comes first because it fails if a copy has started meanwhile.
    let offset = |start: &Start| (start.topic.clone(), start.partition, Offset(start.offset));
    let offsets: Vec<_> = starts.iter().map(offset).collect();
    admin.set_group_offsets(&app.name, &offsets).await?;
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
    let tables = serde_json::Value::from(tables).to_string();
    drop(
        producer
            .send(Record::to(&plan).key(TABLES_KEY).value(&tables))
            .await?,
    );
    for key in app.records.keys().filter(|key| *key != TABLES_KEY) {
        drop(producer.send(Record::to(&plan).key(key)).await?);
    }
    producer.close().await
}
