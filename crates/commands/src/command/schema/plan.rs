//! What two registries hold, and what makes one hold all that the other does.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client::schemas::{Definition, Mode, Reference, Registered, Settings, Version};
use highwater_proto::{CollectTree as _, SortIndirect as _};
use highwater_schema::limits::MAX_SCHEMA_BYTES;
use highwater_schema::{InvalidSchema, Schema};
use highwater_terminal::{Progress, counted};

use super::displacement::Displacement;
use crate::failure::Failure;

pub(super) const WHAT: &str = "cannot copy the schemas";
/// The most conflicts or versions in one message.
pub(super) const MAX_SHOWN: usize = 50;

/// One side of a copy. The empty subject stands for the registry.
pub(super) trait Registry {
    async fn read(&self) -> Result<Contents, Failure>;
    /// Returns whether the version is soft-deleted there. Not every registry can add it so.
    async fn register(&self, version: &Version, schema: &Registered) -> Result<bool, Failure>;
    async fn delete(&self, version: &Version, deletion: Deletion) -> Result<(), Failure>;
    /// Whether it has taken over from a lost source, and no single copy has been made since.
    async fn is_finished(&self) -> Result<bool, Failure>;
    async fn configure(&self, subject: &str, settings: Settings) -> Result<(), Failure>;
    /// Takes away all settings but the mode.
    async fn reset(&self, subject: &str) -> Result<(), Failure>;
    async fn set_mode(&self, mode: Mode) -> Result<(), Failure>;
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Deletion {
    Soft,
    /// Of a version that is soft-deleted.
    Permanent,
}

/// All that a registry holds.
#[derive(Debug, Default)]
pub(super) struct Contents {
    versions: BTreeMap<(String, u32), Version>,
    pub(super) schemas: BTreeMap<u32, Registered>,
    pub(super) settings: BTreeMap<String, Settings>,
    /// Subjects that are left out.
    pub(super) in_contexts: u64,
    /// Settings that are left out, each behind its subject.
    pub(super) unsupported: Vec<(String, &'static str)>,
}

impl Contents {
    pub(super) fn add(&mut self, version: Version, schema: Registered) {
        self.schemas.insert(schema.id, schema);
        self.versions.insert(key(&version), version);
    }

    /// `None` if the registry has not told it.
    pub(super) fn mode(&self) -> Option<Mode> {
        self.settings.get("")?.mode
    }

    /// Without the mode, which is not copied.
    fn settings_of(&self, subject: &str) -> Settings {
        let all = self.settings.get(subject).copied().unwrap_or_default();
        Settings { mode: None, ..all }
    }

    fn referred(&self, to: &Reference) -> Option<&Version> {
        self.version(&to.subject, to.version)
    }

    pub(super) fn version(&self, subject: &str, number: u32) -> Option<&Version> {
        self.versions.get(&(subject.to_owned(), number))
    }

    /// Whether it has this version with this id.
    pub(super) fn has(&self, version: &Version) -> bool {
        (self.versions.get(&key(version))).is_some_and(|own| own.id == version.id)
    }

    /// Whether this is the registry that was `seen` at its address, and not another.
    pub(super) fn continues(&self, seen: &Self) -> bool {
        seen.versions().any(|it| self.has(it))
    }

    /// The versions that both have, unless an id names different schemas in them.
    pub(super) fn shared_with(&self, target: &Self) -> Option<Self> {
        let mut shared = Self::default();
        for version in target.versions().filter(|it| self.has(it)) {
            shared.add(version.clone(), target.schemas[&version.id].clone());
        }
        let fits = (self.schemas.keys()).all(|id| self.clash(*id, target).is_none());
        (fits && self.continues(&shared)).then_some(shared)
    }

    /// The versions that refer to one.
    pub(super) fn referrers(&self, version: &Version) -> impl Iterator<Item = &Version> {
        self.versions().filter(move |it| {
            let mut references = self.schemas[&it.id].definition.references.iter();
            references.any(|to| to.subject == version.subject && to.version == version.version)
        })
    }

    /// By subject and number.
    pub(super) fn versions(&self) -> impl Iterator<Item = &Version> {
        self.versions.values()
    }

    /// Those of a subject with a number below `end`, in order.
    pub(super) fn versions_below(&self, subject: &str, end: u32) -> impl Iterator<Item = &Version> {
        let keys = (subject.to_owned(), 0)..(subject.to_owned(), end);
        self.versions.range(keys).map(|(_, version)| version)
    }

