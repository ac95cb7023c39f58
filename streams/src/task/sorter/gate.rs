//! Decides what a sorter releases next: its first event, the operator's first timer, or nothing.

use std::cmp::Ordering;
use std::time::Duration;

use highwater_streams_plan::held::{Released, SortKey, released_key};

use crate::error::Result;
use crate::task::{Occasion, Origin, Pass, Setup, StateLog};
use crate::time::{AT_ONCE, Mark, OrderKey, Position, frontier_at, order_at};
use crate::topology::Waits;
use crate::{BoxError, Time};

/// When an operator's first timer is due.
#[derive(Clone, Copy)]
pub(crate) enum Due {
    Never,
    At(Time),
    /// Like `At`, but the end of `run_to_end` does not fire it. Otherwise that would leave each
    /// table with expiring rows empty.
    ExpiryAt(Time),
}

impl Due {
    pub(crate) fn timer(time: Option<Time>) -> Self {
        time.map_or(Self::Never, Self::At)
    }

    pub(crate) fn expiry(time: Option<Time>) -> Self {
        time.map_or(Self::Never, Self::ExpiryAt)
    }
}

/// A timer that is due.
pub(crate) struct Fired {
    /// The start of the order keys of its results. The key of its row must follow.
    pub(crate) order: OrderKey,
    /// It fires only because the input has ended.
    pub(crate) is_after_end: bool,
}

/// The first event of a sorter.
pub(super) struct First<'a> {
    pub(super) order: &'a OrderKey,
    pub(super) is_left: bool,
    /// It has waited since an earlier pass.
    pub(super) is_held: bool,
}

pub(super) enum Decision {
    /// Release the first event, with this order key if it cannot keep its own.
    Event(Option<OrderKey>),
    Timer(Fired),
    Wait,
}

pub(super) struct Gate {
    changelog_key: String,
    released: Released,
    /// The key that was released when the task opened. Stored events up to it are processed.
    opened_at: SortKey,
    is_changed: bool,
    /// A tool has set the offsets, so old events are about to come again.
    must_restart: bool,
}

fn start_of(position: Position) -> SortKey {
    SortKey {
        position,
        is_left: false,
        path: Box::default(),
    }
}

/// Events that wait for nothing are at or below this.
fn nothing_released() -> Released {
    Released {
        key: SortKey {
            is_left: true,
            ..start_of(AT_ONCE)
        },
        has_overtaken: false,
    }
}

/// The watermark is this far behind the stream times of the sorter's events and timers.
fn lag(pass: &Pass<'_>) -> Duration {
    match pass.step().waits {
        Waits::ForEventTime => Duration::ZERO,
        _ => pass.step().disorder,
    }
}

/// No event that is still to come, in this run or a later one, precedes this position.
#[inline]
fn bound(pass: &Pass<'_>) -> Position {
    match pass.step().waits {
        Waits::ForFrontier => pass.frontier,
        Waits::ForEventTime => Position::start_of(pass.watermark().as_millis(), Position::RESULT),
        _ => frontier_at(pass.watermark(), pass.step().disorder),
    }
}

/// The bound for timers. The frontier of `load_first` topics passes all times once they are read.
#[inline]
fn timer_bound(pass: &Pass<'_>, bound: Position) -> Position {
    let step = pass.step();
    if step.loading.goes_first() && step.waits == Waits::ForFrontier {
        return frontier_at(pass.watermark(), step.disorder);
    }
    bound
}

/// Keeps the bounds of the next operators below what waits at this position.
fn hold_before(pass: &mut Pass<'_>, position: Position) {
    let own_watermark = Time::from_millis(position.time_ms) - lag(pass);
    pass.hold_at(Mark {
        // A watermark says that the timers of its own time have fired.
        watermark: own_watermark.plus(-i64::from(position.input == Position::TIMER)),
        frontier: position,
    });
}

impl Gate {
    pub(super) fn open(setup: &Setup<'_>) -> Result<Self> {
        let changelog_key = released_key(setup.name);
        let parse = |bytes: &[u8]| Ok(postcard::from_bytes::<Released>(bytes)?);
        let stored = setup.store.read(changelog_key.as_bytes(), parse)?;
        let must_restart = setup.restarts_time && stored.is_some();
        let released = stored.unwrap_or_else(nothing_released);
        Ok(Self {
            changelog_key,
            opened_at: released.key.clone(),
            released,
            is_changed: false,
            must_restart,
        })
    }

    pub(super) fn opened_at(&self) -> &SortKey {
        &self.opened_at
    }

    pub(super) fn released(&self) -> Position {
        self.released.key.position
    }

    pub(super) fn must_restart(&self) -> bool {
        self.must_restart
    }

    /// No stored block may have events that are processed already.
    pub(super) fn restart(&mut self) {
        self.released = nothing_released();
        self.must_restart = false;
        self.is_changed = true;
    }

    /// Whether an event at this position may be released in this pass.
    #[inline]
    pub(super) fn may_be_due(&self, pass: &Pass<'_>, position: Position) -> bool {
        position < bound(pass)
            || position <= self.released.key.position
            || pass.is_draining
            || pass.is_leaving
            || !pass.step().waits.sorts()
    }

