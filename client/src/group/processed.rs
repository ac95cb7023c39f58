//! Which of the records that a member was given are processed, and so may be committed. Pure.
//!
//! - A record that was given out and is not processed is never below an offset that is committed.
//! - Unless the caller marks records itself, only requesting the next record marks the last one as
//!   processed. Closing the consumer, or being cancelled during a record, does not.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use highwater_proto::Offset;

use super::GroupPartition;
use crate::ConsumedRecord;

/// See the module.
#[derive(Debug)]
pub(super) enum Processed {
    /// All delivered records are processed, except the last one.
    InTurn {
        /// The last one, until the next is asked for.
        in_hand: Option<(GroupPartition, Offset)>,
    },
    /// The caller marks records, in any order.
    Named(HashMap<GroupPartition, Given>),
}

impl Processed {
    /// A record counts as processed when the next is requested or, if `is_named`, when marked.
    pub(super) fn new(is_named: bool) -> Self {
        match is_named {
            true => Self::Named(HashMap::new()),
            false => Self::InTurn { in_hand: None },
        }
    }

    /// Records that a record was delivered to the caller.
    pub(super) fn give(&mut self, record: &ConsumedRecord) {
        let (place, offset) = (place(record), Offset(record.offset));
        match self {
            Self::InTurn { in_hand } => *in_hand = Some((place, offset)),
            Self::Named(given) => {
                let given = given
                    .entry(place)
                    .or_insert_with(|| Given::from(record.offset));
                given.give(record.offset);
            }
        }
    }

    /// The caller asks for the next record, or says that it is done with all that it received.
    pub(super) fn next_is_asked(&mut self) {
        if let Self::InTurn { in_hand } = self {
            *in_hand = None;
        }
    }

    /// Marks a record as processed. Ignored if it was never delivered, or if its partition was
    /// taken away since.
    pub(super) fn name(&mut self, record: &ConsumedRecord) {
        match self {
            Self::InTurn { in_hand } => {
                let is_it = |(of, offset): &mut (GroupPartition, Offset)| {
                    offset.0 == record.offset && of.is(&record.topic, record.partition)
                };
                in_hand.take_if(is_it);
            }
            Self::Named(given) => {
                if let Some(given) = given.get_mut(&place(record)) {
                    given.finish(record.offset);
                }
            }
        }
    }

    /// The first delivered but unprocessed record of a partition, if any.
    pub(super) fn first_unprocessed(&self, topic: &Arc<str>, partition: u32) -> Option<Offset> {
        match self {
            Self::InTurn { in_hand } => {
                let in_hand = in_hand.as_ref().filter(|(of, _)| of.is(topic, partition));
                in_hand.map(|(_, offset)| *offset)
            }
            Self::Named(given) => {
                let place = GroupPartition {
                    topic: Arc::clone(topic),
                    partition,
                };
                given.get(&place)?.first_unfinished()
            }
        }
    }

    /// Forgets a partition's delivered records, after a seek or a change of owner.
    pub(super) fn forget(&mut self, topic: &str, partition: u32) {
        match self {
            Self::InTurn { in_hand } => {
                in_hand.take_if(|(of, _)| of.is(topic, partition));
            }
            Self::Named(given) => given.retain(|of, _| !of.is(topic, partition)),
        }
    }
}

fn place(record: &ConsumedRecord) -> GroupPartition {
    GroupPartition {
        topic: Arc::clone(&record.topic),
        partition: record.partition,
    }
}

/// The records delivered from one partition, in order, and which of them are finished.
///
/// Invariants: all offsets below `first` are finished; `above` maps the start of each later
/// finished run to its end; no run touches another or `first`; all end at or before `next`. Memory
/// therefore grows with skipped records, not with finished ones.
#[derive(Debug)]
pub(super) struct Given {
    first: u64,
    above: BTreeMap<u64, u64>,
    /// The offset after the last delivered record.
    next: u64,
}

impl Given {
    fn from(offset: u64) -> Self {
        Self {
            first: offset,
            above: BTreeMap::new(),
            next: offset,
        }
    }

