//! `highwater remote prune`

use clap::Args;
use highwater_client::Pruning;
use highwater_terminal::counted;
use serde_json::json;

use crate::confirm::Consent;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

/// Options of `highwater remote prune`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater remote prune --dry-run")]
pub(crate) struct Options {
    /// Show what would be deleted without deleting it
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    consent: Consent,
}

/// Gives up the older points, and the uploaded records of deleted topics.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let what = "cannot prune the backup";
    let admin = context.connect(what).await?.admin();
    let failed = |error| explain(what, &error);
    let mut pruning = admin.plan_pruning().await.map_err(failed)?;
    if !options.dry_run {
        options
            .consent
            .ask_with_effects(context, what, "prune the backup", &effects(&pruning))?;
        pruning = admin.prune_backup().await.map_err(failed)?;
    }
    let text = || {
        if options.dry_run {
            return effects(&pruning);
        }
        "the backup is pruned; the space is free after about three intervals between restore \
         points\n"
            .to_owned()
    };
    let json = || {
        json!({
            "dropped_points": pruning.dropped_points,
            "topics": pruning.topics,
            "dry_run": options.dry_run,
        })
    };
    context.answer(text, json)
}

fn effects(pruning: &Pruning) -> String {
    let points = counted(pruning.dropped_points, "restore point");
    let mut text =
        format!("pruning deletes:\n  {points}; the newest consistent restore point is kept\n");
    for topic in &pruning.topics {
        text += &format!("  the records of the deleted topic {topic}\n");
    }
    if !pruning.topics.is_empty() {
        text += "the remaining restore points lack those records, so none is consistent \
                 until the next one\n";
    }
    text
}
