//! Monitors this broker's clock, and records the time for the next start. A wrong clock is
//! reported, also to [`balance`](super::balance), which moves leaderships to other brokers.

use std::sync::Arc;
use std::time::Duration;

use highwater_cluster::peer::Peers;
use highwater_cluster::trusted_clock::{Doubt, TrustedClock, clock_finding};
use highwater_net::health::Health;
use highwater_proto::task::spawn_blocking;
use highwater_storage::Store;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use super::tasks::every;

/// Interval between checks.
const INTERVAL: Duration = Duration::from_secs(1);
/// Consecutive checks that must agree before the result is reported, because a delayed heartbeat
/// carries an old time.
const CONFIRMING_LOOKS: u32 = 3;
/// Interval at which the time is recorded. A start may doubt the clock if the recorded time is too
/// old.
const NOTE_INTERVAL: Duration = Duration::from_secs(60);

/// See the module's documentation.
pub(super) struct Timekeeping {
    pub(super) clock: Arc<TrustedClock>,
    pub(super) store: Arc<Store>,
    pub(super) health: Arc<Health>,
    pub(super) peers: Peers,
}

impl Timekeeping {
    /// Runs until `stop`. A note that is being written is finished first; the data directory cannot
    /// be reopened until then.
    pub(super) async fn run(self, stop: CancellationToken) {
        let mut looks = every(INTERVAL);
        let mut noted_at = None;
        let (mut doubted, mut found, mut outvoted) = (0, 0, 0);
        loop {
            if stop.run_until_cancelled(looks.tick()).await.is_none() {
                return;
            }
            let doubt = self.clock.doubt();
            tell_of_doubt(doubt, &mut doubted);
            let finding = clock_finding(doubt, self.clock.notable_lead_ms());
            let is_found = is_confirmed(finding.is_some(), &mut found);
            if let Some(finding) = finding.as_ref().filter(|_| found == CONFIRMING_LOOKS) {
                warn!("{}", finding.message);
            }
            self.health.set_clock(finding.filter(|_| is_found));

            let is_wrong = is_confirmed(doubt.is_some_and(Doubt::is_outvoted), &mut outvoted);
            self.peers.set_clock_wrong(is_wrong);
            let is_due = noted_at.is_none_or(|at: Instant| at.elapsed() >= NOTE_INTERVAL);
            if is_due && self.note_time().await {
                noted_at = Some(Instant::now());
            }
        }
    }

    /// Records the time for the next start, if the clock is trusted. Returns whether it did.
    async fn note_time(&self) -> bool {
        let Some(now) = self.clock.now() else {
            return false;
        };
        let store = Arc::clone(&self.store);
        let noted = spawn_blocking(move || store.note_time(now.0)).await;
        if let Ok(Err(error)) = noted {
            // The next start waits a little longer until it trusts its clock.
            debug!(%error, "cannot record the time in the data directory");
        }
        true
    }
}

/// Whether a condition has held for enough consecutive checks. `count` counts them.
fn is_confirmed(is_so: bool, count: &mut u32) -> bool {
    *count = if is_so { count.saturating_add(1) } else { 0 };
    *count >= CONFIRMING_LOOKS
}

/// Logs when the clock stops being trusted and when it is trusted again.
fn tell_of_doubt(doubt: Option<Doubt>, looks: &mut u32) {
    let was_doubted = *looks >= CONFIRMING_LOOKS;
    let is_doubted = is_confirmed(doubt.is_some(), looks);
    match doubt {
        Some(Doubt { cause, vote, .. }) if is_doubted && !was_doubted => {
            info!(
                ?cause,
                ?vote,
                "the clock is untrusted: nothing is removed by age for now"
            );
        }
        None if was_doubted => info!("the clock is trusted: retention by age is active again"),
        _ => {}
    }
}
