//! The life of a task on its worker: standby, locating, restoring, running.

mod probes;

use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_client::{Assignment, BatchConsumer, BatchEvent, StartOffset};
use highwater_streams_plan::{TaskReport, TaskStatus};

use super::following::{Following, MAX_LAG};
use super::lookup::{self, Ends, Handover, Lookup};
use super::notes::Notes;
use super::pacing::Pacing;
use crate::Time;
use crate::error::Result;
use crate::host::Host;
use crate::runtime::session::Session;
use crate::runtime::stores::Stores;
use crate::runtime::{Until, partition_of};
use crate::state::{Landmark, Store};
use crate::task::{Commit, Opening, Progress, Quarantine, Task, TaskId, Worked};
use crate::time::{Now, Published};

/// How long state is followed without being asked for. The group ends a standby some time before it
/// hands over the task.
const LINGER: Duration = Duration::from_secs(30);

/// The state log is read in every phase but the last, and the inputs only in the last.
enum Phase {
    Standby,
    Locating(Lookup<Handover>),
    Restoring { end: u64 },
    Running(Box<Task>),
}

pub(super) struct Slot {
    session: Arc<Session>,
    id: TaskId,
    state_topic: Option<Arc<str>>,
    pub(super) store: Store,
    /// The store takes no more changes for the moment, so the task waits.
    pub(super) is_congested: bool,
    pub(super) is_wanted_as_standby: bool,
    phase: Phase,
    following: Following,
    committed: Vec<Progress>,
    needed_at: Duration,
    /// The high watermarks of the partitions that are being read. Empty while unknown.
    ends: Vec<u64>,
    /// The last known high watermarks of the inputs, from which the lag is computed.
    input_ends: Vec<u64>,
    probe: Option<Lookup<Ends>>,
    /// Asks for the ends of the inputs during a restore. A leader that is away must not delay the
    /// answers about the state log.
    input_probe: Option<Lookup<Ends>>,
    next_probe: Duration,
    /// Asks for the inputs that await the end of their load.
    load_probe: Option<Lookup<Vec<u64>>>,
    host: Arc<Host>,
    pacing: Pacing,
    notes: Notes,
}

impl Slot {
    pub(super) async fn new(
        session: &Arc<Session>,
        stores: &Stores,
        host: &Arc<Host>,
        id: TaskId,
        consumer: &mut BatchConsumer,
    ) -> Result<Self> {
        let state_topic = session.plan().state_topic(id.stage);
        let store = match &state_topic {
            Some(topic) => stores.store(session.deployment.topics[&**topic].0, id.partition)?,
            None => Store::default(),
        };
        let now = session.instance.now().elapsed;
        let mut slot = Self {
            session: Arc::clone(session),
            id,
            state_topic,
            following: Following::new(store.lag(), now),
            store,
            is_congested: false,
            is_wanted_as_standby: false,
            phase: Phase::Standby,
            committed: Vec::new(),
            needed_at: now,
            ends: Vec::new(),
            input_ends: Vec::new(),
            probe: None,
            input_probe: None,
            next_probe: Duration::ZERO,
            load_probe: None,
            host: Arc::clone(host),
            pacing: Pacing::START,
            notes: Notes::default(),
        };
        slot.stand_by(consumer).await?;
        Ok(slot)
    }

    pub(super) fn running(&mut self) -> Option<(&mut Task, &Store)> {
        match &mut self.phase {
            Phase::Running(task) => Some((task, &self.store)),
            _ => None,
        }
    }

    /// Lets a running task process one chunk.
    pub(super) fn work(&mut self, now: Now) -> Result<Worked> {
        let (Phase::Running(task), false) = (&mut self.phase, self.is_congested) else {
            return Ok(Worked::Nothing);
        };
        let began = Instant::now();
        let worked = task.work(&self.store, self.pacing.chunk_records, now)?;
        if let Worked::Something(records) = worked {
            self.pacing.measured(records, began.elapsed());
        }
        Ok(worked)
    }

    pub(super) fn is_starting(&self) -> bool {
        matches!(self.phase, Phase::Locating(..) | Phase::Restoring { .. })
    }

    pub(super) fn start(&mut self) {
        let handover = lookup::handover(Arc::clone(&self.session), self.id);
        self.phase = Phase::Locating(Lookup::spawn(handover));
    }

    /// Drops the task, and follows its state log.
    pub(super) async fn stand_by(&mut self, consumer: &mut BatchConsumer) -> Result<()> {
        self.enter(Phase::Standby, consumer);
        for marks in self.session.instance.board().output_marks.values_mut() {
            marks.remove(&self.id);
        }
        if let Some(topic) = &self.state_topic {
            let start = match self.store.offset {
                0 => StartOffset::Earliest,
                offset => StartOffset::at(offset),
            };
            consumer
                .add(Assignment {
                    topic: topic.to_string(),
                    partition: self.id.partition,
                    start,
                })
                .await?;
        }
        Ok(())
    }

