//! Decodes prefetched batches and delivers their records.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};

use futures::Stream;
use highwater_proto::Offset;
use highwater_proto::batch::{self, BatchHeader, Records};

use super::assigned::Assigned;
use super::plan::Cursor;
use super::prefetched::{Content, Item};
use super::{Begun, ConsumedRecord, Consumer, Received};
use crate::{Error, Problem, ProblemKind, Reason, StartOffset};

impl Consumer {
    /// Waits for the next record of any assigned partition. Dropping the future loses no record.
    ///
    /// # Errors
    /// The failure that ended the reading of a partition; see [`Consumer`].
    pub async fn recv(&mut self) -> Result<ConsumedRecord, Error> {
        self.recv_of(|_, _| true).await
    }

    /// Like `recv`, but returns `None` after passing offsets without records, which a repair
    /// dropped or [`ConsumerBuilder::skip_unreadable`](super::ConsumerBuilder::skip_unreadable)
    /// skipped. A caller that reads up to an offset should then check [`Consumer::position`]: it
    /// may have reached that offset.
    ///
    /// # Errors
    /// As [`Consumer::recv`].
    pub async fn recv_or_gap(&mut self) -> Result<Option<ConsumedRecord>, Error> {
        std::future::poll_fn(|context| self.poll_recv(context, &|_, _| true)).await
    }

    /// Receives from the wanted partitions only. Data of the others stays buffered.
    pub(crate) async fn recv_of(
        &mut self,
        wants: impl Fn(&Arc<str>, u32) -> bool,
    ) -> Result<ConsumedRecord, Error> {
        std::future::poll_fn(|context| self.poll_record(context, &wants)).await
    }

    pub(crate) fn poll_record(
        &mut self,
        context: &mut Context<'_>,
        wants: &impl Fn(&Arc<str>, u32) -> bool,
    ) -> Poll<Result<ConsumedRecord, Error>> {
        loop {
            if let Some(record) = ready!(self.poll_recv(context, wants)).transpose() {
                return Poll::Ready(record);
            }
        }
    }

    fn poll_recv(
        &mut self,
        context: &mut Context<'_>,
        wants: &impl Fn(&Arc<str>, u32) -> bool,
    ) -> Poll<Received> {
        loop {
            if let Some(received) = self.next_begun(wants) {
                return Poll::Ready(received);
            }
            let item = match self.take(wants) {
                Some(item) => item,
                None => {
                    self.shared.arrived.register(context.waker());
                    // Data that arrived before the registration caused no wake-up.
                    match self.take(wants) {
                        Some(item) => item,
                        None => return self.wait(),
                    }
                }
            };
            if let Some(received) = self.open(item) {
                return Poll::Ready(received);
            }
        }
    }

    /// Waits on an empty buffer, or fails if the task has ended.
    fn wait(&mut self) -> Poll<Received> {
        if self.shared.is_closed.load(Ordering::Acquire) {
            return Poll::Ready(Err(Error::Closed));
        }
        if self.assigned.is_empty() && std::mem::take(&mut self.warns_if_empty) {
            self.cluster.monitor.report(Problem::new(
                ProblemKind::NothingAssigned,
                "consumer",
                Reason::InvalidConfig,
                "it has no partitions to read; build it with `topic`, `assign` or `group`",
            ));
        }
        Poll::Pending
    }

    /// Takes the next buffered item of a wanted partition, and wakes the task if that freed space.
    pub(super) fn take(&mut self, wants: impl Fn(&Arc<str>, u32) -> bool) -> Option<Item> {
        let mut core = self.shared.core();
        for (topic, partition) in core.partitions_from(self.assigned.len()) {
            self.assigned.push(topic, partition);
        }
        let is_wanted = |assigned: &Assigned| wants(&assigned.topic, assigned.partition);
        let item = core.take(|place| is_wanted(&self.assigned[place]));
        if item.is_none() && self.assigned.iter().any(is_wanted) {
            core.want();
        }
        if (item.is_some() || core.is_wanting()) && core.has_room() {
            self.shared.wake.notify_one();
        }
        item
    }

