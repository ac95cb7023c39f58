//! `highwater group`: list, describe, explain, seek, offset-delete, delete.

mod delete;
mod describe;
mod explain;
mod list;
mod offset_delete;
mod offsets_file;
mod seek;
mod selection;

use clap::Subcommand;

use crate::context::CommandContext;
use crate::failure::Failure;

/// The commands about consumer groups.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// List consumer groups
    List(list::Options),
    /// Show groups with their members, committed offsets and lag
    Describe(describe::Options),
    /// Explain for each partition why a group does or does not make progress
    Explain(explain::Options),
    /// Set the offsets at which a group without members resumes
    #[command(visible_alias = "reset")]
    Seek(seek::Options),
    /// Forget committed offsets of a topic
    OffsetDelete(offset_delete::Options),
    /// Delete groups without members, with their committed offsets
    Delete(delete::Options),
}

/// Runs a command about groups.
pub(crate) async fn run(command: Command, context: &CommandContext) -> Result<(), Failure> {
    match command {
        Command::List(options) => list::run(options, context).await,
        Command::Describe(options) => describe::run(options, context).await,
        Command::Explain(options) => explain::run(options, context).await,
        Command::Seek(options) => seek::run(options, context).await,
        Command::OffsetDelete(options) => offset_delete::run(options, context).await,
        Command::Delete(options) => delete::run(options, context).await,
    }
}
