//! Which record may be processed next, so that those of one key stay in order; and below which
//! offset all are done.
//!
//! Records of one key and partition form a queue: one of them runs at a time, the others wait
//! behind it. A record without a key is a queue of its own. Pure.
//!
//! - At most `concurrency` records run. [`QueueLimits`] bounds the total queued behind slow keys,
//!   and a partition that has used its share yields to others.
//! - `finished` of a partition never goes back, and nothing at or above it was reported done unless
//!   everything below was.
//! - Abandoned records stay unfinished until their partition is forgotten, so no later offset
//!   counts as processed.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use highwater_proto::Offset;

use crate::{ConsumedRecord, TopicPartition};

/// The partition of a record.
fn partition_of(record: &ConsumedRecord) -> TopicPartition {
    TopicPartition {
        topic: Arc::clone(&record.topic),
        partition: record.partition,
    }
}

/// Identifies a record that is being processed.
#[derive(Clone, Debug)]
pub(super) struct Ticket {
    pub(super) place: TopicPartition,
    pub(super) offset: u64,
    key: Option<Bytes>,
    /// The pass over the partition that the record belongs to.
    reading: u64,
}

/// How many records may wait: `each` for every handler, from any partition; and as many again from
/// partitions that have fewer than `each` waiting.
///
/// Partitions without a stuck key therefore have queue space while a handler is free. Each stuck
/// key occupies a handler, so `n` partitions with stuck keys queue at most `each` per handler plus
/// `n * each`, where `n` is less than the number of handlers.
#[derive(Clone, Copy, Debug)]
struct QueueLimits {
    each: usize,
    common: usize,
}

impl QueueLimits {
    fn is_there(self, waiting: usize, of_partition: impl FnOnce() -> usize) -> bool {
        let most = self.common.saturating_mul(2);
        waiting < self.common || (waiting < most && of_partition() < self.each)
    }
}

/// See the module.
#[derive(Debug)]
pub(super) struct KeyQueues {
    concurrency: usize,
    room: QueueLimits,
    running: usize,
    waiting: usize,
    next_reading: u64,
    /// Records that may run now, in arrival order.
    ready: VecDeque<ConsumedRecord>,
    /// Records queued after a ready or running record of their key. Every queue has such a record.
    queues: HashMap<(TopicPartition, Bytes), VecDeque<ConsumedRecord>>,
    places: HashMap<TopicPartition, Progress>,
}

/// The progress of a partition.
#[derive(Debug, Default)]
struct Progress {
    /// Distinguishes this pass over the partition from those before it was forgotten.
    reading: u64,
    unfinished: BTreeSet<u64>,
    running: usize,
    /// The number of records that are queued or have failed.
    waiting: usize,
    /// The first record that has failed.
    failed: Option<u64>,
    is_abandoned: bool,
    /// The offset after the last record received.
    next: u64,
    /// The offset that was last reported. All records below it are finished.
    reported: u64,
}

impl Progress {
    fn finished(&self) -> u64 {
        self.unfinished.first().copied().unwrap_or(self.next)
    }
}

impl KeyQueues {
    /// `each`: how many records may wait for each that may run.
    pub(super) fn new(concurrency: usize, each: usize) -> Self {
        let common = concurrency.saturating_mul(each);
        Self {
            concurrency,
            room: QueueLimits { each, common },
            running: 0,
            waiting: 0,
            next_reading: 0,
            ready: VecDeque::new(),
            queues: HashMap::new(),
            places: HashMap::new(),
        }
    }

    /// Whether another record of the partition can be queued.
    pub(super) fn has_room(&self, topic: &Arc<str>, partition: u32) -> bool {
        let of_partition = || {
            let topic = Arc::clone(topic);
            let progress = self.places.get(&TopicPartition { topic, partition });
            progress.map_or(0, |progress| progress.waiting)
        };
        self.room.is_there(self.waiting, of_partition)
    }

