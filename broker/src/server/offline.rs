//! Tools for the data directory of a stopped broker: inspect it, accept a loss, or fork a copy.

mod bucket;
mod fork;
mod origin;
mod recover;

use std::io::{IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
pub(crate) use fork::{Fork, fork};
use highwater_config::Config;
use highwater_config::{self as config, Layers};
use highwater_consensus::Members;
use highwater_storage::fs::RealFs;
use highwater_storage::{Detail, Repair};
pub(crate) use recover::{Recover, recover};

use super::command_line::config_variable;

/// Which data directory, and how its broker is configured.
#[derive(Debug, Args)]
struct Stopped {
    /// The data directory; by default the one in the configuration
    #[arg(long, value_name = "DIR")]
    data_dir: Option<String>,
    /// TOML file that the broker is configured by
    #[arg(long, value_name = "FILE", env = config_variable())]
    config: Option<PathBuf>,
}

/// Options of `inspect`.
#[derive(Debug, Args)]
pub(crate) struct Inspect {
    #[command(flatten)]
    stopped: Stopped,
    /// Show and verify this file of the bucket instead: a chunk, a page, a pack or a root
    #[arg(long, value_name = "FILE", conflicts_with = "data_dir")]
    object: Option<PathBuf>,
    /// Show every journal record and every frame, too
    #[arg(long)]
    everything: bool,
}

/// Options of `repair`.
#[derive(Debug, Args)]
pub(crate) struct AcceptLoss {
    #[command(flatten)]
    stopped: Stopped,
    /// Accept the loss; without this flag it is only shown
    #[arg(long)]
    accept_loss: bool,
    /// Also in logs that have other replicas. Only if those are lost too: the replicas would differ
    #[arg(long)]
    include_replicated: bool,
    /// Only this log, which `highwater cluster health` names; may be repeated [default: all]
    #[arg(long = "log", value_name = "ID")]
    logs: Vec<u64>,
    /// Do not ask
    #[arg(long, requires = "accept_loss")]
    yes: bool,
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
    let random = Box::new(rand::random::<u64>);
    let findings = Repair::preview(Arc::new(fs), random, config.storage.to_storage())?;
    let mut out = std::io::stdout();
    if findings.is_empty() {
        return Ok(writeln!(out, "verdict: nothing is lost")?);
    }
    writeln!(out, "verdict: damaged")?;
    for finding in &findings {
        writeln!(out, "{finding}")?;
    }
    anyhow::bail!(
        "the data directory is damaged. A broker that starts with it restores replicated logs from \
         their other replicas; for the rest, `highwater-broker repair` accepts the loss"
    )
}

/// Shows what is lost, and accepts the loss if that is requested and confirmed.
pub(crate) fn repair(options: &AcceptLoss) -> anyhow::Result<()> {
    let config = options.stopped.config()?;
    let fs = Arc::new(open_directory(&config.data_dir)?);
    let random = Box::new(rand::random::<u64>);
    let open = match options.accept_loss {
        true => Repair::plan,
        false => Repair::dry_run,
    };
    let mut plan = open(fs, random, config.storage.to_storage())?;
    for named in &options.logs {
        anyhow::ensure!(
            plan.findings().iter().any(|one| one.log.0 == *named),
            "no log {named} is damaged here, so no loss was accepted; without --log, this \
             command lists those that are"
        );
    }
    plan.spare(|log, _| !options.logs.is_empty() && !options.logs.contains(&log.0));
    let spared = plan.spare(|log, applied| {
        let voters = Members::as_of(applied).voters;
        !options.include_replicated && voters.iter().any(|voter| voter.0 != log.0)
    });
    for finding in &spared {
        println!("{finding}\n  it has other replicas, so it is not repaired here");
    }
    if plan.findings().is_empty() {
        anyhow::ensure!(
            spared.is_empty(),
            "no loss was accepted: start the broker, and see in `highwater cluster health` how \
             these logs are rebuilt. For one whose other replicas are lost too, add \
             --include-replicated --log ID"
        );
        println!("nothing is lost: there is nothing to repair");
        return Ok(());
    }
    for finding in plan.findings() {
        println!("{finding}");
    }
    if options.include_replicated && options.logs.is_empty() && plan.findings().len() > 1 {
        eprintln!(
            "warning: this gives up the records of all these logs, also of those that another \
             replica could restore; choose with --log ID"
        );
    }
    if !options.accept_loss {
        anyhow::bail!(
            "nothing was changed; to continue without the lost records, run this again with \
             --accept-loss"
        );
    }
    if !options.yes && !is_confirmed("discard these records permanently")? {
        anyhow::bail!("no loss was accepted");
    }
    let aftermath = highwater_machines::accept_loss(plan)?;
    for (log, first) in &aftermath.in_doubt {
        println!(
            "log {log}: the transaction from offset {first} on may have lost its commit or abort. \
             It then gets the outcome of its producer's next one: check its records with \
             `highwater consume --isolation uncommitted`"
        );
    }
    if aftermath.needs_recovery {
        println!(
            "the loss is accepted. Other brokers may have entries that the controller's log here \
             has lost: stop them all, and run `highwater-broker recover` before any starts"
        );
        return Ok(());
    }
    println!("the loss is accepted: start the broker. Readers skip the lost offsets");
    Ok(())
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
