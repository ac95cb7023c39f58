//! Consumer groups and share groups: joining, leaving, committed offsets, the life of queues.
//!
//! Clients may ask any broker. The leader of the group's coordinator answers; other brokers
//! redirect to it. A coordinator only returns decisions that it made as leader. Offsets are read
//! only after a majority has confirmed its leadership, so clients never see a stale offset.

mod administration;
mod all_commits;
mod classic;
mod committed_offsets;
mod companions;
mod configs;
mod connections;
mod description;
mod identity;
pub(crate) mod intake;
mod share_members;
mod share_queues;
mod stable_offsets;
mod tasks;
mod unchecked_commit;

use std::sync::Arc;
use std::time::Duration;

pub use all_commits::CommitSource;
pub use committed_offsets::FetchedOffsets;
pub use companions::CompanionTopics;
use connections::MemberConnections;
pub use description::group_summary;
use highwater_cluster::api_error;
use highwater_cluster::{Coordination, MemberOwners, QueueLeaders};
use highwater_config::GroupsConfig;
pub use highwater_controller::OFFSETS_TOPIC;
use highwater_coordinator::{self as coordinator, Command, Dialect, HeartbeatKind, Subscription};
use highwater_net::access::{Caller, Permission, Resource};
use highwater_net::audit::{Change, audited};
use highwater_proto::{ApiError, TopicId, TopicIdPartition, boxed};
pub(crate) use intake::member_id;
pub use intake::{client_host, is_about_regex};
pub use share_members::{ShareDialect, ShareHeartbeat, ShareMembership};
pub use share_queues::{DeletedQueues, DescribedQueue};
pub use stable_offsets::Stability;
pub use tasks::{Stage, TaskReport};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
pub use unchecked_commit::OffsetChange;

use super::coordinators::{
    Coordinators, Items, LocalCoordinator, hint_of, not_available, unexpected,
};
use super::metadata::{BrokerMetadata, with_sources};
use super::named::{self, Named};

/// Time reserved before a call's deadline for sending the response.
const ANSWER_TIME: Duration = Duration::from_millis(100);
/// Long waits for news end at multiples of this. Idle members are then answered together, ask again
/// together, and share their wake-ups.
const ANSWER_GRID_MS: u32 = 50;

/// Consumer group operations for members and administrators.
#[derive(Clone)]
pub struct Groups {
    pub coordinators: Coordinators,
    pub coordination: Arc<Coordination>,
    pub owners: Arc<MemberOwners>,
    pub connections: MemberConnections,
    pub queue_leaders: QueueLeaders,
    pub stop: CancellationToken,
}

/// A member's heartbeat request.
#[derive(Clone, Debug)]
pub struct Heartbeat<'a> {
    pub group: &'a str,
    pub member: &'a str,
    /// The last epoch it received; 0 to join, -1 to leave, -2 to leave temporarily.
    pub epoch: i64,
    /// The instance id of a static member. May be empty, like the fields below.
    pub instance: &'a str,
    pub client_id: &'a str,
    pub dialect: Dialect,
    pub rack: &'a str,
    /// 0: the broker's default.
    pub session_timeout_ms: u32,
    /// 0: the broker's default.
    pub rebalance_timeout_ms: u32,
    /// `None`: the same as before.
    pub subscription: Option<Subscription>,
    pub assignor: &'a str,
    pub tasks: TaskReport,
    pub owned: Vec<TopicIdPartition>,
    pub paused: Vec<TopicIdPartition>,
    /// How long the request may wait for a change.
    pub max_wait_ms: u32,
    /// Memory that the request takes.
    pub bytes: usize,
}

/// The response to a heartbeat.
#[derive(Clone, Debug)]
pub struct Membership {
    /// The member's new epoch, or the request's epoch if it left.
    pub epoch: i64,
    /// When to send the next heartbeat; 0 if it left.
    pub heartbeat_interval_ms: u32,
    /// The partitions it should own; `None`: unchanged.
    pub assignment: Option<Vec<TopicIdPartition>>,
    /// How long the coordinator waits for the next heartbeat; 0 if it left.
    pub session_timeout_ms: u32,
    /// Whether its assignment equals its target assignment.
    pub is_settled: bool,
    /// The tasks for which it is a standby.
    pub standbys: Vec<coordinator::TaskId>,
}

/// The sender of a request about a group's offsets.
#[derive(Clone, Copy, Debug)]
pub struct Asker<'a> {
    pub group: &'a str,
    /// Empty if the sender is not a member.
    pub member: &'a str,
    pub epoch: i64,
    /// Memory that the request takes.
    pub bytes: usize,
}

/// An offset to commit.
#[derive(Debug)]
pub struct OffsetToCommit<'a> {
    pub partition: Named<'a>,
    pub offset: u64,
    pub leader_epoch: Option<u64>,
    pub metadata: &'a str,
}

impl Groups {
    pub fn config(&self) -> &GroupsConfig {
        &self.coordinators.config.groups
    }

