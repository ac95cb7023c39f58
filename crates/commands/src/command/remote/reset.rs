//! `highwater remote reset`

use clap::Args;
use highwater_client::Admin;
use highwater_terminal::counted;
use serde::Serialize;

use super::points::{self, Shown};
use crate::confirm::Consent;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

/// Options of `highwater remote reset`.
#[derive(Debug, Args)]
#[command(after_help = "\
To use another bucket, first restart all brokers with the new remote.url.

Examples:
  highwater remote reset --dry-run")]
pub(crate) struct Options {
    /// Show the data that exists only in the old bucket, without changing anything
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    consent: Consent,
}

/// A reset, as JSON.
#[derive(Debug, Serialize)]
struct Reset {
    dropped_points: u64,
    evicted: Vec<Evicted>,
    point: Option<Shown>,
    dry_run: bool,
}

/// Records that a partition's leader does not have on its disk, as JSON.
#[derive(Debug, Serialize)]
struct Evicted {
    topic: String,
    partition: u32,
    start_offset: u64,
    end_offset: u64,
}

/// Says what only the old bucket has, begins the backup again, and waits for its first point.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let what = "cannot reset the backup";
    let admin = context.connect(what).await?.admin();
    let failed = |error| explain(what, &error);
    let mut reset = Reset {
        dropped_points: admin.plan_backup_reset().await.map_err(failed)?,
        evicted: evicted(&admin).await.map_err(failed)?,
        point: None,
        dry_run: options.dry_run,
    };
    if options.dry_run {
        return context.answer(|| reset.effects(), || &reset);
    }
    options
        .consent
        .ask_with_effects(context, what, "begin the backup again", &reset.effects())?;
    reset.dropped_points = admin.reset_backup().await.map_err(failed)?;
    let what = "the backup has begun again, but has no restore point yet";
    let mut point = points::take(&admin, what, context).await?;
    if !point.is_exact {
        // A broker may not have found the new bucket in time for the first.
        point = points::take(&admin, what, context).await?;
    }
    let point = Shown::from(point);
    let text = format!("{}\n{}", point.sentence(), point.flaw_lines());
    let is_exact = point.flaws.is_empty() && point.exact;
    reset.point = Some(point);
    context.answer(|| text, || &reset)?;
    if is_exact {
        return Ok(());
    }
    let remedy = if reset.evicted.is_empty() {
        "the brokers go on by themselves: see highwater cluster health"
    } else {
        "copy the objects with the evicted records from the old bucket, or give those records up \
         with highwater topic trim; then: highwater remote backup"
    };
    Err(Failure::new(
        "the backup has begun again",
        "its first restore point is inconsistent",
    )
    .remedy(remedy))
}

async fn evicted(admin: &Admin) -> Result<Vec<Evicted>, highwater_client::Error> {
    let mut all = Vec::new();
    for listed in admin.topics().await? {
        for partition in admin.topic(&listed.name).await?.partitions {
            let Some(remote) = partition.remote else {
                continue;
            };
            if remote.local_start > partition.start {
                all.push(Evicted {
                    topic: listed.name.clone(),
                    partition: partition.partition,
                    start_offset: partition.start.0,
                    end_offset: remote.local_start.0,
                });
            }
        }
    }
    Ok(all)
}

impl Reset {
    fn effects(&self) -> String {
        let points = counted(self.dropped_points, "restore point");
        let mut text = format!(
            "a reset gives up {points}, with the deleted topics and the expired records in them\n"
        );
        if self.evicted.is_empty() {
            return text + "the brokers' disks have all other records\n";
        }
        text +=
            "these records were evicted, and cannot be written again from their leader's disk:\n";
        for it in &self.evicted {
            text += &format!(
                "  offsets {} to {} of partition {} of topic {}\n",
                it.start_offset,
                it.end_offset - 1,
                it.partition,
                it.topic
            );
        }
        text
    }
}
