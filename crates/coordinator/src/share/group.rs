//! The members and queues of a share group, and the changes that the log makes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use highwater_proto::queue::{Action, Control};
use highwater_proto::{PartitionIndex, TopicId, TopicIdPartition};

use super::Confirmed;
use crate::PendingControl;
use crate::group::{Group, Kind};

/// A member of a share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// Its self-generated id.
    pub id: Arc<str>,
    /// Its client id.
    pub client_id: String,
    /// The IP address of its client; empty if it is not known.
    pub client_host: String,
    /// Its rack, which is only shown.
    pub rack: Option<String>,
    /// How long to wait for its next heartbeat.
    pub session_timeout_ms: u32,
    /// The names of the topics that it takes records from. They need not exist.
    pub topics: BTreeSet<String>,
    /// Whether it gets only its share of the partitions, as a Kafka client must.
    pub is_spread: bool,
}

/// A topic in which the group has queues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct QueuedTopic {
    pub(crate) name: String,
    /// The number of its partitions when the group last looked. Later ones were added since.
    /// 0 if the topic has been deleted.
    pub(crate) partitions: u32,
}

impl QueuedTopic {
    /// The change that stores this topic under `id`.
    pub(crate) fn into_change(self, id: TopicId) -> Change {
        Change::TopicSet {
            id,
            name: self.name,
            partitions: self.partitions,
        }
    }

    pub(crate) fn is_deleted(&self) -> bool {
        self.partitions == 0
    }
}

/// A queue, by its last control.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Queue {
    pub(crate) generation: u64,
    pub(crate) action: Action,
    /// The partition's log when the control was issued; see [`Catalog::log_of`].
    ///
    /// [`Catalog::log_of`]: crate::Catalog::log_of
    pub(crate) log: u64,
    /// Never true for a drop, whose confirmation removes the queue.
    pub(crate) is_confirmed: bool,
    /// Stays while the queue is opened again.
    pub(crate) confirmed: Option<Confirmed>,
}

/// A change of a share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// The first change, with the highest generation so far.
    Founded { is_native: bool, generation: u64 },
    /// Adds a member or updates it.
    MemberSet(Arc<Member>),
    /// Removes the member with this id.
    MemberRemoved(Arc<str>),
    /// Adds a topic or updates it.
    TopicSet {
        id: TopicId,
        name: String,
        partitions: u32,
    },
    /// Forgets a topic with its queues.
    TopicRemoved(TopicId),
    /// Sets queues, and removes those with `None`.
    QueuesSet(Vec<(TopicIdPartition, Option<Queue>)>),
    /// The group is to end with its last queue.
    DeletionBegun,
}

/// A share group.
///
/// Invariants: `subscribers` and `pending` follow from `members` and `queues`; the topic of each
/// queue is in `topics`; no queue's generation is above `generation`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ShareGroup {
    pub(crate) is_native: bool,
    pub(crate) generation: u64,
    pub(crate) is_being_deleted: bool,
    pub(crate) members: BTreeMap<Arc<str>, Arc<Member>>,
    /// The ids of the members that name each topic, in order.
    pub(crate) subscribers: BTreeMap<String, Vec<Arc<str>>>,
    pub(crate) topics: BTreeMap<TopicId, QueuedTopic>,
    /// Shared, so that a change of members does not copy them.
    pub(crate) queues: Arc<BTreeMap<TopicIdPartition, Queue>>,
    /// The queues that are not confirmed.
    pub(crate) pending: BTreeSet<TopicIdPartition>,
}

/// The share group that a group is, if it is one.
pub(crate) fn as_share(group: &Group) -> Option<&ShareGroup> {
    match &group.kind {
        Kind::Share(group) => Some(group),
        Kind::Consumer(_) | Kind::Classic(_) => None,
    }
}

fn partitions_of(topic: TopicId) -> RangeInclusive<TopicIdPartition> {
    let at = |index| TopicIdPartition {
        topic,
        index: PartitionIndex(index),
    };
    at(0)..=at(u32::MAX)
}

impl ShareGroup {
    /// Each member's id and session timeout.
    pub(crate) fn sessions(&self) -> impl Iterator<Item = (&Arc<str>, u32)> {
        let members = self.members.iter();
        members.map(|(id, member)| (id, member.session_timeout_ms))
    }

    /// The ids and names of the topics that were deleted while the group had queues in them.
    pub(crate) fn deleted_topics(&self) -> impl Iterator<Item = (TopicId, &str)> {
        let deleted = self.topics.iter().filter(|(_, topic)| topic.is_deleted());
        deleted.map(|(id, topic)| (*id, topic.name.as_str()))
    }

