//! A run of a large cluster without faults. The controller's group is real, with a replica on each
//! broker; the replicas of partitions are hollow.

use std::time::Instant;

use highwater_controller::{Absence, CONTROLLER_GROUP, Command, Disks};
use highwater_storage::RaftIndex;

use super::cost::TOPIC;
use super::operator::new_topic;
use super::{Management, broker_of};
use crate::counts::Counter;
use crate::plan::{NetworkPlan, NodeId};
use crate::schedule::SECOND;
use crate::violation::{Check, Checked, Failure, broken};
use crate::world::World;

/// Topics that are asked for together.
const TOPICS_AT_ONCE: usize = 50;
/// How long one stage may take, in microseconds.
const PATIENCE: u64 = 600 * SECOND;

/// What a large run showed.
#[derive(Clone, Debug)]
pub struct Scaled {
    /// Bytes of the controller's snapshot.
    pub snapshot_bytes: usize,
    /// Whether the last broker joined by a snapshot.
    pub has_installed_snapshot: bool,
    /// Replicas that the balancer gave it.
    pub replicas_of_last: usize,
    /// Moves that it asked for, changes of the preferred leader among them.
    pub moves: u64,
    /// The time of one plan for the whole cluster.
    pub planning: std::time::Duration,
}

/// Lets all brokers but one form a cluster with topics of 100 partitions. Then the last one joins,
/// and is filled.
///
/// # Errors
/// A stage does not end.
pub fn run_large(brokers: usize, partitions: usize) -> Result<Scaled, Box<Failure>> {
    let options = crate::Options::default();
    let mut world = World::with(0, &options, |plan, _| {
        (plan.nodes, plan.is_managed) = (brokers, true);
        (plan.groups, plan.transactional, plan.perils) = Default::default();
        (plan.coordinator, plan.retention_ms) = (None, None);
        (plan.readers, plan.trims, plan.compacts) = (0, false, false);
        (plan.trouble, plan.compares_states) = (u64::MAX, false);
        plan.network = NetworkPlan {
            delay: 300,
            ..NetworkPlan::default()
        };
        plan.raft = highwater_consensus::Config {
            quiesce_ticks: 0,
            catchup_bytes: 4 << 10,
            time_slice: std::time::Duration::MAX,
            ..Default::default()
        };
        plan.storage.checkpoint_interval_bytes = (partitions as u64 * 16).max(64 << 10);
        Management {
            is_hollow: true,
            spare: [NodeId(brokers - 1)].into(),
            ..Management::default()
        }
    });
    let grown = world.grow(partitions / TOPIC.0 as usize);
    grown.map_err(|violation| world.into_failure(0, &options, violation))
}

impl World {
    fn grow(&mut self, topics: usize) -> Checked<Scaled> {
        let last = NodeId(self.plan.nodes - 1);
        self.run_until(|world| world.management.newest.brokers().len() == last.0)?;
        for number in 0..topics {
            self.ask(NodeId(0), &Command::CreateTopic(new_topic(number, TOPIC)));
            if number % TOPICS_AT_ONCE == 0 || number + 1 == topics {
                let wanted = (number + 1) * TOPIC.0 as usize;
                self.run_until(|world| world.management.newest.partition_count() == wanted)?;
            }
        }
        self.join();
        let process = |world: &'_ Self| world.nodes[last.0].process.as_ref().map(first_and_applied);
        self.run_until(|world| process(world).flatten().is_some_and(|it| it.1.0 > 0))?;
        let has_installed_snapshot = process(self).flatten().is_some_and(|it| it.0.0 > 1);
        self.run_until(|world| world.missing_in_management().is_none())?;

        let image = &self.management.newest;
        let began = Instant::now();
        image.plan_balance(&Absence::default(), &Disks::default());
        let planning = began.elapsed();
        let partitions = image.topics().flat_map(|topic| &topic.partitions);
        let held = partitions.filter_map(|it| it.replica_on(broker_of(last)));
        Ok(Scaled {
            snapshot_bytes: image.snapshot().len(),
            has_installed_snapshot,
            replicas_of_last: held.count(),
            moves: self.counts[Counter::BalancedMoves],
            planning,
        })
    }

    /// Looks ten times a second.
    fn run_until(&mut self, is_over: impl Fn(&Self) -> bool) -> Checked {
        let limit = self.now().plus(PATIENCE);
        while !is_over(self) {
            let look = self.now().plus(SECOND / 10);
            if look > limit {
                let missing = self.missing_in_management().unwrap_or_default();
                return broken(
                    Check::Liveness,
                    missing.chars().take(500).collect::<String>(),
                );
            }
            while self.now() < look {
                self.step()?;
            }
        }
        Ok(())
    }
}

/// The first and the applied index of a broker's replica of the controller.
fn first_and_applied(process: &crate::process::Process) -> Option<(RaftIndex, RaftIndex)> {
    let status = process.shard.status(CONTROLLER_GROUP)?;
    Some((status.first, status.applied))
}
