//! Records that one page has read beyond its end, kept for the next page of the same reader.
//!
//! A page takes a few records from each partition, but a broker reads whole batches. Without this
//! cache, a reader that pages through a topic would fetch and decode each batch many times.
//!
//! The cache never decides what a page holds. Each page looks up the bounds of its partitions and
//! checks its permission, and uses kept records only if they begin exactly where the page does.

use std::cell::RefCell;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use highwater_access::Login;
use highwater_client::TopicId;
use tokio::time::Instant;

use super::scan::Lane;
use crate::memory::{Memory, Paid};

/// The oldest entry makes room for a new one.
const MAX_READERS: usize = 8;
const MAX_READER_BYTES: usize = 6 << 20;
/// One reader gets at most this fraction of its user's memory, so that requests keep most of it.
const SHARE_OF_MEMORY: usize = 32;
/// How many bytes a reader may read ahead for each byte that it has received. So a reader that
/// stops early, or whose next page goes to another broker, wastes little.
const GROWTH: usize = 8;
/// Older records are read again, because compaction may have removed them meanwhile.
const MAX_AGE: Duration = Duration::from_secs(5);

/// The request for which records are kept.
#[derive(PartialEq, Eq)]
pub(super) struct NextPage {
    pub(super) login: Arc<Login>,
    pub(super) topic: TopicId,
    pub(super) cursor: String,
    pub(super) is_decoded: bool,
}

/// What one page leaves to the next.
#[derive(Default)]
pub(super) struct Leftovers {
    /// By partition.
    pub(super) lanes: HashMap<u32, Lane>,
    /// The bytes of the reader's earlier pages.
    pub(super) received_bytes: usize,
}

impl Leftovers {
    /// How many bytes the next page may read ahead.
    pub(super) fn allowance(&self, memory: &Memory) -> usize {
        let earned = self.received_bytes.saturating_mul(GROWTH);
        earned.min(max_reader_bytes(memory))
    }
}

struct Entry {
    page: NextPage,
    leftovers: Leftovers,
    kept_at: Instant,
    _paid: Paid,
}

/// The leftovers of the readers that have asked last.
#[derive(Default)]
pub(crate) struct ReadAhead(RefCell<VecDeque<Entry>>);

impl ReadAhead {
    /// Removes and returns what was kept for this page, which may be nothing.
    pub(super) fn take(&self, page: &NextPage) -> Leftovers {
        let mut entries = self.0.borrow_mut();
        let place = entries.iter().position(|entry| entry.page == *page);
        let Some(entry) = place.and_then(|place| entries.remove(place)) else {
            return Leftovers::default();
        };
        let mut leftovers = entry.leftovers;
        leftovers.lanes.retain(|_, lane| lane.age() < MAX_AGE);
        leftovers
    }

    /// Keeps the lanes that fit the reader's limit, if that much memory is free.
    pub(super) fn keep(&self, page: NextPage, mut leftovers: Leftovers, memory: &Memory) {
        let mut bytes = 0;
        leftovers.lanes.retain(|_, lane| {
            let fits = bytes + lane.found_bytes() <= max_reader_bytes(memory);
            if fits {
                bytes += lane.found_bytes();
            }
            fits
        });
        let mut paid = Paid::default();
        if memory.pay(bytes, &mut paid).is_err() {
            return;
        }
        let mut entries = self.0.borrow_mut();
        if entries.len() == MAX_READERS {
            entries.pop_front();
        }
        entries.push_back(Entry {
            page,
            leftovers,
            kept_at: Instant::now(),
            _paid: paid,
        });
    }

    /// Drops what no reader has come back for.
    pub(crate) fn sweep(&self) {
        let mut entries = self.0.borrow_mut();
        entries.retain(|entry| entry.kept_at.elapsed() < MAX_AGE);
    }
}

fn max_reader_bytes(memory: &Memory) -> usize {
    MAX_READER_BYTES.min(memory.most_bytes() / SHARE_OF_MEMORY)
}
