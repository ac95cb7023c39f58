//! Membership of a group without a consumer, for libraries that read and commit by themselves.

use std::sync::Arc;
use std::task::Poll;

use highwater_proto::{Offset, TopicPartition, v1};
use tokio::task::JoinHandle;
use tokio_util::task::AbortOnDropHandle;

use super::commit::removed;
use super::membership::Owned;
use super::task::{Event, Shared, named};
use crate::cluster::Cluster;
use crate::{Error, OffsetCommit, ProducerBuilder, TransactionOwner, TransactionalProducer};

/// Topics that are processed together; see
/// [`GroupConsumerBuilder::stages`](crate::GroupConsumerBuilder::stages).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stage {
    /// Its name, unique among the member's stages.
    pub name: String,
    /// Its topics. A topic belongs to at most one stage.
    pub topics: Vec<String>,
    /// The version of its state. Only the members with the highest version get its tasks.
    pub format: u64,
    /// Whether its tasks have state, which makes them expensive to move.
    pub keeps_state: bool,
}

/// A task: one partition number of a stage.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TaskId {
    /// The name of the stage.
    pub stage: String,
    /// The partition number.
    pub partition: u32,
}

/// A change of a [`GroupMember`]'s assignment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberEvent {
    /// The member owns these partitions, in addition to those it has.
    Assigned(Vec<TopicPartition>),
    /// Commit these partitions, then call [`MemberHandle::release`]. They stay owned until then.
    Revoked(Vec<TopicPartition>),
    /// The member was removed from the group and lost all its partitions, which may be none. Its
    /// lanes are fenced and its standbys end. It joins again under a new id.
    Lost(Vec<TopicPartition>),
    /// All tasks whose state the member should keep up to date without running them.
    Standbys(Vec<TaskId>),
}

/// A member of a consumer group that only sends heartbeats and reports its assignment. Made by
/// [`GroupConsumerBuilder::join`](crate::GroupConsumerBuilder::join).
#[derive(Debug)]
pub struct GroupMember {
    pub(super) handle: MemberHandle,
    pub(super) heartbeats: JoinHandle<()>,
    pub(super) presence: AbortOnDropHandle<()>,
}

impl GroupMember {
    /// Waits for the next change. Dropping the future loses nothing.
    ///
    /// # Errors
    /// The coordinator refused the member permanently.
    pub async fn next(&mut self) -> Result<MemberEvent, Error> {
        let shared = &self.handle.shared;
        let names = |owned: Vec<Owned>| owned.iter().map(TopicPartition::from).collect();
        let event = std::future::poll_fn(|context| {
            shared.news.register(context.waker());
            shared.next_event().map_or(Poll::Pending, Poll::Ready)
        });
        Ok(match event.await {
            Event::Taken(taken) => {
                MemberEvent::Assigned(taken.iter().map(|(owned, _)| owned.into()).collect())
            }
            Event::Leaving(leaving) => MemberEvent::Revoked(names(leaving)),
            Event::Lost(lost) => MemberEvent::Lost(names(lost)),
            Event::Standbys(tasks) => MemberEvent::Standbys(tasks),
            Event::Failed(error) => return Err(error),
        })
    }

    /// A handle with which other tasks act for the member.
    #[must_use]
    pub fn handle(&self) -> MemberHandle {
        self.handle.clone()
    }

    /// Leaves the group, which aborts the member's open transactions.
    pub async fn close(self) {
        super::leave(self.presence, self.heartbeats).await;
    }
}

/// Commits, releases partitions and makes transactional producers for a [`GroupMember`].
#[derive(Clone)]
pub struct MemberHandle {
    pub(super) cluster: Arc<Cluster>,
    pub(super) shared: Arc<Shared>,
}

impl std::fmt::Debug for MemberHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MemberHandle").finish_non_exhaustive()
    }
}

impl MemberHandle {
    /// The member's current id.
    #[must_use]
    pub fn member_id(&self) -> String {
        self.shared.membership().member_id()
    }

    /// Hands revoked partitions over to their next owners. Others are ignored.
    pub fn release(&self, partitions: &[TopicPartition]) {
        let mut membership = self.shared.membership();
        let owned = partitions
            .iter()
            .filter_map(|partition| membership.find(partition));
        let revoked: Vec<_> = owned
            .filter(|owned| !membership.keeps(owned.key()))
            .cloned()
            .collect();
        membership.let_go(&revoked);
        self.shared.wants_heartbeat.notify_one();
    }

