//! Reads from the cluster what the checker needs, and trims what it is done with.
//!
//! Each record is read after the fault during which it was written, and again before it is trimmed.
//! So the disks hold a fixed number of records, however long the run is.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use highwater_client::{BatchEvent, Client, Error, StartOffset};
use highwater_proto::Offset;
use highwater_proto::batch::{Record, Records};
use highwater_tests::checker::incremental::{
    Checked, Evidence, Offsets, PARTITIONS, Run, Sum, TABLE_PARTITIONS,
};
use tokio::runtime::Runtime;

use super::load::Load;
use super::security::Login;
use super::stage::PATIENCE;
use super::waits::until;

/// Offsets that each partition keeps: some segments, for the faults that damage them.
const KEPT_OFFSETS: u64 = 150_000;
const MAX_BATCH_BYTES: usize = 16 << 20;
const PREFETCHED_BYTES: u32 = 512 << 10;
const TRY_AGAIN_AFTER: Duration = Duration::from_millis(200);

/// See the module.
#[derive(Debug)]
pub(super) struct Audit {
    client: Client,
    runtime: Runtime,
}

impl Audit {
    pub(super) fn new(brokers: &str, admin: &Login) -> Result<Self> {
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime = runtime.worker_threads(1).enable_all().build()?;
        let client = runtime.block_on(admin.connect(brokers))?;
        Ok(Self { client, runtime })
    }

    /// Waits until groups, workers and app have read all that there is now, and has it judged.
    pub(super) fn settle(&self, load: &Load) -> Result<Checked> {
        let mark = load.clients.state().checker.mark();
        let is_recovered = load.clients.state().checker.is_recovered();
        let mut evidence = Evidence {
            committed: self.committed(load)?,
            ends: self.ends(&load.era.topic())?,
            ..Evidence::default()
        };
        let starts: Offsets = std::array::from_fn(|at| load.clients.state().checker.kept(at).end);
        for (at, end) in evidence.ends.into_iter().enumerate() {
            evidence.runs.extend(self.runs(load, at, starts[at]..end)?);
        }
        until(load, || {
            let state = load.clients.state();
            let is_behind = |group: &String| is_below(state.checker.reached(group), evidence.ends);
            let behind = Vec::from_iter(load.groups().filter(is_behind));
            ensure!(behind.is_empty(), "{behind:?} do not read on");
            Ok(())
        })?;
        if !is_recovered {
            self.until_worked_off(load)?;
            evidence.table = self.table(load)?;
            evidence.sums = self.sums(load, evidence.ends)?;
        }
        let checked = load.clients.state().checker.settle(&mark, &evidence);
        load.expect_no_violation()?;
        for at in (0..PARTITIONS).filter(|_| !is_recovered) {
            let committed = evidence.committed.values().map(|offsets| offsets[at]);
            let unwanted = evidence.ends[at].saturating_sub(KEPT_OFFSETS);
            self.trim(load, at, committed.fold(unwanted.min(starts[at]), u64::min))?;
            let kept = load.clients.state().checker.jobs_kept();
            self.trim_topic(&load.era.jobs(), at, kept[at])?;
        }
        Ok(checked)
    }

    /// Reads all settled records of a partition again.
    pub(super) fn read_again(&self, load: &Load, partition: usize) -> Result<()> {
        let kept = load.clients.state().checker.kept(partition);
        self.compare(load, partition, kept)
    }

    /// Waits until each group has committed all that is settled.
    pub(super) fn until_committed(&self, load: &Load) -> Result<()> {
        let ends = std::array::from_fn(|at| load.clients.state().checker.kept(at).end);
        until(load, || {
            let mut committed = self.committed(load)?;
            committed.retain(|_, offsets| is_below(*offsets, ends));
            ensure!(committed.is_empty(), "{committed:?} stay below {ends:?}");
            Ok(())
        })
    }

    /// Waits until workers have accepted all jobs that there are now, and a further one in each
    /// partition. A job that is skipped ends the run here.
    fn until_worked_off(&self, load: &Load) -> Result<()> {
        let ends = self.ends(&load.era.jobs())?.map(|end| end + 1);
        until(load, || {
            let reached = load.clients.state().checker.jobs_reached();
            ensure!(
                !is_below(reached, ends),
                "no worker accepts the jobs at {reached:?}, below {ends:?}"
            );
            Ok(())
        })
    }

    fn compare(&self, load: &Load, partition: usize, offsets: Range<u64>) -> Result<()> {
        let runs = self.runs(load, partition, offsets.clone())?;
        (load.clients.state().checker).read_again(partition, offsets, &runs);
        load.expect_no_violation()
    }

    fn trim(&self, load: &Load, partition: usize, before: u64) -> Result<()> {
        let start = load.clients.state().checker.kept(partition).start;
        if before > start {
            self.compare(load, partition, start..before)?;
            self.trim_topic(&load.era.topic(), partition, before)?;
            load.clients.state().checker.trim(partition, before);
        }
        Ok(())
    }

    fn trim_topic(&self, topic: &str, partition: usize, before: u64) -> Result<()> {
        let (admin, number) = (self.client.admin(), u32::try_from(partition)?);
        self.insist(|| admin.trim_partition(topic, number, Some(Offset(before))))?;
        Ok(())
    }

    fn ends(&self, topic: &str) -> Result<Offsets> {
        let (admin, mut ends) = (self.client.admin(), [0; _]);
        for (partition, end) in (0..).zip(&mut ends) {
            *end = self.insist(|| admin.high_watermark(topic, partition))?.0;
        }
        Ok(ends)
    }

