//! Plans the moves that replace dead brokers, spread replicas over racks and disks, and spread
//! replicas and preferred leaders evenly over brokers. Pure.
//!
//! Replicas always leave the broker that has the most for the one that has the fewest and fits, so
//! few of them move. Coordinators are spread among themselves, because they would be lost in the
//! count of all partitions.

mod balancer;
mod disks;
mod planner;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

pub use balancer::Balancer;
pub use disks::Disks;
use disks::Usage;
pub(crate) use disks::{Fit, Room};
use highwater_proto::{
    BrokerId, CollectTree as _, KAFKA_LISTENER_PREFIX, PartitionIndex, SortIndirect as _,
};
use planner::{Load, Placed, Planner, count};

use crate::command::{Command, MoveReplicas, PartitionMove};
use crate::image::{Broker, BrokerState, ClusterImage, Topic};
use crate::machine::MOVES_UNDER_WAY;

/// Counts are nearly even if a plan changes none by more than one in so many.
const TOLERANCE: usize = 20;

/// The brokers that do not answer, or not for long.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Absence {
    /// Those that are down now.
    pub down: BTreeSet<BrokerId>,
    /// Those whose replicas are to be replaced, and that get none. One in a crash loop is among
    /// them also while it is up.
    pub dead: BTreeSet<BrokerId>,
}

impl Absence {
    /// The brokers that are down or dead: those that should get no replicas.
    pub fn all(&self) -> BTreeSet<BrokerId> {
        &self.down | &self.dead
    }
}

/// Why a plan would have to be undone or made again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    /// A broker is about to leave.
    #[error("broker {0} is being decommissioned: wait until it is gone")]
    Draining(BrokerId),
    /// A broker may come back.
    #[error("broker {0} is down: start it or decommission it first")]
    Down(BrokerId),
}

/// What a plan mends, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// Replicas are on a dead broker. Such a plan does nothing else.
    DeadBroker,
    /// A partition has fewer replicas than its topic, because a move that added some was undone.
    MissingReplicas,
    /// Replicas of a partition share a rack without need.
    Racks,
    /// A disk is beyond its limit.
    Disk,
    /// The counts of replicas or preferred leaders are uneven.
    Counts,
}

/// The moves that balance a cluster.
#[derive(Clone, Debug, Default)]
pub struct BalancePlan {
    /// Those that copy records come first.
    pub moves: Vec<PartitionMove>,
    /// `None` if the cluster is balanced, or nearly so.
    pub cause: Option<Cause>,
    /// The brokers that were missing when it was made.
    absence: Absence,
}

impl BalancePlan {
    /// The command that begins as many moves as may be under way, and the number of the others.
    pub fn begin(mut self, image: &ClusterImage) -> (Command, usize) {
        let room = MOVES_UNDER_WAY.saturating_sub(match self.cause {
            Some(Cause::DeadBroker) => image.replacements_in_progress(&self.absence),
            _ => image.moves_in_progress(&self.absence.down),
        });
        let postponed = self.moves.len().saturating_sub(room);
        self.moves.truncate(room);
        let command = Command::MoveReplicas(MoveReplicas {
            moves: self.moves,
            allow_resize: false,
            validate_only: false,
        });
        (command, postponed)
    }
}

/// Partitions that are spread among themselves.
struct Pool<'a> {
    names: Vec<(&'a Topic, PartitionIndex)>,
    before: Vec<Placed>,
    after: Vec<Placed>,
}

impl ClusterImage {
    /// What keeps the cluster from being balanced now. Dead brokers are replaced nevertheless.
    pub fn obstacle_to_balancing(&self, absence: &Absence) -> Option<Obstacle> {
        let draining = self.draining().first().copied().map(Obstacle::Draining);
        let mut expected = absence.down.difference(&absence.dead).copied();
        draining.or_else(|| expected.next().map(Obstacle::Down))
    }

    /// The brokers that Kafka's clients cannot reach, if they can reach any.
    pub fn without_kafka_listener(&self) -> BTreeSet<BrokerId> {
        let has_one = |it: &Broker| {
            it.listeners
                .iter()
                .any(|it| it.name.starts_with(KAFKA_LISTENER_PREFIX))
        };
        if !self.brokers().any(|it| has_one(it)) {
            return BTreeSet::new();
        }
        let lacking = self.brokers().filter(|it| !has_one(it));
        lacking.map(|it| it.id).collect_tree()
    }

