//! Serves other brokers' requests to the controller.
//!
//! With TLS, a broker may make requests only for itself. There is one exception: a joining broker
//! asks any broker of the cluster, which forwards the registration to the active controller. A
//! forwarded registration is therefore confirmed with the joining broker. That broker must answer
//! at the given address with its own certificate.

use std::sync::Arc;
use std::time::Duration;

use highwater_cluster::peer::{Address, Peers, check_member, check_speaker};
use highwater_cluster::{ControllerClient, unexpected};
use highwater_consensus::{GroupId, ReplicaId};
use highwater_controller::wire::{
    decode_registration, encode_brokers, encode_cluster_id, encode_registration,
};
use highwater_controller::{self as controller, ClusterView, Command, Registration};
use highwater_net::{ConnectionInfo, Methods};
use highwater_proto::internal::v1 as wire;
use highwater_proto::{ApiError, PartitionIndex, Reason, TopicId};
use tonic::{Request, Response, Status};
use uuid::Uuid;
use wire::peer_service_client::PeerServiceClient;

use crate::joining::check_feature_level;

/// How long a broker that joins may take to confirm its forwarded registration.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(5);
/// Bytes of a command for the controller. A restore carries the image of a whole cluster.
const MAX_COMMAND_BYTES: usize = 64 << 20;

/// Answers other brokers for the controller.
pub(super) struct Controller {
    pub(super) client: ControllerClient,
    pub(super) cluster: Arc<ClusterView>,
    pub(super) peers: Peers,
}

impl Controller {
    /// This broker's cluster, once its image is not that of a cluster which it has left.
    fn cluster_id(&self) -> Result<Uuid, ApiError> {
        let shown = self.cluster.image().cluster_id();
        let shown = shown.filter(|_| shown == self.peers.cluster_id());
        shown.ok_or_else(not_ready)
    }

    /// Refuses the registration of a second process for a running broker.
    async fn check_run(&self, broker: &Registration) -> Result<(), ApiError> {
        let (directory, run_id) = (broker.incarnation_id, broker.start.run_id);
        self.peers.check_run(broker.id, directory, run_id).await
    }

    /// Refuses brokers of another cluster.
    fn check_cluster(&self, asked: &[u8]) -> Result<(), ApiError> {
        let own = self.cluster_id()?;
        if asked == own.as_bytes() {
            return Ok(());
        }
        Err(ApiError::new(
            Reason::ClusterAuthorizationFailed,
            format!("this broker belongs to cluster {own}, the caller to another"),
        ))
    }

    /// Refuses callers that are not members of this cluster.
    fn check_caller<T>(
        &self,
        request: &Request<T>,
        cluster_id: &[u8],
        asking: u32,
    ) -> Result<(), ApiError> {
        self.check_cluster(cluster_id)?;
        check_member(request.extensions().get(), asking, &self.cluster.image())
    }

    /// Checks that the broker `asking` may send the command over its connection, and returns the
    /// command to execute.
    async fn admit(
        &self,
        origin: Option<&ConnectionInfo>,
        asking: u32,
        command: Command,
    ) -> Result<Command, ApiError> {
        let registration = match command {
            // A broker that the image does not know yet may register itself.
            Command::RegisterBroker(registration)
                if check_speaker(origin, registration.id).is_ok() =>
            {
                return Ok(Command::RegisterBroker(registration));
            }
            Command::RegisterBroker(registration) => registration,
            command => {
                check_member(origin, asking, &self.cluster.image())?;
                if let Some(broker) = command.speaker() {
                    check_speaker(origin, broker)?;
                }
                return Ok(command);
            }
        };
        check_member(origin, asking, &self.cluster.image())?;
        let confirmed = self.confirm(registration).await?;
        Ok(Command::RegisterBroker(confirmed))
    }

    /// Returns a forwarded registration if the joining broker confirms it.
    async fn confirm(&self, told: Registration) -> Result<Registration, ApiError> {
        let id = told.id;
        let address = Address::among(&told.listeners).ok_or_else(|| {
            invalid(format_args!(
                "broker {id} has no listener for other brokers"
            ))
        })?;
        let unconfirmed = |problem: String| {
            ApiError::new(
                Reason::BrokerNotAvailable,
                format!("broker {id} does not confirm at {address} that it joins: {problem}"),
            )
        };
        let mut client = PeerServiceClient::new(self.peers.channel_at(id, &address)?);
        let asking = client.describe(wire::DescribeRequest::default());
        let described = tokio::time::timeout(CONFIRMATION_TIMEOUT, asking).await;
        let described = described
            .map_err(|_| unconfirmed("it does not respond in time".to_owned()))?
            .map_err(|status| unconfirmed(ApiError::from_status(&status).message))?
            .into_inner();
        if described.registration != Some(encode_registration(&told)) {
            let problem = "its own description differs from the forwarded one";
            return Err(unconfirmed(problem.to_owned()));
        }
        Ok(told)
    }
}

fn not_ready() -> ApiError {
    ApiError::new(
        Reason::BrokerNotAvailable,
        "this broker does not know the cluster yet",
    )
}

fn invalid(problem: impl std::fmt::Display) -> ApiError {
    ApiError::new(
        Reason::InvalidRequest,
        format!("the request cannot be understood: {problem}"),
    )
}

