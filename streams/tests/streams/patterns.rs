//! Patterns.

use std::sync::atomic::{AtomicUsize, Ordering};

use highwater_streams::{Match, Pattern, TestDriver};
use serde::{Deserialize, Serialize};

use crate::fixture::{Fixture, clock, minutes};

fn is(letter: char) -> impl Fn(&String) -> bool {
    move |value| value.starts_with(letter)
}

fn a() -> Pattern<String> {
    Pattern::first("a", is('a'))
}

fn finding(pattern: Pattern<String>) -> Fixture<String> {
    let show = |found: Match<String>| {
        format!(
            "{} {}",
            String::from_iter(found.events().cloned()),
            &clock(found.end)[..5]
        )
    };
    Fixture::new(|events| {
        let found = events.find(pattern);
        let timed_out = found
            .timed_out()
            .map(move |attempt| format!("only {}", show(attempt)));
        found.map(move |_, found| show(found)).merge(&timed_out)
    })
}

/// Sends one letter a minute, numbered, and restarts after each.
fn find(pattern: Pattern<String>, letters: &str) -> Vec<String> {
    let test = finding(pattern);
    for (minute, letter) in letters.chars().enumerate() {
        test.send(&format!("{letter}{minute}"), &format!("10:0{minute}"));
        test.restart();
    }
    test.finish()
}

#[test]
fn then_skips_other_events_and_next_does_not() {
    assert_eq!(find(a().then("b", is('b')), "axabb"), ["a0b3 10:03"]);
    assert_eq!(find(a().next("b", is('b')), "axabb"), ["a2b3 10:03"]);
}

#[test]
fn steps_repeat_or_are_left_out() {
    let b = || a().then("b", is('b'));
    assert_eq!(
        find(b().times(2..).then("c", is('c')), "abcbbc"),
        ["a0b1b3b4c5 10:05"]
    );
    assert_eq!(
        find(b().optional().then("c", is('c')), "acabc"),
        ["a0c1 10:01", "a2b3c4 10:04"]
    );
    assert_eq!(find(a().times(3..=3), "aaaaaa").len(), 2);
    assert_eq!(find(a().times(3..=3).overlapping(), "aaaaaa").len(), 4);
}

#[test]
fn an_absence_holds_only_until_the_next_step() {
    let pattern = || {
        a().without("b", is('b'))
            .then("c", is('c'))
            .then("d", is('d'))
    };
    assert_eq!(find(pattern(), "acbcd"), ["a0c1d4 10:04"]);
    assert_eq!(find(pattern(), "abccd"), [""; 0]);
    assert_eq!(find(pattern(), "abacd"), ["a2c3d4 10:04"]);
}

#[test]
fn a_condition_sees_what_was_matched() {
    let same = |value: &String, so_far: &Match<String>| value[..1] == so_far.get("any")[0][..1];
    assert_eq!(
        find(
            Pattern::first("any", |_| true).then_if("same", same),
            "abcb"
        ),
        ["b1b3 10:03"]
    );
}

#[test]
fn the_last_event_must_come_before_the_span_ends() {
    let pattern = a().then("b", is('b')).within(minutes(2));
    assert_eq!(find(pattern, "axbab"), ["only a0 10:02", "a3b4 10:04"]);
}

#[test]
fn an_absence_at_the_end_matches_when_the_span_ends() {
    let pattern = || a().without("b", is('b')).within(minutes(2));
    assert_eq!(find(pattern(), "abaaxb"), ["a2 10:04", "a3 10:05"]);
    let test = finding(pattern());
    test.send("a", "10:00");
    test.driver.advance_clock(minutes(3));
    assert_eq!(test.take(), ["a 10:02"]);
}

#[test]
fn events_are_matched_in_the_order_of_their_times() {
    let test = finding(a().then("b", is('b'))).with(TestDriver::manual_watermarks);
    test.send("b", "10:01");
    test.send("a", "10:00");
    test.watermark("in", "10:02");
    test.send("a", "10:01");
    assert_eq!(test.take(), ["ab 10:01"]);
    assert_eq!(test.driver.late()[0].reason, "pattern_passed");
}

#[test]
fn the_oldest_of_too_many_attempts_times_out() {
    let test = finding(a().then("b", is('b')));
    (0..1001).for_each(|n| test.send(&format!("a{n}"), "10:00"));
    assert_eq!(test.finish(), ["only a0 10:00"]);
}

#[test]
fn the_matches_of_a_burst_are_not_in_memory_at_once() {
    const EVENTS: usize = 120;
    static COPIES: AtomicUsize = AtomicUsize::new(0);

    #[derive(Serialize, Deserialize)]
    struct Counted;

    impl Clone for Counted {
        fn clone(&self) -> Self {
            COPIES.fetch_add(1, Ordering::Relaxed);
            Self
        }
    }

    let test = Fixture::new(|events| {
        let pattern = Pattern::first("a", |_| true).times(1..).overlapping();
        let found = events.map(|_| Counted).find(pattern);
        found.map(|_, _| COPIES.swap(0, Ordering::Relaxed))
    });
    (0..EVENTS).for_each(|_| test.send("a", "10:00"));
    let copies = test.finish();
    assert_eq!(copies.len(), EVENTS * (EVENTS + 1) / 2);
    let most = copies.into_iter().max();
    assert!((Some(EVENTS)..Some(100_000)).contains(&most), "{most:?}");
}
