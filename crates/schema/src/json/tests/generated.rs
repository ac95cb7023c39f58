//! Properties of generated schemas and records.

use proptest::prelude::*;
use proptest::sample::{Index, select};
use serde_json::{Value, json};

use crate::json::Schema;
use crate::json::compatibility::Check;
use crate::json::decimal::Decimal;

const NUMBER: &str = "-?(0|[1-9][0-9]{0,24})(\\.[0-9]{1,24})?([eE][-+]?[0-9]{1,2})?";

/// From so few parts that they often fit a generated schema.
fn record() -> impl Strategy<Value = Value> {
    let leaves = json!([null, true, false, 0, 1, 2, 3, 1.5, "", "a", "ab", "b"]);
    select(leaves.as_array().unwrap().clone()).prop_recursive(3, 8, 3, |inner| {
        let members =
            prop::collection::vec((select(&["a", "ab", "b", "c"][..]), inner.clone()), 0..3);
        prop_oneof![
            prop::collection::vec(inner, 0..4).prop_map(Value::from),
            members.prop_map(Value::from_iter),
        ]
    })
}

fn leaf() -> impl Strategy<Value = Value> {
    let leaves = json!([
        true, false, {"type": "integer"}, {"type": "number"}, {"type": ["string", "null"]},
        {"type": "object"}, {"type": "array"}, {"type": "boolean"}, {"const": 1},
        {"enum": [1, "a", null]}, {"enum": [{"a": 1}, [1]]}, {"minimum": 1}, {"minimum": 2},
        {"exclusiveMinimum": 1}, {"maximum": 1.5}, {"exclusiveMaximum": 2}, {"multipleOf": 2},
        {"multipleOf": 0.5}, {"minLength": 1}, {"maxLength": 1}, {"pattern": "^a"},
        {"minItems": 1}, {"maxItems": 1}, {"uniqueItems": true}, {"maxProperties": 1},
        {"required": ["a"]}, {"required": ["a", "b"]}, {"dependentRequired": {"a": ["b"]}},
        {"additionalProperties": false}, {"items": {"$ref": "#"}},
        {"properties": {"b": {"$ref": "#"}}},
    ]);
    select(leaves.as_array().unwrap().clone())
}

fn schema() -> impl Strategy<Value = Value> {
    leaf().prop_recursive(3, 12, 3, |inner| {
        prop::array::uniform3(inner).prop_flat_map(|[a, b, c]| {
            let forms = json!([
                {"properties": {"a": a, "b": b}},
                {"properties": {"a": a}, "additionalProperties": b},
                {"type": "object", "required": ["a"], "properties": {"a": a}},
                {"properties": {"ab": a}, "patternProperties": {"^a": b},
                    "additionalProperties": c},
                {"patternProperties": {"b": a}, "additionalProperties": b},
                {"propertyNames": a}, {"dependentSchemas": {"a": a}}, {"items": a},
                {"prefixItems": [a, b], "items": c}, {"contains": a},
                {"contains": a, "maxContains": 1}, {"allOf": [a, b]}, {"anyOf": [a, b]},
                {"oneOf": [a, b]}, {"not": a}, {"if": a, "then": b, "else": c},
                {"anyOf": [a, b], "unevaluatedProperties": c},
                {"allOf": [a], "unevaluatedItems": b},
            ]);
            select(forms.as_array().unwrap().clone())
        })
    })
}

/// The pointers to the schemas in a generated one.
fn places(value: &Value, at: String, found: &mut Vec<String>) {
    for (keyword, inner) in value.as_object().into_iter().flatten() {
        let mut visit = |inner, name: &str| places(inner, format!("{at}/{keyword}{name}"), found);
        match (keyword.as_str(), inner) {
            ("enum" | "required" | "dependentRequired" | "uniqueItems", _) => {}
            ("properties" | "patternProperties" | "dependentSchemas", Value::Object(named)) => {
                named
                    .iter()
                    .for_each(|(name, inner)| visit(inner, &format!("/{name}")));
            }
            (_, Value::Array(list)) => {
                (0..list.len()).for_each(|index| visit(&list[index], &format!("/{index}")));
            }
            _ => visit(inner, ""),
        }
    }
    found.extend((value.is_object() || value.is_boolean()).then_some(at));
}

fn parse(schema: &Value) -> Schema {
    let draft = "https://json-schema.org/draft/2020-12/schema";
    Schema::parse(
        &json!({"$schema": draft, "allOf": [schema]}).to_string(),
        &[],
    )
    .unwrap()
}

