//! Copies the committed offsets of consumer groups.
//!
//! While a link follows, the source's offset wins, also if the group has read further in the
//! target.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use highwater_proto::{CollectTree as _, TopicPartition};

use crate::context::Context;
use crate::partition::{GroupOffset, PartitionCopy};
use crate::{Commit, Commits, Error, ErrorKind, Groups, Result};

/// When following, what fails for this long is left to the next round, so that it does not hold up
/// the other groups.
const ROUND_TIMEOUT: Duration = Duration::from_secs(15);
/// A group that nobody has. A user who may describe it has that right for all groups.
const UNUSED_GROUP: &str = "_mirror-any-group";

/// The partitions being copied, by their names in the source.
pub(crate) type Partitions<'a> = BTreeMap<TopicPartition, Rc<PartitionCopy<'a>>>;

#[derive(Default)]
pub(crate) struct GroupCopies {
    /// The source topics in which each group's offsets were copied.
    copied: RefCell<BTreeMap<String, BTreeSet<Arc<str>>>>,
    /// What was reported in the last round, so that it is not repeated in each.
    reported: RefCell<BTreeSet<String>>,
}

/// The commits of a group on both sides.
struct Group {
    id: String,
    /// In the partitions that are copied.
    source: Commits,
    target: Commits,
}

/// One copy of all groups.
struct Round<'r, 'a> {
    context: &'r Context<'a>,
    partitions: &'r Partitions<'a>,
    reported_before: BTreeSet<String>,
    reported: &'r RefCell<BTreeSet<String>>,
}

impl GroupCopies {
    /// The groups whose offsets were copied, by source topic.
    pub(crate) fn by_topic(&self) -> BTreeMap<Arc<str>, BTreeSet<String>> {
        let mut groups = BTreeMap::<_, BTreeSet<_>>::new();
        for (id, topics) in self.copied.borrow().iter() {
            for topic in topics {
                let ids = groups.entry(Arc::clone(topic)).or_default();
                ids.insert(id.clone());
            }
        }
        groups
    }

    /// Copies the offsets of all chosen groups once.
    pub(crate) async fn sync(&self, context: &Context<'_>, partitions: &Partitions<'_>) {
        let round = Round {
            context,
            partitions,
            reported_before: self.reported.take(),
            reported: &self.reported,
        };
        let Some(ids) = round.list().await else {
            return;
        };
        self.copied.borrow_mut().retain(|id, _| ids.contains(id));
        let groups = join_all(ids.iter().map(|id| round.read(id))).await;
        let groups: Vec<Group> = groups.into_iter().flatten().collect();
        let placed = round.place(&groups, &ids).await;
        let commits = groups.iter().map(async |group| {
            if let Some(topics) = round.commit(group, &placed).await {
                self.copied.borrow_mut().insert(group.id.clone(), topics);
            }
        });
        join_all(commits).await;
    }
}

/// What the groups are to have in the target, by source partition and group.
type Placements<'a> = BTreeMap<&'a TopicPartition, BTreeMap<String, Placed>>;

