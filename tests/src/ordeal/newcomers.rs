//! Brokers that join and leave permanently, and partitions that move to them.

use std::fs;
use std::time::Instant;

use anyhow::{Result, ensure};
use rand::seq::SliceRandom as _;

use super::stage::{BROKERS, PATIENCE, SPARE, Stage, Suffered, TOPIC};

/// Exit status of a broker that the cluster has removed.
const REMOVED_STATUS: i32 = 3;

/// "Add a broker", "Move partitions", and everything back.
pub(super) fn partition_moved(stage: &mut Stage) -> Result<Suffered> {
    let back_since = Instant::now();
    stage.start(SPARE)?;
    let partition = stage.some_place().partition.to_string();
    let mut brokers: Vec<_> = (1..=BROKERS).collect();
    brokers.shuffle(&mut stage.random);
    let home = brokers.clone();
    brokers[0] = SPARE;
    move_to(stage, &partition, &brokers)?;
    stage.until_written()?;
    move_to(stage, &partition, &home)?;
    decommission(stage, SPARE)?;
    Ok(Suffered {
        what: format!("{TOPIC}-{partition} to brokers {brokers:?}, and to {home:?}"),
        named: None,
        back_since,
    })
}

/// "Take a broker out", while another one is there in its place; then it comes back as a new one.
pub(super) fn broker_exchanged(stage: &mut Stage) -> Result<Suffered> {
    let broker = stage.any_broker();
    let back_since = Instant::now();
    stage.start(SPARE)?;
    decommission(stage, broker)?;
    stage.until_well()?;
    stage.start(broker)?;
    decommission(stage, SPARE)?;
    Ok(Suffered {
        what: format!("broker {broker} for broker {SPARE}, and back"),
        named: None,
        back_since,
    })
}

fn move_to(stage: &Stage, partition: &str, brokers: &[u32]) -> Result<()> {
    let to: Vec<_> = brokers.iter().map(ToString::to_string).collect();
    let to = to.join(",");
    let command = ["cluster", "move", TOPIC, partition, "--to", &to, "--wait"];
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
