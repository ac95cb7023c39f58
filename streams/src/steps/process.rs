//! Runs user code with the state of a key and timers.

use std::sync::Arc;

use super::RESULTS;
use crate::error::Result;
use crate::state::{Cache, Persist, Store};
use crate::task::{Due, Event, HeldEvents, Next, Pass, Setup, Sorter, Step};
use crate::time::{OrderKey, Timers};
use crate::topology::{Edge, Node, Ordering};
use crate::{Key, Stored, Time, Value};

/// An operator with its own state for each key, and timers in event time or by the clock.
///
/// Events come in the order of their logs, merged by time, and the same in each run. A timer fires
/// before the first event whose own watermark has reached it. After
/// [`Stream::sort_by_time`](crate::Stream::sort_by_time), events come in the order of their times,
/// each after the timers up to its time.
pub trait Process<K, V>: Send + Sync + 'static {
    /// What is kept for a key. Setting it to `None` deletes it.
    type State: Stored;
    /// What the operator emits.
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

    /// Handles a timer that was set with [`Context::wake_at_clock`].
    #[allow(unused_variables)]
    fn on_clock_timer(
        &self,
        key: &K,
        state: &mut Option<Self::State>,
        context: &mut Context<'_, Self::Out>,
    ) {
    }
}

/// What a timer goes by, and the index of its [`Alarms`].
#[derive(Clone, Copy, PartialEq, Eq)]
enum By {
    Watermark = 0,
    Clock = 1,
}

/// A timer to set, or to cancel.
struct Wish {
    by: By,
    due: Time,
    is_set: bool,
}

/// What a [`Process`] can see and do during one call.
pub struct Context<'a, W> {
    time: Time,
    watermark: Time,
    clock: Time,
    emit: &'a mut dyn FnMut(W),
    wishes: &'a mut Vec<Wish>,
}

impl<W> Context<'_, W> {
    /// The time of the event or the timer. For a timer by the clock it is the watermark, so that
    /// what it emits is not late, or the clock's time while there is no watermark.
    pub fn time(&self) -> Time {
        self.time
    }

    /// The event's own watermark: the newest time of its partition so far, less the disorder. For a
    /// timer it is the timer's time, or [`Time::MAX`] if only the end of the input has fired it.
    pub fn watermark(&self) -> Time {
        self.watermark
    }

    /// Emits a value with the current key and time.
    pub fn emit(&mut self, value: W) {
        (self.emit)(value);
    }

    /// Has [`Process::on_timer`] called for this key before the first event whose own watermark has
    /// reached `time`, or without one once no earlier event can come. A partition that is quiet
    /// holds the timer back for a second, or for its [`Topic::max_delay`](crate::Topic::max_delay),
    /// after the other partitions have passed it.
    ///
    /// Timers are state, and survive restarts. A key has at most one timer for each time. A timer
    /// can only set later timers, and none once the input has ended.
    pub fn wake_at(&mut self, time: Time) {
        self.wish(By::Watermark, time, true);
    }

    /// Cancels the timer that [`Context::wake_at`] has set for this key and time, if there is one.
    pub fn cancel_wake(&mut self, time: Time) {
        self.wish(By::Watermark, time, false);
    }

    /// The clock of the instance that runs the operator.
    pub fn clock(&self) -> Time {
        self.clock
    }

    /// Has [`Process::on_clock_timer`] called for this key at the first commit after the clock has
    /// reached `time`, or just after it if that is full or the task is firing other timers. One
    /// that is not due when the input ends waits for the next run. Otherwise it is like
    /// [`Context::wake_at`].
    pub fn wake_at_clock(&mut self, time: Time) {
        self.wish(By::Clock, time, true);
    }

    /// Cancels the timer that [`Context::wake_at_clock`] has set for this key and time.
    pub fn cancel_wake_at_clock(&mut self, time: Time) {
        self.wish(By::Clock, time, false);
    }

    fn wish(&mut self, by: By, due: Time, is_set: bool) {
        self.wishes.push(Wish { by, due, is_set });
    }
}

pub(crate) fn node<K: Key, V: Value + Stored, P: Process<K, V>>(input: Edge, process: P) -> Node {
    let process = Arc::new(process);
    let node = Node::step("process", vec![input], move |setup| {
        Ok(Processor::<K, V, P> {
            process: Arc::clone(&process),
            sorter: Sorter::open(setup)?,
            states: Cache::new(setup, 0),
            alarms: [Alarms::open(setup, 1)?, Alarms::open(setup, 2)?],
            wishes: Vec::new(),
            out: Vec::new(),
        })
    });
    node.timed().ordered(Ordering::AtFrontier)
}

/// Timers that are state.
struct Alarms<K> {
    /// With their sequence numbers.
    stored: Cache<(Time, K), u64, ()>,
    timers: Timers<K>,
}

impl<K: Key> Alarms<K> {
    fn open(setup: &Setup<'_>, number: u8) -> Result<Self> {
        let (stored, mut timers) = (Cache::paired(setup, number), Timers::new());
        stored.scan(setup.store, |(due, key), sequence| {
            timers.restore(due, sequence, key)
        })?;
        Ok(Self { stored, timers })
    }

