//! A typed write-back cache over a task's store.
//!
//! An entry is the step's own bookkeeping `M` and a user's value `V`. Its record in the state log:
//!
//! ```text
//! key:   step name | '/' | store number, one digit | '/' and the key's bytes, unless it is null
//! value: M in postcard | V as `Format` writes it
//! ```

use super::{Format, HashMap, RoundTrips, Store, Stored, parts};
use crate::error::{Error, Result, catch_panic};
use crate::task::{Setup, StateLog};
use crate::{BoxError, Key};

/// A hash table keeps room for this many slots, so that the traffic of a commit need not grow it.
const SPARE_SLOTS: usize = 8192;

/// What a task does with the caches of its steps.
pub(crate) trait Persist {
    fn format(&self) -> u32;
    /// Whether it can read values of another format without `state_from`.
    fn reads(&self, format: u32) -> bool;
    /// The name of the type of its keys, without modules, which differ between compilers.
    fn key_type(&self) -> String;
    /// Its number, if its keys are pairs that end in the key of the events.
    fn paired_store(&self) -> Option<u8>;
    /// Writes the changed entries to the state log.
    fn flush(&mut self, log: &mut StateLog) -> Result<()>;
    /// The store has applied everything that was flushed. `evict` is the share, from 0 to 1, to
    /// drop of the unchanged entries that were not used since the last eviction.
    fn committed(&mut self, evict: f64);
    /// An estimate of the memory in use.
    fn bytes(&self) -> usize;
    /// An estimate of what the next flush writes, or of what was read from the store since the last
    /// one if that is more. Only a commit frees either.
    fn changed_bytes(&mut self) -> usize;
}

struct Slot<E> {
    entry: Option<E>,
    /// The size of its record in the state log, or of its key if that was read in vain.
    stored_bytes: usize,
    has_record: bool,
    is_changed: bool,
    /// [`Cache::report`] has not visited it since its last change.
    is_unreported: bool,
    is_used: bool,
}

type Check<M, V> = Box<dyn Fn(&M, &V) -> bool + Send>;

/// Invariant: a key whose entry differs from the store's has a slot. A deleted key may lack one
/// only while the cache reads nothing from the store.
pub(crate) struct Cache<K, M, V> {
    step: String,
    prefix: Vec<u8>,
    paired_store: Option<u8>,
    format: Format<V>,
    check: Option<Check<M, V>>,
    slots: HashMap<K, Slot<(M, V)>>,
    /// A key that changes after it was reported is here once more.
    changed: Vec<K>,
    /// How many of `changed` were reported.
    reported: usize,
    /// Keys whose deletion is being committed.
    deleted: Vec<K>,
    /// Every entry has a slot, so a miss needs no read.
    is_complete: bool,
    stored_bytes: usize,
    round_trips: RoundTrips,
    since_flush: Traffic,
}

/// What has come into a cache since its last flush.
#[derive(Default)]
struct Traffic {
    loaded_bytes: usize,
    /// The number of changed keys at which the next new entry is measured.
    next_sample: usize,
    samples: usize,
    sampled_bytes: usize,
}

impl<P: Key, K: Key, M: Stored, V: Stored> Cache<(P, K), M, V> {
    /// A cache with several entries for each key of the events.
    pub(crate) fn paired(setup: &Setup<'_>, number: u8) -> Self {
        Self {
            paired_store: Some(number),
            ..Self::new(setup, number)
        }
    }
}

impl<K: Key, M: Stored, V: Stored> Cache<K, M, V> {
    /// `number` tells the caches of one step apart.
    pub(crate) fn new(setup: &Setup<'_>, number: u8) -> Self {
        let prefix = format!("{}/{number}", setup.name).into_bytes();
        Self {
            step: setup.name.to_owned(),
            is_complete: !setup.store.may_have_prefix(&prefix),
            prefix,
            paired_store: None,
            format: Format::new(setup.upgrades),
            check: None,
            slots: HashMap::default(),
            changed: Vec::new(),
            reported: 0,
            deleted: Vec::new(),
            stored_bytes: 0,
            round_trips: RoundTrips::default(),
            since_flush: Traffic::default(),
        }
    }

    /// An entry that fails this when it is loaded is unreadable, so the step may rely on it.
    pub(crate) fn checking(self, fits: impl Fn(&M, &V) -> bool + Send + 'static) -> Self {
        Self {
            check: Some(Box::new(fits)),
            ..self
        }
    }

    /// Visits the keys and bookkeeping of all committed entries, in any order.
    pub(crate) fn scan(&self, store: &Store, mut visit: impl FnMut(K, M)) -> Result<()> {
        store.scan(&self.prefix, &mut |key, value| {
            let value = parts::complete(store, key, value)?;
            let key = K::read(key.get(self.prefix.len() + 1..));
            let key = key.map_err(|error| self.unreadable(error))?;
            visit(
                key,
                postcard::from_bytes(&value).map_err(|error| self.unreadable(error))?,
            );
            Ok(())
        })
    }

