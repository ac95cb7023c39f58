//! The client of the active controller, local or remote.
//!
//! If this broker leads the controller group, its own replica handles a request. Otherwise the
//! request goes to the leader known to that replica. A request is retried, on the current leader,
//! only if it definitely had no effect. The answer is returned once this broker's own metadata
//! shows the change.

mod absence;
mod config;
mod features;
mod leadership;
mod propagation;
mod restore_wait;
mod room;
mod search;
mod traces;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_config::LiveConfig;
use highwater_consensus::machine::Role;
use highwater_consensus::{self as raft, Shards};
use highwater_controller::{
    Absence, CONTROLLER_GROUP, ClusterImage, ClusterView, Command, Response,
};
use highwater_machines::{self as replica, GroupMachine, Hosted};
use highwater_proto::internal::v1 as wire;
use highwater_proto::{ApiError, BrokerId, Reason, boxed, never_left};
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::debug;
use uuid::Uuid;
use wire::controller_service_client::ControllerServiceClient;

pub use self::restore_wait::FoundBackup;
use self::room::LastSurvey;
use super::DiskSurvey;
use crate::api_error;
use crate::peer::{CountedChannel, Peers};

/// Memory of a command beside the text it holds, for the mailbox.
const COMMAND_BYTES: usize = 512;
/// Backoff between attempts to find the controller. A local role change ends it early.
const SEARCH_PAUSE: Duration = Duration::from_millis(50);
/// How long a describe request waits for the controller before it uses local metadata.
const CATCH_UP_WAIT: Duration = Duration::from_secs(2);

/// How long a change waits for the controller before it begins: longer than an election, and short
/// enough that the client still listens when it is told that there is none.
const ELECTION_WAIT: Duration = Duration::from_secs(5);

/// Sends commands to the active controller.
#[derive(Clone)]
pub struct ControllerClient {
    shards: Shards<GroupMachine>,
    cluster: Arc<ClusterView>,
    peers: Peers,
    hosted: Arc<Hosted>,
    survey: DiskSurvey,
    last_survey: Arc<LastSurvey>,
    found_backup: watch::Sender<FoundBackup>,
    config: LiveConfig,
    timeout: Duration,
}

/// A request to the controller.
enum Question {
    Execute(Command),
    /// Asks for an image version that includes all acknowledged changes.
    Barrier,
}

/// The controller's reply.
#[derive(Debug)]
pub struct ControllerReply {
    /// The result.
    pub response: Response,
    /// Version of the first image that surely shows it.
    pub metadata_version: u64,
}

/// Where the active controller is, as far as this broker knows.
enum ControllerLocation {
    Here,
    At(BrokerId),
    Unknown,
}

impl ControllerClient {
    pub fn new(shards: Shards<GroupMachine>, survey: DiskSurvey, config: LiveConfig) -> Self {
        Self {
            shards,
            cluster: Arc::clone(&survey.cluster),
            peers: survey.peers.clone(),
            hosted: Arc::clone(&survey.hosted),
            survey,
            last_survey: Arc::default(),
            found_backup: watch::Sender::new(FoundBackup::Pending),
            timeout: config.get().requests.timeout(),
            config,
        }
    }

