//! `highwater cluster slowlog`

use std::cmp::Reverse;
use std::time::Duration;

use clap::Args;
use highwater_client::{Admin, BrokerDescription, Silence, SlowOperation, question};
use highwater_proto::SortIndirect as _;
use highwater_proto::task::join_all;
use highwater_terminal::{Table, Time};
use jiff::Timestamp;
use serde::Serialize;

use super::answers;
use crate::context::CommandContext;
use crate::failure::Failure;

/// How far back `topic explain` looks for a stall.
const RECENT: Duration = Duration::from_mins(5);
/// The shortest stall that it mentions.
const STALL_MS: u128 = 100;
/// The kinds of operations that hold up all writes.
const STALLS: [&str; 5] = ["queue", "turn", "journal", "journal_full", "pause"];

/// Options of `highwater cluster slowlog`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater cluster slowlog --last 10m -n 5")]
pub(crate) struct Options {
    /// How far to look back
    #[arg(long, value_name = "TIME", default_value = "1h")]
    last: Time,

    /// Show only the slowest N entries
    #[arg(short = 'n', long, value_name = "N", default_value_t = 30)]
    count: usize,
}

/// A slow operation, as JSON.
#[derive(Debug, Serialize)]
pub(super) struct Entry {
    broker: u32,
    started: String,
    duration_ms: u128,
    kind: String,
    detail: String,
}

/// Lists the slowest operations of all brokers in the order in which they began.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let what = "cannot list slow operations";
    let admin = context.connect_soon(what).await?.admin();
    let brokers = context.overview(&admin, what).await?.brokers;
    let asked = brokers.iter().map(|one| ask(&admin, one, options.last.0));
    let mut entries = answers::join(context, what, &brokers, join_all(asked).await)?;
    entries.sort_indirect_by_key(|entry| Reverse(entry.duration_ms));
    let is_any = !entries.is_empty();
    entries.truncate(options.count);
    entries.sort_indirect_by(|one, other| one.started.cmp(&other.started));
    let text = || match is_any {
        true => table(&entries),
        false => "no finished operation took 5 ms or longer\n".to_owned(),
    };
    context.answer(text, || &entries)
}

/// A sentence on the longest recent stall of any broker that answers, if there was one.
pub(crate) async fn recent_stall(admin: &Admin) -> Option<String> {
    let brokers = admin.topology(&[]).await.ok()?.brokers;
    let alive = brokers.iter().filter(|broker| broker.is_up);
    let answers = join_all(alive.map(|broker| ask(admin, broker, RECENT))).await;
    let is_stall = |entry: &Entry| STALLS.contains(&&*entry.kind);
    let entries = answers.into_iter().flatten().flatten();
    let longest = entries
        .filter(is_stall)
        .max_by_key(|entry| entry.duration_ms)?;
    (longest.duration_ms >= STALL_MS).then(|| {
        format!(
            "broker {} stalled for {} ms at {} ({}); see `highwater cluster slowlog`",
            longest.broker, longest.duration_ms, longest.started, longest.kind
        )
    })
}

pub(super) async fn ask(
    admin: &Admin,
    broker: &BrokerDescription,
    last: Duration,
) -> Result<Vec<Entry>, Silence> {
    let mut found = question::ask(broker, admin.slow_operations(broker.id, 0)).await?;
    found.retain(|operation| {
        let ended = operation.started + operation.duration;
        ended.elapsed().unwrap_or_default() <= last
    });
    let entry = |operation: SlowOperation| Entry {
        broker: broker.id,
        started: format!(
            "{:.3}",
            Timestamp::try_from(operation.started).unwrap_or_default()
        ),
        duration_ms: operation.duration.as_millis(),
        kind: operation.kind,
        detail: operation.detail,
    };
    Ok(found.into_iter().map(entry).collect())
}

fn table(entries: &[Entry]) -> String {
    let mut table = Table::new(["STARTED", "BROKER", "TOOK", "KIND", "DETAIL"]);
    for entry in entries {
        let took = format!("{} ms", entry.duration_ms);
        table.row([
            &entry.started,
            &entry.broker,
            &took,
            &entry.kind,
            &entry.detail,
        ]);
    }
    table.to_string()
}
