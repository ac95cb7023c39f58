//! Transactions: a two-phase commit whose decision is an entry in the coordinator's log.
//!
//! An [`Owner`] is a transactional id, or a *lane*: one of a group member's independent series of
//! transactions. It has one producer and at most one unfinished [`Transaction`]. Partitions and
//! groups are *enlisted* in it (Kafka's `AddPartitionsToTxn` and `AddOffsetsToTxn`) before they
//! accept its data. Once the decision is committed, the broker delivers a marker to each of them
//! and then marks the transaction complete. Only then can the next one begin.
//!
//! ```text
//! Empty, Complete --enlist--> Ongoing --end, abort--> Prepare --markers--> Complete
//!        |                       |                       ^
//!        +---parallel commit-----+-----> Staging --settle+
//! ```
//!
//! Markers carry the number of their transaction, so they can be repeated or delayed, also by a
//! deposed leader. Clients know only epochs: with [`Protocol::V2`] (KIP-890) each end starts a new
//! epoch, with [`Protocol::V1`] a delayed request can still reach the next transaction.
//!
//! A *parallel commit* writes its last batches while the coordinator writes [`Phase::Staging`] with
//! a list of them. The transaction is committed if and only if all of them are stored, so only a
//! check of those batches may decide it.
//!
//! A member's offsets are committed in the entry of the decision. All other offsets are *staged* at
//! their group's coordinator until the marker arrives there.
//!
//! Not supported: taking part in an external two-phase commit (KIP-939).

mod command;
mod losses;
mod published;
mod record;
mod remnant;
pub(crate) mod rules;
pub(crate) mod table;
pub mod wire;

pub use command::{Action, Answer, Command, End, Init, OffsetsToStage, Protocol};
pub use losses::Losses;
pub use published::{PublishedTransactions, Staging};
pub use record::{Owner, Participants, Phase, Transaction};
pub use remnant::{Remnant, Traced};
pub use rules::Error;
