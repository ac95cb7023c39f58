//! A working copy of a group, used while one command is decided.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_proto::TopicId;

use super::assignor::{AssignmentInput, Assignor, MemberSubscription};
use super::catalog::Catalog;
use super::event::{Change, Event};
use super::group::Group;
use super::member::{Member, MemberRecord};
use super::subscription::Resolver;

/// The events that a decision has produced so far, and the group with those events applied. The
/// group is copied on the first event.
pub(super) struct GroupUpdate {
    id: Arc<str>,
    group: Arc<Group>,
    events: Vec<Event>,
}

impl GroupUpdate {
    /// Starts from the group's state including pending proposals; `None` for a new group.
    pub(super) fn new(id: &Arc<str>, group: Option<&Arc<Group>>) -> Self {
        Self {
            id: Arc::clone(id),
            group: group.map_or_else(|| Arc::new(Group::new(0)), Arc::clone),
            events: Vec::new(),
        }
    }

    pub(super) fn group(&self) -> &Group {
        &self.group
    }

    pub(super) fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    pub(super) fn into_events(self) -> Vec<Event> {
        self.events
    }

    /// Applies a change to the working copy and adds its event.
    pub(super) fn record(&mut self, change: Change) {
        Arc::make_mut(&mut self.group)
            .apply(&change)
            .expect("a decision records valid changes");
        self.events.push(Event {
            group: Arc::clone(&self.id),
            change,
        });
    }

    /// Adds a member or updates its metadata. Records no event if nothing differs.
    pub(super) fn set_member(&mut self, member: Member) {
        let known = self.group.record(&member.id).map(|record| &record.member);
        if known.is_none_or(|known| **known != member) {
            self.record(Change::MemberSet(Arc::new(member)));
        }
    }

    /// Resolves all subscriptions again if `catalog` is newer than the group's version. Returns
    /// whether any member's topics, or any partition count, changed.
    pub(super) fn resolve_subscriptions(&mut self, catalog: &Catalog) -> bool {
        self.resolve_with(&mut Resolver::new(catalog))
    }

    /// The same with a resolver that other groups share.
    pub(super) fn resolve_with(&mut self, resolver: &mut Resolver<'_>) -> bool {
        let catalog = resolver.catalog;
        if catalog.version() <= self.group.catalog_version {
            return false;
        }
        let mut has_changed = false;
        let group = Arc::clone(&self.group);
        for record in group.records.values() {
            let topics = resolver.topics(&record.member.subscription);
            if topics != record.member.topics {
                has_changed = true;
                let member = Member {
                    topics,
                    tasks: record.member.tasks.resolved(catalog),
                    ..record.member.as_ref().clone()
                };
                self.record(Change::MemberSet(Arc::new(member)));
            }
        }
        let is_other = |(id, count): (&TopicId, &u32)| {
            catalog
                .topic(*id)
                .is_none_or(|topic| topic.partition_count() != *count)
        };
        has_changed || self.group.topics.iter().any(is_other)
    }

    /// Bumps the group epoch and computes a new target assignment. If `catalog` is missing or
    /// outdated, the group's last known topics are used.
    pub(super) fn retarget(&mut self, catalog: Option<&Catalog>) {
        if let Some(catalog) = catalog {
            self.resolve_subscriptions(catalog);
        }
        let newest = catalog.filter(|catalog| catalog.version() >= self.group.catalog_version);
        let wanted: BTreeSet<TopicId> = self
            .group
            .records
            .values()
            .flat_map(|record| &record.member.topics)
            .copied()
            .collect();
        let count = |id: &TopicId| match newest {
            Some(catalog) => catalog.topic(*id).map(|topic| topic.partition_count()),
            None => self.group.topics.get(id).copied(),
        };
        let topics = wanted
            .iter()
            .filter_map(|id| Some((*id, count(id)?)))
            .collect();
        self.record(Change::EpochSet {
            epoch: self.group.epoch.next(),
            catalog_version: newest.map_or(self.group.catalog_version, Catalog::version),
            topics,
        });
        let group = Arc::clone(&self.group);
        let input = AssignmentInput {
            subscriptions: group
                .records
                .iter()
                .map(|(id, record)| (Arc::clone(id), subscription(record)))
                .collect(),
            topics: &group.topics,
            catalog,
        };
        let (targets, mut standbys) = assignor_of(&group).assign(&input);
        for MemberRecord { member, .. } in group.records.values() {
            let tasks = member
                .tasks
                .with_standbys(&standbys.remove(&member.id).unwrap_or_default());
            if tasks != member.tasks {
                self.set_member(Member {
                    tasks,
                    ..member.as_ref().clone()
                });
            }
        }
        for (member, target) in targets {
            if group
                .record(&member)
                .is_none_or(|record| *record.target != target)
            {
                let target = Arc::new(target);
                self.record(Change::TargetSet { member, target });
            }
        }
    }
}

fn subscription(record: &MemberRecord) -> MemberSubscription<'_> {
    MemberSubscription {
        topics: &record.member.topics,
        target: &record.target,
        instance: record.member.instance.as_deref(),
        rack: record.member.rack.as_deref(),
        tasks: &record.member.tasks,
    }
}

/// The assignor that most members prefer. A tie goes to the one declared first in [`Assignor`].
pub(super) fn assignor_of(group: &Group) -> Assignor {
    let mut votes = BTreeMap::<_, usize>::new();
    for assignor in group
        .records
        .values()
        .filter_map(|record| record.member.assignor)
    {
        *votes.entry(assignor).or_default() += 1;
    }
    let most = votes
        .into_iter()
        .max_by_key(|(assignor, count)| (*count, std::cmp::Reverse(*assignor)));
    most.map_or_else(Assignor::default, |(assignor, _)| assignor)
}
