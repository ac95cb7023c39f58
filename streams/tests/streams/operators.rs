//! The small steps: what each gives, also across a restart.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use highwater_streams::aggregate::{count, sum};
use highwater_streams::{
    App, BoxError, Calendar, Calls, Codec, Context, Fetch, Header, Pattern, Process, Session,
    TestDriver, Time, Topic, Tumbling, at,
};
use serde::{Deserialize, Deserializer, Serialize};

use crate::fixture::{Fixture, Texts, clock, minutes, seconds, show, text};

fn send_all<W: highwater_streams::Value + highwater_streams::Stored>(
    test: &Fixture<W>,
    events: &[(&str, &str)],
) {
    for (value, time) in events {
        test.send(value, time);
        test.restart();
    }
}

#[test]
fn headers_and_place_pass_moves_held_events_and_calls() {
    let test = Fixture::new(|events| {
        let marked = events.map_with_metadata(|_, value, metadata| {
            metadata.set_header("seen", &value);
            value
        });
        let called = (marked.key_by(String::clone).sort_by_time())
            .map_async(Calls::at_most(1), async |_, value| Ok::<_, String>(value));
        called.map_with_metadata(|_, _, metadata| {
            let place = metadata.place().unwrap();
            format!("{}/{}/{}", place.topic, place.partition, place.offset)
        })
    });
    let own = [
        Header::new("trace", "7"),
        Header::new("highwater.app.replayed", ""),
    ];
    test.send("a", "10:00");
    let input = test.driver.input(&text("in"));
    input.send_with_headers("k".into(), "b".into(), at("10:01"), &own);
    test.restart();
    test.driver.finish();
    let (_, place, headers) = test.driver.output(&test.out).take_with_headers().remove(1);
    assert_eq!(place, "in/0/1");
    assert_eq!(
        headers,
        [Header::new("trace", "7"), Header::new("seen", "b")]
    );
}

#[test]
fn values_are_reduced_and_folded() {
    let events = [("a", "10:00"), ("-", "10:00"), ("b", "10:00")];
    let letters = |events: Texts| events.filter_map(|it| (it != "-").then(|| it.to_uppercase()));
    let test = Fixture::new(|it| letters(it).reduce(|all, next| all + &next).changes());
    send_all(&test, &events);
    assert_eq!(test.take(), [Some("A".into()), Some("AB".into())]);
    let test = Fixture::new(|it| {
        let windows = letters(it).window(Tumbling::of(minutes(1)));
        windows
            .fold(">".to_owned(), |all, next| *all += next)
            .map(show)
    });
    send_all(&test, &events);
    assert_eq!(test.finish(), ["10:00:00-10:01:00 >AB"]);
}

#[test]
fn duplicates_are_dropped_within_the_span() {
    let test = Fixture::new(|events| events.deduplicate(minutes(5)));
    send_all(
        &test,
        &[
            ("a", "10:00"),
            ("b", "10:04:59"),
            ("c", "10:05"),
            ("d", "10:06"),
        ],
    );
    assert_eq!(test.take(), ["a", "c"]);
}

#[test]
fn an_older_event_is_a_duplicate_only_of_one_that_is_near_it() {
    let test = Fixture::new(|events| events.deduplicate(minutes(5)));
    let test = test.with(TestDriver::manual_watermarks);
    send_all(&test, &[("a", "10:00"), ("b", "12:00"), ("c", "11:00")]);
    test.restart();
    let near = ["10:04", "10:56", "11:04", "11:56"];
    send_all(&test, &near.map(|time| ("again", time)));
    test.send("d", "10:55");
    assert_eq!(test.take(), ["a", "b", "c", "d"]);
}

