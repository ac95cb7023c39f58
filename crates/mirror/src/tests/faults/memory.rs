//! A cluster in memory whose topics have one partition, with gaps and faults on demand.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::{
    Access, Bounds, Cluster, Commits, Config, Error, ErrorKind, Fetched, NewTopic, Partition,
    Producer, Result, Topic,
};
use async_trait::async_trait;
use bytes::Bytes;
use highwater_proto::batch::{
    BatchBuilder, BatchHeader, Compression, NewRecord, Records, set_position,
};
use highwater_proto::loss::{Loss, LossCause, Losses};
use highwater_proto::{Offset, ProducerId, Sequence, TopicId};
use uuid::Uuid;

/// What becomes of an append that is never answered.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fate {
    Lost,
    Stored,
    /// It arrives just before the next append to the same topic.
    Overtakes,
    /// It arrives just after that.
    Trails,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Fault {
    /// Appends that succeed first.
    pub(crate) after: u32,
    pub(crate) fate: Fate,
    /// A permanent error ends the run as a crash does.
    pub(crate) kind: ErrorKind,
}

/// Each cluster has its own.
#[derive(Clone, Copy)]
pub(crate) struct ClusterId(Uuid);

impl Default for ClusterId {
    fn default() -> Self {
        Self(Uuid::new_v4())
    }
}

#[derive(Default)]
pub(crate) struct Memory {
    pub(crate) id: Cell<ClusterId>,
    /// Whether it is Highwater, or else Kafka.
    pub(crate) is_native: Cell<bool>,
    /// Whether it is a Highwater cluster that cannot skip offsets yet.
    pub(crate) is_old: Cell<bool>,
    /// The groups that have members.
    pub(crate) active_groups: RefCell<BTreeSet<&'static str>>,
    /// Whether the user may describe only the groups that exist.
    pub(crate) hides_groups: Cell<bool>,
    pub(crate) logs: RefCell<BTreeMap<String, Log>>,
    pub(crate) groups: RefCell<BTreeMap<String, Commits>>,
    pub(crate) fault: Cell<Option<Fault>>,
    pub(crate) batches_per_fetch: Cell<usize>,
    pub(crate) is_down: Cell<bool>,
    pub(crate) refuses_login: Cell<bool>,
    /// Looks for a topic that are still answered with "no such topic".
    pub(crate) denials: Cell<u32>,
    /// Looks for a topic so far.
    pub(crate) looks: Cell<u32>,
    /// Calls of `bounds` so far. Each takes a real cluster three requests.
    pub(crate) measurements: Cell<u32>,
    /// A config that new topics may not set.
    pub(crate) forbidden_config: Cell<&'static str>,
    producers: Cell<i64>,
}

#[derive(Default)]
pub(crate) struct Log {
    pub(crate) id: TopicId,
    pub(crate) start: u64,
    pub(crate) end: u64,
    /// Where an open transaction begins.
    pub(crate) open_from: Option<u64>,
    /// The leader epoch of the next batches.
    pub(crate) epoch: i32,
    /// The timestamp of the next records.
    pub(crate) time_ms: i64,
    pub(crate) configs: BTreeMap<String, String>,
    /// Requests that have changed them.
    pub(crate) alterations: u32,
    /// By last offset.
    pub(crate) batches: BTreeMap<u64, Bytes>,
    /// The last batch of each producer: sequence, offset count and base offset.
    pub(crate) producers: BTreeMap<ProducerId, (Sequence, u32, u64)>,
    pub(crate) losses: Losses,
    delayed: Option<(Fate, Bytes)>,
}

impl Log {
    /// Stores a record at `offset`, which may leave a gap.
    pub(crate) fn put(&mut self, offset: u64, value: u64) {
        self.put_keyed(offset, None, Some(value));
    }

    pub(crate) fn put_keyed(&mut self, offset: u64, key: Option<&str>, value: Option<u64>) {
        let value = value.map(u64::to_be_bytes);
        let mut builder = BatchBuilder::new();
        let record = NewRecord {
            timestamp_ms: self.time_ms,
            key: key.map(str::as_bytes),
            value: value.as_ref().map(|bytes| &bytes[..]),
            ..NewRecord::default()
        };
        builder.append(&record).unwrap();
        self.end = offset;
        let batch = builder.finish(Compression::None, None).unwrap();
        self.append(&batch).unwrap();
    }

