//! Which moves stand still. Pure.
//!
//! A new replica may get nothing although its broker is up: it cannot be started, its state
//! machine is stuck, or the broker receives no metadata. Its move waits for an operator, and must
//! not keep others from beginning meanwhile.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_consensus::{FollowerStatus, ReplicaId};
use highwater_storage::RaftIndex;

/// How long a new replica may get nothing before its move stands still.
const STILL_AFTER: Duration = Duration::from_secs(30);

/// What a broker remembers of the learners of the partitions that it leads.
#[derive(Debug, Default)]
pub struct Progress {
    /// Each that is behind and copies no log: its last entry, and since when it has been that.
    behind: BTreeMap<ReplicaId, (RaftIndex, Duration)>,
}

impl Progress {
    /// Takes the followers of all partitions that are led here and moved. `now` counts from any
    /// fixed moment.
    pub fn observe<'a>(
        &mut self,
        followers: impl IntoIterator<Item = &'a FollowerStatus>,
        now: Duration,
    ) {
        let before = std::mem::take(&mut self.behind);
        for follower in followers {
            let keeps_up = follower.is_in_sync && follower.matched > RaftIndex(0);
            if follower.is_learner && !keeps_up && follower.log_copy.is_none() {
                let same = before.get(&follower.replica).copied();
                let same = same.filter(|(matched, _)| *matched == follower.matched);
                let entry = same.unwrap_or((follower.matched, now));
                self.behind.insert(follower.replica, entry);
            }
        }
    }

    /// Whether the move of a partition with these followers stands still.
    #[must_use]
    pub fn stands_still(&self, followers: &[FollowerStatus], now: Duration) -> bool {
        let mut behind = (followers.iter()).filter_map(|it| self.behind.get(&it.replica));
        behind.any(|(_, since)| now.saturating_sub(*since) >= STILL_AFTER)
    }
}

#[cfg(test)]
mod tests {
    use highwater_consensus::LogCopyProgress;

    use super::*;

    fn learner(matched: u64, is_in_sync: bool) -> FollowerStatus {
        FollowerStatus {
            replica: ReplicaId(4),
            matched: RaftIndex(matched),
            is_in_sync,
            committed: RaftIndex(0),
            is_learner: true,
            log_copy: None,
        }
    }

    #[test]
    fn a_move_stands_still_while_its_new_replica_is_behind_and_gets_nothing() {
        let copying = FollowerStatus {
            log_copy: Some(LogCopyProgress {
                done_bytes: 0,
                total_bytes: 0,
            }),
            ..learner(0, false)
        };
        let voter = FollowerStatus {
            is_learner: false,
            ..learner(0, false)
        };
        for (first, later, expected) in [
            (learner(0, true), learner(0, false), true),
            (learner(7, false), learner(7, false), true),
            (learner(7, false), learner(8, false), false),
            (learner(7, true), learner(7, true), false),
            (learner(0, false), copying, false),
            (voter.clone(), voter, false),
        ] {
            let (mut progress, first, later) = (Progress::default(), [first], [later]);
            progress.observe(&first, Duration::ZERO);
            assert!(!progress.stands_still(&first, Duration::ZERO));
            progress.observe(&later, STILL_AFTER);
            let found = progress.stands_still(&later, STILL_AFTER);
            assert_eq!(found, expected, "{first:?} {later:?}");
        }
    }
}
