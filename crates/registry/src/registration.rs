//! Finding a schema in a subject, and adding it.

use std::collections::HashSet;

use highwater_proto::SortIndirect as _;
use highwater_schema::limits::{MAX_IMPORTS, MAX_SCHEMA_BYTES};
use highwater_schema::{
    Definition, LATEST, Mode, Reference, Registered, Schema, SchemaId, Version,
};
use uuid::Uuid;

use crate::decider::{Decider, Decision, Edits, check_subject};
use crate::error::{Error, Missing};
use crate::record::{Key, StoredSchema, StoredVersion, Value, guid_of};

/// Clients hold ids and versions in signed numbers of 32 bits.
pub(crate) const MAX_NUMBER: u32 = i32::MAX.unsigned_abs();
/// Bytes of a schema's metadata, and of the name in a reference.
const MAX_METADATA_BYTES: usize = 64 << 10;
const MAX_NAME_BYTES: usize = 1024;

/// A request to add a schema to a subject.
#[derive(Clone, Debug, Default)]
pub struct Registration {
    /// The subject.
    pub subject: String,
    /// The schema.
    pub definition: Definition,
    /// Ignore orders that mean nothing, also if the settings do not say so.
    pub normalize: bool,
    /// The version that it must get.
    pub version: Option<u32>,
    /// For an import, the id that it keeps.
    pub id: Option<u32>,
    /// For an import, the GUID that it keeps.
    pub guid: Option<Uuid>,
    /// For an import, whether a new version is soft-deleted from the start.
    pub is_deleted: bool,
}

/// How a version comes into the registry.
#[derive(Clone, Copy, Default)]
pub(crate) struct Arrival {
    pub(crate) is_deleted: bool,
    pub(crate) is_imported: bool,
}

/// A schema of a request, with its text as it would be stored.
pub(crate) struct Candidate {
    definition: Definition,
    /// An import keeps a text that cannot be parsed.
    model: Result<Schema, Error>,
}

