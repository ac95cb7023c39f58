//! Prepares the target for the copy of a topic.

use std::collections::BTreeMap;

use highwater_proto::{boxed, crc32c};

use crate::checkpoint::Checkpoint;
use crate::checkpoint_log::CheckpointLog;
use crate::configs::{
    CLEANUP_POLICY, CREATE_TIME, LARGEST_MESSAGE_BYTES, MAX_MESSAGE_BYTES, SEGMENT_BYTES,
    TIMESTAMP_TYPE, apply_chosen, batch_limit, target_configs,
};
use crate::context::Context;
use crate::likeness::Likeness;
use crate::way_back::{Round, finished, unless_refused};
use crate::{Cluster, Error, ErrorKind, NewTopic, Partition, Result, Topic};

pub(crate) const OF_ANOTHER_TOPIC: &str = "the target is a copy of another topic with this name";

const CHECKPOINT_PREFIX: &str = "_mirror.";
const CHECKPOINT_CONFIGS: [(&str, &str); 5] = [
    (CLEANUP_POLICY, "delete"),
    (MAX_MESSAGE_BYTES, "1048576"),
    ("retention.bytes", "-1"),
    ("retention.ms", "-1"),
    (SEGMENT_BYTES, "16777216"),
];

const MAX_NAME_CHARS: usize = 249;

/// The topics that take part in the copy of one topic. In a dry run, `target` and `checkpoints`
/// lack the partitions that would have been created.
pub(crate) struct Route {
    pub(crate) source: Topic,
    pub(crate) target: Topic,
    pub(crate) checkpoints: Topic,
    /// The source's own checkpoints, if it is a copy too.
    pub(crate) origins: Option<Topic>,
    pub(crate) max_message_bytes: usize,
    pub(crate) round: Round,
    /// Whether an earlier run has begun the copy, in either direction.
    pub(crate) has_begun: bool,
}

/// Whether a topic belongs to the brokers or to a mirror, and so means nothing in another cluster.
pub fn is_internal_topic(name: &str) -> bool {
    name.starts_with("__") || name.starts_with(CHECKPOINT_PREFIX)
}

/// The topics of which the `target` has a copy under `prefix`, by their names in the source.
pub(crate) async fn copied_topics(target: &dyn Cluster, prefix: &str) -> Result<Vec<String>> {
    let names = std::collections::BTreeSet::from_iter(target.topic_names().await?);
    let is_copy =
        |name: &&String| !is_internal_topic(name) && names.contains(&checkpoint_topic(name));
    let copies = names.iter().filter(is_copy);
    let copies = copies.filter_map(|name| name.strip_prefix(prefix));
    Ok(copies.map(str::to_owned).collect())
}

/// Creates or extends the target topic and its checkpoint topic as needed.
pub(crate) async fn prepare(context: &Context<'_>, source: &Topic) -> Result<Route> {
    let (cluster, options) = (context.target, &context.options);
    let mut copy = NewTopic {
        name: format!("{}{}", options.prefix, source.name),
        partitions: source.partitions,
        replicas: options.replicas,
        configs: BTreeMap::new(),
        validate_only: options.dry_run,
    };
    let configs = CHECKPOINT_CONFIGS.map(|(name, value)| (name.into(), value.into()));
    let mut companion = NewTopic {
        name: checkpoint_topic(&copy.name),
        configs: configs.into(),
        ..copy.clone()
    };
    if (options.configs.get(TIMESTAMP_TYPE)).is_some_and(|it| it != CREATE_TIME) {
        return Err(
            Error::permanent("the target topic would replace timestamps").remedy(format!(
                "leave {TIMESTAMP_TYPE} out of -c, and set it after the copy"
            )),
        );
    }
    let origins = origins_of(context, source).await?;
    let is_new = standing(context, source).await? == Standing::Missing;
    if is_new {
        copy.configs = target_configs(context, source, &copy.name).await?;
    }
    let target = ensure(cluster, &copy).await?;
    let checkpoints = match ensure(cluster, &companion).await {
        // Small segments only save space, and hosted clusters may forbid them.
        Err(error) if error.kind == ErrorKind::InvalidConfig => {
            companion.configs.remove(SEGMENT_BYTES);
            ensure(cluster, &companion).await?
        }
        ensured => ensured?,
    };
    let own = CheckpointLog::any_last(cluster, &checkpoints).await?;
    let own = own.filter(|own| own.target_topic == target.id);
    let round = Round::find(context, origins.as_ref(), [source, &target], own.as_ref()).await?;
    if !is_new {
        apply_chosen(context, [source, &target], own.is_none() || round.is_new).await?;
    }
    let max_message_bytes = match target.partitions {
        0 => LARGEST_MESSAGE_BYTES,
        _ => batch_limit(cluster, &copy.name).await?,
    };
    Ok(Route {
        source: source.clone(),
        target,
        checkpoints,
        has_begun: own.is_some() || round.number > 0,
        round,
        origins,
        max_message_bytes,
    })
}

