//! Groups that quiesce, and the failure detector that they rely on, in the runs that ask for it.
//!
//! The detector is a stand-in that tells the shard what the product's does: once that a broker is
//! down, and once that it is back. It is also wrong at times, as under overload: a broker counts as
//! down while its replicas are still heard.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use highwater_consensus::machine::Role;
use highwater_consensus::{GroupId, PeerMessage, ShardOperation};

use super::bug::Bug;
use super::chance::Chance;
use super::counts::Counter;
use super::plan::{NodeId, Peril, Plan};
use super::schedule::{MS, SECOND, Time};
use super::violation::{Check, Checked, broken};
use super::world::{Event, World};

/// The interval of the brokers' heartbeats.
const BEAT: u64 = 100 * MS;
/// A broker that is not heard for this long is down.
const PATIENCE: u64 = 3 * BEAT;
/// The producers of a group work for this long, and then rest as long.
const SHIFT: u64 = 2 * SECOND;

/// What one process knows of the other brokers.
#[derive(Debug, Default)]
pub(super) struct Detector {
    /// Those that are up: the life of each, and when it was last heard.
    up: BTreeMap<NodeId, (u64, Time)>,
    /// Until when the heartbeats of each are late, though its other messages are not.
    late_until: BTreeMap<NodeId, Time>,
}

impl Plan {
    pub(super) fn add_quiescence(&mut self, chance: &mut Chance) {
        self.raft.quiesce_ticks = *chance.pick(&[1, 2, 5]);
        self.perils.push(Peril::LateHeartbeats);
    }
}

impl World {
    /// Whether the producers of a group leave it idle now.
    pub(super) fn is_resting(&self, group: GroupId) -> bool {
        self.plan.raft.quiesce_ticks > 0 && (self.now().0 / SHIFT + group.0).is_multiple_of(2)
    }

    /// Most other brokers take this one for down for a while.
    pub(super) fn delay_heartbeats(&mut self, id: NodeId) {
        let until = self.now().plus(self.fate.within(PATIENCE..=5 * SECOND));
        for node in &mut self.nodes {
            let is_misled = self.fate.percent(75);
            if let Some(process) = node.process.as_mut().filter(|_| is_misled) {
                process.detector.late_until.insert(id, until);
            }
        }
    }

    /// Does to an arriving message what a broker does.
    pub(super) fn screen(&self, id: NodeId, from: NodeId, message: &mut PeerMessage) {
        let process = self.nodes[id.0].process.as_ref();
        let is_up = process.is_some_and(|it| it.detector.up.contains_key(&from));
        if !is_up && self.bug != Some(Bug::DownBrokerTrusted) {
            message.keep_awake();
        }
    }

    /// One interval of heartbeats is over for all brokers.
    pub(super) fn watch(&mut self) -> Checked {
        self.schedule.after(BEAT, Event::Watch);
        let all = (0..self.plan.nodes).map(NodeId);
        for id in Vec::from_iter(all.clone().filter(|id| !self.is_paused(*id))) {
            self.check_sleepers(id)?;
            for other in all.clone().filter(|other| *other != id) {
                self.watch_one(id, other);
            }
        }
        Ok(())
    }

    fn watch_one(&mut self, id: NodeId, other: NodeId) {
        let (now, life) = (self.now(), self.nodes[other.0].life);
        let is_in_reach = self.nodes[other.0].process.is_some()
            && !self.is_paused(other)
            && !(self.network.is_cut(id, other) || self.network.is_cut(other, id));
        let Some(process) = &mut self.nodes[id.0].process else {
            return;
        };
        let Detector { up, late_until } = &mut process.detector;
        // The first ones that a new process gets may be late too.
        let first = || now.plus(*self.jitter.pick(&[0, 3 * SECOND]));
        let is_heard = now >= *late_until.entry(other).or_insert_with(first) && is_in_reach;
        let before = up.get(&other).copied();
        // One that has restarted is down first.
        if is_heard && before.is_none_or(|(known, _)| known == life) {
            up.insert(other, (life, now));
        } else if is_heard || before.is_some_and(|(_, at)| now > at.plus(PATIENCE)) {
            up.remove(&other);
        }
        let is_up = up.contains_key(&other);
        if is_up != before.is_some() {
            self.tell_of(id, other, is_up);
        }
    }

    fn tell_of(&mut self, id: NodeId, other: NodeId, is_up: bool) {
        let placed = self.placed.iter().filter(|it| it.node == other);
        let mut replicas = HashSet::from_iter(placed.map(|it| it.replica));
        replicas.extend(self.management.replicas_on(other));
        let replicas = Arc::new(replicas);
        let (state, news) = match is_up {
            true => ("up", ShardOperation::MembersBack { replicas }),
            false => ("down", ShardOperation::LeadersLost { replicas }),
        };
        self.note(format_args!("{id} counts {other} as {state}"));
        self.operate(id, news);
    }

    /// Nothing would wake a follower whose leader's broker counts as down already.
    fn check_sleepers(&mut self, id: NodeId) -> Checked {
        let process = self.nodes[id.0].process.as_ref();
        let Some(process) = process.filter(|it| !it.is_turn_planned) else {
            return Ok(());
        };
        let groups = process.hosted().keys();
        for status in groups.filter_map(|group| process.shard.status(*group)) {
            let Role::Follower { leader, .. } = status.role else {
                continue;
            };
            let host = leader.and_then(|leader| self.node_of(leader));
            let is_watched = host.is_some_and(|host| process.detector.up.contains_key(&host));
            if status.is_quiescent && !is_watched {
                let replica = status.replica.0;
                let detail = format!("replica {replica} of {id} sleeps under {leader:?}");
                return broken(Check::SleepersAreWatched, detail);
            }
            (self.counts).add(Counter::SleepingFollowers, status.is_quiescent.into());
        }
        Ok(())
    }
}
