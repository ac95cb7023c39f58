//! The events in a coordinator's log.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_proto::{TopicId, TopicIdPartition};

use super::classic::group::Change as ClassicChange;
use super::command::CommitItem;
use super::consumer::group::Change as ConsumerChange;
use super::group::Epoch;
use super::offsets::CommittedOffset;
use super::share::group::Change as ShareChange;
use super::transaction::Owner;
use super::transaction::table::Change as TransactionChange;

/// A change of one group, or of the transaction of the transactional id `group`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Event {
    pub(super) group: Arc<str>,
    pub(super) change: Change,
}

/// The change that an event makes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Change {
    /// Sets a higher epoch, and the subscribed topics with their partition counts at this metadata
    /// version.
    EpochSet {
        epoch: Epoch,
        catalog_version: u64,
        topics: BTreeMap<TopicId, u32>,
    },
    /// Offsets, committed at this time.
    OffsetsCommitted {
        at_ms: i64,
        offsets: Vec<CommitItem>,
    },
    /// Offsets are deleted.
    OffsetsRemoved(Vec<TopicIdPartition>),
    /// If the group is empty, deletes the offsets committed at or before this time. The group is
    /// deleted if no offset remains.
    OffsetsExpired { committed_until_ms: i64 },
    /// Deletes the group and its offsets.
    Removed,
    /// A member of a consumer group changes.
    Consumer(ConsumerChange),
    /// A classic group changes at this time.
    Classic { at_ms: i64, change: ClassicChange },
    /// A share group changes at this time.
    Share { at_ms: i64, change: ShareChange },
    /// A transaction or its staged offsets change.
    Transaction(TransactionChange),
}

impl Change {
    /// The wall-clock time of an offset commit, a member removal, or a change of a classic or share
    /// group.
    pub(super) fn timestamp_ms(&self) -> Option<i64> {
        match self {
            Self::OffsetsCommitted { at_ms, .. }
            | Self::Consumer(ConsumerChange::MemberRemoved { at_ms, .. })
            | Self::Classic { at_ms, .. }
            | Self::Share { at_ms, .. } => Some(*at_ms),
            _ => None,
        }
    }

    /// The transaction owner that has no unfinished transaction after this change, if any.
    pub(super) fn idle_owner(&self) -> Option<&Owner> {
        match self {
            Self::Transaction(TransactionChange::Set(owner, Some(new))) => {
                (!new.phase.is_unfinished()).then_some(owner)
            }
            _ => None,
        }
    }

    /// Whether it must wake the requests that wait for the group. The changes that every member
    /// makes during a classic rebalance do not: waking all members for each would take quadratic
    /// time.
    pub(super) fn wakes_watchers(&self) -> bool {
        match self {
            Self::Classic { change, .. } => {
                matches!(
                    change,
                    ClassicChange::GenerationSet(_) | ClassicChange::Removed(_)
                )
            }
            change => change.affects_membership(),
        }
    }

    /// Whether it can change the membership or the queues, or create or delete the group.
    pub(super) fn affects_membership(&self) -> bool {
        match self {
            Self::EpochSet { .. }
            | Self::Consumer(_)
            | Self::OffsetsExpired { .. }
            | Self::Classic { .. }
            | Self::Share { .. }
            | Self::Removed => true,
            Self::OffsetsCommitted { .. } | Self::Transaction(_) | Self::OffsetsRemoved(_) => false,
        }
    }
}

impl From<ConsumerChange> for Change {
    fn from(change: ConsumerChange) -> Self {
        Self::Consumer(change)
    }
}

impl CommitItem {
    /// Its stored form when committed at `at_ms`.
    pub(super) fn committed(&self, at_ms: i64) -> CommittedOffset {
        CommittedOffset {
            offset: self.offset,
            leader_epoch: self.leader_epoch,
            metadata: self.metadata.clone(),
            committed_at_ms: at_ms,
        }
    }
}
