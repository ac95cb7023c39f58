//! `highwater topic describe`

use std::collections::HashMap;

use clap::Args;
use highwater_client::Reason;
use highwater_client::protocol::{
    ConfigSource, DescribeTopicResponse, PartitionDescription, TopicConfig,
};
use highwater_terminal::{Summary, Table, human_bytes, section};
use serde::Serialize;

use super::compaction::{self, Compaction};
use super::selection::Selection;
use super::{held_records, id_text, report_failures};
use crate::bulk;
use crate::command::cluster::moves::{Moving, moving_table};
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;
use crate::view::View;

/// Options of `highwater topic describe`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    selection: Selection,
}

/// A topic, as JSON.
#[derive(Debug, Serialize)]
struct Described {
    topic: String,
    topic_id: String,
    replicas: u32,
    records: u64,
    configs: Vec<Config>,
    partitions: Vec<Partition>,
    /// Changes of replicas that are under way.
    moves: Vec<Moving>,
}

#[derive(Debug, Serialize)]
struct Config {
    name: String,
    value: String,
    source: &'static str,
    documentation: String,
}

#[derive(Debug, Serialize)]
struct Partition {
    partition: u32,
    leader: Option<u32>,
    leader_epoch: u64,
    replicas: Vec<u32>,
    in_sync: Vec<u32>,
    log_start_offset: u64,
    high_watermark: u64,
    log_bytes: u64,
    error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    compaction: Option<Compaction>,
}

/// Describes the topics, each independently.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let admin = context.connect("cannot describe topics").await?.admin();
    let view = View::new(&admin, context);
    let names = options.selection.names_seen(&admin, context).await?;
    let describe = async |name: &String| view.topic(name).await.map(Described::from);
    let answers = bulk::ask(&names, "topics described", describe).await;
    let mut described =
        report_failures(&admin, context, "describe", names.iter().zip(answers)).await;
    add_moves(&view, &mut described, context).await;
    context.answer(|| text(&described), || &described)
}

/// Adds the moves of the topics' replicas. Without them the rest is still worth showing.
async fn add_moves(view: &View<'_>, described: &mut [Described], context: &CommandContext) {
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
            moves.push(moving.into());
        }
    }
}

impl From<DescribeTopicResponse> for Described {
    fn from(topic: DescribeTopicResponse) -> Self {
        Self {
            topic_id: id_text(&topic.topic_id),
            replicas: topic.replication_factor,
            records: held_records(&topic),
            topic: topic.name,
            configs: topic.configs.into_iter().map(Config::from).collect(),
            partitions: topic.partitions.into_iter().map(Partition::from).collect(),
            moves: Vec::new(),
        }
    }
}

impl From<TopicConfig> for Config {
    fn from(config: TopicConfig) -> Self {
        Self {
            source: match config.source() {
                ConfigSource::Topic => "topic",
                ConfigSource::Default => "default",
                ConfigSource::Unspecified => "unknown",
            },
            name: config.name,
            value: config.value,
            documentation: config.documentation,
        }
    }
}

impl From<PartitionDescription> for Partition {
    fn from(partition: PartitionDescription) -> Self {
        Self {
            partition: partition.partition,
            compaction: Compaction::of(&partition),
            leader: partition.leader_broker_id,
            leader_epoch: partition.leader_epoch,
            replicas: partition.replica_broker_ids,
            in_sync: partition.in_sync_broker_ids,
            log_start_offset: partition.log_start_offset,
            high_watermark: partition.high_watermark,
            log_bytes: partition.log_bytes,
            error: partition.error.map(|error| error.message),
        }
    }
}

fn text(described: &[Described]) -> String {
    let texts: Vec<String> = described.iter().map(Described::text).collect();
    texts.join("\n")
}

impl Described {
    fn text(&self) -> String {
        let records = match self.partitions.iter().any(|one| one.error.is_some()) {
            true => format!("{} or more: see PROBLEM", self.records),
            false => self.records.to_string(),
        };
        let mut summary = Summary::default();
        summary
            .line("TOPIC", &self.topic)
            .line("ID", &self.topic_id)
            .line("PARTITIONS", self.partitions.len())
            .line("REPLICAS", self.replicas)
            .line("RECORDS", records)
            .line(
                "SIZE",
                human_bytes(self.partitions.iter().map(|each| each.log_bytes).sum()),
            );
        let compacted = self
            .partitions
            .iter()
            .filter_map(|one| Some((one.partition, one.compaction.as_ref()?)));
        let compaction = compaction::text(compacted);
        let moves = if self.moves.is_empty() {
            String::new()
        } else {
            format!("\n{}{}", section("MOVES"), moving_table(&self.moves))
        };
        format!(
            "{}{summary}\n{}{}\n{}{}{compaction}{moves}",
            section("SUMMARY"),
            section("CONFIGS"),
            self.configs_table(),
            section("PARTITIONS"),
            self.partitions_table(),
        )
    }

    fn configs_table(&self) -> Table {
        let mut table = Table::new(["NAME", "VALUE", "SOURCE"]);
        for config in &self.configs {
            table.row([&config.name, &config.value, &config.source]);
        }
        table
    }

    fn partitions_table(&self) -> Table {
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
        for partition in &self.partitions {
            table.row([
                &partition.partition,
                &partition
                    .leader
                    .map_or("none".into(), |broker| broker.to_string()),
                &partition.leader_epoch,
                &joined(&partition.replicas),
                &joined(&partition.in_sync),
                &partition.log_start_offset,
                &partition.high_watermark,
                &human_bytes(partition.log_bytes),
                &partition.error.as_deref().unwrap_or_default(),
            ]);
        }
        table
    }
}

/// Numbers of brokers in one cell.
fn joined(brokers: &[u32]) -> String {
    let brokers: Vec<String> = brokers.iter().map(u32::to_string).collect();
    brokers.join(",")
}
