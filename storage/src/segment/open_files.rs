//! Which segment files are open, and which to close when there are too many.
//!
//! Files with unsynced bytes cannot be closed, so a broker that writes to many logs stays above the
//! limit. The thread that opens a file makes room, and that may be a shard: it looks through the
//! list only once in many openings, and closes a bounded number each time.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};

use super::file::Segment;
use crate::mutex::lock;

/// The most files that one opening closes.
const MAX_CLOSED: usize = 1024;

/// The open segment files of a data directory.
#[derive(Debug)]
pub(crate) struct OpenFiles {
    limit: usize,
    ticks: AtomicU64,
    /// When [`OpenFiles::close_unused`] was last called.
    unused_since: AtomicU64,
    list: Mutex<List>,
}

#[derive(Debug)]
struct List {
    /// Every open segment, some repeatedly, and some that were closed.
    segments: Vec<Weak<Segment>>,
    /// The length above which an opening makes room.
    max_len: usize,
}

impl OpenFiles {
    pub(super) fn new(limit: usize) -> Self {
        Self {
            limit,
            ticks: AtomicU64::new(0),
            unused_since: AtomicU64::new(0),
            list: Mutex::new(List {
                segments: Vec::new(),
                max_len: limit,
            }),
        }
    }

    /// How many files are open.
    pub(crate) fn count(&self) -> usize {
        self.segments().len()
    }

    /// Counts uses, to tell which file was not used for long.
    pub(super) fn tick(&self) -> u64 {
        self.ticks.fetch_add(1, Ordering::Relaxed)
    }

    /// Closes the files without unsynced bytes that were not used since the last call. Blocks.
    pub(crate) fn close_unused(&self) {
        let since = self.unused_since.swap(self.tick(), Ordering::Relaxed);
        for segment in self.segments() {
            if segment.last_used() <= since {
                segment.close_if_clean();
            }
        }
    }

    /// Closes all files without unsynced bytes, so that others can be opened. False when there were
    /// none.
    pub(crate) fn close_clean(&self) -> bool {
        let open = self.segments();
        open.iter().filter(|one| one.close_if_clean()).count() > 0
    }

    /// Notes an open file, and closes the least recently used others when too many are open.
    pub(super) fn add(&self, segment: &Arc<Segment>) {
        let mut list = lock(&self.list);
        list.segments.push(Arc::downgrade(segment));
        if list.segments.len() <= list.max_len {
            return;
        }
        drop(list);
        let mut open = self.segments();
        let too_many = (open.len() + self.slack()).saturating_sub(self.limit);
        open.retain(|other| !Arc::ptr_eq(other, segment) && !other.is_dirty());
        open.sort_by_cached_key(|other| other.last_used());
        for other in open.iter().take(too_many.min(MAX_CLOSED)) {
            other.close_if_clean();
        }
        let max_len = self.max_len(self.count());
        lock(&self.list).max_len = max_len;
    }

    /// The openings between two looks through the list. Each look can close twice as many files.
    fn slack(&self) -> usize {
        (self.limit / 8).min(MAX_CLOSED / 2)
    }

    fn max_len(&self, open: usize) -> usize {
        self.limit.max(open + self.slack())
    }

    /// The segments whose files are open. Forgets the others.
    fn segments(&self) -> Vec<Arc<Segment>> {
        let mut list = lock(&self.list);
        let mut open: Vec<_> = list.segments.iter().filter_map(Weak::upgrade).collect();
        open.sort_by_key(|segment| Arc::as_ptr(segment).addr());
        open.dedup_by_key(|segment| Arc::as_ptr(segment).addr());
        open.retain(|segment| segment.may_be_open());
        list.segments = open.iter().map(Arc::downgrade).collect();
        list.max_len = list.max_len.min(self.max_len(open.len()));
        open
    }
}
