//! The members of one group and their assignments.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use highwater_proto::{TopicId, TopicIdPartition};

use super::classic::group::ClassicGroup;
use super::consumer::member::{CurrentAssignment, MemberRecord};
use super::event::Change;

/// A counter of a group's changes, starting at 0. A member's epoch is the group epoch at which it
/// was last assigned partitions or, over Kafka's protocol, finished revoking some.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Epoch(pub u64);

impl Epoch {
    /// The next epoch.
    pub(super) fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The membership of one group.
///
/// Invariants: `owners` maps exactly the assigned and revoking partitions to their members;
/// `instances` maps exactly the static members' instance ids to their member ids; `empty_since_ms`
/// is set exactly when there are no members; no member epoch is above `epoch`; a group with
/// `classic` has no member records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Group {
    pub(super) epoch: Epoch,
    /// The metadata version used to resolve the subscriptions.
    pub(super) catalog_version: u64,
    /// The subscribed topics with their partition counts.
    pub(super) topics: Arc<BTreeMap<TopicId, u32>>,
    pub(super) records: BTreeMap<Arc<str>, MemberRecord>,
    pub(super) instances: BTreeMap<Arc<str>, Arc<str>>,
    pub(super) owners: BTreeMap<TopicIdPartition, Arc<str>>,
    pub(super) empty_since_ms: Option<i64>,
    /// Present if the last member that asked to join used the classic protocol.
    pub(super) classic: Option<ClassicGroup>,
}

impl Group {
    /// Creates a group that counts as empty since `at_ms`.
    pub(super) fn new(at_ms: i64) -> Self {
        Self {
            epoch: Epoch(0),
            catalog_version: 0,
            topics: Arc::default(),
            records: BTreeMap::new(),
            instances: BTreeMap::new(),
            owners: BTreeMap::new(),
            empty_since_ms: Some(at_ms),
            classic: None,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.member_count() == 0
    }

    pub(super) fn member_count(&self) -> usize {
        let classic = self.classic.as_ref();
        classic.map_or(self.records.len(), |classic| classic.members.len())
    }

    pub(super) fn is_settled(&self) -> bool {
        self.records.values().all(MemberRecord::is_settled)
    }

    /// Applies a membership change. The error says why it is invalid.
    pub(super) fn apply(&mut self, change: &Change) -> Result<(), String> {
        match change {
            Change::EpochSet {
                epoch,
                catalog_version,
                topics,
            } => {
                if *epoch <= self.epoch {
                    return Err(format!("epoch {epoch} follows {}", self.epoch));
                }
                self.epoch = *epoch;
                self.catalog_version = *catalog_version;
                self.topics = Arc::new(topics.clone());
            }
            Change::MemberSet(member) => {
                if self
                    .classic
                    .take()
                    .is_some_and(|old| !old.members.is_empty())
                {
                    return Err("a KIP-848 member joins classic members".to_owned());
                }
                self.empty_since_ms = None;
                let record = self
                    .records
                    .entry(Arc::clone(&member.id))
                    .or_insert_with(|| MemberRecord {
                        member: Arc::clone(member),
                        held: Arc::default(),
                        target: Arc::default(),
                    });
                record.member = Arc::clone(member);
                if let Some(instance) = &member.instance {
                    let before = self
                        .instances
                        .insert(Arc::clone(instance), Arc::clone(&member.id));
                    if before.is_some_and(|before| before != member.id) {
                        return Err(format!("instance {instance} has two members"));
                    }
                }
            }
            Change::MemberRemoved { member, at_ms } => self.remove(member, *at_ms)?,
            Change::TargetSet { member, target } => {
                self.record_mut(member)?.target = Arc::clone(target);
            }
            Change::HeldSet { member, held } => self.set_held(member, held)?,
            Change::Classic { at_ms, change } => {
                if !self.records.is_empty() {
                    return Err("a group of KIP-848 members has a classic event".to_owned());
                }
                self.classic.get_or_insert_default().apply(change)?;
                let since_ms = self.empty_since_ms.unwrap_or(*at_ms);
                self.empty_since_ms = self.is_empty().then_some(since_ms);
            }
            Change::OffsetsCommitted { .. }
            | Change::OffsetsRemoved(_)
            | Change::OffsetsExpired { .. }
            | Change::Transaction(_)
            | Change::Removed => {}
        }
        Ok(())
    }

    fn record_mut(&mut self, member: &str) -> Result<&mut MemberRecord, String> {
        self.records
            .get_mut(member)
            .ok_or_else(|| format!("there is no member {member}"))
    }

    fn remove(&mut self, member: &str, at_ms: i64) -> Result<(), String> {
        let record = self
            .records
            .remove(member)
            .ok_or_else(|| format!("there is no member {member}"))?;
        for partition in record.held.partitions() {
            self.owners.remove(&partition);
        }
        if let Some(instance) = &record.member.instance {
            self.instances.remove(instance);
        }
        if self.records.is_empty() {
            self.empty_since_ms = Some(at_ms);
        }
        Ok(())
    }

    fn set_held(&mut self, member: &Arc<str>, held: &Arc<CurrentAssignment>) -> Result<(), String> {
        let record = self.record_mut(member)?;
        let before = std::mem::replace(&mut record.held, Arc::clone(held));
        for partition in before
            .partitions()
            .filter(|partition| held.since(*partition).is_none())
        {
            self.owners.remove(&partition);
        }
        for partition in held.partitions() {
            let owner = self
                .owners
                .entry(partition)
                .or_insert_with(|| Arc::clone(member));
            if owner != member {
                return Err(format!(
                    "{partition:?} is given to {member} and belongs to {owner}"
                ));
            }
        }
        self.epoch = self.epoch.max(held.epoch);
        Ok(())
    }

    /// The record of a member.
    pub(super) fn record(&self, member: &str) -> Option<&MemberRecord> {
        self.records.get(member)
    }
}
