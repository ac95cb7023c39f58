//! `highwater topic`: create, list, describe, explain, alter, delete, add-partitions, trim.

mod add_partitions;
mod alter;
mod compaction;
mod create;
mod delete;
mod describe;
mod explain;
mod list;
mod selection;
mod trim;

use clap::Subcommand;
use highwater_client::{Admin, Error, Reason};

use crate::context::{CommandContext, known_topics};
use crate::explain::missing_topic;
use crate::failure::Failure;

/// The commands about topics.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create topics
    Create(create::Options),
    /// List topics
    List(list::Options),
    /// Show topics with their configuration, offsets and sizes
    Describe(describe::Options),
    /// Explain for each partition why it does or does not accept records
    Explain(explain::Options),
    /// Change the configuration or replication factor of topics
    Alter(alter::Options),
    /// Delete topics and all their records
    Delete(delete::Options),
    /// Add partitions to topics
    AddPartitions(add_partitions::Options),
    /// Delete the oldest records of a topic
    Trim(trim::Options),
}

/// Runs a command about topics.
pub(crate) async fn run(command: Command, context: &CommandContext) -> Result<(), Failure> {
    match command {
        Command::Create(options) => create::run(options, context).await,
        Command::List(options) => list::run(options, context).await,
        Command::Describe(options) => describe::run(options, context).await,
        Command::Explain(options) => explain::run(options, context).await,
        Command::Alter(options) => alter::run(options, context).await,
        Command::Delete(options) => delete::run(options, context).await,
        Command::AddPartitions(options) => add_partitions::run(options, context).await,
        Command::Trim(options) => trim::run(options, context).await,
    }
}

/// Near names are looked for after so many failures at most: each search reads all topics.
const SUGGESTIONS_MAX: usize = 10;

/// Returns the answers that succeeded, and reports the others as failures to `verb` their topic.
async fn report_failures<T>(
    admin: &Admin,
    context: &CommandContext,
    verb: &str,
    answers: impl IntoIterator<Item = (&String, Result<T, Error>)>,
) -> Vec<T> {
    let (mut succeeded, mut missing) = (Vec::new(), 0);
    for (name, answer) in answers {
        let what = format!("cannot {verb} topic \"{name}\"");
        match answer {
            Ok(answer) => succeeded.push(answer),
            Err(error) if error.reason() == Reason::UnknownTopicOrPartition => {
                missing += 1;
                let known = match missing <= SUGGESTIONS_MAX {
                    true => known_topics(admin).await,
                    false => Vec::new(),
                };
                let known = known.iter().map(String::as_str);
                context.report(&missing_topic(
                    what,
                    name,
                    known,
                    "to list the topics: highwater topic list",
                ));
            }
            Err(error) => context.report(&crate::explain::explain(what, &error)),
        }
    }
    succeeded
}
