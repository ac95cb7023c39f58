//! Aggregates events in windows of time.

mod calendar;
mod counted;
mod definition;
mod fixed;
mod session;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use self::calendar::Periods;
pub(crate) use self::counted::by_count;
use self::definition::Shape;
pub use self::definition::{Calendar, Session, Sliding, Tumbling, Windowed, Windows};
use self::fixed::{FixedWindows, Grid};
use self::session::Sessions;
use super::{LATE, RESULTS, stateless};
use crate::aggregate::check_stored;
use crate::error::{Error, Result};
use crate::state::Persist;
use crate::task::{Event, HeldEvents, Pass, Setup, Sorter, Step};
use crate::time::order_at;
use crate::topology::{Edge, Node, Ordering, Rows};
use crate::{Aggregate, Key, LateReason, Stored, Time, Value};

/// The output with the starts that sessions have lost after an early result.
pub(crate) const WITHDRAWN: usize = 2;

/// Of several aggregates over the same windows only one `reports_late` events.
pub(crate) fn node<K: Key, V: Value + Stored, A: Aggregate<V>>(
    input: Edge,
    windows: Windows,
    aggregate: A,
    reports_late: bool,
) -> Node {
    let commutes = aggregate.commutes();
    let aggregate = Arc::new(aggregate);
    let build = move |setup: &Setup<'_>| {
        let open: Box<dyn OpenWindows<K, V, A>> = match windows.shape {
            Shape::Fixed { size_ms, every_ms } => {
                let grid = Grid::Even {
                    size_ms,
                    every_ms,
                    offset_ms: windows.offset_ms,
                };
                Box::new(FixedWindows::open(setup, grid, &windows)?)
            }
            Shape::Calendar { period, zone } => {
                let periods = Periods::new(period, zone);
                let periods = periods.map_err(|error| Error::step(setup.name, error))?;
                Box::new(FixedWindows::open(
                    setup,
                    Grid::Calendar(periods),
                    &windows,
                )?)
            }
            Shape::Session { gap_ms } => Box::new(Sessions::open(setup, gap_ms, &windows)?),
        };
        let results = Results {
            aggregate: Arc::clone(&aggregate),
            events: Vec::new(),
        };
        Ok(WindowStep {
            windows,
            sorter: Sorter::open(setup)?,
            commutes,
            open,
            results,
            reports_late,
            last_early: None,
        })
    };
    let ordering = if commutes && !windows.can_merge() {
        Ordering::Ignores
    } else if windows.has_previews() {
        Ordering::AtFrontier
    } else {
        Ordering::AtWatermark
    };
    Node {
        definition: windows.describe(),
        retimes: true,
        ..Node::step("window", vec![input], build)
            .timed()
            .ordered(ordering)
    }
}

/// Makes a table by key and start of a window step's results and of what it has withdrawn.
pub(crate) fn table<K: Key, A: Value>(results: Edge, withdrawn: Edge) -> Node {
    let node = stateless::node("table", vec![results, withdrawn], |pass| {
        let gone = pass
            .take::<K, Time>(1)
            .into_iter()
            .map(|event| Event::computed((event.key, event.value), None, event.time, event.order));
        let results = pass.take::<K, Windowed<A>>(0).into_iter().map(|event| {
            let key = (event.key, event.value.start);
            Event::computed(key, Some(event.value), event.time, event.order)
        });
        pass.put(RESULTS, gone.chain(results).collect());
        Ok(())
    });
    Node {
        scatters_keys: true,
        ..node.with_rows(Rows::ShowsWindows)
    }
}

/// The windows of one task that have events and have not closed.
trait OpenWindows<K, V, A: Aggregate<V>>: Send {
    /// Adds an event to its windows that end after `closed`, and returns it if it is late.
    fn add(
        &mut self,
        pass: &mut Pass<'_>,
        event: Event<K, V>,
        closed: Time,
        results: &mut Results<K, V, A>,
    ) -> Result<Option<(Event<K, V>, LateReason)>>;
    /// Closes the windows that end at or before `until`.
    fn close(
        &mut self,
        pass: &mut Pass<'_>,
        until: Time,
        results: &mut Results<K, V, A>,
    ) -> Result<()>;
    /// Gives provisional results of the changed windows that end at or before `until`.
    fn preview(
        &mut self,
        pass: &mut Pass<'_>,
        until: Time,
        results: &mut Results<K, V, A>,
    ) -> Result<()>;
    fn take_withdrawn(&mut self) -> Vec<Event<K, Time>> {
        Vec::new()
    }
    fn cache(&mut self) -> &mut dyn Persist;
}

