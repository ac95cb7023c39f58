//! Checks produced records against the schemas of their topic.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_proto::batch::RecordView;
use highwater_proto::{ApiError, Reason};
use highwater_registry::Registry;
use highwater_schema::{Framed, Part, Schema, SchemaId};
use highwater_topic::{SubjectStrategy, TopicConfig, Validation};
use tokio::time::Instant;

use super::store::SchemaStore;
use crate::screening::MAX_LISTED_RECORDS;

/// A batch is checked against what is at most this old, unless the registry does not answer.
const MAX_AGE: Duration = Duration::from_secs(30);
/// How long a batch waits for the registry.
const PATIENCE: Duration = Duration::from_secs(1);

/// Schemas that the check of one batch remembers, and so keeps in memory.
const MAX_KNOWN_SCHEMAS: usize = 16;

/// Checks the records of one batch.
pub(crate) struct Validator {
    store: Arc<SchemaStore>,
    registry: Arc<Registry>,
    parts: Vec<PartCheck>,
    give_up_at: Instant,
    seen: u64,
    refusal: Option<Refusal>,
}

struct PartCheck {
    part: Part,
    validation: Validation,
    subjects: Subjects,
    /// The schemas that the subjects were found to have, with their models if the data is checked.
    known: HashMap<SchemaId, Option<Arc<Schema>>>,
    /// The schema of the last record that passed, with its model if the data is checked.
    last: Option<(SchemaId, Option<Arc<Schema>>)>,
}

/// The subjects in which the schema of a key or a value must be.
enum Subjects {
    One(String),
    /// Those that have the name of the schema's record behind this prefix.
    OfRecords {
        prefix: String,
    },
}

impl Subjects {
    fn new(strategy: SubjectStrategy, topic: &str, part: Part) -> Self {
        match strategy {
            SubjectStrategy::Topic => Self::One(part.subject(topic)),
            SubjectStrategy::Record => Self::OfRecords {
                prefix: String::new(),
            },
            SubjectStrategy::TopicRecord => Self::OfRecords {
                prefix: format!("{topic}-"),
            },
        }
    }

    /// Whether one of them has the schema in a version that is not deleted.
    fn have(&self, id: u32, registry: &Registry, store: &SchemaStore) -> bool {
        let prefix = match self {
            Self::One(subject) => return registry.holds(subject, id),
            Self::OfRecords { prefix } => prefix,
        };
        let mut names = registry
            .subjects_with(id)
            .filter_map(|subject| subject.strip_prefix(prefix))
            .peekable();
        if names.peek().is_none() {
            return false;
        }
        let Ok(schema) = registry.schema(SchemaId::Number(id)) else {
            return false;
        };
        let model = store.models.of(registry, schema);
        model.is_ok_and(|model| names.any(|name| model.has_record_name(name)))
    }

    /// What a message calls them.
    fn name(&self) -> String {
        match self {
            Self::One(subject) => subject.clone(),
            Self::OfRecords { prefix } => format!("{prefix}RECORD_NAME"),
        }
    }
}

/// Why a batch does not pass.
pub(crate) struct Refusal {
    /// About its first record that does not.
    pub(crate) error: Box<ApiError>,
    /// All that do not; none if they are too many to list.
    pub(crate) records: Vec<u64>,
    /// Whether it may pass with a newer state of the registry.
    pub(crate) is_for_unknown_schema: bool,
    /// Whether it may pass with more time.
    pub(crate) is_for_time: bool,
}

impl SchemaStore {
    /// Whether a batch may be checked without asking the registry's leader first.
    pub(crate) fn is_recent(&self) -> bool {
        (self.known().tried_at).is_some_and(|at| at.elapsed() < MAX_AGE)
    }

    /// Asks the registry's leader for what is new.
    pub(crate) async fn refresh(self: &Arc<Self>) -> Result<(), ApiError> {
        self.newest(Instant::now() + PATIENCE).await.map(drop)
    }

    /// `None` if the topic asks for no validation. Checks of the data end after `time`.
    pub(crate) fn validator(
        self: &Arc<Self>,
        topic: &str,
        config: &TopicConfig,
        time: Duration,
    ) -> Option<Validator> {
        let wanted = [
            (Part::Key, config.key_validation, config.key_subjects),
            (Part::Value, config.value_validation, config.value_subjects),
        ];
        let wanted = wanted.into_iter().filter(|it| it.1 != Validation::None);
        let parts = Vec::from_iter(wanted.map(|(part, validation, strategy)| PartCheck {
            part,
            validation,
            subjects: Subjects::new(strategy, topic, part),
            known: HashMap::new(),
            last: None,
        }));
        (!parts.is_empty()).then(|| Validator {
            store: Arc::clone(self),
            registry: self.known().registry,
            parts,
            give_up_at: Instant::now() + time,
            seen: 0,
            refusal: None,
        })
    }
}

