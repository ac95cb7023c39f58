//! `highwater schema show` and `diff`.

use std::time::Duration;

use clap::Args;
use highwater_client::Error;
use highwater_client::schemas::{
    Compatibility, Definition, Format, LATEST, Mode, Reference, SchemaId, Schemas, Version,
};
use highwater_formats::schemas::subject_and_version;
use highwater_terminal::Summary;
use serde::Serialize;
use serde_json::json;
use similar::{ChangeTag, TextDiff};

use super::explain_subject;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

/// After this time a diff is finished in a coarser way.
const DIFF_TIME: Duration = Duration::from_millis(500);
/// Deeper levels are not indented further, so that a text grows by a bounded factor.
const MAX_INDENTS: usize = 16;

/// Options of `highwater schema show`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater schema show orders-value:1
  highwater schema show --id 7 --text > order.avsc")]
pub(crate) struct Options {
    /// The subject [default version: latest]
    #[arg(value_name = "SUBJECT[:VERSION]", required_unless_present = "id")]
    subject: Option<String>,

    /// Schema id or GUID, as found in a record
    #[arg(long, conflicts_with = "subject", value_parser = parse_id)]
    id: Option<SchemaId>,

    /// Print only the schema text, for example to save it to a file
    #[arg(long)]
    text: bool,
}

/// Options of `highwater schema diff`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater schema diff orders-value --from 1 --to 3")]
pub(crate) struct DiffOptions {
    /// Name of the subject
    subject: String,

    /// The older version [default: the version before --to]
    #[arg(long, value_name = "VERSION", value_parser = clap::value_parser!(u32).range(1..))]
    from: Option<u32>,

    /// The newer version [default: the latest]
    #[arg(long, value_name = "VERSION", value_parser = clap::value_parser!(u32).range(1..))]
    to: Option<u32>,
}

/// A version, as JSON.
#[derive(Debug, Serialize)]
struct Shown {
    #[serde(flatten)]
    version: Version,
    guid: String,
    schema: String,
    references: Vec<Reference>,
    referenced_by: Vec<u32>,
    metadata: Option<String>,
    /// Those of its subject; of a schema that is shown by its id, those that have it.
    versions: Vec<Version>,
    compatibility: Option<Compatibility>,
    mode: Option<Mode>,
}

fn parse_id(text: &str) -> Result<SchemaId, String> {
    let id = (text.parse().map(SchemaId::Number)).or_else(|_| text.parse().map(SchemaId::Guid));
    id.map_err(|_| "it must be a number or a GUID".to_owned())
}

pub(super) async fn show(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let named = options.subject.unwrap_or_default();
    let what = match options.id {
        Some(id) => format!("cannot show the schema {id}"),
        None => format!("cannot show {named:?}"),
    };
    let schemas = context
        .connect(&what)
        .await?
        .schemas()
        .include_deleted(true);
    let (subject, number) = subject_and_version(&named);
    let versions = match options.id {
        Some(id) => schemas.versions_with(id).await,
        None => schemas.versions(Some(subject)).await,
    };
    let shown = match versions {
        Ok(versions) => describe(&schemas, versions, number, options.id).await,
        Err(error) => Err(error),
    };
    let shown = match shown {
        Ok(Some(shown)) => shown,
        Ok(None) => {
            return Err(Failure::new(
                what,
                "no subject that you may describe has it",
            ));
        }
        Err(error) => return Err(explain_subject(&schemas, &what, subject, &error).await),
    };
    let text = || match options.text {
        true => shown.schema.clone(),
        false => format!("{}\n{}", shown.summary(options.id.is_some()), shown.schema),
    };
    context.answer(text, || &shown)
}

/// The version with this number, or else the last of `versions` that is in use.
async fn describe(
    schemas: &Schemas,
    versions: Vec<Version>,
    number: Option<u32>,
    id: Option<SchemaId>,
) -> Result<Option<Shown>, Error> {
    let Some(last) = versions.iter().max_by_key(|it| !it.is_deleted) else {
        return Ok(None);
    };
    let number = number.filter(|it| *it != LATEST && id.is_none());
    let found = schemas
        .version(&last.subject, number.unwrap_or(last.version))
        .await?;
    let (_, settings) = schemas.settings(Some(&last.subject)).await?;
    let definition = found.schema.definition;
    Ok(Some(Shown {
        version: found.version,
        guid: found.schema.guid.to_string(),
        schema: readable(&definition),
        references: definition.references,
        referenced_by: found.referenced_by,
        metadata: definition.metadata,
        versions,
        compatibility: settings.compatibility,
        mode: settings.mode,
    }))
}

