//! `highwater remote restore`

use std::cell::OnceCell;
use std::time::Duration;

use clap::{ArgGroup, Args};
use highwater_client::{Admin, BackupStatus, Restore, RestorePlan, RestoreProgress};
use highwater_terminal::{Progress, Table, Time, counted, human_bytes, parse_at_least_one};
use serde::Serialize;

use super::points::{Shown, only_other_cluster};
use super::silence::explaining;
use crate::command::cluster::waiting::Waiting;
use crate::confirm::Consent;
use crate::context::{CommandContext, PATIENCE};
use crate::explain::explain;
use crate::failure::Failure;
use crate::{config_value, pair};

/// How often progress is told in a line.
const NOTE_INTERVAL: Duration = Duration::from_secs(5);
/// How long the coordinators may take to give the groups their offsets.
const OFFSETS_WAIT: Time = Time(Duration::from_secs(30));
/// The plan does not say which policy the topic had, so this is no refusal.
const UNCOMPACTED: &str = "warning: unless the topic was always compacted, its uploaded records \
                           stay in the bucket. It is then not compacted, and reports \
                           COMPACTION_STUCK. To compact them, restore it without that \
                           cleanup.policy, and copy its records to a compacted topic";

/// Options of `highwater remote restore`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("what"))]
#[command(after_help = "\
Without --topic, the whole cluster is restored into this new cluster. The brokers continue a \
restore on their own, even after a crash, and `remote status` shows the progress. They download \
only the newest records and the compacted topics, and read all other records from the bucket on \
demand.

Examples:
  # Restore a deleted topic
  highwater remote restore --topic orders
  # Restore a topic from backup 42 under another name
  highwater remote restore --topic orders --point 42 --as orders-old
  # Test a restore of the whole cluster without changing the bucket
  highwater remote restore --trial")]
pub(crate) struct Options {
    /// Restore only this topic of this cluster; the topic may have been deleted
    #[arg(long, value_name = "TOPIC", group = "what")]
    topic: Option<String>,

    /// Id of the cluster to restore, if the bucket has backups of several clusters
    #[arg(long, value_name = "UUID", group = "what")]
    cluster: Option<String>,

    /// Number of the backup [default: the newest backup with the requested data, if it is
    /// consistent]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..))]
    point: Option<u64>,

    /// Restore the topic under this name
    #[arg(
        long = "as",
        value_name = "NAME",
        requires = "topic",
        conflicts_with_all = ["cluster", "trial"]
    )]
    new_name: Option<String>,

    /// Restore only the records that were uploaded after the backup; this may split transactions
    #[arg(long, requires = "topic", conflicts_with_all = ["cluster", "trial"])]
    after_point: bool,

    /// Set a config of the restored topic. With retention.ms, its records expire without `remote
    /// release`
    #[arg(
        short,
        long = "config",
        value_name = "NAME=VALUE",
        value_parser = pair::parse_config,
        add = config_value::completer("="),
        requires = "topic",
        conflicts_with_all = ["cluster", "trial"]
    )]
    configs: Vec<(String, String)>,

    /// Limit each partition to this many replicas
    #[arg(short, long, value_name = "N", value_parser = parse_at_least_one)]
    replicas: Option<u32>,

    /// Restore as a drill: the restored cluster never writes to the bucket or deletes from it
    #[arg(long, conflicts_with = "topic")]
    trial: bool,

    /// Show what would be restored without restoring it
    #[arg(long)]
    dry_run: bool,

    /// Exit as soon as the restore has started
    #[arg(long)]
    no_wait: bool,

    #[command(flatten)]
    consent: Consent,
}

/// A restore, as JSON.
#[derive(Debug, Serialize)]
struct Planned {
    #[serde(flatten)]
    point: Shown,
    topics: Vec<Topic>,
    notes: Vec<String>,
    dry_run: bool,
}

/// A restored topic, as JSON.
#[derive(Debug, Serialize)]
struct Topic {
    topic: String,
    partitions: u32,
    bytes: u64,
    backed_up: bool,
    records: u64,
    groups: Vec<String>,
    queues: Vec<String>,
}

