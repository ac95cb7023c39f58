//! What each step must write, by the table of changes in `docs/run/streams-upgrades.md`.
//!
//! It knows nothing of stages and takeovers. A result is [`Open`] where the manual leaves it so, or
//! where it depends on the order of arrival, and so is all that is made of it.

use std::collections::{BTreeMap, BTreeSet};

use super::flow::{
    Change, Event, Flow, Known, Open, Row, Rows, apply, last_values, merge, newest_values,
    open_rows, row_of, sure,
};
use super::program::{
    KEYS, Op, Program, Step, Written, deduplicated, group_of, joined, joined_on, passes_filter,
};

/// What the oracle keeps for a step.
type State = [Rows; 3];

#[derive(Default)]
struct Input {
    records: Vec<Event>,
    /// The number of those that the app has read.
    read: usize,
    /// A run that ended halfway has read only some of those.
    is_behind: bool,
}

/// How a program meets one of its steps.
#[derive(Clone, Copy)]
struct Meeting {
    is_new: bool,
    is_back: bool,
    has_history: bool,
    is_moved: bool,
}

/// What the output of a step must get.
struct Expected {
    /// Keys and values, in any order.
    events: Known<Vec<(u64, u64)>>,
    /// For a lookup, the rows that its events find.
    changes: BTreeMap<u64, Change>,
}

#[derive(Default)]
pub(super) struct Oracle {
    inputs: BTreeMap<String, Input>,
    /// Of each step that a program has had.
    states: BTreeMap<String, State>,
    last: Option<Program>,
    expected: BTreeMap<String, Expected>,
    newest: u64,
    /// The newest id at the last check.
    checked: u64,
}

impl Oracle {
    pub(super) fn sent(&mut self, topic: &str, event: Event) {
        self.newest = event.id;
        let input = self.inputs.entry(topic.to_owned()).or_default();
        input.records.push(event);
    }

    pub(super) fn has_read(&self, topic: &str) -> bool {
        self.states.contains_key(topic)
    }

    /// `app reset --to earliest`, after a check.
    pub(super) fn reset(&mut self) {
        (self.states, self.last, self.checked) = (BTreeMap::new(), None, 0);
        for input in self.inputs.values_mut() {
            (input.read, input.is_behind) = (0, false);
        }
    }

    /// A program runs to the end. `moved` has its steps whose events pass a moved topic.
    ///
    /// A second call before [`Oracle::check`] means that the first program got only halfway. The
    /// steps that are the same in both then give what they would have given anyway.
    pub(super) fn run(&mut self, program: &Program, moved: &BTreeSet<String>) {
        let last = self.last.replace(program.clone());
        let before = last.as_ref().map(Program::lineages).unwrap_or_default();
        let (lineages, takes_over) = (program.lineages(), !self.expected.is_empty());
        for name in before.keys() {
            if takes_over && !lineages.contains_key(name) {
                self.abandon(name);
            }
        }
        let (with_history, mut flows) = (self.with_history(program), BTreeMap::<_, Flow>::new());
        // The steps whose results of old records are written by a backfill.
        let mut backfilled = BTreeSet::new();
        for step in program.steps() {
            let name = &*step.name;
            let mut inputs = Vec::from_iter(step.inputs.iter().map(|it| flows[&**it].clone()));
            let is_new = !self.states.contains_key(name);
            let is_older = !is_new && step.op.has_state();
            let follows_backfill = step.inputs.iter().any(|it| backfilled.contains(&**it));
            // An older step gets only the part of those results that the backfill has held back.
            if (takes_over && before.get(name) != lineages.get(name))
                || (is_older && follows_backfill)
            {
                inputs = inputs.into_iter().map(Flow::in_part).collect();
            }
            let derives = matches!(step.op, Op::Join | Op::JoinOn | Op::Regroup);
            let is_target = step.op.has_state() && (derives || with_history.contains(name));
            if !is_older && (is_target || follows_backfill) {
                backfilled.insert(name);
            }
            let meeting = Meeting {
                is_new,
                is_back: !is_new && !before.contains_key(name),
                has_history: with_history.contains(name),
                is_moved: moved.contains(name),
            };
            let flow = self.flow(step, &inputs, meeting);
            self.expect(name, &flow);
            flows.insert(name, flow);
        }
    }

