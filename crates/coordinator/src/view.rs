//! Groups as their coordinator sees them, with topics by id and with what only Kafka's API shows.
//! The broker adds the topic names when it makes a description for a client.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_proto::TopicIdPartition;
pub use highwater_proto::description::{GroupState, MemberState};

use super::assignor::Assignor;
use super::catalog::Catalog;
use super::classic::{self, Generation, Phase};
use super::consumer::target::assignor_of;
use super::consumer::view::describe_member;
use super::group::{Epoch, Group, Kind};
use super::leader_notes::RemovedMember;
use super::share;
use super::share::group::as_share;
use super::state::Entry;
use super::subscription::Subscription;

/// The protocol of a group's current or last members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupKind {
    /// It never had members, and only stores offsets.
    Simple,
    /// KIP-848, over either API.
    Consumer,
    /// Kafka's classic protocol.
    Classic(Generation),
    /// A share group, over either API.
    Share {
        /// Whether it was created over gRPC, which decides the defaults of its configs.
        is_native: bool,
    },
}

/// The bytes that a member of a stable classic group exchanged with the group leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClassicBytes {
    /// The member's metadata for the chosen protocol.
    pub metadata: Bytes,
    /// The member's assignment.
    pub assignment: Bytes,
}

/// A member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberView {
    /// Its id.
    pub id: Arc<str>,
    /// Its instance id.
    pub instance: Option<Arc<str>>,
    /// Its client id.
    pub client_id: String,
    /// The IP address of its client; empty if it is not known.
    pub client_host: String,
    /// Its rack.
    pub rack: Option<String>,
    /// Its epoch.
    pub epoch: Epoch,
    /// Its state.
    pub state: MemberState,
    /// Its subscription.
    pub subscription: Subscription,
    /// Its assigned partitions.
    pub assigned: Vec<TopicIdPartition>,
    /// The partitions it must revoke.
    pub revoking: Vec<TopicIdPartition>,
    /// Its target assignment.
    pub target: Vec<TopicIdPartition>,
    /// Its session timeout.
    pub session_timeout_ms: u32,
    /// Its preferred assignor.
    pub assignor: Option<Assignor>,
    /// How long it may take to revoke partitions.
    pub rebalance_timeout_ms: u32,
    /// Its timers on the leader; not part of the replicated state.
    pub clock: Option<MemberClock>,
    /// The assigned partitions that it reported as paused.
    pub paused: Vec<PausedPartition>,
    /// Its metadata and assignment bytes, if it is in a stable classic group.
    pub classic: Option<ClassicBytes>,
}

/// A partition that a member has paused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PausedPartition {
    /// The partition.
    pub partition: TopicIdPartition,
    /// Time since the member first reported the partition as paused.
    pub told_ago: Duration,
}

/// A member's remaining timeouts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberClock {
    /// Time left until its session expires.
    pub session_ends_in: Duration,
    /// Time left to revoke partitions, if it must.
    pub revoke_ends_in: Option<Duration>,
}

/// A group with all of its members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupView {
    /// Its id.
    pub id: Arc<str>,
    /// Its state.
    pub state: GroupState,
    /// Its protocol.
    pub kind: GroupKind,
    /// Its epoch.
    pub epoch: Epoch,
    /// The assignor's name.
    pub assignor: String,
    /// Its members, by id.
    pub members: Vec<MemberView>,
    /// When it became empty, in milliseconds since the Unix epoch; `None` if it has members.
    pub empty_since_ms: Option<i64>,
    /// Recently removed members that have not rejoined, newest first. Not replicated.
    pub removed: Vec<RemovedMember>,
}

/// A group in a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSummary {
    /// Its id.
    pub id: Arc<str>,
    /// Its state.
    pub state: GroupState,
    /// Its protocol.
    pub kind: GroupKind,
    /// Number of members.
    pub members: usize,
    /// Number of partitions with a committed offset.
    pub committed_partitions: usize,
    /// Number of partitions with a queue.
    pub queues: usize,
}

fn state_of(group: &Group) -> GroupState {
    let is_stable = match &group.kind {
        Kind::Consumer(group) => group.is_settled(),
        Kind::Classic(group) => group.phase() == Phase::Stable,
        Kind::Share(_) => true,
    };
    if group.is_empty() {
        GroupState::Empty
    } else if is_stable {
        GroupState::Stable
    } else {
        GroupState::Reconciling
    }
}

fn kind_of(group: &Group) -> GroupKind {
    match &group.kind {
        Kind::Consumer(_) if group.epoch == Epoch(0) => GroupKind::Simple,
        Kind::Consumer(_) => GroupKind::Consumer,
        Kind::Classic(group) => GroupKind::Classic(group.generation.clone()),
        Kind::Share(group) => GroupKind::Share {
            is_native: group.is_native,
        },
    }
}

pub(super) fn describe(id: &Arc<str>, group: &Group, catalog: &Catalog) -> GroupView {
    let (epoch, assignor, members) = match &group.kind {
        Kind::Consumer(consumer) => (
            group.epoch,
            assignor_of(consumer).name().to_owned(),
            consumer.records.values().map(describe_member).collect(),
        ),
        Kind::Classic(group) => (
            classic::view::epoch(group),
            group.generation.protocol.clone(),
            classic::view::members(group, catalog),
        ),
        Kind::Share(sharing) => (
            group.epoch,
            share::view::ASSIGNOR.to_owned(),
            share::view::members(sharing, group.epoch),
        ),
    };
    GroupView {
        id: Arc::clone(id),
        state: state_of(group),
        kind: kind_of(group),
        epoch,
        assignor,
        members,
        empty_since_ms: group.empty_since_ms,
        removed: Vec::new(),
    }
}

pub(super) fn summarize(id: &Arc<str>, entry: &Entry) -> GroupSummary {
    GroupSummary {
        id: Arc::clone(id),
        state: state_of(&entry.group),
        kind: kind_of(&entry.group),
        members: entry.group.member_count(),
        committed_partitions: entry.offsets.len(),
        queues: as_share(&entry.group).map_or(0, |group| group.queues.len()),
    }
}
