//! `highwater grant` and `highwater revoke`

use clap::Args;
use highwater_client::Admin;
use highwater_client::access::{
    Effect, Host, Login, Operation, Pattern, ResourceType, Rule, RuleFilter, RulesChange, Verdict,
};

use super::doubts::{self, Doubts};
use super::rules;
use super::words::{self, RuleText};
use crate::context::CommandContext;
use crate::failure::Failure;

/// How many of the rules that still allow something `revoke` names.
const SHOWN_RULES: usize = 5;

/// Options of both commands.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// A user name, Group:NAME for a group listed in tokens, or '*' for all users
    principal: String,
    /// read, write, manage, all, or a single operation such as describe; separate several with
    /// commas
    operation: String,
    /// Type of the resource; txn is a transactional id
    #[arg(value_parser = words::resource_type())]
    resource: ResourceType,
    /// Name of the resource; 'orders-*' matches a prefix, and '*' matches all names
    name: Option<String>,
    /// Use a deny ACL, which overrides every ACL that allows access
    #[arg(long)]
    deny: bool,
    /// Apply only to clients at this IP address or in this network, such as 10.0.0.0/8
    #[arg(long, value_name = "ADDRESS")]
    host: Option<String>,
    /// Treat a star at the end of the name literally, not as a wildcard
    #[arg(long)]
    literal: bool,
    /// Show what would change without changing it
    #[arg(long)]
    dry_run: bool,
}

impl Options {
    fn rules(&self, what: &str) -> Result<Vec<Rule>, Failure> {
        let text = RuleText {
            principal: self.principal.clone(),
            operation: self.operation.clone(),
            resource: self.resource.to_string(),
            name: self.name.clone(),
            literal: self.literal,
            deny: self.deny,
            host: self.host.clone(),
        };
        text.rules().map_err(|error| Failure::misuse(what, error))
    }
}

/// Adds rules.
pub(super) async fn grant(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let what = "cannot grant this";
    let change = RulesChange {
        add: options.rules(what)?,
        remove: Vec::new(),
    };
    for rule in change
        .add
        .iter()
        .filter(|rule| rule.operation != Operation::All)
    {
        let checked = words::check_operation(rule.operation, rule.resource_type);
        checked.map_err(|error| Failure::misuse(what, error))?;
    }
    let admin = context.connect(what).await?.admin();
    rules::add(context, &admin, what, &change, options.dry_run).await?;
    for rule in change
        .add
        .iter()
        .filter(|rule| rule.effect == Effect::Allow)
    {
        let who = &rule.principal;
        match rule.resource_type {
            ResourceType::Cluster if rule.covers(Operation::Alter) => {
                context.note(&format!(
                    "note: with alter on the cluster, {who} can grant itself anything"
                ));
            }
            ResourceType::Topic
                if rule.covers(Operation::Read) && has_no_group(&admin, rule).await =>
            {
                context.note(&format!(
                    "note: to consume as a member it also needs a group: highwater grant {} read \
                     group GROUP",
                    words::quoted(who.as_str())
                ));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Removes rules, and says if others allow the same. `all` removes those of every operation.
pub(super) async fn revoke(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let what = "cannot revoke this";
    let named = options.rules(what)?;
    let remove = named.iter().map(|rule| RuleFilter {
        operation: Some(rule.operation).filter(|operation| *operation != Operation::All),
        host: options.host.as_ref().map(|_| rule.host),
        ..rule.clone().into()
    });
    let change = RulesChange {
        remove: remove.collect(),
        add: Vec::new(),
    };
    let admin = context.connect(what).await?.admin();
    let outcome = rules::alter(&admin, what, &change, options.dry_run).await?;
    let mut notes = Vec::new();
    if outcome.removed_rules.is_empty() {
        notes = doubts::of_principals(&admin, named.iter().map(|rule| &rule.principal)).await;
        notes.extend(doubts::of_resources(&admin, &named).await);
    }
    if !options.deny {
        notes.extend(still_allowed(&admin, &named, &outcome.removed_rules).await);
    }
    let doubts = Doubts::with(&admin, notes).await;
    rules::print(context, &outcome, &doubts, options.dry_run)?;
    if outcome.removed_rules.is_empty()
        && doubts.notes.is_empty()
        && let Some(rule) = named.first()
    {
        context.note(&format!(
            "note: there is no such ACL; see: highwater rules {}",
            words::quoted(rule.principal.as_str())
        ));
    }
    Ok(())
}

async fn has_no_group(admin: &Admin, rule: &Rule) -> bool {
    let filter = RuleFilter {
        resource_type: Some(ResourceType::Group),
        ..RuleFilter::of(rule.principal.clone())
    };
    admin
        .rules(&filter)
        .await
        .is_ok_and(|rules| rules.is_empty())
}

/// Notes on what still allows a part of what `revoked` names. These differ only in the operation.
async fn still_allowed(admin: &Admin, revoked: &[Rule], removed: &[Rule]) -> Vec<String> {
    let Some(named) = revoked.first() else {
        return Vec::new();
    };
    let (who, kind) = (&named.principal, named.resource_type);
    match doubts::standing(admin, who).await {
        Some(Verdict::Blocked) => return Vec::new(),
        Some(_) => return vec![format!("{who} is an administrator, and needs no ACL")],
        None => {}
    }
    let login = Login::of(who.clone());
    let mut left = rules::binding(admin, &login, kind).await;
    if kind == ResourceType::Topic {
        left.extend(rules::reaching_topics(admin, &login).await);
    }
    left.retain(|rule| !removed.contains(rule));
    let (allowing, denying): (Vec<_>, Vec<_>) =
        left.iter().partition(|rule| rule.effect == Effect::Allow);
    let note = |rule: &Rule| {
        let is_through_cluster = rule.resource_type != kind;
        let shared = match is_through_cluster || includes(&rule.pattern, &named.pattern) {
            true => &named.pattern,
            false => Some(&rule.pattern).filter(|own| includes(&named.pattern, own))?,
        };
        let is_denied = |operation| {
            denying.iter().any(|denial| {
                rules::can_overrule(denial, rule, operation)
                    && (denial.resource_type != kind || includes(&denial.pattern, shared))
                    && [Host::ANY, rule.host].contains(&denial.host)
            })
        };
        let operation = words::operations(kind).find(|one| {
            let is_named = |named: &Rule| [*one, Operation::All].contains(&named.operation);
            let is_allowed = rule.covers(*one) && (!is_through_cluster || one.reaches_topics());
            revoked.iter().any(is_named) && is_allowed && !is_denied(*one)
        })?;
        Some(format!("{operation} is still allowed: {rule}"))
    };
    let mut notes = Vec::from_iter(allowing.into_iter().filter_map(note));
    if notes.len() > SHOWN_RULES {
        let more = notes.split_off(SHOWN_RULES).len();
        let who = words::quoted(who.as_str());
        notes.push(format!("and {more} more; see: highwater rules {who}"));
    }
    notes
}

/// Whether every name of `inner` is one of `outer`.
fn includes(outer: &Pattern, inner: &Pattern) -> bool {
    let is_one_name = !inner.is_prefix && !inner.is_wildcard();
    outer.is_wildcard() || outer.matches(&inner.name) && (outer.is_prefix || is_one_name)
}
