//! Takes a step of a transaction at a coordinator or partition, on whichever broker leads it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_access::Principal;
use highwater_consensus::machine::Refusal;
use highwater_coordinator::coordinator_of;
use highwater_coordinator::transaction::{self, Answer, Owner, Participants, Protocol};
use highwater_machines::HostedPartition;
use highwater_net::ConnectionInfo;
use highwater_partition as partition;
use highwater_proto::internal::v1 as wire;
use highwater_proto::transaction::{Marker, Producer, decode_partition};
use highwater_proto::{ApiError, Reason, Sequence, TopicIdPartition};
use tokio::time::{Instant, timeout};
use tonic::{Request, Response, Status};
use wire::TakeStepResponse as Taken;
use wire::take_step_request::Step;
use wire::transaction_service_client::TransactionServiceClient;
use wire::transaction_service_server::TransactionService;

use super::transaction_commands::{COMMAND_BYTES, STEP_LIMIT, ask_about_transaction};
use super::watermarks::check_sender;
use super::{ControllerClient, Coordination, MemberOwners, Partitions};
use crate::api_error;
use crate::peer::Peers;

/// See the module's documentation.
#[derive(Clone)]
pub struct TransactionSteps {
    pub partitions: Partitions,
    pub peers: Peers,
    pub controller: ControllerClient,
    pub owners: Arc<MemberOwners>,
    pub coordination: Arc<Coordination>,
}

impl TransactionSteps {
    /// Makes sure that `participants` are in the producer's transaction, and returns its number.
    /// A member that owns the transaction must belong to `client`, if that is given.
    ///
    /// # Errors
    /// What the coordinator refuses. Every temporary failure is `CONCURRENT_TRANSACTIONS`: the
    /// client has asked the right broker, and should ask it again.
    pub async fn enlist(
        &self,
        owner: &Owner,
        producer: Producer,
        participants: &Participants,
        protocol: Protocol,
        client: Option<&Principal>,
    ) -> Result<u64, ApiError> {
        let client = client.map(ToString::to_string).unwrap_or_default();
        let step = transaction::wire::enlist_step(owner, producer, participants, protocol, client);
        Ok(self.at_coordinator(owner.name(), step).await?.number)
    }

    /// Takes a step at the coordinator of a group or transactional id.
    ///
    /// # Errors
    /// As [`enlist`](Self::enlist).
    pub async fn at_coordinator(&self, name: &str, step: Step) -> Result<Taken, ApiError> {
        let image = self.partitions.cluster.image();
        let taking = async {
            let topic = image.coordinators().ok_or_else(no_leader)?;
            let index = coordinator_of(name, topic.partitions.len());
            self.take(
                TopicIdPartition {
                    topic: topic.id,
                    index,
                },
                step,
            )
            .await
        };
        taking.await.map_err(|error| {
            let passes = error.is_retriable() || !error.is_definite();
            if !passes || error.reason == Reason::StaleMemberEpoch {
                return error;
            }
            let message = format!("the coordinator of {name} is not ready: {}", error.message);
            ApiError::new(Reason::ConcurrentTransactions, message)
        })
    }

    /// Takes a step at a partition or coordinator.
    ///
    /// # Errors
    /// What its leader refuses, or why that cannot be reached.
    pub async fn take(&self, target: TopicIdPartition, step: Step) -> Result<Taken, ApiError> {
        let me = self.partitions.me();
        let leader = self.partitions.leader_of_partition(target);
        let Some(leader) = leader.filter(|leader| *leader != me) else {
            return self.take_here(target, step).await;
        };
        let cluster_id = self.peers.cluster_id().unwrap_or_default();
        let request = wire::TakeStepRequest {
            cluster_id: Bytes::copy_from_slice(cluster_id.as_bytes()),
            asking_broker_id: me.0,
            target: Some(target.into()),
            step: Some(step),
        };
        let mut client = TransactionServiceClient::new(self.peers.channel(leader)?);
        let giving_up = timeout(STEP_LIMIT, self.leader_change(target, leader));
        tokio::select! {
            biased;
            answer = client.take_step(request) => Ok(answer?.into_inner()),
            _ = giving_up => Err(api_error::of_raft(&Refusal::Indefinite)),
        }
    }

