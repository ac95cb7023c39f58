//! The order in which a step's state entries fall due.

use std::collections::{BTreeMap, VecDeque};
use std::hash::Hash;
use std::time::Duration;

use super::Time;
use crate::state::HashMap;

/// The queue of ascending timers keeps room for this many.
const SPARE_TIMERS: usize = 1024;

/// A timer's time and sequence number. The last number tells apart timers that different tasks have
/// numbered, before the number of tasks was changed.
type Id = (Time, u64, u64);

/// An index in memory. Entries store their own time and sequence number, and a step rebuilds the
/// index from them when it opens.
pub(crate) struct Timers<T> {
    /// Most timers are set in the order in which they fire, and need no tree.
    ascending: VecDeque<(Id, T)>,
    others: BTreeMap<Id, T>,
    next_sequence: u64,
    added: u64,
}

impl<T> Timers<T> {
    pub(crate) fn new() -> Self {
        Self {
            ascending: VecDeque::new(),
            others: BTreeMap::new(),
            next_sequence: 0,
            added: 0,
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
        let id = (due, sequence, self.added);
        self.added += 1;
        if self.ascending.back().is_none_or(|(last, _)| *last < id) {
            self.ascending.push_back((id, item));
        } else {
            self.others.insert(id, item);
        }
    }

    pub(crate) fn remove(&mut self, due: Time, sequence: u64, item: &T)
    where
        T: PartialEq,
    {
        // Each removal from the middle of the queue would move half of it.
        self.others.extend(self.ascending.drain(..));
        self.shrink();
        let twins = (due, sequence, 0)..=(due, sequence, u64::MAX);
        let mut found = self.others.range(twins).filter(|(_, own)| *own == item);
        if let Some((id, _)) = found.next() {
            let id = *id;
            self.others.remove(&id);
        }
    }

    fn first(&self) -> Option<&Id> {
        let ascending = self.ascending.front().map(|(id, _)| id);
        let other = self.others.first_key_value().map(|(id, _)| id);
        ascending.into_iter().chain(other).min()
    }

    pub(crate) fn next_due(&self) -> Option<Time> {
        self.first().map(|(due, ..)| *due)
    }

    /// Removes the first timer if it is due at or before `until`.
    pub(crate) fn pop(&mut self, until: Time) -> Option<(Time, u64, T)> {
        let first = *self.first().filter(|(due, ..)| *due <= until)?;
        let ascending = self.ascending.pop_front_if(|(id, _)| *id == first);
        let ((due, sequence, _), item) = ascending.or_else(|| self.others.pop_first())?;
        self.shrink();
        Some((due, sequence, item))
    }

    fn shrink(&mut self) {
        let room = SPARE_TIMERS.max(2 * self.ascending.len());
        if self.ascending.capacity() > 2 * room {
            self.ascending.shrink_to(room);
        }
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
            deleted: HashMap::default(),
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
    fn timers_fire_by_time_and_sequence_in_whatever_order_they_are_set() {
        let mut timers = Timers::new();
        for (due, item) in [(2, 'x'), (5, 'e'), (1, 'a'), (5, 'f')] {
            timers.add(Time::from_millis(due), item);
        }
        timers.remove(Time::from_millis(2), 0, &'x');
        for (due, sequence, item) in [(3, 9, 'c'), (9, 0, 'h'), (3, 9, 'd'), (3, 8, 'b')] {
            timers.restore(Time::from_millis(due), sequence, item);
        }
        timers.add(Time::from_millis(5), 'g');
        let fired = std::iter::from_fn(|| timers.pop(Time::from_millis(8)));
        assert_eq!(String::from_iter(fired.map(|it| it.2)), "abcdefg");
        assert_eq!(timers.next_due(), Some(Time::from_millis(9)));
    }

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
