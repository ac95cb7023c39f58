//! Records that name a schema in the registry, to and from JSON.

use std::cell::RefCell;
use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};
use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use clap::Args;
use highwater_client::schemas::{
    Columns, Decoder, Encoder, Format as SchemaFormat, LATEST, Part, SchemaId, Schemas,
};
use highwater_client::{ConsumedRecord, Error};

use crate::{Format, InputRecord};

/// Different problems of which a reader is told.
const MAX_NOTES: usize = 10;

/// The options that make `produce` encode JSON.
#[derive(Clone, Debug, Default, Args)]
pub struct SchemaOptions {
    /// Encode each value (JSON or a row) with this schema from the registry [default version:
    /// latest]
    #[arg(long, value_name = "SUBJECT[:VERSION]")]
    pub schema: Option<String>,

    /// Encode each key with this schema from the registry [default version: latest]
    #[arg(long, value_name = "SUBJECT[:VERSION]")]
    pub key_schema: Option<String>,

    /// Message type to use if --schema is a Protobuf schema [default: the first message]
    #[arg(long, value_name = "NAME", requires = "schema")]
    pub message: Option<String>,

    /// Message type to use if --key-schema is a Protobuf schema [default: the first message]
    #[arg(long, value_name = "NAME", requires = "key_schema")]
    pub key_message: Option<String>,
}

/// Splits `SUBJECT[:VERSION]`.
pub fn subject_and_version(text: &str) -> (&str, Option<u32>) {
    let number = |version: &str| match version {
        "latest" => Some(LATEST),
        _ => version.parse().ok().filter(|number| *number != LATEST),
    };
    match text.rsplit_once(':') {
        Some((subject, version)) if number(version).is_some() => (subject, number(version)),
        _ => (text, None),
    }
}

/// Replaces keys and values that are JSON by their encodings.
#[derive(Debug, Default)]
pub struct Encoding {
    key: Option<PartEncoding>,
    value: Option<PartEncoding>,
}

impl Encoding {
    /// Leaves keys and values as they are.
    pub const NONE: Self = Self {
        key: None,
        value: None,
    };

    /// Fetches the schemas, if any is named.
    ///
    /// # Errors
    /// One does not exist, or lacks the message.
    pub async fn new(schemas: &Schemas, options: &SchemaOptions) -> Result<Self, Error> {
        let part = async |named: &Option<String>, message: &Option<String>| match named {
            Some(named) => PartEncoding::new(schemas, named, message.as_deref())
                .await
                .map(Some),
            None => Ok(None),
        };
        let value = part(&options.schema, &options.message).await?;
        let key = part(&options.key_schema, &options.key_message).await?;
        Ok(Self { key, value })
    }

    /// What the writer should know before it sends records.
    pub fn warning(&self) -> Option<String> {
        let mut parts = self.value.iter().chain(&self.key);
        parts.find_map(|part| part.encoder.warning())
    }

    /// The types of a table's columns, if values have a schema.
    pub(crate) fn columns(&self, names: &[String]) -> Option<Columns> {
        Some(self.value.as_ref()?.encoder.columns(names))
    }

    /// Encodes a record that was read as `format`. Null stays null. A key or a cell of a table that
    /// is not JSON, or does not fit as that, is taken as a string.
    ///
    /// # Errors
    /// What does not fit, with its field.
    pub fn apply(&self, record: &mut InputRecord, format: Format) -> Result<(), String> {
        let messages = record.messages.as_deref().cloned().unwrap_or_default();
        if let (Some(part), Some(key)) = (&self.key, &mut record.key) {
            let encoded = part.encode(key, messages.key, true);
            *key = encoded.map_err(|why| unfit(Part::Key, why))?;
        }
        if let (Some(part), Some(value)) = (&self.value, &mut record.value) {
            let is_cell = format.delimiter().is_some() && !value.starts_with(b"{");
            let encoded = part.encode(value, messages.value, is_cell);
            *value = encoded.map_err(unfit_value)?;
        }
        Ok(())
    }
}

/// How either keys or values are encoded.
#[derive(Debug)]
struct PartEncoding {
    encoder: Encoder,
    /// The encoders for the messages that records have named. `None` if records cannot choose,
    /// because the schema is not Protobuf or an option names the message.
    by_message: Option<Mutex<HashMap<String, Encoder>>>,
}

impl PartEncoding {
    async fn new(schemas: &Schemas, named: &str, message: Option<&str>) -> Result<Self, Error> {
        let (subject, version) = subject_and_version(named);
        let found = schemas.version(subject, version.unwrap_or(LATEST)).await?;
        let mut encoder = schemas.encoder(found.schema.id).await?;
        if let Some(name) = message {
            encoder = encoder.message(name)?;
        }
        let is_protobuf = found.schema.definition.format == SchemaFormat::Protobuf;
        Ok(Self {
            encoder,
            by_message: (is_protobuf && message.is_none()).then(Mutex::default),
        })
    }

