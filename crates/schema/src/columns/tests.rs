use crate::{Format, Schema};

/// Encodes a row and decodes it again. Cells are separated by `|`.
fn stored(schema: &Schema, header: &str, row: &str) -> String {
    let names: Vec<String> = header.split('|').map(str::to_owned).collect();
    let cell = |text| match text {
        "" => None,
        "\"\"" => Some(""),
        _ => Some(text),
    };
    let cells: Vec<_> = row.split('|').map(cell).collect();
    let message = schema.message_indexes(None).unwrap();
    let mut data = Vec::new();
    let json = schema.columns(&message, &names).to_json(&cells);
    match json.and_then(|json| schema.encode_json(&message, json.as_bytes(), &mut data)) {
        Ok(()) => schema.decode(&message, &data).unwrap(),
        Err(error) => error.to_string(),
    }
}

fn avro(field_type: &str, cell: &str) -> String {
    let text =
        format!(r#"{{"type":"record","name":"R","fields":[{{"name":"a","type":{field_type}}}]}}"#);
    stored(&Schema::parse(Format::Avro, &text, &[]).unwrap(), "a", cell)
}

#[test]
fn avro_cells_get_the_type_of_their_field() {
    let date = r#"["null",{"type":"int","logicalType":"date"}]"#;
    let time = r#"{"type":"long","logicalType":"timestamp-millis"}"#;
    let decimal = r#"{"type":"bytes","logicalType":"decimal","precision":20,"scale":2}"#;
    let region = r#"["null",{"type":"enum","name":"E","symbols":["EU","NA"]}]"#;
    for (field_type, cell, json) in [
        (r#""long""#, "9007199254740993", "9007199254740993"),
        (r#""int""#, " +007 ", "7"),
        (r#""int""#, "-12.0", "-12"),
        (r#""int","default":3"#, "", "3"),
        (r#""double""#, ".5", "0.5"),
        (r#""double""#, "1.5E+2", "150.0"),
        (r#""double""#, "NaN", r#""NaN""#),
        (r#""double""#, "-inf", r#""-Infinity""#),
        (r#""boolean""#, "TRUE", "true"),
        (r#""boolean""#, "0", "false"),
        (r#""string""#, "007", r#""007""#),
        (r#""string","default":"x""#, "", r#""""#),
        (r#"["null","long"]"#, "", "null"),
        (r#"["null","long"]"#, "NA", "null"),
        (r#"["null","string"]"#, "", "null"),
        (r#"["null","string"]"#, r#""""#, r#""""#),
        (r#"["null","string"]"#, "NA", r#""NA""#),
        (r#"["string","int"]"#, "7", "7"),
        (r#"["string","int"]"#, "007", r#""007""#),
        (r#"{"type":"array","items":"int"}"#, "[1, 2]", "[1,2]"),
        (region, "NA", r#""NA""#),
        (date, "20240517", r#""2024-05-17""#),
        (date, r"\N", "null"),
        (time, "1000", r#""1970-01-01T00:00:01Z""#),
        (
            decimal,
            "123456789012345678.91",
            r#""123456789012345678.91""#,
        ),
    ] {
        let expected = format!(r#"{{"a":{json}}}"#);
        assert_eq!(avro(field_type, cell), expected, "{field_type} {cell}");
    }
}

#[test]
fn a_cell_that_would_have_to_be_guessed_is_refused_with_its_field() {
    for (field_type, cell) in [
        (r#""int""#, ""),
        (r#""int""#, "NA"),
        (r#""int""#, "1.5"),
        (r#""int""#, "1.000"),
        (r#""int""#, "1,200"),
        (r#""int""#, "3000000000"),
        (r#""double""#, "1,5"),
        (r#""boolean""#, "2"),
        (r#"{"type":"int","logicalType":"date"}"#, "45323"),
        (r#"{"type":"int","logicalType":"date"}"#, "01/02/2024"),
        (r#"{"type":"array","items":"int"}"#, r#"[1],"b":[2]"#),
    ] {
        let refusal = avro(field_type, cell);
        assert!(refusal.starts_with("field \"a\": expected"), "{refusal}");
    }
}

#[test]
fn json_schema_cells_get_their_types_through_references_and_choices() {
    let text = r##"{
        "$defs": {"count": {"type": "integer"}},
        "allOf": [{"properties": {"n": {"$ref": "#/$defs/count"}}, "required": ["n", "s"]}],
        "anyOf": [{"properties": {"ok": {"type": "boolean"}}}, {"required": ["other"]}],
        "properties": {"s": {"type": "string"}, "x": {"type": ["number", "null"]}},
        "patternProperties": {"^p_": {"type": "number"}}
    }"##;
    let schema = Schema::parse(Format::Json, text, &[]).unwrap();
    let header = "n|s|x|ok|p_1|free";
    assert_eq!(
        stored(&schema, header, "1|2|1.10|true|3|4"),
        r#"{"n":1,"s":"2","x":1.10,"ok":true,"p_1":3,"free":"4"}"#
    );
    assert_eq!(
        stored(&schema, header, "1|||||"),
        r#"{"n":1,"s":"","x":null,"free":""}"#
    );
}

#[test]
fn a_column_finds_its_field_in_another_case_unless_that_has_its_own_column() {
    let text = r#"{"properties": {"id": {"type": "integer"}, "unitPrice": {"type": "number"}}}"#;
    let schema = Schema::parse(Format::Json, text, &[]).unwrap();
    assert_eq!(
        stored(&schema, "ID|UnitPrice", "1|2.5"),
        r#"{"id":1,"unitPrice":2.5}"#
    );
    assert_eq!(stored(&schema, "ID|id", "1|2"), r#"{"ID":"1","id":2}"#);
    assert_eq!(stored(&schema, "ID|Id", "1|2"), r#"{"id":1,"Id":"2"}"#);
}

#[test]
fn an_empty_cell_leaves_a_protobuf_field_unset() {
    let text = r#"syntax = "proto3";
        import "google/protobuf/wrappers.proto";
        message M {
            optional int32 n = 1;
            optional string s = 2;
            google.protobuf.BoolValue ok = 3;
            repeated int32 list = 4;
        }"#;
    let schema = Schema::parse(Format::Protobuf, text, &[]).unwrap();
    assert_eq!(
        stored(&schema, "n|s|ok|list", "0|7|True|[1]"),
        r#"{"n":0,"s":"7","ok":true,"list":[1]}"#
    );
    assert_eq!(stored(&schema, "n|s|ok|list", "|||[1]"), r#"{"list":[1]}"#);
}
