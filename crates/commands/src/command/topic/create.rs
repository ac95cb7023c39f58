//! `highwater topic create`

use std::collections::HashSet;

use clap::Args;
use highwater_client::{Error, NewTopic, Reason};
use highwater_terminal::{Table, counted, parse_at_least_one};
use serde::Serialize;

use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;
use crate::{bulk, config_value, pair};

const CLEANUP_POLICY: &str = "cleanup.policy";

/// Options of `highwater topic create`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater topic create orders -p 12 -r 3 -c retention.ms=7d
  highwater topic create users --compact --if-not-exists")]
pub(crate) struct Options {
    /// Names of the new topics
    #[arg(value_name = "TOPIC", required = true)]
    names: Vec<String>,

    /// Number of partitions [default: the broker's default]
    #[arg(short, long, value_name = "COUNT", value_parser = parse_at_least_one)]
    partitions: Option<u32>,

    /// Replication factor [default: the broker's default]
    #[arg(short, long, value_name = "COUNT", value_parser = parse_at_least_one)]
    replicas: Option<u32>,

    /// Create a compacted topic, which keeps the latest record of each key and removes older
    /// records
    #[arg(long)]
    compact: bool,

    /// Set a config, such as retention.ms=7d; may be repeated
    #[arg(
        short = 'c',
        long = "config",
        value_name = "NAME=VALUE",
        value_parser = pair::parse_config,
        add = config_value::completer("=")
    )]
    configs: Vec<(String, String)>,

    /// Leave existing topics unchanged instead of failing
    #[arg(long)]
    if_not_exists: bool,

    /// Validate the topics without creating them
    #[arg(long)]
    dry_run: bool,
}

/// A created topic, as JSON.
#[derive(Debug, Serialize)]
struct Created {
    topic: String,
    topic_id: Option<String>,
    partitions: u32,
    replicas: u32,
}

/// Creates the topics, each independently.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let admin = context.connect("cannot create topics").await?.admin();
    if let Some(name) = options.names.iter().find(|name| name.starts_with('-')) {
        context.note(&format!(
            "\"{name}\" follows `--`, so it is a topic and not an option"
        ));
    }
    let create = |name: &String| admin.create_topic(options.topic(name));
    let done = if options.dry_run {
        "topics checked"
    } else {
        "topics created"
    };
    let answers = bulk::change(context, &options.names, done, create).await?;
    let is_taken =
        |error: &Error| options.if_not_exists && error.reason() == Reason::TopicAlreadyExists;
    // A name is also taken by one that differs in `.` and `_`, and then the topic does not exist.
    let mut existing = HashSet::new();
    if answers
        .iter()
        .any(|answer| answer.as_ref().is_err_and(is_taken))
    {
        let topics = context.overview(&admin, "cannot list topics").await?.topics;
        existing.extend(topics.into_iter().map(|topic| topic.name));
    }
    let (mut created, mut kept) = (Vec::new(), 0);
    for (name, answer) in options.names.iter().zip(answers) {
        match answer {
            Ok(topic) => created.push(Created {
                topic: name.clone(),
                topic_id: topic.id.map(|id| id.to_string()),
                partitions: topic.partitions,
                replicas: topic.replication_factor,
            }),
            Err(error) if is_taken(&error) && existing.contains(name) => kept += 1,
            Err(error) => {
                context.report(&explain(format!("cannot create topic \"{name}\""), &error));
            }
        }
    }
    if kept > 0 {
        context.note(&format!("{} existed already", counted(kept, "topic")));
    }
    if !created.is_empty() {
        context.note_full_disk(&admin).await;
    }
    if options.dry_run {
        context.note("dry run: nothing was changed");
    }
    context.answer(|| text(&created), || &created)
}

impl Options {
    /// `compact`, together with what `-c` says.
    fn compacting_policy(&self) -> String {
        match self
            .configs
            .iter()
            .rfind(|(name, _)| name == CLEANUP_POLICY)
        {
            Some((_, policy)) if highwater_proto::compacts(policy) => policy.clone(),
            Some((_, policy)) => format!("compact,{policy}"),
            None => "compact".to_owned(),
        }
    }

    fn topic(&self, name: &str) -> NewTopic {
        let mut topic = NewTopic::new(name);
        if let Some(partitions) = self.partitions {
            topic = topic.partitions(partitions);
        }
        if let Some(replicas) = self.replicas {
            topic = topic.replication_factor(replicas);
        }
        for (name, value) in &self.configs {
            topic = topic.config(name, value);
        }
        if self.compact {
            topic = topic.config(CLEANUP_POLICY, self.compacting_policy());
        }
        if self.dry_run {
            topic = topic.validate_only();
        }
        topic
    }
}

fn text(created: &[Created]) -> String {
    if created.is_empty() {
        return String::new();
    }
    let mut table = Table::new(["TOPIC", "PARTITIONS", "REPLICAS"]);
    for topic in created {
        table.row([&topic.topic, &topic.partitions, &topic.replicas]);
    }
    table.to_string()
}
