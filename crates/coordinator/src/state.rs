//! All groups of one coordinator.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::event::{Change, Event};
use super::group::{Group, Kind};
use super::offsets::Offsets;
use super::size;
use super::transaction::table::Table;

/// A group and its offsets, kept apart so that membership changes need not touch the many offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) group: Arc<Group>,
    pub(super) offsets: Offsets,
}

impl Entry {
    /// Upper bound on its size in a snapshot.
    pub(super) fn bytes(&self, id: &str) -> usize {
        size::of_group(id, &self.group) + size::of_kind(&self.group.kind) + self.offsets.bytes()
    }
}

/// A coordinator's state at some log index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct State {
    pub(super) groups: BTreeMap<Arc<str>, Entry>,
    /// Members of all groups.
    pub(super) members: usize,
    /// Upper bound on the snapshot size of all groups.
    pub(super) bytes: usize,
    pub(super) transactions: Table,
    /// Identifies the latest repair that gave up entries of the log; 0 if there was none.
    pub(super) repair_id: u32,
}

impl State {
    pub(super) fn get(&self, group: &str) -> Option<&Entry> {
        self.groups.get(group)
    }

    /// The latest time at which an offset was committed or a group became empty; 0 if there is
    /// none.
    pub(super) fn latest_ms(&self) -> i64 {
        let of_entry = |entry: &Entry| {
            let commits = entry
                .offsets
                .iter()
                .map(|(_, offset)| offset.committed_at_ms);
            commits.chain(entry.group.empty_since_ms).max()
        };
        let latest = self.groups.values().filter_map(of_entry).max();
        latest.unwrap_or_default()
    }

    /// Checks the invariants of each group.
    pub(super) fn check(&self) -> Result<(), String> {
        self.groups.iter().try_for_each(|(id, entry)| {
            let checked = entry.group.check();
            checked.map_err(|reason| format!("group {id}: {reason}"))
        })
    }

    /// Applies an event. The error says why it is invalid.
    pub(super) fn apply(&mut self, event: &Event) -> Result<(), String> {
        self.transactions.supersede(event);
        self.apply_change(event)
    }

    fn apply_change(&mut self, event: &Event) -> Result<(), String> {
        match &event.change {
            Change::Transaction(change) => {
                let group = Arc::clone(&event.group);
                let commit = self.transactions.apply(&group, change);
                commit.map_or(Ok(()), |change| self.apply_change(&Event { group, change }))
            }
            Change::Removed => {
                // The group may have expired with its offsets after this deletion was decided.
                if let Some(removed) = self.groups.remove(&event.group) {
                    self.members -= removed.group.member_count();
                    self.bytes -= removed.bytes(&event.group);
                }
                Ok(())
            }
            Change::OffsetsExpired { committed_until_ms } => {
                self.expire(&event.group, *committed_until_ms);
                Ok(())
            }
            Change::OffsetsCommitted { at_ms, offsets } => {
                let kept = &mut self.entry(&event.group, *at_ms).offsets;
                let before = kept.bytes();
                kept.commit(*at_ms, offsets);
                let after = kept.bytes();
                self.bytes = self.bytes + after - before;
                Ok(())
            }
            Change::OffsetsRemoved(partitions) => {
                if let Some(entry) = self.groups.get_mut(&event.group) {
                    let before = entry.offsets.bytes();
                    entry.offsets.remove(partitions);
                    self.bytes -= before - entry.offsets.bytes();
                }
                Ok(())
            }
            change => {
                // A group that a join creates is never empty, so its time does not matter.
                let entry = self.entry(&event.group, change.timestamp_ms().unwrap_or(0));
                let before = (
                    entry.group.member_count(),
                    changed_part_bytes(event, &entry.group),
                );
                let applied = Arc::make_mut(&mut entry.group).apply(change);
                let after = (
                    entry.group.member_count(),
                    changed_part_bytes(event, &entry.group),
                );
                self.members = self.members + after.0 - before.0;
                self.bytes = self.bytes + after.1 - before.1;
                applied.map_err(|problem| format!("group {}: {problem}", event.group))
            }
        }
    }

    fn entry(&mut self, group: &Arc<str>, at_ms: i64) -> &mut Entry {
        self.groups.entry(Arc::clone(group)).or_insert_with(|| {
            let entry = Entry {
                group: Arc::new(Group::new(at_ms)),
                offsets: Offsets::default(),
            };
            self.bytes += entry.bytes(group);
            entry
        })
    }

    fn expire(&mut self, group: &str, committed_until_ms: i64) {
        let Some(entry) = self.groups.get_mut(group) else {
            return;
        };
        if !entry.group.is_empty() {
            return;
        }
        let before = entry.bytes(group);
        entry.offsets.expire(committed_until_ms);
        if entry.offsets.is_empty() {
            self.groups.remove(group);
            self.bytes -= before;
        } else {
            self.bytes -= before - entry.bytes(group);
        }
    }
}

/// Upper bound on the snapshot size of the part of a group that an event changes.
fn changed_part_bytes(event: &Event, group: &Group) -> usize {
    match &event.change {
        Change::EpochSet { .. } => size::of_group(&event.group, group),
        // An event of another kind replaces all that the group's own kind stores.
        Change::Consumer(change) => match &group.kind {
            Kind::Consumer(group) => group.record(change.member()).map_or(0, size::of_record),
            Kind::Classic(_) | Kind::Share(_) => size::of_kind(&group.kind),
        },
        Change::Classic { change, .. } => match &group.kind {
            Kind::Classic(group) => size::of_classic_part(group, change),
            Kind::Consumer(_) | Kind::Share(_) => size::of_kind(&group.kind),
        },
        Change::Share { change, .. } => match &group.kind {
            Kind::Share(group) => size::of_share_part(group, change),
            Kind::Consumer(_) | Kind::Classic(_) => size::of_kind(&group.kind),
        },
        Change::OffsetsCommitted { .. }
        | Change::OffsetsRemoved(_)
        | Change::OffsetsExpired { .. }
        | Change::Transaction(_)
        | Change::Removed => 0,
    }
}
