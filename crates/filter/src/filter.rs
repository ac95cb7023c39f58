//! Decides which records are wanted.

use std::cell::RefCell;

use memchr::memmem::Finder;

use crate::evaluation::Evaluation;
use crate::fields::{Fields, MAX_STEPS};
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
    suggests_decoding: bool,
    notes: RefCell<Notes>,
}

impl Filter {
    /// The most steps of a path into JSON.
    pub const MAX_STEPS: usize = MAX_STEPS;

    /// Adds a condition in the syntax of SQL's WHERE.
    ///
    /// # Errors
    /// The condition is malformed or too large.
    pub fn require(&mut self, condition: &str) -> Result<(), SyntaxError> {
        let condition = parser::condition(condition, &mut self.fields)?;
        self.conditions.push(condition);
        Ok(())
    }

    /// Requires that the key is this text, as it is stored or as it is decoded.
    pub fn require_key(&mut self, key: String) {
        self.fields.mark_as_read(Part::Key);
        self.conditions.push(Condition::HasKey(key));
    }

    /// Requires a header with this name and, if one is given, this value.
    pub fn require_header(&mut self, name: String, value: Option<String>) {
        self.conditions.push(Condition::HasHeader(name, value));
    }

    /// Requires that the key, the value or a header contains this text.
    pub fn require_text(&mut self, text: &str) {
        self.fields.mark_as_read(Part::Key);
        self.fields.mark_as_read(Part::Value);
        let finder = Finder::new(text).into_owned();
        self.conditions.push(Condition::Contains(Box::new(finder)));
    }

    /// Requires that a field of the value is this text, or the number, `true`, `false` or `null`
    /// that the text spells. The steps of `path` are separated by dots.
    pub fn require_field(&mut self, path: &str, wanted: String) {
        let steps: Vec<String> = path.split('.').map(str::to_owned).collect();
        let id = self.fields.add(Part::Value, &steps, path);
        self.conditions.push(Condition::HasField(id, wanted));
    }

    /// Adds a note if a key or value that seems to have a schema id is searched as bytes. For a
    /// request that has not asked for decoding.
    pub fn suggest_decoding(&mut self) {
        self.suggests_decoding = true;
    }

    /// Whether every record passes.
    pub fn is_empty(&self) -> bool {
        self.conditions.is_empty()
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
        self.notes.borrow_mut().take_last(&self.fields)
    }
}