    /// Returns a copy with a different request timeout.
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self {
            timeout,
            ..self.clone()
        }
    }

    /// What this broker knows of the cluster.
    pub fn image(&self) -> Arc<ClusterImage> {
        self.cluster.image()
    }

    /// Carries out `command`; the answer comes when it is durable on a majority of the controllers
    /// and this broker's image shows it.
    ///
    /// # Errors
    /// What the controller refuses; `NOT_CONTROLLER` when none was found in time;
    /// `REQUEST_TIMED_OUT` and others that are not definite when the outcome is not known.
    #[boxed]
    pub async fn ask(&self, command: Command) -> Result<Response, ApiError> {
        self.check_restore_wait(&command).await?;
        let deadline = Instant::now() + self.timeout;
        let answered = match self.put(&Question::Execute(command), deadline).await {
            // The caller goes on to use the topic, which this broker may not know yet.
            Err(exists) if exists.reason == Reason::TopicAlreadyExists => {
                self.catch_up().await;
                return Err(exists);
            }
            answered => answered?,
        };
        self.await_image(answered.metadata_version, deadline)
            .await
            .ok_or_else(not_seen_yet)?;
        Ok(answered.response)
    }

    /// This broker's image once it shows every change acknowledged before the call.
    ///
    /// # Errors
    /// `NOT_CONTROLLER` when no controller was found in time, `BROKER_NOT_AVAILABLE` when this
    /// broker lags behind it.
    #[boxed]
    pub async fn read_barrier(&self) -> Result<Arc<ClusterImage>, ApiError> {
        let lagging = || {
            ApiError::new(
                Reason::BrokerNotAvailable,
                "this broker does not have the newest metadata yet: try again, or ask another \
                 broker",
            )
        };
        self.await_barrier().await?.ok_or_else(lagging)
    }

    /// A read barrier that returns, with an error if necessary, before `deadline`.
    ///
    /// # Errors
    /// As [`read_barrier`](Self::read_barrier).
    pub async fn newest_image(
        &self,
        deadline: Option<Instant>,
    ) -> Result<Arc<ClusterImage>, ApiError> {
        let left = deadline.map_or(self.timeout, |deadline| {
            deadline.saturating_duration_since(Instant::now())
        });
        let limit = self.timeout.min(left) / 4 * 3;
        self.with_timeout(limit).read_barrier().await
    }

    /// The image on which to plan a change.
    ///
    /// # Errors
    /// As [`read_barrier`](Self::read_barrier), within a few seconds.
    pub async fn image_to_change(&self) -> Result<Arc<ClusterImage>, ApiError> {
        let limit = self.timeout.min(ELECTION_WAIT);
        self.with_timeout(limit).read_barrier().await
    }

    /// Waits briefly until this broker knows all acknowledged changes, so that a client reads here
    /// what it wrote through another broker. Without a controller, reads use the local metadata.
    #[boxed]
    pub async fn catch_up(&self) {
        if let Err(error) = self.with_timeout(CATCH_UP_WAIT).read_barrier().await {
            debug!(%error, "responding from metadata that may be stale");
        }
    }

    /// The same, and whether that has succeeded; `None` if no controller answers.
    pub(super) async fn has_caught_up(&self) -> Option<bool> {
        let image = self.with_timeout(CATCH_UP_WAIT).await_barrier().await;
        image.ok().map(|image| image.is_some())
    }

    /// `None` if this broker does not reach the controller's version in time.
    async fn await_barrier(&self) -> Result<Option<Arc<ClusterImage>>, ApiError> {
        let deadline = Instant::now() + self.timeout;
        let answered = self.put(&Question::Barrier, deadline).await?;
        Ok(self.await_image(answered.metadata_version, deadline).await)
    }

    /// Carries out `command` if this broker is the active controller.
    ///
    /// # Errors
    /// As [`ask`](Self::ask), and `NOT_CONTROLLER` at once.
    #[boxed]
    pub async fn execute_here(&self, command: Command) -> Result<ControllerReply, ApiError> {
        let command = match command {
            Command::RecoverPartition(recover) => {
                Command::RecoverPartition(self.traced(recover).await)
            }
            Command::CancelMoves(mut cancel) => {
                cancel.down = self.brokers_away();
                Command::CancelMoves(cancel)
            }
            command => {
                let disks = self.disks_for(&command).await;
                let (absence, stopping) = (self.absence(), self.peers.stopping());
                let command = avoiding(self.with_defaults(command), &absence, &stopping);
                disks.into_iter().fold(command, Command::within)
            }
        };
        let by = Instant::now() + self.timeout;
        let executing =
            replica::execute(&self.shards, CONTROLLER_GROUP, command, COMMAND_BYTES, by);
        Ok(ControllerReply {
            response: executing.await.map_err(refusal)?,
            // The replica publishes before it answers.
            metadata_version: self.cluster.image().version(),
        })
    }

    /// The version of an image that shows everything that was acknowledged before the call, if this
    /// broker is the active controller.
    ///
    /// # Errors
    /// `NOT_CONTROLLER` if it is not, or did not hear from a majority in time.
    #[boxed]
    pub async fn barrier_here(&self) -> Result<ControllerReply, ApiError> {
        let by = Instant::now() + self.timeout;
        match self.shards.confirm_leadership(CONTROLLER_GROUP, by).await {
            Ok(()) => Ok(ControllerReply {
                response: Response::Done,
                metadata_version: self.cluster.image().version(),
            }),
            Err(raft::Error::Refused(refused)) => Err(api_error::of_raft_to_controller(&refused)),
            Err(error) => Err(not_controller(&error.to_string())),
        }
    }

    /// Sends the request to the active controller.
    async fn put(
        &self,
        question: &Question,
        deadline: Instant,
    ) -> Result<ControllerReply, ApiError> {
        loop {
            let mut role = self.cluster.watch_role();
            let outcome = match self.place() {
                ControllerLocation::Here => self.put_here(question).await,
                ControllerLocation::At(broker) => self.put_to(broker, question, deadline).await,
                ControllerLocation::Unknown => Err(not_controller("none is elected at the moment")),
            };
            let error = match outcome {
                Err(error) if is_worth_another_try(&error) => error,
                other => return other,
            };
            let pause = tokio::time::sleep(SEARCH_PAUSE);
            tokio::select! {
                () = tokio::time::sleep_until(deadline) => return Err(self.explained(error)),
                () = pause => {}
                changed = role.changed() => drop(changed),
            }
            // Waiting would use up the time in which the client can ask another broker.
            if *role.borrow() == Some(Role::Quarantined) {
                return Err(not_controller(
                    "this broker's replica of the controller has failed: ask another broker",
                ));
            }
        }
    }

    /// A replica that hears of no new leader keeps pointing to the one that is gone.
    fn explained(&self, error: ApiError) -> ApiError {
        match self.place() {
            ControllerLocation::At(broker) if self.brokers_down().contains(&broker) => {
                let cause = error.message;
                not_controller(&format!(
                    "broker {broker} is down, and no majority has elected another ({cause})"
                ))
            }
            _ => error,
        }
    }

    async fn put_here(&self, question: &Question) -> Result<ControllerReply, ApiError> {
        match question {
            Question::Execute(command) => self.execute_confirmed(command.clone()).await,
            Question::Barrier => self.barrier_here().await,
        }
    }

    async fn put_to(
        &self,
        broker: BrokerId,
        question: &Question,
        deadline: Instant,
    ) -> Result<ControllerReply, ApiError> {
        // A broker that joins has no image yet.
        let cluster_id = self.peers.cluster_id().unwrap_or_default();
        let channel = self.peers.channel(broker)?;
        let calling = call(channel, cluster_id, self.peers.me().broker, question);
        match tokio::time::timeout_at(deadline, calling).await {
            Ok(answered) => answered,
            Err(_) => Err(unknown_outcome()),
        }
    }

    fn place(&self) -> ControllerLocation {
        let leader = match self.cluster.role() {
            Some(Role::Leader { .. }) => return ControllerLocation::Here,
            Some(Role::Follower { leader, .. }) => leader,
            Some(Role::Quarantined) | None => None,
        };
        leader
            .and_then(|leader| self.peers.routes().broker_of(leader))
            .map_or(ControllerLocation::Unknown, ControllerLocation::At)
    }

    /// This broker's image once it is at least of this version; `None` when it is not in time, or
    /// its replica of the controller has failed.
    async fn await_image(&self, version: u64, deadline: Instant) -> Option<Arc<ClusterImage>> {
        let (mut images, mut role) = (self.cluster.watch(), self.cluster.watch_role());
        tokio::select! {
            biased;
            image = images.wait_for(|image| image.version() >= version) => {
                image.ok().map(|image| Arc::clone(&image))
            }
            _ = role.wait_for(|role| *role == Some(Role::Quarantined)) => None,
            () = tokio::time::sleep_until(deadline) => None,
        }
    }
}

