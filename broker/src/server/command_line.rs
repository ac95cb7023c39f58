//! The Highwater broker as a program: flags, configuration file, signals.
//!
//! When it serves, it prints one line `ready HOST:PORT` on stdout, with the address that clients
//! connect to. Everything else it has to say goes to stderr.

use std::ffi::OsString;
use std::io::{ErrorKind, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context as _;
use clap::{Args, CommandFactory, Parser, Subcommand, ValueEnum};
use highwater_config::Config;
use highwater_config::{self as config, Effective, Layers, LiveConfig, LogConfig};
use highwater_net::tls;
use tokio::signal::unix::{SignalKind, signal};
use tracing::{info, warn};

use super::builder::BrokerBuilder;
use super::logging::{self, SetLevel};
use super::{offline, probe};
use crate::Clock;
use crate::Error;

/// Threads that serve requests when the machine has fewer cores.
const LEAST_WORKER_THREADS: usize = 2;

/// Exit status of a broker that the cluster has removed; restarting it is useless. Status 2 means a
/// wrong command line.
const REMOVED_STATUS: u8 = 3;

/// The Highwater event broker.
#[derive(Debug, Parser)]
#[command(
    name = "highwater-broker",
    version,
    args_conflicts_with_subcommands = true
)]
#[command(after_help = "\
Examples:
  # Run a single broker that also accepts Kafka clients
  highwater-broker --data-dir data --kafka-listen 127.0.0.1:9092
  # Run a broker with the settings in a file
  highwater-broker --config broker.toml")]
struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    run: Run,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a broker (the default without a subcommand)
    #[command(after_help = "\
Examples:
  highwater-broker run --config broker.toml --log-level debug")]
    Run(Run),
    /// Check or show the configuration without starting a broker
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Check whether the broker that runs with this configuration is ready; the exit status is 1 if
    /// it is not
    #[command(after_help = "\
Examples:
  highwater-broker probe --config broker.toml")]
    Probe(Run),
    /// Show and verify the data directory of a stopped broker without changing it; the exit status
    /// is 1 if the data is corrupt
    #[command(after_help = "\
Examples:
  highwater-broker inspect --data-dir data")]
    Inspect(offline::Inspect),
    /// Make the corrupt logs of a stopped broker writable again by accepting the loss of records
    #[command(after_help = "\
Examples:
  # Show what would be lost, without changing anything
  highwater-broker repair --data-dir data
  # Accept that loss
  highwater-broker repair --data-dir data --accept-loss")]
    Repair(offline::AcceptLoss),
    /// Recover the controller from one stopped broker after its majority is permanently lost
    #[command(after_help = "\
Examples:
  # Show what would be lost, without changing anything
  highwater-broker recover --data-dir data-1
  # Recover from this broker, which prints the new cluster id
  highwater-broker recover --data-dir data-1 --accept-loss
  # Make each other surviving broker join that cluster
  highwater-broker recover --data-dir data-2 --follow 6f1c2a9e-3b7d-4c58-9a10-e2d4b8f07c35")]
    Recover(offline::Recover),
    /// Turn copies of data directories into a separate cluster that never contacts the original
    ///
    /// Run this command on every copy before its first start, and never on an original. The copies
    /// keep their topics, groups and users, get a new cluster id, and forget the addresses of the
    /// original cluster.
    #[command(after_help = "\
Examples:
  highwater-broker fork --data-dir copy-1 --data-dir copy-2 --data-dir copy-3")]
    Fork(offline::Fork),
}

