//! What the replicas on this broker hold, from which a partition could be recovered.

use highwater_consensus::ReplicaStatus;
use highwater_controller::{Partition, ReplicaAssignment, Topic};
use highwater_machines::HostedPartition;
use highwater_partition::PartitionRole;
use highwater_proto::{BrokerId, PartitionIndex};
use highwater_storage::{Offset, RecoveredLog};

use super::Recovery;

/// A replica from which a partition could be recovered.
#[derive(Clone, Debug, Default)]
pub struct RemainingReplica {
    pub id: u64,
    pub is_voter: bool,
    /// The brokers of the voters, according to its own state.
    pub voters: Vec<BrokerId>,
    pub last_term: u64,
    pub last_index: u64,
    pub log_start: Offset,
    pub log_end: Offset,
    pub high_watermark: Offset,
    /// Why its log cannot be used.
    pub failure: Option<String>,
    /// Whether it knows that every committed record is on a majority of the placed replicas.
    pub is_placement_binding: bool,
    /// Whether it may have lost records with the page cache.
    pub has_lost_cache: bool,
    /// Whether it knows of old entries that it cannot read.
    pub is_damaged: bool,
    /// Whether it is the only replica, but waits for the votes of others.
    pub has_stale_voters: bool,
    /// Whether its only failure is that a repair has taken it out of its group.
    pub is_repaired: bool,
}

impl Recovery {
    /// What the replica here holds.
    pub(super) async fn remaining(
        &self,
        here: &HostedPartition,
        partition: &Partition,
    ) -> Option<RemainingReplica> {
        let status: ReplicaStatus = here.shards.status(here.group).await.ok()??;
        let votes = |at: &&ReplicaAssignment| status.members.voters.contains(&at.id);
        let voters = partition.everybody().filter(votes).map(|at| at.broker);
        let has_stale_voters = has_stale_voters(here, partition, &status);
        Some(RemainingReplica {
            id: status.replica.0,
            has_stale_voters,
            is_repaired: here.is_out_of_group(),
            voters: voters.collect(),
            is_voter: status.members.votes(status.replica),
            last_term: status.last_term.0,
            last_index: status.last.0,
            log_start: here.shared.log_start(),
            log_end: status.next_offset,
            high_watermark: here.shared.high_watermark(),
            has_lost_cache: here.reader.lost_tail().is_some(),
            is_damaged: !here.reader.damaged_ranges().is_empty(),
            // A cached log may have lost its last committed records with the power.
            is_placement_binding: !here.shared.config().write_caching
                && !has_stale_voters
                && self.is_placement_binding(partition, &status),
            failure: status.failure.map(|failure| failure.reason),
        })
    }

    /// The new voters of a move commit without the old ones only once a leader has committed the
    /// end of the joint configuration, which needs an entry of its term on a majority of the old
    /// ones. So the leader of the last term that those have seen knows whether that has happened,
    /// unless it has restarted.
    fn is_placement_binding(&self, partition: &Partition, status: &ReplicaStatus) -> bool {
        let announced = self.partitions.leaders.table.get(partition.group);
        let led_last = announced.is_some_and(|leader| {
            (leader.replica, leader.term) == (status.replica, status.last_term)
        });
        let members = &status.members;
        let deciding = match members.outgoing.is_empty() {
            true => &members.voters,
            false => &members.outgoing,
        };
        let are_placed = deciding.len() == partition.replicas.len()
            && partition
                .replicas
                .iter()
                .all(|at| deciding.contains(&at.id));
        partition.reassignment.is_none()
            || led_last && are_placed && status.applied >= status.commit
    }

    /// The local replica, treated as empty, if a coordinator is to restart from scratch.
    pub(super) fn beginner(
        &self,
        topic: &Topic,
        partition: &Partition,
    ) -> Option<RemainingReplica> {
        let beginner = self.partitions.cluster.image().beginner(topic, partition)?;
        (beginner.broker == self.partitions.me()).then(|| RemainingReplica {
            id: beginner.id.0,
            is_voter: true,
            ..RemainingReplica::default()
        })
    }

    /// The stopped replica that a rebuild on this broker replaces.
    pub(super) fn replaced(
        &self,
        topic: &Topic,
        index: PartitionIndex,
        partition: &Partition,
    ) -> Option<RemainingReplica> {
        let id = partition.replaced_on(self.partitions.me())?.id.0;
        let hosted = self.partitions.hosted.load();
        let found = hosted.replaced(topic.id, index);
        let described = found.and_then(|found| found.inspect(stopped));
        Some(described.unwrap_or_else(|| RemainingReplica {
            id,
            failure: Some("it has failed, and no start has read its log again".to_owned()),
            ..RemainingReplica::default()
        }))
    }

    /// Whether the only replica of a partition is here, and waits for the votes of others.
    pub(super) async fn is_stranded(
        &self,
        topic: &Topic,
        index: PartitionIndex,
        partition: &Partition,
    ) -> bool {
        let hosted = self.partitions.hosted.load();
        let here = hosted.replica(topic.id, index).cloned();
        let is_idle = |role| matches!(role, PartitionRole::Following { leader: None, .. });
        // Spares the shards a question for each idle partition that never had other replicas.
        let may_be = |here: &HostedPartition| {
            is_only_one(here, partition) && partition.epoch > 0 && is_idle(here.shared.role())
        };
        let Some(here) = here.filter(|here| may_be(here)) else {
            return false;
        };
        let status = here.shards.status(here.group).await.ok().flatten();
        status.is_some_and(|status| has_stale_voters(&here, partition, &status))
    }
}

/// Whether the partition has no other replica, apart from those that a move is to add.
fn is_only_one(here: &HostedPartition, partition: &Partition) -> bool {
    let placed = partition.replicas.iter().map(|at| at.id.0);
    here.is_sole_replica || partition.reassignment.is_some() && placed.eq([here.reader.id().0])
}

/// Whether the log of an only replica lacks the entries by which the others left, or has some by
/// which others came that a recovered controller does not know.
fn has_stale_voters(here: &HostedPartition, partition: &Partition, status: &ReplicaStatus) -> bool {
    is_only_one(here, partition)
        && here.group == partition.group
        && status.failure.is_none()
        && status.applied >= status.commit
        && !(status.members).have_majority(|id| partition.everybody().any(|at| at.id == *id))
}

/// What a log holds that no replica runs on.
fn stopped(found: &RecoveredLog) -> RemainingReplica {
    let (log, reader) = (&found.log, found.log.reader());
    let last = log.last_index();
    let commit = log.hard_state().commit.max(found.applied.index);
    let high_watermark = match log.frames(commit.next()..last.next()).next() {
        Some(uncommitted) => uncommitted.map_or(log.log_start(), |frame| frame.base_offset),
        None => log.next_offset(),
    };
    RemainingReplica {
        id: log.id().0,
        last_term: log.term_at(last).ok().flatten().unwrap_or_default().0,
        last_index: last.0,
        log_start: log.log_start(),
        log_end: log.next_offset(),
        high_watermark,
        failure: found.damage.as_ref().map(|damage| damage.reason.clone()),
        has_lost_cache: reader.lost_tail().is_some(),
        is_damaged: !reader.damaged_ranges().is_empty(),
        ..RemainingReplica::default()
    }
}
