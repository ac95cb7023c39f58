//! The second phase of a transaction. It works from the committed state alone and every step can be
//! repeated, so a new leader simply starts it again.

use std::time::Duration;

use futures::future::{FutureExt as _, join_all};
use futures::stream::{FuturesUnordered, StreamExt as _};
use highwater_coordinator::transaction::{Action, Command, Owner, Transaction};
use highwater_machines::HostedCoordinator;
use highwater_proto::internal::v1 as wire;
use highwater_proto::transaction::{Marker, Outcome};
use highwater_proto::{ApiError, TopicIdPartition, boxed};
use tracing::debug;
use wire::take_step_request::Step;

use super::{SentCommand, TransactionSteps};

const FIRST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);

impl TransactionSteps {
    /// Delivers the markers of a decided transaction. Tries until all participants have theirs.
    pub async fn deliver_markers(&self, transaction: &Transaction, outcome: Outcome) {
        let (marker, participants) = (transaction.marker(outcome), &transaction.participants);
        let mut deliveries = Vec::new();
        for &partition in &participants.partitions {
            let step = Step::EndInPartition(marker.into());
            deliveries.push(self.at_partition(partition, step).map(drop).boxed());
        }
        for group in &participants.groups {
            deliveries.push(self.end_in_group(group, marker).boxed());
        }
        join_all(deliveries).await;
    }

    /// Finds the outcome of a parallel commit: whether all of its batches are stored. Tries until
    /// it is known.
    #[boxed]
    pub async fn probe(&self, transaction: &Transaction) -> Outcome {
        let abort = Some(transaction.marker(Outcome::Abort).into());
        let mut probes = FuturesUnordered::new();
        for (partition, next) in &transaction.awaited {
            let step = Step::Probe(wire::ProbeStep {
                abort,
                next_sequence: next.0,
            });
            probes.push(self.at_partition(*partition, step).boxed());
        }
        while let Some(found) = probes.next().await {
            // A deleted topic does not count: the client may have been told of the commit.
            if found.is_some_and(|found| !found.is_stored) {
                return Outcome::Abort;
            }
        }
        Outcome::Commit
    }

    async fn end_in_group(&self, group: &str, marker: Marker) {
        let step = wire::EndInGroupStep {
            group_id: group.to_owned(),
            marker: Some(marker.into()),
        };
        until_done(|| self.at_coordinator(group, Step::EndInGroup(step.clone()))).await;
    }

    /// Takes a step at a partition. `None` if its topic has been deleted.
    async fn at_partition(
        &self,
        partition: TopicIdPartition,
        step: Step,
    ) -> Option<wire::TakeStepResponse> {
        until_done(|| async {
            // The topic may also be newer than this broker's metadata.
            if self
                .partitions
                .cluster
                .image()
                .topic(partition.topic)
                .is_none()
                && self
                    .controller
                    .read_barrier()
                    .await?
                    .topic(partition.topic)
                    .is_none()
            {
                return Ok(None);
            }
            self.take(partition, step.clone()).await.map(Some)
        })
        .await
    }
}

/// Records the outcome of a parallel commit without waiting. If that is lost, a probe finds the
/// same outcome.
pub fn settle_later(coordinator: &HostedCoordinator, owner: Owner, number: u64, outcome: Outcome) {
    let command = Command::Act(owner, Action::Settle(number, outcome));
    drop(SentCommand::new(coordinator, command, 0, None));
}

async fn until_done<T, F: Future<Output = Result<T, ApiError>>>(attempt: impl Fn() -> F) -> T {
    let mut pause = FIRST_PAUSE;
    loop {
        match attempt().await {
            Ok(done) => return done,
            Err(error) => debug!(%error, "a step of a transaction failed and is repeated"),
        }
        tokio::time::sleep(pause).await;
        pause = LONGEST_PAUSE.min(pause * 2);
    }
}
