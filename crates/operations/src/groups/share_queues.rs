//! Describes, resets and deletes the queues of share groups.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::stream::{self, StreamExt as _};
use highwater_coordinator::PendingControl;
use highwater_coordinator::share::{Action, Answer};
use highwater_machines::unknown_topic;
use highwater_net::access::{Caller, Permission, Resource};
use highwater_net::audit::{Change, audited};
use highwater_proto::queue::{self, Start};
use highwater_proto::{ApiError, CollectTree as _, Reason, TopicId, TopicIdPartition, boxed, v1};
use tokio::time::Instant;

use super::{Groups, ShareDialect, allowed, end_of_wait, intake};
use crate::confirmation::confirm_by;
use crate::coordinators::{LocalCoordinator, unexpected};
use crate::limits::within;
use crate::named::Named;

/// Questions to the leaders of partitions that one description has under way at a time.
const QUESTIONS_AT_ONCE: usize = 128;
/// How long a description waits for their answers: longer than an election.
const ANSWERS_WAIT: Duration = Duration::from_secs(5);

/// A partition, and the queue that a group has there.
#[derive(Clone, Debug)]
pub struct DescribedQueue {
    pub partition: TopicIdPartition,
    /// `None`: it has none, or not yet. The error says why the leader has not answered, or why the
    /// queue cannot be opened.
    pub state: Result<Option<v1::QueueState>, ApiError>,
}

/// A topic in which a group has no queues any more.
#[derive(Clone, Copy, Debug)]
pub struct DeletedQueues {
    pub topic: TopicId,
    /// How many it had.
    pub count: usize,
}

