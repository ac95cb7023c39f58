//! `highwater import` and `highwater export`: the same copy in two directions.

mod finish;
mod kafka;
mod metrics;
mod other;
mod report;

use std::cell::Cell;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use highwater_controller::SCHEMAS_TOPIC;
use highwater_mirror::{
    ACCESS_SUBJECT, AccessCopy, Cluster, Error, ErrorKind, Event, Finish, Groups, HighwaterCluster,
    Mirror, Offsets, Options, Removal, is_internal_topic,
};
use highwater_proto::CollectTree as _;
use highwater_terminal::{Time, near_names, parse_at_least_one};

use self::kafka::KafkaOptions;
use self::other::Other;
use self::report::Report;
use super::top::parse_interval;
use crate::context::CommandContext;
use crate::failure::Failure;
use crate::interrupts::Interrupts;
use crate::pair;
use crate::selection::{Kind, Selection};

/// How long a copy that does not follow waits for a cluster, by default.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(120);

const WHY_NO_COPY: &str = "the target has no such copy, or hides it from this user";

/// Options of `highwater import`.
#[derive(Debug, Args)]
pub(crate) struct ImportOptions {
    /// Source cluster: Kafka brokers separated by commas, or profile:NAME for a Highwater cluster
    #[arg(
        long,
        value_name = "kafka://HOST:PORT",
        required_unless_present = "finish"
    )]
    from: Option<Other>,

    /// Fail unless every record keeps its source offset. New copies keep offsets by default; this
    /// flag also rejects an earlier copy that did not
    #[arg(long, conflicts_with = "renumber")]
    keep_offsets: bool,

    /// Also copy all ACLs and quotas and, from a Highwater source, all users. Permissions and users
    /// that the source does not have are removed, except your own
    #[arg(long, requires = "from", conflicts_with = "prefix")]
    access: bool,

    /// Also remove the deny ACLs, user blocks and quotas that the source does not have
    #[arg(long, requires = "access")]
    prune: bool,

    /// Keep the ACLs and users that the source does not have
    #[arg(long, requires = "access", conflicts_with = "prune")]
    merge: bool,

    #[command(flatten)]
    copy: CopyOptions,
}

/// Options of `highwater export`.
#[derive(Debug, Args)]
pub(crate) struct ExportOptions {
    /// Target cluster: Kafka brokers separated by commas, or profile:NAME for a Highwater cluster
    #[arg(long, value_name = "kafka://HOST:PORT")]
    to: Other,

    /// With --finish: promote the target without contacting the source or copying more records
    #[arg(long, requires = "finish", conflicts_with = "resume")]
    target_only: bool,

    #[command(flatten)]
    copy: CopyOptions,
}

#[derive(Debug, Args)]
struct CopyOptions {
    /// Names of topics in the source
    #[arg(value_name = "TOPIC", required = true)]
    topics: Vec<String>,

    /// Treat each TOPIC as a regular expression that must match a whole name; internal topics are
    /// skipped
    #[arg(long)]
    regex: bool,

    /// Keep copying records and group offsets, and print the lag
    #[arg(short, long)]
    follow: bool,

    /// Copy the remaining records, stop the copy wherever it runs, and open the target to
    /// producers. If the source is lost, run `import --finish` without --from
    #[arg(long, conflicts_with_all = ["follow", "dry_run"])]
    finish: bool,

    /// Continue a copy that was finished, or whose source has a new cluster id. Nothing else may
    /// have written to the target
    #[arg(long)]
    resume: bool,

    /// Allow records to get different offsets than in the source: in a new copy, or where the
    /// target has already used their offsets. Offsets that programs store elsewhere become invalid
    #[arg(long)]
    renumber: bool,

    /// Copy the offsets of this group only; may be repeated [default: all groups]
    #[arg(short, long = "group", value_name = "GROUP")]
    groups: Vec<String>,

    /// Do not copy group offsets
    #[arg(long, conflicts_with = "groups")]
    no_groups: bool,

    /// Prefix for the name of each topic in the target
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,

    /// Replication factor of the topics that are created [default: the target's default]
    #[arg(short, long, value_name = "COUNT", value_parser = parse_at_least_one)]
    replicas: Option<u32>,

    /// Override a source config in the topics that are created; may be repeated
    #[arg(short, long = "config", value_name = "NAME=VALUE", value_parser = pair::parse_config)]
    configs: Vec<(String, String)>,

    /// Interval between lag reports, and between copies of the group offsets
    #[arg(short, long, value_name = "TIME", default_value = "5s", value_parser = parse_interval)]
    interval: Time,

    /// Also write the lag to this file, in the Prometheus text format
    #[arg(long, value_name = "FILE", requires = "follow")]
    metrics_file: Option<PathBuf>,

    /// Stop retrying after a cluster has failed for this long [default: 2m; never with --follow]
    #[arg(long, value_name = "TIME")]
    timeout: Option<Time>,

    /// Number of partitions to copy at the same time
    #[arg(long, value_name = "COUNT", default_value = "16", value_parser = parse_at_least_one)]
    parallel: u32,

