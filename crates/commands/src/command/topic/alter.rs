//! `highwater topic alter`

use clap::Args;
use highwater_client::{Admin, ConfigChanges, PartitionPlacement, Reassignment, TopicDescription};
use highwater_terminal::{Table, parse_at_least_one};
use serde::Serialize;

use super::selection::{LongSelection, Selection};
use crate::command::cluster::moves;
use crate::command::cluster::room::note_full_disks;
use crate::config_value::{self, with_meaning};
use crate::confirm::Consent;
use crate::context::{CommandContext, explain_topic};
use crate::explain::explain;
use crate::failure::Failure;
use crate::ownership::Ownership;
use crate::pair;
use crate::retention_change::{Loss, records_lost};

/// The error heading if the whole command fails.
const WHAT: &str = "cannot alter topics";

/// Options of `highwater topic alter`.
#[derive(Debug, Args)]
#[command(after_help = "\
`highwater topic describe TOPIC` lists the configs and their values.

Examples:
  highwater topic alter flights -c retention.ms=7d -c retention.bytes=1GiB
  highwater topic alter 'log-.*' --regex --unset retention.ms
  # Change the replication factor to 3
  highwater topic alter flights -r 3")]
pub(crate) struct Options {
    #[command(flatten)]
    selection: LongSelection,

    /// Set a config, such as retention.ms=7d; may be repeated
    #[arg(
        short = 'c',
        long = "config",
        value_name = "NAME=VALUE",
        value_parser = pair::parse_config,
        add = config_value::completer("=")
    )]
    #[arg(required_unless_present_any = ["unset", "replicas"])]
    configs: Vec<(String, String)>,

    /// Reset a config to its default; may be repeated
    #[arg(long, value_name = "NAME", add = config_value::completer(""))]
    unset: Vec<String>,

    /// New replication factor. The topic stays available while new replicas are copied
    #[arg(short, long, value_name = "COUNT", value_parser = parse_at_least_one)]
    replicas: Option<u32>,

    /// Wait until every partition has the new number of replicas
    #[arg(long, requires = "replicas")]
    wait: bool,

    /// Validate the changes without applying them
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    consent: Consent,

    #[command(flatten)]
    ownership: Ownership,
}

/// A changed config, as JSON.
#[derive(Debug, Serialize)]
struct Changed {
    topic: String,
    config: String,
    from: Option<String>,
    /// None: the default.
    to: Option<String>,
    /// The most records that all changes of its topic let retention delete.
    records_lost: u64,
    /// Whether there may be more, in partitions that did not answer.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    may_lose_more: bool,
}

/// How the number of replicas is called beside the configs.
const REPLICAS: &str = "replicas";

/// Changes the configs of each topic atomically, and then its number of replicas.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let admin = options.ownership.admin(&context.connect(WHAT).await?);
    let Options {
        selection,
        configs,
        unset,
        replicas,
        wait,
        dry_run,
        consent,
        ..
    } = options;
    let options = Changes {
        configs,
        unset,
        replicas,
        dry_run,
    };
    let names = Selection::from(selection).names(&admin).await?;
    let mut losses = Vec::new();
    for name in &names {
        losses.push(records_lost(&admin, [(name.as_str(), options.to_configs())]).await);
    }
    let lost = losses.iter().copied().fold(Loss::default(), Loss::and);
    if let Some(effect) = lost.effect() {
        let deed = format!("alter {}, which {effect}", names.join(", "));
        match dry_run {
            true => context.note(&format!("at {}: {deed}", context.cluster())),
            false => consent.ask_of_cluster(context, WHAT, &deed)?,
        }
    }
    let mut changed = Vec::new();
    for (name, lost) in names.iter().zip(losses) {
        match alter(&admin, context, name, &options, lost).await {
            Ok(changes) => changed.extend(changes),
            Err(failure) => context.report(&failure),
        }
    }
    if dry_run {
        context.note("dry run: nothing was changed");
    } else if wait {
        wait_for_replicas(&admin, context, &changed, replicas).await?;
    }
    context.answer(|| text(&changed), || &changed)
}

