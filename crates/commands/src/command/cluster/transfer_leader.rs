//! `highwater cluster transfer-leader`

use clap::Args;
use highwater_terminal::parse_partition;
use serde::Serialize;

use crate::context::{CommandContext, explain_topic};
use crate::failure::Failure;
use crate::topic_names;

/// Options of `highwater cluster transfer-leader`.
#[derive(Debug, Args)]
#[command(after_help = "\
Leadership returns to the preferred leader after a while. To change the preferred leader, run \
`highwater cluster move` with the same brokers in a different order.

Examples:
  highwater cluster transfer-leader flights 3 --to 2")]
pub(crate) struct Options {
    /// Name of the topic
    #[arg(value_name = "TOPIC", add = topic_names::completer())]
    topic: String,

    /// Number of the partition
    #[arg(value_name = "PARTITION", value_parser = parse_partition)]
    partition: u32,

    /// Id of the new leader, whose replica must be in sync [default: the most up-to-date replica]
    #[arg(long, value_name = "BROKER")]
    to: Option<u32>,
}

/// What was handed over, as JSON.
#[derive(Debug, Serialize)]
struct Transferred {
    topic: String,
    partition: u32,
    to: Option<u32>,
}

/// Transfers a partition's leadership.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let Options {
        topic,
        partition,
        to,
    } = options;
    let what = format!("cannot transfer partition {partition} of topic \"{topic}\"");
    let admin = context.connect(&what).await?.admin();
    if let Err(error) = admin.transfer_leader(&topic, partition, to).await {
        return Err(explain_topic(&admin, what, &topic, &error).await);
    }
    let transferred = Transferred {
        topic,
        partition,
        to,
    };
    context.answer(String::new, || &transferred)
}
