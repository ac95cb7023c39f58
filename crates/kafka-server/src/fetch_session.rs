//! Fetch sessions (KIP-227): a client names only the partitions whose position has changed, and a
//! fetch looks only at those and at the ones that have changed here.
//!
//! A session belongs to its connection, which has one at most. So no client can end or evict
//! another's, and it goes when its client does. Clients begin a new one after they reconnect.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use highwater_kafka::ErrorCode;
use highwater_kafka::messages::{FetchPartition, FetchRequest, FetchResponsePartition};
use highwater_net::budget::{Budget, Charge};
use highwater_operations::{PartitionReader, Watch, Watcher};
use highwater_storage::mutex::lock;
use tokio::sync::Notify;
use tokio::time::Instant;
use uuid::Uuid;

use super::fetch::Wanted;

/// The epoch of a request that begins a session. A negative one asks for none.
const INITIAL_EPOCH: i32 = 0;
/// Memory of a partition in a session, beside its topic's name.
const ENTRY_BYTES: usize = 448;
/// How often all partitions are looked at. A lost permission or replica wakes no watcher.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// A topic's name or id, and a partition's number.
type Key = (Arc<str>, Uuid, i32);

pub(super) struct Session {
    pub(super) id: i32,
    next_epoch: i32,
    version: i16,
    tags: HashMap<Key, usize>,
    entries: HashMap<usize, Entry>,
    next_tag: usize,
    /// The entries that the next fetch looks at, in that order.
    due: Vec<usize>,
    changes: Arc<Changes>,
    swept_at: Instant,
    memory: Charge,
}

struct Entry {
    key: Key,
    wanted: FetchPartition,
    /// The offsets that the client was told last.
    told: Option<[i64; 3]>,
    is_due: bool,
    watch: Option<Watch>,
}

/// The entries whose partitions have changed.
#[derive(Debug, Default)]
struct Changes {
    tags: Mutex<HashSet<usize>>,
    notify: Notify,
}

impl Watcher for Changes {
    fn changed(&self, tag: usize) {
        if lock(&self.tags).insert(tag) {
            self.notify.notify_one();
        }
    }
}