    /// Queues a record. A partition's records arrive in order, except after a seek, which restarts
    /// the partition at the new offset.
    pub(super) fn push(&mut self, record: ConsumedRecord) {
        let place = partition_of(&record);
        let progress = self.places.entry(place.clone()).or_insert_with(|| {
            self.next_reading += 1;
            Progress {
                reading: self.next_reading,
                ..Progress::default()
            }
        });
        if progress.next != record.offset && progress.unfinished.is_empty() {
            progress.reported = record.offset;
        }
        progress.next = record.offset + 1;
        progress.unfinished.insert(record.offset);
        progress.waiting += 1;
        self.waiting += 1;
        let Some(key) = record.key.clone() else {
            self.ready.push_back(record);
            return;
        };
        match self.queues.get_mut(&(place.clone(), key.clone())) {
            Some(waiting) => waiting.push_back(record),
            None => {
                self.queues.insert((place, key), VecDeque::new());
                self.ready.push_back(record);
            }
        }
    }

    /// The next record to process, if one may begin now.
    pub(super) fn begin(&mut self) -> Option<(Ticket, ConsumedRecord)> {
        if self.running >= self.concurrency {
            return None;
        }
        let record = self.ready.pop_front()?;
        let place = partition_of(&record);
        let progress = self.places.get_mut(&place)?;
        progress.running += 1;
        progress.waiting -= 1;
        self.running += 1;
        self.waiting -= 1;
        let ticket = Ticket {
            offset: record.offset,
            key: record.key.clone(),
            reading: progress.reading,
            place,
        };
        Some((ticket, record))
    }

    /// Marks a started record as failed, which blocks those queued after it. Returns whether its
    /// result is still needed.
    pub(super) fn fail(&mut self, ticket: &Ticket) -> bool {
        self.running -= 1;
        let Some(progress) = self.reading(ticket) else {
            return false;
        };
        progress.running -= 1;
        progress.waiting += 1;
        let failed = progress.failed.unwrap_or(ticket.offset);
        progress.failed = Some(failed.min(ticket.offset));
        self.waiting += 1;
        true
    }

    /// Partitions blocked by failed records, each with its first failure: the queue is full and no
    /// other record of the partition can be processed.
    pub(super) fn held_up(&self) -> impl Iterator<Item = (&TopicPartition, u64)> {
        self.places.iter().filter_map(|(place, progress)| {
            let failed = progress.failed.filter(|_| !progress.is_abandoned)?;
            let goes_on = progress.running > 0
                || self.has_room(&place.topic, place.partition)
                || self
                    .ready
                    .iter()
                    .any(|record| partition_of(record) == *place);
            (!goes_on).then_some((place, failed))
        })
    }

    /// The progress of a record's partition, unless the partition was forgotten since the record
    /// started.
    fn reading(&mut self, ticket: &Ticket) -> Option<&mut Progress> {
        let progress = self.places.get_mut(&ticket.place);
        progress.filter(|progress| progress.reading == ticket.reading)
    }

    /// Marks a record done. Returns the offset below which its partition is done, if it moved.
    pub(super) fn finish(&mut self, ticket: Ticket) -> Option<Offset> {
        self.running -= 1;
        let progress = self.reading(&ticket)?;
        progress.running -= 1;
        progress.unfinished.remove(&ticket.offset);
        let finished = progress.finished();
        let has_moved = finished > progress.reported;
        if has_moved {
            progress.reported = finished;
        }
        if let Some(key) = ticket.key {
            let queue = (ticket.place.clone(), key);
            match self.queues.get_mut(&queue).and_then(VecDeque::pop_front) {
                Some(next) => self.ready.push_back(next),
                None => drop(self.queues.remove(&queue)),
            }
        }
        has_moved.then_some(Offset(finished))
    }

    /// Abandons the partition's queued records. They stay unfinished.
    pub(super) fn abandon(&mut self, place: &TopicPartition) {
        let Some(progress) = self.places.get_mut(place) else {
            return;
        };
        let before = self.ready.len();
        self.ready.retain(|record| partition_of(record) != *place);
        let mut waiting = before - self.ready.len();
        self.queues.retain(|(of, _), queue| {
            if of == place {
                waiting += queue.len();
            }
            of != place
        });
        progress.is_abandoned = true;
        progress.waiting -= waiting;
        self.waiting -= waiting;
    }

