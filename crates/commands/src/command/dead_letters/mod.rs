//! `highwater queue dead`: the records that a share group has given up.

mod letter;
mod list;
mod replay;

use clap::Args;
use futures::future::LocalBoxFuture;
use highwater_client::{Admin, Reason};
use highwater_topic::config_keys::group::DEAD_LETTER_TOPIC;

use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;
use crate::group_names;

/// The topic config that lets a topic take dead letters.
pub(crate) const ENABLE_CONFIG: &str = "errors.deadletterqueue.group.enable";

/// Options of `highwater queue dead`.
#[derive(Debug, Args)]
pub struct Options {
    /// Id of the share group
    #[arg(value_name = "GROUP", add = group_names::completer())]
    group: String,

    /// Show only this many, the most recent
    #[arg(short = 'n', long, value_name = "N", default_value_t = 100)]
    count: usize,

    /// Append each record to the partition that it came from, once. Other groups that read that
    /// topic see it again too
    #[arg(long, conflicts_with = "count")]
    replay: bool,

    /// Pass over the letters from partitions in which the group has no queue. No later replay sends
    /// them
    #[arg(long, requires = "replay")]
    skip_orphans: bool,
}

/// Runs the command. Boxed, so that it is compiled in this crate.
pub fn run(options: Options, context: &CommandContext) -> LocalBoxFuture<'_, Result<(), Failure>> {
    Box::pin(async move {
        let group = &options.group;
        let verb = if options.replay { "replay" } else { "read" };
        let what = format!("cannot {verb} the dead letters of group \"{group}\"");
        let client = context.connect(&what).await?;
        let topic = topic_of(&client.admin(), group, &what).await?;
        match options.replay {
            true => replay::run(&client, &options, &topic, &what, context).await,
            false => list::run(&client, &options, &topic, &what, context).await,
        }
    })
}

fn creation_of(topic: &str) -> String {
    format!("highwater topic create {topic} -c {ENABLE_CONFIG}=true")
}

async fn topic_of(admin: &Admin, group: &str, what: &str) -> Result<String, Failure> {
    let configs = admin.group_configs(group).await;
    let configs = configs.map_err(|error| explain(what, &error))?;
    if !configs.iter().any(|config| config.is_set)
        && let Err(error) = admin.group(group).await
        && error.reason() == Reason::GroupIdNotFound
    {
        return Err(Failure::new(what, "there is no such group")
            .because(&error)
            .remedy("see which there are: highwater group list"));
    }
    let mut configs = configs.into_iter();
    let named = configs.find(|it| it.name == DEAD_LETTER_TOPIC && !it.value.is_empty());
    named.map(|config| config.value).ok_or_else(|| {
        Failure::new(what, "it has no dead-letter topic, so it keeps none")
            .remedy(format!(
                "create one: {}",
                creation_of(&format!("{group}-dead"))
            ))
            .remedy(format!(
                "and name it: highwater group alter {group} -c {DEAD_LETTER_TOPIC}={group}-dead"
            ))
    })
}
