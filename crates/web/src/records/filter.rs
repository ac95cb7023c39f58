//! Reads the parameters that say which records are wanted.

use highwater_filter::Filter;

use crate::error::Error;
use crate::parameters::Parameters;

/// A record must pass all filters of a request.
pub(super) fn from_parameters(parameters: &Parameters) -> Result<Filter, Error> {
    let mut filter = Filter::default();
    if let Some(key) = parameters.text("key")? {
        filter.require_key(key);
    }
    if let Some(header) = parameters.text("header")? {
        match header.split_once(':') {
            Some((name, value)) => filter.require_header(name.to_owned(), Some(value.to_owned())),
            None => filter.require_header(header, None),
        }
    }
    if let Some(text) = parameters.text("contains")? {
        filter.require_text(&text);
    }
    if let Some(field) = parameters.text("field")? {
        let (path, wanted) = parse_field(&field)?;
        filter.require_field(path, wanted.to_owned());
    }
    if let Some(condition) = parameters.text("where")? {
        let required = filter.require(&condition);
        required.map_err(|error| Error::invalid(format!("`where` is invalid {error}")))?;
    }
    let is_decoded_for_where = parameters.has("where") && !parameters.has("decode");
    if !parameters.flag("decode")? && !is_decoded_for_where {
        filter.suggest_decoding();
    }
    Ok(filter)
}

/// Reads `PATH=VALUE`. A comparison is refused: as a name and a value it would match nothing.
fn parse_field(text: &str) -> Result<(&str, &str), Error> {
    let max_steps = Filter::MAX_STEPS;
    let is_path = |path: &str| !path.is_empty() && path.split('.').count() <= max_steps;
    let Some((path, wanted)) = text.split_once('=').filter(|(path, _)| is_path(path)) else {
        return Err(Error::invalid(format!(
            "`field` must be PATH=VALUE, such as customer.id=42, with at most {max_steps} steps"
        )));
    };
    if path.contains(['<', '>']) || path.ends_with(['!', '~', ' ']) || wanted.starts_with('=') {
        return Err(Error::invalid(format!(
            "`field` only tests for equality, with one `=` and no space before it, as in \
             customer.id=42; `{text:.40}` has another form. For other comparisons, use `where`"
        )));
    }
    Ok((path, wanted))
}
