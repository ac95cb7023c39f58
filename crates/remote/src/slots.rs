//! Decides which parts of objects are in memory, and whose turn it is. Pure.
//!
//! A part is loaded once for all readers. It is *held* from its load until it is released or has
//! been idle for a while, and a held part never makes room. Other loads wait in a queue, so a small
//! cache is slower but does not thrash.

use std::collections::{HashMap, VecDeque};
use std::hash::Hash;
use std::time::{Duration, Instant};

use highwater_partition::TierError;

/// How long a part is held for a reader that does not come.
const HELD_FOR: Duration = Duration::from_secs(10);
/// How long it is held after each read. Many readers want only a few records of it.
const HELD_AFTER_READ: Duration = Duration::from_secs(1);
/// How long readers get the error of a failed load before the next begins.
const FAILED_FOR: Duration = Duration::from_secs(3);
/// Readers that have not asked for a queued part for this long are woken, and ask again.
const REMIND_AFTER: Duration = Duration::from_secs(5);
/// If they do not, they have gone.
const ABANDONED_AFTER: Duration = Duration::from_secs(20);
/// Loads that may wait.
const MAX_QUEUED: usize = 100_000;

/// A part that can be loaded.
pub(crate) trait Part: Clone {
    type Key: Copy + Eq + Hash;
    type Value: Clone;
    /// Who waits for it.
    type Reader: Clone + PartialEq;

    fn key(&self) -> Self::Key;

    /// The memory that it takes.
    fn bytes(&self) -> u64;
}

/// See the module's documentation.
pub(crate) struct Slots<P: Part> {
    capacity: u64,
    /// Bytes of the parts that are loading or ready.
    used: u64,
    resident: HashMap<P::Key, Entry<P>>,
    queued: HashMap<P::Key, Entry<P>>,
    queue: VecDeque<P::Key>,
    /// The loads that the owner is to begin.
    due: Vec<P>,
}

struct Entry<P: Part> {
    part: P,
    /// `None` until its load has ended.
    outcome: Option<Result<P::Value, TierError>>,
    /// From when it was touched.
    held_for: Duration,
    /// When it was last asked for, or its load ended.
    touched: Instant,
    readers: Vec<P::Reader>,
}

impl<P: Part> Entry<P> {
    fn new(part: P, now: Instant) -> Self {
        Self {
            part,
            outcome: None,
            held_for: HELD_FOR,
            touched: now,
            readers: Vec::new(),
        }
    }

    fn can_leave(&self, now: Instant) -> bool {
        matches!(self.outcome, Some(Ok(_))) && now - self.touched >= self.held_for
    }
}

impl<P: Part> Slots<P> {
    pub(crate) fn new(capacity: u64) -> Self {
        Self {
            capacity,
            used: 0,
            resident: HashMap::new(),
            queued: HashMap::new(),
            queue: VecDeque::new(),
            due: Vec::new(),
        }
    }

    /// The value of a part, which is held from now on. Otherwise `reader` waits for it.
    pub(crate) fn ask(
        &mut self,
        part: P,
        reader: P::Reader,
        now: Instant,
    ) -> Result<P::Value, TierError> {
        let key = part.key();
        if !self.resident.contains_key(&key) && !self.queued.contains_key(&key) {
            if self.queue.len() >= MAX_QUEUED {
                return Err(TierError::Unavailable);
            }
            self.queued.insert(key, Entry::new(part, now));
            self.queue.push_back(key);
            if self.queue.len() == 1 {
                self.admit(now);
            }
        }
        let entry = self
            .resident
            .get_mut(&key)
            .or_else(|| self.queued.get_mut(&key));
        let entry = entry.expect("it is one of the two");
        if let Some(Err(error)) = &entry.outcome {
            return Err(error.clone());
        }
        entry.touched = now;
        if entry.outcome.is_some() {
            entry.held_for = HELD_AFTER_READ;
        } else if !entry.readers.contains(&reader) {
            entry.readers.push(reader);
        }
        entry.outcome.clone().unwrap_or(Err(TierError::Loading))
    }