    /// Loses the records at these `offsets`, and continues after them under a new leader.
    pub(crate) fn lose(&mut self, offsets: Range<u64>) {
        self.batches.retain(|last, _| *last < offsets.start);
        self.end = offsets.end;
        self.epoch += 1;
        let cause = LossCause::Failure;
        self.losses.add(Loss { offsets, cause });
    }

    pub(crate) fn values(&self) -> Vec<u64> {
        let open = |batch: &Bytes| Records::open(batch.clone(), usize::MAX).unwrap();
        let records = self.batches.values().flat_map(open);
        records
            .map(|record| bytes::Buf::get_u64(&mut record.unwrap().value.unwrap()))
            .collect()
    }

    pub(crate) fn append(&mut self, batch: &[u8]) -> Result<u64> {
        let header = BatchHeader::parse(batch).unwrap();
        let (base, count) = (self.end, header.offset_count);
        let limit = self.configs.get("max.message.bytes");
        if limit.is_some_and(|limit| batch.len() > limit.parse().unwrap()) {
            return Err(Error::new(ErrorKind::TooLarge, "too large"));
        }
        if let Some(stamp) = header.producer {
            let sequence = stamp.sequence;
            match self.producers.get(&stamp.id) {
                None if sequence.0 == 0 => {}
                None => return Err(Error::new(ErrorKind::UnknownProducer, "unknown producer")),
                Some(&(last, records, at)) if (last, records) == (sequence, count) => {
                    return Ok(at);
                }
                Some(&(last, records, _)) if last.plus(records) == sequence => {}
                Some(_) => return Err(Error::new(ErrorKind::Transient, "out of order")),
            }
            self.producers.insert(stamp.id, (sequence, count, base));
        }
        let mut batch = batch.to_vec();
        set_position(&mut batch, Offset(base), self.epoch).unwrap();
        self.end += u64::from(count);
        self.batches.insert(self.end - 1, batch.into());
        Ok(base)
    }

    /// Stores the batch that was on its way.
    pub(crate) fn deliver_delayed(&mut self) {
        if let Some((_, late)) = self.delayed.take() {
            drop(self.append(&late));
        }
    }

    fn deliver(&mut self, batch: &[u8]) -> Result<u64> {
        let delayed = self.delayed.take();
        if let Some((Fate::Overtakes, late)) = &delayed {
            drop(self.append(late));
        }
        let result = self.append(batch);
        if let Some((Fate::Trails, late)) = &delayed {
            drop(self.append(late));
        }
        result
    }
}

impl Memory {
    async fn answer(&self) -> Result<()> {
        tokio::task::yield_now().await;
        match self.is_down.get() {
            true => Err(Error::new(ErrorKind::Transient, "down")),
            false => Ok(()),
        }
    }

    fn log_in(&self) -> Result<()> {
        match self.refuses_login.get() {
            true => Err(Error::new(ErrorKind::Permanent, "wrong password")),
            false => Ok(()),
        }
    }

    /// Creates the topic if it is missing.
    pub(crate) fn log(&self, topic: &str) -> RefMut<'_, Log> {
        RefMut::map(self.logs.borrow_mut(), |logs| {
            logs.entry(topic.into()).or_insert_with(|| Log {
                id: Uuid::new_v4().into(),
                ..Log::default()
            })
        })
    }
}

#[async_trait(?Send)]
impl Cluster for Memory {
    async fn id(&self) -> Result<String> {
        self.log_in()?;
        Ok(self.id.get().0.to_string())
    }

    fn is_native(&self) -> bool {
        self.is_native.get()
    }

    async fn losses(&self, partition: &Partition) -> Result<Losses> {
        Ok(self.log(&partition.topic).losses.clone())
    }

    async fn skip(&self, partition: &Partition, offsets: Range<u64>) -> Result<bool> {
        if self.is_old.get() {
            return Ok(false);
        }
        let mut log = self.log(&partition.topic);
        assert_eq!(log.end, offsets.start);
        log.lose(offsets);
        Ok(true)
    }

    async fn topic_names(&self) -> Result<Vec<String>> {
        self.log_in()?;
        Ok(self.logs.borrow().keys().cloned().collect())
    }

    async fn topic(&self, name: &str) -> Result<Option<Topic>> {
        self.log_in()?;
        self.looks.update(|count| count + 1);
        if let Some(left) = self.denials.get().checked_sub(1) {
            self.denials.set(left);
            return Ok(None);
        }
        Ok(self.logs.borrow().get(name).map(|log| Topic {
            name: name.into(),
            cluster: self.id.get().0.to_string(),
            id: log.id,
            partitions: 1,
        }))
    }

