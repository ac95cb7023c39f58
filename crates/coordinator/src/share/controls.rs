//! When the queues of a share group are opened, reset and dropped.

use std::collections::{BTreeMap, BTreeSet};

use highwater_proto::queue::{Action, Start};
use highwater_proto::{CollectTree as _, PartitionIndex, TopicId, TopicIdPartition};
use highwater_topic::OffsetReset;

use super::command::{Confirmed, Outcome, Receipt};
use super::group::{Change, Queue, QueuedTopic, ShareGroup, as_share};
use crate::catalog::Catalog;
use crate::error::Error;
use crate::event;
use crate::group_update::GroupUpdate;

/// The most names of deleted topics that a group remembers.
const MAX_DELETED_TOPICS: usize = 100;

type Actions = BTreeMap<TopicIdPartition, Action>;

/// The changes that one command makes to a share group. They end with [`finish`](Self::finish), and
/// must be discarded on error.
pub(crate) struct ShareUpdate<'a> {
    update: &'a mut GroupUpdate,
    /// The version of the newest metadata that the group has followed.
    catalog_version: u64,
    now_ms: i64,
}

impl<'a> ShareUpdate<'a> {
    /// For a share group, or a new group whose first change is [`Change::Founded`].
    pub(crate) fn new(update: &'a mut GroupUpdate, now_ms: i64) -> Self {
        let catalog_version = update.group().catalog_version;
        Self {
            update,
            catalog_version,
            now_ms,
        }
    }

    pub(crate) fn group(&self) -> &ShareGroup {
        as_share(self.update.group()).expect("other kinds are refused, and new groups created")
    }

    pub(crate) fn record(&mut self, change: Change) {
        let at_ms = self.now_ms;
        self.update.record(event::Change::Share { at_ms, change });
    }

    /// Raises the epoch if anything has changed, or ends a deleted group that has no queue left.
    pub(crate) fn finish(self) {
        if !self.update.has_events() {
            return;
        }
        let change = match self.group().is_being_deleted && self.group().queues.is_empty() {
            true => event::Change::Removed,
            false => event::Change::EpochSet {
                epoch: self.update.group().epoch.next(),
                catalog_version: self.catalog_version,
                topics: BTreeMap::new(),
            },
        };
        self.update.record(change);
    }

    /// Follows the topics, so that [`open`](Self::open) and [`reset`](Self::reset) may use them.
    pub(super) fn catch_up(&mut self, catalog: &Catalog) -> Result<(), Error> {
        if catalog.version() < self.catalog_version {
            return Err(Error::MetadataBehind);
        }
        self.follow(catalog, true);
        Ok(())
    }

    /// Follows topics that are no older than those it has seen. Without room, partitions that are
    /// new get their queues only with the next join or reset.
    pub(crate) fn follow(&mut self, catalog: &Catalog, has_room: bool) {
        self.catalog_version = catalog.version();
        let topics = self.group().topics.iter();
        let gone = topics.filter(|(id, it)| !it.is_deleted() && catalog.topic(**id).is_none());
        for (id, name) in Vec::from_iter(gone.map(|(id, it)| (*id, it.name.clone()))) {
            self.note_deletion(id, name);
        }
        let mut actions = self.on_replaced_logs(catalog);
        if !has_room {
            // The topics stay as they were seen, so that their new partitions remain new.
            return self.set_pending(actions, catalog);
        }
        // All their records came after the group had asked for the topic.
        let new = (self.added(catalog).into_iter()).chain(self.unopened(catalog));
        actions.extend(new.map(|at| (at, Action::Open(Start::EARLIEST))));
        self.issue(actions, catalog);
    }

    /// Forgets the queues of a deleted topic. The name is remembered, because the group has asked
    /// for all records of a topic that gets it next, even if it has no member at that time.
    fn note_deletion(&mut self, id: TopicId, name: String) {
        let is_wanted = (self.group().queues_of(id)).any(|(_, it)| it.action != Action::Drop);
        self.record(Change::TopicRemoved(id));
        if !is_wanted {
            return;
        }
        let remembered = Vec::from_iter(self.group().deleted_topics().map(|(id, _)| id));
        if remembered.len() >= MAX_DELETED_TOPICS {
            self.record(Change::TopicRemoved(remembered[0]));
        }
        self.record(Change::TopicSet {
            id,
            name,
            partitions: 0,
        });
    }

    /// The deleted topic whose name the topic `id` has now.
    fn predecessor(&self, id: TopicId, catalog: &Catalog) -> Option<TopicId> {
        let name = &catalog.topic(id)?.name;
        let found = self
            .group()
            .deleted_topics()
            .find(|(_, it)| *it == name.as_str());
        found.map(|(id, _)| id)
    }

