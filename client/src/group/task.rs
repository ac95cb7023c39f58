//! A member's background task. It sends heartbeats independently of the application and passes the
//! results to the consumer.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::task::AtomicWaker;
use highwater_proto::task::join_all;
use highwater_proto::{ApiError, Reason, v1};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use v1::groups_service_client::GroupsServiceClient;

use super::beginning::Partitions;
use super::membership::{Membership, News, Owned, Setback};
use super::stalls;
use super::starts::Starts;
use crate::cluster::{Cluster, Repeat, Slot};
use crate::monitor::CHECK_INTERVAL;
use crate::{Error, Problem, ProblemKind, StartOffset};

/// Time allowed for a response, in addition to the coordinator's long poll.
const ANSWER_TIME: Duration = Duration::from_secs(5);

/// The minimum timeout of a heartbeat, however little of the session is left.
const SHORTEST_TIME: Duration = Duration::from_millis(100);

/// How long leaving may take.
const FAREWELL_TIME: Duration = Duration::from_secs(5);

/// How often a failed member repeats its error.
const REMINDER_INTERVAL: Duration = Duration::from_secs(1);

/// Something for the consumer to do.
#[derive(Debug)]
pub(super) enum Event {
    /// Read these partitions from these offsets.
    Taken(Vec<(Owned, StartOffset)>),
    /// Commit these partitions, stop reading them, and release them.
    Leaving(Vec<Owned>),
    /// Stop reading these at once: others may read them.
    Lost(Vec<Owned>),
    /// Keep the state of these tasks up to date.
    Standbys(Vec<super::TaskId>),
    /// The membership has failed.
    Failed(Error),
}

/// What the consumer and its task share.
pub(super) struct Shared {
    membership: Mutex<Membership>,
    events: Mutex<VecDeque<Event>>,
    /// Each topic's partition count when the group started with it, if needed. It is stored with
    /// committed offsets.
    at_first: Mutex<Partitions>,
    /// A further line that is stored with committed offsets.
    offset_label: Option<String>,
    /// Why the latest heartbeat that has ended failed, if it did.
    last_failure: Mutex<Option<ApiError>>,
    /// There is an event.
    pub(super) news: AtomicWaker,
    /// Requests an immediate heartbeat: the member released a partition or learned of its removal.
    pub(super) wants_heartbeat: Notify,
}

impl Shared {
    pub(super) fn new(membership: Membership, offset_label: Option<String>) -> Self {
        Self {
            membership: Mutex::new(membership),
            events: Mutex::default(),
            at_first: Mutex::default(),
            offset_label,
            last_failure: Mutex::default(),
            news: AtomicWaker::new(),
            wants_heartbeat: Notify::new(),
        }
    }

    pub(super) fn membership(&self) -> MutexGuard<'_, Membership> {
        // Each method of the membership leaves it consistent.
        self.membership
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn at_first(&self) -> MutexGuard<'_, Partitions> {
        self.at_first.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn last_failure(&self) -> MutexGuard<'_, Option<ApiError>> {
        self.last_failure
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn has_event(&self) -> bool {
        let events = self.events.lock().unwrap_or_else(PoisonError::into_inner);
        !events.is_empty()
    }

    pub(super) fn has_unseen_loss(&self) -> bool {
        let events = self.events.lock().unwrap_or_else(PoisonError::into_inner);
        events.iter().any(|event| matches!(event, Event::Lost(_)))
    }

    /// The text to store with a partition's offset.
    pub(super) fn offset_note(&self, owned: &Owned) -> String {
        let at_first = self.at_first().get(&owned.topic_id).copied();
        let mut lines = Vec::from_iter(at_first.map(super::beginning::note));
        lines.extend(self.offset_label.clone());
        lines.join("\n")
    }

    pub(super) fn next_event(&self) -> Option<Event> {
        self.events
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .pop_front()
    }

    fn tell(&self, event: Event) {
        self.events
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .push_back(event);
        self.news.wake();
    }
}

/// See the module.
pub(super) struct Task {
    pub(super) shared: Arc<Shared>,
    pub(super) cluster: Arc<Cluster>,
    pub(super) starts: Starts,
    pub(super) slot: Slot,
}

