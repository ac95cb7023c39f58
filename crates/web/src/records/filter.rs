//! Which records are wanted. A filter is data: nothing in it is run.

use highwater_client::ConsumedRecord;
use highwater_formats::schemas::Decoded;
use highwater_formats::{json_field, raw_json_field};
use memchr::memmem::Finder;

use crate::error::Error;
use crate::parameters::Parameters;

/// Each step of a path reads the value again.
const MAX_STEPS: usize = 16;

/// A record must pass all of these.
pub(super) struct Filter {
    key: Option<String>,
    /// A name, and the value if one is asked for.
    header: Option<(String, Option<String>)>,
    contains: Option<Finder<'static>>,
    /// A path into a value that is JSON, and the text to be found there.
    field: Option<(Vec<String>, String)>,
}

impl Filter {
    pub(super) fn of(parameters: &Parameters) -> Result<Self, Error> {
        let header = |text: String| match text.split_once(':') {
            Some((name, value)) => (name.to_owned(), Some(value.to_owned())),
            None => (text, None),
        };
        let field = |text: String| match text.split_once('=') {
            Some((path, wanted)) if !path.is_empty() && path.split('.').count() <= MAX_STEPS => {
                let path = Vec::from_iter(path.split('.').map(str::to_owned));
                Ok((path, wanted.to_owned()))
            }
            _ => Err(Error::invalid(format!(
                "`field` must be PATH=VALUE, such as customer.id=42, with at most {MAX_STEPS} steps"
            ))),
        };
        let contains = parameters.text("contains")?;
        Ok(Self {
            key: parameters.text("key")?,
            header: parameters.text("header")?.map(header),
            contains: contains.map(|text| Finder::new(&text).into_owned()),
            field: parameters.text("field")?.map(field).transpose()?,
        })
    }

    pub(super) fn passes(&self, record: &ConsumedRecord, decoded: Decoded) -> bool {
        let [is_key_decoded, is_value_decoded] = decoded.map(|schema| schema.is_some());
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        let has_header = |(name, wanted): &(String, Option<String>)| {
            record.headers.exact().any(|(key, value)| {
                let is_it = |wanted: &String| value.is_some_and(|it| it == wanted.as_bytes());
                key == name.as_bytes() && wanted.as_ref().is_none_or(is_it)
            })
        };
        let contains = |finder: &Finder<'_>| {
            let is_in = |bytes: Option<&[u8]>| bytes.is_some_and(|it| finder.find(it).is_some());
            let mut headers = record.headers.exact();
            is_in(value)
                || is_in(key)
                || headers.any(|(key, value)| is_in(Some(&key)) || is_in(value.as_deref()))
        };
        let has_field = |(path, wanted): &(Vec<String>, String)| {
            let found = value.and_then(|value| raw_json_field(value, path));
            found.is_some_and(|found| match found.starts_with('"') {
                true => json_field(found.as_bytes(), &[]).is_some_and(|text| text == *wanted),
                // A double that was produced as 42 is decoded as 42.0.
                false => {
                    found == wanted || is_value_decoded && found.strip_suffix(".0") == Some(wanted)
                }
            })
        };
        let has_key = |wanted: &String| {
            let text = key
                .filter(|_| is_key_decoded)
                .and_then(|it| json_field(it, &[]));
            key == Some(wanted.as_bytes()) || text.is_some_and(|text| text == *wanted)
        };
        self.key.as_ref().is_none_or(has_key)
            && self.header.as_ref().is_none_or(has_header)
            && self.contains.as_ref().is_none_or(contains)
            && self.field.as_ref().is_none_or(has_field)
    }
}
