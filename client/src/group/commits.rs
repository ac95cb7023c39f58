//! Offsets that a rebalance listener commits. They are collected while it runs, and committed
//! before any partition is released.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::task::{Context, Poll};

use highwater_proto::Offset;
use tokio::sync::oneshot;

use super::membership::{Key, Owned};
use super::{GroupPartition, Offsets, Progress};
use crate::{Consumer, Error};

/// Commits offsets from inside a rebalance listener.
///
/// [`GroupConsumerBuilder::on_rebalance`](crate::GroupConsumerBuilder::on_rebalance) passes it to
/// the listener and has a complete example. Offsets committed here for revoked partitions are where
/// the next owners continue.
pub struct Commits<'a> {
    pub(super) consumer: &'a Consumer,
    pub(super) owned: &'a BTreeMap<Key, Progress>,
    pub(super) requested: &'a mut Requested,
}

impl std::fmt::Debug for Commits<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Commits")
            .field("requested", &self.requested.offsets)
            .finish_non_exhaustive()
    }
}

impl Commits<'_> {
    /// The offset after the last record received from a partition, or where reading starts if none
    /// was received. `None` if the member does not own the partition, or its start is still being
    /// looked up.
    ///
    /// Not every record below this offset need be processed: with
    /// [`GroupConsumer::process_by_key`](crate::GroupConsumer::process_by_key) some handlers may
    /// still run, and inside [`GroupConsumer::close`](crate::GroupConsumer::close) the handling of
    /// the last record may have been interrupted.
    #[must_use]
    pub fn position(&self, partition: &GroupPartition) -> Option<Offset> {
        let owned = find(self.owned, partition)?;
        self.consumer.position(&owned.topic, owned.partition)
    }

    /// Commits one offset for each partition: the offset after the last processed record, which is
    /// the next one to read.
    ///
    /// The commit starts when the listener returns, and ends before any revoked partition goes to
    /// another member. A later call replaces the offsets of an earlier one for the same partitions.
    ///
    /// The returned future tells whether the commit succeeded. Do not wait for it inside the
    /// listener; spawn a task, or drop it. If the commit fails, revoked partitions are still given
    /// away, and their next owners continue from the last successful commit.
    ///
    /// # Errors
    /// [`Error::NotAssigned`] if the member does not own one of the partitions. Then none of the
    /// offsets is committed.
    pub fn commit(
        &mut self,
        offsets: impl IntoIterator<Item = (GroupPartition, Offset)>,
    ) -> Result<Committed, Error> {
        Ok(self.requested.add(of_owned(self.owned, offsets)?))
    }
}

/// Refuses offsets of partitions that the member does not own.
pub(super) fn of_owned(
    owned: &BTreeMap<Key, Progress>,
    offsets: impl IntoIterator<Item = (GroupPartition, Offset)>,
) -> Result<Offsets, Error> {
    let mut found = Offsets::new();
    for (partition, offset) in offsets {
        let owned = find(owned, &partition).ok_or(Error::NotAssigned {
            topic: partition.topic,
            partition: partition.partition,
        })?;
        found.push((owned.clone(), offset));
    }
    Ok(found)
}

fn find<'a>(owned: &'a BTreeMap<Key, Progress>, partition: &GroupPartition) -> Option<&'a Owned> {
    let mut owned = owned.values().map(|progress| &progress.owned);
    owned.find(|owned| owned.is(&partition.topic, partition.partition))
}

/// The outcome of [`Commits::commit`], as a future. Dropping it does not cancel the commit.
#[derive(Debug)]
pub struct Committed(oneshot::Receiver<Result<(), Error>>);

impl Future for Committed {
    /// `Ok` once the offsets are durable on a majority of replicas.
    type Output = Result<(), Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let ended = Pin::new(&mut self.0).poll(context);
        // The consumer was dropped, which cancelled its commits.
        ended.map(|ended| ended.unwrap_or(Err(Error::Closed)))
    }
}

/// Commits that listeners requested and that have not started yet.
#[derive(Debug, Default)]
pub(super) struct Requested {
    offsets: BTreeMap<Key, (Owned, Offset)>,
    asking: Asking,
}

impl Requested {
    fn add(&mut self, offsets: Offsets) -> Committed {
        let (asking, committed) = oneshot::channel();
        let offsets = offsets.into_iter();
        self.offsets
            .extend(offsets.map(|(owned, offset)| (owned.key(), (owned, offset))));
        self.asking.0.push(asking);
        Committed(committed)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.asking.0.is_empty()
    }

    /// Takes the offsets to commit and the callers that wait for them.
    pub(super) fn take(&mut self) -> (Offsets, Asking) {
        let Self { offsets, asking } = std::mem::take(self);
        (offsets.into_values().collect(), asking)
    }
}

/// The callers that wait for a commit's result.
#[derive(Debug, Default)]
pub(super) struct Asking(Vec<oneshot::Sender<Result<(), Error>>>);

impl Asking {
    pub(super) fn answer(&mut self, result: &Result<(), Error>) {
        for asking in self.0.drain(..) {
            // The caller may have dropped its future.
            drop(asking.send(result.clone()));
        }
    }
}