impl Task {
    /// Keeps the member in its group until `stop`, then leaves.
    pub(super) async fn run(mut self, stop: CancellationToken) {
        let (shared, cluster) = (Arc::clone(&self.shared), Arc::clone(&self.cluster));
        let stay = async {
            let error = self.stay().await;
            loop {
                tokio::time::sleep(REMINDER_INTERVAL).await;
                if !shared.has_event() {
                    shared.tell(Event::Failed(error.clone()));
                }
            }
        };
        tokio::select! {
            () = stop.cancelled() => {}
            () = stay => {}
            never = stalls::watch(&shared, &cluster) => match never {},
        }
        self.leave().await;
    }

    /// Also sent if the join is unconfirmed: its response may be in flight.
    async fn leave(&self) {
        let farewells = {
            let membership = self.shared.membership();
            [membership.former_farewell(), Some(membership.farewell())]
        };
        join_all(farewells.iter().flatten().map(|it| self.say(it))).await;
    }

    async fn say(&self, farewell: &v1::HeartbeatRequest) {
        let call = |line| send(line, farewell.clone(), FAREWELL_TIME);
        let left =
            self.cluster
                .ask_coordinator(&farewell.group_id, Repeat::Safe, FAREWELL_TIME, call);
        if let Err(error) = left.await {
            tracing::debug!(%error, "the member did not leave; its session, if any, will expire");
        }
    }

    /// Sends heartbeats until the member cannot continue, and returns why.
    async fn stay(&mut self) -> Error {
        self.starts.look_around().await;
        let mut heard_at = Instant::now();
        let mut failures = 0;
        loop {
            let asked_at = Instant::now();
            let outcome = tokio::select! {
                outcome = self.beat(heard_at) => outcome,
                // Interrupt the long poll: there is a change to send or receive.
                () = self.shared.wants_heartbeat.notified() => continue,
            };
            match outcome.and_then(|answer| not_outdated(asked_at, answer)) {
                Ok(answer) => {
                    heard_at = asked_at;
                    failures = 0;
                    let news = self.shared.membership().answered(answer);
                    let is_news = news != News::default();
                    if let Err(error) = self.follow(news).await {
                        let lost = self.shared.membership().give_up();
                        self.shared.tell(Event::Lost(lost));
                        if !error.is_retriable() {
                            self.shared.tell(Event::Failed(error.clone()));
                            return error;
                        }
                        // Rejoin, and look up the start offsets again.
                        tracing::debug!(%error, "committed offsets could not be read");
                    }
                    if !is_news {
                        self.pause(asked_at).await;
                    }
                }
                Err(error) => {
                    failures += 1;
                    if self.set_back(&error, heard_at) {
                        return Error::Api(error);
                    }
                    let backoff = self.cluster.settings.backoff;
                    let wait = backoff.wait_after(&error, failures, crate::random::number());
                    tokio::time::sleep(wait).await;
                }
            }
        }
    }

    /// Sends one heartbeat. It times out when the session, last renewed at `heard_at`, expires.
    async fn beat(&self, heard_at: Instant) -> Result<v1::HeartbeatResponse, ApiError> {
        let (request, group, session) = {
            let membership = self.shared.membership();
            let has_joined = membership.has_joined();
            (
                membership.request(),
                membership.group().to_owned(),
                has_joined.then(|| membership.session()),
            )
        };
        // A joining member has no session that could expire.
        let time = session.map_or(ANSWER_TIME, |session| {
            session
                .saturating_sub(heard_at.elapsed())
                .max(SHORTEST_TIME)
        });
        let shared = &self.shared;
        let wait = Duration::from_millis(u64::from(request.max_wait_ms));
        let call = |line, wait: Duration| {
            let mut request = request.clone();
            request.max_wait_ms = u32::try_from(wait.as_millis()).unwrap_or(u32::MAX);
            async move {
                // A heartbeat that is not refused soon is waiting for news at the coordinator.
                let mut sent = std::pin::pin!(send(line, request, time));
                let answer = match tokio::time::timeout(CHECK_INTERVAL, &mut sent).await {
                    Ok(answer) => answer,
                    Err(_) => {
                        shared.last_failure().take_if(|_| !wait.is_zero());
                        sent.await
                    }
                };
                *shared.last_failure() = answer.as_ref().err().cloned();
                answer
            }
        };
        let asked = self.cluster.ask_waiting_coordinator(
            &group,
            Repeat::Safe,
            time,
            wait,
            &self.slot,
            call,
        );
        asked.await.map_err(|error| match error {
            Error::Api(error) => error,
            error => ApiError::new(error.reason(), error.to_string()),
        })
    }

