//! Random programs whose results depend neither on passes and commits, nor on the order of events
//! from different tasks.

use std::collections::BTreeMap;
use std::panic::resume_unwind;
use std::time::Duration;

use rand::prelude::*;

use crate::aggregate::{count, sum};
use crate::{
    App, Calls, Context, Pattern, Process, Session, Sliding, Stream, Table, Topic, Tumbling,
    Windowed, Windows, Within,
};

pub(super) const KEYS: u32 = 12;
pub(super) const SPAN: Duration = Duration::from_secs(10);

type Numbers = Stream<u32, i64>;
type Rows = Table<u32, i64>;

/// The inputs are `events`, `rows`, `references` and `probes`. The outputs are
/// - `results`, with the same records in each run,
/// - `table`, with the same last value of each key,
/// - `sums`, with the same sum for each key,
/// - `closed`, with a number for each window that a step has closed.
pub(super) fn topic(name: &str) -> Topic<u32, i64> {
    Topic::json(name).disorder(SPAN)
}

fn is_poison(value: i64) -> bool {
    value % 37 == 36
}

/// Passes each value on later, by the watermark or by the clock.
struct Delay {
    is_by_clock: bool,
}

impl Process<u32, i64> for Delay {
    type State = BTreeMap<i64, i64>;
    type Out = i64;

    fn on_event(
        &self,
        _: &u32,
        value: i64,
        state: &mut Option<Self::State>,
        context: &mut Context<'_, i64>,
    ) {
        let due = match self.is_by_clock {
            true => context.clock() + SPAN,
            false => context.time() + SPAN,
        };
        let held = state.get_or_insert_default().entry(due.as_millis());
        *held.or_default() += value;
        match self.is_by_clock {
            true => context.wake_at_clock(due),
            false => context.wake_at(due),
        }
    }

    fn on_timer(&self, _: &u32, state: &mut Option<Self::State>, context: &mut Context<'_, i64>) {
        context.emit(state.as_mut().unwrap().pop_first().unwrap().1);
    }

    fn on_clock_timer(
        &self,
        key: &u32,
        state: &mut Option<Self::State>,
        context: &mut Context<'_, i64>,
    ) {
        self.on_timer(key, state, context);
    }
}

pub(super) struct Program {
    pub(super) app: App,
    /// The steps in the order in which they were added.
    pub(super) steps: Vec<String>,
    chance: StdRng,
}

impl Program {
    /// A lookup in a table without versions gives the same results only `in_backlog`.
    pub(super) fn new(seed: u64, in_backlog: bool, is_upgraded: bool) -> Self {
        let mut program = Self {
            app: App::new("app"),
            steps: Vec::new(),
            chance: StdRng::seed_from_u64(seed),
        };
        let input = program.app.stream(&topic("events"));
        let mut events = input.clone();
        if program.chance.random() {
            events = program.fail(&events);
        }
        if in_backlog {
            events = program.look_up(&events);
        }
        let mut streams = vec![events];
        for _ in 0..program.chance.random_range(0..5) {
            let other = streams.choose(&mut program.chance).unwrap();
            streams.push(program.step(streams.last().unwrap(), other));
        }
        let last = streams.last().unwrap();
        last.to(&topic("results"));
        program.table(last).to(&topic("table"));
        program.by_clock(last).to(&topic("sums"));
        // A panic takes a record from all steps of its stage, but not from a later backfill.
        let input = input.filter(|value| !is_poison(*value));
        let totals = [program.total(&input), program.total(last)];
        if is_upgraded {
            program.upgrade(&input, &totals);
        }
        program
    }

    /// Adds steps that need old records or rows, and then give what they would have from the start.
    fn upgrade(&mut self, input: &Numbers, [first, last]: &[Rows; 2]) {
        if self.chance.random() {
            let sums = input.window(Tumbling::of(SPAN));
            let sums = sums.aggregate(sum(|value: &i64| *value)).from_history();
            let sums = sums.named(&self.name("history"));
            sums.map(|window| window.value).to(&topic("results"));
        }
        if self.chance.random() {
            let probes = self.app.stream(&topic("probes"));
            self.add_row(&probes, first).to(&topic("results"));
        }
        if self.chance.random() {
            let groups = last.regroup(|key, row| (KEYS + key % 3, *row));
            let groups = groups.aggregate(sum(|row: &i64| *row));
            groups.named(&self.name("groups")).to(&topic("table"));
        }
    }

