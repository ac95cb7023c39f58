//! A worker's heartbeats. They only tell it which queues there are: its locks do not depend on
//! them.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use highwater_proto::{ApiError, Reason, SortIndirect as _, TopicId, v1};
use tokio::sync::watch;
use v1::queues_service_client::QueuesServiceClient;

use super::Shared;
use super::builder::Settings;
use super::place::Queue;
use crate::cluster::{Cluster, Repeat};
use crate::line::Line;
use crate::monitor::Alarm;
use crate::{Error, Problem, ProblemKind};

/// The epochs with which a member joins and leaves.
const JOIN: i64 = 0;
const LEAVE: i64 = -1;
/// How long a heartbeat may take before the program hears of it.
const ANSWER_TIME: Duration = Duration::from_secs(5);
/// The shortest pause between two heartbeats, whatever a coordinator says.
const SHORTEST_INTERVAL: Duration = Duration::from_millis(10);

/// See the module.
pub(super) struct Member {
    cluster: Arc<Cluster>,
    settings: Arc<Settings>,
    epoch: i64,
    /// The pause before the next heartbeat.
    interval: Duration,
    /// Its queues, in order.
    assignment: watch::Sender<Vec<Queue>>,
}

impl Member {
    /// Joins the group, trying until the request timeout has passed.
    pub(super) async fn join(
        cluster: Arc<Cluster>,
        settings: Arc<Settings>,
        assignment: watch::Sender<Vec<Queue>>,
    ) -> Result<Self, Error> {
        let time = cluster.settings.request_timeout;
        let mut member = Self {
            cluster,
            settings,
            epoch: JOIN,
            interval: Duration::ZERO,
            assignment,
        };
        member.beat(time).await?;
        Ok(member)
    }

    /// Sends heartbeats until it is dropped. A final refusal ends the deliveries.
    pub(super) async fn stay(&mut self, shared: &Shared) -> Infallible {
        let (mut alarm, mut failures) = (Alarm::new(&self.cluster.monitor), 0_u32);
        loop {
            tokio::time::sleep(self.interval).await;
            let Err(error) = self.beat(ANSWER_TIME).await else {
                failures = 0;
                alarm.set(None);
                continue;
            };
            if self.epoch != JOIN && is_removal(error.reason()) {
                tracing::debug!(%error, "the worker was removed from its group, and joins again");
                self.epoch = JOIN;
            } else if error.is_retriable() {
                let (kind, subject) = (ProblemKind::GroupUnavailable, self.settings.subject());
                let message = format!("the worker's heartbeats fail; deliveries go on: {error}");
                alarm.observe(Some(Problem::new(kind, subject, error.reason(), message)));
            } else {
                shared.fail(error);
                std::future::pending::<()>().await;
            }
            failures = failures.saturating_add(1);
            let backoff = self.cluster.settings.backoff;
            self.interval = backoff.wait(failures, crate::random::number());
        }
    }

    pub(super) async fn leave(&self) {
        if let Err(error) = self.send(LEAVE, ANSWER_TIME).await {
            tracing::debug!(%error, "the worker did not leave; its session, if any, will expire");
        }
    }

    async fn beat(&mut self, time: Duration) -> Result<(), Error> {
        let answer = self.send(self.epoch, time).await?;
        let interval = Duration::from_millis(answer.heartbeat_interval_ms.into());
        (self.epoch, self.interval) = (answer.member_epoch, interval.max(SHORTEST_INTERVAL));
        if let Some(assignment) = answer.assignment {
            self.assignment.send_replace(queues(assignment));
        }
        Ok(())
    }

    async fn send(&self, epoch: i64, time: Duration) -> Result<v1::QueueHeartbeatResponse, Error> {
        let settings = &self.settings;
        let message = v1::QueueHeartbeatRequest {
            group_id: settings.group.clone(),
            member_id: settings.member_id.clone(),
            member_epoch: epoch,
            client_id: settings.client_id.clone(),
            topics: match epoch {
                JOIN => settings.topics.clone(),
                _ => Vec::new(),
            },
        };
        let call = |line| heartbeat(line, message.clone(), time);
        let asked = (self.cluster).ask_coordinator(&settings.group, Repeat::Safe, time, call);
        asked.await
    }
}

async fn heartbeat(
    line: Line,
    message: v1::QueueHeartbeatRequest,
    time: Duration,
) -> Result<v1::QueueHeartbeatResponse, ApiError> {
    let mut request = tonic::Request::new(message);
    request.set_timeout(time);
    let answer = QueuesServiceClient::new(line).heartbeat(request).await;
    Ok(answer?.into_inner())
}

/// Whether a member that has joined must join again. Its group may be deleted since its session
/// has expired.
fn is_removal(reason: Reason) -> bool {
    matches!(
        reason,
        Reason::UnknownMemberId | Reason::FencedMemberEpoch | Reason::GroupIdNotFound
    )
}

fn queues(assignment: v1::QueueAssignment) -> Vec<Queue> {
    let mut queues = Vec::new();
    for assigned in assignment.topics {
        let Some(topic_id) = TopicId::from_slice(&assigned.topic_id) else {
            continue;
        };
        let topic = Arc::<str>::from(assigned.topic);
        queues.extend(assigned.partitions.into_iter().map(|partition| Queue {
            topic_id,
            partition,
            topic: Arc::clone(&topic),
        }));
    }
    queues.sort_indirect();
    queues
}