/// The last checkpoint that an earlier run has left in any partition of a topic.
pub(crate) async fn last_checkpoint(
    context: &Context<'_>,
    source: &str,
) -> Result<Option<Checkpoint>> {
    let cluster = context.target;
    let name = checkpoint_topic(&format!("{}{source}", context.options.prefix));
    match cluster.topic(&name).await? {
        Some(checkpoints) => CheckpointLog::any_last(cluster, &checkpoints).await,
        None => Ok(None),
    }
}

/// The error for a target topic that cannot take, or continue, the copy.
pub(crate) fn conflict(target: &str, problem: impl Into<String>) -> Error {
    Error::permanent(problem).remedy(format!(
        "copy under another name with --prefix, or start over: delete \"{target}\" and, if it \
         exists, \"{}\" in the target. Records that only the target has are lost then",
        checkpoint_topic(target)
    ))
}

pub(crate) fn checkpoint_topic(target: &str) -> String {
    let name = format!("{CHECKPOINT_PREFIX}{target}");
    if name.len() <= MAX_NAME_CHARS {
        return name;
    }
    let suffix = format!("-{:08x}", crc32c(target.as_bytes()));
    let stem: String = name.chars().take(MAX_NAME_CHARS - suffix.len()).collect();
    stem + &suffix
}

/// The error for a target that has got records of its own while the copy was not finished.
pub(crate) fn foreign_records() -> Error {
    Error::permanent("another producer has written to the target").remedy(
        "if clients have switched over to the target, end the copy: import --finish without \
         --from, or export --finish --target-only. Otherwise copy under another name with --prefix",
    )
}

/// The error for a target partition in which another producer's transaction has yet to end.
pub(crate) fn open_transaction(target: &Partition) -> Error {
    Error::transient(format!("{target} has an open transaction in the target")).remedy(
        "stop the target's producers, and run the command again when the transaction has timed out",
    )
}

/// What the target has of a topic that can be copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    Missing,
    /// It has the topic, and no sign of where from.
    Blank,
    /// One of the two topics is a copy of the other.
    Copy,
}

/// The source's own checkpoints, if it is a copy too.
async fn origins_of(context: &Context<'_>, source: &Topic) -> Result<Option<Topic>> {
    unless_refused(context.source.topic(&checkpoint_topic(&source.name)).await)
}

/// Refuses an unsuitable topic before anything about it is changed.
#[boxed(?Send)]
pub(crate) async fn standing(context: &Context<'_>, source: &Topic) -> Result<Standing> {
    let name = &format!("{}{}", context.options.prefix, source.name);
    let cluster = context.target;
    let Some(target) = &cluster.topic(name).await? else {
        return Ok(Standing::Missing);
    };
    if source.id == target.id && !source.id.0.is_nil() {
        return Err(Error::permanent("source and target are the same topic")
            .remedy("name another cluster, or copy under another name with --prefix"));
    }
    let checkpoints = cluster.topic(&checkpoint_topic(name)).await?;
    let own = match &checkpoints {
        Some(checkpoints) => CheckpointLog::any_last(cluster, checkpoints).await?,
        None => None,
    };
    let own = own.filter(|own| own.target_topic == target.id);
    let origins = origins_of(context, source).await?;
    let round = Round::find(context, origins.as_ref(), [source, target], own.as_ref()).await?;
    let turns = round.is_new;
    let mut is_copy = turns;
    if let Some((own, checkpoints)) = own.as_ref().zip(checkpoints.as_ref()).filter(|_| !turns) {
        match own.is_final {
            true if !context.options.resume => return Err(finished()),
            _ if !own.is_from(source.id) => return Err(conflict(name, OF_ANOTHER_TOPIC)),
            true => check_untouched(cluster, target, checkpoints, round.number).await?,
            false => {}
        }
        is_copy =
            !own.source_topic.0.is_nil() || is_alike(context, source, target, checkpoints).await?;
    }
    // On the way back, the target may have grown while the source did not follow it.
    if target.partitions > source.partitions && round.number == 0 {
        let problem = format!(
            "the target has {} partitions and the source {}, so keys would be in the wrong ones",
            target.partitions, source.partitions
        );
        return Err(conflict(name, problem));
    }
    let timestamp_type = cluster.configs(name).await?.remove(TIMESTAMP_TYPE);
    if timestamp_type.is_some_and(|config| config.value != CREATE_TIME) {
        let remedy = format!("set {TIMESTAMP_TYPE}={CREATE_TIME} on it until the copy is complete");
        return Err(Error::permanent("the target topic would replace timestamps").remedy(remedy));
    }
    if checkpoints.is_none() && !turns && has_records(cluster, target).await? {
        return Err(conflict(
            name,
            "the target topic already holds other records",
        ));
    }
    Ok(match is_copy {
        true => Standing::Copy,
        false => Standing::Blank,
    })
}

