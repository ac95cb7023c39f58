//! What the oracle knows of the events and rows that go from one step to the next.

use std::collections::{BTreeMap, BTreeSet};

use super::program::KEYS;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Open;

pub(super) type Known<T> = Result<T, Open>;
pub(super) type Row = Known<Option<u64>>;
/// A key without an entry has no row.
pub(super) type Rows = BTreeMap<u64, Row>;
/// The time and the row of each key's newest change. A key without an entry may have any.
pub(super) type Newest = BTreeMap<u64, (u64, Option<u64>)>;

#[derive(Clone)]
pub(super) struct Event {
    /// Rises with each record.
    pub(super) id: u64,
    /// `None` if it depends on arrival.
    pub(super) time: Option<u64>,
    pub(super) key: u64,
    /// `None` deletes a row.
    pub(super) value: Option<u64>,
    /// Events that have come the same way keep their order.
    pub(super) way: String,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Change {
    pub(super) row: Row,
    /// Otherwise it may be left out.
    pub(super) is_sure: bool,
}

/// What comes out of a step in one run: events if it gives a stream, and otherwise rows.
#[derive(Clone)]
pub(super) struct Flow {
    pub(super) events: Known<Vec<Event>>,
    /// Also the old events, as a new step with history gets them.
    pub(super) all_events: Known<Vec<Event>>,
    pub(super) changes: BTreeMap<u64, Change>,
    /// Also the old rows, as a new lookup, join or `regroup` gets them.
    pub(super) all_rows: Rows,
    /// Of the changes, and of all old ones too.
    pub(super) newest: [Newest; 2],
    /// Old changes may not reach a new step.
    pub(super) is_cut_off: bool,
    /// It stems from a `count`, of which `versioned` drops no change.
    pub(super) is_counted: bool,
    /// What a lookup gets of a versioned table.
    pub(super) versions: Option<Box<Self>>,
}

impl Flow {
    pub(super) fn stream(events: Known<Vec<Event>>, all_events: Known<Vec<Event>>) -> Self {
        Self {
            events,
            all_events,
            ..Self::table(BTreeMap::new(), Rows::new())
        }
    }

    pub(super) fn table(changes: BTreeMap<u64, Change>, all_rows: Rows) -> Self {
        Self {
            events: Ok(Vec::new()),
            all_events: Ok(Vec::new()),
            changes,
            all_rows,
            newest: Default::default(),
            is_cut_off: false,
            is_counted: false,
            versions: None,
        }
    }

    /// For a step that gets an unknown part of it.
    pub(super) fn in_part(self) -> Self {
        Self {
            events: Err(Open),
            changes: sure(&open_rows()),
            newest: [Newest::new(), self.newest[1].clone()],
            versions: self.versions.map(|it| Box::new(it.in_part())),
            ..self
        }
    }

    /// For a table whose changes are these events.
    pub(super) fn timed(self, events: [&Known<Vec<Event>>; 2]) -> Self {
        Self {
            newest: events.map(newest_values),
            ..self
        }
    }

    pub(super) fn cut_off(self) -> Self {
        Self {
            all_rows: open_rows(),
            is_cut_off: true,
            ..self
        }
    }

    pub(super) fn add_one(&mut self) {
        let changed = self.changes.values_mut().map(|change| &mut change.row);
        let rows = changed.chain(self.all_rows.values_mut()).flatten();
        let newest = self.newest.iter_mut().flatten().map(|(_, (_, row))| row);
        rows.chain(newest).flatten().for_each(|row| *row += 1);
        self.versions.iter_mut().for_each(|it| it.add_one());
    }

    pub(super) fn each(&self, change: impl Fn(Event) -> Option<Event>) -> Self {
        let each = |events: &Known<Vec<Event>>| -> Known<_> {
            Ok(events.clone()?.into_iter().filter_map(&change).collect())
        };
        Self::stream(each(&self.events), each(&self.all_events))
    }
}

pub(super) fn open_rows() -> Rows {
    (0..KEYS).map(|key| (key, Err(Open))).collect()
}

pub(super) fn row_of(rows: &Rows, key: u64) -> Row {
    rows.get(&key).copied().unwrap_or(Ok(None))
}

pub(super) fn sure(rows: &Rows) -> BTreeMap<u64, Change> {
    let change = |row: Row| Change {
        row,
        is_sure: row.is_ok(),
    };
    rows.iter().map(|(key, row)| (*key, change(*row))).collect()
}

pub(super) fn apply(rows: &mut Rows, key: u64, Change { row, is_sure }: Change) {
    let is_known = is_sure || row == row_of(rows, key);
    rows.insert(key, if is_known { row } else { Err(Open) });
}

/// The last value of each key that occurs.
pub(super) fn last_values(events: &Known<Vec<Event>>) -> Rows {
    let Ok(events) = events else {
        return open_rows();
    };
    let last = |event: &Event| {
        let mut others = events.iter().filter(|other| other.key == event.key);
        let is_ordered = others.all(|other| other.way == event.way);
        (event.key, is_ordered.then_some(event.value).ok_or(Open))
    };
    events.iter().map(last).collect()
}

pub(super) fn newest_values(events: &Known<Vec<Event>>) -> Newest {
    let newest = |key| {
        let own = events.iter().flatten().filter(|event| event.key == key);
        let own: Option<BTreeSet<_>> = own.map(|it| Some((it.time?, it.value))).collect();
        let mut own = own?;
        let last = own.pop_last()?;
        own.iter().all(|it| it.0 < last.0).then_some((key, last))
    };
    (0..KEYS).filter_map(newest).collect()
}

pub(super) fn merge(left: &Flow, right: &Flow) -> Flow {
    let [left, right] = [(left, '<'), (right, '>')].map(|(flow, side)| {
        flow.each(|mut event| {
            event.way.push(side);
            Some(event)
        })
    });
    let both = |left: Known<Vec<Event>>, right: Known<_>| Ok::<_, Open>([left?, right?].concat());
    let events = both(left.events, right.events);
    Flow::stream(events, both(left.all_events, right.all_events))
}
