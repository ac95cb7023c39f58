//! The transactions that a recovery interrupts.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_cluster::{Traces, remnants_of, replay, transactions_in};
use highwater_controller::RecoverPartition;
use highwater_coordinator::coordinator_of;
use highwater_coordinator::transaction::{
    Owner, Participants, Phase, PublishedTransactions, Remnant, Traced, Transaction,
};
use highwater_machines::{HostedCoordinator, HostedPartition};
use highwater_net::access::{Caller, Permission, Resource};
use highwater_partition::ReplayedTransactions;
use highwater_proto::transaction::{Outcome, Producer};
use highwater_proto::{CollectTree as _, PartitionIndex, TopicId, TopicIdPartition, boxed};
use highwater_storage::Offset;
use tokio::time::Instant;

use super::{LeaderlessPartition, Recovery};

/// How long a recovery waits for the partition's leader, to commit orphans. After that they are
/// left to the periodic check.
const LEADER_WAIT: Duration = Duration::from_secs(3);
/// Interval between looks at whether the partition has it.
const PAUSE: Duration = Duration::from_millis(10);

/// A transaction that is unfinished in a partition that could be recovered.
pub struct InterruptedTransaction {
    /// `None` if it is not known, or the caller may not describe it.
    pub owner: Option<Owner>,
    /// With epoch 0 if the replica holds only its staged offsets.
    pub producer: Producer,
    /// `None` if the replica has no record of it, as that of a coordinator.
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
    /// Adds the transactions that are unfinished in those of these partitions that have a replica
    /// here.
    #[boxed]
    pub async fn add_transactions(&self, caller: &Caller, partitions: &mut [LeaderlessPartition]) {
        let mut kept = Vec::new();
        let is_here = |it: &&mut LeaderlessPartition| it.replica.is_some() || it.replaced.is_some();
        for partition in partitions.iter_mut().filter(is_here) {
            let (remnants, replayed) = self.read_replica(caller, partition).await;
            kept.push((partition, remnants, replayed));
        }
        if kept.is_empty() {
            return;
        }
        let all = Vec::from_iter(kept.iter().flat_map(|it| &it.1).map(|it| it.0));
        let (Traces { found, failures }, (listed, are_all)) =
            tokio::join!(self.steps.trace(&all), self.steps.unfinished());
        let unowned = failures.is_empty().then_some(Fate::Forgotten);
        let (image, mut found) = (self.partitions.cluster.image(), found.into_iter());
        for (partition, remnants, replayed) in kept {
            for (&(remnant, first_offset), traced) in remnants.iter().zip(&mut found) {
                partition.transactions.push(InterruptedTransaction {
                    fate: traced.as_ref().map(fate).or(unowned),
                    owner: traced.and_then(|traced| shown(caller, traced.owner)),
                    producer: remnant.producer,
                    first_offset,
                });
            }
            let id = TopicIdPartition {
                topic: partition.topic_id,
                index: partition.index,
            };
            let coordinators = image.coordinators().filter(|it| it.id == id.topic);
            let coordinators = coordinators.map(|it| it.partitions.len());
            // Such a one is whole here, and waits only for other partitions.
            let has_marker = |one: &Transaction| {
                let ended_below = replayed
                    .as_ref()
                    .map(|it| it.ended_below(one.last_writer().id));
                one.phase.is_ending() && ended_below > Some(one.number)
            };
            let missing = listed.iter().filter(|(_, one)| {
                has_part_in(one, id, coordinators)
                    && fate_as_listed(one) != Fate::Decided(Outcome::Abort)
                    && !remnants.iter().any(|it| one.is_going_to_end(&it.0))
                    && !has_marker(one)
            });
            for (owner, one) in missing {
                let missing = without_records(caller, owner.clone(), one, fate_as_listed(one));
                partition.transactions.push(missing);
            }
            partition.has_all_transactions = are_all;
        }
    }