    /// Partitions that were abandoned and not yet forgotten.
    pub(super) fn abandoned(&self) -> impl Iterator<Item = &TopicPartition> {
        let places = self.places.iter();
        places.filter_map(|(place, progress)| progress.is_abandoned.then_some(place))
    }

    /// Whether a record of the partition is being processed.
    pub(super) fn is_running(&self, place: &TopicPartition) -> bool {
        self.places
            .get(place)
            .is_some_and(|progress| progress.running > 0)
    }

    /// The first of the partition's records that is not done, if any is not.
    pub(super) fn lowest_unfinished(&self, place: &TopicPartition) -> Option<Offset> {
        let first = self.places.get(place)?.unfinished.first();
        first.map(|offset| Offset(*offset))
    }

    /// The offset from which to reread each partition's unfinished records.
    pub(super) fn unfinished(&self) -> impl Iterator<Item = (&TopicPartition, Offset)> {
        let places = self.places.keys();
        places.filter_map(|place| Some((place, self.lowest_unfinished(place)?)))
    }

    /// Forgets a partition. Later results for its records are ignored.
    pub(super) fn forget(&mut self, place: &TopicPartition) {
        self.abandon(place);
        if let Some(progress) = self.places.remove(place) {
            self.waiting -= progress.waiting;
        }
    }
}

#[cfg(test)]
mod tests {
    use highwater_proto::batch::Headers;
    use proptest::prelude::*;

    use super::*;

    fn record(partition: u32, offset: u64, key: Option<&str>) -> ConsumedRecord {
        ConsumedRecord {
            topic: "t".into(),
            partition,
            offset,
            timestamp_ms: 0,
            key: key.map(|key| Bytes::copy_from_slice(key.as_bytes())),
            value: None,
            headers: Headers::default(),
        }
    }

    fn place(partition: u32) -> TopicPartition {
        partition_of(&record(partition, 0, None))
    }

    fn begun(queues: &mut KeyQueues) -> Vec<(Ticket, u64)> {
        std::iter::from_fn(|| queues.begin())
            .map(|(ticket, record)| (ticket, record.offset))
            .collect()
    }

    /// Takes in records of one key as long as there is room; how many.
    fn fill(queues: &mut KeyQueues, partition: u32, from: u64) -> u64 {
        let mut offsets = from..;
        while queues.has_room(&"t".into(), partition) {
            queues.push(record(partition, offsets.start, Some("slow")));
            offsets.next();
        }
        offsets.start - from
    }

    #[test]
    fn records_of_one_key_wait_for_each_other_and_others_do_not() {
        let mut queues = KeyQueues::new(10, 10);
        for (offset, key) in [(0, "a"), (1, "a"), (2, "b"), (3, "a")] {
            queues.push(record(0, offset, Some(key)));
        }
        let mut first = begun(&mut queues);
        let offsets: Vec<_> = first.iter().map(|(_, offset)| *offset).collect();
        assert_eq!(offsets, [0, 2]);
        let (b, _) = first.pop().unwrap();
        assert_eq!(queues.finish(b), None, "offset 0 is not done yet");
        let (a, _) = first.pop().unwrap();
        assert_eq!(queues.finish(a), Some(Offset(1)));
        let (next, offset) = begun(&mut queues).pop().unwrap();
        assert_eq!(offset, 1);
        assert_eq!(queues.finish(next), Some(Offset(3)));
    }

    #[test]
    fn records_without_a_key_wait_for_nobody() {
        let mut queues = KeyQueues::new(2, 10);
        (0..3).for_each(|offset| queues.push(record(0, offset, None)));
        let first = begun(&mut queues);
        assert_eq!(first.len(), 2, "no more than two run");
    }

