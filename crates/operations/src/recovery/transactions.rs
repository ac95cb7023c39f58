//! The transactions that a recovery interrupts.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_cluster::{Traces, remnants_in, transactions_in};
use highwater_controller::{Feature, RecoverPartition};
use highwater_coordinator::transaction::{Owner, Phase, PublishedTransactions, Remnant, Traced};
use highwater_machines::{HostedCoordinator, HostedPartition};
use highwater_net::access::{Caller, Permission, Resource};
use highwater_proto::transaction::{Outcome, Producer};
use highwater_proto::{PartitionIndex, TopicId};
use highwater_storage::Offset;
use tokio::time::Instant;

use super::{LeaderlessPartition, Recovery};

/// How long a recovery waits for the partition's leader, to commit orphans. After that they are
/// left to the periodic check.
const LEADER_WAIT: Duration = Duration::from_secs(3);
/// Interval between looks at whether the partition has it.
const PAUSE: Duration = Duration::from_millis(10);

/// A transaction that is open in a replica from which a partition could be recovered.
pub struct InterruptedTransaction {
    /// `None` if it is not known, or the caller may not describe it.
    pub owner: Option<Owner>,
    /// With epoch 0 if the replica holds only its staged offsets.
    pub producer: Producer,
    /// `None` if the replica is a coordinator: its own, or that of a group with its offsets.
    pub first_offset: Option<Offset>,
    /// `None` if a coordinator does not answer.
    pub fate: Option<Fate>,
}

/// How an interrupted transaction ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// Its coordinator has yet to decide.
    Open,
    /// It is a parallel commit, which its last batches decide.
    Committing,
    /// As its coordinator has decided.
    Decided(Outcome),
    /// Its outcome is lost, so it is aborted.
    Forgotten,
}

impl Recovery {
    /// Adds the transactions that are open in the local replicas of these partitions.
    pub async fn add_transactions(&self, caller: &Caller, partitions: &mut [LeaderlessPartition]) {
        let (mut places, mut remnants) = (Vec::new(), Vec::new());
        let hosted = self.partitions.hosted.load();
        for (at, partition) in partitions.iter_mut().enumerate() {
            let (topic, index) = (partition.topic_id, partition.index);
            if let Some(here) = self.transactional(topic, index) {
                for (open, remnant) in remnants_in(&here, true).await.unwrap_or_default() {
                    places.push((at, Some(open.first_offset)));
                    remnants.push(remnant);
                }
            } else if let Some(coordinator) = hosted.coordinator(index)
                && coordinator.partition.topic.id == topic
            {
                let with_tail = transactions_in(coordinator).await;
                let found = with_tail.as_ref().unwrap_or(&coordinator.view.transactions);
                partition.transactions = unfinished(caller, found);
                for remnant in staged_by_others(found, &partition.transactions) {
                    places.push((at, None));
                    remnants.push(remnant);
                }
            }
        }
        let Traces { found, failures } = self.steps.trace(&remnants).await;
        let all = places.into_iter().zip(remnants).zip(found);
        for (((at, first_offset), remnant), traced) in all {
            let unowned = failures.is_empty().then_some(Fate::Forgotten);
            partitions[at].transactions.push(InterruptedTransaction {
                fate: traced.as_ref().map(fate).or(unowned),
                owner: traced.and_then(|traced| shown(caller, traced.owner)),
                producer: remnant.producer,
                first_offset,
            });
        }
    }

    /// Whether transactions may be open in the replica to keep. A stopped one cannot tell, nor can
    /// a coordinator before it has applied its whole log.
    pub(super) async fn has_open_transactions(&self, recover: &RecoverPartition) -> bool {
        let Some(here) = self.kept(recover) else {
            return self.kept_coordinator(recover).is_some();
        };
        if here.reader.id().0 != recover.survivor.0 {
            return true;
        }
        let open = remnants_in(&here, true).await;
        open.is_some_and(|open| !open.is_empty())
    }

