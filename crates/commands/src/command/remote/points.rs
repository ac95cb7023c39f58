//! `highwater remote points`, `clusters` and `backup`

use std::time::Duration;

use clap::Args;
use highwater_client::age::{since, span};
use highwater_client::{Admin, Point, Reason};
use highwater_proto::SortIndirect as _;
use highwater_terminal::{Progress, Table, Time, counted};
use jiff::Timestamp;
use serde::Serialize;

use super::silence::explaining;
use crate::command::cluster::waiting::Waiting;
use crate::context::{CommandContext, PATIENCE};
use crate::explain::explain;
use crate::failure::Failure;

/// How long a point is waited for. The first one uploads all compacted topics.
const POINT_WAIT: Time = Time(Duration::from_mins(30));

/// How long the objects of a new point are looked up.
const CHECK_TIME: Duration = Duration::from_secs(10);

/// Options of `highwater remote points`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater remote points
  highwater remote points --topic orders")]
pub(crate) struct Options {
    /// List the backups of the cluster with this id instead
    #[arg(long, value_name = "UUID")]
    cluster: Option<String>,

    /// List only the backups that contain this topic, with the topic's id and number of records
    #[arg(long, value_name = "TOPIC")]
    topic: Option<String>,
}

/// A point, as JSON.
#[derive(Debug, Serialize)]
pub(super) struct Shown {
    cluster_id: String,
    pub(super) point: u64,
    time: String,
    time_ms: i64,
    pub(super) exact: bool,
    pub(super) flaws: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    topic_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    records: Option<u64>,
}

impl From<Point> for Shown {
    fn from(point: Point) -> Self {
        let time = Timestamp::from_millisecond(point.time_ms).unwrap_or_default();
        Self {
            cluster_id: point.cluster_id,
            point: point.number,
            time: format!("{time:.0}"),
            time_ms: point.time_ms,
            exact: point.is_exact,
            flaws: point.flaws,
            records: point.topic.as_ref().map(|it| it.records),
            topic_id: point.topic.map(|it| it.topic_id),
        }
    }
}

impl Shown {
    fn age(&self) -> String {
        span(since(self.time_ms, Timestamp::now().as_millisecond()))
    }

    /// Its number, its time, and whether it is exact.
    pub(super) fn sentence(&self) -> String {
        let exact = if self.exact {
            "consistent"
        } else {
            "inconsistent"
        };
        format!(
            "restore point {} of {}, {} ago, {exact}",
            self.point,
            self.time,
            self.age()
        )
    }

    /// A line for each of its flaws.
    pub(super) fn flaw_lines(&self) -> String {
        let line = |flaw| format!("restore point {}: {flaw}\n", self.point);
        self.flaws.iter().map(line).collect()
    }
}

/// Lists the points of a cluster.
pub(crate) async fn list(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let what = "cannot list the restore points";
    let admin = context.connect_soon(what).await?.admin();
    let cluster = options.cluster.as_deref();
    let points = async {
        match &options.topic {
            Some(topic) => admin.points_with_topic(cluster, topic).await,
            None => admin.points(cluster).await,
        }
    };
    let points = explaining(&admin, context, (&Progress::hidden(), PATIENCE), points).await;
    let points = points.map_err(|error| explain(what, &error))?;
    if options.topic.is_some() {
        return show_topic(points, context);
    }
    let none =
        "there is no restore point; for those of other clusters: highwater remote clusters\n";
    show(points, none, context)
}

/// Lists the newest point of each cluster.
pub(crate) async fn clusters(context: &CommandContext) -> Result<(), Failure> {
    let what = "cannot list the clusters in the bucket";
    let admin = context.connect_soon(what).await?.admin();
    let points = newest_of_each(&admin, what, context).await?;
    show(
        points,
        "no cluster has a restore point in this bucket\n",
        context,
    )
}

/// The newest point of each cluster in the bucket, the oldest first.
async fn newest_of_each(
    admin: &Admin,
    what: &str,
    context: &CommandContext,
) -> Result<Vec<Point>, Failure> {
    let points = admin.backed_up_clusters();
    let points = explaining(admin, context, (&Progress::hidden(), PATIENCE), points).await;
    let mut points = points.map_err(|error| explain(what, &error))?;
    points.sort_indirect_by_key(|point| point.time_ms);
    Ok(points)
}

/// The id of the only other cluster in the bucket. Among several, the operator must choose: the
/// newest backup may be that of a copy which was made for a test.
pub(super) async fn only_other_cluster(
    admin: &Admin,
    what: &str,
    context: &CommandContext,
) -> Result<String, Failure> {
    let topology = admin.topology(&[]).await;
    let own_id = topology.map_err(|error| explain(what, &error))?.cluster_id;
    let mut points = newest_of_each(admin, what, context).await?;
    points.retain(|point| point.cluster_id != own_id);
    match points.as_slice() {
        [only] => Ok(only.cluster_id.clone()),
        [] => Err(
            Failure::new(what, "the bucket holds no backup of another cluster")
                .remedy("to restore a topic of this cluster: --topic TOPIC")
                .remedy("to restore a lost cluster, start the brokers with its remote.url"),
        ),
        _ => {
            let why = format!("the bucket holds the backups of {} clusters", points.len());
            let mut failure = Failure::new(what, why);
            for point in points.into_iter().rev().map(Shown::from) {
                let id = &point.cluster_id;
                failure = failure.remedy(format!("for {}: --cluster {id}", point.sentence()));
            }
            Err(failure)
        }
    }
}

