//! How a topic's records are read and written: codecs, and the time of an event.

use bytes::Bytes;
use highwater_streams::{App, BoxError, Codec, Time, Topic, Tumbling, at};

use crate::fixture::{Fixture, minutes, show};

/// Two bytes, the high one first.
struct BigEndian;

impl Codec<u32> for BigEndian {
    fn decode(&self, bytes: &Bytes) -> Result<u32, BoxError> {
        let pair = <[u8; 2]>::try_from(&bytes[..]).map_err(|_| "not two bytes")?;
        Ok(u16::from_be_bytes(pair).into())
    }

    fn encode(&self, value: &u32, out: &mut Vec<u8>) -> Result<(), BoxError> {
        let value = u16::try_from(*value).map_err(|_| "too large for two bytes")?;
        out.extend(value.to_be_bytes());
        Ok(())
    }
}

#[test]
fn a_users_codec_reads_and_writes_and_what_it_refuses_is_dead() {
    let numbers = |name| Topic::<(), u32>::with_codec(name, BigEndian);
    let (app, input) = (App::new("test"), numbers("in"));
    app.stream(&input).map(|one| one * 2).to(&numbers("out"));
    let test = app.test();
    for bytes in [&[1_u8, 2][..], &[7], &[255, 255], &[0, 3]] {
        test.input(&input)
            .send_bytes(None, Some(bytes), at("10:00"));
    }
    let written = test.output(&Topic::<(), _>::bytes("out")).take();
    let written = Vec::from_iter(written.into_iter().map(|((), bytes)| bytes.to_vec()));
    assert_eq!(written, [[2, 4], [0, 6]]);
    let [unread, unwritten] = test.dead().try_into().unwrap();
    assert!(unread.reason.contains("not two bytes"), "{unread:?}");
    assert!(unwritten.reason.contains("too large"), "{unwritten:?}");
}

#[test]
fn bytes_pass_as_they_are() {
    let [input, output] = ["in", "out"].map(Topic::<Bytes, Bytes>::bytes);
    let app = App::new("test");
    app.stream(&input).to(&output);
    let test = app.test();
    let no_text = Bytes::from_static(b"\xff\x00\xfe");
    let rows = [(no_text.clone(), no_text), ("k".into(), Bytes::new())];
    for (key, value) in rows.clone() {
        test.input(&input).send(key, value, at("10:00"));
    }
    assert_eq!(test.output(&output).take(), rows);
}

#[test]
fn only_bytes_that_are_not_kept_share_the_memory_of_their_batch() {
    let [passed, counted, rows, shared] =
        ["passed", "counted", "rows", "shared"].map(Topic::<String, Bytes>::bytes);
    let (app, out) = (App::new("test"), Topic::json("out"));
    let events = app.stream(&passed).map(|bytes| bytes.is_unique());
    events.to(&out);
    let own = app.stream(&counted).map(|bytes| bytes.is_unique());
    own.to(&out);
    own.count();
    let own = app.table(&rows).map(|_, bytes| bytes.is_unique());
    own.changes().flat_map(|row| row).to(&out);
    let everywhere = app.table_everywhere(&shared);
    let is_own = |_, row: Option<&Bytes>| Some(row?.is_unique());
    (events.with_everywhere(&everywhere, |_| "shared".to_owned(), is_own)).to(&out);

    let test = app.test();
    let send = |topic: &Topic<String, Bytes>| {
        (test.input(topic)).send(topic.name().into(), "value".into(), at("10:00"));
        Vec::from_iter(test.output(&out).take().into_iter().map(|(_, own)| own))
    };
    assert_eq!(send(&passed), [false]);
    assert_eq!(send(&counted), [true]);
    assert_eq!(send(&rows), [true]);
    send(&shared);
    assert_eq!(send(&passed), [false, true]);
}

#[test]
fn the_time_in_a_value_decides_windows_and_lateness() {
    let input = Topic::<String, Time>::json("in").event_time(|time| *time);
    let test = Fixture::of(|app| {
        let windows = app.stream(&input).window(Tumbling::of(minutes(1)));
        windows.count().map(show)
    });
    for time in ["10:00:10", "10:00:50", "10:01:30", "10:00:20"] {
        let input = test.driver.input(&input);
        input.send("k".into(), at(time), at("12:00"));
    }
    assert_eq!(test.take(), ["10:00:00-10:01:00 2"]);
    assert_eq!(test.driver.late().len(), 1);
    assert_eq!(test.finish(), ["10:01:00-10:02:00 1"]);
}
