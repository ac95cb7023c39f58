//! `highwater user`, `grant`, `revoke`, `rules`, `explain` and `quota`.

mod doubts;
mod explain;
mod grant;
mod password;
mod quota;
mod report;
mod rules;
mod user;
mod words;

use clap::Subcommand;
use highwater_client::{Admin, Error};

use crate::context::CommandContext;
use crate::failure::Failure;

/// The commands for access control.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create, list, block and delete users, and change their passwords
    #[command(subcommand)]
    User(user::Command),
    /// Add ACLs that allow a user to read, write or manage a resource
    #[command(after_help = "\
Examples:
  # Allow billing to read all topics whose names start with orders-
  highwater grant billing read topic 'orders-*'
  # Allow billing to use its consumer group
  highwater grant billing read group billing")]
    Grant(grant::Options),
    /// Remove the ACLs that `grant` adds for the same arguments
    #[command(after_help = "\
Examples:
  highwater revoke billing read topic 'orders-*'")]
    Revoke(grant::Options),
    /// List ACLs, or set them from a file
    Rules(rules::Options),
    /// Check whether a user may perform an operation, and show why
    Explain(explain::Options),
    /// Limit the bytes, requests and connections of clients
    #[command(subcommand)]
    Quota(quota::Command),
}

/// Runs one of them.
pub(crate) async fn run(command: Command, context: &CommandContext) -> Result<(), Failure> {
    match command {
        Command::User(command) => user::run(command, context).await,
        Command::Grant(options) => grant::grant(options, context).await,
        Command::Revoke(options) => grant::revoke(options, context).await,
        Command::Rules(options) => rules::run(options, context).await,
        Command::Explain(options) => explain::run(options, context).await,
        Command::Quota(command) => quota::run(command, context).await,
    }
}

/// Connects and makes one call; `what` begins the message if that fails.
async fn ask<T>(
    context: &CommandContext,
    what: &str,
    call: impl AsyncFnOnce(Admin) -> Result<T, Error>,
) -> Result<T, Failure> {
    let answer = call(context.connect(what).await?.admin()).await;
    answer.map_err(|error| crate::explain::explain(what, &error))
}
