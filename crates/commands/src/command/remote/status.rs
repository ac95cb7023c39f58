//! `highwater remote status`

use highwater_client::age::{millis, span};
use highwater_client::{GROUPS_TOPIC, RestoreProgress};
use highwater_terminal::{Summary, Table, section};
use serde::Serialize;

use super::points::Shown;
use super::silence::reason;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

/// The state of the backup, as JSON.
#[derive(Debug, Serialize)]
struct Status {
    url: Option<String>,
    in_use: bool,
    point_interval_ms: u64,
    hold: Option<String>,
    points: Vec<Shown>,
    restores: Vec<Restoring>,
}

/// A restore under way, as JSON.
#[derive(Debug, Serialize)]
struct Restoring {
    topic: String,
    point: u64,
    partitions: u32,
    ready_partitions: u32,
}

impl From<RestoreProgress> for Restoring {
    fn from(restore: RestoreProgress) -> Self {
        Self {
            topic: restore.topic,
            point: restore.point,
            partitions: restore.partitions,
            ready_partitions: restore.ready_partitions,
        }
    }
}

/// Shows the state of the backup.
pub(crate) async fn run(context: &CommandContext) -> Result<(), Failure> {
    let what = "cannot describe the backup";
    let admin = context.connect_soon(what).await?.admin();
    let status = admin.backup_status().await;
    let status = status.map_err(|error| explain(what, &error))?;
    let newest_exact = status.points.iter().rposition(|point| point.is_exact);
    let status = Status {
        url: Some(status.url).filter(|url| !url.is_empty()),
        in_use: status.is_in_use,
        point_interval_ms: millis(status.point_interval),
        hold: status.hold,
        points: status.points.into_iter().map(Into::into).collect(),
        restores: status.restores.into_iter().map(Into::into).collect(),
    };
    // The status is the controller's, and looks the same while the bucket is down.
    if status.url.is_some()
        && let Some(why) = reason(&admin).await
    {
        context.note(&format!("warning: {why}"));
    }
    context.answer(|| text(&status, newest_exact), || &status)
}

fn text(status: &Status, newest_exact: Option<usize>) -> String {
    let mut summary = Summary::default();
    match (&status.url, status.in_use) {
        (None, _) => summary.line("bucket", "none: the broker has no remote.url"),
        (Some(url), false) => summary.line("bucket", format!("{url}, not in use yet")),
        (Some(url), true) => summary.line("bucket", url),
    };
    if let (Some(oldest), Some(newest)) = (status.points.first(), status.points.last()) {
        let (count, interval) = (status.points.len(), span(status.point_interval_ms));
        summary.line(
            "points",
            format!("{count} kept, one is taken every {interval}"),
        );
        summary.line("newest", newest.sentence());
        if let Some(exact) = newest_exact.filter(|at| at + 1 < count) {
            summary.line("newest consistent", status.points[exact].sentence());
        }
        summary.line("oldest", oldest.sentence());
    } else if status.in_use {
        summary.line("points", "none yet");
    }
    if let Some(hold) = &status.hold {
        summary.line(
            "freeze",
            format!("{hold}: highwater cluster health says what it means"),
        );
    }
    let unready = status
        .restores
        .iter()
        .filter(|it| it.ready_partitions < it.partitions);
    let mut table = Table::new(["TOPIC", "POINT", "PARTITIONS", "READY"]);
    for it in unready.clone() {
        let name = if it.topic == GROUPS_TOPIC {
            "(groups)"
        } else {
            &it.topic
        };
        table.row([&name, &it.point, &it.partitions, &it.ready_partitions]);
    }
    match unready.count() {
        0 => summary.to_string(),
        _ => format!("{summary}\n{}{table}", section("RESTORES")),
    }
}
