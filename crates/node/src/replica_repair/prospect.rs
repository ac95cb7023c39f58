//! Judges what becomes of damaged ranges that could not be fetched. Pure logic.

use highwater_net::health::Prospect;
use highwater_proto::BrokerId;

use super::repair_plan::Case;
use super::repair_plan::RepairPlan;

/// What was learned of another replica when it was asked for a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// Its broker did not answer.
    Unreachable,
    /// It knows of no damage, and has the range or keeps up with its leader.
    Whole,
    /// It is behind, or damaged in another place.
    Partial,
    /// It is damaged in the same place.
    Damaged,
}

/// The prospect of a replica in `case`, given the other replicas.
pub(super) fn prospect(case: Case, sources: &[(BrokerId, Source)]) -> Prospect {
    let brokers = |wanted: Source| -> Vec<_> {
        let such = sources.iter().filter(|(_, source)| *source == wanted);
        such.map(|(broker, _)| *broker).collect()
    };
    if brokers(Source::Whole).is_empty() {
        let partial = brokers(Source::Partial);
        return match brokers(Source::Unreachable) {
            _ if sources.is_empty() => Prospect::Alone,
            _ if case.replicas < 2 => Prospect::AloneAndMoving,
            away if !away.is_empty() => Prospect::AwaitBrokers(away),
            _ if partial.is_empty() => Prospect::NoSource,
            _ => Prospect::Scattered(partial),
        };
    }
    match case.repair_plan() {
        Some(RepairPlan::Rebuild) => Prospect::Rebuild,
        _ if case.is_changing => Prospect::AwaitChange,
        _ if case.replicas < 3 => Prospect::NeedsThirdReplica,
        _ => Prospect::AwaitMajority,
    }
}

#[cfg(test)]
mod tests {
    use highwater_consensus::FailureKind;

    use super::Source::{Damaged, Partial, Unreachable, Whole};
    use super::*;

    #[test]
    fn a_replica_is_given_up_only_for_a_whole_one_and_what_is_stuck_is_told_as_such() {
        let away = Prospect::AwaitBrokers(vec![BrokerId(3)]);
        let scattered = Prospect::Scattered(vec![BrokerId(3)]);
        let rows: [(&[Source], bool, usize, Prospect); 8] = [
            (&[Whole, Partial], false, 2, Prospect::Rebuild),
            (&[Whole, Partial], true, 2, Prospect::AwaitChange),
            (&[Whole, Unreachable], false, 1, Prospect::AwaitMajority),
            (&[Whole], false, 1, Prospect::NeedsThirdReplica),
            (&[Damaged, Unreachable], false, 1, away),
            (&[Damaged, Partial], false, 2, scattered),
            (&[Damaged, Damaged], false, 2, Prospect::NoSource),
            (&[], false, 0, Prospect::Alone),
        ];
        for (others, is_changing, in_sync, expected) in rows {
            let case = Case {
                failure_kind: FailureKind::Damaged,
                replicas: others.len() + 1,
                is_changing,
                keep_up_elsewhere: Some(in_sync),
            };
            let sources: Vec<_> = (2..).map(BrokerId).zip(others.iter().copied()).collect();
            assert_eq!(prospect(case, &sources), expected, "{others:?}");
        }
    }

    #[test]
    fn an_only_replica_that_is_being_moved_is_told_from_one_that_can_be_repaired() {
        let case = Case {
            failure_kind: FailureKind::Damaged,
            replicas: 1,
            is_changing: true,
            keep_up_elsewhere: Some(0),
        };
        for new in [Partial, Unreachable] {
            assert_eq!(
                prospect(case, &[(BrokerId(2), new)]),
                Prospect::AloneAndMoving
            );
        }
    }
}
