//! Programs of a small grammar, and the changes that lead from one release to the next.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::iter::successors;
use std::time::Duration;

use highwater_streams::aggregate::sum;
use highwater_streams::{App, OnUnreadable, Pattern, Stream, Table, Topic, Tumbling, Value};
use rand::prelude::*;

/// Keys are the numbers below this one.
pub(super) const KEYS: u64 = 6;
pub(super) const INPUTS: [(&str, Op); 4] = [
    ("s0", Op::Events),
    ("s1", Op::Events),
    ("t0", Op::Rows),
    ("t1", Op::Rows),
];
/// What a bad release fails with.
pub(super) const BUG: &str = "a bad release";
/// Nothing expires, no time follows the clock, and `at_most_every` holds its changes until a run
/// ends.
const LONG: Duration = Duration::from_hours(24);
/// Events are a millisecond apart.
const WINDOW: Duration = Duration::from_millis(4);

/// The value of a record in a step's output: that of an event, and a row.
pub(super) type Written = (u64, Option<u64>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Op {
    Events,
    Rows,
    /// A `key_by` that leaves the key as it is.
    SameKey,
    KeyByValue,
    Filter,
    Merge,
    Map,
    Deduplicate,
    /// It gives out the events of each window.
    Window,
    /// Each event is a match.
    Find,
    Lookup,
    Count,
    Latest,
    Join,
    Regroup,
    JoinOn,
    AtMostEvery,
    ExpireAfter,
    Versioned,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Stream,
    Table,
}

impl Op {
    /// Those that a release adds, as often as it does.
    const NEW: [Self; 24] = [
        Self::SameKey,
        Self::KeyByValue,
        Self::Filter,
        Self::Merge,
        Self::Map,
        Self::Deduplicate,
        Self::Window,
        Self::Window,
        Self::Find,
        Self::Lookup,
        Self::Lookup,
        Self::Count,
        Self::Count,
        Self::Count,
        Self::Latest,
        Self::Join,
        Self::Regroup,
        Self::Regroup,
        Self::JoinOn,
        Self::JoinOn,
        Self::AtMostEvery,
        Self::ExpireAfter,
        Self::Versioned,
        Self::Versioned,
    ];

    /// What it takes, and what it gives.
    fn kinds(self) -> (&'static [Kind], Kind) {
        use Kind::{Stream, Table};
        match self {
            Self::Events => (&[], Stream),
            Self::Rows => (&[], Table),
            Self::SameKey
            | Self::KeyByValue
            | Self::Filter
            | Self::Deduplicate
            | Self::Window
            | Self::Find => (&[Stream], Stream),
            Self::Merge => (&[Stream, Stream], Stream),
            Self::Lookup => (&[Stream, Table], Stream),
            Self::Count | Self::Latest => (&[Stream], Table),
            Self::Map | Self::Regroup | Self::AtMostEvery | Self::ExpireAfter | Self::Versioned => {
                (&[Table], Table)
            }
            Self::Join | Self::JoinOn => (&[Table, Table], Table),
        }
    }

    pub(super) fn gives_table(self) -> bool {
        self.kinds().1 == Kind::Table
    }

    pub(super) fn has_state(self) -> bool {
        self.takes_history()
            || matches!(
                self,
                Self::Lookup | Self::Join | Self::JoinOn | Self::Regroup
            )
    }

    fn takes_history(self) -> bool {
        matches!(self, Self::Deduplicate | Self::Window | Self::Find)
            || matches!(self, Self::Count | Self::Latest)
            || matches!(
                self,
                Self::AtMostEvery | Self::ExpireAfter | Self::Versioned
            )
    }
}

pub(super) fn passes_filter(value: u64) -> bool {
    !value.is_multiple_of(5)
}

/// Which event of a key is the first depends on arrival, so its value is replaced.
pub(super) fn deduplicated(key: u64) -> u64 {
    1001 + key
}

pub(super) fn joined(left: Option<u64>, right: Option<u64>) -> Option<u64> {
    left.or(right)?;
    Some(left.map_or(0, |row| 1 + row * 3) + right.map_or(0, |row| 1 + row * 7))
}

/// Its result has no row for an even left row without a partner.
pub(super) fn joined_on(left: u64, right: Option<u64>) -> Option<u64> {
    joined(Some(left), right).filter(|_| right.is_some() || left % 2 == 1)
}

pub(super) fn group_of(key: u64) -> u64 {
    key / 2
}

#[derive(Clone, PartialEq, Eq)]
pub(super) struct Step {
    /// Also that of its topic.
    pub(super) name: String,
    pub(super) op: Op,
    pub(super) inputs: Vec<String>,
    pub(super) wants_history: bool,
    pub(super) has_output: bool,
}

/// The inputs of a step come before it.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Program(Vec<Step>);

/// The output of a step fails for the keys from this one on.
#[derive(Clone, Debug)]
pub(super) struct Bug(pub(super) String, pub(super) u64);

impl Program {
    /// Without the inputs that no step reads.
    pub(super) fn steps(&self) -> impl DoubleEndedIterator<Item = &Step> {
        let is_read = |name: &String| self.0.iter().any(|step| step.inputs.contains(name));
        (self.0.iter()).filter(move |step| !step.inputs.is_empty() || is_read(&step.name))
    }

    /// For each step a text that is the same in two programs if it gets the same events in both.
    pub(super) fn lineages(&self) -> BTreeMap<&str, String> {
        let mut all = BTreeMap::<&str, String>::new();
        for step in self.steps() {
            let inputs = Vec::from_iter(step.inputs.iter().map(|input| &*all[&**input]));
            all.insert(&step.name, format!("{}({})", step.name, inputs.join(",")));
        }
        all
    }

    /// An `expire_after` that is no step: it becomes part of a `count`, and cannot follow
    /// `versioned`.
    fn misplaced_expiry(&self) -> Option<usize> {
        let input = |step: &Step| self.0.iter().find(|it| it.name == step.inputs[0]).unwrap();
        self.0.iter().position(|step| {
            let mut before = successors(Some(step), |it| {
                Some(input(it)).filter(|it| it.op == Op::Map)
            });
            step.op == Op::ExpireAfter
                && (input(step).op == Op::Count || before.any(|it| input(it).op == Op::Versioned))
        })
    }

    fn without_misplaced_expiry(mut self) -> Self {
        while let Some(index) = self.misplaced_expiry() {
            remove(&mut self, index);
        }
        self
    }

    pub(super) fn build(&self, app: App, bug: Option<&Bug>) -> App {
        let mut built = Built::default();
        for step in self.steps() {
            let results = built.add(&app, step);
            let bug = bug.filter(|Bug(name, _)| *name == step.name);
            let first_bad = bug.map_or(KEYS, |Bug(_, key)| *key);
            if step.has_output {
                let keyed = results.map_events(|key, value, _| (*key, value));
                let checked =
                    keyed.try_map(move |(key, it)| (key < first_bad).then_some(it).ok_or(BUG));
                checked.to(&Topic::json(&step.name).publish_watermark(false));
            }
        }
        app.unreadable(OnUnreadable::Stop)
    }
}

impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for step in self.0.iter().filter(|step| !step.inputs.is_empty()) {
            let history = if step.wants_history { "+history" } else { "" };
            write!(f, " {}({}){history}", step.name, step.inputs.join(","))?;
        }
        Ok(())
    }
}

