//! Data directories that are gone.

use std::collections::BTreeSet;
use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use highwater_tests::checker::incremental::PARTITIONS;
use serde_json::Value;

use super::naming::Named;
use super::stage::{PATIENCE, Stage, Suffered};

/// The topic of committed offsets. Its replicas are recreated automatically.
pub(super) const GROUPS_TOPIC: &str = "__consumer_groups";
/// Seeds that found another cluster do so by then.
const FOUNDING_TIME: Duration = Duration::from_secs(5);

/// "When a disk is lost".
pub(super) fn one(stage: &mut Stage) -> Result<Suffered> {
    let broker = stage.any_broker();
    let fault_at = Instant::now();
    lose(stage, broker)?;
    let named = stage.until_named(fault_at, Some(broker), &["BROKER_UNREACHABLE"])?;
    stage.let_pass(0..5);
    let back_since = Instant::now();
    replace(stage, broker)?;
    stage.start(broker)?;
    Ok(Suffered {
        what: format!("broker {broker}"),
        named,
        back_since,
    })
}

/// Disks that are replaced one after the other; and then the power is lost.
pub(super) fn two_in_turn(stage: &mut Stage) -> Result<Suffered> {
    let (one, other) = (stage.any_broker(), stage.any_broker());
    let last = *stage.brokers().end();
    let lost = [one, if one == other { one % last + 1 } else { other }];
    for broker in lost {
        lose(stage, broker)?;
        replace(stage, broker)?;
        stage.start(broker)?;
        stage.until_well()?;
    }
    let all = Vec::from_iter(stage.brokers());
    stage.kill_all(&all)?;
    let back_since = Instant::now();
    stage.start_all(&all)?;
    Ok(Suffered {
        what: format!("brokers {lost:?}"),
        named: Named::Nothing,
        back_since,
    })
}

/// "When the controllers are permanently lost". Seeds that come back with empty disks must not
/// found another cluster beside the broker that is left.
pub(super) fn majority(stage: &mut Stage, is_started_empty: bool) -> Result<Suffered> {
    let left = stage.lone_broker();
    let gone: Vec<_> = stage.brokers().filter(|broker| *broker != left).collect();
    let fault_at = Instant::now();
    stage.kill_all(&gone)?;
    for broker in &gone {
        fs::remove_dir_all(stage.cluster.broker(*broker).data_dir())?;
    }
    let named = stage.until_named(fault_at, None, &["NO_LEADER"])?;
    stage.until_named(fault_at, None, &["NO_CONTROLLER"])?;
    if is_started_empty {
        expect_to_wait(stage, &gone)?;
        stage.until_named(Instant::now(), None, &["NO_LEADER"])?;
    }

    let back_since = Instant::now();
    stage.cluster.terminate(left)?;
    recover_controller(stage, left)?;
    stage.start(left)?;
    for broker in &gone {
        replace(stage, *broker)?;
    }
    let lost = recover_partitions(stage)?;
    stage.until_written()?;
    stage.start_all(&gone)?;
    for topic in &lost.topics {
        let alter = [
            "topic",
            "alter",
            topic,
            "-r",
            "3",
            "--yes",
            "--override-owner",
        ];
        stage.operator.insist(&alter, PATIENCE)?;
    }
    let resume_retention = ["cluster", "config", "unset", "upkeep.retention"];
    stage.operator.insist(&resume_retention, PATIENCE)?;
    Ok(Suffered {
        what: format!(
            "all but broker {left}, {} acknowledged records given up",
            lost.records
        ),
        named,
        back_since,
    })
}

/// A broker dies with its disk.
pub(super) fn lose(stage: &mut Stage, broker: u32) -> Result<()> {
    stage.cluster.kill(broker)?;
    Ok(fs::remove_dir_all(stage.cluster.broker(broker).data_dir())?)
}