/// Waits for the moves that a new number of replicas takes, and reports those that were undone.
async fn wait_for_replicas(
    admin: &Admin,
    context: &CommandContext,
    changed: &[Changed],
    replicas: Option<u32>,
) -> Result<(), Failure> {
    const WHAT: &str = "cannot wait for the replicas";
    let resized = changed.iter().filter(|change| change.config == REPLICAS);
    let topics = Vec::from_iter(resized.map(|change| &change.topic));
    moves::wait(admin, WHAT, &topics, |topic, it| **topic == it.topic).await?;
    let has_arrived = |it: &PartitionPlacement| u32::try_from(it.replicas.len()).ok() == replicas;
    for topic in topics {
        if let Err(failure) = moves::check_arrived(admin, WHAT, topic, has_arrived).await {
            context.report(&failure);
        }
    }
    Ok(())
}

/// What is to be changed of each topic.
struct Changes {
    configs: Vec<(String, String)>,
    unset: Vec<String>,
    replicas: Option<u32>,
    dry_run: bool,
}

async fn alter(
    admin: &Admin,
    context: &CommandContext,
    name: &str,
    options: &Changes,
    lost: Loss,
) -> Result<Vec<Changed>, Failure> {
    let what = format!("cannot alter topic \"{name}\"");
    let before = match admin.topic(name).await {
        Ok(topic) => topic,
        Err(error) => return Err(explain_topic(admin, what, name, &error).await),
    };
    if !(options.configs.is_empty() && options.unset.is_empty()) {
        let altered = admin.alter_topic(name, options.changes()).await;
        altered.map_err(|error| explain(&what, &error))?;
    }
    if let Some(replicas) = options.replicas {
        let mut change = Reassignment::replication_factor(name, replicas);
        if options.dry_run {
            change = change.validate_only();
        }
        let set = admin.reassign(change).await;
        let planned = set.map_err(|error| explain(&what, &error))?;
        note_full_disks(admin, context, &planned).await;
    }
    Ok(options.compared_with(&before, lost))
}

impl Changes {
    /// The configs that change, each with its new value, or none for its default.
    fn to_configs(&self) -> Vec<(&str, Option<&str>)> {
        let set = self.configs.iter();
        let set = set.map(|(name, value)| (name.as_str(), Some(value.as_str())));
        let unset = self.unset.iter().map(|name| (name.as_str(), None));
        set.chain(unset).collect()
    }

    fn changes(&self) -> ConfigChanges {
        let mut changes = ConfigChanges::new();
        for (name, value) in &self.configs {
            changes = changes.set(name, value);
        }
        for name in &self.unset {
            changes = changes.unset(name);
        }
        if self.dry_run {
            changes = changes.validate_only();
        }
        changes
    }

    fn compared_with(&self, before: &TopicDescription, lost: Loss) -> Vec<Changed> {
        let set = self.configs.iter().map(|(name, value)| (name, Some(value)));
        let unset = self.unset.iter().map(|name| (name, None));
        let replicas = self.replicas.map(|to| Changed {
            topic: before.name.clone(),
            config: REPLICAS.to_owned(),
            from: Some(before.replication_factor.to_string()),
            to: Some(to.to_string()),
            records_lost: lost.records,
            may_lose_more: lost.is_uncounted,
        });
        set.chain(unset)
            .map(|(config, to)| Changed {
                topic: before.name.clone(),
                config: config.clone(),
                from: before.configs.get(config).cloned(),
                to: to.cloned(),
                records_lost: lost.records,
                may_lose_more: lost.is_uncounted,
            })
            .chain(replicas)
            .collect()
    }
}

fn text(changed: &[Changed]) -> String {
    if changed.is_empty() {
        return String::new();
    }
    let mut table = Table::new(["TOPIC", "CONFIG", "FROM", "TO"]);
    for change in changed {
        let shown = |value: &Option<String>| {
            let value = value.as_ref();
            value.map(|value| with_meaning(&change.config, value))
        };
        table.row([
            &change.topic,
            &change.config,
            &shown(&change.from).unwrap_or_default(),
            &shown(&change.to).unwrap_or("(default)".to_owned()),
        ]);
    }
    table.to_string()
}
