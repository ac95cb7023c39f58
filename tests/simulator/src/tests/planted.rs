//! The simulator is only worth something if it goes red for the bugs that it is there for.

use crate::{Bug, Check};

use super::with;

/// Each bug must be found by a seed below this.
const SEEDS: u64 = 200;

/// Each bug, the promise that it breaks, and a seed that shows it. That is tried first, and may be
/// another one after a change of the simulator: `--nocapture` shows those, which cost a search.
const FINDERS: [(Bug, Check, u64); Bug::ALL.len()] = [
    (Bug::AckBeforeSync, Check::AckIsDurable, 1),
    (Bug::ReplyBeforeSync, Check::HealthyReplicasGoOn, 0),
    (Bug::VoteNotPersisted, Check::OneVotePerTerm, 6),
    (Bug::IdentityReused, Check::TermsOnlyGrow, 0),
    (Bug::NamesNotSynced, Check::AckIsDurable, 1),
    (Bug::LostTailForgotten, Check::HealthyReplicasGoOn, 32),
    (Bug::ReadToLogEnd, Check::NoUncommittedRead, 21),
    (Bug::ProducersNotInSnapshot, Check::StateFollowsLog, 16),
    (Bug::TransactionsNotInSnapshot, Check::StateFollowsLog, 15),
    (Bug::DamageUnnoticed, Check::NoPhantom, 3),
    (Bug::DamageAccepted, Check::NoPhantom, 3),
    (Bug::ClockBelieved, Check::KeptForItsTime, 20),
    (Bug::CloneAdmitted, Check::OneProcessPerBroker, 0),
    (Bug::DownBrokerTrusted, Check::SleepersAreWatched, 0),
    (Bug::MoveEndsEarly, Check::RedundancyKept, 0),
    (Bug::ReferenceBeforeBytes, Check::AckIsDurable, 2),
    (Bug::LeaderCountsItself, Check::AckIsDurable, 1),
    (Bug::NoSyncAtRecovery, Check::LogsComeBack, 2),
    (Bug::SyncRetried, Check::LogsComeBack, 34),
    (Bug::LogClearedBeforeSnapshot, Check::LogsComeBack, 27),
    (Bug::ConflictKept, Check::StateFollowsLog, 9),
    (Bug::ProposalNotFenced, Check::StoredOnce, 17),
    (Bug::IndefiniteTakenForFailed, Check::FailedMeansFailed, 5),
    (Bug::MembersNotDurable, Check::Liveness, 2),
    (Bug::RetentionPastLogStart, Check::NoAckedLoss, 0),
    (Bug::OrphansDeleted, Check::HealthyReplicasGoOn, 0),
    (Bug::DamageNotRepaired, Check::Liveness, 3),
    (Bug::MarkerWithoutNumber, Check::NoUncommittedRead, 1),
    (Bug::AbortedOffsetsKept, Check::Atomicity, 1),
    (Bug::StableOffsetIgnoresOpen, Check::NoUncommittedRead, 1),
    (Bug::CommitNotFenced, Check::OneOwner, 9),
    (Bug::PartitionGivenEarly, Check::OneOwner, 9),
    (Bug::NoOffsetAfterMove, Check::OffsetsOnlyGrow, 9),
    (Bug::LeaseUnderPause, Check::OffsetsOnlyGrow, 30),
    (Bug::RightsOfOldImage, Check::RevocationHolds, 0),
    (Bug::RightsCheckedBeforePlan, Check::RevocationHolds, 0),
    (Bug::LevelRaisedPastBroker, Check::LevelFitsBrokers, 8),
    (Bug::OldBrokerAdmitted, Check::LevelFitsBrokers, 1),
    (Bug::LevelRaisedUnasked, Check::LevelRisesOnRequest, 0),
    (Bug::SilenceNotAwaited, Check::OnlyLostAbandoned, 1),
    (Bug::RecoveryReportedEarly, Check::RecoveryIsDurable, 2),
    (Bug::SchemaAppendedAnywhere, Check::SchemaIdGivenOnce, 0),
    (Bug::SchemasFromOwnReplica, Check::SchemaChangesHold, 1),
    (Bug::EndNotConfirmed, Check::EndIsCurrent, 7),
    (Bug::NoReadBack, Check::NoAckedLoss, 1),
    (Bug::EvictedBeforeRecorded, Check::KeptForItsTime, 0),
    (Bug::CopiedWithGap, Check::KeptForItsTime, 38),
    (Bug::CommitsNotPaused, Check::PointsRestore, 1),
    (Bug::TailLeftOut, Check::PointsRestore, 1),
    (Bug::StaleWithoutTail, Check::PointsRestore, 1),
    (Bug::AbortedNotRebuilt, Check::PointsRestore, 3),
    (Bug::CollectedByNewestPoint, Check::PointsStay, 3),
    (Bug::UnreadPointTakenForEmpty, Check::PointsStay, 5),
    (Bug::LossNotRepaired, Check::PointsStay, 1),
    (Bug::LostPieceNamedAgain, Check::PointsStay, 3),
    (Bug::NoHoldAfterRecovery, Check::OnlyCopyStays, 1),
    (Bug::AnswerBeforeCommit, Check::OneHolder, 2),
    (Bug::QueuesNotInSnapshot, Check::StateFollowsLog, 0),
    (Bug::OpenOverwrites, Check::SettledStaysDone, 2),
    (Bug::ResetFromEarliest, Check::ControlsHold, 1),
    (Bug::LateControlObeyed, Check::ControlsHold, 1),
    (Bug::LetterWithoutSequence, Check::DeadLetterOnce, 11),
    (Bug::LastStartForgotten, Check::StartIsSafe, 0),
    (Bug::RecoveryReusesOffsets, Check::OffsetGivenOnce, 1),
    (Bug::RestoreReusesOffsets, Check::OffsetGivenOnce, 0),
    (Bug::ErasureNotConfirmed, Check::ErasedStaysGone, 0),
];