    pub(super) fn parse(&self, schema: &Definition) -> Result<Schema, InvalidSchema> {
        let imports = schema.imports(&|it| Some(&self.schemas[&self.referred(it)?.id].definition));
        Schema::parse(schema.format, &schema.text, &imports?)
    }

    /// Registries print the same schema in different ways.
    fn normalized(&self, schema: &Definition) -> Result<String, InvalidSchema> {
        Ok(self.parse(schema)?.normalized_text())
    }

    /// Why one of its schemas cannot be copied.
    fn clash(&self, id: u32, target: &Self) -> Option<String> {
        let (ours, theirs) = (&self.schemas[&id].definition, target.schemas.get(&id));
        if theirs.is_some_and(|theirs| !self.is_same(ours, target, &theirs.definition)) {
            return Some(format!("the id {id} names another schema in the target"));
        }
        (ours.text.len() > MAX_SCHEMA_BYTES)
            .then(|| format!("the schema {id} has more than {MAX_SCHEMA_BYTES} bytes"))
    }

    /// The subject's own mode, if that refuses changes.
    fn read_only_mode(&self, subject: &str) -> Option<Mode> {
        let mode = self.settings.get(subject)?.mode;
        mode.filter(|it| matches!(it, Mode::ReadOnly | Mode::ReadOnlyOverride))
    }

    fn is_same(&self, ours: &Definition, other: &Self, theirs: &Definition) -> bool {
        let [own, others] =
            [ours, theirs].map(|it| (it.format, BTreeSet::from_iter(&it.references)));
        ours == theirs
            || own == others
                && (self.normalized(ours)).is_ok_and(|it| Ok(it) == other.normalized(theirs))
    }

