//! Replicas that fetch a missing segment whole, or one that compaction has made differ.

use highwater_consensus::{RepairStep, ShardOperation};
use highwater_storage::{DamagedRange, Refill};
use tokio::sync::oneshot::{self, Receiver, error::TryRecvError};

use super::counts::Counter;
use super::node::Placed;
use super::world::World;

/// A refill that a shard was asked to begin.
pub(super) type Begun = Receiver<highwater_storage::Result<Refill>>;

impl World {
    /// Takes the next step in refilling `range`. False if that has failed.
    pub(super) fn refill(&mut self, placed: &Placed, range: &DamagedRange) -> bool {
        let life = self.nodes[placed.node.0].life;
        let begun = self.range_repairs.refills.remove(&placed.replica);
        let Some((_, mut begun)) = begun.filter(|(asked_in, _)| *asked_in == life) else {
            let (answer, begun) = oneshot::channel();
            self.ask_to_repair(placed, RepairStep::BeginRefill(range.clone(), answer));
            (self.range_repairs.refills).insert(placed.replica, (life, begun));
            return true;
        };
        match begun.try_recv() {
            Ok(Ok(refill)) => self.complete_refill(placed, refill).is_some(),
            Err(TryRecvError::Empty) => {
                (self.range_repairs.refills).insert(placed.replica, (life, begun));
                true
            }
            _ => false,
        }
    }

    fn complete_refill(&mut self, placed: &Placed, mut refill: Refill) -> Option<()> {
        while let Some(wanted) = refill.wanted() {
            let sources = self.others(placed);
            let mut pieces = sources.filter_map(|source| self.export(source, wanted));
            pieces.find(|piece| refill.take(piece).is_ok())?;
        }
        let refilled = Box::new(refill.finish().ok()?);
        let (answer, _) = oneshot::channel();
        self.ask_to_repair(placed, RepairStep::InstallRefilled(refilled, answer));
        self.range_repairs.replicas.insert(placed.replica);
        self.counts.add(Counter::RefilledSegments, 1);
        self.note(format_args!("replica {} is refilled", placed.replica.0));
        Some(())
    }

    fn ask_to_repair(&mut self, placed: &Placed, step: RepairStep) {
        let replica = placed.replica;
        self.operate(placed.node, ShardOperation::Repair { replica, step });
    }
}