    fn give(&mut self, offset: u64) {
        if offset < self.next {
            *self = Self::from(offset);
        }
        // Offsets between two consecutive records hold no record, so they count as finished.
        self.finish_run(self.next, offset);
        self.next = offset + 1;
    }

    fn finish(&mut self, offset: u64) {
        if offset < self.next {
            self.finish_run(offset, offset + 1);
        }
    }

    fn finish_run(&mut self, mut from: u64, mut to: u64) {
        if to <= from.max(self.first) {
            return;
        }
        let before = self.above.range(..=from).next_back();
        if let Some((start, end)) = before.map(|(start, end)| (*start, *end))
            && end >= from
        {
            self.above.remove(&start);
            (from, to) = (start, to.max(end));
        }
        if let Some(end) = self.above.remove(&to) {
            to = end;
        }
        if from <= self.first {
            self.first = to;
        } else {
            self.above.insert(from, to);
        }
    }

    fn first_unfinished(&self) -> Option<Offset> {
        (self.first < self.next).then_some(Offset(self.first))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use highwater_proto::batch::Headers;
    use proptest::prelude::*;

    use super::*;

    fn record(partition: u32, offset: u64) -> ConsumedRecord {
        ConsumedRecord {
            topic: "t".into(),
            partition,
            offset,
            timestamp_ms: 0,
            key: None,
            value: None,
            headers: Headers::default(),
        }
    }

    fn first(processed: &Processed, partition: u32) -> Option<u64> {
        let first = processed.first_unprocessed(&"t".into(), partition);
        first.map(|offset| offset.0)
    }

    #[test]
    fn the_record_in_hand_is_processed_when_the_next_is_asked_for_or_it_is_named() {
        let mut processed = Processed::new(false);
        processed.give(&record(0, 7));
        assert_eq!(
            (first(&processed, 0), first(&processed, 1)),
            (Some(7), None)
        );
        processed.next_is_asked();
        assert_eq!(first(&processed, 0), None);
        processed.give(&record(0, 8));
        processed.name(&record(0, 7));
        processed.name(&record(1, 8));
        assert_eq!(first(&processed, 0), Some(8), "another one was named");
        processed.name(&record(0, 8));
        assert_eq!(first(&processed, 0), None);
        processed.give(&record(0, 9));
        processed.forget("t", 0);
        assert_eq!(first(&processed, 0), None);
    }

    #[test]
    fn where_records_are_named_asking_for_the_next_says_nothing() {
        let mut processed = Processed::new(true);
        for offset in [5, 6, 9] {
            processed.next_is_asked();
            processed.give(&record(0, offset));
        }
        processed.next_is_asked();
        assert_eq!(first(&processed, 0), Some(5));
        processed.name(&record(0, 6));
        processed.name(&record(0, 100));
        assert_eq!(first(&processed, 0), Some(5));
        processed.name(&record(0, 5));
        assert_eq!(first(&processed, 0), Some(9), "there is nothing between");
        processed.name(&record(0, 9));
        assert_eq!(first(&processed, 0), None);
        // It is read again from further back.
        processed.give(&record(0, 6));
        processed.name(&record(0, 9));
        assert_eq!(first(&processed, 0), Some(6));
    }

    proptest! {
        #[test]
        fn the_first_unfinished_is_the_first_that_was_given_and_not_named(
            steps in prop::collection::vec(
                (any::<bool>(), 1..4_u64, any::<prop::sample::Index>()),
                1..200,
            ),
        ) {
            let mut given = Given::from(0);
            let (mut unfinished, mut all) = (BTreeSet::new(), Vec::new());
            let mut next = 0;
            for (gives, gap, which) in steps {
                if gives || all.is_empty() {
                    next += gap;
                    given.give(next - 1);
                    unfinished.insert(next - 1);
                    all.push(next - 1);
                } else {
                    let offset = all[which.index(all.len())];
                    given.finish(offset);
                    unfinished.remove(&offset);
                }
                let first = unfinished.first().map(|offset| Offset(*offset));
                prop_assert_eq!(given.first_unfinished(), first);
                prop_assert!(given.above.len() <= unfinished.len());
            }
        }
    }
}