    /// Adds the transactions that the local replica coordinates, and returns what others have left
    /// in it, with the offset of their first record. The second part is `None` for a coordinator.
    async fn read_replica(
        &self,
        caller: &Caller,
        partition: &mut LeaderlessPartition,
    ) -> (Vec<(Remnant, Option<Offset>)>, Option<ReplayedTransactions>) {
        if let Some(here) = self.transactional(partition.topic_id, partition.index) {
            let replayed = replay(&here, true).await;
            let open = replayed.iter().flat_map(|it| remnants_of(here.id(), it));
            let open = open.map(|(open, remnant)| (remnant, Some(open.first_offset)));
            return (open.collect(), replayed);
        }
        let hosted = self.partitions.hosted.load();
        let coordinator = hosted.coordinator(partition.index);
        let Some(coordinator) =
            coordinator.filter(|it| it.partition.topic.id == partition.topic_id)
        else {
            return (Vec::new(), None);
        };
        let with_tail = transactions_in(coordinator).await;
        let found = with_tail.as_ref().unwrap_or(&coordinator.view.transactions);
        let own = found.unfinished(|_| true).into_iter().map(|(owner, one)| {
            let applied = coordinator.view.transactions.of(&owner);
            let fate = fate_at_own_coordinator(&one, applied.as_deref());
            without_records(caller, owner, &one, fate)
        });
        partition.transactions = own.collect();
        let staged = staged_by_others(found, &partition.transactions).into_iter();
        (staged.map(|remnant| (remnant, None)).collect(), None)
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
        let replayed = replay(&here, true).await;
        replayed.is_some_and(|it| !it.open().is_empty())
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
        coordinator.filter(|it| it.partition.topic.id == topic.id)
    }

    /// The local replica of a partition.
    fn transactional(&self, topic: TopicId, index: PartitionIndex) -> Option<Arc<HostedPartition>> {
        self.partitions.hosted.load().get(topic, index).cloned()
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

/// The fate of an unfinished transaction whose coordinator has a leader.
fn fate_as_listed(transaction: &Transaction) -> Fate {
    match transaction.phase {
        _ if transaction.is_given_up() => Fate::Forgotten,
        Phase::Prepare(outcome) => Fate::Decided(outcome),
        Phase::Staging => Fate::Committing,
        _ => Fate::Open,
    }
}

/// The fate of one at the end of a coordinator's kept log. Its commit may be among what is lost,
/// also after an abort that is not `applied`: a deposed leader may have stored that.
fn fate_at_own_coordinator(transaction: &Transaction, applied: Option<&Transaction>) -> Fate {
    match fate_as_listed(transaction) {
        Fate::Open => Fate::Forgotten,
        Fate::Decided(Outcome::Abort) if applied != Some(transaction) => Fate::Forgotten,
        fate => fate,
    }
}

/// Whether a transaction has a partition, or one of its groups if that is one of so many
/// `coordinators`.
fn has_part_in(
    transaction: &Transaction,
    partition: TopicIdPartition,
    coordinators: Option<usize>,
) -> bool {
    let Participants { partitions, groups } = &transaction.participants;
    match coordinators {
        Some(count) => (groups.iter()).any(|it| coordinator_of(it, count) == partition.index),
        None => partitions.contains(&partition),
    }
}

fn without_records(
    caller: &Caller,
    owner: Owner,
    transaction: &Transaction,
    fate: Fate,
) -> InterruptedTransaction {
    InterruptedTransaction {
        owner: shown(caller, owner),
        producer: transaction.last_writer(),
        first_offset: None,
        fate: Some(fate),
    }
}

/// The offsets that transactions other than `own` have staged in the groups of a coordinator.
fn staged_by_others(found: &PublishedTransactions, own: &[InterruptedTransaction]) -> Vec<Remnant> {
    let own: BTreeSet<_> = own.iter().map(|one| one.producer.id).collect_tree();
    let stagers = found.stagers().into_iter();
    // A transaction may have staged offsets in several groups.
    let stagers: BTreeSet<_> = stagers.map(|(_, id, number)| (id, number)).collect_tree();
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

    #[test]
    fn a_listed_transaction_has_the_fate_of_its_phase() {
        for (phase, fate) in [
            (Phase::Ongoing, Fate::Open),
            (Phase::Staging, Fate::Committing),
            (
                Phase::Prepare(Outcome::Commit),
                Fate::Decided(Outcome::Commit),
            ),
        ] {
            let mut transaction = Transaction::default();
            transaction.phase = phase;
            assert_eq!(fate_as_listed(&transaction), fate);
        }
    }

    #[test]
    fn an_abort_is_known_once_a_majority_has_it_and_until_its_producer_is_retired() {
        let mut open = Transaction::default();
        open.phase = Phase::Ongoing;
        let mut aborted = open.clone();
        aborted.phase = Phase::Prepare(Outcome::Abort);
        let mut retired = aborted.clone();
        retired.producer = Producer::new(0, i16::MAX);
        for (last, applied, fate) in [
            (&open, &open, Fate::Forgotten),
            (&aborted, &open, Fate::Forgotten),
            (&aborted, &aborted, Fate::Decided(Outcome::Abort)),
            (&retired, &retired, Fate::Forgotten),
        ] {
            assert_eq!(fate_at_own_coordinator(last, Some(applied)), fate);
        }
    }
}
