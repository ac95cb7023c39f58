//! The definition of a step, and its operations while a chunk passes through it.

use std::time::Duration;

use highwater_proto::batch::Header;
use highwater_streams_plan::{headers, topics};

use super::chunk::{Arrival, Event, Events, Origin};
use super::effects::{Effects, Letter, header, shown_key};
use super::input::Input;
use super::outbox::TopicWriter;
use crate::error::{Error, Result, catch_panic};
use crate::state::{Persist, Store, Upgrade};
use crate::time::{Now, Timers};
use crate::topic::key_bytes;
use crate::topology::PlannedStep;
use crate::{BoxError, Key, Late, LateReason, Stored, Time, Value};

pub(crate) trait Step: Send + 'static {
    /// Handles the events of a chunk, then the timers that the new watermark makes due.
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()>;

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        Vec::new()
    }
}

/// What a step is opened with.
pub(crate) struct Setup<'a> {
    pub(crate) name: &'a str,
    pub(crate) upgrades: &'a [Upgrade],
    pub(crate) store: &'a Store,
}

impl<'a> Setup<'a> {
    pub(crate) fn new(step: &'a PlannedStep, store: &'a Store) -> Self {
        Self {
            name: &step.node.name,
            upgrades: &step.node.upgrades,
            store,
        }
    }
}

/// Why the steps run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Occasion {
    Chunk,
    /// A commit follows.
    Commit(Announce),
}

/// Which watermarks a commit writes to moved topics.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Announce {
    Nothing,
    Changes,
    /// A task that is still idle also repeats that.
    ChangesAndIdleness,
}

/// What a step hands to the steps after it.
pub(super) struct Outlet {
    /// By output.
    pub(super) events: Vec<Option<Events>>,
    pub(super) watermark: Time,
    pub(super) is_idle: bool,
}

/// One run of one step.
pub(crate) struct Pass<'a> {
    pub(crate) store: &'a Store,
    pub(crate) now: Now,
    pub(crate) occasion: Occasion,
    /// The step's watermark before this chunk. It decides which events are late.
    pub(crate) before: Time,
    /// The step's watermark after this chunk.
    pub(crate) watermark: Time,
    /// No input is active, and no step up to here waits for the watermark.
    pub(crate) is_idle: bool,
    /// The record that is blamed if the step panics.
    pub(crate) origin: Origin,
    /// The watermark for the next steps.
    pub(super) forward: Time,
    /// How many more timers may fire. The task runs the steps again if it reaches zero.
    pub(super) timers_left: usize,
    pub(super) index: usize,
    pub(super) steps: &'a [PlannedStep],
    pub(super) outlets: &'a mut [Outlet],
    pub(super) inputs: &'a [Input],
    pub(super) arrivals: &'a [Arrival],
    pub(super) effects: &'a mut Effects,
}