    /// Waits until `leader` is not known to lead `target` any more. A broker that is cut off would
    /// otherwise hold up a transaction long after its successor is elected.
    async fn leader_change(&self, target: TopicIdPartition, leader: highwater_proto::BrokerId) {
        while self.partitions.leader_of_partition(target) == Some(leader) {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }

    async fn take_here(&self, target: TopicIdPartition, step: Step) -> Result<Taken, ApiError> {
        let hosted = self.partitions.hosted.load();
        if let Some(command) = partition_command(&step).map_err(malformed)? {
            let partition = hosted
                .get(target.topic, target.index)
                .ok_or_else(no_leader)?;
            return at_partition(partition, command).await;
        }
        let coordinator = hosted.coordinator(target.index).ok_or_else(no_leader)?;
        if let Step::Enlist(enlist) = &step
            && let Some(member) = &enlist.member
            && !enlist.principal.is_empty()
        {
            self.owners
                .check_principal(&enlist.principal, &enlist.name, &member.member_id)?;
        }
        let bytes = step.encoded_len();
        let command = transaction::wire::decode_step(step, || self.losses()).map_err(malformed)?;
        Ok(
            match ask_about_transaction(coordinator, command, bytes, None).await? {
                Answer::Number(number) => Taken {
                    number,
                    ..Taken::default()
                },
                Answer::Claimed(claimed) => Taken {
                    claimed,
                    ..Taken::default()
                },
                Answer::Traced(traced) => Taken {
                    traced: traced
                        .iter()
                        .map(transaction::wire::encode_traced)
                        .collect(),
                    ..Taken::default()
                },
                Answer::Transactions(all) => Taken {
                    unfinished: (all.iter())
                        .map(|(owner, one)| transaction::wire::encode_unfinished(owner, one))
                        .collect(),
                    ..Taken::default()
                },
                _ => Taken::default(),
            },
        )
    }
}

#[tonic::async_trait]
impl TransactionService for TransactionSteps {
    async fn take_step(
        &self,
        request: Request<wire::TakeStepRequest>,
    ) -> Result<Response<Taken>, Status> {
        let origin = request.extensions().get::<ConnectionInfo>().cloned();
        let request = request.into_inner();
        let sender = (&request.cluster_id[..], request.asking_broker_id);
        check_sender(&self.partitions.cluster, origin.as_ref(), sender)?;
        let target = decode_partition(request.target).map_err(malformed)?;
        let step = request
            .step
            .ok_or_else(|| malformed("the step is not known".to_owned()))?;
        Ok(Response::new(self.take_here(target, step).await?))
    }
}

async fn at_partition(
    partition: &HostedPartition,
    command: partition::Command,
) -> Result<Taken, ApiError> {
    let response = partition
        .execute(command, COMMAND_BYTES, Instant::now() + STEP_LIMIT)
        .await;
    let is_stored = response.map_err(api_error::of_replica)? == partition::Response::BatchStored;
    Ok(Taken {
        is_stored,
        ..Taken::default()
    })
}

/// The command that a step stands for, if it is one for a partition.
fn partition_command(step: &Step) -> Result<Option<partition::Command>, String> {
    Ok(Some(match step {
        Step::EndInPartition(marker) => {
            partition::Command::EndTransaction(Marker::decode(Some(*marker))?)
        }
        Step::Probe(probe) => partition::Command::Probe {
            abort: Marker::decode(probe.abort)?,
            next_sequence: Sequence(probe.next_sequence),
        },
        _ => return Ok(None),
    }))
}

fn no_leader() -> ApiError {
    ApiError::new(
        Reason::LeaderNotAvailable,
        "its leader is not known at the moment: try again",
    )
}

fn malformed(problem: String) -> ApiError {
    ApiError::new(Reason::InvalidRequest, problem)
}
