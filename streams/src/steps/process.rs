//! Runs user code with the state of a key and timers.

use std::sync::Arc;

use super::RESULTS;
use crate::error::Result;
use crate::state::{Cache, Persist};
use crate::task::{Event, Pass, Step};
use crate::time::Timers;
use crate::topology::{Edge, Node};
use crate::{Key, Stored, Time, Value};

/// A step with its own state for each key, and timers in event time.
///
/// Events come in the order of their arrival, including those behind the watermark.
pub trait Process<K, V>: Send + Sync + 'static {
    /// What is kept for a key. Setting it to `None` deletes it.
    type State: Stored;
    /// What the step emits.
    type Out: Value;

    /// Handles an event.
    fn on_event(
        &self,
        key: &K,
        value: V,
        state: &mut Option<Self::State>,
        context: &mut Context<'_, Self::Out>,
    );

    /// Handles a timer that was set with [`Context::wake_at`].
    #[allow(unused_variables)]
    fn on_timer(
        &self,
        key: &K,
        state: &mut Option<Self::State>,
        context: &mut Context<'_, Self::Out>,
    ) {
    }
}

/// What a [`Process`] can see and do during one call.
pub struct Context<'a, W> {
    time: Time,
    watermark: Time,
    emit: &'a mut dyn FnMut(W),
    wakes: &'a mut Vec<Time>,
}

impl<W> Context<'_, W> {
    /// The time of the event or the timer.
    pub fn time(&self) -> Time {
        self.time
    }

    /// The step's watermark. It is [`Time::MAX`] when the input has ended.
    pub fn watermark(&self) -> Time {
        self.watermark
    }

    /// Emits a value with the current key and time.
    pub fn emit(&mut self, value: W) {
        (self.emit)(value);
    }

    /// Has [`Process::on_timer`] called for this key when the watermark reaches `time`.
    ///
    /// Timers are state, and survive restarts. A key has at most one timer for each time. A timer
    /// can only set later timers, and none once the input has ended.
    pub fn wake_at(&mut self, time: Time) {
        self.wakes.push(time);
    }
}

pub(crate) fn node<K: Key, V: Value, P: Process<K, V>>(input: Edge, process: P) -> Node {
    let process = Arc::new(process);
    let node = Node::step("process", vec![input], move |setup| {
        let mut step = Processor::<K, V, P> {
            process: Arc::clone(&process),
            states: Cache::new(setup, 0),
            stored_timers: Cache::new(setup, 1),
            timers: Timers::new(),
            wakes: Vec::new(),
            out: Vec::new(),
        };
        step.stored_timers
            .scan(setup.store, |(due, key), sequence| {
                step.timers.restore(due, sequence, key)
            })?;
        Ok(step)
    });
    node.timed()
}

struct Processor<K, V, P: Process<K, V>> {
    process: Arc<P>,
    states: Cache<K, (), P::State>,
    stored_timers: Cache<(Time, K), u64, ()>,
    timers: Timers<K>,
    wakes: Vec<Time>,
    out: Vec<Event<K, P::Out>>,
}

impl<K: Key, V: Value, P: Process<K, V>> Processor<K, V, P> {
    /// An event without a value is a timer.
    fn call(
        &mut self,
        pass: &mut Pass<'_>,
        event: Event<K, Option<V>>,
        watermark: Time,
    ) -> Result<()> {
        let (event, value) = event.split();
        let is_timer = value.is_none();
        pass.origin = event.origin;
        let mut context = Context {
            time: event.time,
            watermark,
            emit: &mut |value| self.out.push(event.clone().with(value)),
            wakes: &mut self.wakes,
        };
        self.states.update(pass.store, &event.key, |entry| {
            let mut state = entry.take().map(|(_, state)| state);
            match value {
                Some(value) => self
                    .process
                    .on_event(&event.key, value, &mut state, &mut context),
                None => self.process.on_timer(&event.key, &mut state, &mut context),
            }
            *entry = state.map(|state| ((), state));
        })?;
        let never_ends = |due: &Time| is_timer && (*due <= event.time || watermark == Time::MAX);
        for due in self.wakes.drain(..).filter(|due| !never_ends(due)) {
            self.stored_timers
                .update(pass.store, &(due, event.key.clone()), |entry| {
                    entry.get_or_insert_with(|| (self.timers.add(due, event.key.clone()), ()));
                })?;
        }
        Ok(())
    }

    fn wake(&mut self, pass: &mut Pass<'_>, timer: (Time, K), watermark: Time) -> Result<()> {
        self.stored_timers.replace(pass.store, &timer, None)?;
        self.call(pass, Event::computed(timer.1, None, timer.0), watermark)
    }
}

impl<K: Key, V: Value, P: Process<K, V>> Step for Processor<K, V, P> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        for event in pass.take::<K, V>(0) {
            let watermark = pass.watermark_at(event.origin);
            while let Some((due, _, key)) = self.timers.pop(watermark) {
                self.wake(pass, (due, key), watermark)?;
            }
            self.call(pass, event.map(|_, value| Some(value)), watermark)?;
        }
        let watermark = pass.watermark;
        while let Some((due, _, key)) = pass.fire(&mut self.timers, watermark) {
            self.wake(pass, (due, key), watermark)?;
        }
        pass.put(RESULTS, std::mem::take(&mut self.out));
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        vec![&mut self.states, &mut self.stored_timers]
    }
}