    #[inline]
    pub(super) fn decide(
        &mut self,
        pass: &mut Pass<'_>,
        first: Option<First<'_>>,
        due: Due,
    ) -> Decision {
        if let Some(first) = &first
            && let Some(decision) = self.decide_without_waiting(pass, first)
        {
            return decision;
        }
        let bound = bound(pass);
        let first_position = first.as_ref().map(|first| first.order.position);
        let timer_bound = timer_bound(pass, bound);
        if let Some((time, position)) = self.due_timer(pass, due, timer_bound)
            && first_position.is_none_or(|first| position <= first)
        {
            return self.fire(pass, time, position, timer_bound);
        }
        let Some(first) = first else {
            self.end_drain(pass, timer_bound);
            return Decision::Wait;
        };
        let position = first.order.position;
        if position < bound || pass.is_draining || pass.is_leaving {
            // A panic for a held event rolls the task back, which a commit cannot do.
            pass.is_cut_short |= first.is_held && pass.occasion != Occasion::Chunk;
            // The commit after a drop forgets the panic, so the record's other events go first.
            let follows_drop = !pass.dropped.is_empty() && position == self.released.key.position;
            if follows_drop || pass.may_release() {
                self.release(position, first.is_left, first.order.path.clone());
                return Decision::Event(None);
            }
        }
        hold_before(pass, position);
        Decision::Wait
    }

    /// For an operator that does not sort, and for an event whose turn has passed.
    #[inline]
    fn decide_without_waiting(
        &mut self,
        pass: &mut Pass<'_>,
        first: &First<'_>,
    ) -> Option<Decision> {
        let waits = pass.step().waits;
        if !waits.sorts() {
            if first.is_held && (pass.events_left == 0 || pass.occasion != Occasion::Chunk) {
                pass.is_cut_short = true;
                pass.hold();
                return Some(Decision::Wait);
            }
            let order = (waits == Waits::InArrivalOrder).then(|| order_at(AT_ONCE));
            return Some(Decision::Event(order));
        }
        let released = &self.released.key;
        match released.compare(first.order.position, first.is_left, &first.order.path) {
            Ordering::Less => None,
            Ordering::Equal => Some(Decision::Event(None)),
            Ordering::Greater => {
                if !first.order.position.by_clock {
                    pass.count_straggler();
                }
                Some(Decision::Event(Some(self.overtake())))
            }
        }
    }

    /// The order key for what the operator takes out of order. Its results build on all earlier
    /// ones, so a later sorter must not put them before those.
    pub(super) fn overtake(&mut self) -> OrderKey {
        self.is_changed |= !self.released.has_overtaken;
        self.released.has_overtaken = true;
        self.last_order()
    }

    /// The time and the position of the operator's first timer, if that is due.
    #[inline]
    fn due_timer(&self, pass: &Pass<'_>, due: Due, bound: Position) -> Option<(Time, Position)> {
        let (time, fires_at_end) = match due {
            Due::Never => return None,
            Due::At(time) => (time, true),
            Due::ExpiryAt(time) => (time, false),
        };
        let position = pass.order_keys().timer_at(time + lag(pass));
        let is_due_anyway = if pass.is_draining {
            fires_at_end
        } else {
            position < self.released.key.position
        };
        let is_due = position < bound || is_due_anyway;
        is_due.then_some((time, position))
    }

    fn fire(
        &mut self,
        pass: &mut Pass<'_>,
        time: Time,
        position: Position,
        bound: Position,
    ) -> Decision {
        pass.begin(Origin::NONE);
        let last = self.released.key.position;
        if !pass.may_fire() {
            hold_before(pass, position.max(last));
            return Decision::Wait;
        }
        let order = if !pass.step().waits.sorts() {
            order_at(AT_ONCE)
        } else if position < last {
            pass.order_keys().overdue(&self.last_order(), time)
        } else {
            let has_overtaken = self.released.has_overtaken && position == last;
            self.release(position, false, Box::default());
            self.released.has_overtaken = has_overtaken;
            self.last_order()
        };
        Decision::Timer(Fired {
            order,
            is_after_end: pass.is_draining && position >= bound,
        })
    }

    #[inline]
    fn release(&mut self, position: Position, is_left: bool, path: Box<[u8]>) {
        self.released = Released {
            key: SortKey {
                position,
                is_left,
                path,
            },
            has_overtaken: false,
        };
        self.is_changed = true;
    }

    /// The end of `run_to_end` may have fired timers far in the future. The events of a later run
    /// are not out of order for that.
    fn end_drain(&mut self, pass: &Pass<'_>, bound: Position) {
        let bound = start_of(bound).max(nothing_released().key);
        if pass.is_draining && !pass.is_cut_short && self.released.key > bound {
            self.release(bound.position, bound.is_left, bound.path);
        }
    }

    pub(super) fn last_order(&self) -> OrderKey {
        let key = &self.released.key;
        if self.released.has_overtaken && !key.position.by_clock {
            return order_at(key.position.then_by_clock());
        }
        OrderKey {
            position: key.position,
            path: key.path.clone(),
        }
    }

    pub(super) fn flush(&mut self, log: &mut StateLog) -> Result<(), BoxError> {
        if std::mem::take(&mut self.is_changed) {
            let value = postcard::to_vec(&self.released)?;
            log.write(self.changelog_key.as_bytes(), Some(&value))?;
        }
        Ok(())
    }
}
