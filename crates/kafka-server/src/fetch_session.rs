//! Fetch sessions (KIP-227): a client names only the partitions whose position has changed, and a
//! fetch looks only at those and at the ones that have changed here.
//!
//! A session belongs to its connection, which has one at most. So no client can end or evict
//! another's, and it goes when its client does. Clients begin a new one after they reconnect.
//!
//! Clients without sessions name all of their partitions in each fetch. Their connection keeps an
//! *implicit* session, of which they know nothing, so that those are not all looked at each time.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use foldhash::fast::RandomState;
use highwater_kafka::ErrorCode;
use highwater_kafka::messages::{FetchPartition, FetchRequest, FetchResponsePartition};
use highwater_net::budget::{Budget, Charge};
use highwater_operations::{PartitionReader, Watch, Watcher};
use highwater_storage::mutex::lock;
use slab::Slab;
use tokio::sync::Notify;
use tokio::time::Instant;
use uuid::Uuid;

use super::fetch::Wanted;

/// The epoch of a request that begins a session. A negative one asks for none.
const INITIAL_EPOCH: i32 = 0;
/// The id of no session.
const NO_ID: i32 = 0;
/// Fewer partitions are looked at faster than an implicit session is kept up.
const IMPLICIT_PARTITIONS: usize = 16;
/// Memory of a partition in a session, beside its topic's name.
const ENTRY_BYTES: usize = 448;
/// How often all partitions are looked at. A lost permission or replica wakes no watcher.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// A topic's name or id, and a partition's number.
type Key = (Arc<str>, Uuid, i32);

/// A partition's high watermark, last stable offset and log start.
pub(super) type Told = [i64; 3];

pub(super) struct Session {
    pub(super) id: i32,
    next_epoch: i32,
    version: i16,
    /// The isolation level and the rack of the request that began it.
    asked: (i8, String),
    tags: HashMap<Key, usize, RandomState>,
    /// By their tags.
    entries: Slab<Entry>,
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
    told: Option<Told>,
    /// The epoch of the last full request that named it, and its place there.
    named: (i32, usize),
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
        if request.session_epoch < 0 || request.session_id == NO_ID {
            kept.take_if(|session| session.id != NO_ID && is_named(session));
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
        let mut session = Self::new(request, version, budget)?;
        session.id = (random >> 1).cast_signed().max(1);
        session.update(request, budget)?;
        // A partition that is named twice is answered twice, which a session cannot do.
        (session.len() > 0 && session.len() == Wanted::all(request).count()).then_some(session)
    }

    fn new(request: &FetchRequest, version: i16, budget: &Budget) -> Option<Self> {
        Some(Self {
            id: NO_ID,
            next_epoch: 1,
            version,
            asked: (request.isolation_level, request.rack_id.clone()),
            tags: HashMap::default(),
            entries: Slab::new(),
            due: Vec::new(),
            changes: Arc::default(),
            swept_at: Instant::now(),
            memory: budget.try_charge(0)?,
        })
    }

