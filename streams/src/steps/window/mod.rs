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
use crate::state::{Persist, Store};
use crate::task::{Event, Pass, Setup, Step};
use crate::topology::{Edge, Node, Rows};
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
            open,
            results,
            reports_late,
            last_early: None,
        })
    };
    Node {
        definition: windows.describe(),
        ..Node::step("window", vec![input], build).timed()
    }
}

/// Makes a table by key and start of a window step's results and of what it has withdrawn.
pub(crate) fn table<K: Key, A: Value>(results: Edge, withdrawn: Edge) -> Node {
    let node = stateless::node("table", vec![results, withdrawn], |pass| {
        let row = |key, start, value, time| Event::computed((key, start), value, time);
        let gone = pass.take::<K, Time>(1).into_iter();
        let gone = gone.map(|event| row(event.key, event.value, None, event.time));
        let results = pass.take::<K, Windowed<A>>(0).into_iter();
        let results = results.map(|it| row(it.key, it.value.start, Some(it.value), it.time));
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
        store: &Store,
        aggregate: &A,
        event: Event<K, V>,
        closed: Time,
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
        let event = Event::computed(key, (), end.plus(-1));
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
    open: Box<dyn OpenWindows<K, V, A>>,
    results: Results<K, V, A>,
    reports_late: bool,
    last_early: Option<Duration>,
}

impl<K: Key, V: Value + Stored, A: Aggregate<V>> Step for WindowStep<K, V, A> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let closed = pass.closed(self.windows.open_for());
        for event in pass.take::<K, V>(0) {
            pass.begin(event.origin);
            let late = self
                .open
                .add(pass.store, &self.results.aggregate, event, closed)?;
            if let Some((event, reason)) = late
                && self.reports_late
            {
                pass.late(LATE, event, reason)?;
            }
        }
        let until = pass.hold_back(self.windows.open_for());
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
            let due = pass.watermark.held_back(self.windows.grace);
            self.open.preview(pass, due, &mut self.results)?;
        }
        pass.put(WITHDRAWN, self.open.take_withdrawn());
        pass.put(RESULTS, std::mem::take(&mut self.results.events));
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        vec![self.open.cache()]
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
