//! `highwater topic list`

use std::collections::HashSet;
use std::io::{self, IsTerminal};

use clap::Args;
use highwater_terminal::Table;
use serde::Serialize;

use super::SUGGESTIONS_MAX;
use super::selection::OptionalSelection;
use crate::context::CommandContext;
use crate::explain::unknown_topic;
use crate::failure::Failure;

/// A longer list gets its totals below it.
const ROWS_AT_A_GLANCE: usize = 20;

/// Options of `highwater topic list`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater topic list
  highwater topic list --regex 'flights-.*'")]
pub(crate) struct Options {
    #[command(flatten)]
    selection: OptionalSelection,
}

/// A topic, as JSON.
#[derive(Debug, Serialize)]
struct Listed {
    topic: String,
    topic_id: String,
    partitions: usize,
    replicas: usize,
}

/// Lists all topics, or the selected ones.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    const WHAT: &str = "cannot list topics";
    let admin = context.connect(WHAT).await?.admin();
    let topics = context.overview(&admin, WHAT).await?.topics;
    let known: Vec<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();
    let selected = match options.selection.into_selection() {
        None => known,
        Some(selection) => {
            for (count, name) in selection.unknown(&known).into_iter().enumerate() {
                let known = if count < SUGGESTIONS_MAX {
                    &known[..]
                } else {
                    &[]
                };
                let what = format!("cannot list topic \"{name}\"");
                context.report(&unknown_topic(what, name, known.iter().copied()));
            }
            selection.select(known)?
        }
    };
    let selected: HashSet<&str> = selected.into_iter().collect();
    let listed: Vec<Listed> = topics
        .iter()
        .filter(|topic| selected.contains(&topic.name.as_str()))
        .map(|topic| Listed {
            topic: topic.name.clone(),
            topic_id: topic.id.to_string(),
            partitions: topic.partitions.len(),
            replicas: topic
                .partitions
                .first()
                .map_or(0, |partition| partition.replicas.len()),
        })
        .collect();
    context.answer(|| text(&listed), || &listed)?;
    if listed.len() > ROWS_AT_A_GLANCE && io::stdout().is_terminal() {
        let partitions: usize = listed.iter().map(|topic| topic.partitions).sum();
        context.note(&format!("{} topics, {partitions} partitions", listed.len()));
    }
    Ok(())
}

fn text(listed: &[Listed]) -> String {
    let mut table = Table::new(["TOPIC", "PARTITIONS", "REPLICAS"]);
    for topic in listed {
        table.row([&topic.topic, &topic.partitions, &topic.replicas]);
    }
    table.to_string()
}
