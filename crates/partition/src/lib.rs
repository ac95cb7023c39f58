//! A partition: the rules by which records get offsets, and what its readers see of it.
//!
//! The core is pure and has one subject per file: [`State`] is the applied state, `pending` holds
//! this term's proposals beyond it, `producers` tracks idempotent producers, and
//! [`PartitionMachine`] decides on all three. [`retention`] decides which records may be deleted
//! and when a segment is rolled, by the age that [`TimeMarks`] give the records.
//! [`PartitionReplica`] is the shell around them: it is the
//! [`Machine`](highwater_consensus::machine::Machine) that a shard runs, and it publishes into
//! [`PartitionShared`], from which readers are served without asking the shard. They get the
//! records from [`PartitionLog`].
//!
//! [`TransactionTable`] holds the open and aborted transactions, and [`LostEnds`] ends those that a
//! repair would leave open.
//!
//! [`compaction`] removes the records that later ones with the same key have replaced, and
//! [`remote`] knows those that are in object storage. [`queue`] has the progress of share groups.
//! [`erasure`] removes the records with certain keys on request.

mod aborted;
pub mod compaction;
pub mod erasure;
mod error;
mod evicted;
mod leaderless;
mod leaderships;
mod log;
mod lost_ends;
mod machine;
mod marks;
mod pending;
mod point_state;
mod producer_budget;
mod producer_limits;
mod producers;
pub mod queue;
mod queue_notes;
pub mod remote;
mod replayed;
mod replica;
mod request_ids;
pub mod retention;
mod shared;
mod state;
#[cfg(test)]
mod testing;
mod transactions;
mod watchers;

pub use aborted::{AbortedIndex, AbortedTransaction, Overlapping};
pub use error::Error;
pub use evicted::EvictedProducers;
pub use leaderships::Leaderships;
pub use log::{
    LogSize, PartitionLog, ReadError, RecordTime, SearchError, Tier, TierError, has_records,
};
pub use lost_ends::{LogPart, LostEnds};
pub use machine::{
    Command, FirstSequence, Limits, NO_TIMESTAMP, PartitionMachine, Response, TrimTo, Verification,
    check_timestamp,
};
pub use marks::TimeMarks;
pub use point_state::{PointState, RestoreGap, RestoredState};
pub use producer_budget::ProducerBudget;
pub use producer_limits::{NoRoom, ProducerCount, ProducerLimit, ProducerLimits};
pub use producers::{ProducerSummary, ProducerTable};
pub use queue_notes::{Attendance, QueueNotes};
pub use replayed::ReplayedTransactions;
pub use replica::PartitionReplica;
pub use request_ids::request_stamp;
pub use shared::{LostObject, PartitionRole, PartitionShared};
pub use state::{BadSnapshot, State};
pub use transactions::{OpenTransaction, TransactionTable, TransactionView};
pub use watchers::{Watch, Watcher};