    /// Refuses a request about more partitions than `groups.max_items`.
    pub fn check_partition_count(&self, count: usize) -> Result<(), ApiError> {
        intake::check_items(count, self.config())
    }

    /// The broker that coordinates a group, whether or not the group exists.
    ///
    /// # Errors
    /// `COORDINATOR_NOT_AVAILABLE` while the caller can reach no coordinator.
    #[boxed]
    pub async fn coordinator(
        &self,
        caller: &Caller,
        group: &str,
    ) -> Result<BrokerMetadata, ApiError> {
        caller.may(Permission::Describe, Resource::Group(group))?;
        self.coordinating_broker(caller, group).await
    }

    /// The broker that coordinates a group or transactional id.
    pub(super) async fn coordinating_broker(
        &self,
        caller: &Caller,
        name: &str,
    ) -> Result<BrokerMetadata, ApiError> {
        let partitions = &self.coordinators.partitions;
        let id = match self.coordinators.place_of(name).await {
            Ok(_) => partitions.me().0,
            Err(error) => hint_of(&error).ok_or(error)?,
        };
        let brokers = with_sources(partitions, |sources| sources.brokers(caller.listener()));
        let mut reachable = brokers.into_iter().filter(|broker| broker.port != 0);
        let found = reachable.find(|broker| broker.id.0 == id);
        found.ok_or_else(|| not_available(&format!("broker {id} lacks this client's listener")))
    }

    /// Handles a heartbeat. Returns when the member's state changes or its wait expires.
    ///
    /// # Errors
    /// The request is invalid, or the coordinator rejects it.
    #[boxed]
    pub async fn heartbeat<'a>(
        &'a self,
        caller: &Caller,
        beat: Heartbeat<'a>,
    ) -> Result<Membership, ApiError> {
        let coordinators = &self.coordinators;
        let group = allowed(caller, beat.group, Permission::Read)?;
        let config = &coordinators.config.groups;
        let mut heartbeat = intake::heartbeat(caller, &beat, &group, config)?;
        self.owners.check(caller, &group, beat.member)?;
        let topics = heartbeat
            .subscription
            .iter()
            .flat_map(|wanted| &wanted.names);
        for topic in topics {
            caller.may(Permission::Read, Resource::Topic(topic))?;
        }
        let heartbeat_interval_ms = self.heartbeat_interval_ms(heartbeat.session_timeout_ms);
        let wait = on_grid(
            beat.max_wait_ms.min(heartbeat_interval_ms),
            self.coordination.now(),
        );
        let answer_by = end_of_wait(caller, Duration::from_millis(u64::from(wait)));
        // The steps are boxed, so that a heartbeat does not hold their memory while it waits.
        let place = Box::pin(coordinators.place_of(&group)).await?;
        let watch = place.coordinator.view.watch(&group);
        let mut response = Box::pin(self.admit(caller, &place, &heartbeat, beat.bytes)).await?;
        loop {
            let coordinator::Response::Member {
                epoch,
                assignment,
                session_timeout_ms,
                is_settled,
                standbys,
                ..
            } = response
            else {
                return Ok(Membership {
                    epoch: beat.epoch,
                    heartbeat_interval_ms: 0,
                    assignment: None,
                    session_timeout_ms: 0,
                    is_settled: true,
                    standbys: Vec::new(),
                });
            };
            self.owners.heard(caller, &group, beat.member);
            let is_news =
                assignment.is_some() || !matches!(heartbeat.presence, HeartbeatKind::Stay(_));
            // The coordinator already has the subscription.
            heartbeat.subscription = None;
            let is_over = is_news
                || wait == 0
                || tokio::select! {
                    () = watch.changed() => false,
                    () = tokio::time::sleep_until(answer_by) => true,
                    () = self.stop.cancelled() => true,
                };
            if is_over {
                return Ok(Membership {
                    epoch: i64::try_from(epoch.0).unwrap_or(i64::MAX),
                    heartbeat_interval_ms,
                    assignment,
                    session_timeout_ms,
                    is_settled,
                    standbys,
                });
            }
            response = Box::pin(self.pass_on(&place, heartbeat.clone(), beat.bytes)).await?;
        }
    }

    fn heartbeat_interval_ms(&self, session_timeout_ms: u32) -> u32 {
        let configured = self.config().heartbeat_interval_ms;
        configured.min(session_timeout_ms / 3).max(1)
    }

    /// Hands a heartbeat to the coordinator, with the present time and topics.
    async fn pass_on(
        &self,
        place: &LocalCoordinator,
        mut heartbeat: coordinator::Heartbeat,
        bytes: usize,
    ) -> Result<coordinator::Response, ApiError> {
        heartbeat.catalog = self.coordination.catalog();
        heartbeat.at = self.coordination.now();
        self.coordinators
            .ask(place, Command::Heartbeat(Box::new(heartbeat)), bytes)
            .await
    }

    /// Commits offsets. Returns one result per offset, in order.
    ///
    /// # Errors
    /// For the request as a whole: a partition that it names twice, and what the coordinator
    /// refuses.
    #[boxed]
    pub async fn commit<'a>(
        &'a self,
        caller: &Caller,
        asker: Asker<'a>,
        offsets: Vec<OffsetToCommit<'a>>,
    ) -> Result<Vec<Result<(), ApiError>>, ApiError> {
        let coordinators = &self.coordinators;
        let (commit, mut items) = self.native_commit(caller, asker, offsets)?;
        let place = coordinators.place_of(&commit.group).await?;
        coordinators.check_watermarks(&mut items).await;
        let (positions, valid) = items.valid();
        let is_outside = asker.member.is_empty() && !valid.is_empty();
        let audit = is_outside.then(|| audit_commit(caller, asker.group));
        let command = Command::Commit(coordinator::Commit {
            items: valid,
            ..commit
        });
        let response = audited(audit, coordinators.ask(&place, command, asker.bytes)).await?;
        let coordinator::Response::Items(refusals) = response else {
            return Err(unexpected());
        };
        for (at, refusal) in positions.into_iter().zip(refusals) {
            if let Some(refusal) = refusal {
                items.set(at, Err(api_error::of_coordinator(&refusal)));
            }
        }
        Ok(items.into_results().collect())
    }

    /// Checks a request. Returns its commit without offsets, and the offsets.
    pub(super) fn native_commit(
        &self,
        caller: &Caller,
        asker: Asker<'_>,
        offsets: Vec<OffsetToCommit<'_>>,
    ) -> Result<(coordinator::Commit, Items), ApiError> {
        let group = allowed(caller, asker.group, Permission::Read)?;
        let member = intake::member(asker.member, asker.epoch)?;
        self.owners.check(caller, &group, asker.member)?;
        let config = self.config();
        intake::check_items(offsets.len(), config)?;
        let item = |offset: OffsetToCommit<'_>| {
            let partition = self.identity(caller, Permission::Read, &offset.partition)?;
            intake::offset_to_commit(partition, &offset, config)
        };
        let items = Items::new(offsets.into_iter().map(item));
        items.refuse_repeated()?;
        Ok((
            coordinator::Commit {
                group,
                member,
                items: Vec::new(),
            },
            items,
        ))
    }

    /// The name of a topic; empty if it was deleted.
    pub fn topic_name(&self, id: TopicId) -> String {
        let image = self.coordinators.partitions.cluster.image();
        image
            .topic(id)
            .map_or_else(String::new, |topic| topic.name.clone())
    }

    fn identity(
        &self,
        caller: &Caller,
        permission: Permission,
        named: &Named<'_>,
    ) -> Result<TopicIdPartition, ApiError> {
        let named = named.as_ref().map_err(Clone::clone)?;
        named::identity(&self.coordinators.partitions, caller, permission, *named)
    }

    fn identities(
        &self,
        caller: &Caller,
        permission: Permission,
        named: &[Named<'_>],
    ) -> Vec<Result<TopicIdPartition, ApiError>> {
        let named = named.iter();
        named
            .map(|named| self.identity(caller, permission, named))
            .collect()
    }
}