    fn change(&mut self, store: &Store, id: &(Time, K), is_set: bool) -> Result<()> {
        self.stored.update(store, id, |entry| {
            if is_set {
                entry.get_or_insert_with(|| (self.timers.add(id.0, id.1.clone()), ()));
            } else if let Some((sequence, ())) = entry.take() {
                self.timers.remove(id.0, sequence, &id.1);
            }
        })
    }
}

/// Why the program is called.
enum Cause<V> {
    Event(V),
    Timer(By, Time),
}

struct Processor<K, V, P: Process<K, V>> {
    process: Arc<P>,
    sorter: Sorter<K, V>,
    states: Cache<K, (), P::State>,
    alarms: [Alarms<K>; 2],
    wishes: Vec<Wish>,
    out: Vec<Event<K, P::Out>>,
}

impl<K: Key, V: Value + Stored, P: Process<K, V>> Processor<K, V, P> {
    fn call(
        &mut self,
        pass: &mut Pass<'_>,
        event: Event<K, Cause<V>>,
        watermark: Time,
    ) -> Result<()> {
        let (event, cause) = event.split();
        let fired = match cause {
            Cause::Timer(by, due) => Some((by, due)),
            Cause::Event(_) => None,
        };
        pass.begin(event.origin);
        let keys = pass.order_keys();
        let first = self.out.len();
        let context = &mut Context {
            time: event.time,
            watermark,
            clock: pass.now.wall,
            emit: &mut |value| {
                let order = keys.nth(&event.order, (self.out.len() - first) as u64);
                self.out.push(event.sibling(value, order));
            },
            wishes: &mut self.wishes,
        };
        let (process, key) = (&self.process, &event.key);
        self.states.update(pass.store, key, |entry| {
            let mut state = entry.take().map(|(_, state)| state);
            match cause {
                Cause::Event(value) => process.on_event(key, value, &mut state, context),
                Cause::Timer(By::Watermark, _) => process.on_timer(key, &mut state, context),
                Cause::Timer(By::Clock, _) => process.on_clock_timer(key, &mut state, context),
            }
            *entry = state.map(|state| ((), state));
        })?;
        let never_ends = |wish: &Wish| {
            let is_due =
                |due| wish.due <= due || (wish.by, watermark) == (By::Watermark, Time::MAX);
            wish.is_set && fired.is_some_and(|(by, due)| by == wish.by && is_due(due))
        };
        for wish in self.wishes.drain(..).filter(|wish| !never_ends(wish)) {
            let alarms = &mut self.alarms[wish.by as usize];
            alarms.change(pass.store, &(wish.due, key.clone()), wish.is_set)?;
        }
        Ok(())
    }

    /// Calls the program for a timer that has been taken from its index.
    fn wake(
        &mut self,
        pass: &mut Pass<'_>,
        by: By,
        id: (Time, K),
        order: &OrderKey,
        watermark: Time,
    ) -> Result<()> {
        (self.alarms[by as usize].stored).replace(pass.store, &id, None)?;
        let (due, key) = id;
        let time = match (by, watermark) {
            (By::Watermark, _) | (By::Clock, Time::MIN) => due,
            (By::Clock, _) => watermark,
        };
        let order = pass.order_keys().of_row(order, &key);
        let event = Event::computed(key, Cause::Timer(by, due), time, order);
        self.call(pass, event, watermark)
    }

    /// Takes the events and the timers in event time whose turn has come.
    fn take_in_order(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        loop {
            let timers = &mut self.alarms[By::Watermark as usize].timers;
            let due = Due::timer(timers.next_due());
            match self.sorter.next_or_timer(pass, due)? {
                Some(Next::Event(event)) => {
                    let mut watermark = pass.own_watermark(&event);
                    pass.check_not_ended(&event, watermark)?;
                    if event.order.position.by_clock {
                        watermark = pass.closed();
                    }
                    self.call(pass, event.map(|_, value| Cause::Event(value)), watermark)?;
                }
                Some(Next::Timer(fired)) => {
                    let (due, _, key) = timers.pop(Time::MAX).expect("the timer is due");
                    let mut watermark = due;
                    if fired.is_after_end {
                        pass.note_result(due);
                        watermark = Time::MAX;
                    }
                    self.wake(pass, By::Watermark, (due, key), &fired.order, watermark)?;
                }
                None => return Ok(()),
            }
        }
    }
}

impl<K: Key, V: Value + Stored, P: Process<K, V>> Step for Processor<K, V, P> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let events = pass.take(0);
        self.sorter.admit(pass, events)?;
        self.take_in_order(pass)?;
        let watermark = pass.watermark().max(pass.closed());
        let mut has_woken = false;
        while let Some((due, _, key)) =
            pass.fire_by_clock(&mut self.alarms[By::Clock as usize].timers, pass.clock)
        {
            let order = self.sorter.order_by_clock();
            self.wake(pass, By::Clock, (due, key), &order, watermark)?;
            has_woken = true;
        }
        if has_woken {
            // The program may have set timers that are due already.
            self.take_in_order(pass)?;
        }
        pass.put(RESULTS, std::mem::take(&mut self.out));
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        let [by_watermark, by_clock] = &mut self.alarms;
        vec![
            &mut self.states,
            &mut by_watermark.stored,
            &mut by_clock.stored,
        ]
    }

    fn sorter(&mut self) -> Option<&mut dyn HeldEvents> {
        Some(&mut self.sorter)
    }
}
