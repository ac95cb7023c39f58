//! `latest`, `versioned`, lookups and joins of tables. Each gives every change.

use std::collections::BTreeMap;

use super::super::functions::{change_as_value, joined_row, key_of, pair};
use super::super::program::Side;
use super::{Change, Context, Either, Event, Flow, interleave, key_bytes};
use crate::LateReason;

/// A change of the left or of the right table.
type Sided = Event<Either<Option<i64>, Option<i64>>>;

/// The newest time that each key has had.
#[derive(Default)]
struct Newest(BTreeMap<u32, i64>);

impl Newest {
    /// Notes a time, and returns the key's newest.
    fn raise(&mut self, key: u32, time_ms: i64) -> i64 {
        let newest_ms = self.0.entry(key).or_insert(time_ms);
        *newest_ms = time_ms.max(*newest_ms);
        *newest_ms
    }
}

/// With `by_time`, a change that is older than an earlier one of its key is dropped.
pub(super) fn latest(mut changes: Vec<Change>, by_time: bool) -> Vec<Change> {
    let mut newest = Newest::default();
    changes.retain(|change| !by_time || newest.raise(change.key, change.time_ms) == change.time_ms);
    changes
}

pub(super) fn with_rising_times(changes: &[Change]) -> Vec<Change> {
    let mut newest = Newest::default();
    let raise = |change: &Change| change.at_time(newest.raise(change.key, change.time_ms));
    changes.iter().map(raise).collect()
}

/// The changes that are not late.
pub(super) fn versions(context: &mut Context, table: &Flow, history_ms: i64) -> Vec<Change> {
    if table.traits.is_computed {
        return with_rising_times(&table.changes);
    }
    let mut newest = Newest::default();
    let mut versions = Vec::new();
    for change in &table.changes {
        let is_newest = newest.raise(change.key, change.time_ms) == change.time_ms;
        if is_newest || change.time_ms + history_ms >= context.own_watermark(change) {
            versions.push(*change);
        } else {
            let late = change.with(change_as_value(change.value));
            context.set_aside(Side::Late, LateReason::HistoryExpired, late, late.position);
        }
    }
    versions
}

pub(super) fn look_up(context: &mut Context, events: &[Event], table: &Flow) -> Vec<Event> {
    let inputs = match &table.versions {
        None => interleave(events, &table.changes),
        Some((versions, history_ms)) => {
            let mut on_time = Vec::new();
            for event in events {
                if event.time_ms + history_ms < context.own_watermark(event) {
                    context.set_aside(
                        Side::Late,
                        LateReason::HistoryExpired,
                        *event,
                        event.position,
                    );
                } else {
                    on_time.push(*event);
                }
            }
            interleave(&context.retime(&on_time), &context.retime_right(versions))
        }
    };
    let mut changes: Vec<Change> = Vec::new();
    let mut results = Vec::new();
    for event in inputs {
        let value = match event.value {
            Either::Left(value) => value,
            Either::Right(row) => {
                changes.push(event.with(row));
                continue;
            }
        };
        let own: Vec<Change> = changes
            .iter()
            .filter(|c| c.key == event.key)
            .copied()
            .collect();
        let found = if table.versions.is_some() {
            let earlier = own
                .into_iter()
                .filter(|change| change.time_ms <= event.time_ms);
            earlier.max_by_key(|change| change.time_ms)
        } else {
            let since_delete = own.rsplit(|change| change.value.is_none()).next().unwrap();
            with_rising_times(since_delete).pop()
        };
        let time_to_live_ms = table.traits.time_to_live_ms;
        let alive = found.filter(|change| {
            time_to_live_ms.is_none_or(|span_ms| event.time_ms < change.time_ms + span_ms)
        });
        results.push(event.with(pair(Some(value), alive.and_then(|change| change.value))));
    }
    results
}

/// The changes of two tables in the order in which a join takes them.
pub(super) fn both_sides(context: &Context, tables: &[&Flow], in_time_order: bool) -> Vec<Sided> {
    let left = &tables[0].changes;
    let right = &tables[1].changes;
    if !in_time_order {
        return interleave(left, right);
    }
    interleave(
        &context.retime(&with_rising_times(left)),
        &context.retime_right(&with_rising_times(right)),
    )
}

/// An outer join. A result that is unchanged is not given again.
pub(super) fn join(changes: &[Sided]) -> Vec<Change> {
    let result = |[left, right]: [Option<i64>; 2]| left.or(right).and(joined_row(left, right));
    let mut rows = BTreeMap::<u32, [Option<i64>; 2]>::new();
    let mut newest = Newest::default();
    let mut results = Vec::new();
    for change in changes {
        let sides = rows.entry(change.key).or_default();
        let old = result(*sides);
        match change.value {
            Either::Left(row) => sides[0] = row,
            Either::Right(row) => sides[1] = row,
        }
        let time_ms = newest.raise(change.key, change.time_ms);
        if result(*sides) != old {
            results.push(change.with(result(*sides)).at_time(time_ms));
        }
        if *sides == [None, None] {
            newest.0.remove(&change.key);
        }
    }
    results
}

/// A result is at least as new as both of its rows, and as the result before it.
pub(super) fn join_on(changes: &[Sided]) -> Vec<Change> {
    let mut left_rows = BTreeMap::<String, (u32, i64)>::new();
    let mut right_rows = BTreeMap::<u32, Option<i64>>::new();
    let mut right_times = Newest::default();
    let mut answers: Vec<Change> = Vec::new();
    for change in changes {
        match change.value {
            Either::Left(None) => {
                left_rows.remove(&key_bytes(change.key));
                answers.push(change.with(None));
            }
            Either::Left(Some(row)) => {
                left_rows.insert(key_bytes(change.key), (change.key, row));
                let right = right_rows.get(&key_of(&row)).copied().flatten();
                let right_ms = right_times.0.get(&key_of(&row)).copied();
                let time_ms = change.time_ms.max(right_ms.unwrap_or(i64::MIN));
                answers.push(change.with(joined_row(Some(row), right)).at_time(time_ms));
            }
            Either::Right(right) => {
                let old = right_rows.insert(change.key, right).flatten();
                if old.is_none() && right.is_none() {
                    continue;
                }
                let time_ms = right_times.raise(change.key, change.time_ms);
                let referring = left_rows
                    .values()
                    .filter(|(_, row)| key_of(row) == change.key);
                answers.extend(referring.map(|(key, row)| Event {
                    position: change.position,
                    key: *key,
                    value: joined_row(Some(*row), right),
                    time_ms,
                }));
            }
        }
    }
    let mut results = BTreeMap::new();
    answers.retain(|answer| {
        let old = results.insert(answer.key, answer.value).flatten();
        old.is_some() || answer.value.is_some()
    });
    with_rising_times(&answers)
}