fn show(points: Vec<Point>, none: &str, context: &CommandContext) -> Result<(), Failure> {
    let points = Vec::from_iter(points.into_iter().map(Shown::from));
    let text = || {
        let mut table = Table::new(["CLUSTER", "POINT", "TIME", "AGE", "CONSISTENT"]);
        for it in &points {
            let exact = if it.exact { "yes" } else { "no" };
            // Only its root knows the time of a point.
            let (time, age) = match it.time_ms {
                0 => ("-", "-".to_owned()),
                _ => (&*it.time, it.age()),
            };
            table.row([&it.cluster_id, &it.point, &time, &age, &exact]);
        }
        let flaws = String::from_iter(points.iter().map(Shown::flaw_lines));
        match points.is_empty() {
            true => none.to_owned(),
            false => format!("{table}{flaws}"),
        }
    };
    context.answer(text, || &points)
}

fn show_topic(points: Vec<Point>, context: &CommandContext) -> Result<(), Failure> {
    let points: Vec<_> = points.into_iter().map(Shown::from).collect();
    let text = || {
        if points.is_empty() {
            return "no restore point has a topic of that name\n".to_owned();
        }
        let mut table = Table::new(["POINT", "TIME", "AGE", "CONSISTENT", "TOPIC ID", "RECORDS"]);
        for it in &points {
            let exact = if it.exact { "yes" } else { "no" };
            let topic_id = it.topic_id.as_deref().unwrap_or("-");
            let records = it.records.unwrap_or(0);
            table.row([&it.point, &it.time, &it.age(), &exact, &topic_id, &records]);
        }
        table.to_string()
    };
    context.answer(text, || &points)
}

/// Looks up the objects of a point for a while. Returns what the bucket lacks, which the brokers
/// then write again.
async fn find_loss(admin: &Admin, point: &Point, context: &CommandContext) -> Option<String> {
    let mut lost = 0;
    let verifying = admin.verify_point(None, Some(point.number), false, |so_far| {
        lost = so_far.lost.len() as u64;
    });
    match tokio::time::timeout(CHECK_TIME, verifying).await {
        Ok(Err(error)) if error.reason() == Reason::DataLoss => return Some(error.to_string()),
        Ok(Ok(_)) => {}
        // It was dropped already, which happens only if very few points are kept.
        Ok(Err(error)) if error.reason() == Reason::PolicyViolation => {}
        Ok(Err(_)) | Err(_) => {
            context.note("not all objects were looked up: highwater remote verify checks the rest");
        }
    }
    (lost > 0).then(|| format!("the bucket has lost {}", counted(lost, "object")))
}

/// Takes a point and checks it. If objects are lost, it takes another one after their repair.
pub(crate) async fn backup(context: &CommandContext) -> Result<(), Failure> {
    let what = "cannot take a restore point";
    let admin = context.connect(what).await?.admin();
    let mut point = take(&admin, what, context).await?;
    if point.is_exact
        && let Some(loss) = find_loss(&admin, &point, context).await
    {
        context.note(&format!(
            "warning: {loss}; the brokers write again what their disks have"
        ));
        point = take(&admin, what, context).await?;
        if point.is_exact
            && let Some(loss) = find_loss(&admin, &point, context).await
        {
            point.is_exact = false;
            point.flaws.push(loss);
        }
    }
    let point = Shown::from(point);
    context.answer(
        || format!("{}\n{}", point.sentence(), point.flaw_lines()),
        || &point,
    )?;
    match point.exact {
        true => Ok(()),
        false => Err(Failure::new(
            "the restore point is inconsistent",
            "it lacks something, or may tear transactions",
        )
        .remedy("see highwater cluster health, and try again")),
    }
}

/// Has a point taken, and waits for it.
pub(super) async fn take(
    admin: &Admin,
    what: &str,
    context: &CommandContext,
) -> Result<Point, Failure> {
    let failed = |error| explain(what, &error);
    let after = admin.request_point().await.map_err(failed)?;
    let ask = async || {
        let points = admin.backup_status().await.map_err(failed)?.points;
        Ok(points.into_iter().rfind(|point| point.number > after))
    };
    let slow = "the restore point is being written; if that lasts, see highwater cluster health";
    let lack = |found: &Option<Point>| found.is_none().then(|| slow.to_owned());
    let waiting = Waiting::at_most(POINT_WAIT).quiet_for(PATIENCE * 3);
    let found = waiting.until(context, ask, lack).await?;
    let point = found.ok_or_else(|| Failure::new(what, slow))?;
    // Only the bucket knows why it is not exact.
    let listed = match point.is_exact {
        true => Vec::new(),
        false => admin.points(None).await.unwrap_or_default(),
    };
    Ok(listed
        .into_iter()
        .find(|it| it.number == point.number)
        .unwrap_or(point))
}
