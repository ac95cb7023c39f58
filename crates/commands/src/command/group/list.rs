//! `highwater group list`

use std::time::Duration;

use clap::Args;
use highwater_client::{Admin, CoordinatedGroups, GroupKind, GroupSummary, Reason, question};
use highwater_proto::SortIndirect as _;
use highwater_proto::task::join_all;
use highwater_terminal::{Table, counted, near_names};
use tokio::time::timeout;

use super::selection::OptionalSelection;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

/// The timeout for the whole list. The first request for groups has to wait until their
/// coordinators are created and elected.
const COORDINATOR_PATIENCE: Duration = Duration::from_secs(6);
/// A broker looks for leaders for two seconds before it says that there are none.
const ANSWER_PATIENCE: Duration = Duration::from_secs(3);

/// Options of `highwater group list`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater group list
  highwater group list --regex 'billing-.*'")]
pub(crate) struct Options {
    #[command(flatten)]
    selection: OptionalSelection,
}

/// Lists all groups, or the selected ones.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    const WHAT: &str = "cannot list groups";
    let admin = context.connect(WHAT).await?.admin();
    let mut groups = groups(&admin, WHAT, context).await?;
    if let Some(selection) = options.selection.into_selection() {
        let known: Vec<&str> = groups.iter().map(|group| group.id.as_str()).collect();
        for id in selection.unknown(&known) {
            context.report(&unknown_group(id, &known));
        }
        let selected = selection.select(known)?;
        let selected: Vec<String> = selected.into_iter().map(str::to_owned).collect();
        groups.retain(|group| selected.contains(&group.id));
    }
    context.answer(|| text(&groups), || &groups)
}

/// All groups. If some coordinators are unavailable, returns the other groups and reports a
/// failure.
async fn groups(
    admin: &Admin,
    what: &str,
    context: &CommandContext,
) -> Result<Vec<GroupSummary>, Failure> {
    match timeout(COORDINATOR_PATIENCE, admin.groups()).await {
        Ok(Ok(groups)) => return Ok(groups),
        Ok(Err(error)) if !error.is_retriable() => {
            return Err(explain(what, &error));
        }
        Ok(Err(_)) | Err(_) => {}
    }
    let brokers = admin.topology(&[]).await;
    let brokers = brokers.map_err(|error| explain(what, &error))?.brokers;
    let asked = brokers
        .iter()
        .map(|broker| question::ask_within(ANSWER_PATIENCE, broker, admin.groups_on(broker)));
    let answers: Vec<_> = join_all(asked).await.into_iter().flatten().collect();
    let (groups, missing) = combined(answers);
    let why = match missing {
        Some(0) => return Ok(groups),
        Some(missing) => format!(
            "the groups of {} are missing: no reachable broker leads them",
            counted(missing as u64, "coordinator")
        ),
        None => "no broker responded to the request for groups".to_owned(),
    };
    context.report(
        &Failure::new("cannot list all groups", why)
            .because(Reason::CoordinatorNotAvailable)
            .remedy("see which brokers are down: highwater cluster health"),
    );
    Ok(groups)
}

/// The groups that the brokers coordinate, and the number of coordinators that none of them leads;
/// `None` if no broker answered.
fn combined(answers: Vec<CoordinatedGroups>) -> (Vec<GroupSummary>, Option<usize>) {
    let shares = answers
        .iter()
        .map(|answer| answer.other_coordinators.clone());
    let missing = shares.reduce(|one, other| &one & &other);
    let mut groups: Vec<_> = answers
        .into_iter()
        .flat_map(|answer| answer.groups)
        .collect();
    groups.sort_indirect_by(|a, b| a.id.cmp(&b.id));
    groups.dedup_by(|a, b| a.id == b.id);
    (groups, missing.map(|missing| missing.len()))
}

fn unknown_group(id: &str, known: &[&str]) -> Failure {
    let failure = Failure::new(
        format!("cannot list group \"{id}\""),
        "there is no such group",
    );
    let near = near_names(id, known.iter().copied());
    if near.is_empty() {
        failure
    } else {
        failure.remedy(format!("did you mean {}?", near.join(" or ")))
    }
}

fn text(groups: &[GroupSummary]) -> String {
    let mut table = Table::new(["GROUP", "STATE", "MEMBERS", "COMMITTED", "KIND", "QUEUES"]);
    for group in groups {
        let queues = match group.kind {
            GroupKind::Share => group.queues.to_string(),
            _ => "-".to_owned(),
        };
        table.row([
            &group.id,
            &group.state.name(),
            &group.members,
            &group.committed_partitions,
            &group.kind.name(),
            &queues,
        ]);
    }
    table.to_string()
}

#[cfg(test)]
mod tests {
    use highwater_proto::v1::ListedGroup;
    use highwater_proto::wire::Wire;

    use super::*;

    fn answer(groups: &[&str], elsewhere: &[u32]) -> CoordinatedGroups {
        let groups = groups.iter().map(|id| ListedGroup {
            group_id: (*id).to_owned(),
            ..ListedGroup::default()
        });
        let mut answer = CoordinatedGroups::default();
        answer.groups = Wire::decode(groups.collect::<Vec<_>>()).unwrap();
        answer.other_coordinators.extend(elsewhere);
        answer
    }

    #[test]
    fn what_no_broker_coordinates_is_missing() {
        let answers = vec![answer(&["b"], &[1, 2, 3]), answer(&["c", "a"], &[0, 2])];
        let (groups, missing) = combined(answers);
        let ids: Vec<_> = groups.into_iter().map(|group| group.id).collect();
        assert_eq!(
            (ids, missing),
            (vec!["a".into(), "b".into(), "c".into()], Some(1))
        );
        assert_eq!(combined(Vec::new()).1, None);
    }
}
