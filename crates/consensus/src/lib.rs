//! Consensus: many Raft groups, each with one machine, driven by few threads.
//!
//! The layers, from the inside out. Each depends only on those listed before it:
//!
//! - [`machine`]: the state machine of one group, with no clock, randomness or I/O.
//! - `group`: the driver of one replica's Raft state. Events in, effects out; no I/O.
//! - `replica`: a driver, its machine and the waiting callers. It executes effects on the log.
//! - [`Shard`]: many replicas, driven in turns (iterations of an event loop). All writes of a turn
//!   are submitted to the journal together.
//! - [`Shards`]: the threads: one per shard, one for journal syncs, one for checkpoints.
//!
//! [`Shards::send`] puts a command into the mailbox of its group's shard. In the next turn, the
//! machine decides all queued commands of the group, given the indexes their entries will get. The
//! entries are appended to the log (page cache), passed to Raft as one proposal and sent to the
//! followers. They commit once a majority has synced them. The machine then applies them, publishes
//! them to readers, and the caller gets its response.
//!
//! Invariants: a command gets one response, and succeeds only if it is applied in the term in which
//! it was proposed. No message to a peer promises state that a crash could lose. An error or panic
//! in a replica stops only that replica; a failed sync stops all replicas permanently.
//!
//! A replica that needs entries no longer in any log installs a snapshot; if the log is the data,
//! see `log_copy`. [`PeerTransport`] abstracts the network between brokers.

mod catch_up_scheduler;
mod checkpoint;
mod checkpoint_throttle;
mod config;
mod counters;
mod disk_read;
mod effects;
mod election;
mod entry;
mod error;
mod event;
mod failure_kind;
mod fair_queue;
mod gathering;
mod group;
mod instruments;
mod journal;
mod log_copy;
mod logger;
pub mod machine;
mod mailbox;
mod membership;
mod message;
mod pauses;
mod refill;
mod registry;
mod replica;
mod reply;
mod request;
mod shard;
mod shards;
mod snapshot;
mod status;
mod storage;
mod sync_time;
#[cfg(test)]
mod testing;
mod thread;
mod time_slice;
mod waiters;
mod wall_clock;
mod workers;

pub use config::{Config, TERM_LIMIT};
pub use counters::ShardCounters;
pub use disk_read::{DiskRead, FinishedRead};
pub use entry::{from_peer as entry_from_peer, kind_of as kind_of_entry};
pub use error::Error;
pub use failure_kind::FailureKind;
pub use fair_queue::SenderId;
pub use instruments::Instruments;
pub use mailbox::{Inbox, MailboxLevel};
pub use membership::{MemberChange, Members};
pub use message::{Leadership, NoPeers, PeerMessage, PeerTransport};
pub use replica::{Beginning, NewFile, RepairStep, Rewritable, RewriteStep, StateWithTail};
pub use reply::{Outcome, Reply, ReplySink};
pub use request::{
    Acks, Answer, BuildMachine, FoundLog, LogSource, Request, ShardOperation, Started,
};

pub use log_copy::{
    BadPiece, LogCopyProgress, Pull, Pulled, ReceiveError, Receiving, Source, SourceRefusal,
};
pub use shard::{Shard, TurnReport};
pub use shards::{ShardThreads, Shards, ShardsSpec};
pub use status::{Failure, FollowerStatus, ReplicaStatus};
pub use wall_clock::{Clock, Reading, now_ms};

/// A replica's identity: given once by the controller, never reused. It is the Raft id and the
/// storage's log id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ReplicaId(pub u64);

/// A Raft group's identity: 0 is the controller's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct GroupId(pub u64);

highwater_proto::wire::integers!(GroupId(u64), ReplicaId(u64));