    #[test]
    fn one_slow_key_fills_no_memory() {
        let mut queues = KeyQueues::new(2, 3);
        assert_eq!(fill(&mut queues, 0, 0), 6);
        let (ticket, _) = begun(&mut queues).pop().unwrap();
        assert_eq!(fill(&mut queues, 0, 6), 1, "one runs");
        queues.finish(ticket);
        assert_eq!(fill(&mut queues, 0, 7), 0, "the next is ready");
        assert_eq!(begun(&mut queues).len(), 1);
        assert_eq!(fill(&mut queues, 0, 7), 1);
    }

    #[test]
    fn one_slow_key_leaves_room_to_other_partitions() {
        let mut queues = KeyQueues::new(2, 3);
        assert_eq!(fill(&mut queues, 0, 0), 6);
        assert_eq!((fill(&mut queues, 1, 0), fill(&mut queues, 2, 0)), (3, 3));
        assert_eq!(fill(&mut queues, 3, 0), 0, "twice as many are the most");
    }

    #[test]
    fn what_has_failed_takes_room_until_it_is_forgotten() {
        let mut queues = KeyQueues::new(1, 2);
        assert_eq!(fill(&mut queues, 0, 0), 2);
        let (ticket, _) = begun(&mut queues).pop().unwrap();
        assert!(queues.fail(&ticket));
        assert_eq!(fill(&mut queues, 0, 2), 0);
        queues.forget(&ticket.place);
        assert_eq!(fill(&mut queues, 0, 0), 2);
    }

    #[test]
    fn a_partition_is_held_up_by_what_has_failed_when_nothing_else_of_it_can_go_on() {
        let held_up = |queues: &KeyQueues| {
            let held_up = queues.held_up();
            let held_up = held_up.map(|(place, offset)| (place.partition, offset));
            held_up.collect::<Vec<_>>()
        };
        let mut queues = KeyQueues::new(2, 2);
        queues.push(record(0, 0, Some("other")));
        queues.push(record(0, 1, Some("slow")));
        let [(other, _), (slow, _)] = <[_; 2]>::try_from(begun(&mut queues)).unwrap();
        assert!(queues.fail(&slow));
        assert_eq!(held_up(&queues), [], "there is room for more");
        fill(&mut queues, 0, 2);
        assert_eq!(held_up(&queues), [], "another key is at work");
        queues.finish(other);
        assert_eq!(held_up(&queues), [(0, 1)]);
        queues.forget(&place(0));
        assert_eq!(held_up(&queues), []);
    }

    #[test]
    fn a_partition_that_is_read_from_elsewhere_begins_anew() {
        let mut queues = KeyQueues::new(2, 10);
        queues.push(record(0, 7, None));
        let (ticket, _) = begun(&mut queues).pop().unwrap();
        assert_eq!(queues.finish(ticket), Some(Offset(8)));
        queues.push(record(0, 2, None));
        let (ticket, _) = begun(&mut queues).pop().unwrap();
        assert_eq!(queues.finish(ticket), Some(Offset(3)));
    }

    #[test]
    fn what_is_abandoned_holds_the_progress_and_takes_no_room() {
        let mut queues = KeyQueues::new(1, 2);
        for (partition, offset, key) in [(0, 5, "a"), (0, 6, "a"), (0, 7, "b")] {
            queues.push(record(partition, offset, Some(key)));
        }
        let place = place(0);
        let (a, _) = begun(&mut queues).pop().unwrap();
        assert!(!queues.has_room(&place.topic, place.partition));
        queues.abandon(&place);
        assert!(queues.has_room(&place.topic, place.partition) && queues.is_running(&place));
        assert_eq!(queues.finish(a), Some(Offset(6)));
        assert!(!queues.is_running(&place));
        assert_eq!(begun(&mut queues).len(), 0, "nothing of it begins");
        assert_eq!(queues.lowest_unfinished(&place), Some(Offset(6)));
        queues.forget(&place);
        assert_eq!(queues.lowest_unfinished(&place), None);
        assert_eq!((queues.waiting, queues.running), (0, 0));
    }

