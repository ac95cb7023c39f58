//! `highwater group describe`

use std::time::Duration;

use clap::Args;
use highwater_client::age::span;
use highwater_client::{Admin, GroupConfig};
use highwater_diagnosis::view::group::{Group, Share};
use highwater_diagnosis::view::queue::Queue;
use highwater_terminal::{Summary, Table, section};

use super::configs::shown;
use super::selection::Selection;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

/// Options of `highwater group describe`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater group describe billing")]
pub(crate) struct Options {
    #[command(flatten)]
    selection: Selection,

    /// Do not fetch the configs of share groups, which requires the describe-configs permission
    #[arg(long)]
    no_configs: bool,
}

/// Describes each group.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let admin = context.connect("cannot describe groups").await?.admin();
    let mut described = Vec::new();
    for group in options.selection.names(&admin).await? {
        match Group::ask(&admin, &group).await {
            Ok(mut found) => {
                if let Some(share) = found.share.as_mut().filter(|_| !options.no_configs) {
                    share.configs = set_configs(&admin, &group, context).await;
                }
                described.push(found);
            }
            Err(error) => {
                context.report(&explain(
                    format!("cannot describe group \"{group}\""),
                    &error,
                ));
            }
        }
    }
    context.answer(|| text(&described), || &described)
}

/// The configs that a group sets. If they cannot be read, a note says why.
async fn set_configs(
    admin: &Admin,
    group: &str,
    context: &CommandContext,
) -> Option<Vec<GroupConfig>> {
    match admin.group_configs(group).await {
        Ok(configs) => {
            let set = configs.into_iter().filter(|config| config.is_set);
            Some(set.collect())
        }
        Err(error) => {
            let what = format!("the configs of group \"{group}\" are left out");
            context.note(&explain(what, &error).message());
            None
        }
    }
}

fn text(described: &[Group]) -> String {
    let texts: Vec<String> = described.iter().map(text_of).collect();
    texts.join("\n")
}

/// A lag in time.
fn age(seconds: Option<f64>) -> String {
    let Some(seconds) = seconds else {
        return "-".to_owned();
    };
    let time = Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX);
    match u64::try_from(time.as_millis()) {
        Ok(0) => "0 s".to_owned(),
        ms => span(ms.unwrap_or(u64::MAX)),
    }
}

fn text_of(group: &Group) -> String {
    let assignor = match group.assignor.as_str() {
        "" => "-",
        name => name,
    };
    let mut summary = Summary::default();
    summary
        .line("GROUP", &group.group)
        .line("STATE", group.state)
        .line("EPOCH", group.epoch)
        .line("ASSIGNOR", assignor)
        .line("COORDINATOR", group.coordinator)
        .line("MEMBERS", group.members.len())
        .line("LAG", group.lag_accuracy.show(group.lag))
        .line("LAG TIME", age(group.lag_seconds));
    if let Some(protocol_type) = &group.classic_protocol_type {
        summary.line("PROTOCOL", format!("classic ({protocol_type})"));
    }
    if let Some(share) = &group.share {
        let origin = match share.native {
            true => "gRPC",
            false => "the Kafka protocol",
        };
        summary.line("KIND", format!("share (created over {origin})"));
    }
    let mut text = format!("{}{summary}", section("SUMMARY"));
    if !group.members.is_empty() {
        text.push_str(&format!("\n{}{}", section("MEMBERS"), members_table(group)));
    }
    if group.topics.len() > 1 {
        text.push_str(&format!("\n{}{}", section("TOPICS"), topics_table(group)));
    }
    if !group.partitions.is_empty() {
        text.push_str(&format!(
            "\n{}{}",
            section("PARTITIONS"),
            partitions_table(group)
        ));
    }
    if let Some(share) = &group.share {
        text.push_str(&share_text(share));
    }
    text
}

/// The sections that only a share group has.
fn share_text(share: &Share) -> String {
    let mut tables = Vec::new();
    if !share.queues.is_empty() {
        tables.push(("QUEUES", queues_table(&share.queues)));
        tables.push(("SINCE THE LAST RESET", totals_table(&share.queues)));
    }
    if share.queues.iter().any(|queue| obstacle(queue).is_some()) {
        tables.push(("OBSTACLES", obstacles_table(&share.queues)));
    }
    if let Some(configs) = share.configs.as_deref().filter(|set| !set.is_empty()) {
        tables.push(("CONFIGS", configs_table(configs)));
    }
    let sections = tables.into_iter();
    let sections = sections.map(|(heading, table)| format!("\n{}{table}", section(heading)));
    Vec::from_iter(sections).concat()
}

