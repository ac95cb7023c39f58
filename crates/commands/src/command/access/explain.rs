//! `highwater explain`

use std::net::IpAddr;

use clap::Args;
use highwater_client::Admin;
use highwater_client::access::{
    Effect, Explanation, Host, Login, Operation, Pattern, Principal, Resource, ResourceType, Rule,
    Verdict,
};
use serde_json::json;

use super::words::{self, RuleText};
use super::{ask, doubts, report, rules};
use crate::context::CommandContext;
use crate::exit_status::ExitStatus;
use crate::failure::Failure;

/// Options of `explain`.
#[derive(Debug, Args)]
#[command(after_help = "\
The exit status is 3 if the operation is denied. To find out why records are not flowing, use \
`highwater topic explain` or `highwater group explain`.

Examples:
  highwater explain billing write topic orders-eu")]
pub(crate) struct Options {
    /// Name of the user
    #[arg(value_parser = words::principal)]
    principal: Principal,
    /// read, write, describe, create, delete, alter, describe-configs or alter-configs
    operation: Operation,
    /// Type of the resource; txn is a transactional id
    #[arg(value_parser = words::resource_type())]
    resource: ResourceType,
    /// Name of the resource
    name: Option<String>,
    /// The IP address that the client connects from
    #[arg(long, value_name = "ADDRESS")]
    from: Option<IpAddr>,
    /// A group that the client's token lists; may be repeated
    #[arg(long, value_name = "GROUP", value_parser = Principal::group)]
    member_of: Vec<Principal>,
}

/// Asks a broker for a decision.
pub(super) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let (what, operation) = ("cannot explain this", options.operation);
    let resource = words::check_operation(operation, options.resource)
        .and(words::resource(options.resource, options.name.as_deref()))
        .map_err(|error| Failure::misuse(what, error))?;
    let login = Login {
        groups: options.member_of,
        address: options.from,
        ..Login::of(options.principal)
    };
    let (answer, by_address, notes) = ask(context, what, async |admin| {
        let answer = admin.explain_access(&login, operation, resource).await?;
        let (mut by_address, mut notes) = (Vec::new(), Vec::new());
        if login.address.is_none() {
            by_address = rules::binding(&admin, &login, resource.kind()).await;
            if resource.kind() == ResourceType::Topic && operation.reaches_topics() {
                by_address.extend(rules::reaching_topics(&admin, &login).await);
            }
            keep_deciding(&mut by_address, &answer, operation, resource);
        }
        // A no for a mistyped name says nothing about the user that was meant.
        if !answer.verdict.allows() && login.groups.is_empty() {
            notes = doubts::of_principals(&admin, [&login.principal]).await;
        }
        let by = answer.rule.as_ref().map(|rule| rule.resource_type);
        if operation == Operation::Delete && by.is_some_and(|kind| kind != resource.kind()) {
            notes.push("this allows deleting the topic, but not trimming its records".to_owned());
        }
        if answer.verdict == Verdict::Allowed
            && matches!(operation, Operation::Read | Operation::Write)
        {
            notes.extend(undescribable(&admin, &login, resource).await);
        }
        Ok((answer, by_address, notes))
    })
    .await?;
    let json = || {
        json!({
            "allowed": answer.verdict.allows(),
            "verdict": answer.verdict.name(),
            "rule": answer.rule.as_ref().map(RuleText::from),
            "closest": report::texts(&answer.closest),
            "enforced": answer.is_enforced,
            "by_address": report::texts(&by_address),
        })
    };
    let mut text = text(&answer, &login.principal, operation, resource);
    if !by_address.is_empty() {
        let rules = String::from_iter(by_address.iter().map(|rule| format!("  {rule}\n")));
        text =
            format!("it depends on the address; give one with --from\n{rules}without it, {text}");
    }
    context.answer(|| text, json)?;
    for note in notes {
        context.note(&format!("note: {note}"));
    }
    if !answer.verdict.allows() {
        context.end_with(ExitStatus::Different);
        if !answer.is_enforced {
            context.note("note: this broker does not enforce ACLs (auth.methods, auth.enforce)");
        }
    }
    Ok(())
}

/// A note if a rule denies describing a topic, which clients do before they read or write it.
async fn undescribable(admin: &Admin, login: &Login, resource: Resource<'_>) -> Option<String> {
    if resource.kind() != ResourceType::Topic {
        return None;
    }
    let answer = admin.explain_access(login, Operation::Describe, resource);
    let denial = answer.await.ok()?.rule;
    let denial = denial.filter(|rule| rule.effect == Effect::Deny)?;
    Some(format!(
        "clients also need describe, which is refused by the ACL: {denial}"
    ))
}

/// Keeps the rules with a host that apply, if any of them could change the answer.
fn keep_deciding(
    rules: &mut Vec<Rule>,
    answer: &Explanation,
    operation: Operation,
    resource: Resource<'_>,
) {
    let is_through_cluster = |rule: &Rule| rule.resource_type != resource.kind();
    rules.retain(|rule| {
        let applies = is_through_cluster(rule) || rule.pattern.matches(resource.name());
        rule.host != Host::ANY && rule.covers(operation) && applies
    });
    let of = |effect| rules.iter().filter(move |rule| rule.effect == effect);
    // A caller that asks about itself is judged by its own address, so a host may have decided.
    let is_by_host = answer
        .rule
        .as_ref()
        .is_some_and(|rule| rule.host != Host::ANY);
    let could_change = match (answer.verdict, &answer.rule) {
        (Verdict::Allowed, Some(by)) => {
            of(Effect::Deny).any(|denial| rules::can_overrule(denial, by, operation))
        }
        (Verdict::Denied, Some(by)) => {
            of(Effect::Allow).any(|rule| !rules::can_overrule(by, rule, operation))
        }
        (Verdict::NoRule, _) => of(Effect::Allow).next().is_some(),
        _ => false,
    };
    if !is_by_host && !could_change {
        rules.clear();
    }
}

fn text(
    answer: &Explanation,
    who: &Principal,
    operation: Operation,
    resource: Resource<'_>,
) -> String {
    match (answer.verdict, &answer.rule) {
        (Verdict::Administrator, _) => format!("yes: {who} is an administrator\n"),
        (Verdict::Blocked, _) => format!("no: {who} is blocked\n"),
        (Verdict::Allowed, Some(rule)) => format!("yes, by the ACL: {rule}\n"),
        (_, Some(rule)) => {
            let revoke = words::command("revoke", rule);
            format!("no, by the ACL: {rule}\n  to remove it: {revoke}\n")
        }
        (_, None) => {
            let mut text = format!("no: no ACL gives {who} {operation} on {resource}\n");
            for rule in &answer.closest {
                let difference = match (
                    rule.covers(operation),
                    rule.pattern.matches(resource.name()),
                ) {
                    (false, _) => "operation",
                    (_, false) => "name",
                    _ => "address",
                };
                text += &format!("  closest: {rule} (another {difference})\n");
            }
            let missing = Rule {
                pattern: Pattern::literal(resource.name()),
                ..Rule::allow(who.clone(), operation, resource)
            };
            text + &format!("  to allow it: {}\n", words::command("grant", &missing))
        }
    }
}
