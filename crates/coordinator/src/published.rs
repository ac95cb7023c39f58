//! The state that a coordinator replica shares with other threads, and change notifications.
//!
//! The replica runs on one thread, its shard, which writes here through the `show_*` methods.
//! Request handlers and metrics read here without sending that thread a command.

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

use crate::pending_controls::PendingControls;
use crate::transaction::PublishedTransactions;

/// The watchers of each group id or transaction key, each with a unique watch id.
type Watchers = HashMap<Arc<str>, Vec<(u64, Arc<Notify>)>>;

/// The part of a coordinator replica's applied state that any thread can read.
#[derive(Debug, Default)]
pub struct CoordinatorView {
    /// The unfinished transactions and their staged offsets.
    pub transactions: PublishedTransactions,
    /// What share groups have yet to tell the partitions about their queues.
    pub controls: PendingControls,
    groups: AtomicUsize,
    members: AtomicUsize,
    repair_id: AtomicU32,
    next_watch: AtomicU64,
    watchers: Mutex<Watchers>,
    /// The group ids, for requests made while the coordinator has no Raft leader.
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

    /// The ids of the groups that this replica has applied. They are available without a Raft
    /// leader, but the latest changes may be missing.
    pub fn ids(&self) -> Vec<String> {
        let ids = self.ids.lock().unwrap_or_else(PoisonError::into_inner);
        ids.iter().map(ToString::to_string).collect()
    }

    /// Identifies the latest repair that gave up entries of this coordinator; 0 if there was none.
    pub fn repair_id(&self) -> u32 {
        self.repair_id.load(Ordering::Relaxed)
    }

    pub(super) fn publish_repair_id(&self, repair_id: u32) {
        self.repair_id.store(repair_id, Ordering::Relaxed);
    }

    /// Publishes the numbers of groups and members.
    pub(super) fn publish_counts(&self, (groups, members): (usize, usize)) {
        self.groups.store(groups, Ordering::Relaxed);
        self.members.store(members, Ordering::Relaxed);
    }

    /// Replaces all published group ids, after a snapshot was loaded.
    pub(super) fn publish_ids(&self, ids: BTreeSet<Arc<str>>) {
        *self.ids.lock().unwrap_or_else(PoisonError::into_inner) = ids;
    }

    /// Adds each group id that is paired with `true` to the published ids, and removes the rest of
    /// the given ones.
    pub(super) fn publish_groups<'a>(&self, groups: impl Iterator<Item = (&'a Arc<str>, bool)>) {
        let mut ids = self.ids.lock().unwrap_or_else(PoisonError::into_inner);
        for (group, is_there) in groups {
            if !is_there {
                ids.remove(group);
            } else if !ids.contains(group) {
                ids.insert(Arc::clone(group));
            }
        }
    }

    /// Returns a watch that wakes when the group's membership or this replica's Raft role changes.
    ///
    /// To wait for a transaction instead, pass a key from
    /// [`Owner::watch_key`](crate::transaction::Owner::watch_key) or
    /// [`Owner::delivery_key`](crate::transaction::Owner::delivery_key) as `group`.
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

    /// Wakes every task that [watches](Self::watch) one of these group ids or transaction keys.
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
        // A panic cannot leave the map half changed, so a poisoned lock is safe to use.
        self.watchers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A registration for the changes of one group or transaction. Dropping it unregisters.
#[derive(Debug)]
pub struct GroupWatch {
    id: u64,
    group: Arc<str>,
    changed: Arc<Notify>,
    view: Arc<CoordinatorView>,
}

impl GroupWatch {
    /// Waits for a change. Returns immediately if there was one since the previous call, or since
    /// the watch was created.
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
