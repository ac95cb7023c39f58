//! How to run a seed.

use std::fmt;

use super::bug::Bug;

/// How to run a seed. It is displayed as the flags of `sim` that repeat the run.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Prints each event as it happens.
    pub prints: bool,
    /// A bug to plant.
    pub bug: Option<Bug>,
    /// Leaves out transactions, members of groups and compaction, for a seed that was red without
    /// them.
    pub is_plain: bool,
    /// Adds a cached partition and power losses, and leaves out failing and damaged disks.
    pub caches: bool,
    /// Adds processes that start on a copy of a running broker's disk.
    pub clones: bool,
    /// Runs the controller and its balancer, and leaves out failing and damaged disks.
    pub managed: bool,
    /// A managed run in which rights change, and brokers have programs of different feature levels.
    pub administered: bool,
    /// A managed run in which partitions lose their majority and are recovered.
    pub recovered: bool,
    /// Adds the schema registry, in place of the coordinator and all partitions but one.
    pub schemas: bool,
    /// Adds clients that ask where partitions end, which wakes idle ones.
    pub asks_for_ends: bool,
    /// Adds a bucket, to which partitions move their records, and leaves out compaction.
    pub tiers: bool,
    /// Adds a bucket with points and the collector, and transactions to most runs.
    pub backs_up: bool,
    /// Whether the bucket of that backup loses and damages objects. Not with recoveries.
    pub loses_objects: bool,
    /// Adds a bucket, and erases some keys from the partitions.
    pub erases: bool,
    /// Adds queues with their workers, in place of groups' members and all partitions but one.
    pub queued: bool,
    /// Lets idle groups quiesce, and adds a failure detector that is wrong at times.
    pub quiesces: bool,
    /// The numbers of the seed's perils that happen; `None`: all.
    pub only_perils: Option<Vec<u32>>,
}

impl Options {
    /// With the kind of run that the bug needs.
    pub(super) fn for_bug(&self) -> Self {
        let mut options = self.clone();
        match self.bug {
            Some(Bug::LostTailForgotten) => options.caches = true,
            Some(Bug::CloneAdmitted) => options.clones = true,
            Some(Bug::MoveEndsEarly | Bug::OrphansDeleted | Bug::LastStartForgotten) => {
                options.managed = true
            }
            Some(
                Bug::RightsOfOldImage
                | Bug::RightsCheckedBeforePlan
                | Bug::LevelRaisedPastBroker
                | Bug::OldBrokerAdmitted
                | Bug::LevelRaisedUnasked,
            ) => options.administered = true,
            Some(
                Bug::SilenceNotAwaited | Bug::RecoveryReportedEarly | Bug::RecoveryReusesOffsets,
            ) => options.recovered = true,
            Some(Bug::SchemaAppendedAnywhere | Bug::SchemasFromOwnReplica) => {
                options.schemas = true
            }
            Some(Bug::EndNotConfirmed) => options.asks_for_ends = true,
            Some(Bug::NoReadBack | Bug::EvictedBeforeRecorded | Bug::CopiedWithGap) => {
                options.tiers = true;
            }
            Some(
                Bug::CommitsNotPaused
                | Bug::TailLeftOut
                | Bug::StaleWithoutTail
                | Bug::AbortedNotRebuilt
                | Bug::RestoreReusesOffsets
                | Bug::CollectedByNewestPoint
                | Bug::UnreadPointTakenForEmpty,
            ) => options.backs_up = true,
            Some(Bug::LossNotRepaired | Bug::LostPieceNamedAgain) => {
                (options.backs_up, options.loses_objects) = (true, true);
            }
            Some(Bug::NoHoldAfterRecovery) => (options.backs_up, options.recovered) = (true, true),
            Some(
                Bug::AnswerBeforeCommit
                | Bug::QueuesNotInSnapshot
                | Bug::OpenOverwrites
                | Bug::ResetFromEarliest
                | Bug::LateControlObeyed
                | Bug::LetterWithoutSequence,
            ) => options.queued = true,
            Some(Bug::ErasureNotConfirmed) => options.erases = true,
            Some(Bug::DownBrokerTrusted) => options.quiesces = true,
            _ => {}
        }
        options.managed |= options.administered || options.recovered;
        options
    }
}

impl fmt::Display for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let flags = [
            (self.is_plain, " --plain"),
            (self.caches, " --cached"),
            (self.clones, " --cloned"),
            (self.managed, " --managed"),
            (self.administered, " --administered"),
            (self.recovered, " --recovered"),
            (self.schemas, " --schemas"),
            (self.asks_for_ends, " --ends"),
            (self.tiers, " --tiered"),
            (self.backs_up, " --backed-up"),
            (self.loses_objects, " --lossy-bucket"),
            (self.erases, " --erased"),
            (self.queued, " --queued"),
            (self.quiesces, " --quiescent"),
        ];
        for (_, flag) in flags.into_iter().filter(|(is_set, _)| *is_set) {
            f.write_str(flag)?;
        }
        if let Some(bug) = self.bug {
            write!(f, " --bug {bug:?}")?;
        }
        match &self.only_perils {
            None => Ok(()),
            Some(only) if only.is_empty() => f.write_str(" --perils none"),
            Some(only) => {
                let numbers = Vec::from_iter(only.iter().map(u32::to_string));
                write!(f, " --perils {}", numbers.join(","))
            }
        }
    }
}
