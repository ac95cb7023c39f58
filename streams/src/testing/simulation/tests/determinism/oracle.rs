//! The reference semantics: one thread reads all inputs as one merged log.
//!
//! Each operator is a function from sorted lists of events to a sorted list. The oracle knows
//! nothing of tasks, commits, frontiers or the clock, and shares no code with the operators. It has
//! no paths either: the events of one position are simply in the order of their list.

mod aggregates;
mod streams;
mod tables;
mod timers;
mod windows;

use std::collections::BTreeMap;

use super::functions::{
    FIRST_CLOSING_KEY, change_as_value, expand, late_value, passes, row_or_delete, salted_key,
};
use super::input::Record;
use super::outcome::Outcome;
use super::program::{
    Aggregation, ExpireAfter, InTimeOrder, Operator, Program, Side, Step, is_table_topic,
};
use crate::LateReason;

/// What has caused an event. At one stream time, causes are in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    Timer {
        step: usize,
    },
    /// The rank of the topic is whether it comes after the tables, and then its index.
    Record {
        rank: (bool, usize),
        partition: u32,
        offset: usize,
    },
    Retimed {
        step: usize,
        /// For an event that was sorted by time, the rank of its former position.
        former: Option<usize>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    stream_time_ms: i64,
    cause: Cause,
}

/// An event of a stream, or with `V = Option<i64>` a change of a table.
#[derive(Clone, Copy, Debug)]
struct Event<V = i64> {
    position: Position,
    key: u32,
    value: V,
    time_ms: i64,
}

type Change = Event<Option<i64>>;

impl<V> Event<V> {
    fn with<W>(&self, value: W) -> Event<W> {
        Event {
            position: self.position,
            key: self.key,
            value,
            time_ms: self.time_ms,
        }
    }

    fn at_time(self, time_ms: i64) -> Self {
        Self { time_ms, ..self }
    }
}

/// Keys are ordered by their bytes, which are decimal digits.
fn key_bytes(key: u32) -> String {
    key.to_string()
}

/// An event of an operator with two inputs.
#[derive(Clone, Copy, Debug)]
enum Either<L, R> {
    Left(L),
    Right(R),
}

/// The events of two inputs in order. At one position the right ones are first.
fn interleave<L: Copy, R: Copy>(left: &[Event<L>], right: &[Event<R>]) -> Vec<Event<Either<L, R>>> {
    let right = right
        .iter()
        .map(|event| event.with(Either::Right(event.value)));
    let left = left
        .iter()
        .map(|event| event.with(Either::Left(event.value)));
    sorted(right.chain(left).collect())
}

/// The events of one position keep their order.
fn sorted<V>(mut events: Vec<Event<V>>) -> Vec<Event<V>> {
    events.sort_by_key(|event| event.position);
    events
}

/// An event that an operator has left out.
struct LateEvent {
    side: Side,
    reason: LateReason,
    watermark_ms: i64,
    event: Event,
}

/// The operator that is being computed, and its further outputs.
struct Context {
    step: usize,
    /// The `D` of the model.
    disorder_ms: i64,
    late: Vec<LateEvent>,
    timed_out: Vec<Event>,
}

impl Context {
    fn own_watermark<V>(&self, event: &Event<V>) -> i64 {
        event.position.stream_time_ms - self.disorder_ms
    }

    fn timer(&self, due_ms: i64) -> Position {
        Position {
            stream_time_ms: due_ms + self.disorder_ms,
            cause: Cause::Timer { step: self.step },
        }
    }

    fn retimed(&self, stream_time_ms: i64) -> Position {
        Position {
            stream_time_ms,
            cause: Cause::Retimed {
                step: self.step,
                former: None,
            },
        }
    }

    /// Sorts by event time. Events with different causes keep different causes.
    fn retime<V: Copy>(&self, events: &[Event<V>]) -> Vec<Event<V>> {
        let mut retimed = Vec::new();
        let causes = events.chunk_by(|one, next| one.position == next.position);
        for (rank, of_cause) in causes.enumerate() {
            for mut event in self.retime_right(of_cause) {
                event.position.cause = Cause::Retimed {
                    step: self.step,
                    former: Some(rank),
                };
                retimed.push(event);
            }
        }
        sorted(retimed)
    }