    /// Loads a part if nobody waits, and no more than half of the memory is held. Returns whether
    /// the part is there or on its way.
    pub(crate) fn prefetch(&mut self, part: P, reader: P::Reader, now: Instant) -> bool {
        let key = part.key();
        if self.resident.contains_key(&key) {
            return true;
        }
        let held = self.used - self.leaving(now).iter().map(|it| it.1).sum::<u64>();
        let has_room = self.queue.is_empty() && held + part.bytes() <= self.capacity / 2;
        if has_room {
            let mut entry = Entry::new(part, now);
            entry.readers.push(reader);
            self.queued.insert(key, entry);
            self.queue.push_back(key);
            self.admit(now);
        }
        has_room
    }

    /// The part may make room for another.
    pub(crate) fn release(&mut self, key: P::Key, now: Instant) {
        let entry = self.resident.get_mut(&key);
        if let Some(entry) = entry.filter(|entry| entry.outcome.is_some()) {
            entry.held_for = Duration::ZERO;
            self.admit(now);
        }
    }

    /// A load has ended. Returns the readers to wake.
    pub(crate) fn finish(
        &mut self,
        key: P::Key,
        outcome: Result<P::Value, TierError>,
        now: Instant,
    ) -> Vec<P::Reader> {
        let entry = self
            .resident
            .get_mut(&key)
            .expect("it stays while it is loaded");
        if outcome.is_err() {
            self.used -= entry.part.bytes();
        }
        (entry.outcome, entry.touched) = (Some(outcome), now);
        let readers = std::mem::take(&mut entry.readers);
        self.admit(now);
        readers
    }

    /// Lets time pass. Returns the readers to wake.
    pub(crate) fn tick(&mut self, now: Instant) -> Vec<P::Reader> {
        let is_old_failure =
            |it: &Entry<P>| matches!(it.outcome, Some(Err(_))) && now - it.touched >= FAILED_FOR;
        self.resident.retain(|_, entry| !is_old_failure(entry));
        let silent = self
            .queued
            .values()
            .filter(|it| now - it.touched >= REMIND_AFTER);
        let readers = silent.flat_map(|it| it.readers.iter().cloned()).collect();
        self.queued
            .retain(|_, it| now - it.touched < ABANDONED_AFTER);
        self.queue.retain(|key| self.queued.contains_key(key));
        self.admit(now);
        readers
    }

    /// The loads to begin. Each must be [finished](Self::finish).
    pub(crate) fn take_due(&mut self) -> Vec<P> {
        std::mem::take(&mut self.due)
    }

    /// Begins the loads at the front of the queue that fit. One that exceeds the capacity is alone.
    fn admit(&mut self, now: Instant) {
        let mut leaving = None;
        while let Some(key) = self.queue.front().copied() {
            let bytes = self.queued[&key].part.bytes();
            while self.used > 0 && self.used + bytes > self.capacity {
                let Some((oldest, freed)) = leaving.get_or_insert_with(|| self.leaving(now)).pop()
                else {
                    return;
                };
                self.resident.remove(&oldest);
                self.used -= freed;
            }
            let entry = self.queued.remove(&key).expect("the queue names it");
            self.queue.pop_front();
            self.used += bytes;
            self.due.push(entry.part.clone());
            self.resident.insert(key, entry);
        }
    }