impl<'r> Round<'r, '_> {
    /// Retries `attempt`, and reports its failure as that of the `subject`.
    async fn run<T>(&self, subject: &str, attempt: impl AsyncFnMut() -> Result<T>) -> Option<T> {
        let Context { retry, options, .. } = self.context;
        let outcome = if options.follow {
            retry.run_within(Some(ROUND_TIMEOUT), attempt).await
        } else {
            retry.run(attempt).await
        };
        match outcome {
            Ok(value) => return Some(value),
            Err(error) if error.kind == ErrorKind::Transient && options.follow => {}
            // The copy of the records reports that.
            Err(error) if error.kind == ErrorKind::Finished => {}
            Err(error) => self.fail(subject, error),
        }
        None
    }

    fn is_new(&self, text: String) -> bool {
        !self.reported_before.contains(&text) & self.reported.borrow_mut().insert(text)
    }

    fn fail(&self, subject: &str, error: Error) {
        if self.is_new(format!("{subject}: {error}")) {
            self.context.fail(subject.to_owned(), error);
        }
    }

    fn note(&self, group: &str, remark: &str) {
        let note = format!("group \"{group}\" {remark}");
        if self.is_new(note.clone()) {
            self.context.note(note);
        }
    }

    async fn list(&self) -> Option<BTreeSet<String>> {
        const SUBJECT: &str = "the consumer groups";
        if let Groups::Named(ids) = &self.context.options.groups {
            return Some(ids.iter().cloned().collect_tree());
        }
        let source = self.context.source;
        let ids = self.run(SUBJECT, async || source.groups().await).await?;
        // A broker lists only the groups that the user may describe, and does not say so.
        if let Err(error) = source.commits(UNUSED_GROUP).await
            && error.kind == ErrorKind::Permanent
        {
            let problem = format!("the source may hide groups from this user: {error}");
            let remedy = "give the user permission to describe all groups in the source, or name \
                          the groups with -g, or copy none with --no-groups";
            self.fail(SUBJECT, Error::permanent(problem).remedy(remedy));
        }
        Some(ids.collect_tree())
    }

    /// `None` if the group has no offsets in these topics, or they cannot be read.
    async fn read(&self, id: &str) -> Option<Group> {
        let read = async || {
            let mut source = self.context.source.commits(id).await?;
            source.retain(|name, _| self.partitions.contains_key(name));
            let mut target = Commits::new();
            if !source.is_empty() {
                target = self.context.target.commits(id).await?;
            }
            let id = id.to_owned();
            Ok(Group { id, source, target })
        };
        let group = self.run(&subject_of(id), read).await?;
        if !group.source.is_empty() {
            return Some(group);
        }
        if matches!(self.context.options.groups, Groups::Named(_)) {
            self.note(id, "has no offsets in these topics");
        }
        None
    }

    /// Translates the commits of the `groups`, in each partition where that is possible.
    async fn place(&self, groups: &[Group], listed: &BTreeSet<String>) -> Placements<'r> {
        let lists_all = matches!(self.context.options.groups, Groups::All);
        let exists = |group: &str| !lists_all || listed.contains(group);
        let topics = &self.unchanged_topics().await;
        let place = async |(name, copy): (&'r TopicPartition, &Rc<PartitionCopy<'_>>)| {
            let offsets = groups.iter().filter_map(|group| group.offset_in(copy));
            let offsets: Vec<_> = offsets.collect();
            if offsets.is_empty() || !topics.contains(&name.topic) {
                return None;
            }
            let place = async || match copy.place_groups(&offsets, &exists).await {
                // The copy of the records has reported that.
                Err(error) if error.kind == ErrorKind::Diverged && copy.has_failed.get() => {
                    Ok(BTreeMap::new())
                }
                placed => placed,
            };
            let subject = format!("the group offsets in {}", copy.source());
            Some((name, self.run(&subject, place).await?))
        };
        let placed = join_all(self.partitions.iter().map(place)).await;
        placed.into_iter().flatten().collect_tree()
    }

    /// The source topics that are still the linked ones. Commits name a topic without its id, so
    /// they may belong to its successor.
    async fn unchanged_topics(&self) -> BTreeSet<Arc<str>> {
        let firsts = self.partitions.values().filter(|it| it.source().index == 0);
        let looks = firsts.map(async |copy| {
            let name = &copy.source().topic;
            let look = async || {
                let topic = self.context.source.topic(name).await?;
                // A broker that has just started may not know it yet.
                topic.ok_or_else(|| Error::transient(format!("the source has no topic \"{name}\"")))
            };
            let subject = format!("the group offsets in topic \"{name}\"");
            let topic = self.run(&subject, look).await?;
            let link = &copy.route().link;
            let is_same = topic.id == link.source_topic && topic.cluster == link.source_cluster;
            is_same.then_some(topic.name)
        });
        join_all(looks).await.into_iter().flatten().collect_tree()
    }

    /// Commits what has changed in the target. Returns the topics in which the group is copied.
    async fn commit(&self, group: &Group, placed: &Placements<'_>) -> Option<BTreeSet<Arc<str>>> {
        let mut changes = Commits::new();
        let mut topics = BTreeSet::new();
        for (name, groups) in placed {
            let Some(placed) = groups.get(&group.id) else {
                continue;
            };
            let target = self.partitions[*name].target().name();
            if group.target.get(&target) != Some(&placed.commit) {
                changes.insert(target, placed.commit.clone());
            }
            if let Some(remark) = placed.remark {
                self.note(&group.id, remark);
            }
            topics.insert(Arc::clone(&name.topic));
        }
        if changes.is_empty() || self.context.options.dry_run {
            return Some(topics);
        }
        let commit = async || match self.context.target.commit(&group.id, &changes).await {
            Err(error) if error.kind == ErrorKind::GroupActive => Ok(false),
            committed => committed.map(|()| true),
        };
        if !self.run(&subject_of(&group.id), commit).await? {
            let remark = "has members in the target, and gets the source's offsets when they leave";
            self.note(&group.id, remark);
            topics.clear();
        }
        Some(topics)
    }
}

fn subject_of(group: &str) -> String {
    format!("the offsets of group \"{group}\"")
}

impl Group {
    fn offset_in(&self, copy: &PartitionCopy<'_>) -> Option<GroupOffset<'_>> {
        let name = copy.source().name();
        let target = self.target.get(&copy.target().name());
        let reads_topic = || self.source.keys().any(|other| other.topic == name.topic);
        let source = match self.source.get(&name) {
            Some(commit) => commit.clone(),
            // In the source the group has read nothing of this partition yet.
            None if target.is_some() && reads_topic() => Commit::default(),
            None => return None,
        };
        Some(GroupOffset {
            group: &self.id,
            source,
            target,
        })
    }
}

/// A commit as the target gets it.
pub(crate) struct Placed {
    pub(crate) commit: Commit,
    /// What the user is told.
    remark: Option<&'static str>,
}

impl Placed {
    /// Moves a commit up to the `start` of its log, because most consumers jump from below it to
    /// the end. One with metadata stays: that describes its offset.
    pub(crate) fn new(mut commit: Commit, start: u64) -> Self {
        let mut remark = None;
        if commit.offset < start && commit.metadata.is_empty() {
            commit.metadata = format!("{}{}", raised_to(start), commit.offset);
            commit.offset = start;
            remark = Some(
                "is at offsets that the target has deleted, and continues at the oldest record \
                 there",
            );
        } else if commit.offset < start {
            remark = Some(
                "is at offsets that the target has deleted. Start it with \
                 auto.offset.reset=earliest, or it skips all records",
            );
        }
        Self { commit, remark }
    }
}

/// The metadata of a raised commit, which its true offset follows. So a failback skips nothing for
/// a group that has not moved since.
fn raised_to(offset: u64) -> String {
    format!("highwater: raised to {offset} from ")
}

pub(crate) fn unraised(commit: Commit) -> Commit {
    let from = commit.metadata.strip_prefix(&raised_to(commit.offset));
    match from.and_then(|from| from.parse().ok()) {
        Some(offset) => Commit {
            offset,
            metadata: String::new(),
        },
        None => commit,
    }
}
