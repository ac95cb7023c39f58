//! Tells readers that a partition has changed.

use std::fmt::Debug;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::Notify;

/// Hears of changes of the partitions that it watches.
pub trait Watcher: Debug + Send + Sync {
    /// The partition that is watched with `tag` has changed. Runs on its shard, and must not block.
    fn changed(&self, tag: usize);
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
    list: Mutex<WatchList>,
}

#[derive(Debug, Default)]
struct WatchList {
    next_id: u64,
    /// Each with the id of its watch, and its tag.
    watchers: Vec<(u64, Arc<dyn Watcher>, usize)>,
}

impl Watchers {
    pub(super) fn add(self: &Arc<Self>, watcher: Arc<dyn Watcher>, tag: usize) -> Watch {
        let mut list = self.list.lock().unwrap_or_else(PoisonError::into_inner);
        let id = list.next_id;
        list.next_id += 1;
        list.watchers.push((id, watcher, tag));
        self.count.store(list.watchers.len(), Ordering::SeqCst);
        drop(list);
        Watch {
            id,
            watchers: Arc::clone(self),
        }
    }

    pub(super) fn wake(&self) {
        if self.count.load(Ordering::SeqCst) == 0 {
            return;
        }
        let list = self.list.lock().unwrap_or_else(PoisonError::into_inner);
        for (_, watcher, tag) in &list.watchers {
            watcher.changed(*tag);
        }
    }

    fn remove(&self, id: u64) {
        let mut list = self.list.lock().unwrap_or_else(PoisonError::into_inner);
        list.watchers.retain(|(other, ..)| *other != id);
        self.count.store(list.watchers.len(), Ordering::SeqCst);
    }
}

/// A registration with [`watch`](crate::PartitionShared::watch); ends when dropped.
#[derive(Debug)]
#[must_use = "the watch ends when it is dropped"]
pub struct Watch {
    id: u64,
    watchers: Arc<Watchers>,
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.watchers.remove(self.id);
    }
}
