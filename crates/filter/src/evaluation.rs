//! Evaluates expressions for one record.
//!
//! Conditions have SQL's three values: `None` stands for NULL.

use std::fmt::Write as _;

use memchr::memmem::Finder;
use ring::hmac;

use crate::fields::{FieldId, Fields, Found};
use crate::notes::{Doubt, Notes, Unreadable};
use crate::record::{Content, Part, Record};
use crate::tree::{Comparison, Condition, Operand, Test};
use crate::value::{Kind, Value, compare_numbers};

/// The state of an evaluation. A key or value is parsed when its first field is needed.
pub(crate) struct Evaluation<'a> {
    record: &'a Record<'a>,
    fields: &'a Fields,
    notes: &'a mut Notes,
    /// The key of `hmac`.
    pub(crate) secret: Option<&'a hmac::Key>,
    /// Whether to note a key or value that might have matched if it had been decoded.
    pub(crate) suggests_decoding: bool,
    found: Found<'a>,
    is_parsed: [bool; 2],
    /// Each doubt counts once for a record.
    doubts: Vec<(Doubt, &'a str)>,
}

impl<'a> Evaluation<'a> {
    pub(crate) fn new(record: &'a Record<'a>, fields: &'a Fields, notes: &'a mut Notes) -> Self {
        Self {
            record,
            fields,
            notes,
            secret: None,
            suggests_decoding: false,
            found: Found::new(),
            is_parsed: [false; 2],
            doubts: Vec::new(),
        }
    }

    /// The first part of the record that was needed and could not be read.
    pub(crate) fn unreadable(&self) -> Option<Unreadable> {
        let mut doubts = self.doubts.iter().map(|(doubt, _)| *doubt);
        doubts.find(|doubt| doubt.is_unreadable()).map(Unreadable)
    }

    /// Adds the record's doubts to the notes.
    pub(crate) fn finish(self) {
        for (doubt, source) in self.doubts {
            self.notes.add(doubt, source);
        }
    }

    pub(crate) fn doubt(&mut self, doubt: Doubt, source: &'a str) {
        if !self.doubts.contains(&(doubt, source)) {
            self.doubts.push((doubt, source));
        }
    }

    pub(crate) fn condition(&mut self, condition: &'a Condition) -> Option<bool> {
        match condition {
            Condition::And(all) => and(all.iter().map(|each| self.condition(each))),
            Condition::Or(any) => or(any.iter().map(|each| self.condition(each))),
            Condition::Not(inner) => self.condition(inner).map(|is_true| !is_true),
            Condition::Test {
                operand,
                test,
                source,
            } => {
                let value = self.operand(operand);
                self.test(&value, test, source)
            }
            Condition::HasKey(wanted) => Some(self.has_key(wanted)),
            Condition::HasHeader(name, wanted) => Some(self.has_header(name, wanted.as_deref())),
            Condition::Contains(finder) => Some(self.contains(finder)),
            Condition::HasField(id, wanted) => Some(self.has_field(*id, wanted)),
        }
    }

