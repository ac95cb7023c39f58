//! `highwater erase status`

use std::cmp::Ordering;
use std::time::Duration;

use clap::Args;
use futures::future::join_all;
use highwater_client::{Admin, ErasureStatus, ErasureStep};
use highwater_terminal::{Progress, Table, counted, human_bytes};
use jiff::Timestamp;
use serde::Serialize;
use tokio::time::{sleep, timeout};

use super::list_topics;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

const WHAT: &str = "cannot show erasures";
/// The time between two questions while waiting.
const POLL: Duration = Duration::from_millis(500);
/// How long a broker may take to say what it waits for.
const BROKER_PATIENCE: Duration = Duration::from_secs(3);

/// Options of `highwater erase status`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater erase status
  highwater erase status 7 --wait")]
pub(super) struct Options {
    /// Id of an erasure [default: list all]
    id: Option<u64>,
    /// Wait until the erasure is complete
    #[arg(long, requires = "id")]
    wait: bool,
}

/// An erasure, as JSON.
#[derive(Debug, Serialize)]
struct Shown {
    id: u64,
    topics: Vec<String>,
    keys: u64,
    requested: String,
    completed: Option<String>,
    step: &'static str,
    awaited_brokers: Vec<u32>,
    older_points: u64,
    waits_for: Vec<String>,
}

impl From<&ErasureStatus> for Shown {
    fn from(erasure: &ErasureStatus) -> Self {
        Self {
            id: erasure.id,
            topics: erasure.topics.clone(),
            keys: erasure.key_count,
            requested: time(erasure.requested_ms),
            completed: erasure.completed_ms.map(time),
            step: step_name(erasure.step),
            awaited_brokers: erasure.awaited_brokers.clone(),
            older_points: erasure.old_points,
            waits_for: erasure.obstacles.clone(),
        }
    }
}

/// Lists the erasures, or shows one.
pub(super) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let admin = context.connect(WHAT).await?.admin();
    if let Some(id) = options.id {
        return show(&admin, context, id, options.wait).await;
    }
    let all = admin.erasures(None).await;
    let all = all.map_err(|error| explain(WHAT, &error))?;
    let shown = Vec::from_iter(all.iter().map(Shown::from));
    context.answer(|| table(&shown), || &shown)
}

/// Prints an erasure, at once or when it is complete.
pub(super) async fn show(
    admin: &Admin,
    context: &CommandContext,
    id: u64,
    waits: bool,
) -> Result<(), Failure> {
    let progress = Progress::open_ended();
    let mut erasure = describe(admin, id).await?;
    while waits && erasure.step != ErasureStep::Complete {
        progress.draw(activity(&erasure));
        sleep(POLL).await;
        // An erasure outlasts the failures of brokers, and so does the wait.
        if let Ok(newer) = describe(admin, id).await {
            erasure = newer;
        }
    }
    progress.finish();
    context.answer(|| details(&erasure), || Shown::from(&erasure))
}

/// The erasure, with the bytes and the obstacles of all brokers.
pub(super) async fn describe(admin: &Admin, id: u64) -> Result<ErasureStatus, Failure> {
    let failed = |error| explain(WHAT, &error);
    let find = |all: Vec<ErasureStatus>| all.into_iter().find(|erasure| erasure.id == id);
    let Some(mut erasure) = find(admin.erasures(None).await.map_err(failed)?) else {
        return Err(Failure::new(WHAT, format!("there is no erasure {id}"))
            .remedy("list those that you may see: highwater erase status"));
    };
    erasure.read_bytes = 0;
    erasure.obstacles.clear();
    if erasure.step == ErasureStep::Complete {
        return Ok(erasure);
    }
    let brokers = admin.topology(&[]).await.map_err(failed)?.brokers;
    let ask = |id| timeout(BROKER_PATIENCE, admin.erasures(Some(id)));
    let answers = join_all(brokers.iter().map(|broker| ask(broker.id))).await;
    for (broker, answer) in brokers.iter().zip(answers) {
        let id = broker.id;
        let Ok(Ok(all)) = answer else {
            if erasure.awaited_brokers.contains(&id) {
                erasure
                    .obstacles
                    .push(format!("broker {id} does not respond"));
            }
            continue;
        };
        let Some(own) = find(all).filter(|own| own.step == erasure.step) else {
            continue;
        };
        erasure.read_bytes += own.read_bytes;
        for obstacle in own.obstacles {
            let obstacle = match erasure.step {
                ErasureStep::Backups => obstacle,
                _ => format!("broker {id}: {obstacle}"),
            };
            if !erasure.obstacles.contains(&obstacle) {
                erasure.obstacles.push(obstacle);
            }
        }
    }
    Ok(erasure)
}

