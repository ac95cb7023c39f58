//! The operators with timers: `process` and `expire_after`.

use std::collections::BTreeMap;

use super::super::functions::{on_event, on_timer};
use super::{Change, Context, Event, Position, key_bytes};

/// The keys by the time that is due and by their bytes.
#[derive(Default)]
struct Timers(BTreeMap<(i64, String), u32>);

impl Timers {
    fn set(&mut self, key: u32, due_ms: i64) {
        self.0.insert((due_ms, key_bytes(key)), key);
    }

    fn cancel(&mut self, key: u32, due_ms: i64) {
        self.0.remove(&(due_ms, key_bytes(key)));
    }
}

/// Calls `handle` in order for each event, and with the value `None` for each timer. A timer that
/// is not after the event that sets it fires directly after that event, at the same position.
fn with_timers<V: Copy>(
    context: &Context,
    events: &[Event<V>],
    mut handle: impl FnMut(Event<Option<V>>, &mut Timers),
) {
    let mut timers = Timers::default();
    let mut events = events.iter().peekable();
    let mut reached: Option<Position> = None;
    loop {
        let timer = timers.0.first_key_value().map(|((due_ms, _), key)| Event {
            position: reached.unwrap().max(context.timer(*due_ms)),
            key: *key,
            value: None,
            time_ms: *due_ms,
        });
        let precedes_timer =
            |event: &&Event<V>| timer.is_none_or(|timer| event.position < timer.position);
        let next = match (events.next_if(precedes_timer), timer) {
            (Some(event), _) => event.with(Some(event.value)),
            (None, Some(timer)) => {
                timers.cancel(timer.key, timer.time_ms);
                timer
            }
            (None, None) => return,
        };
        reached = Some(next.position);
        handle(next, &mut timers);
    }
}

pub(super) fn process(context: &Context, events: &[Event], repeats_timers: bool) -> Vec<Event> {
    let mut states = BTreeMap::<u32, i64>::new();
    let mut results = Vec::new();
    with_timers(context, events, |event, timers| {
        let state = states.entry(event.key).or_default();
        let actions = match event.value {
            Some(value) => on_event(state, value, event.time_ms, context.own_watermark(&event)),
            None => on_timer(state, repeats_timers, event.time_ms, event.time_ms),
        };
        results.extend(actions.emit.iter().map(|value| event.with(*value)));
        if let Some(due_ms) = actions.cancel_ms {
            timers.cancel(event.key, due_ms);
        }
        for due_ms in actions.wake_ms {
            timers.set(event.key, due_ms);
        }
    });
    results
}

/// Deletes a row `span_ms` after its newest change: by a timer, or before a change that is at least
/// that much newer.
pub(super) fn expire(context: &Context, changes: &[Change], span_ms: i64) -> Vec<Change> {
    let mut deadlines = BTreeMap::<u32, i64>::new();
    let mut results = Vec::new();
    with_timers(context, changes, |event, timers| {
        let mut deadline = deadlines.remove(&event.key);
        if let Some(due_ms) = deadline {
            timers.cancel(event.key, due_ms);
        }
        let expired = deadline.take_if(|due_ms| *due_ms <= event.time_ms);
        if let Some(due_ms) = expired {
            results.push(event.with(None).at_time(due_ms));
        }
        let Some(row) = event.value else {
            return;
        };
        results.push(event.with(row));
        let own_deadline = event.time_ms + span_ms;
        let deadline = match row {
            Some(_) => deadline.max(Some(own_deadline)),
            // A later `versioned` keeps a row that is newer than its delete, so that must expire.
            None => deadline.filter(|due_ms| *due_ms > own_deadline),
        };
        if let Some(due_ms) = deadline {
            deadlines.insert(event.key, due_ms);
            timers.set(event.key, due_ms);
        }
    });
    results
}