impl Session {
    /// Begins, continues or ends a connection's session, as a request says. Returns whether the
    /// request is answered in it. `budget` is `None` if it cannot be.
    pub(super) fn follow(
        kept: &mut Option<Self>,
        request: &FetchRequest,
        version: i16,
        budget: Option<&Budget>,
    ) -> Result<bool, ErrorCode> {
        let is_named = |session: &mut Self| session.id == request.session_id;
        if request.session_epoch == INITIAL_EPOCH {
            *kept = None;
            *kept = budget.and_then(|budget| Self::begin(request, version, budget));
            return Ok(kept.is_some());
        }
        if request.session_epoch < 0 || request.session_id == 0 {
            kept.take_if(is_named);
            return Ok(false);
        }
        // After any error the client begins anew.
        let session = kept.take_if(is_named).filter(|it| it.version == version);
        let (mut session, budget) = session
            .zip(budget)
            .ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if request.session_epoch != session.next_epoch {
            *kept = Some(session);
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        session.next_epoch = session.next_epoch.checked_add(1).unwrap_or(1);
        session
            .update(request, budget)
            .ok_or(ErrorCode::FetchSessionIdNotFound)?;
        *kept = Some(session);
        Ok(true)
    }

    fn begin(request: &FetchRequest, version: i16, budget: &Budget) -> Option<Self> {
        let random = Uuid::new_v4().as_fields().0;
        let mut session = Self {
            id: (random >> 1).cast_signed().max(1),
            next_epoch: 1,
            version,
            tags: HashMap::new(),
            entries: HashMap::new(),
            next_tag: 0,
            due: Vec::new(),
            changes: Arc::default(),
            swept_at: Instant::now(),
            memory: budget.try_charge(0)?,
        };
        session.update(request, budget)?;
        // A partition that is named twice is answered twice, which a session cannot do.
        (session.len() > 0 && session.len() == Wanted::all(request).count()).then_some(session)
    }

    /// `None` if there is no memory for it.
    fn update(&mut self, request: &FetchRequest, budget: &Budget) -> Option<()> {
        for topic in &request.topics {
            let name = Arc::<str>::from(&*topic.topic);
            for wanted in &topic.partitions {
                let key = (Arc::clone(&name), topic.topic_id, wanted.partition);
                let tag = match self.tags.get(&key) {
                    Some(tag) => *tag,
                    None => self.add(key, budget)?,
                };
                self.entries.get_mut(&tag)?.wanted = wanted.clone();
                self.make_due(tag);
            }
        }
        for topic in &request.forgotten_topics_data {
            let name = Arc::<str>::from(&*topic.topic);
            for index in &topic.partitions {
                if let Some(tag) = self
                    .tags
                    .remove(&(Arc::clone(&name), topic.topic_id, *index))
                {
                    self.entries.remove(&tag);
                    drop(self.memory.split(bytes_of(&name)));
                }
            }
        }
        self.due.retain(|tag| self.entries.contains_key(tag));
        if self.entries.len() < self.entries.capacity() / 8 {
            self.entries.shrink_to_fit();
            self.tags.shrink_to_fit();
        }
        if self.swept_at.elapsed() >= SWEEP_INTERVAL {
            self.swept_at = Instant::now();
            lock(&self.changes.tags).extend(self.entries.keys());
        }
        Some(())
    }

    /// A session leaves as much memory as it has, so that large ones do not keep small ones out.
    fn add(&mut self, key: Key, budget: &Budget) -> Option<usize> {
        self.memory.merge(budget.try_charge(bytes_of(&key.0))?);
        if self.memory.bytes() > budget.free_bytes() {
            return None;
        }
        let tag = self.next_tag;
        self.next_tag += 1;
        self.tags.insert(key.clone(), tag);
        let entry = Entry {
            key,
            wanted: FetchPartition::default(),
            told: None,
            is_due: false,
            watch: None,
        };
        self.entries.insert(tag, entry);
        Some(tag)
    }

    fn make_due(&mut self, tag: usize) {
        if let Some(entry) = self.entries.get_mut(&tag)
            && !std::mem::replace(&mut entry.is_due, true)
        {
            self.due.push(tag);
        }
    }

    /// The number of its partitions.
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Opens the partitions that are due, and watches them from before they are read.
    pub(super) fn open_due<E>(
        &mut self,
        mut open: impl FnMut(Wanted<'_>) -> Result<PartitionReader, E>,
    ) -> Vec<Result<PartitionReader, E>> {
        let changed = std::mem::take(&mut *lock(&self.changes.tags));
        changed.into_iter().for_each(|tag| self.make_due(tag));
        let mut readers = Vec::with_capacity(self.due.len());
        for tag in &self.due {
            let entry = self.entries.get_mut(tag).expect("due entries exist");
            let opened = open(entry.wanted());
            let watch = |reader: &PartitionReader| reader.watch(self.changes.clone(), *tag);
            entry.watch = opened.as_ref().ok().map(watch);
            readers.push(opened);
        }
        readers
    }

    /// Waits until a partition changes that is not due.
    pub(super) async fn another_changes(&self) {
        let is_new = |tag: &usize| self.entries.get(tag).is_some_and(|entry| !entry.is_due);
        while !lock(&self.changes.tags).iter().any(is_new) {
            self.changes.notify.notified().await;
        }
    }

    /// Takes an answer for each partition that is due, with whether there is more to wait for or to
    /// read, and gives those to `tell` that are news to the client.
    pub(super) fn conclude(
        &mut self,
        mut answer: impl FnMut(Wanted<'_>) -> (FetchResponsePartition, bool),
        mut tell: impl FnMut(Wanted<'_>, FetchResponsePartition),
    ) {
        let mut served = Vec::new();
        self.due.retain(|tag| {
            let entry = self.entries.get_mut(tag).expect("due entries exist");
            let (response, is_pending) = answer(entry.wanted());
            let has_records = !response.records.0.is_empty();
            let must_act = has_records
                || response.error_code != ErrorCode::None
                || response.preferred_read_replica >= 0;
            let offsets = [
                response.high_watermark,
                response.last_stable_offset,
                response.log_start_offset,
            ];
            if entry.told.replace(offsets) != Some(offsets) || must_act {
                tell(entry.wanted(), response);
            }
            entry.is_due = must_act || is_pending;
            served.extend(has_records.then_some(*tag));
            entry.is_due && !has_records
        });
        // Those that a full response has left out come first in the next.
        self.due.append(&mut served);
    }
}

impl Entry {
    fn wanted(&self) -> Wanted<'_> {
        Wanted {
            topic: &self.key.0,
            topic_id: self.key.1,
            partition: &self.wanted,
        }
    }
}

fn bytes_of(topic: &str) -> u64 {
    (ENTRY_BYTES + topic.len()) as u64
}
