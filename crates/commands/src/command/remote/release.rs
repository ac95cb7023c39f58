//! `highwater remote release`

use clap::Args;
use highwater_client::Release;
use highwater_terminal::counted;
use serde_json::json;

use super::points;
use crate::confirm::Consent;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

/// Options of `highwater remote release`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater remote release --dry-run
  highwater remote release")]
pub(crate) struct Options {
    /// Show what would be deleted without lifting the deletion freeze
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    consent: Consent,
}

/// Takes an exact point, and ends the hold.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let what = "cannot end the deletion freeze";
    let admin = context.connect(what).await?.admin();
    let failed = |error| explain(what, &error);
    let mut release = admin.plan_release().await.map_err(failed)?;
    if !options.dry_run {
        options.consent.ask_with_effects(
            context,
            what,
            "end the deletion freeze",
            &effects(&release),
        )?;
        if release.hold.is_some() {
            points::take(&admin, what, context).await?;
        }
        release = admin.release_hold().await.map_err(failed)?;
    }
    let text = || {
        if options.dry_run {
            return effects(&release);
        }
        "the deletion freeze has ended\n".to_owned()
    };
    let dropped = release.dropped_points.iter();
    let dropped = dropped.map(|(cluster, count)| json!({"cluster_id": cluster, "points": count}));
    let dropped: Vec<_> = dropped.collect();
    context.answer(text, || {
        json!({
            "hold": release.hold,
            "dropped": dropped,
            "topics": release.topics,
            "dry_run": options.dry_run,
        })
    })
}

fn effects(release: &Release) -> String {
    let mut text = "without the deletion freeze:\n".to_owned();
    if release.hold.as_deref() == Some("restore") {
        text += "  records and offsets expire by their topics' and groups' retention\n";
    }
    for topic in &release.topics {
        text += &format!("  the records of topic {topic} expire by its retention.ms\n");
    }
    if release.hold.is_none() && release.dropped_points.is_empty() && !release.topics.is_empty() {
        return text;
    }
    for (cluster, count) in &release.dropped_points {
        text += &format!(
            "  {} of cluster {cluster} will be deleted\n",
            counted(*count, "restore point")
        );
    }
    text + "  records that no kept restore point has will be deleted from the bucket\n"
}
