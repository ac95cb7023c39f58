//! Brokers that join and leave permanently, and partitions that move to them.

use std::fs;
use std::time::Instant;

use anyhow::{Result, ensure};

use super::naming::Named;
use super::stage::{PATIENCE, Stage, Suffered, rack_setting};

/// Exit status of a broker that the cluster has removed.
const REMOVED_STATUS: i32 = 3;

/// "Add a broker", "Move partitions", and everything back.
pub(super) fn partition_moved(stage: &mut Stage) -> Result<Suffered> {
    let back_since = Instant::now();
    let (topic, place) = (stage.load.era.topic(), stage.some_place());
    let (partition, home) = (place.partition.to_string(), stage.holders(&topic, place)?);
    let spare = start_spare(stage, home[0])?;
    let brokers = [&[spare], &home[1..]].concat();
    move_to(stage, &partition, &brokers)?;
    stage.until_written()?;
    move_to(stage, &partition, &home)?;
    decommission(stage, spare)?;
    Ok(Suffered {
        what: format!("{topic}-{partition} to brokers {brokers:?}, and to {home:?}"),
        named: Named::Nothing,
        back_since,
    })
}

/// "Take a broker out", while another one is there in its place; then it comes back as a new one.
pub(super) fn broker_exchanged(stage: &mut Stage) -> Result<Suffered> {
    let broker = stage.any_broker();
    let back_since = Instant::now();
    let spare = start_spare(stage, broker)?;
    decommission(stage, broker)?;
    stage.until_well()?;
    stage.start(broker)?;
    decommission(stage, spare)?;
    stage.balance()?;
    Ok(Suffered {
        what: format!("broker {broker} for broker {spare}, and back"),
        named: Named::Nothing,
        back_since,
    })
}

/// Starts the spare broker in the rack of another one. Returns its number.
fn start_spare(stage: &mut Stage, beside: u32) -> Result<u32> {
    let spare = stage.spare();
    stage.cluster.change(spare, |spare| {
        spare.set("rack", rack_setting(beside));
        Ok(())
    })?;
    stage.start(spare)?;
    Ok(spare)
}

fn move_to(stage: &Stage, partition: &str, brokers: &[u32]) -> Result<()> {
    let to: Vec<_> = brokers.iter().map(ToString::to_string).collect();
    let (topic, to) = (stage.load.era.topic(), to.join(","));
    let command = ["cluster", "move", &topic, partition, "--to", &to, "--wait"];
    stage.operator.insist(&command, PATIENCE).map(drop)
}

/// Takes a broker out, sees its process end by itself and deletes its data directory.
fn decommission(stage: &mut Stage, broker: u32) -> Result<()> {
    let number = broker.to_string();
    let command = ["cluster", "decommission", &number, "--wait", "--yes"];
    stage.operator.insist(&command, PATIENCE)?;
    let ended = stage
        .cluster
        .change(broker, |broker| broker.wait_exit(PATIENCE))?;
    ensure!(
        ended.code() == Some(REMOVED_STATUS),
        "broker {broker} was removed and ended with {ended}"
    );
    Ok(fs::remove_dir_all(stage.cluster.broker(broker).data_dir())?)
}
