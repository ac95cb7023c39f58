//! The result of a benchmark.

use serde::ser::Error as _;
use serde::{Serialize, Serializer};
use serde_json::Value;

use crate::error::Error;

/// The figures of a benchmark, for people and, serialised, for programs.
/// docs/reference/benchmarks.md explains each field.
#[derive(Debug)]
pub struct Answer {
    text: String,
    json: Result<Value, serde_json::Error>,
    checked: Result<(), Error>,
}

impl Answer {
    pub(crate) fn new(text: String, json: &impl Serialize, checked: Result<(), Error>) -> Self {
        Self {
            text,
            json: serde_json::to_value(json),
            checked,
        }
    }

    /// For people.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Whether the figures can be relied on.
    ///
    /// # Errors
    /// Records failed meanwhile.
    pub fn check(self) -> Result<(), Error> {
        self.checked
    }
}

impl Serialize for Answer {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.json {
            Ok(json) => json.serialize(serializer),
            Err(error) => Err(S::Error::custom(error)),
        }
    }
}
