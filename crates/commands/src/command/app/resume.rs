//! `highwater app resume`

use clap::Args;
use highwater_client::{Admin, Client, Error, OffsetCommit, Record, StartOffset};
use highwater_streams_plan::{HALT_KEY, progress, topics};
use serde_json::json;

use super::losses::Dependencies;
use super::reset::write_records;
use super::stored::{StoredApp, or_no_group};
use crate::confirm::Consent;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

/// Options of `highwater app resume`.
#[derive(Debug, Args)]
#[command(after_help = "\
The app keeps its state, so its results may stay wrong. To get correct results, use `app reset` \
or `app restore` instead.

Examples:
  highwater app resume word-count")]
pub(crate) struct Options {
    /// Name of the app
    app: String,

    #[command(flatten)]
    consent: Consent,
}

pub(super) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let name = &options.app;
    let what = format!("cannot resume app \"{name}\"");
    let client = context.connect(&what).await?;
    let app = StoredApp::get(context, &client, name, &what).await?;
    let plan = app.plan(&what)?;
    let dependencies = Dependencies::read(&client.admin(), name, &plan).await;
    let dependencies = dependencies.map_err(|error| explain(&what, &error))?;
    let cause = dependencies.halt(&app, &plan);
    let mut text = format!("app {name} is not halted\n");
    if let Some(cause) = &cause {
        let deed = format!("let app {name} go on with state that may be wrong");
        options.consent.ask_of_cluster(context, &what, &deed)?;
        skip_trimmed_records(&client.admin(), &app, &what).await?;
        let removed = remove_halt(&client, name, &dependencies).await;
        removed.map_err(|error| explain(&what, &error))?;
        let cause = highwater_terminal::visible(cause.as_bytes());
        text = format!("app {name} can start again. It was halted because {cause}\n");
    }
    context.answer(|| text, || json!({ "app": name, "halted": cause }))
}

/// The app trims its own topics behind its commits. So offsets that a loss has set back can point
/// to records that the app has processed and deleted.
async fn skip_trimmed_records(admin: &Admin, app: &StoredApp, what: &str) -> Result<(), Failure> {
    let failed = |error: Error| explain(what, &error);
    let commits = or_no_group(admin.commits(&app.name).await).map_err(failed)?;
    let mut moved = Vec::new();
    for (partition, commit) in commits.offsets {
        if app.topics.iter().all(|own| *own.name != *partition.topic) {
            continue;
        }
        let start = admin.find_offset(&partition.topic, partition.partition, StartOffset::Earliest);
        let offset = start.await.map_err(failed)?.offset;
        if commit.offset < offset {
            moved.push(OffsetCommit {
                partition,
                offset,
                metadata: progress::after_seek(&commit.metadata),
            });
        }
    }
    if moved.is_empty() {
        return Ok(());
    }
    let set = admin.set_group_commits(&app.name, &moved).await;
    set.map_err(failed)
}

async fn remove_halt(client: &Client, app: &str, dependencies: &Dependencies) -> Result<(), Error> {
    let producer = client.producer().override_owner().build()?;
    write_records(&producer, app, &dependencies.acceptance()).await?;
    let topic = topics::plan(app);
    let sent = producer.send(Record::to(&topic).key(HALT_KEY)).await?;
    sent.await.map(drop)
}
