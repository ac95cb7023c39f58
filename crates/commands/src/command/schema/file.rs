//! A schema in a file.

use std::path::{Path, PathBuf};

use clap::{Args, ValueHint};
use highwater_client::schemas::limits::MAX_SCHEMA_BYTES;
use highwater_client::schemas::{Definition, Format, LATEST};
use highwater_formats::schemas::subject_and_version;
use serde_json::Value;

use crate::failure::Failure;
use crate::text_file::{self, TextFile};

/// A JSON Schema has one of these at its top.
const KEYWORDS: [&str; 8] = [
    "$ref",
    "$schema",
    "allOf",
    "anyOf",
    "enum",
    "oneOf",
    "properties",
    "type",
];

/// The options that name a schema.
#[derive(Debug, Args)]
pub(crate) struct SchemaFile {
    /// File with the schema; - for stdin
    #[arg(value_name = "FILE", value_hint = ValueHint::FilePath)]
    file: PathBuf,

    /// avro, protobuf or json [default: detected from the file's name and content]
    #[arg(short = 't', long = "type", value_name = "FORMAT")]
    language: Option<Format>,

    /// A schema that this schema refers to: an Avro type, a Protobuf import or a $ref; may be
    /// repeated
    #[arg(short, long = "reference", value_name = "NAME=SUBJECT[:VERSION]")]
    #[arg(value_parser = parse_reference)]
    references: Vec<(String, String, u32)>,
}

impl SchemaFile {
    pub(super) fn read(&self) -> Result<Definition, Failure> {
        let TextFile { name, text } = text_file::read(&self.file, MAX_SCHEMA_BYTES as u64)?;
        let format = self
            .language
            .or_else(|| guess(&self.file, &text))
            .ok_or_else(|| {
                Failure::new(
                    format!("cannot read {name}"),
                    "it is JSON, but does not look like a schema",
                )
                .remedy("as a JSON Schema it might allow anything; if that is meant: --type json")
            })?;
        let mut definition = Definition::new(format, text);
        for (name, subject, version) in &self.references {
            definition = definition.reference(name, subject, *version);
        }
        Ok(definition)
    }
}

/// The remedy for a schema that is invalid.
pub(super) fn how_it_was_read(definition: &Definition) -> String {
    let format = definition.format;
    format!("it was read as {format}; see --type, and --reference for what it names")
}

fn parse_reference(text: &str) -> Result<(String, String, u32), String> {
    let (name, named) = (text.rsplit_once('=')).ok_or("it must be NAME=SUBJECT[:VERSION]")?;
    let (subject, version) = subject_and_version(named);
    Ok((name.into(), subject.into(), version.unwrap_or(LATEST)))
}

/// Files that end in `.json` hold Avro as often as JSON Schema.
fn guess(path: &Path, text: &str) -> Option<Format> {
    let extension = path.extension().map(|it| it.to_ascii_lowercase());
    let is_avro = |schema: &Value| match schema {
        Value::Object(_) => matches!(schema["type"].as_str(), Some("record" | "enum" | "fixed")),
        other => !other.is_boolean(),
    };
    let is_json = |schema: &Value| KEYWORDS.iter().any(|it| schema.get(it).is_some());
    Some(
        match (
            extension.as_ref().and_then(|it| it.to_str()),
            serde_json::from_str(text),
        ) {
            (Some("avsc"), _) => Format::Avro,
            (Some("proto"), _) => Format::Protobuf,
            (_, Ok(schema)) if is_avro(&schema) => Format::Avro,
            (_, Ok(schema)) => return is_json(&schema).then_some(Format::Json),
            _ if text.trim_start().starts_with('{') => Format::Json,
            _ => Format::Protobuf,
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_follows_from_the_name_and_the_text() {
        for (name, text, format) in [
            ("a.AVSC", r#"{"type":"string"}"#, Format::Avro),
            ("a.json", r#"{"type":"record"}"#, Format::Avro),
            ("a.json", r#"{"type":"object"}"#, Format::Json),
            ("-", r#""string""#, Format::Avro),
            ("-", r#"{"type":"#, Format::Json),
            ("-", "message A {}", Format::Protobuf),
        ] {
            assert_eq!(guess(Path::new(name), text), Some(format), "{name}: {text}");
        }
        assert_eq!(guess(Path::new("order.json"), r#"{"id":7}"#), None);
    }
}