    /// Lets some records fail, and others panic in a step with state.
    fn fail(&mut self, events: &Numbers) -> Numbers {
        let mut events = events.try_map(|value| (value % 23 != 22).then_some(value).ok_or("bad"));
        if self.chance.random() {
            events = events.rekey(|key, _| *key).named(&self.name("key_by"));
        }
        // Unlike `panic!`, this prints nothing.
        let same = sum(|value: &i64| match is_poison(*value) {
            true => resume_unwind(Box::new("poison")),
            false => *value,
        });
        events.window_by_count(1, same).named(&self.name("panic"))
    }

    fn name(&mut self, kind: &str) -> String {
        let name = format!("{kind}{}", self.steps.len());
        self.steps.push(name.clone());
        name
    }

    fn step(&mut self, events: &Numbers, other: &Numbers) -> Numbers {
        match self.chance.random_range(0..15) {
            0 => self.rekey(events),
            1 => events.merge(other).named(&self.name("merge")),
            2 => self.tumbling(events),
            3 => self.window("sliding", events, Sliding::of(SPAN * 2, SPAN)),
            4 => self.window("session", events, Session::with_gap(SPAN)),
            5 => (events.join(other, Within::after(SPAN / 2)))
                .named(&self.name("join"))
                .outer(|left, right| (left.unwrap_or(&1) + 3 * right.unwrap_or(&2)) % 1000),
            6 => self.sort(events),
            7 => (events.process(Delay { is_by_clock: false })).named(&self.name("timers")),
            8 => self.call(events),
            9 => {
                let never = Pattern::first("any", |_: &i64| true).then("never", |_| false);
                let found = events.find(never.within(SPAN).overlapping());
                let attempts = found.named(&self.name("find")).timed_out();
                attempts.map(|attempt| attempt.get("any")[0])
            }
            10 => (self.sort(events).map(|_| 1).deduplicate(SPAN)).named(&self.name("first")),
            11 => (self.sort(events).window_by_count(2, count()))
                .named(&self.name("counted"))
                .map(u64::cast_signed),
            12 => {
                let ones = self.sort(events).map(|_| 1);
                let counts = self.total(&ones);
                self.add_row(&ones, &counts)
            }
            _ => {
                let rows = self.tumbling(other).latest().named(&self.name("latest"));
                let rows = rows.versioned(SPAN / 10).named(&self.name("versioned"));
                self.add_row(events, &rows)
            }
        }
    }

    fn rekey(&mut self, events: &Numbers) -> Numbers {
        let rekeyed = events.key_by(|value| u32::try_from(*value).unwrap() % KEYS);
        rekeyed.named(&self.name("key_by"))
    }

    fn sort(&mut self, events: &Numbers) -> Numbers {
        events.sort_by_time().named(&self.name("sort"))
    }

    fn call(&mut self, events: &Numbers) -> Numbers {
        let calls = Calls::at_most(self.chance.random_range(1..10));
        let answers = events.map_async(calls, |_, value| async move {
            for _ in 0..value % 3 {
                tokio::task::yield_now().await;
            }
            Ok::<_, String>(value)
        });
        answers.named(&self.name("call")).map(Result::unwrap)
    }

    fn tumbling(&mut self, events: &Numbers) -> Numbers {
        self.window("tumbling", events, Tumbling::of(SPAN))
    }

    fn window(&mut self, kind: &str, events: &Numbers, windows: Windows) -> Numbers {
        let (option, windows) = match self.chance.random_range(0..6) {
            0 => ("-grace", windows.grace(SPAN)),
            1 => ("-lateness", windows.allowed_lateness(SPAN)),
            2 => ("-early", windows.early(SPAN)),
            _ => ("", windows),
        };
        let name = self.name(&format!("{kind}{option}"));
        let sums = events.window(windows).aggregate(sum(|value: &i64| *value));
        let sums = sums.named(&name).filter(|window| window.is_final);
        let step = i64::try_from(self.steps.len()).unwrap();
        let number = move |window: Windowed<i64>| window.end.as_millis() * 100 + step;
        sums.map(number).to(&topic("closed"));
        sums.map(|window| window.value)
    }