impl Decider<'_> {
    /// The version of a subject that has this schema, or one that differs only in orders that mean
    /// nothing.
    pub fn find(
        &self,
        subject: &str,
        definition: &Definition,
        deleted: bool,
    ) -> Result<(Version, Registered), Error> {
        self.registry.version(subject, LATEST, deleted)?;
        let candidate = self.candidate(definition, false, deleted)?;
        match self.matching(subject, &candidate, true, deleted)? {
            Some(version) => self.with_schema(version),
            None => {
                self.valid_model(subject, &candidate)?;
                Err(Missing::Match(subject.to_owned()).into())
            }
        }
    }

    /// Adds a schema to a subject. If the subject has it, nothing is checked and nothing changes.
    pub fn register(&self, asked: &Registration) -> Result<Decision<(Version, Registered)>, Error> {
        let subject = &asked.subject;
        check_subject(subject)?;
        let settings = self.registry.effective_settings(subject);
        let is_import = asked.id.is_some();
        let normalize = asked.normalize || settings.normalize == Some(true) && !is_import;
        let candidate = self.candidate(&asked.definition, normalize, is_import)?;
        if let Some(id) = asked.id {
            return self.import(asked, id, candidate.definition);
        }
        if let Some(found) = self.matching(subject, &candidate, normalize, false)?
            && asked.version.is_none_or(|number| number == found.version)
        {
            return self.decide(&Edits::new(), self.with_schema(found)?);
        }
        let model = self.valid_model(subject, &candidate)?;
        if self.writable_mode(subject)? == Mode::Import {
            return Err(Error::WrongMode {
                mode: Mode::Import,
                consequence: "so a new schema must bring its id until it is READWRITE",
            });
        }
        let number = self.next_version(subject);
        if let Some(wanted) = asked.version.filter(|wanted| *wanted != number) {
            let problem = format!("the next version of {subject:?} is {number}, not {wanted}");
            return Err(Error::InvalidVersion(problem));
        }
        self.check_successor(subject, model)?;
        let mut definition = candidate.definition;
        if definition.metadata.is_none() {
            definition.metadata = self.inherited_metadata(subject, number);
            check_sizes(&definition)?;
        }
        let guid = self.registry.new_guid(&definition);
        let schema = match self.stored_as(&definition) {
            Some(known) => known.clone(),
            None => Registered::new(self.next_id(), guid, definition),
        };
        self.add(subject, number, schema, Arrival::default())
    }

    /// The candidate's model, unless it brings a new violation of its format's rules. A subject may
    /// keep those that it has, such as a namespace that another registry accepted, and a schema
    /// that is stored may join further subjects.
    pub(crate) fn valid_model<'c>(
        &self,
        subject: &str,
        candidate: &'c Candidate,
    ) -> Result<&'c Schema, Error> {
        let model = candidate.model.as_ref().map_err(Error::clone)?;
        let mut violations = model.violations();
        if violations.is_empty() || self.stored_as(&candidate.definition).is_some() {
            return Ok(model);
        }
        for version in self.registry.versions(subject, true).iter().rev() {
            let kept: HashSet<String> = match self.model(version.id) {
                Ok(old) => old.violations().into_iter().collect(),
                Err(Error::OutOfTime) => break,
                Err(_) => continue,
            };
            violations.retain(|violation| !kept.contains(violation));
            if violations.is_empty() {
                return Ok(model);
            }
        }
        Err(Error::InvalidSchema(violations.swap_remove(0)))
    }

    /// The stored schema with exactly this definition.
    fn stored_as(&self, definition: &Definition) -> Option<&Registered> {
        let mut same = self.registry.under(guid_of(definition));
        same.find(|it| it.definition == *definition).map(|it| &**it)
    }

    /// Whether a stored schema has the text that would be stored for a candidate. An import keeps a
    /// text that it cannot parse as it is, so an imported text may need to be printed first.
    fn has_text(&self, stored: &Registered, text: &str) -> Result<bool, Error> {
        if stored.definition.text == text {
            return Ok(true);
        }
        if !self.registry.imported.contains(&stored.id) {
            return Ok(false);
        }
        match self.model(stored.id) {
            Ok(model) => Ok(model.text() == text),
            Err(Error::OutOfTime) => Err(Error::OutOfTime),
            Err(_) => Ok(false),
        }
    }

    /// That of the latest version, for the version `number`. It may mark fields as sensitive.
    fn inherited_metadata(&self, subject: &str, number: u32) -> Option<String> {
        let latest = self.registry.version(subject, LATEST, false).ok()?;
        let text = self.with_schema(latest).ok()?.1.definition.metadata?;
        let mut metadata: serde_json::Value = serde_json::from_str(&text).ok()?;
        if let Some(version) = metadata.pointer_mut("/properties/confluent:version") {
            *version = number.to_string().into();
        }
        Some(metadata.to_string())
    }

    /// Adds a schema under the id that it has elsewhere.
    fn import(
        &self,
        asked: &Registration,
        id: u32,
        mut definition: Definition,
    ) -> Result<Decision<(Version, Registered)>, Error> {
        let (registry, subject) = (self.registry, &asked.subject);
        if let Ok(known) = registry.schema(SchemaId::Number(id))
            && self.has_text(known, &definition.text)?
        {
            definition.text.clone_from(&known.definition.text);
        }
        let guid = asked.guid.unwrap_or_else(|| registry.new_guid(&definition));
        let schema = match registry.schema(SchemaId::Number(id)) {
            Ok(known) if known.definition == definition => Registered::clone(known),
            Err(_) if registry.retired.get(&id).is_none_or(|old| *old == guid) => {
                Registered::new(id, guid, definition)
            }
            _ => return Err(Error::Taken(format!("the id {id}"))),
        };
        if (registry.under(schema.guid)).any(|other| other.definition != schema.definition) {
            return Err(Error::Taken(format!("the GUID {guid}")));
        }
        let there =
            (registry.versions(subject, true).into_iter()).rfind(|it| match asked.version {
                Some(number) => it.version == number,
                None => it.id == id && !it.is_deleted,
            });
        let number = match there {
            Some(it) if it.id != id && self.may_replace(&it, &schema) => it.version,
            Some(it) if it.id != id => {
                let number = it.version;
                return Err(Error::Taken(format!("version {number} of {subject:?}")));
            }
            Some(it) if !it.is_deleted => {
                return self.decide(&Edits::new(), (it, schema));
            }
            _ => asked.version.unwrap_or_else(|| self.next_version(subject)),
        };
        let arrival = Arrival {
            is_deleted: asked.is_deleted,
            is_imported: true,
        };
        match self.writable_mode(subject)? {
            Mode::Import => self.add(subject, number, schema, arrival),
            mode => Err(Error::WrongMode {
                mode,
                consequence: "and only in the mode IMPORT can a schema bring its id",
            }),
        }
    }

    /// Whether a version can get the id of `schema`, with no change for what refers to it, and no
    /// loss of its old id.
    fn may_replace(&self, version: &Version, schema: &Registered) -> bool {
        let old = self.registry.schema(SchemaId::Number(version.id));
        let mut holders = self.registry.holders(version.id);
        old.is_ok_and(|old| old.definition == schema.definition)
            && holders.any(|it| it.subject == version.subject && it.version != version.version)
    }

    fn add(
        &self,
        subject: &str,
        number: u32,
        schema: Registered,
        arrival: Arrival,
    ) -> Result<Decision<(Version, Registered)>, Error> {
        let version = Version {
            subject: subject.to_owned(),
            version: number,
            id: schema.id,
            format: schema.definition.format,
            is_deleted: arrival.is_deleted,
        };
        let mut edits = self.addition(subject, number, &schema, arrival)?;
        if self.registry.has_lost_ids && !arrival.is_imported {
            edits.extend(self.skip()?);
        }
        self.decide(&edits, (version, schema))
    }

    /// What gives a subject the version `number` with this schema.
    pub(crate) fn addition(
        &self,
        subject: &str,
        number: u32,
        schema: &Registered,
        arrival: Arrival,
    ) -> Result<Edits, Error> {
        let (id, is_deleted) = (schema.id, arrival.is_deleted);
        if id.max(number) > MAX_NUMBER {
            let problem = format!("ids and versions end at {MAX_NUMBER}");
            return Err(Error::InvalidVersion(problem));
        }
        let versions = self.registry.versions.get(subject);
        let most = self.limits.max_versions;
        let is_full_without = |removed: usize| {
            versions.is_some_and(|it| it.len() - removed >= most && !it.contains_key(&number))
        };
        // An import mirrors the soft-deleted versions of its source for as long as there is room.
        let mut edits = Edits::new();
        if !is_deleted && (!arrival.is_imported || is_full_without(0)) {
            edits = self.removal_of_superseded(subject, number, id);
        }
        if is_full_without(edits.len()) {
            return Err(Error::TooLarge {
                what: "the versions of the subject would be",
                most,
                remedy: "delete some permanently, or raise schemas.max_versions",
            });
        }
        if self.registry.schema(SchemaId::Number(id)).is_err() {
            let stored = Value::Schema(StoredSchema {
                guid: schema.guid,
                definition: Some(schema.definition.clone()),
                is_imported: arrival.is_imported,
            });
            edits.push((Key::Schema(id), Some(stored)));
        }
        let stored = Value::Version(StoredVersion { id, is_deleted });
        edits.push((Key::Version(subject.to_owned(), number), Some(stored)));
        Ok(edits)
    }

    /// Removes the earlier, soft-deleted versions of a subject that have the schema `id`, unless a
    /// schema refers to them. Their records stay readable through the new version `number`.
    fn removal_of_superseded(&self, subject: &str, number: u32, id: u32) -> Edits {
        let mut edits = Edits::new();
        for old in self.registry.versions(subject, true) {
            let is_superseded = old.id == id && old.is_deleted && old.version < number;
            let mut referrers = self.registry.referrers(subject, old.version);
            if is_superseded && referrers.next().is_none() {
                edits.push((Key::Version(old.subject, old.version), None));
            }
        }
        edits
    }

    fn next_version(&self, subject: &str) -> u32 {
        let versions = self.registry.versions.get(subject);
        let highest = versions.and_then(|versions| versions.last_key_value());
        highest.map_or(1, |(number, _)| number + 1)
    }

    fn with_schema(&self, version: Version) -> Result<(Version, Registered), Error> {
        let schema = self.registry.schema(SchemaId::Number(version.id))?;
        Ok((version, Registered::clone(schema)))
    }

    /// Resolves the references, to soft-deleted versions only with `deleted`, and parses.
    pub(crate) fn candidate(
        &self,
        given: &Definition,
        normalize: bool,
        deleted: bool,
    ) -> Result<Candidate, Error> {
        check_sizes(given)?;
        let mut definition = given.clone();
        definition.metadata = given.metadata.as_deref().map(sorted_metadata).transpose()?;
        for it in &mut definition.references {
            check_subject(&it.subject)?;
            let found = self.registry.version(&it.subject, it.version, deleted);
            let unknown =
                |why| Error::InvalidSchema(format!("it refers to {:?}, but {why}", it.name));
            it.version = found.map_err(unknown)?.version;
        }
        let imports = self.registry.imports(&definition)?;
        let model = Schema::parse(definition.format, &definition.text, &imports);
        match &model {
            Ok(model) if normalize => {
                definition.text = model.normalized_text();
                definition.references.sort_indirect();
            }
            Ok(model) => definition.text = model.text(),
            Err(_) => {}
        }
        // What is served must be taken again.
        check_sizes(&definition)?;
        let model = model.map_err(Error::from);
        Ok(Candidate { definition, model })
    }

    /// The highest version that has the candidate. One without metadata matches one with any.
    pub(crate) fn matching(
        &self,
        subject: &str,
        candidate: &Candidate,
        normalize: bool,
        deleted: bool,
    ) -> Result<Option<Version>, Error> {
        let (wanted, mut similar) = (&candidate.definition, Vec::new());
        for version in self.registry.versions(subject, deleted).into_iter().rev() {
            let stored = &self
                .registry
                .schema(SchemaId::Number(version.id))?
                .definition;
            if stored.format != wanted.format
                || wanted.metadata.is_some() && stored.metadata != wanted.metadata
                || sorted(&stored.references) != sorted(&wanted.references)
            {
                continue;
            }
            if stored.text == wanted.text {
                return Ok(Some(version));
            }
            similar.push(version);
        }
        let Ok(model) = &candidate.model else {
            return Ok(None);
        };
        if normalize {
            return self.equivalent(model, similar);
        }
        for version in similar {
            let stored = self.registry.schema(SchemaId::Number(version.id))?;
            if self.has_text(stored, &wanted.text)? {
                return Ok(Some(version));
            }
        }
        Ok(None)
    }

    /// The first of `versions` with the same normalized text, or else the first equivalent one.
    fn equivalent(&self, model: &Schema, versions: Vec<Version>) -> Result<Option<Version>, Error> {
        let normalized = model.normalized_text();
        let mut equivalent = None;
        for version in versions {
            let stored = match self.model(version.id) {
                Ok(stored) => stored,
                Err(Error::OutOfTime) => return Err(Error::OutOfTime),
                Err(_) => continue,
            };
            if stored.normalized_text() == normalized {
                return Ok(Some(version));
            }
            if equivalent.is_none() && model.is_equivalent_to(&stored) {
                equivalent = Some(version);
            }
        }
        Ok(equivalent)
    }
}

