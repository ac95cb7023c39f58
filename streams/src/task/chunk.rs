//! The events that go through a task's steps together.

use std::any::Any;

use highwater_proto::batch::Record;

use crate::Time;

/// A `Vec<Event<K, V>>`. The typed builder guarantees that writer and reader agree on the types.
pub(crate) type Events = Box<dyn Any + Send>;

/// What an event stems from. It is valid until the chunk has passed all steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Origin {
    /// The index of its record in the chunk.
    pub(super) record: u32,
    /// The index of its place and headers, if they are not those of that record.
    pub(super) carried: u32,
    pub(super) turn: Turn,
}

/// An event's place in the order of a chunk, by which branches that meet again restore that order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Turn {
    /// The index of the step that has numbered the event.
    step: u32,
    number: u32,
}

impl Turn {
    /// The step for all records. A stage begins with a source, so no other has this index.
    const RECORDS: u32 = 0;
    const NONE: Self = Self {
        step: u32::MAX,
        number: u32::MAX,
    };
}

impl Origin {
    /// For events that a timer or a commit produced, or that a step has held.
    pub(crate) const NONE: Self = Self {
        record: u32::MAX,
        carried: u32::MAX,
        turn: Turn::NONE,
    };

    #[expect(clippy::cast_possible_truncation, reason = "a chunk is small")]
    pub(super) fn of_record(index: usize) -> Self {
        Self {
            record: index as u32,
            turn: Turn {
                step: Turn::RECORDS,
                number: index as u32,
            },
            ..Self::NONE
        }
    }

    pub(super) fn has_record(self) -> bool {
        self.record != u32::MAX
    }

    pub(super) fn arrival(self, arrivals: &[Arrival]) -> Option<&Arrival> {
        arrivals.get(self.record as usize)
    }
}

/// A record of the chunk. It is kept in case it turns out late or dead.
pub(super) struct Arrival {
    pub(super) input: usize,
    pub(super) record: Record,
    /// The task's watermark just before this record.
    pub(super) watermark: Time,
    /// It changes a table, and older events that look it up are still to come.
    pub(super) is_early: bool,
}

#[derive(Clone)]
pub(crate) struct Event<K, V> {
    pub(crate) key: K,
    pub(crate) value: V,
    pub(crate) time: Time,
    pub(crate) origin: Origin,
}

impl<K, V> Event<K, V> {
    pub(crate) fn computed(key: K, value: V, time: Time) -> Self {
        Self {
            key,
            value,
            time,
            origin: Origin::NONE,
        }
    }

    pub(crate) fn with<W>(self, value: W) -> Event<K, W> {
        self.map(|_, _| value)
    }

    pub(crate) fn map<W>(self, change: impl FnOnce(&K, V) -> W) -> Event<K, W> {
        let value = change(&self.key, self.value);
        Event {
            key: self.key,
            value,
            time: self.time,
            origin: self.origin,
        }
    }

    /// Separates the value from the rest.
    pub(crate) fn split(self) -> (Event<K, ()>, V) {
        (
            Event {
                key: self.key,
                value: (),
                time: self.time,
                origin: self.origin,
            },
            self.value,
        )
    }
}

pub(crate) enum Side<K, L, R> {
    Left(Event<K, L>),
    Right(Event<K, R>),
}

/// Gives a turn to each result of a step that has none: that of the next event with one, or else a
/// number of the step's own. The step has given `given` events before these.
#[expect(clippy::cast_possible_truncation, reason = "a chunk is small")]
pub(super) fn give_turns<K, V>(events: &mut [Event<K, V>], step: usize, given: usize) {
    let mut next = None;
    for (index, Event { origin, .. }) in events.iter_mut().enumerate().rev() {
        if origin.turn == Turn::NONE {
            origin.turn = next.unwrap_or(Turn {
                step: step as u32,
                number: (given + index) as u32,
            });
        } else {
            next = Some(origin.turn);
        }
    }
}

/// The events of two inputs in the order of their turns, with records first. The right one goes
/// first in a tie, and where nothing tells the order of two steps' events.
pub(crate) fn interleave<K, L, R>(
    left: Vec<Event<K, L>>,
    right: Vec<Event<K, R>>,
) -> impl Iterator<Item = Side<K, L, R>> {
    let (mut left, mut right) = (left.into_iter(), right.into_iter());
    // The step that has numbered the last right event.
    let mut passed = Turn::RECORDS;
    std::iter::from_fn(move || {
        let Some(other) = right.as_slice().first().map(|event| event.origin.turn) else {
            return left.next().map(Side::Left);
        };
        let goes_first = |own: Turn| match own.step == other.step {
            true => own.number < other.number,
            false => own.step == Turn::RECORDS || own.step == passed,
        };
        if (left.as_slice().first()).is_some_and(|event| goes_first(event.origin.turn)) {
            return left.next().map(Side::Left);
        }
        passed = other.step;
        right.next().map(Side::Right)
    })
}
