//! Why a schema or a record is refused.

use std::fmt;

/// A text that is not a schema. Says where, why, and if possible what to write instead.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidSchema(pub(crate) String);

/// Data that does not fit a schema.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct InvalidData {
    /// Such as `items[2].price`. Empty for the record as a whole, or where it is not known.
    pub field: String,
    /// What is wrong with it.
    pub problem: String,
}

impl InvalidData {
    pub(crate) fn new(problem: impl Into<String>) -> Self {
        let (field, problem) = (String::new(), problem.into());
        Self { field, problem }
    }

    /// The same error, seen from the record or map that has it under `name`.
    pub(crate) fn in_field(mut self, name: &str) -> Self {
        let is_joined = self.field.is_empty() || self.field.starts_with('[');
        self.field = format!("{name}{}{}", if is_joined { "" } else { "." }, self.field);
        self
    }

    /// The same error, seen from the array that has it at `index`.
    pub(crate) fn in_item(self, index: usize) -> Self {
        self.in_field(&format!("[{index}]"))
    }
}

impl fmt::Display for InvalidData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.field.as_str() {
            "" => f.write_str(&self.problem),
            field => write!(f, "field {field:?}: {}", self.problem),
        }
    }
}
