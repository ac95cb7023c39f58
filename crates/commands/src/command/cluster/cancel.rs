//! `highwater cluster cancel`

use clap::Args;
use highwater_client::question::stuck;
use highwater_terminal::parse_partition;

use super::moves::{Planned, planned_table, wait};
use super::survey::elections;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;
use crate::topic_names;

/// Options of `highwater cluster cancel`.
#[derive(Debug, Args)]
#[command(after_help = "\
A reassignment that is almost complete is finished instead of cancelled.

Examples:
  # Cancel the reassignment of one partition, of one topic, or of all topics
  highwater cluster cancel flights 3
  highwater cluster cancel flights
  highwater cluster cancel --all
  # Cancel the decommissioning of broker 2
  highwater cluster cancel --broker 2")]
pub(crate) struct Options {
    /// Name of the topic
    #[arg(value_name = "TOPIC", add = topic_names::completer())]
    #[arg(required_unless_present_any = ["all", "broker"], conflicts_with_all = ["all", "broker"])]
    topic: Option<String>,

    /// Number of the partition [default: all partitions of the topic]
    #[arg(value_name = "PARTITION", value_parser = parse_partition)]
    partition: Option<u32>,

    /// Cancel every reassignment in progress
    #[arg(long, conflicts_with = "broker")]
    all: bool,

    /// Cancel the decommissioning of this broker
    #[arg(long, value_name = "BROKER")]
    broker: Option<u32>,

    /// Wait until the cancellation is complete
    #[arg(long)]
    wait: bool,
}

/// Undoes moves.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    const WHAT: &str = "cannot cancel";
    let admin = context.connect(WHAT).await?.admin();
    // Asked first: brokers apply the cancellation one by one, and their answers disagree meanwhile.
    let elections = elections(&admin).await;
    let undone = match options.broker {
        Some(broker) => admin.recommission_broker(broker).await,
        None => {
            let topic = options.topic.as_deref();
            admin.cancel_reassignments(topic, options.partition).await
        }
    };
    let undone = undone.map_err(|error| explain(WHAT, &error))?;
    let undone: Vec<_> = undone.into_iter().map(Planned::from).collect();
    // Only a partition's leader can undo its move.
    let mut is_stuck = false;
    for (place, why) in stuck(&elections) {
        if undone.iter().any(|one| place.is(&one.topic, one.partition)) {
            let (topic, index) = (&place.topic, place.partition);
            let what =
                format!("the move of {topic}-{index} is cancelled, but cannot be undone yet");
            let remedy = "if you cancelled it to repair its only replica, go on with the repair";
            context.report(&Failure::new(what, why).remedy(remedy));
            is_stuck = true;
        }
    }
    if options.wait && !is_stuck {
        wait(&admin, WHAT, &undone, Planned::is).await?;
    }
    context.answer(|| planned_table(&undone), || &undone)
}