fn step_name(step: ErasureStep) -> &'static str {
    match step {
        ErasureStep::Rewrite => "logs",
        ErasureStep::Confirm => "disks",
        ErasureStep::Backups => "backups",
        ErasureStep::Complete => "complete",
    }
}

/// What the current step is doing.
fn doing(erasure: &ErasureStatus) -> String {
    let brokers = Vec::from_iter(erasure.awaited_brokers.iter().map(u32::to_string));
    let read = human_bytes(erasure.read_bytes);
    let on_brokers = |verb| format!("{verb} on broker {}; {read} read", brokers.join(", "));
    match erasure.step {
        ErasureStep::Rewrite => on_brokers("rewriting"),
        ErasureStep::Confirm => on_brokers("checking and purging"),
        ErasureStep::Backups if erasure.old_points > 0 => {
            let points = counted(erasure.old_points, "older restore point");
            format!("waiting for {points} to go")
        }
        ErasureStep::Backups => "waiting for garbage collection".to_owned(),
        ErasureStep::Complete => "done".to_owned(),
    }
}

/// One line for the progress bar.
fn activity(erasure: &ErasureStatus) -> String {
    let mut line = format!("{}: {}", step_name(erasure.step), doing(erasure));
    if let Some(obstacle) = erasure.obstacles.first() {
        line += &format!(" ({obstacle})");
    }
    line
}

fn details(erasure: &ErasureStatus) -> String {
    let state = match erasure.completed_ms {
        Some(ms) => format!("complete since {}", time(ms)),
        None => format!("pending since {}", time(erasure.requested_ms)),
    };
    let mut text = format!("erasure {} of {}: {state}\n", erasure.id, subject(erasure));
    for step in [
        ErasureStep::Rewrite,
        ErasureStep::Confirm,
        ErasureStep::Backups,
    ] {
        let state = match step.cmp(&erasure.step) {
            Ordering::Less => "done".to_owned(),
            Ordering::Equal => doing(erasure),
            Ordering::Greater => "not begun".to_owned(),
        };
        text += &format!("{:9}{state}\n", format!("{}:", step_name(step)));
    }
    for obstacle in &erasure.obstacles {
        text += &format!("  {obstacle}\n");
    }
    text
}

fn subject(erasure: &ErasureStatus) -> String {
    if erasure.topics.is_empty() {
        return "removed records".to_owned();
    }
    let keys = counted(erasure.key_count, "key");
    format!("{keys} from {}", list_topics(&erasure.topics))
}

fn table(erasures: &[Shown]) -> String {
    let mut table = Table::new(["ID", "REQUESTED", "STEP", "KEYS", "TOPICS"]);
    for erasure in erasures {
        table.row([
            &erasure.id as &dyn std::fmt::Display,
            &erasure.requested,
            &erasure.step,
            &erasure.keys,
            &list_topics(&erasure.topics),
        ]);
    }
    table.to_string()
}

fn time(ms: i64) -> String {
    format!("{:.0}", Timestamp::from_millisecond(ms).unwrap_or_default())
}
