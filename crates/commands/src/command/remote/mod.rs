//! `highwater remote` and its commands.

mod points;
mod prune;
mod release;
mod reset;
mod restore;
mod silence;
mod status;
mod verify;

use clap::Subcommand;

use crate::context::CommandContext;
use crate::failure::Failure;

/// The commands about the backup in object storage.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Show the bucket, the newest backup, and the restores in progress
    #[command(after_help = "\
Examples:
  highwater remote status")]
    Status,
    /// List the available backups (restore points)
    Points(points::Options),
    /// List the clusters in the bucket, each with its newest backup
    #[command(after_help = "\
Examples:
  highwater remote clusters")]
    Clusters,
    /// Take a backup now and wait for it; the exit status is 1 if it is not consistent (exact)
    #[command(after_help = "\
Examples:
  highwater remote backup")]
    Backup,
    /// Check that the bucket has all objects of a backup; the exit status is 1 if it does not
    Verify(verify::Options),
    /// Restore a topic, or restore a whole cluster into this empty cluster
    Restore(restore::Options),
    /// Lift the deletion freeze (hold) after a restore or recovery, so that old data expires again
    Release(release::Options),
    /// Free space in the bucket by deleting older backups and the records of deleted topics
    Prune(prune::Options),
    /// Restart backups from the brokers' disks, in a new or emptied bucket
    Reset(reset::Options),
}

/// Runs a command about the backup.
pub(crate) async fn run(command: Command, context: &CommandContext) -> Result<(), Failure> {
    match command {
        Command::Status => status::run(context).await,
        Command::Points(options) => points::list(options, context).await,
        Command::Clusters => points::clusters(context).await,
        Command::Backup => points::backup(context).await,
        Command::Verify(options) => verify::run(options, context).await,
        Command::Restore(options) => restore::run(options, context).await,
        Command::Release(options) => release::run(options, context).await,
        Command::Prune(options) => prune::run(options, context).await,
        Command::Reset(options) => reset::run(options, context).await,
    }
}
