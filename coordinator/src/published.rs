//! What a coordinator's replica publishes to other threads: its groups, and when they change.

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

use crate::transaction::PublishedTransactions;

/// The watchers of each group, each with a unique id.
type Watchers = HashMap<Arc<str>, Vec<(u64, Arc<Notify>)>>;

/// What others see of a coordinator's replica without asking its shard.
#[derive(Debug, Default)]
pub struct CoordinatorView {
    /// Its transactions.
    pub transactions: PublishedTransactions,
    groups: AtomicUsize,
    members: AtomicUsize,
    next_watch: AtomicU64,
    watchers: Mutex<Watchers>,
    /// The group ids, for requests made while there is no leader.
    ids: Mutex<BTreeSet<Arc<str>>>,
}

impl CoordinatorView {
    /// Number of groups.
    pub fn groups(&self) -> usize {
        self.groups.load(Ordering::Relaxed)
    }

    /// Number of members of all groups.
    pub fn members(&self) -> usize {
        self.members.load(Ordering::Relaxed)
    }

    /// The groups known locally, even without a leader. The latest changes may be missing.
    pub fn ids(&self) -> Vec<String> {
        let ids = self.ids.lock().unwrap_or_else(PoisonError::into_inner);
        ids.iter().map(ToString::to_string).collect()
    }

    pub(super) fn show_counts(&self, (groups, members): (usize, usize)) {
        self.groups.store(groups, Ordering::Relaxed);
        self.members.store(members, Ordering::Relaxed);
    }

    pub(super) fn show_ids(&self, ids: BTreeSet<Arc<str>>) {
        *self.ids.lock().unwrap_or_else(PoisonError::into_inner) = ids;
    }

    /// Publishes whether each of these groups exists.
    pub(super) fn show_groups<'a>(&self, groups: impl Iterator<Item = (&'a Arc<str>, bool)>) {
        let mut ids = self.ids.lock().unwrap_or_else(PoisonError::into_inner);
        for (group, is_there) in groups {
            if !is_there {
                ids.remove(group);
            } else if !ids.contains(group) {
                ids.insert(Arc::clone(group));
            }
        }
    }

    /// Returns a watch that wakes on each later change of the group or its coordinator.
    pub fn watch(self: &Arc<Self>, group: &Arc<str>) -> GroupWatch {
        let id = self.next_watch.fetch_add(1, Ordering::Relaxed);
        let changed = Arc::new(Notify::new());
        let mut watchers = self.watchers();
        let of_group = watchers.entry(Arc::clone(group)).or_default();
        of_group.push((id, Arc::clone(&changed)));
        drop(watchers);
        GroupWatch {
            id,
            group: Arc::clone(group),
            changed,
            view: Arc::clone(self),
        }
    }

    /// Wakes every task that [watches](Self::watch) one of these groups or keys.
    pub fn wake(&self, groups: &[Arc<str>]) {
        let watchers = self.watchers();
        for group in groups {
            for (_, watcher) in watchers.get(group).into_iter().flatten() {
                watcher.notify_one();
            }
        }
    }

    pub(super) fn wake_all(&self) {
        for (_, watcher) in self.watchers().values().flatten() {
            watcher.notify_one();
        }
    }

    fn watchers(&self) -> MutexGuard<'_, Watchers> {
        // Nobody leaves the map half changed.
        self.watchers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A subscription to the changes of a group.
#[derive(Debug)]
pub struct GroupWatch {
    id: u64,
    group: Arc<str>,
    changed: Arc<Notify>,
    view: Arc<CoordinatorView>,
}

impl GroupWatch {
    /// Waits until something changed since the last time, or since the watch began.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }
}

impl Drop for GroupWatch {
    fn drop(&mut self) {
        let mut watchers = self.view.watchers();
        if let Some(of_group) = watchers.get_mut(&self.group) {
            of_group.retain(|(id, _)| *id != self.id);
            if of_group.is_empty() {
                watchers.remove(&self.group);
            }
        }
    }
}