    pub(crate) fn queues_of(
        &self,
        topic: TopicId,
    ) -> impl Iterator<Item = (&TopicIdPartition, &Queue)> {
        self.queues.range(partitions_of(topic))
    }

    /// The controls that partitions have yet to confirm, for the group with this id.
    pub(crate) fn controls(&self, id: &Arc<str>) -> Vec<PendingControl> {
        let controls = self.pending.iter().map(|partition| {
            let queue = &self.queues[partition];
            let control = Control {
                group: Arc::clone(id),
                generation: queue.generation,
                is_native: self.is_native,
                action: queue.action,
            };
            PendingControl {
                partition: *partition,
                control,
                confirmed: queue.confirmed,
                failure: None,
            }
        });
        controls.collect()
    }

    /// Whether a queue is being reset or dropped.
    pub(crate) fn is_being_administered(&self) -> bool {
        let mut actions = self.pending.iter().map(|it| self.queues[it].action);
        actions.any(|action| !matches!(action, Action::Open(_)))
    }

    /// The same group after all members have left.
    pub(crate) fn without_members(&self) -> Self {
        Self {
            members: BTreeMap::new(),
            subscribers: BTreeMap::new(),
            ..self.clone()
        }
    }

    /// The changes that create this group.
    pub(crate) fn changes(&self) -> Vec<Change> {
        let mut changes = vec![Change::Founded {
            is_native: self.is_native,
            generation: self.generation,
        }];
        changes.extend(self.members.values().cloned().map(Change::MemberSet));
        let topics = self.topics.iter();
        changes.extend(topics.map(|(id, topic)| topic.clone().into_change(*id)));
        let queues = self.queues.iter().map(|(at, queue)| (*at, Some(*queue)));
        changes.push(Change::QueuesSet(queues.collect()));
        changes.extend(self.is_being_deleted.then_some(Change::DeletionBegun));
        changes
    }

    /// Applies a change. The error says why it is invalid.
    pub(crate) fn apply(&mut self, change: &Change) -> Result<(), String> {
        match change {
            Change::Founded {
                is_native,
                generation,
            } => {
                self.is_native = *is_native;
                self.generation = self.generation.max(*generation);
            }
            Change::MemberSet(member) => self.set_member(member),
            Change::MemberRemoved(id) => {
                let removed = self.remove_member(id);
                removed.ok_or_else(|| format!("there is no member {id}"))?;
            }
            Change::TopicSet {
                id,
                name,
                partitions,
            } => {
                let topic = QueuedTopic {
                    name: name.clone(),
                    partitions: *partitions,
                };
                self.topics.insert(*id, topic);
            }
            Change::TopicRemoved(id) => {
                for partition in Vec::from_iter(self.queues_of(*id).map(|(at, _)| *at)) {
                    self.set_queue(partition, None)?;
                }
                self.topics.remove(id);
            }
            Change::QueuesSet(queues) => {
                for (partition, queue) in queues {
                    self.set_queue(*partition, *queue)?;
                }
            }
            Change::DeletionBegun => self.is_being_deleted = true,
        }
        Ok(())
    }

    fn set_member(&mut self, member: &Arc<Member>) {
        self.remove_member(&member.id);
        for name in &member.topics {
            let ids = self.subscribers.entry(name.clone()).or_default();
            let rank = ids.partition_point(|id| *id < member.id);
            ids.insert(rank, Arc::clone(&member.id));
        }
        self.members
            .insert(Arc::clone(&member.id), Arc::clone(member));
    }

    fn remove_member(&mut self, id: &str) -> Option<Arc<Member>> {
        let member = self.members.remove(id)?;
        for name in &member.topics {
            let ids = self.subscribers.entry(name.clone()).or_default();
            ids.retain(|id| *id != member.id);
            if ids.is_empty() {
                self.subscribers.remove(name);
            }
        }
        Some(member)
    }

    fn set_queue(
        &mut self,
        partition: TopicIdPartition,
        queue: Option<Queue>,
    ) -> Result<(), String> {
        if !self.topics.contains_key(&partition.topic) {
            return Err(format!("the topic of {partition:?} is not known"));
        }
        self.pending.remove(&partition);
        let queues = Arc::make_mut(&mut self.queues);
        let Some(queue) = queue else {
            queues.remove(&partition);
            return Ok(());
        };
        queues.insert(partition, queue);
        self.generation = self.generation.max(queue.generation);
        if !queue.is_confirmed {
            self.pending.insert(partition);
        }
        Ok(())
    }
}