    /// Check both clusters and show what is left to copy, without changing anything
    #[arg(long, conflicts_with = "follow")]
    dry_run: bool,

    #[command(flatten)]
    kafka: KafkaOptions,
}

/// Copies from another cluster to Highwater.
pub(crate) async fn import(
    options: ImportOptions,
    context: &CommandContext,
) -> Result<(), Failure> {
    const WHAT: &str = "cannot import";
    let ImportOptions {
        from,
        keep_offsets,
        access,
        prune,
        merge,
        copy,
    } = options;
    let source =
        match from {
            Some(from) => Some(from.connect(&copy.kafka, WHAT, context).await.map_err(
                |failure| match copy.finish {
                    true => failure.remedy("if the source is lost, leave out --from"),
                    false => failure,
                },
            )?),
            None => None,
        };
    let highwater = HighwaterCluster::new(&context.connect(WHAT).await?);
    let removal = if prune {
        Removal::All
    } else if merge {
        Removal::Nothing
    } else {
        Removal::Grants
    };
    let sides = Sides {
        source: source.as_deref(),
        target: &highwater,
        access: access.then_some((&highwater, removal)),
    };
    let mut options = copy.mirror_options();
    options.replaces_access = access && !merge;
    if keep_offsets {
        options.offsets = Offsets::Keep;
    }
    copy.run(&sides, options, context).await
}

/// Copies from Highwater to another cluster.
pub(crate) async fn export(
    options: ExportOptions,
    context: &CommandContext,
) -> Result<(), Failure> {
    const WHAT: &str = "cannot export";
    let ExportOptions {
        to,
        target_only,
        copy,
    } = options;
    let target = to.connect(&copy.kafka, WHAT, context).await?;
    let highwater = match target_only {
        true => None,
        false => Some(HighwaterCluster::new(&context.connect(WHAT).await?)),
    };
    let sides = Sides {
        source: highwater.as_ref().map(|it| it as &dyn Cluster),
        target: &*target,
        access: None,
    };
    copy.run(&sides, copy.mirror_options(), context).await
}

/// The clusters of a copy.
struct Sides<'a> {
    /// `None` to finish a copy whose source is lost.
    source: Option<&'a dyn Cluster>,
    target: &'a dyn Cluster,
    /// With `--access`: the target, and what is removed from it.
    access: Option<(&'a HighwaterCluster, Removal)>,
}

impl CopyOptions {
    async fn run(
        &self,
        sides: &Sides<'_>,
        options: Options,
        context: &CommandContext,
    ) -> Result<(), Failure> {
        let report = Report::new(context, self.follow.then_some(self.interval.0));
        let is_complete = Cell::new(true);
        let on_event = |event: Event| match &event {
            Event::Failed { error, .. } if self.finish && error.kind == ErrorKind::Finished => {}
            Event::Failed { .. } => {
                is_complete.set(false);
                report.event(event);
            }
            Event::Note(_) => report.event(event),
        };
        let finish = Finish::new(sides.source, sides.target, &options, &on_event);
        let Some(source) = sides.source else {
            let names = finish.copied_topics().await;
            let names = names.map_err(|error| failure("cannot list the target's topics", error))?;
            let topics = self.select_topics(&names, WHY_NO_COPY, context)?;
            return finish::run(&finish, &topics, context).await;
        };
        let names = source.topic_names().await;
        let names = names.map_err(|error| failure("cannot list the source's topics", error))?;
        let why = "the source has no such topic, or hides it from this user";
        let topics = self.select_topics(&names, why, context)?;
        let mirror = Mirror::new(source, sides.target, options.clone(), &on_event);
        refuse_unless_all_begin(&mirror, &topics, context).await?;
        let mut access = (sides.access)
            .map(|(target, removal)| AccessCopy::new(source, target, &options, removal, &on_event));
        if let Some(copy) = &access
            && let Err(error) = copy.check(&mirror, &topics).await
        {
            if !self.finish || error.kind != ErrorKind::Finished {
                return Err(failure(format!("cannot copy {ACCESS_SUBJECT}"), error));
            }
            report.note(&format!(
                "{ACCESS_SUBJECT} were not copied, because the copy is finished: add --resume"
            ));
            access = None;
        }
        let has_ended = self
            .copy(&mirror, access.as_ref(), &topics, &report, context)
            .await?;
        if !self.finish || !has_ended {
            return report.finish(mirror.status());
        }
        if !is_complete.get() {
            report.finish(mirror.status())?;
            return Err(
                Failure::new("cannot finish the copy", "a part of it has failed").remedy(
                    "fix that, or finish with what is there: import --finish without --from, or \
                     export --finish --target-only",
                ),
            );
        }
        report.end_progress();
        finish::refuse_unless_complete(&finish, &topics, context).await?;
        note_left_out(&names, &topics, sides, context);
        finish::run(&finish, &topics, context).await
    }

