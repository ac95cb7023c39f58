//! Warns of moves that a user asks for and that leave too little room on a disk.

use std::collections::BTreeMap;

use highwater_client::{Admin, PlannedMove};
use highwater_proto::task::join_all;
use highwater_terminal::human_bytes;

use crate::context::CommandContext;

/// A disk should keep one in so many bytes of the space for logs free.
const SPARE: u64 = 10;

/// Warns of each broker that these moves of one topic would fill. Says nothing of what the user may
/// not see or no broker tells.
pub(crate) async fn note_full_disks(
    admin: &Admin,
    context: &CommandContext,
    moves: &[PlannedMove],
) {
    let Some(copying) = moves.iter().find(|it| added(it).next().is_some()) else {
        return;
    };
    let names = [copying.topic.clone()];
    let Ok((topic, topology)) = futures::try_join!(admin.topic(&names[0]), admin.topology(&names))
    else {
        return;
    };
    let mut coming = BTreeMap::<u32, u64>::new();
    for planned in moves {
        let partition = topic.partitions.get(planned.partition as usize);
        for broker in added(planned) {
            *coming.entry(broker).or_default() += partition.map_or(0, |it| it.log_bytes);
        }
    }
    let takers = (topology.brokers.iter()).filter(|it| it.is_up && coming.contains_key(&it.id));
    let statuses = join_all(takers.map(|broker| admin.broker_status(broker))).await;
    for status in statuses.into_iter().flatten() {
        let coming = coming.get(&status.id).copied().unwrap_or(0);
        let is_full = status.cluster.full_disk().is_some();
        if is_full || fills(coming, status.log_bytes, status.free_bytes) {
            context.note(&format!(
                "warning: broker {} gets {} of topic \"{}\" and has {} free: a full disk takes no \
                 records, and a move to it waits. To undo moves: highwater cluster cancel {2}",
                status.id,
                human_bytes(coming),
                topic.name,
                human_bytes(status.free_bytes),
            ));
        }
    }
}

fn added(planned: &PlannedMove) -> impl Iterator<Item = u32> {
    let to = planned.to.iter().copied();
    to.filter(|broker| !planned.from.contains(broker))
}

fn fills(coming_bytes: u64, log_bytes: u64, free_bytes: u64) -> bool {
    free_bytes.saturating_sub(coming_bytes) <= log_bytes.saturating_add(free_bytes) / SPARE
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_fills_a_disk_if_it_leaves_a_tenth_or_less() {
        let filled = [0, 399, 400, 9_000].map(|coming| fills(coming, 500, 500));
        assert_eq!(filled, [false, false, true, true]);
        assert!(fills(0, 0, 0));
    }
}
