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
use highwater_controller::{self as controller, ClusterView, Command, Registration, Start};
use highwater_net::ConnectionInfo;
use highwater_proto::internal::v1 as wire;
use highwater_proto::{ApiError, PartitionIndex, Reason, TopicId};
use tonic::{Request, Response, Status};
use uuid::Uuid;
use wire::controller_service_server::ControllerService;
use wire::peer_service_client::PeerServiceClient;

use crate::joining::check_feature_level;

/// How long a broker that joins may take to confirm its forwarded registration.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(5);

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

    /// A forwarded registration, as far as the joining broker confirms it.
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
            .map_err(|_| unconfirmed("it does not answer in time".to_owned()))?
            .map_err(|status| unconfirmed(ApiError::from_status(&status).message))?
            .into_inner();
        let image = self.cluster.image();
        let known_start = image.broker(id).map_or(0, |known| known.start.number);
        confirmed(told, &described, known_start).map_err(|problem| unconfirmed(problem.to_owned()))
    }
}

/// Checks a forwarded registration against the broker's own description. Only the start number may
/// be dropped: the controller acts on a start's losses in the first registration that it gets.
fn confirmed(
    mut told: Registration,
    described: &wire::DescribeResponse,
    known_start: u64,
) -> Result<Registration, &'static str> {
    // An older broker drops the level from a registration that it forwards.
    told.start.feature_level = described.feature_level;
    let is_same = described.broker_id == told.id.0
        && described.incarnation_id == told.incarnation_id.as_bytes()[..]
        && described.run_id == told.start.run_id;
    let is_so = match &described.registration {
        Some(registration) => *registration == encode_registration(&told),
        None => true,
    };
    if !is_same || !is_so {
        return Err("its own description differs from the forwarded one");
    }
    if described.registration.is_some() {
        return Ok(told);
    }
    if told.lost_controller_replica.is_some() || told.is_set_back {
        return Err("its version reports what it has lost only to the active controller");
    }
    // Drop a start number above the known one: an older version reports it in its next request,
    // which it sends directly.
    let number = match told.start.number {
        number if number > known_start => 0,
        number => number,
    };
    let start = Start {
        number,
        ..told.start
    };
    Ok(Registration { start, ..told })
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

#[tonic::async_trait]
impl ControllerService for Controller {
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
        let (asked, origin) = (
            request.get_ref(),
            request.extensions().get::<ConnectionInfo>(),
        );
        self.check_cluster(&asked.cluster_id)?;
        check_member(origin, asked.asking_broker_id, &self.cluster.image())?;
        let answered = self.client.barrier_here().await?;
        Ok(Response::new(wire::BarrierResponse {
            metadata_version: answered.metadata_version,
        }))
    }

    async fn examine_replica(
        &self,
        request: Request<wire::ExamineReplicaRequest>,
    ) -> Result<Response<wire::ExamineReplicaResponse>, Status> {
        let (asked, origin) = (
            request.get_ref(),
            request.extensions().get::<ConnectionInfo>(),
        );
        self.check_cluster(&asked.cluster_id)?;
        check_member(origin, asked.asking_broker_id, &self.cluster.image())?;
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
        let (asked, origin) = (
            request.get_ref(),
            request.extensions().get::<ConnectionInfo>(),
        );
        self.check_cluster(&asked.cluster_id)?;
        check_member(origin, asked.asking_broker_id, &self.cluster.image())?;
        let (group, to) = (GroupId(asked.group_id), ReplicaId(asked.to_replica_id));
        self.client.transfer_leader_here(group, to)?;
        Ok(Response::new(wire::TransferLeaderResponse {}))
    }

    async fn describe_quorum(
        &self,
        request: Request<wire::DescribeQuorumRequest>,
    ) -> Result<Response<wire::DescribeQuorumResponse>, Status> {
        let (asked, origin) = (
            request.get_ref(),
            request.extensions().get::<ConnectionInfo>(),
        );
        self.check_cluster(&asked.cluster_id)?;
        check_member(origin, asked.asking_broker_id, &self.cluster.image())?;
        Ok(Response::new(self.client.quorum_here().await?))
    }

    async fn await_image(
        &self,
        request: Request<wire::AwaitImageRequest>,
    ) -> Result<Response<wire::AwaitImageResponse>, Status> {
        let (asked, origin) = (request.get_ref(), request.extensions().get());
        self.check_cluster(&asked.cluster_id)?;
        check_member(origin, asked.asking_broker_id, &self.cluster.image())?;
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

#[cfg(test)]
mod tests {
    use highwater_proto::BrokerId;

    use super::*;

    #[test]
    fn what_a_start_has_lost_is_confirmed_or_refused_and_never_left_out() {
        let plain = Registration {
            id: BrokerId(3),
            incarnation_id: Uuid::from_u128(3),
            listeners: vec![],
            rack: None,
            start: Start {
                number: 1,
                run_id: 7,
                feature_level: 2,
            },
            lost_controller_replica: None,
            is_set_back: false,
        };
        let set_back = Registration {
            lost_controller_replica: Some(ReplicaId(5)),
            is_set_back: true,
            ..plain.clone()
        };
        let described = |registration: Option<&Registration>| wire::DescribeResponse {
            broker_id: 3,
            incarnation_id: plain.incarnation_id.as_bytes().to_vec().into(),
            run_id: plain.start.run_id,
            feature_level: 2,
            registration: registration.map(encode_registration),
            ..wire::DescribeResponse::default()
        };
        for told in [&plain, &set_back] {
            let so = described(Some(told));
            assert_eq!(confirmed(told.clone(), &so, 0).as_ref(), Ok(told));
        }
        let other = described(Some(&plain));
        let mut forwarded_by_older_broker = plain.clone();
        forwarded_by_older_broker.start.feature_level = 0;
        assert_eq!(
            confirmed(forwarded_by_older_broker, &other, 0).as_ref(),
            Ok(&plain)
        );
        let why = confirmed(set_back.clone(), &other, 0).unwrap_err();
        assert!(why.contains("differs from the forwarded one"), "{why}");
        let older_version = described(None);
        let why = confirmed(set_back, &older_version, 0).unwrap_err();
        assert!(why.contains("only to the active controller"), "{why}");
        let number =
            |known| confirmed(plain.clone(), &older_version, known).map(|it| it.start.number);
        assert_eq!((number(0), number(1)), (Ok(0), Ok(1)));
    }
}
