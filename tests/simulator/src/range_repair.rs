//! Replicas that run with damage in applied entries: they fetch those from the others, or else let
//! a whole replica lead and are rebuilt.

use std::collections::{BTreeMap, BTreeSet};

use highwater_consensus::{ReplicaId, ReplicaStatus, ShardOperation};
use highwater_partition::PartitionRole;
use highwater_storage::{DamageKind, DamagedRange, ExportedFrames, LogReader, MissingFrames};

use super::bug::Bug;
use super::counts::Counter;
use super::node::Placed;
use super::plan::NodeId;
use super::refill::Begun;
use super::violation::{Check, Checked, broken};
use super::world::World;

/// Payload bytes of one fetch: few, so that a range takes several.
const PIECE_BYTES: u64 = 1 << 10;

/// What came of damage in applied entries.
#[derive(Debug, Default)]
pub(super) struct RangeRepairs {
    /// Replicas in which a segment was repaired. A checkpoint may still mark them as damaged.
    pub(super) replicas: BTreeSet<ReplicaId>,
    /// The refills that were asked for, each with the life of its broker.
    pub(super) refills: BTreeMap<ReplicaId, (u64, Begun)>,
    /// Damaged replicas that are to lead, and then to fill another.
    pub(super) to_fill_from: Vec<Placed>,
}

impl World {
    /// Every running replica looks after its damaged ranges.
    pub(super) fn repair_ranges(&mut self) -> Checked {
        if self.bug == Some(Bug::DamageNotRepaired) {
            return Ok(());
        }
        for placed in self.placed.clone() {
            let Some((reader, status)) = self.running(&placed) else {
                continue;
            };
            let ranges = reader.damaged_ranges();
            let is_explained = self.damaged.contains(&placed.replica)
                || self.range_repairs.replicas.contains(&placed.replica);
            if let Some(range) = ranges.first().filter(|_| !is_explained) {
                let (replica, reason) = (placed.replica.0, &range.reason);
                let detail = format!("replica {replica} is damaged without a cause: {reason}");
                return broken(Check::LogsComeBack, detail);
            }
            for range in &ranges {
                if self.repair_range(&placed, &reader, &status, range) == Some(true) {
                    let is_filling = self.moves.iter().any(|one| one.group == placed.group);
                    self.range_repairs.replicas.insert(placed.replica);
                    self.counts.add(Counter::RepairedSegments, 1);
                    self.counts
                        .add(Counter::RepairedWhileFilling, is_filling.into());
                    self.note(format_args!("replica {} is repaired", placed.replica.0));
                }
            }
            let left = reader.damaged_ranges();
            if let Some(range) = left.iter().find(|one| one.kind != DamageKind::Refilled) {
                if !self.refill(&placed, range) {
                    self.give_way(&placed, &status);
                }
            } else if !left.is_empty() {
                self.plan_checkpoint(placed.node);
            } else if self.range_repairs.replicas.contains(&placed.replica)
                && self.damaged.contains(&placed.replica)
                && self.survey(placed.node).whole.contains(&placed.replica)
            {
                self.damaged.remove(&placed.replica);
            }
        }
        Ok(())
    }

    /// Whether a segment was repaired; `None` if the range is still damaged.
    fn repair_range(
        &self,
        placed: &Placed,
        reader: &LogReader,
        status: &ReplicaStatus,
        range: &DamagedRange,
    ) -> Option<bool> {
        let Some(mut repair) = reader.begin_repair(range).ok()? else {
            return Some(false);
        };
        while let Some(wanted) = repair.wanted() {
            let sources = self.others(placed);
            let mut pieces = sources.filter_map(|source| self.export(source, wanted));
            if wanted.to > status.commit.next() || !pieces.any(|piece| repair.take(&piece).is_ok())
            {
                return None;
            }
        }
        repair.finish().ok().map(|()| true)
    }

    /// The other replicas of its group that its broker can reach.
    pub(super) fn others<'a>(&'a self, placed: &'a Placed) -> impl Iterator<Item = &'a Placed> {
        self.placed.iter().filter(|other| {
            other.group == placed.group
                && other.replica != placed.replica
                && !self.network.is_cut(placed.node, other.node)
                && !self.network.is_cut(other.node, placed.node)
        })
    }

    pub(super) fn export(&self, source: &Placed, wanted: MissingFrames) -> Option<ExportedFrames> {
        let (reader, status) = self.hosted_with_status(source)?;
        let indexes = wanted.from..wanted.to.min(status.commit.next());
        if indexes.is_empty() {
            return None;
        }
        reader.export(indexes, PIECE_BYTES).ok()
    }

    /// Lets a whole replica lead in place of a damaged one, and fill a new one.
    fn give_way(&mut self, placed: &Placed, status: &ReplicaStatus) {
        let is_whole = |other: &&Placed| {
            let running = self.running(other);
            running.is_some_and(|(reader, _)| reader.damaged_ranges().is_empty())
        };
        let whole: Vec<_> = self.others(placed).filter(is_whole).cloned().collect();
        let leader = self.leader_of(placed.group).map(|(node, _)| node);
        let mut followers = status.followers.iter();
        let successor = followers.find(|follower| {
            let is_whole = whole.iter().any(|one| one.replica == follower.replica);
            is_whole && follower.is_in_sync && !follower.is_learner
        });
        if let Some(successor) = successor {
            self.hand_over(placed.node, placed, successor.replica);
        } else if whole.iter().any(|one| Some(one.node) == leader) && self.can_rebuild(placed) {
            let node = self.place_for(placed);
            self.replace(placed, node);
        }
    }

    /// Asks the broker that leads the group of `placed` to let another replica lead.
    pub(super) fn hand_over(&mut self, leader: NodeId, placed: &Placed, to: ReplicaId) {
        if let Some(process) = &mut self.nodes[leader.0].process {
            let group = placed.group;
            process.operate(ShardOperation::TransferLeader { group, to });
            self.plan_turn(leader);
        }
    }

    /// A replica that takes part in its group.
    pub(super) fn running(&self, placed: &Placed) -> Option<(LogReader, ReplicaStatus)> {
        let process = self.nodes[placed.node.0].process.as_ref()?;
        let role = process.hosted().get(&placed.group)?.shared.role();
        self.hosted_with_status(placed)
            .filter(|_| role != PartitionRole::Quarantined)
    }

    fn hosted_with_status(&self, placed: &Placed) -> Option<(LogReader, ReplicaStatus)> {
        if placed.is_removed || placed.is_aside || self.is_paused(placed.node) {
            return None;
        }
        let process = self.nodes[placed.node.0].process.as_ref()?;
        let hosted = process.hosted().get(&placed.group)?;
        let status = process.shard.status(placed.group)?;
        let is_it = hosted.replica == placed.replica && status.replica == placed.replica;
        is_it.then(|| (hosted.reader.clone(), status))
    }
}
