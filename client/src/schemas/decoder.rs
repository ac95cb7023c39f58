//! Bytes to values, by whichever schema they name.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use highwater_schema::{Framed, Part, Schema, SchemaId};
use serde::de::DeserializeOwned;

use super::Schemas;
use crate::{ConsumedRecord, Error};

/// How long a schema that could not be had is not asked for again.
const REFUSAL_LIFETIME: Duration = Duration::from_secs(10);
/// Memory of the schemas that are kept, and what a refusal counts as.
const MAX_KEPT_BYTES: usize = 32 << 20;
const REFUSAL_BYTES: usize = 512;

type Why = Box<dyn std::error::Error + Send + Sync>;

/// Reads keys and values by the schemas that they name. It fetches each schema once; clones share
/// them.
///
/// A value is read as its writer wrote it, and given to `serde` as JSON. So a type reads other
/// versions as it would read JSON: unknown fields are ignored, and missing ones need a default.
#[derive(Clone, Debug)]
pub struct Decoder {
    schemas: Schemas,
    kept: Arc<Mutex<Kept>>,
    preferred_message: Option<Arc<str>>,
}

#[derive(Debug, Default)]
struct Kept {
    by_id: HashMap<SchemaId, Result<Arc<Schema>, (Error, Instant)>>,
    /// Whether a schema is only in subjects of values, and when that was found out.
    only_for_values: HashMap<SchemaId, (bool, Instant)>,
    bytes: usize,
}

impl Schemas {
    /// A decoder for any schema that this client may read.
    #[must_use]
    pub fn decoder(&self) -> Decoder {
        Decoder {
            schemas: self.clone(),
            kept: Arc::default(),
            preferred_message: None,
        }
    }
}

impl Decoder {
    /// The Protobuf message to choose for a record that is ambiguous. Serializers number the nested
    /// messages after a map in two ways, and a record whose bytes fit both messages is otherwise an
    /// error. Other records are decoded as the message that they name.
    #[must_use]
    pub fn prefer_message(mut self, name: &str) -> Self {
        self.preferred_message = Some(name.into());
        self
    }

    /// The record's value. One that is null reads as JSON's `null`, which an `Option` accepts.
    ///
    /// # Errors
    /// [`Error::Decode`], which names the record. Any other error is about reaching the registry.
    pub async fn value<T: DeserializeOwned>(&self, record: &ConsumedRecord) -> Result<T, Error> {
        self.typed(record, Part::Value).await
    }

    /// The same for its key.
    ///
    /// # Errors
    /// As [`value`](Self::value).
    pub async fn key<T: DeserializeOwned>(&self, record: &ConsumedRecord) -> Result<T, Error> {
        self.typed(record, Part::Key).await
    }

    /// The schema of a key or a value, and one line of JSON; `None` if it is null or names none.
    ///
    /// # Errors
    /// As [`value`](Self::value).
    pub async fn json(
        &self,
        record: &ConsumedRecord,
        part: Part,
    ) -> Result<Option<(SchemaId, String)>, Error> {
        let header = record.headers.get(part.header());
        let bytes = bytes_of(record, part);
        let Some(framed) = bytes.and_then(|bytes| Framed::read(bytes, header.as_deref())) else {
            return Ok(None);
        };
        self.fetch(framed.schema).await?;
        let json = self.decode_known(&framed);
        Ok(Some((
            framed.schema,
            json.map_err(|why| record.undecodable(why))?,
        )))
    }

    /// The full name of the Protobuf message of a key or value that [`json`](Self::json) has just
    /// decoded. Other formats have none.
    #[doc(hidden)] // For our own tools.
    pub fn message_name(&self, record: &ConsumedRecord, part: Part) -> Option<String> {
        let header = record.headers.get(part.header());
        let framed = Framed::read(bytes_of(record, part)?, header.as_deref())?;
        let schema = Arc::clone(self.kept().by_id.get(&framed.schema)?.as_ref().ok()?);
        framed.message_name(&schema, self.preferred_message.as_deref())
    }

