//! Builds the app of a generated program.

use std::collections::BTreeMap;
use std::time::Duration;

use super::functions::{
    Actions, FEW, FIRST_CLOSING_KEY, begins_match, change_as_value, class_of, digest, ends_match,
    expand, joined_row, key_of, late_value, mix, on_event, on_timer, pair, passes, row_or_delete,
    salted_key,
};
use super::program::{
    Aggregation, ExpireAfter, Find, InTimeOrder, Join, Operator, Program, Shape, Side, Step,
    TOPICS, Window, step_name,
};
use crate::aggregate::{Fold, collect, count, distinct, max, min, reduce, sum, top};
use crate::{
    Aggregate, App, Calls, Context, Late, Match, Pattern, Process, Regrouped, Retract, Session,
    Sliding, Stored, Stream, Table, Time, Topic, Windowing, Windows, Within,
};

type Events = Stream<u32, i64>;
type Rows = Table<u32, i64>;
/// Function pointers keep the number of aggregate types, and so the compile time, small.
type Measure = fn(&i64) -> i64;

const VALUE: Measure = |value| *value;
const CLASS: Measure = class_of;
const FOLD: Fold<i64, fn(&mut i64, &i64)> = Fold(1, |state, value| *state = mix(*state, *value));

pub(super) fn duration(millis: i64) -> Duration {
    Duration::from_millis(millis.try_into().unwrap())
}

pub(super) fn build(program: &Program) -> App {
    let mut builder = Builder {
        app: App::new("app"),
        program,
        streams: BTreeMap::new(),
        tables: BTreeMap::new(),
        sides: BTreeMap::new(),
    };
    for (index, step) in program.steps.iter().enumerate() {
        let output = Topic::json(&step_name(index));
        let output = output.publish_watermark(program.publishes_watermarks);
        if step.operator.gives_table() {
            let rows = builder.table(index, step);
            if step.is_written {
                rows.to(&output);
            }
            builder.tables.insert(index, rows);
        } else {
            let events = builder.stream(index, step);
            if step.is_written {
                events.to(&output);
            }
            builder.streams.insert(index, events);
        }
    }
    builder.app
}

/// A further output, before any operator uses it. Unused late events go to the late topic.
enum SideOutput {
    Late(Stream<u32, Late<i64>>),
    TimedOut(Stream<u32, Match<i64>>),
}

struct Builder<'a> {
    app: App,
    program: &'a Program,
    streams: BTreeMap<usize, Events>,
    tables: BTreeMap<usize, Rows>,
    sides: BTreeMap<(usize, Side), SideOutput>,
}

