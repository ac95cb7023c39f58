//! Log levels as people write them.

use tracing::level_filters::LevelFilter;

/// Names that Python, Java and syslog have for levels.
const SYNONYMS: &[(&str, &str)] = &[
    ("fatal", "error"),
    ("critical", "error"),
    ("err", "error"),
    ("warning", "warn"),
    ("notice", "info"),
    ("verbose", "debug"),
    ("none", "off"),
];

/// A level or a list of directives, ready for `tracing`.
///
/// `tracing` takes any word for a module and then logs nothing else, not even errors. Here a
/// mistyped level leaves the default in force.
#[derive(Debug)]
#[non_exhaustive]
pub struct LogLevel {
    /// What to build the filter from.
    pub directives: String,
    /// What to tell the user if the text looks like a mistake.
    pub note: Option<String>,
}

impl LogLevel {
    /// Reads `text`. The level `default` applies if it is empty or mistyped.
    #[must_use]
    pub fn read(text: &str, default: &str) -> Self {
        let parts = text
            .split(',')
            .map(str::trim)
            .filter(|part| !part.is_empty());
        let mut directives: Vec<String> = parts.map(with_standard_name).collect();
        let is_level = |part: &String| part.parse::<LevelFilter>().is_ok();
        let is_module =
            |part: &str| part.contains(['=', ':', '[']) || part.starts_with("highwater");
        let unknown = directives
            .iter()
            .find(|part| !is_level(part) && !is_module(part));
        let note = unknown.map(|word| {
            format!(
                "{word:?} is not a log level and is taken as a module; the levels are error, \
                 warn, info, debug and trace"
            )
        });
        if directives.is_empty() || (note.is_some() && !directives.iter().any(is_level)) {
            directives.insert(0, default.to_owned());
        }
        Self {
            directives: directives.join(","),
            note,
        }
    }
}

fn with_standard_name(directive: &str) -> String {
    let (module, level) = directive.split_at(directive.rfind('=').map_or(0, |at| at + 1));
    let synonym = SYNONYMS
        .iter()
        .find(|(other, _)| level.eq_ignore_ascii_case(other));
    format!("{module}{}", synonym.map_or(level, |(_, ours)| ours))
}
