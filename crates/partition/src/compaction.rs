//! Compaction: removing the records that a later record with the same key has replaced.
//!
//! Each replica cleans its own log. A [`Survey`] decides whether that is due, and a [`Pass`] does
//! it: it maps each key of the dirty part to its last offset, then rewrites the segments from the
//! start of the log. Offsets and order never change.
//!
//! Tombstones need agreement, so that a reader that changes replicas misses no delete. The leader
//! collects each member's [`vouched_offset`] and replicates the lowest as the [`DeleteHorizon`].
//! Tombstones below it expire `delete.retention.ms` later, except at the very end of the log.
//!
//! Aborted transactions are removed in three steps. Aborted records go with the first pass, and
//! never replace others. Their entry in the aborted index goes when all replicas have cleaned them.
//! Their marker, which readers need as long as that entry exists, expires like a tombstone.

mod horizon;
mod key_map;
mod pass;
mod replaced;
mod status;
mod survey;

pub(crate) use horizon::CleaningNote;
pub use horizon::{DeleteHorizon, vouched_offset};
pub use pass::{Error, Pass, PassLimits, Step};
pub use status::{Activity, Status};
pub use survey::Survey;

#[cfg(test)]
mod tests;
