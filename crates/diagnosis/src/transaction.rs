//! Open transactions that hold back the readers of a partition.

use std::time::Duration;

use highwater_client::{TransactionDescription, TransactionState};

use crate::age::span_of;
use crate::cause::{Cause, Verdict};
use crate::facts::PartitionFacts;

/// Younger transactions are ordinary traffic.
const NOTICEABLE_AGE: Duration = Duration::from_secs(2);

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

/// Names the transaction that holds back the partition, if there is one.
pub(crate) fn explain(facts: &PartitionFacts) -> Option<Verdict> {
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
