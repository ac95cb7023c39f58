//! Prepares the target for the copy of a topic, and stores the link.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, TryStreamExt};
use highwater_proto::{CollectTree as _, boxed, crc32c};

use crate::checkpoint::Link;
use crate::checkpoint_log::CheckpointLog;
use crate::configs::{
    CLEANUP_POLICY, CREATE_TIME, LARGEST_MESSAGE_BYTES, MAX_MESSAGE_BYTES, SEGMENT_BYTES,
    TIMESTAMP_TYPE, apply_chosen, batch_limit, target_configs,
};
use crate::context::Context;
use crate::divergence::Copies;
use crate::fence::{OWNER, Owner};
use crate::link::{Sides, Step, Stored};
use crate::log::Log;
use crate::opening::{Opening, Pair};
use crate::{Cluster, Error, ErrorKind, NewTopic, Offsets, Partition, Result, Topic};

const CHECKPOINT_PREFIX: &str = "_mirror.";
const CHECKPOINT_CONFIGS: [(&str, &str); 5] = [
    (CLEANUP_POLICY, "delete"),
    (MAX_MESSAGE_BYTES, "1048576"),
    ("retention.bytes", "-1"),
    ("retention.ms", "-1"),
    (SEGMENT_BYTES, "16777216"),
];

const MAX_NAME_CHARS: usize = 249;
/// The partitions of one topic that are opened at once. Several topics are prepared side by side.
const PARALLEL_OPENINGS: usize = 4;

/// The topics that take part in the copy of one topic. Until they are created, `target` and
/// `checkpoints` lack partitions.
#[derive(Clone)]
pub(crate) struct Route {
    pub(crate) source: Topic,
    pub(crate) target: Topic,
    pub(crate) checkpoints: Topic,
    /// The source's link and its checkpoint topic, if the source is a copy of the target.
    pub(crate) reverse: Option<(Link, Topic)>,
    /// What is left to do with the stored link.
    pub(crate) step: Step,
    /// The link after that step.
    pub(crate) link: Link,
    /// The stored link, and the offset after it in the checkpoints of partition 0.
    pub(crate) stored: Option<Link>,
    next_offset: u64,
    /// The target's owner with the fence, if that has yet to be set.
    missing_fence: Option<String>,
    /// Whether a partition without a history keeps its offsets.
    pub(crate) keeps_offsets: bool,
    pub(crate) max_message_bytes: usize,
}

impl Route {
    /// Reads both sides, and refuses an unsuitable topic. It changes nothing.
    #[boxed(?Send)]
    pub(crate) async fn find(context: &Context<'_>, source: &Topic) -> Result<Self> {
        let cluster = context.target;
        let name = &context.target_name(&source.name);
        let target = match cluster.topic(name).await? {
            Some(target) => target,
            None => Topic::missing(name, &cluster.id().await?),
        };
        // Read before the link, so that a promotion in between cannot look like a missing fence.
        let missing_fence = check_target(context, source, &target).await?;
        let stored = Stored::read(cluster, &target).await?;
        let reverse = find_reverse(context, source, &target).await?;
        let sides = Sides {
            source,
            target: &target,
            own: stored.link(),
            reverse: reverse.as_ref().map(|(link, _)| link),
        };
        let (step, mut link) = sides.decide(context.options.resume)?;
        link.carries_access |= context.options.replaces_access;
        // In a failback, the target may have grown while the source did not follow it.
        if target.partitions > source.partitions && link.epoch == 0 {
            let problem = format!(
                "the target has {} partitions and the source {}, so keys would be in the wrong \
                 ones",
                target.partitions, source.partitions
            );
            return Err(conflict(name, problem));
        }
        let keeps_offsets = match &stored.head {
            Some(head) if step != Step::Reverse => head.keeps_offsets,
            _ => cluster.is_native() && context.options.offsets != Offsets::Renumber,
        };
        Ok(Self {
            source: source.clone(),
            target,
            stored: stored.link().cloned(),
            checkpoints: stored.checkpoints,
            next_offset: stored.next_offset,
            reverse,
            step,
            link,
            missing_fence,
            keeps_offsets,
            max_message_bytes: LARGEST_MESSAGE_BYTES,
        })
    }

    /// Checks that every partition can take the step, and returns the checkpoints for it.
    pub(crate) async fn openings(&self, context: &Context<'_>) -> Result<Vec<Opening>> {
        if self.step == Step::Follow {
            return Ok(Vec::new());
        }
        let count = self.source.partitions.max(self.target.partitions);
        let open = async |index| Pair::new(context, self, index).opening(context, self).await;
        let openings = futures::stream::iter(0..count).map(open);
        let openings = openings.buffered(PARALLEL_OPENINGS).try_collect().await;
        // If another run has taken the step meanwhile, its copies would look like other records.
        self.head(context).check_ends_at(self.next_offset).await?;
        openings
    }

