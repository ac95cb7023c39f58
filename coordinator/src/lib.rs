//! Consumer groups: who reads which partitions, and how far each group has come.
//!
//! Groups are spread by a hash of their id over a few Raft groups, the *coordinators*.
//! [`CoordinatorMachine`] holds the rules of one and is pure; [`CoordinatorReplica`] is the shell
//! that a shard runs, with the clocks that only a leader has.
//!
//! The protocol is that of KIP-848. Each change of members, of what they subscribe to, or of the
//! topics gives the group a new *target*: which member is to have which partition in the end. It is
//! computed at once, by an [`Assignor`]. Members get there one by one, each with its own heartbeats
//! and without waiting for those whom the change does not touch:
//!
//! - A member is told to revoke partitions that are not in its target. No other member gets them
//!   until it confirms that, or is fenced.
//! - Free partitions of its target are assigned to it after it has revoked the others.
//! - The number that stands beside what a member has, its *member epoch*, is drawn from a counter
//!   of the group that never goes back, anew each time partitions are given. So a heartbeat or
//!   commit that is older than a grant is known to be.
//! - A commit counts for a partition that the member has held since the epoch it names, or before.
//!   So it is never refused only because a heartbeat passed it, and what somebody commits who was
//!   fenced never counts.
//!
//! A member that is silent for its session timeout, or takes longer than its rebalance timeout to
//! let partitions go, is removed by an event that the leader proposes. The clocks for that are the
//! leader's own: they are in no log, and a new leader starts them again, so that a change of
//! leaders costs no member its place. Nothing reads a clock in `apply`.
//!
//! Topics come in with the commands, as a [`Catalog`] of one version; what a group saw last is part
//! of its state. A catalog that is older than that changes nothing.
//!
//! Committed offsets belong to topic ids, so a topic that is made again under its name begins
//! without any. They outlive the members; only those of a group that has been without members for
//! the retention time are forgotten.
//!
//! Kafka's clients speak the same protocol in another [`Dialect`], or the older [`classic`] one.
//!
//! The same coordinators decide each [`transaction`].

mod assignor;
mod catalog;
pub mod classic;
mod command;
mod commit;
mod dialect;
mod error;
mod event;
mod group;
mod group_update;
mod heard;
mod heartbeat;
mod leader_notes;
mod machine;
mod member;
mod offsets;
mod published;
mod replica;
mod sessions;
mod size;
mod snapshot;
mod state;
mod subscription;
mod tasks;
pub mod transaction;
mod view;
mod wire;

#[cfg(test)]
mod testing;

pub use assignor::Assignor;
pub use catalog::{Catalog, CatalogTopic};
pub use command::{
    Command, Commit, CommitItem, DeleteOffsets, ExpiredMember, Expiry, FetchOffsets, Heartbeat,
    HeartbeatKind, KafkaCommit, Response,
};
pub use dialect::{Dialect, Omitted};
pub use error::Error;
pub use heard::Heard;
pub use leader_notes::RemovedMember;
pub use machine::{CoordinatorMachine, Limits};
pub use member::Epoch;
pub use offsets::CommittedOffset;
pub use published::CoordinatorView;
pub use replica::CoordinatorReplica;
pub use snapshot::BadSnapshot;
pub use subscription::Subscription;
pub use tasks::{Stage, TaskId, Tasks};
pub use view::{
    ClassicBytes, GroupKind, GroupState, GroupSummary, GroupView, MemberClock, MemberState,
    MemberView, PausedPartition,
};
