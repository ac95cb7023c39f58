//! Tools for the data directory of a stopped broker: inspect it, accept a loss, or fork a copy.

mod bucket;
mod fork;
mod origin;
mod recover;
mod repair;
mod survey;

use std::io::{IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};

use clap::Args;
pub(crate) use fork::{Fork, fork};
use highwater_config::Config;
use highwater_config::{self as config, Layers};
use highwater_storage::Detail;
use highwater_storage::fs::RealFs;
pub(crate) use recover::{Recover, recover};
pub(crate) use repair::{AcceptLoss, repair};
use survey::{Access, Survey};

use super::command_line::config_variable;

/// Which data directory, and how its broker is configured.
#[derive(Debug, Args)]
struct Stopped {
    /// The data directory [default: the directory in the configuration]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<String>,
    /// TOML configuration file of the broker
    #[arg(long, value_name = "FILE", env = config_variable())]
    config: Option<PathBuf>,
}

/// Options of `inspect`.
#[derive(Debug, Args)]
pub(crate) struct Inspect {
    #[command(flatten)]
    stopped: Stopped,
    /// Show and verify this file from object storage instead: a chunk, a page, a pack or a root
    #[arg(long, value_name = "FILE", conflicts_with = "data_dir")]
    object: Option<PathBuf>,
    /// Also show every journal record and every frame
    #[arg(long)]
    everything: bool,
}

impl Stopped {
    fn config(&self) -> Result<Config, config::Error> {
        // No listener is opened, so the listen addresses do not matter.
        let mut layers =
            Layers::new()
                .environment(std::env::vars_os())
                .flag("--insecure", "insecure", "true");
        if let Some(path) = &self.config {
            layers = layers.file(path);
        }
        if let Some(data_dir) = &self.data_dir {
            layers = layers.flag("--data-dir", "data_dir", data_dir);
        }
        layers.load().map(config::Effective::into_config)
    }
}

/// Prints what is in an object or a data directory. Fails if the object is damaged, or `repair`
/// would find something lost.
pub(crate) fn inspect(options: &Inspect) -> anyhow::Result<()> {
    let detail = if options.everything {
        Detail::Everything
    } else {
        Detail::Summary
    };
    if let Some(path) = &options.object {
        let lines = bucket::describe(path, detail)?;
        return Ok(writeln!(std::io::stdout(), "{}", lines.join("\n"))?);
    }
    let config = options.stopped.config()?;
    let fs = open_directory(&config.data_dir)?;
    let mut report = String::new();
    highwater_storage::inspect_with(&fs, detail, bucket::tiers, &mut report)?;
    std::io::stdout().write_all(report.as_bytes())?;
    let survey = Survey::of(&config, |_| true)?;
    let plan = survey.plan(Access::DryRun)?;
    let findings = plan.findings().iter().map(ToString::to_string);
    let findings = Vec::from_iter(findings.chain(survey.unusable));
    let mut out = std::io::stdout();
    if findings.is_empty() {
        return Ok(writeln!(out, "result: nothing is lost")?);
    }
    writeln!(out, "result: corrupt")?;
    for finding in findings {
        writeln!(out, "{finding}")?;
    }
    anyhow::bail!(
        "the data directory is corrupt. A broker that starts with it restores replicated logs from \
         their other replicas; for the rest, `highwater-broker repair` accepts the loss"
    )
}

/// Asks the person at the terminal.
fn is_confirmed(to_do: &str) -> anyhow::Result<bool> {
    if !std::io::stdin().is_terminal() {
        anyhow::bail!(
            "cannot ask for confirmation without a terminal; no loss was accepted. Add --yes to \
             accept it"
        );
    }
    print!("Type `yes` to {to_do}: ");
    std::io::stdout().flush()?;
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer)?;
    Ok(answer.trim() == "yes")
}

/// The data directory of a stopped broker.
fn open_directory(path: &Path) -> anyhow::Result<RealFs> {
    anyhow::ensure!(
        path.join("identity").is_file(),
        "{} is not the data directory of a broker",
        path.display()
    );
    Ok(RealFs::new(path)?)
}
