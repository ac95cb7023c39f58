//! Tests the records of batches, and collects the matches for one response.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use highwater_filter::{self as filter, Content, Filter};
use highwater_proto::batch::{BadBatch, BatchHeader, Record, Records};
use highwater_proto::v1;
use highwater_schema::Part;

use crate::decoder::{Decoded, Decoder, SchemaSource, StaleSchemas};

/// The memory that a record or a header takes beside its contents, rounded up.
const OVERHEAD_BYTES: u64 = 160;

/// How a [`Scanner`] works, apart from its filter.
#[derive(Clone, Debug)]
pub struct ScanSettings {
    /// The number of the partition, for conditions on `_partition_id`.
    pub partition: u32,
    /// Whether the newest records come first.
    pub is_backward: bool,
    /// Whether keys and values that have a schema id are tested as JSON.
    pub decodes: bool,
    /// The Protobuf message to choose for a record that fits two.
    pub preferred_message: Option<String>,
    /// Whether records that cannot be read get a note instead of ending the scan.
    pub skips_unreadable: bool,
    /// The response is full with this many records.
    pub max_records: usize,
    /// The response is full once its records take this much memory.
    pub max_bytes: u64,
    /// A record that takes more memory is unreadable.
    pub max_record_bytes: u64,
    /// A batch that is larger when it is decompressed is unreadable.
    pub max_decompressed_bytes: usize,
}

/// Why a scan cannot pass the next record.
#[derive(Debug)]
pub enum Interruption {
    /// See [`StaleSchemas`].
    StaleSchemas,
    /// The record's batch cannot be decoded.
    BadBatch(BadBatch),
    /// The record at this offset matches, and takes more memory than a response may.
    TooLarge(u64),
}

impl From<StaleSchemas> for Interruption {
    fn from(_: StaleSchemas) -> Self {
        Self::StaleSchemas
    }
}

impl From<BadBatch> for Interruption {
    fn from(bad: BadBatch) -> Self {
        Self::BadBatch(bad)
    }
}

/// The state of one call of a search.
#[derive(Debug)]
pub struct Scanner {
    filter: Filter,
    decoder: Decoder,
    settings: ScanSettings,
    left: Range<u64>,
    response: v1::SearchResponse,
    response_bytes: u64,
    notes: v1::SearchNotes,
}

impl Scanner {
    /// A scanner that has yet to search `offsets`.
    pub fn new(filter: Filter, settings: ScanSettings, offsets: Range<u64>) -> Self {
        let mut decoder = Decoder::default();
        decoder.preferred_message = settings.preferred_message.clone();
        Self {
            filter,
            decoder,
            settings,
            left: offsets,
            response: v1::SearchResponse::default(),
            response_bytes: 0,
            notes: v1::SearchNotes::default(),
        }
    }

    /// The offsets that have not been searched.
    pub fn left(&self) -> Range<u64> {
        self.left.clone()
    }

    /// Whether the response takes no further record.
    pub fn is_full(&self) -> bool {
        self.exceeds_limits(0, 0)
    }

    fn exceeds_limits(&self, more_records: usize, more_bytes: u64) -> bool {
        self.response.records.len() + more_records >= self.settings.max_records
            || self.response_bytes + more_bytes >= self.settings.max_bytes
    }

    /// The stored size of the batches that were opened.
    pub fn scanned_bytes(&self) -> u64 {
        self.response.scanned_bytes
    }

    /// Counts `offsets` as searched, and all that come before them in the direction of the search.
    pub fn pass(&mut self, offsets: Range<u64>) {
        if self.settings.is_backward {
            self.left.end = offsets.start.clamp(self.left.start, self.left.end);
        } else {
            self.left.start = offsets.end.clamp(self.left.start, self.left.end);
        }
    }

    /// Counts all offsets as searched that come before `offsets` in the direction of the search.
    pub fn advance_to(&mut self, offsets: &Range<u64>) {
        if self.settings.is_backward {
            self.left.end = offsets.end.clamp(self.left.start, self.left.end);
        } else {
            self.left.start = offsets.start.clamp(self.left.start, self.left.end);
        }
    }