    /// Plans the moves that balance the cluster. Partitions that are being changed count where they
    /// will be. It visits every partition.
    pub fn plan_balance(&self, absence: &Absence, disks: &Disks) -> BalancePlan {
        let active = self.brokers().filter(|it| it.state == BrokerState::Active);
        let active: BTreeSet<_> = active.map(|broker| broker.id).collect_tree();
        let mut planner = Planner {
            brokers: &active - &absence.all(),
            racks: self.racks(),
            usage: Usage::within(disks.limits.clone()),
        };
        let draining = self.draining();
        let dead = &absence.dead - &draining;
        let (coordinators, others) = self.topics().partition(|topic| topic.is_internal());
        let mut pools = [coordinators, others].map(|topics: Vec<_>| {
            let topics = Vec::from_iter(topics.into_iter().map(AsRef::as_ref));
            Pool::of(&topics, &mut planner, &draining, disks)
        });
        for pool in pools.iter_mut().filter(|_| !dead.is_empty()) {
            planner.replace_dead(&mut pool.after, &dead, |id| self.is_in_maintenance(id));
        }
        let mut cause = Some(Cause::DeadBroker);
        if pools.iter().all(|pool| pool.before == pool.after) {
            if self.obstacle_to_balancing(absence).is_some() {
                return BalancePlan::default();
            }
            // A broker that lacks what others have could not serve what it gets.
            for lacking in [&self.without_kafka_listener(), &disks.without_bucket] {
                if !planner.brokers.is_subset(lacking) {
                    planner.brokers = &planner.brokers - lacking;
                }
            }
            let causes = pools.iter_mut().map(|pool| pool.balance(&mut planner));
            cause = causes.flatten().min();
        }
        let mut moves = Vec::from_iter(pools.into_iter().flat_map(Pool::into_moves));
        moves.sort_indirect_by_key(|(copies, _)| !copies);
        BalancePlan {
            moves: moves.into_iter().map(|(_, planned)| planned).collect(),
            cause,
            absence: absence.clone(),
        }
    }
}

impl<'a> Pool<'a> {
    /// Adds the bytes of these topics to the planner's.
    fn of(
        topics: &[&'a Topic],
        planner: &mut Planner,
        draining: &BTreeSet<BrokerId>,
        disks: &Disks,
    ) -> Self {
        let mut partitions = Vec::new();
        for topic in topics {
            partitions.extend(topic.numbered().map(|(index, it)| (*topic, index, it)));
        }
        // Moves take from the front. In this order each topic gives in proportion to its size.
        partitions.sort_by_cached_key(|(topic, index, _)| {
            ((2 * u64::from(index.0) + 1) << 20) / topic.partitions.len() as u64
        });
        let (mut names, mut before) = (Vec::new(), Vec::new());
        for (topic, index, partition) in partitions {
            let on = Vec::from_iter(partition.coming().iter().map(|replica| replica.broker));
            let among =
                |brokers: &BTreeSet<BrokerId>| on.iter().filter(|id| brokers.contains(id)).count();
            let live = among(&planner.brokers);
            let is_regrowing =
                partition.recovery.is_some() && on.len() != topic.replication_factor as usize;
            // Without a majority it has no leader that could move it.
            let is_movable = !partition.is_changing()
                && partition.lost.is_empty()
                && !is_regrowing
                && among(draining) == 0
                && 2 * live > on.len();
            let bytes = disks.size_of(partition.group);
            planner.usage.count(partition, bytes);
            names.push((topic, index));
            before.push(Placed {
                brokers: on,
                bytes,
                is_fixed: !is_movable,
            });
        }
        Self {
            names,
            after: before.clone(),
            before,
        }
    }

    fn balance(&mut self, planner: &mut Planner) -> Option<Cause> {
        for partition in &mut self.after {
            let mut on = partition.brokers.iter();
            partition.is_fixed |= on.any(|id| !planner.brokers.contains(id));
        }
        // Coordinators grow whether the cluster balances itself or not.
        let wanted = self
            .names
            .iter()
            .map(|(topic, _)| match topic.is_internal() {
                true => 0,
                false => topic.replication_factor as usize,
            });
        let has_grown = planner.fill_up(&mut self.after, &Vec::from_iter(wanted));
        let (for_racks, for_disks) = planner.balance(&mut self.after);
        let is_uneven = [Load::Replicas, Load::Leaders].into_iter().any(|load| {
            let [before, after] = [&self.before, &self.after];
            let [before, after] = [before, after].map(|it| count(it, &planner.brokers, load));
            (after.iter()).any(|(id, then)| then.abs_diff(before[id]) * TOLERANCE > *then)
        });
        let causes = [
            has_grown.then_some(Cause::MissingReplicas),
            for_racks.then_some(Cause::Racks),
            for_disks.then_some(Cause::Disk),
            is_uneven.then_some(Cause::Counts),
        ];
        causes.into_iter().flatten().next()
    }

    /// Each move, and whether it copies records.
    fn into_moves(self) -> impl Iterator<Item = (bool, PartitionMove)> {
        let placed = self.before.into_iter().zip(self.after);
        let all = self.names.into_iter().zip(placed);
        let changed = all.filter(|(_, (before, after))| before.brokers != after.brokers);
        changed.map(|((topic, partition), (before, after))| {
            let copies = after.brokers.iter().any(|id| !before.brokers.contains(id));
            let planned = PartitionMove {
                topic: topic.name.clone(),
                topic_id: Some(topic.id),
                partition,
                brokers: after.brokers,
            };
            (copies, planned)
        })
    }
}
