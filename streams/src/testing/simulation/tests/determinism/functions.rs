//! The user functions of the generated programs. The app and the oracle call the same ones.
//!
//! Most of them hash their arguments, so a result shows the order in which it was computed.

use crate::LateReason;

/// The bytes of these keys sort in another order than their numbers.
pub(super) const KEYS: [u32; 5] = [1, 2, 3, 10, 21];
/// The keys from here on belong to the records that only move time at the end of the input.
pub(super) const FIRST_CLOSING_KEY: u32 = 100;
/// How many values `top`, `collect` and `window_by_count` take.
pub(super) const FEW: usize = 3;

/// Neither commutative nor associative, and never negative.
pub(super) fn mix(first: i64, second: i64) -> i64 {
    (first % 10_007 * 31 + second % 10_007 * 17 + 7).rem_euclid(10_007)
}

pub(super) fn digest(values: impl IntoIterator<Item = i64>) -> i64 {
    values.into_iter().fold(1, mix)
}

pub(super) fn passes(value: &i64) -> bool {
    value % 5 != 0
}

pub(super) fn expand(value: i64) -> Vec<i64> {
    (0..value % 4).map(|index| mix(value, index)).collect()
}

pub(super) fn key_of(value: &i64) -> u32 {
    KEYS[usize::try_from(value / 7).unwrap() % KEYS.len()]
}

pub(super) fn salted_key(value: i64, salt: i64) -> u32 {
    key_of(&(value * salt % 101))
}

/// The rank for `top` and the thing for `distinct`. Many values have the same.
pub(super) fn class_of(value: &i64) -> i64 {
    value % 4
}

pub(super) fn row_or_delete(value: i64) -> Option<i64> {
    Some(value).filter(|value| value % 6 != 0)
}

pub(super) fn change_as_value(row: Option<i64>) -> i64 {
    row.map_or(0, |row| row + 1)
}

pub(super) fn pair(left: Option<i64>, right: Option<i64>) -> i64 {
    mix(change_as_value(left), change_as_value(right))
}

/// Has few results, so that a change of a table often leaves the joined row as it is.
pub(super) fn joined_row(left: Option<i64>, right: Option<i64>) -> Option<i64> {
    row_or_delete(pair(left, right) % 12).map(|row| row * 7)
}

pub(super) fn begins_match(value: &i64) -> bool {
    value % 2 == 0
}

pub(super) fn ends_match(value: &i64) -> bool {
    value % 3 == 0
}

pub(super) fn late_value(value: i64, reason: LateReason, watermark_ms: i64) -> i64 {
    digest([value, reason as i64, watermark_ms])
}

/// What a call of the programs' `Process` does, in the order of the fields.
#[derive(Default)]
pub(super) struct Actions {
    pub(super) emit: Vec<i64>,
    pub(super) cancel_ms: Option<i64>,
    pub(super) wake_ms: Vec<i64>,
}

/// Timers are on a grid so that they coincide, and some are due already.
pub(super) fn on_event(state: &mut i64, value: i64, time_ms: i64, watermark_ms: i64) -> Actions {
    *state = digest([*state, value, watermark_ms]);
    let timer = |steps: i64| (time_ms.div_euclid(500) + steps) * 500;
    let mut actions = Actions {
        emit: (0..value % 3).map(|index| mix(*state, index)).collect(),
        ..Actions::default()
    };
    match value % 7 {
        0 => actions.cancel_ms = Some(timer(1)),
        1 => actions.wake_ms = vec![timer(0), timer(-2)],
        2 | 3 => actions.wake_ms = vec![timer(1)],
        4 => actions.wake_ms = vec![timer(4)],
        _ => {}
    }
    actions
}

/// The end of the input shows in the watermark, so only a timer that `repeats` looks at that.
pub(super) fn on_timer(state: &mut i64, repeats: bool, time_ms: i64, watermark_ms: i64) -> Actions {
    *state = digest([*state, time_ms, if repeats { watermark_ms } else { 0 }]);
    let mut actions = Actions {
        emit: vec![*state],
        ..Actions::default()
    };
    if repeats && *state % 3 == 0 {
        actions.wake_ms.push(time_ms + 500);
    }
    actions
}