impl Builder<'_> {
    fn topic(&self, index: usize) -> Topic<u32, i64> {
        let settings = self.program.topics[index];
        let mut topic = Topic::json(TOPICS[index])
            .partitions(settings.partitions)
            .disorder(duration(settings.disorder_ms));
        if let Some(delay_ms) = settings.max_delay_ms {
            topic = topic.max_delay(duration(delay_ms));
        }
        if let Some(span_ms) = settings.idle_after_ms {
            topic = topic.idle_after(duration(span_ms));
        }
        topic
    }

    fn stream(&mut self, index: usize, step: &Step) -> Events {
        let name = &step_name(index);
        let input = |side: usize| self.streams[&step.inputs[side]].clone();
        match step.operator {
            Operator::Source(topic) => without_closing(&self.app.stream(&self.topic(topic))),
            Operator::Filter => input(0).filter(passes),
            Operator::Split => {
                let [_, passed] = input(0).split(|value| usize::from(passes(value)));
                passed
            }
            Operator::FlatMap => input(0).flat_map(expand),
            Operator::KeyBy(salt) => input(0)
                .key_by(move |value| salted_key(*value, salt))
                .named(name),
            Operator::Merge => input(0).merge(&input(1)).named(name),
            Operator::MapAsync => {
                let calls = Calls::at_most(4).timeout(Duration::from_hours(1));
                let answers = input(0).map_async(calls, call);
                answers.named(name).map(Result::unwrap)
            }
            Operator::Deduplicate { span_ms } => {
                input(0).deduplicate(duration(span_ms)).named(name)
            }
            Operator::WindowByCount => input(0).window_by_count(FEW as u64, FOLD).named(name),
            Operator::Process { repeats_timers } => {
                input(0).process(Hasher { repeats_timers }).named(name)
            }
            Operator::SortByTime => input(0).sort_by_time().named(name),
            Operator::Window(window) => self.window(index, &input(0), window),
            Operator::Join(join) => self.join(index, [input(0), input(1)], join),
            Operator::Find(find) => self.find(index, &input(0), find),
            Operator::Side(side) => match &self.sides[&(step.inputs[0], side)] {
                SideOutput::Late(events) => events
                    .map(|late| late_value(late.value, late.reason, late.watermark.as_millis())),
                SideOutput::TimedOut(attempts) => attempts.map(match_value),
            },
            Operator::Lookup => {
                let combine = |value, row: Option<&i64>| Some(pair(Some(value), row.copied()));
                let rows = &self.tables[&step.inputs[1]];
                input(0).with_table(rows, combine).named(name)
            }
            Operator::Changes => {
                let changes = self.tables[&step.inputs[0]].changes().named(name);
                without_closing(&changes.map(change_as_value))
            }
            operator => unreachable!("{operator:?} gives a table"),
        }
    }

    fn table(&self, index: usize, step: &Step) -> Rows {
        let name = &step_name(index);
        let events = || &self.streams[&step.inputs[0]];
        let input = |side: usize| &self.tables[&step.inputs[side]];
        match step.operator {
            Operator::Source(topic) => self.app.table(&self.topic(topic)),
            Operator::Latest => {
                let changes = events().map(row_or_delete);
                changes.latest_with_deletes().named(name)
            }
            Operator::Aggregate(aggregation, expiry) => {
                with_aggregate(aggregation, ByKey(events(), name, expiry))
            }
            Operator::FilterRows => input(0).filter(|_, row| passes(row)),
            Operator::Expire(ExpireAfter(span_ms)) => {
                input(0).expire_after(duration(span_ms)).named(name)
            }
            Operator::Versioned { history_ms } => {
                input(0).versioned(duration(history_ms)).named(name)
            }
            Operator::TableJoin { in_time_order } => {
                let combine = |left: Option<&i64>, right: Option<&i64>| {
                    joined_row(left.copied(), right.copied())
                };
                let rows = input(0).outer_join(input(1), combine);
                ordered(rows.named(name), in_time_order)
            }
            Operator::JoinOn { in_time_order } => {
                let combine =
                    |left: &i64, right: Option<&i64>| joined_row(Some(*left), right.copied());
                let rows = input(0).join_on(input(1), key_of, combine);
                ordered(rows.named(name), in_time_order)
            }
            Operator::Regroup(aggregation, InTimeOrder(in_time_order)) => {
                let groups = input(0).regroup(|_, row| (key_of(row), *row));
                let groups = ByGroup(groups, name, in_time_order);
                match aggregation {
                    Aggregation::Count => groups.apply(count(), u64::cast_signed),
                    Aggregation::Sum => groups.apply(sum(VALUE), |sum| sum),
                    Aggregation::Distinct => groups.apply(distinct(CLASS), u64::cast_signed),
                    Aggregation::Top => groups.apply(top(FEW, CLASS), digest),
                    _ => unreachable!("{aggregation:?} cannot retract a value"),
                }
            }
            Operator::WindowTable(window) => {
                let results = events().window(windows(window)).table(sum(VALUE));
                let groups = results
                    .named(name)
                    .regroup(|(key, start), window| (*key, mix(start.as_millis(), window.value)));
                groups.aggregate(sum(VALUE)).named(&format!("{name}-sum"))
            }
            Operator::AtMostEvery => input(0).at_most_every(duration(700)).named(name),
            operator => unreachable!("{operator:?} gives a stream"),
        }
    }

    fn window(&mut self, index: usize, events: &Events, window: Window) -> Events {
        let windowing = events.window(windows(window));
        let late = SideOutput::Late(windowing.late());
        self.sides.insert((index, Side::Late), late);
        with_aggregate(window.aggregation, ByWindow(windowing, &step_name(index)))
    }

    fn join(&mut self, index: usize, [left, right]: [Events; 2], join: Join) -> Events {
        let within = Within::between(duration(join.before_ms), duration(join.after_ms));
        let pairs = left.join(&right, within.grace(duration(join.grace_ms)));
        let pairs = pairs.named(&step_name(index));
        self.sides.extend([
            ((index, Side::Late), SideOutput::Late(pairs.late_left())),
            (
                (index, Side::LateRight),
                SideOutput::Late(pairs.late_right()),
            ),
        ]);
        if join.is_outer {
            pairs.outer(|left, right| pair(left.copied(), right.copied()))
        } else {
            pairs.inner(|left, right| pair(Some(*left), Some(*right)))
        }
    }

    fn find(&mut self, index: usize, events: &Events, find: Find) -> Events {
        let first = Pattern::first("first", begins_match).within(duration(find.within_ms));
        let mut pattern = if find.is_absence {
            first.without("second", ends_match)
        } else {
            first.then("second", ends_match)
        };
        if find.is_overlapping {
            pattern = pattern.overlapping();
        }
        let found = events.find(pattern).named(&step_name(index));
        self.sides.extend([
            ((index, Side::Late), SideOutput::Late(found.late())),
            (
                (index, Side::TimedOut),
                SideOutput::TimedOut(found.timed_out()),
            ),
        ]);
        found.map(|_, found| match_value(found))
    }
}

fn windows(window: Window) -> Windows {
    let shape = match window.shape {
        Shape::Fixed { size_ms, every_ms } => Sliding::of(duration(size_ms), duration(every_ms)),
        Shape::Session { gap_ms } => Session::with_gap(duration(gap_ms)),
    };
    let mut windows = shape
        .grace(duration(window.grace_ms))
        .allowed_lateness(duration(window.lateness_ms));
    if window.has_early_results {
        windows = windows.early(Duration::from_millis(400));
    }
    windows
}

