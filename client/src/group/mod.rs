//! Reading topics together with the other members of a consumer group.

mod beginning;
mod builder;
mod by_key;
mod commit;
mod commits;
mod exactly_once;
mod member;
mod membership;
mod processed;
mod rebalance;
pub(crate) mod stalls;
mod start_lookup;
mod starts;
mod task;
mod turn;
mod worker;

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use futures::{FutureExt, Stream};
use highwater_proto::{CollectTree as _, Offset};
use tokio::task::JoinHandle;
use tokio::time::Sleep;
use tokio_util::task::AbortOnDropHandle;

pub use self::builder::GroupConsumerBuilder;
pub use self::by_key::GroupByKey;
use self::commit::nothing_else;
use self::commits::{Asking, Requested};
pub use self::commits::{Commits, Committed};
use self::exactly_once::ExactlyOnce;
pub use self::member::{GroupMember, MemberEvent, MemberHandle, Stage, TaskId};
use self::membership::{Key, Owned};
use self::processed::Processed;
pub use self::rebalance::{GroupPartition, Rebalance};
use self::start_lookup::StartLookup;
use self::task::Shared;
use self::turn::Turn;
pub use self::worker::{HandlerError, Worker};
use crate::cluster::Cluster;
use crate::{ConsumedRecord, Consumer, Error, StartOffset};

/// The offsets after the processed records.
type Offsets = Vec<(Owned, Offset)>;
type Listener = Box<dyn FnMut(&Rebalance, &mut Commits<'_>) + Send>;

/// The state of an owned partition.
#[derive(Clone, Debug)]
struct Progress {
    owned: Owned,
    /// The offset committed last, by this member or before it.
    committed: Option<Offset>,
    /// Other members would not choose this start without a commit, so it is committed even if no
    /// record was received.
    is_chosen: bool,
}

/// Reads topics as one member of a consumer group.
///
/// The group assigns each partition to one of its members. The new owner of a partition continues
/// at the offset that the group committed last.
///
/// ```no_run
/// # async fn bill(
/// #     _: &highwater_client::ConsumedRecord,
/// # ) -> Result<(), highwater_client::Error> { Ok(()) }
/// # async fn work(client: highwater_client::Client) -> Result<(), highwater_client::Error> {
/// let group = client.consumer().group("billing").topics(["orders"]);
/// let mut consumer = group.commit_done().build().await?;
/// loop {
///     let record = tokio::select! {
///         record = consumer.recv() => record?,
///         _ = tokio::signal::ctrl_c() => break,
///     };
///     tokio::select! {
///         billed = bill(&record) => billed?,
///         _ = tokio::signal::ctrl_c() => break, // the record comes again
///     }
///     consumer.done(&record);
/// }
/// consumer.close().await
/// # }
/// ```
///
/// # Which records are committed
///
/// Delivery is at least once. The consumer commits processed records automatically: at an interval
/// ([`GroupConsumerBuilder::auto_commit`]), before it gives a partition away, and in
/// [`GroupConsumer::close`]. Records that were received but not committed are delivered again, to
/// the partition's next owner. What counts as processed depends on how records are read:
///
/// - With [`GroupConsumer::recv`]: once `recv` is called again.
/// - With `recv`, after [`GroupConsumerBuilder::commit_done`]: once [`GroupConsumer::done`] was
///   called for it and for all records before it in its partition.
/// - With [`GroupConsumer::process_by_key`]: once its handler returned `Ok`, and so did those of
///   all records before it in its partition.
///
/// In the first case the record received last is not committed when the consumer is closed, so a
/// program that stops or fails while it handles a record gets that record again. A program that has
/// finished it says so with
/// [`GroupConsumer::done`] or [`GroupConsumer::commit`].
///
/// Choose `commit_done` for a program that handles several records at a time, or that may abandon a
/// record and call `recv` again: because of a timeout, a `select!`, or an error that it only logs.
/// Plain `recv` would count the abandoned record as processed.
///
/// The consumer is also a [`Stream`], where each poll counts as a call of `recv`. Adapters that
/// read ahead, such as `buffered`, need `commit_done` too.
///
/// # Membership
///
/// Heartbeats are sent by a thread of the client, so handling a record may take any length of time,
/// even if it blocks the runtime.
/// Partitions are assigned and revoked only inside [`GroupConsumer::recv`], never while a record is
/// being handled. If another member waits for a partition, the group allows
/// [`GroupConsumerBuilder::rebalance_timeout`] for the next call. Reading of all other partitions
/// continues during a rebalance.
///
/// [`GroupConsumer::close`] leaves the group immediately. A consumer that is dropped leaves in the
/// background, without a commit. If the process ends first, its partitions stay unread until its
/// session times out.
///
/// # Memory
///
/// [`ConsumerBuilder::buffer_bytes`](crate::ConsumerBuilder::buffer_bytes) limits what is fetched
/// ahead in total, and
/// [`ConsumerBuilder::partition_buffer_bytes`](crate::ConsumerBuilder::partition_buffer_bytes) what
/// is fetched ahead of one partition. With a slow handler, records wait on the brokers.
pub struct GroupConsumer {
    consumer: Consumer,
    cluster: Arc<Cluster>,
    shared: Arc<Shared>,
    owned: BTreeMap<Key, Progress>,
    auto_commit: Option<Duration>,
    committed_at: Instant,
    listener: Option<Listener>,
    /// Tracks which delivered records may be committed.
    processed: Processed,
    exactly_once: Option<ExactlyOnce>,
    /// The commit in flight. There is only one, because two could be reordered.
    committing: Option<AbortOnDropHandle<Result<Offsets, Error>>>,
    /// The listener's requests that wait for it.
    asking: Asking,
    /// What the listener wants committed next.
    requested: Requested,
    /// Revoked partitions, which are no longer read. Other members wait for them.
    leaving: Vec<Owned>,
    /// Partitions to release when the commit in flight ends.
    departing: Vec<Owned>,
    start_lookup: Option<StartLookup>,
    commit_timer: Pin<Box<Sleep>>,
    /// The task on the heartbeat thread. It leaves the group when `presence` ends.
    heartbeats: JoinHandle<()>,
    /// A task that does nothing, and ends with the consumer or with the program's runtime.
    presence: AbortOnDropHandle<()>,
}

impl std::fmt::Debug for GroupConsumer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("GroupConsumer").finish_non_exhaustive()
    }
}

