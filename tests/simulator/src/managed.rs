//! Runs in which the real controller places the replicas.
//!
//! Brokers found a cluster, join it and follow its images. The controller's machine, the balancer,
//! and the rules for members, moves and a broker's replicas are the product's. What carries them
//! out is simulated: `agent` stands in for a broker's tasks, `reconciling` for its reconciler, and
//! `moving` for the leaders' part of a move. `operator` adds and removes brokers, moves partitions,
//! and lets brokers and racks die. `judge` has the checks, and `scale` the run of a large cluster.
//! `startup` follows and checks the decision of each start. Some runs add `rights` and `upgrades`,
//! others `recovery`.

mod agent;
mod cost;
mod judge;
mod moving;
mod operator;
mod reconciling;
mod recovery;
mod rights;
mod scale;
mod startup;
mod upgrades;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

pub(crate) use agent::Agent;
pub use cost::{Costs, compare_costs};
use highwater_consensus::{GroupId, Members, ReplicaId};
use highwater_controller::backup::BackupCommand;
use highwater_controller::reconcile::Location;
use highwater_controller::{CONTROLLER_GROUP, ClusterImage, Command, FIRST_PARTITION_GROUP};
use highwater_proto::BrokerId;
use highwater_storage::RaftIndex;
use operator::Deed;
pub use scale::{Scaled, run_large};
use uuid::Uuid;

use crate::Options;
use crate::chance::Chance;
use crate::plan::{GroupPlan, NodeId, Peril, Plan, WRITE_ONCE_BYTES};
use crate::schedule::{SECOND, Time};
use crate::world::{Event, World};

const CLUSTER_ID: Uuid = Uuid::from_u128(1);
/// Brokers that are there from the start.
const FOUNDERS: usize = 3;
/// Stands for `cluster.balance_after_ms`.
const CALM: Duration = Duration::from_secs(3);
/// Stands for `cluster.replace_dead_after_ms`.
const DEAD_AFTER: Duration = Duration::from_secs(7);
const SEGMENT_BYTES: u64 = 16 << 10;
/// Batches that the producers of a run make, about.
const BATCHES: u64 = 600;

/// What the simulator knows and decides about a managed cluster.
#[derive(Debug, Default)]
pub(crate) struct Management {
    /// What the operator may do.
    deeds: Vec<Deed>,
    /// The rack of each broker, if they have any.
    racks: Vec<String>,
    /// A broker whose disk is small until the trouble ends, and its bytes.
    small_disk: Option<(NodeId, u64)>,
    /// The partitions and the replication factor of each topic.
    topics: Vec<(u32, u32)>,
    moves_at_once: usize,
    /// Whether brokers only note their replicas of partitions, and moves copy nothing.
    is_hollow: bool,
    /// Brokers that have not been started yet.
    spare: BTreeSet<NodeId>,
    /// Brokers that stay down until that time.
    off_until: BTreeMap<NodeId, Time>,
    /// Brokers that were to be decommissioned, or are dead for good.
    leaving: BTreeSet<NodeId>,
    has_death: bool,
    /// When each broker last did something.
    seen_at: BTreeMap<NodeId, Time>,
    /// The newest image that any broker has shown, and since when.
    newest: Arc<ClusterImage>,
    changed_at: Time,
    images: BTreeMap<u64, Arc<ClusterImage>>,
    /// Every replica that there ever was.
    routes: BTreeMap<ReplicaId, NodeId>,
    locations: BTreeMap<ReplicaId, Location>,
    /// The members of each group at the highest index that a replica has applied.
    members: BTreeMap<GroupId, (RaftIndex, Members)>,
    revoked: rights::Revoked,
    programs: upgrades::Programs,
    /// Whether the operator recovers partitions.
    recovers: bool,
    recoveries: recovery::Recoveries,
}

