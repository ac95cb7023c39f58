//! `highwater cluster` and its commands.

mod answers;
mod balance;
mod brokers;
mod bundle;
mod cancel;
mod clients;
mod config;
mod decommission;
mod health;
mod info;
mod init;
mod maintenance;
mod may_stop;
pub(crate) mod moves;
mod recover;
mod replace;
pub(crate) mod room;
mod scrub;
pub(crate) mod slowlog;
mod survey;
mod transfer_leader;
mod trust_clock;
mod upgrade;
pub(crate) mod waiting;

use clap::Subcommand;

use crate::context::CommandContext;
use crate::failure::Failure;

/// The commands about the cluster.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Write certificates, passwords and configuration for a new cluster with TLS and
    /// authentication
    Init(init::Options),
    /// Show a summary of the cluster
    #[command(after_help = "\
Examples:
  highwater cluster info")]
    Info,
    /// Report problems that need attention; the exit status is 1 if something does not work
    #[command(after_help = "\
Examples:
  highwater cluster health
  # Wait up to two minutes for the cluster to become healthy
  highwater cluster health --wait --timeout 2m")]
    Health(waiting::Waiting),
    /// Check whether a broker can be stopped safely now; the exit status is 1 if it cannot
    MayStop(may_stop::Options),
    /// Keep leadership off a broker during maintenance
    #[command(subcommand)]
    Maintenance(maintenance::Command),
    /// Finish an upgrade by raising the feature level; no downgrade is possible afterwards
    #[command(after_help = upgrade::HELP)]
    Upgrade,
    /// Show the brokers' configuration, or change it while they run
    #[command(subcommand)]
    Config(config::Command),
    /// Collect state, configuration and recent logs in one file, without secrets or records
    Bundle(bundle::Options),
    /// List the brokers
    #[command(after_help = "\
Examples:
  highwater cluster brokers")]
    Brokers,
    /// List the connected clients with their traffic during one second, busiest first
    #[command(after_help = "\
Examples:
  highwater cluster clients")]
    Clients,
    /// List the brokers' slowest recent syncs, writes and waits
    Slowlog(slowlog::Options),
    /// Spread replicas over racks, and replicas and leaders evenly over brokers
    Balance(balance::Options),
    /// Reassign a partition's replicas to other brokers
    Move(moves::Options),
    /// Show the reassignments in progress
    #[command(after_help = "\
Examples:
  highwater cluster moves")]
    Moves,
    /// Cancel reassignments in progress, or the decommissioning of a broker
    Cancel(cancel::Options),
    /// Transfer a partition's leadership to another broker
    TransferLeader(transfer_leader::Options),
    /// Move all replicas off a broker and remove it from the cluster
    Decommission(decommission::Options),
    /// Allow a broker whose disk is lost to rejoin with an empty disk
    Replace(replace::Options),
    /// Recover partitions that have permanently lost a majority of their replicas
    Recover(recover::Options),
    /// Verify the checksums of stored data now; the exit status is 1 if data is corrupt
    Scrub(scrub::Options),
    /// Confirm that a broker's untrusted clock is correct, so that retention resumes immediately
    TrustClock(trust_clock::Options),
}

/// Runs a command about the cluster.
pub(crate) async fn run(command: Command, context: &CommandContext) -> Result<(), Failure> {
    match command {
        Command::Init(options) => init::run(&options, context),
        Command::Info => info::run(context).await,
        Command::Health(waiting) => health::run(&waiting, context).await,
        Command::MayStop(options) => may_stop::run(options, context).await,
        Command::Maintenance(command) => maintenance::run(command, context).await,
        Command::Upgrade => upgrade::run(context).await,
        Command::Config(command) => config::run(command, context).await,
        Command::Bundle(options) => bundle::run(options, context).await,
        Command::Balance(options) => balance::run(options, context).await,
        Command::Brokers => brokers::run(context).await,
        Command::Clients => clients::run(context).await,
        Command::Slowlog(options) => slowlog::run(options, context).await,
        Command::Move(options) => moves::run(options, context).await,
        Command::Moves => moves::list(context).await,
        Command::Cancel(options) => cancel::run(options, context).await,
        Command::TransferLeader(options) => transfer_leader::run(options, context).await,
        Command::Decommission(options) => decommission::run(options, context).await,
        Command::Replace(options) => replace::run(options, context).await,
        Command::Recover(options) => recover::run(options, context).await,
        Command::Scrub(options) => scrub::run(options, context).await,
        Command::TrustClock(options) => trust_clock::run(options, context).await,
    }
}