    fn encode(
        &self,
        json: &[u8],
        message: Option<String>,
        may_be_string: bool,
    ) -> Result<Bytes, String> {
        let (Some(by_message), Some(name)) = (&self.by_message, message) else {
            return encode(&self.encoder, json, may_be_string);
        };
        let mut by_message = by_message.lock().unwrap_or_else(PoisonError::into_inner);
        let encoder = match by_message.entry(name) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let encoder = self.encoder.clone().message(new.key());
                new.insert(encoder.map_err(|error| error.to_string())?)
            }
        };
        encode(encoder, json, may_be_string)
    }
}

fn encode(encoder: &Encoder, json: &[u8], may_be_string: bool) -> Result<Bytes, String> {
    let why = match encoder.encode_json(json) {
        Ok(encoded) => return Ok(encoded.into()),
        Err(why) => why,
    };
    if may_be_string
        && let Ok(text) = str::from_utf8(json)
        && let Ok(encoded) = encoder.encode(text)
    {
        return Ok(encoded.into());
    }
    Err(why.to_string())
}

pub(crate) fn unfit_value(why: impl std::fmt::Display) -> String {
    unfit(Part::Value, why)
}

fn unfit(part: Part, why: impl std::fmt::Display) -> String {
    format!("the {part} does not fit its schema: {why}")
}

/// Replaces keys and values that name a schema by JSON. What cannot be decoded stays as it is.
#[derive(Debug)]
pub struct Decoding {
    decoder: Decoder,
    decodes_keys: bool,
    decodes_values: bool,
    told: RefCell<HashSet<String>>,
    notes: RefCell<Vec<String>>,
}

/// The schemas by which the key and the value of a record were decoded.
pub type Decoded = [Option<DecodedBy>; 2];

/// The type of a key or value that was decoded.
#[derive(Debug)]
pub struct DecodedBy {
    /// Its schema.
    pub schema: SchemaId,
    /// For Protobuf, the full name of its message.
    pub message: Option<String>,
}

impl Decoding {
    /// One that has told nothing yet.
    pub fn new(decoder: Decoder) -> Self {
        Self {
            decoder,
            decodes_keys: true,
            decodes_values: true,
            told: RefCell::default(),
            notes: RefCell::default(),
        }
    }

    /// Leaves keys or values as they are, for a reader that does not look at them.
    pub fn only(mut self, keys: bool, values: bool) -> Self {
        self.decodes_keys = keys;
        self.decodes_values = values;
        self
    }

    /// Decodes key and value.
    ///
    /// # Errors
    /// The registry does not answer. The record is then unchanged.
    pub async fn apply(&self, record: &mut ConsumedRecord) -> Result<Decoded, Error> {
        let mut key = None;
        if self.decodes_keys && !self.decoder.key_names_value_schema(record).await? {
            key = self.json(record, Part::Key).await?;
        }
        let mut value = None;
        if self.decodes_values {
            value = self.json(record, Part::Value).await?;
        }
        let replace = |bytes: &mut Option<Bytes>, found: Option<(DecodedBy, String)>| {
            let (schema, json) = found?;
            *bytes = Some(json.into());
            Some(schema)
        };
        Ok([
            replace(&mut record.key, key),
            replace(&mut record.value, value),
        ])
    }

    /// What the reader has not been told yet.
    pub fn take_notes(&self) -> Vec<String> {
        self.notes.take()
    }

    async fn json(
        &self,
        record: &ConsumedRecord,
        part: Part,
    ) -> Result<Option<(DecodedBy, String)>, Error> {
        let why = match self.decoder.json(record, part).await {
            Err(Error::Decode { source, .. }) => source.to_string(),
            Err(error) => return Err(error),
            Ok(None) => return Ok(None),
            Ok(Some((schema, json))) => {
                let message = self.decoder.message_name(record, part);
                return Ok(Some((DecodedBy { schema, message }, json)));
            }
        };
        let mut told = self.told.borrow_mut();
        if told.len() < MAX_NOTES && told.insert(why.clone()) {
            let (topic, partition, offset) = (&record.topic, record.partition, record.offset);
            self.notes.borrow_mut().push(format!(
                "{topic}/{partition}: the {part} at offset {offset} and others like it are not \
                 decoded: {why}"
            ));
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_number_or_latest_behind_the_last_colon_is_a_version() {
        assert_eq!(subject_and_version("a-value:12"), ("a-value", Some(12)));
        assert_eq!(subject_and_version("a:b:latest"), ("a:b", Some(LATEST)));
        for whole in ["a-value", "urn:a", "a:0", "a:-1"] {
            assert_eq!(subject_and_version(whole), (whole, None));
        }
    }
}