#[derive(Default)]
struct Built<'a> {
    streams: BTreeMap<&'a str, Stream<u64, u64>>,
    tables: BTreeMap<&'a str, Table<u64, u64>>,
}

impl<'a> Built<'a> {
    /// Returns what the step's output gets.
    fn add(&mut self, app: &App, step: &'a Step) -> Stream<u64, Written> {
        if step.op.gives_table() {
            let table = self.table(app, step);
            let results = table.changes().map(|row| (0, row));
            self.tables.insert(&step.name, table);
            return results;
        }
        let results = self.stream(app, step);
        let values = results.map(|(value, _)| value);
        self.streams.insert(&step.name, values);
        results
    }

    fn stream(&self, app: &App, step: &Step) -> Stream<u64, Written> {
        let (name, input) = (&step.name, |side: usize| &self.streams[&*step.inputs[side]]);
        let events = match step.op {
            Op::SameKey => input(0).rekey(|key, _| *key),
            Op::KeyByValue => input(0).key_by(|value| value % KEYS),
            Op::Filter => input(0).filter(|value| passes_filter(*value)),
            Op::Merge => input(0).merge(input(1)).named(name),
            Op::Deduplicate => {
                let firsts = as_step(input(0).deduplicate(LONG), step);
                firsts.map_events(|key, _, _| deduplicated(*key))
            }
            Op::Window => {
                let windows = input(0).window(Tumbling::of(WINDOW));
                let all = windows.fold(Vec::new(), |all, value| all.push(*value));
                as_step(all, step).flat_map(|window| window.value)
            }
            Op::Find => {
                let found = input(0).find(Pattern::first("any", |_| true));
                as_step(found.map(|_, found| found.get("any")[0]), step)
            }
            Op::Lookup => {
                let table = &self.tables[&*step.inputs[1]];
                let found = input(0).with_table(table, |value, row| Some((value, row.copied())));
                return found.named(name);
            }
            _ => app.stream(&input_topic(name)),
        };
        events.map(|value| (value, None))
    }