    pub(crate) fn get(&mut self, store: &Store, key: &K) -> Result<Option<&(M, V)>> {
        if !self.is_complete && !self.slots.contains_key(key) {
            let slot = self.load(store, key)?;
            self.slots.insert(key.clone(), slot);
        }
        Ok(self.slots.get_mut(key).and_then(|slot| {
            slot.is_used = true;
            slot.entry.as_ref()
        }))
    }

    /// Changes, creates or deletes an entry.
    pub(crate) fn update<T>(
        &mut self,
        store: &Store,
        key: &K,
        change: impl FnOnce(&mut Option<(M, V)>) -> T,
    ) -> Result<T> {
        let slot = match self.slots.get_mut(key) {
            Some(slot) => slot,
            None => {
                let slot = self.load(store, key)?;
                self.slots.entry(key.clone()).or_insert(slot)
            }
        };
        if !slot.is_unreported {
            (slot.is_changed, slot.is_unreported, slot.is_used) = (true, true, true);
            self.changed.push(key.clone());
        }
        Ok(change(&mut slot.entry))
    }

    /// Sets or deletes an entry, and returns the old one.
    pub(crate) fn replace(
        &mut self,
        store: &Store,
        key: &K,
        new: Option<(M, V)>,
    ) -> Result<Option<(M, V)>> {
        self.update(store, key, |entry| std::mem::replace(entry, new))
    }

    /// The number of keys that were updated since the last report or flush.
    pub(crate) fn unreported(&self) -> usize {
        self.changed.len() - self.reported
    }

    /// Visits those keys in the order of their first update.
    pub(crate) fn report(
        &mut self,
        mut visit: impl FnMut(&K, Option<&(M, V)>) -> Result<()>,
    ) -> Result<()> {
        for key in &self.changed[self.reported..] {
            let slot = (self.slots.get_mut(key)).expect("changed slots are not evicted");
            slot.is_unreported = false;
            visit(key, slot.entry.as_ref())?;
        }
        self.reported = self.changed.len();
        Ok(())
    }

    fn load(&mut self, store: &Store, key: &K) -> Result<Slot<(M, V)>> {
        let mut slot = Slot {
            entry: None,
            stored_bytes: 0,
            has_record: false,
            is_changed: false,
            is_unreported: false,
            is_used: true,
        };
        if self.is_complete {
            return Ok(slot);
        }
        let mut stored_key = Vec::with_capacity(64);
        write_key(&self.prefix, key, &mut stored_key);
        if let Some(bytes) = store.get(&stored_key)? {
            let bytes = parts::complete(store, &stored_key, &bytes)?;
            // A panic of `state_from` is not the fault of the record that is being processed.
            let entry =
                catch_panic(|| self.decode(&bytes)).unwrap_or_else(|panic| Err(panic.into()));
            slot.entry = Some(entry.map_err(|error| self.unreadable(error))?);
            (slot.stored_bytes, slot.has_record) = (bytes.len(), true);
        }
        // A key without an entry takes a slot too.
        slot.stored_bytes += stored_key.len();
        self.stored_bytes += slot.stored_bytes;
        self.since_flush.loaded_bytes += size_of::<(K, Slot<(M, V)>)>() + slot.stored_bytes;
        Ok(slot)
    }

    /// A new entry has no size until it is written, so one is measured each time that the changed
    /// keys have doubled.
    fn sample(&mut self) {
        let traffic = &mut self.since_flush;
        if self.changed.len() >= traffic.next_sample
            && let Some(slot) = self.changed.last().map(|key| &self.slots[key])
            && let (Some((_, value)), false) = (&slot.entry, slot.has_record)
        {
            // The flush reports a value that cannot be written.
            let mut bytes = Vec::new();
            drop(self.format.write(value, &mut bytes));
            traffic.next_sample = 2 * self.changed.len();
            traffic.samples += 1;
            traffic.sampled_bytes += bytes.len();
        }
    }

    fn decode(&self, bytes: &[u8]) -> Result<(M, V), BoxError> {
        let (meta, value) = postcard::take_from_bytes(bytes)?;
        let value = self.format.read(value)?;
        match self.check.as_ref().is_none_or(|fits| fits(&meta, &value)) {
            true => Ok((meta, value)),
            false => Err("it names a part of itself or of the operator that does not exist".into()),
        }
    }

    fn unreadable(&self, error: impl std::fmt::Display) -> Error {
        Error::Incompatible(format!(
            "an entry of operator `{}` cannot be read: {error}",
            self.step
        ))
    }