    /// The parts that may make room with their sizes, in the reverse order of their leaving: the
    /// released ones go first, each kind by its last use.
    fn leaving(&self, now: Instant) -> Vec<(P::Key, u64)> {
        let mut free = Vec::from_iter(self.resident.iter().filter(|(_, it)| it.can_leave(now)));
        free.sort_unstable_by_key(|(_, it)| {
            std::cmp::Reverse((!it.held_for.is_zero(), it.touched))
        });
        Vec::from_iter(free.into_iter().map(|(key, it)| (*key, it.part.bytes())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Its number and its size.
    #[derive(Clone, Copy, Debug, PartialEq)]
    struct Numbered(u64, u64);

    impl Part for Numbered {
        type Key = u64;
        type Value = u64;
        type Reader = u64;

        fn key(&self) -> u64 {
            self.0
        }

        fn bytes(&self) -> u64 {
            self.1
        }
    }

    fn due(slots: &mut Slots<Numbered>) -> Vec<u64> {
        slots.take_due().iter().map(Part::key).collect()
    }

    #[test]
    fn a_part_is_loaded_once_for_all_its_readers() {
        let (mut slots, now) = (Slots::new(10), Instant::now());
        for reader in [1, 2, 1] {
            assert_eq!(
                slots.ask(Numbered(7, 4), reader, now),
                Err(TierError::Loading)
            );
        }
        assert_eq!(due(&mut slots), [7]);
        assert_eq!(slots.finish(7, Ok(70), now), [1, 2]);
        slots.release(7, now);
        assert_eq!(slots.ask(Numbered(7, 4), 3, now), Ok(70));
        assert!(due(&mut slots).is_empty());
    }

    #[test]
    fn many_readers_of_a_small_cache_take_turns_and_nothing_is_loaded_twice() {
        // Each reads five blocks, and needs four reads for one.
        let (mut slots, now) = (Slots::new(32), Instant::now());
        let (mut reads, mut loads) = ([0; 200], 0);
        while reads.iter().any(|done| *done < 20) {
            for (reader, done) in (0..).zip(&mut reads).filter(|(_, done)| **done < 20) {
                let block = reader * 100 + *done / 4;
                if slots.ask(Numbered(block, 4), reader, now).is_ok() {
                    if *done % 4 == 0 && *done < 16 {
                        slots.prefetch(Numbered(block + 1, 4), reader, now);
                    }
                    *done += 1;
                    if *done % 4 == 0 {
                        slots.release(block, now);
                    }
                }
            }
            for block in due(&mut slots) {
                slots.finish(block, Ok(0), now);
                loads += 1;
            }
            assert!(slots.used <= 32);
            let (least, most) = (reads.iter().min(), reads.iter().max());
            assert!(most.unwrap() - least.unwrap() <= 8, "{reads:?}");
        }
        assert_eq!(loads, 200 * 5);
    }

    #[test]
    fn readers_that_have_gone_hold_nobody_up_for_long() {
        let (mut slots, start) = (Slots::new(4), Instant::now());
        for number in 1..=3 {
            slots.ask(Numbered(number, 4), number, start).unwrap_err();
        }
        assert_eq!(due(&mut slots), [1]);
        let loaded = start + ABANDONED_AFTER - HELD_FOR;
        slots.finish(1, Ok(0), loaded);
        let mut reminded = slots.tick(loaded);
        reminded.sort_unstable();
        assert_eq!((reminded, due(&mut slots)), (vec![2, 3], vec![]));
        slots.ask(Numbered(3, 4), 3, loaded).unwrap_err();
        slots.tick(start + ABANDONED_AFTER);
        assert_eq!(due(&mut slots), [3]);
    }

    #[test]
    fn a_part_that_was_only_looked_at_soon_makes_room() {
        let (mut slots, now) = (Slots::new(4), Instant::now());
        for number in 1..=2 {
            slots.ask(Numbered(number, 4), number, now).unwrap_err();
        }
        slots.finish(1, Ok(0), now);
        slots.ask(Numbered(1, 4), 1, now).unwrap();
        slots.tick(now + HELD_AFTER_READ);
        assert_eq!(due(&mut slots), [1, 2]);
    }

    #[test]
    fn a_part_above_the_capacity_is_loaded_alone_and_a_failed_one_again() {
        let (mut slots, now) = (Slots::new(4), Instant::now());
        let (large, small) = (Numbered(1, 9), Numbered(2, 1));
        slots.ask(large, 1, now).unwrap_err();
        slots.ask(small, 2, now).unwrap_err();
        assert_eq!(due(&mut slots), [1]);
        slots.finish(1, Err(TierError::Unavailable), now);
        assert_eq!(due(&mut slots), [2]);
        assert_eq!(slots.ask(large, 1, now), Err(TierError::Unavailable));
        slots.finish(2, Ok(0), now);
        slots.release(2, now);
        slots.tick(now + FAILED_FOR);
        assert_eq!(
            slots.ask(large, 1, now + FAILED_FOR),
            Err(TierError::Loading)
        );
        assert_eq!(due(&mut slots), [1]);
    }
}
