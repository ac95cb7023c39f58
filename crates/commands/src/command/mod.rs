//! The commands, one file each: its options, `run`, and what it prints.

mod access;
mod app;
mod cluster;
pub mod dead_letters;
mod declared;
mod erase;
mod group;
mod mirror;
pub(crate) mod profile;
mod remote;
mod schema;
mod tls;
mod top;
mod topic;
mod transaction;
mod whoami;

use clap::Subcommand;
use declared::{apply, diff};
use futures::future::LocalBoxFuture;

use crate::context::CommandContext;
use crate::failure::Failure;
use crate::profile::Given;

/// A command that administers a cluster.
#[derive(Debug, Subcommand)]
#[expect(private_interfaces, reason = "only this crate looks at the options")]
pub enum Command {
    /// Create, list, describe, alter, trim and delete topics
    #[command(subcommand)]
    Topic(topic::Command),
    /// Show how topics differ from their declarations in files
    Diff(diff::Options),
    /// Create and alter topics to match their declarations in files
    Apply(apply::Options),
    /// Copy topics and their groups' offsets from Kafka or another Highwater cluster
    #[command(after_help = "\
To continue an interrupted copy, run the same command again. The target topic rejects other \
producers until --finish promotes it.

Examples:
  # Copy a topic from Kafka, and keep following it
  highwater import orders --from kafka://kafka-1:9092 --follow
  # Copy the remaining records, and open the topic to producers
  highwater import orders --from kafka://kafka-1:9092 --finish
  # Follow all topics of another Highwater cluster
  highwater import --regex '.*' --from profile:east --follow")]
    Import(mirror::ImportOptions),
    /// Copy topics and their groups' offsets to Kafka or another Highwater cluster
    #[command(after_help = "\
To continue an interrupted copy, run the same command again. A target topic in Highwater rejects \
other producers until --finish promotes it. Kafka does not enforce this, so make sure that \
nothing else writes to the target until then.

Examples:
  highwater export orders --to kafka://kafka-1:9092 --follow
  highwater export orders --to kafka://kafka-1:9092 --finish")]
    Export(mirror::ExportOptions),
    /// Erase all records with certain keys from disks, object storage and backups
    Erase(erase::Options),
    /// List, describe, alter, seek and delete consumer groups and share groups
    #[command(subcommand)]
    Group(group::Command),
    /// List, describe and abort transactions
    #[command(subcommand)]
    Transaction(transaction::Command),
    /// Add, show, compare, delete and copy schemas
    #[command(subcommand)]
    Schema(schema::Command),
    /// List, describe, reset and delete stream processing apps
    #[command(subcommand)]
    App(app::Command),
    /// Inspect, configure, balance and repair the cluster
    #[command(subcommand)]
    Cluster(cluster::Command),
    /// Show, verify and restore the backups in object storage
    #[command(subcommand)]
    Remote(remote::Command),
    /// Users, access rules and quotas.
    #[command(flatten)]
    Access(access::Command),
    /// Watch throughput, consumer lag and leaders
    Top(top::Options),
    /// Show the user that you are authenticated as
    #[command(after_help = "\
Examples:
  highwater whoami")]
    Whoami,
    /// Manage named connection settings for clusters
    #[command(subcommand)]
    Profile(profile::Command),
    /// Create certificates for development
    #[command(subcommand)]
    Tls(tls::Command),
}

impl Command {
    /// Runs the command. Boxed, so that it is compiled in this crate.
    pub fn run(
        self,
        given: Given,
        context: &CommandContext,
    ) -> LocalBoxFuture<'_, Result<(), Failure>> {
        match self {
            Self::Topic(command) => Box::pin(topic::run(command, context)),
            Self::Diff(options) => Box::pin(diff::run(options, context)),
            Self::Apply(options) => Box::pin(apply::run(options, context)),
            Self::Import(options) => Box::pin(mirror::import(options, context)),
            Self::Export(options) => Box::pin(mirror::export(options, context)),
            Self::Erase(options) => Box::pin(erase::run(options, context)),
            Self::Group(command) => Box::pin(group::run(command, context)),
            Self::Transaction(command) => Box::pin(transaction::run(command, context)),
            Self::Schema(command) => Box::pin(schema::run(command, context)),
            Self::App(command) => Box::pin(app::run(command, context)),
            Self::Cluster(command) => Box::pin(cluster::run(command, context)),
            Self::Remote(command) => Box::pin(remote::run(command, context)),
            Self::Access(command) => Box::pin(access::run(command, context)),
            Self::Top(options) => Box::pin(top::run(options, context)),
            Self::Whoami => Box::pin(whoami::run(context)),
            Self::Profile(command) => Box::pin(async { profile::run(command, given, context) }),
            Self::Tls(command) => Box::pin(async { tls::run(command, context) }),
        }
    }

    /// Whether the command is a short query, whose user expects an immediate answer.
    #[must_use]
    pub fn is_brief(&self) -> bool {
        use schema::Command::{Export, Import};
        let is_long = matches!(
            self,
            Self::Import(_)
                | Self::Export(_)
                | Self::Erase(_)
                | Self::Top(_)
                | Self::Schema(Import(_) | Export(_))
        );
        self.needs_brokers() && !is_long
    }

    /// Whether the command connects to running brokers.
    #[must_use]
    pub fn needs_brokers(&self) -> bool {
        !matches!(
            self,
            Self::Profile(_) | Self::Tls(_) | Self::Cluster(cluster::Command::Init(_))
        )
    }
}
