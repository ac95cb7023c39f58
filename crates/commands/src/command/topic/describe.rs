//! `highwater topic describe`

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};

use clap::Args;
use highwater_client::{ConfigDetail, FindingReason, Reason, TopicDescription};
use highwater_diagnosis::view::topic::Topic;
use highwater_formats::Format;
use highwater_proto::CollectTree as _;
use highwater_terminal::{Summary, Table, human_bytes, section};

use super::compaction;
use super::report_failures;
use super::selection::Selection;
use crate::bulk;
use crate::command::cluster::moves::moving_table;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;
use crate::view::View;

/// Options of `highwater topic describe`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater topic describe orders")]
pub(crate) struct Options {
    #[command(flatten)]
    selection: Selection,
}

/// Describes the topics, each independently.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let admin = context.connect("cannot describe topics").await?.admin();
    let view = View::new(&admin, context);
    let names = options.selection.names_seen(&admin, context).await?;
    let configs = if context.format == Format::Json {
        ConfigDetail::Documented
    } else {
        ConfigDetail::Values
    };
    let available = if names.len() > 1 {
        RefCell::new(view.available_topics(&names, configs).await)
    } else {
        RefCell::default()
    };
    let describe = async |name: &String| {
        let known = available.borrow_mut().remove(name);
        let found = match known {
            Some(topic) => Ok(topic),
            None => view.topic(name).await,
        };
        found
            .inspect(|it| note_queues(it, context))
            .map(Topic::from)
    };
    let answers = bulk::ask(&names, "topics described", describe).await;
    let mut described =
        report_failures(&admin, context, "describe", names.iter().zip(answers)).await;
    add_moves(&view, &mut described, context).await;
    context.answer(|| text(&described), || &described)
}

/// Names the share groups that retention waits for. The topic's owner may not be able to list them.
fn note_queues(topic: &TopicDescription, context: &CommandContext) {
    let replicas = topic.partitions.iter().filter_map(|it| it.replica.as_ref());
    let messages: BTreeSet<_> = (replicas.filter_map(|replica| replica.finding.as_ref()))
        .filter(|finding| finding.is(FindingReason::QueueHoldsRetention))
        .map(|finding| &finding.message)
        .collect_tree();
    for message in messages {
        context.note(message);
    }
}

/// Adds the moves of the topics' replicas. Without them the rest is still worth showing.
async fn add_moves(view: &View<'_>, described: &mut [Topic], context: &CommandContext) {
    let moves = match &*described {
        [] => return,
        [only] => view.moves(Some(&only.topic)).await,
        _ => view.moves(None).await,
    };
    let moves = match moves {
        Ok(moves) => moves,
        Err(error) if error.reason() == Reason::ClusterAuthorizationFailed => return,
        Err(error) => return context.report(&explain("cannot list the moves of replicas", &error)),
    };
    let topics = described
        .iter_mut()
        .map(|topic| (&topic.topic, &mut topic.moves));
    let mut topics: HashMap<_, _> = topics.collect();
    for moving in moves {
        if let Some(moves) = topics.get_mut(&moving.topic) {
            moves.push(moving);
        }
    }
}

fn text(described: &[Topic]) -> String {
    let texts: Vec<String> = described.iter().map(text_of).collect();
    texts.join("\n")
}

fn text_of(topic: &Topic) -> String {
    let mut summary = Summary::default();
    summary
        .line("TOPIC", &topic.topic)
        .line("ID", &topic.topic_id)
        .line("PARTITIONS", topic.partitions.len())
        .line("REPLICAS", topic.replicas)
        .line("RECORDS", topic.records_accuracy.show(topic.records))
        .line(
            "SIZE",
            human_bytes(topic.partitions.iter().map(|each| each.log_bytes).sum()),
        );
    let compacted = topic
        .partitions
        .iter()
        .filter_map(|one| Some((one.partition, one.compaction()?)));
    let compaction = compaction::text(compacted);
    let remote = remote_text(topic);
    let moves = if topic.moves.is_empty() {
        String::new()
    } else {
        format!("\n{}{}", section("MOVES"), moving_table(&topic.moves))
    };
    format!(
        "{}{summary}\n{}{}\n{}{}{remote}{compaction}{moves}",
        section("SUMMARY"),
        section("CONFIGS"),
        configs_table(topic),
        section("PARTITIONS"),
        partitions_table(topic),
    )
}

/// Empty unless object storage holds records of the topic.
fn remote_text(topic: &Topic) -> String {
    if topic.partitions.iter().all(|it| it.remote.is_none()) {
        return String::new();
    }
    let mut table = Table::new(["PARTITION", "UPLOADED BELOW", "SIZE", "ON DISK FROM"]);
    for partition in &topic.partitions {
        if let Some(remote) = &partition.remote {
            table.row([
                &partition.partition,
                &remote.end,
                &human_bytes(remote.bytes),
                &remote.local_start,
            ]);
        }
    }
    format!("\n{}{table}", section("OBJECT STORAGE"))
}

fn configs_table(topic: &Topic) -> Table {
    let mut table = Table::new(["NAME", "VALUE", "SOURCE"]);
    for config in &topic.configs {
        table.row([&config.name, &config.value, &config.source]);
    }
    table
}

fn partitions_table(topic: &Topic) -> Table {
    let mut table = Table::new([
        "PARTITION",
        "LEADER",
        "EPOCH",
        "REPLICAS",
        "IN SYNC",
        "START",
        "END",
        "SIZE",
        "PROBLEM",
    ]);
    for partition in &topic.partitions {
        // Without a leader, a broker that has no replica tells offsets of 0.
        let is_known = partition.error.is_none() || partition.end.0 > 0;
        let known = |text: String| if is_known { text } else { "-".to_owned() };
        table.row([
            &partition.partition,
            &partition
                .leader
                .map_or("none".into(), |broker| broker.to_string()),
            &partition.leader_epoch,
            &joined(&partition.replicas),
            &joined(&partition.in_sync_replicas),
            &known(partition.start.to_string()),
            &known(partition.end.to_string()),
            &known(human_bytes(partition.log_bytes)),
            &partition.error.as_ref().map_or("", |error| &error.message),
        ]);
    }
    table
}

/// Numbers of brokers in one cell.
fn joined(brokers: &[u32]) -> String {
    let brokers: Vec<String> = brokers.iter().map(u32::to_string).collect();
    brokers.join(",")
}
