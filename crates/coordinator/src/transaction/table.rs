//! The applied state of a coordinator's transactions and staged offsets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_proto::transaction::{Marker, Outcome};
use highwater_proto::{ProducerId, TopicIdPartition};

use super::{Owner, Participants, Phase, Transaction};
use crate::command::CommitItem;
use crate::event::{self, Event};
use crate::size;

/// The staged offsets of one group with their producers, oldest first.
type Queue = Vec<(ProducerId, CommitItem)>;

/// A change to the table. The event's `group` is the owner's name, or the group of the offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// The owner has this state from now on, or is forgotten. For a transaction that stays open, it
    /// lists only the participants that are added.
    Set(Owner, Option<Arc<Transaction>>),
    /// Offsets are added to the staged ones.
    Staged(ProducerId, Staged),
    /// Staged offsets are committed or dropped at this time.
    StagingEnded(Marker, i64),
    /// The group forgets the producer.
    StagingForgotten(ProducerId),
}

/// Offsets that a group commits if a transaction does.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Staged {
    /// The number of the transaction.
    pub(crate) number: u64,
    pub(crate) at_ms: i64,
    pub(crate) offsets: BTreeMap<TopicIdPartition, CommitItem>,
}

/// A producer that stages offsets in a group. It is remembered for a while after its transaction,
/// so that late offsets and markers are recognized.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stager {
    /// Its transactions with lower numbers have ended.
    pub(crate) number: u64,
    pub(crate) at_ms: i64,
}

/// All transactions and staged offsets of one coordinator.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Table {
    pub(crate) owners: BTreeMap<Owner, Arc<Transaction>>,
    /// By group and producer. Each producer in `queues` has an entry.
    pub(crate) stagers: BTreeMap<(Arc<str>, ProducerId), Stager>,
    queues: BTreeMap<Arc<str>, Queue>,
    /// Upper bound on the table's size in a snapshot.
    pub(crate) bytes: usize,
}

impl Change {
    pub(crate) fn of(self, name: &Arc<str>) -> Event {
        Event {
            group: Arc::clone(name),
            change: event::Change::Transaction(self),
        }
    }
}

impl Staged {
    pub(crate) fn new(number: u64, at_ms: i64, offsets: Vec<CommitItem>) -> Self {
        let offsets = offsets
            .into_iter()
            .map(|offset| (offset.partition, offset))
            .collect();
        Self {
            number,
            at_ms,
            offsets,
        }
    }
}

impl Table {
    /// Applies a change, and returns the commit of offsets that follows from it.
    pub(crate) fn apply(&mut self, name: &Arc<str>, change: &Change) -> Option<event::Change> {
        match change {
            Change::Set(owner, new) => {
                let old = self.owners.remove(owner);
                self.bytes -= old
                    .as_ref()
                    .map_or(0, |old| size::of_transaction(owner, old));
                if let Some(new) = updated(old, new.as_ref()) {
                    self.bytes += size::of_transaction(owner, &new);
                    self.owners.insert(owner.clone(), new);
                }
            }
            Change::Staged(id, added) => {
                self.set_stager(name, *id, added.number, added.at_ms);
                self.edit_queue(name, |queue| {
                    queue.retain(|(by, old)| {
                        by != id || !added.offsets.contains_key(&old.partition)
                    });
                    queue.extend(added.offsets.values().map(|new| (*id, new.clone())));
                });
            }
            &Change::StagingEnded(marker, at_ms) => {
                self.set_stager(
                    name,
                    marker.producer.id,
                    marker.number.saturating_add(1),
                    at_ms,
                );
                let offsets = self.edit_queue(name, |queue| end_staging(queue, marker));
                return (!offsets.is_empty())
                    .then_some(event::Change::OffsetsCommitted { at_ms, offsets });
            }
            Change::StagingForgotten(id) => {
                self.edit_queue(name, |queue| queue.retain(|(by, _)| by != id));
                if self.stagers.remove(&(Arc::clone(name), *id)).is_some() {
                    self.bytes -= size::of_staging(name);
                }
            }
        }
        None
    }