/// Adds to the command the brokers that should get no new replicas.
fn avoiding(mut command: Command, absence: &Absence, stopping: &BTreeSet<BrokerId>) -> Command {
    let absent = &(&absence.all() | stopping);
    match &mut command {
        Command::CreateTopic(create) => create.avoid.clone_from(absent),
        Command::AddPartitions(add) => add.avoid.clone_from(absent),
        Command::CreateCoordinators { avoid, .. } => avoid.clone_from(absent),
        Command::SetReplicationFactor(set) => set.avoid.clone_from(absent),
        Command::Decommission(decommission) => decommission.avoid.clone_from(absent),
        Command::AllowReplacement { avoid, .. } => avoid.clone_from(&absence.down),
        Command::Backup(backup) => backup
            .avoid_mut()
            .into_iter()
            .for_each(|it| it.clone_from(absent)),
        _ => {}
    }
    command
}

/// Sends the request to a remote broker.
async fn call(
    channel: CountedChannel,
    cluster_id: Uuid,
    me: BrokerId,
    question: &Question,
) -> Result<ControllerReply, ApiError> {
    let asking_broker_id = me.0;
    let mut client = ControllerServiceClient::new(channel);
    let cluster_id = highwater_controller::wire::encode_cluster_id(cluster_id);
    let command = match question {
        Question::Execute(command) => command,
        Question::Barrier => {
            let request = wire::BarrierRequest {
                cluster_id,
                asking_broker_id,
            };
            let answered = client.barrier(request).await.map_err(|status| {
                // The request was read-only, so the failure is definite.
                not_controller(status.message())
            })?;
            return Ok(ControllerReply {
                response: Response::Done,
                metadata_version: answered.into_inner().metadata_version,
            });
        }
    };
    let request = wire::ExecuteRequest {
        cluster_id,
        command: Some(command.encode().ok_or_else(unexpected)?),
        asking_broker_id,
    };
    let answered = client.execute(request).await.map_err(|status| {
        if never_left(&status) {
            not_controller(status.message())
        } else {
            ApiError::from_status(&status)
        }
    })?;
    let answered = answered.into_inner();
    let result = answered.result.ok_or_else(unexpected)?;
    Ok(ControllerReply {
        response: Response::decode(result).map_err(|_| unexpected())?,
        metadata_version: answered.metadata_version,
    })
}

