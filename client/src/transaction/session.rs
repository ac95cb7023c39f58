//! The requests of a transactional producer to its coordinator.
//!
//! Each request is safe to repeat, and [`State`] records it before it is sent. So any future here
//! may be dropped: [`Session::finish`] continues from the same point.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use highwater_proto::wire::Wire;
use highwater_proto::{ApiError, Reason, v1};
use v1::produce_service_client::ProduceServiceClient;
use v1::transactions_service_client::TransactionsServiceClient;

use super::state::State;
use super::{Settings, TransactionOwner, aborted, interrupted};
use crate::cluster::{Cluster, Repeat};
use crate::coordinator::is_passing;
use crate::line::Line;
use crate::producer::Identity;
use crate::{Error, Producer};

/// A producer, its identity, and the state of its current transaction.
pub(super) struct Session {
    cluster: Arc<Cluster>,
    producer: Producer,
    settings: Settings,
    identity: v1::ProducerIdentity,
    state: State,
    /// The latest commit.
    commit: v1::CommitAndProduceRequest,
    /// Requests sent since it started.
    attempts: AtomicU64,
}

impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Session")
            .field("owner", self.owner())
            .field("identity", &self.identity)
            .finish_non_exhaustive()
    }
}

impl Session {
    /// Gets an identity, which fences the owner's earlier producers.
    pub(super) async fn start(
        cluster: Arc<Cluster>,
        producer: Producer,
        settings: Settings,
    ) -> Result<Self, Error> {
        let (key, time) = (
            settings.owner.coordinator_key(),
            cluster.settings.request_timeout,
        );
        let call = |line| init(line, cluster.request(init_request(&settings, None)));
        let identity = cluster
            .ask_coordinator(key, Repeat::Safe, time, call)
            .await?;
        Ok(Self {
            cluster,
            producer,
            settings,
            identity,
            state: State::Idle,
            commit: v1::CommitAndProduceRequest::default(),
            attempts: AtomicU64::new(0),
        })
    }

    pub(super) fn producer(&self) -> &Producer {
        &self.producer
    }

    pub(super) fn owner(&self) -> &TransactionOwner {
        &self.settings.owner
    }

    pub(super) fn request_timeout(&self) -> Duration {
        self.cluster.settings.request_timeout
    }

    pub(super) fn is_open(&self) -> bool {
        !matches!(
            self.state,
            State::Idle | State::Committed | State::Fenced(_)
        )
    }

    pub(super) async fn begin(&mut self) -> Result<(), Error> {
        self.finish().await?;
        let identity = Identity::parse(self.identity.producer_id, self.identity.producer_epoch)?;
        self.producer.begin_transaction(identity);
        self.state = State::Open;
        Ok(())
    }

    /// Takes the unsent batches that can travel with the commit.
    pub(super) fn take_local_batches(&self) -> Result<Vec<v1::ProduceItem>, Error> {
        match self
            .cluster
            .coordinators
            .get(self.owner().coordinator_key())
        {
            Some(address) => self.producer.take_unsent(&address),
            None => Ok(Vec::new()),
        }
    }

    /// Commits the open transaction. All its batches except `items` are acknowledged.
    pub(super) async fn commit(
        &mut self,
        offsets: Option<v1::CommitOffsetsRequest>,
        items: Vec<v1::ProduceItem>,
    ) -> Result<(), Error> {
        self.state = State::Committing;
        self.attempts = AtomicU64::new(0);
        self.commit = v1::CommitAndProduceRequest {
            owner: Some(self.owner().encode()),
            producer: Some(self.identity),
            offsets,
            items,
            override_owner: self.settings.override_owner,
        };
        let committed = self.step().await;
        self.finish().await?;
        match self.state {
            State::Committed => Ok(()),
            _ => committed.map_err(aborted),
        }
    }

    /// Completes a commit that was sent, and aborts anything else.
    pub(super) async fn finish(&mut self) -> Result<(), Error> {
        while self.is_open() {
            if let Err(error) = self.step().await {
                tracing::debug!(%error, "the coordinator refused to end the transaction");
            }
        }
        match &self.state {
            State::Fenced(cause) => Err(Error::Fenced(Arc::clone(cause))),
            _ => Ok(()),
        }
    }

