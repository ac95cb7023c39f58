//! The state, and what can be looked up in it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_schema::{
    Definition, Import, LATEST, Reference, Registered, SchemaId, Settings, Version,
};
use uuid::Uuid;

use crate::error::{Error, Missing};
use crate::record::{Key, StoredVersion, Value, Weight, guid_of, guid_with};

/// Schemas, the versions of subjects, and settings.
#[derive(Clone, Debug, Default)]
pub struct Registry {
    pub(crate) highest_id: u32,
    /// Whether ids above `highest_id` may have been given out, by records that are lost.
    pub(crate) has_lost_ids: bool,
    pub(crate) last_schema: LastSchema,
    schemas: BTreeMap<u32, Arc<Registered>>,
    /// The ids of the schemas that another registry has accepted.
    pub(crate) imported: BTreeSet<u32>,
    /// The GUIDs of the schemas that were removed.
    pub(crate) retired: BTreeMap<u32, Uuid>,
    pub(crate) versions: BTreeMap<String, BTreeMap<u32, StoredVersion>>,
    /// By subject; those of the registry under the empty name.
    pub(crate) settings: BTreeMap<String, Settings>,
    /// Each schema under its GUID, and under the digest of its definition.
    by_guid: BTreeSet<(Uuid, u32)>,
    /// The versions that have each schema.
    holders: BTreeMap<u32, BTreeSet<(String, u32)>>,
    /// The schemas that refer to each version.
    referrers: BTreeSet<(String, u32, u32)>,
    weights: BTreeMap<Key, Weight>,
    pub(crate) weight: Weight,
}

/// The schema with the highest id, also if it was removed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LastSchema {
    pub(crate) id: u32,
    pub(crate) is_imported: bool,
}

impl Registry {
    /// Makes the registry skip ids, after a loss that its log does not show.
    pub fn note_lost_ids(&mut self) {
        self.has_lost_ids = true;
    }

    /// A schema, also if all versions that have it are soft-deleted.
    pub fn schema(&self, id: SchemaId) -> Result<&Arc<Registered>, Missing> {
        self.schema_where(id, |_| true).ok_or(Missing::Schema(id))
    }

    /// The same, if its number `is_wanted`. A GUID has several if two registries gave it one.
    pub fn schema_where(
        &self,
        id: SchemaId,
        is_wanted: impl Fn(u32) -> bool,
    ) -> Option<&Arc<Registered>> {
        match id {
            SchemaId::Number(id) => self.schemas.get(&id).filter(|_| is_wanted(id)),
            SchemaId::Guid(guid) => {
                (self.under(guid)).find(|it| it.guid == guid && is_wanted(it.id))
            }
        }
    }

    /// A version of a subject, which may be [`LATEST`].
    pub fn version(&self, subject: &str, number: u32, deleted: bool) -> Result<Version, Missing> {
        let stored = self.versions.get(subject).into_iter().flatten();
        let mut shown = stored.filter(|(_, it)| deleted || !it.is_deleted);
        let latest = shown.next_back().map(|(number, _)| *number);
        let latest = latest.ok_or_else(|| Missing::Subject(subject.to_owned()))?;
        let number = if number == LATEST { latest } else { number };
        (self
            .find(subject, number)
            .filter(|it| deleted || !it.is_deleted))
        .ok_or_else(|| Missing::Version(subject.to_owned(), number))
    }

    /// The subjects in order, also those with only soft-deleted versions.
    pub fn subjects(&self) -> impl Iterator<Item = &str> {
        self.versions.keys().map(String::as_str)
    }

    /// The versions of a subject in order; the soft-deleted ones only with `deleted`.
    pub fn versions(&self, subject: &str, deleted: bool) -> Vec<Version> {
        let numbers = self.versions.get(subject).into_iter().flatten();
        let all = numbers.filter_map(|(number, _)| self.find(subject, *number));
        Vec::from_iter(all.filter(|it| deleted || !it.is_deleted))
    }

    /// The versions that have a schema, also soft-deleted ones.
    pub fn holders(&self, id: u32) -> impl Iterator<Item = Version> {
        let holders = self.holders.get(&id).into_iter().flatten();
        holders.filter_map(|(subject, number)| self.find(subject, *number))
    }

    /// Whether a version of the subject has the schema, and is not deleted.
    pub fn holds(&self, subject: &str, id: u32) -> bool {
        let of_subject = (subject.to_owned(), 0)..=(subject.to_owned(), u32::MAX);
        let mut holders = (self.holders.get(&id).into_iter())
            .flat_map(|holders| holders.range(of_subject.clone()));
        holders.any(|(_, number)| !self.versions[subject][number].is_deleted)
    }

    /// The subjects that have the schema in a version that is not deleted. One may come repeatedly.
    pub fn subjects_with(&self, id: u32) -> impl Iterator<Item = &str> {
        let holders = self.holders.get(&id).into_iter().flatten();
        holders
            .filter(|(subject, number)| !self.versions[subject][number].is_deleted)
            .map(|(subject, _)| subject.as_str())
    }

    /// The ids of the schemas that refer to a version, also those that are soft-deleted.
    pub fn referrers(&self, subject: &str, number: u32) -> impl Iterator<Item = u32> {
        let of = |id| (subject.to_owned(), number, id);
        self.referrers.range(of(0)..=of(u32::MAX)).map(|it| it.2)
    }

