//! What a recovery does to consumer groups and queues.

use std::time::Duration;

use highwater_client::OfflinePartition;
use highwater_proto::SortIndirect as _;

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
        "new records get offsets far beyond the lost ones, so consumers continue with them by \
         themselves. Trims and the progress of queues go back with the records: if the kept \
         replica was behind, trim again, and expect queues to deliver finished jobs again. A \
         deleted queue may be back, and a new group of its name continues it"
            .to_owned()
    })
}

/// Whether it continues, but may lose records.
fn is_cut(lost: &OfflinePartition) -> bool {
    !is_coordinator(lost) && lost.is_lossy()
}
