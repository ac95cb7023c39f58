//! The replicas and the leader of one partition, changed through any broker.

use std::time::Duration;

use highwater_cluster::api_error;
use highwater_controller::{Command, MoveReplicas, Partition, PartitionMove};
use highwater_machines::{PartitionName, unknown_topic};
use highwater_net::access::Caller;
use highwater_net::audit::audited;
use highwater_proto::{ApiError, BrokerId, Reason, TopicIdPartition, boxed};

use super::{Placement, audit_transfer, brokers, may_alter};
use crate::confirmation::confirm_with_newest_image;
use crate::metadata::broker_numbers;

/// How long a replica that is in sync may take to become the leader.
const ELECTION_WAIT: Duration = Duration::from_secs(10);

/// The result of asking for a partition's preferred leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Election {
    Elected,
    /// It was the leader already.
    NotNeeded,
    /// It is down or behind, or there is no leader that could hand over.
    Unavailable,
}

impl Placement {
    /// Moves a partition to the brokers of `target`, or cancels its move if there is no target.
    /// Repeating the target of a move that is under way changes nothing.
    ///
    /// # Errors
    /// `INVALID_REPLICATION_FACTOR` for another number of replicas without `allow_resize`; what the
    /// controller refuses.
    #[boxed]
    pub async fn reassign<'a>(
        &'a self,
        caller: &Caller,
        named: PartitionName<'a>,
        target: Option<Vec<BrokerId>>,
        allow_resize: bool,
    ) -> Result<(), ApiError> {
        confirm_with_newest_image(&self.controller, caller, || may_alter(caller)).await?;
        let (place, partition) = self.find(named)?;
        let topic = named.topic.to_owned();
        let Some(target) = target else {
            return self
                .cancel_moves(caller, Some(topic), Some(place.index))
                .await
                .map(drop);
        };
        let coming = brokers(partition.coming().iter());
        if coming == broker_numbers(&target) {
            return Ok(());
        }
        if !allow_resize && coming.len() != target.len() {
            let count = coming.len();
            let problem = format!(
                "the partition has {count} replicas, and the request forbids changing that"
            );
            return Err(ApiError::new(Reason::InvalidReplicationFactor, problem));
        }
        let wanted = PartitionMove {
            topic,
            topic_id: Some(place.topic),
            partition: place.index,
            brokers: target,
        };
        let command = MoveReplicas {
            moves: vec![wanted],
            allow_resize: true,
            validate_only: false,
        };
        self.change(caller, Command::MoveReplicas(command))
            .await
            .map(drop)
    }

    /// The leader of a partition, if it has one that is up.
    ///
    /// # Errors
    /// Missing permission; an unknown partition.
    pub fn leader(
        &self,
        caller: &Caller,
        named: PartitionName<'_>,
    ) -> Result<Option<BrokerId>, ApiError> {
        may_alter(caller)?;
        let place = self.partitions.identify(named)?;
        let leader = self.partitions.leader_of_partition(place);
        Ok(leader.filter(|leader| self.partitions.leaders.is_up(*leader)))
    }

    /// Makes the first replica of a partition its leader, and waits until this broker knows that.
    ///
    /// # Errors
    /// Missing permission; an unknown partition; `REQUEST_TIMED_OUT`.
    #[boxed]
    pub async fn elect_preferred<'a>(
        &'a self,
        caller: &Caller,
        named: PartitionName<'a>,
    ) -> Result<Election, ApiError> {
        may_alter(caller)?;
        let (place, partition) = self.find(named)?;
        let (Some(leader), Some(preferred)) =
            (self.leader(caller, named)?, partition.replicas.first())
        else {
            return Ok(Election::Unavailable);
        };
        if leader == preferred.broker {
            return Ok(Election::NotNeeded);
        }
        let leaders = &self.partitions.leaders;
        if !leaders.is_up(preferred.broker)
            || !leaders.in_sync(&partition).contains(&preferred.broker)
        {
            return Ok(Election::Unavailable);
        }
        let mut changes = self.partitions.hosted.leaderships().watch();
        let electing = async {
            let audit = audit_transfer(caller, named.topic, place.index, Some(preferred.broker));
            let transferring =
                self.controller
                    .transfer_leader(leader, partition.group, preferred.id);
            audited([audit], transferring).await?;
            while self.partitions.leader_of_partition(place) != Some(preferred.broker) {
                changes
                    .changed()
                    .await
                    .map_err(|_| api_error::shutting_down())?;
            }
            Ok(Election::Elected)
        };
        tokio::time::timeout(ELECTION_WAIT, electing)
            .await
            .map_err(|_| {
                let problem = "the preferred replica did not take over in time, but may yet do so";
                ApiError::new(Reason::RequestTimedOut, problem)
            })?
    }

    fn find(&self, named: PartitionName<'_>) -> Result<(TopicIdPartition, Partition), ApiError> {
        let place = self.partitions.identify(named)?;
        let image = self.partitions.cluster.image();
        let partition = image.partition(place.topic, place.index).cloned();
        Ok((place, partition.ok_or_else(|| unknown_topic(named.topic))?))
    }
}