    /// Whether one of these schemas is in a subject that `is_wanted`, or is needed by one that is.
    pub fn is_used_in(&self, mut ids: Vec<u32>, is_wanted: impl Fn(&str) -> bool) -> bool {
        let mut seen = BTreeSet::from_iter(ids.iter().copied());
        while let Some(id) = ids.pop() {
            for (subject, number) in self.holders.get(&id).into_iter().flatten() {
                if is_wanted(subject) {
                    return true;
                }
                ids.extend(
                    self.referrers(subject, *number)
                        .filter(|id| seen.insert(*id)),
                );
            }
        }
        false
    }

    /// The schemas that a definition refers to, also through others, each behind those it needs.
    pub fn imports<'a>(&'a self, definition: &'a Definition) -> Result<Vec<Import<'a>>, Error> {
        Ok(definition.imports(&|it| Some(&self.referred(it)?.definition))?)
    }

    /// The GUID of a schema that does not bring one. Equal schemas have the same in any registry.
    pub(crate) fn new_guid(&self, definition: &Definition) -> Uuid {
        let referred = definition
            .references
            .iter()
            .filter_map(|it| self.referred(it));
        guid_with(definition, referred.map(|it| it.guid))
    }

    fn referred(&self, to: &Reference) -> Option<&Arc<Registered>> {
        self.schemas
            .get(&self.versions.get(&to.subject)?.get(&to.version)?.id)
    }

    /// The schemas with this GUID, or with a definition that has it as its digest.
    pub(crate) fn under(&self, guid: Uuid) -> impl Iterator<Item = &Arc<Registered>> {
        let ids = self.by_guid.range((guid, 0)..=(guid, u32::MAX));
        ids.filter_map(|(_, id)| self.schemas.get(id))
    }

    pub(crate) fn weight_of(&self, key: &Key) -> Weight {
        self.weights.get(key).copied().unwrap_or_default()
    }

    pub(crate) fn record_count(&self) -> usize {
        self.weights.len()
    }

    fn find(&self, subject: &str, version: u32) -> Option<Version> {
        let stored = self.versions.get(subject)?.get(&version)?;
        Some(Version {
            subject: subject.to_owned(),
            version,
            id: stored.id,
            format: self.schemas.get(&stored.id)?.definition.format,
            is_deleted: stored.is_deleted,
        })
    }

    /// Gives a key its value. Records may come in any order.
    pub(crate) fn apply(&mut self, key: Key, value: Option<Value>, weight: Weight) {
        let old = match value {
            Some(_) => self.weights.insert(key.clone(), weight),
            None => self.weights.remove(&key),
        };
        self.weight.replace(old.unwrap_or_default(), weight);
        match (key, value) {
            (Key::Schema(id), Some(Value::Schema(stored))) => {
                self.remove_schema(id);
                self.highest_id = self.highest_id.max(id);
                if id >= self.last_schema.id {
                    let is_imported = stored.is_imported;
                    self.last_schema = LastSchema { id, is_imported };
                }
                if stored.is_imported {
                    self.imported.insert(id);
                }
                match stored.definition {
                    Some(written) => self.add_schema(Registered::new(id, stored.guid, written)),
                    None => drop(self.retired.insert(id, stored.guid)),
                }
            }
            (Key::Version(subject, number), value) => {
                self.remove_version(&subject, number);
                if let Some(Value::Version(stored)) = value {
                    let holders = self.holders.entry(stored.id).or_default();
                    holders.insert((subject.clone(), number));
                    let versions = self.versions.entry(subject).or_default();
                    versions.insert(number, stored);
                }
            }
            (Key::Settings(subject), Some(Value::Settings(settings))) => {
                self.settings.insert(subject, settings);
            }
            (Key::Settings(subject), _) => drop(self.settings.remove(&subject)),
            (Key::Schema(_) | Key::Head, _) => {}
        }
    }

    fn add_schema(&mut self, schema: Registered) {
        let (id, definition) = (schema.id, &schema.definition);
        self.by_guid
            .extend([(schema.guid, id), (guid_of(definition), id)]);
        let references = definition.references.iter();
        self.referrers
            .extend(references.map(|it| (it.subject.clone(), it.version, id)));
        self.schemas.insert(id, Arc::new(schema));
    }

    fn remove_schema(&mut self, id: u32) {
        self.retired.remove(&id);
        self.imported.remove(&id);
        let Some(schema) = self.schemas.remove(&id) else {
            return;
        };
        for guid in [schema.guid, guid_of(&schema.definition)] {
            self.by_guid.remove(&(guid, id));
        }
        for it in &schema.definition.references {
            self.referrers.remove(&(it.subject.clone(), it.version, id));
        }
    }

    fn remove_version(&mut self, subject: &str, number: u32) {
        let Some(versions) = self.versions.get_mut(subject) else {
            return;
        };
        if let Some(StoredVersion { id, .. }) = versions.remove(&number)
            && let Some(holders) = self.holders.get_mut(&id)
        {
            holders.remove(&(subject.to_owned(), number));
            if holders.is_empty() {
                self.holders.remove(&id);
            }
        }
        if versions.is_empty() {
            self.versions.remove(subject);
        }
    }
}