#[test]
fn an_event_that_is_out_of_order_bridges_the_gap_of_a_count_only_behind_a_sort() {
    let begun_anew = [Some(1), None, Some(1), Some(2)];
    let bridged = [Some(1), Some(2), Some(3)];
    for (is_sorted, expected) in [(false, &begun_anew[..]), (true, &bridged)] {
        let test = Fixture::of(|app| {
            let mut events = app.stream(&text("in").disorder(minutes(10)));
            if is_sorted {
                events = events.sort_by_time();
            }
            events.count().expire_after(minutes(5)).changes()
        });
        send_all(&test, &[("x", "10:00"), ("x", "10:06"), ("x", "10:03")]);
        assert_eq!(test.finish(), expected);
    }
}

#[test]
fn a_versioned_count_has_no_row_between_its_expiry_and_its_next_event() {
    let test = Fixture::of(|app| {
        let counts = app.stream(&text("in")).count().expire_after(minutes(1));
        let asking = app.stream(&text("asks"));
        asking.with_table(&counts.versioned(minutes(60)), |_, row| Some(row.copied()))
    });
    for time in ["10:00:30", "10:05", "10:09:30"] {
        test.send_to("asks", "k", "x", time);
    }
    send_all(&test, &[("x", "10:00"), ("x", "10:00:01"), ("x", "10:09")]);
    assert_eq!(test.finish(), [Some(2), None, Some(1)]);
}

#[test]
#[should_panic(expected = "`expire_after` with two spans")]
fn two_spans_for_one_aggregate_are_refused() {
    let test = Fixture::new(|events| {
        let counts = events.count().expire_after(minutes(1));
        counts.expire_after(minutes(60)).changes()
    });
    test.take();
}

#[test]
fn events_are_sorted_and_counted_off() {
    let test = Fixture::new(|events| {
        let sorted = events.sort_by_time();
        sorted.window_by_count(2, sum(|text: &String| text.parse::<u32>().unwrap()))
    });
    let test = test.with(TestDriver::manual_watermarks);
    send_all(
        &test,
        &[
            ("4", "10:03"),
            ("1", "10:00"),
            ("8", "10:04"),
            ("2", "10:01"),
            ("9", "11:00"),
        ],
    );
    assert_eq!(test.finish(), [3, 12]);
}

#[test]
fn a_count_that_has_expired_is_deleted_and_begins_anew() {
    let test = Fixture::new(|events| events.count().expire_after(minutes(5)).changes());
    send_all(&test, &[("x", "10:00"), ("x", "10:04"), ("x", "10:09")]);
    assert_eq!(test.take(), [Some(1), Some(2), None, Some(1)]);
    test.driver.advance_clock(minutes(4));
    assert_eq!(test.take(), []);
    test.driver.advance_clock(minutes(2));
    assert_eq!(test.take(), [None]);
    test.send("x", "10:16");
    assert_eq!(test.finish(), [Some(1)]);
}

#[test]
fn a_stream_deletes_from_a_topic_and_from_a_table() {
    let (app, [direct, table]) = (App::new("app"), ["direct", "table"].map(text));
    let rows = app
        .stream(&text("in"))
        .map(|it| (it != "gone").then_some(it));
    rows.to_with_nulls(&direct);
    rows.latest_with_deletes().to(&table);
    let driver = app.test();
    for (sent, row) in [("a", Some("a".to_owned())), ("gone", None)] {
        driver
            .input(&text("in"))
            .send("k".into(), sent.into(), at("10:00"));
        for topic in [&direct, &table] {
            assert_eq!(
                driver.output(topic).take_changes(),
                [("k".into(), row.clone())]
            );
        }
    }
}

#[test]
fn calendar_windows_follow_the_time_zone() {
    for (windows, start, end) in [
        (
            Calendar::days("Europe/Berlin"),
            "2025-03-29T23:00Z",
            "2025-03-30T22:00Z",
        ),
        (
            Calendar::weeks("America/New_York"),
            "2025-03-24T04:00Z",
            "2025-03-31T04:00Z",
        ),
        (
            Calendar::months("Asia/Kolkata"),
            "2025-02-28T18:30Z",
            "2025-03-31T18:30Z",
        ),
        (
            Calendar::years("UTC"),
            "2025-01-01T00:00Z",
            "2026-01-01T00:00Z",
        ),
    ] {
        let test = Fixture::new(|it| {
            it.window(windows)
                .count()
                .map(|it| (it.start, it.end, it.value))
        });
        let last = (at(end) - Duration::from_millis(1)).to_string();
        send_all(&test, &[("x", start), ("x", &last), ("x", end)]);
        assert_eq!(test.take(), [(at(start), at(end), 2)]);
    }
}

