//! Brokers and clients that end or stand still, and networks that fail.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use rand::seq::SliceRandom as _;

use super::clients::{Library, Program, Role};
use super::naming::Named;
use super::stage::{Stage, Suffered};

/// How long bytes take on a slow network.
const DELAY: Duration = Duration::from_millis(20);

pub(super) fn one_killed(stage: &mut Stage) -> Result<Suffered> {
    let broker = stage.any_broker();
    killed(stage, &[broker])
}

pub(super) fn rack_killed(stage: &mut Stage) -> Result<Suffered> {
    let (rack, _) = stage.any_rack();
    killed(stage, &rack)
}

/// Kills brokers that the others can do without.
fn killed(stage: &mut Stage, brokers: &[u32]) -> Result<Suffered> {
    let fault_at = Instant::now();
    stage.kill_all(brokers)?;
    let mut named = Named::Nothing;
    for broker in brokers {
        named = stage.until_named(fault_at, Some(*broker), &["BROKER_UNREACHABLE"])?;
    }
    stage.until_written()?;
    stage.let_pass(1..15);
    let back_since = Instant::now();
    stage.start_all(brokers)?;
    Ok(Suffered {
        what: format!("brokers {brokers:?}"),
        named,
        back_since,
    })
}

pub(super) fn two_racks_killed(stage: &mut Stage) -> Result<Suffered> {
    let (_, gone) = stage.any_rack();
    let fault_at = Instant::now();
    stage.kill_all(&gone)?;
    let named = stage.until_named(fault_at, None, &["NO_LEADER"])?;
    stage.until_named(fault_at, None, &["NO_CONTROLLER"])?;
    stage.let_pass(1..40);
    let back_since = Instant::now();
    stage.start_all(&gone)?;
    Ok(Suffered {
        what: format!("brokers {gone:?}"),
        named,
        back_since,
    })
}

/// As a power loss does it.
pub(super) fn all_killed(stage: &mut Stage) -> Result<Suffered> {
    let all = Vec::from_iter(stage.brokers());
    stage.kill_all(&all)?;
    let health = stage.operator.health()?;
    ensure!(health.state.is_empty(), "who answered? {health:?}");
    let back_since = Instant::now();
    stage.start_all(&all)?;
    Ok(Suffered {
        what: "all at once".to_owned(),
        named: Named::Nothing,
        back_since,
    })
}

/// About half of the clients, which start again.
pub(super) fn clients_killed(stage: &mut Stage) -> Result<Suffered> {
    let clients = &stage.load.clients;
    let mut programs = clients.programs.clone();
    // That one commits in the background, also what it has not reported yet.
    programs.retain(|it| (it.library, it.role) != (Library::Rust, Role::Group));
    let (killed, _) = programs.partial_shuffle(&mut stage.random, clients.programs.len() / 2);
    killed.iter().for_each(|it| clients.kill(it.number));
    Ok(Suffered {
        what: Vec::from_iter(killed.iter().map(Program::name)).join(", "),
        named: Named::Nothing,
        back_since: Instant::now(),
    })
}

/// "Restart brokers one by one".
pub(super) fn restart_in_turn(stage: &mut Stage) -> Result<Suffered> {
    let back_since = Instant::now();
    for broker in stage.brokers() {
        stage.cluster.terminate(broker)?;
        stage.start(broker)?;
        stage.until_healthy()?;
    }
    Ok(Suffered {
        what: "each after the other".to_owned(),
        named: Named::Nothing,
        back_since,
    })
}

pub(super) fn frozen(stage: &mut Stage) -> Result<Suffered> {
    let broker = stage.any_broker();
    let fault_at = Instant::now();
    stage.cluster.freeze(broker)?;
    let named = stage.until_named(fault_at, Some(broker), &["BROKER_UNREACHABLE"])?;
    stage.until_written()?;
    stage.let_pass(1..30);
    let back_since = Instant::now();
    stage.cluster.thaw(broker)?;
    Ok(Suffered {
        what: format!("broker {broker}"),
        named,
        back_since,
    })
}

pub(super) fn one_cut_off(stage: &mut Stage) -> Result<Suffered> {
    let broker = stage.any_broker();
    let others = Vec::from_iter(stage.brokers().filter(|other| *other != broker));
    cut_off(stage, &[broker], &others)
}

pub(super) fn rack_cut_off(stage: &mut Stage) -> Result<Suffered> {
    let (rack, others) = stage.any_rack();
    cut_off(stage, &rack, &others)
}

/// Clients still reach both sides.
fn cut_off(stage: &mut Stage, brokers: &[u32], others: &[u32]) -> Result<Suffered> {
    let fault_at = Instant::now();
    stage.cluster.network().part(brokers, others);
    let reasons = ["BROKER_UNREACHABLE", "UNDER_REPLICATED"];
    let named = stage.until_named(fault_at, None, &reasons)?;
    stage.until_written()?;
    stage.let_pass(1..15);
    let back_since = Instant::now();
    stage.cluster.network().heal();
    Ok(Suffered {
        what: format!("brokers {brokers:?}"),
        named,
        back_since,
    })
}

pub(super) fn slow_network(stage: &mut Stage) -> Result<Suffered> {
    stage.cluster.network().delay(DELAY);
    for one in stage.brokers() {
        for other in stage.brokers().filter(|other| *other != one) {
            stage.cluster.network().break_connections(one, other);
        }
        stage.until_written()?;
    }
    let back_since = Instant::now();
    stage.cluster.network().heal();
    Ok(Suffered {
        what: "each connection broken twice".to_owned(),
        named: Named::Nothing,
        back_since,
    })
}
