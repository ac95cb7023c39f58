//! Files that are damaged while their broker is off.

use std::fs::{self, OpenOptions};
use std::path::Path;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use highwater_proto::TopicId;
use rand::Rng as _;
use uuid::Uuid;

use super::disks_lost::{lose, replace};
use super::stage::{BROKERS, PATIENCE, Stage, Suffered, TOPIC};
use crate::data_files::{FileKind, files, flip_bit};
use crate::stamp::Place;
use crate::workload::places;

/// What is said of a replica that is damaged, or that takes the place of one.
const REBUILT: [&str; 4] = [
    "LOG_DAMAGED",
    "LOG_FAILED",
    "REPLICA_REBUILDING",
    "SEGMENT_DAMAGED",
];
/// What is left of a file that is cut short.
const LEFT_BYTES: u64 = 4096;

/// Damage that is met only when it is read: the broker is made the leader, and everything is read.
pub(super) fn segment_flipped(stage: &mut Stage) -> Result<Suffered> {
    let (broker, place) = (stage.any_broker(), stage.some_place());
    let what = flip_in_leader(stage, broker, place)?;
    read_all(stage, broker, place, what)
}

/// The same, but it is met when the leader fills the replica of a broker with a new disk.
pub(super) fn flipped_while_filling(stage: &mut Stage) -> Result<Suffered> {
    let (broker, place) = (stage.any_broker(), stage.some_place());
    let what = flip_in_leader(stage, broker, place)?;
    let other = broker % BROKERS + 1;
    lose(stage, other)?;
    replace(stage, other)?;
    stage.start(other)?;
    read_all(stage, broker, place, format!("{what}; disk of {other}"))
}

/// Flips a bit in a segment of a broker, and lets that one lead. Says which bit.
fn flip_in_leader(stage: &mut Stage, broker: u32, place: Place) -> Result<String> {
    stage.cluster.terminate(broker)?;
    let segments = files(
        stage.cluster.broker(broker).data_dir(),
        FileKind::Segment(place),
    )?;
    // The last one is written to; what is behind a checkpoint in it comes from the journal again.
    let sealed = segments.len().saturating_sub(1).max(1);
    let segment = &segments[stage.random.random_range(0..sealed)];
    let position = flip_bit(segment, stage.random.random_range(0.0..1.0))?;
    let name = segment.file_name().context("a file")?.to_string_lossy();
    let what = format!(
        "broker {broker}, byte {position} of {TOPIC}-{}/{name}",
        place.partition
    );
    stage.start(broker)?;
    stage.until_healthy()?;

    let (partition, to) = (place.partition.to_string(), broker.to_string());
    let transfer = ["cluster", "transfer-leader", TOPIC, &partition, "--to", &to];
    stage.operator.insist(&transfer, PATIENCE)?;
    Ok(what)
}

/// Reads all of a partition whose replica on `broker` is damaged.
fn read_all(stage: &Stage, broker: u32, place: Place, what: String) -> Result<Suffered> {
    let (partition, back_since) = (place.partition.to_string(), Instant::now());
    let read = ["consume", TOPIC, "-p", &partition, "-e", "-f", "%o\n"];
    let operator = &stage.operator;
    let (read, named) = std::thread::scope(|scope| {
        let reading = scope.spawn(|| operator.run(&read));
        let named = operator.glimpse(back_since, broker, &REBUILT);
        (reading.join().expect("it does not panic"), named)
    });
    let (read, named) = (read?, named?);
    ensure!(read.is_success, "consume ended with {}", read.stderr);
    let is_whole = read
        .stdout
        .lines()
        .zip(0..)
        .all(|(line, at): (_, u64)| line == at.to_string());
    ensure!(is_whole, "consume left out records");
    Ok(Suffered {
        what,
        named,
        back_since,
    })
}

pub(super) fn segment_truncated(stage: &mut Stage) -> Result<Suffered> {
    let place = stage.some_place();
    damaged(stage, |data_dir| {
        ensure!(truncate(data_dir, place)?, "the partition has no files");
        Ok(())
    })
}

/// What consumer groups committed is damaged on one broker.
pub(super) fn coordinators(stage: &mut Stage) -> Result<Suffered> {
    let described = stage
        .operator
        .insist(&["topic", "describe", "__consumer_groups"], PATIENCE)?;
    let id = described[0]["topic_id"].as_str().context("a topic id")?;
    let count = described[0]["partitions"].as_array().map_or(0, Vec::len);
    let coordinators = places(TopicId(id.parse::<Uuid>()?), u32::try_from(count)?);
    damaged(stage, |data_dir| {
        // Those without groups are so small that the journal is all they need.
        let truncated = coordinators.iter().map(|place| truncate(data_dir, *place));
        let truncated: Vec<_> = truncated.collect::<Result<_>>()?;
        ensure!(truncated.contains(&true), "no coordinator has files");
        Ok(())
    })
}

/// Stops a broker, damages files in its data directory and starts it.
fn damaged(stage: &mut Stage, damage: impl FnOnce(&Path) -> Result<()>) -> Result<Suffered> {
    let broker = stage.any_broker();
    stage.cluster.terminate(broker)?;
    damage(stage.cluster.broker(broker).data_dir())?;
    let back_since = Instant::now();
    stage.start(broker)?;
    let named = stage.operator.glimpse(back_since, broker, &REBUILT)?;
    Ok(Suffered {
        what: format!("broker {broker}"),
        named,
        back_since,
    })
}

pub(super) fn journal_flipped(stage: &mut Stage) -> Result<Suffered> {
    let broker = stage.any_broker();
    stage.cluster.kill(broker)?;
    let journal = files(stage.cluster.broker(broker).data_dir(), FileKind::Journal)?;
    let newest = journal.last().context("there is a journal")?;
    let position = flip_bit(newest, stage.random.random_range(0.0..1.0))?;
    let back_since = Instant::now();
    stage.start(broker)?;
    // What a checkpoint covers is not read again, and what is behind the end is no damage.
    let reasons = [
        &REBUILT[..],
        &["JOURNAL_DAMAGED", "CONTROLLER_REPLICA_REPLACED"],
    ]
    .concat();
    let named = stage.operator.glimpse(back_since, broker, &reasons)?;
    Ok(Suffered {
        what: format!("broker {broker}, byte {position}"),
        named,
        back_since,
    })
}

pub(super) fn controller(stage: &mut Stage) -> Result<Suffered> {
    let broker = stage.any_broker();
    stage.cluster.terminate(broker)?;
    let data_dir = stage.cluster.broker(broker).data_dir().to_owned();
    let segments = files(&data_dir, FileKind::Controller)?;
    let what = match segments.first() {
        Some(segment) if stage.random.random_bool(0.5) => {
            flip_bit(segment, 0.5)?;
            "flipped"
        }
        _ => {
            fs::remove_dir_all(data_dir.join("controller"))?;
            "removed"
        }
    };
    let back_since = Instant::now();
    stage.start(broker)?;
    let reasons = ["CONTROLLER_REPLICA_REPLACED"];
    let named = stage.until_named(back_since, Some(broker), &reasons)?;
    Ok(Suffered {
        what: format!("broker {broker}, {what}"),
        named,
        back_since,
    })
}

/// Cuts the oldest segment of a partition short. Whether it has one.
fn truncate(data_dir: &Path, place: Place) -> Result<bool> {
    let segments = files(data_dir, FileKind::Segment(place))?;
    let Some(oldest) = segments.first() else {
        return Ok(false);
    };
    let file = OpenOptions::new().write(true).open(oldest)?;
    file.set_len(LEFT_BYTES)?;
    Ok(true)
}
