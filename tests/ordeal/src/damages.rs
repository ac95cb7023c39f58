//! Files that are damaged while their broker is off.

use std::fs::{self, OpenOptions};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use highwater_proto::TopicId;
use highwater_tests::data_files::{FileKind, files, flip_bit, flip_bits_of_frames};
use highwater_tests::stamp::Place;
use highwater_tests::workload::places;
use rand::RngExt as _;
use uuid::Uuid;

use super::disks_lost::{GROUPS_TOPIC, lose, replace};
use super::naming::Named;
use super::stage::{PATIENCE, Stage, Suffered};

/// What is said of a replica that is damaged, or that takes the place of one.
const REBUILT: [&str; 4] = [
    "LOG_DAMAGED",
    "LOG_FAILED",
    "REPLICA_REBUILDING",
    "SEGMENT_DAMAGED",
];
/// The delay of the network until health has seen the damage. Without it, a repair takes less time
/// than a command.
const DELAY: Duration = Duration::from_millis(200);
/// What is left of a file that is cut short.
const LEFT_BYTES: u64 = 4096;

/// Damage that is met only when it is read: the broker is made the leader, and everything is read.
pub(super) fn segment_flipped(stage: &mut Stage) -> Result<Suffered> {
    let place = stage.some_place();
    let broker = stage.holders(&stage.load.era.topic(), place)?[0];
    let what = flip_in_leader(stage, broker, place)?;
    read_all(stage, broker, place, what)
}

/// The same, but it is met when the leader fills the replica of a broker with a new disk.
pub(super) fn flipped_while_filling(stage: &mut Stage) -> Result<Suffered> {
    let place = stage.some_place();
    let holders = stage.holders(&stage.load.era.topic(), place)?;
    let (broker, other) = (holders[0], holders[1]);
    let what = flip_in_leader(stage, broker, place)?;
    lose(stage, other)?;
    replace(stage, other)?;
    stage.cluster.network().delay(DELAY);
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
    // Older ones are mostly trimmed, and only wait for a checkpoint to go.
    let segment = segments.get(segments.len().saturating_sub(2));
    let segment = segment.context("the partition has no files")?;
    let topic = stage.load.era.topic();
    let position = flip_bit(segment, stage.random.random_range(0.0..1.0))?;
    let name = segment.file_name().context("a file")?.to_string_lossy();
    let what = format!(
        "broker {broker}, byte {position} of {topic}-{}/{name}",
        place.partition
    );
    stage.start(broker)?;
    stage.until_healthy()?;

    let (partition, to) = (place.partition.to_string(), broker.to_string());
    let transfer = [
        "cluster",
        "transfer-leader",
        &topic,
        &partition,
        "--to",
        &to,
    ];
    stage.operator.insist(&transfer, PATIENCE)?;
    Ok(what)
}

/// Reads all of a partition whose replica on `broker` is damaged. What no reader of committed
/// records meets is left to a scrub.
fn read_all(stage: &Stage, broker: u32, place: Place, mut what: String) -> Result<Suffered> {
    let (partition, back_since) = (place.partition.0 as usize, Instant::now());
    let (audit, load, operator) = (&stage.audit, &stage.load, &stage.operator);
    let (mut named, ()) = watched(stage, broker, || audit.read_again(load, partition))?;
    if named == Named::Unseen {
        let (topic, number) = (load.era.topic(), broker.to_string());
        let scrub = ["cluster", "scrub", &topic, "--broker", &number];
        let scrubbed;
        (named, scrubbed) = watched(stage, broker, || operator.run(&scrub))?;
        what += match scrubbed.is_success {
            true => ", a scrub found nothing",
            false => ", a scrub found it",
        };
    }
    Ok(Suffered {
        what,
        named,
        back_since,
    })
}

/// Does something that may meet damage on `broker`, and asks health meanwhile.
fn watched<T: Send>(
    stage: &Stage,
    broker: u32,
    work: impl FnOnce() -> Result<T> + Send,
) -> Result<(Named, T)> {
    stage.cluster.network().delay(DELAY);
    std::thread::scope(|scope| {
        let working = scope.spawn(work);
        let named = stage.glimpse(Instant::now(), broker, &REBUILT);
        stage.cluster.network().heal();
        Ok((named?, working.join().expect("it does not panic")?))
    })
}

pub(super) fn segment_truncated(stage: &mut Stage) -> Result<Suffered> {
    let place = stage.some_place();
    let broker = stage.holders(&stage.load.era.topic(), place)?[0];
    damaged(stage, broker, |data_dir| {
        ensure!(truncate(data_dir, place)?, "the partition has no files");
        Ok(())
    })
}

/// What consumer groups committed is damaged on one broker.
pub(super) fn coordinators(stage: &mut Stage) -> Result<Suffered> {
    let described = (stage.operator).insist(&["topic", "describe", GROUPS_TOPIC], PATIENCE)?;
    let id = described[0]["topic_id"].as_str().context("a topic id")?;
    let rows = described[0]["partitions"]
        .as_array()
        .context("partitions")?;
    let coordinators = places(TopicId(id.parse::<Uuid>()?), u32::try_from(rows.len())?);
    let sizes = rows.iter().map(|row| row["log_bytes"].as_u64());
    let (_, largest) = sizes.zip(&coordinators).max().context("a coordinator")?;
    let broker = stage.holders(GROUPS_TOPIC, *largest)?[0];
    damaged(stage, broker, |data_dir| {
        // Those without groups are so small that the journal is all they need.
        let truncated = coordinators.iter().map(|place| truncate(data_dir, *place));
        let truncated: Vec<_> = truncated.collect::<Result<_>>()?;
        ensure!(truncated.contains(&true), "no coordinator has files");
        Ok(())
    })
}

/// Stops a broker, damages files in its data directory and starts it.
fn damaged(
    stage: &mut Stage,
    broker: u32,
    damage: impl FnOnce(&Path) -> Result<()>,
) -> Result<Suffered> {
    stage.cluster.terminate(broker)?;
    damage(stage.cluster.broker(broker).data_dir())?;
    let back_since = Instant::now();
    stage.cluster.network().delay(DELAY);
    stage.start(broker)?;
    let named = stage.glimpse(Instant::now(), broker, &REBUILT)?;
    stage.cluster.network().heal();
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
    let named = stage.glimpse(back_since, broker, &reasons)?;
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
    let what = if !segments.is_empty() && stage.random.random_bool(0.5) {
        segments.iter().try_for_each(|it| flip_bits_of_frames(it))?;
        "flipped"
    } else {
        fs::remove_dir_all(data_dir.join("controller"))?;
        "removed"
    };
    let back_since = Instant::now();
    stage.start(broker)?;
    let named = stage.until_named(back_since, Some(broker), &["CONTROLLER_REPLICA_REPLACED"])?;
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
