//! The parameters of a request: from its path, its query, and a body that is a JSON object.

use std::str::FromStr;

use percent_encoding::percent_decode_str;
use serde_json::{Map, Value};

use crate::error::Error;

/// Each is given once.
#[derive(Debug, Default)]
pub(crate) struct Parameters(Map<String, Value>);

impl Parameters {
    /// Those of a query and a body, which must be among the `known` ones.
    pub(crate) fn read(query: &str, body: &[u8], known: &[&str]) -> Result<Self, Error> {
        let mut given = Vec::from_iter(pairs(query)?.into_iter().map(|(a, b)| (a, b.into())));
        let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
        if !body.trim_ascii().is_empty() {
            let wrong = |why| Error::invalid(format!("the body must be a JSON object: {why}"));
            given.extend(serde_json::from_slice::<Map<_, _>>(body).map_err(wrong)?);
        }
        let mut parameters = Self::default();
        for (name, value) in given {
            if !known.contains(&&*name) {
                return Err(Error::invalid(match known {
                    [] => format!("`{name:.40}` is no parameter: this request takes none"),
                    _ => format!(
                        "`{name:.40}` is none of the parameters {}",
                        known.join(", ")
                    ),
                }));
            }
            if parameters.0.insert(name.clone(), value).is_some() {
                return Err(Error::invalid(format!("`{name}` is given twice")));
            }
        }
        parameters.0.retain(|_, value| !value.is_null());
        Ok(parameters)
    }

    /// Adds a segment of the path.
    pub(crate) fn add_segment(&mut self, name: &str, segment: &str) -> Result<(), Error> {
        self.0.insert(name.to_owned(), decode(segment)?.into());
        Ok(())
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// The texts of a parameter: none, one, those of an array, or `NAME=VALUE` of an object.
    pub(crate) fn texts(&self, name: &str) -> Result<Vec<String>, Error> {
        match self.0.get(name) {
            None => Ok(Vec::new()),
            Some(Value::Array(values)) => values.iter().map(|it| scalar(name, it)).collect(),
            Some(Value::Object(pairs)) => (pairs.iter())
                .map(|(key, value)| Ok(format!("{key}={}", scalar(name, value)?)))
                .collect(),
            Some(value) => Ok(vec![scalar(name, value)?]),
        }
    }

    pub(crate) fn text(&self, name: &str) -> Result<Option<String>, Error> {
        self.0.get(name).map(|it| scalar(name, it)).transpose()
    }

    pub(crate) fn flag(&self, name: &str) -> Result<bool, Error> {
        let text = self.text(name)?;
        text.map_or(Ok(false), |text| parse(name, &text, "true or false"))
    }

    pub(crate) fn count(&self, name: &str) -> Result<Option<usize>, Error> {
        let count = |text: String| parse(name, &text, "a whole number");
        self.text(name)?.map(count).transpose()
    }

    /// The numbers of the partitions that are asked for; none stands for all.
    pub(crate) fn partitions(&self) -> Result<Vec<u32>, Error> {
        let list = self.text("partitions")?;
        let numbers = list.iter().flat_map(|list| list.split(','));
        let number = |text: &str| parse("partitions", text.trim(), "numbers, separated by commas");
        numbers.map(number).collect()
    }
}

fn parse<T: FromStr>(name: &str, text: &str, form: &str) -> Result<T, Error> {
    let wrong = |_| Error::invalid(format!("`{name}` must be {form}, not `{text:.40}`"));
    text.parse().map_err(wrong)
}

fn scalar(name: &str, value: &Value) -> Result<String, Error> {
    match value {
        Value::String(text) => Ok(text.clone()),
        Value::Bool(_) | Value::Number(_) => Ok(value.to_string()),
        _ => Err(Error::invalid(format!(
            "`{name}` has something else where text, a number, true or false belongs"
        ))),
    }
}

/// The names and values of a query.
pub(crate) fn pairs(query: &str) -> Result<Vec<(String, String)>, Error> {
    let pair = |pair: &str| {
        let pair = pair.replace('+', " ");
        let (name, value) = pair.split_once('=').unwrap_or((&pair, "true"));
        Ok((decode(name)?, decode(value)?))
    };
    query
        .split('&')
        .filter(|it| !it.is_empty())
        .map(pair)
        .collect()
}

pub(crate) fn decode(text: &str) -> Result<String, Error> {
    let decoded = percent_decode_str(text).decode_utf8();
    let wrong = |_| Error::invalid(format!("`{text:.40}` is not percent-encoded UTF-8"));
    Ok(decoded.map_err(wrong)?.into_owned())
}
