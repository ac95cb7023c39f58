//! Command-line arguments.

use std::path::PathBuf;

use clap::parser::ValueSource;
use clap::{ArgAction, ArgMatches, Args, Parser, Subcommand};
use highwater_formats::Format;

use crate::command::{bench, completion, consume, copy, dev, man, produce, queue};
use highwater_commands::broker_address::{self, Addresses};
use highwater_commands::failure::Failure;
use highwater_commands::login_options::LoginOptions;
use highwater_commands::profile::{Given, Said};
use highwater_commands::tls_options::TlsOptions;

/// Highwater: an event broker that keeps what it acknowledges.
#[derive(Debug, Parser)]
#[command(name = "highwater", version, max_term_width = 110)]
#[command(disable_help_flag = true, infer_subcommands = false)]
#[command(after_help = "\
The global options work before and after any command. For the options and examples of one command, \
run `highwater COMMAND --help`.

Examples:
  # Start a local broker
  highwater dev
  # In a second terminal, create a topic, write a record and read it back
  highwater topic create greetings
  echo hello | highwater produce greetings
  highwater consume greetings -e")]
pub(crate) struct Arguments {
    /// The options of every command.
    #[command(flatten)]
    pub(crate) global: Global,
    /// The command.
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// Options of every command.
#[derive(Debug, Args)]
#[command(next_help_heading = "Global options")]
pub(crate) struct Global {
    /// Bootstrap brokers, separated by commas [default: the profile's brokers, or 127.0.0.1:7410]
    #[arg(
        short,
        long,
        global = true,
        value_name = "HOST:PORT",
        env = "HIGHWATER_BROKERS",
        value_parser = broker_address::parse_list
    )]
    pub(crate) brokers: Vec<Addresses>,

    /// Profile to read connection settings from; '' for none [default: the current profile]
    #[arg(
        long,
        global = true,
        value_name = "NAME",
        env = "HIGHWATER_PROFILE",
        add = highwater_commands::profile_completer()
    )]
    pub(crate) profile: Option<String>,

    /// Output format: text for people, JSON for programs. `produce` and `consume` also support CSV
    /// and TSV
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

    /// Connect as an administrator through the socket in the data directory of a running broker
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
    /// Start a local broker for development and experiments
    Dev(dev::Options),
    /// Send records to a topic from stdin or a file
    Produce(produce::Options),
    /// Print the records of a topic
    Consume(consume::Options),
    /// Copy records to another topic exactly once, optionally filtered and reshaped
    Copy(copy::Options),
    /// Run a command for each job in a queue, and manage dead letters
    #[command(subcommand)]
    Queue(queue::Command),
    /// The commands that administer a cluster.
    #[command(flatten)]
    Administer(Box<highwater_commands::Command>),
    /// Print a shell script that completes commands, options and topic names
    Completion(completion::Options),
    /// Print the main man page, or write the man pages of all commands
    Man(man::Options),
    /// Benchmark this machine or a cluster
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
        matches!(self, Self::Administer(command) if command.is_brief())
    }

    /// Whether the command connects to running brokers.
    pub(crate) fn needs_brokers(&self) -> bool {
        match self {
            Self::Produce(_)
            | Self::Consume(_)
            | Self::Copy(_)
            | Self::Queue(_)
            | Self::Bench(_) => true,
            Self::Administer(command) => command.needs_brokers(),
            Self::Dev(_) | Self::Completion(_) | Self::Man(_) => false,
        }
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
