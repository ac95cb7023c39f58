//! `highwater cluster scrub`

use clap::Args;
use highwater_client::{DamagedRange, ScrubReport};
use highwater_proto::task::join_all;
use highwater_terminal::{Table, counted, human_bytes};
use serde::Serialize;
use tokio::time::timeout;

use crate::context::{CommandContext, PATIENCE};
use crate::explain::explain;
use crate::failure::Failure;

/// Options of `highwater cluster scrub`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater cluster scrub
  highwater cluster scrub orders --broker 2")]
pub(crate) struct Options {
    /// Verify only the replicas of this topic
    #[arg(value_name = "TOPIC")]
    topic: Option<String>,

    /// Verify only the replicas on this broker
    #[arg(long, value_name = "BROKER")]
    broker: Option<u32>,
}

/// What one broker has read, as JSON.
#[derive(Debug, Serialize)]
struct Scrubbed {
    broker: u32,
    replicas: u64,
    bytes: u64,
    damaged: Vec<Damaged>,
}

/// A damaged range, as JSON.
#[derive(Debug, Serialize)]
struct Damaged {
    topic: String,
    partition: u32,
    start_offset: u64,
    end_offset: u64,
    reason: String,
}

impl From<DamagedRange> for Damaged {
    fn from(range: DamagedRange) -> Self {
        Self {
            topic: range.topic,
            partition: range.partition,
            start_offset: range.start_offset,
            end_offset: range.end_offset,
            reason: range.reason,
        }
    }
}

/// Has the brokers verify what they store, all at the same time.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let what = "cannot scrub";
    let admin = context.connect(what).await?.admin();
    let brokers: Vec<u32> = match options.broker {
        Some(broker) => vec![broker],
        None => {
            let brokers = context.overview(&admin, what).await?.brokers;
            brokers.iter().map(|broker| broker.id).collect()
        }
    };
    let topic = options.topic.as_deref();
    let reports = join_all(brokers.iter().map(|at| admin.scrub(*at, topic, None))).await;
    let mut rows = Vec::new();
    for (broker, report) in brokers.into_iter().zip(reports) {
        match report {
            Ok(report) => rows.push(row(broker, report)),
            Err(error) => context.report(&explain(format!("{what} broker {broker}"), &error)),
        }
    }
    context.answer(|| text(&rows), || &rows)?;
    let status = timeout(PATIENCE, admin.backup_status()).await;
    if matches!(status, Ok(Ok(status)) if status.is_in_use) {
        context.note("evicted records were not read: highwater remote verify --read checks them");
    }
    match rows.iter().map(|row| row.damaged.len() as u64).sum::<u64>() {
        0 => Ok(()),
        count => {
            let why = format!("{} cannot be read", counted(count, "range"));
            Err(Failure::new("stored data is corrupt", why).remedy(
                "brokers repair them from other replicas: run highwater cluster health to see \
                 what is left, and check the disks",
            ))
        }
    }
}

fn row(broker: u32, report: ScrubReport) -> Scrubbed {
    Scrubbed {
        broker,
        replicas: report.replicas,
        bytes: report.bytes,
        damaged: report.damaged.into_iter().map(Into::into).collect(),
    }
}

fn text(rows: &[Scrubbed]) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let mut table = Table::new(["BROKER", "REPLICAS", "READ", "CORRUPT"]);
    let mut ranges = String::new();
    for row in rows {
        table.row([
            &row.broker as &dyn std::fmt::Display,
            &row.replicas,
            &human_bytes(row.bytes),
            &row.damaged.len(),
        ]);
        for range in &row.damaged {
            ranges += &format!(
                "broker {}, partition {} of topic {}: {}\n",
                row.broker, range.partition, range.topic, range.reason
            );
        }
    }
    format!("{table}{ranges}")
}
