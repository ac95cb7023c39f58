//! Makes the order keys of an operator's results from those of their causes.
//!
//! No path that an operator makes for a position is the start of another, so a later operator can
//! extend the paths without changing their order.

use highwater_streams_plan::order::{OrderKey, Position};

use super::Time;
use crate::Key;
use crate::topic::key_bytes;

/// The position of events that wait in no sorter, because the wall clock has decided about them.
pub(crate) const AT_ONCE: Position = Position::MIN.then_by_clock();

/// Moves the stream times of a `load_first` topic before those of all other events.
const LOAD_SHIFT_MS: i64 = 1 << 62;

/// A smaller index takes one byte of a path. A larger one follows this byte in eight.
const LARGE_INDEX: u8 = 0xFE;
/// Follows all indexes. The results of an overdue timer come after those of the event that set it.
const OVERDUE: u8 = 0xFF;

/// The order key with an empty path.
#[inline]
pub(crate) fn order_at(position: Position) -> OrderKey {
    OrderKey {
        position,
        path: Box::default(),
    }
}

/// The position of a record of a `load_first` topic whose keys are spread over its partitions. Such
/// records precede all others, and keep their order among themselves so that a key's last one wins.
pub(crate) fn loaded_at(position: Position) -> Position {
    Position {
        time_ms: position.time_ms.saturating_sub(LOAD_SHIFT_MS),
        ..position.then_by_clock()
    }
}

/// The order key of a straggler that follows the events at `released`. The stragglers of a task
/// have ascending numbers, so each is a cause of its own.
pub(crate) fn straggler_at(released: Position, number: u64) -> OrderKey {
    OrderKey {
        position: released.then_by_clock(),
        path: number.to_be_bytes().into(),
    }
}

/// Makes order keys for one operator.
#[derive(Clone, Copy)]
pub(crate) struct OrderKeys {
    /// The operator's number, which orders the timers and results of one stream time.
    pub(crate) operator: u64,
    /// Whether a later operator depends on the order. Otherwise no path is built.
    pub(crate) is_needed: bool,
}

impl OrderKeys {
    /// The position of the operator's timers at a stream time.
    pub(crate) fn timer_at(self, stream_time: Time) -> Position {
        Position {
            offset: self.operator,
            ..Position::start_of(stream_time.as_millis(), Position::TIMER)
        }
    }

    /// The position of the results that waited for the watermark to pass a time.
    pub(crate) fn result_at(self, stream_time: Time) -> Position {
        Position {
            offset: 2 * self.operator,
            ..Position::start_of(stream_time.as_millis(), Position::RESULT)
        }
    }

    /// The key of one of several results of a cause.
    #[inline]
    pub(crate) fn nth(self, cause: &OrderKey, index: u64) -> OrderKey {
        self.extend(cause, |path| match u8::try_from(index) {
            Ok(small) if small < LARGE_INDEX => path.push(small),
            _ => {
                path.push(LARGE_INDEX);
                path.extend(index.to_be_bytes());
            }
        })
    }

    /// The key of the result for one row, where a cause has results for several.
    pub(crate) fn of_row(self, cause: &OrderKey, row: &impl Key) -> OrderKey {
        self.extend(cause, |path| {
            push_row(path, key_bytes(row, &mut Vec::new()));
        })
    }

    /// The key of a timer that is not after the event which has set it.
    pub(crate) fn overdue(self, cause: &OrderKey, due: Time) -> OrderKey {
        self.extend(cause, |path| {
            path.push(OVERDUE);
            push_time(path, due.as_millis());
        })
    }

    /// Puts an input's number right after the cause, where several inputs become one stream.
    #[inline]
    pub(crate) fn of_input(self, order: &mut OrderKey, input: u8) {
        if self.has_paths(order) {
            let (cause, rest) = order.path.split_at(order.cause().1.len());
            order.path = [cause, &[input], rest].concat().into();
        }
    }

    /// Gives an event another stream time. Its former key orders the events of that time.
    pub(crate) fn retimed(self, former: &OrderKey, stream_time: Time) -> OrderKey {
        OrderKey {
            position: self.result_at(stream_time),
            path: [&former.position.to_bytes()[..], &former.path]
                .concat()
                .into(),
        }
    }

    /// The same for the first input of an operator that sorts by event time. Its events keep their
    /// own causes, and follow all events of the second input that have their time.
    pub(crate) fn sorted(self, former: &OrderKey, stream_time: Time) -> OrderKey {
        let mut order = self.retimed(former, stream_time);
        order.position.offset += 1;
        order
    }

    /// Events that the clock has decided keep the order of their arrival, which a path would undo.
    #[inline]
    fn has_paths(self, order: &OrderKey) -> bool {
        self.is_needed && !order.position.by_clock
    }

    #[inline]
    fn extend(self, cause: &OrderKey, push: impl FnOnce(&mut Vec<u8>)) -> OrderKey {
        if cause.is_straggler() {
            return cause.clone();
        }
        let mut order = order_at(cause.position);
        if self.has_paths(cause) {
            let mut path = Vec::with_capacity(cause.path.len() + 1);
            path.extend(&cause.path);
            push(&mut path);
            order.path = path.into();
        }
        order
    }
}

/// Flipping the sign bit makes the bytes compare as the numbers do.
fn push_time(path: &mut Vec<u8>, millis: i64) {
    path.extend((millis ^ i64::MIN).to_be_bytes());
}

/// Rows compare by the bytes of their keys, with the null key first. Two zeros end a key, so a zero
/// inside it is followed by a one.
fn push_row(path: &mut Vec<u8>, key: Option<&[u8]>) {
    path.push(u8::from(key.is_some()));
    for byte in key.unwrap_or_default() {
        path.push(*byte);
        if *byte == 0 {
            path.push(1);
        }
    }
    path.extend([0, 0]);
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: OrderKeys = OrderKeys {
        operator: 3,
        is_needed: true,
    };

    /// Also with the longest and the shortest extension that a later operator can make.
    fn assert_ascending(orders: &[OrderKey]) {
        for pair in orders.windows(2) {
            assert!(KEYS.overdue(&pair[0], Time::MAX) < KEYS.nth(&pair[1], 0));
        }
    }

    #[test]
    fn paths_keep_their_order_when_they_are_extended() {
        let cause = order_at(KEYS.timer_at(Time::from_millis(5)));
        let mut results = Vec::from([0, 1, 253, 254, 255, 70_000].map(|it| KEYS.nth(&cause, it)));
        results.extend([-1, 0].map(|due| KEYS.overdue(&cause, Time::from_millis(due))));
        assert_ascending(&results);

        let rows = [
            None,
            Some(""),
            Some("\0"),
            Some("\0\0"),
            Some("a"),
            Some("ab"),
        ];
        assert_ascending(&rows.map(|row| KEYS.of_row(&cause, &row.map(String::from))));
    }
}
