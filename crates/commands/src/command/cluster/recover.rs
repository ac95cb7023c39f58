//! `highwater cluster recover`

mod advice;
mod apps;
mod groups;
mod row;
mod survivors;
mod transactions;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use clap::Args;
use highwater_client::election::Outlook;
use highwater_client::{
    Admin, GROUPS_TOPIC, Moves, OfflinePartition, Reason, RemainingReplica, SilentBroker,
};
use highwater_proto::{CollectTree as _, SortIndirect as _};
use highwater_terminal::{Table, counted};

use self::advice::{check_chosen, left_out, nothing_left, origin_note, repair_note, repair_steps};
use self::apps::Apps;
use self::groups::{older_offsets, undone};
use self::row::Row;
use self::survivors::Survivors;
use self::transactions::{interrupted, unlisted};
use super::survey::stuck_partitions;
use crate::confirm::Consent;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

/// The most things that a note names.
const MOST_SHOWN: usize = 20;
/// The error prefix if the whole command fails.
const WHAT: &str = "cannot recover partitions";
/// The polling interval while brokers may still return.
const LOOK_AGAIN_AFTER: Duration = Duration::from_secs(1);
/// How long brokers get to answer, or to count as down.
const ANSWER_PATIENCE: Duration = Duration::from_secs(5);
/// A wait that is too short to be worth advice on how to shorten it.
const SHORT_WAIT: Duration = Duration::from_secs(5);
/// The longest wait for brokers that keep reappearing.
const LONGEST_WAIT: Duration = Duration::from_secs(180);

/// Options of `highwater cluster recover`.
#[derive(Debug, Args)]
#[command(after_help = "\
Records that existed only on the lost replicas cannot be recovered.

Examples:
  # See what would be lost, then recover one topic
  highwater cluster recover --dry-run
  highwater cluster recover orders")]
pub(crate) struct Options {
    /// Recover only partitions of these topics [default: all]
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,

    /// Show what would be lost without changing anything
    #[arg(long)]
    dry_run: bool,

    /// Continue from this replica, as listed by the command, instead of the replica with the
    /// highest end offset; may be repeated
    #[arg(long, value_name = "LOG")]
    keep: Vec<u64>,

    #[command(flatten)]
    consent: Consent,
}

/// The brokers that do not count as lost yet.
fn may_be_back(lost: &OfflinePartition) -> impl Iterator<Item = &SilentBroker> {
    let silent = lost.silent.iter();
    silent.filter(|silent| !silent.lost_in.is_zero())
}

/// Shows the data loss, asks for confirmation, and recovers each partition separately.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let admin = context.connect(WHAT).await?.admin();
    let lost = verified_plan(&admin, &options, context).await?;
    check_chosen(&options.keep, &lost)?;
    let others = stuck_otherwise(&admin, &options.topics, &lost).await;
    if lost.is_empty() && others.is_none() {
        context.note(
            "every partition has a leader, or enough replicas to elect one. For other problems, \
             such as corrupt records: highwater cluster health",
        );
    }
    tell(others, context);
    let apps = Apps::find(&admin, &lost).await;
    if options.dry_run || lost.is_empty() {
        warn(&lost, &apps, context);
        return answer(&lost, &apps, context);
    }
    let (mendable, hopeless): (Vec<_>, Vec<_>) =
        lost.into_iter().partition(|lost| lost.survivor.is_some());
    for partition in &hopeless {
        context.report(&nothing_left(partition));
    }
    tell(apps.warning(&hopeless), context);
    if !mendable.is_empty() {
        context.note(&table(&mendable));
        warn(&mendable, &apps, context);
        options.consent.insist(WHAT, &question(&mendable))?;
    }
    let recovered = recover(&admin, mendable, context).await;
    restore_replicas(&admin, &recovered, context).await;
    answer(&recovered, &apps, context)
}

/// Tells what is lost besides the records, and where a repair may keep more.
fn warn(lost: &[OfflinePartition], apps: &Apps, context: &CommandContext) {
    tell(older_offsets(lost), context);
    tell(apps.warning(lost), context);
    tell(undone(lost), context);
    tell(unlisted(lost), context);
    tell(interrupted(lost), context);
    tell(left_out(lost), context);
    tell(lost.iter().filter_map(origin_note), context);
    tell(lost.iter().filter_map(repair_note), context);
    tell(repair_steps(lost), context);
}

/// Plans until each replica that would be kept is verified. Tells of the damage in those.
async fn verified_plan(
    admin: &Admin,
    options: &Options,
    context: &CommandContext,
) -> Result<Vec<OfflinePartition>, Failure> {
    let mut survivors = Survivors::default();
    loop {
        let lost = match options.dry_run {
            true => look(admin, options).await?,
            false => await_loss(admin, options, context).await?,
        };
        if !survivors.verify(admin, &lost).await {
            tell(waits(&lost), context);
            tell(survivors.notes(&lost), context);
            return Ok(lost);
        }
    }
}

