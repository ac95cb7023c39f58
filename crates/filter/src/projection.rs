//! Builds new keys and values from a select list.

use std::borrow::Cow;
use std::cell::RefCell;

use ring::hmac;

use crate::evaluation::Evaluation;
use crate::fields::Fields;
use crate::notes::{Doubt, Notes, Unreadable};
use crate::parser::{self, SyntaxError};
use crate::record::{Content, Part, Record};
use crate::tree::{Operand, SelectList};
use crate::value::{Kind, Value, format_time};

/// A select list, such as `id, total, hmac(email) AS user`.
#[derive(Debug)]
pub struct Projection {
    list: SelectList,
    fields: Fields,
    secret: Option<hmac::Key>,
    notes: RefCell<Notes>,
}

/// The new parts of a record. Only those that the projection [replaces](Projection::replaces) have
/// a meaning.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Projected {
    /// `None` if the expression of the key is NULL.
    pub key: Option<Vec<u8>>,
    /// A JSON object. `None` if the record has no value, so that a tombstone stays one.
    pub value: Option<Vec<u8>>,
}

impl Projection {
    /// Parses a select list.
    ///
    /// # Errors
    /// The list is malformed or too large.
    pub fn parse(list: &str) -> Result<Self, SyntaxError> {
        let mut fields = Fields::default();
        Ok(Self {
            list: parser::select_list(list, &mut fields)?,
            fields,
            secret: None,
            notes: RefCell::default(),
        })
    }

    /// Whether the list calls `hmac`, which is NULL until [`Projection::set_secret`] is called.
    pub fn needs_secret(&self) -> bool {
        self.list.has_hmac
    }

    /// Sets the key of `hmac`, which is HMAC-SHA256.
    pub fn set_secret(&mut self, secret: &[u8]) {
        self.secret = Some(hmac::Key::new(hmac::HMAC_SHA256, secret));
    }

    /// Whether the list looks at this part, so that the part must be decoded.
    pub fn reads(&self, part: Part) -> bool {
        self.fields.is_read(part)
    }

    /// Whether the list builds a new key or value. Otherwise the part keeps its bytes.
    pub fn replaces(&self, part: Part) -> bool {
        match part {
            Part::Key => self.list.key.is_some(),
            Part::Value => !self.list.columns.is_empty(),
        }
    }

    /// Whether the list has `NULL AS _headers`.
    pub fn drops_headers(&self) -> bool {
        self.list.drops_headers
    }

    /// Whether the key is kept, or is computed from the old key alone.
    pub fn keeps_keys_together(&self) -> bool {
        match &self.list.key {
            None => true,
            Some(Operand::Constant(_)) => false,
            Some(key) => key.depends_only_on_key(),
        }
    }

    /// Builds the new key and value.
    ///
    /// # Errors
    /// The list needs a part of the record that it cannot read.
    pub fn apply(&self, record: &Record<'_>) -> Result<Projected, Unreadable> {
        let mut notes = self.notes.borrow_mut();
        let mut evaluation = Evaluation::new(record, &self.fields, &mut notes);
        evaluation.secret = self.secret.as_ref();
        let mut projected = Projected::default();
        if let Some(key) = &self.list.key {
            projected.key = evaluation.operand(key).to_bytes().map(Cow::into_owned);
        }
        if self.replaces(Part::Value) && !matches!(record.value, Content::Null) {
            projected.value = Some(self.object(&mut evaluation));
        }
        if let Some(unreadable) = evaluation.unreadable() {
            return Err(unreadable);
        }
        evaluation.finish();
        Ok(projected)
    }

    fn object<'a>(&'a self, evaluation: &mut Evaluation<'a>) -> Vec<u8> {
        let mut json = Vec::with_capacity(32 * self.list.columns.len());
        for (name, operand) in &self.list.columns {
            json.push(if json.is_empty() { b'{' } else { b',' });
            write_text(name, &mut json);
            json.push(b':');
            match evaluation.operand(operand) {
                Value::Text(text) => write_text(&text, &mut json),
                Value::Time(time) => match format_time(time) {
                    Some(text) => write_text(&text, &mut json),
                    None => json.extend_from_slice(b"null"),
                },
                Value::Binary(_) => {
                    evaluation.doubt(Doubt::WrongKind(Kind::Text, Kind::Binary), name);
                }
                other => json.extend_from_slice(other.to_bytes().as_deref().unwrap_or(b"null")),
            }
        }
        json.push(b'}');
        json
    }

    /// As [`Filter::take_new_notes`](crate::Filter::take_new_notes).
    pub fn take_new_notes(&self) -> Vec<String> {
        self.notes.borrow_mut().take_new(&self.fields)
    }

    /// As [`Filter::take_last_notes`](crate::Filter::take_last_notes).
    pub fn take_last_notes(&self) -> Vec<String> {
        let notes = self.notes.borrow_mut().take_last(&self.fields);
        notes.to_sentences()
    }
}

fn write_text(text: &str, json: &mut Vec<u8>) {
    serde_json::to_writer(json, text).expect("a vector takes all bytes");
}