impl GroupConsumer {
    /// Waits for the next record. Dropping the future loses no record.
    ///
    /// The call marks the previous record as processed even if the future is dropped before it is
    /// polled, unless the consumer was built with [`GroupConsumerBuilder::commit_done`].
    ///
    /// # Errors
    /// As [`Consumer::recv`], after which other partitions can still be read, and
    /// [`Error::StartLookup`]. After any other error the consumer is no longer a member of the
    /// group, and further calls return the error again.
    pub fn recv(&mut self) -> impl Future<Output = Result<ConsumedRecord, Error>> {
        self.processed.next_is_asked();
        self.next_record()
    }

    async fn next_record(&mut self) -> Result<ConsumedRecord, Error> {
        std::future::poll_fn(|context| self.poll_record(context)).await
    }

    fn poll_record(&mut self, context: &mut Context<'_>) -> Poll<Result<ConsumedRecord, Error>> {
        self.redeliver_failed_input()?;
        loop {
            self.depart(|_| true, nothing_else);
            match ready!(self.poll_turn(context, &|_, _| true))? {
                Turn::Received(record) => {
                    self.processed.give(&record);
                    return Poll::Ready(Ok(record));
                }
                Turn::CommitIsDue => self.commit_async_below(nothing_else),
                Turn::CommitEnded | Turn::Revoked(_) | Turn::Lost(_) => {}
            }
        }
    }

