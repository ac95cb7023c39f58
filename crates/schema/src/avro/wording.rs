//! How messages cite what users wrote: briefly, whatever its length.

use serde_json::Value;

const MAX_CITED_CHARS: usize = 80;
const MAX_LISTED: usize = 8;

/// The start of `text`.
pub(super) fn cut(text: &str) -> String {
    match text.char_indices().nth(MAX_CITED_CHARS) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}

/// The start of `text`, in quotes.
pub(super) fn quote(text: &str) -> String {
    format!("{:?}", cut(text))
}

/// The first few of `names`.
pub(super) fn list<'a>(mut names: impl Iterator<Item = &'a str>) -> String {
    let first: Vec<_> = names.by_ref().take(MAX_LISTED).map(quote).collect();
    let more = names.next().map_or("", |_| " and more");
    format!("{}{more}", first.join(", "))
}

/// A scalar itself, or what kind of value it is.
pub(super) fn cite(value: &Value) -> String {
    match value {
        Value::String(text) => quote(text),
        Value::Array(_) => "an array".to_owned(),
        Value::Object(_) => "an object".to_owned(),
        scalar => scalar.to_string(),
    }
}

/// `problem`, said of the field that the names of `path` lead to.
pub(super) fn at(path: &[impl AsRef<str>], problem: &str) -> String {
    let names: Vec<_> = path.iter().map(|name| cut(name.as_ref())).collect();
    if names.is_empty() {
        return problem.to_owned();
    }
    format!("field {:?}: {problem}", names.join("."))
}
