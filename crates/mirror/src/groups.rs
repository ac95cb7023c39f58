//! Copies the committed offsets of consumer groups.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use highwater_proto::TopicPartition;
use highwater_streams_plan::progress::Metadata;

use crate::context::Context;
use crate::offset_map::Anchor;
use crate::partition::PartitionCopy;
use crate::{Commit, Commits, Error, ErrorKind, Groups, Result};

/// When following, a group that fails for this long is left to the next round, so that it does not
/// hold up the others.
const ROUND_TIMEOUT: Duration = Duration::from_secs(15);

/// The partitions being copied, by their names in the source.
pub(crate) type Partitions<'a> = BTreeMap<TopicPartition, Rc<PartitionCopy<'a>>>;

/// What a group is to have in the target, by source partition. `None` where that is unknown.
type Wanted = BTreeMap<TopicPartition, Option<Commit>>;

#[derive(Default)]
pub(crate) struct GroupCopies {
    groups: RefCell<BTreeMap<String, Group>>,
}

#[derive(Clone, Default)]
struct Group {
    /// Final translations, by source partition. They save a search while the group is idle, until
    /// the partition has had another number of resumptions.
    translated: BTreeMap<TopicPartition, (Anchor, u64)>,
    /// Offsets in the target that are known to be copies, by source partition.
    copied: BTreeMap<TopicPartition, u64>,
    /// What was last reported about the group, so that it is not repeated in each round.
    reported: Option<String>,
}

/// What was found out about partitions. It holds for the commits that were read before.
#[derive(Default)]
struct Looks(RefCell<BTreeMap<TopicPartition, bool>>);

impl Looks {
    /// Looks at these partitions side by side, and leaves half of the permits to the records.
    async fn at(
        context: &Context<'_>,
        partitions: &Partitions<'_>,
        names: BTreeSet<TopicPartition>,
    ) -> Self {
        let looks = Self::default();
        let all = names.iter().map(async |name| {
            let look = async || looks.is_same(context, &partitions[name]).await;
            // A group that needs it tries again, and reports what is wrong.
            drop(context.retry.run_within(Some(Duration::ZERO), look).await);
        });
        let parallel = context.options.parallel.div_ceil(2);
        let all = futures::stream::iter(all).buffer_unordered(parallel);
        all.collect::<()>().await;
        looks
    }

    /// Whether offsets still mean what the checkpoints say. Commits name a topic without its id, so
    /// they may belong to its successor, or to records that took the place of lost ones.
    async fn is_same(&self, context: &Context<'_>, copy: &PartitionCopy<'_>) -> Result<bool> {
        let (source, name) = (&copy.source, &copy.source.topic);
        if let Some(is_same) = self.0.borrow().get(&source.name()) {
            return Ok(*is_same);
        }
        // A broker that has just started may not know it yet.
        let unknown = || Error::transient(format!("the source has no topic \"{name}\""));
        let topic = context.source.topic(name).await?.ok_or_else(unknown)?;
        let is_same = topic.id == source.topic_id && copy.is_as_known().await?;
        self.0.borrow_mut().insert(source.name(), is_same);
        Ok(is_same)
    }
}

impl GroupCopies {
    /// The groups whose offsets were copied, by source topic.
    pub(crate) fn by_topic(&self) -> BTreeMap<Arc<str>, BTreeSet<String>> {
        let mut topics = BTreeMap::<_, BTreeSet<_>>::new();
        for (id, group) in self.groups.borrow().iter() {
            for partition in group.copied.keys() {
                let groups = topics.entry(Arc::clone(&partition.topic)).or_default();
                groups.insert(id.clone());
            }
        }
        topics
    }

    /// Copies the offsets of all chosen groups once.
    pub(crate) async fn sync(&self, context: &Context<'_>, partitions: &Partitions<'_>) {
        let list = async || match &context.options.groups {
            Groups::All => context.source.groups().await,
            Groups::Named(ids) => Ok(ids.clone()),
        };
        let ids = match context.retry.run(list).await {
            Ok(ids) => BTreeSet::from_iter(ids),
            Err(error) => return context.fail("the consumer groups".into(), error),
        };
        self.groups.borrow_mut().retain(|id, _| ids.contains(id));
        // All commits are read first, so that one look at a partition serves all of its groups.
        let reads = ids.into_iter().map(async |id| {
            let mut group = self.groups.borrow().get(&id).cloned().unwrap_or_default();
            let read = async || group.wanted(&id, context, partitions).await;
            let wanted = context.retry.run_within(Some(Duration::ZERO), read).await;
            (id, group, wanted.ok())
        });
        let groups = join_all(reads).await;
        let mut moved = BTreeSet::new();
        for (_, group, wanted) in &groups {
            for (name, commit) in wanted.iter().flatten() {
                if commit.as_ref().map(|it| &it.offset) != group.copied.get(name) {
                    moved.insert(name.clone());
                }
            }
        }
        let looks = Looks::at(context, partitions, moved).await;
        let syncs = groups.into_iter().map(async |(id, mut group, mut known)| {
            let sync = async || {
                if let Some(wanted) = known.take() {
                    return group.set(&id, wanted, context, partitions, &looks).await;
                }
                // After a failure, either side may have changed.
                let wanted = group.wanted(&id, context, partitions).await?;
                let looks = Looks::default();
                group.set(&id, wanted, context, partitions, &looks).await
            };
            let outcome = match context.options.follow {
                false => context.retry.run(sync).await,
                true => match context.retry.run_within(Some(ROUND_TIMEOUT), sync).await {
                    Err(error) if error.kind == ErrorKind::Transient => return,
                    outcome => outcome,
                },
            };
            group.report(&id, context, outcome);
            self.groups.borrow_mut().insert(id, group);
        });
        join_all(syncs).await;
    }
}

