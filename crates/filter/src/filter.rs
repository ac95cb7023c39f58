//! Decides which records are wanted.

use std::cell::RefCell;
use std::fmt;

use highwater_proto::v1;
use memchr::memmem::Finder;

use crate::evaluation::Evaluation;
use crate::fields::{Fields, MAX_STEPS};
use crate::hints::Hints;
use crate::notes::{Notes, Unreadable};
use crate::parser::{self, SyntaxError};
use crate::record::{Part, Record};
use crate::tree::Condition;

/// Conditions that must all be true for a record. They are evaluated in the order in which they
/// were added, so add the cheap ones first.
#[derive(Debug, Default)]
pub struct Filter {
    conditions: Vec<Condition>,
    fields: Fields,
    /// Whether to note keys and values that seem to have a schema id and are searched as bytes.
    suggests_decoding: bool,
    notes: RefCell<Notes>,
}

/// Why the filter of a request is refused.
#[derive(Debug)]
pub enum InvalidFilter {
    /// Its condition is malformed or too large.
    Condition(SyntaxError),
    /// The path of its field test is empty or too long.
    FieldPath,
}

impl fmt::Display for InvalidFilter {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Condition(error) => write!(formatter, "the condition is invalid {error}"),
            Self::FieldPath => write!(
                formatter,
                "the path of `field` must have 1 to {MAX_STEPS} steps, such as customer.id"
            ),
        }
    }
}

impl std::error::Error for InvalidFilter {}

impl TryFrom<&v1::SearchFilter> for Filter {
    type Error = InvalidFilter;

    fn try_from(tests: &v1::SearchFilter) -> Result<Self, InvalidFilter> {
        let mut filter = Self {
            suggests_decoding: tests.decode == Some(false),
            ..Self::default()
        };
        if let Some(key) = &tests.key {
            filter.require_key(key.to_vec());
        }
        if let Some(header) = &tests.header {
            let value = header.value.as_deref().map(<[u8]>::to_vec);
            filter.require_header(header.key.clone(), value);
        }
        if let Some(text) = &tests.contains {
            filter.require_text(text);
        }
        if let Some(v1::FieldTest { path, value }) = &tests.field {
            if path.is_empty() || path.split('.').count() > MAX_STEPS {
                return Err(InvalidFilter::FieldPath);
            }
            filter.require_field(path, value.clone());
        }
        if let Some(condition) = &tests.condition {
            let required = filter.require(condition);
            required.map_err(InvalidFilter::Condition)?;
        }
        Ok(filter)
    }
}

impl Filter {
    /// Adds a condition in the syntax of SQL's WHERE.
    ///
    /// # Errors
    /// The condition is malformed or too large.
    pub fn require(&mut self, condition: &str) -> Result<(), SyntaxError> {
        let condition = parser::condition(condition, &mut self.fields)?;
        self.conditions.push(condition);
        Ok(())
    }

    /// Requires that the key has these bytes. A decoded key must have them as its text or JSON.
    pub(crate) fn require_key(&mut self, key: Vec<u8>) {
        self.fields.mark_as_read(Part::Key);
        self.conditions.push(Condition::HasKey(key));
    }

    /// Requires a header with this name and, if one is given, this value.
    pub(crate) fn require_header(&mut self, name: String, value: Option<Vec<u8>>) {
        self.conditions.push(Condition::HasHeader(name, value));
    }

    /// Requires that the key, the value or a header contains this text.
    pub(crate) fn require_text(&mut self, text: &str) {
        self.fields.mark_as_read(Part::Key);
        self.fields.mark_as_read(Part::Value);
        let finder = Finder::new(text).into_owned();
        self.conditions.push(Condition::Contains(Box::new(finder)));
    }

    /// Requires that a field of the value is this text, or the number, `true`, `false` or `null`
    /// that the text spells. The steps of `path` are separated by dots.
    pub(crate) fn require_field(&mut self, path: &str, wanted: String) {
        let steps: Vec<String> = path.split('.').map(str::to_owned).collect();
        let id = self.fields.add(Part::Value, &steps, path);
        self.conditions.push(Condition::HasField(id, wanted));
    }

    /// What an index needs to rule records out.
    pub fn hints(&self) -> Hints {
        Hints::of_all(&self.conditions)
    }

    /// Whether every record passes.
    pub fn is_empty(&self) -> bool {
        self.conditions.is_empty()
    }

    /// Whether the filter requires exactly these bytes as the key.
    pub fn requires_key(&self, key: &[u8]) -> bool {
        let mut conditions = self.conditions.iter();
        conditions.any(|condition| matches!(condition, Condition::HasKey(wanted) if wanted == key))
    }

    /// Whether a condition looks at this part, so that the part must be decoded.
    pub fn reads(&self, part: Part) -> bool {
        self.fields.is_read(part)
    }

    /// Whether all conditions are true. What cannot be read counts as NULL.
    pub fn passes(&self, record: &Record<'_>) -> bool {
        self.evaluate(record, |evaluation, passes| {
            evaluation.finish();
            passes
        })
    }

    /// As [`Filter::passes`], for a caller that must not pass over a record by mistake.
    ///
    /// # Errors
    /// A condition needs a part of the record that it cannot read. No note counts that record.
    pub fn passes_strictly(&self, record: &Record<'_>) -> Result<bool, Unreadable> {
        self.evaluate(record, |evaluation, passes| {
            if let Some(unreadable) = evaluation.unreadable() {
                return Err(unreadable);
            }
            evaluation.finish();
            Ok(passes)
        })
    }

    fn evaluate<T>(
        &self,
        record: &Record<'_>,
        conclude: impl FnOnce(Evaluation<'_>, bool) -> T,
    ) -> T {
        let mut notes = self.notes.borrow_mut();
        let mut evaluation = Evaluation::new(record, &self.fields, &mut notes);
        evaluation.suggests_decoding = self.suggests_decoding;
        let mut conditions = self.conditions.iter();
        let passes = conditions.all(|condition| evaluation.condition(condition) == Some(true));
        conclude(evaluation, passes)
    }

    /// What could not be judged and has not been reported yet, for a reader that goes on.
    pub fn take_new_notes(&self) -> Vec<String> {
        self.notes.borrow_mut().take_new(&self.fields)
    }

    /// The same with the numbers of records, for a reader that has finished.
    pub fn take_last_notes(&self) -> Vec<String> {
        self.take_counted_notes().to_sentences()
    }

    /// The last notes in a form that can be combined with those about other records.
    pub fn take_counted_notes(&self) -> v1::SearchNotes {
        self.notes.borrow_mut().take_last(&self.fields)
    }
}
