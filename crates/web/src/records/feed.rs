//! The consumer of a tail, which pays for the batches that it holds.
//!
//! The size of a batch is known only when it has come. If there is no memory for it, the consumer
//! is dropped, and another reads from the tail's cursor when there is.

use std::rc::Rc;
use std::time::Duration;

use highwater_client::{Consumer, OffsetReset, Reason, StartOffset, TopicId};
use highwater_commands::positions;
use tokio::time::{Instant, sleep};

use super::cursor::Cursor;
use crate::api::Call;
use crate::clients::User;
use crate::error::Error;
use crate::memory::Paid;
use crate::shares::Share;

const FETCH_BYTES: u32 = 512 << 10;
/// What a consumer holds without paying: its buffer, and an open batch of the same size.
const FREE_BYTES: usize = 4 * FETCH_BYTES as usize;
/// How long a tail waits for memory, and how often it looks.
const MEMORY_PATIENCE: Duration = Duration::from_secs(10);
pub(super) const MEMORY_PAUSE: Duration = Duration::from_millis(50);

pub(super) struct Feed {
    pub(super) topic: String,
    topic_id: TopicId,
    /// `None`: all, also those that are added.
    partitions: Option<Vec<u32>>,
    pub(super) user: Rc<User>,
    pub(super) share: Rc<Share>,
    consumer: Option<Consumer>,
    /// For the most that the consumer has held, because the buffers of its streams do not shrink.
    paid: Paid,
    /// The bytes of `paid`; without a consumer, those that the next one needs.
    bytes: usize,
}

impl Feed {
    pub(super) fn new(
        call: &Call<'_>,
        (topic, topic_id): (String, TopicId),
        partitions: Option<Vec<u32>>,
    ) -> Self {
        Self {
            topic,
            topic_id,
            partitions,
            user: Rc::clone(&call.user),
            share: Rc::clone(&call.share),
            consumer: None,
            paid: Paid::default(),
            bytes: 0,
        }
    }

    /// The consumer; a new one reads from `cursor`.
    pub(super) async fn consumer(&mut self, cursor: &Cursor) -> Result<&mut Consumer, Error> {
        let consumer = match self.consumer.take() {
            Some(consumer) => consumer,
            None => self.open(cursor).await?,
        };
        Ok(self.consumer.insert(consumer))
    }

    pub(super) fn is_open(&self) -> bool {
        self.consumer.is_some()
    }

    /// Goes on at `offset`, if there is a consumer.
    pub(super) fn seek(&mut self, partition: u32, offset: u64) -> Result<(), Error> {
        if let Some(consumer) = &mut self.consumer {
            consumer.seek(&self.topic, partition, StartOffset::at(offset))?;
        }
        Ok(())
    }

    /// Pays for what the consumer holds, or drops it. Returns whether it is still there.
    pub(super) fn settle(&mut self) -> bool {
        let Some(consumer) = &self.consumer else {
            return false;
        };
        let held = usize::try_from(consumer.buffered_bytes()).unwrap_or(usize::MAX);
        let due = held.saturating_sub(FREE_BYTES);
        let (memory, due) = (&self.share.memory, due.min(self.share.memory.most_bytes()));
        if due > self.bytes {
            match memory.pay(due - self.bytes, &mut self.paid) {
                Ok(()) => self.bytes = due,
                Err(_) => self.close(due),
            }
        }
        self.is_open()
    }

    /// Whether it holds memory of the budget.
    pub(super) fn has_paid(&self) -> bool {
        self.is_open() && self.bytes > 0
    }

    /// Gives everything back. The next consumer begins when it has `needed` bytes.
    pub(super) fn close(&mut self, needed: usize) {
        (self.consumer, self.paid, self.bytes) = (None, Paid::default(), needed);
    }

    async fn open(&mut self, cursor: &Cursor) -> Result<Consumer, Error> {
        let end = Instant::now() + MEMORY_PATIENCE;
        // Outside the budget's queue, where it would hold up the broker's other clients.
        while let Err(error) = self.share.memory.pay(self.bytes, &mut self.paid) {
            if Instant::now() >= end {
                return Err(error);
            }
            sleep(MEMORY_PAUSE).await;
        }
        let builder = super::consumer(&self.user.client, FETCH_BYTES);
        let mut builder = builder.offset_reset(OffsetReset::Fail);
        for (partition, offset) in &cursor.offsets {
            if (self.partitions.as_ref()).is_none_or(|named| named.contains(partition)) {
                builder = builder.assign(&self.topic, *partition, StartOffset::at(*offset));
            }
        }
        if self.partitions.is_none() {
            builder = builder.follow(&self.topic);
        }
        let consumer = builder.build().await?;
        let (admin, what) = (
            self.user.client.admin(),
            format!("cannot read \"{}\"", self.topic),
        );
        // The cursor means nothing in a newer topic of the same name.
        match positions::locate(&admin, &what, &self.topic, &[], "read").await? {
            (id, _) if id == self.topic_id => Ok(consumer),
            _ => Err(Error::new(
                Reason::UnknownTopicId,
                format!("{what}: it was deleted"),
            )),
        }
    }
}