/// What is wrong with a key or a value.
enum Problem {
    Unframed,
    UnknownSchema(SchemaId),
    Unfit(SchemaId, String),
    OutOfTime,
}

impl Validator {
    /// Checks the next record. With `full`, that may parse a schema.
    #[inline(always)]
    pub(crate) fn visit(&mut self, record: RecordView<'_>) {
        if !self.parts.iter().all(|it| it.is_like_last(&record)) {
            self.check(self.seen, record);
        }
        self.seen += 1;
    }

    #[inline(never)]
    fn check(&mut self, number: u64, record: RecordView<'_>) {
        if (self.refusal.as_ref()).is_some_and(|it| it.records.len() > MAX_LISTED_RECORDS) {
            return;
        }
        for check in &mut self.parts {
            let passed = match check.validation {
                Validation::Full if Instant::now() > self.give_up_at => Err(Problem::OutOfTime),
                _ => check.pass(record, &self.registry, &self.store),
            };
            if let Err(problem) = passed {
                let refusal = self.refusal.get_or_insert_with(|| Refusal {
                    error: Box::new(check.error(number, &problem)),
                    records: Vec::new(),
                    is_for_unknown_schema: false,
                    is_for_time: false,
                });
                refusal.records.push(number);
                refusal.is_for_unknown_schema |= matches!(problem, Problem::UnknownSchema(_));
                refusal.is_for_time |= matches!(problem, Problem::OutOfTime);
                break;
            }
        }
    }

    pub(crate) fn finish(self) -> Result<(), Refusal> {
        let Some(mut refusal) = self.refusal else {
            return Ok(());
        };
        // Clients treat a record that the list omits as valid.
        if refusal.records.len() > MAX_LISTED_RECORDS {
            refusal.records.clear();
        }
        Err(refusal)
    }
}

impl PartCheck {
    /// The usual case with `id`: the part begins with the id that has just passed.
    #[inline(always)]
    fn is_like_last(&self, record: &RecordView<'_>) -> bool {
        let Some((SchemaId::Number(last), None)) = self.last else {
            return false;
        };
        let framed = self.bytes(record).and_then(|it| Framed::read(it, None));
        framed.is_some_and(|it| it.schema == SchemaId::Number(last))
            && record.header(self.part.header()).is_none()
    }

    fn bytes<'a>(&self, record: &RecordView<'a>) -> Option<&'a [u8]> {
        match self.part {
            Part::Key => record.key,
            Part::Value => record.value,
        }
    }

    fn pass(
        &mut self,
        record: RecordView<'_>,
        registry: &Registry,
        store: &SchemaStore,
    ) -> Result<(), Problem> {
        let Some(bytes) = self.bytes(&record) else {
            return Ok(());
        };
        let framed = Framed::read(bytes, record.header(self.part.header()));
        let framed = framed.ok_or(Problem::Unframed)?;
        let id = framed.schema;
        if self.last.as_ref().is_none_or(|(last, _)| *last != id) {
            self.last = Some((id, self.look_up(id, registry, store)?));
        }
        match &self.last {
            Some((_, Some(model))) => {
                (framed.validate(model)).map_err(|why| Problem::Unfit(id, why.to_string()))
            }
            _ => Ok(()),
        }
    }

    /// Checks that the subjects have the schema. Returns its model if the data is to be checked.
    fn look_up(
        &mut self,
        id: SchemaId,
        registry: &Registry,
        store: &SchemaStore,
    ) -> Result<Option<Arc<Schema>>, Problem> {
        if let Some(model) = self.known.get(&id) {
            return Ok(model.clone());
        }
        let schema = registry.schema_where(id, |it| self.subjects.have(it, registry, store));
        let schema = schema.ok_or(Problem::UnknownSchema(id))?;
        let mut model = None;
        if self.validation == Validation::Full {
            let parsed = store.models.of(registry, schema);
            model = Some(parsed.map_err(|why| Problem::Unfit(id, why.to_string()))?);
        }
        // Most batches have one schema, which `last` holds without an allocation.
        if self.last.is_some() && self.known.len() < MAX_KNOWN_SCHEMAS {
            self.known.insert(id, model.clone());
        }
        Ok(model)
    }

    fn error(&self, number: u64, problem: &Problem) -> ApiError {
        let part = self.part;
        let subject = self.subjects.name();
        let problem = match problem {
            Problem::Unframed => format!(
                "has no schema id: write it with a serializer of the schema registry, or with a \
                 schema of the subject {subject}"
            ),
            Problem::UnknownSchema(id) => format!(
                "names the schema {id}, which the subject {subject} does not have: register it \
                 there"
            ),
            Problem::Unfit(id, why) => format!("does not fit its schema {id}: {why:.500}"),
            Problem::OutOfTime => "was not validated in time: send smaller batches".to_owned(),
        };
        let message = format!(
            "the {part} of record {number} of the batch {problem} (schema.validation.{part})"
        );
        ApiError::new(Reason::InvalidRecord, message).with("subject", subject)
    }
}