fn without_closing(events: &Events) -> Events {
    let keyed = events.map_events(|key, value, _| (*key, value));
    keyed.filter_map(|(key, value)| (key < FIRST_CLOSING_KEY).then_some(value))
}

fn match_value(found: Match<i64>) -> i64 {
    digest(found.events().copied())
}

/// Calls take different numbers of polls, so they finish out of order.
async fn call(_: u32, value: i64) -> Result<i64, String> {
    for _ in 0..value % 3 {
        tokio::task::yield_now().await;
    }
    Ok(value)
}

fn ordered<V: crate::Value>(rows: Table<u32, V>, in_time_order: bool) -> Table<u32, V> {
    if in_time_order {
        rows.in_time_order()
    } else {
        rows
    }
}

/// An operator that takes any aggregate, and a function that makes a number of its output.
trait TakesAggregate {
    type Results;

    fn apply<A: Aggregate<i64, Output: Stored>>(
        self,
        aggregate: A,
        number: fn(A::Output) -> i64,
    ) -> Self::Results;
}

fn with_aggregate<T: TakesAggregate>(aggregation: Aggregation, operator: T) -> T::Results {
    match aggregation {
        Aggregation::Count => operator.apply(count(), u64::cast_signed),
        Aggregation::Sum => operator.apply(sum(VALUE), |sum| sum),
        Aggregation::Distinct => operator.apply(distinct(CLASS), u64::cast_signed),
        Aggregation::Top => operator.apply(top(FEW, CLASS), digest),
        Aggregation::Min => operator.apply(min(VALUE), |least| least),
        Aggregation::Max => operator.apply(max(VALUE), |greatest| greatest),
        Aggregation::Collect => operator.apply(collect(FEW), digest),
        Aggregation::Reduce => operator.apply(reduce(mix), |result| result),
        Aggregation::Fold => operator.apply(FOLD, |result| result),
    }
}

struct ByKey<'a>(&'a Events, &'a str, Option<ExpireAfter>);

impl TakesAggregate for ByKey<'_> {
    type Results = Rows;

    fn apply<A: Aggregate<i64, Output: Stored>>(
        self,
        aggregate: A,
        number: fn(A::Output) -> i64,
    ) -> Rows {
        let Self(events, name, expiry) = self;
        let rows = events.aggregate(aggregate).named(name);
        if let Some(ExpireAfter(span_ms)) = expiry {
            // Directly behind an aggregate this changes the aggregate, and adds no operator.
            rows.expire_after(duration(span_ms));
        }
        rows.map(move |_, row| number(row.clone()))
    }
}

struct ByWindow<'a>(Windowing<u32, i64>, &'a str);

impl TakesAggregate for ByWindow<'_> {
    type Results = Events;

    fn apply<A: Aggregate<i64, Output: Stored>>(
        self,
        aggregate: A,
        number: fn(A::Output) -> i64,
    ) -> Events {
        let Self(windowing, name) = self;
        let results = windowing.aggregate(aggregate).named(name);
        let finals = results.filter(|window| window.is_final);
        finals.map(move |window| mix(window.start.as_millis(), number(window.value)))
    }
}

struct ByGroup<'a>(Regrouped<u32, i64>, &'a str, bool);

impl ByGroup<'_> {
    fn apply<A: Retract<i64>>(self, aggregate: A, number: fn(A::Output) -> i64) -> Rows {
        let Self(groups, name, in_time_order) = self;
        let rows = ordered(groups.aggregate(aggregate).named(name), in_time_order);
        rows.map(move |_, row| number(row.clone()))
    }
}

/// Hashes the events and timers of a key. See [`on_event`] and [`on_timer`].
struct Hasher {
    repeats_timers: bool,
}

impl Process<u32, i64> for Hasher {
    type State = i64;
    type Out = i64;

    fn on_event(
        &self,
        _: &u32,
        value: i64,
        state: &mut Option<i64>,
        context: &mut Context<'_, i64>,
    ) {
        let time_ms = context.time().as_millis();
        let watermark_ms = context.watermark().as_millis();
        let actions = on_event(state.get_or_insert_default(), value, time_ms, watermark_ms);
        perform(actions, context);
    }

    fn on_timer(&self, _: &u32, state: &mut Option<i64>, context: &mut Context<'_, i64>) {
        let time_ms = context.time().as_millis();
        let watermark_ms = context.watermark().as_millis();
        let state = state.get_or_insert_default();
        let actions = on_timer(state, self.repeats_timers, time_ms, watermark_ms);
        perform(actions, context);
    }
}

fn perform(actions: Actions, context: &mut Context<'_, i64>) {
    for value in actions.emit {
        context.emit(value);
    }
    if let Some(due_ms) = actions.cancel_ms {
        context.cancel_wake(Time::from_millis(due_ms));
    }
    for due_ms in actions.wake_ms {
        context.wake_at(Time::from_millis(due_ms));
    }
}
