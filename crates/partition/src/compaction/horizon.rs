//! What the replicas of a partition agree on: how far all have cleaned, and which tombstones may
//! go.

use highwater_consensus::ReplicaStatus;
use highwater_consensus::machine::Timestamp;
use highwater_proto::internal::v1 as wire;
use highwater_proto::wire::{newtype, records};
use highwater_storage::{LogReader, Offset, Term};

use crate::marks::TimeMarks;

/// The replicated state of compaction. Nothing in it ever goes back.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteHorizon {
    /// By when all replicas had cleaned below which offsets.
    cleaned: TimeMarks,
    expired_below: Offset,
}

/// The event that advances a [`DeleteHorizon`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CleaningNote {
    pub(crate) clean_offset: Offset,
    at: Timestamp,
    expired_below: Offset,
}

impl DeleteHorizon {
    /// Every replica has cleaned below this offset.
    pub fn clean_offset(&self) -> Offset {
        self.cleaned.reached_by(Timestamp(i64::MAX))
    }

    /// Tombstones below this offset may be removed.
    pub fn expired_below(&self) -> Offset {
        self.expired_below
    }

    /// Whether [`Command::NoteCleaned`](crate::Command::NoteCleaned) would change anything.
    pub fn would_advance(&self, clean_offset: Offset, now: Timestamp, retention_ms: u64) -> bool {
        self.decide(clean_offset, now, retention_ms).is_some()
    }

    /// The event for a leader that has learned that all replicas have cleaned below
    /// `clean_offset`; `None` if it would change nothing.
    pub(crate) fn decide(
        &self,
        clean_offset: Offset,
        now: Timestamp,
        retention_ms: u64,
    ) -> Option<CleaningNote> {
        let expired_below = self
            .cleaned
            .reached_by(Timestamp(now.0.saturating_sub_unsigned(retention_ms)));
        let advances = clean_offset > self.clean_offset() || expired_below > self.expired_below;
        advances.then_some(CleaningNote {
            clean_offset,
            at: now,
            expired_below,
        })
    }

    pub(crate) fn apply(&mut self, note: CleaningNote) {
        self.cleaned.note(note.clean_offset, note.at);
        self.expired_below = self.expired_below.max(note.expired_below);
        self.cleaned.forget_below(self.expired_below);
    }

    /// `None` if nothing was ever noted.
    pub(crate) fn encode(&self) -> Option<wire::DeleteHorizon> {
        (*self != Self::default()).then(|| wire::DeleteHorizon {
            cleaned: Some(self.cleaned.encode()),
            expired_below: self.expired_below.0,
        })
    }

    pub(crate) fn decode(wire: Option<wire::DeleteHorizon>) -> Result<Self, String> {
        let wire = wire.unwrap_or_default();
        Ok(Self {
            cleaned: TimeMarks::decode(&wire.cleaned.unwrap_or_default())?,
            expired_below: Offset(wire.expired_below),
        })
    }
}

/// The offset below which a replica promises the leader of `term` that its log is clean and stays
/// so. `status` must be taken before this call.
///
/// Only a log copy can make a log less clean. A replica that is in the leader's term and copies
/// nothing will only copy from that leader or a later one, and those have made the same promise.
pub fn vouched_offset(status: &ReplicaStatus, log: &LogReader, term: Term) -> Offset {
    let is_settled =
        status.replica.0 == log.id().0 && status.term == term && status.log_copy.is_none();
    if is_settled {
        log.durable_clean_offset()
    } else {
        Offset(0)
    }
}

records! {
    CleaningNote as wire::CleaningNoted {
        clean_offset with newtype, at: timestamp_ms, expired_below with newtype
    }
}