/// Names the partitions that get no leader and that a recovery does not help.
async fn stuck_otherwise(
    admin: &Admin,
    topics: &[String],
    lost: &[OfflinePartition],
) -> Option<String> {
    let lost: BTreeSet<_> = lost
        .iter()
        .map(|it| (&*it.topic, it.partition))
        .collect_tree();
    let stuck = stuck_partitions(admin, |place, election| {
        let is_meant = topics.is_empty() || topics.iter().any(|topic| **topic == *place.topic);
        // Brokers that do not reach each other list each other as lost.
        let is_listed = lost.contains(&(&*place.topic, place.partition));
        is_meant && (!is_listed || election.outlook() == Outlook::Overdue)
    });
    Some(format!("a recovery is no help now for {}", stuck.await?))
}

/// Puts partitions back on their brokers if they lost only the replicas that a move had added.
async fn restore_replicas(admin: &Admin, recovered: &[OfflinePartition], context: &CommandContext) {
    let give_up_at = Instant::now() + LONGEST_WAIT;
    for partition in recovered {
        let (topic, index, brokers) = (&partition.topic, partition.partition, &partition.replicas);
        let is_whole = brokers
            .iter()
            .all(|broker| !partition.lost.contains(broker));
        // Filling a new replica would meet the damage, and stop the partition.
        if !is_whole || partition.is_damaged || brokers.len() == 1 || is_coordinator(partition) {
            continue;
        }
        let moved = loop {
            match admin
                .reassign(Moves::new().partition(topic, index, brokers))
                .await
            {
                // Its replicas cannot change until the recovery is durable.
                Err(error)
                    if error.reason() == Reason::ReassignmentInProgress
                        && Instant::now() < give_up_at =>
                {
                    tokio::time::sleep(LOOK_AGAIN_AFTER).await;
                }
                moved => break moved,
            }
        };
        let place = format!("{topic}-{index}");
        context.note(&match moved {
            Ok(_) => format!(
                "{place} gets its replicas on brokers {} back",
                numbers(brokers)
            ),
            Err(error) => format!(
                "{place} has one replica, and cannot be given its others: {error}. To add some: \
                 highwater topic alter {topic} -r {}",
                brokers.len()
            ),
        });
    }
}

fn tell(notes: impl IntoIterator<Item = String>, context: &CommandContext) {
    notes.into_iter().for_each(|note| context.note(&note));
}

/// Each broker that counts as up must answer, and one that has just died still counts for a while.
async fn look(admin: &Admin, options: &Options) -> Result<Vec<OfflinePartition>, Failure> {
    let give_up_at = Instant::now() + ANSWER_PATIENCE;
    loop {
        match admin
            .lost_partitions_keeping(&options.topics, &options.keep)
            .await
        {
            Err(error) if error.is_retriable() && Instant::now() < give_up_at => {
                tokio::time::sleep(LOOK_AGAIN_AFTER).await;
            }
            lost => return lost.map_err(|error| explain(WHAT, &error)),
        }
    }
}

/// Waits until the missing brokers cannot be merely slow, and returns the lost partitions. Prints
/// what it waits for.
async fn await_loss(
    admin: &Admin,
    options: &Options,
    context: &CommandContext,
) -> Result<Vec<OfflinePartition>, Failure> {
    let began = Instant::now();
    let mut told = Vec::new();
    loop {
        let lost = look(admin, options).await?;
        let silent = lost.iter().flat_map(may_be_back);
        let mut brokers: Vec<_> = silent.map(|silent| silent.broker).collect();
        brokers.sort_indirect();
        brokers.dedup();
        if brokers.is_empty() {
            return Ok(lost);
        }
        if began.elapsed() > LONGEST_WAIT {
            let brokers = numbers(&brokers);
            return Err(Failure::new(
                WHAT,
                format!("brokers that hold replicas come and go: {brokers}"),
            )
            .remedy("stop them permanently, or make sure that they stay up"));
        }
        // One that has just started is heard before it answers.
        let is_heard =
            (lost.iter().flat_map(may_be_back)).any(|it| it.silent_for < LOOK_AGAIN_AFTER);
        if told != brokers && (!is_heard || began.elapsed() > ANSWER_PATIENCE) {
            tell(waits(&lost), context);
            told = brokers;
        }
        tokio::time::sleep(LOOK_AGAIN_AFTER).await;
    }
}

/// Says which brokers the command waits for, and how to shorten the wait.
fn waits(lost: &[OfflinePartition]) -> Vec<String> {
    let silent = lost.iter().flat_map(may_be_back);
    let silent: BTreeMap<_, _> = silent.map(|silent| (silent.broker, silent)).collect_tree();
    let told = silent.values().map(|silent| {
        let (broker, left) = (silent.broker, silent.lost_in);
        let wait = format!(
            "broker {broker} sent a heartbeat {} s ago and may return with its data: it counts as \
             lost in {} s",
            silent.silent_for.as_secs(),
            left.as_secs() + 1,
        );
        match left > SHORT_WAIT {
            true => format!(
                "{wait}. If its disk is lost, run this to wait less: highwater cluster replace \
                 {broker}"
            ),
            false => wait,
        }
    });
    told.collect()
}

