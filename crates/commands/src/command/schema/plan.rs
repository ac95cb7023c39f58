//! What two registries hold, and what makes one hold all that the other does.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client::schemas::{Definition, Mode, Reference, Registered, Settings, Version};
use highwater_schema::limits::MAX_SCHEMA_BYTES;
use highwater_schema::{InvalidSchema, Schema};
use highwater_terminal::{Progress, counted};

use crate::failure::Failure;

pub(super) const WHAT: &str = "cannot copy the schemas";
const MAX_CLASHES_SHOWN: usize = 50;

/// One side of a copy. The empty subject stands for the registry.
pub(super) trait Registry {
    async fn read(&self) -> Result<Contents, Failure>;
    async fn register(&self, version: &Version, schema: &Registered) -> Result<(), Failure>;
    async fn delete(&self, version: &Version) -> Result<(), Failure>;
    async fn configure(&self, subject: &str, settings: Settings) -> Result<(), Failure>;
    async fn set_mode(&self, mode: Mode) -> Result<(), Failure>;
}

/// All that a registry holds.
#[derive(Debug, Default)]
pub(super) struct Contents {
    versions: BTreeMap<(String, u32), Version>,
    pub(super) schemas: BTreeMap<u32, Registered>,
    pub(super) settings: BTreeMap<String, Settings>,
    /// Subjects that are left out.
    pub(super) in_contexts: u64,
}

impl Contents {
    pub(super) fn add(&mut self, version: Version, schema: Registered) {
        self.schemas.insert(schema.id, schema);
        self.versions.insert(key(&version), version);
    }

    pub(super) fn mode(&self) -> Mode {
        let settings = self.settings.get("");
        settings.and_then(|it| it.mode).unwrap_or_default()
    }

    fn referred(&self, to: &Reference) -> Option<&Version> {
        self.versions.get(&(to.subject.clone(), to.version))
    }

    /// Registries print the same schema in different ways.
    pub(super) fn normalized(&self, schema: &Definition) -> Result<String, InvalidSchema> {
        let imports = schema.imports(&|it| Some(&self.schemas[&self.referred(it)?.id].definition));
        Ok(Schema::parse(schema.format, &schema.text, &imports?)?.normalized_text())
    }

    /// Its versions, each behind those that it refers to.
    fn in_order(&self) -> Result<Vec<&Version>, Failure> {
        let mut waiting = Vec::from_iter(self.versions.values());
        waiting.sort_by_key(|it| it.id);
        let (mut ordered, mut placed) = (Vec::new(), BTreeSet::new());
        while let Some(&first) = waiting.first() {
            let count = waiting.len();
            waiting.retain(|version| {
                let mut references = self.schemas[&version.id].definition.references.iter();
                let waits =
                    references.any(|it| !placed.contains(&(it.subject.clone(), it.version)));
                if !waits {
                    placed.insert(key(version));
                    ordered.push(*version);
                }
                waits
            });
            if waiting.len() == count {
                let (subject, version) = key(first);
                let why = format!("{subject}:{version} refers to a version that the source lacks");
                return Err(Failure::new(WHAT, why).remedy("delete it there permanently"));
            }
        }
        Ok(ordered)
    }
}

fn key(version: &Version) -> (String, u32) {
    (version.subject.clone(), version.version)
}

/// What makes the target hold all that the source does.
#[derive(Debug, Default)]
pub(super) struct Plan<'a> {
    pub(super) added: Vec<&'a Version>,
    pub(super) deleted: Vec<&'a Version>,
    pub(super) settings: Vec<(&'a str, Settings)>,
}

impl<'a> Plan<'a> {
    /// What was `seen` in the source and is gone there is soft-deleted.
    pub(super) fn of(
        from: &'a Contents,
        to: &'a Contents,
        seen: Option<&Contents>,
    ) -> Result<Self, Failure> {
        let (mut plan, mut clashes) = (Self::default(), Vec::new());
        for (id, schema) in &from.schemas {
            let (ours, theirs) = (
                &schema.definition,
                to.schemas.get(id).map(|it| &it.definition),
            );
            if let Some(theirs) = theirs.filter(|theirs| *theirs != ours)
                && !(from.normalized(ours)).is_ok_and(|it| Ok(it) == to.normalized(theirs))
            {
                clashes.push(format!("the id {id} names another schema in the target"));
            }
            if ours.text.len() > MAX_SCHEMA_BYTES {
                clashes.push(format!(
                    "the schema {id} has more than {MAX_SCHEMA_BYTES} bytes"
                ));
            }
        }
        for version in seen
            .map(Contents::in_order)
            .transpose()?
            .into_iter()
            .flatten()
        {
            let there = to.versions.get(&key(version)).filter(|it| !it.is_deleted);
            let is_gone = !from.versions.contains_key(&key(version));
            plan.deleted.extend(there.filter(|_| is_gone));
        }
        for version in from.in_order()? {
            let there = to.versions.get(&key(version));
            if let Some(other) = there.filter(|other| other.id != version.id) {
                let ((subject, number), id, other) = (key(version), version.id, other.id);
                clashes.push(format!(
                    "{subject}:{number} has the id {id}, in the target {other}"
                ));
            }
            plan.added.extend(there.is_none().then_some(version));
            let is_live_there = there.is_none_or(|there| !there.is_deleted);
            plan.deleted
                .extend((version.is_deleted && is_live_there).then_some(version));
        }
        for (subject, settings) in &from.settings {
            let wanted = Settings {
                mode: None,
                ..*settings
            };
            let there = to.settings.get(subject).copied().unwrap_or_default();
            plan.settings
                .extend((wanted.or(there) != there).then_some((&**subject, wanted)));
        }
        if clashes.is_empty() {
            return Ok(plan);
        }
        let why = format!(
            "{}; nothing was copied",
            counted(clashes.len() as u64, "conflict")
        );
        let shown = clashes.into_iter().take(MAX_CLASHES_SHOWN);
        Err(shown.fold(Failure::new(WHAT, why), Failure::remedy))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.added.is_empty() && self.deleted.is_empty() && self.settings.is_empty()
    }

    pub(super) async fn carry_out(
        &self,
        from: &Contents,
        target: &impl Registry,
    ) -> Result<(), Failure> {
        let progress = Progress::of_items(self.added.len() as u64);
        for version in &self.added {
            let registered = target.register(version, &from.schemas[&version.id]).await;
            registered.inspect_err(|_| progress.finish())?;
            progress.advance(1);
            progress.draw("versions");
        }
        progress.finish();
        for version in self.deleted.iter().rev() {
            target.delete(version).await?;
        }
        for (subject, settings) in &self.settings {
            target.configure(subject, *settings).await?;
        }
        Ok(())
    }
}