    /// Gives up the offsets below `log_start`, whose records are deleted.
    pub fn skip_deleted(&mut self, log_start: u64) {
        self.left.start = log_start.clamp(self.left.start, self.left.end);
    }

    /// Adds a note to the response.
    pub fn note(&mut self, text: String) {
        self.notes.add(text, 0);
    }

    /// Searches `batches`, which hold all records of `offsets` and come next in the direction of
    /// the search. Stops early if the response is full, or after a batch if `is_late` says so.
    ///
    /// # Errors
    /// What keeps the scan from going on. The records before that point count as searched.
    pub fn scan(
        &mut self,
        mut batches: Vec<Bytes>,
        offsets: Range<u64>,
        schemas: &dyn SchemaSource,
        is_late: impl Fn() -> bool,
    ) -> Result<(), Interruption> {
        if self.settings.is_backward {
            batches.reverse();
        }
        for (number, batch) in batches.into_iter().enumerate() {
            if number > 0 && is_late() {
                return Ok(());
            }
            let header = BatchHeader::parse(&batch);
            match self.scan_batch(batch, schemas) {
                Ok(()) if self.is_full() => return Ok(()),
                Err(Interruption::BadBatch(bad)) if self.settings.skips_unreadable => {
                    let partition = self.settings.partition;
                    let why = &bad.source;
                    self.note(format!("skipped in partition {partition}: {bad}: {why}"));
                }
                outcome => outcome?,
            }
            if let Ok(header) = header {
                self.pass(header.base_offset.0..header.next_offset().0);
            }
        }
        self.pass(offsets);
        Ok(())
    }

    fn scan_batch(&mut self, batch: Bytes, schemas: &dyn SchemaSource) -> Result<(), Interruption> {
        self.response.scanned_bytes += batch.len() as u64;
        let records = Records::open(batch, self.settings.max_decompressed_bytes)?;
        if self.settings.is_backward {
            self.scan_backward(records, schemas)
        } else {
            self.scan_forward(records, schemas)
        }
    }

    fn scan_forward(
        &mut self,
        records: Records,
        schemas: &dyn SchemaSource,
    ) -> Result<(), Interruption> {
        for record in records {
            let record = record?;
            if record.offset.0 < self.left.start {
                continue;
            }
            if record.offset.0 >= self.left.end || self.is_full() {
                break;
            }
            if self.matches(&record, schemas)? {
                self.take(&record)?;
            }
            self.response.reached_timestamp_ms = Some(record.timestamp_ms);
            self.left.start = record.offset.0 + 1;
        }
        Ok(())
    }

    /// A batch can only be read from its start, so this keeps the last matches that fit.
    fn scan_backward(
        &mut self,
        records: Records,
        schemas: &dyn SchemaSource,
    ) -> Result<(), Interruption> {
        let mut last_matches = VecDeque::new();
        let mut bytes = 0;
        let mut first_timestamp_ms = None;
        let mut unreadable = None;
        for record in records {
            let record = match record {
                Ok(record) => record,
                Err(bad) if self.settings.skips_unreadable => {
                    unreadable = Some(bad);
                    break;
                }
                Err(bad) => return Err(bad.into()),
            };
            if record.offset.0 < self.left.start {
                continue;
            }
            if record.offset.0 >= self.left.end {
                break;
            }
            first_timestamp_ms.get_or_insert(record.timestamp_ms);
            if !self.matches(&record, schemas)? {
                continue;
            }
            bytes += memory_bytes(&record);
            last_matches.push_back(record);
            while last_matches.len() > 1 {
                let without_first = bytes - memory_bytes(&last_matches[0]);
                if !self.exceeds_limits(last_matches.len() - 1, without_first) {
                    break;
                }
                bytes = without_first;
                last_matches.pop_front();
            }
        }
        while let Some(record) = last_matches.pop_back() {
            self.take(&record)?;
            self.response.reached_timestamp_ms = Some(record.timestamp_ms);
            self.left.end = record.offset.0;
        }
        if self.is_full() {
            return Ok(());
        }
        if first_timestamp_ms.is_some() {
            self.response.reached_timestamp_ms = first_timestamp_ms;
        }
        unreadable.map_or(Ok(()), |bad| Err(bad.into()))
    }