impl Management {
    /// Draws a managed run, and changes the plan to fit it.
    pub(crate) fn draw(plan: &mut Plan, mut chance: Chance, options: &Options) -> Self {
        plan.is_managed = true;
        plan.nodes = FOUNDERS + 1 + chance.place(4);
        let racks = *chance.pick(&["", "", "abcabca", "aabbcca", "abababa"]);
        let deeds = Deed::ALL.into_iter().filter(|_| chance.percent(60));
        let deeds = Vec::from_iter(deeds.chain([Deed::Join; 2]));
        let small = (
            NodeId(chance.place(plan.nodes)),
            chance.within(4..=200) << 10,
        );
        let some = |chance: &mut Chance| *chance.pick(&[1, 2, 3, 5, 8]);
        let factor = *chance.pick(&[1, 2, 3, 3, 3]);
        let topics = vec![(some(&mut chance), 3), (some(&mut chance), factor)];
        let partitions = topics.iter().map(|(count, _)| u64::from(*count)).sum();
        let group = |number| GroupPlan {
            group: GroupId(FIRST_PARTITION_GROUP.0 + number),
            replicas: Vec::new(),
            segment_bytes: SEGMENT_BYTES,
        };
        plan.groups = (0..partitions).map(group).collect();
        plan.coordinator = Some(group(partitions));
        plan.transactional.clear();
        (plan.compacts, plan.retention_ms) = (false, None);
        plan.perils.retain(|peril| peril.suits_management());
        let operator = std::iter::repeat_n(Peril::Operator, 1 + plan.perils.len());
        plan.perils.extend(operator);
        plan.trouble += 15 * SECOND;
        plan.producers_per_group = 1;
        plan.think_time = 2 * plan.trouble * partitions / BATCHES;
        plan.max_value_bytes = plan.max_value_bytes.min(1000);
        plan.is_differential = chance.percent(50);
        plan.storage.write_once_bytes = u64::from(plan.is_differential) * WRITE_ONCE_BYTES;
        let mut management = Self {
            deeds,
            racks: racks.chars().map(String::from).collect(),
            small_disk: chance.percent(25).then_some(small),
            topics,
            moves_at_once: 1 + chance.place(4),
            spare: (FOUNDERS..plan.nodes).map(NodeId).collect(),
            ..Self::default()
        };
        if options.administered {
            // Only a broker that is cut off stays behind for long. A dead one would hold the
            // feature level back for good.
            plan.perils.push(Peril::Partition);
            management.deeds.retain(|deed| *deed != Deed::Death);
        }
        if options.recovered {
            management.add_recoveries(plan);
            if options.backs_up {
                management.spare_survivors();
            }
        }
        management
    }

    /// The controller must outlive the majority of a partition, which takes brokers beside its
    /// voters. None dies, because it may hold the only replica of a recovered partition.
    fn add_recoveries(&mut self, plan: &mut Plan) {
        (plan.nodes, plan.coordinator) = (plan.nodes.max(FOUNDERS + 2), None);
        (self.recovers, self.spare) = (true, BTreeSet::new());
        self.deeds
            .retain(|deed| !matches!(deed, Deed::Death | Deed::Join));
        self.deeds.extend([Deed::LoseMajority; 3]);
    }

    /// Lets one majority be lost at a time, and no other broker be down for long. Then most
    /// recoveries give up records.
    fn spare_survivors(&mut self) {
        self.recoveries.next_loss_at = Some(Time::default());
        self.deeds
            .retain(|deed| !matches!(deed, Deed::Outage | Deed::RackOutage));
    }

    /// Whether a broker's process must not start now.
    pub(crate) fn keeps_off(&self, node: NodeId, now: Time) -> bool {
        self.spare.contains(&node) || self.off_until.get(&node).is_some_and(|at| now < *at)
    }

    /// The broker of a replica.
    pub(crate) fn node_of(&self, replica: ReplicaId) -> Option<NodeId> {
        self.routes.get(&replica).copied()
    }

    pub(crate) fn replicas_on(&self, node: NodeId) -> impl Iterator<Item = ReplicaId> {
        let routes = self.routes.iter().filter(move |(_, at)| **at == node);
        routes.map(|(replica, _)| *replica)
    }
}

impl World {
    /// Lets rights and programs change.
    pub(crate) fn begin_administration(&mut self) {
        self.begin_rights();
        self.begin_upgrades();
    }

    /// Sends a command from one broker to the controller. Its answer is lost: the images show what
    /// came of it.
    fn ask(&mut self, from: NodeId, command: &Command) {
        let Some((to, _)) = self.controller() else {
            return;
        };
        for delay in self.network.delays(from, to) {
            let asking = Event::Ask(to, Box::new(command.clone()));
            self.schedule.after(delay, asking);
        }
    }

    /// The controller's own broker hands it a command.
    pub(crate) fn ask_about_backup(&mut self, command: BackupCommand) {
        let Some((leader, _)) = self.controller() else {
            return;
        };
        self.execute(leader, command.into());
    }

    /// Hands a command to a broker's replica of the controller.
    pub(crate) fn execute(&mut self, id: NodeId, command: Command) {
        self.note(format_args!("{id} is asked {command:?}"));
        if let Some(process) = &mut self.nodes[id.0].process {
            let command = highwater_machines::Command::Controller(command);
            process.command(CONTROLLER_GROUP, command, 0, 0);
            self.plan_turn(id);
        }
    }

    /// The broker that leads the controller in the newest term, and the members that it knows.
    fn controller(&self) -> Option<(NodeId, Members)> {
        let leading = self.nodes.iter().filter_map(|node| {
            let process = node.process.as_ref()?;
            Some((process.agent.term()?, node.id, process))
        });
        let (_, id, process) = leading.max_by_key(|(term, ..)| *term)?;
        Some((id, process.shard.status(CONTROLLER_GROUP)?.members))
    }
}

fn broker_of(node: NodeId) -> BrokerId {
    BrokerId(u32::try_from(node.0 + 1).unwrap_or(u32::MAX))
}

fn node_of(broker: BrokerId) -> NodeId {
    NodeId(broker.0 as usize - 1)
}

fn since(then: Time, now: Time) -> Duration {
    Duration::from_micros(now.0 - then.0)
}