    /// Makes the request that the state calls for, and moves to the next state.
    async fn step(&mut self) -> Result<(), Error> {
        let answer = match &self.state {
            State::Idle | State::Committed | State::Fenced(_) => return Ok(()),
            State::Committing | State::Confirming => match self.commit.items.is_empty() {
                true => self.end(true, self.commit.offsets.clone()).await,
                false => self.ask(&self.commit, commit_and_produce).await,
            },
            State::Open | State::CommitRefused => {
                self.producer
                    .abandon_transaction(interrupted("it was not committed"));
                self.end(false, None).await
            }
            State::Recovering => {
                self.ask(&init_request(&self.settings, Some(self.identity)), init)
                    .await
            }
        };
        let was_repeated = *self.attempts.get_mut() > 1;
        self.state = self.state.after(answer.as_ref().err(), was_repeated);
        self.identity = answer?;
        Ok(())
    }

    async fn end(
        &self,
        commit: bool,
        offsets: Option<v1::CommitOffsetsRequest>,
    ) -> Result<v1::ProducerIdentity, Error> {
        let request = v1::EndTransactionRequest {
            owner: Some(self.owner().encode()),
            producer: Some(self.identity),
            commit,
            offsets,
        };
        self.ask(&request, end).await
    }

    /// Repeats a request until the coordinator accepts or refuses it.
    async fn ask<R: Clone + Sync, F: Future<Output = Answer> + Send>(
        &self,
        request: &R,
        call: fn(Line, tonic::Request<R>) -> F,
    ) -> Result<v1::ProducerIdentity, Error> {
        let (cluster, owner) = (&self.cluster, self.owner());
        let (key, time) = (owner.coordinator_key(), self.request_timeout());
        let mut failures = 0_u32;
        loop {
            let call = |line| {
                self.attempts.fetch_add(1, Ordering::Relaxed);
                call(line, cluster.request(request.clone()))
            };
            match cluster.ask_coordinator(key, Repeat::Safe, time, call).await {
                Err(Error::Api(error)) if !is_passing(&error) => return Err(error.into()),
                Err(error) if error.is_retriable() => {
                    tracing::warn!(%owner, %error, "cannot end the transaction yet; retrying");
                }
                answer => return answer,
            }
            failures = failures.saturating_add(1);
            tokio::time::sleep(
                cluster
                    .settings
                    .backoff
                    .wait(failures, crate::random::number()),
            )
            .await;
        }
    }
}

/// The identity for the next transaction.
type Answer = Result<v1::ProducerIdentity, ApiError>;

fn init_request(
    settings: &Settings,
    previous: Option<v1::ProducerIdentity>,
) -> v1::InitProducerIdRequest {
    let owner: v1::TransactionOwner = settings.owner.encode();
    let (transactional_id, member) = match owner.owner {
        Some(v1::transaction_owner::Owner::Member(member)) => (String::new(), Some(member)),
        _ => (settings.owner.to_string(), None),
    };
    v1::InitProducerIdRequest {
        transactional_id,
        member,
        transaction_timeout_ms: u32::try_from(settings.timeout.as_millis()).unwrap_or(u32::MAX),
        previous,
    }
}

async fn init(line: Line, request: tonic::Request<v1::InitProducerIdRequest>) -> Answer {
    let answer = ProduceServiceClient::new(line)
        .init_producer_id(request)
        .await?
        .into_inner();
    Ok(v1::ProducerIdentity {
        producer_id: answer.producer_id,
        producer_epoch: answer.producer_epoch,
    })
}

async fn end(line: Line, request: tonic::Request<v1::EndTransactionRequest>) -> Answer {
    let answer = TransactionsServiceClient::new(line)
        .end_transaction(request)
        .await?;
    let problem = "the coordinator returned no producer id";
    answer
        .into_inner()
        .next
        .ok_or_else(|| ApiError::new(Reason::UnknownServerError, problem))
}

async fn commit_and_produce(
    line: Line,
    request: tonic::Request<v1::CommitAndProduceRequest>,
) -> Answer {
    let answer = TransactionsServiceClient::new(line)
        .commit_and_produce(request)
        .await?;
    let problem = "a partition or the coordinator moved to another broker";
    answer
        .into_inner()
        .next
        .ok_or_else(|| ApiError::new(Reason::TransactionAbortable, problem))
}