    fn matches(
        &mut self,
        record: &Record,
        schemas: &dyn SchemaSource,
    ) -> Result<bool, StaleSchemas> {
        // A program may give the wanted key as its serializer has encoded it.
        let is_wanted_as_stored = |key: &[u8]| self.filter.requires_key(key);
        let mut key = None;
        if !record.key.as_deref().is_some_and(is_wanted_as_stored) {
            key = self.json(record, filter::Part::Key, schemas)?;
        }
        let value = self.json(record, filter::Part::Value, schemas)?;
        self.response.scanned_records += 1;
        let passes = self.filter.passes(&filter::Record {
            key: content(record.key.as_deref(), key.as_deref()),
            value: content(record.value.as_deref(), value.as_deref()),
            headers: &record.headers,
            timestamp_ms: record.timestamp_ms,
            partition: self.settings.partition,
            offset: record.offset.0,
        });
        let is_too_large = passes && memory_bytes(record) > self.settings.max_record_bytes;
        if is_too_large && self.settings.skips_unreadable {
            let partition = self.settings.partition;
            let offset = record.offset;
            self.note(format!(
                "skipped in partition {partition}: the record at offset {offset} takes too much \
                 memory"
            ));
            return Ok(false);
        }
        Ok(passes)
    }

    /// The decoded key or value, if the filter needs it and it can be decoded.
    fn json(
        &mut self,
        record: &Record,
        part: filter::Part,
        schemas: &dyn SchemaSource,
    ) -> Result<Option<String>, StaleSchemas> {
        if !self.settings.decodes || !self.filter.reads(part) {
            return Ok(None);
        }
        let (part, bytes) = match part {
            filter::Part::Key => (Part::Key, record.key.as_deref()),
            filter::Part::Value => (Part::Value, record.value.as_deref()),
        };
        match self.decoder.decode(bytes, &record.headers, part, schemas)? {
            Decoded::Plain => Ok(None),
            Decoded::Json(json) => Ok(Some(json)),
            Decoded::Failed(reason) => {
                let note = format!("some {part}s are not decoded: {reason:.300}");
                self.notes.add(note, 1);
                Ok(None)
            }
        }
    }

    /// Adds a copy of the record, because its parts would keep their whole batch in memory.
    fn take(&mut self, record: &Record) -> Result<(), Interruption> {
        let bytes = memory_bytes(record);
        let offset = record.offset.0;
        if bytes > self.settings.max_record_bytes {
            return Err(Interruption::TooLarge(offset));
        }
        let headers = record.headers.iter().map(|header| v1::Header {
            key: header.key,
            value: header.value.as_deref().map(Bytes::copy_from_slice),
        });
        self.response_bytes += bytes;
        self.response.records.push(v1::Record {
            key: record.key.as_deref().map(Bytes::copy_from_slice),
            value: record.value.as_deref().map(Bytes::copy_from_slice),
            headers: headers.collect(),
            timestamp_ms: Some(record.timestamp_ms),
            offset,
        });
        Ok(())
    }

    /// The response, and the memory that its records take.
    pub fn finish(mut self) -> (v1::SearchResponse, u64) {
        self.notes.extend(self.filter.take_counted_notes());
        let response = v1::SearchResponse {
            start_offset: self.left.start,
            end_offset: self.left.end,
            notes: Some(self.notes),
            ..self.response
        };
        (response, self.response_bytes)
    }
}

fn content<'a>(stored: Option<&'a [u8]>, json: Option<&'a str>) -> Content<'a> {
    match (stored, json) {
        (None, _) => Content::Null,
        (Some(bytes), None) => Content::Stored(bytes),
        (Some(_), Some(json)) => Content::Decoded(json.as_bytes()),
    }
}

fn memory_bytes(record: &Record) -> u64 {
    let key = record.key.as_ref().map_or(0, Bytes::len);
    let value = record.value.as_ref().map_or(0, Bytes::len);
    let contents = key + value + record.headers.encoded_bytes();
    contents as u64 + OVERHEAD_BYTES * (1 + record.headers.len() as u64)
}
