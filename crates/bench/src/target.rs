//! The broker that is measured: one that runs already, or one that is started for it.

use std::io::{self, BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use clap::Args;
use highwater_client::Client;
use highwater_proto::task::spawn_blocking;
use serde::Serialize;
use tempfile::TempDir;

use crate::error::Error;
use crate::probe::{self, Limits};
use crate::usage::Meter;
use crate::workload::Workload;

/// The prefix of all startup errors.
const CANNOT_START: &str = "cannot start a broker to measure";

/// Which broker.
#[derive(Debug, Clone, Args, Serialize)]
#[group(id = "target_options")]
#[command(next_help_heading = "Broker to measure")]
pub(crate) struct Options {
    /// Start a broker in a separate process and measure it, instead of connecting to --brokers
    #[arg(long)]
    pub(crate) embedded: bool,

    /// Directory for the embedded broker's data and for the disk probes [default: a temporary
    /// directory]
    #[arg(long, value_name = "DIR", requires = "embedded")]
    pub(crate) data_dir: Option<PathBuf>,

    /// Skip the disk and loopback probes that run before the benchmark
    #[arg(long, requires = "embedded")]
    #[serde(skip)]
    pub(crate) no_probe: bool,

    #[command(flatten)]
    #[serde(skip)]
    pub(crate) probe: probe::Options,

    /// Process id of the broker at --brokers, to measure its CPU time and memory. The broker must
    /// run on this machine
    #[arg(long, value_name = "PID", conflicts_with = "embedded")]
    #[serde(skip)]
    pub(crate) broker_pid: Option<u32>,

    /// Read the brokers' CPU time from these metrics endpoints, such as 127.0.0.1:7412
    #[arg(
        long,
        value_name = "HOST:PORT",
        value_delimiter = ',',
        conflicts_with_all = ["embedded", "broker_pid"]
    )]
    #[serde(skip)]
    pub(crate) broker_metrics: Vec<String>,
}

/// A broker that serves.
#[derive(Debug)]
pub struct Target {
    /// Connected to it.
    pub(crate) client: Client,
    /// Where its processor time and memory are read.
    pub(crate) meter: Meter,
    /// The machine's limits, if they were measured.
    pub(crate) limits: Option<Limits>,
    embedded: Option<Embedded>,
}

/// A broker in a process of its own; killed when dropped.
#[derive(Debug)]
struct Embedded {
    process: Child,
    /// Removed after the process has ended.
    _data: Data,
}

/// Where an embedded broker keeps its data.
#[derive(Debug)]
enum Data {
    Kept(PathBuf),
    /// Removed when dropped.
    Temporary(TempDir),
}

impl Target {
    /// The broker at the other end of `client`.
    #[must_use]
    pub fn running(workload: &Workload, client: Client) -> Self {
        let options = workload.target();
        Self {
            client,
            meter: match (options.broker_pid, options.broker_metrics.as_slice()) {
                (Some(id), _) => Meter::Process(id),
                (None, []) => Meter::None,
                (None, addresses) => Meter::Metrics(addresses.to_vec()),
            },
            limits: None,
            embedded: None,
        }
    }

    /// Measures the machine, unless the options leave that out, and starts a broker in a process of
    /// its own.
    ///
    /// # Errors
    /// The directory cannot be used, or the process ends before it serves.
    pub async fn embedded(workload: &Workload) -> Result<Self, Error> {
        let options = workload.target();
        let data = Data::new(options.data_dir.as_deref())?;
        let limits = match options.no_probe {
            true => None,
            false => Some(probe::run(data.path(), &options.probe).await?.limits()),
        };
        Self::start(data, limits).await
    }

    async fn start(data: Data, limits: Option<Limits>) -> Result<Self, Error> {
        let started = spawn_blocking(|| Embedded::start(data)).await;
        let (embedded, address) = started
            .map_err(io::Error::other)
            .and_then(|started| started)
            .map_err(|error| Error::new(CANNOT_START, error))?;
        let client = Client::connect(&address)
            .await
            .map_err(|error| Error::broker(CANNOT_START, error))?;
        Ok(Self {
            client,
            meter: Meter::Process(embedded.process.id()),
            limits,
            embedded: Some(embedded),
        })
    }

    /// Stops an embedded broker cleanly; one that was running already is left alone.
    ///
    /// # Errors
    /// Its process ended with an error.
    pub async fn stop(self) -> Result<(), Error> {
        let Some(embedded) = self.embedded else {
            return Ok(());
        };
        let stopped = spawn_blocking(|| embedded.stop()).await;
        stopped
            .map_err(io::Error::other)
            .and_then(|stopped| stopped)
            .map_err(|error| Error::new("the broker did not stop cleanly", error))
    }
}

impl Embedded {
    /// Starts a process and waits until it serves; returns where.
    fn start(data: Data) -> io::Result<(Self, String)> {
        let mut process = Command::new(std::env::current_exe()?)
            .args(["bench", "serve", "--data-dir"])
            .arg(data.path())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            // Ctrl-C is for the benchmark, which then stops its broker.
            .process_group(0)
            .spawn()?;
        let output = process.stdout.take().expect("stdout is piped");
        let embedded = Self {
            process,
            _data: data,
        };
        let mut line = String::new();
        BufReader::new(output).read_line(&mut line)?;
        match line.strip_prefix("ready ") {
            Some(address) => Ok((embedded, address.trim_end().to_owned())),
            None => Err(io::Error::other("its process has ended")),
        }
    }

    /// Lets the broker stop by itself.
    fn stop(mut self) -> io::Result<()> {
        drop(self.process.stdin.take());
        match self.process.wait()? {
            status if status.success() => Ok(()),
            status => Err(io::Error::other(status.to_string())),
        }
    }
}

impl Drop for Embedded {
    fn drop(&mut self) {
        // Both fail only when the process has ended. Its directory must not go away under it.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Data {
    fn new(directory: Option<&Path>) -> Result<Self, Error> {
        let made = match directory {
            Some(directory) => {
                std::fs::create_dir_all(directory).map(|()| Self::Kept(directory.to_owned()))
            }
            None => tempfile::Builder::new()
                .prefix("highwater-bench-")
                .tempdir()
                .map(Self::Temporary),
        };
        made.map_err(|error| Error::new(CANNOT_START, error))
    }

    fn path(&self) -> &Path {
        match self {
            Self::Kept(path) => path,
            Self::Temporary(directory) => directory.path(),
        }
    }
}