    /// Creates, extends and fences the target as needed, and takes the step.
    #[boxed(?Send)]
    pub(crate) async fn establish(mut self, context: &Context<'_>) -> Result<Self> {
        let mut openings = self.openings(context).await?;
        if self.step == Step::Follow && self.missing_fence.is_some() {
            self.check_unused(context).await?;
        }
        self.create(context).await?;
        if self.target.partitions > 0 {
            self.max_message_bytes = batch_limit(context.target, &self.target.name).await?;
        }
        if context.options.dry_run {
            for note in openings.into_iter().flat_map(|opening| opening.notes) {
                context.note(note);
            }
            return Ok(self);
        }
        if let Some(owner) = self.missing_fence.take() {
            let change = [(OWNER, Some(owner.as_str()))];
            let topic = &self.target.name;
            context.target.set_configs(topic, &change).await?;
        }
        // The target may have taken records until now.
        openings = self.openings(context).await?;
        let store = async |opening: Opening| {
            let pair = Pair::new(context, &self, opening.index);
            pair.store(context, opening).await.map(drop)
        };
        // Partition 0 holds the link, so it comes last: the step is taken in all or in none.
        let first = (!openings.is_empty()).then(|| openings.remove(0));
        let others = futures::stream::iter(openings).map(&store);
        let others = others.buffer_unordered(PARALLEL_OPENINGS);
        others.try_collect::<()>().await?;
        if let Some(first) = first {
            store(first).await?;
            self.stored = Some(self.link.clone());
        }
        self.step = Step::Follow;
        Ok(self)
    }

    /// Checks that a copy without a fence has no producers of its own, which one would lock out.
    async fn check_unused(&self, context: &Context<'_>) -> Result<()> {
        for index in 0..self.target.partitions {
            let log = CheckpointLog::new(context.target, &self.checkpoints, &self.target, index);
            let (last, next_offset) = log.last().await?;
            if let Some(last) = last.filter(|last| !last.link.is_promoted())
                && Copies::find(&log.target, &last).await?.has_foreign
            {
                log.check_ends_at(next_offset).await?;
                return Err(foreign_records());
            }
        }
        Ok(())
    }

    pub(crate) fn head<'a>(&self, context: &Context<'a>) -> CheckpointLog<'a> {
        CheckpointLog::new(context.target, &self.checkpoints, &self.target, 0)
    }

    /// Creates or extends the target topic and its checkpoint topic.
    async fn create(&mut self, context: &Context<'_>) -> Result<()> {
        let cluster = context.target;
        let options = &context.options;
        let mut copy = NewTopic {
            name: self.target.name.to_string(),
            partitions: self.source.partitions.max(self.target.partitions),
            replicas: options.replicas,
            configs: BTreeMap::new(),
            validate_only: true,
        };
        let configs = CHECKPOINT_CONFIGS.map(|(name, value)| (name.into(), value.into()));
        let mut companion = NewTopic {
            name: self.checkpoints.name.to_string(),
            configs: configs.into(),
            validate_only: options.dry_run,
            ..copy.clone()
        };
        if self.target.partitions == 0 {
            copy.configs = target_configs(context, &self.source, &copy.name).await?;
            ensure(cluster, &self.target, &copy).await?;
        } else {
            let begins = matches!(self.step, Step::Begin | Step::Reverse);
            apply_chosen(context, [&self.source, &self.target], begins).await?;
        }
        // The checkpoints come first, because a promotion finds the copies by them.
        self.checkpoints = match ensure(cluster, &self.checkpoints, &companion).await {
            // Small segments only save space, and hosted clusters may forbid them.
            Err(error) if error.kind == ErrorKind::InvalidConfig => {
                companion.configs.remove(SEGMENT_BYTES);
                ensure(cluster, &self.checkpoints, &companion).await?
            }
            ensured => ensured?,
        };
        copy.validate_only = options.dry_run;
        self.target = ensure(cluster, &self.target, &copy).await?;
        self.link.target_topic = self.target.id;
        Ok(())
    }
}

