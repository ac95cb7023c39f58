//! `highwater group`: list, describe, explain, configs, alter, seek, offset-delete, delete.

mod alter;
mod app_guard;
mod configs;
mod delete;
mod describe;
mod explain;
mod kind;
mod list;
mod offset_delete;
mod offsets_file;
mod seek;
mod selection;

use clap::Subcommand;

use crate::context::CommandContext;
use crate::failure::Failure;

/// The commands about consumer groups and share groups.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// List consumer groups and share groups
    List(list::Options),
    /// Show groups with their members, committed offsets or queues, and lag
    Describe(describe::Options),
    /// Explain for each partition why a group does or does not make progress
    Explain(explain::Options),
    /// Show the configs of a share group with their descriptions
    Configs(configs::Options),
    /// Change the configs of share groups
    Alter(alter::Options),
    /// Set the offsets at which a group without members resumes
    #[command(visible_alias = "reset")]
    Seek(seek::Options),
    /// Delete a group's committed offsets for a topic, or a share group's queues in that topic
    OffsetDelete(offset_delete::Options),
    /// Delete groups without members, with their committed offsets or queues
    Delete(delete::Options),
}

/// Runs a command about groups.
pub(crate) async fn run(command: Command, context: &CommandContext) -> Result<(), Failure> {
    match command {
        Command::List(options) => list::run(options, context).await,
        Command::Describe(options) => describe::run(options, context).await,
        Command::Explain(options) => explain::run(options, context).await,
        Command::Configs(options) => configs::run(options, context).await,
        Command::Alter(options) => alter::run(options, context).await,
        Command::Seek(options) => seek::run(options, context).await,
        Command::OffsetDelete(options) => offset_delete::run(options, context).await,
        Command::Delete(options) => delete::run(options, context).await,
    }
}