#[derive(Debug, Subcommand)]
enum ConfigCommand {
    /// Report all problems in the configuration
    #[command(after_help = "\
Examples:
  highwater-broker config check --config broker.toml")]
    Check(Run),
    /// Print every effective value and its source
    #[command(after_help = "\
Examples:
  highwater-broker config print --config broker.toml --format json")]
    Print {
        #[command(flatten)]
        run: Run,
        /// Output format: TOML that can be used as a configuration file, or a JSON array
        #[arg(long, value_enum, default_value_t = PrintFormat::Toml)]
        format: PrintFormat,
    },
    /// Print the description, default, unit and range of each key, as Markdown
    #[command(after_help = "\
Examples:
  highwater-broker config reference > configuration.md")]
    Reference,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum PrintFormat {
    Toml,
    Json,
}

/// What can be set by flags; they win over environment and file.
#[derive(Debug, Args)]
struct Run {
    /// TOML configuration file
    #[arg(long, value_name = "FILE", env = config_variable())]
    config: Option<PathBuf>,
    /// Id of this broker: at least 1, and unique in the cluster
    #[arg(long, value_name = "N")]
    node_id: Option<String>,
    /// Directory that holds everything the broker stores
    #[arg(long, value_name = "DIR")]
    data_dir: Option<String>,
    /// Address of the client listener; port 0 selects a free port
    #[arg(long, value_name = "IP:PORT")]
    listen: Option<String>,
    /// Address of the Kafka listener; without this option, Kafka clients cannot connect
    #[arg(long, value_name = "IP:PORT")]
    kafka_listen: Option<String>,
    /// Host and port advertised to Kafka clients
    #[arg(long, value_name = "HOST:PORT")]
    kafka_advertise: Option<String>,
    /// Address of the listener for other brokers; port 0 selects a free port
    #[arg(long, value_name = "IP:PORT")]
    peer_listen: Option<String>,
    /// Ids and peer addresses of the brokers that bootstrap the cluster; use the same list on each
    /// broker
    #[arg(long, value_name = "N@HOST:PORT,..")]
    seeds: Option<String>,
    /// The cluster's object storage: s3://BUCKET/PREFIX, gs://, az://, or a shared directory
    #[arg(long, value_name = "URL")]
    remote_url: Option<String>,
    /// Address of the HTTP listener for probes and metrics; port 0 selects a free port
    #[arg(long, value_name = "IP:PORT")]
    http_listen: Option<String>,
    /// Host and port advertised to clients
    #[arg(long, value_name = "HOST:PORT")]
    advertise: Option<String>,
    /// Host and port advertised to other brokers
    #[arg(long, value_name = "HOST:PORT")]
    peer_advertise: Option<String>,
    /// Allow listeners that other machines can reach without encryption or authentication
    #[arg(long)]
    insecure: bool,
    /// Format of the log lines on stderr
    #[arg(long, value_name = "text|json")]
    log_format: Option<String>,
    /// Lowest level to log: error, warn, info, debug, trace, or a filter such as
    /// highwater_storage=debug
    #[arg(long, value_name = "LEVEL")]
    log_level: Option<String>,
    /// Set any configuration key; may be repeated
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = parse_assignment)]
    assignments: Vec<(String, String)>,
}

impl Run {
    /// The configuration by defaults, file, environment and flags.
    fn load(&self) -> Result<Effective, config::Error> {
        let mut layers = Layers::new().environment(std::env::vars_os());
        if let Some(path) = &self.config {
            layers = layers.file(path);
        }
        for (key, value) in &self.assignments {
            layers = layers.flag("--set", key, value);
        }
        let flags = [
            ("--node-id", "broker_id", &self.node_id),
            ("--data-dir", "data_dir", &self.data_dir),
            ("--listen", "server.client.address", &self.listen),
            ("--kafka-listen", "server.kafka.address", &self.kafka_listen),
            (
                "--kafka-advertise",
                "server.kafka.advertised",
                &self.kafka_advertise,
            ),
            ("--peer-listen", "server.peer.address", &self.peer_listen),
            (
                "--peer-advertise",
                "server.peer.advertised",
                &self.peer_advertise,
            ),
            ("--seeds", "cluster.seeds", &self.seeds),
            ("--remote-url", "remote.url", &self.remote_url),
            ("--http-listen", "server.http.address", &self.http_listen),
            ("--advertise", "server.client.advertised", &self.advertise),
            ("--log-format", "log.format", &self.log_format),
            ("--log-level", "log.level", &self.log_level),
        ];
        for (flag, key, value) in flags {
            if let Some(value) = value {
                layers = layers.flag(flag, key, value);
            }
        }
        if self.insecure {
            layers = layers.flag("--insecure", "insecure", "true");
        }
        let effective = layers.load()?;
        if !cfg!(feature = "otlp") {
            effective.refuse_traces()?;
        }
        if let Some(note) = effective.config().log.read_level().note {
            eprintln!("note: log.level: {note}");
        }
        Ok(effective)
    }
}

/// The variable that names the configuration file, unless it is empty, which counts as unset.
pub(super) fn config_variable() -> Option<&'static str> {
    Some("HIGHWATER_CONFIG").filter(|name| std::env::var_os(name) != Some(OsString::new()))
}

