//! The tasks of one broker: it registers, and does the work of the controller's leader.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_consensus::machine::Role;
use highwater_consensus::{Members, ShardOperation};
use highwater_controller::membership::{Membership, Step};
use highwater_controller::{
    Absence, Balancer, CONTROLLER_GROUP, Cause, ClusterImage, ClusterView, Command, Disks,
    FOUNDING_REPLICA, LATEST_FEATURE_LEVEL, Registration, Start,
};
use highwater_proto::BrokerId;
use highwater_storage::Term;
use uuid::Uuid;

use super::moving::Moving;
use super::reconciling::Reconciling;
use super::startup::StartKind;
use super::{CALM, CLUSTER_ID, DEAD_AFTER, SEGMENT_BYTES, broker_of, node_of, since};
use crate::bug::Bug;
use crate::counts::Counter;
use crate::node::Placed;
use crate::plan::NodeId;
use crate::schedule::{MS, Time};
use crate::violation::Checked;
use crate::world::{Event, World};

/// How often a broker's tasks look, in microseconds.
const INTERVAL: u64 = 250 * MS;
/// After so much silence a broker counts as down.
const DOWN_AFTER: Duration = Duration::from_millis(600);
/// How many times sooner than in a real cluster a silent voter is replaced.
const MEMBERSHIP_PACE: u32 = 10;

/// What the tasks of one process remember.
#[derive(Default)]
pub(crate) struct Agent {
    pub(crate) view: Arc<ClusterView>,
    /// `None` while the start waits.
    pub(super) start: Option<StartKind>,
    has_replica: bool,
    pub(super) reconciling: Reconciling,
    pub(super) moving: Moving,
    leading: Option<Leading>,
}

/// What the controller's leader remembers during its term.
struct Leading {
    term: Term,
    began: Time,
    membership: Membership,
    balancer: Balancer,
}

impl Agent {
    /// The term in which it leads the controller and serves.
    pub(super) fn term(&self) -> Option<Term> {
        match self.view.role()? {
            Role::Leader { term, serving } => serving.then_some(term),
            _ => None,
        }
    }
}

pub(super) fn registration(id: NodeId, life: u64, rack: Option<String>) -> Registration {
    Registration {
        id: broker_of(id),
        incarnation_id: Uuid::from_u128(broker_of(id).0.into()),
        listeners: Vec::new(),
        rack,
        start: Start {
            number: life,
            run_id: life,
            feature_level: LATEST_FEATURE_LEVEL,
        },
        lost_controller_replica: None,
        is_set_back: false,
    }
}

pub(super) fn founding(founder: Registration, feature_level: u32) -> Command {
    Command::Found {
        cluster_id: CLUSTER_ID,
        feature_level,
        founder,
    }
}

impl World {
    /// Lets the tasks of a broker look once.
    pub(crate) fn tend(&mut self, id: NodeId) -> Checked {
        let (node, now) = (&self.nodes[id.0], self.now());
        let Some(process) = &node.process else {
            return Ok(());
        };
        let mut me = registration(id, node.life, self.management.racks.get(id.0).cloned());
        let image = process.agent.view.image();
        let pause = self.jitter.within(INTERVAL / 2..=INTERVAL);
        self.schedule.after(pause, Event::Tend(id, node.life));
        me.start = self.with_program(id, me.start);
        self.management.seen_at.insert(id, now);
        self.witness_image(id, &image)?;
        self.witness_members(id)?;
        if self.management.newest.is_retired(me.incarnation_id) {
            self.counts.add(Counter::RemovedBrokers, 1);
            self.switch_off(id, Time(u64::MAX));
            return Ok(());
        }
        if self.bug == Some(Bug::OrphansDeleted) && image.cluster_id().is_none() {
            self.delete_all_replicas(id);
        }
        let Some(start) = self.follow_start(id)? else {
            return Ok(());
        };
        self.start_controller(id, start);
        self.lead(id, &image);
        if image
            .broker(me.id)
            .is_some_and(|it| it.start.run_id == me.start.run_id)
        {
            self.create_topics(id);
            self.move_replicas(id, &image);
            if self.management.recovers {
                self.look_for_recoveries(id);
            }
            return self.reconcile(id, &image);
        }
        let command = match self.management.newest.cluster_id() {
            None if start == StartKind::Bootstrap => {
                founding(me, self.management.programs.first_level())
            }
            _ => Command::RegisterBroker(me),
        };
        self.ask(id, &command);
        Ok(())
    }

    fn delete_all_replicas(&mut self, id: NodeId) {
        if let Some(process) = &mut self.nodes[id.0].process {
            for placed in self.placed.iter().filter(|placed| placed.node == id) {
                process.delete_replica(placed);
            }
        }
    }

