//! Kafka's classic group protocol: JoinGroup, SyncGroup, Heartbeat and LeaveGroup.
//!
//! The coordinator only synchronizes the members. One of them, the group leader, computes the
//! assignments, and the bytes that the members exchange are opaque here. A rebalance has two steps:
//!
//! 1. *Preparing.* Heartbeats tell the members to join again. When all have, or the longest
//!    rebalance timeout has passed, a new generation begins and the joins are answered.
//! 2. *Completing.* All members sync. The leader's sync carries the assignments, and the group is
//!    stable.
//!
//! Every step is an event in the log, so a new coordinator continues a rebalance where the old one
//! stopped. The machine holds no requests: it answers [`Answer::Parked`], and the caller asks again
//! when the group changes and several times per session. A parked member therefore stays alive as
//! long as its connection does.
//!
//! An empty group takes the protocol of the next member that joins, and keeps its offsets. A group
//! of consumers can also change its protocol one member at a time: see the module `mixed`.

mod command;
pub(crate) mod consumer_protocol;
pub(crate) mod deadlines;
pub(crate) mod group;
mod join;
pub(crate) mod rebalance;
pub(crate) mod requests;
pub(crate) mod view;
mod wire;

pub use command::{Action, Answer, Assigned, Identity, Join, Joined, MemberId, Request, SyncGroup};
pub use group::{Generation, Phase, Profile, Protocol};
