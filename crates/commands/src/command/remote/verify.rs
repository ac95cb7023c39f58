//! `highwater remote verify`

use std::time::Duration;

use clap::Args;
use highwater_client::{LostRecords, VerifiedPoint};
use highwater_terminal::{Progress, counted, human_bytes};
use serde::Serialize;

use super::points::Shown;
use super::silence::explaining;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

/// A broker answers after three seconds of work, so it is silent for longer only if it is stuck.
const SILENCE: Duration = Duration::from_secs(5);

/// Options of `highwater remote verify`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater remote verify
  highwater remote verify --point 42 --read")]
pub(crate) struct Options {
    /// Number of the backup [default: the newest]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..))]
    point: Option<u64>,

    /// Verify a backup of the cluster with this id instead
    #[arg(long, value_name = "UUID")]
    cluster: Option<String>,

    /// Read and check every byte, not only the end of each object
    #[arg(long)]
    read: bool,
}

/// What was checked, as JSON.
#[derive(Debug, Serialize)]
struct Verified {
    #[serde(flatten)]
    point: Shown,
    objects: u64,
    bytes: u64,
    lost: Vec<Lost>,
}

/// A lost object, as JSON.
#[derive(Debug, Serialize)]
struct Lost {
    topic: String,
    partition: u32,
    start_offset: u64,
    end_offset: u64,
    path: String,
    reason: String,
}

impl From<LostRecords> for Lost {
    fn from(lost: LostRecords) -> Self {
        Self {
            topic: lost.topic,
            partition: lost.partition,
            start_offset: lost.start_offset,
            end_offset: lost.end_offset,
            path: lost.path,
            reason: lost.reason,
        }
    }
}

/// Has a broker check the objects of a point.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let what = "cannot verify the backup";
    let admin = context.connect(what).await?.admin();
    let progress = Progress::open_ended();
    let mut number = None::<u64>;
    let show = |so_far: &VerifiedPoint| {
        let now = so_far.point.number;
        if let Some(dropped) = number.replace(now).filter(|last| *last != now) {
            let note = format!(
                "restore point {dropped} was dropped: the rest is checked in restore point {now}"
            );
            progress.aside(|| context.note(&note));
        }
        progress.advance(so_far.objects - progress.position());
        progress.draw(format!("objects with {}", human_bytes(so_far.bytes)));
    };
    let cluster = options.cluster.as_deref();
    let verifying = admin.verify_point(cluster, options.point, options.read, show);
    let done = explaining(&admin, context, (&progress, SILENCE), verifying).await;
    progress.finish();
    let done = done.map_err(|error| explain(what, &error))?;
    let verified = Verified {
        point: done.point.into(),
        objects: done.objects,
        bytes: done.bytes,
        lost: done.lost.into_iter().map(Into::into).collect(),
    };
    context.answer(|| text(&verified, options.read), || &verified)?;
    match verified.lost.len() as u64 {
        0 => Ok(()),
        count => Err(Failure::new(
            "the backup is corrupt",
            format!("it lacks {}", counted(count, "object")),
        )
        .remedy(
            "turn off any lifecycle rule. The brokers write again what their disks have, and \
             highwater remote backup waits for that. Bring the rest back from an earlier version \
             or a copy",
        )),
    }
}

fn text(verified: &Verified, has_read: bool) -> String {
    let mut text = format!(
        "{}\n{}",
        verified.point.sentence(),
        verified.point.flaw_lines()
    );
    for it in &verified.lost {
        text += &format!(
            "lost: offsets {} to {} of partition {} of topic {}, in {}: {}\n",
            it.start_offset,
            it.end_offset.saturating_sub(1),
            it.partition,
            it.topic,
            it.path,
            it.reason
        );
    }
    let (objects, bytes) = (
        counted(verified.objects, "chunk"),
        human_bytes(verified.bytes),
    );
    let how = if has_read { "read" } else { "looked up" };
    format!(
        "{text}{how} {objects} with {bytes}: {} lost\n",
        verified.lost.len()
    )
}