/// Refuses a target that would change the records. Returns the owner that it needs as its fence,
/// unless it has that already.
async fn check_target(
    context: &Context<'_>,
    source: &Topic,
    target: &Topic,
) -> Result<Option<String>> {
    let chosen = &context.options.configs;
    let replaces_timestamps = Error::permanent("the target topic would replace timestamps");
    if chosen
        .get(TIMESTAMP_TYPE)
        .is_some_and(|it| it != CREATE_TIME)
    {
        let remedy = format!("leave {TIMESTAMP_TYPE} out of -c, and set it after the copy");
        return Err(replaces_timestamps.remedy(remedy));
    }
    if target.partitions == 0 {
        return Ok(None);
    }
    let is_same_name = source.cluster == target.cluster && source.name == target.name;
    if is_same_name && source.id == target.id {
        return Err(Error::permanent("source and target are the same topic")
            .remedy("name another cluster, or copy under another name with --prefix"));
    }
    if source.id == target.id && !source.id.0.is_nil() {
        let problem = "the target topic was forked or restored from the source topic";
        return Err(conflict(&target.name, problem));
    }
    let configs = context.target.configs(&target.name).await?;
    if (configs.get(TIMESTAMP_TYPE)).is_some_and(|config| config.value != CREATE_TIME) {
        let remedy = format!("set {TIMESTAMP_TYPE}={CREATE_TIME} on it until the copy is complete");
        return Err(replaces_timestamps.remedy(remedy));
    }
    let owner = Owner::of(&configs);
    if owner.is_mirror() || !context.target.is_native() {
        return Ok(None);
    }
    let owner = chosen.get(OWNER).map_or(owner, |app| Owner(app));
    Ok(Some(owner.fenced()))
}

/// The source's link and its checkpoint topic, if the source is a copy of the target.
async fn find_reverse(
    context: &Context<'_>,
    source: &Topic,
    target: &Topic,
) -> Result<Option<(Link, Topic)>> {
    if target.partitions == 0 {
        return Ok(None);
    }
    let stored = match Stored::read(context.source, source).await {
        // Most sources are no copies, so a user needs no right on their checkpoints.
        Err(error) if error.kind != ErrorKind::Transient => return Ok(None),
        stored => stored?,
    };
    let Some(link) = stored.link().cloned() else {
        return Ok(None);
    };
    let is_reverse = match link.is_from(target) {
        Some(is_from_target) => is_from_target,
        // The link does not name its source. A target with records and without another source can
        // only be that one or be refused, and the marks of the last records decide which.
        None => {
            let own = Stored::read(context.target, target).await?;
            match own.link() {
                Some(own) => own.epoch != link.epoch && own.is_from(source) != Some(false),
                None => has_records(context.target, target).await?,
            }
        }
    };
    Ok(is_reverse.then_some((link, stored.checkpoints)))
}

/// Whether a topic belongs to the brokers or to a mirror, and so means nothing in another cluster.
pub fn is_internal_topic(name: &str) -> bool {
    name.starts_with("__") || name.starts_with(CHECKPOINT_PREFIX)
}

/// The topics of which the `target` has a copy under `prefix`, by their names in the source.
pub(crate) async fn copied_topics(target: &dyn Cluster, prefix: &str) -> Result<Vec<String>> {
    let names: BTreeSet<_> = target.topic_names().await?.collect_tree();
    let is_copy =
        |name: &&String| !is_internal_topic(name) && names.contains(&checkpoint_topic(name));
    let copies = names.iter().filter(is_copy);
    let copies = copies.filter_map(|name| name.strip_prefix(prefix));
    Ok(copies.map(str::to_owned).collect())
}

/// The error for a target topic that cannot take, or continue, the copy.
pub(crate) fn conflict(target: &str, problem: impl Into<String>) -> Error {
    Error::new(ErrorKind::Diverged, problem).remedy(format!(
        "copy under another name with --prefix, or start over: delete \"{target}\" (in Highwater \
         with --override-owner) and, if it exists, \"{}\" in the target. Records that only the \
         target has are lost then",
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
    let problem = "another producer has written to the target";
    Error::new(ErrorKind::Diverged, problem).remedy(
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

pub(crate) async fn has_records(cluster: &dyn Cluster, topic: &Topic) -> Result<bool> {
    for index in 0..topic.partitions {
        let bounds = Log::new(cluster, topic, index).bounds().await?;
        if bounds.start < bounds.end {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Makes sure that the topic, which is `known` so far, exists with enough partitions.
async fn ensure(cluster: &dyn Cluster, known: &Topic, wanted: &NewTopic) -> Result<Topic> {
    let name = wanted.name.as_str();
    let is_complete = |topic: &Topic| topic.partitions >= wanted.partitions;
    if known.partitions == 0 {
        let created = cluster.create_topic(wanted).await;
        created.map_err(|error| match error.kind {
            ErrorKind::InvalidConfig => error.remedy("choose another value with -c NAME=VALUE"),
            _ => error,
        })?;
    } else if !is_complete(known) && !wanted.validate_only {
        cluster.add_partitions(name, wanted.partitions).await?;
    }
    if is_complete(known) || wanted.validate_only {
        return Ok(known.clone());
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