    /// Starts a broker's replica of the controller, once it has been given one.
    fn start_controller(&mut self, id: NodeId, start: StartKind) {
        let replica = match start {
            StartKind::Bootstrap => Some(FOUNDING_REPLICA),
            StartKind::Join | StartKind::Resume => {
                let registered = self.management.newest.broker(broker_of(id));
                registered.map(|broker| broker.controller_replica)
            }
        };
        let (Some(replica), Some(process)) = (replica, &mut self.nodes[id.0].process) else {
            return;
        };
        if !std::mem::replace(&mut process.agent.has_replica, true) {
            let group = CONTROLLER_GROUP;
            let placed = Placed {
                first_members: Members::of_voters([FOUNDING_REPLICA]),
                ..Placed::new(group, replica, id, SEGMENT_BYTES)
            };
            process.start_replica(&placed, None);
            self.operate(id, ShardOperation::ElectIfNeeded { group });
        }
    }

    /// The brokers that this one has not heard for so long. One that is cut off from it is silent
    /// for any time, which no real broker would conclude as long as others hear it.
    pub(super) fn silent(&self, id: NodeId, time: Duration) -> BTreeSet<BrokerId> {
        let is_silent = |broker: &BrokerId| {
            let seen_at = self.management.seen_at.get(&node_of(*broker));
            seen_at.is_none_or(|at| since(*at, self.now()) >= time)
                || self.network.is_cut(node_of(*broker), id)
        };
        let brokers = self.management.newest.brokers().map(|broker| broker.id);
        brokers.filter(is_silent).collect()
    }

    pub(super) fn absence(&self, id: NodeId) -> Absence {
        Absence {
            down: self.silent(id, DOWN_AFTER),
            dead: self.silent(id, DEAD_AFTER),
        }
    }

    /// The disks of the brokers that run.
    pub(super) fn disks(&self) -> Disks {
        let mut disks = Disks::default();
        for node in &self.nodes {
            let hosted = node.process.iter().flat_map(|process| process.hosted());
            let logs = Vec::from_iter(hosted.map(|(group, hosted)| {
                let segments = hosted.reader.segments();
                (*group, segments.iter().map(|it| it.bytes).sum::<u64>())
            }));
            let is_small = |(id, _): &(NodeId, _)| *id == node.id && self.calm_since.is_none();
            let small = self.management.small_disk.filter(is_small);
            let space = small.map_or(1 << 40, |(_, bytes)| bytes);
            let free = space.saturating_sub(logs.iter().map(|(_, bytes)| bytes).sum());
            disks.add(broker_of(node.id), free, logs, 80);
        }
        disks
    }

    /// The work of the controller's leader, if this broker is that.
    fn lead(&mut self, id: NodeId, image: &ClusterImage) -> Option<()> {
        let now = self.now();
        let process = self.nodes[id.0].process.as_mut()?;
        let (before, term) = (process.agent.leading.take(), process.agent.term()?);
        let status = process.shard.status(CONTROLLER_GROUP)?;
        let mut leading = before.filter(|it| it.term == term).unwrap_or(Leading {
            term,
            began: now,
            membership: Membership::default(),
            balancer: Balancer::default(),
        });
        let (now, absence) = (since(leading.began, now), self.absence(id));
        let membership = &mut leading.membership;
        match membership.next(image, &status, 3, &absence.dead, now * MEMBERSHIP_PACE) {
            Some(Step::Change(changes)) => self.change_members(id, CONTROLLER_GROUP, term, changes),
            Some(Step::RemoveBroker(broker)) => self.execute(id, Command::RemoveBroker { broker }),
            None => {}
        }
        if image.wants_moves() || Balancer::must_undo(image, &absence) {
            let Absence { down: avoid, dead } = absence.clone();
            let command = Command::ContinueMoves { avoid, dead };
            self.execute(id, command.within(self.disks().into()));
        }
        if leading.balancer.is_due(image, &absence, CALM, now) {
            let plan = image.plan_balance(&absence, &self.disks());
            if leading.balancer.accepts(&plan, now) {
                let (planned, cause) = (plan.moves.len(), plan.cause);
                let (command, postponed) = plan.begin(image);
                let begun = (planned - postponed) as u64;
                self.counts.add(Counter::BalancedMoves, begun);
                if cause == Some(Cause::DeadBroker) {
                    self.counts.add(Counter::ReplacingMoves, begun);
                }
                self.ask(id, &command);
            }
        }
        self.nodes[id.0].process.as_mut()?.agent.leading = Some(leading);
        Some(())
    }
}
