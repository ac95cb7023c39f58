//! A worker: one thread with its own tasks, consumer and transactions.
//!
//! While one commit is on its way, the tasks work on the next. When that one is full too, they
//! stop, their buffers fill, and the consumer stops fetching.

mod commits;
mod following;
mod lookup;
mod notes;
mod pacing;
mod slot;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::OptionFuture;
use highwater_client::{BatchConsumer, BatchEvent, OffsetReset, TopicPartition};
use tokio::sync::{mpsc, oneshot};
use tokio_util::task::AbortOnDropHandle;

use self::commits::{COMMIT_BYTES, Committed};
use self::slot::Slot;
use super::commit::Committer;
use super::joined;
use super::session::Session;
use super::stores::Stores;
use crate::error::{Error, Result, catch_panic};
use crate::host::Host;
use crate::state::Store;
use crate::task::{Task, TaskId, Worked};
use crate::time::Now;

/// This much committed state in memory triggers an early checkpoint.
const CHECKPOINT_BYTES: usize = 64 << 20;
/// The same for blocks of held events. They are never overwritten, so memory saves a write only for
/// those that are used up within a few commits.
const CHECKPOINT_BLOCK_BYTES: usize = 24 << 20;
const CHECKPOINT_INTERVAL: Duration = Duration::from_mins(1);
const TICK: Duration = Duration::from_millis(50);
const TICK_WHILE_STARTING: Duration = Duration::from_millis(5);
const BATCHES_PER_TURN: usize = 256;
const QUEUED_COMMANDS: usize = 1024;
const BUSY_RATIO_INTERVAL: Duration = Duration::from_secs(1);

pub(super) enum Command {
    Run(TaskId),
    /// Commit and stop the task, then release this partition of it.
    Revoke(TaskId, TopicPartition),
    /// Whether to follow the task's state.
    Standby(TaskId, bool),
}

/// Starts a worker. The future resolves when it has ended and closed its stores.
pub(super) fn spawn(
    session: &Arc<Session>,
    stores: Stores,
    lane: u32,
    host: &Arc<Host>,
) -> (
    mpsc::Sender<Command>,
    impl Future<Output = Result<()>> + use<>,
) {
    let (commands, inbox) = mpsc::channel(QUEUED_COMMANDS);
    let (report, ended) = oneshot::channel();
    let (session, runtime) = (Arc::clone(session), tokio::runtime::Handle::current());
    let host = Arc::clone(host);
    let thread = std::thread::Builder::new()
        .name(format!("highwater-app-{lane}"))
        .spawn(move || {
            let work = async {
                Worker::new(&session, stores, lane, host)
                    .await?
                    .run(inbox)
                    .await
            };
            let result = catch_panic(|| runtime.block_on(session.abort.run_until_cancelled(work)));
            drop(report.send(result));
        });
    let ended = async move {
        let failed = |cause| Error::Invalid(format!("a worker thread failed: {cause}"));
        thread.map_err(|error| failed(error.to_string()))?;
        ended
            .await
            .expect("the thread catches panics")
            .map_err(failed)?
            .unwrap_or(Ok(()))
    };
    (commands, ended)
}

/// The slots of a worker, which can also be found by the partitions that they read.
struct Slots {
    by_task: BTreeMap<TaskId, Slot>,
    stage_of_topic: BTreeMap<Arc<str>, usize>,
}

impl Slots {
    fn task_of(&self, topic: &str, partition: u32) -> TaskId {
        TaskId {
            stage: self.stage_of_topic[topic],
            partition,
        }
    }

    fn wants(&self, topic: &str, partition: u32) -> bool {
        self.by_task
            .get(&self.task_of(topic, partition))
            .is_none_or(|slot| slot.wants(topic))
    }

    fn has_finished(&mut self, stage: usize) -> bool {
        let of_stage = self.by_task.iter_mut().filter(|(id, _)| id.stage == stage);
        of_stage
            .filter_map(|(_, slot)| slot.running())
            .all(|(task, _)| task.is_finished())
    }

    fn tasks(&mut self) -> impl Iterator<Item = &mut Task> {
        self.by_task
            .values_mut()
            .filter_map(|slot| Some(slot.running()?.0))
    }
}

struct Worker {
    session: Arc<Session>,
    stores: Stores,
    lane: u32,
    host: Arc<Host>,
    consumer: BatchConsumer,
    slots: Slots,
    /// Made for the first commit, and lent to the one that is on its way.
    committer: Option<Committer>,
    in_flight: Option<AbortOnDropHandle<Result<Committed>>>,
    /// The task that has had the last chunk.
    last_worked: Option<TaskId>,
    next_commit: Duration,
    next_announcement: Duration,
    next_checkpoint: Duration,
    next_tick: Duration,
    /// The time spent waiting since `measured_at`.
    waited: Duration,
    measured_at: Duration,
}

