//! `highwater cluster balance`

use clap::Args;
use highwater_terminal::counted;

use super::moves::{self, Planned, planned_table};
use crate::confirm::Consent;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

const WHAT: &str = "cannot balance the cluster";

/// Options of `highwater cluster balance`.
#[derive(Debug, Args)]
#[command(after_help = "\
Producers and consumers continue meanwhile. The command ends when the cluster is balanced. Ctrl-C \
        pauses: the moves
under way finish, and the same command goes on from there. To undo those: highwater cluster cancel \
        --all")]
pub(crate) struct Options {
    /// Show what would move, and move nothing
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    consent: Consent,
}

/// Starts moves and waits for them, until no more are planned.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let admin = context.connect(WHAT).await?.admin();
    let failed = |error| explain(WHAT, &error);
    let plan = admin.plan_balance().await.map_err(failed)?;
    let mut moved = Vec::new();
    if plan.is_empty() {
        context.note("nothing to move: the cluster is as balanced as its racks allow");
    } else if options.dry_run {
        context.note("dry run: nothing was changed");
        moved.extend(plan.into_iter().map(Planned::from));
    } else {
        let deed = format!("move {}", counted(plan.len() as u64, "partition"));
        options.consent.ask_of_cluster(context, WHAT, &deed)?;
    }
    let mut is_done = options.dry_run;
    while !is_done {
        let begun = admin.balance().await.map_err(failed)?;
        // A partition that is on its way cannot be planned, so the plan is final only without one.
        let is_quiet = admin.reassignments(None).await.map_err(failed)?.is_empty();
        is_done = begun.moves.is_empty() && begun.postponed == 0 && is_quiet;
        moved.extend(begun.moves.into_iter().map(Planned::from));
        moves::wait(&admin, WHAT, &[()], |(), _| true).await?;
    }
    context.answer(|| planned_table(&moved), || &moved)
}
