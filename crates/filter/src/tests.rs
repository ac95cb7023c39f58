use highwater_proto::batch::{Header, Headers};

use crate::{Content, Filter, Part, Projected, Projection, Record};

const ORDER: &str = r#"{
    "id": 9007199254740993, "total": 12.50, "price": "12.50", "region": "EU", "paid": true,
    "note": null, "at": "2026-01-01T10:00:00+01:00", "timestamp": 7, "odd name": "it's \u00c4",
    "customer": {"id": 42, "email": "ada@example.com"}, "items": [{"sku": "a_1"}, {"sku": "b%"}],
    "region": "second", "_key": "field", "lines": "a\nb", "\ud800": 1
}"#;

fn with_record<T>(key: Content<'_>, value: Content<'_>, run: impl FnOnce(&Record<'_>) -> T) -> T {
    let headers = [Header::new("trace", "old"), Header::new("trace", "17")];
    run(&Record {
        key,
        value,
        headers: &Headers::from_iter(headers),
        timestamp_ms: 1_767_225_600_000,
        partition: 3,
        offset: 10,
    })
}

fn with_order<T>(run: impl FnOnce(&Record<'_>) -> T) -> T {
    let value = Content::Stored(ORDER.as_bytes());
    with_record(Content::Stored(b"ada"), value, run)
}

fn filter(condition: &str) -> Filter {
    let mut filter = Filter::default();
    filter
        .require(condition)
        .unwrap_or_else(|error| panic!("{condition}: {error}"));
    filter
}

/// True, false or NULL.
fn truth(condition: &str, record: &Record<'_>) -> Option<bool> {
    let is_true = filter(condition).passes(record);
    let is_false = filter(&format!("NOT ({condition})")).passes(record);
    assert!(!(is_true && is_false), "{condition}");
    (is_true || is_false).then_some(is_true)
}

#[test]
fn true_conditions() {
    for condition in [
        "region = 'EU' and total > 12 AND total <= 12.5",
        "id = 9007199254740993 AND id <> 9007199254740992 AND id > 9007199254740992.0",
        "price = 12.5 AND total = '12.5' AND total = 1.25e+1 AND total > -.5",
        "customer.id IN (1, 42) AND customer.id NOT IN (1, 2) AND _value.customer.id == 042",
        "total BETWEEN 12 AND 13 AND total NOT BETWEEN 1 AND 2",
        "items.1.sku LIKE 'b!%' ESCAPE '!' AND items.0.sku LIKE '_\\_1' ESCAPE '\\'",
        "customer.email LIKE '%@example.com' AND customer.email NOT LIKE 'ada@example_'",
        "lines LIKE 'a_b' AND _value LIKE '%EU%'",
        "lower(\"odd name\") = 'it''s ä'",
        "note IS NULL AND missing IS NULL AND items.2 IS NULL AND customer IS NOT NULL",
        "coalesce(note, missing, total) = 12.5",
        "paid AND paid = TRUE AND NOT paid = false",
        "at = TIMESTAMP '2026-01-01 09:00:00' AND at > DATE '2026-01-01' AND timestamp = 7",
        "_timestamp = TIMESTAMP '2026-01-01T01:00+01:00' AND _timestamp < '2026-01-02'",
        "_key = 'ada' AND \"_key\" = 'field' AND _offset = 10 AND _partition_id = 3",
        "header('trace') = 17 AND header('other') IS NULL",
        "price < '100' AND price > '9.5' AND price <> '12.5' AND '12e4' < '9' AND '1-2' < '1-3'",
        "at < '2026-01-01 09:30:00' AND at = '2026-01-01T09:00:00Z' AND at > '2026-01-01'",
        "'2026-01-01T08:00:00Z' < '2026-01-01T08:00:00.5Z' AND '2026-01-01 a' < '2026-01-01 b'",
        "missing = 1 OR paid",
        "paid OR region = 'US' AND total = 0",
    ] {
        let truth = with_order(|order| truth(condition, order));
        assert_eq!(truth, Some(true), "{condition}");
    }
}

#[test]
fn false_and_null_conditions() {
    for (condition, expected) in [
        ("region = 'eu'", Some(false)),
        ("region LIKE 'E'", Some(false)),
        ("region LIKE '.U'", Some(false)),
        ("missing = 1 AND region = 'US'", Some(false)),
        ("(paid OR region = 'US') AND total = 0", Some(false)),
        ("missing = 1", None),
        ("note <> 1", None),
        ("missing = 1 AND paid", None),
        ("total NOT IN (1, NULL)", None),
        ("total BETWEEN 1 AND note", None),
        ("region > 5", None),
        ("paid = 'true'", None),
        ("customer = 1", None),
        ("total LIKE '1%'", None),
        ("lower(total) = '12.50'", None),
        ("_timestamp > 0", None),
        ("region", None),
    ] {
        let truth = with_order(|order| truth(condition, order));
        assert_eq!(truth, expected, "{condition}");
    }
}

#[test]
fn decoded_keys_have_their_type_and_binary_keys_are_not_null() {
    for (key, condition, expected) in [
        (Content::Decoded(b"\"ada\""), "_key = 'ada'", Some(true)),
        (Content::Decoded(b"42"), "_key > 9", Some(true)),
        (Content::Decoded(b"{\"id\":1}"), "_key.id = 1", Some(true)),
        (Content::Stored(b"\xff"), "_key IS NULL", Some(false)),
        (Content::Stored(b"\xff"), "_key <> 'a'", None),
        (Content::Stored(b"\0\0\0\0\x01a"), "_key LIKE '%a'", None),
        (Content::Null, "_key IS NULL AND _value IS NULL", Some(true)),
    ] {
        let truth = with_record(key, Content::Null, |record| truth(condition, record));
        assert_eq!(truth, expected, "{condition}");
    }
}

#[test]
fn a_value_that_is_not_json_has_no_fields_and_is_unreadable() {
    let filter = filter("a = 1");
    for value in [
        &b"{\"a\":1"[..],
        b"{\"a\":1} x",
        b"{\"a\":1,\"b\":\"\xff\"}",
        b"",
    ] {
        with_record(Content::Null, Content::Stored(value), |record| {
            assert!(!filter.passes(record));
            assert!(filter.passes_strictly(record).is_err());
        });
    }
    assert_eq!(
        filter.take_last_notes(),
        ["some values are not JSON, so they have no fields (4 records)"]
    );
    for value in [Content::Null, Content::Stored(b"1e999")] {
        let judged = with_record(Content::Null, value, |it| filter.passes_strictly(it));
        assert_eq!(judged, Ok(false));
    }
}

#[test]
fn deeply_nested_json_takes_no_stack() {
    let nested = format!("{}{}", "[".repeat(1 << 18), "]".repeat(1 << 18));
    let value = format!(r#"{{"a":{nested},"b":1}}"#);
    let filter = filter("a.0.0 IS NOT NULL AND b = 1");
    let value = Content::Stored(value.as_bytes());
    assert!(with_record(Content::Null, value, |it| filter.passes(it)));
}

#[test]
fn notes_count_what_could_not_be_judged() {
    let filter = filter("region IN (1, 2) OR regoin = \"EU\"");
    for _ in 0..3 {
        assert!(!with_order(|order| filter.passes(order)));
    }
    assert_eq!(
        filter.take_last_notes(),
        [
            "`region IN (1, 2)` is NULL for some records, because the text is not a number (3 \
             records)",
            "no scanned record has the field `regoin`",
            "no scanned record has the field `\"EU\"`; if you mean text, write it in single quotes",
        ]
    );
    assert_eq!(filter.take_last_notes(), [""; 0]);
}

#[test]
fn a_reader_without_an_end_hears_of_a_missing_field_once() {
    let filter = filter("region = 'US' AND totl > 1");
    let mut notes = Vec::new();
    for scanned in 1..=2000 {
        with_order(|order| filter.passes(order));
        notes.extend(filter.take_new_notes().into_iter().map(|it| (scanned, it)));
    }
    let note = "no scanned record has the field `totl`".to_owned();
    assert_eq!(notes, [(1000, note)]);
    assert_eq!(filter.take_last_notes(), [""; 0]);
}

#[test]
fn errors_have_a_position_and_a_remedy() {
    for (condition, position, words) in [
        ("", 1, "but the text ends"),
        ("ä = 1 b", 7, "expected AND, OR or the end"),
        ("a = 'x", 5, "not closed"),
        ("a = ‘x’", 5, "straight quotes"),
        ("a = NULL", 3, "IS NULL"),
        ("a + 1 > 2", 3, "no arithmetic"),
        ("user-id = 1", 5, "double quotes"),
        ("day = 2026-01-01", 11, "TIMESTAMP"),
        ("a = 1 && b = 2", 7, "as words"),
        ("a[0] = 1", 2, "items.0"),
        ("a. = 1", 3, "after the dot"),
        ("a = 12ab", 5, "not a number"),
        ("a = 1e999", 5, "not a number"),
        ("a NOT = 1", 7, "IN, BETWEEN or LIKE"),
        ("a IN ()", 7, "expected a field"),
        ("(a = 1", 7, "expected `)`"),
        ("a ILIKE 'x'", 3, "lower(name) LIKE"),
        ("a LIKE 'x!' ESCAPE '!'", 8, "ends with its escape"),
        ("a > TIMESTAMP '01/02/2026'", 15, "not a time"),
        ("a > DATE '2026-01-01T10:00[Europe/Rome]'", 10, "not a time"),
        ("hmac(a) = 'x'", 1, "in a select list"),
        ("WHERE a = 1", 1, "leave out"),
    ] {
        let error = Filter::default().require(condition).unwrap_err();
        assert_eq!(error.position, position, "{condition}: {error}");
        assert!(error.to_string().contains(words), "{condition}: {error}");
    }
}

#[test]
fn each_limit_is_reached_and_not_exceeded() {
    let check = |limit: usize, condition: fn(usize) -> String| {
        filter(&condition(limit));
        let error = Filter::default().require(&condition(limit + 1));
        let error = error.unwrap_err().to_string();
        assert!(error.contains(&format!("at most {limit} ")), "{error}");
    };
    check(4096, |bytes| format!("{:bytes$}", "a"));
    check(32, |n| format!("{}a{}", "(".repeat(n), ")".repeat(n)));
    check(32, |n| format!("{}a", "NOT ".repeat(n)));
    check(32, |n| format!("{}a{}", "lower(".repeat(n), ")".repeat(n)));
    check(64, |tests| vec!["a = 1"; tests].join(" OR "));
    check(16, |steps| vec!["a"; steps].join("."));
    check(512, |n| format!("a LIKE '{}'", "_".repeat(n)));
}

#[test]
fn simple_filters_compare_text() {
    let passes = |require: fn(&mut Filter)| {
        let mut filter = Filter::default();
        require(&mut filter);
        with_order(|order| filter.passes(order))
    };
    assert!(passes(|it| it.require_key("ada".into())));
    assert!(!passes(|it| it.require_key("ad".into())));
    assert!(passes(
        |it| it.require_header("trace".into(), Some("old".into()))
    ));
    assert!(!passes(|it| it.require_header("old".into(), None)));
    assert!(passes(|it| it.require_text("example")));
    assert!(passes(|it| it.require_field("total", "12.5".into())));
    assert!(passes(|it| it.require_field("note", "null".into())));
    assert!(!passes(|it| it.require_field("price", "12.5".into())));
}

fn projected(list: &str, record: &Record<'_>) -> (Option<String>, Option<String>) {
    let mut projection = Projection::parse(list).unwrap();
    projection.set_secret(b"Jefe");
    let Projected { key, value } = projection.apply(record).unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    (key.map(text), value.map(text))
}

#[test]
fn a_select_list_builds_an_object_with_every_digit() {
    let list = "id, total, customer.id AS _key, items.0, missing, \"odd name\" AS \"a\"\"b\", \
                _key, _timestamp, paid, .5 AS half";
    let (key, value) = with_order(|order| projected(list, order));
    assert_eq!(key.unwrap(), "42");
    let expected = concat!(
        r#"{"id":9007199254740993,"total":12.50,"0":{"sku": "a_1"},"missing":null,"#,
        r#""a\"b":"it's Ä","_key":"ada","_timestamp":"2026-01-01T00:00:00Z","paid":true,"#,
        r#""half":0.5}"#
    );
    assert_eq!(value.unwrap(), expected);
}

/// The second test case of RFC 4231.
#[test]
fn hmac_is_sha256_in_hex_and_a_tombstone_stays_one() {
    let key = Content::Stored(b"what do ya want for nothing?");
    let list = "hmac(_key) AS _key, a";
    let (key, value) = with_record(key, Content::Null, |record| projected(list, record));
    let digest = "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843";
    assert_eq!((key.as_deref(), value), (Some(digest), None));
    let (_, value) = with_order(|order| projected("hmac(note) AS a", order));
    assert_eq!(value.unwrap(), r#"{"a":null}"#);
}

#[test]
fn a_projection_knows_what_it_reads_and_replaces() {
    let keys_only = Projection::parse("lower(_key) AS _key, _value, NULL AS _headers").unwrap();
    assert!(keys_only.reads(Part::Key) && !keys_only.reads(Part::Value));
    assert!(keys_only.replaces(Part::Key) && !keys_only.replaces(Part::Value));
    assert!(keys_only.keeps_keys_together() && keys_only.drops_headers());
    for list in ["coalesce(_key, id) AS _key, id", "NULL AS _key, id"] {
        assert!(!Projection::parse(list).unwrap().keeps_keys_together());
    }
    let binary = Content::Stored(b"\xff");
    for list in ["id", "_key AS id"] {
        let projection = Projection::parse(list).unwrap();
        assert!(with_record(binary, binary, |it| projection.apply(it)).is_err());
    }
}

#[test]
fn select_lists_that_would_surprise_are_refused() {
    for (list, words) in [
        ("*", "there is no *"),
        ("id, customer.id", "same name"),
        ("lower(a)", "AS and a name"),
        ("a b", "AS, a comma"),
        ("a,", "expected a field"),
        ("a AS _key", "add _value"),
        ("_value, a", "cannot also name fields"),
        ("a, b AS _headers", "only be dropped"),
        ("a AS _timestamp", "only _key and _headers"),
        ("a AS b.c", "without dots"),
    ] {
        let error = Projection::parse(list).unwrap_err().to_string();
        assert!(error.contains(words), "{list}: {error}");
    }
}
