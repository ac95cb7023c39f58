//! `highwater group explain`

use clap::Args;
use highwater_diagnosis::{Line, explain_group};
use highwater_terminal::{Time, section};
use regex::Regex;
use serde::Serialize;

use super::selection::Selection;
use crate::context::CommandContext;
use crate::diagnosis_table::diagnosis_table;
use crate::explain::explain;
use crate::failure::Failure;

/// Options of `highwater group explain`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater group explain billing")]
pub(crate) struct Options {
    #[command(flatten)]
    selection: Selection,

    /// Explain only topics whose whole name matches this regular expression, including topics that
    /// no member reads
    #[arg(long, value_name = "REGEX", value_parser = whole_name)]
    topics: Option<Regex>,

    /// Report a member as stuck if it has records to read but commits nothing for this long
    #[arg(long, value_name = "TIME", default_value = "30s")]
    commit_within: Time,
}

/// An expression that matches whole names.
fn whole_name(text: &str) -> Result<Regex, regex::Error> {
    Regex::new(&format!("^(?:{text})$"))
}

/// Explains each group separately. A group's problems do not fail the command.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let admin = context.connect_soon("cannot explain groups").await?.admin();
    let mut of_groups = Vec::new();
    for group in options.selection.names(&admin).await? {
        let (topics, commit_within) = (options.topics.as_ref(), options.commit_within.0);
        match explain_group(&admin, &group, topics, commit_within).await {
            Ok(lines) => of_groups.push(OfGroup { group, lines }),
            Err(error) => {
                let what = format!("cannot explain group \"{group}\"");
                context.report(&explain(what, &error));
            }
        }
    }
    let lines = of_groups.iter().flat_map(OfGroup::lines);
    context.answer(|| text(&of_groups), || lines.collect::<Vec<_>>())
}

/// The explanation for one group.
struct OfGroup {
    group: String,
    lines: Vec<Line>,
}

/// A line that says of which group it is, as JSON.
#[derive(Debug, Serialize)]
struct LineOfGroup<'a> {
    group: &'a str,
    #[serde(flatten)]
    line: &'a Line,
}

impl OfGroup {
    fn lines(&self) -> impl Iterator<Item = LineOfGroup<'_>> {
        let group = &self.group;
        self.lines
            .iter()
            .map(move |line| LineOfGroup { group, line })
    }
}

/// One table each, with headings if there are several.
fn text(of_groups: &[OfGroup]) -> String {
    match of_groups {
        [sole] => diagnosis_table(&sole.lines).to_string(),
        many => {
            let texts = many.iter().map(|of_group| {
                let table = diagnosis_table(&of_group.lines);
                format!("{}{table}", section(&of_group.group))
            });
            texts.collect::<Vec<_>>().join("\n")
        }
    }
}
