//! The events that go through a task's operators together.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};

use highwater_proto::batch::Record;

use super::retries::{retry_header, retry_of};
use crate::Time;
use crate::metadata::Carried;
use crate::time::{AT_ONCE, OrderKey, order_at};

/// A `Vec<Event<K, V>>`. The typed builder guarantees that writer and reader agree on the types.
pub(crate) type Events = Box<dyn Any + Send>;

/// What the events of one pass stem from.
#[derive(Default)]
pub(super) struct Chunk {
    arrivals: Vec<Arrival>,
    /// The places and headers of events that do not have those of their records.
    carried: Vec<Carried>,
    has_headers: bool,
    /// `None` in an app without retry topics, which need not look at any headers for this.
    has_retried: Option<bool>,
    /// By the index of a retried record, the destinations that have missed it, if it names any.
    missed: BTreeMap<u32, BTreeSet<String>>,
}

/// A record of the chunk. It is kept in case its event turns out late or fails.
#[derive(Clone)]
pub(super) struct Arrival {
    /// The index of the task's input.
    pub(super) input: usize,
    pub(super) record: Record,
}

/// Indexes into the [`Chunk`]. They are valid until the chunk has passed all operators.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Origin {
    record: u32,
    carried: u32,
}

impl Origin {
    /// For events that a timer or a commit has produced.
    pub(crate) const NONE: Self = Self {
        record: u32::MAX,
        carried: u32::MAX,
    };

    pub(super) fn has_record(self) -> bool {
        self.record != u32::MAX
    }
}

#[expect(clippy::cast_possible_truncation, reason = "a chunk is small")]
impl Chunk {
    pub(super) fn new(has_retry_topics: bool) -> Self {
        Self {
            has_retried: has_retry_topics.then_some(false),
            ..Self::default()
        }
    }

    #[inline]
    pub(super) fn add(&mut self, arrival: Arrival) -> Origin {
        let record = self.arrivals.len() as u32;
        self.has_headers |= !arrival.record.headers.is_empty();
        if self.has_retried.is_some() && retry_header(&arrival.record).is_some() {
            self.has_retried = Some(true);
            if let Some(missed) = retry_of(&arrival.record).and_then(|retry| retry.missed) {
                self.missed.insert(record, missed);
            }
        }
        self.arrivals.push(arrival);
        Origin {
            record,
            ..Origin::NONE
        }
    }

    /// `origin` with another place and other headers.
    pub(super) fn carry(&mut self, origin: Origin, carried: Carried) -> Origin {
        let index = self.carried.len() as u32;
        self.carried.push(carried);
        Origin {
            carried: index,
            ..origin
        }
    }

    pub(super) fn arrival(&self, origin: Origin) -> Option<&Arrival> {
        self.arrivals.get(origin.record as usize)
    }

    pub(super) fn carried(&self, origin: Origin) -> Option<&Carried> {
        self.carried.get(origin.carried as usize)
    }

    /// Whether no event has headers.
    pub(super) fn is_bare(&self) -> bool {
        !self.has_headers && self.carried.is_empty()
    }

    /// Whether an event stems from a retried record.
    pub(super) fn has_retried(&self) -> bool {
        self.has_retried == Some(true)
    }

    /// The destinations that an event's record is retried for. `None` stands for all.
    pub(super) fn missed(&self, origin: Origin) -> Option<&BTreeSet<String>> {
        self.missed.get(&origin.record)
    }

    pub(super) fn clear(&mut self) {
        self.missed.clear();
        self.has_retried = self.has_retried.and(Some(false));
        self.arrivals.clear();
        self.carried.clear();
        self.has_headers = false;
    }
}

#[derive(Clone)]
pub(crate) struct Event<K, V> {
    pub(crate) key: K,
    pub(crate) value: V,
    pub(crate) time: Time,
    pub(crate) order: OrderKey,
    pub(crate) origin: Origin,
}

impl<K, V> Event<K, V> {
    /// An event that has no record.
    pub(crate) fn computed(key: K, value: V, time: Time, order: OrderKey) -> Self {
        Self {
            key,
            value,
            time,
            order,
            origin: Origin::NONE,
        }
    }

    /// An event that has no record and no place in the order, because the wall clock or a commit
    /// has decided when it occurs.
    pub(crate) fn by_clock(key: K, value: V, time: Time) -> Self {
        Self::computed(key, value, time, order_at(AT_ONCE))
    }

    pub(crate) fn stream_time(&self) -> Time {
        Time::from_millis(self.order.position.time_ms)
    }

    /// Another result of the same cause.
    pub(crate) fn sibling<W>(&self, value: W, order: OrderKey) -> Event<K, W>
    where
        K: Clone,
    {
        Event {
            key: self.key.clone(),
            value,
            time: self.time,
            order,
            origin: self.origin,
        }
    }

    pub(crate) fn with<W>(self, value: W) -> Event<K, W> {
        self.map(|_, _| value)
    }

    pub(crate) fn with_key<J>(self, key: J) -> Event<J, V> {
        Event {
            key,
            value: self.value,
            time: self.time,
            order: self.order,
            origin: self.origin,
        }
    }

    pub(crate) fn map<W>(self, change: impl FnOnce(&K, V) -> W) -> Event<K, W> {
        let value = change(&self.key, self.value);
        Event {
            key: self.key,
            value,
            time: self.time,
            order: self.order,
            origin: self.origin,
        }
    }

    /// Separates the value from the rest.
    pub(crate) fn split(self) -> (Event<K, ()>, V) {
        let rest = Event {
            key: self.key,
            value: (),
            time: self.time,
            order: self.order,
            origin: self.origin,
        };
        (rest, self.value)
    }
}

/// An event of one of an operator's two inputs.
pub(crate) enum Side<K, L, R> {
    Left(Event<K, L>),
    Right(Event<K, R>),
}
