//! The applied state of a coordinator's transactions and staged offsets.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use highwater_proto::transaction::{Marker, Outcome};
use highwater_proto::{ProducerId, TopicIdPartition};

use super::{Owner, Transaction};
use crate::command::CommitItem;
use crate::event::{self, Event};
use crate::size;

/// A group, and a producer that stages offsets in it.
pub(crate) type StagingKey = (Arc<str>, ProducerId);

/// What an event changes. Its group is the owner's name, or the group of the offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// The owner has this state from now on, or is forgotten.
    Set(Owner, Option<Arc<Transaction>>),
    /// Offsets are added to the staged ones.
    Staged(ProducerId, Staged),
    /// Staged offsets are committed or dropped at this time.
    StagingEnded(Marker, i64),
    /// The group forgets the producer.
    StagingForgotten(ProducerId),
}

/// Offsets that a group commits if a transaction does. The entry outlives them for a while, so that
/// late offsets and markers are recognized.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Staged {
    /// The number of the transaction. Those with lower numbers have ended.
    pub(crate) number: u64,
    pub(crate) at_ms: i64,
    pub(crate) offsets: BTreeMap<TopicIdPartition, CommitItem>,
}

/// All transactions and staged offsets of one coordinator.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Table {
    pub(crate) owners: BTreeMap<Owner, Arc<Transaction>>,
    pub(crate) staged: BTreeMap<StagingKey, Staged>,
    /// What they take in a snapshot at most.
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
            Change::Set(owner, transaction) => {
                if let Some(old) = self.owners.remove(owner) {
                    self.bytes -= size::of_transaction(owner, &old);
                }
                if let Some(new) = transaction {
                    self.bytes += size::of_transaction(owner, new);
                    self.owners.insert(owner.clone(), Arc::clone(new));
                }
            }
            Change::Staged(id, added) => {
                let mut offsets = self.take_staged(name, *id).offsets;
                offsets.extend(added.offsets.clone());
                self.put_staged(name, *id, Staged { offsets, ..*added });
            }
            &Change::StagingEnded(marker, at_ms) => {
                let (id, next) = (marker.producer.id, marker.number.saturating_add(1));
                let offsets: Vec<_> = self.take_staged(name, id).offsets.into_values().collect();
                self.put_staged(name, id, Staged::new(next, at_ms, Vec::new()));
                if marker.outcome == Outcome::Commit && !offsets.is_empty() {
                    return Some(event::Change::OffsetsCommitted { at_ms, offsets });
                }
            }
            Change::StagingForgotten(id) => drop(self.take_staged(name, *id)),
        }
        None
    }

    /// Drops the staged offsets that a change of their group replaces: the later one counts.
    pub(crate) fn supersede(&mut self, Event { group, change }: &Event) {
        for (_, staged) in self.staged.range_mut(keys_of(group)) {
            let before = size::of_staged(group, staged);
            let mut remove = |partition| drop(staged.offsets.remove(partition));
            match change {
                event::Change::OffsetsCommitted { offsets, .. } => {
                    offsets.iter().for_each(|offset| remove(&offset.partition));
                }
                event::Change::Removed => staged.offsets.clear(),
                _ => return,
            }
            self.bytes -= before - size::of_staged(group, staged);
        }
    }

    /// The events that create this table.
    pub(crate) fn events(&self) -> impl Iterator<Item = Event> {
        let owners = self.owners.iter().map(|(owner, transaction)| {
            Change::Set(owner.clone(), Some(Arc::clone(transaction))).of(owner.name())
        });
        let staged = self.staged.iter();
        owners.chain(
            staged.map(|((group, id), staged)| Change::Staged(*id, staged.clone()).of(group)),
        )
    }

    fn take_staged(&mut self, group: &Arc<str>, id: ProducerId) -> Staged {
        let taken = self.staged.remove(&(Arc::clone(group), id));
        taken
            .inspect(|taken| self.bytes -= size::of_staged(group, taken))
            .unwrap_or_default()
    }

    fn put_staged(&mut self, group: &Arc<str>, id: ProducerId, staged: Staged) {
        self.bytes += size::of_staged(group, &staged);
        self.staged.insert((Arc::clone(group), id), staged);
    }
}

/// The keys of all producers of a group.
pub(crate) fn keys_of(group: &Arc<str>) -> RangeInclusive<StagingKey> {
    (Arc::clone(group), ProducerId(i64::MIN))..=(Arc::clone(group), ProducerId(i64::MAX))
}
