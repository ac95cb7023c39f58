//! Processes that run on a copy of a running broker's disk, and the brokers that refuse them.
//!
//! A clone has the replica ids of its original and another run id. Nothing is sent to it, because
//! the address is the original's, so its replicas soon ask for votes. In a run with clones every
//! message passes the product's [`Table::admit`] before it reaches a shard.
//!
//! A clone ends when it is refused as a duplicate. It also ends when its original is down or out of
//! reach, where it would pass for that broker restored elsewhere and nothing is promised.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_cluster::peer::duplicates::{Refusal, Resident, Run, Sender, Table};
use highwater_proto::BrokerId;
use uuid::Uuid;

use super::bug::Bug;
use super::chance::Chance;
use super::counts::Counter;
use super::node::Node;
use super::plan::{NodeId, Peril};
use super::violation::{Check, Checked, broken};
use super::world::{Event, World};

/// The run ids of clones begin here. That of a broker's own process is its life.
const FIRST_CLONE_RUN: u64 = 1 << 32;

/// The process that sent a message.
#[derive(Clone, Copy, Debug)]
pub(super) struct Origin {
    pub(super) node: NodeId,
    run: u64,
}

/// The clones of a run.
#[derive(Debug)]
pub(super) struct Clones {
    /// By run id.
    running: BTreeMap<u64, Cloned>,
    /// Stands for the virtual time 0. Only differences from it have an effect.
    began: Instant,
    chance: Chance,
}

#[derive(Debug)]
struct Cloned {
    node: Node,
    /// The life of the original in which its disk was copied.
    of_life: u64,
}

/// Whom one process listens to.
#[derive(Debug, Default)]
pub(super) struct Admissions {
    table: Table,
    /// The last process of each broker that was admitted. Its stream stays open when it dies, as
    /// after a power loss, so its successor has to displace it.
    streams: BTreeMap<NodeId, Arc<Run>>,
}

impl Origin {
    fn is_clone(self) -> bool {
        self.run >= FIRST_CLONE_RUN
    }
}

impl Clones {
    pub(super) fn new(chance: Chance) -> Self {
        Self {
            running: BTreeMap::new(),
            began: Instant::now(),
            chance,
        }
    }
}

impl Admissions {
    fn admit(&mut self, from: Origin, resident: Resident, now: Instant) -> Result<(), Refusal> {
        let number = u8::try_from(from.node.0 + 1).expect("a run has five brokers at most");
        let sender = Sender {
            broker: BrokerId(number.into()),
            incarnation_id: Uuid::from_u128(number.into()),
            run_id: from.run,
        };
        let run = self.table.admit(&sender, resident, now)?;
        self.streams.insert(from.node, run);
        Ok(())
    }
}

impl World {
    /// A broker's own process.
    pub(super) fn origin(&self, node: NodeId) -> Origin {
        let run = self.nodes[node.0].life;
        Origin { node, run }
    }

    /// Starts a process on a copy of a broker's disk, if that broker is in reach.
    pub(super) fn start_clone(&mut self, id: NodeId) -> Checked {
        if !self.is_in_reach(id) {
            return Ok(());
        }
        let original = &self.nodes[id.0];
        let of_life = original.life;
        let mut node = original.copy(&self.plan, self.clones.chance.split());
        let marked = &self.damaged | &self.range_repairs.replicas;
        if !node.start(&self.plan, &self.placed, &marked)? {
            return Ok(());
        }
        let run = FIRST_CLONE_RUN + self.counts[Counter::Clones];
        self.counts.add(Counter::Clones, 1);
        self.clones.running.insert(run, Cloned { node, of_life });
        self.note(format_args!("a clone of {id} started"));
        self.step_clone(run);
        Ok(())
    }

    /// A tick, a turn and a sync of a clone. What it says is not witnessed: it is no replica's word
    /// unless it is admitted.
    pub(super) fn step_clone(&mut self, run: u64) {
        self.end_uncovered_clones();
        let now = self.now();
        let Some(Cloned { node, .. }) = self.clones.running.get_mut(&run) else {
            return;
        };
        let (from, clock) = (Origin { node: node.id, run }, node.clock(now));
        self.schedule
            .after(node.tick_interval, Event::StepClone(run));
        let Some(process) = &mut node.process else {
            return;
        };
        process.tick();
        let report = process.turn(clock).report;
        if report.needs_sync {
            // A clone whose disk fails only has less to say.
            drop(process.store.sync());
        }
        for message in report.messages {
            let Some(to) = self.node_of(message.to()) else {
                continue;
            };
            self.transmit(from, to, &message);
        }
    }

    /// Whether a message of `from` reaches the shard of `id`.
    pub(super) fn admits(&mut self, id: NodeId, from: Origin) -> Checked<bool> {
        if !self.plan.perils.contains(&Peril::Cloning) {
            return Ok(true);
        }
        self.end_uncovered_clones();
        if from.is_clone() && !self.clones.running.contains_key(&from.run) {
            return Ok(false);
        }
        let of = from.node;
        let original = &self.nodes[of.0];
        let running = original.process.as_ref().map(|_| original.life);
        let resident = match self.bug {
            Some(Bug::CloneAdmitted) => Resident::Run(from.run),
            _ => running.map_or(Resident::Nobody, Resident::Run),
        };
        let now = self.clones.began + Duration::from_micros(self.now().0);
        let Some(process) = &mut self.nodes[id.0].process else {
            return Ok(false);
        };
        match process.admissions.admit(from, resident, now) {
            Ok(()) if from.is_clone() => broken(
                Check::OneProcessPerBroker,
                format!("{id} listens to a clone of {of}, which runs"),
            ),
            Ok(()) => Ok(true),
            Err(refusal) if running == Some(from.run) => broken(
                Check::OneProcessPerBroker,
                format!("{id} refuses the process at the address of {of}: {refusal:?}"),
            ),
            Err(Refusal::Duplicate) if from.is_clone() => {
                self.clones.running.remove(&from.run);
                self.counts.add(Counter::RefusedClones, 1);
                self.note(format_args!("{id} refuses a clone of {of}, which ends"));
                Ok(false)
            }
            // Such as a late message of a process that has a successor.
            Err(_) => Ok(false),
        }
    }

    /// Ends the clones of which nothing is promised, and all once the trouble is over.
    fn end_uncovered_clones(&mut self) {
        for (run, clone) in std::mem::take(&mut self.clones.running) {
            let id = clone.node.id;
            let is_beside = self.nodes[id.0].life == clone.of_life && self.is_in_reach(id);
            if is_beside && self.calm_since.is_none() {
                self.clones.running.insert(run, clone);
            } else {
                self.note(format_args!("a clone of {id} is stopped"));
            }
        }
    }

    /// Whether every broker that asks at the address of `id` gets an answer.
    fn is_in_reach(&self, id: NodeId) -> bool {
        let is_cut = |other| self.network.is_cut(id, other) || self.network.is_cut(other, id);
        self.nodes[id.0].process.is_some()
            && !self.is_paused(id)
            && !(0..self.plan.nodes).map(NodeId).any(is_cut)
    }
}