    fn abandon(&mut self, name: &str) {
        self.expected.remove(name);
        self.states
            .insert(name.to_owned(), [(); 3].map(|()| open_rows()));
        if let Some(input) = self.inputs.get_mut(name) {
            input.is_behind = true;
        }
    }

    /// The new steps with `from_history`, and the new steps before them.
    fn with_history<'a>(&self, program: &'a Program) -> BTreeSet<&'a str> {
        let (mut wanted, mut steps) = (BTreeSet::new(), BTreeSet::new());
        for step in program.steps().rev() {
            let is_old = step.op.has_state() && self.states.contains_key(&step.name);
            if !is_old && (step.wants_history || wanted.contains(&step.name)) {
                steps.insert(&*step.name);
                wanted.extend(&step.inputs);
            }
        }
        steps
    }

    fn flow(&mut self, step: &Step, inputs: &[Flow], meeting: Meeting) -> Flow {
        let state = self.states.entry(step.name.clone()).or_default();
        match step.op {
            Op::Events | Op::Rows => read(self.inputs.entry(step.name.clone()).or_default(), step),
            Op::SameKey => inputs[0].clone(),
            Op::KeyByValue => inputs[0].each(|event| {
                Some(Event {
                    key: event.value? % KEYS,
                    way: format!("{}/{}", event.way, event.key),
                    ..event
                })
            }),
            Op::Filter => inputs[0].each(|event| passes_filter(event.value?).then_some(event)),
            Op::Merge => merge(&inputs[0], &inputs[1]),
            Op::Map => {
                let mut flow = inputs[0].clone();
                flow.add_one();
                flow
            }
            Op::Deduplicate => deduplicate(&mut state[0], &inputs[0], meeting),
            Op::Window | Op::Find => hold(step.op, &inputs[0], meeting, self.checked),
            Op::Lookup => look_up(state, inputs, meeting, self.checked),
            Op::Count => count(state, &inputs[0], meeting),
            Op::Latest => latest(&inputs[0], meeting),
            Op::Join | Op::JoinOn | Op::Regroup => derive(step.op, state, inputs, meeting),
            Op::AtMostEvery => delay(&mut state[0], &inputs[0], meeting),
            Op::ExpireAfter => pass(&inputs[0], meeting),
            Op::Versioned => {
                let versions = pass(&inputs[0], meeting);
                Flow {
                    versions: Some(Box::new(versions.clone())),
                    ..by_time(state, &versions)
                }
            }
        }
    }

    fn expect(&mut self, name: &str, flow: &Flow) {
        let expected = self.expected.entry(name.to_owned()).or_insert(Expected {
            events: Ok(Vec::new()),
            changes: BTreeMap::new(),
        });
        match (&mut expected.events, &flow.events) {
            (Ok(all), Ok(new)) => all.extend(new.iter().map(|it| (it.key, it.value.unwrap()))),
            (all, _) => *all = Err(Open),
        }
        for (key, change) in &flow.changes {
            let first = expected.changes.entry(*key).or_insert(*change);
            if first.row != change.row {
                (first.row, first.is_sure) = (Err(Open), false);
            }
        }
    }

    /// `written` has the records that each output has got since the last check.
    pub(super) fn check(
        &mut self,
        written: &BTreeMap<String, Vec<(u64, Written)>>,
    ) -> Result<(), String> {
        let (mut expected, program) = (std::mem::take(&mut self.expected), self.last.as_ref());
        self.checked = self.newest;
        for step in program.unwrap().steps().filter(|step| step.has_output) {
            let (expected, written) = (expected.remove(&step.name).unwrap(), &written[&step.name]);
            let checked = match step.op.gives_table() {
                true => expected.check_table(written),
                false => expected.check_stream(step.op, written),
            };
            checked.map_err(|problem| format!("`{}` {problem}", step.name))?;
        }
        Ok(())
    }
}