    /// Its versions, each behind those that it refers to; and apart, those that lack one.
    fn in_order(&self) -> (Vec<&Version>, Vec<&Version>) {
        let mut waiting = Vec::from_iter(self.versions.values());
        waiting.sort_indirect_by_key(|it| it.id);
        let (mut ordered, mut placed) = (Vec::new(), BTreeSet::new());
        loop {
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
                return (ordered, waiting);
            }
        }
    }
}

pub(super) fn name(version: &Version) -> String {
    format!("{}:{}", version.subject, version.version)
}

fn key(version: &Version) -> (String, u32) {
    (version.subject.clone(), version.version)
}

/// What makes the target hold all that the source does.
#[derive(Debug, Default)]
pub(super) struct Plan<'a> {
    pub(super) displaced: Vec<Displacement<'a>>,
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
        let mut plan = Self::default();
        let mut clashes = Vec::from_iter(from.schemas.keys().filter_map(|id| from.clash(*id, to)));
        plan.displaced = Displacement::all(from, to, seen);
        let (ordered, incomplete) = from.in_order();
        clashes.extend(incomplete.into_iter().map(name).map(|it| {
            format!(
                "{it} needs a version that the source has not listed: copy again if that is new, \
                 and check that the user may describe its subject there"
            )
        }));
        for version in ordered {
            let mut there = to.versions.get(&key(version));
            if let Some(other) = there.take_if(|other| other.id != version.id)
                && plan.displaced.iter().all(|it| it.old != other)
            {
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
        // These may refer to the others, and so are deleted first.
        if let Some(seen) = seen {
            let mut gone = Self::gone(from, to, seen)?;
            gone.retain(|version| plan.displaced.iter().all(|it| it.old != *version));
            plan.deleted.extend(gone);
        }
        plan.compare_settings(from, to, seen);
        clashes.extend(plan.broken_references(to));
        clashes.extend(plan.own_modes(to));
        if clashes.is_empty() {
            return Ok(plan);
        }
        let outcome = match seen.is_some_and(|seen| from.continues(seen)) {
            true => "only new versions beside them are copied",
            false => "nothing was copied",
        };
        let why = format!("{}; {outcome}", counted(clashes.len() as u64, "conflict"));
        let shown = clashes.into_iter().take(MAX_SHOWN);
        let failure = shown.fold(Failure::new(WHAT, why), Failure::remedy);
        Err(failure.remedy(
            "check the direction. A version makes way if you soft-delete it in the target. For an \
             id, delete its versions permanently on one side, if no record there needs them",
        ))
    }

    /// Adds the versions that neither have a conflict nor refer to one, and changes nothing else.
    pub(super) fn beside_conflicts(from: &'a Contents, to: &Contents) -> Self {
        let (mut plan, mut shared) = (Self::default(), BTreeSet::new());
        for version in from.in_order().0 {
            let mut references = from.schemas[&version.id].definition.references.iter();
            let is_new = to.version(&version.subject, version.version).is_none()
                && to.read_only_mode(&version.subject).is_none();
            if (is_new || to.has(version))
                && from.clash(version.id, to).is_none()
                && references.all(|it| shared.contains(&(it.subject.clone(), it.version)))
            {
                shared.insert(key(version));
                plan.added.extend(is_new.then_some(version));
                plan.deleted
                    .extend((is_new && version.is_deleted).then_some(version));
            }
        }
        plan
    }

    /// The target refuses to take away what one of its versions needs.
    fn broken_references(&self, to: &Contents) -> Vec<String> {
        let removed = self.displaced.iter().filter(|it| !it.is_overwritten);
        let mut clashes = Vec::from_iter(removed.filter_map(|it| {
            let (old, user) = (name(it.old), name(to.referrers(it.old).next()?));
            Some(format!(
                "the target's {old} is not the source's, and {user} refers to it: on the side \
                 whose versions are not wanted, save their records with `consume --decode`, and \
                 delete them permanently"
            ))
        }));
        let displaced = self.displaced.iter().map(|it| &it.old);
        let going: BTreeSet<_> = self
            .deleted
            .iter()
            .chain(displaced)
            .map(|it| key(it))
            .collect_tree();
        let stays = |it: &&Version| !it.is_deleted && !going.contains(&key(it));
        let deleted = self.deleted.iter().filter(|it| to.has(it));
        clashes.extend(deleted.filter_map(|it| {
            let (deleted, user) = (name(it), name(to.referrers(it).find(stays)?));
            Some(format!(
                "{deleted} is deleted, and the target's {user} refers to it: delete that"
            ))
        }));
        clashes
    }

    /// A subject that is read-only would refuse its changes, whatever the registry's mode.
    fn own_modes(&self, to: &Contents) -> BTreeSet<String> {
        let clash = |subject: &str| {
            let mode = to.read_only_mode(subject)?;
            Some(format!(
                "{subject} has the mode {mode} in the target: unset it there with `highwater \
                 schema config SUBJECT --unset mode`"
            ))
        };
        let displaced = self.displaced.iter().map(|it| &it.old);
        let versions = self.added.iter().chain(&self.deleted).chain(displaced);
        let configured = self.settings.iter().map(|(subject, _)| *subject);
        let changed = versions.map(|it| &*it.subject).chain(configured);
        changed
            .filter(|it| !it.is_empty())
            .filter_map(clash)
            .collect_tree()
    }

    fn gone(
        from: &Contents,
        to: &'a Contents,
        seen: &Contents,
    ) -> Result<Vec<&'a Version>, Failure> {
        let mut gone = Vec::new();
        for version in seen.in_order().0 {
            let now = from.versions.get(&key(version));
            let there = to.versions.get(&key(version)).filter(|it| !it.is_deleted);
            gone.extend(there.filter(|_| now.is_none()));
        }
        if gone.is_empty() || from.continues(seen) {
            return Ok(gone);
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
        self.displaced.is_empty()
            && self.added.is_empty()
            && self.deleted.is_empty()
            && self.settings.is_empty()
    }

    pub(super) async fn carry_out(
        &self,
        from: &Contents,
        target: &impl Registry,
    ) -> Result<(), Failure> {
        for displacement in &self.displaced {
            displacement.carry_out(target).await?;
        }
        let born_deleted = self.add_versions(from, target).await?;
        for version in self.deleted.iter().rev() {
            if !born_deleted.contains(&key(version)) {
                target.delete(version, Deletion::Soft).await?;
            }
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

    /// Returns those that are soft-deleted already. A subject that refuses holds up no other.
    async fn add_versions(
        &self,
        from: &Contents,
        target: &impl Registry,
    ) -> Result<BTreeSet<(String, u32)>, Failure> {
        let progress = Progress::of_items(self.added.len() as u64);
        let (mut born_deleted, mut refusing) = (BTreeSet::new(), BTreeSet::new());
        let mut first_failure = None;
        for version in &self.added {
            if refusing.contains(&version.subject) {
                continue;
            }
            match target.register(version, &from.schemas[&version.id]).await {
                Ok(is_deleted) => born_deleted.extend(is_deleted.then(|| key(version))),
                Err(failure) => {
                    let concerns_all = failure.cause().is_retriable;
                    first_failure.get_or_insert(failure);
                    refusing.insert(&version.subject);
                    if concerns_all {
                        break;
                    }
                }
            }
            progress.advance(1);
            progress.draw("versions");
        }
        progress.finish();
        first_failure.map_or(Ok(born_deleted), Err)
    }
}

#[cfg(test)]
mod tests;
