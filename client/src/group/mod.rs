//! Reading topics together with the other members of a consumer group.

mod beginning;
mod builder;
mod by_key;
mod commit;
mod commits;
mod membership;
mod processed;
mod rebalance;
mod starts;
mod task;
mod turn;
mod worker;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{FutureExt, Stream};
use highwater_proto::Offset;
use tokio_util::task::AbortOnDropHandle;

pub use self::builder::GroupConsumerBuilder;
pub use self::by_key::GroupByKey;
use self::commit::nothing_else;
use self::commits::{Asking, Requested};
pub use self::commits::{Commits, Committed};
use self::membership::{Key, Owned};
use self::processed::Processed;
pub use self::rebalance::{GroupPartition, Rebalance};
use self::task::Shared;
use self::turn::Turn;
pub use self::worker::{HandlerError, Worker};
use crate::cluster::{Cluster, Repeat};
use crate::offsets;
use crate::{ConsumedRecord, Consumer, Error, StartOffset};

/// How long leaving may take when a consumer is closed.
const FAREWELL_TIME: Duration = Duration::from_secs(5);

/// Offsets behind what was processed.
type Offsets = Vec<(Owned, Offset)>;
type Listener = Box<dyn FnMut(&Rebalance, &mut Commits<'_>) + Send>;

/// What is known of an owned partition.
#[derive(Clone, Debug)]
struct Progress {
    owned: Owned,
    /// The offset committed last, by this member or before it.
    committed: Option<Offset>,
    /// The start is not where others would begin without a commit: it is committed even where
    /// nothing was received since.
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
/// Delivery is at least once. The consumer commits processed records by itself: at an interval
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
/// Plain `recv` would take the abandoned record for processed.
///
/// # Membership
///
/// Heartbeats are sent in the background, so handling a record may take any length of time.
/// Partitions are assigned and revoked only inside [`GroupConsumer::recv`], never while a record is
/// being handled. If another member waits for a partition, the group allows
/// [`GroupConsumerBuilder::rebalance_timeout`] for the next call. Reading of all other partitions
/// continues during a rebalance.
///
/// [`GroupConsumer::close`] leaves the group immediately. If a consumer is dropped instead, its
/// partitions stay unread until its session times out.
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
    /// What of the records given out may be committed.
    processed: Processed,
    /// The commit under way: one at a time, since two could arrive in the other order.
    committing: Option<AbortOnDropHandle<Result<Offsets, Error>>>,
    /// Who in the listener asked for it.
    asking: Asking,
    /// What the listener wants committed next.
    requested: Requested,
    /// What is to be given away, and is read no longer: others wait for it.
    leaving: Vec<Owned>,
    /// What is given away when the commit under way has ended.
    departing: Vec<Owned>,
    _task: AbortOnDropHandle<()>,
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
    /// As [`Consumer::recv`], after which other partitions can still be read. After any other error
    /// the consumer is no longer a member of the group.
    pub fn recv(&mut self) -> impl Future<Output = Result<ConsumedRecord, Error>> {
        self.processed.next_is_asked();
        self.next_record()
    }

    async fn next_record(&mut self) -> Result<ConsumedRecord, Error> {
        loop {
            self.depart(|_| true, nothing_else);
            match self.turn(|_, _| true).await? {
                Turn::Received(record) => {
                    self.processed.give(&record);
                    return Ok(record);
                }
                Turn::CommitIsDue => self.commit_async_below(nothing_else),
                Turn::CommitEnded | Turn::Revoked(_) | Turn::Lost(_) => {}
            }
        }
    }

    /// Returns the next record if it was fetched already, which allows to write or store many
    /// records together. Build the consumer with [`GroupConsumerBuilder::commit_done`] for that:
    /// otherwise each call marks the previous record as processed.
    ///
    /// This neither commits nor takes part in a rebalance. It returns `None` when one of them is
    /// due, so that the caller continues with [`GroupConsumer::recv`], which does both.
    ///
    /// # Errors
    /// As [`Consumer::recv`].
    pub fn try_recv(&mut self) -> Result<Option<ConsumedRecord>, Error> {
        let is_commit_due = self.next_commit().is_some_and(|due| due <= Instant::now());
        if is_commit_due || self.shared.has_event() {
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
    pub fn stream(&mut self) -> impl Stream<Item = Result<ConsumedRecord, Error>> + '_ {
        futures::stream::unfold(self, |consumer| async move {
            let record = consumer.recv().await;
            Some((record, consumer))
        })
    }

    /// Marks a record as processed. The next commit includes it: at the interval, before its
    /// partition is given away, or in [`GroupConsumer::close`]. This only takes a note and is
    /// cheap.
    ///
    /// With [`GroupConsumerBuilder::commit_done`], records may be marked in any order; each
    /// partition is committed up to its first record that is not marked. Without it, only the
    /// record received last needs this, before `close`.
    ///
    /// The call has no effect if the member no longer owns the partition. The new owner reads the
    /// record again.
    pub fn done(&mut self, record: &ConsumedRecord) {
        self.processed.name(record);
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
            .collect()
    }

    /// The offset of the next record to receive; see [`Consumer::position`].
    #[must_use]
    pub fn position(&self, topic: &str, partition: u32) -> Option<Offset> {
        self.consumer.position(topic, partition)
    }

    /// Continues reading a partition from another position. The next commit stores that position.
    ///
    /// # Errors
    /// [`Error::NotAssigned`].
    pub fn seek(&mut self, topic: &str, partition: u32, start: StartOffset) -> Result<(), Error> {
        self.processed.forget(topic, partition);
        self.go_on(topic, partition, start)
    }

    /// The same, where what was given out before still counts.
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
    pub async fn lag(&self) -> Result<BTreeMap<GroupPartition, u64>, Error> {
        let mut lags = BTreeMap::new();
        for progress in self.owned.values() {
            let (topic, partition) = (&progress.owned.topic, progress.owned.partition);
            let Some(position) = self.consumer.position(topic, partition) else {
                continue;
            };
            let end = offsets::find(&self.cluster, topic, partition, StartOffset::Latest).await?;
            let lag = end.offset.0.saturating_sub(position.0);
            lags.insert(GroupPartition::from(&progress.owned), lag);
        }
        Ok(lags)
    }

    /// Commits processed records, unless automatic commits are off, and leaves the group. Other
    /// members take over at once.
    ///
    /// The record received last is not committed, and is delivered again, unless
    /// [`GroupConsumer::done`] or [`GroupConsumer::commit`] was called for it. A rebalance listener
    /// is first told that all partitions are revoked, or that they are lost if the member was
    /// removed from the group, and can commit too. The partitions of a static member stay reserved
    /// for it until its session times out.
    ///
    /// # Errors
    /// The commit failed. The member leaves the group anyway, if it can reach the coordinator.
    pub async fn close(mut self) -> Result<(), Error> {
        let committed = self.give_up_all().await;
        let (farewell, group, has_joined) = {
            let membership = self.shared.membership();
            (
                membership.farewell(),
                membership.group().to_owned(),
                membership.has_joined(),
            )
        };
        // No heartbeat may follow.
        drop(self._task);
        if has_joined {
            let left =
                self.cluster
                    .ask_coordinator(&group, Repeat::Safe, FAREWELL_TIME, |channel| {
                        task::send(channel, farewell.clone(), FAREWELL_TIME)
                    });
            if let Err(error) = left.await {
                tracing::debug!(
                    %error,
                    "the group learns that the member ended when its session expires"
                );
            }
        }
        committed
    }

    /// Whether the partition is this member's, or still is.
    fn owns(&self, topic: &str, partition: u32) -> bool {
        let mut owned = self.owned.values();
        owned.any(|progress| progress.owned.is(topic, partition))
    }
}