    /// Opens the task at its last commit. For a running task this is a rollback.
    pub(super) async fn open(&mut self, consumer: &mut BatchConsumer) -> Result<()> {
        let quarantine = self
            .running()
            .map_or_else(Quarantine::default, |(task, _)| task.retire());
        let opening = Opening {
            plan: self.session.plan(),
            id: self.id,
            store: &self.store,
            progress: &self.committed,
            host: &self.host,
            now: self.session.instance.now(),
        };
        let task = Task::open(opening, quarantine)?;
        self.store.set_lag(Duration::ZERO);
        let positions = Vec::from_iter(task.partitions().map(|input| input.position));
        self.enter(Phase::Running(Box::new(task)), consumer);
        self.read_board();
        for (topic, position) in self.topics().iter().zip(positions) {
            consumer
                .add(Assignment {
                    topic: topic.to_string(),
                    partition: self.id.partition,
                    start: StartOffset::at(position),
                })
                .await?;
        }
        Ok(())
    }

    pub(super) fn close(mut self, consumer: &mut BatchConsumer) -> Result<()> {
        self.enter(Phase::Standby, consumer);
        self.session.instance.board().behind.remove(&self.id);
        self.store.write_checkpoint()
    }

    /// Stops reading what the old phase read.
    fn enter(&mut self, phase: Phase, consumer: &mut BatchConsumer) {
        for topic in self.topics() {
            consumer.remove(&topic, self.id.partition);
        }
        // A rollback reads the same partitions, and may come sooner than any answer about them.
        if !matches!(
            (&self.phase, &phase),
            (Phase::Running(_), Phase::Running(_))
        ) {
            (self.ends, self.probe, self.next_probe) = (Vec::new(), None, Duration::ZERO);
        }
        self.phase = phase;
        self.input_probe = None;
        self.load_probe = None;
    }

    fn topics(&self) -> Vec<Arc<str>> {
        match self.phase {
            Phase::Running(_) => self.session.topics_of(self.id),
            _ => Vec::from_iter(self.state_topic.clone()),
        }
    }

    pub(super) fn wants(&self, topic: &str) -> bool {
        let Phase::Running(task) = &self.phase else {
            return !self.is_congested;
        };
        task.partitions()
            .any(|input| *input.topic == *topic && input.wants_more())
    }

    pub(super) fn receive(
        &mut self,
        topic: &str,
        event: BatchEvent,
        consumer: &mut BatchConsumer,
        now: Now,
    ) -> Result<()> {
        if let Phase::Running(task) = &mut self.phase {
            match (
                task.partitions_mut().find(|input| *input.topic == *topic),
                event,
            ) {
                (Some(input), BatchEvent::Batch { bytes, .. }) => input.push(bytes, now)?,
                (Some(input), BatchEvent::AtEnd { offset, .. }) => input.caught_up(offset.0),
                (None, _) => {}
            }
        } else if self.state_topic.as_deref() == Some(topic) {
            match event {
                BatchEvent::Batch { bytes, .. } => {
                    let records = self.store.restore(topic, bytes)?;
                    self.session.instance.board().totals.restored_records += records;
                }
                BatchEvent::AtEnd {
                    offset,
                    has_open_transaction,
                    ..
                } => self.store.reached_end(offset.0, has_open_transaction),
            }
            if self.store.is_stale() {
                let cause = "ends in a record that is no longer there, as after compaction or the \
                             restore of a backup";
                self.rebuild(cause, consumer, now)?;
            }
        }
        Ok(())
    }

    /// Empties the store of a task that does not run, and reads its state log from the start.
    fn rebuild(&mut self, cause: &str, consumer: &mut BatchConsumer, now: Now) -> Result<()> {
        self.following = Following::new(Duration::ZERO, now.elapsed);
        let (Some(topic), partition) = (&self.state_topic, self.id.partition) else {
            return Ok(());
        };
        self.session.instance.warn(
            "stale",
            format_args!(
                "the checkpoint of {topic}/{partition} {cause}. It is rebuilt from the changelog"
            ),
        );
        self.store.clear()?;
        Ok(consumer.seek(topic, partition, StartOffset::Earliest)?)
    }

    /// Moves on to the next phase where it can.
    pub(super) async fn tick(&mut self, consumer: &mut BatchConsumer, now: Now) -> Result<()> {
        if self.running().is_some() {
            self.following.was_complete(now.elapsed);
        } else if self.following.lag(now.elapsed) > MAX_LAG {
            self.rebuild("is many hours behind that log", consumer, now)?;
        }
        if let Phase::Locating(lookup) = &mut self.phase
            && let Some(handover) = lookup.answer()
        {
            let Handover {
                progress,
                state_end,
                input_ends,
            } = handover?;
            self.input_ends = input_ends;
            (self.committed, self.phase) = (progress, Phase::Restoring { end: state_end });
        }
        if matches!(self.phase, Phase::Restoring { end } if self.store.has_reached(end)) {
            self.open(consumer).await?;
        }
        if self.is_wanted_as_standby || !matches!(self.phase, Phase::Standby) {
            self.needed_at = now.elapsed;
        }
        self.store.keep_merging()?;
        self.is_congested = self.store.is_congested();
        if self.is_congested {
            let note = "state changes faster than the disk of the state folder merges it, so tasks \
                        wait. A larger `App::cache_bytes` makes fewer writes";
            self.session.instance.warn("congested", note);
        }
        self.read_board();
        self.probe(now);
        self.probe_loads()?;
        if self.running().is_none() {
            self.following.advance(|end| self.store.has_reached(end));
            self.store.set_lag(self.following.lag(now.elapsed));
        }
        self.report(now);
        Ok(())
    }