#[test]
#[should_panic(expected = "does not know that time zone")]
fn an_unknown_time_zone_is_refused() {
    Fixture::new(|events| events.window(Calendar::days("Mars/Olympus")).count()).take();
}

#[test]
fn the_early_result_of_a_session_that_merges_is_deleted() {
    let (app, out) = (App::new("app"), Topic::json("out"));
    let sessions = Session::with_gap(minutes(5)).early(seconds(1));
    app.stream(&text("in"))
        .window(sessions)
        .table(count())
        .to(&out);
    let driver = app.test().manual_watermarks();
    for time in ["10:01", "10:09", "10:05", "10:00"] {
        driver
            .input(&text("in"))
            .send("k".into(), "x".into(), at(time));
        driver.advance_clock(seconds(1));
    }
    driver.finish();
    let rows = BTreeMap::from_iter(driver.output(&out).take_changes());
    let rows = Vec::from_iter(
        rows.into_iter()
            .map(|(key, row)| (clock(key.1), row.map(show))),
    );
    let whole = Some("10:00:00-10:14:00 4".to_owned());
    assert_eq!(
        rows,
        [
            ("10:00:00".into(), whole),
            ("10:01:00".into(), None),
            ("10:09:00".into(), None)
        ]
    );
}

/// An event sets a timer of each kind, and "cancel" cancels them.
struct Alarm;

impl Process<String, String> for Alarm {
    type State = (Time, Time);
    type Out = String;

    fn on_event(
        &self,
        _: &String,
        value: String,
        set: &mut Option<Self::State>,
        context: &mut Context<'_, String>,
    ) {
        if let Some((by_time, by_clock)) = set.take_if(|_| value == "cancel") {
            context.cancel_wake(by_time);
            context.cancel_wake_at_clock(by_clock);
        } else {
            let due = *set.insert((context.time() + minutes(1), context.clock() + minutes(1)));
            context.wake_at(due.0);
            context.wake_at_clock(due.1);
        }
    }

    fn on_timer(
        &self,
        key: &String,
        _: &mut Option<Self::State>,
        context: &mut Context<'_, String>,
    ) {
        context.emit(format!("{key} by time"));
    }

    fn on_clock_timer(
        &self,
        key: &String,
        _: &mut Option<Self::State>,
        context: &mut Context<'_, String>,
    ) {
        context.emit(format!("{key} by the clock"));
    }
}

#[test]
fn timers_go_by_the_clock_and_can_be_cancelled() {
    let test = Fixture::new(|events| events.process(Alarm));
    test.driver.set_clock(at("20:00"));
    for (key, value) in [("a", "set"), ("b", "set"), ("b", "cancel")] {
        test.send_to("in", key, value, "10:00");
        test.restart();
    }
    test.driver.advance_clock(seconds(59));
    assert!(test.take().is_empty());
    test.driver.advance_clock(seconds(1));
    assert_eq!(test.take(), ["a by the clock"]);
    assert_eq!(test.finish(), ["a by time"]);
}

#[test]
fn a_long_repetition_matches_whole() {
    for failures in [60, 200, 600] {
        let test = Fixture::new(|events| {
            let pattern = Pattern::first("failed", |it: &String| it == "failed").times(3..);
            let found = events.find(pattern.then("ok", |it| it == "ok").within(minutes(60)));
            let matches = found.map(|_, found| found.get("failed").len());
            matches.merge(&found.timed_out().map(|_| 0))
        });
        (0..failures).for_each(|_| test.send("failed", "10:00"));
        test.send("ok", "10:01");
        assert_eq!(test.finish(), [failures]);
    }
}