impl Worker {
    async fn new(
        session: &Arc<Session>,
        stores: Stores,
        lane: u32,
        host: Arc<Host>,
    ) -> Result<Self> {
        let (plan, now) = (session.plan(), session.instance.now().elapsed);
        let mut stage_of_topic = BTreeMap::new();
        for (index, stage) in plan.stages.iter().enumerate() {
            let topics = stage.topics_of(0).cloned().chain(plan.state_topic(index));
            stage_of_topic.extend(topics.map(|topic| (topic, index)));
        }
        let consumer = session
            .instance
            .client
            .consumer()
            .offset_reset(OffsetReset::Fail);
        Ok(Self {
            session: Arc::clone(session),
            stores,
            lane,
            host,
            consumer: consumer.build_batches().await?,
            slots: Slots {
                by_task: BTreeMap::new(),
                stage_of_topic,
            },
            committer: None,
            in_flight: None,
            last_worked: None,
            next_commit: now,
            next_announcement: now,
            next_checkpoint: now + CHECKPOINT_INTERVAL,
            next_tick: now,
            waited: Duration::ZERO,
            measured_at: now,
        })
    }

    fn now(&self) -> Now {
        self.session.instance.now()
    }

    async fn run(mut self, mut inbox: mpsc::Receiver<Command>) -> Result<()> {
        while !self.session.finish.is_cancelled() {
            self.tick().await?;
            let mut has_work = !self.is_full() && self.work().await?;
            if self.in_flight.is_none()
                && (self.now().elapsed >= self.next_commit || self.is_full())
            {
                self.begin_commit()?;
                has_work = true;
            }
            self.wait(&mut inbox, has_work).await?;
        }
        self.commit_now().await?;
        let now = self.now();
        self.slots.by_task.values_mut().try_for_each(|slot| {
            slot.report(now);
            slot.store.write_checkpoint()
        })
    }

    /// Handles the next thing that happens. With `has_work` it does not wait for one.
    async fn wait(&mut self, inbox: &mut mpsc::Receiver<Command>, has_work: bool) -> Result<()> {
        let began = self.now().elapsed;
        let until = if self.in_flight.is_some() {
            self.next_tick
        } else {
            self.next_tick.min(self.next_commit)
        };
        // Lets the session abort a worker that always has something to do.
        tokio::task::yield_now().await;
        let (mut command, mut committed, mut event) = (None, None, None);
        let wants = |topic: &str, partition| self.slots.wants(topic, partition);
        tokio::select! {
            biased;
            Some(next) = inbox.recv() => command = Some(next),
            Some(ended) = OptionFuture::from(self.in_flight.as_mut()) => committed = Some(ended),
            next = self.consumer.recv_batch_of(wants) => event = Some(next?),
            () = std::future::ready(()), if has_work => {}
            () = self.host.job_finished.notified() => {}
            () = tokio::time::sleep(until.saturating_sub(began)) => {}
        }
        self.waited += self.now().elapsed - began;
        match (command, committed, event) {
            (Some(command), ..) => self.obey(command).await,
            (_, Some(ended), _) => joined(ended).map(|committed| self.end_commit(committed)),
            (.., Some(event)) => self.receive(event),
            _ => Ok(()),
        }
    }

    async fn obey(&mut self, command: Command) -> Result<()> {
        match command {
            Command::Run(id) => self.slot(id).await?.start(),
            Command::Standby(id, is_wanted) => {
                self.slot(id).await?.is_wanted_as_standby = is_wanted
            }
            Command::Revoke(id, partition) => {
                if self
                    .slots
                    .by_task
                    .get_mut(&id)
                    .and_then(Slot::running)
                    .is_some()
                {
                    self.commit_now().await?;
                }
                if let Some(slot) = self.slots.by_task.get_mut(&id) {
                    slot.stand_by(&mut self.consumer).await?;
                }
                self.session.member.release(&[partition]);
            }
        }
        self.next_tick = Duration::ZERO;
        Ok(())
    }

    async fn slot(&mut self, id: TaskId) -> Result<&mut Slot> {
        Ok(match self.slots.by_task.entry(id) {
            Entry::Occupied(slot) => slot.into_mut(),
            Entry::Vacant(free) => {
                let (session, host) = (&self.session, &self.host);
                free.insert(Slot::new(session, &self.stores, host, id, &mut self.consumer).await?)
            }
        })
    }