/// Validates a group id and checks that the caller has `permission` on the group.
pub(super) fn allowed(
    caller: &Caller,
    group: &str,
    permission: Permission,
) -> Result<Arc<str>, ApiError> {
    let group = intake::group_id(group)?;
    caller.may(permission, Resource::Group(&group))?;
    Ok(group)
}

/// Begins the audit of a commit from outside the group, which is how offsets are reset. Consumers
/// that assign partitions themselves commit that way too.
pub(super) fn audit_commit(caller: &Caller, group: &str) -> Change {
    caller
        .change("offsets_set", |event| event.with("group", group))
        .routine()
}

/// The coordinator's verdicts on the items of a request.
fn results_of(refusals: &[Option<coordinator::Error>]) -> Vec<Result<(), ApiError>> {
    let errors = refusals
        .iter()
        .map(|one| one.as_ref().map(api_error::of_coordinator));
    errors.map(|error| error.map_or(Ok(()), Err)).collect()
}

/// The memory that offsets take in a command.
pub(super) fn memory_of(items: &[coordinator::CommitItem]) -> usize {
    size_of_val(items) + items.iter().map(|item| item.metadata.len()).sum::<usize>()
}

/// When a wait that begins now ends: in time for the caller to get its answer.
fn end_of_wait(caller: &Caller, wait: Duration) -> Instant {
    let end = Instant::now() + wait;
    caller.deadline().map_or(end, |deadline| {
        end.min(deadline.checked_sub(ANSWER_TIME).unwrap_or(deadline))
    })
}

/// Shortens a wait from `now` on by 1 % at most, so that it ends on the grid.
fn on_grid(wait_ms: u32, now: Duration) -> u32 {
    let beyond = (now.subsec_millis() + wait_ms % ANSWER_GRID_MS) % ANSWER_GRID_MS;
    wait_ms - beyond * u32::from(wait_ms >= 100 * ANSWER_GRID_MS)
}
