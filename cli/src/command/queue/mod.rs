//! `highwater queue`: work, dead.

mod program;
mod work;

use clap::Subcommand;

use highwater_commands::context::CommandContext;
use highwater_commands::dead_letters;
use highwater_commands::failure::Failure;

/// The commands about the records of share groups.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a command for each record, as a worker of a share group
    Work(work::Options),
    /// List, replay or discard the dead letters of a share group
    Dead(dead_letters::Options),
}

/// Runs a command about queues.
pub(crate) async fn run(command: Command, context: &CommandContext) -> Result<(), Failure> {
    match command {
        Command::Work(options) => work::run(options, context).await,
        Command::Dead(options) => dead_letters::run(options, context).await,
    }
}
