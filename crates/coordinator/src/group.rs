//! A group: what all kinds have in common, and the state of its own kind.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use highwater_proto::TopicId;

use super::classic::group::ClassicGroup;
use super::consumer::group::{Change as ConsumerChange, ConsumerGroup, consumers};
use super::event::Change;
use super::share::group::{Change as ShareChange, ShareGroup};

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
/// The fields beside `kind` survive a change of kind, as the offsets do. So a consumer group never
/// issues an epoch twice, even if it was classic in between.
///
/// Invariants: `empty_since_ms` is set exactly when there are no members; no member epoch is above
/// `epoch`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Group {
    pub(super) epoch: Epoch,
    /// The metadata version used to resolve the subscriptions.
    pub(super) catalog_version: u64,
    /// The subscribed topics with their partition counts.
    pub(super) topics: Arc<BTreeMap<TopicId, u32>>,
    pub(super) empty_since_ms: Option<i64>,
    pub(super) kind: Kind,
}

/// The members of a group, by the protocol of the last one that asked to join.
///
/// Matches on it name every variant, so that the compiler lists the rules that a new kind needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Also the kind of a group that only stores offsets.
    Consumer(ConsumerGroup),
    Classic(ClassicGroup),
    /// Only a new group gets this kind, and keeps it.
    Share(ShareGroup),
}

impl Group {
    /// Creates a group that counts as empty since `at_ms`.
    pub(super) fn new(at_ms: i64) -> Self {
        Self {
            epoch: Epoch(0),
            catalog_version: 0,
            topics: Arc::default(),
            empty_since_ms: Some(at_ms),
            kind: Kind::Consumer(ConsumerGroup::default()),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.member_count() == 0
    }

    pub(super) fn member_count(&self) -> usize {
        match &self.kind {
            Kind::Consumer(group) => group.records.len(),
            Kind::Classic(group) => group.members.len(),
            Kind::Share(group) => group.members.len(),
        }
    }

    /// The ids that have a session, each with its timeout in milliseconds.
    pub(super) fn sessions(&self) -> Vec<(&Arc<str>, u32)> {
        match &self.kind {
            Kind::Consumer(group) => group.sessions().collect(),
            Kind::Classic(group) => group.sessions().collect(),
            Kind::Share(group) => group.sessions().collect(),
        }
    }

    /// Checks the invariants: before a snapshot is stored, and after one is read.
    pub(super) fn check(&self) -> Result<(), String> {
        if self.is_empty() != self.empty_since_ms.is_some() {
            return Err("its member list contradicts whether it is marked as empty".to_owned());
        }
        let mut records = consumers(self).records.iter();
        match records.find(|(_, record)| record.held.epoch > self.epoch) {
            Some((id, _)) => Err(format!("member {id} is ahead of epoch {}", self.epoch)),
            None => Ok(()),
        }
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
            Change::Consumer(own) => {
                match &mut self.kind {
                    Kind::Consumer(group) => group.apply(own)?,
                    Kind::Classic(_) | Kind::Share(_) => {
                        self.convert(Kind::Consumer(Default::default()), change)?
                    }
                }
                if let ConsumerChange::HeldSet(_, held) = own {
                    self.epoch = self.epoch.max(held.epoch);
                }
            }
            Change::Classic { change: own, .. } => match &mut self.kind {
                Kind::Classic(group) => group.apply(own)?,
                Kind::Consumer(_) | Kind::Share(_) => {
                    self.convert(Kind::Classic(Default::default()), change)?
                }
            },
            Change::Share { change: own, .. } => match (&mut self.kind, own) {
                (Kind::Share(group), _) => group.apply(own)?,
                (Kind::Consumer(_), ShareChange::Founded { .. }) => {
                    self.convert(Kind::Share(Default::default()), change)?;
                }
                (Kind::Consumer(_) | Kind::Classic(_), _) => {
                    return Err("the event is for a share group, and it is none".to_owned());
                }
            },
            Change::OffsetsCommitted { .. }
            | Change::OffsetsRemoved(_)
            | Change::OffsetsExpired { .. }
            | Change::Transaction(_)
            | Change::Removed => {}
        }
        let since_ms = self.empty_since_ms.or(change.timestamp_ms());
        self.empty_since_ms = since_ms.filter(|_| self.is_empty());
        Ok(())
    }

    /// Gives an empty group another kind, and applies the first change of that kind.
    fn convert(&mut self, kind: Kind, change: &Change) -> Result<(), String> {
        if !self.is_empty() {
            return Err("it has members, and the event is for another kind of group".to_owned());
        }
        if matches!(self.kind, Kind::Share(_)) {
            return Err("it is a share group, and the event is for another kind".to_owned());
        }
        self.kind = kind;
        self.apply(change)
    }
}
