//! The definition of a step, and its operations while a chunk passes through it.

use std::sync::Arc;
use std::time::Duration;

use highwater_proto::batch::Header;
use highwater_streams_plan::{headers, topics};

use super::chunk::{Arrival, Event, Events, Origin};
use super::effects::{Effects, Letter, header, shown_key};
use super::input::Input;
use super::outbox::{MAX_HEADERS, TopicWriter};
use crate::error::{Error, Result, catch_panic};
use crate::host::Host;
use crate::metadata::{Carried, Place};
use crate::state::{Persist, Store, Upgrade};
use crate::time::{Expiry, Now, Timers};
use crate::topic::key_bytes;
use crate::topology::{FillRole, PlannedStep};
use crate::{BoxError, Key, Late, LateReason, Stored, Time, Value};

type Written = Result<(), BoxError>;

pub(crate) trait Step: Send + 'static {
    /// Handles the events of a chunk, then the timers that the new watermark makes due.
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()>;

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        Vec::new()
    }

    /// The most results or entries that it may make of one event.
    fn fan_out(&self) -> usize {
        1
    }

    /// For a step that fires timers between events: the watermark that may make too many due.
    fn crowded_at(&self, _most: usize, _watermark: Time) -> Option<Time> {
        None
    }
}

/// What a step is opened with.
pub(crate) struct Setup<'a> {
    pub(crate) name: &'a str,
    pub(crate) upgrades: &'a [Upgrade],
    pub(crate) time_to_live: Option<Duration>,
    pub(crate) needs_every_change: bool,
    pub(crate) store: &'a Store,
}