impl Expected {
    fn check_table(self, written: &[(u64, Written)]) -> Result<(), String> {
        let last = BTreeMap::from_iter(written.iter().map(|(key, (_, row))| (*key, *row)));
        for key in 0..KEYS {
            let (found, change) = (last.get(&key), self.changes.get(&key));
            let is_right = match (found, change) {
                (None, change) => change.is_none_or(|change| !change.is_sure),
                (Some(row), Some(change)) => change.row == Ok(*row) || change.row == Err(Open),
                (Some(_), None) => false,
            };
            if !is_right {
                return Err(format!("wrote {found:?} for key {key}, and not {change:?}"));
            }
        }
        Ok(())
    }

    fn check_stream(self, op: Op, written: &[(u64, Written)]) -> Result<(), String> {
        for (key, (value, found)) in written.iter().filter(|_| op == Op::Lookup) {
            if let Some(Ok(row)) = self.changes.get(key).map(|change| change.row)
                && row != *found
            {
                return Err(format!(
                    "found {found:?} for {key}={value}, and not {row:?}"
                ));
            }
        }
        let Ok(mut events) = self.events else {
            return Ok(());
        };
        let mut found = Vec::from_iter(written.iter().map(|(key, (value, _))| (*key, *value)));
        found.sort_unstable();
        events.sort_unstable();
        match found == events {
            true => Ok(()),
            false => Err(format!("wrote {found:?}, and not {events:?}")),
        }
    }
}

fn read(input: &mut Input, step: &Step) -> Flow {
    let first = std::mem::replace(&mut input.read, input.records.len());
    let (new, all) = (
        Ok(input.records[first..].to_vec()),
        Ok(input.records.clone()),
    );
    let flow = match step.op {
        Op::Rows => Flow::table(sure(&last_values(&new)), last_values(&all)).timed([&new, &all]),
        _ => Flow::stream(new, all),
    };
    match std::mem::take(&mut input.is_behind) {
        true => flow.in_part(),
        false => flow,
    }
}

impl Meeting {
    fn events(self, input: &Flow) -> Known<Vec<Event>> {
        match self.has_history {
            true => input.all_events.clone(),
            false => input.events.clone(),
        }
    }

    /// Old events cannot pass an older step with state.
    fn gives(self, events: Known<Vec<Event>>) -> Flow {
        let all = events.clone().ok().filter(|_| self.is_new).ok_or(Open);
        Flow::stream(events, all)
    }
}

fn deduplicate(seen: &mut Rows, input: &Flow, meeting: Meeting) -> Flow {
    let Ok(mut events) = meeting.events(input) else {
        let unsure = open_rows().into_iter();
        *seen = unsure.chain(std::mem::take(seen)).collect();
        return meeting.gives(Err(Open));
    };
    events.sort_by_key(|event| event.id);
    let firsts = events.into_iter().map(|event| -> Known<_> {
        let before = seen.insert(event.key, Ok(Some(0))).transpose()?;
        Ok(before.is_none().then(|| Event {
            value: Some(deduplicated(event.key)),
            time: None,
            way: event.id.to_string(),
            ..event
        }))
    });
    let firsts = Vec::from_iter(firsts.filter_map(Result::transpose));
    meeting.gives(firsts.into_iter().collect())
}

/// A window or a pattern gives out all events that are not late. Those up to the id `checked` may
/// be, unless they are its history.
fn hold(op: Op, input: &Flow, meeting: Meeting, checked: u64) -> Flow {
    let are_new = |events: &Vec<Event>| events.iter().all(|event| event.id > checked);
    // Events may have waited in one that is back.
    if meeting.is_back || !input.events.as_ref().is_ok_and(are_new) {
        return meeting.gives(Err(Open));
    }
    let mut events = meeting.events(input);
    for event in events.iter_mut().flatten().filter(|_| op == Op::Window) {
        event.time = None;
    }
    meeting.gives(events)
}

