//! When committed offsets are deleted.
//!
//! Age alone deletes no offset of an existing topic, because its group would then skip records
//! without an error. Offsets that have been [idle](IdleOffsets) for the retention time are deleted
//! if their topic is gone, or if the coordinator is nearly full.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_consensus::machine::{Decision, Timestamp};
use highwater_proto::{CollectTree as _, TopicId, TopicIdPartition};

use super::{CoordinatorMachine, GROUPS_PER_ENTRY};
use crate::catalog::Catalog;
use crate::catalog::QUEUE_REPLAY_SUFFIX;
use crate::classic::{Phase, consumer_protocol};
use crate::command::Response;
use crate::consumer;
use crate::event::{Change, Event};
use crate::group::Kind;
use crate::offsets::Offsets;
use crate::size;
use crate::state::Entry;

/// Above this share of a limit, groups with neither members nor offsets are deleted.
const CROWDED_PERCENT: usize = 75;
/// Above this share of a limit, idle offsets are evicted. The rest is room for the groups that
/// arrive before the next check.
const NEARLY_FULL_PERCENT: usize = 90;

/// The offsets of the topics that a group has neither read nor committed for the retention time.
struct IdleOffsets {
    partitions: Vec<TopicIdPartition>,
    /// Whether the group is unused and has no other offsets, so that it ends with these.
    is_whole_group: bool,
}

/// How far a coordinator is above a share of its limits.
#[derive(Clone, Copy)]
struct Excess {
    groups: usize,
    bytes: usize,
}

impl Excess {
    fn is_any(self) -> bool {
        self.groups > 0 || self.bytes > 0
    }
}

impl CoordinatorMachine {
    pub(super) fn expire_offsets(
        &self,
        retention_ms: u64,
        catalog: &Catalog,
        now: Timestamp,
    ) -> Decision<Response> {
        let retention_ms = i64::try_from(retention_ms).unwrap_or(i64::MAX);
        let until_ms = now.0.saturating_sub(retention_ms);
        let is_crowded = self.excess(CROWDED_PERCENT).is_any();
        let useless = self.expirable_groups(catalog).filter_map(|(id, entry)| {
            let change = self
                .expire_deleted_topics(id, &entry.offsets, catalog, until_ms)
                .or_else(|| {
                    self.end_bare_group(id, &entry.offsets)
                        .filter(|_| is_crowded)
                })?;
            let group = Arc::clone(id);
            Some(Event { group, change })
        });
        let events: Vec<_> = useless.take(GROUPS_PER_ENTRY).collect();
        // Nothing is evicted until these deletions are applied, since they may free enough room.
        if events.is_empty() {
            self.evict(catalog, until_ms)
        } else {
            self.propose(events, Response::More)
        }
    }

    /// The groups whose offsets may be deleted. The state in a group's own topics is worthless
    /// without the offsets that it was made at. Without those of a replay, dead records would be
    /// sent again.
    fn expirable_groups(&self, catalog: &Catalog) -> impl Iterator<Item = (&Arc<str>, &Entry)> {
        let groups = self.applied.groups.iter();
        groups.filter(|(id, _)| !catalog.is_of_owner(id) && !id.ends_with(QUEUE_REPLAY_SUFFIX))
    }

    fn excess(&self, percent: usize) -> Excess {
        let allowed = |limit: usize| limit.saturating_mul(percent) / 100;
        let groups = self.applied.groups.len();
        Excess {
            groups: groups.saturating_sub(allowed(self.limits.max_groups)),
            bytes: self.bytes().saturating_sub(allowed(self.limits.max_bytes)),
        }
    }

    /// Deletes a group's idle offsets of topics that no longer exist.
    fn expire_deleted_topics(
        &self,
        id: &str,
        offsets: &Offsets,
        catalog: &Catalog,
        until_ms: i64,
    ) -> Option<Change> {
        let mut idle = self.idle_offsets(id, offsets, catalog, until_ms)?;
        idle.partitions
            .retain(|partition| catalog.topic(partition.topic).is_none());
        idle.is_whole_group &= idle.partitions.len() == offsets.len();
        self.delete_idle(id, idle, until_ms)
    }

    /// Ends a group that has neither members nor offsets. A commit that overtakes this keeps it.
    fn end_bare_group(&self, id: &str, offsets: &Offsets) -> Option<Change> {
        let is_bare = offsets.is_empty() && self.unused_since_ms(id).is_some();
        is_bare.then_some(Change::OffsetsExpired {
            committed_until_ms: i64::MIN,
        })
    }

    /// Deletes idle offsets, longest idle first, until the coordinator is not nearly full.
    fn evict(&self, catalog: &Catalog, until_ms: i64) -> Decision<Response> {
        let mut excess = self.excess(NEARLY_FULL_PERCENT);
        let mut candidates = Vec::new();
        if excess.is_any() {
            candidates = self.eviction_candidates(catalog, until_ms);
        }
        let mut events = Vec::new();
        for (id, entry, idle) in candidates {
            if !excess.is_any() || events.len() == GROUPS_PER_ENTRY {
                break;
            }
            // A group that stays does not help against the limit of groups.
            if excess.bytes == 0 && !idle.is_whole_group {
                continue;
            }
            let freed_groups = usize::from(idle.is_whole_group);
            let freed_bytes = idle.bytes(id, entry);
            if let Some(change) = self.delete_idle(id, idle, until_ms) {
                excess.groups = excess.groups.saturating_sub(freed_groups);
                excess.bytes = excess.bytes.saturating_sub(freed_bytes);
                let group = Arc::clone(id);
                events.push(Event { group, change });
            }
        }
        if events.is_empty() {
            return self.propose(events, Response::Done);
        }
        let groups = events.iter().map(|event| Arc::clone(&event.group));
        let response = Response::Evicted(groups.collect());
        self.propose(events, response)
    }

