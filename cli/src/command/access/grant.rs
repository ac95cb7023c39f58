//! `highwater grant` and `highwater revoke`

use clap::Args;
use highwater_client::Admin;
use highwater_client::access::{
    Effect, Login, Operation, ResourceType, Rule, RuleFilter, RulesChange,
};

use super::rules;
use super::words::{self, RuleText};
use crate::context::CommandContext;
use crate::failure::Failure;

/// Options of both commands.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// A user's name, Group:NAME for a group that tokens name, or '*' for all users
    principal: String,
    /// read, write, manage, all, or a single operation such as describe; several with commas
    operation: String,
    /// The type of the resource; txn is a transactional id
    #[arg(value_parser = words::resource_type())]
    resource: ResourceType,
    /// Its name; 'orders-*' for a prefix, '*' for all
    name: Option<String>,
    /// The rule denies, whatever other rules allow
    #[arg(long)]
    deny: bool,
    /// Only for clients at this IP address or in this network, such as 10.0.0.0/8
    #[arg(long, value_name = "ADDRESS")]
    host: Option<String>,
    /// Treat a star at the end of the name literally, not as a wildcard
    #[arg(long)]
    literal: bool,
    /// Show what would change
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
    rules::alter(context, &admin, what, &change, options.dry_run).await?;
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
    rules::alter(context, &admin, what, &change, options.dry_run).await?;
    if options.deny || options.dry_run {
        return Ok(());
    }
    for rule in &named {
        if let Some(note) = still_allowed(&admin, rule).await {
            context.note(&note);
        }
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

async fn still_allowed(admin: &Admin, revoked: &Rule) -> Option<String> {
    let (kind, login) = (revoked.resource_type, Login::of(revoked.principal.clone()));
    let operations = kind.operations().iter().copied();
    for operation in operations.filter(|one| [*one, Operation::All].contains(&revoked.operation)) {
        let asking = admin.explain_access(&login, operation, kind.named(&revoked.pattern.name));
        let answer = asking.await.ok()?;
        if answer.verdict.allows() {
            let ground = answer
                .rule
                .map_or("the user is an administrator".to_owned(), |rule| {
                    rule.to_string()
                });
            return Some(format!("note: {operation} is still allowed: {ground}"));
        }
    }
    None
}