impl Options {
    fn restore(&self) -> Restore {
        let mut restore = match &self.cluster {
            Some(cluster) => Restore::cluster(cluster),
            None => Restore::topic(self.topic.as_deref().unwrap_or_default()),
        };
        for (name, value) in &self.configs {
            restore = restore.config(name, value);
        }
        if self.after_point {
            restore = restore.after_point();
        }
        let restore = (restore.named(self.new_name.as_deref().unwrap_or_default()))
            .point(self.point.unwrap_or(0))
            .max_replicas(self.replicas.unwrap_or(0));
        if self.trial { restore.trial() } else { restore }
    }
}

/// Shows the plan, begins the restore, and follows it.
pub(crate) async fn run(mut options: Options, context: &CommandContext) -> Result<(), Failure> {
    let what = "cannot restore";
    let admin = context.connect(what).await?.admin();
    let failed = |error: highwater_client::Error| {
        let failure = explain(what, &error);
        match error.reason() {
            highwater_client::Reason::TopicAlreadyExists => {
                failure.remedy("to restore it beside that one: --as NAME")
            }
            highwater_client::Reason::InvalidReplicationFactor => {
                failure.remedy("to restore it with fewer: --replicas N")
            }
            _ => failure,
        }
    };
    if options.topic.is_none() && options.cluster.is_none() {
        options.cluster = Some(only_other_cluster(&admin, what, context).await?);
    }
    let hidden = Progress::hidden();
    let plan = admin.plan_restore(options.restore());
    let plan = explaining(&admin, context, (&hidden, PATIENCE), plan).await;
    let planned = Planned::of(plan.map_err(failed)?, options.dry_run);
    if asks_for_compaction(&options.configs) {
        context.note(UNCOMPACTED);
    }
    if options.dry_run {
        return context.answer(|| planned.text(), || &planned);
    }
    // A program gets the plan in the result.
    if context.embedded.is_none() {
        context.note(planned.text().trim_end());
    }
    let (count, point) = (planned.topics.len() as u64, planned.point.point);
    let mut deed = format!(
        "restore {} from restore point {point}",
        counted(count, "topic")
    );
    if let Some(cluster) = &options.cluster {
        deed += &format!(" of cluster {cluster}");
    }
    options.consent.ask_of_cluster(context, what, &deed)?;
    let begun = admin.restore(options.restore().point(point));
    let begun = explaining(&admin, context, (&hidden, PATIENCE), begun).await;
    begun.map_err(failed)?;
    if !options.no_wait {
        let only = planned.topics.first().filter(|_| options.cluster.is_none());
        follow(&admin, only.map(|it| &*it.topic), context).await?;
        if let Some(topic) = only {
            await_offsets(&admin, topic, context).await?;
        }
    }
    if options.cluster.is_some() && !options.trial {
        context
            .note("nothing expires or is deleted from the bucket until: highwater remote release");
    }
    let text = || match options.no_wait {
        true => "the restore has begun: highwater remote status shows how far it is\n".to_owned(),
        false => format!("restored {}\n", counted(count, "topic")),
    };
    context.answer(text, || &planned)
}

fn asks_for_compaction(configs: &[(String, String)]) -> bool {
    let policy = configs.iter().rfind(|(name, _)| name == "cleanup.policy");
    policy.is_some_and(|(_, value)| highwater_proto::compacts(value))
}

/// Waits until the topic, or every one, has its leaders. Brokers may restart meanwhile.
async fn follow(
    admin: &Admin,
    only: Option<&str>,
    context: &CommandContext,
) -> Result<(), Failure> {
    let failed = |error| explain("the restore has begun, but cannot be followed", &error);
    let progress = OnceCell::<Progress>::new();
    // The inner error ends the wait.
    let ask = async || match admin.backup_status().await {
        Err(error) if error.is_retriable() => Err(explain("cannot follow the restore", &error)),
        answer => Ok(answer),
    };
    let lack = |answer: &Result<BackupStatus, highwater_client::Error>| {
        let (ready, all) = ready_of_all(answer.as_ref().ok()?, only);
        if ready == all {
            return None;
        }
        let bar = progress.get_or_init(|| Progress::of_items(all));
        bar.advance(ready.saturating_sub(bar.position()));
        bar.draw("partitions");
        let advice = "if that lasts, see highwater cluster health";
        Some(format!("{ready} of {all} partitions are ready; {advice}"))
    };
    let tell = |note: &str| match progress.get() {
        Some(bar) => bar.aside(|| context.note(note)),
        None => context.note(note),
    };
    let waiting = Waiting::at_most(Time(Duration::MAX)).quiet_for(NOTE_INTERVAL);
    let ended = waiting.until_telling(tell, ask, lack).await?;
    ended.map_err(failed)?;
    match only {
        // Its deletion ends a restore, too.
        Some(topic) => admin.topic(topic).await.map(drop).map_err(failed),
        None => Ok(()),
    }
}

