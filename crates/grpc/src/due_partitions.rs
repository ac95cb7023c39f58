//! Which partitions of a subscription need a look, so that one record does not cost a look at
//! thousands.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use highwater_operations::Watcher;
use tokio::sync::Notify;

/// A mark for each partition of an assignment, by its position there. At first all are due.
#[derive(Debug)]
pub(super) struct DuePartitions {
    marks: Box<[AtomicBool]>,
    changed: Arc<Notify>,
}

impl DuePartitions {
    /// `changed` is notified after a partition's change has marked it.
    pub(super) fn new(count: usize, changed: Arc<Notify>) -> Self {
        let marks = (0..count).map(|_| AtomicBool::new(true)).collect();
        Self { marks, changed }
    }

    /// Those that are due, once round from `first`. Each loses its mark before it is looked at, so
    /// that a change during the look is not missed.
    pub(super) fn take_from(&self, first: usize) -> impl Iterator<Item = usize> {
        (first..self.marks.len()).chain(0..first).filter(|at| {
            let mark = &self.marks[*at];
            mark.load(Ordering::SeqCst) && mark.swap(false, Ordering::SeqCst)
        })
    }

    /// Makes a partition due in the next look, without asking for one.
    pub(super) fn mark(&self, at: usize) {
        self.marks[at].store(true, Ordering::SeqCst);
    }
}

impl Watcher for DuePartitions {
    fn changed(&self, tag: usize) {
        self.mark(tag);
        self.changed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn a_partition_is_due_once_after_each_change() {
        let changed = Arc::new(Notify::new());
        let due = DuePartitions::new(4, Arc::clone(&changed));
        let take = |first| due.take_from(first).collect::<Vec<_>>();
        assert_eq!(take(2), [2, 3, 0, 1]);
        due.mark(0);
        assert!(changed.notified().now_or_never().is_none());
        due.changed(3);
        assert!(changed.notified().now_or_never().is_some());
        assert_eq!((take(1), take(4)), (vec![3, 0], vec![]));
    }
}
