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
    /// Takes away all settings but the mode.
    async fn reset(&self, subject: &str) -> Result<(), Failure>;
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

    /// Without the mode, which is not copied.
    fn settings_of(&self, subject: &str) -> Settings {
        let all = self.settings.get(subject).copied().unwrap_or_default();
        Settings { mode: None, ..all }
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
    /// Those of `settings` that lose their present ones first.
    reset: BTreeSet<&'a str>,
    /// The subjects that keep a setting which the source was never seen to have.
    pub(super) differing: Vec<&'a str>,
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
        if let Some(seen) = seen {
            plan.delete_gone(from, to, seen)?;
        }
        for version in from.in_order()? {
            let there = to.versions.get(&key(version));
            if let Some(other) = there.filter(|other| other.id != version.id) {
                let ((subject, number), id, other) = (key(version), version.id, other.id);
                clashes.push(format!(
                    "{subject}:{number} has the id {id}, in the target {other}"
                ));
            }
            let is_missing = there.is_none_or(|there| there.is_deleted && !version.is_deleted);
            plan.added.extend(is_missing.then_some(version));
            let is_live_there = there.is_none_or(|there| !there.is_deleted);
            plan.deleted
                .extend((version.is_deleted && is_live_there).then_some(version));
        }
        plan.compare_settings(from, to, seen);
        if clashes.is_empty() {
            return Ok(plan);
        }
        let why = format!(
            "{}; nothing was copied",
            counted(clashes.len() as u64, "conflict")
        );
        let shown = clashes.into_iter().take(MAX_CLASHES_SHOWN);
        let failure = shown.fold(Failure::new(WHAT, why), Failure::remedy);
        Err(failure.remedy("delete them permanently on one side, if no record there needs them"))
    }

    fn delete_gone(
        &mut self,
        from: &Contents,
        to: &'a Contents,
        seen: &Contents,
    ) -> Result<(), Failure> {
        let mut is_same_source = false;
        for version in seen.in_order()? {
            let now = from.versions.get(&key(version));
            is_same_source |= now.is_some_and(|now| now.id == version.id);
            let there = to.versions.get(&key(version)).filter(|it| !it.is_deleted);
            self.deleted.extend(there.filter(|_| now.is_none()));
        }
        if is_same_source || self.deleted.is_empty() {
            return Ok(());
        }
        let why = "the source has none of its versions any more, and may be another registry";
        Err(Failure::new(WHAT, why).remedy("if it is the right one, start the command again"))
    }

    fn compare_settings(&mut self, from: &'a Contents, to: &Contents, seen: Option<&Contents>) {
        for subject in from.settings.keys() {
            let (wanted, there) = (from.settings_of(subject), to.settings_of(subject));
            let has_more = |other| wanted.or(other) != wanted;
            let was_unset = seen.is_some_and(|seen| has_more(seen.settings_of(subject)));
            match has_more(there) {
                true if was_unset => _ = self.reset.insert(subject),
                true => self.differing.push(subject),
                false => {}
            }
            if wanted.or(there) != there || self.reset.contains(&**subject) {
                self.settings.push((subject, wanted));
            }
        }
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
            if self.reset.contains(subject) {
                target.reset(subject).await?;
            }
            if *settings != Settings::default() {
                target.configure(subject, *settings).await?;
            }
        }
        Ok(())
    }
}