impl Group {
    /// Reads and translates its commits in the source.
    async fn wanted(
        &mut self,
        id: &str,
        context: &Context<'_>,
        partitions: &Partitions<'_>,
    ) -> Result<Wanted> {
        let mut wanted = Wanted::new();
        for (name, original) in context.source.commits(id).await? {
            let Some(partition) = partitions.get(&name) else {
                continue;
            };
            let offset = self.translate(partition, original.offset).await?;
            let metadata = translate_metadata(partition, original.metadata).await?;
            let both = offset.zip(metadata);
            wanted.insert(
                name,
                both.map(|(offset, metadata)| Commit { offset, metadata }),
            );
        }
        Ok(wanted)
    }

    /// Commits what has changed in the target. Returns a remark for the user, if there is one.
    async fn set(
        &mut self,
        id: &str,
        wanted: Wanted,
        context: &Context<'_>,
        partitions: &Partitions<'_>,
        looks: &Looks,
    ) -> Result<Option<&'static str>> {
        if wanted.is_empty() {
            let is_named = matches!(context.options.groups, Groups::Named(_));
            return Ok(is_named.then_some("has no offsets in these topics"));
        }
        let current = context.target.commits(id).await?;
        let (mut changes, mut copied, mut remark) = (Commits::new(), BTreeMap::new(), None);
        for (name, wanted) in wanted {
            let Some(wanted) = wanted else {
                continue;
            };
            let (partition, offset) = (&partitions[&name], wanted.offset);
            let current = current.get(&partition.target.name());
            // Progress that consumers made in the target is never undone.
            let is_copy = |commit: &Commit| self.copied.get(&name) == Some(&commit.offset);
            if current.is_some_and(|current| current.offset > offset && !is_copy(current)) {
                remark = Some("keeps the offsets that are further ahead in the target");
                continue;
            }
            if current != Some(&wanted) {
                if !looks.is_same(context, partition).await? {
                    remark = Some("is not moved in partitions that have changed under the copy");
                    continue;
                }
                changes.insert(partition.target.name(), wanted);
            }
            copied.insert(name, offset);
        }
        if !changes.is_empty() && !context.options.dry_run {
            match context.target.commit(id, &changes).await {
                Err(error) if error.kind == ErrorKind::GroupActive => {
                    self.copied.clear();
                    return Ok(Some(
                        "has members in the target and keeps its offsets there",
                    ));
                }
                committed => committed?,
            }
        }
        self.copied = copied;
        Ok(remark)
    }

    async fn translate(&mut self, copy: &PartitionCopy<'_>, source: u64) -> Result<Option<u64>> {
        let name = copy.source.name();
        let resumptions = copy.resumptions.get();
        if let Some((known, then)) = self.translated.get(&name)
            && (known.source, *then) == (source, resumptions)
        {
            return Ok(Some(known.target));
        }
        let Some(translation) = copy.translate(source).await? else {
            return Ok(None);
        };
        let target = translation.target;
        if translation.is_final {
            self.translated
                .insert(name, (Anchor { source, target }, resumptions));
        }
        Ok(Some(target))
    }

    fn report(&mut self, id: &str, context: &Context<'_>, outcome: Result<Option<&str>>) {
        let text = match &outcome {
            Ok(remark) => remark.map(str::to_owned),
            Err(error) => Some(error.to_string()),
        };
        if text == self.reported {
            return;
        }
        self.reported = text;
        match outcome {
            Ok(None) => {}
            Ok(Some(remark)) => context.note(format!("group \"{id}\" {remark}")),
            Err(error) => context.fail(format!("the offsets of group \"{id}\""), error),
        }
    }
}

/// A streams app that reads a partition once more commits the offset that it has reached beside the
/// other. `None` unless the position of the `copy` is known.
async fn translate_metadata(copy: &PartitionCopy<'_>, text: String) -> Result<Option<String>> {
    let Some(mut metadata) = Metadata::parse(&text) else {
        return Ok(Some(text));
    };
    let Some(place) = &mut metadata.fill else {
        return Ok(Some(text));
    };
    let Some(translation) = copy.translate(place.offset).await? else {
        return Ok(None);
    };
    place.offset = translation.target;
    Ok(Some(metadata.to_string()))
}
