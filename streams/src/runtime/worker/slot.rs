//! The life of a task on its worker: standby, locating, restoring, running.

use std::sync::Arc;
use std::time::Duration;

use highwater_client::{Assignment, BatchConsumer, BatchEvent, StartOffset};
use highwater_streams_plan::TaskStatus;

use super::lookup::{self, Ends, Handover, Lookup};
use crate::error::Result;
use crate::runtime::session::Session;
use crate::runtime::stores::Stores;
use crate::runtime::{Until, partition_of};
use crate::state::Store;
use crate::task::{Commit, Input, Progress, Quarantine, Task, TaskId};
use crate::time::Now;

/// How often leaders are asked for their ends where a watermark depends on it, and otherwise.
const TIME_PROBE_INTERVAL: Duration = Duration::from_millis(250);
const LAG_PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// The client retries by itself, so an answer that took this long indicates an outage.
const SLOW_PROBE: Duration = Duration::from_secs(1);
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
    pub(super) is_wanted_as_standby: bool,
    phase: Phase,
    committed: Vec<Progress>,
    needed_at: Duration,
    /// The high watermarks of the partitions that are being read. Empty while unknown.
    ends: Vec<u64>,
    /// The last known high watermarks of the inputs, from which the lag is computed.
    input_ends: Vec<u64>,
    probe: Option<Lookup<Ends>>,
    next_probe: Duration,
}

