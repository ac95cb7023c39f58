//! What is printed about a change of users, rules or quotas.

use highwater_auth::Secret;
use highwater_client::access::{Outcome, Rule};
use highwater_terminal::counted;
use serde_json::json;

use super::doubts::Doubts;
use super::words::RuleText;
use crate::context::CommandContext;
use crate::failure::Failure;

/// Prints the rules that changed, then `summary` and where it holds, then a generated password.
/// The warnings of the broker and the doubts go to stderr.
pub(super) fn print(
    context: &CommandContext,
    summary: &str,
    outcome: &Outcome,
    doubts: &Doubts,
    generated: Option<&Secret>,
) -> Result<(), Failure> {
    let password = generated.map(Secret::expose);
    let warnings = Vec::from_iter(outcome.warnings.iter().chain(&doubts.notes));
    let text = || {
        let mut text = String::new();
        text.extend(
            outcome
                .removed_rules
                .iter()
                .map(|rule| format!("- {rule}\n")),
        );
        text.extend(outcome.added_rules.iter().map(|rule| format!("+ {rule}\n")));
        text += &format!("{summary}{}\n", reach(outcome, doubts));
        text.extend(password.map(|password| format!("password, shown only now: {password}\n")));
        text
    };
    let json = || {
        json!({
            "removed": texts(&outcome.removed_rules),
            "added": texts(&outcome.added_rules),
            "in_force_on": outcome.in_force_on,
            "pending_on": outcome.pending_on,
            "password": password,
            "warnings": warnings,
        })
    };
    context.answer(text, json)?;
    for warning in warnings {
        context.note(&format!("note: {warning}"));
    }
    Ok(())
}

/// Rules as JSON shows them.
pub(super) fn texts(rules: &[Rule]) -> Vec<RuleText> {
    rules.iter().map(RuleText::from).collect()
}

/// Says which brokers have applied the change; empty for a dry run.
fn reach(outcome: &Outcome, doubts: &Doubts) -> String {
    let (applied, pending) = (outcome.in_force_on.len(), &outcome.pending_on);
    if applied == 0 {
        return String::new();
    }
    let brokers = counted((applied + pending.len()) as u64, "broker");
    let state = if doubts.is_empty() && !outcome.has_caveat() {
        "in force"
    } else {
        "stored"
    };
    let mut text = format!(", {state} on {applied} of {brokers}");
    text.extend(
        pending
            .iter()
            .map(|id| format!("; broker {id} is down or behind and applies it when it catches up")),
    );
    text
}
