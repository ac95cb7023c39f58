//! `highwater erase verify`

use clap::Args;
use futures::future::join_all;
use highwater_client::{ErasureCheck, ErasureStep};
use highwater_terminal::{Progress, Table, counted, human_bytes};
use serde::Serialize;

use super::status;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

const WHAT: &str = "cannot verify the erasure";

/// Options of `highwater erase verify`.
#[derive(Debug, Args)]
#[command(after_help = "\
The exit status is 1 if a record is found, or if something cannot be read.

Examples:
  highwater erase verify 7")]
pub(super) struct Options {
    /// Id of the erasure
    id: u64,
}

/// What was read in one place, as JSON.
#[derive(Debug, Serialize)]
struct Checked {
    /// `None` for object storage.
    broker: Option<u32>,
    bytes: u64,
    records: u64,
    matches: u64,
    first_match: Option<String>,
}

/// Has all brokers read their replicas, and one of them the bucket.
pub(super) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let id = options.id;
    let admin = context.connect(WHAT).await?.admin();
    let erasure = status::describe(&admin, id).await?;
    if erasure.topics.is_empty() {
        return Err(Failure::new(WHAT, "a purge has no keys to look for"));
    }
    let brokers = context.overview(&admin, WHAT).await?.brokers;
    let mut places = Vec::from_iter(brokers.iter().map(|broker| Some(broker.id)));
    places.push(None);
    let progress = Progress::open_ended();
    let on_progress = |bytes| {
        progress.advance(bytes);
        progress.draw(format!("{} read", human_bytes(progress.position())));
    };
    let verify = |broker: &Option<u32>| admin.verify_erasure(id, *broker, on_progress);
    let results = join_all(places.iter().map(verify)).await;
    progress.finish();
    let mut rows = Vec::new();
    for (broker, result) in places.into_iter().zip(results) {
        match result {
            Ok(found) => rows.push(row(broker, found)),
            Err(error) => context.report(&explain(format!("{WHAT} in {}", place(broker)), &error)),
        }
    }
    context.answer(|| table(&rows), || &rows)?;
    let matches: u64 = rows.iter().map(|row| row.matches).sum();
    let Some(first) = rows.iter().find_map(|row| row.first_match.as_ref()) else {
        return Ok(());
    };
    let why = format!("found {}, the first in {first}", counted(matches, "record"));
    let failure = Failure::new("the keys are still stored", why);
    if erasure.step == ErasureStep::Complete {
        return Err(failure.remedy("old files may have been put back: erase the keys again"));
    }
    Err(failure.remedy(format!(
        "wait for the erasure: highwater erase status {id} --wait"
    )))
}

fn row(broker: Option<u32>, found: ErasureCheck) -> Checked {
    Checked {
        broker,
        bytes: found.bytes,
        records: found.records,
        matches: found.matches,
        first_match: found.first_match,
    }
}

fn place(broker: Option<u32>) -> String {
    match broker {
        Some(id) => format!("broker {id}"),
        None => "object storage".to_owned(),
    }
}

fn table(rows: &[Checked]) -> String {
    let mut table = Table::new(["PLACE", "READ", "RECORDS", "MATCHES"]);
    for row in rows {
        table.row([
            &place(row.broker) as &dyn std::fmt::Display,
            &human_bytes(row.bytes),
            &row.records,
            &row.matches,
        ]);
    }
    table.to_string()
}
