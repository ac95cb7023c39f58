//! Periodic work for the coordinators that are led here: expires sessions, applies topic changes to
//! groups, and deletes the offsets that are useless or must make room.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_cluster::Coordination;
use highwater_cluster::trusted_clock::TrustedClock;
use highwater_config::{GroupsConfig, LiveConfig};
use highwater_consensus::GroupId;
use highwater_coordinator::{Command, Response};
use highwater_machines::{self as replica, Hosted, HostedCoordinator};
use highwater_net::health::{Health, HealthFinding, HealthState, finding};
use highwater_partition::PartitionRole;
use highwater_proto::FindingReason;
use highwater_proto::task::join_all;
use highwater_storage::Term;
use tokio::time::Instant;
use tracing::{debug, warn};

use super::tasks::every;
use super::upkeep::Expiry;

/// Interval between checks. A session expires at most this much too late.
const INTERVAL: Duration = Duration::from_millis(200);
/// Memory of a command, for the mailbox.
const COMMAND_BYTES: usize = 64;
/// How long a coordinator may take to answer. Unfinished work is retried at the next check.
const ANSWER_LIMIT: Duration = Duration::from_secs(60);
/// How long an eviction of offsets is a health finding.
const EVICTION_SHOWN_FOR: Duration = Duration::from_secs(3_600);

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
    health: Arc<Health>,
    expiry: Expiry,
) {
    let mut looks = every(INTERVAL);
    let mut evicted_at = None;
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
                let has_evicted = !is_held
                    && forget_offsets(&coordinator, &mut told, config, coordination, clock).await;
                (coordinator.partition.group, told, has_evicted)
            }
        });
        let looked = join_all(looked).await;
        told.clear();
        for (group, last, has_evicted) in looked {
            told.insert(group, last);
            if has_evicted {
                evicted_at = Some(Instant::now());
            }
        }
        let is_recent = evicted_at.is_some_and(|at| at.elapsed() < EVICTION_SHOWN_FOR);
        health.set_offsets_evicted(is_recent.then(eviction_finding));
    }
}

/// It names no group, because `/readyz` shows findings without a login.
fn eviction_finding() -> HealthFinding {
    let message = "a coordinator was nearly full within the past hour, and deleted offsets that \
                   had been idle for groups.offsets_retention_ms. Their groups, which the \
                   broker's log names, will start like new ones. Delete unused groups with \
                   `highwater group delete`, or raise groups.max_groups";
    let reason = FindingReason::OffsetsEvicted;
    finding(HealthState::Warning, reason, message.to_owned())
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

/// Checks a coordinator's offsets, if that is due and the clock is trusted. Returns whether any
/// were evicted.
async fn forget_offsets(
    coordinator: &HostedCoordinator,
    told: &mut Told,
    config: &GroupsConfig,
    coordination: &Coordination,
    clock: &TrustedClock,
) -> bool {
    if told.offsets_at.elapsed() < Duration::from_millis(u64::from(config.offsets_check_ms)) {
        return false;
    }
    let Some(trusted) = clock.now() else {
        return false;
    };
    let expire = Command::ExpireOffsets {
        retention_ms: config.offsets_retention_ms,
        trusted,
        catalog: coordination.catalog(),
    };
    match tell(coordinator, expire).await {
        Some(Response::Evicted(groups)) => {
            warn!(
                ?groups,
                "a coordinator is nearly full, and has evicted idle offsets"
            );
            true
        }
        Some(Response::Done) => {
            told.offsets_at = Instant::now();
            false
        }
        _ => false,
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
