//! What the registries of all brokers have told, and what follows from it.

use std::collections::BTreeMap;

use highwater_registry::Registry;
use highwater_schema::{Registered, SchemaId, Version};

use crate::plan::NodeId;
use crate::violation::{Check, Checked, broken};

/// See the module's documentation.
#[derive(Default)]
pub(super) struct Answers {
    /// Acknowledged versions of subjects that nobody deletes.
    pub(super) lasting: Vec<Version>,
    /// Subjects whose permanent deletion was acknowledged.
    pub(super) deleted: Vec<String>,
    /// What each id has named.
    schemas: BTreeMap<u32, Registered>,
    /// All versions, by the end of the log at which a broker had them.
    states: BTreeMap<u64, Vec<Version>>,
}

/// How many versions and deletions were acknowledged when a read began.
#[derive(Clone, Copy)]
pub(super) struct Due {
    lasting: usize,
    deleted: usize,
}

impl Answers {
    pub(super) fn due(&self) -> Due {
        Due {
            lasting: self.lasting.len(),
            deleted: self.deleted.len(),
        }
    }

    /// A broker has told the id of a schema.
    pub(super) fn named(&mut self, schema: &Registered) -> Checked {
        let first = (self.schemas.entry(schema.id)).or_insert_with(|| schema.clone());
        if first == schema {
            return Ok(());
        }
        let detail = format!("{schema:?} has the id of {first:?}");
        broken(Check::SchemaIdGivenOnce, detail)
    }

    /// A broker has read the log up to `end`.
    pub(super) fn shown(&mut self, id: NodeId, registry: &Registry, end: u64, due: Due) -> Checked {
        let subjects = registry.subjects();
        let versions = Vec::from_iter(subjects.flat_map(|it| registry.versions(it, true)));
        for version in &versions {
            if let Ok(schema) = registry.schema(SchemaId::Number(version.id)) {
                self.named(schema)?;
            }
        }
        let mut lasting = self.lasting[..due.lasting].iter();
        let is_there =
            |it: &Version| registry.version(&it.subject, it.version, false).as_ref() == Ok(it);
        if let Some(version) = lasting.find(|it| !is_there(it)) {
            return broken(Check::SchemaChangesHold, format!("{id} lacks {version:?}"));
        }
        let mut deleted = self.deleted[..due.deleted].iter();
        if let Some(subject) = deleted.find(|it| !registry.versions(it, true).is_empty()) {
            let detail = format!("{id} has the subject {subject}, which was deleted");
            return broken(Check::SchemaChangesHold, detail);
        }
        match self.states.get(&end) {
            Some(first) if *first != versions => {
                let detail = format!("{id} has another registry at offset {end}");
                return broken(Check::StateFollowsLog, detail);
            }
            Some(_) => {}
            None => drop(self.states.insert(end, versions)),
        }
        Ok(())
    }
}
