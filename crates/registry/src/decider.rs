//! What all decisions share: parsed schemas, limits, and the making of records.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use highwater_schema::{Mode, Registered, Schema, SchemaId};

use crate::error::Error;
use crate::record::{Head, Key, Record, Value};
use crate::registry::Registry;

/// Bytes of a subject's name: that of any topic with that of a record type.
const MAX_SUBJECT_BYTES: usize = 512;
/// What a record takes in memory beside its bytes, with the indexes.
const RECORD_BYTES: usize = 512;
/// Memory of the models that are kept.
const MAX_MODEL_BYTES: usize = 64 << 20;

/// Limits of a registry.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// `schemas.max_bytes`: the memory that it takes.
    pub max_bytes: usize,
    /// `schemas.max_versions`: of one subject.
    pub max_versions: usize,
}

impl Limits {
    /// None that can be reached.
    pub const NONE: Self = Self {
        max_bytes: usize::MAX,
        max_versions: usize::MAX,
    };
}

/// Answers what needs schemas to be parsed, and decides on changes. That can take seconds.
pub struct Decider<'a> {
    /// The state at the end of the log.
    pub registry: &'a Registry,
    /// Parsed schemas.
    pub models: &'a Models,
    /// Limits.
    pub limits: Limits,
    /// Asked between the schemas that are compared.
    pub is_out_of_time: &'a dyn Fn() -> bool,
    /// Decides how many ids are skipped.
    pub random: u32,
}

/// An answer that holds once the records are appended.
#[derive(Debug)]
pub struct Decision<T> {
    /// One batch; none if nothing changes.
    pub records: Vec<Record>,
    /// The answer.
    pub answer: T,
}

pub(crate) type Edits = Vec<(Key, Option<Value>)>;

impl Decider<'_> {
    pub(crate) fn model(&self, id: u32) -> Result<Arc<Schema>, Error> {
        if (self.is_out_of_time)() {
            return Err(Error::OutOfTime);
        }
        let schema = self.registry.schema(SchemaId::Number(id))?;
        self.models.of(self.registry, schema)
    }

    /// The mode of a subject, unless it lets nothing change.
    pub(crate) fn writable_mode(&self, subject: &str) -> Result<Mode, Error> {
        match self.registry.effective_settings(subject).mode {
            Some(mode @ (Mode::ReadOnly | Mode::ReadOnlyOverride)) => Err(Error::WrongMode {
                mode,
                consequence: "so nothing can change until it is READWRITE",
            }),
            mode => Ok(mode.unwrap_or_default()),
        }
    }

    /// Each key is edited at most once.
    pub(crate) fn decide<T>(&self, edits: &Edits, answer: T) -> Result<Decision<T>, Error> {
        let registry = self.registry;
        let (mut weight, mut count) = (registry.weight, registry.record_count());
        let (mut highest_id, mut records) = (registry.highest_id, Vec::new());
        let mut has_lost_ids = registry.has_lost_ids;
        for (key, value) in edits {
            let (record, old) = (Record::new(key, value.as_ref()), registry.weight_of(key));
            weight.replace(old, record.weight());
            count = count + usize::from(value.is_some()) - usize::from(old.bytes > 0);
            if let Key::Schema(id) = key {
                highest_id = highest_id.max(*id);
                // While ids are lost, the first id that this registry chooses is that of a skip.
                if let Some(Value::Schema(schema)) = value
                    && *id > registry.highest_id
                    && !schema.is_imported
                {
                    has_lost_ids = false;
                }
            }
            records.push(record);
        }
        let is_full = weight.bytes + count * RECORD_BYTES > self.limits.max_bytes;
        if is_full && count > registry.record_count() {
            return Err(Error::TooLarge {
                what: "the bytes of the registry would be",
                most: self.limits.max_bytes,
                remedy: "delete schemas permanently, or raise schemas.max_bytes",
            });
        }
        let head = Value::Head(Head {
            highest_id,
            fingerprint: weight.fingerprint,
            has_lost_ids,
        });
        records.extend((!edits.is_empty()).then(|| Record::new(&Key::Head, Some(&head))));
        Ok(Decision { records, answer })
    }
}

pub(crate) fn check_subject(subject: &str) -> Result<(), Error> {
    // `:.name:` would name a context.
    let is_valid = (1..=MAX_SUBJECT_BYTES).contains(&subject.len())
        && !subject.starts_with(':')
        && !subject.contains(char::is_control);
    let most = MAX_SUBJECT_BYTES;
    is_valid.then_some(()).ok_or(Error::InvalidSubject { most })
}

/// The schemas that were parsed lately.
#[derive(Debug, Default)]
pub struct Models(Mutex<Kept>);

type Parsed = Result<Arc<Schema>, Error>;

#[derive(Debug, Default)]
struct Kept {
    by_id: HashMap<u32, (Arc<Registered>, Parsed)>,
    bytes: usize,
}

impl Models {
    /// The model of one of the registry's schemas. One that was imported may have none.
    pub fn of(&self, registry: &Registry, schema: &Arc<Registered>) -> Result<Arc<Schema>, Error> {
        let kept = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((of, model)) = kept().by_id.get(&schema.id)
            && Arc::ptr_eq(of, schema)
        {
            return model.clone();
        }
        let definition = &schema.definition;
        let imports = registry.imports(definition)?;
        let model = Schema::parse(definition.format, &definition.text, &imports);
        let model = model.map(Arc::new).map_err(Error::from);
        let mut kept = kept();
        if kept.bytes > MAX_MODEL_BYTES {
            *kept = Kept::default();
        }
        kept.bytes +=
            definition.text.len() + model.as_ref().map_or(RECORD_BYTES, |it| it.memory_bytes());
        (kept.by_id).insert(schema.id, (Arc::clone(schema), model.clone()));
        model
    }
}