/// Whether the request definitely had no effect and can be retried.
fn is_worth_another_try(error: &ApiError) -> bool {
    matches!(
        error.reason,
        Reason::NotController | Reason::BrokerNotAvailable
    )
}

/// Converts an error of the controller replica to an API error.
fn refusal(error: replica::Error) -> ApiError {
    match error {
        replica::Error::Refused(refused) => api_error::of_raft_to_controller(&refused),
        other => api_error::of_replica(other),
    }
}

fn not_controller(detail: &str) -> ApiError {
    ApiError::new(
        Reason::NotController,
        format!("the active controller was not reached: {detail}"),
    )
    .retry_after(SEARCH_PAUSE)
}

fn unknown_outcome() -> ApiError {
    ApiError::new(
        Reason::RequestTimedOut,
        "the controller did not respond in time: the change may have been made, or may still be \
         made",
    )
}

fn not_seen_yet() -> ApiError {
    ApiError::new(
        Reason::RequestTimedOut,
        "the change is made, but this broker does not know it yet",
    )
}

/// The error for a response of the wrong type.
pub fn unexpected() -> ApiError {
    ApiError::new(
        Reason::UnknownServerError,
        "the controller's response does not match the request",
    )
}

#[cfg(test)]
mod tests {
    use tonic::Status;
    use tonic::transport::Endpoint;

    use super::*;

    #[tokio::test]
    async fn a_call_to_nobody_never_left() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        drop(listener);
        let channel = Endpoint::from_shared(address).unwrap().connect_lazy();
        let mut client = ControllerServiceClient::new(channel);
        let request = wire::BarrierRequest::default();
        let status = client.barrier(request).await.unwrap_err();
        assert!(never_left(&status), "{status:?}");
        assert!(!never_left(&Status::unavailable("a proxy said so")));
    }

    #[test]
    fn a_dead_or_stopping_broker_that_is_up_is_avoided_and_keeps_its_id() {
        let stopping = [BrokerId(4)].into();
        let absence = Absence {
            down: [BrokerId(2)].into(),
            dead: [BrokerId(3)].into(),
        };
        let lowering = Command::SetReplicationFactor(highwater_controller::SetReplicationFactor {
            topic: "a".to_owned(),
            topic_id: None,
            replication_factor: 1,
            avoid: BTreeSet::new(),
            validate_only: false,
        });
        let Command::SetReplicationFactor(set) = avoiding(lowering, &absence, &stopping) else {
            unreachable!()
        };
        assert_eq!(set.avoid, [2, 3, 4].map(BrokerId).into());
        let replacing = Command::AllowReplacement {
            broker: BrokerId(3),
            avoid: BTreeSet::new(),
            validate_only: false,
        };
        let Command::AllowReplacement { avoid, .. } = avoiding(replacing, &absence, &stopping)
        else {
            unreachable!()
        };
        assert_eq!(avoid, absence.down);
    }

    #[test]
    fn only_what_did_nothing_is_asked_again() {
        assert!(is_worth_another_try(&not_controller("elsewhere")));
        for error in [unknown_outcome(), unexpected()] {
            assert!(!is_worth_another_try(&error), "{error}");
        }
    }
}
