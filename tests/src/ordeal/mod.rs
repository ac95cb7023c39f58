//! Three brokers, operated by the manual (docs/run) while everything happens to them that can: a
//! fault after the other in an order that a seed decides, under two producers and a consumer group.
//!
//! Brokers are processes with disks of their own and a network between them that can fail. What the
//! manual says to type is typed: the program `highwater` is run as an operator runs it, and what it
//! answers is believed.
//!
//! For each fault three things are looked at:
//! - `cluster health` names the cause in time (`stage::NAMED_WITHIN`);
//! - after the way back of the manual it says `ok`, both producers write to every partition and the
//!   group reads on;
//! - nothing acknowledged is lost, doubled or out of order (`audit`), except for what a recovery
//!   reported as lost.
//!
//! Left out: certificates that expire, and SIGHUP, which ends a broker as a kill does.

mod audit;
mod changes;
mod committed;
mod copies;
mod crashes;
mod damages;
mod disk;
mod disks_lost;
mod fault;
mod members;
mod newcomers;
mod operator;
mod power_loss;
mod producers;
mod report;
mod shortages;
mod stage;
mod waits;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Result;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;

use fault::Fault;
use stage::Stage;

/// What to run.
#[derive(Clone, Debug)]
pub struct Options {
    /// New faults come until then.
    pub duration: Duration,
    /// Decides which fault comes when, and to whom.
    pub seed: u64,
    /// The program `highwater`.
    pub highwater: PathBuf,
    /// The program `broker-under-test`.
    pub broker: PathBuf,
    /// Only faults whose names contain one of these; all if it is empty.
    pub only: Vec<String>,
}

/// Runs one fault after the other and reports each. Returns whether all passed; if not, the
/// directories are kept.
///
/// # Errors
/// When the cluster cannot be set up.
pub fn run(options: &Options) -> Result<bool> {
    let mut order = StdRng::seed_from_u64(options.seed);
    let mut stage = Stage::new(options)?;
    let end = Instant::now() + options.duration;
    let faults: Vec<_> = Fault::ALL
        .into_iter()
        .filter(|fault| options.is_wanted(&fault.to_string()))
        .filter(|fault| stage.has_disks() || !fault.needs_disk())
        .collect();
    anyhow::ensure!(
        !faults.is_empty(),
        "no fault that can be had here has such a name"
    );
    let mut left = Vec::new();
    while Instant::now() < end {
        // Each comes once before any comes again.
        if left.is_empty() {
            left.clone_from(&faults);
            left.shuffle(&mut order);
        }
        let fault = left.pop().expect("just filled");
        if let Err(error) = stage.suffer(fault) {
            stage.report.fail(format!("{fault}: {error:#}"));
            break;
        }
    }
    stage.finish()
}

impl Options {
    fn is_wanted(&self, name: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|part| name.contains(part))
    }
}
