//! Decides what becomes of each record of a copy.

use bytes::Bytes;
use highwater_client::schemas::{self, Decoder};
use highwater_client::{ConsumedRecord, Error, Header};
use highwater_filter::{Content, Filter, Part, Projection};
use highwater_formats::filtering::{RecordFilter, filter_input};
use highwater_formats::schemas::Encoding;
use highwater_formats::{Format, InputRecord};

/// What becomes of a record.
pub(super) enum Outcome {
    /// The record does not match.
    Skip,
    /// The record with the key, the value and the headers for the destination.
    Copy(ConsumedRecord),
    /// The record does not match, and this tombstone removes its key from a compacted destination.
    Tombstone(ConsumedRecord),
    /// The record cannot be copied, for this reason.
    Bad(String),
}

/// The filter and the select list of a copy.
pub(super) struct Transform {
    filter: RecordFilter,
    projection: Option<Projection>,
    encoding: Encoding,
    is_compacted: bool,
}

impl Transform {
    /// `is_compacted` is about the destination.
    pub(super) fn new(
        filter: Filter,
        projection: Option<Projection>,
        decoder: Decoder,
        encoding: Encoding,
        is_compacted: bool,
    ) -> Result<Self, &'static str> {
        let list = projection.as_ref();
        if is_compacted && list.is_some_and(|list| !list.keeps_keys_together()) {
            return Err(
                "the destination is compacted, so a new key may depend only on _key; otherwise a \
                 tombstone or a changed value could not replace the earlier record",
            );
        }
        let is_selected = |part: Part| list.is_some_and(|list| list.reads(part));
        Ok(Self {
            filter: RecordFilter::also_decoding(filter, decoder, is_selected),
            projection,
            encoding,
            is_compacted,
        })
    }

    /// Fails only if the registry does not answer.
    pub(super) async fn apply(&self, stored: &ConsumedRecord) -> Result<Outcome, Error> {
        let (readable, decoded) = self.filter.decode(stored).await?;
        let mut input = filter_input(&readable, &decoded);
        let has_row = self.is_compacted && stored.key.is_some();
        let is_deletion = has_row && stored.value.is_none();
        let mut passes = true;
        if !is_deletion {
            passes = match self.filter.filter().passes_strictly(&input) {
                Ok(passes) => passes,
                Err(unreadable) => return Ok(Outcome::Bad(unreadable.to_string())),
            };
        }
        if !passes && !has_row {
            return Ok(Outcome::Skip);
        }
        let mut output = stored.clone();
        if !passes {
            // Nothing but the key may leak from a record that the filter has rejected.
            input.value = Content::Null;
            output.value = None;
            keep_headers(&mut output, |name| name == schemas::Part::Key.header());
        }
        if let Some(projection) = &self.projection
            && let Err(why) = self.project(projection, &input, &mut output)
        {
            return Ok(Outcome::Bad(why));
        }
        if passes {
            return Ok(Outcome::Copy(output));
        }
        Ok(Outcome::Tombstone(output))
    }

    fn project(
        &self,
        projection: &Projection,
        input: &highwater_filter::Record<'_>,
        output: &mut ConsumedRecord,
    ) -> Result<(), String> {
        let projected = projection.apply(input).map_err(|why| why.to_string())?;
        let mut new = InputRecord {
            key: projected.key.map(Bytes::from),
            value: projected.value.map(Bytes::from),
            ..InputRecord::default()
        };
        self.encoding.apply(&mut new, Format::Json)?;
        if projection.replaces(Part::Key) {
            output.key = new.key;
        }
        if projection.replaces(Part::Value) {
            output.value = new.value;
        }
        // A header that names a schema stays exactly as long as the bytes that it describes.
        keep_headers(output, |name| {
            if name == schemas::Part::Key.header() {
                !projection.replaces(Part::Key)
            } else if name == schemas::Part::Value.header() {
                !projection.replaces(Part::Value)
            } else {
                !projection.drops_headers()
            }
        });
        Ok(())
    }

    /// What could not be decoded or judged since the last call.
    pub(super) fn take_new_notes(&self) -> Vec<String> {
        let mut notes = self.filter.take_new_notes();
        notes.extend(self.projection.iter().flat_map(Projection::take_new_notes));
        notes
    }

    /// The same with the numbers of records, at the end of the copy.
    pub(super) fn take_last_notes(&self) -> Vec<String> {
        let mut notes = self.filter.take_last_notes();
        notes.extend(self.projection.iter().flat_map(Projection::take_last_notes));
        notes
    }
}

fn keep_headers(record: &mut ConsumedRecord, is_kept: impl Fn(&str) -> bool) {
    let is_kept = |header: &Header| is_kept(&header.key);
    if !record.headers.iter().all(|header| is_kept(&header)) {
        record.headers = record.headers.iter().filter(is_kept).collect();
    }
}
