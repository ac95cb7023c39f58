//! `highwater import` and `highwater export`: the same copy in two directions.

mod kafka;
mod metrics;
mod report;

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use highwater_mirror::{
    Cluster, Error, Event, Groups, HighwaterCluster, Mirror, is_internal_topic,
};
use highwater_terminal::{Time, near_names, parse_at_least_one};

use self::kafka::{KafkaOptions, KafkaUrl};
use self::report::Report;
use super::top::parse_interval;
use crate::context::CommandContext;
use crate::failure::Failure;
use crate::interrupts::Interrupts;
use crate::pair;
use crate::selection::{Kind, Selection};

/// How long a copy that does not follow waits for a cluster, by default.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(120);

/// Options of `highwater import`.
#[derive(Debug, Args)]
pub(crate) struct ImportOptions {
    /// The Kafka cluster to copy from; separate brokers by commas
    #[arg(long, value_name = "kafka://HOST:PORT")]
    from: KafkaUrl,

    /// Give each record the offset that it has in the source, so that offsets which programs store
    /// elsewhere stay valid
    #[arg(long)]
    keep_offsets: bool,

    #[command(flatten)]
    copy: CopyOptions,
}

/// Options of `highwater export`.
#[derive(Debug, Args)]
pub(crate) struct ExportOptions {
    /// The Kafka cluster to copy to; separate brokers by commas
    #[arg(long, value_name = "kafka://HOST:PORT")]
    to: KafkaUrl,

    #[command(flatten)]
    copy: CopyOptions,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Run the same command again to continue a copy, however it ended. Nothing else may write to the \
target topics until the copy is complete.")]
struct CopyOptions {
    /// Names of topics in the source
    #[arg(value_name = "TOPIC", required = true)]
    topics: Vec<String>,

    /// Take TOPIC as regular expressions that match a whole name; skips internal topics
    #[arg(long)]
    regex: bool,

    /// Keep copying records and group offsets, and print the lag
    #[arg(short, long)]
    follow: bool,

    /// Copy the offsets of this group only; may be repeated [default: all groups]
    #[arg(short, long = "group", value_name = "GROUP")]
    groups: Vec<String>,

    /// Copy no group offsets
    #[arg(long, conflicts_with = "groups")]
    no_groups: bool,

    /// Put this before the name of each topic in the target
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,

    /// Replicas of the topics that are created [default: the target's]
    #[arg(short, long, value_name = "COUNT", value_parser = parse_at_least_one)]
    replicas: Option<u32>,

    /// Configs of the topics that are created, in place of the source's; may be repeated
    #[arg(short, long = "config", value_name = "NAME=VALUE", value_parser = pair::parse_config)]
    configs: Vec<(String, String)>,

    /// Time between two lag reports, and between two copies of the group offsets
    #[arg(short, long, value_name = "TIME", default_value = "5s", value_parser = parse_interval)]
    interval: Time,

    /// Write the lag to this file too, in Prometheus' text format
    #[arg(long, value_name = "FILE", requires = "follow")]
    metrics_file: Option<PathBuf>,

    /// Stop retrying after a cluster has failed for this long [default: 2m; never with --follow]
    #[arg(long, value_name = "TIME")]
    timeout: Option<Time>,

    /// Partitions that are copied at the same time
    #[arg(long, value_name = "COUNT", default_value = "16", value_parser = parse_at_least_one)]
    parallel: u32,

    /// Check both clusters, show what is left to copy, and change nothing
    #[arg(long, conflicts_with = "follow")]
    dry_run: bool,