impl<'a> Setup<'a> {
    pub(crate) fn new(step: &'a PlannedStep, store: &'a Store) -> Self {
        Self {
            name: &step.node.name,
            upgrades: &step.node.upgrades,
            time_to_live: step.node.time_to_live,
            needs_every_change: step.node.needs_every_change,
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

/// Whether a step has futures running.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Jobs {
    None,
    Some,
    /// The task must read no more until some are done.
    Enough,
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
    /// The task's watermark, which the end of a bounded run does not raise.
    pub(crate) reached: Time,
    /// The task has read all records older than this, of those that were there when it started.
    /// A step may lower it for the next ones.
    pub(crate) frontier: Time,
    /// Events that look up a table and are older than this have passed. See [`Pass::is_early`].
    pub(crate) lookups_from: Time,
    /// The step's part while the task fills new steps from history.
    pub(crate) fill: Option<FillRole>,
    pub(crate) jobs: Jobs,
    pub(crate) host: &'a Arc<Host>,
    /// The record that is blamed if the step panics.
    pub(super) origin: Origin,
    /// The number of events that the step has taken.
    pub(super) taken: usize,
    /// Whether a record of the chunk has headers.
    pub(super) has_headers: bool,
    pub(super) carried: &'a mut Vec<Carried>,
    /// The watermark for the next steps.
    pub(super) forward: Time,
    /// How many more timers may fire.
    pub(super) timers_left: usize,
    /// None fires once [`Store::read_bytes`] has reached this.
    pub(super) read_limit: u64,
    /// Something that was due had to wait, so the task runs the steps again.
    pub(super) is_cut_short: bool,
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
        let is_wanted = self.fill.is_none_or(|role| role.takes(input));
        let (Some(events), true) = (&mut self.outlets[from.node].events[from.output], is_wanted)
        else {
            return Vec::new();
        };
        let events: &mut Vec<Event<K, V>> = events.downcast_mut().expect("ports are typed");
        self.taken += events.len();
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

    /// Keeps the watermark of the next steps at or below this one.
    pub(crate) fn hold_at(&mut self, watermark: Time) {
        self.forward = self.forward.min(watermark);
        self.is_idle = false;
    }

    /// The step turns to an event. Its record is blamed for a panic.
    #[inline]
    pub(crate) fn begin(&mut self, origin: Origin) {
        self.origin = origin;
        self.host.beat();
    }

    /// Whether older events that look up this change of a table are still to come.
    pub(crate) fn is_early(&self, origin: Origin) -> bool {
        origin.arrival(self.arrivals).is_some_and(|it| it.is_early)
    }

    /// The next key that may have expired, and the time of that. The end of a bounded run expires
    /// no more, because a later run continues.
    pub(crate) fn expire<K>(&mut self, expiry: &mut Expiry<K>) -> Option<(Time, K)> {
        let until = self.watermark.min(self.reached);
        let (due, _, key) = self.fire(&mut expiry.timers, until)?;
        Some((due, key))
    }

    /// The next timer that is due at or before `until`, unless enough have fired for one pass.
    pub(crate) fn fire<T>(
        &mut self,
        timers: &mut Timers<T>,
        until: Time,
    ) -> Option<(Time, u64, T)> {
        self.begin(Origin::NONE);
        let next = timers.next_due();
        if next.is_some_and(|due| due <= until) && self.may_fire() {
            return timers.pop(until);
        }
        self.is_idle &= next.is_none();
        None
    }

    /// Counts a due timer, or work like it. If this refuses it, another pass follows.
    pub(crate) fn may_fire(&mut self) -> bool {
        self.is_cut_short |= self.timers_left == 0 || self.store.read_bytes() >= self.read_limit;
        self.timers_left = self.timers_left.saturating_sub(1);
        !self.is_cut_short
    }

    /// Whether [`Pass::may_fire`] has left something to the next pass.
    pub(crate) fn has_fired_enough(&self) -> bool {
        self.is_cut_short
    }

    /// The step's watermark just before an event, as far as it is known within a chunk.
    pub(crate) fn watermark_at(&self, origin: Origin) -> Time {
        let arrival = origin
            .arrival(self.arrivals)
            .filter(|_| self.step().is_direct);
        arrival.map_or(self.before, |arrival| arrival.watermark)
    }

    /// An event's headers, and its place if this step or a later one asks for that.
    pub(crate) fn carried(&self, origin: Origin) -> Carried {
        if let Some(carried) = self.carried.get(origin.carried as usize) {
            return carried.clone();
        }
        let Some(Arrival { input, record, .. }) = origin.arrival(self.arrivals) else {
            return Carried::default();
        };
        let own = record.headers.iter();
        let own = own.filter(|header| !header.key.starts_with(headers::PREFIX));
        let input = &self.inputs[*input];
        let place = || {
            if input.is_moved() {
                let found = record.headers.iter().find(|one| one.key == headers::PLACE);
                return Place::parse(&found?.value?);
            }
            Some(Place {
                topic: input.topic.to_string(),
                partition: self.partition(),
                offset: record.offset.0,
            })
        };
        Carried {
            place: self.step().needs.place.then(place).flatten(),
            // That is too many to write already, so the rest need no memory.
            headers: own.take(MAX_HEADERS + 1).collect(),
        }
    }

    /// `origin` with another place and other headers.
    pub(crate) fn carry(&mut self, origin: Origin, carried: Carried) -> Origin {
        self.carried.push(carried);
        Origin {
            carried: u32::try_from(self.carried.len() - 1).unwrap_or(u32::MAX),
            ..origin
        }
    }

    /// The step's target topic.
    pub(crate) fn target(&self) -> &'a Arc<str> {
        let target = self.step().node.target.as_ref();
        &target.expect("a sink has a target").name
    }

    /// The writer and the number of partitions of a topic that the step writes.
    pub(crate) fn writer(&mut self, topic: &str) -> (&mut TopicWriter, u32) {
        let plan = &self.effects.plan;
        (self.effects.outbox.topic(plan, topic), plan.size_of(topic))
    }

    /// Writes events with their headers. For those that cannot be written, see [`Pass::fail`].
    pub(crate) fn write_each<K: Key, V>(
        &mut self,
        topic: &str,
        events: &[Event<K, V>],
        mut write: impl FnMut(&mut TopicWriter, u32, &Event<K, V>, &[Header]) -> Written,
    ) -> Result<()> {
        let is_bare = !self.has_headers && self.carried.is_empty() && !self.step().needs.place;
        let mut events = events.iter();
        while let Some(first) = events.as_slice().first() {
            let (mut all, mut count) = (Vec::new(), events.len());
            if !is_bare {
                let Carried { place, headers } = self.carried(first.origin);
                (all, count) = (headers, 1);
                let place = place.filter(|_| self.step().needs.place);
                all.extend(place.map(|place| header(headers::PLACE, place.text())));
            }
            let host = self.host;
            let (writer, partitions) = self.writer(topic);
            let failed = events.by_ref().take(count).find_map(|event| {
                host.beat();
                let written = catch_panic(|| write(writer, partitions, event, &all));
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

    /// Remembers the record that has made the step panic. Without one, the app ends.
    pub(super) fn blame(self, cause: String) -> Result<()> {
        let step = &self.step().node.name;
        let Some(arrival) = self.origin.arrival(self.arrivals) else {
            return Err(Error::step(step, cause));
        };
        let place = (arrival.input, arrival.record.offset.0);
        let panics = &mut self.effects.quarantine.panics;
        panics.insert(place, (step.clone(), cause));
        Ok(())
    }

    /// Hands the watermark to the next steps.
    pub(super) fn finish(self, took: Duration) {
        self.effects.counts.ran(self.index, self.taken, took);
        let outlet = &mut self.outlets[self.index];
        (outlet.watermark, outlet.is_idle) = (outlet.watermark.max(self.forward), self.is_idle);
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
        self.begin(event.origin);
        let result = if event.origin.has_record() {
            call()
        } else {
            catch_panic(call).flatten()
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
        if let Some(Arrival { input, record, .. }) = event.origin.arrival(self.arrivals) {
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
        let letter = match event.origin.arrival(self.arrivals) {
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
