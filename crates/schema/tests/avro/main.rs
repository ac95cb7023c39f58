//! Avro: what the comparison with Java in `oracle` does not show.
#![cfg(test)]

mod oracle;

use highwater_schema::{Format, Import, Schema};
use proptest::prelude::*;
use serde_json::{Value, json};

fn parse(schema: &Value) -> Schema {
    Schema::parse(Format::Avro, &schema.to_string(), &[]).unwrap()
}

/// Why it is refused as a new schema.
fn refusal(text: &str) -> String {
    match Schema::parse(Format::Avro, text, &[]) {
        Ok(schema) => schema.violations().remove(0),
        Err(error) => error.to_string(),
    }
}

fn record(name: &str, fields: &[(&str, Value)]) -> Value {
    let field = |(name, kind): &(&str, Value)| json!({"name": name, "type": kind});
    json!({"type": "record", "name": name, "fields": Value::from_iter(fields.iter().map(field))})
}

fn array(items: Value) -> Value {
    json!({"type": "array", "items": items})
}

fn logical(kind: &str, name: &str) -> Value {
    json!({"type": kind, "logicalType": name})
}

fn encode(schema: &Schema, value: &Value) -> Result<Vec<u8>, String> {
    let mut data = Vec::new();
    let result = schema.encode(&[], value, &mut data);
    result.map(|()| data).map_err(|error| error.to_string())
}

/// How `json` is shown once it is written.
fn shown(schema: &Value, json: &str) -> Result<String, String> {
    let schema = parse(schema);
    let data = encode(&schema, &serde_json::from_str(json).unwrap())?;
    Ok(schema.decode(&[], &data).unwrap())
}

#[track_caller]
fn assert_says(message: &str, part: &str) {
    assert!(message.contains(part), "{message:?} lacks {part:?}");
}

/// Records `R0` to `R{last}`, each with `fields` of the one before.
fn chain(last: usize, fields: &[&str]) -> Vec<Value> {
    let link = |at: usize| {
        let field = |name| json!({"name": name, "type": format!("R{}", at - 1), "default": {}});
        let fields = Value::from_iter(fields.iter().map(field));
        json!({"type": "record", "name": format!("R{at}"), "fields": fields})
    };
    [record("R0", &[])]
        .into_iter()
        .chain((1..=last).map(link))
        .collect()
}

fn end_of_chain(last: usize, fields: &[&str]) -> Schema {
    let text = &Value::from(chain(last, fields)).to_string();
    let imports = [Import {
        name: "chain",
        text,
    }];
    Schema::parse(Format::Avro, &format!("\"R{last}\""), &imports).unwrap()
}