impl Shown {
    fn summary(&self, is_by_id: bool) -> Summary {
        let name = |it: &Version| {
            let subject = if is_by_id {
                &format!("{}:", it.subject)
            } else {
                ""
            };
            let deleted = if it.is_deleted { " (deleted)" } else { "" };
            format!("{subject}{}{deleted}", it.version)
        };
        let mut summary = Summary::default();
        summary
            .line("SUBJECT", &self.version.subject)
            .line("VERSION", name(&self.version))
            .line("ID", self.version.id)
            .line("GUID", &self.guid)
            .line("FORMAT", self.version.format)
            .line("COMPATIBILITY", self.compatibility.unwrap_or_default())
            .line("MODE", self.mode.unwrap_or_default())
            .line(
                "VERSIONS",
                Vec::from_iter(self.versions.iter().map(name)).join(", "),
            );
        for it in &self.references {
            summary.line(
                "REFERS TO",
                format!("{}={}:{}", it.name, it.subject, it.version),
            );
        }
        for id in &self.referenced_by {
            summary.line("USED BY ID", id);
        }
        if let Some(metadata) = &self.metadata {
            summary.line("METADATA", metadata);
        }
        summary
    }
}

pub(super) async fn diff(options: DiffOptions, context: &CommandContext) -> Result<(), Failure> {
    let subject = &options.subject;
    let what = format!("cannot compare the versions of {subject:?}");
    let schemas = context
        .connect(&what)
        .await?
        .schemas()
        .include_deleted(true);
    let versions = match schemas.versions(Some(subject)).await {
        Ok(versions) => versions,
        Err(error) => return Err(explain_subject(&schemas, &what, subject, &error).await),
    };
    let last_below = |end| {
        let below = versions.iter().filter(|it| it.version < end);
        below.max_by_key(|it| !it.is_deleted).map(|it| it.version)
    };
    let to = options.to.or(last_below(u32::MAX)).unwrap_or(1);
    let from = options.from.or(last_below(to));
    let from = from.ok_or_else(|| Failure::new(&what, format!("no version is before {to}")))?;
    let text_of = async |number| {
        let found = schemas.version(subject, number).await;
        let definition = found
            .map_err(|error| explain(&what, &error))?
            .schema
            .definition;
        let references = (definition.references.iter())
            .map(|it| format!("refers to {}={}:{}\n", it.name, it.subject, it.version));
        Ok::<_, Failure>(String::from_iter(references) + &readable(&definition))
    };
    let (old, new) = (text_of(from).await?, text_of(to).await?);
    let diff = TextDiff::configure()
        .timeout(DIFF_TIME)
        .diff_lines(&old, &new);
    let text = || {
        let (from, to) = (format!("{subject}:{from}"), format!("{subject}:{to}"));
        diff.unified_diff().header(&from, &to).to_string()
    };
    let lines = diff.iter_all_changes().map(|line| {
        let change = match line.tag() {
            ChangeTag::Equal => "none",
            ChangeTag::Delete => "removed",
            ChangeTag::Insert => "added",
        };
        json!({"change": change, "text": line.value().trim_end_matches('\n')})
    });
    let json =
        || json!({"subject": subject, "from": from, "to": to, "lines": Vec::from_iter(lines)});
    context.answer(text, json)
}

/// A schema on lines. JSON is not parsed for that, so that every number keeps its digits.
fn readable(definition: &Definition) -> String {
    if definition.format == Format::Protobuf {
        return definition.text.trim_end().to_owned() + "\n";
    }
    let (mut lines, mut depth) = (String::new(), 0_usize);
    let (mut is_in_string, mut is_escaped) = (false, false);
    let mut signs = definition.text.chars().peekable();
    let new_line = |lines: &mut String, depth: usize| {
        lines.push('\n');
        lines.push_str(&"  ".repeat(depth.min(MAX_INDENTS)));
    };
    while let Some(sign) = signs.next() {
        if is_in_string {
            (is_in_string, is_escaped) = (is_escaped || sign != '"', !is_escaped && sign == '\\');
            lines.push(sign);
            continue;
        }
        if matches!(sign, '}' | ']') {
            depth = depth.saturating_sub(1);
            new_line(&mut lines, depth);
        }
        lines.push(sign);
        match sign {
            '{' | '[' => match signs.next_if(|next| matches!(next, '}' | ']')) {
                Some(end) => lines.push(end),
                None => {
                    depth += 1;
                    new_line(&mut lines, depth);
                }
            },
            ',' => new_line(&mut lines, depth),
            ':' => lines.push(' '),
            _ => is_in_string = sign == '"',
        }
    }
    lines + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_is_put_on_lines_as_it_is() {
        let text = r#"{"a\",{":[],"b":[1.50,18446744073709551617],"c\\":{}}"#;
        let lines = "{\n  \"a\\\",{\": [],\n  \"b\": [\n    1.50,\n    18446744073709551617\n  ],\
                     \n  \"c\\\\\": {}\n}\n";
        assert_eq!(readable(&Definition::new(Format::Json, text)), lines);
    }
}
