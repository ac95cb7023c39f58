//! `highwater rules` and `highwater rules apply`

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use highwater_client::Admin;
use highwater_client::access::{
    Login, Operation, Outcome, Principal, ResourceType, Rule, RuleFilter, RulesChange,
};
use highwater_proto::CollectTree as _;
use highwater_terminal::{Table, counted};

use super::doubts::Doubts;
use super::words::{self, RuleText};
use super::{ask, report};
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;
use crate::text_file;

const MAX_FILE_BYTES: u64 = 4 << 20;

/// Options of `rules`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater rules
  highwater rules billing")]
pub(crate) struct Options {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    selection: Selection,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List ACLs
    #[command(after_help = "\
Examples:
  highwater rules list --topic orders")]
    List(Selection),
    /// Atomically replace the ACLs of every principal that appears in a file
    #[command(after_help = "\
Examples:
  # Export the ACLs, and preview the changes after editing the file
  highwater rules --format json > rules.json
  highwater rules apply rules.json --dry-run")]
    Apply {
        /// A list of ACLs in YAML, or in JSON as printed by `rules --format json`; - for stdin
        file: PathBuf,
        /// Also remove the ACLs of all principals that are not in the file
        #[arg(long)]
        prune: bool,
        /// Show what would change without changing it
        #[arg(long)]
        dry_run: bool,
    },
}

#[derive(Debug, Args, Default, PartialEq)]
struct Selection {
    /// List only the ACLs of this user, or of Group:NAME
    #[arg(value_parser = words::principal)]
    principal: Option<Principal>,
    /// List only the ACLs that apply to this topic
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    /// List only the ACLs that apply to this consumer group
    #[arg(long, value_name = "NAME", conflicts_with = "topic")]
    group: Option<String>,
}

/// Lists or replaces rules.
pub(super) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    match options.command {
        None => list(options.selection, context).await,
        Some(_) if options.selection != Selection::default() => Err(Failure::misuse(
            "cannot select ACLs",
            "a filter cannot come before a subcommand",
        )),
        Some(Command::List(selection)) => list(selection, context).await,
        Some(Command::Apply {
            file,
            prune,
            dry_run,
        }) => apply(&file, prune, dry_run, context).await,
    }
}

async fn apply(
    file: &Path,
    prune: bool,
    dry_run: bool,
    context: &CommandContext,
) -> Result<(), Failure> {
    const WHAT: &str = "cannot apply the ACLs";
    let rules = read(file)?;
    if prune && rules.is_empty() {
        let why = "the file has no ACLs, so --prune would remove all ACLs";
        return Err(Failure::new(WHAT, why).remedy("to remove an ACL: highwater revoke --help"));
    }
    let admin = context.connect(WHAT).await?.admin();
    let named: BTreeSet<_> = rules
        .iter()
        .map(|rule| rule.principal.clone())
        .collect_tree();
    let remove = if prune {
        vec![RuleFilter::default()]
    } else {
        note_other_principals(context, &admin, &named).await;
        named.into_iter().map(RuleFilter::of).collect()
    };
    let change = RulesChange { remove, add: rules };
    add(context, &admin, WHAT, &change, dry_run).await
}

/// Names the principals that keep their rules because the file does not mention them.
async fn note_other_principals(
    context: &CommandContext,
    admin: &Admin,
    named: &BTreeSet<Principal>,
) {
    const MAX_LISTED: usize = 10;
    // If the rules cannot be listed, the change fails too, and reports why.
    let existing = admin
        .rules(&RuleFilter::default())
        .await
        .unwrap_or_default();
    let principals = existing.iter().map(|rule| &rule.principal);
    let others: BTreeSet<_> = principals.filter(|it| !named.contains(*it)).collect_tree();
    if others.is_empty() {
        return;
    }
    let listed: Vec<_> = others
        .iter()
        .take(MAX_LISTED)
        .map(|it| it.as_str())
        .collect();
    let mut list = listed.join(", ");
    if others.len() > MAX_LISTED {
        list = format!("{list} and {} more", others.len() - MAX_LISTED);
    }
    context.note(&format!(
        "principals that are not in the file keep their ACLs: {list}; to remove those: --prune"
    ));
}

