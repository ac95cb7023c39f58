//! What a recovery does to consumer groups and queues.

use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use highwater_client::{Admin, Error, OfflinePartition};
use highwater_diagnosis::quoted;
use highwater_proto::SortIndirect as _;

use super::apps::Apps;
use super::{is_coordinator, is_unread, some_of};

/// How long the brokers get to answer what only a note depends on.
pub(super) const PATIENCE: Duration = Duration::from_secs(10);
/// Groups or topics that are asked about at once.
pub(super) const AT_ONCE: usize = 16;

/// Which consumer groups may read records again, or be gone.
pub(super) fn older_offsets(lost: &[OfflinePartition]) -> Option<String> {
    let lossy = || (lost.iter()).filter(|lost| is_coordinator(lost) && !lost.is_lossless);
    lossy().next()?;
    let count: usize = lossy().map(|lost| lost.group_count as usize).sum();
    let mut groups = Vec::from_iter(lossy().flat_map(|lost| lost.groups.clone()));
    groups.sort_indirect();
    let gone = "Groups that the kept replicas do not know yet are lost, and start like new \
                ones. So does a share group in a topic that they do not know it to read: with \
                share.auto.offset.reset=latest, start its workers before you add partitions";
    Some(match count {
        _ if lossy().any(is_unread) => {
            format!("any consumer group may lose its latest commits and read records again. {gone}")
        }
        0 => format!(
            "the kept replicas know no consumer group yet, unless a transaction commits \
             its first offsets. {gone}"
        ),
        _ => format!(
            "these consumer groups may lose their latest commits and read records again: {}. \
             {gone}",
            some_of(&groups, count, ", ")
        ),
    })
}

/// Warns of what else a partition's log holds, and loses with its end.
pub(super) fn undone(lost: &[OfflinePartition]) -> Option<String> {
    lost.iter().any(is_cut).then(|| {
        "trims and the progress of queues go back with the records: if the kept replica was \
         behind, trim again, and expect queues to deliver finished jobs again. A deleted queue \
         may be back, and a new group of its name continues it: highwater group seek GROUP --queue"
            .to_owned()
    })
}

/// Whether it continues, but may lose records.
fn is_cut(lost: &OfflinePartition) -> bool {
    !is_coordinator(lost) && lost.is_lossy()
}

/// Warns of groups that have read lost records. New records get those offsets, and would be
/// skipped. Without `are_coordinators_up` it names none.
pub(super) async fn skipped_records(
    admin: &Admin,
    lost: &[OfflinePartition],
    apps: &Apps,
    are_coordinators_up: bool,
) -> Option<String> {
    let cut = Vec::from_iter(lost.iter().filter(|it| is_cut(it)));
    cut.first()?;
    // A seek would undo the reset or restore that such an app needs.
    let is_reset = |group: &str| apps.is_hit_by_any(group, lost);
    let found = match are_coordinators_up {
        true => tokio::time::timeout(PATIENCE, seeks(admin, &cut, is_reset))
            .await
            .ok(),
        false => None,
    };
    let commands = match found {
        Some(Ok(seeks)) if seeks.is_empty() => return None,
        Some(Ok(seeks)) => some_of(&seeks, seeks.len(), "\n  "),
        _ => "echo TOPIC PARTITION OFFSET | highwater group seek GROUP --to-file -".to_owned(),
    };
    Some(format!(
        "new records get the offsets of the lost ones, so a group that has read those would skip \
         them. Stop its members, and set it back to the end of the kept replica after the \
         recovery, unless it is an app that you reset or restore:\n  {commands}"
    ))
}

/// The commands that set back each commit beyond the end of a kept replica.
async fn seeks(
    admin: &Admin,
    cut: &[&OfflinePartition],
    is_left_out: impl Fn(&str) -> bool,
) -> Result<Vec<String>, Error> {
    let of_group = async |id: String| {
        let offsets = admin.committed_offsets(&id).await?;
        let group = quoted(&id);
        let seeks = offsets.iter().filter_map(|(at, offset)| {
            let is_it = |it: &&&OfflinePartition| at.is(&it.topic, it.partition);
            let end = cut.iter().find(is_it)?.survivor.as_ref()?.log_end_offset;
            let place = format!("{} {} {end}", at.topic, at.partition);
            (offset.0 > end)
                .then(|| format!("echo {place} | highwater group seek {group} --to-file -"))
        });
        Ok::<_, Error>(Vec::from_iter(seeks))
    };
    let groups = admin.groups().await?.into_iter();
    let groups = groups.filter(|group| group.committed_partitions > 0 && !is_left_out(&group.id));
    let fetched = stream::iter(groups).map(|group| of_group(group.id));
    fetched.buffered(AT_ONCE).try_concat().await
}