/// Declares the broker's directory permanently lost. Refused while others consider it alive.
pub(super) fn replace(stage: &Stage, broker: u32) -> Result<()> {
    let broker = broker.to_string();
    let replace = ["cluster", "replace", &broker, "--yes"];
    stage.operator.insist(&replace, PATIENCE).map(drop)
}

/// Starts seeds with empty disks, sees them wait, and stops them.
fn expect_to_wait(stage: &mut Stage, seeds: &[u32]) -> Result<()> {
    for broker in seeds {
        stage.cluster.spawn(*broker)?;
    }
    let deadline = Instant::now() + FOUNDING_TIME;
    for broker in seeds {
        let left = deadline.saturating_duration_since(Instant::now());
        let ready = (stage.cluster).change(*broker, |broker| broker.is_ready_within(left));
        // To end and say why is as good as to wait.
        ensure!(
            !ready.unwrap_or(false),
            "broker {broker} serves, with an empty disk, in another cluster"
        );
    }
    for broker in seeds {
        if stage.cluster.broker(*broker).is_running() {
            stage.cluster.kill(*broker)?;
        }
        let data_dir = stage.cluster.broker(*broker).data_dir();
        if data_dir.exists() {
            fs::remove_dir_all(data_dir)?;
        }
    }
    Ok(())
}

/// Lets the controller begin again with a stopped broker.
fn recover_controller(stage: &Stage, broker: u32) -> Result<()> {
    let broker = stage.cluster.broker(broker);
    let data_dir = broker.data_dir().to_str().context("a path in UTF-8")?;
    let recover = ["recover", "--data-dir", data_dir, "--accept-loss", "--yes"];
    let done = broker.run(&recover)?;
    ensure!(
        done.status.success(),
        "recover: {}{}",
        done.stdout,
        done.stderr
    );
    Ok(())
}

/// What a recovery gave up.
struct Lost {
    /// The topics whose replicas are to be made anew.
    topics: BTreeSet<String>,
    /// Acknowledged records of the writers.
    records: u64,
}

/// Lets every partition begin again, after a look at what that loses.
fn recover_partitions(stage: &mut Stage) -> Result<Lost> {
    let (topic, deadline) = (stage.load.era.topic(), Instant::now() + PATIENCE);
    let shown = loop {
        let dry_run = ["cluster", "recover", "--dry-run"];
        let shown = stage.operator.insist(&dry_run, PATIENCE)?;
        if of_topic(&shown, &topic).count() == PARTITIONS {
            break shown;
        }
        ensure!(
            Instant::now() < deadline,
            "`cluster recover` does not list all partitions: {shown}"
        );
        std::thread::sleep(Duration::from_secs(1));
    };
    let mut records = 0;
    for row in of_topic(&shown, &topic) {
        let partition = usize::try_from(row["partition"].as_u64().context("a partition")?)?;
        let end = row["log_end_offset"].as_u64().context("what is left")?;
        records += stage.load.clients.state().checker.give_up(partition, end);
    }
    let recovered = stage.operator.ask(&["cluster", "recover", "--yes"])?;
    for row in of_topic(&shown, &topic) {
        let same = |other: &&Value| {
            ["partition", "log_end_offset"].map(|key| &other[key])
                == ["partition", "log_end_offset"].map(|key| &row[key])
        };
        if of_topic(&recovered, &topic).find(same).is_none() {
            bail!("{row} was shown, and this was done: {recovered}");
        }
    }
    let names = recovered.as_array().into_iter().flatten();
    let names = names.filter_map(|row| row["topic"].as_str());
    Ok(Lost {
        topics: names
            .filter(|topic| *topic != GROUPS_TOPIC)
            .map(str::to_owned)
            .collect(),
        records,
    })
}

fn of_topic<'a>(rows: &'a Value, topic: &'a str) -> impl Iterator<Item = &'a Value> {
    let rows = rows.as_array().into_iter().flatten();
    rows.filter(move |row| row["topic"] == topic)
}