pub(crate) async fn has_records(cluster: &dyn Cluster, topic: &Topic) -> Result<bool> {
    for index in 0..topic.partitions {
        let bounds = cluster.bounds(&topic.partition(index)).await?;
        if bounds.start < bounds.end {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether the records show that a copy which names no topic is one of `source`.
///
/// # Errors
/// They show that it is not.
async fn is_alike(
    context: &Context<'_>,
    source: &Topic,
    target: &Topic,
    checkpoints: &Topic,
) -> Result<bool> {
    let (cluster, mut differs) = (context.target, false);
    for index in 0..(source.partitions.min(target.partitions)).min(checkpoints.partitions) {
        let [from, to, partition] = &[source, target, checkpoints].map(|it| it.partition(index));
        let log = CheckpointLog { cluster, partition };
        let last = log.last().await?.0;
        let Some(last) = last.filter(|last| last.target_topic == target.id) else {
            continue;
        };
        match log.compare(&last, (context.source, from), to).await? {
            Likeness::Same => return Ok(true),
            Likeness::Unknown => {}
            Likeness::Differs(_) | Likeness::Shorter => differs = true,
        }
    }
    match differs {
        true => Err(conflict(
            &target.name,
            format!("{OF_ANOTHER_TOPIC}, or the source has lost records"),
        )),
        false => Ok(false),
    }
}

/// Checks that no partition of a finished copy has got records of its own since it began
/// this `round`.
async fn check_untouched(
    cluster: &dyn Cluster,
    target: &Topic,
    checkpoints: &Topic,
    round: u32,
) -> Result<()> {
    for index in 0..target.partitions.min(checkpoints.partitions) {
        let partition = &checkpoints.partition(index);
        let last = CheckpointLog { cluster, partition }.last().await?.0;
        let Some(last) = last.filter(|last| last.round >= round) else {
            continue;
        };
        let records = &target.partition(index);
        let own_from = last.map.first().target;
        // Its own records may have been deleted since.
        if last.is_final && !last.keeps_offsets && cluster.bounds(records).await?.start > own_from {
            return Err(foreign_records());
        }
        let start = cluster.rest(records, own_from).await?.start;
        if let Some(next) = cluster.header_from(records, start).await?
            && !last.has_written(&next)
        {
            return Err(foreign_records());
        }
    }
    Ok(())
}

/// Makes sure that a topic exists with enough partitions.
async fn ensure(cluster: &dyn Cluster, wanted: &NewTopic) -> Result<Topic> {
    let name = wanted.name.as_str();
    let is_complete = |topic: &Topic| topic.partitions >= wanted.partitions;
    let changed = match cluster.topic(name).await? {
        Some(topic) if is_complete(&topic) || wanted.validate_only => return Ok(topic),
        Some(_) => cluster.add_partitions(name, wanted.partitions).await,
        None => cluster.create_topic(wanted).await,
    };
    changed.map_err(|error| match error.kind {
        ErrorKind::InvalidConfig => error.remedy("choose another value with -c NAME=VALUE"),
        _ => error,
    })?;
    if wanted.validate_only {
        return Ok(Topic {
            name: name.into(),
            id: Default::default(),
            partitions: 0,
        });
    }
    let topic = cluster.topic(name).await?.filter(is_complete);
    topic.ok_or_else(|| Error::transient(format!("topic \"{name}\" is still being created")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_names_get_distinct_checkpoint_topics() {
        let [a, b] = ["a", "b"].map(|last| checkpoint_topic(&("x".repeat(248) + last)));
        assert_ne!(a, b);
        assert_eq!(a.len(), MAX_NAME_CHARS);
    }
}