    fn write_changes(&mut self, log: &mut StateLog) -> Result<(), BoxError> {
        let (mut stored_key, mut bytes) = (Vec::new(), Vec::new());
        self.reported = 0;
        for key in self.changed.drain(..) {
            let Some(slot) = self.slots.get_mut(&key).filter(|slot| slot.is_changed) else {
                continue;
            };
            (slot.is_changed, slot.is_unreported) = (false, false);
            let old_bytes = if slot.has_record {
                slot.stored_bytes
            } else {
                0
            };
            self.stored_bytes -= std::mem::take(&mut slot.stored_bytes);
            let had_record = std::mem::replace(&mut slot.has_record, slot.entry.is_some());
            if !had_record && !slot.has_record {
                self.slots.remove(&key);
                continue;
            }
            write_key(&self.prefix, &key, &mut stored_key);
            let Some((meta, value)) = &slot.entry else {
                parts::write(log, &stored_key, None, old_bytes)?;
                // The slot hides the store's entry until the commit, if a miss would read that.
                if self.is_complete {
                    self.slots.remove(&key);
                } else {
                    self.deleted.push(key);
                }
                continue;
            };
            bytes.clear();
            postcard::to_extend(meta, &mut bytes)?;
            let start = bytes.len();
            self.format.write(value, &mut bytes)?;
            (self.round_trips).note(&self.format, value, &bytes[start..])?;
            parts::write(log, &stored_key, Some(&bytes), old_bytes)?;
            slot.stored_bytes = stored_key.len() + bytes.len();
            self.stored_bytes += slot.stored_bytes;
        }
        Ok(())
    }
}

fn write_key(prefix: &[u8], key: &impl Key, out: &mut Vec<u8>) {
    out.clear();
    out.extend_from_slice(prefix);
    out.push(b'/');
    if !key.write(out) {
        out.pop();
    }
}

impl<K: Key, M: Stored, V: Stored> Persist for Cache<K, M, V> {
    fn format(&self) -> u32 {
        self.format.id
    }

    fn reads(&self, format: u32) -> bool {
        self.format.reads(format)
    }

    fn key_type(&self) -> String {
        let paths = std::any::type_name::<K>().split_inclusive(['(', '<', ' ']);
        paths.filter_map(|path| path.rsplit("::").next()).collect()
    }

    fn paired_store(&self) -> Option<u8> {
        self.paired_store
    }

    fn flush(&mut self, log: &mut StateLog) -> Result<()> {
        self.since_flush = Traffic::default();
        let written = self.write_changes(log);
        written.map_err(|error| {
            Error::step(
                &self.step,
                format!("the state of a key cannot be stored: {error}"),
            )
        })
    }

    fn committed(&mut self, evict: f64) {
        for key in self.deleted.drain(..) {
            if self.slots.get(&key).is_some_and(|slot| !slot.is_changed) {
                self.slots.remove(&key);
            }
        }
        if evict > 0.0 {
            // It begins with a whole entry, so that a cache with few of them shrinks too.
            let (before, mut owed) = (self.slots.len(), 1.0);
            self.slots.retain(|_, slot| {
                if std::mem::take(&mut slot.is_used) || slot.is_changed {
                    return true;
                }
                let is_dropped = owed >= 1.0;
                owed += evict - f64::from(is_dropped);
                !is_dropped
            });
            self.is_complete &= self.slots.len() == before;
            self.stored_bytes = self.slots.values().map(|slot| slot.stored_bytes).sum();
        }
        // Otherwise each cache would keep the memory of its fullest moment, which nothing counts.
        self.slots.shrink_to(SPARE_SLOTS.max(2 * self.slots.len()));
    }

    fn bytes(&self) -> usize {
        // A hash table is about half full.
        self.stored_bytes + 2 * self.slots.len() * size_of::<(K, Slot<(M, V)>)>()
    }

    fn changed_bytes(&mut self) -> usize {
        self.sample();
        let traffic = &self.since_flush;
        let each = self.bytes() / self.slots.len().max(1);
        let each = each.max(traffic.sampled_bytes / traffic.samples.max(1));
        traffic.loaded_bytes.max(each * self.changed.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::Update;

    /// A cache over a store that has one entry of it.
    fn open() -> (Cache<String, (), ()>, Store) {
        let mut store = Store::default();
        store.apply(Update::new(b"step/0/other", Some(&[]), false));
        let setup = Setup {
            name: "step",
            upgrades: &[],
            time_to_live: None,
            restarts_time: false,
            in_time_order: false,
            feeds_state: false,
            store: &store,
        };
        (Cache::new(&setup, 0), store)
    }

    #[test]
    fn keys_that_are_not_found_count_with_their_size() {
        let (mut cache, store) = open();
        for key in 0..100 {
            cache.get(&store, &format!("{key:1000}")).unwrap();
        }
        assert!(cache.bytes() > 100_000, "{}", cache.bytes());
    }

    #[test]
    fn evicted_slots_give_their_memory_back() {
        let (mut cache, store) = open();
        for key in 0..8 * SPARE_SLOTS {
            cache.get(&store, &key.to_string()).unwrap();
        }
        cache.committed(1.0);
        cache.committed(1.0);
        assert!(cache.slots.capacity() < 2 * SPARE_SLOTS);
    }

    #[test]
    fn an_eviction_drops_its_share_of_the_unused_entries() {
        let (mut cache, store) = open();
        let read = |cache: &mut Cache<_, _, _>, count| {
            for key in 0..count {
                cache.get(&store, &format!("{key}")).unwrap();
            }
        };
        read(&mut cache, 1000);
        cache.committed(0.25);
        read(&mut cache, 200);
        cache.committed(0.25);
        assert_eq!(cache.slots.len(), 800);
        assert!((0..200).all(|key| cache.slots.contains_key(&key.to_string())));
    }
}
