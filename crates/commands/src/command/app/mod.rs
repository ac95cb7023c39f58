//! `highwater app`: list, describe, reset, savepoint, restore, resume, late, dead, delete.

mod app_topics;
mod delete;
mod describe;
mod held_events;
mod ledger;
mod letter;
mod list;
mod losses;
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
    /// List the stream processing apps
    #[command(after_help = "\
Examples:
  highwater app list")]
    List,
    /// Show an app's stages and tasks, and what holds back its watermark
    Describe(describe::Options),
    /// Discard the state of a stopped app, and set where it resumes reading
    Reset(reset::Options),
    /// Save the state and offsets of a stopped app to a file
    Savepoint(savepoint::Options),
    /// Restore a stopped app from a savepoint, optionally with a different number of tasks
    Restore(restore::Options),
    /// Allow an app to start again after it halted because its state may be wrong
    Resume(resume::Options),
    /// Show the events that arrived after their window had closed
    #[command(after_help = "\
Examples:
  highwater app late word-count -n 10")]
    Late(set_aside::Options),
    /// List or replay the dead letters of an app: records that it could not process
    #[command(after_help = "\
Examples:
  highwater app dead word-count
  # Retry the records after fixing the app
  highwater app dead word-count --replay")]
    Dead {
        #[command(flatten)]
        options: set_aside::Options,

        /// Deliver each dead letter once to the outputs and operators that missed it. A record is
        /// skipped if it could overwrite a newer row or be processed twice
        #[arg(long, conflicts_with = "count")]
        replay: bool,

        #[command(flatten)]
        replay_options: replay::Options,
    },
    /// Delete the state of a stopped app, but not its input and output topics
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