    pub(super) fn has_expired(&self, now: Now) -> bool {
        now.elapsed > self.needed_at + LINGER
    }

    /// Shares how far the task has read. Tells it how far the other tasks and the apps that write
    /// its inputs are, and where a bounded run ends.
    fn read_board(&mut self) {
        let Phase::Running(task) = &mut self.phase else {
            return;
        };
        let instance = &self.session.instance;
        let now = instance.now();
        let mut board = instance.board();
        let partition = self.id.partition;
        let drains = instance.until == Until::EndOfInput;
        task.end_at(drains, |topic| {
            board.ends.get(&partition_of(topic, partition)).copied()
        });
        task.set_paused(board.draining.as_ref());
        for input in task.partitions_mut() {
            let logs = board.writers.get(&*input.topic).into_iter().flatten();
            let published =
                logs.map(|(_, log)| log.published_at(partition, input.position, now.elapsed));
            if let Some(published) = published.reduce(Published::lowest) {
                input.writers_reached(published);
            }
            if input.has_ended() {
                board.unread.remove(&partition_of(&input.topic, partition));
            }
        }
        task.note_positions(&mut board.newest);
        task.follow(&board.newest, board.unread.is_empty(), now);
    }

    pub(super) fn report(&self, now: Now) {
        let mut status = TaskStatus {
            stage: self.session.plan().stages[self.id.stage].name.clone(),
            partition: self.id.partition,
            owner: self.session.member_id.clone(),
            reported_at_ms: now.wall.as_millis(),
            state_bytes: self.store.bytes(),
            ..TaskStatus::default()
        };
        let (mut behind, mut notes) = (Some(0), Vec::new());
        if let Phase::Running(task) = &self.phase {
            status.lag = self.lag(task.partitions().map(|input| input.position));
            status.watermark_ms = task.watermark().map(Time::as_millis);
            status.held_by = task.held_by(now);
            notes = self.notes.current(&self.session, self.id, task, now);
        } else {
            behind = self.ends.first().map(|end| self.unrestored_records(*end));
            let mut left = behind.unwrap_or_default();
            if let Phase::Restoring { end } = self.phase {
                left = left.max(self.unrestored_records(end));
                status.lag = self.lag(self.committed.iter().map(|it| it.offset));
            }
            status.restore_records_left = Some(left);
        }
        let mut board = self.session.instance.board();
        board.behind.extend(
            behind
                .filter(|_| self.state_topic.is_some())
                .map(|behind| (self.id, behind)),
        );
        match self.phase {
            Phase::Standby => board.tasks.remove(&self.id),
            _ => board.tasks.insert(self.id, TaskReport { status, notes }),
        };
    }

    /// The records of the inputs from these positions on.
    fn lag(&self, positions: impl Iterator<Item = u64>) -> u64 {
        let losses = &self.session.deployment.losses;
        let partition = self.id.partition;
        let topics = self.session.plan().stages[self.id.stage].topics_of(partition);
        let inputs = topics.zip(positions).zip(&self.input_ends);
        inputs
            .map(|((topic, position), end)| losses.records_in(topic, partition, position, *end))
            .sum()
    }

    /// The records of the changelog before `end` that the store lacks.
    fn unrestored_records(&self, end: u64) -> u64 {
        let losses = &self.session.deployment.losses;
        let topic = self.state_topic.as_deref().unwrap_or_default();
        losses.records_in(topic, self.id.partition, self.store.offset, end)
    }

    /// The task's last commit is durable.
    pub(super) fn committed(&mut self, commit: Commit, last_of_state: Option<Landmark>) {
        self.notes.take(&self.session, self.id, &commit.counts);
        let instance = &self.session.instance;
        let retries = &self.session.plan().stages[self.id.stage].retries;
        let is_retry_topic = |topic: &Arc<str>| retries.iter().any(|it| it.name == *topic);
        commit
            .changes
            .into_iter()
            .for_each(|change| self.store.apply(change));
        if let Some(record) = last_of_state {
            self.store.passed(record);
        }
        for ((topic, progress), committed) in commit.progress.iter().zip(&mut self.committed) {
            let is_trimmed = self.session.plan().is_moved(topic) || is_retry_topic(topic);
            if progress.offset > committed.offset && is_trimmed {
                instance
                    .board()
                    .trimmable
                    .insert(partition_of(topic, self.id.partition), progress.offset);
            }
            *committed = *progress;
        }
        let mut board = instance.board();
        board.count(&self.session.plan().stages[self.id.stage], &commit.counts);
        board.written.extend(commit.written);
        for (output, mark) in commit.watermarks {
            (board.output_marks.entry(output).or_default()).insert(self.id, mark);
        }
    }
}

#[cfg(test)]
mod tests;