fn parse_assignment(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text
        .split_once('=')
        .ok_or("it must be KEY=VALUE, such as fetch.max_bytes=1048576")?;
    Ok((key.trim().to_owned(), value.to_owned()))
}

/// The commands and options of the program, from which their reference is generated.
pub fn definition() -> clap::Command {
    Arguments::command()
}

/// Runs the program with the arguments of this process.
pub fn main() -> ExitCode {
    main_with(std::env::args_os(), Clock::default())
}

/// Runs the program with these arguments, of which the first is its name, and a broker that reads
/// the time from this clock. A wrong command line ends the process.
pub fn main_with(
    arguments: impl IntoIterator<Item = impl Into<OsString> + Clone>,
    clock: Clock,
) -> ExitCode {
    let arguments = Arguments::parse_from(arguments);
    let done = match arguments.command {
        None => run(&arguments.run, clock),
        Some(Command::Run(options)) => run(&options, clock),
        Some(Command::Config(command)) => configure(&command),
        Some(Command::Probe(options)) => ask_if_ready(&options),
        Some(Command::Inspect(options)) => offline::inspect(&options),
        Some(Command::Repair(options)) => {
            logging::start(&LogConfig::default()).and_then(|_| offline::repair(&options))
        }
        Some(Command::Recover(options)) => {
            logging::start(&LogConfig::default()).and_then(|_| offline::recover(&options))
        }
        Some(Command::Fork(options)) => {
            logging::start(&LogConfig::default()).and_then(|_| offline::fork(&options))
        }
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {}", with_causes(&error));
            match error.downcast_ref() {
                Some(Error::Removed { .. }) => ExitCode::from(REMOVED_STATUS),
                _ => ExitCode::FAILURE,
            }
        }
    }
}

