//! The sorter, which stands before each operator whose results depend on the order of its input.
//!
//! It merges the operator's inputs and timers by their order keys, and releases what no event still
//! to come can precede. Input that is below the bound passes through in the same pass, so a single
//! partition never waits. The rest is held, and a commit stores it in sorted blocks.
//!
//! An operator admits its input, and then asks for what comes next until nothing does. Only that
//! last question keeps the remaining events and holds the bounds of the next operators back.

mod block;
mod gate;
mod queue;

use highwater_streams_plan::held::block_prefix;

pub(crate) use self::block::Sources;
use self::gate::{Decision, Gate};
pub(crate) use self::gate::{Due, Fired};
use self::queue::Queue;
use super::{Event, Pass, Setup, Side, StateLog};
use crate::error::{Error, Result};
use crate::time::{OrderKey, Position};
use crate::topology::Waits;
use crate::{BoxError, Key, Stored};

/// A sorter keeps about this much of its stored events in memory, and more only while it uses them.
const LOADED_BYTES: usize = 16 << 20;

/// What a task does with the sorter of an operator.
pub(crate) trait HeldEvents {
    /// Writes the newly held events to the changelog, and deletes the blocks that are used up.
    fn flush(&mut self, log: &mut StateLog, sources: &Sources<'_>) -> Result<()>;
    /// The store has applied everything that was flushed. If `evict` is 1, as in the test driver,
    /// only the blocks in use stay in memory.
    fn committed(&mut self, evict: f64);
    /// An estimate of what the next flush writes.
    fn unwritten_bytes(&self) -> usize;
    /// The greatest position that the operator has taken.
    fn released(&self) -> Position;
}

/// What an operator with timers does next.
pub(crate) enum Next<E> {
    Event(E),
    /// The timer that the operator has named is due. The operator removes it.
    Timer(Fired),
}

/// `L` and `R` are the values of the operator's first and second input.
pub(crate) struct Sorter<K, L, R = ()> {
    operator: String,
    gate: Gate,
    left: Queue<K, L>,
    right: Queue<K, R>,
    next_block: u64,
}

impl<K: Key, L: Stored, R: Stored> Sorter<K, L, R> {
    /// An operator that does not sort has a sorter too, since an earlier program may have sorted.
    pub(crate) fn open(setup: &Setup<'_>) -> Result<Self> {
        let mut sorter = Self {
            operator: setup.name.to_owned(),
            gate: Gate::open(setup)?,
            left: Queue::new(setup, true),
            right: Queue::new(setup, false),
            next_block: 0,
        };
        block::scan(setup, &block_prefix(setup.name), &mut |stored, first| {
            sorter.next_block = sorter.next_block.max(stored.number.saturating_add(1));
            if first.sort_key.is_left {
                sorter.left.restore(stored, first)
            } else {
                sorter.right.restore(stored, first)
            }
        })?;
        Ok(sorter)
    }

    /// Takes the events that have arrived at both inputs.
    pub(crate) fn admit_both(
        &mut self,
        pass: &mut Pass<'_>,
        left: Vec<Event<K, L>>,
        right: Vec<Event<K, R>>,
    ) -> Result<()> {
        if self.gate.must_restart() {
            self.left.load_all(pass, self.gate.opened_at())?;
            self.right.load_all(pass, self.gate.opened_at())?;
            self.gate.restart();
        }
        self.left.admit(pass, left);
        self.right.admit(pass, right);
        Ok(())
    }

    /// The next event of an operator without timers.
    #[inline]
    pub(crate) fn next_side(&mut self, pass: &mut Pass<'_>) -> Result<Option<Side<K, L, R>>> {
        match self.next_side_or_timer(pass, Due::Never)? {
            Some(Next::Event(side)) => Ok(Some(side)),
            _ => Ok(None),
        }
    }

    fn next_side_or_timer(
        &mut self,
        pass: &mut Pass<'_>,
        due: Due,
    ) -> Result<Option<Next<Side<K, L, R>>>> {
        loop {
            self.left.load_due(pass, &self.gate)?;
            self.right.load_due(pass, &self.gate)?;
            let first = match (self.left.first(pass), self.right.first(pass)) {
                (Some(left), Some(right)) if left.order.cause() < right.order.cause() => Some(left),
                (left, right) => right.or(left),
            };
            let is_left = first.as_ref().is_some_and(|first| first.is_left);
            let order = match self.gate.decide(pass, first, due) {
                Decision::Event(order) => order,
                Decision::Timer(fired) => return Ok(Some(Next::Timer(fired))),
                Decision::Wait => {
                    self.left.keep_rest(pass);
                    self.right.keep_rest(pass);
                    return Ok(None);
                }
            };
            let side = if is_left {
                self.left.pop(pass, order).map(Side::Left)
            } else {
                self.right.pop(pass, order).map(Side::Right)
            };
            if let Some(side) = side {
                return Ok(Some(Next::Event(side)));
            }
        }
    }

    /// The order key of what the operator has taken last.
    pub(crate) fn last_order(&self) -> OrderKey {
        self.gate.last_order()
    }

    /// The order key for the results of a timer by the clock: after all results so far.
    pub(crate) fn order_by_clock(&mut self) -> OrderKey {
        self.gate.overtake()
    }
}

impl<K: Key, V: Stored> Sorter<K, V> {
    /// Takes the events that have arrived at the only input.
    pub(crate) fn admit(&mut self, pass: &mut Pass<'_>, events: Vec<Event<K, V>>) -> Result<()> {
        self.admit_both(pass, events, Vec::new())
    }

    /// The next event of an operator without timers.
    #[inline]
    pub(crate) fn next(&mut self, pass: &mut Pass<'_>) -> Result<Option<Event<K, V>>> {
        match self.next_or_timer(pass, Due::Never)? {
            Some(Next::Event(event)) => Ok(Some(event)),
            _ => Ok(None),
        }
    }

    /// The next event, or the operator's first timer if that comes before.
    #[inline]
    pub(crate) fn next_or_timer(
        &mut self,
        pass: &mut Pass<'_>,
        due: Due,
    ) -> Result<Option<Next<Event<K, V>>>> {
        if pass.step().waits == Waits::ForNothing && self.left.holds_nothing() {
            return Ok(self.left.pop_arrived().map(Next::Event));
        }
        Ok(match self.next_side_or_timer(pass, due)? {
            Some(Next::Event(Side::Left(event))) => Some(Next::Event(event)),
            Some(Next::Timer(fired)) => Some(Next::Timer(fired)),
            Some(Next::Event(Side::Right(_))) | None => None,
        })
    }
}

impl<K: Key, L: Stored, R: Stored> HeldEvents for Sorter<K, L, R> {
    fn flush(&mut self, log: &mut StateLog, sources: &Sources<'_>) -> Result<()> {
        let mut write = || -> Result<(), BoxError> {
            self.left.flush(log, sources, &mut self.next_block)?;
            self.right.flush(log, sources, &mut self.next_block)?;
            self.gate.flush(log)
        };
        write().map_err(|error| {
            let cause = format!("an event that has to wait cannot be stored: {error}");
            Error::step(&self.operator, cause)
        })
    }

    fn committed(&mut self, evict: f64) {
        let limit = if evict < 1.0 { LOADED_BYTES } else { 0 };
        self.left.committed(limit);
        self.right.committed(limit);
    }

    fn unwritten_bytes(&self) -> usize {
        self.left.unwritten_bytes() + self.right.unwritten_bytes()
    }

    fn released(&self) -> Position {
        self.gate.released()
    }
}
