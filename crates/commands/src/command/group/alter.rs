//! `highwater group alter`

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use highwater_client::{Admin, Error, GroupConfig, GroupKind, Reason};
use highwater_terminal::Table;
use highwater_topic::config_keys::group::{DEAD_LETTER_TOPIC, OFFSET_RESET};
use serde::Serialize;
use tokio::time::timeout;

use super::configs::shown;
use super::kind::kind_of;
use super::selection::Selection;
use crate::command::dead_letters::ENABLE_CONFIG;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;
use crate::{config_value, pair};

/// Longer than an election. Configs are changed without the coordinator, which only a note needs.
const COORDINATOR_PATIENCE: Duration = Duration::from_secs(8);

/// Options of `highwater group alter`.
#[derive(Debug, Args)]
#[command(after_help = "\
`highwater group configs GROUP` lists the configs and their values.

Examples:
  highwater group alter mail -c share.delivery.count.limit=10 -c queue.retry.backoff.ms=2s
  highwater group alter mail --unset queue.order")]
pub(crate) struct Options {
    #[command(flatten)]
    selection: Selection,

    /// Set a config, such as queue.order=key; may be repeated
    #[arg(
        short = 'c',
        long = "config",
        value_name = "NAME=VALUE",
        value_parser = pair::parse_config,
        add = config_value::group_completer("=")
    )]
    #[arg(required_unless_present = "unset")]
    configs: Vec<(String, String)>,

    /// Reset a config to its default; may be repeated
    #[arg(long, value_name = "NAME", add = config_value::group_completer(""))]
    unset: Vec<String>,

    /// Validate the changes without applying them
    #[arg(long)]
    dry_run: bool,
}

/// A changed config, as JSON.
#[derive(Debug, Serialize)]
struct Changed {
    group: String,
    config: String,
    from: Option<String>,
    /// None: the default.
    to: Option<String>,
}

/// Changes the configs of each group atomically.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let admin = context.connect("cannot alter groups").await?.admin();
    let mut changed = Vec::new();
    for group in options.selection.names(&admin).await? {
        match alter(&admin, &group, &options).await {
            Ok(changes) => {
                changed.extend(changes);
                note_if_unused(&admin, &group, &options, context).await;
            }
            Err(error) => {
                let what = format!("cannot alter group \"{group}\"");
                context.report(&explain(what, &error));
            }
        }
    }
    let named = changed.iter().rfind(|it| it.config == DEAD_LETTER_TOPIC);
    if let Some(topic) = named.and_then(|change| change.to.as_deref())
        && !topic.is_empty()
    {
        note_if_unusable(&admin, topic, context).await;
    }
    if options.dry_run {
        context.note("dry run: nothing was changed");
    }
    context.answer(|| text(&changed), || &changed)
}

async fn alter(admin: &Admin, group: &str, options: &Options) -> Result<Vec<Changed>, Error> {
    let set = options.configs.iter();
    let set = Vec::from_iter(set.map(|(name, value)| (name.as_str(), value.as_str())));
    let unset = Vec::from_iter(options.unset.iter().map(String::as_str));
    let before = admin.group_configs(group).await?;
    match options.dry_run {
        true => admin.validate_group_configs(group, &set, &unset).await?,
        false => admin.alter_group_configs(group, &set, &unset).await?,
    };
    let set = set.into_iter().map(|(name, value)| (name, Some(value)));
    let edits = set.chain(unset.into_iter().map(|name| (name, None)));
    let changes = edits.map(|(name, to)| Changed {
        group: group.to_owned(),
        config: name.to_owned(),
        from: value_of(&before, name),
        to: to.map(str::to_owned),
    });
    Ok(changes.collect())
}

fn value_of(configs: &[GroupConfig], name: &str) -> Option<String> {
    let config = configs.iter().find(|config| config.name == name)?;
    (!config.value.is_empty()).then(|| config.value.clone())
}

/// Any id takes configs, so a mistyped one would go unnoticed.
async fn note_if_unused(admin: &Admin, group: &str, options: &Options, context: &CommandContext) {
    let sets_start = options.configs.iter().any(|(name, _)| name == OFFSET_RESET);
    let remark = match timeout(COORDINATOR_PATIENCE, kind_of(admin, group)).await {
        Ok(Ok(None)) => "does not exist yet: a share group of this id will have these configs",
        Ok(Ok(Some(GroupKind::Consumer))) => "is a consumer group: configs have no effect on it",
        Ok(Ok(Some(GroupKind::Share))) if sets_start => {
            "keeps its queues where they are: share.auto.offset.reset applies only to topics that \
             are new to it. To move a queue, use `highwater group seek`"
        }
        _ => return,
    };
    context.note(&format!("group \"{group}\" {remark}"));
}

/// Any name is taken for the dead-letter topic, and a wrong one shows only when a record fails.
async fn note_if_unusable(admin: &Admin, topic: &str, context: &CommandContext) {
    // A user who may not read the topic's configs gets none, and no note.
    let is_off = |configs: &BTreeMap<String, String>| {
        !configs.is_empty()
            && configs
                .get(ENABLE_CONFIG)
                .is_none_or(|value| value != "true")
    };
    let is_compacted = |configs: &BTreeMap<String, String>| {
        (configs.get("cleanup.policy")).is_some_and(|policy| highwater_proto::compacts(policy))
    };
    let (problem, verb) = match timeout(COORDINATOR_PATIENCE, admin.topic(topic)).await {
        Ok(Ok(found)) if is_compacted(&found.configs) => {
            return context.note(&format!(
                "topic \"{topic}\" is compacted and would lose dead letters, so records that are \
                 given up wait until you name another"
            ));
        }
        Ok(Ok(found)) if is_off(&found.configs) => ("does not have dead letters enabled", "alter"),
        Ok(Err(error)) if error.reason() == Reason::UnknownTopicOrPartition => {
            ("does not exist", "create")
        }
        _ => return,
    };
    context.note(&format!(
        "topic \"{topic}\" {problem}, so failed records wait until you run: highwater topic \
         {verb} {topic} -c {ENABLE_CONFIG}=true"
    ));
}

fn text(changed: &[Changed]) -> String {
    if changed.is_empty() {
        return String::new();
    }
    let mut table = Table::new(["GROUP", "CONFIG", "FROM", "TO"]);
    for change in changed {
        let from = shown(&change.config, change.from.as_deref().unwrap_or_default());
        let to = match &change.to {
            Some(value) => shown(&change.config, value),
            None => "(default)".to_owned(),
        };
        table.row([&change.group, &change.config, &from, &to]);
    }
    table.to_string()
}
