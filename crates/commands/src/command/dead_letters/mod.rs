//! `highwater queue dead`: the records that a share group has given up.
//!
//! Its queues keep them, unless it names a dead-letter topic. A group that has changed from one way
//! to the other can have both kinds.

mod letter;
mod list;
pub(crate) mod originals;
mod replay;

use clap::{Args, ValueEnum};
use futures::future::LocalBoxFuture;
use highwater_client::{Admin, Client, QueueDescription, Reason};
use highwater_terminal::counted;
use highwater_topic::config_keys::group::DEAD_LETTER_TOPIC;
use serde_json::json;

use crate::confirm::Consent;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;
use crate::group_names;

/// The topic config that lets a topic take dead letters.
pub(crate) const ENABLE_CONFIG: &str = "errors.deadletterqueue.group.enable";

/// Options of `highwater queue dead`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # List the dead letters of the group mail
  highwater queue dead mail
  # Deliver them again
  highwater queue dead mail --replay")]
pub struct Options {
    /// Id of the share group
    #[arg(value_name = "GROUP", add = group_names::completer())]
    group: String,

    /// Show only the most recent N dead letters
    #[arg(short = 'n', long, value_name = "N", default_value_t = 100)]
    count: usize,

    /// Deliver the dead letters to the group again. Records from a dead-letter topic are appended
    /// once to their original partition, where other groups also see them
    #[arg(long, conflicts_with = "count")]
    replay: bool,

    /// Discard the dead letters that the group's queues keep, so that retention can delete them
    #[arg(long, conflicts_with_all = ["count", "replay"])]
    discard: bool,

    /// Skip dead letters from partitions in which the group has no queue. Later replays do not send
    /// them either
    #[arg(long, requires = "replay")]
    skip_orphans: bool,

    /// What to do with a record in the dead-letter topic that cannot be compared with its original
    /// [default: stop at that record]
    #[arg(long, value_name = "ACTION", requires = "replay")]
    unverified: Option<Unverified>,

    #[command(flatten)]
    consent: Consent,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Unverified {
    /// Replay the record, trusting everyone who may write to the dead-letter topic
    Send,
    /// Skip the record; later replays do not send it either
    Skip,
}

/// Where the dead letters of a group are.
struct Places {
    topic: Option<String>,
    /// The queues that keep some, or have some that wait for room.
    queues: Vec<Keeper>,
}

struct Keeper {
    topic: String,
    partition: u32,
    count: u64,
}

/// Runs the command. Boxed, so that it is compiled in this crate.
pub fn run(options: Options, context: &CommandContext) -> LocalBoxFuture<'_, Result<(), Failure>> {
    Box::pin(async move {
        let group = &options.group;
        let verb = match (options.replay, options.discard) {
            (true, _) => "replay",
            (_, true) => "discard",
            _ => "read",
        };
        let what = format!("cannot {verb} the dead letters of group \"{group}\"");
        let client = context.connect(&what).await?;
        let places = find(&client.admin(), group, &what, context).await?;
        if options.replay {
            replay::run(&client, &options, &places, &what, context).await
        } else if options.discard {
            discard(&client, &options, &places, &what, context).await
        } else {
            list::run(&client, &options, &places, &what, context).await
        }
    })
}

fn creation_of(topic: &str) -> String {
    format!("highwater topic create {topic} -c {ENABLE_CONFIG}=true")
}

async fn find(
    admin: &Admin,
    group: &str,
    what: &str,
    context: &CommandContext,
) -> Result<Places, Failure> {
    let configs = match admin.group_configs(group).await {
        Ok(configs) => configs,
        // The permissions of a worker are enough for the dead letters that queues keep.
        Err(error) if error.reason() == Reason::GroupAuthorizationFailed => {
            context.note("without describe-configs on the group, a dead-letter topic is left out");
            Vec::new()
        }
        Err(error) => return Err(explain(what, &error)),
    };
    let is_configured = configs.iter().any(|config| config.is_set);
    let topic = (configs.into_iter())
        .find(|config| config.name == DEAD_LETTER_TOPIC && !config.value.is_empty())
        .map(|config| config.value);
    let described = match admin.describe_queues(group).await {
        Ok(described) => described,
        Err(error) => match error.reason() {
            Reason::GroupIdNotFound if is_configured => Vec::new(),
            Reason::GroupAuthorizationFailed if topic.is_some() => Vec::new(),
            Reason::GroupIdNotFound => {
                return Err(Failure::new(what, "there is no such share group")
                    .because(&error)
                    .remedy("see which there are: highwater group list"));
            }
            _ => return Err(explain(what, &error)),
        },
    };
    let mut queues = Vec::new();
    for queue in described {
        queues.extend(keeper(queue, topic.is_some(), what, context));
    }
    Ok(Places { topic, queues })
}

/// A queue whose leader does not answer makes the command fail, after it has handled the others.
fn keeper(
    queue: QueueDescription,
    has_topic: bool,
    what: &str,
    context: &CommandContext,
) -> Option<Keeper> {
    let state = queue.state.unwrap_or_else(|error| {
        let what = format!("{what} in {}/{}", queue.topic, queue.partition);
        context.report(&explain(what, &error));
        None
    })?;
    let count = state.dead_letters + if has_topic { 0 } else { state.dead };
    (count > 0).then_some(Keeper {
        topic: queue.topic,
        partition: queue.partition,
        count,
    })
}

async fn discard(
    client: &Client,
    options: &Options,
    places: &Places,
    what: &str,
    context: &CommandContext,
) -> Result<(), Failure> {
    let group = &options.group;
    if let Some(topic) = &places.topic {
        context.note(&format!(
            "the records of the dead-letter topic \"{topic}\" stay until its retention or a trim \
             deletes them"
        ));
    }
    let admin = client.admin();
    // Listing needs the same permissions, so a refusal comes before anything is discarded.
    for queue in &places.queues {
        let listing = admin.dead_letters(group, &queue.topic, queue.partition, 1);
        listing.await.map_err(|error| explain(what, &error))?;
    }
    if !places.queues.is_empty() {
        let kept = counted(places.queues.iter().map(|it| it.count).sum(), "dead letter");
        let deed = format!("discard {kept} of group \"{group}\"");
        options.consent.ask_of_cluster(context, what, &deed)?;
    }
    let mut discarded = 0;
    for queue in &places.queues {
        let discarding = admin.discard_dead_letters(group, &queue.topic, queue.partition, ..);
        match discarding.await {
            Ok(count) => discarded += count,
            Err(error) => {
                let done = counted(discarded, "dead letter");
                context.note(&format!("discarded {done} before the failure"));
                return Err(explain(what, &error));
            }
        }
    }
    context.answer(
        || format!("discarded {}\n", counted(discarded, "dead letter")),
        || json!({ "discarded": discarded }),
    )
}
