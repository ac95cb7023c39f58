//! `highwater schema import` and `export`: copies that keep ids, so that records stay readable.
//!
//! Both registries are read whole and compared, so a copy can be repeated, and nothing is written
//! if anything clashes. Meanwhile the target is in the mode `IMPORT`, in which it gives out no id.

use std::time::{Duration, Instant};

use clap::Args;
use highwater_client::schemas::{
    Mode, Registered, Registration, SchemaId, Schemas, Setting, Settings, Version,
};
use highwater_schema::failover::{FINISHED, SKIPS};
use highwater_terminal::{Summary, counted};
use serde::Serialize;

use super::displacement::{Displacement, is_ahead};
use super::plan::{Contents, Deletion, Plan, Registry, WHAT};
use super::remote::{RemoteOptions, parse_url};
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;
use crate::interrupts::Interrupts;

const STILL_IMPORTING: &str = "the target is in the mode IMPORT, and takes no new schema: copy \
    again. If the source is lost, run `highwater schema import --finish` in the target; another \
    kind of registry needs the mode READWRITE";
/// The least time between two rounds of `--follow`.
const PAUSE: Duration = Duration::from_secs(2);

/// Options of `highwater schema import`.
#[derive(Debug, Args)]
pub(crate) struct ImportOptions {
    /// The other registry, such as http://localhost:8081
    #[arg(long, value_name = "URL", value_parser = parse_url)]
    #[arg(required_unless_present = "finish")]
    from: Option<String>,

    /// After the loss of the source: end the import, and skip the ids that it may have given out
    #[arg(long, conflicts_with_all = ["from", "follow", "dry_run", "resume"])]
    finish: bool,

    #[command(flatten)]
    options: Options,
}

/// Options of `highwater schema export`.
#[derive(Debug, Args)]
pub(crate) struct ExportOptions {
    /// The other registry, such as http://localhost:8081
    #[arg(long, value_name = "URL", value_parser = parse_url)]
    to: String,

    #[command(flatten)]
    options: Options,
}

#[derive(Debug, Args)]
struct Options {
    /// Go on copying what is new, until Ctrl-C; meanwhile the target takes no other schema
    #[arg(long, conflicts_with = "dry_run")]
    follow: bool,

    /// Copy into a target that was finished, from a source that has not imported from it
    #[arg(long, conflicts_with = "follow")]
    resume: bool,

    /// Only count what would be copied, and report clashes
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    remote: RemoteOptions,
}

/// What was copied, as JSON.
#[derive(Debug, Default, Serialize)]
struct Copied {
    versions: usize,
    deletions: usize,
    settings: usize,
    /// After a finish, the id above which new schemas get theirs.
    #[serde(skip_serializing_if = "Option::is_none")]
    skipped_to: Option<u32>,
}

pub(super) async fn import(asked: ImportOptions, context: &CommandContext) -> Result<(), Failure> {
    let options = &asked.options;
    if let Some(from) = asked.from {
        let remote = options.remote.reach(from, context)?;
        let own = context.connect(WHAT).await?.schemas().include_deleted(true);
        return copy(&remote, &own, options, context).await;
    }
    let what = "cannot finish the import";
    let finished = context.connect(what).await?.schemas().finish_import().await;
    let id = finished.map_err(|error| explain(what, &error))?;
    let text = || format!("the import is finished: new schemas get ids above {id}\n");
    context.answer(text, || Copied {
        skipped_to: Some(id),
        ..Copied::default()
    })
}

pub(super) async fn export(asked: ExportOptions, context: &CommandContext) -> Result<(), Failure> {
    let remote = asked.options.remote.reach(asked.to, context)?;
    let own = context.connect(WHAT).await?.schemas().include_deleted(true);
    copy(&own, &remote, &asked.options, context).await
}

