//! Lists that are put together from the answers of all brokers.

use highwater_client::{BrokerDescription, Reason, Silence};

use crate::context::CommandContext;
use crate::failure::Failure;

/// Joins what the brokers answered, with a note for each that did not. If none did, `what` fails:
/// an empty list would say that there is nothing.
pub(super) fn join<T>(
    context: &CommandContext,
    what: &str,
    brokers: &[BrokerDescription],
    answers: Vec<Result<Vec<T>, Silence>>,
) -> Result<Vec<T>, Failure> {
    let (mut all, mut silent) = (Vec::new(), Vec::new());
    let cause = match answers.first() {
        Some(Err(Silence::Forbidden(_))) => Reason::ClusterAuthorizationFailed,
        _ => Reason::BrokerNotAvailable,
    };
    for (broker, answer) in brokers.iter().zip(answers) {
        match answer {
            Ok(found) => all.extend(found),
            Err(silence) => silent.push(format!("broker {} {silence}", broker.id)),
        }
    }
    if !silent.is_empty() && silent.len() == brokers.len() {
        return Err(Failure::new(what, silent.join("; ")).because(cause));
    }
    for note in &silent {
        context.note(note);
    }
    Ok(all)
}
