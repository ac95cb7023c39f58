//! `highwater app`: list, describe, reset, savepoint, restore, resume, late, dead, delete.

mod app_topics;
mod delete;
mod describe;
mod held_events;
mod ledger;
mod letter;
mod list;
mod replay;
mod rescale;
mod reset;
mod restore;
mod resume;
mod rows;
mod savepoint;
mod savepoint_file;
mod set_aside;
mod skip;
mod stage_time;
mod stored;
mod warnings;

use clap::Subcommand;
use highwater_streams_plan::topics;

pub(super) use self::stored::or_no_group;
use crate::context::CommandContext;
use crate::failure::Failure;

/// The commands about programs built on `highwater-streams`.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// List the apps
    List,
    /// Show an app's stages and tasks, and what holds its time back
    Describe(describe::Options),
    /// Discard the state of a stopped app, and set where it resumes reading
    Reset(reset::Options),
    /// Save the state and the offsets of a stopped app in a file
    Savepoint(savepoint::Options),
    /// Set a stopped app back to a savepoint, with another number of tasks if you like
    Restore(restore::Options),
    /// Let an app start again that has halted because its state may be wrong
    Resume(resume::Options),
    /// Show the events that came too late
    Late(set_aside::Options),
    /// Show the records that could not be processed, or retry them
    Dead {
        #[command(flatten)]
        options: set_aside::Options,

        /// Give each record once to the outputs and operators that have missed it. A record that
        /// could overwrite a newer row, or be processed twice, is skipped
        #[arg(long, conflicts_with = "count")]
        replay: bool,

        #[command(flatten)]
        replay_options: replay::Options,
    },
    /// Delete what a stopped app keeps, but not its inputs and outputs
    Delete(delete::Options),
}

/// Runs a command about apps.
pub(crate) async fn run(command: Command, context: &CommandContext) -> Result<(), Failure> {
    match command {
        Command::List => list::run(context).await,
        Command::Describe(options) => describe::run(options, context).await,
        Command::Reset(options) => reset::run(options, context).await,
        Command::Savepoint(options) => savepoint::run(options, context).await,
        Command::Restore(options) => restore::run(options, context).await,
        Command::Resume(options) => resume::run(options, context).await,
        Command::Late(options) => set_aside::run(options, topics::late, context).await,
        Command::Dead {
            options,
            replay: true,
            replay_options,
        } => replay::run(&options.app, &replay_options, context).await,
        Command::Dead { options, .. } => set_aside::run(options, topics::dead, context).await,
        Command::Delete(options) => delete::run(options, context).await,
    }
}
