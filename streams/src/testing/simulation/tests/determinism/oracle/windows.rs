//! Windows of time and of a number of events.

use std::collections::BTreeMap;

use super::super::functions::{FEW, mix};
use super::super::program::{Aggregation, Shape, Side, Window};
use super::{Context, Event, aggregates, key_bytes};
use crate::LateReason;

pub(super) fn by_count(events: &[Event]) -> Vec<Event> {
    let mut open = BTreeMap::<u32, Vec<Event>>::new();
    let mut results = Vec::new();
    for event in events {
        let window = open.entry(event.key).or_default();
        window.push(*event);
        if window.len() == FEW {
            results.push(event.with(aggregates::result(Aggregation::Fold, window)));
            window.clear();
        }
    }
    results
}

/// The events of each window, by key, start and end.
type Contents = BTreeMap<(u32, i64, i64), Vec<Event>>;

pub(super) fn by_time(context: &mut Context, events: &[Event], window: Window) -> Vec<Event> {
    let mut contents = Contents::new();
    for event in events {
        // For this event, the windows that end at or before this time have closed.
        let closed_ms = context.own_watermark(event) - window.grace_ms - window.lateness_ms;
        let late = match window.shape {
            Shape::Fixed { size_ms, every_ms } => {
                add_to_fixed(&mut contents, event, size_ms, every_ms, closed_ms)
            }
            Shape::Session { gap_ms } => {
                add_to_session(&mut contents, event, gap_ms, window.aggregation, closed_ms)
            }
        };
        if let Some(reason) = late {
            let position = context.retimed(closed_ms);
            context.set_aside(Side::Late, reason, *event, position);
        }
    }
    let mut results = Vec::new();
    for ((key, start_ms, end_ms), events) in contents {
        results.push(Event {
            position: context.retimed(end_ms - 1),
            key,
            value: mix(start_ms, aggregates::result(window.aggregation, &events)),
            time_ms: end_ms - 1,
        });
    }
    results.sort_by_key(|result| (result.position, key_bytes(result.key)));
    results
}

fn add_to_fixed(
    contents: &mut Contents,
    event: &Event,
    size_ms: i64,
    every_ms: i64,
    closed_ms: i64,
) -> Option<LateReason> {
    let last_start_ms = event.time_ms - event.time_ms % every_ms;
    let all = size_ms / every_ms;
    let mut open = 0;
    for start_ms in (0..all).map(|back| last_start_ms - back * every_ms) {
        if start_ms + size_ms > closed_ms {
            let window = (event.key, start_ms, start_ms + size_ms);
            contents.entry(window).or_default().push(*event);
            open += 1;
        }
    }
    match open {
        0 => Some(LateReason::WindowClosed),
        _ if open < all => Some(LateReason::SomeWindowsClosed),
        _ => None,
    }
}

/// The event joins the first open session that it overlaps, which then takes in the next one.
fn add_to_session(
    contents: &mut Contents,
    event: &Event,
    gap_ms: i64,
    aggregation: Aggregation,
    closed_ms: i64,
) -> Option<LateReason> {
    let mut start_ms = event.time_ms;
    let mut end_ms = event.time_ms + gap_ms;
    let overlapping = contents.extract_if(.., |(key, start, end), _| {
        *key == event.key && *end > closed_ms && *start < end_ms && start_ms < *end
    });
    let overlapping: Vec<_> = overlapping.collect();
    if overlapping.is_empty() && end_ms <= closed_ms {
        return Some(LateReason::WindowClosed);
    }
    let mut events = vec![*event];
    for (index, ((_, start, end), others)) in overlapping.into_iter().enumerate() {
        start_ms = start_ms.min(start);
        end_ms = end_ms.max(end);
        if index == 0 {
            events = [others, events].concat();
        } else {
            aggregates::merge(aggregation, &mut events, &others);
        }
    }
    contents.insert((event.key, start_ms, end_ms), events);
    None
}