    /// Fetches a schema unless it is known, or known to be missing or forbidden.
    #[doc(hidden)] // For our own tools.
    pub async fn fetch(&self, id: SchemaId) -> Result<(), Error> {
        if !self.needs(id) {
            return Ok(());
        }
        let entry = match self.schemas.model(id).await {
            Ok(schema) => Ok(schema),
            Err(error) if error.is_retriable() => return Err(error),
            Err(error) => Err((error, Instant::now())),
        };
        let mut kept = self.kept();
        if kept.bytes > MAX_KEPT_BYTES {
            *kept = Kept::default();
        }
        kept.bytes += entry.as_ref().map_or(REFUSAL_BYTES, |it| it.memory_bytes());
        kept.by_id.insert(id, entry);
        Ok(())
    }

    /// Whether [`fetch`](Self::fetch) would ask the registry.
    #[doc(hidden)]
    pub fn needs(&self, id: SchemaId) -> bool {
        match self.kept().by_id.get(&id) {
            Some(Ok(_)) => false,
            Some(Err((_, refused_at))) => refused_at.elapsed() > REFUSAL_LIFETIME,
            None => true,
        }
    }

    /// Decodes with a schema that has been fetched.
    #[doc(hidden)]
    pub fn decode_known(&self, framed: &Framed<'_>) -> Result<String, Why> {
        let entry = self.kept().by_id.get(&framed.schema).cloned();
        match entry.ok_or_else(|| format!("the schema {} is not fetched", framed.schema))? {
            Ok(schema) => match &self.preferred_message {
                Some(name) => Ok(framed.decode_preferring(&schema, name)?),
                None => Ok(framed.decode(&schema)?),
            },
            Err((refusal, _)) => Err(refusal.into()),
        }
    }

    /// Whether the key begins like the id of a schema that only values have. A key that is a number
    /// of 8 bytes may do so by chance.
    #[doc(hidden)] // For our own tools.
    pub async fn key_names_value_schema(&self, record: &ConsumedRecord) -> Result<bool, Error> {
        if record.headers.get(Part::Key.header()).is_some() {
            return Ok(false);
        }
        let Some(framed) = record
            .key
            .as_deref()
            .and_then(|key| Framed::read(key, None))
        else {
            return Ok(false);
        };
        self.fetch(framed.schema).await?;
        let is_known = matches!(self.kept().by_id.get(&framed.schema), Some(Ok(_)));
        Ok(is_known && self.is_only_for_values(framed.schema).await?)
    }

    /// Whether all subjects that have the schema, of those that may be described, end in `-value`.
    async fn is_only_for_values(&self, id: SchemaId) -> Result<bool, Error> {
        let known = self.kept().only_for_values.get(&id).copied();
        match known {
            Some((false, _)) => return Ok(false),
            // A subject of keys may get the schema later.
            Some((true, at)) if at.elapsed() < REFUSAL_LIFETIME => return Ok(true),
            _ => {}
        }
        let schemas = self.schemas.clone().include_deleted(true);
        let versions = match schemas.versions_with(id).await {
            Ok(versions) => versions,
            Err(error) if error.is_retriable() => return Err(error),
            Err(_) => Vec::new(),
        };
        let is_only = Part::are_all_for_values(versions.iter().map(|it| it.subject.as_str()));
        let found = (is_only, Instant::now());
        self.kept().only_for_values.insert(id, found);
        Ok(is_only)
    }

    async fn typed<T: DeserializeOwned>(
        &self,
        record: &ConsumedRecord,
        part: Part,
    ) -> Result<T, Error> {
        let json = match self.json(record, part).await? {
            Some((_, json)) => json,
            None if bytes_of(record, part).is_none() => "null".to_owned(),
            None => return Err(record.undecodable(format!("its {part} has no schema id"))),
        };
        serde_json::from_str(&json).map_err(|why| record.undecodable(why))
    }

    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn bytes_of(record: &ConsumedRecord, part: Part) -> Option<&[u8]> {
    match part {
        Part::Key => record.key.as_deref(),
        Part::Value => record.value.as_deref(),
    }
}