    /// Tells the assignor `task`, with the next heartbeat, all tasks whose state the member has,
    /// and how many records it would have to restore for each.
    pub fn report(&self, states: impl IntoIterator<Item = (TaskId, u64)>) {
        let states = states
            .into_iter()
            .map(|(task, behind_records)| v1::TaskState {
                stage: task.stage,
                partition: task.partition,
                behind_records,
            });
        let states = states.collect();
        self.shared.membership().report(states);
    }

    /// The group's latest committed offsets for those of `partitions` that have one.
    ///
    /// # Errors
    /// The coordinator cannot be reached, or a partition does not exist.
    pub async fn committed(
        &self,
        partitions: &[TopicPartition],
    ) -> Result<Vec<OffsetCommit>, Error> {
        Ok(self.committed_and_loss_epoch(partitions).await?.0)
    }

    /// As [`Self::committed`], with the [loss epoch](crate::GroupCommits::loss_epoch) of the
    /// coordinator that has answered.
    ///
    /// # Errors
    /// The coordinator cannot be reached, or a partition does not exist.
    pub async fn committed_and_loss_epoch(
        &self,
        partitions: &[TopicPartition],
    ) -> Result<(Vec<OffsetCommit>, u64), Error> {
        let group = self.shared.membership().group().to_owned();
        let names = partitions
            .iter()
            .map(|of| crate::groups::named(&of.topic, of.partition));
        let fetched = self.cluster.fetch_offsets(&group, names.collect()).await?;
        let mut offsets = Vec::new();
        for (partition, fetched) in partitions.iter().zip(fetched.offsets) {
            crate::groups::of_partition(fetched.partition.as_ref(), fetched.error)?;
            offsets.extend(fetched.offset.map(|offset| OffsetCommit {
                partition: partition.clone(),
                offset: Offset(offset),
                metadata: fetched.metadata,
            }));
        }
        Ok((offsets, fetched.loss_epoch))
    }

    /// Commits offsets of owned partitions without a transaction.
    ///
    /// # Errors
    /// [`Error::Fenced`] if the member was removed from the group; [`Error::NotAssigned`].
    pub async fn commit(&self, offsets: Vec<OffsetCommit>) -> Result<(), Error> {
        let request = self.commit_request(&self.current_id()?, offsets)?;
        self.cluster
            .commit_offsets(request)
            .await
            .map_err(fenced_if_removed)
    }

    /// Makes a producer whose transactions belong to the member. They need no transactional id,
    /// and are aborted as soon as the member leaves or is removed. Lanes with different numbers
    /// run transactions concurrently; a new producer for a number fences the previous one.
    ///
    /// # Errors
    /// [`Error::Fenced`] while the member is not in the group. Otherwise as
    /// [`ProducerBuilder::transactional`].
    pub async fn lane(
        &self,
        lane: u32,
        producer: ProducerBuilder,
    ) -> Result<TransactionalProducer, Error> {
        let member_id = self.current_id()?;
        let group = self.shared.membership().group().to_owned();
        let owner = TransactionOwner::Member {
            group,
            member_id,
            lane,
        };
        producer
            .build_for(owner, Some(self.clone()))
            .await
            .map_err(fenced_if_removed)
    }

    /// A request to commit in the current epoch, provided that the member is still `member_id`.
    pub(crate) fn commit_request(
        &self,
        member_id: &str,
        offsets: Vec<OffsetCommit>,
    ) -> Result<v1::CommitOffsetsRequest, Error> {
        let membership = self.shared.membership();
        let identity = membership.identity().filter(|(id, _)| id == member_id);
        let (member_id, member_epoch) = identity.ok_or_else(|| fenced_if_removed(removed()))?;
        let offsets = offsets
            .into_iter()
            .map(|offset| match membership.find(&offset.partition) {
                Some(owned) => Ok(v1::OffsetToCommit {
                    partition: Some(named(owned)),
                    ..offset.into_message()
                }),
                None => Err(Error::NotAssigned {
                    topic: offset.partition.topic,
                    partition: offset.partition.partition,
                }),
            });
        Ok(v1::CommitOffsetsRequest {
            group_id: membership.group().to_owned(),
            member_id,
            member_epoch,
            offsets: offsets.collect::<Result<_, _>>()?,
        })
    }

    /// The member's id, unless the program has yet to learn that it lost its partitions: work done
    /// under the old id must not be committed under the new one.
    fn current_id(&self) -> Result<String, Error> {
        let identity = self.shared.membership().identity();
        match identity {
            Some((id, _)) if !self.shared.has_unseen_loss() => Ok(id),
            _ => Err(fenced_if_removed(removed())),
        }
    }
}

fn fenced_if_removed(error: Error) -> Error {
    match super::membership::is_removal(error.reason()) {
        true => Error::Fenced(Arc::new(error)),
        false => error,
    }
}
