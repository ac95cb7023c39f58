//! One run of one step: the events that it takes, passes on and writes.

use std::sync::Arc;
use std::time::Duration;

use highwater_proto::batch::Header;
use highwater_streams_plan::headers;

use super::chunk::{Arrival, Event, Events, Origin, give_turns};
use super::effects::{Effects, header};
use super::input::Input;
use super::outbox::{MAX_HEADERS, TopicWriter};
use super::step::{Jobs, Occasion};
use crate::error::{Result, catch_panic};
use crate::host::Host;
use crate::metadata::{Carried, Place};
use crate::state::Store;
use crate::time::Now;
use crate::topology::{FillRole, PlannedStep};
use crate::{BoxError, Key, Time, Value};

type Written = Result<(), BoxError>;

/// A step with state loads the entries of all rows that it gets in one pass.
const MAX_HELD_ROWS: usize = 4096;

/// What a step hands to the steps after it.
pub(super) struct Outlet {
    /// By output.
    pub(super) events: Vec<Option<Events>>,
    pub(super) watermark: Time,
    /// See [`Pass::complete_until`].
    pub(super) complete_until: Time,
    pub(super) is_idle: bool,
    /// See [`Pass::reached`].
    pub(super) reached: Time,
    /// See [`Pass::history_start`].
    pub(super) history_start: Time,
}

/// One run of one step.
pub(crate) struct Pass<'a> {
    pub(crate) store: &'a Store,
    pub(crate) now: Now,
    /// Timers by the clock are due up to this.
    pub(crate) clock: Time,
    pub(crate) occasion: Occasion,
    /// The step's watermark before this chunk. It decides which events are late.
    pub(crate) before: Time,
    /// The step's watermark after this chunk.
    pub(crate) watermark: Time,
    /// No older event follows this chunk. It exceeds the watermark where a step holds that back for
    /// another reason, as at the end of a bounded run.
    pub(super) complete_until: Time,
    /// The step keeps nothing that gives an older result. A step with state may say so when it has
    /// run; otherwise only the watermark that it hands on counts.
    pub(crate) holds_from: Time,
    /// No input is active, and no step up to here waits for the watermark.
    pub(crate) is_idle: bool,
    /// The watermark that a later run continues with: that of the task, less the grace periods of
    /// the steps up to here. Only in a bounded run can [`Pass::watermark`] exceed it.
    pub(crate) reached: Time,
    /// The task's watermark, short of the end of time.
    pub(crate) task_watermark: Time,
    /// The task has read all records older than this, of those that were there when it started.
    /// A step may lower it for the next ones.
    pub(crate) frontier: Time,
    /// Events that look up a table and are older than this have passed. See [`Pass::is_early`].
    pub(crate) lookups_from: Time,
    /// The step's part while the task fills new steps from history.
    pub(crate) fill: Option<FillRole>,
    /// The watermark that the task goes on with after its fill, or else the end of time.
    pub(super) resumes_at: Time,
    pub(crate) jobs: Jobs,
    pub(crate) host: &'a Arc<Host>,
    /// The record that is blamed if the step panics.
    pub(super) origin: Origin,
    /// The number of events that the step has taken.
    pub(super) taken: usize,
    /// The number of events that it has added to its outputs.
    pub(super) given: usize,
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

    /// See [`Plan::run`](crate::topology::Plan::run).
    pub(crate) fn run(&self) -> u64 {
        self.effects.plan.run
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
        give_turns(&mut events, self.index, self.given);
        self.given += events.len();
        let held = &mut self.outlets[self.index].events[output];
        let held = held.get_or_insert_with(|| Box::new(Vec::<Event<K, V>>::new()));
        let held: &mut Vec<_> = held.downcast_mut().expect("ports are typed");
        if held.is_empty() {
            *held = events;
        } else {
            held.append(&mut events);
        }
    }

    /// Whether the step passes on the rows that it holds until a commit.
    pub(crate) fn releases(&self, rows: usize) -> bool {
        self.occasion != Occasion::Chunk || (self.step().needs.state && rows >= MAX_HELD_ROWS)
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

    /// The same for a change that a timer has made in the table that this step looks up.
    pub(crate) fn is_early_by_timer(&self, origin: Origin, time: Time) -> bool {
        let table = &self.steps[self.step().node.inputs[1].from.node];
        !origin.has_record() && !table.goes_first && time > self.lookups_from
    }

    /// The size of the key and the value of an event's record, if it has one.
    pub(crate) fn record_bytes(&self, origin: Origin) -> usize {
        let record = origin.arrival(self.arrivals).map(|it| &it.record);
        let parts = record.into_iter().flat_map(|it| [&it.key, &it.value]);
        parts.flatten().map(|part| part.len()).sum()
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

    /// Hands the watermark to the next steps.
    pub(super) fn finish(mut self, took: Duration) {
        self.effects.counts.ran(self.index, self.taken, took);
        let complete_until = self.complete_until.min(self.holds_from);
        self.outlets[self.index].complete_until = complete_until.max(self.forward);
        // The end of a bounded run is not recorded, so no time on the way to it is handed on.
        if self.is_cut_short && self.watermark == Time::MAX {
            self.hold();
        }
        let outlet = &mut self.outlets[self.index];
        (outlet.watermark, outlet.is_idle) = (outlet.watermark.max(self.forward), self.is_idle);
        outlet.reached = outlet.reached.max(self.reached);
    }

    pub(crate) fn count_mark(&mut self) {
        self.effects.counts.marks += 1;
    }
}