/// Makes or plans a change that adds rules, and prints it with the doubts about them.
pub(super) async fn add(
    context: &CommandContext,
    admin: &Admin,
    what: &str,
    change: &RulesChange,
    dry_run: bool,
) -> Result<(), Failure> {
    // First, because the change may take away the right to ask.
    let doubts = Doubts::of_rules(admin, &change.add).await;
    let outcome = alter(admin, what, change, dry_run).await?;
    print(context, &outcome, &doubts, dry_run)
}

/// Makes or plans a change.
pub(super) async fn alter(
    admin: &Admin,
    what: &str,
    change: &RulesChange,
    dry_run: bool,
) -> Result<Outcome, Failure> {
    let outcome = match dry_run {
        true => admin.plan_rules(change).await,
        false => admin.alter_rules(change).await,
    };
    outcome.map_err(|error| explain(what, &error))
}

/// Prints what a change did or would do.
pub(super) fn print(
    context: &CommandContext,
    outcome: &Outcome,
    doubts: &Doubts,
    dry_run: bool,
) -> Result<(), Failure> {
    let tense = if dry_run { "would be " } else { "" };
    let parts = [
        (&outcome.removed_rules, "removed"),
        (&outcome.added_rules, "added"),
    ];
    let parts: Vec<_> = parts
        .iter()
        .filter(|(rules, _)| !rules.is_empty())
        .map(|(rules, verb)| format!("{} {tense}{verb}", counted(rules.len() as u64, "ACL")))
        .collect();
    let summary = if parts.is_empty() {
        "ACLs unchanged".to_owned()
    } else {
        parts.join(", ")
    };
    report::print(context, &summary, outcome, doubts, None)
}

/// The rules for one type of resource that bind a login, as far as the caller may list them.
pub(super) async fn binding(admin: &Admin, login: &Login, kind: ResourceType) -> Vec<Rule> {
    let everybody = words::principal("*").ok();
    let mut rules = Vec::new();
    for principal in login
        .principals()
        .chain(&everybody)
        .collect_tree::<BTreeSet<_>>()
    {
        let filter = RuleFilter {
            resource_type: Some(kind),
            ..RuleFilter::of(principal.clone())
        };
        rules.extend(admin.rules(&filter).await.unwrap_or_default());
    }
    rules
}

/// The rules on the cluster that bind a login and bear on creating or deleting topics.
pub(super) async fn reaching_topics(admin: &Admin, login: &Login) -> Vec<Rule> {
    let mut rules = binding(admin, login, ResourceType::Cluster).await;
    rules.retain(|rule| {
        words::operations(ResourceType::Topic).any(|one| one.reaches_topics() && rule.covers(one))
    });
    rules
}

/// Whether a deny rule wins over an allow rule, for a name and an address that both apply to.
pub(super) fn can_overrule(denial: &Rule, allowing: &Rule, operation: Operation) -> bool {
    denial.covers(operation)
        && (denial.resource_type == allowing.resource_type
            || denial.resource_type == ResourceType::Topic && !operation.overrides_topic_denial())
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
    let rules = ask(context, "cannot list the ACLs", async |admin| {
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

fn read(path: &Path) -> Result<Vec<Rule>, Failure> {
    let file = text_file::read(path, MAX_FILE_BYTES)?;
    let what = format!("cannot use {}", file.name);
    let texts: Vec<RuleText> = serde_saphyr::from_str(&file.text).map_err(|error| {
        Failure::new(&what, error.without_snippet()).remedy(
            "write each ACL as: - {principal: ada, operation: read, resource: topic, name: a}",
        )
    })?;
    let mut add = Vec::new();
    for (number, text) in (1..).zip(&texts) {
        add.extend(
            text.rules()
                .map_err(|error| Failure::new(&what, format!("ACL {number}: {error}")))?,
        );
    }
    Ok(add)
}
