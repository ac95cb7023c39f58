//! The order in which operators take events.
//!
//! An order key depends only on the input records, never on when or where they are processed. That
//! is why an app gives the same results live, in a backlog and after a crash.

use serde::{Deserialize, Serialize};

const POSITION_BYTES: usize = 23;

/// The part of an [`OrderKey`] that names the cause of an event: a record, a timer, or the result
/// of an operator that waits for the watermark. Positions compare field by field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    /// The stream time in milliseconds since 1970. For a record, that is the greatest event time in
    /// its partition up to and including it.
    pub time_ms: i64,
    /// The rank of the record's topic, or [`Position::TIMER`] or [`Position::RESULT`].
    pub input: u16,
    /// The record's partition. Zero for a timer or a result.
    pub partition: u32,
    /// The record's offset, or the number of the operator that has the timer. For a result it is
    /// twice that number, and one more if the path begins with a former position. See
    /// [`OrderKey::cause`].
    pub offset: u64,
    /// The wall clock has decided when the event occurs. Such events follow all others of the same
    /// cause, in the order of their arrival. Only a straggler has a path then, which numbers it.
    pub by_clock: bool,
}

impl Position {
    /// The input of timers, which precede the records of their stream time.
    pub const TIMER: u16 = 0;
    /// The rank of the first input topic.
    pub const FIRST_TOPIC: u16 = 1;
    /// The input of results that waited for the watermark. They follow the records of their time.
    pub const RESULT: u16 = u16::MAX;

    /// Precedes every event.
    pub const MIN: Self = Self::start_of(i64::MIN, Self::TIMER);
    /// Follows every event.
    pub const MAX: Self = Self {
        offset: u64::MAX,
        ..Self::start_of(i64::MAX, Self::RESULT)
    };

    /// The first position of an input at a stream time.
    pub const fn start_of(time_ms: i64, input: u16) -> Self {
        Self {
            time_ms,
            input,
            partition: 0,
            offset: 0,
            by_clock: false,
        }
    }

    /// The position of the events that the wall clock has put right after this one.
    #[must_use]
    pub const fn then_by_clock(self) -> Self {
        Self {
            by_clock: true,
            ..self
        }
    }

    /// The position as a part of a path. The bytes compare as the positions do.
    pub fn to_bytes(self) -> [u8; POSITION_BYTES] {
        let mut bytes = [0; POSITION_BYTES];
        bytes[..8].copy_from_slice(&(self.time_ms ^ i64::MIN).to_be_bytes());
        bytes[8..10].copy_from_slice(&self.input.to_be_bytes());
        bytes[10..14].copy_from_slice(&self.partition.to_be_bytes());
        bytes[14..22].copy_from_slice(&self.offset.to_be_bytes());
        bytes[22] = u8::from(self.by_clock);
        bytes
    }

    /// Splits the path of an event at this position after the part that belongs to its cause: the
    /// former positions that it begins with, or the number of a straggler.
    #[inline]
    pub(crate) fn split_path(self, path: &[u8]) -> (&[u8], &[u8]) {
        if self.by_clock {
            return (path, &[]);
        }
        let mut has_former = self.input == Self::RESULT && self.offset % 2 == 1;
        let mut length = 0;
        while has_former && let Some(former) = path[length..].first_chunk::<POSITION_BYTES>() {
            length += POSITION_BYTES;
            has_former = former[8..10] == Self::RESULT.to_be_bytes()
                && former[21] % 2 == 1
                && former[22] == 0;
        }
        path.split_at(length)
    }
}

/// The place of an event in the order of its stream.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct OrderKey {
    /// The cause of the event.
    pub position: Position,
    /// Orders the events that have the same cause. An operator that makes several events of one,
    /// such as `flat_map`, extends the path of each.
    pub path: Box<[u8]>,
}

impl OrderKey {
    /// What all events have in common that stem from one record or timer. Events that were sorted
    /// by event time share the position of that time, so their former positions tell them apart.
    #[inline]
    pub fn cause(&self) -> (Position, &[u8]) {
        (self.position, self.position.split_path(&self.path).0)
    }

    /// Whether a task has moved the event's record, because its own position had passed.
    #[inline]
    pub fn is_straggler(&self) -> bool {
        self.position.by_clock && !self.path.is_empty()
    }
}
