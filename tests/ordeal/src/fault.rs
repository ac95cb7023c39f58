//! Everything that can happen.

use std::fmt;

use anyhow::Result;

use super::stage::{Stage, Suffered};
use super::{changes, copies, crashes, damages, disks_lost, newcomers, power_loss, shortages};

/// Something that happens to the cluster, and its way back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    OneKilled,
    RackKilled,
    TwoRacksKilled,
    AllKilled,
    ClientsKilled,
    PowerLost,
    RestartInTurn,
    Frozen,
    CutOff,
    RackCutOff,
    SlowNetwork,
    DiskLost,
    TwoDisksLost,
    MajorityLost,
    SeedsEmptied,
    CopiesStarted,
    SegmentFlipped,
    FlippedWhileFilling,
    SegmentTruncated,
    JournalFlipped,
    CoordinatorsDamaged,
    ControllerDamaged,
    DiskFull,
    DiskFullAtStart,
    DirectoryReadOnly,
    NoFileHandle,
    ClockAhead,
    ClockBehind,
    ClockWrongAtStart,
    LeadersMoved,
    PartitionMoved,
    BrokerExchanged,
    TopicsChanged,
}

impl Fault {
    pub(super) const ALL: [Self; 33] = [
        Self::OneKilled,
        Self::RackKilled,
        Self::TwoRacksKilled,
        Self::AllKilled,
        Self::ClientsKilled,
        Self::PowerLost,
        Self::RestartInTurn,
        Self::Frozen,
        Self::CutOff,
        Self::RackCutOff,
        Self::SlowNetwork,
        Self::DiskLost,
        Self::TwoDisksLost,
        Self::MajorityLost,
        Self::SeedsEmptied,
        Self::CopiesStarted,
        Self::SegmentFlipped,
        Self::FlippedWhileFilling,
        Self::SegmentTruncated,
        Self::JournalFlipped,
        Self::CoordinatorsDamaged,
        Self::ControllerDamaged,
        Self::DiskFull,
        Self::DiskFullAtStart,
        Self::DirectoryReadOnly,
        Self::NoFileHandle,
        Self::ClockAhead,
        Self::ClockBehind,
        Self::ClockWrongAtStart,
        Self::LeadersMoved,
        Self::PartitionMoved,
        Self::BrokerExchanged,
        Self::TopicsChanged,
    ];

    /// Whether it takes a disk that can be full or read-only.
    pub(super) fn needs_disk(self) -> bool {
        matches!(
            self,
            Self::DiskFull | Self::DiskFullAtStart | Self::DirectoryReadOnly
        )
    }

    /// Whether it takes a broker whose clock can be set.
    pub(super) fn needs_clock(self) -> bool {
        matches!(
            self,
            Self::ClockAhead | Self::ClockBehind | Self::ClockWrongAtStart
        )
    }

    /// Has it happen, and goes the way back.
    pub(super) fn strike(self, stage: &mut Stage) -> Result<Suffered> {
        match self {
            Self::OneKilled => crashes::one_killed(stage),
            Self::RackKilled => crashes::rack_killed(stage),
            Self::TwoRacksKilled => crashes::two_racks_killed(stage),
            Self::AllKilled => crashes::all_killed(stage),
            Self::ClientsKilled => crashes::clients_killed(stage),
            Self::PowerLost => power_loss::of_all(stage),
            Self::RestartInTurn => crashes::restart_in_turn(stage),
            Self::Frozen => crashes::frozen(stage),
            Self::CutOff => crashes::one_cut_off(stage),
            Self::RackCutOff => crashes::rack_cut_off(stage),
            Self::SlowNetwork => crashes::slow_network(stage),
            Self::DiskLost => disks_lost::one(stage),
            Self::TwoDisksLost => disks_lost::two_in_turn(stage),
            Self::MajorityLost => disks_lost::majority(stage, false),
            Self::SeedsEmptied => disks_lost::majority(stage, true),
            Self::CopiesStarted => copies::started(stage),
            Self::SegmentFlipped => damages::segment_flipped(stage),
            Self::FlippedWhileFilling => damages::flipped_while_filling(stage),
            Self::SegmentTruncated => damages::segment_truncated(stage),
            Self::JournalFlipped => damages::journal_flipped(stage),
            Self::CoordinatorsDamaged => damages::coordinators(stage),
            Self::ControllerDamaged => damages::controller(stage),
            Self::DiskFull => shortages::disk_full(stage),
            Self::DiskFullAtStart => shortages::disk_full_at_start(stage),
            Self::DirectoryReadOnly => shortages::directory_read_only(stage),
            Self::NoFileHandle => shortages::no_file_handle(stage),
            Self::ClockAhead => shortages::clock_set(stage, 8 * 24),
            Self::ClockBehind => shortages::clock_set(stage, -2),
            Self::ClockWrongAtStart => shortages::clock_wrong_at_start(stage),
            Self::LeadersMoved => changes::leaders_moved(stage),
            Self::PartitionMoved => newcomers::partition_moved(stage),
            Self::BrokerExchanged => newcomers::broker_exchanged(stage),
            Self::TopicsChanged => changes::topics_changed(stage),
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::OneKilled => "kill -9 of one",
            Self::RackKilled => "kill -9 of a rack",
            Self::TwoRacksKilled => "kill -9 of two racks",
            Self::AllKilled => "kill -9 of all",
            Self::ClientsKilled => "kill -9 of clients",
            Self::PowerLost => "power loss of all, with a cached topic",
            Self::RestartInTurn => "restart in turn",
            Self::Frozen => "frozen",
            Self::CutOff => "one cut off",
            Self::RackCutOff => "rack cut off",
            Self::SlowNetwork => "slow network",
            Self::DiskLost => "disk lost",
            Self::TwoDisksLost => "two disks lost in turn, then kill -9 of all",
            Self::MajorityLost => "majority lost for good",
            Self::SeedsEmptied => "seeds back with empty disks",
            Self::CopiesStarted => "copies of all brokers started",
            Self::SegmentFlipped => "bit flipped in a segment",
            Self::FlippedWhileFilling => "bit flipped in a leader, then another disk lost",
            Self::SegmentTruncated => "segment truncated",
            Self::JournalFlipped => "bit flipped in the journal",
            Self::CoordinatorsDamaged => "coordinators damaged",
            Self::ControllerDamaged => "controller damaged",
            Self::DiskFull => "disk full",
            Self::DiskFullAtStart => "start on a full disk",
            Self::DirectoryReadOnly => "directory read-only",
            Self::NoFileHandle => "no file handle",
            Self::ClockAhead => "clock set 8 days ahead",
            Self::ClockBehind => "clock set 2 hours back",
            Self::ClockWrongAtStart => "start with a clock 8 days ahead",
            Self::LeadersMoved => "leaders moved",
            Self::PartitionMoved => "partition moved",
            Self::BrokerExchanged => "broker decommissioned and joined",
            Self::TopicsChanged => "topics created and deleted",
        })
    }
}
