//! One run of one step: the events that it takes, passes on and writes.

use std::sync::Arc;

use highwater_proto::batch::Header;
use highwater_streams_plan::headers;

use super::chunk::{Arrival, Chunk, Event, Events, Origin};
use super::effects::{Effects, header};
use super::input::Input;
use super::outbox::TopicWriter;
use super::step::{Jobs, Occasion};
use crate::error::{Result, catch_panic};
use crate::host::Host;
use crate::metadata::Carried;
use crate::state::Store;
use crate::time::{Mark, Now, OrderKeys, Position};
use crate::topology::PlannedStep;
use crate::{BoxError, Key, Time, Value};

type Written = Result<(), BoxError>;

/// A step with state loads the entries of all rows that it gets in one pass.
const MAX_HELD_ROWS: usize = 4096;

/// What a step hands to the steps after it.
pub(super) struct Outlet {
    /// By output.
    pub(super) events: Vec<Option<Events>>,
    pub(super) mark: Mark,
    /// `run_to_end` has had all its results.
    pub(super) is_drained: bool,
    /// See [`Pass::closed`].
    pub(super) closed: Time,
    /// The end of a `run_to_end` has closed the results before this time.
    pub(super) ended: Time,
    /// The same when the task opened.
    pub(super) ended_earlier: Time,
    /// See [`Pass::history_start`].
    pub(super) history_start: Time,
}

impl Outlet {
    pub(super) fn new(outputs: usize) -> Self {
        Self {
            events: (0..outputs).map(|_| None).collect(),
            mark: Mark::START,
            is_drained: false,
            closed: Time::MIN,
            ended: Time::MIN,
            ended_earlier: Time::MIN,
            history_start: Time::MIN,
        }
    }
}

/// One run of one step.
pub(crate) struct Pass<'a> {
    pub(crate) store: &'a Store,
    pub(crate) now: Now,
    /// Timers by the clock are due up to this.
    pub(crate) clock: Time,
    pub(crate) occasion: Occasion,
    /// The bounds for the next steps. They begin as those of the inputs, and holds lower them.
    pub(super) mark: Mark,
    /// The lowest frontier of all inputs. Unlike `mark`, it includes the table of a lookup.
    pub(super) frontier: Position,
    /// See [`Pass::is_draining`].
    pub(super) is_draining: bool,
    /// A takeover removes the operator, so its events stop waiting for the frontier.
    pub(super) is_leaving: bool,
    /// The task or one before it has input that is not processed yet.
    pub(crate) has_lag: bool,
    pub(crate) jobs: Jobs,
    pub(crate) host: &'a Arc<Host>,
    /// The record that is blamed if the step panics.
    pub(super) origin: Origin,
    /// The number of events that the step has taken.
    pub(super) taken: usize,
    /// The records whose events it has dropped because they have caused a panic, with that input.
    pub(super) dropped: Vec<(usize, Arrival)>,
    pub(super) chunk: &'a mut Chunk,
    /// How many more events its sorter may release.
    pub(super) events_left: usize,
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
    pub(super) effects: &'a mut Effects,
}

impl<'a> Pass<'a> {
    pub(crate) fn step(&self) -> &'a PlannedStep {
        &self.steps[self.index]
    }

    #[inline]
    pub(crate) fn order_keys(&self) -> OrderKeys {
        OrderKeys {
            operator: self.step().node.number,
            is_needed: self.step().needs.order,
        }
    }

    /// The bounds of the step's inputs, less what it holds back.
    pub(crate) fn mark(&self) -> Mark {
        self.mark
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
        let events: &mut Vec<Event<K, V>> = events.downcast_mut().expect("ports are typed");
        self.taken += events.len();
        let is_last = self.steps[from.node].last_readers[from.output] == Some((self.index, input));
        let mut events = if is_last {
            std::mem::take(events)
        } else {
            events.clone()
        };
        if self.chunk.has_retried() {
            self.route_retried(input, &mut events);
        }
        if !self.effects.quarantine.panics.is_empty() && self.step().waits.sorts() {
            self.drop_poison(input, &mut events);
        }
        let origins = events.iter().map(|event| event.origin);
        self.effects.note_taken(self.index, input, origins);
        events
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

    /// The size of the key and the value of an event's record, if it has one.
    pub(crate) fn record_bytes(&self, origin: Origin) -> usize {
        let record = self.chunk.arrival(origin).map(|it| &it.record);
        let parts = record.into_iter().flat_map(|it| [&it.key, &it.value]);
        parts.flatten().map(|part| part.len()).sum()
    }

    /// An event's headers, and its place if this step or a later one asks for that.
    pub(crate) fn carried(&self, origin: Origin) -> Carried {
        if let Some(carried) = self.chunk.carried(origin) {
            return carried.clone();
        }
        let Some(Arrival { input, record }) = self.chunk.arrival(origin) else {
            return Carried::default();
        };
        let input = &self.inputs[*input];
        let topic = (!input.is_moved()).then_some(&*input.topic);
        Carried::of_record(record, topic, self.partition(), self.step().needs.place)
    }

    /// `origin` with another place and other headers.
    pub(crate) fn carry(&mut self, origin: Origin, carried: Carried) -> Origin {
        self.chunk.carry(origin, carried)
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
        let is_bare = self.chunk.is_bare() && !self.step().needs.place;
        let mut events = events.iter();
        while let Some(first) = events.as_slice().first() {
            let (mut all, mut count) = (Vec::new(), events.len());
            if !is_bare {
                let Carried { place, headers } = self.carried(first.origin);
                (all, count) = (headers, 1);
                let place = place.filter(|_| self.step().needs.place);
                all.extend(place.map(|place| header(headers::PLACE, place.text())));
                all.extend(self.header_for_next_stage(first.origin));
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

    pub(crate) fn count_mark(&mut self) {
        self.effects.counts.marks += 1;
    }
}
