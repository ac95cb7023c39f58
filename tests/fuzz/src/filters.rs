//! Conditions and select lists, and the JSON in which they find fields.

use highwater_filter::{Content, Filter, Projection, Record, SyntaxError};
use highwater_proto::batch::Headers;
use serde::de::IgnoredAny;

/// The input is an expression, a zero byte, and the bytes that serve as key and as value.
pub(crate) fn filter(input: &[u8]) -> bool {
    let mut parts = input.splitn(2, |byte| *byte == 0);
    let Ok(expression) = str::from_utf8(parts.next().unwrap_or_default()) else {
        return false;
    };
    let content = parts.next().map_or(Content::Null, Content::Stored);
    let record = Record {
        key: content,
        value: content,
        headers: &Headers::default(),
        timestamp_ms: 0,
        partition: 0,
        offset: 0,
    };
    let results = [
        check_condition(expression, &record),
        check_select_list(expression, &record),
    ];
    for error in results.iter().filter_map(|result| result.as_ref().err()) {
        assert!((1..=expression.chars().count() + 1).contains(&error.position));
    }
    results.iter().any(Result::is_ok)
}

fn check_condition(condition: &str, record: &Record<'_>) -> Result<(), SyntaxError> {
    let mut filter = Filter::default();
    filter.require(condition)?;
    let passes = filter.passes(record);
    if let Ok(passes_strictly) = filter.passes_strictly(record) {
        assert_eq!(passes, passes_strictly);
    }
    filter.take_last_notes();
    let mut negation = Filter::default();
    // The longer condition may exceed a limit.
    if negation.require(&format!("NOT ({condition})")).is_ok() {
        assert!(!(passes && negation.passes(record)), "true and false");
    }
    Ok(())
}

fn check_select_list(list: &str, record: &Record<'_>) -> Result<(), SyntaxError> {
    let mut projection = Projection::parse(list)?;
    projection.set_secret(b"secret");
    if let Ok(projected) = projection.apply(record)
        && let Some(value) = projected.value
    {
        let text = String::from_utf8(value).expect("a new value is text");
        serde_json::from_str::<IgnoredAny>(&text).expect("a new value is JSON");
    }
    Ok(())
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let json = r#"{"a":-1.5e3,"b":{"c":["x\n",null,true]},"d e":"2026-01-01T10:00Z"}"#;
    let expressions = [
        "a <= -1 AND NOT (b.c.0 LIKE '%x!_' ESCAPE '!' OR b.c.2) OR _key.a IN (1, '2', NULL)",
        "\"d e\" BETWEEN TIMESTAMP '2026-01-01' AND _timestamp OR header('h') IS NOT NULL",
        "lower(coalesce(b.c.1, _value)) <> 'it''s' AND _offset >= _partition_id",
        "a, b.c, hmac(\"d e\") AS \"x\"\"\", _timestamp, b AS _key, NULL AS _headers",
        "lower(_key) AS _key, _value",
    ];
    let seeds = expressions.map(|expression| format!("{expression}\0{json}").into_bytes());
    seeds.into()
}
