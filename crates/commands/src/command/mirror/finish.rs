//! `--finish`: promotes the copies of topics, and prints where each partition stands.

use std::ops::RangeInclusive;

use futures::future::join_all;
use highwater_mirror::{Ending, Finish};
use highwater_terminal::{Table, counted};
use jiff::Timestamp;
use serde::Serialize;

use super::failure;
use crate::context::CommandContext;
use crate::failure::Failure;

/// A partition, as JSON.
#[derive(Serialize)]
struct EndingJson<'a> {
    topic: &'a str,
    partition: u32,
    source_offset: u64,
    target_offset: u64,
    last_timestamp_ms: Option<i64>,
    missing: Option<u64>,
    deleted: Option<[u64; 2]>,
}

/// Fails if the source has records that a copy which still follows lacks: its producers still run.
pub(super) async fn refuse_unless_complete(
    finish: &Finish<'_>,
    topics: &[String],
    context: &CommandContext,
) -> Result<(), Failure> {
    let outcomes = join_all(topics.iter().map(|name| finish.measure(name))).await;
    let mut endings = Vec::new();
    for (name, outcome) in topics.iter().zip(outcomes) {
        endings.extend(outcome.map_err(|it| failure(format!("cannot finish \"{name}\""), it))?);
    }
    let following = endings.iter().filter(|ending| !ending.was_finished);
    let missing = following.filter_map(|ending| ending.missing).sum();
    if missing == 0 {
        return Ok(());
    }
    context.answer(|| table(&endings), || json(&endings))?;
    let why = format!("the source has {} more", counted(missing, "offset"));
    Err(Failure::new("cannot finish the copy", why)
        .remedy("stop the source's producers, and run this command again")
        .remedy("or leave those records behind: import --finish without --from"))
}

pub(super) async fn run(
    finish: &Finish<'_>,
    topics: &[String],
    context: &CommandContext,
) -> Result<(), Failure> {
    let outcomes = join_all(topics.iter().map(|name| finish.topic(name))).await;
    let mut endings = Vec::new();
    for (name, outcome) in topics.iter().zip(outcomes) {
        match outcome {
            Ok(more) => endings.extend(more),
            Err(error) => context.report(&failure(format!("cannot finish \"{name}\""), error)),
        }
    }
    context.answer(|| table(&endings), || json(&endings))?;
    for ending in &endings {
        if let Some((first, last)) = ending.deleted.clone().map(RangeInclusive::into_inner) {
            let early = match first {
                0 => ", perhaps before the copy began",
                _ => "",
            };
            context.note(&format!(
                "partition {} of \"{}\": some or all of the offsets {first} to {last} were deleted \
                 in the source before they were copied{early}. Any committed records there are \
                 lost, and MISSING does not count them",
                ending.partition, ending.topic
            ));
        }
    }
    if !endings.is_empty() && endings.iter().all(|ending| ending.was_finished) {
        context.note(
            "these copies had been finished before; a copy is finished in its target. Commits that \
             groups have made since then are copied only with --resume",
        );
    }
    if endings.iter().any(|ending| ending.missing.is_none()) {
        context.note(
            "the source's records from SOURCE-OFFSET on were not copied, if it has any; to count \
             them when it is back, run this command with its address",
        );
    }
    match endings.iter().filter_map(|ending| ending.missing).sum() {
        0 => Ok(()),
        missing => {
            let why = format!("the source has {} more", counted(missing, "offset"));
            Err(
                Failure::new("the copy is finished but not complete", why).remedy(
                    "those records stay in the source, where groups get them after a failback. If \
                 nothing has written to the target yet: stop the source's producers, and run this \
                 command with --resume",
                ),
            )
        }
    }
}

fn table(endings: &[Ending]) -> String {
    if endings.is_empty() {
        return String::new();
    }
    let mut table = Table::new([
        "TOPIC",
        "PARTITION",
        "SOURCE-OFFSET",
        "TARGET-OFFSET",
        "LAST-COPIED",
        "MISSING",
    ]);
    for one in endings {
        let time = one
            .last_timestamp_ms
            .and_then(|ms| Timestamp::from_millisecond(ms).ok());
        table.row([
            &one.topic,
            &one.partition,
            &one.source_offset,
            &one.target_offset,
            &time.map_or_else(|| "-".into(), |time| format!("{time:.3}")),
            &one.missing
                .map_or_else(|| "unknown".into(), |it| it.to_string()),
        ]);
    }
    table.to_string()
}

fn json(endings: &[Ending]) -> Vec<EndingJson<'_>> {
    let endings = endings.iter().map(|ending| EndingJson {
        topic: &ending.topic,
        partition: ending.partition,
        source_offset: ending.source_offset,
        target_offset: ending.target_offset,
        last_timestamp_ms: ending.last_timestamp_ms,
        missing: ending.missing,
        deleted: ending.deleted.as_ref().map(|it| [*it.start(), *it.end()]),
    });
    endings.collect()
}