fn members_table(group: &Group) -> Table {
    let mut table = Table::new([
        "MEMBER",
        "INSTANCE",
        "CLIENT",
        "HOST",
        "STATE",
        "EPOCH",
        "PARTITIONS",
    ]);
    for member in &group.members {
        table.row([
            &member.id,
            &member.instance_id.as_deref().unwrap_or("-"),
            &member.client_id,
            &member.host.as_deref().unwrap_or("-"),
            &member.state.name(),
            &member.epoch,
            &member.partitions.len(),
        ]);
    }
    table
}

fn topics_table(group: &Group) -> Table {
    let mut table = Table::new(["TOPIC", "LAG", "LAG TIME"]);
    for topic in &group.topics {
        let lag = topic.lag_accuracy.show(topic.lag);
        table.row([&topic.topic, &lag, &age(topic.lag_seconds)]);
    }
    table
}

fn partitions_table(group: &Group) -> Table {
    let mut table = Table::new([
        "TOPIC",
        "PARTITION",
        "COMMITTED",
        "END",
        "LAG",
        "LAG TIME",
        "MEMBER",
    ]);
    for partition in &group.partitions {
        table.row([
            &partition.topic,
            &partition.partition,
            &number(partition.committed),
            &number(partition.end),
            &(partition.lag).map_or("-".to_owned(), |lag| partition.lag_accuracy.show(lag)),
            &age(partition.lag_seconds),
            &partition.member.as_deref().unwrap_or("-"),
        ]);
    }
    table
}

fn queues_table(queues: &[Queue]) -> Table {
    let mut table = Table::new([
        "TOPIC",
        "PARTITION",
        "START",
        "AVAILABLE",
        "LOCKED",
        "WAITING",
        "BLOCKED",
        "DEAD",
        "KEPT",
        "LAG TIME",
    ]);
    for queue in queues {
        let state = queue.state.as_ref();
        table.row([
            &queue.topic,
            &queue.partition,
            &number(state.map(|state| state.start_offset)),
            &number(state.map(|state| state.available)),
            &number(state.map(|state| state.locked)),
            &number(state.map(|state| state.waiting)),
            &number(state.map(|state| state.blocked)),
            &number(state.map(|state| state.dead)),
            &number(state.map(|state| state.dead_letters)),
            &age(state.and_then(|state| state.lag_seconds)),
        ]);
    }
    table
}

fn totals_table(queues: &[Queue]) -> Table {
    let mut table = Table::new([
        "TOPIC",
        "PARTITION",
        "ACCEPTED",
        "REJECTED",
        "EXHAUSTED",
        "LOST",
    ]);
    for queue in queues {
        let state = queue.state.as_ref();
        table.row([
            &queue.topic,
            &queue.partition,
            &number(state.map(|state| state.accepted)),
            &number(state.map(|state| state.rejected)),
            &number(state.map(|state| state.exhausted)),
            &number(state.map(|state| state.lost)),
        ]);
    }
    table
}

fn obstacles_table(queues: &[Queue]) -> Table {
    let mut table = Table::new(["TOPIC", "PARTITION", "WHAT"]);
    for queue in queues {
        if let Some(what) = obstacle(queue) {
            table.row([&queue.topic, &queue.partition, &what]);
        }
    }
    table
}

/// What holds a queue up, or why nothing is known of it.
fn obstacle(queue: &Queue) -> Option<&str> {
    match &queue.state {
        Some(state) => Some(state.obstacle.as_ref()?.explanation.as_str()),
        None => Some(queue.error.as_deref().unwrap_or("it is being opened")),
    }
}

fn configs_table(configs: &[GroupConfig]) -> Table {
    let mut table = Table::new(["CONFIG", "VALUE"]);
    for config in configs {
        table.row([&config.name, &shown(&config.name, &config.value)]);
    }
    table
}

fn number(number: Option<u64>) -> String {
    number.map_or("-".to_owned(), |number| number.to_string())
}