#[test]
fn comments_are_skipped_outside_strings() {
    let text = "// é\n{\"type\": /* \" */ \"int\", \"url\": \"\\\"//a/*\"} // end";
    let schema = Schema::parse(Format::Avro, text, &[]).unwrap();
    assert_eq!(schema.text(), r#"{"type":"int","url":"\"//a/*"}"#);
    assert_says(&refusal("/*\n*/ {]"), "line 2 column 5");
    assert_says(&refusal("\"int\" /* é"), "not JSON");
}

#[test]
fn refusals_name_the_place_and_the_remedy() {
    let nested = |kind| record("A", &[("a", record("B", &[("b", kind)]))]).to_string();
    for (text, part) in [
        ("string".into(), "in double quotes"),
        (
            nested(json!([null])),
            r#"field "a.b": null is not a type: write "null""#,
        ),
        (
            nested(json!("Strin")),
            r#"field "b": the type "Strin" is not defined"#,
        ),
        (
            nested(json!(["int", "int"])),
            r#"branch "int" appears twice"#,
        ),
        (
            nested(json!({"type": "array"})),
            r#"an array needs "items""#,
        ),
        (nested(record("A", &[])), r#"record "A" is defined twice"#),
        (
            nested(record("my-db.C", &[])),
            r#"in a namespace, "my-db" is not a name"#,
        ),
        (
            nested(record(&"x".repeat(9999), &[])),
            "x...\" has more than 512 bytes",
        ),
    ] {
        assert_says(&refusal(&text), part);
    }
}

#[test]
fn imported_types_stay_names_and_may_be_repeated() {
    let (a, b) = (record("x.A", &[]), record("x.B", &[("a", json!("A"))]));
    let texts = [&a, &a, &b].map(Value::to_string);
    let imports = texts.each_ref().map(|text| Import { name: "x", text });
    let schema = Schema::parse(Format::Avro, &json!([a, "x.B"]).to_string(), &imports).unwrap();
    assert_eq!(schema.text(), r#"["x.A","x.B"]"#);
    assert_eq!(encode(&schema, &json!({"a": {}})), Ok(vec![2]));
    let error = Schema::parse(Format::Avro, "\"x.B\"", &imports[2..]).unwrap_err();
    assert_says(
        &error.to_string(),
        r#"in the reference "x": field "a": the type "x.A" is not"#,
    );
}

#[test]
fn record_is_known_inside_itself_across_namespaces() {
    let inner = record("x.B", &[("up", json!(["null", "A"]))]);
    let json = r#"{"down":{"up":{"down":{"up":null}}}}"#;
    assert_eq!(shown(&record("A", &[("down", inner)]), json).unwrap(), json);
}

#[test]
fn normalizing_ignores_what_clients_reorder_and_respell() {
    let schema = |text| Schema::parse(Format::Avro, text, &[]).unwrap();
    let a = schema(r#"{"type":"fixed","name":"F","size":1,"aliases":["B","A"],"x":1.0,"m":2}"#);
    let b = schema(r#"{"type":"fixed","name":"F","size":1,"aliases":["A","B"],"m":2,"x":1}"#);
    assert_ne!(a.text(), b.text());
    assert_eq!(a.normalized_text(), b.normalized_text());
}

#[test]
fn problems_name_the_field_even_inside_a_union() {
    let order = |fields| {
        parse(&record(
            "Order",
            &[("to", json!(["null", record("Place", fields)]))],
        ))
    };
    let reader = [("zip", json!("int")), ("city", json!("string"))];
    let writer = [("zip", json!("long"))];
    assert_eq!(
        order(&reader).problems_reading(&order(&writer)),
        [
            r#"field "to.zip": the reader's int cannot read the writer's long"#,
            "field \"to.city\": the reader has this field and the writer does not: give it a \
             default, or an alias if it was renamed"
        ]
    );
}

#[test]
fn union_is_wrapped_only_where_bare_means_another_branch() {
    let twins = json!([
        record("A", &[("x", json!("int"))]),
        record("B", &[("x", json!("long"))])
    ]);
    let map = json!(["int", {"type": "map", "values": "int"}]);
    for (union, json, expected) in [
        (json!(["null", "string"]), r#"{"string":"a"}"#, r#""a""#),
        (json!(["int", "long"]), r#"{"long":1}"#, r#"{"long":1}"#),
        (
            json!(["int", "long"]),
            r#"{"long":5000000000}"#,
            "5000000000",
        ),
        (
            json!(["double", "long"]),
            "9007199254740993",
            "9007199254740993",
        ),
        (
            json!(["float", "double"]),
            "0.123456789012",
            "0.123456789012",
        ),
        (
            json!(["double", "string"]),
            r#"{"double":"NaN"}"#,
            r#"{"double":"NaN"}"#,
        ),
        (twins.clone(), r#"{"B":{"x":1}}"#, r#"{"B":{"x":1}}"#),
        (twins, r#"{"B":{"x":5000000000}}"#, r#"{"x":5000000000}"#),
        (map.clone(), r#"{"map":{"int":1}}"#, r#"{"map":{"int":1}}"#),
        (map, r#"{"map":1}"#, r#"{"map":1}"#),
    ] {
        assert_eq!(shown(&union, json).unwrap(), expected, "{union}");
    }
}

#[test]
fn logical_types_are_readable_and_never_rounded() {
    let decimal = json!({"type": "bytes", "logicalType": "decimal", "precision": 20, "scale": 2});
    let fixed =
        |size, name| json!({"type": "fixed", "name": "F", "size": size, "logicalType": name});
    let (date, instant) = (logical("int", "date"), logical("long", "timestamp-millis"));
    let uuid = r#""123e4567-e89b-12d3-a456-426614174000""#;
    let duration = r#"{"months":1,"days":2,"milliseconds":4294967295}"#;
    for (schema, json, expected) in [
        (&decimal, "-0.5", Some(r#""-0.50""#)),
        (
            &decimal,
            r#""123456789012345678.91""#,
            Some(r#""123456789012345678.91""#),
        ),
        (
            &decimal,
            r#""0x7fffffffffffffffff""#,
            Some(r#""23611832414348226068.47""#),
        ),
        (&decimal, "123456789012345678.91", None),
        (&decimal, r#""0.001""#, None),
        (&date, "1", Some(r#""1970-01-02""#)),
        (&date, "2147483647", Some("2147483647")),
        (&date, r#""2024-01-01T10:00""#, None),
        (
            &instant,
            r#""9999-12-31T23:59:59.999Z""#,
            Some(r#""9999-12-31T23:59:59.999Z""#),
        ),
        (
            &instant,
            r#""1970-01-01T00:00:00+01:00""#,
            Some(r#""1969-12-31T23:00:00Z""#),
        ),
        (
            &instant,
            "-9223372036854775808",
            Some("-9223372036854775808"),
        ),
        (&instant, r#""2024-01-01T00:00:00.0001Z""#, None),
        (&instant, r#""2024-01-01T00:00:00""#, None),
        (
            &logical("long", "time-micros"),
            "1",
            Some(r#""00:00:00.000001""#),
        ),
        (&logical("string", "date"), r#""any""#, Some(r#""any""#)),
        (&fixed(16, "uuid"), uuid, Some(uuid)),
        (&fixed(12, "duration"), duration, Some(duration)),
    ] {
        assert_eq!(shown(schema, json).ok().as_deref(), expected, "{json}");
    }
}

#[test]
fn missing_fields_take_their_defaults_as_the_specification_spells_them() {
    let decimal = json!({"type": "bytes", "logicalType": "decimal", "precision": 3});
    let schema = json!({"type": "record", "name": "R", "fields": [
        {"name": "a", "type": decimal, "default": "\u{ff}"},
        {"name": "b", "type": ["string", "null"], "default": null},
        {"name": "c", "type": "int", "default": "wrong"},
    ]});
    assert_eq!(
        shown(&schema, r#"{"c":1}"#).unwrap(),
        r#"{"a":"-1","b":null,"c":1}"#
    );
    assert_says(
        &shown(&schema, "{}").unwrap_err(),
        r#""c": it is missing, and its default"#,
    );
}

#[test]
fn a_default_that_does_not_fit_is_a_violation_and_counts_as_none() {
    let old = parse(&record("R", &[]));
    let with = |kind: &Value, default: &Value| {
        let field = json!({"name": "more", "type": kind, "default": default});
        parse(&json!({"type": "record", "name": "R", "fields": [field]}))
    };
    let letters = json!({"type": "enum", "name": "E", "symbols": ["A"]});
    for (kind, default) in [
        (json!("string"), json!(null)),
        (json!(["null", "int"]), json!("null")),
        (json!("long"), json!("0")),
        (json!("int"), json!(1.0)),
        (json!("double"), json!("many")),
        (array(json!("int")), json!(["1"])),
        (record("In", &[("x", json!("int"))]), json!({})),
        (letters, json!("B")),
    ] {
        let new = with(&kind, &default);
        assert_says(&new.violations()[0], r#"the default of the field "more""#);
        assert_says(&new.problems_reading(&old)[0], "its default does not fit");
    }
    for (kind, default) in [
        (json!(["string", "null"]), json!(null)),
        (json!("double"), json!("NaN")),
        (json!("float"), json!(1)),
        (logical("int", "date"), json!(0)),
    ] {
        let new = with(&kind, &default);
        assert_eq!(new.violations(), [""; 0]);
        assert_eq!(new.problems_reading(&old), [""; 0]);
    }
}

#[test]
fn invalid_names_are_violations_and_records_are_still_read() {
    let state = json!({"type": "enum", "name": "my-state", "symbols": ["on-hold"]});
    let schema = record("pg-main.public.Value", &[("1st", json!(["string", state]))]);
    assert_eq!(parse(&schema).violations().len(), 4);
    let json = r#"{"1st":{"pg-main.public.my-state":"on-hold"}}"#;
    assert_eq!(shown(&schema, json).unwrap(), json);
}

#[test]
fn a_resolved_text_needs_no_imports() {
    let text = &record("x.A", &[]).to_string();
    let own = record("x.B", &[("a", json!("A")), ("again", json!("A"))]).to_string();
    let schema = Schema::parse(Format::Avro, &own, &[Import { name: "x.A", text }]).unwrap();
    let whole = record("x.B", &[("a", record("A", &[])), ("again", json!("A"))]);
    assert_eq!(schema.resolved_text().unwrap(), parse(&whole).text());
}

#[test]
fn an_integer_may_be_written_with_a_fraction_of_zero() {
    for (kind, json, expected) in [
        (json!("int"), "1.0", Some("1")),
        (json!("int"), "-0.0", Some("0")),
        (json!("long"), "-1e3", Some("-1000")),
        (json!(["null", "long"]), "7.0", Some("7")),
        (json!(["long", "double"]), "7.0", Some("7.0")),
        (
            json!("long"),
            "9007199254740991.0",
            Some("9007199254740991"),
        ),
        (json!("long"), "9007199254740993.0", None),
        (json!("int"), "2147483648.0", None),
        (json!("int"), "1.5", None),
    ] {
        assert_eq!(shown(&kind, json).ok().as_deref(), expected, "{json}");
    }
}

#[test]
fn a_decimal_beyond_its_precision_is_shown_and_can_be_sent_again() {
    let decimal = json!({"type": "bytes", "logicalType": "decimal", "precision": 4, "scale": 2});
    let schema = parse(&decimal);
    let data = [6, 0x12, 0xd6, 0x87];
    assert_eq!(schema.decode(&[], &data).unwrap(), r#""12345.67""#);
    assert_eq!(encode(&schema, &json!("12345.67")).unwrap(), data);
    for other in [json!(12345.67), json!("12345.6"), json!("12345")] {
        assert_says(&encode(&schema, &other).unwrap_err(), "at most 2 digits");
    }
}

#[test]
fn values_that_do_not_fit_are_refused_by_field() {
    let item = json!(["null", record("Item", &[("n", json!("int"))])]);
    let schema = record("Order", &[("items", array(item))]);
    for (items, expected) in [
        (
            r#"{"n":1,"m":1}"#,
            r#""items[0].m": the record "Item" has no such field"#,
        ),
        (
            r#"null,{}"#,
            r#""items[1].n": it is missing and has no default"#,
        ),
        (
            r#"{"n":2147483648}"#,
            r#""items[0].n": expected a whole number of 32 bits"#,
        ),
    ] {
        let json = format!(r#"{{"items":[{items}]}}"#);
        assert_says(&shown(&schema, &json).unwrap_err(), expected);
    }
}

#[test]
fn broken_data_is_refused() {
    let huge = [0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1];
    for (schema, data, expected) in [
        (json!("int"), &[0, 0][..], "a byte follows"),
        (
            json!("int"),
            &[0xff, 0xff, 0xff, 0xff, 0x10],
            "more than 32 bits",
        ),
        (json!("boolean"), &[2], "not a boolean"),
        (json!("string"), &[2, 0xff], "not UTF-8"),
        (json!("bytes"), &[1], "-1 is not a length"),
        (json!("bytes"), &huge, "ends too early"),
        (json!(["null"]), &[2], "no branch number 1"),
        (array(json!("null")), &huge, "too many values"),
        (array(json!("int")), &[1, 4, 0, 0], "size that it announces"),
        (record("R", &[("r", json!("R"))]), &[], "64 levels"),
    ] {
        let schema = parse(&schema);
        let error = schema.validate(&[], data).unwrap_err();
        assert_says(&error.problem, expected);
        assert_eq!(schema.decode(&[], data), Err(error));
    }
}

#[test]
fn blocks_may_announce_their_size() {
    let decoded = parse(&array(json!("int"))).decode(&[], &[3, 4, 2, 4, 2, 6, 0]);
    assert_eq!(decoded.unwrap(), "[1,2,3]");
}

#[test]
fn decoded_json_is_bounded() {
    let name = "n".repeat(500);
    let schema = parse(&array(record("R", &[(&name, json!("boolean"))])));
    let data = [&[0x80, 0x80, 8][..], &[0; 65537]].concat();
    assert_eq!(schema.validate(&[], &data), Ok(()));
    assert_says(
        &schema.decode(&[], &data).unwrap_err().problem,
        "bytes as JSON",
    );
}

#[test]
fn nested_unions_are_not_tried_exponentially() {
    let next = json!(["null", "A", "B"]);
    let a = record("A", &[("next", next.clone()), ("x", json!("int"))]);
    let b = record("B", &[("next", next), ("x", json!("string"))]);
    let value = (0..64).fold(Value::Null, |next, _| json!({"next": next, "x": "b"}));
    let schema = parse(&json!([a, b]));
    let data = encode(&schema, &value).unwrap();
    let decoded = schema.decode(&[], &data).unwrap();
    assert_eq!(encode(&schema, &decoded.parse().unwrap()), Ok(data));
}

#[test]
fn types_that_double_at_each_level_are_bounded() {
    let schema = end_of_chain(60, &["a", "b"]);
    assert!(schema.problems_reading(&schema).is_empty());
    assert_says(
        &schema.validate(&[], &[]).unwrap_err().problem,
        "too many values",
    );
    assert_says(&encode(&schema, &json!({})).unwrap_err(), "too many steps");
}

#[test]
fn long_chains_and_deep_texts_do_not_overflow_the_stack() {
    let schema = end_of_chain(5000, &["a"]);
    assert_says(&schema.problems_reading(&schema)[0], "too deep");
    assert_says(&encode(&schema, &json!({})).unwrap_err(), "64 levels");
    let used_before_defined = Value::from_iter(chain(5000, &["a"]).into_iter().rev());
    let arrays = |levels| (0..levels).fold(json!("int"), |items, _| array(items));
    parse(&arrays(64));
    for text in [
        used_before_defined.to_string(),
        arrays(65).to_string(),
        "[".repeat(100_000),
    ] {
        assert_says(&refusal(&text), "nested too deeply");
    }
}

proptest! {
    #[test]
    fn any_number_and_string_is_printed_stably(number: f64, integer: i64, text: String) {
        let schema = parse(&json!({"type": "int", "p": [number, integer, text]}));
        for print in [Schema::text, Schema::normalized_text] {
            let again = Schema::parse(Format::Avro, &print(&schema), &[]).unwrap();
            prop_assert_eq!(print(&again), print(&schema));
        }
    }

    #[test]
    fn whatever_is_decoded_is_encoded_to_the_same_value(
        branch in 0..9_u8,
        rest in prop::collection::vec(prop_oneof![0..6_u8, any::<u8>()], 12),
    ) {
        let schema = parse(&json!([
            "float", "double", logical("int", "date"), logical("long", "timestamp-nanos"), "string",
            {"type": "bytes", "logicalType": "decimal", "precision": 3, "scale": 1},
            {"type": "fixed", "name": "F", "size": 3},
            {"type": "map", "values": ["null", "int", "R"]},
            record("R", &[("float", json!(["long", "float", "R"]))]),
        ]));
        for size in 0..=rest.len() {
            let data = [&[2 * branch], &rest[..size]].concat();
            let decoded = schema.decode(&[], &data);
            prop_assert_eq!(decoded.is_ok(), schema.validate(&[], &data).is_ok());
            let Ok(json) = decoded else { continue };
            let value: Value = serde_json::from_str(&json).unwrap();
            let again = encode(&schema, &value).unwrap();
            prop_assert_eq!(again[0], data[0]);
            let json_again = schema.decode(&[], &again).unwrap();
            prop_assert_eq!(encode(&schema, &json_again.parse().unwrap()), Ok(again));
        }
    }
}
