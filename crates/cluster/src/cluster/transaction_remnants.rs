//! Finds out what became of transactions that are still open in a replica, or have offsets staged.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_consensus::{ShardOperation, StateWithTail};
use highwater_coordinator::transaction::{
    self, Answer, Command, Owner, PublishedTransactions, Remnant, Traced, Transaction,
};
use highwater_machines::{HostedCoordinator, HostedPartition, transactions_after};
use highwater_partition::{self as partition, OpenTransaction, ReplayedTransactions};
use highwater_proto::internal::v1 as wire;
use highwater_proto::task::{join_all, spawn_blocking};
use highwater_proto::transaction::Marker;
use highwater_proto::{ApiError, ProducerId, Reason, TopicIdPartition, boxed};
use highwater_storage::Frame;
use tokio::time::{Instant, timeout};
use tracing::warn;
use wire::take_step_request::Step;

use super::transaction_commands::{COMMAND_BYTES, STEP_LIMIT, ask_about_transaction};
use super::{MAX_QUESTIONS, TransactionSteps};

/// How long the coordinators may take to answer a trace. One of them may be without a leader.
const TRACE_LIMIT: Duration = Duration::from_secs(3);
/// Bytes of frames read at once.
const READ_BYTES: u64 = 1 << 20;

/// A group, and the producer id and number of a transaction that has staged offsets in it.
pub type Staged = (Arc<str>, ProducerId, u64);

/// What the coordinators know of some remnants.
pub struct Traces {
    /// For each remnant, what the coordinator of its producer id said.
    pub found: Vec<Option<Traced>>,
    /// Why coordinators did not answer.
    pub failures: Vec<Reason>,
}

impl TransactionSteps {
    /// Takes a step at every coordinator, also if one fails.
    #[boxed]
    pub async fn at_all_coordinators(
        &self,
        step: Step,
        limit: Duration,
    ) -> Vec<Result<wire::TakeStepResponse, ApiError>> {
        let image = self.partitions.cluster.image();
        let mut asking = Vec::new();
        if let Some(topic) = image.coordinators() {
            for (index, _) in topic.numbered() {
                let topic = topic.id;
                let target = TopicIdPartition { topic, index };
                asking.push(timeout(limit, self.take(target, step.clone())));
            }
        }
        let late = || ApiError::new(Reason::RequestTimedOut, "a coordinator does not respond");
        let answers = join_all(asking).await.into_iter();
        answers
            .map(|answer| answer.unwrap_or_else(|_| Err(late())))
            .collect()
    }

    /// Asks all coordinators about remnants.
    #[boxed]
    pub async fn trace(&self, remnants: &[Remnant]) -> Traces {
        let (mut found, mut failures) = (Vec::new(), Vec::new());
        for some in remnants.chunks(MAX_QUESTIONS) {
            let (step, first) = (transaction::wire::trace_step(some), found.len());
            found.resize(first + some.len(), None);
            for answer in self.at_all_coordinators(step, TRACE_LIMIT).await {
                let traced = answer.map(|answer| answer.traced).unwrap_or_else(|error| {
                    failures.push(error.reason);
                    Vec::new()
                });
                for traced in traced.into_iter().map(transaction::wire::decode_traced) {
                    if let Some(place) = found[first..].get_mut(traced.position) {
                        *place = Some(traced);
                    }
                }
            }
        }
        Traces { found, failures }
    }

    /// The unfinished transactions of the coordinators that answer, and whether those are all.
    pub async fn unfinished(&self) -> (Vec<(Owner, Transaction)>, bool) {
        let step = Step::ListUnfinished(wire::ListUnfinishedStep {});
        let (mut found, mut are_all) = (Vec::new(), true);
        for answer in self.at_all_coordinators(step, TRACE_LIMIT).await {
            let listed = answer.ok().and_then(|answer| {
                let listed = answer.unfinished.into_iter();
                let decoded = listed.map(|one| transaction::wire::decode_unfinished(one).ok());
                decoded.collect::<Option<Vec<_>>>()
            });
            are_all &= listed.is_some();
            found.extend(listed.unwrap_or_default());
        }
        (found, are_all)
    }

    /// Whether a committed transaction may still be open in a partition or group that is led here,
    /// because its marker was lost.
    pub async fn has_lost_commit(&self) -> bool {
        let hosted = self.partitions.hosted.load();
        let (mut remnants, mut open) = (Vec::new(), Vec::new());
        for here in hosted.iter().filter(|it| it.shared.role().is_serving()) {
            if !here.shared.transactions().open.is_empty() {
                for (one, remnant) in remnants_in(here).await.unwrap_or_default() {
                    remnants.push(remnant);
                    open.push((here, one));
                }
            }
        }
        let staged: Vec<_> = (hosted.coordinators())
            .filter(|it| it.partition.shared.role().is_serving())
            .flat_map(|it| it.view.transactions.stagers())
            .collect();
        remnants.extend(staged.iter().map(|it| Remnant::staged(it.1, it.2)));
        let Traces { found, failures } = self.trace(&remnants).await;
        // Any other has got its marker before its commit was complete.
        let may_be_complete = |traced: &Option<Traced>| match traced {
            Some(traced) => traced.lost_commit().is_some(),
            None => !failures.is_empty(),
        };
        let stagers = (hosted.coordinators()).flat_map(|it| it.view.transactions.stagers());
        let still_staged: HashSet<_> = stagers.collect();
        let is_open = open
            .iter()
            .map(|(here, one)| here.shared.transactions().open.contains(one));
        let is_staged = staged.iter().map(|one| still_staged.contains(one));
        let mut all = found.iter().zip(is_open.chain(is_staged));
        all.any(|(traced, remains)| remains && may_be_complete(traced))
    }

