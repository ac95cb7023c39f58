//! `highwater group seek`

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use clap::Args;
use highwater_client::{Admin, Error, GroupKind, Isolation, Offset, OffsetCommit, TopicPartition};
use highwater_proto::CollectTree as _;
use highwater_streams_plan::progress;
use highwater_terminal::{Table, counted, parse_partition};
use jiff::Timestamp;
use serde::Serialize;

use super::app_guard::AppGuard;
use super::kind::{kind_of, note_members};
use super::offsets_file;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;
use crate::group_names;
use crate::offset_spec::{self, OffsetSpec};
use crate::positions::{self, Position};
use crate::text_file;
use crate::topic_names;

/// The maximum size of an offsets file in bytes: enough for the JSON of 100,000 partitions.
const FILE_BYTES_MAX: u64 = 32 * 1024 * 1024;

/// Options of `highwater group seek`.
#[derive(Debug, Args)]
#[command(after_help = "\
Stop the members of the group first. Seeking a share group resets the locks, delivery counts and \
totals of its queues.

The file for --to-file has one line `TOPIC PARTITION OFFSET` for each partition, or is the JSON \
output of `group describe` or `group seek`.

Examples:
  # Read everything again
  highwater group seek billing --to start
  # Show the offsets of one hour ago without setting them
  highwater group seek billing --to @-1h --dry-run
  # Read the last 100 records of each partition again
  highwater group seek billing --to=-100 --topics orders
  # Create a share group that receives only new records
  highwater group seek mail --queue --to end --topics mails
  # Save the offsets, and return to them later
  highwater group describe billing --format json > offsets.json
  highwater group seek billing --to-file offsets.json")]
pub(crate) struct Options {
    /// Id of the group
    #[arg(value_name = "GROUP", add = group_names::completer())]
    group: String,

    /// Where to resume in each partition: start, end, N, +N (after the start), -N (before the end)
    /// or @TIME
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true)]
    #[arg(value_parser = OffsetSpec::parse_option)]
    #[arg(add = offset_spec::completer())]
    #[arg(required_unless_present = "to_file", conflicts_with = "to_file")]
    to: Option<OffsetSpec>,

    /// Read the partitions and their new offsets from this file; - for stdin
    #[arg(long, value_name = "FILE")]
    to_file: Option<PathBuf>,

    /// Topics, separated by commas [default: the topics with committed offsets or queues, or the
    /// topics in the file]
    #[arg(long, value_name = "LIST", value_delimiter = ',', add = topic_names::completer())]
    topics: Vec<String>,

    /// Change only these partitions of each topic, separated by commas [default: all]
    #[arg(short, long, value_name = "LIST", value_delimiter = ',', value_parser = parse_partition)]
    #[arg(conflicts_with = "to_file")]
    partitions: Vec<u32>,

    /// Create a share group if the group does not exist
    #[arg(long)]
    queue: bool,

    /// Show the new offsets without setting them
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    app_guard: AppGuard,
}

/// A committed offset or the start of a queue that is set, as JSON.
#[derive(Debug, Serialize)]
struct Sought {
    topic: String,
    partition: u32,
    from: Option<u64>,
    to: u64,
    /// The offsets that the partition holds and the group will not read.
    skipped: u64,
    #[serde(skip)]
    log_start: u64,
    #[serde(skip)]
    losses: highwater_client::Losses,
}

impl Sought {
    /// Plans the offset nearest to `position` that the partition holds.
    fn new(topic: &str, position: Position, context: &CommandContext) -> Self {
        Self {
            topic: topic.to_owned(),
            partition: position.partition,
            from: None,
            to: nearest(topic, &position, context),
            skipped: 0,
            log_start: position.held.start,
            losses: position.losses,
        }
    }

    fn set_from(&mut self, from: Option<u64>) {
        self.from = from;
        self.skipped = self.losses.records_in(self.first_unread()..self.to);
    }

