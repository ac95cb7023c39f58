//! Producing, reading, searching and following the records of a topic.

mod cursor;
mod decoding;
mod feed;
mod filter;
mod produce;
mod read;
mod read_ahead;
mod scan;
mod statistics;
mod tail;

use std::io::Write as _;

use highwater_client::schemas::Part;
use highwater_client::{
    Admin, Bounds, ConsumedRecord, ConsumerBuilder, Header, Isolation, StartOffset, TopicId,
};
use highwater_commands::offset_spec::OffsetSpec;
use highwater_commands::positions::{self, Position};
use highwater_formats::schemas::{Decoded, DecodedBy};
use highwater_formats::{Record, json_record};
use jiff::Timestamp;
pub(crate) use produce::produce;
pub(crate) use read::read;
pub(crate) use read_ahead::ReadAhead;
pub(crate) use scan::no_turn;
use serde_json::json;
pub(crate) use statistics::{histogram, keys};
pub(crate) use tail::tail;

use crate::api::Call;
use crate::error::Error;

/// The most that one batch may take when it is decompressed, in bytes. No topic takes a larger one
/// uncompressed.
const MAX_BATCH_BYTES: usize = 16 << 20;
/// Offsets that are looked up at once.
const LOOKUPS_AT_ONCE: usize = 64;

/// Where reading forward begins. An offset behind an open transaction is not beyond the end: the
/// reader waits there.
async fn find_start(
    admin: &Admin,
    topic: &str,
    partition: u32,
    bounds: Bounds,
    from: OffsetSpec,
) -> Result<Position, highwater_client::Error> {
    let mut position = positions::find_within(admin, topic, partition, bounds, from).await?;
    if position.offset > position.held.end {
        let admin = admin.isolation(Isolation::Uncommitted);
        let end = admin.find_offset(topic, partition, StartOffset::Latest);
        if position.offset <= end.await?.offset.0 {
            position.held.end = position.offset;
        }
    }
    Ok(position)
}

/// The partitions that a request is about.
struct Selection {
    topic: String,
    id: TopicId,
    partitions: Vec<u32>,
    /// Whether none was named.
    is_whole: bool,
}

impl Selection {
    /// Looks up the topic, of which at most `most` partitions may be asked for.
    async fn of(call: &Call<'_>, most: usize) -> Result<Self, Error> {
        let (topic, wanted) = (call.topic()?, call.parameters.partitions()?);
        let (admin, what) = (call.user.client.admin(), format!("cannot read \"{topic}\""));
        let (id, partitions) = positions::locate(&admin, &what, &topic, &wanted, "read").await?;
        if partitions.len() > most {
            return Err(Error::invalid(format!(
                "{what}: {} partitions are too many for one request; name at most {most} in \
                 `partitions`",
                partitions.len()
            )));
        }
        Ok(Self {
            topic,
            id,
            partitions,
            is_whole: wanted.is_empty(),
        })
    }

    /// Refuses a user without `read` on the topic, for a request that has not fetched a record.
    async fn check_may_read(&self, call: &Call<'_>) -> Result<(), Error> {
        let authorizer = &call.api.sources.authorizer;
        if !authorizer.is_enforcing() || authorizer.is_admin(&call.visitor.client.login) {
            return Ok(());
        }
        Ok(call.user.client.admin().check_may_read(&self.topic).await?)
    }
}

/// A parameter in the form of `consume -o`.
fn place(call: &Call<'_>, name: &str) -> Result<Option<OffsetSpec>, Error> {
    // A plus that was not encoded arrives as a space.
    let parse = |text: String| {
        let now = Timestamp::now();
        let parsed = OffsetSpec::parse(&text, now);
        let parsed = parsed.or_else(|_| OffsetSpec::parse(&text.replace(' ', "+"), now));
        parsed.map_err(|why| Error::invalid(format!("`{name}`: {why}")))
    };
    call.parameters.text(name)?.map(parse).transpose()
}

/// A consumer that asks for about `bytes` at a time.
fn consumer(client: &highwater_client::Client, bytes: u32) -> ConsumerBuilder {
    client
        .consumer()
        .skip_deleted()
        .partition_fetch_bytes(bytes)
        .partition_buffer_bytes(bytes)
        .buffer_bytes(2 * bytes)
        .max_decompressed_bytes(MAX_BATCH_BYTES)
}

/// Appends a record as `consume --format json` prints it, with its schemas and its line end.
fn write(record: &ConsumedRecord, decoded: Decoded, out: &mut Vec<u8>) {
    let headers = record.headers.try_to_vec().unwrap_or_else(|why| {
        let (key, value) = ("highwater.unreadable".to_owned(), why.to_string());
        let value = Some(value.into());
        vec![Header { key, value }]
    });
    let record = Record {
        topic: &record.topic,
        partition: record.partition,
        offset: record.offset,
        key: record.key.as_deref(),
        value: record.value.as_deref(),
        headers: &headers,
        timestamp_ms: record.timestamp_ms,
    };
    let parts = [record.key, record.value].into_iter().flatten();
    let bytes: usize = parts.map(<[u8]>::len).sum();
    // Usually enough for the other fields and for escapes, so that the line is allocated once.
    out.reserve(bytes + bytes / 4 + record.topic.len() + 128);
    json_record::write(&record, out);
    for (part, by) in Part::ALL.into_iter().zip(decoded) {
        if let Some(DecodedBy { schema, message }) = by {
            out.truncate(out.len() - "}\n".len());
            if let Some(message) = message {
                drop(write!(out, r#","{part}_message":{}"#, json!(message)));
            }
            drop(writeln!(out, r#","{part}_schema":"{schema}"}}"#));
        }
    }
}
