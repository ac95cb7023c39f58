//! What other threads see of a coordinator's transactions. All of it is committed.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use highwater_proto::{ProducerId, TopicIdPartition};
use tokio::sync::Notify;

use super::table::{Change, Table};
use super::{Owner, Phase, Transaction};
use crate::event::{self, Event};

/// An offset that waits for the end of its transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Staging {
    producer_id: ProducerId,
    number: u64,
    /// The partition of the offset.
    pub partition: TopicIdPartition,
}

/// The unfinished transactions and the staged offsets of a coordinator. The participants of a
/// transaction are complete only once it is ending.
#[derive(Debug, Default)]
pub struct PublishedTransactions {
    content: Mutex<Content>,
    decided: Notify,
}

#[derive(Debug, Default)]
struct Content {
    unfinished: BTreeMap<Owner, Arc<Transaction>>,
    staged: HashMap<Arc<str>, Vec<Staging>>,
}

impl PublishedTransactions {
    /// The unfinished transactions whose phase satisfies `is_wanted`.
    pub fn unfinished(&self, is_wanted: impl Fn(Phase) -> bool) -> Vec<(Owner, Arc<Transaction>)> {
        let content = self.content();
        let wanted = content
            .unfinished
            .iter()
            .filter(|(_, one)| is_wanted(one.phase));
        wanted
            .map(|(owner, one)| (owner.clone(), Arc::clone(one)))
            .collect()
    }

    /// The unfinished transaction of an owner.
    pub fn of(&self, owner: &Owner) -> Option<Arc<Transaction>> {
        self.content().unfinished.get(owner).cloned()
    }

    /// The staged offsets of a group, in order.
    pub fn staged(&self, group: &str) -> Vec<Staging> {
        self.content()
            .staged
            .get(group)
            .cloned()
            .unwrap_or_default()
    }

    /// The group, producer id and number of each transaction that has staged offsets.
    pub fn stagers(&self) -> HashSet<(Arc<str>, ProducerId, u64)> {
        let content = self.content();
        let all = content.staged.iter().flat_map(|(group, staged)| {
            let of_group = move |one: &Staging| (Arc::clone(group), one.producer_id, one.number);
            staged.iter().map(of_group)
        });
        all.collect()
    }

    /// Waits until a transaction has been decided since the last call. For one caller only.
    pub async fn decided(&self) {
        self.decided.notified().await;
    }

    pub(crate) fn publish_all(&self, table: &Table) {
        *self.content() = Content::default();
        table.events().for_each(|event| self.show(&event, table));
    }

    /// Publishes the effect of an event that has been applied to `table`.
    pub(crate) fn show(&self, Event { group, change }: &Event, table: &Table) {
        match change {
            event::Change::Transaction(Change::Set(owner, Some(new)))
                if new.phase.is_unfinished() =>
            {
                self.content()
                    .unfinished
                    .insert(owner.clone(), Arc::clone(new));
                if matches!(new.phase, Phase::Prepare(_)) {
                    self.decided.notify_one();
                }
            }
            event::Change::Transaction(Change::Set(owner, _)) => {
                self.content().unfinished.remove(owner);
            }
            event::Change::Transaction(_) => self.show_staged(group, table),
            event::Change::OffsetsCommitted { .. } | event::Change::Removed
                if !table.stagers.is_empty() =>
            {
                self.show_staged(group, table);
            }
            _ => {}
        }
    }

    fn show_staged(&self, group: &Arc<str>, table: &Table) {
        let staged = table
            .staged(group)
            .map(|(producer_id, stager, offset)| Staging {
                producer_id,
                number: stager.number,
                partition: offset.partition,
            });
        let mut all: Vec<_> = staged.collect();
        all.sort_unstable();
        if all.is_empty() {
            self.content().staged.remove(group);
        } else {
            self.content().staged.insert(Arc::clone(group), all);
        }
    }

    fn content(&self) -> MutexGuard<'_, Content> {
        self.content.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