    /// The next item from the open batches of wanted partitions.
    fn next_begun(&mut self, wants: impl Fn(&Arc<str>, u32) -> bool) -> Option<Received> {
        let is_wanted = |batch: &Begun| wants(&batch.topic, batch.partition);
        while let Some(at) = self.begun.iter().position(is_wanted) {
            if let Some(received) = self.next_of(at) {
                return Some(received);
            }
            let read = self.begun.remove(at);
            let place = read.cursor.place;
            let next = read.records.header().next_offset();
            if self.assigned[place].position != Some(next) {
                return Some(self.pass(place, next));
            }
        }
        None
    }

    /// Advances past offsets that hold no record.
    fn pass(&mut self, place: usize, next: Offset) -> Received {
        self.assigned[place].position = Some(next);
        Ok(None)
    }

    pub(super) fn next_of(&mut self, at: usize) -> Option<Received> {
        let batch = &mut self.begun[at];
        for record in batch.records.by_ref() {
            let record = match record {
                Ok(record) if record.offset < batch.from => continue,
                Ok(record) => record,
                Err(bad) => {
                    let next = batch.records.header().next_offset();
                    let (topic, partition) = (Arc::clone(&batch.topic), batch.partition);
                    let cursor = batch.cursor;
                    let error = unreadable(
                        topic,
                        partition,
                        bad.record_offset,
                        (bad.offset, next),
                        bad.source,
                    );
                    return Some(self.cannot_read(cursor, next, error));
                }
            };
            self.assigned[batch.cursor.place].position = Some(record.offset.plus(1));
            return Some(Ok(Some(ConsumedRecord {
                topic: Arc::clone(&batch.topic),
                partition: batch.partition,
                offset: record.offset.0,
                timestamp_ms: record.timestamp_ms,
                key: record.key,
                value: record.value,
                headers: record.headers,
            })));
        }
        None
    }

    /// Opens a batch, or returns the gap or error that arrived instead.
    fn open(&mut self, item: Item) -> Option<Received> {
        let cursor = item.cursor;
        let batch = match item.content {
            Content::Batch(batch) => batch,
            Content::Gap(next) => return Some(self.pass(cursor.place, next)),
            Content::End { .. } => return None,
            // Reading has ended there.
            Content::Failure(error) => {
                return Some(match (&self.skipped, error.unreadable()) {
                    (Some(skipped), Some(batch)) => {
                        skipped(&error);
                        let start = StartOffset::Offset(batch.end);
                        self.shared.core().start(cursor.place, start);
                        self.shared.wake.notify_one();
                        self.pass(cursor.place, batch.end)
                    }
                    _ => Err(error),
                });
            }
        };
        let header = BatchHeader::parse(&batch.bytes);
        let bad = match Records::open(batch.bytes, self.max_decompressed_bytes) {
            Ok(records) => {
                let fetched = &self.cluster.monitor.records_fetched;
                fetched.fetch_add(records.header().record_count.into(), Ordering::Relaxed);
                self.begun.push(Begun {
                    cursor,
                    topic: batch.topic,
                    partition: batch.partition,
                    from: batch.from,
                    records,
                    is_before_end: false,
                });
                return None;
            }
            Err(bad) => bad,
        };
        let next = header.map_or(bad.offset.plus(1), |header| header.next_offset());
        let error = unreadable(
            batch.topic,
            batch.partition,
            bad.record_offset,
            (bad.offset, next),
            bad.source,
        );
        Some(self.cannot_read(cursor, next, error))
    }

    /// Skips and reports the rest of a batch, or stops reading its partition.
    fn cannot_read(&mut self, cursor: Cursor, next: Offset, error: Error) -> Received {
        if let Some(skipped) = &self.skipped {
            skipped(&error);
            return self.pass(cursor.place, next);
        }
        self.drop_begun_of(cursor.place);
        self.shared.core().halt(cursor);
        Err(error)
    }
}

/// The error for the batch with offsets `first..next`, which is unreadable from `offset` on.
fn unreadable(
    topic: Arc<str>,
    partition: u32,
    offset: Offset,
    (first, next): (Offset, Offset),
    problem: batch::Error,
) -> Error {
    Error::BadBatch {
        topic,
        partition,
        offset,
        problem: Arc::new(batch::Error::unreadable(first, next, problem)),
    }
}

impl Stream for Consumer {
    type Item = Result<ConsumedRecord, Error>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().poll_record(context, &|_, _| true).map(Some)
    }
}
