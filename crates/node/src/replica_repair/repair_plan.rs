//! Chooses the repair for each kind of replica failure. Pure logic.
//!
//! A replica with damaged data or a failed log must never vote: it would vouch for records that it
//! does not hold. If the rest of its group is available, a replica with a new id replaces it on the
//! same broker and copies the others' data. This is requested only while a majority without it has
//! a leader, so at most a minority is ever abandoned. That majority also decides the change,
//! regardless of this broker's view.

use highwater_consensus::FailureKind;

/// What is known of a replica here that failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Case {
    pub(super) failure_kind: FailureKind,
    /// Replicas of the partition, including this one.
    pub(super) replicas: usize,
    /// Whether the replicas of the partition are being changed.
    pub(super) is_changing: bool,
    /// The other replicas that are in sync with a live leader; `None` without such a leader.
    pub(super) keep_up_elsewhere: Option<usize>,
}

/// The repair for a failed replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RepairPlan {
    /// A new replica takes its place.
    Rebuild,
    /// A reassignment is under way. It is either the rebuild itself, or must finish before the
    /// rebuild can begin.
    AwaitChange,
    /// The others have no majority that could rebuild it.
    AwaitMajority,
    /// No other replica has the data: an operator must accept the loss.
    AcceptLoss,
    /// The disk rejects writes, so no replica can be rebuilt on it.
    ReplaceDisk,
    /// A new replica would fail as well: an operator must investigate.
    Investigate,
}

impl Case {
    /// The repair to make; `None` if none is needed.
    pub(super) fn repair_plan(self) -> Option<RepairPlan> {
        match self.failure_kind {
            FailureKind::Stopped => return None,
            FailureKind::DirectoryFailed => return Some(RepairPlan::ReplaceDisk),
            FailureKind::Stuck => return Some(RepairPlan::Investigate),
            FailureKind::Damaged | FailureKind::LogFailed => {}
        }
        Some(if self.replicas < 2 {
            RepairPlan::AcceptLoss
        } else if self.is_changing {
            RepairPlan::AwaitChange
        } else if self
            .keep_up_elsewhere
            .is_some_and(|others| others * 2 > self.replicas)
        {
            RepairPlan::Rebuild
        } else {
            RepairPlan::AwaitMajority
        })
    }
}

/// Whether a move that waits for a replica with this failure is undone. A disk that failed a log
/// may fail the next one too, so that is done only at the times at which it `may_retry`.
pub(super) fn undoes_move(failure_kind: FailureKind, may_retry: bool) -> bool {
    failure_kind == FailureKind::Damaged || failure_kind == FailureKind::LogFailed && may_retry
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const DAMAGED: Case = Case {
        failure_kind: FailureKind::Damaged,
        replicas: 3,
        is_changing: false,
        keep_up_elsewhere: Some(2),
    };

    #[test]
    fn a_damaged_replica_is_rebuilt_where_a_majority_goes_on_without_it() {
        assert_eq!(DAMAGED.repair_plan(), Some(RepairPlan::Rebuild));
        let log_failed = Case {
            failure_kind: FailureKind::LogFailed,
            ..DAMAGED
        };
        assert_eq!(log_failed.repair_plan(), Some(RepairPlan::Rebuild));
        for keep_up_elsewhere in [None, Some(0), Some(1)] {
            let case = Case {
                keep_up_elsewhere,
                ..DAMAGED
            };
            assert_eq!(case.repair_plan(), Some(RepairPlan::AwaitMajority));
        }
    }

    #[test]
    fn one_of_two_is_not_given_up_because_the_other_is_no_majority() {
        let pair = Case {
            replicas: 2,
            keep_up_elsewhere: Some(1),
            ..DAMAGED
        };
        assert_eq!(pair.repair_plan(), Some(RepairPlan::AwaitMajority));
    }

    #[test]
    fn nobody_is_rebuilt_twice_at_a_time() {
        let changing = Case {
            is_changing: true,
            ..DAMAGED
        };
        assert_eq!(changing.repair_plan(), Some(RepairPlan::AwaitChange));
    }

    #[test]
    fn what_nobody_else_holds_is_for_a_person_to_give_up() {
        let alone = Case {
            replicas: 1,
            keep_up_elsewhere: None,
            ..DAMAGED
        };
        assert_eq!(alone.repair_plan(), Some(RepairPlan::AcceptLoss));
    }

    #[test]
    fn a_new_replica_helps_neither_a_dead_disk_nor_rules_that_fail_everywhere() {
        let repair_plan = |failure_kind| {
            Case {
                failure_kind,
                ..DAMAGED
            }
            .repair_plan()
        };
        assert_eq!(
            repair_plan(FailureKind::DirectoryFailed),
            Some(RepairPlan::ReplaceDisk)
        );
        assert_eq!(
            repair_plan(FailureKind::Stuck),
            Some(RepairPlan::Investigate)
        );
        assert_eq!(repair_plan(FailureKind::Stopped), None);
    }

    #[test]
    fn a_move_is_undone_for_damage_at_once_and_for_a_failed_log_now_and_then() {
        let undoes = |kind| [false, true].map(|may_retry| undoes_move(kind, may_retry));
        assert_eq!(undoes(FailureKind::Damaged), [true, true]);
        assert_eq!(undoes(FailureKind::LogFailed), [false, true]);
        assert_eq!(undoes(FailureKind::Stuck), [false, false]);
    }

    proptest! {
        /// In every case, a replica is abandoned only if the others form a majority with a leader,
        /// and no other replica is abandoned with it.
        #[test]
        fn at_most_a_minority_is_given_up(
            replicas in 1..8_usize,
            is_changing: bool,
            keep_up_elsewhere in proptest::option::of(0..7_usize),
        ) {
            let case = Case { replicas, is_changing, keep_up_elsewhere, ..DAMAGED };
            if case.repair_plan() == Some(RepairPlan::Rebuild) {
                prop_assert!(!is_changing);
                prop_assert!(keep_up_elsewhere.is_some_and(|others| others > replicas / 2));
            }
        }
    }
}
