//! `highwater group describe`

use std::time::Duration;

use clap::Args;
use highwater_client::age::span;
use highwater_diagnosis::view::group::Group;
use highwater_terminal::{Summary, Table, section};

use super::selection::Selection;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

/// Options of `highwater group describe`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    selection: Selection,
}

/// Describes each group.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let admin = context.connect("cannot describe groups").await?.admin();
    let mut described = Vec::new();
    for group in options.selection.names(&admin).await? {
        match Group::ask(&admin, &group).await {
            Ok(found) => described.push(found),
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
    text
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
            &member.member,
            &member.instance.as_deref().unwrap_or("-"),
            &member.client,
            &member.host.as_deref().unwrap_or("-"),
            &member.state,
            &member.epoch,
            &member.partitions,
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
    let number = |number: Option<u64>| number.map_or("-".to_owned(), |number| number.to_string());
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
