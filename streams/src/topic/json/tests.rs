//! The fast paths against `serde_json` alone.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::read::read_directly;
use super::{read, write};

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Sample {
    id: u64,
    small: i8,
    text: String,
    ratio: f64,
    kinds: Vec<Kind>,
    empty: Empty,
    inner: Option<Box<Sample>>,
    #[serde(rename = "a\"b")]
    map: BTreeMap<u8, bool>,
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct Empty {}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Kind {
    A,
    B(u8),
}

const SAMPLES: [&str; 5] = [
    r#"{"id":9999999999999999999,"small":12,"text":"zwölf Wörter"}"#,
    r#"{ "id": 0, "small": -1, "text": "a\n\u00e9", "ratio": 1.5 } "#,
    r#"{"kinds":["A",{"B":1}],"empty":{},"inner":{"a\"b":{"1":true}}}"#,
    r#"{"x":10,"y":"z","z":[null],"i":1,"id":2}"#,
    "[1,2]",
];

fn assert_writes_the_same(value: &impl Serialize) {
    let mut out = Vec::new();
    write(value, &mut out).unwrap();
    assert_eq!(
        String::from_utf8(out).unwrap(),
        serde_json::to_string(value).unwrap()
    );
}

fn assert_same(text: &str) {
    let expected = serde_json::from_str::<Sample>(text).map_err(|error| error.to_string());
    assert_eq!(
        read(text).map_err(|error| error.to_string()),
        expected,
        "{text}"
    );
    expected.iter().for_each(assert_writes_the_same);
}

#[test]
fn usual_text_is_read_once() {
    for text in SAMPLES {
        assert_eq!(
            read_directly::<Sample>(text),
            Some(serde_json::from_str(text).unwrap())
        );
    }
}

#[test]
fn edited_text_gives_the_same_value_or_error() {
    for text in SAMPLES {
        for (at, old) in text.char_indices() {
            let (before, after) = (&text[..at], &text[at + old.len_utf8()..]);
            assert_same(before);
            assert_same(&format!("{before}{after}"));
            for new in "\"\\{},: \n\u{c}09-.edé".chars() {
                assert_same(&format!("{before}{new}{after}"));
                assert_same(&format!("{before}{old}{new}{after}"));
            }
        }
    }
    assert_same(r#"{"a\"b":{"1":true},"\u0069d":1}"#);
    assert_same(&r#"{"inner":"#.repeat(10_000));
}

#[test]
fn each_character_is_escaped_alike_at_each_position() {
    for character in '\0'..='\u{ff}' {
        for at in 0..20 {
            let mut text = "x".repeat(19);
            text.insert(at, character);
            assert_writes_the_same(&text);
        }
    }
}
