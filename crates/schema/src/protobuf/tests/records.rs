use std::sync::LazyLock;

use proptest::prelude::*;
use serde_json::{Value, json};

use super::{KITCHEN, Schema, proto2, proto3};
use crate::limits::MAX_DEPTH;
use crate::protobuf::wire;

/// A message `M` whose field 1 is `v` of that type.
fn holder(kind: &str) -> Schema {
    let files = [
        "any",
        "duration",
        "field_mask",
        "struct",
        "timestamp",
        "wrappers",
    ];
    let imports = files
        .map(|file| format!("import 'google/protobuf/{file}.proto';"))
        .concat();
    proto3(&format!(
        "package google.protobuf; {imports}
         message M {{ {kind} v = 1; }} enum E {{ A = 0; B = 1; }}"
    ))
}

fn encode(schema: &Schema, message: &[usize], value: &Value) -> Result<Vec<u8>, String> {
    let mut data = Vec::new();
    let result = schema.encode(message, value, &mut data);
    result.map(|()| data).map_err(|error| error.to_string())
}

fn record(value: &str) -> Value {
    serde_json::from_str(&format!("{{\"v\":{value}}}")).unwrap()
}

#[test]
fn values_have_their_canonical_bytes_and_json() {
    let rows: [(&str, &str, &[u8]); 21] = [
        ("int32", "0", b""),
        ("optional int32", "0", b"\x08\0"),
        (
            "int32",
            "-1",
            b"\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
        ),
        ("sint64", "-2", b"\x08\x03"),
        (
            "fixed64",
            "18446744073709551615",
            b"\x09\xff\xff\xff\xff\xff\xff\xff\xff",
        ),
        ("float", "0.1", b"\x0d\xcd\xcc\xcc\x3d"),
        ("float", r#""-Infinity""#, b"\x0d\0\0\x80\xff"),
        ("string", r#""é\n""#, b"\x0a\x03\xc3\xa9\n"),
        ("bytes", r#""/w==""#, b"\x0a\x01\xff"),
        ("repeated E", r#"["B",7]"#, b"\x0a\x02\x01\x07"),
        ("map<bool, E>", r#"{"true":"A"}"#, b"\x0a\x04\x08\x01\x10\0"),
        (
            "Timestamp",
            r#""1970-01-01T00:00:01.000000002Z""#,
            b"\x0a\x04\x08\x01\x10\x02",
        ),
        (
            "Timestamp",
            r#"{"seconds":0,"nanos":1073741824}"#,
            b"\x0a\x06\x10\x80\x80\x80\x80\x04",
        ),
        ("Duration", r#""3s""#, b"\x0a\x02\x08\x03"),
        ("FieldMask", r#""aB,c""#, b"\x0a\x08\x0a\x03a_b\x0a\x01c"),
        ("BoolValue", "false", b"\x0a\0"),
        ("Value", "null", b"\x0a\x02\x08\0"),
        (
            "Struct",
            r#"{"a":[]}"#,
            b"\x0a\x09\x0a\x07\x0a\x01a\x12\x02\x32\0",
        ),
        (
            "Any",
            r#"{"@type":"a/B","value":"AQ=="}"#,
            b"\x0a\x08\x0a\x03a/B\x12\x01\x01",
        ),
        (
            "Any",
            r#"{"@type":"/google.protobuf.M"}"#,
            b"\x0a\x14\x0a\x12/google.protobuf.M",
        ),
        ("Any", "{}", b"\x0a\0"),
    ];
    for (kind, json, bytes) in rows {
        let schema = holder(kind);
        assert_eq!(
            encode(&schema, &[], &record(json)).unwrap(),
            bytes,
            "{kind}"
        );
        assert_eq!(
            schema.decode(&[], bytes).unwrap(),
            format!("{{\"v\":{json}}}")
        );
        assert_eq!(schema.validate(&[], bytes), Ok(()));
    }
}

#[test]
fn other_spellings_are_taken() {
    for (kind, given, canonical) in [
        ("int64", "9007199254740993", "9007199254740993"),
        ("uint32", r#""1e2""#, "100"),
        ("E", "1", r#""B""#),
        ("bytes", r#""_w""#, r#""/w==""#),
        ("repeated bool", "null", "[]"),
        (
            "Timestamp",
            r#""0001-01-01T02:00:00.5+01:00""#,
            r#""0001-01-01T01:00:00.500Z""#,
        ),
        ("Duration", r#""-0.5s""#, r#""-0.500s""#),
    ] {
        let schema = holder(kind);
        let data = encode(&schema, &[], &record(given)).unwrap();
        assert_eq!(
            schema.decode(&[], &data).unwrap(),
            format!("{{\"v\":{canonical}}}")
        );
    }
}

#[test]
fn groups_extensions_and_json_names_are_understood() {
    let schema = proto2(KITCHEN);
    let order = json!({"[shop.Order.is_gift]": true, "note": [{"text": ""}], "ID": 7});
    let data = encode(&schema, &[1], &order).unwrap();
    assert_eq!(data, b"\x08\x07\x1b\x0a\0\x1c\xa0\x06\x01");
    assert_eq!(
        schema.decode(&[1], &data).unwrap(),
        r#"{"id":7,"lines":{},"note":[{"text":""}],"codes":[],"[shop.Order.is_gift]":true}"#
    );
}

#[test]
fn wrong_json_is_refused_with_its_field() {
    let schema = proto2(KITCHEN);
    for (order, why) in [
        (json!({}), r#"field "id": it is required"#),
        (
            json!({"id": 1.5}),
            r#"field "id": expected a value of int64, but found 1.5"#,
        ),
        (json!({"id": 1e18}), "expected a value of int64"),
        (json!({"id": 1, "ID": 1}), "under both its names"),
        (json!({"idd": 1}), r#"shop.Order has no field "idd""#),
        (
            json!({"codes": [1, -1]}),
            r#"field "codes[1]": expected a value of fixed32"#,
        ),
        (
            json!({"lines": {"a": {"price": 1e39}}}),
            r#"lines[\"a\"].price"#,
        ),
        (
            json!({"card": "", "state": "OPEN"}),
            "both are in one oneof",
        ),
        (
            json!([]),
            "expected an object for shop.Order, but found an array",
        ),
    ] {
        let error = encode(&schema, &[1], &order).unwrap_err();
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn wrong_data_is_refused_with_its_field() {
    let schema = proto2(KITCHEN);
    let rows: [(&[u8], &str); 7] = [
        (b"", r#"field "id": it is required"#),
        (b"\x08", "ends within a value"),
        (
            b"\x22\xff\xff\xff\xff\xff\xff\xff\xff\x7f",
            "ends within a value",
        ),
        (
            b"\x0a\0",
            r#"field "id": the data has another type than int64"#,
        ),
        (
            b"\x12\0\x12\x03\x0a\x01\xff",
            r#"field "lines[1].key": the string is not UTF-8"#,
        ),
        (b"\x32\x03abc", r#"field "codes": the data ends"#),
        (b"\x1b\x24", "impossible field number or wire type"),
    ];
    for (data, why) in rows {
        let error = schema.validate(&[1], data).unwrap_err();
        assert!(error.to_string().contains(why), "{error}");
        assert_eq!(schema.decode(&[1], data), Err(error));
    }
}

#[test]
fn an_unknown_field_is_invalid_but_does_not_hide_the_others() {
    let (schema, data) = (holder("bool"), b"\x08\x01\x10\x01");
    assert!(
        schema
            .validate(&[], data)
            .unwrap_err()
            .problem
            .contains("no field with the number 2")
    );
    assert_eq!(schema.decode(&[], data).unwrap(), r#"{"v":true}"#);
}

#[test]
fn repetitions_are_merged() {
    let schema =
        proto3("message M { M m = 1; repeated bool r = 2; oneof o { bool a = 3; bool b = 4; } }");
    let data = b"\x0a\x04\x10\x01\x20\x01\x0a\x05\x12\x01\0\x18\x01";
    assert_eq!(
        schema.decode(&[], data).unwrap(),
        r#"{"m":{"r":[true,false],"a":true},"r":[]}"#
    );
}

#[test]
fn a_well_known_name_with_other_fields_is_ordinary() {
    let schema = proto3("package google.protobuf; message Value {} message Any { bool a = 1; }");
    assert_eq!(schema.decode(&[0], b"").unwrap(), "{}");
    assert_eq!(schema.decode(&[1], b"").unwrap(), r#"{"a":false}"#);
}

#[test]
fn nesting_is_bounded() {
    let schema = holder("M");
    let deepest = (1..MAX_DEPTH).fold(json!({}), |inner, _| json!({"v": inner}));
    let data = encode(&schema, &[], &deepest).unwrap();
    assert_eq!(schema.decode(&[], &data).unwrap(), deepest.to_string());
    assert!(encode(&schema, &[], &json!({"v": deepest})).is_err());
    let mut deeper = Vec::new();
    wire::put_bytes(&mut deeper, 1, data);
    assert!(schema.validate(&[], &deeper).is_err());
    assert!(schema.validate(&[], &[0x13; 100_000]).is_err());

    let any = (0..1_000).fold(Vec::new(), |inner, _| {
        let mut outer = b"\x0a\x14/google.protobuf.Any".to_vec();
        wire::put_bytes(&mut outer, 2, inner);
        outer
    });
    let mut data = Vec::new();
    wire::put_bytes(&mut data, 1, any);
    assert!(
        holder("Any")
            .decode(&[], &data)
            .unwrap_err()
            .problem
            .contains("nested")
    );
}

#[test]
fn output_is_bounded() {
    let schema = proto3(&format!(
        "message M {{ repeated M {} = 1; }}",
        "m".repeat(500)
    ));
    let error = schema.decode(&[], &b"\x0a\0".repeat(40_000)).unwrap_err();
    assert!(error.problem.contains("as JSON it has more than"));
}

static MIXED: LazyLock<Schema> = LazyLock::new(|| {
    proto3(
        "import 'google/protobuf/struct.proto'; import 'google/protobuf/timestamp.proto';
         import 'google/protobuf/duration.proto';
         message M { sint64 a = 1; repeated double b = 2; map<int32, M> c = 3; optional float d = 4;
           oneof o { M e = 5; bytes f = 6; } google.protobuf.Timestamp g = 7;
           google.protobuf.Duration h = 8; google.protobuf.Value i = 9; uint32 j = 10; }",
    )
});

/// Fields with numbers and wire types that often fit `MIXED`.
fn data() -> impl Strategy<Value = Vec<u8>> {
    let number = (prop::sample::select(&[1, 2, 10][..]), any::<i64>(), 0..64).prop_map(
        |(number, bits, shift)| {
            let mut out = Vec::new();
            wire::put_int(&mut out, number, bits >> shift);
            out
        },
    );
    let double = any::<[u8; 8]>().prop_map(|bits| [&b"\x11"[..], &bits].concat());
    let float = any::<[u8; 4]>().prop_map(|bits| [&b"\x25"[..], &bits].concat());
    prop_oneof![number, double, float].prop_recursive(3, 12, 3, |inner| {
        (2..10, prop::collection::vec(inner, 0..3)).prop_map(|(number, fields)| {
            let mut out = Vec::new();
            wire::put_bytes(&mut out, number, fields.concat());
            out
        })
    })
}

proptest! {
    #[test]
    fn what_is_decoded_encodes_to_the_same(data in data()) {
        if let Ok(json) = MIXED.decode(&[], &data) {
            let again = encode(&MIXED, &[], &serde_json::from_str(&json).unwrap()).unwrap();
            prop_assert_eq!(MIXED.validate(&[], &again), Ok(()));
            prop_assert_eq!(MIXED.decode(&[], &again).unwrap(), json);
        } else {
            prop_assert!(MIXED.validate(&[], &data).is_err());
        }
    }
}
