//! The order in which a step's state entries fall due.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;
use std::time::Duration;

use super::Time;

/// An index in memory. Entries store their own time and sequence number, and a step rebuilds the
/// index from them when it opens.
pub(crate) struct Timers<T> {
    /// The last number tells apart timers that different tasks have numbered, before the number
    /// of tasks was changed.
    queue: BTreeMap<(Time, u64, u32), T>,
    next_sequence: u64,
}

impl<T> Timers<T> {
    pub(crate) fn new() -> Self {
        Self {
            queue: BTreeMap::new(),
            next_sequence: 0,
        }
    }

    /// Adds a timer that fires after the others of its time, and returns its sequence number.
    pub(crate) fn add(&mut self, due: Time, item: T) -> u64 {
        let sequence = self.next_sequence;
        self.restore(due, sequence, item);
        sequence
    }

    /// Adds a timer that has a sequence number already.
    pub(crate) fn restore(&mut self, due: Time, sequence: u64, item: T) {
        self.next_sequence = self.next_sequence.max(sequence.saturating_add(1));
        for twin in 0.. {
            if let Entry::Vacant(free) = self.queue.entry((due, sequence, twin)) {
                free.insert(item);
                return;
            }
        }
    }

    pub(crate) fn remove(&mut self, due: Time, sequence: u64, item: &T)
    where
        T: PartialEq,
    {
        let twins = (due, sequence, 0)..=(due, sequence, u32::MAX);
        let mut found = self.queue.range(twins).filter(|(_, own)| *own == item);
        if let Some((place, _)) = found.next() {
            let place = *place;
            self.queue.remove(&place);
        }
    }

    pub(crate) fn next_due(&self) -> Option<Time> {
        self.queue.first_key_value().map(|((due, ..), _)| *due)
    }

    /// Removes the first timer if it is due at or before `until`.
    pub(crate) fn pop(&mut self, until: Time) -> Option<(Time, u64, T)> {
        let first = self
            .queue
            .first_entry()
            .filter(|first| first.key().0 <= until)?;
        let ((due, sequence, _), item) = first.remove_entry();
        Some((due, sequence, item))
    }
}

/// When keys expire. A key's timer is not moved when the key is used: it fires too early, and the
/// step sets it again.
pub(crate) struct Expiry<K> {
    pub(crate) time_to_live: Duration,
    pub(crate) timers: Timers<K>,
    /// Deleted keys whose timers are still set, and when they were last used. A key that comes back
    /// takes its timer over, so that one which comes and goes does not gather timers.
    deleted: HashMap<K, Time>,
}

impl<K: Eq + Hash> Expiry<K> {
    pub(crate) fn new(time_to_live: Duration) -> Self {
        Self {
            time_to_live,
            timers: Timers::new(),
            deleted: HashMap::new(),
        }
    }

    /// The key has got an entry.
    pub(crate) fn watch(&mut self, key: K, used: Time) {
        if self.deleted.remove(&key).is_none_or(|last| last > used) {
            self.timers.add(used + self.time_to_live, key);
        }
    }

    /// The entry of a key was deleted before it expired.
    pub(crate) fn release(&mut self, key: K, used: Time) {
        self.deleted.insert(key, used);
    }

    /// Takes the key of a timer that has fired, and returns it if its entry expires. `used` is
    /// `None` if it has no entry.
    pub(crate) fn fired(&mut self, key: K, used: Option<Time>, due: Time) -> Option<K> {
        match used {
            Some(used) if self.has_expired(used, due) => return Some(key),
            Some(used) => self.watch(key, used),
            None => {
                self.deleted.remove(&key);
            }
        }
        None
    }

    pub(crate) fn has_expired(&self, used: Time, now: Time) -> bool {
        used + self.time_to_live <= now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_comes_and_goes_has_one_timer_and_leaves_nothing_behind() {
        let mut expiry = Expiry::new(Duration::from_secs(1));
        for used in (0..9).map(Time::from_millis) {
            expiry.watch("k", used);
            expiry.release("k", used);
        }
        let (due, _, key) = expiry.timers.pop(Time::MAX).unwrap();
        assert_eq!(expiry.fired(key, None, due), None);
        assert!(expiry.timers.next_due().is_none() && expiry.deleted.is_empty());
    }

    #[test]
    fn a_key_that_comes_back_with_an_older_time_expires_by_that() {
        let mut expiry = Expiry::new(Duration::from_secs(1));
        expiry.watch("k", Time::from_millis(500));
        expiry.release("k", Time::from_millis(500));
        expiry.watch("k", Time::from_millis(100));
        assert_eq!(expiry.timers.next_due(), Some(Time::from_millis(1100)));
    }
}