    async fn configs(&self, topic: &str) -> Result<BTreeMap<String, Config>> {
        let configs = self.log(topic).configs.clone().into_iter();
        let is_override = true;
        let configs = configs.map(|(name, value)| (name, Config { value, is_override }));
        Ok(configs.collect())
    }

    async fn create_topic(&self, topic: &NewTopic) -> Result<()> {
        if topic.configs.contains_key(self.forbidden_config.get()) {
            return Err(Error::new(ErrorKind::InvalidConfig, "policy violation"));
        }
        if self.logs.borrow().contains_key(&topic.name) {
            return Err(Error::new(ErrorKind::Transient, "it exists"));
        }
        if !topic.validate_only {
            self.log(&topic.name).configs = topic.configs.clone();
        }
        Ok(())
    }

    async fn set_configs(&self, topic: &str, changes: &[(&str, Option<&str>)]) -> Result<()> {
        let mut log = self.log(topic);
        for &(name, value) in changes {
            match value {
                Some(value) => log.configs.insert(name.into(), value.into()),
                None => log.configs.remove(name),
            };
        }
        log.alterations += 1;
        Ok(())
    }

    async fn add_partitions(&self, _: &str, _: u32) -> Result<()> {
        unreachable!("every topic has one partition")
    }

    async fn bounds(&self, partition: &Partition) -> Result<Bounds> {
        self.measurements.update(|count| count + 1);
        self.answer().await?;
        let log = self.log(&partition.topic);
        Ok(Bounds {
            start: log.start,
            stable_end: log.open_from.unwrap_or(log.end),
            end: log.end,
        })
    }

    async fn end(&self, partition: &Partition) -> Result<u64> {
        self.answer().await?;
        Ok(self.log(&partition.topic).end)
    }

    async fn fetch(&self, partition: &Partition, offset: u64, _: u32) -> Result<Fetched> {
        self.answer().await?;
        let log = self.log(&partition.topic);
        if !(log.start..=log.end).contains(&offset) {
            return Err(Error::new(ErrorKind::OffsetOutOfRange, "out of range"));
        }
        let most = self.batches_per_fetch.get().max(1);
        let has_records = |batch: &Bytes| BatchHeader::parse(batch).unwrap().record_count > 0;
        let stable_end = log.open_from.unwrap_or(log.end);
        let batches = log.batches.range(offset..stable_end.max(offset)).take(most);
        Ok(Fetched {
            next_offset: batches
                .clone()
                .last()
                .map_or(stable_end.max(offset), |(last, _)| last + 1),
            batches: batches
                .map(|(_, batch)| batch.clone())
                .filter(has_records)
                .collect(),
            stable_end,
            end: log.end,
        })
    }

    async fn new_producer(&self) -> Result<Producer> {
        Ok(Producer {
            id: self.producers.replace(self.producers.get() + 1).into(),
            epoch: 0.into(),
        })
    }

    async fn append(&self, partition: &Partition, batch: Bytes) -> Result<u64> {
        tokio::task::yield_now().await;
        let mut log = self.log(&partition.topic);
        let Some(fault) = self.fault.take() else {
            return log.deliver(&batch);
        };
        if let Some(after) = fault.after.checked_sub(1) {
            self.fault.set(Some(Fault { after, ..fault }));
            return log.deliver(&batch);
        }
        match fault.fate {
            Fate::Lost => {}
            Fate::Stored => drop(log.deliver(&batch)),
            fate => log.delayed = Some((fate, batch)),
        }
        Err(Error::new(fault.kind, "no answer"))
    }

    async fn trim(&self, partition: &Partition, before: u64) -> Result<()> {
        self.log(&partition.topic).start = before;
        Ok(())
    }

    async fn groups(&self) -> Result<Vec<String>> {
        Ok(self.groups.borrow().keys().cloned().collect())
    }

    async fn commits(&self, group: &str) -> Result<Commits> {
        let commits = self.groups.borrow().get(group).cloned();
        if commits.is_none() && self.hides_groups.get() {
            return Err(Error::new(ErrorKind::Permanent, "not authorized"));
        }
        Ok(commits.unwrap_or_default())
    }

    async fn commit(&self, group: &str, commits: &Commits) -> Result<()> {
        if self.active_groups.borrow().contains(group) {
            return Err(Error::new(ErrorKind::GroupActive, "it has members"));
        }
        let mut groups = self.groups.borrow_mut();
        groups.insert(group.into(), commits.clone());
        Ok(())
    }

    async fn access(&self) -> Result<Access> {
        unreachable!("only records and offsets are copied")
    }
}