async fn copy(
    source: &impl Registry,
    target: &impl Registry,
    options: &Options,
    context: &CommandContext,
) -> Result<(), Failure> {
    let mut interrupts = options.follow.then(Interrupts::listen).transpose()?;
    let mut copy = Copying {
        options,
        context,
        seen: None,
        is_importing: false,
        copied: Copied::default(),
    };
    let mut told = Vec::new();
    loop {
        let began = Instant::now();
        match copy.round(source, target).await {
            Ok(()) => told.clear(),
            Err(failure) if interrupts.is_some() && copy.seen.is_some() => {
                context.note(&format!("trying again: {}", failure.message()));
                if failure.remedies() != told {
                    told = failure.remedies().to_vec();
                    told.iter()
                        .for_each(|line| context.note(&format!("  {line}")));
                }
            }
            Err(failure) if copy.is_importing => return Err(failure.remedy(STILL_IMPORTING)),
            Err(failure) => return Err(failure),
        }
        if copy.was_finished() {
            context.note("the target has left the mode IMPORT, so the copy ends");
            break;
        }
        let Some(listening) = &mut interrupts else {
            break;
        };
        let pause = PAUSE.max(began.elapsed());
        if tokio::time::timeout(pause, listening.next()).await.is_ok() {
            interrupts = None;
        }
    }
    if copy.is_importing {
        let ended = target.set_mode(Mode::ReadWrite).await;
        ended.map_err(|failure| failure.remedy(STILL_IMPORTING))?;
        if options.follow {
            context.note("the target's mode is READWRITE: it takes new schemas");
        }
    }
    if !options.follow && !options.dry_run && target.is_finished().await? {
        target.reset(FINISHED).await?;
    }
    let (mut summary, copied) = (Summary::default(), copy.copied);
    (summary.line("VERSIONS", copied.versions))
        .line("DELETIONS", copied.deletions)
        .line("SETTINGS", copied.settings);
    context.answer(|| summary.to_string(), || &copied)
}

/// A copy that is under way.
struct Copying<'a> {
    options: &'a Options,
    context: &'a CommandContext,
    /// The source as the last round has copied it.
    seen: Option<Contents>,
    /// Whether the target is in the mode `IMPORT`.
    is_importing: bool,
    copied: Copied,
}

impl Copying<'_> {
    /// Whether someone has taken the target out of the mode `IMPORT` while this follows.
    fn was_finished(&self) -> bool {
        self.options.follow && self.seen.is_some() && !self.is_importing
    }

    async fn round(
        &mut self,
        source: &impl Registry,
        target: &impl Registry,
    ) -> Result<(), Failure> {
        let (from, to) = (source.read().await, target.read().await?);
        let is_importing = to.mode().map_or(self.is_importing, |it| it == Mode::Import);
        self.is_importing = is_importing && !self.options.dry_run;
        if self.was_finished() {
            return Ok(());
        }
        let from = from?;
        if !self.is_importing && !self.options.dry_run && target.is_finished().await? {
            self.check_may_undo_finish(&from, &to)?;
        }
        let plan = Plan::of(&from, &to, self.seen.as_ref())?;
        self.note_what_is_odd(&from, &plan);
        self.note_what_stayed_behind(&from, &to, &plan);
        if self.options.dry_run {
            self.copied.add(&plan);
            self.context.note("dry run: nothing was changed");
            return Ok(());
        }
        if !self.is_importing && (self.options.follow || !plan.is_empty()) {
            if let Some(mode) = to.mode().filter(|it| *it != Mode::ReadWrite) {
                return Err(Failure::new(WHAT, format!("the target's mode is {mode}")));
            }
            target.set_mode(Mode::Import).await?;
            self.is_importing = true;
        }
        plan.carry_out(&from, target).await?;
        for it in plan.deleted.iter().filter(|_| self.seen.is_some()) {
            (self.context).note(&format!("{}:{} is deleted", it.subject, it.version));
        }
        self.copied.add(&plan);
        if self.options.follow && (self.seen.is_none() || !plan.is_empty()) {
            let versions = counted(self.copied.versions as u64, "version");
            (self.context).note(&format!(
                "{versions} copied; Ctrl-C copies what is left, and ends"
            ));
        }
        self.seen = Some(from);
        Ok(())
    }

    fn check_may_undo_finish(&self, from: &Contents, to: &Contents) -> Result<(), Failure> {
        let (why, remedy) = match self.options {
            Options { resume: false, .. } if is_ahead(to, from) => (
                "the source does not know what has changed there",
                "copy the other way first. If the source is the one in use, copy once with --resume",
            ),
            Options { follow: true, .. } => (
                "a follower would close it",
                "to make it a standby again, copy once without --follow",
            ),
            _ => return Ok(()),
        };
        let why = format!("an import into the target was finished, and {why}");
        Err(Failure::new(WHAT, why).remedy(remedy))
    }

    /// On the way back. The source may also have deleted these permanently.
    fn note_what_stayed_behind(&self, from: &Contents, to: &Contents, plan: &Plan<'_>) {
        if !is_ahead(from, to) {
            return;
        }
        let own = to.versions().filter(|it| !it.is_deleted && !from.has(it));
        for it in own.filter(|it| plan.displaced.iter().all(|gone| gone.old != *it)) {
            self.context.note(&format!(
                "only the target has {}:{}. It stays, unless you delete it there",
                it.subject, it.version
            ));
        }
    }

    fn note_what_is_odd(&self, from: &Contents, plan: &Plan<'_>) {
        if self.seen.is_none() && from.in_contexts > 0 {
            let subjects = counted(from.in_contexts, "subject");
            (self.context).note(&format!("left out, for their contexts: {subjects}"));
        }
        for subject in plan.differing.iter().filter(|_| self.seen.is_none()) {
            (self.context).note(&format!(
                "{} keeps a setting that only the target has",
                scope(subject)
            ));
        }
        let is_new = |it: &&_| {
            self.seen
                .as_ref()
                .is_none_or(|seen| !seen.unsupported.contains(it))
        };
        for (subject, name) in from.unsupported.iter().filter(is_new) {
            (self.context).note(&format!(
                "{name} of {} is not copied: this registry has no such setting",
                scope(subject)
            ));
        }
        for Displacement { old, new, .. } in &plan.displaced {
            self.context.note(&format!(
                "the target's {}:{} is not the source's. It becomes the soft-deleted version {}, \
                 and keeps the id {}",
                old.subject, old.version, new.version, old.id
            ));
        }
        for it in &plan.added {
            if let Err(why) = from.normalized(&from.schemas[&it.id].definition) {
                self.context.note(&format!(
                    "{}:{} is only served, not compared or validated with: {why}",
                    it.subject, it.version
                ));
            }
        }
    }
}