    fn table(&self, app: &App, step: &Step) -> Table<u64, u64> {
        let input = |side: usize| &self.tables[&*step.inputs[side]];
        let table = match step.op {
            Op::Count => self.streams[&*step.inputs[0]].count(),
            Op::Latest => self.streams[&*step.inputs[0]].latest(),
            Op::Join => input(0).outer_join(input(1), |l, r| joined(l.copied(), r.copied())),
            Op::Regroup => {
                let groups = input(0).regroup(|key, row| (group_of(*key), *row));
                groups.aggregate(sum(|row: &u64| *row))
            }
            Op::JoinOn => {
                input(0).join_on(input(1), |row| row % KEYS, |l, r| joined_on(*l, r.copied()))
            }
            Op::AtMostEvery => input(0).at_most_every(LONG),
            Op::ExpireAfter => input(0).expire_after(LONG),
            Op::Versioned => input(0).versioned(LONG),
            Op::Map => return input(0).map(|_, row| row + 1),
            _ => return app.table(&input_topic(&step.name)),
        };
        if step.wants_history {
            table.from_history();
        }
        table.named(&step.name)
    }
}

/// The events of a stream are in order, so only an upgrade can make one late.
fn input_topic(name: &str) -> Topic<u64, u64> {
    Topic::json(name).disorder(Duration::ZERO).max_delay(LONG)
}

fn as_step<V: Value>(results: Stream<u64, V>, step: &Step) -> Stream<u64, V> {
    if step.wants_history {
        results.from_history();
    }
    results.named(&step.name)
}

/// Writes the releases of an app.
pub(super) struct Author {
    pub(super) random: StdRng,
    names: u32,
    releases: Vec<Program>,
}