    /// A log that has gone back may be from before its queue was opened. A pending reset may have
    /// been applied long ago, so it keeps its generation until it is answered.
    fn on_replaced_logs(&self, catalog: &Catalog) -> Actions {
        let queues = self.group().queues.iter();
        let replaced = queues.filter(|(at, queue)| self.is_replaced(**at, queue, catalog));
        let actions = replaced.filter_map(|(at, queue)| match queue.action {
            Action::Reset(start) => queue.is_confirmed.then_some((*at, Action::Open(start))),
            action => Some((*at, action)),
        });
        actions.collect_tree()
    }

    /// Whether the partition's log or the coordinator's may have gone back after a queue's control.
    fn is_replaced(&self, at: TopicIdPartition, queue: &Queue, catalog: &Catalog) -> bool {
        queue.log != catalog.log_of(self.update.id(), at)
    }

    /// The partitions that were added to topics whose queues the group keeps.
    fn added(&self, catalog: &Catalog) -> Vec<TopicIdPartition> {
        let (group, mut added) = (self.group(), Vec::new());
        for (id, seen) in &group.topics {
            let mut queues = group.queues_of(*id);
            if queues.any(|(_, queue)| queue.action != Action::Drop) {
                added.extend(partitions_from(seen.partitions, *id, catalog));
            }
        }
        added
    }

    /// The partitions without a queue in the subscribed topics, and in those that have the name of
    /// a deleted topic of the group. A restored topic is one of these, and brings its jobs along.
    fn unopened(&self, catalog: &Catalog) -> Vec<TopicIdPartition> {
        let group = self.group();
        let mut topics = BTreeSet::new();
        topics.extend(group.subscribers.keys().filter_map(|it| catalog.id_of(it)));
        if !group.is_being_deleted {
            let names = group.deleted_topics().map(|(_, name)| name);
            topics.extend(names.filter_map(|name| catalog.id_of(name)));
        }
        let partitions = topics
            .into_iter()
            .flat_map(|id| partitions_from(0, id, catalog));
        Vec::from_iter(partitions.filter(|at| !group.queues.contains_key(at)))
    }

    /// Opens the queues that the subscriptions lack.
    pub(super) fn open(&mut self, reset: OffsetReset, catalog: &Catalog) {
        let open = Action::Open(match reset {
            OffsetReset::Earliest => Start::EARLIEST,
            OffsetReset::Latest => Start::Latest,
            OffsetReset::ByDuration(ms) => {
                Start::Time(self.now_ms.saturating_sub_unsigned(ms).max(0))
            }
        });
        let mut actions = Actions::new();
        for at in self.unopened(catalog) {
            let action = match self.predecessor(at.topic, catalog) {
                Some(_) => Action::Open(Start::EARLIEST),
                None => open,
            };
            actions.insert(at, action);
        }
        self.issue(actions, catalog);
    }

    pub(crate) fn reset(
        &mut self,
        starts: &[(TopicIdPartition, Start)],
        catalog: &Catalog,
    ) -> Result<(), Error> {
        self.check_empty()?;
        if self.group().is_being_deleted {
            return Err(Error::QueuesChanging);
        }
        self.catch_up(catalog)?;
        if !starts.iter().all(|(at, _)| catalog.has_partition(*at)) {
            return Err(Error::MetadataBehind);
        }
        let actions = starts.iter().map(|(at, it)| (*at, Action::Reset(*it)));
        self.issue(actions.collect_tree(), catalog);
        Ok(())
    }

    /// Lets the pending resets only open their queues. In a log that has lost its end they may be
    /// long past, and would then skip new records or repeat finished ones.
    pub(crate) fn give_up_resets(&mut self) {
        let group = self.group();
        let opened = group.pending.iter().filter_map(|at| {
            let queue = group.queues[at];
            // New records may have got offsets before the reset's.
            let action = Action::Open(Start::EARLIEST);
            let is_reset = matches!(queue.action, Action::Reset(_));
            is_reset.then_some((*at, Some(Queue { action, ..queue })))
        });
        self.set_queues(opened.collect());
    }

    /// Drops the queues in these topics, and returns their partitions.
    pub(crate) fn drop_queues(
        &mut self,
        topics: &BTreeSet<TopicId>,
    ) -> Result<Vec<TopicIdPartition>, Error> {
        self.check_empty()?;
        let (generation, mut partitions) = (self.next_generation(), Vec::new());
        let mut changed = Vec::new();
        for (at, queue) in topics.iter().flat_map(|id| self.group().queues_of(*id)) {
            partitions.push(*at);
            if queue.action != Action::Drop {
                changed.push((*at, Some(pending(generation, Action::Drop, queue.log))));
            }
        }
        self.set_queues(changed);
        Ok(partitions)
    }

    /// Drops all queues. The group ends when the last partition has confirmed that.
    pub(crate) fn delete(&mut self) -> Result<(), Error> {
        let topics = self.group().topics.keys().copied().collect_tree();
        self.drop_queues(&topics)?;
        if !self.group().is_being_deleted {
            self.record(Change::DeletionBegun);
        }
        Ok(())
    }