    /// Handles a failed heartbeat. Returns whether the failure is fatal.
    fn set_back(&self, error: &ApiError, heard_at: Instant) -> bool {
        let mut membership = self.shared.membership();
        let is_silent_for_too_long =
            membership.has_joined() && heard_at.elapsed() >= membership.session();
        let setback = match membership.failed(error) {
            Setback::Passing if is_silent_for_too_long => Setback::Fenced {
                lost: membership.give_up(),
            },
            setback => setback,
        };
        let subject = format!("group {}", membership.group());
        drop(membership);
        match setback {
            Setback::Passing => false,
            Setback::Fenced { lost } => {
                let message = format!(
                    "the member was removed and joins again; records that it had not committed \
                     are delivered again: {error}"
                );
                let problem =
                    Problem::new(ProblemKind::MemberRemoved, subject, error.reason, message);
                self.cluster.monitor.report(problem);
                self.shared.tell(Event::Lost(lost));
                false
            }
            Setback::Final => {
                let lost = self.shared.membership().give_up();
                self.shared.tell(Event::Lost(lost));
                self.shared.tell(Event::Failed(Error::Api(error.clone())));
                true
            }
        }
    }

    /// Passes the changes in a heartbeat response to the consumer.
    async fn follow(&mut self, news: News) -> Result<(), Error> {
        if !news.leaving.is_empty() {
            self.shared.tell(Event::Leaving(news.leaving));
        }
        if !news.taken.is_empty() {
            let taken = self.starts.of(news.taken).await?;
            self.shared.tell(Event::Taken(taken));
        }
        if let Some(standbys) = news.standbys {
            self.shared.tell(Event::Standbys(standbys));
        }
        Ok(())
    }

    /// Waits until the next heartbeat is due, if the coordinator did not wait for it.
    async fn pause(&self, asked_at: Instant) {
        let (interval, is_leaving_some) = {
            let membership = self.shared.membership();
            (membership.interval(), membership.is_leaving_some())
        };
        let spent = asked_at.elapsed();
        // If the coordinator held the long poll, the next heartbeat is sent at once.
        if spent >= interval / 2 && !is_leaving_some {
            return;
        }
        tokio::select! {
            () = tokio::time::sleep(interval.saturating_sub(spent)) => {}
            () = self.shared.wants_heartbeat.notified() => {}
        }
    }
}

/// Rejects a response handled so late, because the process was frozen, that the member may have
/// been removed since.
fn not_outdated(
    asked_at: Instant,
    answer: v1::HeartbeatResponse,
) -> Result<v1::HeartbeatResponse, ApiError> {
    let session = Duration::from_millis(u64::from(answer.session_timeout_ms));
    if asked_at.elapsed() < session {
        return Ok(answer);
    }
    let problem = "the heartbeat response was handled after the session timeout";
    Err(ApiError::new(Reason::RequestTimedOut, problem))
}

/// Sends a heartbeat to one broker.
async fn send(
    channel: crate::line::Line,
    request: v1::HeartbeatRequest,
    time: Duration,
) -> Result<v1::HeartbeatResponse, ApiError> {
    let mut request = tonic::Request::new(request);
    request.set_timeout(time);
    let answer = GroupsServiceClient::new(channel).heartbeat(request).await;
    answer
        .map(tonic::Response::into_inner)
        .map_err(ApiError::from)
}

/// Names a partition by its topic id, so that a recreated topic has no committed offset.
pub(super) fn named(owned: &Owned) -> v1::TopicPartition {
    v1::TopicPartition {
        topic: owned.topic.to_string(),
        topic_id: Bytes::copy_from_slice(owned.topic_id.as_bytes()),
        partition: owned.partition,
    }
}