    fn committed(&self, load: &Load) -> Result<BTreeMap<String, Offsets>> {
        let admin = self.client.admin();
        let of_group = |group: String| {
            let (id, mut offsets) = (load.era.name(&group), [0; _]);
            for (at, offset) in self.insist(|| admin.committed_offsets(&id))? {
                offsets[at.partition as usize] = offset.0;
            }
            Ok((group, offsets))
        };
        load.groups().map(of_group).collect()
    }

    /// The committed records at these offsets.
    fn runs(&self, load: &Load, partition: usize, offsets: Range<u64>) -> Result<Vec<Run>> {
        let mut runs = Vec::<Run>::new();
        let is_done = |position, _| position >= offsets.end;
        let (topic, number) = (load.era.topic(), u32::try_from(partition)?);
        self.read(&topic, number, offsets.start, is_done, |record| {
            if record.offset.0 >= offsets.end {
                return Ok(ControlFlow::Break(()));
            }
            let value = record.value.as_deref().unwrap_or_default();
            let run = Run::parse(partition, record.offset.0, 1, value);
            let run = run.with_context(|| format!("no writer sends {record:?}"))?;
            if !runs.last_mut().is_some_and(|last| last.join(&run)) {
                runs.push(run);
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(runs)
    }

    /// Reads on to the present end: a cleaning may remove a value for one that is written later.
    fn table(&self, load: &Load) -> Result<BTreeMap<String, u64>> {
        let (admin, topic, mut values) = (self.client.admin(), load.era.table(), BTreeMap::new());
        for partition in 0..u32::try_from(TABLE_PARTITIONS)? {
            let end = self.insist(|| admin.high_watermark(&topic, partition))?.0;
            let is_done = |position, is_at_end| is_at_end && position >= end;
            self.read(&topic, partition, 0, is_done, |record| {
                let key = str::from_utf8(record.key.as_deref().unwrap_or_default())?;
                match record.value.as_deref().map(str::from_utf8) {
                    Some(value) => values.insert(key.to_owned(), value?.parse()?),
                    None => values.remove(key),
                };
                Ok(ControlFlow::Continue(()))
            })?;
        }
        Ok(values)
    }

    /// The app's new results, until it has got to the ends.
    fn sums(&self, load: &Load, ends: Offsets) -> Result<Vec<(usize, Sum)>> {
        let (mut sums, mut reached) = (Vec::new(), [0; _]);
        let from = load.clients.state().sums_read;
        let never = |_, _| false;
        let read = self.read(&load.era.sums(), 0, from, never, |record| {
            let partition: usize = serde_json::from_slice(&record.key.unwrap_or_default())?;
            let [offset, count, total] = serde_json::from_slice(&record.value.unwrap_or_default())?;
            let sum = Sum {
                offset,
                count,
                total,
            };
            *reached.get_mut(partition).context("no such partition")? = offset + 1;
            sums.push((partition, sum));
            load.clients.state().sums_read = record.offset.0 + 1;
            Ok(match is_below(reached, ends) {
                true => ControlFlow::Continue(()),
                false => ControlFlow::Break(()),
            })
        });
        load.expect_no_violation()?;
        read.with_context(|| format!("the app is at {reached:?} of {ends:?}"))?;
        Ok(sums)
    }

    /// Visits committed records. `is_done` is given the position, and whether that is the end.
    fn read(
        &self,
        topic: &str,
        partition: u32,
        from: u64,
        is_done: impl Fn(u64, bool) -> bool,
        mut visit: impl FnMut(Record) -> Result<ControlFlow<()>>,
    ) -> Result<()> {
        let mut position = (from, false);
        let reading = async {
            let consumer = self.client.consumer();
            let consumer = consumer.partition_buffer_bytes(PREFETCHED_BYTES);
            let consumer = consumer.assign(topic, partition, StartOffset::Offset(Offset(from)));
            let mut consumer = consumer.build_batches().await?;
            while !is_done(position.0, position.1) {
                position = match consumer.recv_batch().await? {
                    BatchEvent::Batch { from, bytes, .. } => {
                        let mut records = Records::open(bytes, MAX_BATCH_BYTES)?;
                        for record in &mut records {
                            let record = record?;
                            if record.offset >= from && visit(record)?.is_break() {
                                return Ok(());
                            }
                        }
                        (records.header().next_offset().0, false)
                    }
                    BatchEvent::AtEnd { offset, .. } => (offset.0, true),
                };
            }
            anyhow::Ok(())
        };
        let read = (self.runtime).block_on(async { tokio::time::timeout(PATIENCE, reading).await });
        let read = read.map_err(anyhow::Error::from).flatten();
        read.with_context(|| format!("reading {topic}-{partition} at offset {}", position.0))
    }

    /// Repeats a call while that may help.
    fn insist<T, F: Future<Output = Result<T, Error>>>(&self, call: impl Fn() -> F) -> Result<T> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            match self.runtime.block_on(call()) {
                Err(error) if error.is_retriable() && Instant::now() < deadline => {
                    std::thread::sleep(TRY_AGAIN_AFTER);
                }
                answer => return Ok(answer?),
            }
        }
    }
}

fn is_below(offsets: Offsets, ends: Offsets) -> bool {
    offsets.iter().zip(ends).any(|(offset, end)| *offset < end)
}
