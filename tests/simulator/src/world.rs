//! The simulated cluster: one loop that takes the next event, lets it happen, and checks what came
//! of it.

use std::collections::{BTreeMap, BTreeSet};

use highwater_consensus::{DiskRead, NewFile, PeerMessage, ReplicaId};

use super::Options;
use super::ageing::Ageing;
use super::attempt::Attempt;
use super::backlog::Backlog;
use super::backup::Backups;
use super::bug::{Bug, InWorld};
use super::caching::Caching;
use super::chance::Chance;
use super::clones::{Clones, Origin};
use super::committer::Committer;
use super::compaction::{Cleaning, Compaction};
use super::counts::Counts;
use super::erasure::Erasing;
use super::ledger::Ledger;
use super::link::Actors;
use super::log_copy::Pulling;
use super::managed::Management;
use super::membership::Move;
use super::network::Network;
use super::node::{Node, Placed};
use super::perils::Perils;
use super::plan::{NodeId, Peril, Plan};
use super::producer::{AttemptId, Producer};
use super::range_repair::RangeRepairs;
use super::schedule::{MS, Schedule, Time};
use super::tiering::{self, Tiering};
use super::trace::Trace;
use super::traffic::Told;
use super::transactions::Transactions;
use super::violation::{Check, Checked, Failure, Violation, broken};
use super::witness::Witness;

/// The most events at one instant in a run that makes progress.
const MOST_AT_ONCE: u32 = 10_000;

/// Something that happens at a time. What happens to a broker's process names its life.
#[derive(Debug)]
pub(super) enum Event {
    Turn(NodeId, u64),
    Tick(NodeId, u64),
    Deliver(NodeId, Origin, Box<PeerMessage>),
    BeginSync(NodeId, u64),
    RetrySync(NodeId, u64),
    EndSync(NodeId, u64),
    Heartbeat(NodeId, u64, u64),
    Checkpoint(NodeId, u64),
    DiskRead(NodeId, u64, Box<DiskRead>),
    NewFile(NodeId, u64, Box<NewFile>),
    Pull(NodeId, u64, Box<Pulling>),
    Upkeep(NodeId, u64),
    Clean(NodeId, u64, Box<Cleaning>),
    /// The tasks of a broker look, in a managed run.
    Tend(NodeId, u64),
    /// A command reaches the broker that led the controller.
    Ask(NodeId, Box<highwater_controller::Command>),
    LookForDirt,
    Tier(NodeId, tiering::Step),
    /// A broker takes a step of the erasure.
    Erase(NodeId),
    Restart(NodeId),
    /// A broker goes down until then, in a managed run.
    SwitchOff(NodeId, Time),
    /// The next tick of the clone with this run id.
    StepClone(u64),
    EndShortage(NodeId),
    /// A pause is over.
    Resume(NodeId),
    Produce(usize),
    Resend(usize),
    Request(NodeId, AttemptId),
    Hear(AttemptId, Told),
    Timeout(AttemptId),
    Commit,
    PollActors,
    ReadCommitted,
    ProduceCached,
    Read,
    Trim,
    Move,
    RepairReplicas,
    Beat,
    /// The failure detectors look, where groups quiesce.
    Watch,
    Peril,
    LosePower,
    Repair,
    EndTrouble,
    Judge,
}

/// See the module's documentation.
pub(super) struct World {
    pub(super) plan: Plan,
    pub(super) bug: Option<Bug>,
    pub(super) planted: InWorld,
    pub(super) perils: Perils,
    pub(super) counts: Counts,
    pub(super) schedule: Schedule<Event>,
    pub(super) trace: Trace,
    pub(super) nodes: Vec<Node>,
    pub(super) placed: Vec<Placed>,
    pub(super) moves: Vec<Move>,
    /// Moves that began.
    pub(super) moved: u64,
    /// The replicas that have lost durable data, whether or not that was detected.
    pub(super) damaged: BTreeSet<ReplicaId>,
    pub(super) range_repairs: RangeRepairs,
    pub(super) network: Network,
    pub(super) producers: Vec<Producer>,
    /// The client that commits offsets, if there is a coordinator.
    pub(super) committer: Option<Committer>,
    pub(super) actors: Actors,
    pub(super) transactions: Transactions,
    pub(super) attempts: BTreeMap<AttemptId, Attempt>,
    pub(super) next_attempt: AttemptId,
    pub(super) next_batch: u64,
    pub(super) ledger: Ledger,
    pub(super) witness: Witness,
    /// Draws for clients, perils, small delays, and damage: apart, so that a change of one leaves
    /// the others alone.
    pub(super) clients: Chance,
    pub(super) fate: Chance,
    pub(super) jitter: Chance,
    pub(super) rot: Chance,
    pub(super) ageing: Ageing,
    pub(super) compaction: Compaction,
    pub(super) caching: Caching,
    pub(super) clones: Clones,
    pub(super) tiering: Tiering,
    pub(super) erasing: Erasing,
    pub(super) backups: Backups,
    pub(super) backlog: Backlog,
    pub(super) management: Management,
    /// When the trouble was over, once it is.
    pub(super) calm_since: Option<Time>,
    pub(super) is_done: bool,
    /// Events that have happened since the time last advanced.
    pub(super) at_once: u32,
}