    /// The first offset that the partition holds and the group has not read.
    fn first_unread(&self) -> u64 {
        self.from.unwrap_or(0).max(self.log_start)
    }
}

/// Sets committed offsets of a consumer group, or resets queues of a share group.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let what = format!("cannot seek group \"{}\"", options.group);
    let admin = context.connect(&what).await?.admin();
    let kind = kind_of(&admin, &options.group).await;
    let kind = kind.map_err(|error| explain(&what, &error))?;
    let plan = match (kind, options.queue) {
        (Some(GroupKind::Share), _) | (None, true) => {
            reset_queues(&admin, &what, &options, kind.is_some(), context).await?
        }
        (_, false) => set_offsets(&admin, &what, &options, context).await?,
        (Some(_), true) => {
            let why = "it is a consumer group, which has offsets instead of queues";
            let remedy = "leave out --queue, or use another id for the share group";
            return Err(Failure::new(what, why).remedy(remedy));
        }
    };
    note_target(&options, context);
    if options.dry_run {
        note_members(&admin, &options.group, context).await;
        context.note("dry run: nothing was changed");
    }
    context.answer(|| text(&plan), || &plan)
}

async fn set_offsets(
    admin: &Admin,
    what: &str,
    options: &Options,
    context: &CommandContext,
) -> Result<Vec<Sought>, Failure> {
    let failed = |error: Error| explain(what, &error);
    let committed = admin.commits(&options.group).await.map_err(failed)?;
    let known = committed
        .offsets
        .keys()
        .map(|place| &*place.topic)
        .collect_tree();
    let mut plan = plan(admin, what, options, (known, "committed offsets"), context).await?;
    let mut commits = Vec::new();
    for sought in &mut plan {
        let place = TopicPartition {
            topic: sought.topic.as_str().into(),
            partition: sought.partition,
        };
        let before = committed.offsets.get(&place);
        sought.set_from(before.map(|commit| commit.offset.0));
        commits.push(OffsetCommit {
            partition: place,
            offset: Offset(sought.to),
            metadata: progress::after_seek(before.map_or("", |commit| commit.metadata.as_str())),
        });
    }
    // Passing over deleted records only is how an app continues after retention.
    if plan.iter().any(|sought| sought.to != sought.first_unread()) {
        options.app_guard.check(what, &options.group, &committed)?;
    }
    if !options.dry_run {
        let set = admin.set_group_commits(&options.group, &commits).await;
        set.map_err(failed)?;
    }
    Ok(plan)
}

async fn reset_queues(
    admin: &Admin,
    what: &str,
    options: &Options,
    exists: bool,
    context: &CommandContext,
) -> Result<Vec<Sought>, Failure> {
    let failed = |error: Error| explain(what, &error);
    let mut states = BTreeMap::new();
    if exists {
        let queues = admin.describe_queues(&options.group).await;
        for queue in queues.map_err(failed)? {
            states.insert((queue.topic, queue.partition), queue.state.ok().flatten());
        }
    }
    let known = states
        .keys()
        .map(|(topic, _)| topic.as_str())
        .collect_tree();
    let mut plan = plan(admin, what, options, (known, "queues"), context).await?;
    let (mut starts, mut dead) = (Vec::new(), 0);
    for sought in &mut plan {
        let place = (sought.topic.clone(), sought.partition);
        let before = states.get(&place).and_then(Option::as_ref);
        sought.set_from(before.map(|state| state.start_offset));
        dead += before.map_or(0, |state| state.dead);
        starts.push((place.0, place.1, Offset(sought.to)));
    }
    if !options.dry_run {
        let reset = admin.reset_queues(&options.group, &starts).await;
        reset.map_err(failed)?;
    }
    if dead > 0 {
        let dead = counted(dead, "dead letter");
        context.note(&format!(
            "this forgets {dead} that could not be written yet"
        ));
    }
    Ok(plan)
}

