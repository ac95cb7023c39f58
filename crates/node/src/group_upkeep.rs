//! Periodic work for the coordinators that are led here: expires sessions, applies topic changes to
//! groups, and expires the offsets of empty groups.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_cluster::Coordination;
use highwater_cluster::trusted_clock::TrustedClock;
use highwater_config::{GroupsConfig, LiveConfig};
use highwater_consensus::GroupId;
use highwater_coordinator::{Command, Response};
use highwater_machines::{self as replica, Hosted, HostedCoordinator};
use highwater_partition::PartitionRole;
use highwater_storage::Term;
use tokio::time::Instant;
use tracing::debug;

use super::tasks::every;
use super::upkeep::Expiry;

/// Interval between checks. A session expires at most this much too late.
const INTERVAL: Duration = Duration::from_millis(200);
/// Memory of a command, for the mailbox.
const COMMAND_BYTES: usize = 64;
/// How long a coordinator may take to answer. Unfinished work is retried at the next check.
const ANSWER_LIMIT: Duration = Duration::from_secs(60);

/// The last updates sent to a coordinator while this broker led it.
struct Told {
    term: Term,
    catalog_version: Option<u64>,
    offsets_at: Instant,
}

/// Runs until it is dropped.
pub(super) async fn run(
    live: LiveConfig,
    hosted: Arc<Hosted>,
    coordination: Arc<Coordination>,
    expiry: Expiry,
) {
    let mut looks = every(INTERVAL);
    let mut told: HashMap<GroupId, Told> = HashMap::new();
    loop {
        looks.tick().await;
        let (config, mut led) = (live.get(), Vec::new());
        for coordinator in hosted.load().coordinators() {
            let group = coordinator.partition.group;
            let before = told.remove(&group);
            let PartitionRole::Serving { term } = coordinator.partition.shared.role() else {
                continue;
            };
            let before = before.filter(|told| told.term == term);
            let before = before.unwrap_or_else(|| Told {
                term,
                catalog_version: None,
                offsets_at: Instant::now(),
            });
            led.push((coordinator.clone(), before));
        }
        // A coordinator that cannot write must not delay the others.
        let looked = led.into_iter().map(|(coordinator, mut told)| {
            let (config, coordination, clock) = (&config.groups, &coordination, &expiry.clock);
            let is_held = expiry.is_held();
            async move {
                look(&coordinator, &mut told, coordination, clock).await;
                if !is_held {
                    forget_offsets(&coordinator, &mut told, config, coordination, clock).await;
                }
                (coordinator.partition.group, told)
            }
        });
        let looked = futures::future::join_all(looked).await;
        told = looked.into_iter().collect();
    }
}

/// Does the periodic work of one coordinator.
async fn look(
    coordinator: &HostedCoordinator,
    told: &mut Told,
    coordination: &Coordination,
    clock: &TrustedClock,
) {
    let (at, trusts_clock) = (coordination.now(), clock.now().is_some());
    tell(coordinator, Command::Tick { at, trusts_clock }).await;
    let catalog = coordination.catalog();
    if told.catalog_version != Some(catalog.version()) {
        let version = catalog.version();
        // The next check handles the rest, or retries.
        if let Some(Response::Done) = tell(coordinator, Command::Refresh { catalog }).await {
            told.catalog_version = Some(version);
        }
    }
}

/// Expires a coordinator's offsets, if that is due and the clock is trusted.
async fn forget_offsets(
    coordinator: &HostedCoordinator,
    told: &mut Told,
    config: &GroupsConfig,
    coordination: &Coordination,
    clock: &TrustedClock,
) {
    if told.offsets_at.elapsed() >= Duration::from_millis(u64::from(config.offsets_check_ms)) {
        let Some(trusted) = clock.now() else {
            return;
        };
        let expire = Command::ExpireOffsets {
            retention_ms: config.offsets_retention_ms,
            trusted,
            catalog: coordination.catalog(),
        };
        if let Some(Response::Done) = tell(coordinator, expire).await {
            told.offsets_at = Instant::now();
        }
    }
}

/// Executes a command on a coordinator. `None` if it fails.
async fn tell(coordinator: &HostedCoordinator, command: Command) -> Option<Response> {
    let by = Instant::now() + ANSWER_LIMIT;
    let telling = coordinator.partition.execute(command, COMMAND_BYTES, by);
    let cannot = |error: &replica::Error| {
        debug!(
            group = coordinator.partition.group.0,
            ?error,
            "a coordinator cannot run its periodic group maintenance now"
        );
    };
    telling.await.inspect_err(cannot).ok()
}
