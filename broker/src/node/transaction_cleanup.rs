//! Expires unused transactional ids, and aborts orphans.
//!
//! An orphan is a transaction that is open in a partition and that no coordinator is going to end.
//! It remains if the coordinator's entry of a parallel commit is lost, or after a recovery that
//! gave up data. It would hold back the partition's readers for ever.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use highwater_proto::internal::v1 as wire;
use highwater_proto::{ApiError, TopicIdPartition};
use tokio::time::Instant;
use tracing::{debug, warn};

use super::tasks::every;
use super::transaction_upkeep::TransactionUpkeep;
use crate::cluster::{MAX_QUESTIONS, ask_about_transaction};
use crate::coordinator::transaction::{Answer, Command};
use crate::partition::{self, OpenTransaction};

/// Interval between checks. Coordinators are asked about transactions that are open at two
/// consecutive checks.
const INTERVAL: Duration = Duration::from_secs(4);

type Open = (TopicIdPartition, OpenTransaction);

impl TransactionUpkeep {
    /// Runs until it is dropped.
    pub(super) async fn clean_up(self: Arc<Self>, id_expiration_ms: u64) {
        let (mut checks, mut open_before) = (every(INTERVAL), HashSet::new());
        loop {
            checks.tick().await;
            if !self.is_needed() {
                continue;
            }
            let open = self.open_here();
            let suspects: Vec<_> = open.intersection(&open_before).copied().collect();
            for some in suspects.chunks(MAX_QUESTIONS) {
                if let Err(error) = self.abort_orphans(some).await {
                    debug!(%error, "the coordinators cannot be asked about open transactions");
                }
            }
            open_before = open;
            self.expire_ids(id_expiration_ms).await;
        }
    }

    /// The open transactions of the partitions that are led here.
    fn open_here(&self) -> HashSet<Open> {
        let (hosted, mut all) = (self.steps.partitions.hosted.load(), HashSet::new());
        for partition in hosted.iter().filter(|one| one.shared.role().is_serving()) {
            let view = partition.shared.transactions();
            all.extend(view.open.iter().map(|open| (partition.id(), *open)));
        }
        all
    }

    /// Aborts the suspects that every coordinator denies.
    async fn abort_orphans(&self, suspects: &[Open]) -> Result<(), ApiError> {
        let image = self.steps.partitions.cluster.image();
        let Some(topic) = image.coordinators() else {
            return Ok(());
        };
        let open = suspects
            .iter()
            .map(|&(partition, open)| wire::OpenInPartition {
                producer: Some(open.producer.into()),
                partition: Some(partition.into()),
            })
            .collect();
        let step = wire::take_step_request::Step::Claim(wire::ClaimStep { open });
        // All are asked even if one fails: the question makes a coordinator abort its own orphans.
        let mut asking = Vec::new();
        for (index, _) in topic.numbered() {
            let target = TopicIdPartition {
                topic: topic.id,
                index,
            };
            asking.push(self.steps.take(target, step.clone()));
        }
        let answers: Result<Vec<_>, _> = join_all(asking).await.into_iter().collect();
        let answers = answers?;
        let hosted = self.steps.partitions.hosted.load();
        for (at, &(id, orphan)) in suspects.iter().enumerate() {
            let is_denied = answers
                .iter()
                .all(|answer| answer.claimed.get(at) == Some(&false));
            let Some(partition) = hosted.get(id.topic, id.index).filter(|_| is_denied) else {
                continue;
            };
            let abort = partition::Command::AbortOrphan(orphan);
            let aborting = partition.execute(abort, size_of::<Open>(), Instant::now() + INTERVAL);
            if let Ok(partition::Response::OrphanAborted) = aborting.await {
                self.metrics.orphans.inc();
                warn!(
                    ?partition,
                    ?orphan,
                    "aborted a transaction that no coordinator knows"
                );
            }
        }
        Ok(())
    }

    async fn expire_ids(&self, retention_ms: u64) {
        let hosted = self.steps.partitions.hosted.load();
        for coordinator in hosted.coordinators() {
            while coordinator.partition.shared.role().is_serving()
                && let Some(trusted) = self.clock.now()
            {
                let expire = Command::Expire {
                    retention_ms,
                    trusted,
                };
                if !matches!(
                    ask_about_transaction(coordinator, expire, 0, None).await,
                    Ok(Answer::Done)
                ) {
                    break;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;
