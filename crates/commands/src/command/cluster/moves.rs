//! `highwater cluster move` and `highwater cluster moves`

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use highwater_client::{
    Admin, BrokerDescription, Moves, OngoingMove, PartitionPlacement, PlannedMove,
};
use highwater_controller::{BrokerId, Racks};
use highwater_terminal::{Progress, Table, counted, parse_partition};
use serde::Serialize;

use super::room::note_full_disks;
use crate::context::{CommandContext, explain_topic, tell};
use crate::explain::explain;
use crate::failure::Failure;
use crate::topic_names;
use crate::view::View;

/// The polling interval while waiting for moves.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);

/// Options of `highwater cluster move`.
#[derive(Debug, Args)]
#[command(after_help = "\
Follow the progress with `highwater cluster moves`, or cancel with `highwater cluster cancel`.

Examples:
  # Put partition 3 on brokers 1, 2 and 4, with 1 as its preferred leader
  highwater cluster move flights 3 --to 1,2,4
  # Prefer broker 4 as the leader, and wait for the reassignment
  highwater cluster move flights 3 --to 4,1,2 --wait")]
pub(crate) struct Options {
    /// Name of the topic
    #[arg(value_name = "TOPIC", add = topic_names::completer())]
    topic: String,

    /// Number of the partition
    #[arg(value_name = "PARTITION", value_parser = parse_partition)]
    partition: u32,

    /// Ids of the new brokers, one for each replica, separated by commas; the first is the
    /// preferred leader
    #[arg(long, value_name = "BROKERS", value_delimiter = ',', required = true)]
    to: Vec<u32>,

    /// Check whether the reassignment is possible without starting it
    #[arg(long)]
    dry_run: bool,

    /// Wait until the reassignment is complete
    #[arg(long)]
    wait: bool,
}

/// A move that begins or is undone, as JSON.
#[derive(Debug, Serialize)]
pub(super) struct Planned {
    pub(super) topic: String,
    pub(super) partition: u32,
    from: Vec<u32>,
    to: Vec<u32>,
}

impl From<PlannedMove> for Planned {
    fn from(planned: PlannedMove) -> Self {
        Self {
            topic: planned.topic,
            partition: planned.partition,
            from: planned.from,
            to: planned.to,
        }
    }
}

/// Moves a partition.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let Options {
        topic,
        partition,
        to,
        dry_run,
        wait: waits,
    } = options;
    let what = format!("cannot move partition {partition} of topic \"{topic}\"");
    let admin = context.connect(&what).await?.admin();
    let mut moves = Moves::new().partition(&topic, partition, &to);
    if dry_run {
        moves = moves.validate_only();
    }
    let planned = match admin.reassign(moves).await {
        Ok(planned) => planned,
        Err(error) => return Err(explain_topic(&admin, what, &topic, &error).await),
    };
    note_full_disks(&admin, context, &planned).await;
    let planned: Vec<_> = planned.into_iter().map(Planned::from).collect();
    note_rack_risks(&admin, context, &planned).await;
    if dry_run {
        context.note("dry run: nothing was changed");
    } else if planned.is_empty() {
        context.note("nothing to change: the partition is already on these brokers");
    } else if waits {
        wait(&admin, &what, &planned, Planned::is).await?;
        let has_arrived = |it: &PartitionPlacement| {
            it.partition != partition || to.iter().all(|broker| it.replicas.contains(broker))
        };
        check_arrived(&admin, &what, &topic, has_arrived).await?;
    }
    context.answer(|| planned_table(&planned), || &planned)
}

impl Planned {
    /// Whether a move that is under way is this one.
    pub(super) fn is(&self, moving: &OngoingMove) -> bool {
        (&self.topic, self.partition) == (&moving.topic, moving.partition)
    }
}

/// Warns of moves after which a partition no longer survives the loss of any one rack.
pub(super) async fn note_rack_risks(admin: &Admin, context: &CommandContext, moves: &[Planned]) {
    let Some(any) = moves.first() else {
        return;
    };
    let brokers = brokers(admin, &any.topic).await;
    let racks = Racks::new(
        brokers
            .iter()
            .map(|it| (BrokerId(it.id), it.rack.as_deref(), true)),
    );
    let survives =
        |on: &[u32]| racks.survives_any_loss(&Vec::from_iter(on.iter().copied().map(BrokerId)));
    let mut worse = moves
        .iter()
        .filter(|it| it.to.len() >= it.from.len() && survives(&it.from) && !survives(&it.to));
    if let Some(first) = worse.next() {
        context.note(&format!(
            "warning: this leaves {} with most replicas in one rack, such as {}-{}: the loss of \
             that rack stops them",
            counted(1 + worse.count() as u64, "partition"),
            first.topic,
            first.partition
        ));
    }
}