    /// Returns false if the user stopped it.
    async fn copy(
        &self,
        mirror: &Mirror<'_>,
        access: Option<&AccessCopy<'_>>,
        topics: &[String],
        report: &Report<'_>,
        context: &CommandContext,
    ) -> Result<bool, Failure> {
        let metrics_file = self.metrics_file.as_deref();
        if let Some(path) = metrics_file {
            metrics::write(path, &[])?;
        }
        let mut interrupts = Interrupts::listen()?;
        let selection = self.selection();
        let is_selected = selection.matcher()?;
        let is_wanted = |name: &str| !is_internal_topic(name) && is_selected(name);
        let records = match self.regex {
            true => mirror.run_matching(topics, &is_wanted),
            false => mirror.run(topics),
        };
        let copying = async {
            match access {
                Some(access) => access.run_beside(records, mirror).await,
                None => records.await,
            }
        };
        tokio::select! {
            () = copying => {}
            failure = report.watch(mirror, metrics_file) => return Err(failure),
            status = interrupts.next() => {
                context.end_with(status);
                report.note("stopped: the same command continues the copy");
                return Ok(false);
            }
        }
        if self.dry_run {
            report.note("dry run: nothing was changed");
        }
        Ok(true)
    }

    /// The selected topics among `names`. Reports the others, and `why` they are not there. A
    /// finish and its reversal take all of the named topics or none.
    fn select_topics(
        &self,
        names: &[String],
        why: &str,
        context: &CommandContext,
    ) -> Result<Vec<String>, Failure> {
        let mut known: Vec<_> = names.iter().map(String::as_str).collect();
        known.retain(|name| !(self.regex && is_internal_topic(name)));
        let selection = self.selection();
        let unknown = selection.unknown(&known);
        for name in &unknown {
            let failure = Failure::new(format!("cannot copy topic \"{name}\""), why);
            context.report(&match &near_names(name, known.iter().copied())[..] {
                [] => failure,
                near => failure.remedy(format!("did you mean {}?", near.join(" or "))),
            });
        }
        if !unknown.is_empty() && (self.finish || self.resume) {
            let verb = if self.finish { "finish" } else { "resume" };
            let failure = Failure::new(format!("cannot {verb} the copy"), "nothing was changed");
            return Err(failure.remedy("correct the names, or leave those topics out"));
        }
        let selected = selection.select(known)?;
        if selected.contains(&SCHEMAS_TOPIC) {
            let why = "a copy of it would keep the schema registry off";
            return Err(
                Failure::new(format!("cannot copy topic \"{SCHEMAS_TOPIC}\""), why)
                    .remedy("to copy the schemas: highwater schema import --from URL"),
            );
        }
        if self.regex && selected.is_empty() {
            let what = format!("cannot select topics by {}", self.topics.join(" "));
            return Err(Failure::new(what, why));
        }
        Ok(selected.into_iter().map(str::to_owned).collect())
    }

    fn selection(&self) -> Selection {
        Selection {
            kind: Kind::Topic,
            names: self.topics.clone(),
            regex: self.regex,
        }
    }

    fn mirror_options(&self) -> Options {
        let default_timeout = (!self.follow).then_some(DEFAULT_TIMEOUT);
        Options {
            follow: self.follow,
            dry_run: self.dry_run,
            offsets: if self.renumber {
                Offsets::Renumber
            } else {
                Offsets::Default
            },
            resume: self.resume,
            replaces_access: false,
            prefix: self.prefix.clone().unwrap_or_default(),
            replicas: self.replicas,
            configs: self.configs.iter().cloned().collect_tree(),
            groups: if self.groups.is_empty() && !self.no_groups {
                Groups::All
            } else {
                Groups::Named(self.groups.clone())
            },
            interval: self.interval.0,
            timeout: self.timeout.map(|time| time.0).or(default_timeout),
            parallel: self.parallel as usize,
        }
    }
}

/// Nothing is copied from the wrong cluster. And a copy that is resumed only for some topics could
/// go neither way.
async fn refuse_unless_all_begin(
    mirror: &Mirror<'_>,
    topics: &[String],
    context: &CommandContext,
) -> Result<(), Failure> {
    let refusals = mirror.refusals(topics).await;
    if refusals.is_empty() {
        return Ok(());
    }
    for (name, error) in refusals {
        context.report(&failure(format!("cannot copy topic \"{name}\""), error));
    }
    Err(Failure::new("cannot begin the copy", "nothing was changed")
        .remedy("correct the command, or leave those topics out"))
}

/// Names what the source has beside the `copied` topics.
fn note_left_out(all: &[String], copied: &[String], sides: &Sides<'_>, context: &CommandContext) {
    let copied = std::collections::HashSet::<_>::from_iter(copied);
    let others = all
        .iter()
        .filter(|name| !is_internal_topic(name) && !copied.contains(name));
    let others = Vec::from_iter(others.map(String::as_str));
    if !others.is_empty() {
        context.note(&format!(
            "topics that were not selected: {}",
            others.join(", ")
        ));
    }
    if sides.access.is_none() {
        context.note("this command copied no ACLs, quotas or users; import --access does");
    }
}

fn failure(what: impl Into<String>, error: Error) -> Failure {
    let failure = Failure::new(what, error.message);
    error.remedy.into_iter().fold(failure, Failure::remedy)
}