    /// Sorts a right input by event time, so that it precedes the left events of each time. An
    /// event that is behind its own watermark counts from that watermark.
    fn retime_right<V: Copy>(&self, events: &[Event<V>]) -> Vec<Event<V>> {
        let retimed = events.iter().map(|event| Event {
            position: self.retimed(event.time_ms.max(self.own_watermark(event))),
            ..*event
        });
        sorted(retimed.collect())
    }

    /// Notes a late event, which has `position` in the late output.
    fn set_aside(&mut self, side: Side, reason: LateReason, event: Event, position: Position) {
        self.late.push(LateEvent {
            side,
            reason,
            watermark_ms: self.own_watermark(&event),
            event: Event { position, ..event },
        });
    }
}

/// What a step gives to later steps.
#[derive(Clone, Default)]
struct Flow {
    events: Vec<Event>,
    changes: Vec<Change>,
    /// For a versioned table, all changes that were not late, and the history.
    versions: Option<(Vec<Change>, i64)>,
    traits: Traits,
}

/// What follows for a step's results from the program alone.
#[derive(Clone, Copy, Default)]
struct Traits {
    disorder_ms: i64,
    /// A `key_by` or `merge` has mixed several logs, so `latest` goes by event time.
    is_mixed: bool,
    /// Each change of a key builds on the one before, so in `versioned` the last change wins.
    is_computed: bool,
    /// The span of an `expire_after` that lookups apply.
    time_to_live_ms: Option<i64>,
}

impl Traits {
    fn behind(operator: Operator, inputs: &[&Flow], disorder_ms: i64) -> Self {
        let first = inputs.first().map_or(Self::default(), |flow| flow.traits);
        let mut traits = Self {
            disorder_ms,
            ..Self::default()
        };
        match operator {
            Operator::Source(_)
            | Operator::Process { .. }
            | Operator::Side(_)
            | Operator::WindowTable(_)
            | Operator::AtMostEvery => {}
            Operator::Filter
            | Operator::Split
            | Operator::FlatMap
            | Operator::MapAsync
            | Operator::FilterRows => {
                traits = first;
            }
            Operator::KeyBy(_) | Operator::Merge => traits.is_mixed = true,
            Operator::Deduplicate { .. } => traits.is_mixed = first.is_mixed,
            Operator::Lookup if inputs[1].versions.is_none() => traits = first,
            Operator::Lookup | Operator::SortByTime | Operator::Window(_) | Operator::Find(_) => {
                traits.disorder_ms = 0;
            }
            Operator::Join(join) => traits.disorder_ms += join.grace_ms,
            Operator::WindowByCount | Operator::Changes | Operator::Latest => {
                traits.is_computed = first.is_computed;
            }
            Operator::Aggregate(_, expiry) => {
                traits.is_computed = true;
                traits.time_to_live_ms = expiry.map(|ExpireAfter(span_ms)| span_ms);
            }
            Operator::Expire(ExpireAfter(span_ms)) => {
                traits.is_computed = first.is_computed;
                traits.time_to_live_ms = Some(span_ms);
            }
            Operator::Versioned { .. } => traits = first,
            Operator::TableJoin { in_time_order }
            | Operator::JoinOn { in_time_order }
            | Operator::Regroup(_, InTimeOrder(in_time_order)) => {
                traits.is_computed = true;
                if in_time_order {
                    traits.disorder_ms = 0;
                }
            }
        }
        traits
    }
}

struct Oracle<'a> {
    program: &'a Program,
    records: &'a [Record],
    flows: Vec<Flow>,
    contexts: Vec<Context>,
}

/// What the program must give, unless a step has more than `max_events` results.
pub(super) fn expected(
    program: &Program,
    records: &[Record],
    max_events: usize,
) -> Option<Outcome> {
    let mut oracle = Oracle {
        program,
        records,
        flows: Vec::new(),
        contexts: Vec::new(),
    };
    for step in &program.steps {
        let flow = oracle.add(step);
        if flow.events.len() + flow.changes.len() > max_events {
            return None;
        }
    }
    Some(oracle.outcome())
}