fn scope(subject: &str) -> &str {
    match subject {
        "" => "the registry",
        _ => subject,
    }
}

impl Copied {
    fn add(&mut self, plan: &Plan<'_>) {
        let count = |all: &[&Version]| all.iter().filter(|it| it.subject != SKIPS).count();
        self.versions += count(&plan.added);
        self.deletions += count(&plan.deleted);
        self.settings += plan.settings.len();
    }
}

impl Registry for Schemas {
    async fn read(&self) -> Result<Contents, Failure> {
        let (failed, mut contents) = (|error| explain(WHAT, &error), Contents::default());
        let (_, of_all) = self.settings(None).await.map_err(failed)?;
        let normalize = of_all.normalize.filter(|it| *it);
        (contents.settings).insert(
            String::new(),
            Settings {
                normalize,
                ..of_all
            },
        );
        for version in self.versions(None).await.map_err(failed)? {
            if !contents.settings.contains_key(&version.subject) {
                let (own, _) = self
                    .settings(Some(&version.subject))
                    .await
                    .map_err(failed)?;
                contents.settings.insert(version.subject.clone(), own);
            }
            let schema = self.schema(SchemaId::Number(version.id)).await;
            contents.add(version, schema.map_err(failed)?);
        }
        Ok(contents)
    }

    async fn register(&self, version: &Version, schema: &Registered) -> Result<bool, Failure> {
        let options = Registration {
            version: Some(version.version),
            id: Some(schema.id),
            guid: Some(schema.guid).filter(|guid| !guid.is_nil()),
            normalize: false,
            is_deleted: version.is_deleted,
        };
        let registering = self.register_with(&version.subject, &schema.definition, options);
        let what = format!("cannot copy {}:{}", version.subject, version.version);
        (registering.await.map(|it| it.version.is_deleted)).map_err(|error| explain(what, &error))
    }

    async fn delete(&self, version: &Version, deletion: Deletion) -> Result<(), Failure> {
        let (subject, number) = (&version.subject, Some(version.version));
        let deleted = match deletion {
            Deletion::Soft => Self::delete(self, subject, number).await,
            Deletion::Permanent => self.delete_permanently(subject, number).await,
        };
        deleted.map(drop).map_err(|error| explain(WHAT, &error))
    }

    async fn is_finished(&self) -> Result<bool, Failure> {
        let settings = self.settings(Some(FINISHED)).await;
        let (own, _) = settings.map_err(|error| explain(WHAT, &error))?;
        Ok(own.normalize == Some(true))
    }

    async fn configure(&self, subject: &str, settings: Settings) -> Result<(), Failure> {
        let subject = Some(subject).filter(|it| !it.is_empty());
        let altered = self.alter_settings(subject, settings, &[], true).await;
        altered.map_err(|error| explain(WHAT, &error))
    }

    async fn reset(&self, subject: &str) -> Result<(), Failure> {
        let subject = Some(subject).filter(|it| !it.is_empty());
        let unset = [Setting::Compatibility, Setting::Normalize];
        let altered = self.alter_settings(subject, Settings::default(), &unset, false);
        altered.await.map_err(|error| explain(WHAT, &error))
    }

    async fn set_mode(&self, mode: Mode) -> Result<(), Failure> {
        let mode = Some(mode);
        self.configure(
            "",
            Settings {
                mode,
                ..Settings::default()
            },
        )
        .await
    }
}
