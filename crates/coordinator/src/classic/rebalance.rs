//! The transitions between the phases of a classic group.

use std::cmp::Reverse;
use std::sync::{Arc, LazyLock};

use super::group::{Change, ClassicGroup, Generation, Phase};
use crate::event;
use crate::group::Kind;
use crate::group_update::GroupUpdate;

/// What a group looks like before its first classic event.
static UNUSED: LazyLock<ClassicGroup> = LazyLock::new(ClassicGroup::default);

/// A working copy of a classic group, used while one command is decided.
pub(crate) struct Rebalance<'a> {
    update: &'a mut GroupUpdate,
    now_ms: i64,
}

impl<'a> Rebalance<'a> {
    pub(crate) fn new(update: &'a mut GroupUpdate, now_ms: i64) -> Self {
        Self { update, now_ms }
    }

    pub(super) fn group(&self) -> &ClassicGroup {
        match &self.update.group().kind {
            Kind::Classic(group) => group,
            Kind::Consumer(_) | Kind::Share(_) => &UNUSED,
        }
    }

    pub(super) fn record(&mut self, change: Change) {
        let at_ms = self.now_ms;
        self.update.record(event::Change::Classic { at_ms, change });
    }

    pub(super) fn update(&mut self, change: impl FnOnce(&mut Generation)) {
        let mut generation = self.group().generation.clone();
        change(&mut generation);
        self.record(Change::GenerationSet(generation));
    }

    /// Starts the first rebalance of an empty group.
    pub(super) fn open(&mut self, phase: Phase, protocol_type: &str, leader: &Arc<str>) {
        self.record(Change::GenerationSet(Generation {
            id: self.group().generation.id,
            phase,
            protocol_type: protocol_type.to_owned(),
            leader: Arc::clone(leader),
            active_since_ms: self.now_ms,
            ..Generation::default()
        }));
    }

    /// Asks all members to join again, unless joins are being collected already.
    pub(super) fn prepare(&mut self) {
        if !self.group().phase().is_joining() {
            self.update(|generation| generation.phase = Phase::Preparing);
        }
    }

    /// Notes that a member has sent the awaited join or sync.
    pub(super) fn arrive(&mut self, id: &Arc<str>) {
        let member = self.group().members.get(id);
        if member.is_some_and(|member| member.is_awaited) {
            self.record(Change::Arrived(Arc::clone(id)));
        }
    }

    /// Removes a member or a pending id, if the group has it.
    pub(super) fn remove(&mut self, id: &Arc<str>) {
        if self.group().members.contains_key(id) {
            self.prepare();
        } else if !self.group().pending.contains_key(id) {
            return;
        }
        self.record(Change::Removed(Arc::clone(id)));
    }

    /// Begins the next generation if no join is outstanding.
    pub(super) fn complete_if_ready(&mut self) {
        let group = self.group();
        if group.phase().is_joining() && group.members.is_empty() {
            self.record(Change::GenerationSet(Generation {
                id: next_id(&group.generation),
                protocol_type: group.generation.protocol_type.clone(),
                ..Generation::default()
            }));
        } else if group.phase() == Phase::Preparing
            && group.pending.is_empty()
            && group.awaited().next().is_none()
        {
            self.complete();
        }
    }

    /// Removes the `silent` members, whose sessions expired, and, if the group's deadline has
    /// passed, those whose join or sync is overdue.
    pub(crate) fn expire<'b>(&mut self, silent: impl Iterator<Item = &'b Arc<str>>, is_due: bool) {
        let was_joining = self.group().phase().is_joining();
        let mut expired: Vec<_> = silent.cloned().collect();
        if is_due {
            expired.extend(self.group().overdue().map(|member| Arc::clone(&member.id)));
        }
        for id in &expired {
            self.remove(id);
        }
        if is_due && was_joining {
            self.complete();
        }
        self.complete_if_ready();
    }

    /// Begins the next generation, if a member has joined that can lead it.
    fn complete(&mut self) {
        let group = self.group();
        let previous = group.members.get(&group.generation.leader);
        let mut candidates = previous.into_iter().chain(group.members.values());
        let Some(leader) = candidates.find(|member| !member.is_awaited) else {
            return;
        };
        self.record(Change::GenerationSet(Generation {
            id: next_id(&group.generation),
            phase: Phase::Completing,
            protocol: vote(group).unwrap_or_default().to_owned(),
            leader: Arc::clone(&leader.profile.id),
            is_assigned: false,
            ..group.generation.clone()
        }));
    }
}

/// Negative generations mean "not a member" on the wire, so the count wraps to 1.
fn next_id(generation: &Generation) -> i32 {
    generation.id.checked_add(1).unwrap_or(1)
}

/// Each member votes for its first protocol that all support. The first member breaks a tie.
pub(super) fn vote(group: &ClassicGroup) -> Option<&str> {
    let offered = group.profiles().next()?.protocols.iter();
    let mut votes: Vec<(&str, usize)> = offered.map(|protocol| (&*protocol.name, 0)).collect();
    votes.retain(|(name, _)| {
        group
            .profiles()
            .all(|member| member.metadata(name).is_some())
    });
    for member in group.profiles() {
        let mut preferred = member.protocols.iter();
        let choice = preferred.find_map(|own| votes.iter().position(|(name, _)| *name == own.name));
        votes[choice?].1 += 1;
    }
    let winner = votes.into_iter().min_by_key(|(_, count)| Reverse(*count));
    winner.map(|(name, _)| name)
}
