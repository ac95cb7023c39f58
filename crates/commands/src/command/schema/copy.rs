//! `highwater schema import` and `export`: copies that keep ids, so that records stay readable.
//!
//! Both registries are read whole and compared, so a copy can be repeated, and none begins
//! if anything clashes. Meanwhile the target is in the mode `IMPORT`, in which it gives out no id.

use std::time::{Duration, Instant};

use clap::Args;
use highwater_client::schemas::{Mode, Version};
use highwater_schema::failover::{FINISHED, SKIPS};
use highwater_terminal::{Summary, counted};
use serde::Serialize;

use super::displacement::{Displacement, is_ahead};
use super::plan::{Contents, MAX_SHOWN, Plan, Registry, WHAT, name};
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
#[command(after_help = "\
Examples:
  highwater schema import --from http://registry:8081 --dry-run
  highwater schema import --from http://registry:8081 --follow")]
pub(crate) struct ImportOptions {
    /// URL of the source registry, such as http://localhost:8081
    #[arg(long, value_name = "URL", value_parser = parse_url)]
    #[arg(required_unless_present = "finish")]
    from: Option<String>,

    /// End the import after the source is lost, and skip the ids that the source may have assigned
    #[arg(long, conflicts_with_all = ["from", "follow", "dry_run", "resume"])]
    finish: bool,

    #[command(flatten)]
    options: Options,
}

/// Options of `highwater schema export`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater schema export --to http://registry:8081")]
pub(crate) struct ExportOptions {
    /// URL of the target registry, such as http://localhost:8081
    #[arg(long, value_name = "URL", value_parser = parse_url)]
    to: String,

    #[command(flatten)]
    options: Options,
}

#[derive(Debug, Args)]
struct Options {
    /// Keep copying new schemas until Ctrl-C. Meanwhile the target accepts no other schemas
    #[arg(long, conflicts_with = "dry_run")]
    follow: bool,

    /// Copy into a finished target although the source has not imported from it
    #[arg(long, conflicts_with = "follow")]
    resume: bool,

    /// Count what would be copied and report conflicts, without copying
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
        let is_first = self.seen.is_none();
        // A follower that is started again goes on where the last one was.
        if is_first && self.options.follow && self.is_importing {
            self.seen = from.shared_with(&to);
        }
        let plan = Plan::of(&from, &to, self.seen.as_ref());
        // Records go on being copied, and a failover must find their schemas.
        if plan.is_err() && self.seen.as_ref().is_some_and(|seen| from.continues(seen)) {
            let rest = Plan::beside_conflicts(&from, &to);
            rest.carry_out(&from, target).await?;
            self.copied.add(&rest);
        }
        let plan = plan?;
        self.note_what_is_odd(&from, &plan);
        if is_first {
            self.note_differences(&from, &to, &plan);
        }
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
        for it in plan.deleted.iter().filter(|_| !is_first) {
            (self.context).note(&format!("{}:{} is deleted", it.subject, it.version));
        }
        self.copied.add(&plan);
        if self.options.follow && (is_first || !plan.is_empty()) {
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
                "copy the other way first. If the source is in use, copy once with --resume",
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

    /// What the first round leaves as it is, or undoes.
    fn note_differences(&self, from: &Contents, to: &Contents, plan: &Plan<'_>) {
        let note = |text: String| self.context.note(&text);
        if from.mode() == Some(Mode::Import) {
            note("the source's mode is IMPORT, as that of a standby: check the direction".into());
        }
        if from.in_contexts > 0 {
            let subjects = counted(from.in_contexts, "subject");
            note(format!("left out, for their contexts: {subjects}"));
        }
        for subject in &plan.differing {
            note(format!(
                "{} keeps a setting that only the target has: `schema config` shows and unsets it",
                scope(subject)
            ));
        }
        let own = to.versions().filter(|it| !it.is_deleted && !from.has(it));
        let own = own.filter(|it| plan.displaced.iter().all(|gone| gone.old != *it));
        if let Some(names) = named(own) {
            note(format!(
                "only the target has {names}. Delete there what is not wanted: it can conflict \
                 with the source's next versions"
            ));
        }
        if let Some(names) = named(plan.added.iter().copied().filter(|it| to.has(it))) {
            note(format!(
                "deleted only in the target, and brought back: {names}"
            ));
        }
    }

    fn note_what_is_odd(&self, from: &Contents, plan: &Plan<'_>) {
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
            match from.parse(&from.schemas[&it.id].definition) {
                Ok(schema) => {
                    if let Some(violation) = schema.violations().first() {
                        self.context.note(&format!(
                            "{} is copied, but would be refused as a new schema: {violation}",
                            name(it)
                        ));
                    }
                }
                Err(why) => self.context.note(&format!(
                    "{} is only served, not compared or validated with: {why}",
                    name(it)
                )),
            }
        }
    }
}

/// `None` if there are none.
fn named<'a>(mut versions: impl Iterator<Item = &'a Version>) -> Option<String> {
    let mut names = Vec::from_iter(versions.by_ref().take(MAX_SHOWN).map(name));
    let more = versions.count();
    names.extend((more > 0).then(|| format!("and {more} more")));
    (!names.is_empty()).then(|| names.join(", "))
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
