//! A page of records.

use std::sync::Arc;

use highwater_client::ConsumedRecord;
use highwater_commands::offset_spec::OffsetSpec;
use serde_json::json;

use super::cursor::Cursor;
use super::read_ahead::{Leftovers, NextPage};
use super::scan::{MAX_PARTITIONS, Page, Scan};
use super::{Selection, filter, place};
use crate::answer::Document;
use crate::api::Call;
use crate::error::Error;

const DEFAULT_LIMIT: usize = 100;
const MAX_LIMIT: usize = 1000;

pub(crate) async fn read(call: &Call<'_>) -> Result<Document, Error> {
    let parameters = &call.parameters;
    let (tests, filter) = filter::from_parameters(parameters)?;
    let is_backward = parameters.flag("backward")?;
    let limit = parameters.count("limit")?.unwrap_or(DEFAULT_LIMIT);
    if !(1..=MAX_LIMIT).contains(&limit) {
        return Err(Error::invalid(format!(
            "`limit` must be 1 to {MAX_LIMIT}; for more, ask again with the `cursor` of the \
             response"
        )));
    }
    let from = place(call, "from")?.unwrap_or(match is_backward {
        true => OffsetSpec::End,
        false => OffsetSpec::Start,
    });
    let selection = &Selection::of(call, MAX_PARTITIONS).await?;
    let mut cursor = Cursor::of(parameters.text("cursor")?.as_deref(), selection.id)?;
    let keep = &|record: &ConsumedRecord, decoded| {
        let mut line = Vec::new();
        super::write(record, decoded, &mut line);
        line
    };
    let scan = Scan {
        selection,
        from,
        until: place(call, "until")?,
        is_backward,
        filter: tests,
        limit,
        keep,
    };
    // What a search has to say about its records belongs to the page that reads them.
    let may_read_ahead = !is_backward && filter.is_empty();
    let is_decoded = parameters.flag("decode")?;
    let page_at = |cursor: &Cursor| NextPage {
        login: Arc::clone(&call.visitor.client.login),
        topic: selection.id,
        cursor: cursor.to_string(),
        is_decoded,
    };
    let earlier = if may_read_ahead {
        call.api.read_ahead.take(&page_at(&cursor))
    } else {
        Leftovers::default()
    };
    let mut page = scan.run(call, &mut cursor, earlier).await?;
    // Also if all records were read ahead: the user may have lost the permission since.
    if page.scanned_records == 0 {
        selection.check_may_read(call).await?;
    }
    // A note may be about a record of a later page, which must then report it too.
    if may_read_ahead && page.notes.is_empty() && page.offsets_left > 0 {
        let leftovers = std::mem::take(&mut page.leftovers);
        let read_ahead = &call.api.read_ahead;
        read_ahead.keep(page_at(&cursor), leftovers, &call.share.memory);
    }
    Ok(document(page, &cursor))
}

fn document(page: Page, cursor: &Cursor) -> Document {
    let rest = json!({
        "cursor": cursor.to_string(),
        "is_complete": page.is_complete(),
        "scanned_records": page.scanned_records,
        "scanned_bytes": page.scanned_bytes,
        "offsets_left": page.offsets_left,
        "unavailable": page.unavailable,
        "notes": page.notes,
    });
    // A record on each line, for people with `curl`.
    let mut json = b"{\"records\":[".to_vec();
    for (number, (_, line)) in page.taken.iter().enumerate() {
        json.extend_from_slice(if number == 0 { b"\n" } else { b",\n" });
        json.extend_from_slice(line.trim_ascii_end());
    }
    json.extend_from_slice(format!("\n],{}\n", &rest.to_string()[1..]).as_bytes());
    Document {
        json,
        notes: page.notes,
        total: None,
    }
}