fn fits(schema: &Schema, record: &Value) -> bool {
    schema
        .encode(record.to_string().as_bytes(), &mut Vec::new())
        .is_ok()
}

/// Random schemas seldom differ only in how names, patterns and the rest share an object.
#[test]
fn no_content_model_is_called_compatible_wrongly() {
    let parts = [json!(true), json!(false), json!({"type": "integer"})];
    let maps = |[a, b]: [&str; 2]| {
        let single = parts
            .iter()
            .flat_map(|part| [json!({a: part}), json!({b: part})]);
        Vec::from_iter(single.chain([json!({})]))
    };
    let mut schemas = Vec::new();
    for named in maps(["a", "ab"]) {
        for patterns in maps(["^a", "b"]) {
            schemas.extend(parts.iter().map(|rest| {
                parse(&json!({
                    "properties": named, "patternProperties": patterns,
                    "additionalProperties": rest,
                }))
            }));
        }
    }
    let names = ["a", "ab", "abc", "ac", "b", "c"];
    let records = names
        .map(|name| [json!({name: 1}), json!({name: ""})])
        .concat();
    let verdicts = |schema| Vec::from_iter(records.iter().map(|record| fits(schema, record)));
    let verdicts: Vec<_> = schemas.iter().map(verdicts).collect();
    for (writer, written) in schemas.iter().zip(&verdicts) {
        for (reader, read) in schemas.iter().zip(&verdicts) {
            let reads_all = written
                .iter()
                .zip(read)
                .all(|(written, read)| written <= read);
            let is_sound = reads_all || !reader.problems_reading(writer).is_empty();
            assert!(is_sound, "from {} to {}", writer.text, reader.text);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn a_compatible_reader_takes_every_record_of_the_writer(
        old in schema(),
        changes in prop::collection::vec((any::<Index>(), schema()), 6),
        records in prop::collection::vec(record(), 60),
    ) {
        let mut pointers = Vec::new();
        places(&old, String::new(), &mut pointers);
        for (index, part) in changes {
            let mut new = old.clone();
            *new.pointer_mut(index.get::<String>(&pointers)).unwrap() = part;
            let (old, new) = (parse(&old), parse(&new));
            prop_assert!(new.problems_reading(&Schema::parse(&new.text, &[])?).is_empty());
            for (writer, reader) in [(&old, &new), (&new, &old)] {
                let has_exception = reader.text.contains("oneOf");
                let check = if has_exception { Check::strict() } else { Check::default() };
                if !check.problems(&reader.model, &writer.model).is_empty() {
                    continue;
                }
                for record in &records {
                    let is_read = !fits(writer, record) || fits(reader, record);
                    prop_assert!(is_read, "{record} from {} to {}", writer.text, reader.text);
                }
            }
        }
    }

    #[test]
    fn printing_and_parsing_change_nothing(schema in schema(), n in NUMBER, title: String) {
        let text = format!(r#"{{ "title": {}, "not": {schema:#}, "const": {n} }}"#, json!(title));
        let schema = Schema::parse(&text, &[])?;
        let [plain, normalized] = [schema.text(), schema.normalized_text()];
        prop_assert_eq!(&Schema::parse(&plain, &[])?.text, &plain);
        prop_assert_eq!(&Schema::parse(&plain, &[])?.normalized_text, &normalized);
        prop_assert_eq!(&Schema::parse(&normalized, &[])?.text, &normalized);
        prop_assert_eq!(&Schema::parse(&normalized, &[])?.normalized_text, &normalized);
    }

    #[test]
    fn decimals_keep_their_value_and_order(a in NUMBER, b in NUMBER) {
        let (x, y): (f64, f64) = (a.parse()?, b.parse()?);
        let (a, b) = (Decimal::new(&a), Decimal::new(&b));
        let printed = a.to_string();
        prop_assert_eq!(&Decimal::new(&printed), &a);
        prop_assert_eq!(printed.parse::<f64>()?, x);
        prop_assert!(x == y || (x < y) == (a < b));
    }

    #[test]
    fn decoding_agrees_with_serde_json(record in record(), at: Index, byte in 0..0x80_u8) {
        let mut data = format!("{record:#}").into_bytes();
        let schema = parse(&json!(true));
        prop_assert_eq!(schema.decode(&data)?, record.to_string());
        *at.get_mut(&mut data) = byte;
        let line = schema.decode(&data).ok();
        let decoded = line.map(|line| serde_json::from_str::<Value>(&line).unwrap());
        prop_assert!(schema.validate(&data).is_err() || decoded.is_some());
        prop_assert_eq!(decoded, serde_json::from_slice(&data).ok());
    }
}
