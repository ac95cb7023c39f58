//! The records that a task has written since its last commit, encoded into batches.

use std::sync::Arc;

use highwater_proto::batch::{BatchBuilder, Header, NewRecord};

use crate::state::Update;
use crate::topology::Plan;
use crate::{BoxError, Time};

/// A batch is closed at this size, unless one record is larger.
const BATCH_BYTES: usize = 512 << 10;

/// Bounds the memory of an event: a header can take two bytes in a batch, and far more decoded.
pub(crate) const MAX_HEADERS: usize = 1024;

/// The longest key that a checkpoint on disk can hold.
const MAX_STORED_KEY_BYTES: usize = (64 << 10) - 1;

/// What the brokers accept in a topic.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) batch_bytes: usize,
    /// How far a timestamp may be ahead of the clock.
    pub(crate) ahead_ms: i64,
    /// The topic is compacted.
    pub(crate) needs_key: bool,
}

pub(crate) struct Batch {
    pub(crate) topic: Arc<str>,
    pub(crate) partition: u32,
    pub(crate) records: BatchBuilder,
}

pub(crate) struct TopicWriter {
    topic: Arc<str>,
    limits: Limits,
    /// By partition.
    open: Vec<BatchBuilder>,
    closed: Vec<Batch>,
}

impl TopicWriter {
    pub(crate) fn new(plan: &Plan, topic: &str) -> Self {
        let unlimited = Limits {
            batch_bytes: super::MAX_BATCH_BYTES,
            ahead_ms: i64::MAX,
            needs_key: false,
        };
        let limits = plan.limits_of(topic).unwrap_or(unlimited);
        Self {
            topic: topic.into(),
            limits,
            open: Vec::new(),
            closed: Vec::new(),
        }
    }

    /// `time` if the topic accepts it as a timestamp, and `now` otherwise.
    #[inline]
    pub(crate) fn timestamp(&self, time: Time, now: Time) -> Time {
        let is_accepted = time.as_millis() >= 0 && time <= now.plus(self.limits.ahead_ms);
        if is_accepted { time } else { now }
    }

    #[inline]
    pub(crate) fn write(
        &mut self,
        partition: u32,
        time: Time,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[Header],
    ) -> Result<(), BoxError> {
        self.append(
            partition,
            &NewRecord {
                timestamp_ms: time.as_millis(),
                key,
                value,
                headers,
            },
        )
    }

    pub(crate) fn append(
        &mut self,
        partition: u32,
        record: &NewRecord<'_>,
    ) -> Result<(), BoxError> {
        if record.headers.len() > MAX_HEADERS {
            return Err(format!("it has more than {MAX_HEADERS} headers").into());
        }
        if self.limits.needs_key && record.key.is_none() {
            return Err(format!("it has no key, and {} is compacted", self.topic).into());
        }
        let (index, most) = (partition as usize, self.limits.batch_bytes);
        if self.open.len() <= index {
            self.open.resize_with(index + 1, BatchBuilder::new);
        }
        if self.open[index]
            .append_within(record, most.min(BATCH_BYTES))?
            .is_some()
        {
            return Ok(());
        }
        self.close(partition);
        // After one full batch another is likely, and growing it would copy it several times.
        self.open[index] = BatchBuilder::with_capacity(most.min(BATCH_BYTES));
        if self.open[index].append_within(record, most)?.is_some() {
            return Ok(());
        }
        let (bytes, topic) = (self.open[index].batch_bytes_with(record), &self.topic);
        Err(format!("it has {bytes} bytes, and max.message.bytes of {topic} is {most}").into())
    }

    fn close(&mut self, partition: u32) {
        let open = &mut self.open[partition as usize];
        if !open.is_empty() {
            let records = std::mem::take(open);
            self.closed.push(Batch {
                topic: Arc::clone(&self.topic),
                partition,
                records,
            });
        }
    }

    pub(crate) fn take(&mut self) -> Vec<Batch> {
        for partition in (0..).take(self.open.len()) {
            self.close(partition);
        }
        std::mem::take(&mut self.closed)
    }

    /// What the next commit sends. An empty builder has the size of a header, which none frees.
    fn bytes(&self) -> usize {
        let open = self.open.iter().filter(|open| !open.is_empty());
        let all = open.chain(self.closed.iter().map(|batch| &batch.records));
        all.map(BatchBuilder::batch_bytes).sum()
    }
}

/// The changes of one commit, both as batches for the state log and for the task's own store.
pub(crate) struct StateLog {
    pub(super) writer: TopicWriter,
    pub(super) partition: u32,
    pub(super) time: Time,
    pub(super) changes: Vec<Update>,
}

impl StateLog {
    pub(crate) fn write(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), BoxError> {
        self.write_entry(key, value, false)
    }

    /// For `is_new` see [`Update::new`].
    pub(crate) fn write_entry(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        is_new: bool,
    ) -> Result<(), BoxError> {
        if key.len() > MAX_STORED_KEY_BYTES {
            return Err(format!("its key has more than {MAX_STORED_KEY_BYTES} bytes").into());
        }
        self.changes.push(Update::new(key, value, is_new));
        self.writer
            .write(self.partition, self.time, Some(key), value, &[])
    }
}

#[derive(Default)]
pub(crate) struct Outbox(Vec<TopicWriter>);

impl Outbox {
    pub(crate) fn topic(&mut self, plan: &Plan, topic: &str) -> &mut TopicWriter {
        let found = self.0.iter().position(|writer| *writer.topic == *topic);
        let index = found.unwrap_or_else(|| {
            self.0.push(TopicWriter::new(plan, topic));
            self.0.len() - 1
        });
        &mut self.0[index]
    }

    pub(super) fn bytes(&self) -> usize {
        self.0.iter().map(TopicWriter::bytes).sum()
    }

    pub(super) fn take(&mut self) -> Vec<Batch> {
        self.0.iter_mut().flat_map(TopicWriter::take).collect()
    }
}
