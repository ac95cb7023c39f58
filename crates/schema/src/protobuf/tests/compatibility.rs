use super::{KITCHEN, Schema, proto2, proto3};
use crate::Import;
use crate::limits::MAX_PROBLEMS;

fn message(fields: &str) -> Schema {
    proto2(&format!(
        "message M {{ {fields} }} message N {{}} enum E {{ A = 0; }}"
    ))
}

#[test]
fn a_schema_reads_itself() {
    assert!(
        proto2(KITCHEN)
            .problems_reading(&proto2(KITCHEN))
            .is_empty()
    );
}

#[test]
fn harmless_changes_go_both_ways() {
    for (one, other) in [
        ("", "optional bool a = 1;"),
        ("", "oneof o { bool a = 1; bool b = 2; }"),
        ("optional int32 a = 1;", "optional uint64 b = 1;"),
        ("optional bool a = 1;", "optional E a = 1;"),
        ("optional sint32 a = 1;", "optional sint64 a = 1;"),
        ("optional fixed32 a = 1;", "optional sfixed32 a = 1;"),
        ("optional fixed64 a = 1;", "optional sfixed64 a = 1;"),
        ("optional string a = 1;", "repeated bytes a = 1;"),
        ("optional M a = 1;", "repeated M a = 1;"),
        ("map<int32, M> a = 1;", "map<int64, M> b = 1;"),
        (
            "optional bool a = 1;",
            "oneof o { bool a = 1; bool b = 2; }",
        ),
        (
            "oneof o { bool a = 1; bool b = 2; }",
            "oneof p { bool a = 1; bool b = 2; }",
        ),
    ] {
        for (reader, writer) in [(one, other), (other, one)] {
            let problems = message(reader).problems_reading(&message(writer));
            assert!(problems.is_empty(), "{reader} of {writer}: {problems:?}");
        }
    }
}

#[test]
fn harmful_changes_are_named() {
    for (writer, reader, why) in [
        (
            "optional int32 a = 1;",
            "optional sint32 a = 1;",
            "M.a = 1: the reader's type sint32",
        ),
        (
            "optional float a = 1;",
            "optional double a = 1;",
            "cannot read the writer's float",
        ),
        (
            "optional M a = 1;",
            "optional N a = 1;",
            "type N cannot read the writer's M",
        ),
        (
            "optional M a = 1;",
            "optional bytes a = 1;",
            "type bytes cannot read",
        ),
        (
            "map<bool, M> a = 1;",
            "map<bool, N> a = 1;",
            "M.AEntry.value = 2",
        ),
        (
            "repeated bool a = 1;",
            "optional bool a = 1;",
            "repeated only for the writer",
        ),
        ("", "required bool a = 1;", "the reader requires it"),
        (
            "optional bool a = 1;",
            "required bool a = 1;",
            "the reader requires it",
        ),
        ("required bool a = 1;", "", "the writer requires it"),
        (
            "message O {}",
            "",
            "the reader lacks the writer's message M.O",
        ),
        (
            "oneof o { M a = 1; M b = 2; }",
            "oneof o { M a = 1; }",
            "the reader's oneof o lacks it",
        ),
        (
            "optional M a = 1; optional M b = 2;",
            "oneof o { M a = 1; M b = 2; }",
            "may set both",
        ),
        (
            "oneof o { M a = 1; } optional M b = 2;",
            "oneof o { M a = 1; M b = 2; }",
            "may set both",
        ),
    ] {
        let problems = message(reader).problems_reading(&message(writer));
        assert!(
            matches!(&problems[..], [only] if only.contains(why)),
            "{problems:?}"
        );
    }
}

#[test]
fn the_package_stays() {
    assert_eq!(
        proto3("package a;").problems_reading(&proto3("package b;")),
        ["the reader's package is \"a\" and the writer's is \"b\""]
    );
}

#[test]
fn optional_in_proto3_is_no_oneof() {
    let (one, other) = (
        proto3("message M { optional bool a = 1; }"),
        proto3("message M {}"),
    );
    assert!(one.problems_reading(&other).is_empty() && other.problems_reading(&one).is_empty());
}

#[test]
fn imported_messages_count_where_they_are_used() {
    let schema = |used, unused| {
        let text = &format!(
            "message Used {{ optional {used} a = 1; }}
             message Unused {{ optional {unused} a = 1; }}"
        );
        let imports = [Import { name: "a", text }];
        Schema::parse("import 'a'; message M { optional Used a = 1; }", &imports).unwrap()
    };
    assert!(
        schema("bool", "bool")
            .problems_reading(&schema("bool", "float"))
            .is_empty()
    );
    assert!(
        schema("bool", "bool").problems_reading(&schema("float", "bool"))[0].contains("Used.a")
    );
}

#[test]
fn problems_are_limited() {
    let fields: String = (1..50)
        .map(|n| format!("required bool f{n} = {n};"))
        .collect();
    assert_eq!(
        message(&fields).problems_reading(&message("")).len(),
        MAX_PROBLEMS
    );
}
