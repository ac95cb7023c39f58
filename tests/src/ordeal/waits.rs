//! Waits until health names a fault or says `ok`, and until producers and the group resume.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};

use super::members;
use super::operator::{Finding, Health};
use super::producers::WRITERS;
use super::stage::{PARTITIONS, PATIENCE, Stage};
use crate::workload::latest;

/// What was not named by then never is.
const NAMED_AT_ALL: Duration = Duration::from_secs(60);
const LOOK_AGAIN_AFTER: Duration = Duration::from_millis(200);
/// Findings that stay until the next start of the broker.
const UNTIL_THE_NEXT_START: [&str; 3] = [
    "CONTROLLER_REPLICA_REPLACED",
    "DIRECTORY_SET_BACK",
    "JOURNAL_DAMAGED",
];

impl Stage {
    /// Waits until health names one of the reasons, for this broker if one is given. Returns the
    /// finding, and the time since the fault.
    pub(super) fn until_named(
        &mut self,
        fault_at: Instant,
        broker: Option<u32>,
        reasons: &[&str],
    ) -> Result<Option<(String, Duration)>> {
        loop {
            let health = self.operator.health()?;
            self.report.answered(health.took);
            let is_it = |finding: &&Finding| {
                reasons.contains(&&*finding.reason)
                    && (broker.is_none() || finding.broker == broker)
            };
            if let Some(finding) = health.findings.iter().find(is_it) {
                return Ok(Some((finding.reason.clone(), fault_at.elapsed())));
            }
            if fault_at.elapsed() > NAMED_AT_ALL {
                bail!(
                    "health names none of {reasons:?}; it says {:#?}",
                    health.findings
                );
            }
            std::thread::sleep(LOOK_AGAIN_AFTER);
        }
    }

    /// Waits until health says `ok`. Restarts a broker if the only findings left last until its
    /// next start.
    pub(super) fn until_healthy(&mut self) -> Result<Option<String>> {
        let deadline = Instant::now() + PATIENCE;
        let mut restarted = Vec::new();
        loop {
            let health = self.operator.health()?;
            self.report.answered(health.took);
            if health.state == "ok" {
                let told = format!("then restarted for {}", restarted.join(", "));
                return Ok((!restarted.is_empty()).then_some(told));
            }
            if let Some(finding) = left_until_start(&health) {
                let broker = finding.broker.context("it is a broker's")?;
                self.cluster.terminate(broker)?;
                self.start(broker)?;
                restarted.push(finding.reason.clone());
            }
            ensure!(
                Instant::now() < deadline,
                "health does not become ok: {:#?}",
                health.findings
            );
            std::thread::sleep(LOOK_AGAIN_AFTER);
        }
    }

    /// Waits until both producers had something acknowledged in each partition from now on.
    pub(super) fn until_written(&self) -> Result<()> {
        let before = self.told().acked.clone();
        let deadline = Instant::now() + PATIENCE;
        let all = || {
            WRITERS
                .into_iter()
                .flat_map(|one| (0..PARTITIONS).map(move |at| (one, at)))
        };
        loop {
            let standing: Vec<_> = {
                let told = self.told();
                all()
                    .filter(|of| told.acked.get(of) == before.get(of))
                    .collect()
            };
            if standing.is_empty() {
                return Ok(());
            }
            ensure!(
                Instant::now() < deadline,
                "nothing is acknowledged by writer and partition {standing:?}"
            );
            std::thread::sleep(LOOK_AGAIN_AFTER);
        }
    }

    /// Waits until the group has read everything that there is now.
    pub(super) fn until_read(&mut self) -> Result<()> {
        let mut ends = BTreeMap::new();
        for place in &self.places {
            let end = self.runtime.block_on(latest(&mut self.router, *place))?;
            ends.insert(place.partition.0, end);
        }
        let deadline = Instant::now() + PATIENCE;
        loop {
            let behind = {
                let processed = self.processed.lock().expect("nobody panics with it");
                members::behind(&processed, &ends)
            };
            if behind.is_empty() {
                return Ok(());
            }
            if Instant::now() > deadline {
                let told = self.operator.run(&["group", "explain", members::GROUP])?;
                bail!(
                    "the group does not read partitions {behind:?}:\n{}",
                    told.stdout
                );
            }
            std::thread::sleep(LOOK_AGAIN_AFTER);
        }
    }

    /// Waits until the cluster and its clients have recovered.
    pub(super) fn until_well(&mut self) -> Result<()> {
        self.until_healthy()?;
        self.until_written()?;
        self.until_read()
    }
}

/// The first finding that stays until the next start, where there is no other.
fn left_until_start(health: &Health) -> Option<&Finding> {
    let stays = |finding: &Finding| UNTIL_THE_NEXT_START.contains(&&*finding.reason);
    let mut findings = health.findings.iter();
    findings.all(stays).then(|| health.findings.first())?
}
