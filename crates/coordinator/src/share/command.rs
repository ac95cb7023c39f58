//! Requests about a share group, and their answers.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_proto::queue::{Confirmation, Start};
use highwater_proto::{TopicId, TopicIdPartition};
use highwater_storage::Term;
use highwater_topic::ShareConfig;

use super::group::Member;
use crate::catalog::Catalog;
use crate::command::{Command, HeartbeatKind};
use crate::group::Epoch;

/// A request about one share group.
#[derive(Clone, Debug)]
pub struct Request {
    /// The group.
    pub group: Arc<str>,
    /// What is asked.
    pub action: Action,
    /// The broker's current topic metadata.
    pub catalog: Arc<Catalog>,
    /// Arrival time on the leader's monotonic clock.
    pub at: Duration,
}

/// What a request asks. Only the first two can found a group.
#[derive(Clone, Debug)]
pub enum Action {
    /// A member joins, stays, or leaves.
    Heartbeat(Heartbeat),
    /// Let queues of a group without members begin again.
    Reset {
        /// Whether it came over gRPC.
        is_native: bool,
        /// Where. Of several for one partition, the last counts.
        starts: Vec<(TopicIdPartition, Start)>,
    },
    /// Drop the queues that a group without members has in these topics. The answer lists them.
    Drop(BTreeSet<TopicId>),
    /// Partitions have answered controls.
    Report(Vec<Receipt>),
    /// List the queues, also those with a pending control.
    ListQueues,
}

/// A heartbeat.
#[derive(Clone, Debug)]
pub struct Heartbeat {
    /// The sender. Unless it joins, only its id and session timeout are read.
    pub member: Member,
    /// The heartbeat's purpose. Nobody can leave for a while.
    pub presence: HeartbeatKind,
    /// Whether the topics of `member` are read although it does not join.
    pub names_topics: bool,
    /// Whether it came over gRPC.
    pub is_native: bool,
    /// The group's configuration, which says where new queues begin.
    pub config: Arc<ShareConfig>,
}

/// A partition's answer to a control.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// The partition.
    pub partition: TopicIdPartition,
    /// The control's generation.
    pub generation: u64,
    /// What has become of it.
    pub outcome: Outcome,
}

/// What a partition has done with a control.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It has applied or ignored it, in this term. A broker of an older version names none.
    At(Confirmation, Option<Term>),
    /// It has no queue of this group, and no room for one.
    NoRoom,
}

/// What a partition has confirmed of a queue, for the case that its log goes back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Confirmed {
    /// The generation of the queue's first opening or last reset.
    pub generation: u64,
    /// The term in which its start was last confirmed. Only a leader of the previous release reads
    /// it, in a rolling upgrade: that may give the offsets of lost records to new ones.
    pub term: Term,
}

/// The answer to a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Success, with no data. The controls that it needs may be pending.
    Done,
    /// The member is in the group.
    Member(Standing),
    /// Partitions with a queue, in order.
    Queues(Vec<TopicIdPartition>),
}

/// What a member learns from its heartbeat.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Standing {
    /// Its epoch from now on.
    pub epoch: Epoch,
    /// The partitions to take records from, in order; `None`: unchanged.
    pub assignment: Option<Vec<TopicIdPartition>>,
    /// While a queue is being opened: the milliseconds since the group's last control.
    pub opening_for_ms: Option<u64>,
}

impl From<Request> for Command {
    fn from(request: Request) -> Self {
        Self::Share(Box::new(request))
    }
}