#[test]
fn every_planted_bug_is_found() {
    assert_eq!(FINDERS.map(|(bug, ..)| bug), Bug::ALL);
    let is_missed = |(bug, check, finder): &(Bug, Check, u64)| {
        let options = with(|it| it.bug = Some(*bug));
        let mut seeds = std::iter::once(*finder).chain(0..SEEDS);
        let found = seeds
            .find(|seed| crate::run(*seed, &options).is_err_and(|it| it.violation.check == *check));
        if let Some(seed) = found.filter(|seed| seed != finder) {
            eprintln!("{bug:?} is found by seed {seed}, and not by {finder}");
        }
        found.is_none()
    };
    // This tests the simulator and not the broker, so a sample is enough outside of CI.
    let step = if super::is_thorough() { 1 } else { 8 };
    let sample = FINDERS.into_iter().step_by(step);
    let missed: Vec<_> = sample.filter(is_missed).collect();
    assert!(missed.is_empty(), "no seed goes red for {missed:?}");
}

#[test]
fn a_red_seed_is_shrunk_to_the_perils_that_it_needs() {
    let options = with(|it| it.bug = Some(Bug::DamageUnnoticed));
    let mut red = (0..SEEDS).filter_map(|seed| crate::run((3 + seed) % SEEDS, &options).err());
    let whole = red.find(|failure| failure.perils.len() > 2).unwrap();
    let shrunk = crate::shrink(whole.clone());
    assert_eq!(shrunk.violation.check, whole.violation.check);
    assert!(shrunk.perils.len() < whole.perils.len(), "{shrunk}");
    assert!(shrunk.perils.iter().all(|it| whole.perils.contains(it)));
    let repeated = crate::run(shrunk.seed, &shrunk.options).unwrap_err();
    assert_eq!(repeated.to_string(), shrunk.to_string());
}
