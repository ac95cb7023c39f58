//! The power of all brokers goes while a topic with `write.caching` is written.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use highwater_proto::TopicId;
use highwater_tests::page_cache::{OnDisk, reboot};
use highwater_tests::workload::places;
use uuid::Uuid;

use super::stage::{Stage, Suffered};

const TOPIC: &str = "cached";
/// Records that are produced at a time.
const RECORDS: usize = 50;
const PATIENCE: Duration = Duration::from_secs(60);

/// Only the leader's disk has the last records. It must win, and skip offsets.
pub(super) fn of_all(stage: &mut Stage) -> Result<Suffered> {
    let all = Vec::from_iter(stage.brokers());
    let create = ["topic", "create", TOPIC, "-p", "1", "-r", "3"];
    let created = (stage.operator).ask(&[&create[..], &["-c", "write.caching=true"]].concat())?;
    let id = created[0]["topic_id"].as_str().context("a topic id")?;
    let place = places(TopicId(id.parse::<Uuid>()?), 1)[0];
    produce(stage)?;
    // A follower that has no file yet loses nothing.
    let on_disk: Vec<_> = stage
        .brokers()
        .map(|broker| OnDisk::now(stage.cluster.broker(broker).data_dir(), place).ok())
        .collect();
    produce(stage)?;
    let described = stage.operator.ask(&["topic", "describe", TOPIC])?;
    let leader = described[0]["partitions"][0]["leader"].as_u64();
    let leader = leader.context("a leader")?;
    stage.kill_all(&all)?;
    let mut losers = 0;
    for (broker, on_disk) in stage.brokers().zip(on_disk) {
        match on_disk.filter(|_| u64::from(broker) != leader) {
            Some(on_disk) => losers += u32::from(on_disk.lose_the_rest()?),
            None => reboot(stage.cluster.broker(broker).data_dir())?,
        }
    }
    let back_since = Instant::now();
    stage.start_all(&all)?;
    // Until then there is no broker to ask.
    let named = stage.until_named(Instant::now(), None, &["OFFSETS_SKIPPED"])?;
    produce(stage)?;
    let read = stage
        .operator
        .run(&["consume", TOPIC, "-e", "-f", "%o\\n"])?;
    let offsets: Vec<usize> = (read.stdout.lines().map(str::parse)).collect::<Result<_, _>>()?;
    let (old, new) = offsets.split_at(offsets.len().min(2 * RECORDS));
    ensure!(
        read.is_success && new.len() == RECORDS && new[0] > 2 * RECORDS,
        "the new records do not follow skipped offsets: {read:?}"
    );
    ensure!(old.iter().copied().eq(0..2 * RECORDS), "lost: {read:?}");
    (stage.operator).insist(&["topic", "delete", TOPIC], PATIENCE)?;
    Ok(Suffered {
        what: format!("{losers} replicas lost records"),
        named,
        back_since,
    })
}

fn produce(stage: &Stage) -> Result<()> {
    let file = stage.folder().join("cached.txt");
    std::fs::write(&file, "record\n".repeat(RECORDS))?;
    let produced = (stage.operator).run(&["produce", TOPIC, &file.to_string_lossy()])?;
    ensure!(produced.is_success, "{}", produced.stderr);
    Ok(())
}
