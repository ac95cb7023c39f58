//! `highwater group offset-delete`

use clap::Args;
use highwater_terminal::{Table, counted, parse_partition};
use serde::Serialize;

use crate::confirm::Consent;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;
use crate::group_names;
use crate::topic_names;

/// Options of `highwater group offset-delete`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Id of the group
    #[arg(value_name = "GROUP", add = group_names::completer())]
    group: String,

    /// Name of the topic
    #[arg(value_name = "TOPIC", add = topic_names::completer())]
    topic: String,

    /// Only these partitions, separated by commas [default: all]
    #[arg(short, long, value_name = "LIST", value_delimiter = ',', value_parser = parse_partition)]
    partitions: Vec<u32>,

    /// Show what would be forgotten, and forget nothing
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    consent: Consent,
}

/// A committed offset that is forgotten, as JSON.
#[derive(Debug, Serialize)]
struct Forgotten {
    topic: String,
    partition: u32,
    offset: u64,
}

/// Forgets the committed offsets of a topic.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let what = format!("cannot forget offsets of group \"{}\"", options.group);
    let admin = context.connect(&what).await?.admin();
    let committed = admin.committed_offsets(&options.group).await;
    let committed = committed.map_err(|error| explain(&what, &error))?;
    let is_meant =
        |partition: u32| options.partitions.is_empty() || options.partitions.contains(&partition);
    let forgotten: Vec<Forgotten> = committed
        .into_iter()
        .filter(|(at, _)| *at.topic == options.topic && is_meant(at.partition))
        .map(|(at, offset)| Forgotten {
            topic: options.topic.clone(),
            partition: at.partition,
            offset: offset.0,
        })
        .collect();
    if forgotten.is_empty() {
        let why = format!("it has no offsets for topic \"{}\"", options.topic);
        let remedy = format!(
            "to see its offsets: highwater group describe {}",
            options.group
        );
        return Err(Failure::new(what, why).remedy(remedy));
    }
    if options.dry_run {
        context.note("dry run: nothing was deleted");
        return context.answer(|| text(&forgotten), || &forgotten);
    }
    let offsets = counted(forgotten.len() as u64, "committed offset");
    let deed = format!("forget {offsets} of group \"{}\"", options.group);
    options.consent.ask_of_cluster(context, &what, &deed)?;
    let partitions: Vec<_> = forgotten
        .iter()
        .map(|each| (each.topic.clone(), each.partition))
        .collect();
    let deleted = admin
        .delete_group_offsets(&options.group, &partitions)
        .await;
    deleted.map_err(|error| explain(&what, &error))?;
    context.answer(|| text(&forgotten), || &forgotten)
}

fn text(forgotten: &[Forgotten]) -> String {
    let mut table = Table::new(["TOPIC", "PARTITION", "OFFSET"]);
    for each in forgotten {
        table.row([&each.topic, &each.partition, &each.offset]);
    }
    table.to_string()
}
