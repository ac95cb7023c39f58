//! Brokers in racks, with TLS and logins, operated by the manual (docs/run) while everything
//! happens to them that can: a fault after the other in an order that a seed decides, under
//! writers, groups, a queue and a streams app (`load`).
//!
//! Brokers are processes with disks of their own and a network between them that can fail. What the
//! manual says to type is typed: the program `highwater` is run as an operator runs it, and what it
//! answers is believed.
//!
//! For each fault three things are looked at:
//! - `cluster health` names the cause in time (`naming`);
//! - after the way back of the manual it says `ok`, each writer writes to every partition, and
//!   groups, workers and app read on;
//! - no promise to the clients is broken ([`highwater_tests::checker::incremental`]), except for
//!   what a recovery reported as lost.
//!
//! Left out: certificates that expire, and SIGHUP, which ends a broker as a kill does.

mod audit;
mod changes;
mod clients;
mod copies;
mod crashes;
mod damages;
mod disk;
mod disks_lost;
mod fault;
mod lines;
mod load;
mod naming;
mod newcomers;
mod operator;
mod options;
mod orders;
mod power_loss;
mod queue_client;
mod report;
mod rust_client;
mod security;
mod shortages;
mod stage;
mod waits;

use std::process::ExitCode;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;

use fault::Fault;
use options::Options;
use stage::Stage;

fn main() -> Result<ExitCode> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    if let [flag, role] = &words[..]
        && flag == "--client"
    {
        return rust_client::run_client(role).map(|()| ExitCode::FAILURE);
    }
    let Some(options) = options::parse(words.into_iter())? else {
        eprintln!("{}", options::USAGE);
        return Ok(ExitCode::from(2));
    };
    options::build(&options)?;
    println!("seed {}, {} brokers", options.seed, options.brokers);
    if run(&options)? {
        Ok(ExitCode::SUCCESS)
    } else {
        Ok(ExitCode::FAILURE)
    }
}

/// Runs one fault after the other and reports each. Returns whether all passed; if not, the
/// directories are kept.
///
/// # Errors
/// When the cluster cannot be set up.
fn run(options: &Options) -> Result<bool> {
    let mut stage = Stage::new(options)?;
    if let Err(error) = stage
        .settle()
        .and_then(|()| suffer_all(&mut stage, options))
    {
        stage.report.fail(format!("{error:#}"));
    }
    stage.finish()
}

fn suffer_all(stage: &mut Stage, options: &Options) -> Result<()> {
    let has_clock = options.broker.ends_with("broker-under-test");
    let (faults, skipped): (Vec<_>, Vec<_>) = (Fault::ALL.into_iter())
        .filter(|fault| options.is_wanted(&fault.to_string()))
        .partition(|fault| {
            (stage.has_disks() || !fault.needs_disk()) && (has_clock || !fault.needs_clock())
        });
    if !skipped.is_empty() {
        println!("these faults cannot be had here: {skipped:?}");
    }
    ensure!(
        !faults.is_empty(),
        "no fault that can be had has such a name"
    );
    let (mut order, mut left) = (StdRng::seed_from_u64(options.seed), Vec::new());
    let (began, has_goal) = (Instant::now(), options.records > 0 || options.faults > 0);
    while options.duration.is_none_or(|time| began.elapsed() < time) {
        // Each comes once before any comes again.
        if left.is_empty() {
            left.clone_from(&faults);
            left.shuffle(&mut order);
        }
        let fault = left.pop().expect("just filled");
        stage.suffer(fault).context(fault)?;
        let (records, faults) = (stage.report.checked.records, stage.report.faults());
        if has_goal && records >= options.records && faults >= options.faults {
            return Ok(());
        }
    }
    ensure!(!has_goal, "the time is up before the counts are reached");
    Ok(())
}