/// Waits until the groups have their offsets, and warns of those that have none. A group that the
/// user may not describe is not waited for.
async fn await_offsets(
    admin: &Admin,
    topic: &Topic,
    context: &CommandContext,
) -> Result<(), Failure> {
    let ask = async || {
        let mut lacking = Vec::new();
        for group in &topic.groups {
            let offsets = admin.committed_offsets(group).await;
            if offsets.is_ok_and(|all| all.keys().all(|it| *it.topic != *topic.topic)) {
                lacking.push(group.as_str());
            }
        }
        Ok(lacking.join(", "))
    };
    let lack = |lacking: &String| {
        (!lacking.is_empty()).then(|| format!("waiting for the offsets of {lacking}"))
    };
    let waiting = Waiting::at_most(OFFSETS_WAIT).quiet_for(NOTE_INTERVAL);
    let lacking = waiting.until(context, ask, lack).await?;
    if !lacking.is_empty() {
        context.note(&format!(
            "warning: these groups have no offsets in the topic yet: {lacking}. The log of their \
             coordinator's broker says why"
        ));
    }
    Ok(())
}

/// How many partitions of the topic, or of every one, have a leader, and how many there are.
fn ready_of_all(status: &BackupStatus, only: Option<&str>) -> (u64, u64) {
    let is_own = |it: &&RestoreProgress| only.is_none_or(|topic| it.topic == topic);
    let own = status.restores.iter().filter(is_own);
    own.fold((0, 0), |(ready, all), it| {
        (
            ready + u64::from(it.ready_partitions),
            all + u64::from(it.partitions),
        )
    })
}

impl Planned {
    fn of(plan: RestorePlan, dry_run: bool) -> Self {
        let topics = plan.topics.into_iter().map(|it| Topic {
            topic: it.name,
            partitions: it.partitions,
            bytes: it.bytes,
            backed_up: it.is_backed_up,
            records: it.records,
            groups: it.groups,
            queues: it.queues,
        });
        Self {
            point: plan.point.into(),
            topics: topics.collect(),
            notes: plan.notes,
            dry_run,
        }
    }

    fn text(&self) -> String {
        let mut table = Table::new(["TOPIC", "PARTITIONS", "RECORDS", "SIZE", "BACKED UP"]);
        for it in &self.topics {
            let backed_up = if it.backed_up {
                "yes"
            } else {
                "no: it lacks records"
            };
            table.row([
                &it.topic,
                &it.partitions,
                &it.records,
                &human_bytes(it.bytes),
                &backed_up,
            ]);
        }
        let mut text = format!(
            "{}\n{}{table}",
            self.point.sentence(),
            self.point.flaw_lines()
        );
        for it in &self.topics {
            if !it.groups.is_empty() {
                text += &format!("with the offsets of: {}\n", it.groups.join(", "));
            }
            if !it.queues.is_empty() {
                text += &format!("with the queues of: {}\n", it.queues.join(", "));
            }
        }
        for note in &self.notes {
            text += &format!("note: {note}\n");
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_policy_that_compacts_is_warned_of() {
        let asks = |name: &str, value: &str| asks_for_compaction(&[(name.into(), value.into())]);
        assert!(asks("cleanup.policy", "compact") && asks("cleanup.policy", "delete,compact"));
        assert!(!asks("cleanup.policy", "delete") && !asks("other", "compact"));
    }
}