/// Notes the group's cluster, and how the time was parsed.
fn note_target(options: &Options, context: &CommandContext) {
    let remark = options.to.and_then(|to| to.remark(Timestamp::now()));
    let place = remark.unwrap_or("as follows".to_owned());
    let (cluster, group) = (context.cluster(), &options.group);
    context.note(&format!("at {cluster}: group \"{group}\" resumes {place}"));
}

/// Plans the offsets that the options name. `known` are the topics in which the group has `things`.
async fn plan(
    admin: &Admin,
    what: &str,
    options: &Options,
    (known, things): (BTreeSet<&str>, &str),
    context: &CommandContext,
) -> Result<Vec<Sought>, Failure> {
    let plan = match (options.to, &options.to_file) {
        (Some(to), _) => plan_by_offset(admin, what, options, to, known, context).await?,
        (None, Some(file)) => plan_by_file(admin, what, options, file, context).await?,
        (None, None) => Vec::new(),
    };
    if plan.is_empty() {
        return Err(match &options.to_file {
            Some(_) => Failure::new(what, "none of the topics is in the file"),
            None => Failure::new(what, format!("the group has no {things}"))
                .remedy("name the topics: --topics LIST"),
        });
    }
    Ok(plan)
}

/// Plans offsets for the chosen partitions of the topics.
async fn plan_by_offset(
    admin: &Admin,
    what: &str,
    options: &Options,
    to: OffsetSpec,
    known: BTreeSet<&str>,
    context: &CommandContext,
) -> Result<Vec<Sought>, Failure> {
    let topics: BTreeSet<&str> = if options.topics.is_empty() {
        known
    } else {
        options.topics.iter().map(String::as_str).collect_tree()
    };
    let mut plan = Vec::new();
    for topic in topics {
        for position in positions::find(admin, what, topic, &options.partitions, to).await? {
            plan.push(Sought::new(topic, position, context));
        }
    }
    Ok(plan)
}

/// Plans offsets for the partitions that the file names, of the topics if some are named.
async fn plan_by_file(
    admin: &Admin,
    what: &str,
    options: &Options,
    file: &Path,
    context: &CommandContext,
) -> Result<Vec<Sought>, Failure> {
    let file = text_file::read(file, FILE_BYTES_MAX)?;
    let offsets = offsets_file::parse(&file.name, &file.text)?;
    let admin = &admin.isolation(Isolation::Uncommitted);
    let is_meant = |topic: &String| options.topics.is_empty() || options.topics.contains(topic);
    let mut plan = Vec::new();
    for (topic, offsets) in offsets.into_iter().filter(|(topic, _)| is_meant(topic)) {
        let partitions: Vec<u32> = offsets.keys().copied().collect();
        let found = positions::find(admin, what, &topic, &partitions, OffsetSpec::Start).await?;
        for position in found {
            let offset = offsets[&position.partition];
            plan.push(Sought::new(
                &topic,
                Position { offset, ..position },
                context,
            ));
        }
    }
    Ok(plan)
}

/// The nearest offset that the partition holds, with a note if that is not the one meant.
fn nearest(topic: &str, position: &Position, context: &CommandContext) -> u64 {
    let (partition, wanted, to) = (position.partition, position.offset, position.nearest_held());
    if to != wanted {
        let (start, end) = (position.held.start, position.held.end);
        context.note(&format!(
            "{topic}/{partition}: {wanted} is not between its start {start} and its end {end}: \
             {to} is the nearest"
        ));
    }
    to
}

fn text(plan: &[Sought]) -> String {
    let mut table = Table::new(["TOPIC", "PARTITION", "FROM", "TO"]);
    for sought in plan {
        let from = sought.from.map_or("-".to_owned(), |from| from.to_string());
        table.row([&sought.topic, &sought.partition, &from, &sought.to]);
    }
    table.to_string()
}
