//! Unclean recovery: restarts a replica as the sole member of a new group. See
//! [`highwater_consensus`] for why that is safe.

use std::time::Duration;

use highwater_consensus::{self as raft, GroupId, LogSource, ShardOperation};
use highwater_controller::reconcile::{Location, StartReplica};
use highwater_controller::{Command, RecoveryReport};
use highwater_storage::LogId;
use tracing::{error, info, warn};

use super::{Reconciler, Running};

/// How long one attempt waits for a checkpoint that holds the new members.
const CHECKPOINT_PATIENCE: Duration = Duration::from_secs(30);

impl Reconciler {
    /// Restarts a running or stored replica as the sole member of a new group. An already recovered
    /// replica continues.
    pub(super) async fn recover_as_sole_voter(
        &mut self,
        start: StartReplica,
    ) -> Result<(), raft::Error> {
        let (location, group) = (start.location, start.group);
        let running = self.running.get(&location).map(|running| running.group);
        if running == Some(group) {
            return self.elect_if_intact(location, group).await;
        }
        let log = LogId(location.replica.0);
        if let Some(old) = running {
            self.release(location, old).await?;
        }
        let origin = match self.parts.recovered.get(&log).cloned() {
            Some(found) => LogSource::UncleanRecovery {
                found,
                is_lossy: start.is_lossy,
            },
            None if self.begins_without_log(location) => self.new_log(&start),
            None => {
                let reason = "it was chosen to recover its partition, but its log is missing";
                return Err(raft::Error::Damaged {
                    replica: location.replica,
                    reason: reason.to_owned(),
                });
            }
        };
        let started = self.start_from(start, origin).await;
        let (location, running) = started.map_err(|(_, error)| error)?;
        self.note_running(location, running);
        self.elect_if_intact(location, group).await?;
        warn!(topic = %location.topic_id, partition = %location.partition, "partition recovered \
            from one replica; the other replicas were removed");
        Ok(())
    }

    /// A replica whose recovery failed runs too, quarantined and with its old members. That must
    /// not be reported: only an unreported recovery is repeated after the log is repaired.
    async fn elect_if_intact(&self, location: Location, group: GroupId) -> Result<(), raft::Error> {
        let failure = self.parts.shards.status(group).await?;
        if let Some(failure) = failure.and_then(|status| status.failure) {
            let replica = location.replica;
            let reason = failure.reason;
            return Err(raft::Error::Damaged { replica, reason });
        }
        self.parts
            .shards
            .operate(group, ShardOperation::ElectIfNeeded { group })?;
        Ok(())
    }

    /// Whether the replica had no data left when it was chosen for recovery.
    fn begins_without_log(&self, location: Location) -> bool {
        let image = self.parts.cluster.image();
        let partition = image.partition(location.topic_id, location.partition);
        let recovery = partition.and_then(|partition| partition.recovery.as_ref());
        recovery.is_some_and(|recovery| recovery.lost.contains(&self.me))
    }

    /// Takes the log of a replica out of the group that it runs in.
    async fn release(&mut self, location: Location, old: GroupId) -> Result<(), raft::Error> {
        let shards = self.parts.shards.clone();
        let releasing = shards.perform(old, |answer| ShardOperation::Unload {
            group: old,
            replica: location.replica,
            answer,
        });
        let found = releasing.await?;
        self.running.remove(&location);
        // When the shard answers again, the turn in which the old replica left is over, so its
        // writes precede those of the new group.
        shards.status(old).await?;
        self.parts
            .recovered
            .insert(LogId(location.replica.0), found);
        Ok(())
    }

    /// Reports recovered partitions once a checkpoint records the recovery. Returns whether
    /// everything succeeded.
    pub(super) async fn report_unclean_recovery(&self, begun: &[(Location, GroupId)]) -> bool {
        if begun.is_empty() {
            return true;
        }
        let shards = &self.parts.shards;
        if !shards.checkpointed_within(CHECKPOINT_PATIENCE).await {
            error!("partitions were recovered, but no checkpoint records that yet");
            return false;
        }
        let mut is_done = true;
        for (location, group) in begun {
            let report = RecoveryReport {
                topic_id: location.topic_id,
                partition: location.partition,
                group: *group,
            };
            let reported = self
                .parts
                .controller
                .ask(Command::ReportRecovery(report))
                .await;
            match reported {
                Ok(_) => {
                    info!(
                        topic = %location.topic_id,
                        partition = %location.partition,
                        "a partition's recovery is complete"
                    );
                }
                Err(error) => {
                    warn!(
                        topic = %location.topic_id,
                        %error,
                        "cannot report a partition's recovery to the controller"
                    );
                    is_done = false;
                }
            }
        }
        is_done
    }

    /// Whether a replica runs in this group.
    pub(super) fn runs_in(&self, location: Location, group: GroupId) -> bool {
        let running: Option<&Running> = self.running.get(&location);
        running.is_some_and(|running| running.group == group)
    }
}
