//! Takes a step of a transaction at a coordinator or partition, on whichever broker leads it.

use std::sync::Arc;

use futures::FutureExt as _;
use highwater_access::Principal;
use highwater_controller::wire::encode_cluster_id;
use highwater_coordinator::coordinator_of;
use highwater_coordinator::transaction::{self, Answer, Owner, Participants, Protocol};
use highwater_machines::HostedPartition;
use highwater_partition as partition;
use highwater_proto::internal::v1 as wire;
use highwater_proto::rpc::DEFAULT_MESSAGE_BYTES;
use highwater_proto::transaction::{Marker, Producer, decode_partition};
use highwater_proto::{ApiError, Reason, Sequence, TopicIdPartition, boxed};
use tokio::time::Instant;
use wire::TakeStepResponse as Taken;
use wire::take_step_request::Step;
use wire::transaction_service::TAKE_STEP;

use super::leader_call::{CallPolicy, LeaderMethod, Retry, Target};
use super::transaction_commands::{COMMAND_BYTES, STEP_LIMIT, ask_about_transaction};
use super::{ControllerClient, Coordination, MemberOwners, Partitions};
use crate::api_error;
use crate::peer::Peers;

const POLICY: CallPolicy = CallPolicy {
    target: Target::KnownLeader,
    retry: Retry::Never,
    timeout: STEP_LIMIT,
    times_out_locally: false,
    max_response_bytes: DEFAULT_MESSAGE_BYTES,
};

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
    #[boxed]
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
    #[boxed]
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
    #[boxed]
    pub async fn take(&self, target: TopicIdPartition, step: Step) -> Result<Taken, ApiError> {
        let request = wire::TakeStepRequest {
            cluster_id: encode_cluster_id(self.peers.cluster_id().unwrap_or_default()),
            asking_broker_id: self.partitions.me().0,
            target: Some(target.into()),
            step: Some(step),
        };
        let method = LeaderMethod {
            partitions: &self.partitions,
            peers: &self.peers,
            remote: &TAKE_STEP,
            local: &|request| self.take_step(request).boxed(),
            policy: POLICY,
        };
        Ok(method.call_leader(target, request).await?)
    }

    pub(super) async fn take_step(
        &self,
        request: wire::TakeStepRequest,
    ) -> Result<Taken, ApiError> {
        let target = decode_partition(request.target).map_err(malformed)?;
        let step = request
            .step
            .ok_or_else(|| malformed("the step is not known".to_owned()))?;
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
