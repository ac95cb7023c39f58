//! Open transactions that hold back the readers of a partition.

use std::time::Duration;

use highwater_client::{PartitionDescription, TransactionDescription, TransactionState};

use crate::age::span_of;
use crate::cause::{Cause, Verdict};
use crate::facts::PartitionFacts;

/// Younger transactions are ordinary traffic.
pub(crate) const NOTICEABLE_AGE: Duration = Duration::from_secs(2);

/// The oldest of `open` that has held back a partition for a noticeable time.
pub(crate) fn oldest_in(
    open: &[TransactionDescription],
    topic: &str,
    partition: u32,
) -> Option<TransactionDescription> {
    let holds_back = |one: &&TransactionDescription| {
        one.age >= Some(NOTICEABLE_AGE) && one.partitions.iter().any(|of| of.is(topic, partition))
    };
    open.iter()
        .filter(holds_back)
        .max_by_key(|one| one.age)
        .cloned()
}

/// Where a transaction that is not among `open` holds back a partition.
pub(crate) fn unlisted_in(
    open: &[TransactionDescription],
    topic: &str,
    seen: &PartitionDescription,
) -> Option<u64> {
    let stable = seen.replica.as_ref()?.last_stable_offset?;
    let mut listed = open.iter().flat_map(|one| &one.partitions);
    (!listed.any(|of| of.is(topic, seen.partition))).then_some(stable.0)
}

/// Names the transaction that holds back the partition, if there is one.
pub(crate) fn explain(facts: &PartitionFacts) -> Option<Verdict> {
    if let Some(offset) = facts.held_back_at {
        let why = format!(
            "readers of committed records wait at offset {offset} for a transaction that no \
             coordinator names; see `highwater transaction list`. If its coordinator has lost it, \
             it is aborted within seconds, once all partitions of __consumer_groups have a leader"
        );
        return Some(Verdict::new(Cause::OpenTransaction, why));
    }
    let transaction = facts.open_transaction.as_ref()?;
    let age = transaction.age?;
    let outlook = match transaction.state {
        TransactionState::Open => format!(
            "it times out in {}; `highwater transaction abort` ends it sooner",
            span_of(transaction.timeout.saturating_sub(age))
        ),
        state => format!("it is {state}, which needs a leader for each of its partitions"),
    };
    let why = format!(
        "readers of committed records wait for the transaction of {:?}, which began {} ago: \
         {outlook}",
        transaction.owner.to_string(),
        span_of(age)
    );
    Some(Verdict::new(Cause::OpenTransaction, why))
}
