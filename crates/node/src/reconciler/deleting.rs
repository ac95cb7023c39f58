//! Deletes replicas and reports that to the controller, many at a time so that they share syncs.

use futures::{StreamExt as _, stream};
use highwater_consensus::{GroupId, ShardOperation};
use highwater_controller::Command;
use highwater_controller::reconcile::Location;
use highwater_storage::LogId;
use tracing::{info, warn};

use super::{OPERATIONS_AT_ONCE, Reconciler, succeeded};

/// Maximum reports in flight. They share a connection with other calls to the controller.
const REPORTS_AT_ONCE: usize = 64;

impl Reconciler {
    /// Deletes running, detached and unstarted replicas. Returns whether all are gone.
    pub(super) async fn delete_all(&mut self, replicas: Vec<(Location, GroupId)>) -> bool {
        let mut jobs = Vec::new();
        for (location, group) in replicas {
            let replica = location.replica;
            let found = self.parts.recovered.get(&LogId(replica.0)).cloned();
            let shards = self.parts.shards.clone();
            jobs.push(async move {
                let delete = |answer| ShardOperation::Delete {
                    group,
                    replica,
                    found,
                    answer,
                };
                succeeded(shards.perform(group, delete).await).then_some(location)
            });
        }
        let mut jobs = stream::iter(jobs).buffer_unordered(OPERATIONS_AT_ONCE);
        let mut is_done = true;
        while let Some(deleted) = jobs.next().await {
            match deleted {
                Some(location) => self.note_deleted(location),
                None => is_done = false,
            }
        }
        is_done
    }

    fn note_deleted(&mut self, location: Location) {
        let log = LogId(location.replica.0);
        self.running.remove(&location);
        self.detached.remove(&location);
        self.parts.recovered.remove(&log);
        self.parts.health.log_deleted(log);
        info!(
            topic = %location.topic_id,
            partition = %location.partition,
            replica = location.replica.0,
            "replica deleted"
        );
    }

    /// Reports deleted replicas to the controller. Returns whether it accepted all reports.
    pub(super) async fn report_deletions(&self, reports: Vec<Command>) -> bool {
        let ask = |report| self.parts.controller.ask(report);
        let jobs: Vec<_> = reports.into_iter().map(ask).collect();
        let mut jobs = stream::iter(jobs).buffer_unordered(REPORTS_AT_ONCE);
        let mut is_done = true;
        while let Some(answer) = jobs.next().await {
            if let Err(error) = answer {
                warn!(%error, "a deletion could not be reported");
                is_done = false;
            }
        }
        is_done
    }
}
