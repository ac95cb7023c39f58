//! Batches and schemas for the tests of this crate.

use std::sync::Arc;

use bytes::Bytes;
use highwater_proto::Offset;
use highwater_proto::batch::{BatchBuilder, Compression, NewRecord, set_position};
use highwater_schema::{Format, Schema, SchemaId};

use crate::{KnownSchema, SchemaSource, StaleSchemas};

/// The schema 1 is Avro's string, the schema 2 needs a newer registry, and no other exists.
pub(crate) struct Schemas;

impl SchemaSource for Schemas {
    fn find(&self, id: SchemaId) -> Result<Result<KnownSchema, String>, StaleSchemas> {
        match id {
            SchemaId::Number(1) => Ok(Ok(KnownSchema {
                model: Arc::new(Schema::parse(Format::Avro, r#""string""#, &[]).unwrap()),
                is_only_for_values: false,
            })),
            SchemaId::Number(2) => Err(StaleSchemas),
            _ => Ok(Err("no such schema".to_owned())),
        }
    }
}

/// A short text as an Avro string, behind this schema id.
pub(crate) fn encoded(schema: u8, text: &str) -> Vec<u8> {
    let length = u8::try_from(2 * text.len()).unwrap();
    [&[0, 0, 0, 0, schema, length], text.as_bytes()].concat()
}

/// A record for each key. Its timestamp is its offset.
pub(crate) fn batch(base_offset: u64, keys: &[impl AsRef<[u8]>]) -> Bytes {
    let mut builder = BatchBuilder::new();
    for (offset, key) in (base_offset..).zip(keys) {
        let record = NewRecord {
            timestamp_ms: offset.cast_signed(),
            key: Some(key.as_ref()),
            value: Some(b"{}"),
            ..NewRecord::default()
        };
        builder.append(&record).unwrap();
    }
    let mut bytes = builder.finish(Compression::None, None).unwrap().to_vec();
    set_position(&mut bytes, Offset(base_offset), 1).unwrap();
    bytes.into()
}