    /// Drops the staged offsets that a later change of their group supersedes.
    pub(crate) fn supersede(&mut self, Event { group, change }: &Event) {
        match change {
            event::Change::OffsetsCommitted { offsets, .. } if self.queues.contains_key(group) => {
                let replaced: BTreeSet<_> = offsets.iter().map(|offset| offset.partition).collect();
                self.edit_queue(group, |queue| {
                    queue.retain(|(_, old)| !replaced.contains(&old.partition))
                });
            }
            event::Change::Removed => self.edit_queue(group, Vec::clear),
            _ => {}
        }
    }

    /// The staged offsets of a group, oldest first.
    pub(crate) fn staged(
        &self,
        group: &Arc<str>,
    ) -> impl Iterator<Item = (ProducerId, Stager, &CommitItem)> {
        let queue = self.queues.get(group).into_iter().flatten();
        queue.map(|(id, offset)| (*id, self.stagers[&(Arc::clone(group), *id)], offset))
    }

    /// The events that create this table.
    pub(crate) fn events(&self) -> impl Iterator<Item = Event> {
        let mut events = Vec::new();
        for (owner, transaction) in &self.owners {
            events.push(Change::Set(owner.clone(), Some(Arc::clone(transaction))).of(owner.name()));
        }
        let mut stage = |group, id, offsets| {
            let Stager { number, at_ms } = self.stagers[&(Arc::clone(group), id)];
            events.push(Change::Staged(id, Staged::new(number, at_ms, offsets)).of(group));
        };
        for (group, id) in self.stagers.keys() {
            stage(group, *id, Vec::new());
        }
        for (group, queue) in &self.queues {
            // An event lists its offsets by partition.
            for run in queue.chunk_by(|a, b| a.0 == b.0 && a.1.partition < b.1.partition) {
                stage(
                    group,
                    run[0].0,
                    run.iter().map(|(_, offset)| offset.clone()).collect(),
                );
            }
        }
        events.into_iter()
    }

    fn set_stager(&mut self, group: &Arc<str>, id: ProducerId, number: u64, at_ms: i64) {
        if self
            .stagers
            .insert((Arc::clone(group), id), Stager { number, at_ms })
            .is_none()
        {
            self.bytes += size::of_staging(group);
        }
    }

    fn edit_queue<T>(&mut self, group: &Arc<str>, edit: impl FnOnce(&mut Queue) -> T) -> T {
        let bytes = |queue: &Queue| {
            let offsets = queue
                .iter()
                .map(|(_, offset)| size::of_offset(offset.metadata.len()));
            offsets.sum::<usize>() + queue.len() * size::of_staging(group)
        };
        let mut queue = self.queues.remove(group).unwrap_or_default();
        self.bytes -= bytes(&queue);
        let result = edit(&mut queue);
        self.bytes += bytes(&queue);
        if !queue.is_empty() {
            self.queues.insert(Arc::clone(group), queue);
        }
        result
    }
}

/// An owner's state after a [`Change::Set`].
pub(crate) fn updated(
    old: Option<Arc<Transaction>>,
    new: Option<&Arc<Transaction>>,
) -> Option<Arc<Transaction>> {
    match (old, new?) {
        (Some(mut old), new) if (old.phase, new.phase) == (Phase::Ongoing, Phase::Ongoing) => {
            let merged = Arc::make_mut(&mut old);
            merged.known_loss = new.known_loss;
            let Participants { partitions, groups } = &mut merged.participants;
            partitions.extend(&new.participants.partitions);
            groups.extend(new.participants.groups.iter().cloned());
            Some(old)
        }
        (_, new) => Some(Arc::clone(new)),
    }
}

/// Takes a transaction's offsets out of the queue, and returns those that it commits. They replace
/// what was staged before them, so that a slower marker cannot move an offset back.
fn end_staging(queue: &mut Queue, marker: Marker) -> Vec<CommitItem> {
    let mut committed = BTreeMap::new();
    for (by, offset) in std::mem::take(queue).into_iter().rev() {
        let is_own = by == marker.producer.id;
        if is_own && marker.outcome == Outcome::Commit {
            committed.insert(offset.partition, offset);
        } else if !is_own && !committed.contains_key(&offset.partition) {
            queue.push((by, offset));
        }
    }
    queue.reverse();
    committed.into_values().collect()
}