    /// The implicit session for a full request with `count` partitions, and their tags in its
    /// order. `None` if the request is to be answered without.
    pub(super) fn imply<'a>(
        kept: &'a mut Option<Self>,
        request: &FetchRequest,
        (version, count): (i16, usize),
        budget: &Budget,
    ) -> Option<(&'a mut Self, Vec<usize>)> {
        if kept.as_ref().is_some_and(|it| it.id != NO_ID) {
            return None;
        }
        let goes_on = |it: &Self| {
            let asked = (it.version, it.asked.0, &it.asked.1);
            asked == (version, request.isolation_level, &request.rack_id)
                && it.next_epoch < i32::MAX
                && !it.is_sparse_with(count)
        };
        let session = kept.take().filter(goes_on);
        // Half of the memory is left to the sessions that clients ask for.
        let added = count.saturating_sub(session.as_ref().map_or(0, Self::len));
        let room = budget.free_bytes().saturating_sub(budget.total_bytes() / 2);
        if count < IMPLICIT_PARTITIONS || (added * ENTRY_BYTES) as u64 > room {
            return None;
        }
        let mut session = session.or_else(|| Self::new(request, version, budget))?;
        let tags = session.replace(request, budget)?;
        Some((kept.insert(session), tags))
    }

    /// Takes the partitions of a full request for its own. `None` if there is no memory for them,
    /// or one is named twice.
    fn replace(&mut self, request: &FetchRequest, budget: &Budget) -> Option<Vec<usize>> {
        let epoch = self.next_epoch;
        self.next_epoch += 1;
        let mut tags = Vec::with_capacity(self.len());
        for topic in &request.topics {
            let mut key = (Arc::from(&*topic.topic), topic.topic_id, 0);
            for wanted in &topic.partitions {
                key.2 = wanted.partition;
                // Most come in the order in which they were added.
                let next = tags.last().map_or(0, |last| last + 1);
                let tag = match self.entries.get(next) {
                    Some(entry) if entry.key == key => next,
                    _ => self.tag(&key, budget)?,
                };
                let entry = &mut self.entries[tag];
                if std::mem::replace(&mut entry.named, (epoch, tags.len())).0 == epoch {
                    return None;
                }
                if entry.wanted != *wanted || entry.told.is_none() {
                    entry.wanted = wanted.clone();
                    self.make_due(tag);
                }
                tags.push(tag);
            }
        }
        if self.len() > tags.len() {
            let unnamed = self.entries.iter().filter(|(_, it)| it.named.0 != epoch);
            for key in Vec::from_iter(unnamed.map(|(_, entry)| entry.key.clone())) {
                self.forget(&key);
            }
        }
        self.tidy();
        Some(tags)
    }

    /// `None` if there is no memory for it.
    fn update(&mut self, request: &FetchRequest, budget: &Budget) -> Option<()> {
        for topic in &request.topics {
            let name = Arc::<str>::from(&*topic.topic);
            for wanted in &topic.partitions {
                let key = (Arc::clone(&name), topic.topic_id, wanted.partition);
                let tag = self.tag(&key, budget)?;
                self.entries[tag].wanted = wanted.clone();
                self.make_due(tag);
            }
        }
        for topic in &request.forgotten_topics_data {
            let name = Arc::<str>::from(&*topic.topic);
            for index in &topic.partitions {
                self.forget(&(Arc::clone(&name), topic.topic_id, *index));
            }
        }
        self.tidy();
        if self.is_sparse_with(self.len()) {
            self.compact();
        }
        Some(())
    }

    /// Whether it would hold much more memory than so many partitions pay for.
    fn is_sparse_with(&self, partitions: usize) -> bool {
        partitions < self.entries.capacity() / 8
    }

    /// Gives the entries new tags. All become due, which renews their watches.
    fn compact(&mut self) {
        self.entries = std::mem::take(&mut self.entries)
            .into_iter()
            .map(|(_, entry)| entry)
            .enumerate()
            .collect();
        let tags = self.entries.iter().map(|(tag, it)| (it.key.clone(), tag));
        self.tags = tags.collect();
        self.due = (0..self.len()).collect();
        self.entries.iter_mut().for_each(|(_, it)| it.is_due = true);
    }

    fn forget(&mut self, key: &Key) {
        if let Some(tag) = self.tags.remove(key) {
            self.entries.remove(tag);
            drop(self.memory.split(bytes_of(&key.0)));
        }
    }

    /// Takes forgotten partitions off those that are due, and sweeps if it is time.
    fn tidy(&mut self) {
        self.due.retain(|tag| self.entries.contains(*tag));
        if self.swept_at.elapsed() >= SWEEP_INTERVAL {
            self.swept_at = Instant::now();
            lock(&self.changes.tags).extend(self.tags.values());
        }
    }

    /// The tag of a partition, which is added if it is new.
    fn tag(&mut self, key: &Key, budget: &Budget) -> Option<usize> {
        let known = self.tags.get(key).copied();
        known.or_else(|| self.add(key.clone(), budget))
    }

    /// A session leaves as much memory as it has, so that large ones do not keep small ones out.
    fn add(&mut self, key: Key, budget: &Budget) -> Option<usize> {
        self.memory.merge(budget.try_charge(bytes_of(&key.0))?);
        if self.memory.bytes() > budget.free_bytes() {
            return None;
        }
        self.tags.insert(key.clone(), self.entries.vacant_key());
        let entry = Entry {
            key,
            wanted: FetchPartition::default(),
            told: None,
            named: (0, 0),
            is_due: false,
            watch: None,
        };
        Some(self.entries.insert(entry))
    }

    fn make_due(&mut self, tag: usize) {
        if let Some(entry) = self.entries.get_mut(tag)
            && !std::mem::replace(&mut entry.is_due, true)
        {
            self.due.push(tag);
        }
    }

    /// The number of its partitions.
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// What the client was told last of a partition, if it has had an answer.
    pub(super) fn told(&self, tag: usize) -> Option<Told> {
        self.entries.get(tag)?.told
    }

    /// Opens the partitions that are due, and watches them from before they are read.
    pub(super) fn open_due<E>(
        &mut self,
        mut open: impl FnMut(Wanted<'_>) -> Result<PartitionReader, E>,
    ) -> Vec<Result<PartitionReader, E>> {
        let changed = std::mem::take(&mut *lock(&self.changes.tags));
        changed.into_iter().for_each(|tag| self.make_due(tag));
        if self.id == NO_ID {
            // The order of a full request says who gets the room in its response.
            self.due.sort_by_key(|tag| self.entries[*tag].named);
        }
        let mut readers = Vec::with_capacity(self.due.len());
        for tag in &self.due {
            let entry = &mut self.entries[*tag];
            let opened = open(entry.wanted());
            let watch = |reader: &PartitionReader| reader.watch(self.changes.clone(), *tag);
            entry.watch = opened.as_ref().ok().map(watch);
            readers.push(opened);
        }
        readers
    }

    /// Waits until a partition changes that is not due.
    pub(super) async fn another_changes(&self) {
        let is_new = |tag: &usize| self.entries.get(*tag).is_some_and(|entry| !entry.is_due);
        while !lock(&self.changes.tags).iter().any(is_new) {
            self.changes.notify.notified().await;
        }
    }

    /// Takes an answer for each partition that is due, with whether there is more to wait for or to
    /// read, and gives those to `tell` that are news to the client, with their tags.
    pub(super) fn conclude(
        &mut self,
        mut answer: impl FnMut(Wanted<'_>) -> (FetchResponsePartition, bool),
        mut tell: impl FnMut(usize, Wanted<'_>, FetchResponsePartition),
    ) {
        let mut served = Vec::new();
        self.due.retain(|tag| {
            let entry = &mut self.entries[*tag];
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
                tell(*tag, entry.wanted(), response);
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
