//! Open transactions that hold back the readers of a partition.

use std::time::Duration;

use highwater_client::question::ANSWER_LIMIT;
use highwater_client::{Admin, TransactionDescription, TransactionState};
use tokio::time::{Instant, timeout};

use crate::age::span_of;
use crate::cause::{Cause, Diagnosis};
use crate::facts::{PartitionFacts, ReplicaHealth};
use crate::gather::Brokers;

/// Younger transactions are ordinary traffic.
const NOTICEABLE_AGE: Duration = Duration::from_secs(2);
/// Time between two looks at a partition whose readers are held back.
const LOOK_AGAIN_AFTER: Duration = Duration::from_millis(200);

/// Where a transaction holds back the readers of a partition, according to its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HeldBack {
    pub(crate) offset: u64,
    /// Older brokers do not name it.
    pub(crate) producer_id: Option<i64>,
}

/// The oldest of `open` that has held back a partition for a noticeable time. It must be that of
/// the producer that the leader names, if any: a transaction that is ending may have ended here.
pub(crate) fn oldest_in(
    open: &[TransactionDescription],
    (topic, partition): (&str, u32),
    held_back: Option<HeldBack>,
) -> Option<TransactionDescription> {
    let blocking = held_back.and_then(|it| it.producer_id);
    let holds_back = |one: &&TransactionDescription| {
        let is_open = one.state == TransactionState::Open;
        one.age >= Some(NOTICEABLE_AGE)
            && blocking.map_or(is_open, |id| id == one.writer_id)
            && one.partitions.iter().any(|of| of.is(topic, partition))
    };
    open.iter()
        .filter(holds_back)
        .max_by_key(|one| one.age)
        .cloned()
}

impl PartitionFacts {
    /// Where a transaction holds back its readers, if none is named.
    fn unnamed_at(&self) -> Option<u64> {
        let offset = self.held_back.map(|it| it.offset);
        offset.filter(|_| self.open_transaction.is_none())
    }
}

impl Brokers {
    /// Tells young transactions from those that no coordinator names, by watching whether the
    /// readers of these topics get further within a noticeable time.
    pub(crate) async fn watch_unnamed(
        &self,
        admin: &Admin,
        mut topics: Vec<&mut Vec<PartitionFacts>>,
    ) {
        let give_up_at = Instant::now() + NOTICEABLE_AGE;
        loop {
            topics.retain(|topic| topic.iter().any(|it| it.unnamed_at().is_some()));
            if topics.is_empty() {
                return;
            }
            if Instant::now() >= give_up_at {
                break;
            }
            tokio::time::sleep(LOOK_AGAIN_AFTER).await;
            for topic in &mut topics {
                let later = self.topic(admin, &topic[0].topic).await.unwrap_or_default();
                let is_led = |it: &PartitionFacts| {
                    it.replicas
                        .iter()
                        .any(|it| it.health == ReplicaHealth::Leads)
                };
                for (first, later) in topic.iter_mut().zip(later).filter(|it| is_led(&it.1)) {
                    if first.unnamed_at().is_some() && first.held_back != later.held_back {
                        first.held_back = None;
                        first.open_transaction = later.open_transaction;
                    }
                }
            }
        }
        // A transaction that was young is old enough to be named now.
        if let Ok(Ok(open)) = timeout(ANSWER_LIMIT, admin.open_transactions()).await {
            let all = topics.into_iter().flatten();
            for held in all.filter(|it| it.unnamed_at().is_some()) {
                held.open_transaction =
                    oldest_in(&open, (&held.topic, held.partition), held.held_back);
            }
        }
    }
}

/// Names the transaction that holds back the partition, if there is one.
pub(crate) fn explain(facts: &PartitionFacts) -> Option<Diagnosis> {
    if let Some(offset) = facts.unnamed_at() {
        let why = format!(
            "readers of committed records wait at offset {offset} for a transaction that no \
             coordinator names to you; see `highwater transaction list`. Either you may not \
             describe its owner, or its coordinator is away or has lost it. A lost one is aborted \
             within seconds, once all partitions of __consumer_groups have a leader"
        );
        return Some(Diagnosis::new(Cause::OpenTransaction, why));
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
    Some(Diagnosis::new(Cause::OpenTransaction, why))
}
