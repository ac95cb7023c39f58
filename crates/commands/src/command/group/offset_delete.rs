//! `highwater group offset-delete`

use clap::Args;
use highwater_client::{Admin, Error, GroupKind, Reason};
use highwater_terminal::{Table, counted, parse_partition};
use serde::Serialize;

use super::app_guard::AppGuard;
use super::kind::kind_of;
use crate::confirm::Consent;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;
use crate::group_names;
use crate::topic_names;

/// Options of `highwater group offset-delete`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater group offset-delete billing orders -p 0,1")]
pub(crate) struct Options {
    /// Id of the group
    #[arg(value_name = "GROUP", add = group_names::completer())]
    group: String,

    /// Name of the topic
    #[arg(value_name = "TOPIC", add = topic_names::completer())]
    topic: String,

    /// Delete only the offsets of these partitions of a consumer group, separated by commas
    /// [default: all]
    #[arg(short, long, value_name = "LIST", value_delimiter = ',', value_parser = parse_partition)]
    partitions: Vec<u32>,

    /// Show what would be deleted without deleting it
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    consent: Consent,

    #[command(flatten)]
    app_guard: AppGuard,
}

/// A committed offset that is forgotten, or the start of a queue, as JSON.
#[derive(Debug, Serialize)]
struct Forgotten {
    topic: String,
    partition: u32,
    /// None for a queue whose state is not known.
    offset: Option<u64>,
}

/// Forgets the committed offsets of a topic, or deletes the queues in it.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let group = options.group.as_str();
    let topic = options.topic.as_str();
    let what = format!("cannot forget offsets of group \"{group}\"");
    let admin = context.connect(&what).await?.admin();
    let failed = |error: Error| explain(&what, &error);
    let is_share = match kind_of(&admin, group).await {
        Ok(kind) => kind == Some(GroupKind::Share),
        Err(error)
            if error.reason() == Reason::GroupAuthorizationFailed
                && options.partitions.is_empty()
                && !options.dry_run =>
        {
            return delete_foreign_queues(&admin, &options, &what, context).await;
        }
        Err(error) => return Err(failed(error)),
    };
    if is_share && !options.partitions.is_empty() {
        let why = "it is a share group, whose queues are deleted for a whole topic";
        return Err(Failure::new(&what, why).remedy("leave out --partitions"));
    }
    let (forgotten, noun, things) = match is_share {
        true => (queues(&admin, &options).await, "queue", "queues"),
        false => (
            offsets(&admin, &options).await,
            "committed offset",
            "offsets",
        ),
    };
    let forgotten = forgotten.map_err(failed)?;
    if forgotten.is_empty() {
        let why = format!("it has no {things} for topic \"{topic}\"");
        let remedy = format!("to see its {things}: highwater group describe {group}");
        return Err(Failure::new(&what, why).remedy(remedy));
    }
    if !is_share {
        let commits = admin.commits(group).await.map_err(failed)?;
        options.app_guard.check(&what, group, &commits)?;
    }
    if options.dry_run {
        context.note("dry run: nothing was deleted");
        return context.answer(|| text(&forgotten), || &forgotten);
    }
    let lost = counted(forgotten.len() as u64, noun);
    let deed = format!("forget {lost} of group \"{group}\"");
    options.consent.ask_of_cluster(context, &what, &deed)?;
    let deleted = if is_share {
        admin.delete_queues(group, &[topic]).await
    } else {
        let places = forgotten.iter();
        let places = Vec::from_iter(places.map(|each| (each.topic.clone(), each.partition)));
        admin.delete_group_offsets(group, &places).await
    };
    deleted.map_err(failed)?;
    context.answer(|| text(&forgotten), || &forgotten)
}

/// The owner of a topic may delete the queues in it, also those of a group that it cannot describe.
async fn delete_foreign_queues(
    admin: &Admin,
    options: &Options,
    what: &str,
    context: &CommandContext,
) -> Result<(), Failure> {
    let group = options.group.as_str();
    let topic = options.topic.as_str();
    let deed = format!("delete the queues of group \"{group}\" in topic \"{topic}\"");
    options.consent.ask_of_cluster(context, what, &deed)?;
    let deleted = admin.delete_queues(group, &[topic]).await;
    deleted.map_err(|error| explain(what, &error))?;
    let unknown: [Forgotten; 0] = [];
    context.answer(
        || format!("group \"{group}\" has no queues in topic \"{topic}\" now\n"),
        || &unknown,
    )
}

async fn offsets(admin: &Admin, options: &Options) -> Result<Vec<Forgotten>, Error> {
    let committed = admin.committed_offsets(&options.group).await?;
    let is_meant =
        |partition: u32| options.partitions.is_empty() || options.partitions.contains(&partition);
    let forgotten = committed
        .into_iter()
        .filter(|(at, _)| *at.topic == options.topic && is_meant(at.partition))
        .map(|(at, offset)| Forgotten {
            topic: options.topic.clone(),
            partition: at.partition,
            offset: Some(offset.0),
        });
    Ok(forgotten.collect())
}

async fn queues(admin: &Admin, options: &Options) -> Result<Vec<Forgotten>, Error> {
    let queues = admin.describe_queues(&options.group).await?;
    let forgotten = queues
        .into_iter()
        .filter(|queue| queue.topic == options.topic)
        .map(|queue| Forgotten {
            topic: queue.topic,
            partition: queue.partition,
            offset: queue.state.ok().flatten().map(|state| state.start_offset),
        });
    Ok(forgotten.collect())
}

fn text(forgotten: &[Forgotten]) -> String {
    let mut table = Table::new(["TOPIC", "PARTITION", "OFFSET"]);
    for each in forgotten {
        let offset = (each.offset).map_or("-".to_owned(), |offset| offset.to_string());
        table.row([&each.topic, &each.partition, &offset]);
    }
    table.to_string()
}