struct Results<K, V, A: Aggregate<V>> {
    aggregate: Arc<A>,
    events: Vec<Event<K, Windowed<A::Output>>>,
}

impl<K: Key, V, A: Aggregate<V>> Results<K, V, A> {
    fn push(
        &mut self,
        pass: &mut Pass<'_>,
        key: K,
        Range { start, end }: Range<Time>,
        state: &A::State,
        is_final: bool,
    ) -> Result<()> {
        check_stored(&*self.aggregate, state)?;
        let mut event = Event::by_clock(key, (), end.plus(-1));
        if is_final {
            let keys = pass.order_keys();
            event.order = keys.of_row(&order_at(keys.result_at(event.time)), &event.key);
        }
        if let Some(value) = pass.attempt(&event, || Ok(self.aggregate.finish(state)))? {
            self.events.push(event.with(Windowed {
                start,
                end,
                value,
                is_final,
            }));
        }
        Ok(())
    }
}

struct WindowStep<K, V, A: Aggregate<V>> {
    windows: Windows,
    sorter: Sorter<K, V>,
    commutes: bool,
    open: Box<dyn OpenWindows<K, V, A>>,
    results: Results<K, V, A>,
    reports_late: bool,
    last_early: Option<Duration>,
}

impl<K: Key, V: Value + Stored, A: Aggregate<V>> WindowStep<K, V, A> {
    #[inline]
    fn add(&mut self, pass: &mut Pass<'_>, event: Event<K, V>) -> Result<()> {
        pass.begin(event.origin);
        let closed = pass.closed_to(&event, self.windows.open_for())?;
        let late = self.open.add(pass, event, closed, &mut self.results)?;
        if let Some((event, reason)) = late
            && self.reports_late
        {
            pass.late(LATE, event, reason, closed)?;
        }
        Ok(())
    }
}

impl<K: Key, V: Value + Stored, A: Aggregate<V>> Step for WindowStep<K, V, A> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let mut waiting = Vec::new();
        for event in pass.take::<K, V>(0) {
            // With an aggregate that commutes, only an event behind its own watermark depends on
            // the order, and only in sessions: it may or may not find an open one to join.
            let is_on_time = || event.time >= pass.own_watermark(&event) - self.windows.open_for();
            if self.commutes && (!self.windows.can_merge() || is_on_time()) {
                self.add(pass, event)?;
            } else {
                waiting.push(event);
            }
        }
        self.sorter.admit(pass, waiting)?;
        while let Some(event) = self.sorter.next(pass)? {
            self.add(pass, event)?;
        }
        let watermark = pass.watermark();
        let until = pass.close_until(self.windows.open_for());
        self.open.close(pass, until, &mut self.results)?;
        let last_early = self.last_early.get_or_insert(pass.now.elapsed);
        if self
            .windows
            .early
            .is_some_and(|every| pass.now.elapsed - *last_early >= every)
        {
            self.open.preview(pass, Time::MAX, &mut self.results)?;
            if !pass.has_fired_enough() {
                *last_early = pass.now.elapsed;
            }
        } else if !self.windows.lateness.is_zero() {
            let due = watermark.held_back(self.windows.grace);
            self.open.preview(pass, due, &mut self.results)?;
        }
        pass.put(WITHDRAWN, self.open.take_withdrawn());
        pass.put(RESULTS, std::mem::take(&mut self.results.events));
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        vec![self.open.cache()]
    }

    fn sorter(&mut self) -> Option<&mut dyn HeldEvents> {
        Some(&mut self.sorter)
    }

    fn fan_out(&self) -> usize {
        match self.windows.shape {
            Shape::Fixed { size_ms, every_ms } => {
                usize::try_from(size_ms / every_ms.max(1)).unwrap_or(1)
            }
            _ => 1,
        }
    }
}