/// The error and its causes, without those that its message already has.
fn with_causes(error: &anyhow::Error) -> String {
    let mut text = error.to_string();
    for cause in error.chain().skip(1).map(ToString::to_string) {
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}

fn ask_if_ready(options: &Run) -> anyhow::Result<()> {
    print(&probe::ask(options.load()?.config())?)
}

fn configure(command: &ConfigCommand) -> anyhow::Result<()> {
    let text = match command {
        ConfigCommand::Check(run) => {
            let effective = run.load()?;
            let count = effective.set_count();
            let config = effective.into_config();
            check_tls(&config)?;
            check_token_keys(&config)?;
            for doubt in tls::doubts_about_lists(&config) {
                eprintln!("warning: {doubt}");
            }
            for joined in config.auth.joined_super_users() {
                eprintln!(
                    "note: auth.super_users has {joined:?} as one principal: separate several with \
                     semicolons"
                );
            }
            for exposed in super::secrets::files(&config, true).findings() {
                eprintln!("warning: {}", exposed.message);
            }
            format!("the configuration is valid; keys set: {count}\n")
        }
        ConfigCommand::Print { run, format } => match format {
            PrintFormat::Toml => run.load()?.to_toml(),
            PrintFormat::Json => run.load()?.to_json(),
        },
        ConfigCommand::Reference => config::reference(),
    };
    print(&text)
}

/// Checks certificates and keys. A file that is unreadable here may exist on the broker's machine,
/// or be readable only by the broker's user.
fn check_tls(config: &Config) -> anyhow::Result<()> {
    match tls::check(config) {
        Err(error) if matches!(&error.problem, tls::Problem::Unreadable(why) if is_absent(why)) => {
            eprintln!("note: certificates and keys are not checked: {error}");
            Ok(())
        }
        checked => {
            if let Some(doubt) = checked? {
                eprintln!(
                    "note: a broker would start, and others may refuse its certificate: {doubt}"
                );
            }
            Ok(())
        }
    }
}

/// Likewise for the files that the keys of tokens come from.
fn check_token_keys(config: &Config) -> anyhow::Result<()> {
    if !config.auth.has(config::AuthMethod::Token) {
        return Ok(());
    }
    match highwater_net::login::check_key_files(&config.auth.token) {
        Err(error) if error.downcast_ref().is_some_and(is_absent) => {
            eprintln!("warning: a broker that cannot read this refuses all tokens: {error:#}");
            Ok(())
        }
        checked => checked,
    }
}

/// Whether a file could not be read at all, as opposed to being too large or not text.
fn is_absent(error: &std::io::Error) -> bool {
    error.kind() != std::io::ErrorKind::InvalidData
}

fn run(options: &Run, clock: Clock) -> anyhow::Result<()> {
    let live = LiveConfig::new(options.load()?);
    let config = live.get();
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let threads = match config.server.worker_threads {
        0 => cores.max(LEAST_WORKER_THREADS),
        threads => threads,
    };
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(threads)
        .thread_name("serve")
        .enable_all()
        .build()
        .context("cannot start the threads that serve requests")?;
    #[cfg(feature = "otlp")]
    if !config.otlp.endpoint.is_empty() {
        return run_traced(&runtime, options, &live, clock);
    }
    let set_level = logging::start(&config.log)?;
    runtime.block_on(with_reloads(
        options,
        &live,
        &set_level,
        serve(&live, clock),
    ))
}

/// While `serving` runs, reads the configuration again at each SIGHUP, and keeps the log at the
/// level in force.
async fn with_reloads(
    options: &Run,
    live: &LiveConfig,
    set_level: &SetLevel,
    serving: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<()> {
    let mut hangups = signal(SignalKind::hangup())?;
    let (mut serving, mut log) = (std::pin::pin!(serving), live.get().log.clone());
    loop {
        tokio::select! {
            served = &mut serving => return served,
            Some(()) = hangups.recv() => reload(options, live),
            () = live.wait_for(|config| config.log != log) => {
                log = live.get().log.clone();
                if let Err(error) = set_level(&log) {
                    warn!(%error, "the log keeps its level");
                }
            }
        }
    }
}

fn reload(options: &Run, live: &LiveConfig) {
    match options.load().map(|new| live.reload(&new).join(", ")) {
        Ok(keys) if keys.is_empty() => info!("the configuration is read again"),
        Ok(keys) => warn!(
            keys,
            "the configuration is read again; these keys need a restart"
        ),
        Err(error) => warn!(%error, "the configuration is not read again: nothing changes"),
    }
}

/// Serves, and exports the spans of calls meanwhile.
#[cfg(feature = "otlp")]
fn run_traced(
    runtime: &tokio::runtime::Runtime,
    options: &Run,
    live: &LiveConfig,
    clock: Clock,
) -> anyhow::Result<()> {
    use tracing_subscriber::layer::SubscriberExt as _;
    use tracing_subscriber::util::SubscriberInitExt as _;

    let config = live.get();
    let exporter = {
        let _entered = runtime.enter();
        super::otlp::Exporter::start(&config)?
    };
    let (lines, set_level) = logging::lines(&config.log)?;
    tracing_subscriber::registry()
        .with(exporter.layer())
        .with(lines)
        .init();
    if config.otlp.endpoint.starts_with("https://") {
        tracing::warn!("otlp.endpoint needs TLS, which the exporter lacks: no span will arrive");
    }
    let served = runtime.block_on(with_reloads(options, live, &set_level, serve(live, clock)));
    exporter.stop();
    served
}

/// Serves until SIGTERM or SIGINT, or until the cluster has removed the broker or taken another
/// process for it. A second signal ends the process at once: what was acknowledged is safe, and the
/// next start takes a little longer.
async fn serve(live: &LiveConfig, clock: Clock) -> anyhow::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut stop = async || {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    };
    crate::raise_open_file_limit();
    crate::keep_freed_buffers();
    let config = live.get();
    let builder = BrokerBuilder::of(Config::clone(&config)).clock(clock);
    let broker = tokio::select! {
        started = builder.start_live(live.clone()) => started?,
        () = stop() => return Ok(()),
    };
    print_ready(broker.address())?;
    let ended = tokio::select! {
        () = stop() => Ok(()),
        () = broker.removed() => Err(Error::removed(&config).into()),
        address = broker.displaced() => Err(Error::duplicate(&config, address).into()),
    };
    tokio::select! {
        () = broker.shutdown() => ended,
        () = stop() => anyhow::bail!("stopped by a second signal before everything had ended"),
    }
}

/// Prints the client address for the parent process. A broker whose stdout is closed still serves.
fn print_ready(address: &str) -> anyhow::Result<()> {
    print(&format!("ready {address}\n"))
}

fn print(text: &str) -> anyhow::Result<()> {
    let mut stdout = std::io::stdout();
    match stdout
        .write_all(text.as_bytes())
        .and_then(|()| stdout.flush())
    {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            Err(error).context("cannot write to stdout")
        }
        _ => Ok(()),
    }
}
