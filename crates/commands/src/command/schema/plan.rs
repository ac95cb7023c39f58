//! What two registries hold, and what makes one hold all that the other does.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client::schemas::{Definition, Mode, Reference, Registered, Settings, Version};
use highwater_schema::limits::MAX_SCHEMA_BYTES;
use highwater_schema::{InvalidSchema, Schema};
use highwater_terminal::{Progress, counted};

use super::displacement::Displacement;
use crate::failure::Failure;

pub(super) const WHAT: &str = "cannot copy the schemas";
const MAX_CLASHES_SHOWN: usize = 50;

/// One side of a copy. The empty subject stands for the registry.
pub(super) trait Registry {
    async fn read(&self) -> Result<Contents, Failure>;
    async fn register(&self, version: &Version, schema: &Registered) -> Result<(), Failure>;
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

    /// The id of a schema that refers to a version.
    fn referrer(&self, version: &Version) -> Option<u32> {
        let refers = |it: &&Registered| {
            let mut references = it.definition.references.iter();
            references.any(|to| self.referred(to) == Some(version))
        };
        self.schemas.values().find(refers).map(|it| it.id)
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

    /// Registries print the same schema in different ways.
    pub(super) fn normalized(&self, schema: &Definition) -> Result<String, InvalidSchema> {
        let imports = schema.imports(&|it| Some(&self.schemas[&self.referred(it)?.id].definition));
        Ok(Schema::parse(schema.format, &schema.text, &imports?)?.normalized_text())
    }

    fn is_same(&self, ours: &Definition, other: &Self, theirs: &Definition) -> bool {
        let [own, others] =
            [ours, theirs].map(|it| (it.format, BTreeSet::from_iter(&it.references)));
        ours == theirs
            || own == others
                && (self.normalized(ours)).is_ok_and(|it| Ok(it) == other.normalized(theirs))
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
        let (mut plan, mut clashes) = (Self::default(), Vec::new());
        for (id, schema) in &from.schemas {
            let (ours, theirs) = (
                &schema.definition,
                to.schemas.get(id).map(|it| &it.definition),
            );
            if theirs.is_some_and(|theirs| !from.is_same(ours, to, theirs)) {
                clashes.push(format!("the id {id} names another schema in the target"));
            }
            if ours.text.len() > MAX_SCHEMA_BYTES {
                clashes.push(format!(
                    "the schema {id} has more than {MAX_SCHEMA_BYTES} bytes"
                ));
            }
        }
        plan.displaced = Displacement::all(from, to, seen);
        clashes.extend(plan.displaced.iter().filter_map(|it| {
            let ((subject, number), id) = (key(it.old), to.referrer(it.old)?);
            Some(format!(
                "the target's {subject}:{number} is not the source's, and the id {id} refers to it"
            ))
        }));
        for version in from.in_order()? {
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
        clashes.extend(plan.own_modes(to));
        if clashes.is_empty() {
            return Ok(plan);
        }
        let why = format!(
            "{}; nothing was copied",
            counted(clashes.len() as u64, "conflict")
        );
        let shown = clashes.into_iter().take(MAX_CLASHES_SHOWN);
        let failure = shown.fold(Failure::new(WHAT, why), Failure::remedy);
        Err(failure.remedy(
            "check the direction. A version makes way if you soft-delete it in the target. For an \
             id, delete its versions permanently on one side, if no record there needs them",
        ))
    }

    /// A subject that is read-only would refuse its changes, whatever the registry's mode.
    fn own_modes(&self, to: &Contents) -> BTreeSet<String> {
        let clash = |subject: &str| {
            let mode = to
                .settings
                .get(subject)?
                .mode
                .filter(|it| matches!(it, Mode::ReadOnly | Mode::ReadOnlyOverride))?;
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
            .collect()
    }

    fn gone(
        from: &Contents,
        to: &'a Contents,
        seen: &Contents,
    ) -> Result<Vec<&'a Version>, Failure> {
        let mut gone = Vec::new();
        for version in seen.in_order()? {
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
        let progress = Progress::of_items(self.added.len() as u64);
        for version in &self.added {
            let registered = target.register(version, &from.schemas[&version.id]).await;
            registered.inspect_err(|_| progress.finish())?;
            progress.advance(1);
            progress.draw("versions");
        }
        progress.finish();
        for version in self.deleted.iter().rev() {
            target.delete(version, Deletion::Soft).await?;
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

#[cfg(test)]
mod tests {
    use highwater_client::schemas::Format;
    use highwater_schema::failover::SKIPS;

    use super::*;

    /// Subjects of one version, with the ids from 1 on: each with the one that it refers to.
    fn contents(subjects: &[(&str, Option<&str>)], deleted: &str) -> Contents {
        let mut contents = Contents::default();
        for (id, (subject, referred)) in (1..).zip(subjects) {
            let mut definition = Definition::new(Format::Json, "{}");
            definition.references.extend(referred.map(|it| Reference {
                name: "other.json".into(),
                subject: it.into(),
                version: 1,
            }));
            let version = Version {
                subject: subject.to_string(),
                version: 1,
                id,
                format: Format::Json,
                is_deleted: *subject == deleted,
            };
            contents.add(version, Registered::new(id, Default::default(), definition));
        }
        contents
    }

    #[test]
    fn a_version_that_is_gone_is_deleted_before_the_one_that_it_refers_to() {
        let both = contents(&[("base", None), ("user", Some("base"))], "");
        let now = contents(&[("base", None)], "base");
        let plan = Plan::of(&now, &both, Some(&both)).unwrap();
        assert!(
            plan.deleted
                .iter()
                .rev()
                .map(|it| &it.subject)
                .eq(["user", "base"])
        );
    }

    /// Versions as `subject:number=id`, each with a schema of its own; `-` marks a soft deletion.
    fn listed(versions: &str) -> Contents {
        let mut contents = Contents::default();
        for word in versions.split(' ') {
            let parts = Vec::from_iter(word.trim_start_matches('-').split([':', '=']));
            let id = parts[2].parse().unwrap();
            let version = Version {
                subject: parts[0].replace("skip", SKIPS),
                version: parts[1].parse().unwrap(),
                id,
                format: Format::Json,
                is_deleted: word.starts_with('-'),
            };
            let definition = Definition::new(Format::Json, format!(r#"{{"title":"{id}"}}"#));
            contents.add(version, Registered::new(id, Default::default(), definition));
        }
        contents
    }

    #[test]
    fn only_soft_deleted_versions_and_those_left_behind_by_a_failover_make_way() {
        let cases: [(_, _, Option<&[_]>); 13] = [
            ("a:1=2", "a:1=1", None),
            ("a:1=3", "-a:1=1 a:2=2", Some(&[10_001])),
            ("a:1=3", "-a:1=2 -a:10001=1", Some(&[20_001])),
            ("a:1=2", "-a:1=1 a:10001=1", Some(&[10_001])),
            (
                "-skip:9=9 a:1=10",
                "a:1=1 a:2=2 b:3=3",
                Some(&[10_002, 10_001]),
            ),
            ("-skip:9=9 a:1=1 b:1=1", "a:1=2 b:1=1", Some(&[10_001])),
            ("-skip:9=9 a:1=1", "a:1=1 a:2=2", Some(&[])),
            ("-skip:9=9 a:1=10", "-skip:19=19 a:1=1", None),
            ("-skip:19=19 a:1=20", "-skip:9=9 a:1=10", None),
            (
                "-skip:9=9 -skip:19=19 a:1=20",
                "-skip:9=9 a:1=10",
                Some(&[10_001]),
            ),
            ("-skip:9=9 -a:1=10", "a:1=1 a:2=2", Some(&[10_002, 10_001])),
            ("-skip:9=9 a:1=10", "a:5=1", Some(&[10_005])),
            ("-skip:9=9 a:1=2", "a:5=1", Some(&[10_005])),
        ];
        for (from, to, expected) in cases {
            let (source, target) = (listed(from), listed(to));
            let plan = Plan::of(&source, &target, None).ok();
            let numbers =
                plan.map(|it| Vec::from_iter(it.displaced.iter().map(|it| it.new.version)));
            assert_eq!(numbers.as_deref(), expected, "{from} into {to}");
        }
    }

    #[test]
    fn a_subject_that_was_made_anew_between_two_rounds_is_taken_from_the_same_source() {
        let copied = listed("a:1=1 b:1=2");
        let (same, other) = (listed("a:1=1 b:1=3"), listed("a:1=4 b:1=3"));
        let plan = Plan::of(&same, &copied, Some(&copied)).unwrap();
        assert_eq!((plan.displaced[0].old.id, plan.added[0].id), (2, 3));
        let refusal = Plan::of(&other, &copied, Some(&copied)).unwrap_err();
        assert!(refusal.to_string().contains("2 conflicts"));
    }

    #[test]
    fn a_version_that_another_refers_to_is_a_conflict_and_does_not_make_way() {
        let (from, to) = (
            listed("a:1=3"),
            contents(&[("a", None), ("b", Some("a"))], "a"),
        );
        let refusal = Plan::of(&from, &to, None).unwrap_err();
        assert!(refusal.to_string().contains("the id 2 refers to it"));
    }

    #[test]
    fn a_version_that_makes_way_is_not_deleted_as_gone_too() {
        let copied = listed("-skip:9=9 a:1=1 a:2=2");
        let now = listed("-skip:9=9 a:1=10");
        let plan = Plan::of(&now, &copied, Some(&copied)).unwrap();
        assert_eq!((plan.displaced.len(), plan.deleted.len()), (2, 0));
    }

    #[test]
    fn a_read_only_subject_is_a_conflict_if_it_is_to_change() {
        let mut to = listed("a:1=1");
        to.settings.entry("a".into()).or_default().mode = Some(Mode::ReadOnly);
        assert!(Plan::of(&listed("a:1=1"), &to, None).unwrap().is_empty());
        for from in ["a:1=1 a:2=2", "-a:1=1"] {
            let refusal = Plan::of(&listed(from), &to, None).unwrap_err();
            assert!(refusal.to_string().contains("a has the mode READONLY"));
        }
    }

    #[test]
    fn a_plan_that_only_displaces_is_not_empty() {
        let (from, to) = (listed("-skip:9=9 a:1=10"), listed("-skip:9=9 a:1=10 a:2=1"));
        assert!(!Plan::of(&from, &to, None).unwrap().is_empty());
    }

    #[test]
    fn the_same_text_with_another_reference_is_a_conflict() {
        let [from, to] =
            ["a", "b"].map(|it| contents(&[("a", None), ("b", None), ("c", Some(it))], ""));
        let refusal = Plan::of(&from, &to, None).unwrap_err();
        assert!(refusal.to_string().contains("the id 3 names another"));
    }
}
