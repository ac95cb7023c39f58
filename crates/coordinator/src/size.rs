//! Upper bounds on the snapshot size, in bytes, of each part of a coordinator's state. They are
//! cheap to maintain as the state changes. `coordinator_snapshot.proto` defines the fields counted.

use std::collections::BTreeSet;

use highwater_proto::TopicIdPartition;
use highwater_proto::wire::omit_default;
use prost::Message as _;

use super::classic::group::{Change, ClassicGroup};
use super::consumer::member::{CurrentAssignment, Member, MemberRecord};
use super::group::{Group, Kind};
use super::share::group::{self as share, QueuedTopic, ShareGroup};
use super::transaction::{Owner, Transaction};

/// A tag and a length, or a tag and a number of 32 bits.
const SMALL: usize = 7;
/// A tag and a number of 64 bits.
const NUMBER: usize = 11;
/// A topic's id with tag and length.
const TOPIC_ID: usize = 18;

/// A group apart from its members and offsets.
pub(super) fn of_group(id: &str, group: &Group) -> usize {
    let topics = group.topics.len() * (SMALL + TOPIC_ID + SMALL);
    SMALL + text(id) + SMALL + 3 * NUMBER + topics
}

/// What a group's kind stores, including the members.
pub(super) fn of_kind(kind: &Kind) -> usize {
    match kind {
        Kind::Consumer(group) => group.records.values().map(of_record).sum(),
        Kind::Classic(group) => of_generation(group) + of_classic_members(group),
        Kind::Share(group) => {
            let members = group.members.values().map(|it| of_share_member(it));
            let topics = group.topics.values().map(of_queued_topic);
            of_queues(group) + members.chain(topics).sum::<usize>()
        }
    }
}

/// A member with its current and target assignments.
pub(super) fn of_record(record: &MemberRecord) -> usize {
    SMALL + of_member(&record.member) + of_target(&record.target) + of_held(&record.held)
}

/// A committed offset with `metadata_bytes` of metadata.
pub(super) fn of_offset(metadata_bytes: usize) -> usize {
    SMALL + TOPIC_ID + SMALL + 3 * NUMBER + SMALL + metadata_bytes
}

/// An owner with its transaction.
pub(super) fn of_transaction(owner: &Owner, transaction: &Transaction) -> usize {
    let member = match owner {
        Owner::Id(_) => 0,
        Owner::Member { member, .. } => 2 * SMALL + text(member),
    };
    let participants = &transaction.participants;
    let groups: usize = participants.groups.iter().map(|group| text(group)).sum();
    let awaited = transaction.awaited.len() * (4 * SMALL + TOPIC_ID);
    9 * SMALL
        + 6 * NUMBER
        + text(owner.name())
        + member
        + participants.partitions.len() * (3 * SMALL + TOPIC_ID)
        + groups
        + awaited
}

/// An event that stages offsets in a group, without the offsets.
pub(super) fn of_staging(group: &str) -> usize {
    2 * SMALL + 3 * NUMBER + text(group)
}

/// The members and pending ids of a classic group.
pub(super) fn of_classic_members(group: &ClassicGroup) -> usize {
    let ids = group.members.keys().chain(group.pending.keys());
    ids.map(|id| of_classic_member(group, id)).sum()
}

/// The part of a classic group that a change can create or resize.
pub(super) fn of_classic_part(group: &ClassicGroup, change: &Change) -> usize {
    let members = match change {
        Change::GenerationSet(_) | Change::Arrived(_) => 0,
        Change::PendingAdded(id, _) | Change::Removed(id) => of_classic_member(group, id),
        Change::MemberSet(member) => of_classic_member(group, &member.profile.id),
        Change::Assigned(_) => of_classic_members(group),
    };
    of_generation(group) + members
}

fn of_generation(group: &ClassicGroup) -> usize {
    let generation = &group.generation;
    let names = text(&generation.protocol_type) + text(&generation.protocol);
    5 * SMALL + NUMBER + names + text(&generation.leader)
}

