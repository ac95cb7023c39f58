//! Command-line arguments.

use std::path::PathBuf;

use clap::parser::ValueSource;
use clap::{ArgAction, ArgMatches, Args, Parser, Subcommand};
use highwater_formats::Format;

use crate::broker_address::{self, Addresses};
use crate::command::declared::{apply, diff};
use crate::command::{
    access, app, bench, cluster, completion, consume, dev, group, man, mirror, produce,
    profile as profiles, tls, top, topic, transaction,
};
use crate::failure::Failure;
use crate::login_options::LoginOptions;
use crate::profile::{Given, Said};
use crate::tls_options::TlsOptions;

/// Highwater: an event broker that keeps what it acknowledges.
#[derive(Debug, Parser)]
#[command(name = "highwater", version, max_term_width = 110)]
#[command(disable_help_flag = true, infer_subcommands = false)]
pub(crate) struct Arguments {
    /// The options of every command.
    #[command(flatten)]
    pub(crate) global: Global,
    /// The command.
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// The default broker address.
pub(crate) const DEFAULT_BROKERS: &str = "127.0.0.1:7410";

/// Options of every command.
#[derive(Debug, Args)]
#[command(next_help_heading = "Global options")]
pub(crate) struct Global {
    /// Bootstrap brokers, separated by commas [default: those
    /// of the profile, or 127.0.0.1:7410]
    #[arg(
        short,
        long,
        global = true,
        value_name = "HOST:PORT",
        env = "HIGHWATER_BROKERS",
        value_parser = broker_address::parse_list
    )]
    pub(crate) brokers: Vec<Addresses>,

    /// Profile with the default connection settings; '' for none [default:
    /// the one in use]
    #[arg(
        long,
        global = true,
        value_name = "NAME",
        env = "HIGHWATER_PROFILE",
        add = profiles::completer()
    )]
    pub(crate) profile: Option<String>,

    /// Output format: tables and text for people, JSON for programs; records also as CSV or
    /// TSV
    #[arg(long, global = true, value_name = "FORM", default_value = "text")]
    pub(crate) format: Format,

    /// Log level on stderr: error, warn, info, debug, trace, or a filter such as
    /// highwater_client=debug
    #[arg(
        long,
        global = true,
        value_name = "LEVEL",
        env = "HIGHWATER_LOG",
        default_value = "error"
    )]
    pub(crate) log: String,

    /// With TLS or without.
    #[command(flatten)]
    pub(crate) tls: TlsOptions,

    /// As whom.
    #[command(flatten)]
    pub(crate) login: LoginOptions,

    /// Act as an administrator through the socket in this data directory of a running broker
    #[arg(long, global = true, value_name = "DIR")]
    pub(crate) local: Option<PathBuf>,

    /// Print help
    // Both `-h` and `--help` print the compact form.
    #[arg(short, long, global = true, action = ArgAction::HelpShort)]
    help: Option<bool>,
}

impl Global {
    /// The connection settings, from flags and from variables separately.
    pub(crate) fn connection(&self, matches: &ArgMatches) -> Given {
        let is_typed = |id: &str| matches.value_source(id) == Some(ValueSource::CommandLine);
        let from = |is_wanted: &dyn Fn(&str) -> bool| {
            let file = |id: &str, path: &Option<PathBuf>| path.clone().filter(|_| is_wanted(id));
            Said {
                brokers: match is_wanted("brokers") {
                    true => self.brokers.concat(),
                    false => Vec::new(),
                },
                login: self.login.filter(is_wanted),
                tls: TlsOptions {
                    tls: self.tls.tls && is_wanted("tls"),
                    tls_ca: file("tls_ca", &self.tls.tls_ca),
                    tls_certificate: file("tls_certificate", &self.tls.tls_certificate),
                    tls_key: file("tls_key", &self.tls.tls_key),
                },
            }
        };
        Given {
            profile: self.profile.clone(),
            is_profile_typed: is_typed("profile"),
            typed: from(&is_typed),
            environment: from(&|id| !is_typed(id)),
        }
    }
}

