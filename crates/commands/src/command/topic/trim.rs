//! `highwater topic trim`

use std::collections::HashMap;

use clap::Args;
use highwater_client::{Admin, Isolation, Offset};
use highwater_terminal::{Table, counted, parse_partition};
use jiff::Timestamp;
use serde::Serialize;

use super::selection::Selection;
use crate::bulk;
use crate::confirm::Consent;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;
use crate::offset_spec::{self, Doubt, OffsetSpec};
use crate::ownership::Ownership;
use crate::positions::{self, Position};

/// The error heading if the whole command fails.
const WHAT: &str = "cannot trim topics";
/// The error heading if the other partitions are trimmed all the same.
const WHAT_OF_ONE: &str = "cannot trim a partition";

/// Options of `highwater topic trim`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Delete all records but keep the topic
  highwater topic trim flights --before end
  # Delete records older than a week
  highwater topic trim flights --before @-7d
  # Delete the offsets below 1000 in partition 3
  highwater topic trim flights --before 1000 -p 3
  # Keep the last 1000 records of each partition
  highwater topic trim flights --before=-1000")]
pub(crate) struct Options {
    #[command(flatten)]
    selection: Selection,

    /// First offset to keep, in each partition: end (delete all), N, +N (after the start), -N
    /// (before the end) or @TIME
    #[arg(
        short = 'o',
        long = "before",
        visible_alias = "offset",
        value_name = "OFFSET",
        allow_hyphen_values = true
    )]
    #[arg(value_parser = OffsetSpec::parse_option)]
    #[arg(add = offset_spec::completer())]
    offset: OffsetSpec,

    /// Partitions to trim, separated by commas [default: all]
    #[arg(short, long, value_name = "LIST", value_delimiter = ',', value_parser = parse_partition)]
    partitions: Vec<u32>,

    /// Show what would be deleted without deleting it
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    consent: Consent,

    #[command(flatten)]
    ownership: Ownership,
}

/// A trimmed partition, as JSON.
#[derive(Debug, Serialize)]
struct Trimmed {
    topic: String,
    partition: u32,
    from: u64,
    to: u64,
    #[serde(skip)]
    losses: highwater_client::Losses,
}

impl Trimmed {
    fn records(&self) -> u64 {
        self.losses.records_in(self.from..self.to)
    }
}

/// Trims the partitions, each independently.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    note_doubt(options.offset, context);
    let admin = options.ownership.admin(&context.connect(WHAT).await?);
    let mut plan = Vec::new();
    for name in options.selection.names(&admin).await? {
        let what = format!("cannot trim topic \"{name}\"");
        match find(&admin, &what, &name, &options).await {
            Ok(found) => plan.extend(planned(&name, &found, context)),
            Err(failure) => context.report(&failure),
        }
    }
    let records: u64 = plan.iter().map(Trimmed::records).sum();
    let before = options.offset.time_text();
    let before = before.map_or(String::new(), |time| format!(" before {time}"));
    let partitions = counted(plan.len() as u64, "partition");
    let deed = format!(
        "delete {}{before} of {partitions}",
        counted(records, "record")
    );
    if records > 0 && !options.dry_run {
        options.consent.ask_of_cluster(context, WHAT, &deed)?;
    } else if !plan.is_empty() {
        context.note(&format!("at {}: {deed}", context.cluster()));
    }
    if options.dry_run {
        context.note("dry run: nothing was deleted");
        return context.answer(|| text(&plan), || &plan);
    }
    let trimmed = trim(&admin, plan, context).await?;
    context.answer(|| text(&trimmed), || &trimmed)
}

/// Shows how a time was parsed, if it may delete nothing or everything by mistake.
fn note_doubt(offset: OffsetSpec, context: &CommandContext) {
    let (Some(doubt), Some(time)) = (offset.doubt(Timestamp::now()), offset.time_text()) else {
        return;
    };
    context.note(&match doubt {
        Doubt::Early => format!(
            "{time} is before there were records: a number of seconds has 10 digits, one of \
             milliseconds 13; a day is @2026-12-18"
        ),
        Doubt::Future => format!("{time} is in the future: all records are older"),
    });
}

/// Where to trim each partition, and whether an open transaction begins at its end.
async fn find(
    admin: &Admin,
    what: &str,
    topic: &str,
    options: &Options,
) -> Result<Vec<(Position, bool)>, Failure> {
    // These come first, so that they lie beyond the stable ends only if a transaction is open.
    let uncommitted = admin.isolation(Isolation::Uncommitted);
    let wanted = &options.partitions;
    let ends = positions::find(&uncommitted, what, topic, wanted, OffsetSpec::End).await?;
    let found = positions::find(admin, what, topic, wanted, options.offset).await?;
    let ends: HashMap<_, _> = ends.iter().map(|end| (end.partition, end.offset)).collect();
    let with_flag = |one: Position| {
        let end = ends.get(&one.partition);
        let is_open = end.is_some_and(|end| *end > one.held.end);
        (one, is_open)
    };
    Ok(found.into_iter().map(with_flag).collect())
}

/// What is to be done in each partition of `topic`. Offsets beyond the end are reported: nothing
/// can be kept from there.
fn planned(topic: &str, found: &[(Position, bool)], context: &CommandContext) -> Vec<Trimmed> {
    let mut planned = Vec::new();
    for (position, is_open) in found {
        let Position {
            partition,
            held,
            offset,
            losses,
        } = position;
        if *is_open && *offset >= held.end {
            let why = format!(
                "{topic}/{partition}: a transaction is open at offset {}, and the records from \
                 there on stay",
                held.end
            );
            if *offset > held.end {
                let remedy = "try again when it has ended; see: highwater transaction list";
                context.report(&Failure::new(WHAT_OF_ONE, why).remedy(remedy));
                continue;
            }
            context.note(&why);
        }
        if *offset > held.end {
            let why = format!(
                "{topic}/{partition}: offset {offset} does not exist yet; the next offset is {}",
                held.end
            );
            let remedy =
                format!("to empty it: highwater topic trim {topic} -p {partition} --before end");
            context.report(&Failure::new(WHAT_OF_ONE, why).remedy(remedy));
            continue;
        }
        planned.push(Trimmed {
            topic: topic.into(),
            partition: *partition,
            from: held.start,
            to: (*offset).max(held.start),
            losses: losses.clone(),
        });
    }
    planned
}

async fn trim(
    admin: &Admin,
    plan: Vec<Trimmed>,
    context: &CommandContext,
) -> Result<Vec<Trimmed>, Failure> {
    let request = async |planned: &Trimmed| {
        let before = Some(Offset(planned.to));
        (admin.trim_partition(&planned.topic, planned.partition, before)).await
    };
    let starts = bulk::change(context, &plan, "partitions trimmed", request).await?;
    let mut trimmed = Vec::new();
    for (planned, start) in plan.into_iter().zip(starts) {
        match start {
            Ok(Offset(to)) => trimmed.push(Trimmed { to, ..planned }),
            Err(error) => {
                let what = format!("cannot trim topic \"{}\"", planned.topic);
                context.report(&explain(what, &error));
            }
        }
    }
    Ok(trimmed)
}

fn text(trimmed: &[Trimmed]) -> String {
    if trimmed.is_empty() {
        return String::new();
    }
    let mut table = Table::new(["TOPIC", "PARTITION", "FROM", "TO", "RECORDS"]);
    for partition in trimmed {
        table.row([
            &partition.topic,
            &partition.partition,
            &partition.from,
            &partition.to,
            &partition.records(),
        ]);
    }
    table.to_string()
}
