//! A cluster in memory with partitions, transactions and backups.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;

use crate::checkpoint::Checkpoint;
use crate::{
    Access, Bounds, Cluster, Commits, Config, Error, ErrorKind, Fetched, NewTopic, Partition,
    Producer, Result, Topic,
};
use async_trait::async_trait;
use bytes::{Buf, Bytes};
use highwater_proto::batch::{
    BatchBuilder, BatchHeader, Compression, NewRecord, Records, set_position,
};
use highwater_proto::loss::{Loss, LossCause, Losses};
use highwater_proto::{Offset, TopicId};
use tokio::sync::Notify;

pub(crate) const TOPIC: &str = "orders";
pub(crate) const CHECKPOINTS: &str = "_mirror.orders";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Committed,
    Aborted,
    Open,
}

#[derive(Clone)]
struct Stored {
    header: BatchHeader,
    bytes: Bytes,
    outcome: Outcome,
}

/// A partition. It remembers what it has trimmed, for the oracle.
#[derive(Clone, Default)]
pub(crate) struct Log {
    pub(crate) start: u64,
    pub(crate) end: u64,
    batches: Vec<Stored>,
    losses: Losses,
}

impl Log {
    pub(crate) fn stable_end(&self) -> u64 {
        let open = self.batches.iter().find(|it| it.outcome == Outcome::Open);
        open.map_or(self.end, |it| it.header.base_offset.0)
    }

    /// The offsets and values of all committed records, also of trimmed ones.
    pub(crate) fn records(&self) -> Vec<(u64, u64)> {
        let committed = (self.batches.iter()).filter(|it| it.outcome == Outcome::Committed);
        let records = committed.flat_map(|it| Records::open(it.bytes.clone(), usize::MAX).unwrap());
        let records = records.map(|record| record.unwrap());
        Vec::from_iter(records.map(|it| (it.offset.0, it.value.unwrap().get_u64())))
    }

    /// Those that a consumer can read.
    pub(crate) fn readable(&self) -> Vec<(u64, u64)> {
        let (mut records, offsets) = (self.records(), self.start..self.stable_end());
        records.retain(|(offset, _)| offsets.contains(offset));
        records
    }

    pub(crate) fn produce(&mut self, value: u64, outcome: Outcome, epoch: i32) {
        let mut builder = BatchBuilder::new();
        let record = NewRecord {
            value: Some(&value.to_be_bytes()),
            ..NewRecord::default()
        };
        builder.append(&record).unwrap();
        let batch = builder.finish(Compression::None, None).unwrap();
        self.store(&batch, outcome, epoch);
    }

    /// Ends the open transaction, if there is one. Its marker takes an offset, as in Kafka.
    pub(crate) fn decide(&mut self, outcome: Outcome) {
        self.end += u64::from(self.stable_end() < self.end);
        let open = (self.batches.iter_mut()).filter(|it| it.outcome == Outcome::Open);
        open.for_each(|it| it.outcome = outcome);
    }

    /// Loses the last batches, and the markers behind them.
    pub(crate) fn lose(&mut self, batches: usize) {
        let kept = self.batches.len().saturating_sub(batches);
        if let Some(first) = self.batches.get(kept) {
            self.end = first.header.base_offset.0.max(self.start);
        }
        self.batches.truncate(kept);
        let before = std::mem::take(&mut self.losses);
        for loss in before.iter().filter(|loss| loss.offsets.end <= self.end) {
            self.losses.add(loss.clone());
        }
    }

    /// Continues at `end`, as after an accepted loss.
    pub(crate) fn skip_to(&mut self, end: u64) {
        self.losses.add(Loss {
            offsets: self.end..end,
            cause: LossCause::Failure,
        });
        self.end = end;
    }

    fn store(&mut self, batch: &[u8], outcome: Outcome, epoch: i32) -> u64 {
        let (base, mut bytes) = (self.end, batch.to_vec());
        set_position(&mut bytes, Offset(base), epoch).unwrap();
        let header = BatchHeader::parse(&bytes).unwrap();
        self.end = header.next_offset().0;
        self.batches.push(Stored {
            header,
            bytes: bytes.into(),
            outcome,
        });
        base
    }

    fn append(&mut self, batch: &[u8], epoch: i32) -> Result<u64> {
        if let Some(stamp) = BatchHeader::parse(batch).unwrap().producer {
            let mut earlier = self.batches.iter().rev().filter_map(|it| {
                let own = it.header.producer.filter(|own| own.id == stamp.id)?;
                Some(own.sequence.plus(it.header.offset_count))
            });
            match earlier.next() {
                None if stamp.sequence.0 == 0 => {}
                None => return Err(Error::new(ErrorKind::UnknownProducer, "unknown producer")),
                Some(next) if next == stamp.sequence => {}
                Some(_) => return Err(Error::new(ErrorKind::Transient, "out of order")),
            }
        }
        Ok(self.store(batch, Outcome::Committed, epoch))
    }
}