    #[command(flatten)]
    kafka: KafkaOptions,
}

/// Copies from Kafka to Highwater.
pub(crate) async fn import(
    options: ImportOptions,
    context: &CommandContext,
) -> Result<(), Failure> {
    const WHAT: &str = "cannot import";
    let ImportOptions {
        from,
        keep_offsets,
        copy,
    } = options;
    let kafka = copy.kafka.connect(from, WHAT, context).await?;
    let highwater = HighwaterCluster::new(&context.connect(WHAT).await?);
    copy.run(&kafka, &highwater, keep_offsets, context).await
}

/// Copies from Highwater to Kafka.
pub(crate) async fn export(
    options: ExportOptions,
    context: &CommandContext,
) -> Result<(), Failure> {
    const WHAT: &str = "cannot export";
    let ExportOptions { to, copy } = options;
    let kafka = copy.kafka.connect(to, WHAT, context).await?;
    let highwater = HighwaterCluster::new(&context.connect(WHAT).await?);
    copy.run(&highwater, &kafka, false, context).await
}

impl CopyOptions {
    async fn run(
        &self,
        source: &dyn Cluster,
        target: &dyn Cluster,
        keep_offsets: bool,
        context: &CommandContext,
    ) -> Result<(), Failure> {
        let topics = self.select_topics(source, context).await?;
        let metrics_file = self.metrics_file.as_deref();
        if let Some(path) = metrics_file {
            metrics::write(path, &[])?;
        }
        let mut interrupts = Interrupts::listen()?;
        let report = Report::new(context, self.follow.then_some(self.interval.0));
        let on_event = |event: Event| report.event(event);
        let mirror = Mirror::new(source, target, self.mirror_options(keep_offsets), &on_event);
        let selection = self.selection();
        // A copy within one cluster must not copy its own copies.
        let is_copy = |name: &str| {
            self.prefix
                .as_ref()
                .is_some_and(|it| !it.is_empty() && name.starts_with(it))
        };
        let is_wanted = |name: &str| {
            !is_internal_topic(name)
                && !is_copy(name)
                && selection.select([name]).is_ok_and(|it| !it.is_empty())
        };
        let copying = match self.regex {
            true => mirror.run_matching(&topics, &is_wanted),
            false => mirror.run(&topics),
        };
        tokio::select! {
            () = copying => {}
            failure = report.watch(&mirror, metrics_file) => return Err(failure),
            status = interrupts.next() => {
                context.end_with(status);
                report.note("stopped: the same command continues the copy");
            }
        }
        if self.dry_run {
            report.note("dry run: nothing was changed");
        }
        report.finish(mirror.status())
    }

    /// The selected topics that the source has. Reports the others.
    async fn select_topics(
        &self,
        source: &dyn Cluster,
        context: &CommandContext,
    ) -> Result<Vec<String>, Failure> {
        let names = source.topic_names().await;
        let names = names.map_err(|error| failure("cannot list the source's topics", error))?;
        let mut known: Vec<_> = names.iter().map(String::as_str).collect();
        known.retain(|name| !(self.regex && is_internal_topic(name)));
        let selection = self.selection();
        for name in selection.unknown(&known) {
            let why = "the source has no such topic, or hides it from this user";
            let failure = Failure::new(format!("cannot copy topic \"{name}\""), why);
            context.report(&match &near_names(name, known.iter().copied())[..] {
                [] => failure,
                near => failure.remedy(format!("did you mean {}?", near.join(" or "))),
            });
        }
        let selected = selection.select(known)?;
        if self.regex && selected.is_empty() {
            let what = format!("cannot select topics by {}", self.topics.join(" "));
            return Err(Failure::new(what, "no topic of the source matches"));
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

    fn mirror_options(&self, keep_offsets: bool) -> highwater_mirror::Options {
        let default_timeout = (!self.follow).then_some(DEFAULT_TIMEOUT);
        highwater_mirror::Options {
            follow: self.follow,
            dry_run: self.dry_run,
            keep_offsets,
            prefix: self.prefix.clone().unwrap_or_default(),
            replicas: self.replicas,
            configs: self.configs.iter().cloned().collect(),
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

fn failure(what: impl Into<String>, error: Error) -> Failure {
    let failure = Failure::new(what, error.message);
    error.remedy.into_iter().fold(failure, Failure::remedy)
}
