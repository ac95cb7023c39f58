//! Requests that only the leader of a Raft group can serve, and that any broker may be sent: the
//! controller's verdicts, the state of its group, and handing over partitions.

use highwater_consensus::machine::Role;
use highwater_consensus::{GroupId, ReplicaId, ShardOperation};
use highwater_controller::wire::encode_cluster_id;
use highwater_controller::{CONTROLLER_GROUP, Command, ReplicaAssignment};
use highwater_proto::internal::v1 as wire;
use highwater_proto::{ApiError, BrokerId, Reason, boxed};
use wire::controller_service_client::ControllerServiceClient;

use super::{ControllerClient, ControllerLocation, ControllerReply, not_controller};

impl ControllerClient {
    /// As [`execute_here`](Self::execute_here), once a majority has confirmed this controller. One
    /// that has been replaced would refuse a command, or find nothing to change, by old metadata.
    /// The confirmation comes first, so that without a majority the command fails for certain.
    ///
    /// # Errors
    /// As [`ask`](Self::ask), and `NOT_CONTROLLER` without a search for another.
    #[boxed]
    pub async fn execute_confirmed(&self, command: Command) -> Result<ControllerReply, ApiError> {
        self.barrier_here().await?;
        self.execute_here(command).await
    }

    /// The state of the controller group, from its leader.
    ///
    /// # Errors
    /// `NOT_CONTROLLER` if no leader answers.
    pub async fn quorum(&self) -> Result<wire::DescribeQuorumResponse, ApiError> {
        // This waits for an election, and for this broker to know all members.
        self.read_barrier().await?;
        let ControllerLocation::At(broker) = self.place() else {
            return self.quorum_here().await;
        };
        let mut request = tonic::Request::new(wire::DescribeQuorumRequest {
            cluster_id: encode_cluster_id(self.peers.cluster_id().unwrap_or_default()),
            asking_broker_id: self.peers.me().broker.0,
        });
        request.set_timeout(self.timeout);
        let mut client = ControllerServiceClient::new(self.peers.channel(broker)?);
        Ok(client.describe_quorum(request).await?.into_inner())
    }

    /// The state of the controller group, if this broker leads it.
    ///
    /// # Errors
    /// `NOT_CONTROLLER` if it does not.
    #[boxed]
    pub async fn quorum_here(&self) -> Result<wire::DescribeQuorumResponse, ApiError> {
        let status = self.shards.status(CONTROLLER_GROUP).await.ok().flatten();
        let status = status.filter(|status| matches!(status.role, Role::Leader { .. }));
        let status = status.ok_or_else(|| not_controller("another one was elected"))?;
        let member = |replica: ReplicaAssignment| {
            let (matched, silence_ms) = if replica.id == status.replica {
                (status.commit.0, 0)
            } else {
                let follower = status
                    .followers
                    .iter()
                    .find(|one| one.replica == replica.id);
                let silence = self.peers.silence(replica.broker);
                (follower.map_or(0, |one| one.matched.0), silence.as_millis())
            };
            wire::QuorumMember {
                broker_id: replica.broker.0,
                is_voter: status.members.votes(replica.id),
                matched_index: matched.min(status.commit.0),
                silence_ms: u64::try_from(silence_ms).unwrap_or(u64::MAX),
            }
        };
        Ok(wire::DescribeQuorumResponse {
            leader_broker_id: self.peers.me().broker.0,
            term: status.term.0,
            commit_index: status.commit.0,
            members: self
                .cluster
                .image()
                .controller_replicas()
                .map(member)
                .collect(),
        })
    }

    /// Has the broker `leader` start to hand a group over to the replica `to`.
    ///
    /// # Errors
    /// Why that broker was not reached, or what it refuses.
    pub async fn transfer_leader(
        &self,
        leader: BrokerId,
        group: GroupId,
        to: ReplicaId,
    ) -> Result<(), ApiError> {
        let me = self.peers.me().broker;
        if leader == me {
            return self.transfer_leader_here(group, to);
        }
        let request = wire::TransferLeaderRequest {
            cluster_id: encode_cluster_id(self.peers.cluster_id().unwrap_or_default()),
            asking_broker_id: me.0,
            group_id: group.0,
            to_replica_id: to.0,
        };
        let mut client = ControllerServiceClient::new(self.peers.channel(leader)?);
        client.transfer_leader(request).await?;
        Ok(())
    }

    /// Starts to hand a group over to the replica `to`, if this broker leads it.
    ///
    /// # Errors
    /// `THROTTLED` if its shard is too busy.
    pub fn transfer_leader_here(&self, group: GroupId, to: ReplicaId) -> Result<(), ApiError> {
        self.shards
            .operate(group, ShardOperation::TransferLeader { group, to })
            .map_err(|error| ApiError::new(Reason::Throttled, error.to_string()))
    }
}
