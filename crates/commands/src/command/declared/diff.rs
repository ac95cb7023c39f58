//! `highwater diff`

use clap::Args;

use super::report::{by_topic, summary, text};
use super::sources::Sources;
use super::survey;
use crate::context::CommandContext;
use crate::exit_status::ExitStatus;
use crate::failure::Failure;

/// The error prefix if the whole command fails.
const WHAT: &str = "cannot compare topics";

/// Options of `highwater diff`.
#[derive(Debug, Args)]
#[command(after_help = "\
A file declares the topics that should exist:

  topics:
    - name: orders
      partitions: 12
      replicas: 3
      configs:
        retention.ms: 86400000

Omitted fields stay unchanged. If `configs` is present, it must list every config that the topic \
sets. The exit status is 0 if nothing differs, and 3 otherwise.

Examples:
  highwater diff -f cluster.yaml")]
pub(crate) struct Options {
    #[command(flatten)]
    sources: Sources,
}

/// Shows what `highwater apply` would change.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let declared = options.sources.read(WHAT)?;
    let admin = context.connect(WHAT).await?.admin();
    let plan = survey::find_plan(&options.sources, &admin, &declared, WHAT, context).await?;
    let Some(plan) = plan else {
        return Ok(());
    };
    let topics = by_topic(&plan.steps);
    if topics.is_empty() {
        context.note("no differences");
    } else {
        context.note(&summary(&topics));
        context.end_with(ExitStatus::Different);
    }
    context.answer(|| text(&topics), || &topics)
}