    fn add_row(&mut self, events: &Numbers, rows: &Rows) -> Numbers {
        let add = |value, row: Option<&i64>| Some(value + 3 * row.unwrap_or(&1));
        events.with_table(rows, add).named(&self.name("lookup"))
    }

    fn look_up(&mut self, events: &Numbers) -> Numbers {
        let mut rows = self.app.table(&topic("rows"));
        if self.chance.random() {
            rows = self.join_on(&self.app.table(&topic("references")), &rows);
        }
        let events = match self.chance.random() {
            true => self.rekey(events),
            false => events.clone(),
        };
        self.add_row(&events, &rows)
    }

    fn join_on(&mut self, left: &Rows, right: &Rows) -> Rows {
        let foreign_key = |row: &i64| u32::from(row % 7 == 0);
        let joined = left.join_on(right, foreign_key, |left, right| Some(left + 3 * right?));
        joined.named(&self.name("join_on"))
    }

    fn total(&mut self, events: &Numbers) -> Rows {
        let rows = events.aggregate(sum(|value: &i64| *value));
        rows.named(&self.name("total"))
    }

    fn table(&mut self, events: &Numbers) -> Rows {
        let first = match self.chance.random_range(0..4) {
            0 => {
                let sorted = self.sort(events);
                self.total(&sorted).expire_after(SPAN * 3)
            }
            1 => (self.tumbling(events).latest().named(&self.name("latest")))
                .expire_after(SPAN * 3)
                .named(&self.name("expire")),
            _ => self.total(events),
        };
        let mut rows = first.clone();
        for _ in 0..self.chance.random_range(0..3) {
            let kind = self.chance.random_range(0..5);
            rows = match kind {
                0 => self.join_on(&rows, &first),
                1 => (rows.regroup(|key, row| (key % 3, *row)))
                    .aggregate(sum(|row: &i64| *row))
                    .named(&self.name("regroup")),
                2 => (rows.join(&first, |left, right| left + right)).named(&self.name("both")),
                3 => rows.versioned(SPAN).named(&self.name("versioned")),
                _ => rows.at_most_every(SPAN).named(&self.name("held")),
            };
            if kind < 3 && self.steps.len().is_multiple_of(2) {
                rows = rows.in_time_order();
            }
        }
        rows
    }

    /// A zero for each result of a session with lateness, after a held change or a call.
    fn provisional(&mut self, events: &Numbers) -> Numbers {
        let sessions = events.window(Session::with_gap(SPAN).allowed_lateness(SPAN));
        let zeros = sessions.count().named(&self.name("lateness")).map(|_| 0);
        if self.chance.random() {
            return self.call(&zeros);
        }
        let rows = zeros.latest().named(&self.name("latest"));
        let held = rows.at_most_every(SPAN).named(&self.name("held"));
        held.changes().map(|_| 0)
    }

    /// Steps whose events and times depend on commits and the clock, before a window.
    fn by_clock(&mut self, events: &Numbers) -> Numbers {
        let mut numbers = events.clone();
        for _ in 0..self.chance.random_range(0..4) {
            numbers = match self.chance.random_range(0..6) {
                0 => (numbers.process(Delay { is_by_clock: true })).named(&self.name("clock")),
                1 => self.call(&numbers),
                2 => numbers.key_by(|_| 0).named(&self.name("key_by")),
                5 => (self.provisional(&numbers).merge(&numbers)).named(&self.name("merge")),
                kind => {
                    let mut rows = self.total(&numbers);
                    if kind == 3 {
                        rows = rows.at_most_every(SPAN).named(&self.name("held"));
                    }
                    let changes = rows.changes().map(|_| 0);
                    changes.merge(&numbers).named(&self.name("changes"))
                }
            };
        }
        self.tumbling(&numbers)
    }
}
