//! What a filter or a projection could not judge, and the notes that tell the user.

use std::fmt;

use highwater_proto::v1::{SearchNote, SearchNotes};

use crate::fields::{Fields, Found};
use crate::record::Part;
use crate::value::Kind;

/// A reader that has no end is told of a missing field after so many JSON keys or values.
const DOCUMENTS_BEFORE_NOTE: u64 = 1000;

/// Why a part of an expression could not be judged for a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Doubt {
    NotJson(Part),
    /// A key or value seems to have a schema id, and the request has not asked for decoding.
    NotDecoded,
    Incomparable(Kind, Kind),
    /// A test or a function needs the first kind, and got the second.
    WrongKind(Kind, Kind),
    /// The filter `field` has met a number, and wants other text.
    FieldIsNumber,
    /// The filter `field` has met an object or an array.
    FieldIsStructure,
}

impl Doubt {
    /// Whether the record's bytes could not be read, as opposed to having an unexpected type.
    pub(crate) fn is_unreadable(self) -> bool {
        matches!(
            self,
            Self::NotJson(_)
                | Self::Incomparable(Kind::Binary, _)
                | Self::Incomparable(_, Kind::Binary)
                | Self::WrongKind(_, Kind::Binary)
        )
    }

    /// The note for the user. `source` is the part of the expression that has caused the doubt.
    fn describe(self, source: &str) -> String {
        match self {
            Self::NotJson(Part::Key) => "some keys are not JSON, so they have no fields".into(),
            Self::NotJson(Part::Value) => "some values are not JSON, so they have no fields".into(),
            Self::NotDecoded => "some keys or values begin like a schema id, and were searched as \
                                 bytes: to search them as JSON, add decode=true"
                .into(),
            Self::Incomparable(left, right) => {
                let why = describe_mismatch(left, right);
                format!("`{source:.80}` is NULL for some records, because {why}")
            }
            Self::WrongKind(needed, found) => format!(
                "`{source:.80}` is NULL for some records, because it needs {} and got {}",
                needed.name(),
                found.name()
            ),
            Self::FieldIsNumber => "the field is a number in some values, and the wanted text is \
                                    not; `field` only tests for equality"
                .into(),
            Self::FieldIsStructure => "the field is an object or an array in some values: name a \
                                       part of it, as in items.0.id=42"
                .into(),
        }
    }
}

fn describe_mismatch(left: Kind, right: Kind) -> String {
    match (left, right) {
        (Kind::Text, other @ (Kind::Number | Kind::Time))
        | (other @ (Kind::Number | Kind::Time), Kind::Text) => {
            format!("the text is not {}", other.name())
        }
        (Kind::Time, Kind::Number) | (Kind::Number, Kind::Time) => {
            "it compares a time with a number; write both sides as numbers, or a time as \
             TIMESTAMP '2026-01-01 10:00:00'"
                .into()
        }
        _ => format!("it compares {} with {}", left.name(), right.name()),
    }
}

/// An expression needs a part of a record that it cannot read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unreadable(pub(crate) Doubt);

impl fmt::Display for Unreadable {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self.0 {
            Doubt::NotJson(Part::Key) => "its key is not JSON, and no schema decodes it",
            Doubt::NotJson(Part::Value) => "its value is not JSON, and no schema decodes it",
            _ => "it has binary data where the expression needs text",
        })
    }
}

impl std::error::Error for Unreadable {}

/// What has been found out about all records so far.
#[derive(Debug, Default)]
pub(crate) struct Notes {
    doubts: Vec<CountedDoubt>,
    /// How many of `doubts` have been reported.
    reported: usize,
    /// By field, whether a record had it or its absence has been reported.
    is_settled: Vec<bool>,
    /// How many keys and values were searched for fields.
    documents: [u64; 2],
    /// Whether the fields that were missing in the first keys and values have been reported.
    has_reported_missing: [bool; 2],
}

#[derive(Debug)]
struct CountedDoubt {
    doubt: Doubt,
    source: String,
    records: u64,
}

impl Notes {
    /// Counts one record with this doubt.
    pub(crate) fn add(&mut self, doubt: Doubt, source: &str) {
        let mut known = self.doubts.iter_mut();
        match known.find(|known| known.doubt == doubt && known.source == source) {
            Some(known) => known.records += 1,
            None => self.doubts.push(CountedDoubt {
                doubt,
                source: source.to_owned(),
                records: 1,
            }),
        }
    }

    /// Counts a key or value that is JSON, and remembers which fields it has.
    pub(crate) fn add_document(&mut self, part: Part, found: &Found<'_>) {
        self.documents[part as usize] += 1;
        self.is_settled.resize(found.len(), false);
        for (is_settled, json) in self.is_settled.iter_mut().zip(found) {
            *is_settled |= json.is_some();
        }
    }

    /// The notes that have not been reported, for a reader that goes on. They have no counts.
    pub(crate) fn take_new(&mut self, fields: &Fields) -> Vec<String> {
        let mut notes = SearchNotes::default();
        for counted in &self.doubts[self.reported..] {
            notes.add(counted.doubt.describe(&counted.source), 0);
        }
        self.reported = self.doubts.len();
        for part in [Part::Key, Part::Value] {
            let is_due = self.documents[part as usize] >= DOCUMENTS_BEFORE_NOTE;
            if is_due && !self.has_reported_missing[part as usize] {
                self.report_missing(fields, part, &mut notes);
            }
        }
        notes.to_sentences()
    }

    /// The notes that have not been reported, for a reader that has finished.
    pub(crate) fn take_last(&mut self, fields: &Fields) -> SearchNotes {
        let mut notes = SearchNotes::default();
        for counted in &self.doubts[self.reported..] {
            notes.add(counted.doubt.describe(&counted.source), counted.records);
        }
        self.reported = self.doubts.len();
        for part in [Part::Key, Part::Value] {
            if self.documents[part as usize] > 0 {
                self.report_missing(fields, part, &mut notes);
            }
        }
        notes
    }

    /// A field that no record has is probably misspelled.
    fn report_missing(&mut self, fields: &Fields, part: Part, notes: &mut SearchNotes) {
        self.has_reported_missing[part as usize] = true;
        for (id, of_part, source) in fields.named() {
            if of_part != part {
                continue;
            }
            if self.is_settled[id] {
                notes.found_fields.push(source.to_owned());
                continue;
            }
            self.is_settled[id] = true;
            let mut text = format!("no scanned record has the field `{source:.80}`");
            if source.starts_with('"') {
                text.push_str("; if you mean text, write it in single quotes");
            }
            notes.notes.push(SearchNote {
                text,
                records: 0,
                missing_field: Some(source.to_owned()),
            });
        }
    }
}