    /// Commits the open transactions of a partition that is led here whose marker was lost, and
    /// returns the others with what is known of them.
    #[boxed]
    pub async fn commit_orphans(
        &self,
        here: &HostedPartition,
    ) -> Option<(Vec<OpenTransaction>, Traces)> {
        let (lost, others) = self.lost_commits(remnants_in(here).await?).await;
        for (orphan, owner, marker) in lost {
            let commit = partition::Command::CommitOrphan(orphan, marker);
            let committing = here.execute(commit, COMMAND_BYTES, Instant::now() + STEP_LIMIT);
            if let Ok(partition::Response::OrphanCommitted) = committing.await {
                warn!(
                    partition = ?here,
                    %owner,
                    first_offset = %orphan.first_offset,
                    "committed a transaction whose marker was lost"
                );
            }
        }
        Some(others)
    }

    /// The same for offsets that are staged at a coordinator.
    #[boxed]
    pub async fn commit_staged_orphans(
        &self,
        coordinator: &HostedCoordinator,
        staged: Vec<Staged>,
    ) -> (Vec<Staged>, Traces) {
        let remnants =
            (staged.into_iter()).map(|it @ (_, id, number)| (it, Remnant::staged(id, number)));
        let (lost, others) = self.lost_commits(remnants.collect()).await;
        for (staged, owner, marker) in lost {
            let commit = Command::EndInGroup(Arc::clone(&staged.0), marker);
            if let Ok(Answer::Done) = ask_about_transaction(coordinator, commit, 0, None).await {
                warn!(
                    group = &*staged.0,
                    %owner,
                    "committed the staged offsets of a transaction whose marker was lost"
                );
            }
        }
        others
    }

    /// Splits what has left these remnants into commits whose marker was lost, and the others.
    async fn lost_commits<T>(
        &self,
        all: Vec<(T, Remnant)>,
    ) -> (Vec<(T, Owner, Marker)>, (Vec<T>, Traces)) {
        let (all, remnants): (Vec<_>, Vec<_>) = all.into_iter().unzip();
        let Traces { found, failures } = self.trace(&remnants).await;
        let (mut lost, mut others) = (Vec::new(), Vec::new());
        for (one, traced) in all.into_iter().zip(found) {
            match (traced.as_ref().and_then(Traced::lost_commit), traced) {
                (Some(marker), Some(traced)) => lost.push((one, traced.owner, marker)),
                (_, traced) => others.push((one, traced)),
            }
        }
        let (others, found) = others.into_iter().unzip();
        (lost, (others, Traces { found, failures }))
    }
}

/// The transactions of a replica of a partition; `None` if it does not run. `with_tail` includes
/// the entries that it has not applied, as a recovery does.
#[boxed]
pub async fn replay(here: &HostedPartition, with_tail: bool) -> Option<ReplayedTransactions> {
    let (snapshot, reads) = snapshot_and_tail(here, with_tail).await?;
    let replaying = move || ReplayedTransactions::new(&snapshot, reads.flatten());
    spawn_blocking(replaying).await.ok()?.ok()
}

/// Those of a partition's transactions that are open.
pub fn remnants_of(
    partition: TopicIdPartition,
    replayed: &ReplayedTransactions,
) -> Vec<(OpenTransaction, Remnant)> {
    let remnants = replayed.open().into_iter().map(|open| {
        let remnant = Remnant {
            producer: open.producer,
            partition: Some(partition),
            number: replayed.ended_below(open.producer.id),
            is_announced: open.number.is_some(),
        };
        (open, remnant)
    });
    remnants.collect()
}

/// The same for what a replica has applied; `None` if it does not run.
async fn remnants_in(here: &HostedPartition) -> Option<Vec<(OpenTransaction, Remnant)>> {
    Some(remnants_of(here.id(), &replay(here, false).await?))
}

/// The transactions that a recovery would find in a replica of a coordinator. That commits the
/// entries which have reached no majority, and a decision may be among them.
pub async fn transactions_in(coordinator: &HostedCoordinator) -> Option<PublishedTransactions> {
    let (snapshot, reads) = snapshot_and_tail(&coordinator.partition, true).await?;
    let found = spawn_blocking(move || transactions_after(&snapshot, reads));
    found.await.ok()?
}

/// The applied state of a replica, and reads of the entries that follow it, which block.
async fn snapshot_and_tail(
    here: &HostedPartition,
    with_tail: bool,
) -> Option<(Bytes, impl Iterator<Item = Vec<Frame>> + use<>)> {
    let group = here.group;
    let asked = |answer| ShardOperation::StateWithTail { group, answer };
    let StateWithTail {
        snapshot,
        tail,
        unfiled,
    } = here.shards.ask(group, asked).await.ok()??;
    let (reader, mut next) = (here.reader.clone(), tail.start);
    let end = if with_tail { tail.end } else { next };
    let reads = std::iter::from_fn(move || {
        let frames = match unfiled.iter().find(|frame| frame.index == next) {
            _ if next >= end => return None,
            Some(frame) => vec![frame.clone()],
            None => reader.entries(next, end, READ_BYTES).ok()?,
        };
        next = frames.last()?.index.next();
        Some(frames)
    });
    Some((snapshot, reads))
}