    /// Commits the orphans of a recovered partition at once: their coordinators forget the outcome
    /// as soon as the producers go on.
    pub(super) async fn commit_orphans(&self, recover: &RecoverPartition) {
        let by = Instant::now() + LEADER_WAIT;
        while Instant::now() < by {
            if let Some(here) = self.kept(recover)
                && here.shared.role().is_serving()
            {
                self.steps.commit_orphans(&here).await;
                return;
            }
            if let Some(coordinator) = self.kept_coordinator(recover)
                && coordinator.partition.shared.role().is_serving()
            {
                let staged = Vec::from_iter(coordinator.view.transactions.stagers());
                self.steps.commit_staged_orphans(&coordinator, staged).await;
                return;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    fn kept(&self, recover: &RecoverPartition) -> Option<Arc<HostedPartition>> {
        let image = self.partitions.cluster.image();
        self.transactional(image.topic_named(&recover.topic)?.id, recover.partition)
    }

    fn kept_coordinator(&self, recover: &RecoverPartition) -> Option<HostedCoordinator> {
        let image = self.partitions.cluster.image();
        let topic = image.any_topic_named(&recover.topic)?;
        let hosted = self.partitions.hosted.load();
        let coordinator = hosted.coordinator(recover.partition).cloned();
        coordinator.filter(|it| {
            it.partition.topic.id == topic.id && image.has_feature(Feature::Transactions)
        })
    }

    /// The local replica of a partition, if it can hold transactions.
    fn transactional(&self, topic: TopicId, index: PartitionIndex) -> Option<Arc<HostedPartition>> {
        let (image, hosted) = (
            self.partitions.cluster.image(),
            self.partitions.hosted.load(),
        );
        let here = hosted.get(topic, index).cloned();
        here.filter(|_| image.has_feature(Feature::Transactions))
    }
}

fn fate(traced: &Traced) -> Fate {
    match traced.marker {
        _ if traced.is_given_up => Fate::Forgotten,
        Some(marker) => Fate::Decided(marker.outcome),
        None if traced.is_staging => Fate::Committing,
        None if traced.is_unfinished => Fate::Open,
        None => Fate::Forgotten,
    }
}

/// The unfinished transactions of a coordinator. The decision of an open one may be among what is
/// lost.
fn unfinished(caller: &Caller, found: &PublishedTransactions) -> Vec<InterruptedTransaction> {
    let all = found.unfinished(|_| true);
    let interrupted = all.into_iter().map(|(owner, one)| InterruptedTransaction {
        owner: shown(caller, owner),
        producer: one.producer,
        first_offset: None,
        fate: Some(match one.phase {
            Phase::Prepare(outcome) => Fate::Decided(outcome),
            Phase::Staging => Fate::Committing,
            _ => Fate::Forgotten,
        }),
    });
    interrupted.collect()
}

/// The offsets that transactions other than `own` have staged in the groups of a coordinator.
fn staged_by_others(found: &PublishedTransactions, own: &[InterruptedTransaction]) -> Vec<Remnant> {
    let own = BTreeSet::from_iter(own.iter().map(|one| one.producer.id));
    let stagers = found.stagers().into_iter();
    // A transaction may have staged offsets in several groups.
    let stagers = BTreeSet::from_iter(stagers.map(|(_, id, number)| (id, number)));
    let others = stagers.into_iter().filter(|(id, _)| !own.contains(id));
    others
        .map(|(id, number)| Remnant::staged(id, number))
        .collect()
}

fn shown(caller: &Caller, owner: Owner) -> Option<Owner> {
    let resource = match &owner {
        Owner::Id(id) => Resource::TransactionalId(id),
        Owner::Member { group, .. } => Resource::Group(group),
    };
    caller.can(Permission::Describe, resource).then_some(owner)
}

#[cfg(test)]
mod tests {
    use highwater_proto::transaction::Marker;

    use super::*;

    #[test]
    fn an_abort_by_a_recovered_coordinator_is_no_known_outcome() {
        let mut traced = Traced {
            position: 0,
            owner: Owner::Id("x".into()),
            is_unfinished: true,
            marker: None,
            is_given_up: false,
            is_staging: false,
        };
        assert_eq!(fate(&traced), Fate::Open);
        let staging = Traced {
            is_staging: true,
            ..traced.clone()
        };
        assert_eq!(fate(&staging), Fate::Committing);
        traced.marker = Some(Marker {
            producer: Producer::new(1, 0),
            number: 0,
            outcome: Outcome::Abort,
            ends_epoch: true,
        });
        assert_eq!(fate(&traced), Fate::Decided(Outcome::Abort));
        traced.is_given_up = true;
        assert_eq!(fate(&traced), Fate::Forgotten);
    }
}