impl Author {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            random: StdRng::seed_from_u64(seed),
            names: 0,
            releases: Vec::new(),
        }
    }

    pub(super) fn first(&mut self) -> Program {
        let mut program = Program(Vec::from(INPUTS.map(|(name, op)| Step {
            name: name.to_owned(),
            op,
            inputs: Vec::new(),
            wants_history: false,
            has_output: false,
        })));
        for _ in 0..self.random.random_range(2..6) {
            self.add(&mut program);
        }
        program.without_misplaced_expiry()
    }

    pub(super) fn next(&mut self, last: &Program) -> Program {
        self.releases.push(last.clone());
        if self.random.random_ratio(1, 7) {
            return self.releases.choose(&mut self.random).unwrap().clone();
        }
        let mut program = last.clone();
        for _ in 0..self.random.random_range(1..4) {
            let index = self.random.random_range(INPUTS.len()..program.0.len());
            match self.random.random_range(0..10) {
                0 => self.rename(&mut program, index),
                1 => self.rewire(&mut program, index),
                2 | 3 => self.insert(&mut program, index),
                4 | 5 => remove(&mut program, index),
                _ => self.add(&mut program),
            }
            if program.0.len() == INPUTS.len() {
                self.add(&mut program);
            }
        }
        program.without_misplaced_expiry()
    }

    pub(super) fn bug(&mut self, program: &Program) -> Option<Bug> {
        let outputs = program.steps().filter(|step| step.has_output);
        let step = outputs.choose(&mut self.random)?;
        Some(Bug(step.name.clone(), self.random.random_range(0..KEYS)))
    }

    fn name(&mut self, op: Op) -> String {
        self.names += 1;
        format!("{op:?}{}", self.names).to_lowercase()
    }

    fn source(&mut self, earlier: &[Step], kind: Kind) -> String {
        let fitting = earlier.iter().filter(|step| step.op.kinds().1 == kind);
        fitting.choose(&mut self.random).unwrap().name.clone()
    }

    fn step(&mut self, op: Op, earlier: &[Step]) -> Step {
        let kinds = op.kinds().0.iter();
        Step {
            name: self.name(op),
            op,
            inputs: kinds.map(|kind| self.source(earlier, *kind)).collect(),
            wants_history: op.takes_history() && self.random.random_ratio(1, 3),
            has_output: op.has_state() || self.random.random(),
        }
    }

    fn add(&mut self, program: &mut Program) {
        let (op, steps) = (*Op::NEW.choose(&mut self.random).unwrap(), &mut program.0);
        let mut place = || self.random.random_range(INPUTS.len()..=steps.len());
        let index = place().max(place());
        let step = self.step(op, &steps[..index]);
        steps.insert(index, step);
    }

    /// Puts a new step before an input of a step.
    fn insert(&mut self, program: &mut Program, index: usize) {
        let side = self.random.random_range(0..program.0[index].inputs.len());
        let kind = program.0[index].op.kinds().0[side];
        let fits = |op: &Op| op.kinds().0[0] == kind && op.kinds().1 == kind;
        let op = Op::NEW.into_iter().filter(fits).choose(&mut self.random);
        let mut step = self.step(op.unwrap(), &program.0[..index]);
        step.inputs[0] = std::mem::replace(&mut program.0[index].inputs[side], step.name.clone());
        program.0.insert(index, step);
    }

    fn rewire(&mut self, program: &mut Program, index: usize) {
        let side = self.random.random_range(0..program.0[index].inputs.len());
        let kind = program.0[index].op.kinds().0[side];
        program.0[index].inputs[side] = self.source(&program.0[..index], kind);
    }

    fn rename(&mut self, program: &mut Program, index: usize) {
        let new = self.name(program.0[index].op);
        let old = std::mem::replace(&mut program.0[index].name, new.clone());
        redirect(program, &old, &new);
    }
}

fn redirect(program: &mut Program, from: &str, to: &str) {
    let inputs = program.0.iter_mut().flat_map(|step| &mut step.inputs);
    (inputs.filter(|input| *input == from)).for_each(|input| to.clone_into(input));
}

/// The steps behind it get its input, or go too if that is of another kind.
fn remove(program: &mut Program, index: usize) {
    let step = program.0.remove(index);
    if step.op.kinds().0[0] == step.op.kinds().1 {
        redirect(program, &step.name, &step.inputs[0]);
    }
    let mut gone = BTreeSet::from([step.name]);
    program.0.retain(|step| {
        let goes = step.inputs.iter().any(|input| gone.contains(input));
        gone.extend(goes.then(|| step.name.clone()));
        !goes
    });
}