impl Groups {
    /// The queues of a group in `partitions`, in order, each or why it may not be asked for. With
    /// `None`, all that the caller may describe, by topic id and partition.
    ///
    /// # Errors
    /// For the request as a whole: what the coordinator refuses.
    #[boxed]
    pub async fn describe_queues(
        &self,
        caller: &Caller,
        group: &str,
        partitions: Option<&[Named<'_>]>,
    ) -> Result<Vec<Result<DescribedQueue, ApiError>>, ApiError> {
        let group = allowed(caller, group, Permission::Describe)?;
        self.check_partition_count(partitions.map_or(0, <[_]>::len))?;
        let place = self.place_to_describe(&group).await?;
        let listing = self.ask_share_group(&place, &group, Action::ListQueues);
        let Answer::Queues(existing) = listing.await? else {
            return Err(unexpected());
        };
        let wanted = match partitions {
            Some(named) => self.identities(caller, Permission::Describe, named),
            None => self.visible(caller, &existing),
        };
        let by = end_of_wait(caller, ANSWERS_WAIT);
        let mut questions = Vec::new();
        for partition in wanted
            .iter()
            .flatten()
            .copied()
            .collect_tree::<BTreeSet<_>>()
        {
            if existing.binary_search(&partition).is_ok() {
                questions.push(self.describe_queue(&place, &group, partition, by));
            }
        }
        let answers = stream::iter(questions).buffer_unordered(QUESTIONS_AT_ONCE);
        let answers = answers.collect::<Vec<_>>().await.into_iter();
        let states: BTreeMap<_, _> = answers.map(|it| (it.partition, it.state)).collect_tree();
        let described = |partition: TopicIdPartition| DescribedQueue {
            partition,
            state: states.get(&partition).cloned().unwrap_or(Ok(None)),
        };
        Ok(wanted.into_iter().map(|it| it.map(described)).collect())
    }

    /// Those of these partitions whose topics exist, and may be described by the caller.
    fn visible(
        &self,
        caller: &Caller,
        partitions: &[TopicIdPartition],
    ) -> Vec<Result<TopicIdPartition, ApiError>> {
        let topics = partitions.chunk_by(|a, b| a.topic == b.topic);
        let visible = topics.filter(|of_topic| {
            let name = self.topic_name(of_topic[0].topic);
            !name.is_empty() && caller.can(Permission::Describe, Resource::Topic(&name))
        });
        visible.flatten().copied().map(Ok).collect()
    }

    async fn describe_queue(
        &self,
        place: &LocalCoordinator,
        group: &str,
        partition: TopicIdPartition,
        by: Instant,
    ) -> DescribedQueue {
        // Boxed, so that a question does not hold the memory of a call while it waits for its turn.
        let asking = Box::pin(self.queue_leaders.state(partition, group));
        let mut state = tokio::time::timeout_at(by, asking)
            .await
            .unwrap_or_else(|_| {
                let message = "the partition's leader has not responded in time: try again, and \
                           see `highwater cluster health` if it lasts";
                Err(ApiError::new(Reason::RequestTimedOut, message))
            });
        if matches!(state, Ok(None))
            && let Some(pending) = place.coordinator.view.controls.get(group, partition)
            && let Some(failure) = pending.failure
        {
            state = Err(failure);
        }
        DescribedQueue { partition, state }
    }

    /// Lets queues of a group without members begin again, and founds the group if needed. Returns
    /// one result for each, in order, when the partitions have confirmed.
    ///
    /// # Errors
    /// For the request as a whole: a partition that it names twice, what the coordinator refuses,
    /// `LIMIT_EXCEEDED` if a partition has no room for a queue, and `REQUEST_TIMED_OUT` if one has
    /// not confirmed in time. After these two the reset goes on.
    #[boxed]
    pub async fn reset_queues(
        &self,
        caller: &Caller,
        group: &str,
        dialect: ShareDialect,
        queues: &[(Named<'_>, Start)],
    ) -> Result<Vec<Result<(), ApiError>>, ApiError> {
        let may = || allowed(caller, group, Permission::Read);
        let group = confirm_by(&self.coordinators.controller, caller, may).await?;
        self.check_partition_count(queues.len())?;
        let (mut starts, mut results) = (BTreeMap::new(), Vec::new());
        for (named, start) in queues {
            let partition = self.identity(caller, Permission::Read, named);
            if let Ok(partition) = &partition
                && starts.insert(*partition, *start).is_some()
            {
                return Err(intake::invalid("the request names a partition twice"));
            }
            results.push(partition.map(drop));
        }
        check_items(dialect, &results)?;
        let place = self.confirmed_place_of(&group).await?;
        if starts.is_empty() {
            return Ok(results);
        }
        let audits = self.audit_reset(caller, &group, &starts);
        let reset = Action::Reset {
            is_native: dialect == ShareDialect::Native,
            starts: Vec::from_iter(starts.clone()),
        };
        audited(audits, self.ask_share_group(&place, &group, reset)).await?;
        let is_awaited = |it: &PendingControl| starts.contains_key(&it.partition);
        (self.await_change(caller, &place, &group, is_awaited).await).map_err(advise_seek)?;
        Ok(results)
    }

    /// Begins an audit for each topic.
    fn audit_reset(
        &self,
        caller: &Caller,
        group: &str,
        starts: &BTreeMap<TopicIdPartition, Start>,
    ) -> Vec<Change> {
        let partitions = Vec::from_iter(starts.keys());
        let topics = partitions.chunk_by(|a, b| a.topic == b.topic);
        Vec::from_iter(topics.map(|of_topic| {
            caller.change("queues_reset", |event| {
                event
                    .with("group", group)
                    .with("topic", self.topic_name(of_topic[0].topic))
                    .with_all("partition", of_topic.iter().map(|one| one.index))
            })
        }))
    }

    /// Deletes the queues that a group without members has in these topics. Returns one result for
    /// each, in order, when the partitions have confirmed.
    ///
    /// # Errors
    /// For the request as a whole: what the coordinator refuses, and `REQUEST_TIMED_OUT` if a
    /// partition has not confirmed in time. After that the deletion goes on.
    #[boxed]
    pub async fn delete_queues(
        &self,
        caller: &Caller,
        group: &str,
        dialect: ShareDialect,
        topics: &[String],
    ) -> Result<Vec<Result<DeletedQueues, ApiError>>, ApiError> {
        let may = || {
            // Queues hold retention back, so whoever may delete a topic's records may remove them.
            let owns = |topic: &String| caller.can(Permission::Delete, Resource::Topic(topic));
            if dialect == ShareDialect::Native && !topics.is_empty() && topics.iter().all(owns) {
                return intake::group_id(group);
            }
            allowed(caller, group, Permission::Delete)
        };
        let group = confirm_by(&self.coordinators.controller, caller, may).await?;
        let most = self.config().max_topics;
        within(topics.len(), "topics", "groups.max_topics", most)?;
        let found = Vec::from_iter(topics.iter().map(|it| self.readable_topic(caller, it)));
        check_items(dialect, &found)?;
        let place = self.confirmed_place_of(&group).await?;
        let ids: BTreeSet<_> = found.iter().flatten().copied().collect_tree();
        let audits = Vec::from_iter(ids.iter().map(|id| self.audit_drop(caller, &group, *id)));
        let dropping = self.ask_share_group(&place, &group, Action::Drop(ids.clone()));
        let Answer::Queues(dropped) = audited(audits, dropping).await? else {
            return Err(unexpected());
        };
        self.await_drops(caller, &place, &group, Some(&ids)).await?;
        let deleted = |topic: TopicId| {
            let end = dropped.partition_point(|it| it.topic <= topic);
            let count = end - dropped.partition_point(|it| it.topic < topic);
            DeletedQueues { topic, count }
        };
        Ok(found.into_iter().map(|it| it.map(deleted)).collect())
    }

    fn readable_topic(&self, caller: &Caller, name: &str) -> Result<TopicId, ApiError> {
        caller.may(Permission::Read, Resource::Topic(name))?;
        let image = self.coordinators.partitions.cluster.image();
        let topic = image.topic_named(name).map(|topic| topic.id);
        topic.ok_or_else(|| unknown_topic(name))
    }

    /// Deleting queues that are not there succeeds, so a client can repeat this at any rate.
    fn audit_drop(&self, caller: &Caller, group: &str, topic: TopicId) -> Change {
        let audit = caller.change("queues_deleted", |event| {
            let event = event.with("group", group);
            event.with("topic", self.topic_name(topic))
        });
        audit.routine()
    }

    /// Waits until a group's queues in these topics, or in all, are dropped. A group of another
    /// kind has nothing to wait for.
    pub(super) async fn await_drops(
        &self,
        caller: &Caller,
        place: &LocalCoordinator,
        group: &str,
        topics: Option<&BTreeSet<TopicId>>,
    ) -> Result<(), ApiError> {
        let is_awaited = |it: &PendingControl| {
            it.control.action == queue::Action::Drop
                && topics.is_none_or(|topics| topics.contains(&it.partition.topic))
        };
        self.await_change(caller, place, group, is_awaited).await
    }

    /// Waits for the controls of a change that the coordinator has committed.
    async fn await_change(
        &self,
        caller: &Caller,
        place: &LocalCoordinator,
        group: &str,
        is_awaited: impl Fn(&PendingControl) -> bool,
    ) -> Result<(), ApiError> {
        let by = end_of_wait(caller, self.coordinators.config.requests.timeout());
        let outcome = self.await_controls(place, group, by, is_awaited).await;
        outcome.unwrap_or_else(|| {
            let message = "the change is accepted, but a partition has not confirmed it in time. \
                           It is made as soon as that has a leader, and until then no member can \
                           join: see `highwater cluster health`";
            Err(ApiError::new(Reason::RequestTimedOut, message))
        })
    }
}

/// A reset that goes on is given up if its coordinator is recovered.
fn advise_seek(mut error: ApiError) -> ApiError {
    if error.reason == Reason::RequestTimedOut {
        error.message += ". If you recover the group's coordinator, seek again afterwards: the \
                          recovery gives up this change";
    }
    error
}

/// Fails a native request for its first refused item: its response has no place for that.
fn check_items<T>(dialect: ShareDialect, items: &[Result<T, ApiError>]) -> Result<(), ApiError> {
    match (dialect, items.iter().find_map(|item| item.as_ref().err())) {
        (ShareDialect::Native, Some(error)) => Err(error.clone()),
        _ => Ok(()),
    }
}