/// Moves that begin or are undone, for people.
pub(super) fn planned_table(planned: &[Planned]) -> String {
    if planned.is_empty() {
        return String::new();
    }
    let mut table = Table::new(["TOPIC", "PARTITION", "FROM", "TO"]);
    for planned in planned {
        table.row([
            &planned.topic,
            &planned.partition,
            &joined(&planned.from),
            &joined(&planned.to),
        ]);
    }
    table.to_string()
}

/// Waits until no ongoing move matches one of `awaited`, according to `is`.
pub(crate) async fn wait<T>(
    admin: &Admin,
    what: &str,
    awaited: &[T],
    is: impl Fn(&T, &OngoingMove) -> bool,
) -> Result<(), Failure> {
    let (progress, mut named) = (Progress::open_ended(), BTreeSet::new());
    loop {
        let moves = admin.reassignments(None).await;
        let mut moves = moves.map_err(|error| explain(what, &error))?;
        moves.retain(|moving| awaited.iter().any(|one| is(one, moving)));
        if moves.is_empty() {
            progress.finish();
            return Ok(());
        }
        for broker in brokers(admin, &moves[0].topic).await {
            let is_needed = || moves.iter().any(|it| it.to.contains(&broker.id));
            if !broker.is_up && is_needed() && named.insert(broker.id) {
                tell(&format!(
                    "waiting for broker {}, which is down\n",
                    broker.id
                ));
            }
        }
        progress.draw(summary(&moves));
        tokio::time::sleep(LOOK_INTERVAL).await;
    }
}

/// Checks that the moves of a topic, which have ended, were not undone.
pub(crate) async fn check_arrived(
    admin: &Admin,
    what: &str,
    topic: &str,
    has_arrived: impl Fn(&PartitionPlacement) -> bool,
) -> Result<(), Failure> {
    let topology = admin.linearizable_topology(&[topic.to_owned()]).await;
    let topics = topology.map_err(|error| explain(what, &error))?.topics;
    let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
    let Some(undone) = partitions.find(|partition| !has_arrived(partition)) else {
        return Ok(());
    };
    let why = format!(
        "the move of {topic}-{} was undone, and its brokers are {}",
        undone.partition,
        joined(&undone.replicas)
    );
    Err(Failure::new(what, why).remedy(
        "it was cancelled, or a broker or replica that it needed has failed: see highwater cluster \
         health, and repeat the command",
    ))
}

/// The brokers, if one answers. Naming any `topic` keeps all others out of the answer.
async fn brokers(admin: &Admin, topic: &str) -> Vec<BrokerDescription> {
    let topology = admin.topology(&[topic.to_owned()]).await;
    topology.unwrap_or_default().brokers
}

/// The progress of moves, in one line.
pub(super) fn summary(moves: &[OngoingMove]) -> String {
    let known = moves.iter().filter_map(|moving| moving.progress);
    let (copied, entries) = known.fold((0, 0), |(copied, entries), progress| {
        (copied + progress.entries_copied, entries + progress.entries)
    });
    let partitions = match moves.len() {
        1 => "1 partition".to_owned(),
        count => format!("{count} partitions"),
    };
    format!("{partitions} moving, {copied} of {entries} entries copied")
}

/// Lists the moves in progress.
pub(crate) async fn list(context: &CommandContext) -> Result<(), Failure> {
    const WHAT: &str = "cannot list the moves";
    let admin = context.connect(WHAT).await?.admin();
    let moves = View::new(&admin, context).moves(None).await;
    let moves = moves.map_err(|error| explain(WHAT, &error))?;
    if moves.is_empty() {
        context.note("no partition is being moved");
    }
    context.answer(|| moving_table(&moves), || &moves)
}

/// Moves that are under way, for people.
pub(crate) fn moving_table(moves: &[OngoingMove]) -> String {
    if moves.is_empty() {
        return String::new();
    }
    let mut table = Table::new([
        "TOPIC",
        "PARTITION",
        "FROM",
        "TO",
        "ADDING",
        "REMOVING",
        "COPIED",
        "STATE",
    ]);
    for moving in moves {
        let copied = match moving.progress {
            Some(progress) => format!("{}/{}", progress.entries_copied, progress.entries),
            None => String::new(),
        };
        table.row([
            &moving.topic,
            &moving.partition,
            &joined(&moving.from),
            &joined(&moving.to),
            &joined(&moving.adding),
            &joined(&moving.removing),
            &copied,
            &if moving.is_cancelled {
                "being undone"
            } else {
                "moving"
            },
        ]);
    }
    table.to_string()
}

/// Numbers of brokers in one cell.
fn joined(brokers: &[u32]) -> String {
    let brokers: Vec<String> = brokers.iter().map(u32::to_string).collect();
    brokers.join(",")
}
