//! `highwater app savepoint`

use std::path::PathBuf;

use clap::Args;
use highwater_client::{
    Client, ConsumedRecord, Consumer, Error, GroupCommits, StartOffset, TopicDescription,
    TopicSummary,
};
use highwater_streams_plan::{Plan, VERSION, topics};
use highwater_terminal::counted;
use serde_json::json;

use super::app_topics::{existing_topics, is_retry_topic, step_topics};
use super::ledger::Ledger;
use super::losses::Dependencies;
use super::savepoint_file::{Binary, Head, SavedOffset, SavedRecord, SavedTopic, Writer};
use super::stored::{StoredApp, or_no_group};
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;
use crate::interrupts::Interrupts;

/// Options of `highwater app savepoint`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater app savepoint word-count word-count.savepoint")]
pub(crate) struct Options {
    /// Name of the app
    app: String,

    /// The file to create
    file: PathBuf,
}

pub(super) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    if context.embedded.is_some() {
        return save(options, context).await;
    }
    let mut interrupts = Interrupts::listen()?;
    // What is dropped here deletes the unfinished file.
    tokio::select! {
        saved = save(options, context) => saved,
        status = interrupts.next() => {
            context.end_with(status);
            context.note("interrupted: nothing was saved");
            Ok(())
        }
    }
}

async fn save(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let (what, path) = (
        format!("cannot save app \"{}\"", options.app),
        &options.file,
    );
    let failure = |error| explain(&what, &error);
    let unwritable = |error| Failure::new(&what, format!("{}: {error}", path.display()));
    if path.exists() {
        let why = format!("{} exists", path.display());
        return Err(Failure::new(&what, why).remedy("name a new file"));
    }
    let client = context.connect(&what).await?;
    let mut app = StoredApp::get_stopped(context, &client, &options.app, &what).await?;
    let plan = plan_to_save(&client, &app, &what).await?;
    let commits = async || or_no_group(client.admin().commits(&options.app).await).map_err(failure);
    let before = commits().await?;
    let existing = existing_topics(&client.admin(), &plan).await;
    let existing = existing.map_err(failure)?;
    let dead = Ledger::read(&client.admin(), &app).await.map_err(failure)?;
    // A replay creates its topics before it commits, so these have all that the ledger has passed.
    app.refresh_retry_topics(&client.admin())
        .await
        .map_err(failure)?;
    let head = head(&app, plan, &before, &existing, dead);
    let mut file = Writer::beside(path).map_err(unwritable)?;
    file.line(&head).map_err(unwritable)?;
    let mut records = 0;
    for topic in head
        .topics
        .iter()
        .filter(|it| it.name != topics::plan(&app.name))
    {
        for partition in 0..topic.partitions {
            let unread = unread(&client, &topic.name, partition, &before).await;
            let mut consumer = unread.map_err(failure)?;
            while let Some(record) = consumer.next_until_end().await.map_err(failure)? {
                file.line(&saved_record(record)).map_err(unwritable)?;
                records += 1;
            }
        }
    }
    let after = commits().await?;
    if after.offsets != before.offsets || !after.unstable.is_empty() {
        return Err(
            Failure::new(&what, "it has run meanwhile; nothing was saved")
                .remedy("stop all its instances, and try again"),
        );
    }
    if is_overtaken(&client, &app, &head).await.map_err(failure)? {
        let why = "a replay, a reset or a restore has run meanwhile; nothing was saved";
        return Err(Failure::new(&what, why).remedy("run the command again"));
    }
    file.finish(path).map_err(unwritable)?;
    context.answer(
        || {
            format!(
                "saved {} in {}\n",
                counted(records, "record"),
                path.display()
            )
        },
        || json!({ "app": app.name, "file": path.display().to_string(), "records": records }),
    )
}