/// The commands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Start a broker on this machine, to try things and to develop against
    Dev(dev::Options),
    /// Create, list, describe, alter, delete, extend and trim topics
    #[command(subcommand)]
    Topic(topic::Command),
    /// Show how topics differ from their declarations in files
    Diff(diff::Options),
    /// Create and alter topics to match their declarations in files
    Apply(apply::Options),
    /// Send records: the lines of stdin or of a file
    Produce(produce::Options),
    /// Print records
    Consume(consume::Options),
    /// Copy topics and their groups' offsets from a Kafka cluster
    Import(mirror::ImportOptions),
    /// Copy topics and their groups' offsets to a Kafka cluster
    Export(mirror::ExportOptions),
    /// List, describe, seek and delete consumer groups
    #[command(subcommand)]
    Group(group::Command),
    /// List, describe and abort transactions
    #[command(subcommand)]
    Transaction(transaction::Command),
    /// List, describe, reset and delete stream processing apps
    #[command(subcommand)]
    App(app::Command),
    /// Show the cluster, its health and its brokers
    #[command(subcommand)]
    Cluster(cluster::Command),
    /// Users, access rules and quotas.
    #[command(flatten)]
    Access(access::Command),
    /// Watch throughput, lag and leaders
    Top(top::Options),
    /// Show the user that you are authenticated as
    Whoami,
    /// Manage named connection settings for clusters
    #[command(subcommand)]
    Profile(profiles::Command),
    /// Make certificates for development
    #[command(subcommand)]
    Tls(tls::Command),
    /// Print a script that completes commands, options and topics in the shell
    Completion(completion::Options),
    /// Print the manual page, or write those of all commands
    Man(man::Options),
    /// Benchmark this machine, and a broker on it
    #[command(subcommand)]
    Bench(bench::Command),
}

impl Command {
    /// Refuses the forms of records for a command that has none.
    pub(crate) fn check_format(&self, format: Format) -> Result<(), Failure> {
        if format.delimiter().is_none() || matches!(self, Self::Produce(_) | Self::Consume(_)) {
            return Ok(());
        }
        let why = "only produce and consume support CSV and TSV";
        Err(Failure::misuse("cannot use this form", why).remedy("for programs: --format json"))
    }

    /// Whether the command is a short query, whose user expects an immediate answer.
    pub(crate) fn is_brief(&self) -> bool {
        let runs_on = matches!(
            self,
            Self::Produce(_)
                | Self::Consume(_)
                | Self::Import(_)
                | Self::Export(_)
                | Self::Top(_)
                | Self::Bench(_)
        );
        self.needs_brokers() && !runs_on
    }

    /// Whether the command connects to running brokers.
    pub(crate) fn needs_brokers(&self) -> bool {
        !matches!(
            self,
            Self::Dev(_)
                | Self::Profile(_)
                | Self::Tls(_)
                | Self::Cluster(cluster::Command::Init(_))
                | Self::Completion(_)
                | Self::Man(_)
        )
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_definition_of_the_arguments_holds_together() {
        Arguments::command().debug_assert();
    }

    /// Scripts use them. With `HIGHWATER_RELEASE=NAME` in the environment they are written down as
    /// those of a new release.
    #[test]
    fn every_released_command_and_option_is_still_taken() {
        let mut taken = BTreeSet::new();
        list(&mut taken, "highwater", &Arguments::command());
        let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
        if let Some(release) = std::env::var_os("HIGHWATER_RELEASE") {
            let text: String = taken.iter().map(|line| format!("{line}\n")).collect();
            std::fs::create_dir_all(releases.join(&release)).unwrap();
            std::fs::write(releases.join(release).join("options.txt"), text).unwrap();
        }
        for folder in std::fs::read_dir(releases).unwrap() {
            let path = folder.unwrap().path().join("options.txt");
            let released = std::fs::read_to_string(&path).unwrap();
            let missing: Vec<_> = released
                .lines()
                .filter(|line| !taken.contains(*line))
                .collect();
            assert!(missing.is_empty(), "{}: {missing:#?}", path.display());
            assert!(released.lines().count() > 100, "{}", path.display());
        }
    }

    /// Commands, and each way to write their options, with whether a value follows.
    fn list(taken: &mut BTreeSet<String>, path: &str, command: &clap::Command) {
        taken.insert(path.to_owned());
        for option in command.get_arguments() {
            let value = if option.get_action().takes_values() {
                " VALUE"
            } else {
                ""
            };
            let long = option.get_long_and_visible_aliases().unwrap_or_default();
            let long = long.into_iter().map(|name| format!("--{name}"));
            let short = option.get_short_and_visible_aliases().unwrap_or_default();
            let short = short.into_iter().map(|name| format!("-{name}"));
            taken.extend(
                long.chain(short)
                    .map(|name| format!("{path} {name}{value}")),
            );
        }
        for inner in command.get_subcommands() {
            list(taken, &format!("{path} {}", inner.get_name()), inner);
        }
    }
}
