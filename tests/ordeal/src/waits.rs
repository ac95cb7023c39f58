//! Waits until health names a fault or says `ok`, and until the writers resume.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use highwater_tests::checker::incremental::Round;

use super::clients::Program;
use super::load::Load;
use super::naming::{Cause, Named};
use super::operator::{Finding, Health};
use super::stage::{PATIENCE, Stage};

const LOOK_AGAIN_AFTER: Duration = Duration::from_millis(200);
/// Findings that stay until the next start of the broker.
const UNTIL_THE_NEXT_START: [&str; 3] = [
    "CONTROLLER_REPLICA_REPLACED",
    "DIRECTORY_SET_BACK",
    "JOURNAL_DAMAGED",
];

/// Waits until `holds` succeeds. A violation ends the wait.
pub(super) fn until(load: &Load, mut holds: impl FnMut() -> Result<()>) -> Result<()> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        load.expect_no_violation()?;
        match holds() {
            Err(_) if Instant::now() < deadline => std::thread::sleep(LOOK_AGAIN_AFTER),
            outcome => return outcome,
        }
    }
}

impl Stage {
    /// Waits until health names one of the reasons, for this broker if one is given.
    pub(super) fn until_named(
        &self,
        fault_at: Instant,
        broker: Option<u32>,
        reasons: &[&str],
    ) -> Result<Named> {
        let cause = Cause {
            reasons,
            broker,
            is_passing: false,
        };
        self.look_for(fault_at, cause)
    }

    /// Looks for one of the reasons at a broker, which may have repaired itself before it is seen.
    pub(super) fn glimpse(&self, since: Instant, broker: u32, reasons: &[&str]) -> Result<Named> {
        let cause = Cause {
            reasons,
            broker: Some(broker),
            is_passing: true,
        };
        self.look_for(since, cause)
    }

    fn look_for(&self, fault_at: Instant, cause: Cause<'_>) -> Result<Named> {
        loop {
            let findings = self.operator.health()?.findings;
            if let Some(named) = cause.judge(&findings, fault_at.elapsed()) {
                ensure!(
                    named != Named::Never,
                    "health does not name {cause:?}; it says {findings:#?}"
                );
                return Ok(named);
            }
            std::thread::sleep(LOOK_AGAIN_AFTER / if cause.is_passing { 4 } else { 1 });
        }
    }

    /// Waits until health says `ok`. Restarts a broker if the only findings left last until its
    /// next start, and balances if they are about racks.
    pub(super) fn until_healthy(&mut self) -> Result<Option<String>> {
        let deadline = Instant::now() + PATIENCE;
        let mut restarted = Vec::new();
        loop {
            let health = self.operator.health()?;
            if health.state == "ok" {
                let told = format!("then restarted for {}", restarted.join(", "));
                return Ok((!restarted.is_empty()).then_some(told));
            }
            if let Some(finding) = only(&health, &UNTIL_THE_NEXT_START) {
                let broker = finding.broker.context("it is a broker's")?;
                self.cluster.terminate(broker)?;
                self.start(broker)?;
                restarted.push(finding.reason.clone());
            } else if only(&health, &["RACK_EXPOSED"]).is_some() {
                self.balance()?;
            }
            ensure!(
                Instant::now() < deadline,
                "health does not become ok: {:#?}",
                health.findings
            );
            std::thread::sleep(LOOK_AGAIN_AFTER);
        }
    }

    /// Waits until each writer has stored all of a round that begins from now on.
    pub(super) fn until_written(&self) -> Result<()> {
        self.until_written_by(|_| true)
    }

    /// The same for some of the writers.
    pub(super) fn until_written_by(&self, is_wanted: impl Fn(&Program) -> bool) -> Result<()> {
        let clients = &self.load.clients;
        let next = |writer: &Program| clients.state().checker.open_rounds(writer.number).end;
        let writers = clients.programs.iter();
        let writers = writers.filter(|program| program.role.writes() && is_wanted(program));
        let mut standing = Vec::from_iter(writers.map(|writer| (writer, next(writer))));
        until(&self.load, || {
            standing.retain(|(program, first)| {
                let (writer, mut numbers) = (program.number, *first..next(program));
                let state = clients.state();
                !numbers.any(|number| state.checker.is_stored(Round { writer, number }))
            });
            let names = Vec::from_iter(standing.iter().map(|(writer, _)| writer.name()));
            ensure!(names.is_empty(), "{names:?} store no whole round");
            Ok(())
        })
    }

    /// Waits until the cluster and its writers have recovered.
    pub(super) fn until_well(&mut self) -> Result<()> {
        self.until_healthy()?;
        self.until_written()
    }
}

/// The first finding, if all have one of these reasons.
fn only<'a>(health: &'a Health, reasons: &[&str]) -> Option<&'a Finding> {
    let mut findings = health.findings.iter();
    let is_all = findings.all(|finding| reasons.contains(&&*finding.reason));
    is_all.then(|| health.findings.first())?
}