impl Oracle<'_> {
    fn add(&mut self, step: &Step) -> &Flow {
        let inputs: Vec<&Flow> = step
            .inputs
            .iter()
            .map(|input| &self.flows[*input])
            .collect();
        let disorders = inputs.iter().map(|flow| flow.traits.disorder_ms);
        let disorder_ms = match step.operator {
            Operator::Source(topic) => self.program.topics[topic].disorder_ms,
            Operator::Lookup if inputs[1].versions.is_none() => inputs[0].traits.disorder_ms,
            _ => disorders.max().unwrap(),
        };
        let mut context = Context {
            step: self.flows.len(),
            disorder_ms,
            late: Vec::new(),
            timed_out: Vec::new(),
        };
        let mut flow = if step.operator.gives_table() {
            self.table(&mut context, step, &inputs)
        } else {
            Flow {
                events: self.stream(&mut context, step, &inputs),
                ..Flow::default()
            }
        };
        flow.traits = Traits::behind(step.operator, &inputs, disorder_ms);
        self.contexts.push(context);
        self.flows.push(flow);
        self.flows.last().unwrap()
    }

    fn stream(&self, context: &mut Context, step: &Step, inputs: &[&Flow]) -> Vec<Event> {
        let events = inputs.first().map_or(&[][..], |flow| &flow.events);
        let each = events.iter().copied();
        match step.operator {
            Operator::Source(topic) => {
                without_closing(&self.read(context.step, topic), Option::unwrap)
            }
            Operator::Filter | Operator::Split => {
                each.filter(|event| passes(&event.value)).collect()
            }
            Operator::FlatMap => {
                let parts =
                    |event: Event| expand(event.value).into_iter().map(move |v| event.with(v));
                each.flat_map(parts).collect()
            }
            Operator::KeyBy(salt) => {
                let rekey = |event: Event| Event {
                    key: salted_key(event.value, salt),
                    ..event
                };
                each.map(rekey).collect()
            }
            Operator::Merge => sorted([events, &inputs[1].events].concat()),
            Operator::MapAsync => events.to_vec(),
            Operator::Deduplicate { span_ms } => streams::deduplicate(context, events, span_ms),
            Operator::WindowByCount => windows::by_count(events),
            Operator::Process { repeats_timers } => {
                timers::process(context, events, repeats_timers)
            }
            Operator::SortByTime => {
                streams::sort_by_time(context, events, LateReason::WindowClosed)
            }
            Operator::Window(window) => windows::by_time(context, events, window),
            Operator::Join(join) => streams::join(context, events, &inputs[1].events, join),
            Operator::Find(find) => streams::find(context, events, find),
            Operator::Side(side) => self.side_output(step.inputs[0], side),
            Operator::Lookup => tables::look_up(context, events, inputs[1]),
            Operator::Changes => without_closing(&inputs[0].changes, change_as_value),
            operator => unreachable!("{operator:?} gives a table"),
        }
    }

    fn table(&self, context: &mut Context, step: &Step, inputs: &[&Flow]) -> Flow {
        let mut versions = None;
        let changes = match step.operator {
            Operator::Source(topic) => self.read(context.step, topic),
            Operator::Latest => {
                let events = inputs[0].events.iter();
                let changes = events.map(|event| event.with(row_or_delete(event.value)));
                tables::latest(changes.collect(), inputs[0].traits.is_mixed)
            }
            Operator::Aggregate(aggregation, expiry) => {
                aggregates::by_key(context, &inputs[0].events, aggregation, expiry)
            }
            Operator::FilterRows => {
                let filter = |changes: &[Change]| {
                    let each = changes.iter();
                    each.map(|change| change.with(change.value.filter(passes)))
                        .collect()
                };
                let all = inputs[0].versions.as_ref();
                versions = all.map(|(all, history_ms)| (filter(all), *history_ms));
                filter(&inputs[0].changes)
            }
            Operator::Expire(ExpireAfter(span_ms)) => {
                timers::expire(context, &inputs[0].changes, span_ms)
            }
            Operator::Versioned { history_ms } => {
                let all = tables::versions(context, inputs[0], history_ms);
                versions = Some((all.clone(), history_ms));
                tables::latest(all, true)
            }
            Operator::TableJoin { in_time_order } => {
                tables::join(&tables::both_sides(context, inputs, in_time_order))
            }
            Operator::JoinOn { in_time_order } => {
                tables::join_on(&tables::both_sides(context, inputs, in_time_order))
            }
            Operator::Regroup(aggregation, InTimeOrder(in_time_order)) => {
                let mut changes = inputs[0].changes.clone();
                if in_time_order {
                    changes = context.retime(&tables::with_rising_times(&changes));
                }
                aggregates::regroup(&changes, aggregation)
            }
            Operator::WindowTable(window) => {
                let results = windows::by_time(context, &inputs[0].events, window);
                aggregates::by_key(context, &results, Aggregation::Sum, None)
            }
            Operator::AtMostEvery => inputs[0].changes.clone(),
            operator => unreachable!("{operator:?} gives a stream"),
        };
        Flow {
            changes,
            versions,
            ..Flow::default()
        }
    }

    fn read(&self, step: usize, topic: usize) -> Vec<Change> {
        let only_gives_rows = self.reaches_lookup(step, 1) && !self.reaches_lookup(step, 0);
        let ranks_first = is_table_topic(topic) || only_gives_rows;
        let mut stream_times = BTreeMap::new();
        let mut changes = Vec::new();
        let records = self.records.iter().filter(|record| record.topic == topic);
        for (offset, record) in records.enumerate() {
            let stream_time_ms = stream_times.entry(record.partition).or_insert(i64::MIN);
            *stream_time_ms = record.time_ms.max(*stream_time_ms);
            let cause = Cause::Record {
                rank: (!ranks_first, topic),
                partition: record.partition,
                offset,
            };
            changes.push(Event {
                position: Position {
                    stream_time_ms: *stream_time_ms,
                    cause,
                },
                key: record.key,
                value: record.value,
                time_ms: record.time_ms,
            });
        }
        sorted(changes)
    }

    /// Whether a step's results reach this input of a plain lookup. The way ends at its table.
    fn reaches_lookup(&self, step: usize, wanted: usize) -> bool {
        self.program.readers(step).any(|(index, reader)| {
            if reader.operator != Operator::Lookup || self.program.is_versioned(reader.inputs[1]) {
                return self.reaches_lookup(index, wanted);
            }
            reader.inputs[wanted] == step
                || (reader.inputs[0] == step && self.reaches_lookup(index, wanted))
        })
    }

    fn side_output(&self, step: usize, side: Side) -> Vec<Event> {
        let context = &self.contexts[step];
        if side == Side::TimedOut {
            return context.timed_out.clone();
        }
        let late = context.late.iter().filter(|late| late.side == side);
        let events = late.map(|late| {
            let value = late_value(late.event.value, late.reason, late.watermark_ms);
            late.event.with(value)
        });
        events.collect()
    }

    fn outcome(&self) -> Outcome {
        let mut outcome = Outcome::default();
        for (index, step) in self.program.steps.iter().enumerate() {
            let flow = &self.flows[index];
            assert!(flow.events.is_sorted_by_key(|event| event.position));
            assert!(flow.changes.is_sorted_by_key(|change| change.position));
            if step.is_written {
                for event in &flow.events {
                    outcome.add_event(index, event.key, event.value, event.time_ms);
                }
                for change in &flow.changes {
                    outcome.change_row(index, change.key, change.value);
                }
            }
            for late in &self.contexts[index].late {
                let mut readers = self.program.readers(index);
                if !readers.any(|(_, reader)| reader.operator == Operator::Side(late.side)) {
                    let reason = late.reason.as_str();
                    outcome.add_late(index, reason, late.event.time_ms, late.watermark_ms);
                }
            }
        }
        outcome
    }
}

fn without_closing(changes: &[Change], value_of: fn(Option<i64>) -> i64) -> Vec<Event> {
    let others = changes
        .iter()
        .filter(|change| change.key < FIRST_CLOSING_KEY);
    others
        .map(|change| change.with(value_of(change.value)))
        .collect()
}