#[test]
fn a_call_is_tried_again_and_then_fails_with_its_reason() {
    let attempts = Arc::new(AtomicU32::new(0));
    let test = Fixture::new(|events| {
        let calls = Calls::at_most(2)
            .retries(1)
            .timeout(Duration::from_millis(10));
        let called = events.map_async(calls, move |_, value: String| {
            let attempt = attempts.fetch_add(1, Ordering::Relaxed);
            async move {
                match &*value {
                    "hang" => std::future::pending().await,
                    "panic" => panic!("oh"),
                    _ if attempt == 0 => Err("busy"),
                    _ => Ok(format!("attempt {attempt}")),
                }
            }
        });
        called.map(|result| result.unwrap_or_else(|it| format!("{}: {it}", it.value)))
    });
    send_all(
        &test,
        &[("flaky", "10:00"), ("hang", "10:00"), ("panic", "10:00")],
    );
    let expected = [
        "attempt 1",
        "hang: no response within 10ms",
        "panic: panicked: oh",
    ];
    assert_eq!(test.take(), expected);
}

#[test]
fn topics_are_read_by_pattern_and_chosen_for_each_event() {
    let app = App::new("app");
    (app.stream(&text("in-*"))).to_each(&text("out-*"), |_, value| value.clone());
    let driver = app.test().with_topics(&["in-a", "in-b"]);
    for (topic, value) in [
        ("in-a", "out-1"),
        ("in-b", "out-2"),
        ("in-b", "in-a"),
        ("in-a", "out-?"),
    ] {
        driver
            .input(&text(topic))
            .send(topic.into(), value.into(), at("10:00"));
    }
    assert_eq!(
        driver.output(&text("out-1")).take(),
        [("in-a".into(), "out-1".into())]
    );
    assert_eq!(
        driver.output(&text("out-2")).take(),
        [("in-b".into(), "out-2".into())]
    );
    assert_eq!(
        Vec::from_iter(driver.dead().into_iter().map(|dead| dead.reason)),
        [
            r#"the function chose "in-a", which does not match out-*"#,
            r#"the function chose "out-?", which is no name of a topic"#
        ]
    );
}

/// It can decode once it has fetched its schema.
#[derive(Default)]
struct WithSchema(Arc<AtomicBool>);

impl Codec<String> for WithSchema {
    fn decode(&self, bytes: &Bytes) -> Result<String, BoxError> {
        let is_known = self.0.load(Ordering::Relaxed);
        Ok(is_known
            .then(|| String::from_utf8(bytes.to_vec()))
            .ok_or("unknown schema")??)
    }

    fn encode(&self, _: &String, _: &mut Vec<u8>) -> Result<(), BoxError> {
        Err("it only reads".into())
    }

    fn fetch(&self, _: &Bytes) -> Option<Fetch> {
        let is_known = Arc::clone(&self.0);
        Some(Box::pin(async move {
            is_known.store(true, Ordering::Relaxed);
            Ok(())
        }))
    }
}

#[test]
fn a_codec_fetches_what_it_lacks_once_for_a_record() {
    let test = Fixture::of(|app| app.stream(&Topic::with_codec("in", WithSchema::default())));
    test.send("a", "10:00");
    let input = test.driver.input(&text("in"));
    input.send_bytes(Some(b"k"), Some(&[0xff]), at("10:00"));
    assert_eq!(test.take(), ["a"]);
    assert_eq!(test.driver.dead().len(), 1);
}

#[test]
#[should_panic(expected = "its type cannot read what it writes")]
fn state_that_cannot_be_read_back_is_refused_when_it_is_written() {
    #[derive(Clone, Serialize, Deserialize)]
    struct Price(#[serde(deserialize_with = "from_text")] u32);
    fn from_text<'de, D: Deserializer<'de>>(text: D) -> Result<u32, D::Error> {
        String::deserialize(text)?
            .parse()
            .map_err(serde::de::Error::custom)
    }
    let test = Fixture::new(|events| events.map(|_| Price(7)).reduce(|it, _| it).changes());
    test.send("x", "10:00");
    test.take();
}
