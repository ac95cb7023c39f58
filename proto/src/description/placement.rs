//! Moves of replicas between brokers.

use crate::v1;
use crate::wire::{Wire, records};

/// The move of one partition that a call started, checked or cancelled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedMove {
    /// Name of the topic.
    pub topic: String,
    /// Number of the partition.
    pub partition: u32,
    /// Ids of the brokers with a replica before the move, the preferred leader first.
    pub from: Vec<u32>,
    /// Ids of the brokers with a replica after the move.
    pub to: Vec<u32>,
}

/// A move that is not complete.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct OngoingMove {
    /// Name of the topic.
    pub topic: String,
    /// Number of the partition.
    pub partition: u32,
    /// Ids of the brokers with a replica before the move, the preferred leader first.
    pub from: Vec<u32>,
    /// Ids of the brokers with a replica after the move.
    pub to: Vec<u32>,
    /// Ids of the brokers that get a new replica, even in place of one that they have.
    pub adding: Vec<u32>,
    /// Ids of the brokers whose replica is removed.
    pub removing: Vec<u32>,
    /// Whether the move is being undone.
    #[cfg_attr(feature = "serde", serde(rename = "cancelled"))]
    pub is_cancelled: bool,
    /// The progress of the new replicas. `None` if the partition's leader did not answer.
    #[cfg_attr(
        feature = "serde",
        serde(flatten, serialize_with = "super::json::progress")
    )]
    pub progress: Option<CopyProgress>,
}

/// How much of a log the slowest new replica has. An entry is about one batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyProgress {
    /// Entries that the replica has.
    pub entries_copied: u64,
    /// Entries that the partition has.
    pub entries: u64,
}

/// The moves that `Admin::balance` has started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Balancing {
    /// Those that copy records come first.
    pub moves: Vec<PlannedMove>,
    /// How many more are planned. A later call starts them, when there is room.
    pub postponed: u32,
}

records! {
    PlannedMove as v1::PlannedMove { topic, partition, from: from_broker_ids, to: to_broker_ids }
    OngoingMove as v1::Move {
        topic, partition, from: from_broker_ids, to: to_broker_ids, adding: adding_broker_ids,
        removing: removing_broker_ids, is_cancelled, progress
    }
    Balancing as v1::BalanceResponse { moves, postponed }
}

impl Wire<v1::CopyProgress> for CopyProgress {
    fn encode(&self) -> v1::CopyProgress {
        v1::CopyProgress {
            entries_copied: self.entries_copied,
            entries: self.entries,
        }
    }

    fn decode(progress: v1::CopyProgress) -> Result<Self, String> {
        Ok(Self {
            // A replica may have entries that are not committed yet.
            entries_copied: progress.entries_copied.min(progress.entries),
            entries: progress.entries,
        })
    }
}