impl<'a> Pass<'a> {
    pub(crate) fn step(&self) -> &'a PlannedStep {
        &self.steps[self.index]
    }

    pub(crate) fn partition(&self) -> u32 {
        self.effects.partition
    }

    /// The events of an input. Only an output with several readers is cloned.
    pub(crate) fn take<K: Key, V: Value>(&mut self, input: usize) -> Vec<Event<K, V>> {
        let from = self.step().node.inputs[input].from;
        let Some(events) = &mut self.outlets[from.node].events[from.output] else {
            return Vec::new();
        };
        let events: &mut Vec<_> = events.downcast_mut().expect("ports are typed");
        if self.steps[from.node].last_readers[from.output] == Some((self.index, input)) {
            std::mem::take(events)
        } else {
            events.clone()
        }
    }

    /// Gives the memory of taken events back to their source, if they came straight from one. A
    /// large allocation for each chunk would slow the events' small allocations too.
    pub(crate) fn recycle<K: Key, V: Value>(&mut self, input: usize, mut events: Vec<Event<K, V>>) {
        let from = self.step().node.inputs[input].from;
        let source = &self.steps[from.node];
        if source.node.reading().is_some()
            && source.last_readers[from.output] == Some((self.index, input))
        {
            events.clear();
            self.outlets[from.node].events[from.output] = Some(Box::new(events));
        }
    }

    pub(crate) fn is_read(&self, output: usize) -> bool {
        self.step()
            .last_readers
            .get(output)
            .is_some_and(Option::is_some)
    }

    /// Adds events to an output.
    pub(crate) fn put<K: Key, V: Value>(&mut self, output: usize, mut events: Vec<Event<K, V>>) {
        if events.is_empty() || !self.is_read(output) {
            return;
        }
        let held = &mut self.outlets[self.index].events[output];
        let held = held.get_or_insert_with(|| Box::new(Vec::<Event<K, V>>::new()));
        let held: &mut Vec<_> = held.downcast_mut().expect("ports are typed");
        if held.is_empty() {
            *held = events;
        } else {
            held.append(&mut events);
        }
    }

    /// Subtracts a grace period from the watermark of the next steps, and returns the result.
    pub(crate) fn hold_back(&mut self, grace: Duration) -> Time {
        self.forward = self.watermark.held_back(grace);
        self.forward
    }

    /// Keeps the watermark of the next steps where it is, because older events are held here.
    pub(crate) fn hold(&mut self) {
        self.forward = Time::MIN;
        self.is_idle = false;
    }

    /// The next timer that is due at or before `until`, unless enough have fired for one pass.
    pub(crate) fn fire<T>(
        &mut self,
        timers: &mut Timers<T>,
        until: Time,
    ) -> Option<(Time, u64, T)> {
        self.origin = Origin::NONE;
        let fired = if self.timers_left > 0 {
            timers.pop(until)
        } else {
            None
        };
        match fired {
            Some(_) => self.timers_left -= 1,
            None => self.is_idle &= timers.next_due().is_none(),
        }
        fired
    }

    /// The step's watermark just before an event, as far as it is known within a chunk.
    pub(crate) fn watermark_at(&self, origin: Origin) -> Time {
        let arrival = self
            .arrivals
            .get(origin.0)
            .filter(|_| self.step().is_direct);
        arrival.map_or(self.before, |arrival| arrival.watermark)
    }

    /// The writer and the number of partitions of the step's target topic.
    pub(crate) fn target(&mut self) -> (&mut TopicWriter, u32) {
        let topic = &self
            .step()
            .node
            .target
            .as_ref()
            .expect("a sink has a target")
            .name;
        let plan = &self.effects.plan;
        (self.effects.outbox.topic(plan, topic), plan.outputs[topic])
    }

    /// Writes events to the target topic. For those that cannot be written, see [`Pass::fail`].
    pub(crate) fn write_each<K: Key, V>(
        &mut self,
        events: &[Event<K, V>],
        mut write: impl FnMut(&mut TopicWriter, u32, &Event<K, V>) -> Result<(), BoxError>,
    ) -> Result<()> {
        let mut events = events.iter();
        while events.len() > 0 {
            let (writer, partitions) = self.target();
            let failed = events.find_map(|event| {
                let written = catch_panic(|| write(writer, partitions, event));
                Some((
                    event,
                    written.unwrap_or_else(|panic| Err(panic.into())).err()?,
                ))
            });
            if let Some((event, error)) = failed {
                self.fail(event, &format!("the result cannot be written: {error}"))?;
            }
        }
        Ok(())
    }

    pub(crate) fn count_mark(&mut self) {
        self.effects.counts.marks += 1;
    }

    /// Calls a user function that changes no state. If it fails, see [`Pass::fail`]. A panic is
    /// caught here only if there is no record that the task could skip instead.
    pub(crate) fn attempt<K: Key, V, T>(
        &mut self,
        event: &Event<K, V>,
        call: impl FnOnce() -> Result<T, String>,
    ) -> Result<Option<T>> {
        self.origin = event.origin;
        let result = if event.origin == Origin::NONE {
            catch_panic(call).flatten()
        } else {
            call()
        };
        match result {
            Ok(value) => Ok(Some(value)),
            Err(cause) => self.fail(event, &cause).map(|()| None),
        }
    }

    /// Sends an event's record to the dead topic. An event that was computed or held has none, and
    /// exists only in the state of the last commit. So the app ends, which keeps that state.
    fn fail<K: Key, V>(&mut self, event: &Event<K, V>, cause: &str) -> Result<()> {
        let step = &self.step().node.name;
        if let Some(Arrival { input, record, .. }) = self.arrivals.get(event.origin.0) {
            let input = &self.inputs[*input];
            return self.effects.dead(step, input, record, cause, self.now.wall);
        }
        let mut buffer = Vec::new();
        let key = shown_key(key_bytes(&event.key, &mut buffer));
        let cause = format!(
            "{cause}. The event (key {key:?}, time {}) was computed or held back, so it has no \
             record to set aside; it comes again at the next start",
            event.time
        );
        Err(Error::step(step, cause))
    }

    /// Sends a late event to an output, or to the late topic if the program does not read that.
    pub(crate) fn late<K: Key, V: Value + Stored>(
        &mut self,
        output: usize,
        event: Event<K, V>,
        reason: LateReason,
    ) -> Result<()> {
        *self.effects.counts.late.entry(reason).or_default() += 1;
        let watermark = self.before;
        if self.is_read(output) {
            self.put(
                output,
                vec![event.map(|_, value| Late {
                    value,
                    reason,
                    watermark,
                })],
            );
            return Ok(());
        }
        let step = &self.step().node.name;
        let mut notes = vec![
            header(headers::TIME, event.time.as_millis()),
            header(headers::WATERMARK, watermark.as_millis()),
        ];
        let mut buffer = Vec::new();
        let value;
        let letter = match self.arrivals.get(event.origin.0) {
            Some(Arrival { input, record, .. }) if !self.inputs[*input].is_moved() => {
                let input = &self.inputs[*input];
                Letter::Read { input, record }
            }
            _ => {
                value = encode_late(&event.value, &mut notes).map_err(|error| {
                    Error::step(step, format!("a late event cannot be kept: {error}"))
                })?;
                Letter::Computed {
                    key: key_bytes(&event.key, &mut buffer),
                    value: &value,
                    time: event.time,
                }
            }
        };
        let topic = topics::late(&self.effects.plan.app);
        self.effects
            .set_aside(&topic, step, letter, reason.as_str(), notes, self.now.wall)
    }
}

/// JSON, or MessagePack for what JSON cannot hold, such as a map whose keys are pairs.
fn encode_late<V: Stored>(value: &V, notes: &mut Vec<Header>) -> Result<Vec<u8>, BoxError> {
    serde_json::to_vec(value).or_else(|_| {
        notes.push(header(headers::ENCODING, "msgpack"));
        Ok(rmp_serde::to_vec_named(value)?)
    })
}
