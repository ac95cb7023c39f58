//! Aggregates, recomputed from the list of all their values.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::super::functions::{FEW, class_of, digest, key_of, mix};
use super::super::program::{Aggregation, ExpireAfter};
use super::{Change, Context, Event, timers};

/// The result for events in the order in which they were added.
pub(super) fn result(aggregation: Aggregation, events: &[Event]) -> i64 {
    let mut events = events.to_vec();
    match aggregation {
        Aggregation::Top => events.sort_by_key(|event| Reverse(class_of(&event.value))),
        Aggregation::Collect => events.sort_by_key(|event| event.time_ms),
        _ => {}
    }
    let values = events.iter().map(|event| event.value);
    match aggregation {
        Aggregation::Count => values.count().try_into().unwrap(),
        Aggregation::Sum => values.sum(),
        Aggregation::Distinct => {
            let classes: BTreeSet<i64> = values.map(|value| class_of(&value)).collect();
            classes.len().try_into().unwrap()
        }
        Aggregation::Min => values.min().unwrap(),
        Aggregation::Max => values.max().unwrap(),
        Aggregation::Top | Aggregation::Collect => digest(values.take(FEW)),
        Aggregation::Reduce => values.reduce(mix).unwrap(),
        Aggregation::Fold => digest(values),
    }
}

/// Appends the events of a later session. `reduce` combines the results of both sessions.
pub(super) fn merge(aggregation: Aggregation, events: &mut Vec<Event>, later: &[Event]) {
    if aggregation == Aggregation::Reduce {
        events.push(later[0].with(result(aggregation, later)));
    } else {
        events.extend(later);
    }
}

/// A row has the newest event time of its key. After an expiry the key begins anew.
pub(super) fn by_key(
    context: &Context,
    events: &[Event],
    aggregation: Aggregation,
    expiry: Option<ExpireAfter>,
) -> Vec<Change> {
    let mut changes: Vec<Change> = events.iter().map(|e| e.with(Some(e.value))).collect();
    if let Some(ExpireAfter(span_ms)) = expiry {
        changes = timers::expire(context, &changes, span_ms);
    }
    let mut added = BTreeMap::<u32, Vec<Event>>::new();
    for change in &mut changes {
        let Some(value) = change.value else {
            added.remove(&change.key);
            continue;
        };
        let events = added.entry(change.key).or_default();
        events.push(change.with(value));
        change.value = Some(result(aggregation, events));
        change.time_ms = events.iter().map(|event| event.time_ms).max().unwrap();
    }
    changes
}

#[derive(Default)]
struct Group {
    members: Vec<Event>,
    newest_ms: i64,
}

/// A row leaves its old group and then enters its new one. Within one group that is one change.
pub(super) fn regroup(changes: &[Change], aggregation: Aggregation) -> Vec<Change> {
    let mut rows = BTreeMap::<u32, Option<i64>>::new();
    let mut groups = BTreeMap::<u32, Group>::new();
    let mut results = Vec::new();
    for change in changes {
        let old = rows.insert(change.key, change.value).flatten();
        let mut keys: Vec<u32> = old.iter().chain(&change.value).map(key_of).collect();
        keys.dedup();
        for key in keys {
            let group = groups.entry(key).or_default();
            if let Some(old) = old.filter(|old| key_of(old) == key) {
                let place = group.members.iter().position(|member| member.value == old);
                group.members.remove(place.unwrap());
            }
            if let Some(new) = change.value.filter(|new| key_of(new) == key) {
                group.members.push(change.with(new));
            }
            group.newest_ms = group.newest_ms.max(change.time_ms);
            let mut row = Event {
                position: change.position,
                key,
                value: None,
                time_ms: group.newest_ms,
            };
            if group.members.is_empty() {
                groups.remove(&key);
            } else {
                row.value = Some(result(aggregation, &group.members));
            }
            results.push(row);
        }
    }
    results
}