impl World {
    /// Runs to the end, or to the first broken promise.
    pub(super) fn run(&mut self) -> Checked {
        while !self.is_done {
            self.step()?;
        }
        Ok(())
    }

    /// Lets the next event happen.
    pub(super) fn step(&mut self) -> Checked {
        let before = self.now();
        let Some(event) = self.schedule.next() else {
            return broken(Check::Liveness, "nothing is left to happen");
        };
        self.at_once = if self.now() == before {
            self.at_once + 1
        } else {
            0
        };
        if self.at_once > MOST_AT_ONCE {
            return broken(Check::Liveness, format!("time stands still at {event:?}"));
        }
        self.happen(event)
    }

    pub(super) fn into_failure(
        self,
        seed: u64,
        options: &Options,
        violation: Violation,
    ) -> Box<Failure> {
        Box::new(Failure {
            seed,
            options: options.clone(),
            time: self.now(),
            perils: self.perils.happened,
            violation,
            plan: self.plan.to_string(),
            last_events: self.trace.into_last(),
        })
    }

    pub(super) fn now(&self) -> Time {
        self.schedule.now()
    }

    pub(super) fn note(&mut self, event: std::fmt::Arguments<'_>) {
        self.trace.note(self.schedule.now(), event);
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each kind")]
    fn happen(&mut self, event: Event) -> Checked {
        match event {
            Event::Turn(node, life)
            | Event::Tick(node, life)
            | Event::BeginSync(node, life)
            | Event::RetrySync(node, life)
            | Event::EndSync(node, life)
            | Event::Heartbeat(node, life, _)
            | Event::Checkpoint(node, life)
            | Event::Upkeep(node, life)
            | Event::Tend(node, life)
            | Event::Clean(node, life, _)
            | Event::DiskRead(node, life, _)
            | Event::NewFile(node, life, _)
            | Event::Pull(node, life, _) => self.happen_to(node, life, event),
            Event::Deliver(node, ..) | Event::Request(node, _) if self.is_paused(node) => {
                self.nodes[node.0].unread.push(event);
                Ok(())
            }
            Event::Resume(node) => {
                self.resume(node);
                Ok(())
            }
            Event::Deliver(node, from, mut message) => {
                if self.admits(node, from)? {
                    self.screen(node, from.node, &mut message);
                    self.deliver(node, *message);
                }
                Ok(())
            }
            Event::StepClone(run) => {
                self.step_clone(run);
                Ok(())
            }
            Event::Request(node, attempt) => {
                self.request(node, attempt);
                Ok(())
            }
            Event::Ask(node, command) => {
                self.execute(node, *command);
                Ok(())
            }
            Event::Restart(node) => self.restart(node),
            Event::SwitchOff(node, until) => {
                self.switch_off(node, until);
                Ok(())
            }
            Event::Produce(producer) => {
                self.produce(producer);
                Ok(())
            }
            Event::Resend(producer) => {
                self.send_batches(producer);
                Ok(())
            }
            Event::Hear(attempt, told) => {
                self.hear(attempt, told);
                Ok(())
            }
            Event::Timeout(attempt) => {
                self.time_out(attempt);
                Ok(())
            }
            Event::Commit => {
                self.commit();
                Ok(())
            }
            Event::PollActors => self.poll_actors(),
            Event::ReadCommitted => self.read_committed(),
            Event::ProduceCached => {
                self.produce_cached();
                Ok(())
            }
            Event::Read => self.read(),
            Event::LookForDirt => {
                self.look_for_dirt();
                Ok(())
            }
            Event::Tier(node, step) => {
                self.step_tiering(node, step);
                Ok(())
            }
            Event::Erase(node) => self.step_erasure(node),
            Event::Trim => {
                self.trim();
                Ok(())
            }
            Event::Move => {
                self.step_moves();
                Ok(())
            }
            Event::RepairReplicas => self.repair_replicas(),
            Event::Beat => {
                self.beat();
                Ok(())
            }
            Event::Watch => self.watch(),
            Event::Peril => self.peril(),
            Event::LosePower => {
                if self.calm_since.is_none() {
                    self.note(format_args!("the power of all goes"));
                    self.lose_power();
                }
                Ok(())
            }
            Event::Repair => {
                self.note(format_args!("the network is whole again"));
                self.network.repair();
                Ok(())
            }
            Event::EndShortage(node) => {
                self.end_shortage(node);
                Ok(())
            }
            Event::EndTrouble => self.end_trouble(),
            Event::Judge => self.judge(),
        }
    }

    pub(super) fn is_paused(&self, node: NodeId) -> bool {
        self.now() < self.nodes[node.0].paused_until
    }

    /// Has a process read what reached it while it was paused, unless it is paused again.
    pub(super) fn resume(&mut self, id: NodeId) {
        if self.is_paused(id) {
            return;
        }
        // Clients have connections of their own, which may be read first.
        let is_one_turn = self.plan.perils.contains(&Peril::Backlog);
        let peers_wait = *self.jitter.pick(&[0, MS]) * u64::from(!is_one_turn);
        for event in std::mem::take(&mut self.nodes[id.0].unread) {
            let is_of_peer = matches!(event, Event::Deliver(..));
            self.schedule
                .after(u64::from(is_of_peer) * peers_wait, event);
        }
    }

    /// Breaks the connections of a process that is gone: what it had not read is lost, and its
    /// clients hear that.
    pub(super) fn disconnect(&mut self, id: NodeId) {
        for event in std::mem::take(&mut self.nodes[id.0].unread) {
            if let Event::Request(_, attempt) = event {
                self.schedule.after(MS, Event::Hear(attempt, Told::Unknown));
            }
        }
    }

    /// What happens to a process, unless it is gone; a paused one meets it later.
    fn happen_to(&mut self, id: NodeId, life: u64, event: Event) -> Checked {
        let node = &self.nodes[id.0];
        if node.life != life || node.process.is_none() {
            return Ok(());
        }
        if self.is_paused(id) {
            let until = node.paused_until;
            self.schedule.at(until, event);
            return Ok(());
        }
        match event {
            Event::Tick(..) => {
                self.tick(id);
                Ok(())
            }
            Event::BeginSync(..) => self.begin_sync(id),
            Event::RetrySync(..) => self.retry_sync(id),
            Event::EndSync(..) => self.end_sync(id),
            Event::Heartbeat(_, _, syncs) => self.heartbeat(id, syncs),
            Event::Checkpoint(..) => self.step_checkpoint(id),
            Event::DiskRead(_, _, read) => {
                self.finish_aside(id, || read.run());
                Ok(())
            }
            Event::NewFile(_, _, file) => {
                self.finish_aside(id, || file.run());
                Ok(())
            }
            Event::Clean(_, _, cleaning) => self.step_cleaning(id, *cleaning),
            Event::Pull(_, _, pulling) => self.step_pull(id, *pulling),
            Event::Tend(..) => self.tend(id),
            Event::Upkeep(..) => {
                self.keep_up(id);
                Ok(())
            }
            _ => self.turn(id),
        }
    }

    fn tick(&mut self, id: NodeId) {
        let node = &mut self.nodes[id.0];
        let event = Event::Tick(id, node.life);
        self.schedule.after(node.tick_interval, event);
        if let Some(process) = &mut node.process
            && process.wants_ticks
        {
            process.tick();
            self.plan_turn(id);
        }
    }

    fn deliver(&mut self, id: NodeId, message: PeerMessage) {
        if let Some(process) = &mut self.nodes[id.0].process {
            process.message(message);
            self.plan_turn(id);
        }
    }
}