fn of_classic_member(group: &ClassicGroup, id: &str) -> usize {
    let Some(member) = group.members.get(id) else {
        return group.pending.get(id).map_or(0, |_| 2 * SMALL + text(id));
    };
    let profile = &member.profile;
    let protocols = profile.protocols.iter();
    let protocols = protocols.map(|one| 2 * SMALL + text(&one.name) + one.metadata.len());
    5 * SMALL
        + text(id)
        + text(profile.instance.as_deref().unwrap_or_default())
        + text(&profile.client_id)
        + text(&profile.client_host)
        + protocols.sum::<usize>()
        + member.assignment.len()
}

/// The part of a share group that a change can create or resize.
pub(super) fn of_share_part(group: &ShareGroup, change: &share::Change) -> usize {
    use share::Change;
    let member = |id: &str| group.members.get(id).map_or(0, |it| of_share_member(it));
    let named = match change {
        Change::Founded { .. } | Change::QueuesSet(_) | Change::DeletionBegun => 0,
        Change::MemberSet(set) => member(&set.id),
        Change::MemberRemoved(id) => member(id),
        Change::TopicSet { id, .. } | Change::TopicRemoved(id) => {
            group.topics.get(id).map_or(0, of_queued_topic)
        }
    };
    of_queues(group) + named
}

/// A share group apart from its members and topics.
fn of_queues(group: &ShareGroup) -> usize {
    let queue = 5 * SMALL + TOPIC_ID + 5 * NUMBER;
    7 * SMALL + NUMBER + group.queues.len() * queue
}

fn of_queued_topic(topic: &QueuedTopic) -> usize {
    3 * SMALL + TOPIC_ID + text(&topic.name)
}

fn of_share_member(member: &share::Member) -> usize {
    let topics: usize = member.topics.iter().map(|name| text(name)).sum();
    3 * SMALL
        + text(&member.id)
        + text(&member.client_id)
        + text(&member.client_host)
        + text(member.rack.as_deref().unwrap_or_default())
        + topics
}

fn of_member(member: &Member) -> usize {
    let option = |value: Option<&str>| text(value.unwrap_or_default());
    let names = member.subscription.names.iter();
    let names: usize = names.map(|name| text(name)).sum();
    let readable = member.subscription.readable.as_ref().map_or(0, |scope| {
        let patterns = scope.allowed.iter().chain(&scope.denied);
        patterns.fold(SMALL, |bytes, one| bytes + 2 * SMALL + text(&one.name))
    });
    let assignor = option(member.assignor.map(|assignor| assignor.name()));
    SMALL
        + text(&member.id)
        + option(member.instance.as_deref())
        + option(member.rack.as_deref())
        + text(&member.client_id)
        + text(&member.client_host)
        + 2 * SMALL
        + names
        + readable
        + option(member.subscription.regex.as_deref())
        + assignor
        + member
            .classic_protocols
            .iter()
            .map(|name| text(name))
            .sum::<usize>()
        + NUMBER
        + member.topics.len() * TOPIC_ID
        + omit_default::encode(&member.tasks).map_or(0, |tasks| SMALL + tasks.encoded_len())
}

fn of_target(target: &BTreeSet<TopicIdPartition>) -> usize {
    let mut bytes = SMALL;
    let mut last = None;
    for partition in target {
        if last.replace(partition.topic) != Some(partition.topic) {
            bytes += SMALL + TOPIC_ID + SMALL;
        }
        bytes += SMALL;
    }
    bytes
}

fn of_held(held: &CurrentAssignment) -> usize {
    let partitions = held.assigned.len() + held.revoking.len();
    SMALL + 2 * NUMBER + SMALL + partitions * (SMALL + TOPIC_ID + SMALL + NUMBER)
}

fn text(text: &str) -> usize {
    SMALL + text.len()
}
