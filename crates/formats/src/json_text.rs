//! JSON values that stay text, so that numbers keep every digit and fields their order.

use std::borrow::Cow;

use serde::de::IgnoredAny;
use serde_json::Deserializer;

/// The text of one valid JSON value, without white space around it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct JsonText<'a>(pub(crate) &'a str);

/// A name and a value of an object.
pub(crate) type Field<'a> = (Cow<'a, str>, JsonText<'a>);

impl<'a> JsonText<'a> {
    pub(crate) fn is_null(self) -> bool {
        self.0 == "null"
    }

    /// The content of a string, or the text of any other value.
    pub(crate) fn text(self) -> Result<Cow<'a, str>, String> {
        match self
            .0
            .strip_prefix('"')
            .and_then(|rest| rest.strip_suffix('"'))
        {
            Some(content) if content.contains('\\') => serde_json::from_str(self.0)
                .map_err(|_| format!("`{:.40}` has half of a surrogate pair", self.0)),
            content => Ok(content.unwrap_or(self.0).into()),
        }
    }

    /// The elements of an array, or the names and values of an object in turn.
    pub(crate) fn parts(self) -> impl Iterator<Item = Self> {
        let mut rest = self.0.strip_prefix(['{', '[']).unwrap_or_default();
        std::iter::from_fn(move || {
            rest = rest.trim_start_matches([',', ':', ' ', '\t', '\r', '\n']);
            if rest.starts_with(['}', ']']) {
                return None;
            }
            let mut values = Deserializer::from_str(rest).into_iter::<IgnoredAny>();
            values.next()?.ok()?;
            let (part, after) = rest.split_at(values.byte_offset());
            rest = after;
            Some(Self(part))
        })
    }

    /// The fields of an object, or the elements of an array in pairs.
    pub(crate) fn fields(self) -> Result<Vec<Field<'a>>, String> {
        let mut parts = self.parts();
        let mut fields = Vec::new();
        while let Some(name) = parts.next() {
            let value = parts
                .next()
                .ok_or_else(|| format!("{:.40} has no value", name.0))?;
            fields.push((name.text()?, value));
        }
        Ok(fields)
    }
}
