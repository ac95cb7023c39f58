//! The records of the registry's topic. Keys and values are JSON:
//!
//! ```text
//! {"schema":7}               {"guid":"…","definition":{"format":"AVRO","text":"…"}}
//! {"version":["a-value",3]}  {"id":7,"is_deleted":false}
//! {"settings":"a-value"}     {"compatibility":"FULL","normalize":null,"mode":null}
//! "head"                     {"highest_id":7,"fingerprint":…}
//! ```
//!
//! A schema that has brought its id also has `"is_imported":true`. From a loss until the registry
//! has skipped ids, the head also has `"has_lost_ids":true`.
//! A schema that is removed loses its definition; a version or settings become null. The settings
//! of the registry have the empty name. The head is the last record of every batch.

use highwater_schema::{Definition, Settings};
use ring::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// A record as it is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Its key.
    pub key: Vec<u8>,
    /// Its value; `None` removes the key.
    pub value: Option<Vec<u8>>,
}

/// A record that no version up to this one has written.
#[derive(Debug, thiserror::Error)]
#[error("a record of the schema registry cannot be read: {0}")]
pub struct UnreadableRecord(#[from] serde_json::Error);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Key {
    Schema(u32),
    Version(String, u32),
    Settings(String),
    Head,
}

#[derive(Clone, Debug, Serialize)]
#[serde(untagged)]
pub(crate) enum Value {
    Schema(StoredSchema),
    Version(StoredVersion),
    Settings(Settings),
    Head(Head),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct StoredSchema {
    pub(crate) guid: Uuid,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) definition: Option<Definition>,
    /// Whether another registry gave out its id.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_imported: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredVersion {
    pub(crate) id: u32,
    pub(crate) is_deleted: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Head {
    pub(crate) highest_id: u32,
    /// That of all other records that count. It shows a reader that it has missed one.
    pub(crate) fingerprint: u64,
    /// Whether lost records may have had higher ids, which the registry has yet to skip.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_lost_ids: bool,
}

/// What records add to a state. Both wrap around, so that a record can be taken out again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Weight {
    pub(crate) bytes: usize,
    pub(crate) fingerprint: u64,
}

impl Weight {
    pub(crate) fn replace(&mut self, old: Self, new: Self) {
        self.bytes = self.bytes.wrapping_sub(old.bytes).wrapping_add(new.bytes);
        self.fingerprint ^= old.fingerprint ^ new.fingerprint;
    }
}

impl Record {
    pub(crate) fn new(key: &Key, value: Option<&Value>) -> Self {
        Self {
            key: json(key),
            value: value.map(json),
        }
    }

    pub(crate) fn parse(&self) -> Result<(Key, Option<Value>), UnreadableRecord> {
        use serde_json::from_slice;
        let key = from_slice(&self.key)?;
        let value = self.value.as_deref().map(|bytes| match key {
            Key::Schema(_) => from_slice(bytes).map(Value::Schema),
            Key::Version(..) => from_slice(bytes).map(Value::Version),
            Key::Settings(_) => from_slice(bytes).map(Value::Settings),
            Key::Head => from_slice(bytes).map(Value::Head),
        });
        let value = value.transpose()?;
        Ok((key, value))
    }

    pub(crate) fn weight(&self) -> Weight {
        let weigh = |value: &Vec<u8>| Weight {
            bytes: self.key.len() + value.len(),
            fingerprint: u64::from_be_bytes(digest(&[&self.key, value])),
        };
        self.value.as_ref().map(weigh).unwrap_or_default()
    }
}

/// The digest of a definition, which is its GUID unless it has references or brings one.
pub(crate) fn guid_of(definition: &Definition) -> Uuid {
    guid_with(definition, std::iter::empty())
}

/// The GUID of a schema that refers to those with these GUIDs. The same subject and version may
/// name another schema in another registry, or after a permanent deletion.
pub(crate) fn guid_with(definition: &Definition, referred: impl Iterator<Item = Uuid>) -> Uuid {
    let referred = Vec::from_iter(referred.flat_map(Uuid::into_bytes));
    Uuid::from_bytes(digest(&[&json(definition), &referred]))
}

fn digest<const N: usize>(parts: &[&[u8]]) -> [u8; N] {
    let mut context = Context::new(&SHA256);
    parts.iter().for_each(|part| context.update(part));
    let hash = context.finish();
    std::array::from_fn(|at| hash.as_ref()[at])
}

fn json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("records have no maps, so nothing can fail")
}
