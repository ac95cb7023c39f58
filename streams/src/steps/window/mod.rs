//! Aggregates events in windows of time.

mod definition;
mod fixed;
mod session;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use self::definition::Shape;
pub use self::definition::{Session, Sliding, Tumbling, Windowed, Windows};
use self::fixed::FixedWindows;
use self::session::Sessions;
use super::{LATE, RESULTS};
use crate::error::Result;
use crate::state::{Persist, Store};
use crate::task::{Event, Pass, Setup, Step};
use crate::topology::{Edge, Node};
use crate::{Aggregate, Key, LateReason, Stored, Time, Value};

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
                Box::new(FixedWindows::open(setup, size_ms, every_ms, &windows)?)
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
    /// Gives the early results of the windows that changed since the last call.
    fn preview(&mut self, pass: &mut Pass<'_>, results: &mut Results<K, V, A>) -> Result<()>;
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
        let closed = pass.before.held_back(self.windows.grace);
        for event in pass.take::<K, V>(0) {
            pass.origin = event.origin;
            let late = self
                .open
                .add(pass.store, &self.results.aggregate, event, closed)?;
            if let Some((event, reason)) = late
                && self.reports_late
            {
                pass.late(LATE, event, reason)?;
            }
        }
        let until = pass.hold_back(self.windows.grace);
        self.open.close(pass, until, &mut self.results)?;
        let last_early = self.last_early.get_or_insert(pass.now.elapsed);
        if self
            .windows
            .early
            .is_some_and(|every| pass.now.elapsed - *last_early >= every)
        {
            *last_early = pass.now.elapsed;
            self.open.preview(pass, &mut self.results)?;
        }
        pass.put(RESULTS, std::mem::take(&mut self.results.events));
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        vec![self.open.cache()]
    }
}