    #[test]
    fn what_ends_after_its_partition_was_forgotten_does_not_count() {
        let mut queues = KeyQueues::new(3, 10);
        queues.push(record(0, 5, Some("a")));
        queues.push(record(0, 6, Some("b")));
        let place = place(0);
        let mut old = begun(&mut queues);
        queues.forget(&place);
        // It is read again, from where it was committed.
        queues.push(record(0, 5, Some("a")));
        let (new, _) = begun(&mut queues).pop().unwrap();
        assert_eq!(queues.finish(old.remove(0).0), None);
        assert!(!queues.fail(&old.remove(0).0));
        assert_eq!(queues.lowest_unfinished(&place), Some(Offset(5)));
        assert_eq!(queues.finish(new), Some(Offset(6)));
        assert_eq!((queues.waiting, queues.running), (0, 0));
    }

    proptest! {
        #[test]
        fn every_schedule_keeps_keys_in_order_and_reports_only_what_is_done(
            keys in prop::collection::vec((0..2u32, prop::option::of(0..4u8)), 1..60),
            choices in prop::collection::vec(any::<prop::sample::Index>(), 60),
            concurrency in 1..6usize,
        ) {
            let mut queues = KeyQueues::new(concurrency, 2);
            let mut offsets = [0_u64; 2];
            let mut input: VecDeque<_> = keys
                .iter()
                .map(|(partition, key)| {
                    let offset = &mut offsets[*partition as usize];
                    *offset += 1;
                    let key = key.map(|key| key.to_string());
                    record(*partition, *offset - 1, key.as_deref())
                })
                .collect();
            let mut running: Vec<Ticket> = Vec::new();
            let mut done: Vec<Ticket> = Vec::new();
            for choice in choices {
                while input
                    .front()
                    .is_some_and(|next| queues.has_room(&next.topic, next.partition))
                {
                    queues.push(input.pop_front().unwrap());
                }
                running.extend(begun(&mut queues).into_iter().map(|(ticket, _)| ticket));
                prop_assert!(running.len() <= concurrency);
                prop_assert!(!running.is_empty() || done.len() == keys.len());
                if running.is_empty() {
                    break;
                }
                let ticket = running.swap_remove(choice.index(running.len()));
                let before = done.iter().rev().find(|earlier| {
                    earlier.place == ticket.place
                        && earlier.key == ticket.key
                        && ticket.key.is_some()
                });
                prop_assert!(before.is_none_or(|earlier| earlier.offset < ticket.offset));
                let place = ticket.place.clone();
                done.push(ticket.clone());
                if let Some(finished) = queues.finish(ticket) {
                    let below = done
                        .iter()
                        .filter(|one| one.place == place && one.offset < finished.0);
                    prop_assert_eq!(below.count() as u64, finished.0);
                }
            }
        }

        #[test]
        fn other_partitions_are_done_as_long_as_a_handler_is_left_to_them(
            stuck in prop::collection::btree_set(0..8u32, 0..6),
            arrivals in prop::collection::vec(0..8u32, 0..200),
            each in 1..4usize,
        ) {
            let mut queues = KeyQueues::new(stuck.len() + 1, each);
            let mut inputs: Vec<(u32, VecDeque<_>)> =
                (0..8).map(|p| (p, VecDeque::new())).collect();
            for partition in arrivals {
                let (_, queue) = &mut inputs[partition as usize];
                queue.push_back(record(partition, queue.len() as u64, Some("a")));
            }
            // Those that are stuck come first each time.
            inputs.sort_by_key(|(partition, _)| !stuck.contains(partition));
            loop {
                for (partition, queue) in &mut inputs {
                    while queues.has_room(&"t".into(), *partition)
                        && let Some(next) = queue.pop_front()
                    {
                        queues.push(next);
                    }
                }
                let begun = begun(&mut queues);
                let ends = begun
                    .into_iter()
                    .filter(|(ticket, _)| !stuck.contains(&ticket.place.partition));
                let ended: Vec<_> = ends.map(|(ticket, _)| queues.finish(ticket)).collect();
                if ended.is_empty() {
                    break;
                }
            }
            for (partition, queue) in inputs {
                let is_done =
                    queue.is_empty() && queues.lowest_unfinished(&place(partition)).is_none();
                prop_assert!(is_done || stuck.contains(&partition));
            }
        }
    }
}
