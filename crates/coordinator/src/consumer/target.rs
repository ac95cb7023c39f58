//! The target assignment of a consumer group, and the subscriptions that it is computed from.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_proto::TopicId;

use super::group::{Change, ConsumerGroup, consumers};
use super::member::{Member, MemberRecord};
use crate::assignor::{AssignmentInput, Assignor, MemberSubscription};
use crate::catalog::Catalog;
use crate::event;
use crate::group_update::GroupUpdate;
use crate::subscription::Resolver;

/// Adds a member or updates its metadata. Records no event if nothing differs.
pub(super) fn set_member(update: &mut GroupUpdate, member: Member) {
    let known = consumers(update.group())
        .record(&member.id)
        .map(|record| &record.member);
    if known.is_none_or(|known| **known != member) {
        update.record(Change::MemberSet(Arc::new(member)));
    }
}

/// Resolves all subscriptions again if `catalog` is newer than the group's version. Returns
/// whether any member's topics, or any partition count, changed.
pub(super) fn resolve_subscriptions(update: &mut GroupUpdate, catalog: &Catalog) -> bool {
    resolve_with(update, &mut Resolver::new(catalog))
}

/// The same with a resolver that other groups share.
pub(crate) fn resolve_with(update: &mut GroupUpdate, resolver: &mut Resolver<'_>) -> bool {
    let catalog = resolver.catalog;
    if catalog.version() <= update.group().catalog_version {
        return false;
    }
    let mut has_changed = false;
    let group = update.shared();
    for record in consumers(&group).records.values() {
        let topics = resolver.topics(&record.member.subscription);
        if topics != record.member.topics {
            has_changed = true;
            let member = Member {
                topics,
                tasks: record.member.tasks.resolved(catalog),
                ..record.member.as_ref().clone()
            };
            update.record(Change::MemberSet(Arc::new(member)));
        }
    }
    let is_other = |(id, count): (&TopicId, &u32)| {
        catalog
            .topic(*id)
            .is_none_or(|topic| topic.partition_count() != *count)
    };
    has_changed || update.group().topics.iter().any(is_other)
}

/// Bumps the group epoch and computes a new target assignment. If `catalog` is missing or
/// outdated, the group's last known topics are used.
pub(crate) fn retarget(update: &mut GroupUpdate, catalog: Option<&Catalog>) {
    if let Some(catalog) = catalog {
        resolve_subscriptions(update, catalog);
    }
    let newest = catalog.filter(|catalog| catalog.version() >= update.group().catalog_version);
    let wanted: BTreeSet<TopicId> = consumers(update.group())
        .records
        .values()
        .flat_map(|record| &record.member.topics)
        .copied()
        .collect();
    let count = |id: &TopicId| match newest {
        Some(catalog) => catalog.topic(*id).map(|topic| topic.partition_count()),
        None => update.group().topics.get(id).copied(),
    };
    let topics = wanted
        .iter()
        .filter_map(|id| Some((*id, count(id)?)))
        .collect();
    update.record(event::Change::EpochSet {
        epoch: update.group().epoch.next(),
        catalog_version: newest.map_or(update.group().catalog_version, Catalog::version),
        topics,
    });
    let group = update.shared();
    let records = &consumers(&group).records;
    let input = AssignmentInput {
        subscriptions: records
            .iter()
            .map(|(id, record)| (Arc::clone(id), subscription(record)))
            .collect(),
        topics: &group.topics,
        catalog,
    };
    let (targets, mut standbys) = assignor_of(consumers(&group)).assign(&input);
    for MemberRecord { member, .. } in records.values() {
        let tasks = member
            .tasks
            .with_standbys(&standbys.remove(&member.id).unwrap_or_default());
        if tasks != member.tasks {
            let member = Member {
                tasks,
                ..member.as_ref().clone()
            };
            set_member(update, member);
        }
    }
    for (member, target) in targets {
        if records
            .get(&member)
            .is_none_or(|record| *record.target != target)
        {
            let target = Arc::new(target);
            update.record(Change::TargetSet { member, target });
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
pub(crate) fn assignor_of(group: &ConsumerGroup) -> Assignor {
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