    /// Returns the next record if it was fetched already, so that a program can write or store many
    /// records together. Build the consumer with [`GroupConsumerBuilder::commit_done`] for that:
    /// otherwise each call marks the previous record as processed.
    ///
    /// This neither commits nor takes part in a rebalance. It returns `None` when one of them is
    /// due, so that the caller continues with [`GroupConsumer::recv`], which does both.
    ///
    /// # Errors
    /// As [`Consumer::recv`].
    pub fn try_recv(&mut self) -> Result<Option<ConsumedRecord>, Error> {
        self.redeliver_failed_input()?;
        let is_commit_due = self.next_commit().is_some_and(|due| due <= Instant::now());
        if is_commit_due || self.shared.has_event() || self.pending_lookup().is_some() {
            return Ok(None);
        }
        self.processed.next_is_asked();
        let Some(received) = self.consumer.recv().now_or_never() else {
            return Ok(None);
        };
        let record = received?;
        self.processed.give(&record);
        Ok(Some(record))
    }

    /// The records as a stream that does not end, each item as from [`GroupConsumer::recv`].
    pub fn stream(&mut self) -> impl Stream<Item = Result<ConsumedRecord, Error>> + Unpin + '_ {
        self
    }

    /// Marks a record as processed. The next commit includes it: at the interval, before its
    /// partition is given away, or in [`GroupConsumer::close`]. The call is cheap: it sends no
    /// request.
    ///
    /// With [`GroupConsumerBuilder::commit_done`], records may be marked in any order; each
    /// partition is committed up to its first record that is not marked. Without it, only the
    /// record received last needs this, before `close`.
    ///
    /// The call has no effect if the member no longer owns the partition. The new owner reads the
    /// record again.
    pub fn done(&mut self, record: &ConsumedRecord) {
        // With `exactly_once`, only a commit marks records.
        if self.exactly_once.is_none() {
            self.processed.name(record);
        }
    }

    /// Commits all records received so far, or with [`GroupConsumerBuilder::commit_done`] those
    /// marked by [`GroupConsumer::done`]. Returns once the offsets are durable on a majority of
    /// replicas. Dropping the future does not cancel the commit.
    ///
    /// # Errors
    /// `UNKNOWN_MEMBER_ID` or `FENCED_MEMBER_EPOCH` if the member was removed from the group: the
    /// new owners of its partitions continue from the last successful commit.
    pub async fn commit(&mut self) -> Result<(), Error> {
        self.processed.next_is_asked();
        self.commit_below(nothing_else).await
    }

    /// Commits the given offsets, each that of the next record to read, and returns once they are
    /// durable. The read position does not change. Use it with
    /// [`GroupConsumerBuilder::no_auto_commit`], or the next automatic commit replaces them.
    ///
    /// # Errors
    /// As [`GroupConsumer::commit`]; [`Error::NotAssigned`], and then nothing is committed.
    pub async fn commit_offsets(
        &mut self,
        offsets: impl IntoIterator<Item = (GroupPartition, Offset)>,
    ) -> Result<(), Error> {
        let offsets: BTreeMap<_, _> = offsets.into_iter().collect_tree();
        if let Err(error) = self.settle().await {
            tracing::debug!(%error, "an earlier commit failed");
        }
        let offsets = commits::of_owned(&self.owned, offsets)?;
        self.start_commit(offsets);
        self.settle().await
    }

    /// Starts [`GroupConsumer::commit`] in the background. If it fails, the next commit includes
    /// the same records.
    pub fn commit_async(&mut self) {
        self.processed.next_is_asked();
        self.commit_async_below(nothing_else);
    }

    /// The partitions that this member owns now.
    #[must_use]
    pub fn assignment(&self) -> BTreeSet<GroupPartition> {
        self.owned
            .values()
            .map(|progress| GroupPartition::from(&progress.owned))
            .collect_tree()
    }

    /// The offset of the next record to receive; see [`Consumer::position`].
    #[must_use]
    pub fn position(&self, topic: &str, partition: u32) -> Option<Offset> {
        let failed_input = self.failed_input(topic, partition);
        failed_input.or_else(|| self.consumer.position(topic, partition))
    }

    /// Continues reading a partition from another position. The next commit stores that position.
    ///
    /// # Errors
    /// [`Error::NotAssigned`]. With [`GroupConsumerBuilder::exactly_once`], [`Error::Config`] while
    /// records received from the partition are not committed.
    pub fn seek(&mut self, topic: &str, partition: u32, start: StartOffset) -> Result<(), Error> {
        if self.exactly_once.is_some()
            && self
                .processed
                .first_unprocessed(&topic.into(), partition)
                .is_some()
        {
            return Err(Error::config("seek", "call `commit_and_produce` first"));
        }
        self.processed.forget(topic, partition);
        self.go_on(topic, partition, start)
    }

    /// Seeks, but keeps tracking the records already delivered.
    fn go_on(&mut self, topic: &str, partition: u32, start: StartOffset) -> Result<(), Error> {
        self.consumer.seek(topic, partition, start)?;
        let mut owned = self.owned.values_mut();
        let sought = owned.find(|progress| progress.owned.is(topic, partition));
        sought
            .into_iter()
            .for_each(|progress| progress.is_chosen = true);
        Ok(())
    }

    /// Stops reading a partition until [`GroupConsumer::resume`]. The member keeps owning it.
    ///
    /// # Errors
    /// [`Error::NotAssigned`].
    pub fn pause(&mut self, topic: &str, partition: u32) -> Result<(), Error> {
        self.consumer.pause(topic, partition)?;
        self.shared.membership().pause(topic, partition, true);
        Ok(())
    }

    /// Continues reading a paused partition.
    ///
    /// # Errors
    /// [`Error::NotAssigned`].
    pub fn resume(&mut self, topic: &str, partition: u32) -> Result<(), Error> {
        self.consumer.resume(topic, partition)?;
        self.shared.membership().pause(topic, partition, false);
        Ok(())
    }

    /// The number of records that this member has still to receive, for each partition it owns.
    ///
    /// # Errors
    /// A partition's leader cannot be reached.
    pub fn lag(&self) -> impl Future<Output = Result<BTreeMap<GroupPartition, u64>, Error>> {
        self.consumer.lag()
    }

    /// Commits processed records, unless automatic commits are off, and leaves the group. Other
    /// members take over at once.
    ///
    /// The record received last is not committed, and is delivered again, unless
    /// [`GroupConsumer::done`] or [`GroupConsumer::commit`] was called for it. A rebalance listener
    /// is first notified that all partitions are revoked, or that they are lost if the member was
    /// removed from the group, and can commit too. The partitions of a static member stay reserved
    /// for it until its session times out, except those that are already due to others.
    ///
    /// After [`GroupConsumer::commit_and_produce`], it waits until consumers can read the output.
    ///
    /// # Errors
    /// The commit failed, or the member was removed from the group since the last `recv`. It leaves
    /// anyway, if it can reach the coordinator.
    pub async fn close(mut self) -> Result<(), Error> {
        self.await_markers().await;
        let committed = self.give_up_all().await;
        leave(self.presence, self.heartbeats).await;
        committed
    }

    /// Whether this member currently owns the partition.
    fn owns(&self, topic: &str, partition: u32) -> bool {
        let mut owned = self.owned.values();
        owned.any(|progress| progress.owned.is(topic, partition))
    }
}

impl Stream for GroupConsumer {
    type Item = Result<ConsumedRecord, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.processed.next_is_asked();
        self.poll_record(context).map(Some)
    }
}

/// Stops the heartbeats, and waits until the member has left its group.
async fn leave(presence: AbortOnDropHandle<()>, heartbeats: JoinHandle<()>) {
    drop(presence);
    if let Err(error) = heartbeats.await {
        tracing::debug!(%error, "the member did not leave; its session will expire");
    }
}
