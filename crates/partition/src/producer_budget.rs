//! The count of producers over all replicas of a broker.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::producer_limits::{ProducerCount, ProducerLimits};

/// The producers that a broker's replicas hold, leaders and followers alike, and their limits.
#[derive(Debug)]
pub struct ProducerBudget {
    per_partition: usize,
    per_broker: usize,
    partitions: AtomicUsize,
    remembered: AtomicUsize,
    evicted: AtomicUsize,
}

impl ProducerBudget {
    /// A budget with the limits `topics.max_producers` and `topics.max_producers_per_broker`.
    pub fn new(per_partition: usize, per_broker: usize) -> Self {
        Self {
            per_partition,
            per_broker,
            partitions: AtomicUsize::new(0),
            remembered: AtomicUsize::new(0),
            evicted: AtomicUsize::new(0),
        }
    }

    /// The sum over all replicas.
    pub fn held(&self) -> ProducerCount {
        ProducerCount {
            remembered: self.remembered.load(Ordering::Relaxed),
            evicted: self.evicted.load(Ordering::Relaxed),
        }
    }

    /// The limits in force for each partition.
    pub fn limits(&self) -> ProducerLimits {
        let partitions = self.partitions.load(Ordering::Relaxed);
        ProducerLimits::new(self.per_partition, self.per_broker, self.held(), partitions)
    }
}

/// Without a limit over all partitions.
impl Default for ProducerBudget {
    fn default() -> Self {
        Self::new(10_000, usize::MAX)
    }
}

/// One replica's part of the budget, which is given back when this is dropped.
#[derive(Debug)]
pub(super) struct Reservation {
    budget: Arc<ProducerBudget>,
    held: ProducerCount,
}

impl Reservation {
    pub(super) fn new(budget: Arc<ProducerBudget>) -> Self {
        budget.partitions.fetch_add(1, Ordering::Relaxed);
        Self {
            budget,
            held: ProducerCount::default(),
        }
    }

    pub(super) fn limits(&self) -> ProducerLimits {
        self.budget.limits()
    }

    /// Sets what the replica holds. All shards read the sums, so only a change writes to them.
    pub(super) fn set(&mut self, held: ProducerCount) {
        let change = |sum: &AtomicUsize, from: usize, to: usize| {
            if from != to {
                sum.fetch_add(to.wrapping_sub(from), Ordering::Relaxed);
            }
        };
        let before = std::mem::replace(&mut self.held, held);
        change(&self.budget.remembered, before.remembered, held.remembered);
        change(&self.budget.evicted, before.evicted, held.evicted);
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.set(ProducerCount::default());
        self.budget.partitions.fetch_sub(1, Ordering::Relaxed);
    }
}
