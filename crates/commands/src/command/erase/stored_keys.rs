//! Looks the keys up in the topics before they are erased.
//!
//! A key with a schema has other bytes than its text, and they depend on the schema and on the
//! program that wrote it. So those bytes are taken from the records. In a compacted topic, each key
//! that is found also gets a tombstone in its partition, so that readers drop their rows.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::Bytes;
use highwater_client::schemas::{Decoder, Part};
use highwater_client::{Client, ConsumedRecord, Error, Isolation, Reason, Record, StartOffset};
use highwater_terminal::{Progress, counted};
use serde_json::Value;

use super::WHAT;
use super::topics::Target;
use crate::context::CommandContext;
use crate::explain::explain_for_topic;
use crate::failure::Failure;

/// Records between two updates of the progress bar.
const RECORDS_PER_DRAW: u64 = 4096;

/// Keys as they are stored, each with its partition.
type PlacedKeys = BTreeSet<(u32, Bytes)>;

/// See the module's documentation.
pub(super) struct Lookup<'a> {
    client: &'a Client,
    /// `None` if keys are compared only as they are stored. Then only compacted topics are read.
    decoder: Option<Decoder>,
    /// The JSON values that a decoded key is compared with, each with the key that was given.
    decoded_forms: HashMap<Value, Bytes>,
    /// The same for the bytes that are to be erased.
    stored_forms: BTreeMap<Bytes, Bytes>,
    /// The given keys that no record has had so far.
    missing: BTreeSet<Bytes>,
    found_records: u64,
    /// By the name of their topic.
    tombstones: BTreeMap<String, PlacedKeys>,
}

impl<'a> Lookup<'a> {
    pub(super) fn new(client: &'a Client, keys: BTreeSet<Bytes>, decodes: bool) -> Self {
        let mut decoded_forms = HashMap::new();
        let mut stored_forms = BTreeMap::new();
        for key in &keys {
            stored_forms.insert(key.clone(), key.clone());
            if let Ok(text) = str::from_utf8(key) {
                decoded_forms.insert(Value::from(text), key.clone());
            }
            if let Ok(json) = serde_json::from_slice(key) {
                decoded_forms.insert(json, key.clone());
            }
        }
        Self {
            client,
            decoder: decodes.then(|| client.schemas().decoder()),
            decoded_forms,
            stored_forms,
            missing: keys,
            found_records: 0,
            tombstones: BTreeMap::new(),
        }
    }

    /// The keys as they were given, and as they were found.
    pub(super) fn into_stored_keys(self) -> Vec<Bytes> {
        self.stored_forms.into_keys().collect()
    }

    /// What was found, for the user to notice a misspelt key.
    pub(super) fn summary(&self) -> String {
        let mut text = format!("{} found", counted(self.found_records, "record"));
        if !self.missing.is_empty() {
            text += &format!("; no record has {} of the keys", self.missing.len());
        }
        text
    }

    /// Reads a topic, if that is needed.
    pub(super) async fn search(&mut self, topic: &str) -> Result<(), Failure> {
        let failed = |error| explain_for_topic(WHAT, topic, &error);
        let admin = self.client.admin();
        let described = admin.topic_with_configs(topic).await.map_err(failed)?;
        let policy = described.configs.get("cleanup.policy");
        let is_compacted = policy.is_some_and(|policy| highwater_proto::compacts(policy));
        if !is_compacted && self.decoder.is_none() {
            return Ok(());
        }
        let found = self.read(topic).await.map_err(|error| {
            let failure = failed(error);
            if is_compacted {
                return failure;
            }
            failure.remedy("or, if the keys have no schema, erase without reading: --no-lookup")
        })?;
        if is_compacted && !found.is_empty() {
            self.tombstones.insert(topic.to_owned(), found);
        }
        Ok(())
    }

    async fn read(&mut self, topic: &str) -> Result<PlacedKeys, Error> {
        let consumer = self.client.consumer().isolation(Isolation::Uncommitted);
        let consumer = consumer.topic(topic, StartOffset::Earliest).skip_deleted();
        let mut consumer = consumer.build().await?;
        let progress = Progress::of_items(consumer.lag().await?.values().sum());
        let mut found = PlacedKeys::new();
        while let Some(record) = consumer.next_until_end().await? {
            if let Some(key) = &record.key
                && let Some(given) = self.given_key(&record, key).await?
            {
                // A copy, because the key is a slice of a whole batch.
                let key = Bytes::copy_from_slice(key);
                self.found_records += 1;
                self.missing.remove(&given);
                self.stored_forms.insert(key.clone(), given);
                found.insert((record.partition, key));
            }
            progress.advance(1);
            if progress.position().is_multiple_of(RECORDS_PER_DRAW) {
                progress.draw(format!("looking for the keys in {topic}"));
            }
        }
        Ok(found)
    }

    /// The given key of which a record's `key` is a form.
    async fn given_key(&self, record: &ConsumedRecord, key: &[u8]) -> Result<Option<Bytes>, Error> {
        if let Some(given) = self.stored_forms.get(key) {
            return Ok(Some(given.clone()));
        }
        let Some(decoder) = &self.decoder else {
            return Ok(None);
        };
        let json = match decoder.json(record, Part::Key).await {
            Ok(decoded) => decoded.map(|(_, json)| json),
            // A binary key can begin like the id of a schema by chance.
            Err(Error::Decode { source, .. }) => match source.downcast_ref::<Error>() {
                Some(refusal) if refusal.reason() != Reason::ResourceNotFound => {
                    return Err(refusal.clone());
                }
                _ => None,
            },
            Err(error) => return Err(error),
        };
        let value = json.and_then(|json| serde_json::from_str::<Value>(&json).ok());
        Ok(value.and_then(|value| self.decoded_forms.get(&value).cloned()))
    }

    /// Writes a tombstone for each key that was found in the target, if that is compacted.
    pub(super) async fn write_tombstones(
        &self,
        target: &Target,
        context: &CommandContext,
    ) -> Result<(), Failure> {
        let name = &target.name;
        let Some(keys) = self.tombstones.get(name) else {
            return Ok(());
        };
        let failed = |error| explain_for_topic(WHAT, name, &error);
        let producer = target.ownership.producer(self.client);
        let producer = producer.build().map_err(failed)?;
        let mut deliveries = Vec::new();
        for (partition, key) in keys {
            let tombstone = Record::to(name).partition(*partition).key(key);
            deliveries.push(producer.send(tombstone).await.map_err(failed)?);
        }
        for delivery in deliveries {
            delivery.await.map_err(failed)?;
        }
        let count = counted(keys.len() as u64, "tombstone");
        context.note(&format!("{count} written to {name}"));
        Ok(())
    }
}
