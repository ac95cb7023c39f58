//! `highwater rules` and `highwater rules apply`

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use highwater_client::Admin;
use highwater_client::access::{Principal, ResourceType, RuleFilter, RulesChange};
use highwater_terminal::{Table, counted};

use super::words::{self, RuleText};
use super::{ask, report};
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;
use crate::text_file;

const MAX_FILE_BYTES: u64 = 4 << 20;

/// Options of `rules`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    selection: Selection,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List access rules
    List(Selection),
    /// Replace the rules of every principal that a file names, in one step
    Apply {
        /// A list of rules in YAML, or in JSON as `rules --format json` prints it; - for stdin
        file: PathBuf,
        /// Show what would change
        #[arg(long)]
        dry_run: bool,
    },
}

#[derive(Debug, Args, Default, PartialEq)]
struct Selection {
    /// Only the rules of this user, or of Group:NAME
    #[arg(value_parser = words::principal)]
    principal: Option<Principal>,
    /// Only the rules that apply to this topic
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    /// Only the rules that apply to this consumer group
    #[arg(long, value_name = "NAME", conflicts_with = "topic")]
    group: Option<String>,
}

/// Lists or replaces rules.
pub(super) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    match options.command {
        None => list(options.selection, context).await,
        Some(_) if options.selection != Selection::default() => Err(Failure::misuse(
            "cannot select rules",
            "a filter cannot come before a subcommand",
        )),
        Some(Command::List(selection)) => list(selection, context).await,
        Some(Command::Apply { file, dry_run }) => {
            let (what, change) = ("cannot apply the rules", read(&file)?);
            // Kafka's tools store such rules, so a list of rules may hold them.
            for rule in &change.add {
                if let Err(error) = words::check_operation(rule.operation, rule.resource_type) {
                    context.note(&format!("`{rule}` has no effect: {error}"));
                }
            }
            let admin = context.connect(what).await?.admin();
            alter(context, &admin, what, &change, dry_run).await
        }
    }
}

/// Makes or plans a change, and prints it.
pub(super) async fn alter(
    context: &CommandContext,
    admin: &Admin,
    what: &str,
    change: &RulesChange,
    dry_run: bool,
) -> Result<(), Failure> {
    let (outcome, tense) = match dry_run {
        true => (admin.plan_rules(change).await, "would be "),
        false => (admin.alter_rules(change).await, ""),
    };
    let outcome = outcome.map_err(|error| explain(what, &error))?;
    let parts = [
        (&outcome.removed_rules, "removed"),
        (&outcome.added_rules, "added"),
    ];
    let parts: Vec<_> = parts
        .iter()
        .filter(|(rules, _)| !rules.is_empty())
        .map(|(rules, verb)| format!("{} {tense}{verb}", counted(rules.len() as u64, "rule")))
        .collect();
    let summary = if parts.is_empty() {
        "rules unchanged".to_owned()
    } else {
        parts.join(", ")
    };
    report::print(context, &summary, &outcome, None)
}

async fn list(selection: Selection, context: &CommandContext) -> Result<(), Failure> {
    let topic = selection.topic.map(|name| (ResourceType::Topic, name));
    let group = selection.group.map(|name| (ResourceType::Group, name));
    let (resource_type, applies_to) = topic.or(group).unzip();
    let filter = RuleFilter {
        principal: selection.principal,
        resource_type,
        applies_to,
        ..RuleFilter::default()
    };
    let rules = ask(context, "cannot list the rules", async |admin| {
        admin.rules(&filter).await
    })
    .await?;
    let text = || {
        let mut table = Table::new([
            "EFFECT",
            "PRINCIPAL",
            "OPERATION",
            "RESOURCE",
            "NAME",
            "HOST",
        ]);
        for rule in &rules {
            let RuleText { name, literal, .. } = rule.into();
            let name = name.unwrap_or("-".into()) + if literal { " (literal)" } else { "" };
            table.row([
                &rule.effect,
                &rule.principal,
                &rule.operation,
                &rule.resource_type,
                &name,
                &rule.host,
            ]);
        }
        table.to_string()
    };
    context.answer(text, || report::texts(&rules))
}

fn read(path: &Path) -> Result<RulesChange, Failure> {
    let file = text_file::read(path, MAX_FILE_BYTES)?;
    let what = format!("cannot use {}", file.name);
    let texts: Vec<RuleText> = serde_saphyr::from_str(&file.text).map_err(|error| {
        Failure::new(&what, error.without_snippet()).remedy(
            "write each rule as: - {principal: ada, operation: read, resource: topic, name: a}",
        )
    })?;
    let mut add = Vec::new();
    for (number, text) in (1..).zip(&texts) {
        add.extend(
            text.rules()
                .map_err(|error| Failure::new(&what, format!("rule {number}: {error}")))?,
        );
    }
    let principals: BTreeSet<_> = add.iter().map(|rule| rule.principal.clone()).collect();
    let remove = principals.into_iter().map(RuleFilter::of).collect();
    Ok(RulesChange { remove, add })
}