/// What a backup holds.
#[derive(Clone, Default)]
pub(crate) struct Data {
    pub(crate) topics: BTreeMap<String, (TopicId, Vec<Log>)>,
    pub(crate) groups: BTreeMap<String, Commits>,
    /// The config `owner` of [`TOPIC`].
    pub(crate) owner: Option<String>,
}

#[derive(Default)]
pub(crate) struct Site {
    pub(crate) id: &'static str,
    /// Whether it is Highwater, or else Kafka.
    pub(crate) is_native: bool,
    pub(crate) data: RefCell<Data>,
    /// The leader epoch of the next batches.
    pub(crate) epoch: Cell<i32>,
    /// Writes that succeed before the writer is killed.
    pub(crate) writes_left: Cell<Option<u32>>,
    pub(crate) kill: Notify,
    pub(crate) producers: Cell<i64>,
}

impl Site {
    /// The partitions of [`TOPIC`].
    pub(crate) fn logs(&self) -> Vec<Log> {
        let data = self.data.borrow();
        data.topics.get(TOPIC).cloned().unwrap_or_default().1
    }

    /// Changes a partition of [`TOPIC`], if that exists. `index` wraps around.
    pub(crate) fn change<T>(&self, index: usize, how: impl FnOnce(&mut Log) -> T) -> Option<T> {
        let mut data = self.data.borrow_mut();
        let logs = &mut data.topics.get_mut(TOPIC)?.1;
        let index = index % logs.len();
        Some(how(&mut logs[index]))
    }

    /// Trims a partition of [`TOPIC`] to `kept` offsets. Its own records are spared while a copy
    /// into it is not finished: the manual says that deleted ones pass for copies.
    pub(crate) fn trim_to(&self, index: usize, kept: u64) {
        let has_checkpoints = self.data.borrow().topics.contains_key(CHECKPOINTS);
        let last = self.checkpoint(index % self.logs().len().max(1));
        let is_open = has_checkpoints && last.is_none_or(|last| !last.link.is_promoted());
        self.change(index, |log| {
            let own = log
                .batches
                .iter()
                .find(|it| is_open && it.header.producer.is_none());
            let limit = own.map_or(u64::MAX, |it| it.header.base_offset.0);
            log.start = log
                .start
                .max(log.stable_end().saturating_sub(kept).min(limit));
        });
    }

    /// The last checkpoint of a partition.
    pub(crate) fn checkpoint(&self, index: usize) -> Option<Checkpoint> {
        let data = self.data.borrow();
        let last = data.topics.get(CHECKPOINTS)?.1.get(index)?.batches.last()?;
        let mut records = Records::open(last.bytes.clone(), usize::MAX).unwrap();
        Checkpoint::decode(&records.next()?.unwrap().value?)
    }

    /// Creates a topic or adds partitions to it.
    pub(crate) fn extend(&self, name: &str, partitions: usize) {
        let mut data = self.data.borrow_mut();
        let new = || (uuid::Uuid::new_v4().into(), Vec::new());
        let logs = &mut data.topics.entry(name.into()).or_insert_with(new).1;
        logs.resize(partitions.max(logs.len()), Log::default());
    }

    /// The offsets of groups go with their topic.
    pub(crate) fn delete(&self, name: &str) {
        let mut data = self.data.borrow_mut();
        data.topics.remove(name);
        data.owner.take_if(|_| name == TOPIC);
        for commits in data.groups.values_mut() {
            commits.retain(|partition, _| *partition.topic != *name);
        }
    }

    fn with<T>(&self, partition: &Partition, how: impl FnOnce(&mut Log) -> Result<T>) -> Result<T> {
        let mut data = self.data.borrow_mut();
        let topic = data.topics.get_mut(&*partition.topic);
        let topic = topic.filter(|(id, _)| *id == partition.topic_id);
        let log = topic.and_then(|(_, logs)| logs.get_mut(partition.index as usize));
        how(log.ok_or_else(|| Error::new(ErrorKind::Transient, "unknown partition"))?)
    }

    async fn admit_write(&self) {
        match self.writes_left.get() {
            Some(0) => {
                self.kill.notify_waiters();
                std::future::pending().await
            }
            left => self.writes_left.set(left.map(|left| left - 1)),
        }
    }
}

#[async_trait(?Send)]
impl Cluster for Site {
    async fn id(&self) -> Result<String> {
        Ok(self.id.into())
    }

    fn is_native(&self) -> bool {
        self.is_native
    }