/// `checked` is the id of the last record of earlier rounds.
fn look_up(state: &mut State, inputs: &[Flow], meeting: Meeting, checked: u64) -> Flow {
    let (mut events, mut table) = (meeting.events(&inputs[0]), inputs[1].clone());
    let is_versioned = table.versions.is_some();
    if let Some(mut versions) = table.versions.take() {
        // Events may have waited in it.
        if meeting.is_back {
            (events, *versions) = (Err(Open), versions.clone().in_part());
        }
        table = by_time(state, &versions);
    }
    let rows = &mut state[2];
    if meeting.is_new {
        rows.clone_from(&table.all_rows);
    } else if meeting.is_back {
        for key in 0..KEYS {
            let (row, is_sure) = (row_of(&table.all_rows, key), false);
            apply(rows, key, Change { row, is_sure });
        }
    } else {
        (table.changes.iter()).for_each(|(key, change)| apply(rows, *key, *change));
    }
    // An old event may find a row that is older than the last.
    let has_old_events = |key| {
        let events = events.as_ref();
        events.map_or(true, |all| {
            all.iter().any(|it| it.key == key && it.id <= checked)
        })
    };
    let gets_old_rows = meeting.is_new || meeting.is_back || is_versioned;
    let found = (0..KEYS).map(|key| {
        let is_open = table.changes.contains_key(&key) || (gets_old_rows && has_old_events(key));
        (
            key,
            if is_open {
                Err(Open)
            } else {
                row_of(rows, key)
            },
        )
    });
    Flow {
        changes: sure(&found.collect()),
        ..meeting.gives(events)
    }
}

/// `times` has the time of each key's newest event, as long as they have come in order.
fn count([counts, times, _]: &mut State, input: &Flow, meeting: Meeting) -> Flow {
    let (events, mut changed) = (meeting.events(input), Rows::new());
    let (last, mut newest) = (last_values(&events), newest_values(&events));
    match events {
        Err(Open) => changed = open_rows(),
        Ok(events) => {
            for Event { key, .. } in events {
                let count = changed.entry(key).or_insert(row_of(counts, key));
                *count = count.map(|count| Some(count.unwrap_or(0) + 1));
            }
        }
    }
    counts.extend(changed.clone());
    for (key, last) in last {
        let time = last
            .and(newest.remove(&key).ok_or(Open))
            .map(|(time, _)| time);
        let time = time
            .ok()
            .filter(|time| row_of(times, key).is_ok_and(|it| it < Some(*time)));
        times.insert(key, time.map(Some).ok_or(Open));
    }
    let newest = |rows: &Rows| {
        let timed = |(key, row): (&u64, &Row)| Some((*key, (times[key].ok()??, row.ok()?)));
        rows.iter().filter_map(timed).collect()
    };
    Flow {
        newest: [newest(&changed), newest(counts)],
        is_counted: true,
        ..Flow::table(sure(&changed), counts.clone())
    }
}

/// Behind a moved topic it may lack old rows for a new step, or get them as changes.
fn latest(input: &Flow, meeting: Meeting) -> Flow {
    let (events, all) = (meeting.events(input), &input.all_events);
    let flow = Flow::table(sure(&last_values(&events)), last_values(all)).timed([&events, all]);
    match meeting {
        _ if meeting.has_history || !meeting.is_moved => flow,
        _ if meeting.is_new => flow.in_part().cut_off(),
        _ => flow.cut_off(),
    }
}

/// The changes of a new step that gets the old rows too, or only may get them.
fn with_old_rows(input: &Flow, gets_them: bool) -> Flow {
    let mut flow = input.clone();
    for (key, row) in &input.all_rows {
        let own = input.changes.get(key);
        let row = own.filter(|it| it.row != *row).map_or(*row, |_| Err(Open));
        let is_sure = (gets_them && row != Ok(None)) || own.is_some_and(|it| it.is_sure);
        let is_sure = is_sure && row.is_ok();
        flow.changes.insert(*key, Change { row, is_sure });
    }
    let [new, all] = &mut flow.newest;
    new.retain(|key, newest| all.get(key) == Some(newest));
    if gets_them && !input.is_cut_off {
        new.clone_from(all);
    }
    flow
}

/// What `expire_after` and `versioned` get. Behind a moved topic that is as for [`latest`].
fn pass(input: &Flow, meeting: Meeting) -> Flow {
    let flow = match meeting {
        _ if meeting.has_history => with_old_rows(input, true),
        _ if !meeting.is_moved => input.clone(),
        _ if meeting.is_new => with_old_rows(input, false).cut_off(),
        _ => input.clone().cut_off(),
    };
    Flow {
        versions: None,
        ..flow
    }
}

