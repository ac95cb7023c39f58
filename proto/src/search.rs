//! Combines the notes of the responses of a search.

use crate::v1::{SearchNote, SearchNotes};

/// Further reasons are dropped, because the text of a reason can depend on the record.
const MAX_NOTES: usize = 256;

impl SearchNotes {
    /// Adds a note. `records` is 0 if the records that it applies to are not counted.
    pub fn add(&mut self, text: String, records: u64) {
        self.add_note(SearchNote {
            text,
            records,
            missing_field: None,
        });
    }

    /// Adds the notes about other records that were tested with the same filter.
    pub fn extend(&mut self, other: Self) {
        for field in other.found_fields {
            if !self.found_fields.contains(&field) {
                self.found_fields.push(field);
            }
        }
        for note in other.notes {
            self.add_note(note);
        }
    }

    fn add_note(&mut self, note: SearchNote) {
        if let Some(known) = self.notes.iter_mut().find(|known| known.text == note.text) {
            known.records += note.records;
        } else if self.notes.len() < MAX_NOTES {
            self.notes.push(note);
        }
    }

    /// One sentence for each note that still holds, with its number of records.
    #[must_use]
    pub fn to_sentences(&self) -> Vec<String> {
        let mut sentences = Vec::new();
        for note in &self.notes {
            let missing_field = note.missing_field.as_ref();
            if missing_field.is_some_and(|field| self.found_fields.contains(field)) {
                continue;
            }
            sentences.push(match note.records {
                0 => note.text.clone(),
                1 => format!("{} (1 record)", note.text),
                records => format!("{} ({records} records)", note.text),
            });
        }
        sentences
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_add_up_and_a_field_is_missing_only_if_no_response_has_found_it() {
        let missing = |field: &str| SearchNote {
            text: format!("no {field}"),
            records: 0,
            missing_field: Some(field.to_owned()),
        };
        let mut first = SearchNotes {
            notes: vec![missing("a"), missing("b")],
            found_fields: Vec::new(),
        };
        first.add("not JSON".to_owned(), 1);
        let mut second = SearchNotes {
            notes: vec![missing("b")],
            found_fields: vec!["a".to_owned()],
        };
        second.add("not JSON".to_owned(), 2);
        first.extend(second);
        assert_eq!(first.to_sentences(), ["no b", "not JSON (3 records)"]);
    }
}