    /// Hands an event to its slot, and after it those that have arrived too.
    fn receive(&mut self, mut event: BatchEvent) -> Result<()> {
        let (now, mut restored_bytes) = (self.now(), 0);
        for received in 1.. {
            let (BatchEvent::Batch {
                topic, partition, ..
            }
            | BatchEvent::AtEnd {
                topic, partition, ..
            }) = &event;
            let id = self.slots.task_of(topic, *partition);
            if let Some(slot) = self.slots.by_task.get_mut(&id) {
                let before = slot.store.unsaved_bytes();
                slot.receive(&Arc::clone(topic), event, &mut self.consumer, now)?;
                restored_bytes += slot.store.unsaved_bytes().saturating_sub(before);
            }
            // A batch of a state log can have megabytes, and only a tick writes them to the disk.
            if restored_bytes >= COMMIT_BYTES {
                self.next_tick = Duration::ZERO;
                break;
            }
            let next = self
                .consumer
                .recv_batch_of(|topic, partition| self.slots.wants(topic, partition));
            match (received < BATCHES_PER_TURN)
                .then(|| next.now_or_never())
                .flatten()
            {
                Some(next) => event = next?,
                None => break,
            }
        }
        Ok(())
    }

    /// Gives the tasks one chunk each in turn, until they have enough for a commit. Returns whether
    /// any had work.
    async fn work(&mut self) -> Result<bool> {
        let (now, mut has_worked, mut poisoned) = (self.now(), false, Vec::new());
        let mut slots = Vec::from_iter(&mut self.slots.by_task);
        let first = slots.partition_point(|(id, _)| Some(**id) <= self.last_worked);
        slots.rotate_left(first);
        let (mut bytes, mut finishing) = (0, BTreeSet::new());
        for (id, slot) in slots {
            match slot.work(now)? {
                Worked::Nothing => continue,
                Worked::Something(_) => has_worked = true,
                Worked::Poisoned => {
                    poisoned.push(*id);
                    continue;
                }
            }
            self.last_worked = Some(*id);
            if let Some((task, _)) = slot.running() {
                bytes += task.uncommitted_bytes();
                finishing.extend(task.is_finished().then_some(id.stage));
            }
            if bytes >= COMMIT_BYTES {
                break;
            }
        }
        // A bounded run has nothing to wait for once a stage has done its work.
        if (finishing.into_iter()).any(|stage| self.slots.has_finished(stage)) {
            self.next_commit = now.elapsed;
        }
        for id in poisoned {
            self.await_commit().await?;
            if let Some(slot) = self.slots.by_task.get_mut(&id) {
                slot.open(&mut self.consumer).await?;
            }
        }
        Ok(has_worked)
    }

    async fn tick(&mut self) -> Result<()> {
        let now = self.now();
        if now.elapsed < self.next_tick {
            return Ok(());
        }
        // A takeover waits for these commits, whatever their interval.
        if self.session.instance.board().draining.is_some() {
            self.next_commit = now.elapsed;
        }
        let slots = &mut self.slots.by_task;
        for slot in slots.values_mut() {
            slot.tick(&mut self.consumer, now).await?;
        }
        for (_, slot) in slots.extract_if(.., |_, slot| slot.has_expired(now)) {
            slot.close(&mut self.consumer)?;
        }
        let is_due = now.elapsed >= self.next_checkpoint;
        let writable = slots
            .values_mut()
            .filter(|slot| is_due || !slot.is_congested);
        let stores = Vec::from_iter(writable.map(|slot| &mut slot.store));
        let unsaved: usize = stores.iter().map(|store| store.unsaved_bytes()).sum();
        let in_blocks: usize = stores.iter().map(|store| store.unsaved_block_bytes()).sum();
        if is_due || unsaved >= CHECKPOINT_BYTES.min(self.session.instance.settings.cache_bytes) {
            stores.into_iter().try_for_each(Store::write_checkpoint)?;
        } else if in_blocks >= CHECKPOINT_BLOCK_BYTES {
            let mut holding = stores.into_iter().filter(|it| it.unsaved_block_bytes() > 0);
            holding.try_for_each(Store::write_checkpoint)?;
        }
        if is_due {
            self.next_checkpoint = now.elapsed + CHECKPOINT_INTERVAL;
        }
        let measured = now.elapsed - self.measured_at;
        if measured >= BUSY_RATIO_INTERVAL {
            let busy = measured
                .saturating_sub(self.waited)
                .div_duration_f64(measured);
            self.session
                .instance
                .board()
                .busy_ratios
                .insert(self.lane, busy);
            (self.waited, self.measured_at) = (Duration::ZERO, now.elapsed);
        }
        self.next_tick = now.elapsed
            + if slots.values().any(Slot::is_starting) {
                TICK_WHILE_STARTING
            } else {
                TICK
            };
        Ok(())
    }
}