    fn test(&mut self, value: &Value<'_>, test: &'a Test, source: &'a str) -> Option<bool> {
        let mut compare = |comparison: Comparison, other: &'a Operand| {
            self.compare(value, comparison, other, source)
        };
        match test {
            Test::Compare(comparison, other) => compare(*comparison, other),
            Test::Between(low, high) => and([
                compare(Comparison::GreaterOrEqual, low),
                compare(Comparison::LessOrEqual, high),
            ]),
            Test::In(list) => or(list.iter().map(|item| compare(Comparison::Equal, item))),
            Test::Like(pattern) => match value {
                Value::Text(text) => Some(pattern.is_match(text)),
                other => self.wrong_kind(Kind::Text, other, source),
            },
            Test::IsNull => Some(*value == Value::Null),
            Test::IsTrue => match value {
                Value::Boolean(is_true) => Some(*is_true),
                other => self.wrong_kind(Kind::Boolean, other, source),
            },
        }
    }

    fn compare(
        &mut self,
        left: &Value<'_>,
        comparison: Comparison,
        right: &'a Operand,
        source: &'a str,
    ) -> Option<bool> {
        let right = self.operand(right);
        let Some(ordering) = left.compare(&right, comparison.is_about_order()) else {
            self.doubt(Doubt::Incomparable(left.kind()?, right.kind()?), source);
            return None;
        };
        Some(comparison.holds_for(ordering))
    }

    /// Returns NULL, with a doubt unless `found` is NULL itself.
    fn wrong_kind(&mut self, needed: Kind, found: &Value<'_>, source: &'a str) -> Option<bool> {
        self.doubt(Doubt::WrongKind(needed, found.kind()?), source);
        None
    }

    pub(crate) fn operand(&mut self, operand: &'a Operand) -> Value<'a> {
        match operand {
            Operand::Constant(value) => value.borrowed(),
            Operand::Whole(part) => self.whole(*part),
            Operand::Field(part, id) => {
                self.field(*part, *id).map_or(Value::Null, Value::from_json)
            }
            Operand::Timestamp => Value::Time(i128::from(self.record.timestamp_ms) * 1_000_000),
            Operand::Offset => Value::Number(self.record.offset.to_string().into()),
            Operand::PartitionId => Value::Number(self.record.partition.to_string().into()),
            Operand::Header(name) => self.header(name),
            Operand::Lower(inner) => match self.operand(inner) {
                Value::Text(text) => Value::Text(text.to_lowercase().into()),
                other => {
                    self.wrong_kind(Kind::Text, &other, "lower");
                    Value::Null
                }
            },
            Operand::Coalesce(list) => {
                let mut values = list.iter().map(|item| self.operand(item));
                let first = values.find(|value| *value != Value::Null);
                first.unwrap_or(Value::Null)
            }
            Operand::Hmac(inner) => self.hmac(inner).unwrap_or(Value::Null),
        }
    }

    fn whole(&mut self, part: Part) -> Value<'a> {
        match self.record.content(part) {
            Content::Null => Value::Null,
            content @ Content::Stored(bytes) if content.looks_encoded() => {
                self.suggest_decoding(part);
                Value::Binary(bytes.into())
            }
            Content::Stored(bytes) => Value::from_bytes(bytes),
            Content::Decoded(json) => match str::from_utf8(json).map(Value::from_json) {
                // As if the JSON were stored, so that LIKE can search it.
                Ok(Value::Structure(_)) | Err(_) => Value::from_bytes(json),
                Ok(scalar) => scalar,
            },
        }
    }

    /// The JSON text of a field. `None` if the record lacks it.
    fn field(&mut self, part: Part, id: FieldId) -> Option<&'a str> {
        let document = self.record.content(part).bytes()?;
        if !self.is_parsed[part as usize] {
            self.is_parsed[part as usize] = true;
            if self.fields.find(part, document, &mut self.found) {
                self.notes.add_document(part, &self.found);
            } else {
                self.doubt(Doubt::NotJson(part), "");
                self.suggest_decoding(part);
            }
        }
        *self.found.get(id)?
    }

    fn header(&self, name: &str) -> Value<'a> {
        let Some(bytes) = self.record.headers.get(name) else {
            return Value::Null;
        };
        match String::from_utf8(bytes.to_vec()) {
            Ok(text) => Value::Text(text.into()),
            Err(error) => Value::Binary(error.into_bytes().into()),
        }
    }

    fn hmac(&mut self, operand: &'a Operand) -> Option<Value<'a>> {
        let value = self.operand(operand);
        let tag = hmac::sign(self.secret?, &value.to_bytes()?);
        let mut hex = String::with_capacity(2 * tag.as_ref().len());
        for byte in tag.as_ref() {
            write!(hex, "{byte:02x}").expect("a string takes all text");
        }
        Some(Value::Text(hex.into()))
    }

    fn suggest_decoding(&mut self, part: Part) {
        if self.suggests_decoding && self.record.content(part).looks_encoded() {
            self.doubt(Doubt::NotDecoded, "");
        }
    }

    fn has_key(&mut self, wanted: &[u8]) -> bool {
        self.record.key.bytes() == Some(wanted)
            || matches!(self.whole(Part::Key), Value::Text(text) if text.as_bytes() == wanted)
    }

    fn has_header(&self, name: &str, wanted: Option<&[u8]>) -> bool {
        self.record.headers.exact().any(|(key, value)| {
            let is_wanted = |wanted: &[u8]| value.as_deref() == Some(wanted);
            key == name.as_bytes() && wanted.is_none_or(is_wanted)
        })
    }

    fn contains(&mut self, finder: &Finder<'_>) -> bool {
        let is_in = |bytes: Option<&[u8]>| bytes.is_some_and(|bytes| finder.find(bytes).is_some());
        let mut headers = self.record.headers.exact();
        let is_found = is_in(self.record.value.bytes())
            || is_in(self.record.key.bytes())
            || headers.any(|(key, value)| is_in(Some(&key)) || is_in(value.as_deref()));
        if !is_found {
            self.suggest_decoding(Part::Key);
            self.suggest_decoding(Part::Value);
        }
        is_found
    }

    fn has_field(&mut self, id: FieldId, wanted: &str) -> bool {
        let Some(json) = self.field(Part::Value, id) else {
            return false;
        };
        match Value::from_json(json) {
            Value::Text(text) => text == wanted,
            _ if json == wanted => true,
            Value::Number(number) => {
                let ordering = compare_numbers(&number, wanted);
                if ordering.is_none() && wanted != "null" {
                    self.doubt(Doubt::FieldIsNumber, "");
                }
                ordering.is_some_and(|ordering| ordering.is_eq())
            }
            Value::Structure(_) => {
                self.doubt(Doubt::FieldIsStructure, "");
                false
            }
            _ => false,
        }
    }
}

/// SQL's AND: false if any is false, otherwise NULL if any is NULL.
fn and(results: impl IntoIterator<Item = Option<bool>>) -> Option<bool> {
    combine(results, false)
}

/// SQL's OR: true if any is true, otherwise NULL if any is NULL.
fn or(results: impl IntoIterator<Item = Option<bool>>) -> Option<bool> {
    combine(results, true)
}

/// Stops at the first result that is `decisive`.
fn combine(results: impl IntoIterator<Item = Option<bool>>, decisive: bool) -> Option<bool> {
    let mut combined = Some(!decisive);
    for result in results {
        if result == Some(decisive) {
            return result;
        }
        if result.is_none() {
            combined = None;
        }
    }
    combined
}