impl Slot {
    pub(super) async fn new(
        session: &Arc<Session>,
        stores: &Stores,
        id: TaskId,
        consumer: &mut BatchConsumer,
    ) -> Result<Self> {
        let state_topic = session.plan().state_topic(id.stage);
        let store = match &state_topic {
            Some(topic) => stores.store(session.deployment.topics[&**topic].0, id.partition)?,
            None => Store::default(),
        };
        let mut slot = Self {
            session: Arc::clone(session),
            id,
            state_topic,
            store,
            is_wanted_as_standby: false,
            phase: Phase::Standby,
            committed: Vec::new(),
            needed_at: session.instance.now().elapsed,
            ends: Vec::new(),
            input_ends: Vec::new(),
            probe: None,
            next_probe: Duration::ZERO,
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

    pub(super) fn is_starting(&self) -> bool {
        matches!(self.phase, Phase::Locating(_) | Phase::Restoring { .. })
    }

    pub(super) fn start(&mut self) {
        self.phase = Phase::Locating(Lookup::spawn(lookup::handover(
            Arc::clone(&self.session),
            self.id,
        )));
    }

    /// Drops the task, and follows its state log.
    pub(super) async fn stand_by(&mut self, consumer: &mut BatchConsumer) -> Result<()> {
        self.enter(Phase::Standby, consumer);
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
            .map_or_else(Quarantine::default, |(task, _)| task.take_quarantine());
        let now = self.session.instance.now();
        let task = Task::open(
            self.session.plan(),
            self.id,
            &self.store,
            &self.committed,
            quarantine,
            now,
        )?;
        self.enter(Phase::Running(Box::new(task)), consumer);
        self.apply_ends();
        for (topic, progress) in self.topics().iter().zip(&self.committed) {
            consumer
                .add(Assignment {
                    topic: topic.to_string(),
                    partition: self.id.partition,
                    start: StartOffset::at(progress.offset),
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
    }

    fn topics(&self) -> Vec<Arc<str>> {
        match self.phase {
            Phase::Running(_) => self.session.topics_of(self.id),
            _ => Vec::from_iter(self.state_topic.clone()),
        }
    }

    pub(super) fn wants(&self, topic: &str) -> bool {
        let Phase::Running(task) = &self.phase else {
            return true;
        };
        task.inputs
            .iter()
            .any(|input| *input.topic == *topic && input.wants_more())
    }

    pub(super) fn receive(&mut self, topic: &str, event: BatchEvent, now: Now) -> Result<()> {
        if let Phase::Running(task) = &mut self.phase {
            match (
                task.inputs.iter_mut().find(|input| *input.topic == *topic),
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
                BatchEvent::AtEnd { offset, .. } => {
                    self.store.offset = self.store.offset.max(offset.0)
                }
            }
        }
        Ok(())
    }

    /// Moves on to the next phase where it can.
    pub(super) async fn tick(&mut self, consumer: &mut BatchConsumer, now: Now) -> Result<()> {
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
        if matches!(self.phase, Phase::Restoring { end } if self.store.offset >= end) {
            self.open(consumer).await?;
        }
        if self.is_wanted_as_standby || !matches!(self.phase, Phase::Standby) {
            self.needed_at = now.elapsed;
        }
        self.apply_ends();
        self.probe(now);
        self.report(now);
        Ok(())
    }

    pub(super) fn has_expired(&self, now: Now) -> bool {
        now.elapsed > self.needed_at + LINGER
    }

    fn apply_ends(&mut self) {
        let Phase::Running(task) = &mut self.phase else {
            return;
        };
        let board = self.session.instance.board();
        for input in &mut task.inputs {
            if let Some(end) = board
                .ends
                .get(&partition_of(&input.topic, self.id.partition))
            {
                input.end_at(*end);
            }
        }
    }

    fn probe(&mut self, now: Now) {
        let instance = &self.session.instance;
        // In a bounded run the clock must not move time.
        let moves_time = instance.until == Until::Stopped
            && self.session.plan().stages[self.id.stage].time_matters();
        if let Some(answer) = self.probe.as_mut().and_then(Lookup::answer) {
            self.probe = None;
            if let (Phase::Running(_), Ok(ends)) = (&self.phase, &answer) {
                self.input_ends.clone_from(&ends.high_watermarks);
            }
            match answer {
                Ok(ends) if moves_time => self.confirm(ends),
                Ok(ends) => self.ends = ends.high_watermarks,
                Err(error) => {
                    self.ends.clear();
                    instance.warn("brokers", format_args!("{error}. The app waits"));
                }
            }
        }
        if self.probe.is_none() && now.elapsed >= self.next_probe {
            let is_urgent = moves_time
                && self
                    .running()
                    .is_some_and(|(task, _)| !task.inputs.iter().all(Input::is_moved));
            self.next_probe = now.elapsed
                + if is_urgent {
                    TIME_PROBE_INTERVAL
                } else {
                    LAG_PROBE_INTERVAL
                };
            self.probe = Some(Lookup::spawn(lookup::ends(
                Arc::clone(&self.session),
                self.topics(),
                self.id.partition,
            )));
        }
    }

    /// Tells the inputs where their partitions end. Any first answer may follow an outage.
    fn confirm(&mut self, ends: Ends) {
        let was_away =
            self.ends.is_empty() || ends.answered.elapsed > ends.asked.elapsed + SLOW_PROBE;
        if let Phase::Running(task) = &mut self.phase {
            for (input, end) in task.inputs.iter_mut().zip(&ends.high_watermarks) {
                if was_away {
                    input.leader_was_away(ends.answered);
                }
                input.confirm_end(*end, ends.asked);
            }
        }
        self.ends = ends.high_watermarks;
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
        let mut behind = Some(0);
        if let Phase::Running(task) = &self.phase {
            let inputs = task.inputs.iter().zip(&self.input_ends);
            status.lag = inputs
                .map(|(input, end)| end.saturating_sub(input.position))
                .sum();
            status.watermark_ms = task.watermark().map(crate::Time::as_millis);
            status.held_by = task.held_by(now);
        } else {
            behind = self
                .ends
                .first()
                .map(|end| end.saturating_sub(self.store.offset));
            status.restore_records_left = behind.or(Some(0));
        }
        let mut board = self.session.instance.board();
        board.behind.extend(
            behind
                .filter(|_| self.state_topic.is_some())
                .map(|behind| (self.id, behind)),
        );
        match self.phase {
            Phase::Standby => board.tasks.remove(&self.id),
            _ => board.tasks.insert(self.id, status),
        };
    }

    /// The task's last commit is durable.
    pub(super) fn committed(&mut self, commit: Commit, state_offset: Option<u64>) {
        let instance = &self.session.instance;
        commit
            .changes
            .into_iter()
            .for_each(|change| self.store.apply(change));
        self.store.offset = state_offset.unwrap_or(self.store.offset);
        for ((topic, progress), committed) in commit.progress.iter().zip(&mut self.committed) {
            if progress.offset > committed.offset && self.session.plan().is_moved(topic) {
                instance
                    .board()
                    .trimmable
                    .insert(partition_of(topic, self.id.partition), progress.offset);
            }
            *committed = *progress;
        }
        instance.board().count(&commit.counts);
        for (step, (topic, reason)) in commit.counts.set_aside {
            let subject = format!("step `{step}` sends records to {topic}");
            instance.warn(&subject, format_args!("{subject}: {reason:?}"));
        }
    }
}
