//! Diagnostics for group descriptions: paused partitions, and members that recently timed out.
//!
//! The coordinator's Raft leader keeps them in memory, and no decision depends on them. They are
//! not replicated, so a new leader starts without them.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use highwater_proto::TopicIdPartition;

use super::command::Expiry;
use super::view::PausedPartition;

/// Maximum removed members that are remembered, across all groups.
const MAX_REMOVED: usize = 1_000;

/// A group id and a member id.
type MemberKey = (Arc<str>, Arc<str>);

/// A member that was removed after a timeout.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemovedMember {
    /// The member id.
    pub id: Arc<str>,
    /// The instance id of a static member.
    pub instance: Option<Arc<str>>,
    /// The client id.
    pub client_id: String,
    /// Which timeout expired.
    pub expiry: Expiry,
    /// When it was removed, in milliseconds since the Unix epoch.
    pub at_ms: i64,
    /// The partitions that it owned at that time. Empty for a member of a classic or share group.
    pub had: Vec<TopicIdPartition>,
}

/// The paused partitions and removed members of all groups of one coordinator.
#[derive(Debug, Default)]
pub(super) struct LeaderNotes {
    /// Each member's paused partitions, with the time they were first reported.
    paused: HashMap<MemberKey, BTreeMap<TopicIdPartition, Duration>>,
    /// Removed members, each with its group id, oldest first.
    removed: VecDeque<(Arc<str>, RemovedMember)>,
}

impl LeaderNotes {
    /// Replaces a member's paused partitions with those in the heartbeat that arrived at `at`. A
    /// partition that stays paused keeps the time of its first report.
    pub(super) fn heard(
        &mut self,
        group: &Arc<str>,
        member: &Arc<str>,
        at: Duration,
        paused: &BTreeSet<TopicIdPartition>,
    ) {
        let who = (Arc::clone(group), Arc::clone(member));
        if paused.is_empty() {
            self.paused.remove(&who);
            return;
        }
        let since = self.paused.entry(who).or_default();
        since.retain(|partition, _| paused.contains(partition));
        for partition in paused {
            since.entry(*partition).or_insert(at);
        }
    }

    /// Drops the paused partitions of all members: they may be stale after another leader's term.
    pub(super) fn forget_paused(&mut self) {
        self.paused.clear();
    }

    /// Drops the paused partitions of a member that is not in its group any more.
    pub(super) fn forget(&mut self, group: &Arc<str>, member: &Arc<str>) {
        self.paused.remove(&(Arc::clone(group), Arc::clone(member)));
    }

    /// Adds a member that timed out to the list of removed members, and drops its paused
    /// partitions. This replaces an earlier entry for the same member, or evicts the oldest entry
    /// of a full list.
    pub(super) fn remove(&mut self, group: &Arc<str>, removed: RemovedMember) {
        self.forget(group, &removed.id);
        self.removed
            .retain(|(of, before)| (of, &before.id) != (group, &removed.id));
        if self.removed.len() == MAX_REMOVED {
            self.removed.pop_front();
        }
        self.removed.push_back((Arc::clone(group), removed));
    }

    /// The partitions that a member has paused among `has`, its assigned partitions. Each comes
    /// with the time between its first report and `at`.
    pub(super) fn paused(
        &self,
        group: &Arc<str>,
        member: &Arc<str>,
        at: Duration,
        has: &[TopicIdPartition],
    ) -> Vec<PausedPartition> {
        let Some(since) = self.paused.get(&(Arc::clone(group), Arc::clone(member))) else {
            return Vec::new();
        };
        let paused = has.iter().filter_map(|partition| {
            Some(PausedPartition {
                partition: *partition,
                told_ago: at.saturating_sub(*since.get(partition)?),
            })
        });
        paused.collect()
    }

    /// The removed members of a group, most recent first.
    pub(super) fn removed(&self, group: &str) -> impl Iterator<Item = &RemovedMember> {
        let newest_first = self.removed.iter().rev();
        newest_first.filter_map(move |(of, removed)| (**of == *group).then_some(removed))
    }
}

#[cfg(test)]
mod tests {
    use highwater_proto::{PartitionIndex, TopicId};

    use super::*;

    fn partition(index: u32) -> TopicIdPartition {
        TopicIdPartition {
            topic: TopicId::from_slice(&[7; 16]).unwrap(),
            index: PartitionIndex(index),
        }
    }

    fn removed(id: &str, at_ms: i64) -> RemovedMember {
        RemovedMember {
            id: id.into(),
            instance: None,
            client_id: String::new(),
            expiry: Expiry::Session,
            at_ms,
            had: Vec::new(),
        }
    }

    fn ids<'a>(notes: &'a LeaderNotes, group: &str) -> Vec<(&'a str, i64)> {
        let removed = notes.removed(group);
        removed.map(|one| (&*one.id, one.at_ms)).collect()
    }

    #[test]
    fn paused_is_what_was_said_last_of_what_the_member_has() {
        let mut notes = LeaderNotes::default();
        let (group, member) = ("g".into(), "m".into());
        let mut says = |at_s, indexes: &[u32]| {
            let said = indexes.iter().map(|index| partition(*index)).collect();
            notes.heard(&group, &member, Duration::from_secs(at_s), &said);
            let has = [partition(1), partition(2), partition(3)];
            let paused = notes.paused(&group, &member, Duration::from_secs(10), &has);
            let paused = paused.into_iter();
            let told = paused.map(|one| (one.partition.index.0, one.told_ago.as_secs()));
            told.collect::<Vec<_>>()
        };
        assert_eq!(says(1, &[0, 1, 2]), [(1, 9), (2, 9)]);
        assert_eq!(says(4, &[0, 2, 3]), [(2, 9), (3, 6)]);
        assert_eq!(says(5, &[1, 2]), [(1, 5), (2, 9)]);
        assert_eq!(says(6, &[]), []);
        assert_eq!(says(7, &[1]), [(1, 3)]);
    }

    #[test]
    fn who_is_removed_is_remembered_once_and_for_its_group() {
        let mut notes = LeaderNotes::default();
        let group: Arc<str> = "g".into();
        notes.remove(&group, removed("a", 1));
        notes.remove(&group, removed("b", 2));
        notes.remove(&"other".into(), removed("c", 3));
        notes.remove(&group, removed("a", 4));
        assert_eq!(ids(&notes, "g"), [("a", 4), ("b", 2)]);
    }

    #[test]
    fn only_so_many_are_remembered() {
        let mut notes = LeaderNotes::default();
        let group: Arc<str> = "g".into();
        for at_ms in 0..=MAX_REMOVED as i64 {
            notes.remove(&group, removed(&at_ms.to_string(), at_ms));
        }
        let remembered = ids(&notes, "g");
        assert_eq!(remembered.len(), MAX_REMOVED);
        assert_eq!(remembered.last(), Some(&("1", 1)));
    }
}
