//! Applies filters to consumed records, whose keys and values may need decoding.

use bytes::Bytes;
use highwater_client::schemas::Decoder;
use highwater_client::{ConsumedRecord, Error};
use highwater_filter::{Content, Filter, Part, Record};

use crate::schemas::{Decoded, DecodedBy, Decoding};

/// A record as the input of a filter. `decoded` says which of its parts have become JSON.
pub fn filter_input<'a>(record: &'a ConsumedRecord, decoded: &Decoded) -> Record<'a> {
    let content = |bytes: &'a Option<Bytes>, decoded: &Option<DecodedBy>| match (bytes, decoded) {
        (None, _) => Content::Null,
        (Some(bytes), None) => Content::Stored(bytes),
        (Some(json), Some(_)) => Content::Decoded(json),
    };
    Record {
        key: content(&record.key, &decoded[0]),
        value: content(&record.value, &decoded[1]),
        headers: &record.headers,
        timestamp_ms: record.timestamp_ms,
        partition: record.partition,
        offset: record.offset,
    }
}

/// A filter that decodes what it reads, and leaves the records as they are stored.
#[derive(Debug)]
pub struct RecordFilter {
    filter: Filter,
    decoding: Decoding,
}

impl RecordFilter {
    /// `None` if every record passes `filter`.
    pub fn new(filter: Filter, decoder: Decoder) -> Option<Self> {
        if filter.is_empty() {
            return None;
        }
        Some(Self::also_decoding(filter, decoder, |_| false))
    }

    /// For a caller that reads further parts of the [decoded](Self::decode) records.
    pub fn also_decoding(filter: Filter, decoder: Decoder, is_read: impl Fn(Part) -> bool) -> Self {
        let decodes = |part: Part| filter.reads(part) || is_read(part);
        let decoding = Decoding::new(decoder).only(decodes(Part::Key), decodes(Part::Value));
        Self { filter, decoding }
    }

    /// The filter, for records that are [decoded](Self::decode) already.
    pub fn filter(&self) -> &Filter {
        &self.filter
    }

    /// A copy of the record in which the parts that are read are JSON.
    ///
    /// # Errors
    /// The registry does not answer.
    pub async fn decode(
        &self,
        stored: &ConsumedRecord,
    ) -> Result<(ConsumedRecord, Decoded), Error> {
        let mut record = stored.clone();
        let decoded = self.decoding.apply(&mut record).await?;
        Ok((record, decoded))
    }

    /// Whether the record is wanted.
    ///
    /// # Errors
    /// The registry does not answer.
    pub async fn passes(&self, record: &ConsumedRecord) -> Result<bool, Error> {
        let (record, decoded) = self.decode(record).await?;
        Ok(self.filter.passes(&filter_input(&record, &decoded)))
    }

    /// What could not be decoded or judged since the last call, for a reader that goes on.
    pub fn take_new_notes(&self) -> Vec<String> {
        let mut notes = self.decoding.take_notes();
        notes.extend(self.filter.take_new_notes());
        notes
    }

    /// The same with the numbers of records, for a reader that has finished.
    pub fn take_last_notes(&self) -> Vec<String> {
        let mut notes = self.decoding.take_notes();
        notes.extend(self.filter.take_last_notes());
        notes
    }
}
