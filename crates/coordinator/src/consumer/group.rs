//! The members of a consumer group with their assignments, and the changes that the log makes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_proto::TopicIdPartition;

use super::member::{CurrentAssignment, Member, MemberRecord};
use crate::group::{Group, Kind};

/// A change of one member of a consumer group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// Adds a member or updates its metadata.
    MemberSet(Arc<Member>),
    /// Removes a member at this time.
    MemberRemoved { member: Arc<str>, at_ms: i64 },
    /// Sets a member's target assignment.
    TargetSet {
        member: Arc<str>,
        target: Arc<BTreeSet<TopicIdPartition>>,
    },
    /// Sets the current assignment of the member with this id.
    HeldSet(Arc<str>, Arc<CurrentAssignment>),
}

impl Change {
    /// The id of the member.
    pub(crate) fn member(&self) -> &Arc<str> {
        match self {
            Self::MemberSet(member) => &member.id,
            Self::MemberRemoved { member, .. }
            | Self::TargetSet { member, .. }
            | Self::HeldSet(member, _) => member,
        }
    }

    /// Whether the member leaves, for good or for a while.
    pub(crate) fn is_departure(&self) -> bool {
        match self {
            Self::MemberRemoved { .. } => true,
            Self::HeldSet(_, held) => held.is_away,
            Self::MemberSet(_) | Self::TargetSet { .. } => false,
        }
    }
}

/// A consumer group.
///
/// Invariants: `owners` maps exactly the assigned and revoking partitions to their members;
/// `instances` maps exactly the static members' instance ids to their member ids.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ConsumerGroup {
    pub(crate) records: BTreeMap<Arc<str>, MemberRecord>,
    pub(crate) instances: BTreeMap<Arc<str>, Arc<str>>,
    pub(crate) owners: BTreeMap<TopicIdPartition, Arc<str>>,
}

/// The consumers of a group. A group of another kind has none.
pub(crate) fn consumers(group: &Group) -> &ConsumerGroup {
    static NONE: ConsumerGroup = ConsumerGroup {
        records: BTreeMap::new(),
        instances: BTreeMap::new(),
        owners: BTreeMap::new(),
    };
    match &group.kind {
        Kind::Consumer(group) => group,
        Kind::Classic(_) | Kind::Share(_) => &NONE,
    }
}

impl ConsumerGroup {
    /// The record of a member.
    pub(crate) fn record(&self, member: &str) -> Option<&MemberRecord> {
        self.records.get(member)
    }

    /// Since when it has had members without a break, as far as they know.
    pub(crate) fn active_since_ms(&self) -> Option<i64> {
        let records = self.records.values();
        records.filter_map(|it| it.member.active_since_ms).min()
    }

    /// Whether every member has reached its target.
    pub(crate) fn is_settled(&self) -> bool {
        self.records.values().all(MemberRecord::is_settled)
    }

    /// Each member's id and session timeout.
    pub(crate) fn sessions(&self) -> impl Iterator<Item = (&Arc<str>, u32)> {
        let records = self.records.iter();
        records.map(|(id, record)| (id, record.member.session_timeout_ms))
    }

    /// Applies a change. The error says why it is invalid.
    pub(crate) fn apply(&mut self, change: &Change) -> Result<(), String> {
        match change {
            Change::MemberSet(member) => self.set_member(member)?,
            Change::MemberRemoved { member, .. } => self.remove(member)?,
            Change::TargetSet { member, target } => {
                self.record_mut(member)?.target = Arc::clone(target);
            }
            Change::HeldSet(member, held) => self.set_held(member, held)?,
        }
        Ok(())
    }

    /// Adds a member of a snapshot. The error says what it contradicts.
    pub(super) fn restore(&mut self, record: MemberRecord) -> Result<(), String> {
        let id = &record.member.id;
        if self.records.contains_key(id) {
            return Err(format!("member {id} appears twice"));
        }
        self.set_member(&record.member)?;
        self.set_held(id, &record.held)?;
        self.record_mut(id)?.target = record.target;
        Ok(())
    }

    fn set_member(&mut self, member: &Arc<Member>) -> Result<(), String> {
        let record = self
            .records
            .entry(Arc::clone(&member.id))
            .or_insert_with(|| MemberRecord {
                member: Arc::clone(member),
                held: Arc::default(),
                target: Arc::default(),
            });
        let previous = std::mem::replace(&mut record.member, Arc::clone(member));
        if let Some(instance) = previous.instance.as_ref()
            && previous.instance != member.instance
        {
            self.instances.remove(instance);
        }
        if let Some(instance) = &member.instance {
            let before = self
                .instances
                .insert(Arc::clone(instance), Arc::clone(&member.id));
            if before.is_some_and(|before| before != member.id) {
                return Err(format!("instance {instance} has two members"));
            }
        }
        Ok(())
    }

    fn record_mut(&mut self, member: &str) -> Result<&mut MemberRecord, String> {
        self.records
            .get_mut(member)
            .ok_or_else(|| format!("there is no member {member}"))
    }

    fn remove(&mut self, member: &str) -> Result<(), String> {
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
        Ok(())
    }
}
