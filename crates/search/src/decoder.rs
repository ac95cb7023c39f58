//! Decodes keys and values that have a schema id to JSON.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_proto::batch::Headers;
use highwater_schema::{Framed, Part, Schema, SchemaId};

/// Bounds the cache, because keys that are binary numbers can look like millions of schema ids.
const MAX_CACHED_SCHEMAS: usize = 64;

/// The schemas that a search or the indexer may use.
pub trait SchemaSource {
    /// The schema with this id, or the reason why it cannot be used.
    ///
    /// # Errors
    /// The answer may depend on changes of the registry that this source has not seen.
    fn find(&self, id: SchemaId) -> Result<Result<KnownSchema, String>, StaleSchemas>;
}

/// A schema of the registry.
#[derive(Clone, Debug)]
pub struct KnownSchema {
    /// The parsed schema.
    pub model: Arc<Schema>,
    /// See [`Part::are_all_for_values`].
    pub is_only_for_values: bool,
}

/// The work must be repeated with a newer copy of the registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StaleSchemas;

/// What has become of a key or a value.
pub(crate) enum Decoded {
    /// It is null, or has no schema id.
    Plain,
    Json(String),
    /// It seems to have a schema id, and could not be decoded for this reason.
    Failed(String),
}

#[derive(Debug, Default)]
pub(crate) struct Decoder {
    pub(crate) preferred_message: Option<String>,
    /// Whether a key with a schema that only values have is decoded all the same.
    pub(crate) decodes_all_keys: bool,
    schemas: HashMap<SchemaId, Result<KnownSchema, String>>,
}

impl Decoder {
    /// Decodes `bytes`, which are this `part` of a record with these `headers`.
    pub(crate) fn decode(
        &mut self,
        bytes: Option<&[u8]>,
        headers: &Headers,
        part: Part,
        source: &dyn SchemaSource,
    ) -> Result<Decoded, StaleSchemas> {
        let header = headers.get(part.header());
        let Some(framed) = bytes.and_then(|bytes| Framed::read(bytes, header.as_deref())) else {
            return Ok(Decoded::Plain);
        };
        if !self.schemas.contains_key(&framed.schema) {
            if self.schemas.len() == MAX_CACHED_SCHEMAS {
                self.schemas.clear();
            }
            let found = source.find(framed.schema)?;
            self.schemas.insert(framed.schema, found);
        }
        let schema = match &self.schemas[&framed.schema] {
            Ok(schema) => schema,
            Err(reason) => return Ok(Decoded::Failed(reason.clone())),
        };
        let may_be_number = part == Part::Key && header.is_none() && schema.is_only_for_values;
        if may_be_number && !self.decodes_all_keys {
            return Ok(Decoded::Plain);
        }
        let json = match &self.preferred_message {
            Some(name) => framed.decode_preferring(&schema.model, name),
            None => framed.decode(&schema.model),
        };
        Ok(json.map_or_else(|error| Decoded::Failed(error.to_string()), Decoded::Json))
    }
}
