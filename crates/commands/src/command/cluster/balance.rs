//! `highwater cluster balance`

use clap::Args;
use highwater_client::{Admin, PlannedMove};
use highwater_terminal::counted;
use serde_json::json;

use super::moves::{self, Planned, planned_table};
use crate::confirm::Consent;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

const WHAT: &str = "cannot balance the cluster";

/// Options of `highwater cluster balance`.
#[derive(Debug, Args)]
#[command(after_help = "\
The cluster balances itself unless balancing is paused, which `cluster info` shows. This command \
balances it now, and exits when the cluster is balanced. Producers and consumers keep working. \
After Ctrl-C or --pause, reassignments in progress still finish; `highwater cluster cancel --all` \
cancels them.

Examples:
  highwater cluster balance --dry-run
  highwater cluster balance")]
pub(crate) struct Options {
    /// Show the planned reassignments without starting them
    #[arg(long)]
    dry_run: bool,

    /// Pause automatic balancing
    #[arg(long, conflicts_with_all = ["dry_run", "resume"])]
    pause: bool,

    /// Resume automatic balancing and the replacement of dead brokers
    #[arg(long, conflicts_with = "dry_run")]
    resume: bool,

    #[command(flatten)]
    consent: Consent,
}

/// Starts moves and waits for them, until no more are planned.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    if options.pause || options.resume {
        return switch(options.resume, context).await;
    }
    let admin = context.connect(WHAT).await?.admin();
    let failed = |error| explain(WHAT, &error);
    let plan = admin.plan_balance().await.map_err(failed)?;
    let mut moved = Vec::new();
    let under_way = admin.reassignments(None).await.map_err(failed)?.len();
    if under_way > 0 {
        let moves = counted(under_way as u64, "move");
        context.note(&format!("{moves} under way: highwater cluster moves"));
    }
    if plan.is_empty() {
        let more = if under_way > 0 { " more" } else { "" };
        context.note(&format!(
            "nothing{more} to move: the cluster is as balanced as its racks and disks allow"
        ));
    } else if options.dry_run {
        context.note("dry run: nothing was changed");
        moved.extend(plan.into_iter().map(Planned::from));
    } else {
        let deed = format!("move {}", counted(plan.len() as u64, "partition"));
        options.consent.ask_of_cluster(context, WHAT, &deed)?;
    }
    if !options.dry_run {
        moved.extend(balance(&admin).await?.into_iter().map(Planned::from));
    }
    context.answer(|| planned_table(&moved), || &moved)
}

/// Begins moves in rounds, and returns them when the last has ended.
async fn balance(admin: &Admin) -> Result<Vec<PlannedMove>, Failure> {
    let (failed, mut moved) = (|error| explain(WHAT, &error), Vec::new());
    loop {
        let begun = admin.balance().await.map_err(failed)?;
        // A partition that is on its way cannot be planned, so the plan is final only without one.
        let is_quiet = admin.reassignments(None).await.map_err(failed)?.is_empty();
        if begun.moves.is_empty() && begun.postponed == 0 && is_quiet {
            return Ok(moved);
        }
        moves::wait(admin, WHAT, &[()], |(), _| true).await?;
        let left = admin.plan_balance().await.map_err(failed)?;
        if left.iter().any(|again| begun.moves.contains(again)) {
            let remedy = "to begin them again: highwater cluster balance";
            return Err(Failure::new(WHAT, "its moves were cancelled").remedy(remedy));
        }
        moved.extend(begun.moves);
    }
}

/// Sets whether the cluster balances itself.
async fn switch(is_on: bool, context: &CommandContext) -> Result<(), Failure> {
    let (what, value) = match is_on {
        true => ("cannot resume balancing", "on"),
        false => ("cannot pause balancing", "off"),
    };
    let admin = context.connect(what).await?.admin();
    let set = [("cluster.balancing", value)];
    let altered = admin.alter_cluster_config(&set, &[]).await;
    altered.map_err(|error| explain(what, &error))?;
    context.note(&format!("balancing is {value}"));
    context.answer(String::new, || json!({"balancing": is_on}))
}
