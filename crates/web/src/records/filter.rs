//! Reads the parameters that say which records are wanted.

use highwater_filter::{Filter, InvalidFilter};
use highwater_proto::v1::{FieldTest, Header, SearchFilter};

use crate::error::Error;
use crate::parameters::Parameters;

/// The tests of a request as they are sent to a leader, and as a filter for this process. A record
/// must pass all of them.
pub(super) fn from_parameters(parameters: &Parameters) -> Result<(SearchFilter, Filter), Error> {
    let tests = SearchFilter {
        condition: parameters.text("where")?,
        key: parameters.text("key")?.map(Into::into),
        header: parameters.text("header")?.as_deref().map(parse_header),
        contains: parameters.text("contains")?,
        field: parameters.text("field")?.map(parse_field).transpose()?,
        decode: Some(decodes(parameters)?),
        preferred_message: None,
    };
    let filter = Filter::try_from(&tests).map_err(|invalid| match invalid {
        InvalidFilter::Condition(error) => Error::invalid(format!("`where` is invalid {error}")),
        InvalidFilter::FieldPath => Error::invalid(invalid.to_string()),
    })?;
    Ok((tests, filter))
}

/// Whether keys and values with a schema id are decoded. Tests of fields imply that, because they
/// could never match an encoded value.
pub(super) fn decodes(parameters: &Parameters) -> Result<bool, Error> {
    if parameters.has("decode") {
        return parameters.flag("decode");
    }
    Ok(parameters.has("where") || parameters.has("field"))
}

/// Reads `NAME` or `NAME:VALUE`.
fn parse_header(text: &str) -> Header {
    let (name, value) = match text.split_once(':') {
        Some((name, value)) => (name, Some(value.to_owned().into())),
        None => (text, None),
    };
    Header {
        key: name.to_owned(),
        value,
    }
}

/// Reads `PATH=VALUE`. A comparison is refused: as a name and a value it would match nothing.
fn parse_field(text: String) -> Result<FieldTest, Error> {
    let Some((path, value)) = text.split_once('=') else {
        return Err(Error::invalid(
            "`field` must be PATH=VALUE, such as customer.id=42",
        ));
    };
    if path.contains(['<', '>']) || path.ends_with(['!', '~', ' ']) || value.starts_with('=') {
        return Err(Error::invalid(format!(
            "`field` only tests for equality, with one `=` and no space before it, as in \
             customer.id=42; `{text:.40}` has another form. For other comparisons, use `where`"
        )));
    }
    Ok(FieldTest {
        path: path.to_owned(),
        value: value.to_owned(),
    })
}