    /// The groups with idle offsets, longest idle first.
    fn eviction_candidates(
        &self,
        catalog: &Catalog,
        until_ms: i64,
    ) -> Vec<(&Arc<str>, &Entry, IdleOffsets)> {
        let mut candidates = Vec::new();
        for (id, entry) in self.expirable_groups(catalog) {
            if let Some(idle) = self.idle_offsets(id, &entry.offsets, catalog, until_ms) {
                candidates.push((id, entry, idle));
            }
        }
        candidates.sort_by_cached_key(|(_, entry, idle)| idle.since_ms(entry));
        candidates
    }

    fn delete_idle(&self, id: &str, idle: IdleOffsets, until_ms: i64) -> Option<Change> {
        if idle.is_whole_group {
            return Some(Change::OffsetsExpired {
                committed_until_ms: until_ms,
            });
        }
        // A proposed commit is not in the applied offsets yet, and must not be removed.
        let mut proposed = self.proposals.iter().flat_map(|proposal| &proposal.events);
        let is_due = !idle.partitions.is_empty() && !proposed.any(|event| *event.group == *id);
        is_due.then_some(Change::OffsetsRemoved(idle.partitions))
    }

    /// A group's offsets that have been idle since `until_ms`; `None` if it can have none.
    fn idle_offsets(
        &self,
        id: &str,
        offsets: &Offsets,
        catalog: &Catalog,
        until_ms: i64,
    ) -> Option<IdleOffsets> {
        let is_unused = self.unused_since_ms(id).is_some_and(|ms| ms <= until_ms);
        let mut in_use = if is_unused {
            BTreeSet::new()
        } else {
            self.topics_being_read(id, offsets, catalog, until_ms)?
        };
        in_use.extend(offsets.topics_committed_after(until_ms));
        let partitions = offsets.iter().map(|(partition, _)| *partition);
        let idle = partitions.filter(|partition| !in_use.contains(&partition.topic));
        Some(IdleOffsets {
            partitions: idle.collect(),
            is_whole_group: is_unused && in_use.is_empty(),
        })
    }

    /// Since when a group has had no members, unless one is about to join or it never expires.
    fn unused_since_ms(&self, id: &str) -> Option<i64> {
        let group = self.view(id)?;
        let is_awaited = match &group.kind {
            Kind::Consumer(_) => false,
            Kind::Classic(group) => !group.pending.is_empty(),
            Kind::Share(_) => return None,
        };
        group.empty_since_ms.filter(|_| !is_awaited)
    }

    /// The topics that a group may be reading, if it has had members since `until_ms` and their
    /// subscriptions are known.
    fn topics_being_read(
        &self,
        id: &str,
        offsets: &Offsets,
        catalog: &Catalog,
        until_ms: i64,
    ) -> Option<BTreeSet<TopicId>> {
        if !offsets.has_any_until(until_ms) {
            return None;
        }
        let mut read: BTreeSet<_> = match &self.view(id)?.kind {
            Kind::Classic(group)
                if group.phase() == Phase::Stable
                    && group.generation.active_since_ms <= until_ms =>
            {
                consumer_protocol::subscribed(group, catalog)?
            }
            Kind::Consumer(group) if group.active_since_ms()? <= until_ms => {
                let partitions = offsets.iter().map(|(partition, _)| *partition);
                let read = partitions.filter(consumer::commit::is_read_by(group));
                read.map(|partition| partition.topic).collect_tree()
            }
            Kind::Classic(_) | Kind::Consumer(_) | Kind::Share(_) => return None,
        };
        // The catalog may be behind, so a topic that it lacks may be subscribed to.
        let topics = offsets.iter().map(|(partition, _)| partition.topic);
        read.extend(topics.filter(|topic| catalog.topic(*topic).is_none()));
        Some(read)
    }
}

impl IdleOffsets {
    /// The time of the last commit among these offsets, or of the last member's departure.
    fn since_ms(&self, entry: &Entry) -> Option<i64> {
        let offsets = self
            .partitions
            .iter()
            .filter_map(|it| entry.offsets.get(*it));
        let commits = offsets.map(|offset| offset.committed_at_ms);
        commits.chain(entry.group.empty_since_ms).max()
    }

    /// The room in a snapshot that their deletion frees.
    fn bytes(&self, id: &str, entry: &Entry) -> usize {
        if self.is_whole_group {
            return entry.bytes(id);
        }
        let offsets = self
            .partitions
            .iter()
            .filter_map(|it| entry.offsets.get(*it));
        offsets.map(|it| size::of_offset(it.metadata.len())).sum()
    }
}
