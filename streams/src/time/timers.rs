//! The order in which a step's state entries fall due.

use std::collections::BTreeMap;

use super::Time;

/// An index in memory. Entries store their own time and sequence number, and a step rebuilds the
/// index from them when it opens.
pub(crate) struct Timers<T> {
    queue: BTreeMap<(Time, u64), T>,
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
        self.next_sequence = self.next_sequence.max(sequence + 1);
        self.queue.insert((due, sequence), item);
    }

    pub(crate) fn next_due(&self) -> Option<Time> {
        self.queue.first_key_value().map(|((due, _), _)| *due)
    }

    /// Removes the first timer if it is due at or before `until`.
    pub(crate) fn pop(&mut self, until: Time) -> Option<(Time, u64, T)> {
        let first = self
            .queue
            .first_entry()
            .filter(|first| first.key().0 <= until)?;
        let ((due, sequence), item) = first.remove_entry();
        Some((due, sequence, item))
    }
}
