//! Checks what remains of replicas before they are abandoned.
//!
//! The requester's own check may have missed a briefly unreachable broker. So the receiving broker
//! checks again, and then the active controller. A broker that any peer heard from recently is
//! asked directly about its replica.

use std::time::Duration;

use highwater_consensus::ReplicaId;
use highwater_controller::{self as controller, RecoverPartition, Trace};
use highwater_proto::internal::v1 as wire;
use highwater_proto::task::join_all;
use highwater_proto::{BrokerId, CollectTree as _, PartitionIndex, TopicId, boxed};
use tonic::Status;
use wire::controller_service_client::ControllerServiceClient;

use super::ControllerClient;

/// A broker that was silent for less than this is asked directly.
const HEARD_LATELY: Duration = Duration::from_secs(1);
/// How long it may take to answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);

impl ControllerClient {
    /// Adds to the command what remains of the replicas that it abandons, and of the survivor: a
    /// failed one completes no majority.
    #[boxed]
    pub async fn traced(&self, mut command: RecoverPartition) -> RecoverPartition {
        let image = self.cluster.image();
        let Some(topic) = image.any_topic_named(&command.topic) else {
            return command;
        };
        let index = command.partition;
        let replicas = topic
            .partition(index)
            .map(controller::Partition::one_per_broker);
        let named = replicas.into_iter().flatten();
        let named =
            named.filter(|at| command.lost.contains(&at.broker) || at.id == command.survivor);
        let tracing = named.map(|at| async {
            let trace = self.trace(topic.id, index, *at).await;
            (at.broker, trace)
        });
        let traces = join_all(tracing).await;
        command.traces = traces.into_iter().collect_tree();
        command
    }

    async fn trace(
        &self,
        topic: TopicId,
        index: PartitionIndex,
        replica: controller::ReplicaAssignment,
    ) -> Trace {
        let broker = replica.broker;
        let of_use = |is_of_use| match is_of_use {
            true => Trace::Held,
            false => Trace::Useless,
        };
        if broker == self.peers.me().broker {
            return of_use(self.examine(topic, index, replica.id).await.is_none());
        }
        let silence = self.peers.silence(broker);
        if silence >= HEARD_LATELY {
            return Trace::Silent(silence);
        }
        let examining = self.examine_at(broker, topic, index, replica.id);
        match tokio::time::timeout(ANSWER_LIMIT, examining).await {
            Ok(Ok(failure)) => of_use(failure.is_empty()),
            Ok(Err(_)) | Err(_) => Trace::Silent(self.peers.silence(broker)),
        }
    }

    async fn examine_at(
        &self,
        broker: BrokerId,
        topic: TopicId,
        index: PartitionIndex,
        replica: ReplicaId,
    ) -> Result<String, Status> {
        let channel = self.peers.channel(broker)?;
        let cluster_id = self.peers.cluster_id().unwrap_or_default();
        let request = wire::ExamineReplicaRequest {
            cluster_id: controller::wire::encode_cluster_id(cluster_id),
            topic_id: topic.as_bytes().to_vec().into(),
            partition: index.0,
            replica_id: replica.0,
            asking_broker_id: self.peers.me().broker.0,
        };
        let mut client = ControllerServiceClient::new(channel);
        let answered = client.examine_replica(request).await?;
        Ok(answered.into_inner().failure)
    }

    /// Why a replica on this broker is unusable; `None` if it is healthy, has not started yet, or
    /// is unknown here.
    #[boxed]
    pub async fn examine(
        &self,
        topic: TopicId,
        index: PartitionIndex,
        replica: ReplicaId,
    ) -> Option<String> {
        let image = self.cluster.image();
        let partition = image.partition(topic, index)?;
        if partition.lost.contains(&replica) {
            return Some("it is lost with its data directory".to_owned());
        }
        let here = partition.replica_on(self.peers.me().broker)?;
        if here.id != replica {
            // A healthy replica is never replaced on its own broker.
            return Some("another one takes its place".to_owned());
        }
        let hosted = self.hosted.load();
        if let Some(reason) = hosted.lost_reason(topic, index) {
            return Some(reason.to_owned());
        }
        let group = hosted.replica(topic, index)?.group;
        let status = self.shards.status(group).await.ok()??;
        if status.replica != replica {
            return None;
        }
        let votes = status.members.votes(replica);
        let no_voter = || (!votes).then(|| "it has no vote yet".to_owned());
        let failure = status.failure.map(|failure| failure.reason);
        failure.or_else(no_voter)
    }
}
