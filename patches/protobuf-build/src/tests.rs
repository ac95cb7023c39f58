use std::{env, fs};

use protobuf_codegen_pure::{Codegen, Customize};

use super::{Builder, DEFINITIONS};

const CHECKED_IN: &str = "generated/eraftpb.rs";

/// Generates the code without reflection, which neither `raft` nor Highwater uses.
fn generate() -> String {
    let out_dir = tempfile::tempdir().unwrap();
    Codegen::new()
        .include("generated")
        .input("generated/eraftpb.proto")
        .out_dir(out_dir.path())
        .customize(Customize {
            carllerche_bytes_for_bytes: Some(true),
            lite_runtime: Some(true),
            ..Customize::default()
        })
        .run()
        .unwrap();
    let code = fs::read_to_string(out_dir.path().join("eraftpb.rs")).unwrap();
    code.lines().map(refuse_unknown_enum_values).collect()
}

/// The generator reads an unknown value of an enum as the default. The original `protobuf-build`
/// makes it an error, so that an unknown kind of change is never applied as another kind.
fn refuse_unknown_enum_values(line: &str) -> String {
    let lenient = "::protobuf::rt::read_proto3_enum_with_unknown_fields_into(wire_type, is, &mut ";
    let Some((indent, arguments)) = line.split_once(lenient) else {
        return format!("{line}\n");
    };
    let (field, _) = arguments.split_once(',').unwrap();
    format!(
        "{indent}if wire_type == ::protobuf::wire_format::WireTypeVarint {{\
         {field} = is.read_enum()?;}} else {{\
         return ::std::result::Result::Err(::protobuf::rt::unexpected_wire_type(wire_type));}}\n"
    )
}

#[test]
fn generated_code_matches_the_definitions() {
    let code = generate();
    assert!(!code.contains("enum_with_unknown_fields"));
    if env::var_os("HIGHWATER_UPDATE_PROTO").is_some() {
        fs::write(CHECKED_IN, &code).unwrap();
    }
    assert!(
        code == fs::read_to_string(CHECKED_IN).unwrap(),
        "{CHECKED_IN} is outdated: run this test with HIGHWATER_UPDATE_PROTO=1"
    );
}

#[test]
#[should_panic(expected = "differs from the file that the checked-in code was generated from")]
fn other_definitions_stop_the_build() {
    let proto_dir = tempfile::tempdir().unwrap();
    let changed = format!("{DEFINITIONS}message Added {{}}\n");
    fs::write(proto_dir.path().join("eraftpb.proto"), changed).unwrap();
    Builder::new()
        .search_dir_for_protos(proto_dir.path().to_str().unwrap())
        .generate();
}
