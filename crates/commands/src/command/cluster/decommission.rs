//! `highwater cluster decommission`

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use highwater_client::question::describe_brokers;
use highwater_client::{Admin, BrokerDescription, BrokerState, OngoingMove, Reassignment};
use highwater_terminal::{Progress, counted};
use tokio::time::Instant;

use super::moves::{Planned, note_rack_risks, planned_table, summary};
use super::survey::stuck_partitions;
use crate::confirm::Consent;
use crate::context::{CommandContext, tell};
use crate::explain::explain;
use crate::failure::Failure;

/// The polling interval while waiting for the broker's removal.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// The time without progress after which the wait is explained.
const STANDSTILL: Duration = Duration::from_secs(10);
const WHAT_MOVES_NEED: &str = "\
    A replica needs a leader, and another broker that is up and has free space; it waits for one \
    that is down if that keeps its racks apart. Without replicas, the broker still stays while \
    one that is down has not heard of a change of the controller's voters. Start or decommission \
    the brokers that are down. See: highwater cluster health";

/// Options of `highwater cluster decommission`.
#[derive(Debug, Args)]
#[command(after_help = "\
The broker may be up or down. Its replicas move to other brokers a few at a time, while producers \
and consumers keep working. When `highwater cluster brokers` no longer lists the broker, you can \
stop it and delete its data directory.

Follow the progress with `highwater cluster moves`, or cancel with `highwater cluster cancel \
--broker BROKER`.

Examples:
  highwater cluster decommission 4 --dry-run
  highwater cluster decommission 4 --wait")]
pub(crate) struct Options {
    /// Id of the broker
    #[arg(value_name = "BROKER")]
    broker: u32,

    /// Show the planned reassignments without starting them
    #[arg(long)]
    dry_run: bool,

    /// Wait until the broker is removed
    #[arg(long)]
    wait: bool,

    #[command(flatten)]
    consent: Consent,
}

/// Decommissions a broker.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let broker = options.broker;
    let what = format!("cannot decommission broker {broker}");
    let admin = context.connect(&what).await?.admin();
    let planned = admin
        .reassign(Reassignment::decommission(broker).validate_only())
        .await;
    let planned = planned.map_err(|error| explain(&what, &error))?;
    let mut planned: Vec<_> = planned.into_iter().map(Planned::from).collect();
    note_rack_risks(&admin, context, &planned).await;
    let moves = admin.reassignments(None).await.unwrap_or_default();
    let is_own = |it: &&OngoingMove| it.removing.contains(&broker) || it.adding.contains(&broker);
    let moving = moves.iter().filter(is_own).count();
    if moving > 0 {
        let replicas = counted(moving as u64, "replica");
        context.note(&format!(
            "not listed, because already moving to or from broker {broker}: {replicas}. See: \
             highwater cluster moves"
        ));
    }
    if let Some(warning) = leaderless(&admin, broker).await {
        context.note(&warning);
    }
    if options.dry_run {
        context.note("dry run: nothing was changed");
        return context.answer(|| planned_table(&planned), || &planned);
    }
    let replicas = counted((planned.len() + moving) as u64, "replica");
    let deed = format!("move {replicas} off broker {broker} and remove it from the cluster");
    options.consent.ask_of_cluster(context, &what, &deed)?;
    let begun = admin.reassign(Reassignment::decommission(broker)).await;
    let begun = begun.map_err(|error| explain(&what, &error))?;
    planned = begun.into_iter().map(Planned::from).collect();
    if options.wait {
        wait(&admin, &what, broker).await?;
    }
    context.answer(|| planned_table(&planned), || &planned)
}

/// Warns of the broker's partitions that get no leader, whether they are being moved or not.
async fn leaderless(admin: &Admin, broker: u32) -> Option<String> {
    let stuck = stuck_partitions(admin, |_, election| election.replicas.contains(&broker)).await?;
    Some(format!(
        "warning: keep the data directory of broker {broker}. It cannot move its replicas of \
         {stuck}"
    ))
}

/// Names the brokers that are down or full. `None` if nothing hinders the moves: the progress of a
/// large one is told in steps that take long.
async fn standstill(
    admin: &Admin,
    brokers: &[BrokerDescription],
    moves: &[OngoingMove],
) -> Option<String> {
    let mut troubled = BTreeMap::new();
    for report in describe_brokers(admin, brokers).await.unwrap_or_default() {
        if report
            .status
            .iter()
            .any(|it| it.cluster.full_disk().is_some())
        {
            troubled.insert(report.broker.id, "has a full disk");
        }
    }
    let down = brokers.iter().filter(|it| !it.is_up);
    troubled.extend(down.map(|it| (it.id, "is down")));
    // Only a leader knows the progress, and makes any.
    let is_hindered = |moving: &OngoingMove| {
        moving.progress.is_none() || moving.adding.iter().any(|to| troubled.contains_key(to))
    };
    let named = (troubled.iter()).map(|(id, what)| format!("Broker {id} {what}. "));
    (moves.is_empty() || moves.iter().any(is_hindered)).then(|| named.collect())
}

/// Waits until the broker is removed.
async fn wait(admin: &Admin, what: &str, broker: u32) -> Result<(), Failure> {
    let (progress, mut still_since) = (Progress::open_ended(), Some(Instant::now()));
    let mut copied_before = Vec::new();
    loop {
        let topology = admin.topology(&[]).await;
        let topology = topology.map_err(|error| explain(what, &error))?;
        let mut brokers = topology.brokers.iter();
        if !brokers.any(|known| known.id == broker) {
            progress.finish();
            return Ok(());
        }
        let stays = |it: &BrokerDescription| it.id == broker && it.state != BrokerState::Draining;
        // The broker that answered may not have heard of the decommissioning yet.
        if topology.brokers.iter().any(stays)
            && let Ok(newest) = admin.linearizable_topology(&[]).await
            && newest.brokers.iter().any(stays)
        {
            let why = "its decommissioning was ended, and it stays in the cluster".to_owned();
            return Err(Failure::new(what, why).remedy(
                "highwater cluster cancel or highwater cluster replace has named it: repeat the \
                 command to remove it",
            ));
        }
        let moves = admin.reassignments(None).await;
        let mut moves = moves.map_err(|error| explain(what, &error))?;
        moves.retain(|moving| moving.removing.contains(&broker));
        let known = moves.iter().filter_map(|moving| moving.progress);
        let copied = Vec::from_iter(known.map(|progress| progress.entries_copied));
        if copied != copied_before {
            (copied_before, still_since) = (copied, Some(Instant::now()));
        } else if (still_since.take_if(|at| at.elapsed() >= STANDSTILL)).is_some() {
            match standstill(admin, &topology.brokers, &moves).await {
                Some(found) => tell(&format!(
                    "waiting: nothing moves off broker {broker}. {found}{WHAT_MOVES_NEED}\n"
                )),
                None => still_since = Some(Instant::now()),
            }
        }
        progress.draw(summary(&moves));
        tokio::time::sleep(LOOK_INTERVAL).await;
    }
}