impl Controller {
    /// Adds the service's methods. They check their senders themselves, because a broker calls
    /// some of them before it is a member of the cluster.
    pub(super) fn add_to(self, methods: &mut Methods) {
        highwater_net::unary_methods! {
            methods, wire::controller_service, MAX_COMMAND_BYTES, Arc::new(self) => {
                EXECUTE: execute,
                BARRIER: barrier,
                JOIN: join,
                EXAMINE_REPLICA: examine_replica,
                TRANSFER_LEADER: transfer_leader,
                DESCRIBE_QUORUM: describe_quorum,
                AWAIT_IMAGE: await_image,
            }
        }
    }

    async fn execute(
        &self,
        request: Request<wire::ExecuteRequest>,
    ) -> Result<Response<wire::ExecuteResponse>, Status> {
        let origin = request.extensions().get::<ConnectionInfo>().cloned();
        let request = request.into_inner();
        self.check_cluster(&request.cluster_id)?;
        let command = request.command.ok_or_else(|| invalid("no command"))?;
        let command = Command::decode(command).map_err(invalid)?;
        let asking = request.asking_broker_id;
        let command = self.admit(origin.as_ref(), asking, command).await?;
        if let Command::RegisterBroker(registration) = &command {
            self.check_run(registration).await?;
        }
        let answered = self.client.execute_confirmed(command).await?;
        Ok(Response::new(wire::ExecuteResponse {
            metadata_version: answered.metadata_version,
            result: answered.response.encode(),
        }))
    }

    async fn barrier(
        &self,
        request: Request<wire::BarrierRequest>,
    ) -> Result<Response<wire::BarrierResponse>, Status> {
        let asked = request.get_ref();
        self.check_caller(&request, &asked.cluster_id, asked.asking_broker_id)?;
        let answered = self.client.barrier_here().await?;
        Ok(Response::new(wire::BarrierResponse {
            metadata_version: answered.metadata_version,
        }))
    }

    async fn examine_replica(
        &self,
        request: Request<wire::ExamineReplicaRequest>,
    ) -> Result<Response<wire::ExamineReplicaResponse>, Status> {
        let asked = request.get_ref();
        self.check_caller(&request, &asked.cluster_id, asked.asking_broker_id)?;
        let request = request.into_inner();
        let topic = TopicId::from_slice(&request.topic_id).ok_or_else(|| invalid("no topic"))?;
        let (index, replica) = (
            PartitionIndex(request.partition),
            ReplicaId(request.replica_id),
        );
        let failure = self.client.examine(topic, index, replica).await;
        let failure = failure.unwrap_or_default();
        Ok(Response::new(wire::ExamineReplicaResponse { failure }))
    }

    async fn transfer_leader(
        &self,
        request: Request<wire::TransferLeaderRequest>,
    ) -> Result<Response<wire::TransferLeaderResponse>, Status> {
        let asked = request.get_ref();
        self.check_caller(&request, &asked.cluster_id, asked.asking_broker_id)?;
        let (group, to) = (GroupId(asked.group_id), ReplicaId(asked.to_replica_id));
        self.client.transfer_leader_here(group, to)?;
        Ok(Response::new(wire::TransferLeaderResponse {}))
    }

    async fn describe_quorum(
        &self,
        request: Request<wire::DescribeQuorumRequest>,
    ) -> Result<Response<wire::DescribeQuorumResponse>, Status> {
        let asked = request.get_ref();
        self.check_caller(&request, &asked.cluster_id, asked.asking_broker_id)?;
        Ok(Response::new(self.client.quorum_here().await?))
    }

    async fn await_image(
        &self,
        request: Request<wire::AwaitImageRequest>,
    ) -> Result<Response<wire::AwaitImageResponse>, Status> {
        let asked = request.get_ref();
        self.check_caller(&request, &asked.cluster_id, asked.asking_broker_id)?;
        self.client.await_image_here(asked.metadata_version).await?;
        Ok(Response::new(wire::AwaitImageResponse {}))
    }

    async fn join(
        &self,
        request: Request<wire::JoinRequest>,
    ) -> Result<Response<wire::JoinResponse>, Status> {
        let origin = request.extensions().get::<ConnectionInfo>().cloned();
        let request = request.into_inner();
        let broker = request.broker.ok_or_else(|| invalid("no broker"))?;
        let registration = decode_registration(broker).map_err(invalid)?;
        check_speaker(origin.as_ref(), registration.id)?;
        let level = self.cluster.image().feature_level();
        check_feature_level(level, request.feature_level)?;
        let cluster_id = self.cluster_id()?;
        self.check_run(&registration).await?;
        let answered = self
            .client
            .ask(Command::RegisterBroker(registration))
            .await?;
        let (controller_replica_id, superseded_by_start_number) = match answered {
            controller::Response::BrokerRegistered { controller_replica } => {
                (controller_replica.0, 0)
            }
            controller::Response::Superseded { start_number } => (0, start_number),
            _ => return Err(unexpected().into()),
        };
        let image = self.cluster.image();
        Ok(Response::new(wire::JoinResponse {
            cluster_id: encode_cluster_id(cluster_id),
            controller_replica_id,
            brokers: encode_brokers(image.brokers().map(AsRef::as_ref)),
            superseded_by_start_number,
        }))
    }
}
