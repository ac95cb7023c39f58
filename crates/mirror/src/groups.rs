//! Copies the committed offsets of consumer groups.

mod looks;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use highwater_proto::{CollectTree as _, TopicPartition};
use highwater_streams_plan::progress::Metadata;

use self::looks::Looks;
use crate::context::Context;
use crate::offset_map::Anchor;
use crate::partition::PartitionCopy;
use crate::{Commit, Commits, ErrorKind, Groups, Result};

/// When following, a group that fails for this long is left to the next round, so that it does not
/// hold up the others.
const ROUND_TIMEOUT: Duration = Duration::from_secs(15);

/// The partitions being copied, by their names in the source.
pub(crate) type Partitions<'a> = BTreeMap<TopicPartition, Rc<PartitionCopy<'a>>>;

/// What a group is to have in the target, by source partition. `None` where that is unknown.
type Wanted = BTreeMap<TopicPartition, Option<Commit>>;

/// What the user is told of a group.
type Remarks = BTreeSet<&'static str>;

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
    copied: BTreeMap<TopicPartition, Copied>,
    /// What was last reported about the group, so that it is not repeated in each round.
    reported: Vec<String>,
}

#[derive(Clone)]
struct Copied {
    /// The translation of the source's offset.
    wanted: u64,
    /// What is committed for it, which may be [raised](raise).
    offset: u64,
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
            Ok(ids) => ids.collect_tree::<BTreeSet<_>>(),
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
        let (mut moved, mut behind) = (BTreeSet::new(), BTreeSet::new());
        for (_, group, wanted) in &groups {
            for (name, commit) in wanted.iter().flatten() {
                let copied = group.copied.get(name).map(|it| it.wanted);
                if commit.as_ref().map(|it| it.offset) != copied {
                    moved.insert(name.clone());
                }
                if commit
                    .as_ref()
                    .is_some_and(|it| partitions[name].ends_after(it.offset))
                {
                    behind.insert(name.clone());
                }
            }
        }
        let looks = Looks::at(context, partitions, moved, behind).await;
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
            let original = unraised(original);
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

    /// Commits what has changed in the target.
    async fn set(
        &mut self,
        id: &str,
        wanted: Wanted,
        context: &Context<'_>,
        partitions: &Partitions<'_>,
        looks: &Looks,
    ) -> Result<Remarks> {
        if wanted.is_empty() {
            let is_named = matches!(context.options.groups, Groups::Named(_));
            return Ok(Remarks::from_iter(
                is_named.then_some("has no offsets in these topics"),
            ));
        }
        let current = context.target.commits(id).await?;
        let (mut changes, mut copied, mut remarks) =
            (Commits::new(), BTreeMap::new(), Remarks::new());
        for (name, wanted) in wanted {
            let Some(mut commit) = wanted else {
                continue;
            };
            let wanted = commit.offset;
            let partition = &partitions[&name];
            let current = current.get(&partition.target.name());
            let start = match partition.ends_after(wanted) {
                true => looks.start(context, partition).await?,
                false => 0,
            };
            let expiry = raise(&mut commit, start);
            let offset = commit.offset;
            // Progress that consumers made in the target is never undone.
            let last_copy = self.copied.get(&name).map(|it| it.offset);
            if let Some(ahead) =
                current.filter(|it| it.offset > offset && Some(it.offset) != last_copy)
            {
                remarks.insert("keeps the offsets that are further ahead in the target");
                remarks.extend(expiry.filter(|_| ahead.offset < start));
                continue;
            }
            if current != Some(&commit) {
                if !looks.is_same(context, partition).await? {
                    remarks.insert("is not moved in partitions that have changed under the copy");
                    continue;
                }
                changes.insert(partition.target.name(), commit);
            }
            copied.insert(name, Copied { wanted, offset });
            remarks.extend(expiry);
        }
        if !changes.is_empty() && !context.options.dry_run {
            match context.target.commit(id, &changes).await {
                Err(error) if error.kind == ErrorKind::GroupActive => {
                    self.copied.clear();
                    return Ok(["has members in the target and keeps its offsets there"].into());
                }
                committed => committed?,
            }
        }
        self.copied = copied;
        Ok(remarks)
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

    fn report(&mut self, id: &str, context: &Context<'_>, outcome: Result<Remarks>) {
        let before = std::mem::take(&mut self.reported);
        let mut is_new = |text: String| {
            self.reported.push(text.clone());
            !before.contains(&text)
        };
        match outcome {
            Ok(remarks) => {
                for remark in remarks.into_iter().filter(|it| is_new(it.to_string())) {
                    context.note(format!("group \"{id}\" {remark}"));
                }
            }
            Err(error) if is_new(error.to_string()) => {
                context.fail(format!("the offsets of group \"{id}\""), error);
            }
            Err(_) => {}
        }
    }
}

/// Moves a commit up to the `start` of its log, because most consumers jump from below it to the
/// end. One with metadata stays: that describes its offset. Returns a remark for the user.
fn raise(commit: &mut Commit, start: u64) -> Option<&'static str> {
    if commit.offset >= start {
        return None;
    }
    if !commit.metadata.is_empty() {
        return Some(
            "is at offsets that the target has deleted. Start it with auto.offset.reset=earliest, \
             or it skips all records",
        );
    }
    (commit.offset, commit.metadata) = (start, format!("{}{}", raised_to(start), commit.offset));
    Some("is at offsets that the target has deleted, and continues at the oldest record there")
}

/// The metadata of a raised commit, which its true offset follows. So the way back skips nothing
/// for a group that has not moved since.
fn raised_to(offset: u64) -> String {
    format!("highwater: raised to {offset} from ")
}

fn unraised(commit: Commit) -> Commit {
    let from = commit.metadata.strip_prefix(&raised_to(commit.offset));
    from.and_then(|it| it.parse().ok())
        .map_or(commit, |offset| Commit {
            offset,
            metadata: String::new(),
        })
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