    /// Takes the answers to controls that are still pending, and ignores all others.
    pub(crate) fn report(&mut self, receipts: &[Receipt], catalog: &Catalog, has_room: bool) {
        let (mut changed, mut has_replaced) = (BTreeMap::new(), false);
        for receipt in receipts {
            let queue = self.group().queues.get(&receipt.partition).copied();
            let is_awaited = |it: &Queue| !it.is_confirmed && it.generation == receipt.generation;
            if let Some(before) = queue.filter(is_awaited) {
                let after = self.answered(before, receipt.outcome);
                if after != Some(before) {
                    changed.insert(receipt.partition, after);
                    has_replaced |= self.is_replaced(receipt.partition, &before, catalog);
                }
            }
        }
        let topics: BTreeSet<_> = changed.keys().map(|at| at.topic).collect_tree();
        self.set_queues(changed.into_iter().collect());
        for topic in topics {
            if self.group().queues_of(topic).next().is_none() {
                self.record(Change::TopicRemoved(topic));
            }
        }
        // The answer may be from the log before.
        if has_replaced && catalog.version() >= self.catalog_version {
            self.follow(catalog, has_room);
        }
    }

    /// What an outcome makes of a queue; `None`: it is gone.
    fn answered(&self, queue: Queue, outcome: Outcome) -> Option<Queue> {
        match (outcome, queue.action) {
            (Outcome::At(theirs, _), _) if theirs.generation > queue.generation => Some(Queue {
                generation: (self.next_generation()).max(theirs.generation.saturating_add(1)),
                ..queue
            }),
            (Outcome::At(..), Action::Drop) => None,
            // A log that lacks the queue gets it at the same offset, and not at a later end.
            (Outcome::At(theirs, term), action) => Some(Queue {
                action: action.starting(Start::Offset(theirs.start)),
                is_confirmed: true,
                confirmed: term.map(|term| Confirmed {
                    generation: queue.confirmed.map_or(queue.generation, |it| it.generation),
                    term,
                }),
                ..queue
            }),
            // With no queue to replace, it does what an open does, for which no join has to wait.
            (Outcome::NoRoom, Action::Reset(start)) => Some(Queue {
                action: Action::Open(start),
                ..queue
            }),
            (Outcome::NoRoom, _) => Some(queue),
        }
    }

    fn check_empty(&self) -> Result<(), Error> {
        match self.group().members.len() {
            0 => Ok(()),
            members => Err(Error::NotEmpty { members }),
        }
    }

    /// Issues controls for partitions of the catalog, and notes their topics as they are now.
    fn issue(&mut self, actions: Actions, catalog: &Catalog) {
        for id in actions
            .keys()
            .map(|at| at.topic)
            .collect_tree::<BTreeSet<_>>()
        {
            if let Some(deleted) = self.predecessor(id, catalog) {
                self.record(Change::TopicRemoved(deleted));
            }
            let topic = catalog.topic(id).expect("deleted topics have no queues");
            let seen = QueuedTopic {
                name: topic.name.clone(),
                partitions: topic.partition_count(),
            };
            if self.group().topics.get(&id) != Some(&seen) {
                self.record(seen.into_change(id));
            }
        }
        self.set_pending(actions, catalog);
    }

    fn set_pending(&mut self, actions: Actions, catalog: &Catalog) {
        let generation = self.next_generation();
        let queues = actions.into_iter().map(|(at, action)| {
            let mut queue = pending(generation, action, catalog.log_of(self.update.id(), at));
            if let (Action::Open(_), Some(reopened)) = (action, self.group().queues.get(&at)) {
                queue.confirmed = reopened.confirmed;
            }
            (at, Some(queue))
        });
        self.set_queues(queues.collect());
    }

    fn set_queues(&mut self, queues: Vec<(TopicIdPartition, Option<Queue>)>) {
        if !queues.is_empty() {
            self.record(Change::QueuesSet(queues));
        }
    }

    fn next_generation(&self) -> u64 {
        let clock = u64::try_from(self.now_ms).unwrap_or(0);
        self.group().generation.saturating_add(1).max(clock)
    }
}

fn pending(generation: u64, action: Action, log: u64) -> Queue {
    Queue {
        generation,
        action,
        log,
        is_confirmed: false,
        confirmed: None,
    }
}

/// The partitions of a topic from this number on.
fn partitions_from(first: u32, topic: TopicId, catalog: &Catalog) -> Vec<TopicIdPartition> {
    let count = catalog.topic(topic).map_or(0, |it| it.partition_count());
    let indexes = (first..count).map(PartitionIndex);
    Vec::from_iter(indexes.map(|index| TopicIdPartition { topic, index }))
}
