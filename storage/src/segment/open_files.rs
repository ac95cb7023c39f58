//! Which segment files are open, and which to close when there are too many.
//!
//! Files with unsynced bytes cannot be closed, so a broker that writes to many logs stays above the
//! limit. Only when segments would take more than half of the process's handles are they synced to
//! be closed: connections need the rest. The thread that opens a file makes room, and that may be a
//! shard: it looks through the list only once in many openings, and closes a bounded number each
//! time.

use std::convert::Infallible;
use std::sync::{Arc, Weak};

use super::file::Segment;
use crate::mutex::lock;
use crate::parallel;
use crate::sync::{AtomicU64, Mutex, Ordering};

/// The most files that one opening closes.
const MAX_CLOSED: usize = 1024;
/// Segments may have the handles of the process divided by this.
const HANDLES_PART: u64 = 2;

/// The open segment files of a data directory.
#[derive(Debug)]
pub(crate) struct OpenFiles {
    /// How many files without unsynced bytes may be open.
    limit: usize,
    /// How many may be open in all.
    hard_limit: usize,
    /// Held while files are synced to be closed, so that other threads open no more meanwhile.
    syncing: Mutex<()>,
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
    pub(super) fn new(limit: usize, handle_limit: Option<u64>) -> Self {
        let share = handle_limit.and_then(|handles| usize::try_from(handles / HANDLES_PART).ok());
        let hard_limit = share.unwrap_or(usize::MAX);
        let limit = limit.min(hard_limit);
        Self {
            limit,
            hard_limit,
            syncing: Mutex::default(),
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
        let mut count = self.count();
        if count + self.slack() > self.hard_limit {
            self.sync_and_close(segment);
            count = self.count();
        }
        lock(&self.list).max_len = self.max_len(count);
    }

    /// Syncs and closes the least recently used files but `kept`, until the next openings stay
    /// within the hard limit. Blocks.
    fn sync_and_close(&self, kept: &Arc<Segment>) {
        let _syncing = lock(&self.syncing);
        let mut open = self.segments();
        let too_many = (open.len() + self.slack()).saturating_sub(self.hard_limit);
        open.retain(|other| !Arc::ptr_eq(other, kept));
        open.sort_by_cached_key(|other| other.last_used());
        open.truncate(too_many.min(MAX_CLOSED));
        let Ok(()) = parallel::try_for_each(&open, |segment| {
            segment.sync_if_open();
            segment.close_if_clean();
            Ok::<(), Infallible>(())
        });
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
