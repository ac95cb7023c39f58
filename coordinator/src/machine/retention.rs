//! The expiry of committed offsets.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_consensus::machine::{Decision, Timestamp};

use super::{CoordinatorMachine, GROUPS_PER_ENTRY};
use crate::catalog::Catalog;
use crate::classic::{Phase, consumer};
use crate::command::Response;
use crate::event::{Change, Event};
use crate::offsets::Offsets;

impl CoordinatorMachine {
    pub(super) fn expire_offsets(
        &self,
        retention_ms: u64,
        catalog: &Catalog,
        now: Timestamp,
    ) -> Decision<Response> {
        let retention_ms = i64::try_from(retention_ms).unwrap_or(i64::MAX);
        let until_ms = now.0.saturating_sub(retention_ms);
        let expired = self.applied.groups.iter().filter_map(|(id, entry)| {
            let change = self
                .expire_unused_group(id, &entry.offsets, until_ms)
                .or_else(|| self.expire_unread_topics(id, &entry.offsets, catalog, until_ms))?;
            let group = Arc::clone(id);
            Some(Event { group, change })
        });
        let events: Vec<_> = expired.take(GROUPS_PER_ENTRY).collect();
        let response = if events.len() == GROUPS_PER_ENTRY {
            Response::More
        } else {
            Response::Done
        };
        self.propose(events, response)
    }

    /// Expires the old offsets of a group that has had no members since `until_ms`.
    fn expire_unused_group(&self, id: &str, offsets: &Offsets, until_ms: i64) -> Option<Change> {
        let group = self.view(id)?;
        let is_over = group.empty_since_ms? <= until_ms
            && group.classic.iter().all(|group| group.pending.is_empty())
            && (offsets.is_empty() || offsets.has_any_until(until_ms));
        is_over.then_some(Change::OffsetsExpired {
            committed_until_ms: until_ms,
        })
    }

    /// Expires the offsets of topics that a stable classic group neither subscribes to nor has
    /// committed since `until_ms`.
    fn expire_unread_topics(
        &self,
        id: &str,
        offsets: &Offsets,
        catalog: &Catalog,
        until_ms: i64,
    ) -> Option<Change> {
        let group = self.classic_group(id)?;
        let is_due = group.phase() == Phase::Stable
            && group.generation.active_since_ms <= until_ms
            && offsets.has_any_until(until_ms);
        // A proposed commit is not in `offsets` yet, and must not be removed.
        let mut proposed = self.proposals.iter().flat_map(|proposal| &proposal.events);
        if !is_due || proposed.any(|event| *event.group == *id) {
            return None;
        }
        let mut kept: BTreeSet<_> = consumer::subscribed(group, catalog)?;
        for (partition, offset) in offsets.iter() {
            // The catalog may be behind, so a topic that it lacks may be subscribed to.
            if offset.committed_at_ms > until_ms || catalog.topic(partition.topic).is_none() {
                kept.insert(partition.topic);
            }
        }
        let partitions = offsets.iter().map(|(partition, _)| *partition);
        let expired: Vec<_> = partitions
            .filter(|one| !kept.contains(&one.topic))
            .collect();
        (!expired.is_empty()).then_some(Change::OffsetsRemoved(expired))
    }
}
