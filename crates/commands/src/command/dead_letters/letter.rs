//! The headers with which brokers write a dead letter; they are those of KIP-1191.

use highwater_client::{ConsumedRecord, DEAD_LETTER_PREFIX, Header};

use crate::dead_record::{Origin, header};

/// A record of a dead-letter topic.
pub(super) struct Letter {
    pub(super) record: ConsumedRecord,
    pub(super) origin: Origin,
}

impl Letter {
    /// `None` unless the record is a dead letter of `group`: groups may share a topic.
    pub(super) fn of(record: ConsumedRecord, group: &str) -> Option<Self> {
        let names = ["topic", "partition", "offset"].map(header_name);
        let origin = Origin::in_headers(&record, names.each_ref().map(String::as_str))?;
        let letter = Self { record, origin };
        (letter.fact("group")? == group).then_some(letter)
    }

    pub(super) fn delivery_count(&self) -> Option<u32> {
        self.fact("delivery.count")?.parse().ok()
    }

    /// Why the record was given up.
    pub(super) fn reason(&self) -> String {
        self.fact("message").unwrap_or_default()
    }

    /// Those of the record that was given up.
    pub(super) fn own_headers(&self) -> Vec<Header> {
        let all = self.record.headers.iter();
        all.filter(|it| !it.key.starts_with(DEAD_LETTER_PREFIX))
            .collect()
    }

    fn fact(&self, name: &str) -> Option<String> {
        header(&self.record, &header_name(name))
    }
}

fn header_name(fact: &str) -> String {
    format!("{DEAD_LETTER_PREFIX}{fact}")
}