fn sorted(references: &[Reference]) -> Vec<&Reference> {
    let mut sorted = Vec::from_iter(references);
    sorted.sort_indirect();
    sorted
}

fn check_sizes(definition: &Definition) -> Result<(), Error> {
    let names = definition.references.iter().map(|it| it.name.len());
    let metadata = definition.metadata.as_ref().map_or(0, String::len);
    let sizes = [
        (
            "the bytes of the schema are",
            definition.text.len(),
            MAX_SCHEMA_BYTES,
        ),
        (
            "its references are",
            definition.references.len(),
            MAX_IMPORTS,
        ),
        (
            "the bytes of a reference's name are",
            names.max().unwrap_or(0),
            MAX_NAME_BYTES,
        ),
        (
            "the bytes of its metadata are",
            metadata,
            MAX_METADATA_BYTES,
        ),
    ];
    match sizes.into_iter().find(|(_, found, most)| found > most) {
        Some((what, _, most)) => {
            let remedy = "make it smaller";
            Err(Error::TooLarge { what, most, remedy })
        }
        None => Ok(()),
    }
}

/// Clients write the keys of their maps in any order.
fn sorted_metadata(text: &str) -> Result<String, Error> {
    match serde_json::from_str(text) {
        Ok(mut object @ serde_json::Value::Object(_)) => {
            object.sort_all_objects();
            Ok(object.to_string())
        }
        _ => Err(Error::InvalidSchema(
            "its metadata is not a JSON object".into(),
        )),
    }
}