/// The app's plan, if the app is in a state that can be saved.
async fn plan_to_save(client: &Client, app: &StoredApp, what: &str) -> Result<Plan, Failure> {
    let plan = app.plan(what)?;
    let dependencies = Dependencies::read(&client.admin(), &app.name, &plan).await;
    let dependencies = dependencies.map_err(|error| explain(what, &error))?;
    if dependencies.halt(app, &plan).is_some() {
        let why = "it is halted, because its state may be wrong";
        let remedy = format!("to keep that state: highwater app resume {}", app.name);
        return Err(Failure::new(what, why).remedy(remedy));
    }
    if !(1..=VERSION).contains(&plan.version) {
        let why = match plan.version {
            _ if app.is_unfinished() => "`app reset` or `app restore` has not finished",
            0 => "it has not started since its reset",
            _ => "its library is newer than this highwater",
        };
        return Err(Failure::new(what, why));
    }
    Ok(plan)
}

/// Whether another command has changed the app since `head` was made.
async fn is_overtaken(client: &Client, app: &StoredApp, head: &Head) -> Result<bool, Error> {
    let dead = Ledger::read(&client.admin(), app).await?;
    Ok(Some(dead) != head.dead || app.has_changed(client).await?)
}

fn head(
    app: &StoredApp,
    plan: Plan,
    commits: &GroupCommits,
    existing: &[TopicSummary],
    dead: Ledger,
) -> Head {
    let mut names = step_topics(&app.name, &plan);
    names.insert(topics::plan(&app.name));
    let is_retry = |topic: &str| is_retry_topic(&app.name, topic) && app.topic(topic).is_some();
    let is_moved = |topic: &str| {
        plan.input(topic)
            .is_some_and(|it| it.moved_format.is_some())
    };
    // The state of a removed step is saved, so the step must not read its input again.
    let former_input = |name: &str| {
        let is_former = plan.input(name).is_none() && app.topic(name).is_none();
        let topic = existing.iter().find(|it| is_former && it.name == name)?;
        Some(topic.id.to_string())
    };
    let offsets = commits.offsets.iter().map(|(of, commit)| SavedOffset {
        topic: of.topic.to_string(),
        partition: of.partition,
        offset: if is_moved(&of.topic) || is_retry(&of.topic) {
            0
        } else {
            commit.offset.0
        },
        metadata: commit.metadata.clone(),
        former_input: former_input(&of.topic),
    });
    let topics = app.topics.iter();
    let topics = topics.filter(|topic| names.contains(&topic.name) || is_retry(&topic.name));
    Head {
        savepoint: plan.version,
        app: app.name.clone(),
        offsets: offsets
            .filter(|it| {
                plan.input(&it.topic).is_some() || it.former_input.is_some() || is_retry(&it.topic)
            })
            .collect(),
        topics: topics.map(saved_topic).collect(),
        plan,
        dead: Some(dead),
    }
}

fn saved_record(record: ConsumedRecord) -> SavedRecord {
    let binary = |bytes: bytes::Bytes| Binary(bytes.into());
    SavedRecord {
        topic: record.topic.to_string(),
        partition: record.partition,
        key: record.key.map(binary),
        value: record.value.map(binary),
        headers: Vec::from_iter(record.headers.map(|it| (it.key, it.value.map(binary)))),
    }
}

fn saved_topic(topic: &TopicDescription) -> SavedTopic {
    let mut configs = topic.configs.clone();
    configs.retain(|name, _| topic.overrides(name));
    SavedTopic {
        name: topic.name.clone(),
        partitions: u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX),
        replication_factor: topic.replication_factor,
        configs,
    }
}

/// A reader of the records behind the group's offset, once the app's last transaction has ended in
/// the partition.
async fn unread(
    client: &Client,
    topic: &str,
    partition: u32,
    commits: &GroupCommits,
) -> Result<Consumer, Error> {
    client.admin().await_transactions(topic, partition).await?;
    let committed = commits
        .offsets
        .iter()
        .find(|(of, _)| of.is(topic, partition));
    let start = committed.map_or(StartOffset::Earliest, |(_, at)| {
        StartOffset::at(at.offset.0)
    });
    client
        .consumer()
        .skip_deleted()
        .assign(topic, partition, start)
        .build()
        .await
}
