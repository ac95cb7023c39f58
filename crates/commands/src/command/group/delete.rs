//! `highwater group delete`

use clap::Args;
use highwater_client::{Admin, GroupKind};
use highwater_terminal::{Table, counted};
use serde::Serialize;

use super::app_guard::AppGuard;
use super::kind::note_members;
use super::selection::Selection;
use crate::confirm::Consent;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

/// The error prefix if the whole command fails.
const WHAT: &str = "cannot delete groups";

/// Options of `highwater group delete`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater group delete billing
  highwater group delete --regex 'test-.*' --dry-run")]
pub(crate) struct Options {
    #[command(flatten)]
    selection: Selection,

    /// Show what would be deleted without deleting it
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    consent: Consent,

    #[command(flatten)]
    app_guard: AppGuard,
}

/// A deleted group, as JSON.
#[derive(Debug, Serialize)]
struct Deleted {
    group: String,
    committed_partitions: usize,
    /// Only of a share group.
    #[serde(skip_serializing_if = "Option::is_none")]
    queues: Option<usize>,
}

/// Deletes the groups, each independently.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let admin = context.connect(WHAT).await?.admin();
    let mut doomed = Vec::new();
    for group in options.selection.names(&admin).await? {
        match look_up(&admin, &group, options.app_guard).await {
            Ok(found) => doomed.push(found),
            Err(failure) => context.report(&failure),
        }
    }
    if options.dry_run {
        for found in &doomed {
            note_members(&admin, &found.group, context).await;
        }
        context.note("dry run: nothing was deleted");
        return context.answer(|| text(&doomed), || &doomed);
    }
    if !doomed.is_empty() {
        let deed = deed(&doomed);
        options.consent.ask_of_cluster(context, WHAT, &deed)?;
    }
    let mut deleted = Vec::new();
    for group in doomed {
        match admin.delete_group(&group.group).await {
            Ok(()) => deleted.push(group),
            Err(error) => {
                context.report(&explain(
                    format!("cannot delete group \"{}\"", group.group),
                    &error,
                ));
            }
        }
    }
    context.answer(|| text(&deleted), || &deleted)
}

async fn look_up(admin: &Admin, group: &str, app_guard: AppGuard) -> Result<Deleted, Failure> {
    let what = format!("cannot delete group \"{group}\"");
    let failed = |error| explain(&what, &error);
    let (committed_partitions, queues) = match admin.group(group).await.map_err(failed)?.kind {
        GroupKind::Share => {
            let queues = admin.describe_queues(group).await.map_err(failed)?;
            (0, Some(queues.len()))
        }
        _ => {
            let commits = admin.commits(group).await.map_err(failed)?;
            app_guard.check(&what, group, &commits)?;
            (commits.count(), None)
        }
    };
    Ok(Deleted {
        group: group.to_owned(),
        committed_partitions,
        queues,
    })
}

/// What is lost with these groups.
fn deed(doomed: &[Deleted]) -> String {
    let offsets: usize = doomed.iter().map(|group| group.committed_partitions).sum();
    let queues: usize = doomed.iter().filter_map(|group| group.queues).sum();
    let mut lost = Vec::new();
    if doomed.iter().any(|group| group.queues.is_none()) {
        lost.push(counted(offsets as u64, "committed offset"));
    }
    if doomed.iter().any(|group| group.queues.is_some()) {
        lost.push(counted(queues as u64, "queue"));
    }
    let groups = counted(doomed.len() as u64, "group");
    format!("delete {groups} with {}", lost.join(" and "))
}

fn text(deleted: &[Deleted]) -> String {
    if deleted.is_empty() {
        return String::new();
    }
    let mut table = Table::new(["GROUP", "COMMITTED", "QUEUES"]);
    for group in deleted {
        let queues = (group.queues).map_or("-".to_owned(), |count| count.to_string());
        table.row([&group.group, &group.committed_partitions, &queues]);
    }
    table.to_string()
}