    async fn topic_names(&self) -> Result<Vec<String>> {
        Ok(self.data.borrow().topics.keys().cloned().collect())
    }

    async fn topic(&self, name: &str) -> Result<Option<Topic>> {
        Ok(self.data.borrow().topics.get(name).map(|(id, logs)| Topic {
            name: name.into(),
            cluster: self.id.into(),
            id: *id,
            partitions: logs.len().try_into().unwrap(),
        }))
    }

    async fn configs(&self, _: &str) -> Result<BTreeMap<String, Config>> {
        let owner = self.data.borrow().owner.clone().map(|value| Config {
            value,
            is_override: true,
        });
        Ok(owner.map(|it| ("owner".into(), it)).into_iter().collect())
    }

    async fn create_topic(&self, topic: &NewTopic) -> Result<()> {
        if topic.validate_only {
            return Ok(());
        }
        self.add_partitions(&topic.name, topic.partitions).await?;
        if topic.name == TOPIC {
            self.data.borrow_mut().owner = topic.configs.get("owner").cloned();
        }
        Ok(())
    }

    async fn set_configs(&self, _: &str, changes: &[(&str, Option<&str>)]) -> Result<()> {
        let [("owner", owner)] = changes else {
            unreachable!("no topic has other configs");
        };
        self.admit_write().await;
        self.data.borrow_mut().owner = owner.map(str::to_owned);
        Ok(())
    }

    async fn losses(&self, partition: &Partition) -> Result<Losses> {
        self.with(partition, |log| Ok(log.losses.clone()))
    }

    async fn skip(&self, partition: &Partition, offsets: Range<u64>) -> Result<bool> {
        assert!(self.is_native);
        self.admit_write().await;
        self.with(partition, |log| {
            if log.end != offsets.start {
                return Err(Error::new(ErrorKind::Transient, "it ends elsewhere"));
            }
            log.skip_to(offsets.end);
            Ok(true)
        })
    }

    async fn add_partitions(&self, name: &str, total: u32) -> Result<()> {
        self.admit_write().await;
        self.extend(name, total as usize);
        Ok(())
    }

    async fn bounds(&self, partition: &Partition) -> Result<Bounds> {
        self.with(partition, |log| {
            Ok(Bounds {
                start: log.start,
                stable_end: log.stable_end(),
                end: log.end,
            })
        })
    }

    async fn fetch(&self, partition: &Partition, offset: u64, max_bytes: u32) -> Result<Fetched> {
        self.with(partition, |log| {
            if !(log.start..=log.end).contains(&offset) {
                return Err(Error::new(ErrorKind::OffsetOutOfRange, "out of range"));
            }
            let (stable_end, next) = (log.stable_end(), |it: &Stored| it.header.next_offset().0);
            let is_stable = |it: &&Stored| offset < next(it) && next(it) <= stable_end;
            let most = if max_bytes == 1 { 1 } else { 3 };
            let taken = log.batches.iter().filter(is_stable).take(most);
            let is_shown =
                |it: &&Stored| it.outcome == Outcome::Committed && it.header.record_count > 0;
            Ok(Fetched {
                next_offset: taken.clone().last().map_or(stable_end.max(offset), next),
                batches: taken.filter(is_shown).map(|it| it.bytes.clone()).collect(),
                stable_end,
                end: log.end,
            })
        })
    }

    async fn new_producer(&self) -> Result<Producer> {
        Ok(Producer {
            id: self.producers.replace(self.producers.get() + 1).into(),
            epoch: 0.into(),
        })
    }

    async fn append(&self, partition: &Partition, batch: Bytes) -> Result<u64> {
        self.admit_write().await;
        self.with(partition, |log| log.append(&batch, self.epoch.get()))
    }

    async fn trim(&self, partition: &Partition, before: u64) -> Result<()> {
        self.with(partition, |log| {
            log.start = log.start.max(before);
            Ok(())
        })
    }

    async fn groups(&self) -> Result<Vec<String>> {
        Ok(self.data.borrow().groups.keys().cloned().collect())
    }

    async fn commits(&self, group: &str) -> Result<Commits> {
        let data = self.data.borrow();
        Ok(data.groups.get(group).cloned().unwrap_or_default())
    }

    async fn commit(&self, group: &str, commits: &Commits) -> Result<()> {
        self.admit_write().await;
        let count = self.logs().len();
        if commits.keys().any(|it| it.partition as usize >= count) {
            return Err(Error::new(ErrorKind::Transient, "unknown partition"));
        }
        let groups = &mut self.data.borrow_mut().groups;
        let known = groups.entry(group.into()).or_default();
        known.extend(commits.clone());
        Ok(())
    }

    async fn access(&self) -> Result<Access> {
        unreachable!("only records and offsets are copied")
    }
}