async fn recover(
    admin: &Admin,
    mut lost: Vec<OfflinePartition>,
    context: &CommandContext,
) -> Vec<OfflinePartition> {
    // The recovery of the others asks the coordinators about transactions.
    lost.sort_indirect_by_key(|it| !is_coordinator(it));
    let mut recovered = Vec::new();
    for partition in lost {
        match admin.recover_partition(&partition).await {
            Ok(()) => recovered.push(partition),
            Err(error) => {
                let (topic, index) = (&partition.topic, partition.partition);
                let what = format!("cannot recover partition {index} of topic \"{topic}\"");
                context.report(&explain(&what, &error));
            }
        }
    }
    recovered
}

fn answer(lost: &[OfflinePartition], apps: &Apps, context: &CommandContext) -> Result<(), Failure> {
    let rows: Vec<Row> = lost.iter().map(|it| Row::of(it, apps)).collect();
    context.answer(|| table(lost), || &rows)
}

fn question(lost: &[OfflinePartition]) -> String {
    let lossy = Vec::from_iter(lost.iter().filter(|lost| !lost.is_lossless));
    let loss = match &lossy[..] {
        [] => "No committed record is lost",
        _ if lossy.iter().all(|lost| is_coordinator(lost)) => {
            "The latest commits of consumer groups and transactions may be lost permanently"
        }
        _ => "Records acknowledged from the offsets shown above on will be lost permanently",
    };
    format!(
        "{loss}, and the replicas on the brokers listed as lost are never used again. Make sure \
         that those which are down stay off meanwhile. Recover {}?",
        counted(lost.len() as u64, "partition")
    )
}

fn table(lost: &[OfflinePartition]) -> String {
    if lost.is_empty() {
        return String::new();
    }
    let mut table = Table::new([
        "TOPIC",
        "PARTITION",
        "REPLICAS",
        "LOST",
        "BEGINS WITH",
        "HOLDS",
        "LOST FROM OFFSET",
    ]);
    for partition in lost {
        let survivor = partition.survivor.as_ref();
        let (without, from) = match partition.repairable.is_empty() {
            true => ("nothing", "0"),
            false => ("a repair", ""),
        };
        table.row([
            &partition.topic as &dyn std::fmt::Display,
            &partition.partition,
            &numbers(&partition.replicas),
            &numbers(&partition.lost),
            &survivor.map_or(without.to_owned(), |at| format!("broker {}", at.broker)),
            &survivor.map_or(String::new(), |at| match is_coordinator(partition) {
                true if is_unread(partition) => "not known".to_owned(),
                true => counted(u64::from(partition.group_count), "group"),
                false => format!("{}..{}", at.log_start_offset, at.log_end_offset),
            }),
            &survivor.map_or(from.to_owned(), |at| match is_coordinator(partition) {
                _ if partition.is_lossless => "nothing".to_owned(),
                true => String::new(),
                false => lost_from(at),
            }),
        ]);
    }
    table.to_string()
}

/// The offset from which acknowledged records are lost, and the one from which they may be.
fn lost_from(survivor: &RemainingReplica) -> String {
    let (end, committed) = (survivor.log_end_offset, survivor.high_watermark);
    match committed < end {
        true => format!("{end}, perhaps {committed}"),
        false => end.to_string(),
    }
}

/// Whether the partition stores the committed offsets of consumer groups.
fn is_coordinator(partition: &OfflinePartition) -> bool {
    partition.topic == GROUPS_TOPIC
}

/// Whether the kept replica does not run, so that its groups are not known.
fn is_unread(partition: &OfflinePartition) -> bool {
    partition.is_stopped || partition.failure.is_some()
}

fn numbers(brokers: &[u32]) -> String {
    let brokers: Vec<String> = brokers.iter().map(u32::to_string).collect();
    brokers.join(",")
}

/// The first of `count` things, and how many more there are.
fn some_of(known: &[String], count: usize, separator: &str) -> String {
    let shown = &known[..known.len().min(MOST_SHOWN)];
    match count.saturating_sub(shown.len()) {
        0 => shown.join(separator),
        more => format!("{}{separator}and {more} more", shown.join(separator)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_that_the_survivor_does_not_know_as_committed_are_perhaps_lost() {
        let shown = [1000, 980].map(|high_watermark| {
            lost_from(&RemainingReplica {
                broker: 3,
                log_start_offset: 0,
                log_end_offset: 1000,
                high_watermark,
            })
        });
        assert_eq!(shown, ["1000", "1000, perhaps 980"]);
    }
}