/// `held` is open if the step was removed halfway, and otherwise empty.
fn delay(held: &mut Rows, input: &Flow, meeting: Meeting) -> Flow {
    let flow = match meeting.is_new {
        true => with_old_rows(input, meeting.has_history),
        false => input.clone().cut_off(),
    };
    let mut changes = flow.changes;
    changes.extend(sure(&std::mem::take(held)));
    Flow::table(changes, flow.all_rows)
}

/// Lets the newest change win. The time that the step has for a key lies between `least` and
/// `most`, because old changes may have passed it on their way to a new step.
fn by_time([least, most, _]: &mut State, input: &Flow) -> Flow {
    let (mut flow, [new, all]) = (Flow::table(BTreeMap::new(), Rows::new()), &input.newest);
    let raise = |bound: Row, time| bound.map(|bound| bound.max(Some(time)));
    for key in 0..KEYS {
        let (low, high) = (row_of(least, key), row_of(most, key));
        let has_change = input.changes.contains_key(&key);
        match new.get(&key).copied() {
            Some((time, _)) if !input.is_counted && low.is_ok_and(|low| Some(time) < low) => {}
            Some(newest @ (time, _))
                if high.is_ok_and(|high| high < Some(time)) && all.get(&key) == Some(&newest) =>
            {
                flow.newest[0].insert(key, newest);
                flow.changes
                    .extend(sure(&Rows::from([(key, Ok(newest.1))])));
                least.insert(key, raise(low, time));
            }
            _ if has_change => flow.changes.extend(sure(&Rows::from([(key, Err(Open))]))),
            _ => {}
        }
        if let Some(&(time, row)) = all.get(&key) {
            let is_newest = high.is_ok_and(|high| high <= Some(time));
            flow.newest[1].extend(is_newest.then_some((key, (time, row))));
            flow.all_rows
                .insert(key, is_newest.then_some(row).ok_or(Open));
            most.insert(key, raise(high, time));
        } else if has_change || input.all_rows.contains_key(&key) {
            flow.all_rows.insert(key, Err(Open));
            most.insert(key, Err(Open));
        }
    }
    if input.is_cut_off {
        flow.cut_off()
    } else {
        flow
    }
}

/// A join of tables or a `regroup`.
fn derive(op: Op, state: &mut State, inputs: &[Flow], meeting: Meeting) -> Flow {
    let result = |[left, right, _]: &State, key| -> Row {
        if op == Op::JoinOn {
            let Some(row) = row_of(left, key)? else {
                return Ok(None);
            };
            return Ok(joined_on(row, row_of(right, row % KEYS)?));
        }
        if op == Op::Join {
            return Ok(joined(row_of(left, key)?, row_of(right, key)?));
        }
        let members = left.iter().filter(|(member, _)| group_of(**member) == key);
        let rows: Known<Vec<_>> = members.map(|(_, row)| *row).collect();
        Ok(rows?.into_iter().flatten().reduce(|sum, row| sum + row))
    };
    let (before, mut touched) = (state.clone(), BTreeSet::new());
    for (side, input) in inputs.iter().enumerate() {
        let mut changes = input.changes.clone();
        if meeting.is_new {
            changes = sure(&input.all_rows);
        }
        for (key, change) in changes {
            apply(&mut state[side], key, change);
            let refers = |left: &u64| {
                row_of(&state[0], *left).map_or(true, |row| row.is_some_and(|it| it % KEYS == key))
            };
            match (op, side) {
                (Op::Regroup, _) => touched.extend([group_of(key)]),
                (Op::JoinOn, 1) => touched.extend((0..KEYS).filter(refers)),
                _ => touched.extend([key]),
            }
        }
    }
    let changes = touched.into_iter().map(|key| {
        let (old, row) = (result(&before, key), result(state, key));
        let is_sure = old.is_ok() && row.is_ok() && old != row;
        (key, Change { row, is_sure })
    });
    // Rows that have passed an older join are not given again.
    let all_rows = match op != Op::Regroup && !meeting.is_new {
        true => open_rows(),
        false => (0..KEYS).map(|key| (key, result(state, key))).collect(),
    };
    Flow::table(changes.collect(), all_rows)
}
