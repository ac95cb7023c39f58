//! `deduplicate`, `sort_by_time`, joins of streams and patterns.

use super::super::functions::{begins_match, digest, ends_match, pair};
use super::super::program::{Find, Join, Side};
use super::{Cause, Context, Either, Event, Position, interleave, key_bytes, sorted};
use crate::LateReason;

pub(super) fn deduplicate(context: &Context, events: &[Event], span_ms: i64) -> Vec<Event> {
    let mut passed: Vec<Event> = Vec::new();
    for event in events {
        let is_duplicate = passed.iter().any(|earlier| {
            let forgotten_ms = earlier.time_ms.max(context.own_watermark(earlier)) + span_ms;
            earlier.key == event.key
                && forgotten_ms > context.own_watermark(event)
                && (earlier.time_ms - event.time_ms).abs() < span_ms
        });
        if !is_duplicate {
            passed.push(*event);
        }
    }
    passed
}

pub(super) fn sort_by_time(
    context: &mut Context,
    events: &[Event],
    late: LateReason,
) -> Vec<Event> {
    let mut on_time = Vec::new();
    for event in events {
        let watermark_ms = context.own_watermark(event);
        if event.time_ms < watermark_ms {
            let position = context.retimed(watermark_ms);
            context.set_aside(Side::Late, late, *event, position);
        } else {
            on_time.push(*event);
        }
    }
    context.retime(&on_time)
}

/// An event that a join has taken.
struct Taken {
    event: Event,
    is_left: bool,
    /// How much later a partner may be.
    reach_ms: i64,
    has_partner: bool,
}

/// A pair has the position of its later event.
pub(super) fn join(
    context: &mut Context,
    left: &[Event],
    right: &[Event],
    join: Join,
) -> Vec<Event> {
    let mut taken: Vec<Taken> = Vec::new();
    let mut results = Vec::new();
    for event in interleave(left, right) {
        let (value, side, reach_ms) = match event.value {
            Either::Left(value) => (value, Side::Late, join.after_ms),
            Either::Right(value) => (value, Side::LateRight, join.before_ms),
        };
        if event.time_ms + join.grace_ms < context.own_watermark(&event) {
            let late = event.with(value);
            context.set_aside(side, LateReason::JoinClosed, late, event.position);
            continue;
        }
        let is_left = side == Side::Late;
        let partners = taken.iter_mut().filter(|other| {
            let distance_ms = other.event.time_ms - event.time_ms;
            other.is_left != is_left
                && other.event.key == event.key
                && (-other.reach_ms..=reach_ms).contains(&distance_ms)
        });
        let mut partners: Vec<&mut Taken> = partners.collect();
        partners.sort_by_key(|partner| partner.event.time_ms);
        for partner in &mut partners {
            partner.has_partner = true;
            let result = event.with(pair_from(is_left, value, Some(partner.event.value)));
            results.push(result.at_time(event.time_ms.max(partner.event.time_ms)));
        }
        let has_partner = !partners.is_empty();
        taken.push(Taken {
            event: event.with(value),
            is_left,
            reach_ms,
            has_partner,
        });
    }
    taken.sort_by_key(|taken| (key_bytes(taken.event.key), taken.is_left));
    let unmatched = taken.iter().filter(|taken| !taken.has_partner);
    for alone in unmatched.filter(|_| join.is_outer) {
        let time_ms = alone.event.time_ms + alone.reach_ms;
        results.push(Event {
            position: context.retimed(time_ms + join.grace_ms + context.disorder_ms),
            key: alone.event.key,
            value: pair_from(alone.is_left, alone.event.value, None),
            time_ms,
        });
    }
    sorted(results)
}

fn pair_from(is_left: bool, own: i64, partner: Option<i64>) -> i64 {
    if is_left {
        pair(Some(own), partner)
    } else {
        pair(partner, Some(own))
    }
}

/// An attempt is its first event. Its deadline precedes the events of that time.
pub(super) fn find(context: &mut Context, events: &[Event], find: Find) -> Vec<Event> {
    let mut attempts: Vec<Event> = Vec::new();
    let mut completed = Vec::new();
    for event in sort_by_time(context, events, LateReason::PatternPassed) {
        let mut is_used_up = false;
        if ends_match(&event.value) {
            let ended = attempts.extract_if(.., |first| {
                first.key == event.key && event.time_ms < first.time_ms + find.within_ms
            });
            for first in ended {
                if !find.is_absence && !is_used_up {
                    completed.push(event.with(digest([first.value, event.value])));
                    is_used_up = !find.is_overlapping;
                }
            }
        }
        if begins_match(&event.value) && !is_used_up {
            attempts.push(event);
        }
    }
    attempts.sort_by_key(|first| (first.time_ms, key_bytes(first.key)));
    let at_deadline = attempts.iter().map(|first| Event {
        position: Position {
            stream_time_ms: first.time_ms + find.within_ms,
            cause: Cause::Timer { step: context.step },
        },
        key: first.key,
        value: digest([first.value]),
        time_ms: first.time_ms + find.within_ms,
    });
    let at_deadline = at_deadline.collect();
    if find.is_absence {
        return at_deadline;
    }
    context.timed_out = at_deadline;
    completed
}
