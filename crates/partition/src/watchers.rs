//! Tells readers that a partition has changed.

use std::fmt::Debug;
use std::sync::{Arc, PoisonError};

use highwater_storage::sync::{AtomicUsize, Mutex, Ordering};
use slab::Slab;
use tokio::sync::Notify;

/// How often [`Watchers::were_there_lately`] still says yes after the last watch has ended. A
/// reader has none between its fetches.
const REMEMBERED: usize = 256;

/// Hears of changes of the partitions that it watches.
pub trait Watcher: Debug + Send + Sync {
    /// The partition that is watched with `tag` has changed. Runs on its shard, and must not block.
    fn changed(&self, tag: usize);

    /// The same for its queues.
    fn queues_changed(&self, _tag: usize) {}
}

impl Watcher for Notify {
    fn changed(&self, _tag: usize) {
        self.notify_one();
    }
}

/// Tasks waiting for a change. With none, waking costs one atomic load.
#[derive(Debug, Default)]
pub(super) struct Watchers {
    /// Length of `list`. A watcher counts itself before it looks at the partition, and the shard
    /// looks here after it published, both sequentially consistent: one of them sees the other.
    count: AtomicUsize,
    /// What is left of [`REMEMBERED`].
    remembered: AtomicUsize,
    /// Each with its tag, by the id of its watch.
    list: Mutex<Slab<(Arc<dyn Watcher>, usize)>>,
}

impl Watchers {
    pub(super) fn add(self: &Arc<Self>, watcher: Arc<dyn Watcher>, tag: usize) -> Watch {
        let mut list = self.list.lock().unwrap_or_else(PoisonError::into_inner);
        let id = list.insert((watcher, tag));
        self.count.store(list.len(), Ordering::SeqCst);
        drop(list);
        Watch {
            id,
            watchers: Arc::clone(self),
        }
    }

    pub(super) fn wake(&self) {
        self.tell(|watcher, tag| watcher.changed(tag));
    }

    pub(super) fn tell(&self, news: impl Fn(&dyn Watcher, usize)) {
        if self.count.load(Ordering::SeqCst) == 0 {
            return;
        }
        let list = self.list.lock().unwrap_or_else(PoisonError::into_inner);
        for (_, (watcher, tag)) in list.iter() {
            news(&**watcher, *tag);
        }
    }

    /// Whether there are watchers, or were not many calls ago.
    pub(super) fn were_there_lately(&self) -> bool {
        let (order, forget) = (Ordering::Relaxed, |left: usize| left.checked_sub(1));
        self.count.load(order) > 0 || self.remembered.try_update(order, order, forget).is_ok()
    }

    fn remove(&self, id: usize) {
        self.remembered.store(REMEMBERED, Ordering::Relaxed);
        let mut list = self.list.lock().unwrap_or_else(PoisonError::into_inner);
        list.remove(id);
        if list.is_empty() {
            // Waking walks over the free places too.
            list.clear();
        }
        self.count.store(list.len(), Ordering::SeqCst);
    }
}

/// A registration with [`watch`](crate::PartitionShared::watch); ends when dropped.
#[derive(Debug)]
#[must_use = "the watch ends when it is dropped"]
pub struct Watch {
    id: usize,
    watchers: Arc<Watchers>,
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.watchers.remove(self.id);
    }
}
