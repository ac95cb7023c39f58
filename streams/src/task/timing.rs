//! How far one input has come in time: its watermark, and its turn among the task's inputs.
//!
//! A task reads the input whose next event is oldest, so that a lookup sees its table as of the
//! event. A moved topic may be empty although its senders have old records before them. So each
//! sender also reports its *frontier*: it has read all records older than this, of those that were
//! there when it started. After these it is `Time::MAX`, and events are handled as they arrive.

use std::time::Duration;

use highwater_streams_plan::HoldReason;

use super::{Progress, StateLog};
use crate::error::Result;
use crate::state::Store;
use crate::time::{Bounds, Mark, Now, PartitionTime, Provisional, Senders, Wait, Writers};
use crate::topic::Clock;
use crate::topology::{Plan, PlannedStep, Reading};
use crate::{BoxError, Time};

/// How long a sender that the plan does not have counts after its last mark. It may be a task of a
/// grown input, which this copy plans for sooner, or one of an earlier program, which is gone.
const STRANGER_SILENCE: Duration = Duration::from_secs(15);

pub(super) enum Timing {
    Partition(PartitionTime),
    /// The highest reading of the clock.
    Processing(Time),
    Moved(Moved),
}

pub(super) struct Moved {
    pub(super) senders: Senders,
    /// The number of senders in the plan, and until when further ones count.
    planned: usize,
    strangers_until: Option<Duration>,
    /// By sender. Empty unless a lookup depends on the order of this input.
    frontiers: Vec<Time>,
    /// The lowest of them.
    frontier: Time,
    has_new_marks: bool,
    has_new_provisionals: bool,
    has_new_frontiers: bool,
}

impl Timing {
    pub(super) fn open(
        plan: &Plan,
        (step, reading): (&PlannedStep, &Reading),
        store: &Store,
        progress: Progress,
        now: Now,
    ) -> Result<Self> {
        let topic = &reading.topic;
        if let Some(sender) = plan.sender_of(reading) {
            let senders = plan.stages[sender].tasks;
            let mut frontiers = Vec::new();
            if step.needs.is_ordered() {
                frontiers = load(store, "frontiers", &topic.name)?;
                frontiers.resize(senders as usize, Time::MIN);
            }
            let planned = senders as usize;
            let mut senders = Senders::new(load(store, "watermarks", &topic.name)?, senders);
            let stored: Vec<Provisional> = load(store, "provisional", &topic.name)?;
            let own = (0..).zip(stored).filter(|(_, it)| it.run == plan.run);
            senders.pass_ahead(own.map(|(sender, it)| (sender, it.watermark)));
            return Ok(Self::Moved(Moved {
                senders,
                planned,
                strangers_until: None,
                frontier: lowest(&frontiers),
                frontiers,
                has_new_marks: false,
                has_new_provisionals: false,
                has_new_frontiers: false,
            }));
        }
        if topic.clock == Clock::Processing {
            return Ok(Self::Processing(progress.task_watermark));
        }
        let writers = match plan.writers.contains_key(&*topic.name) {
            false => Writers::None,
            true if topic.is_timed_by_value => Writers::Limit(Time::MIN),
            true => Writers::Decide(Time::MIN),
        };
        let time = PartitionTime::new(topic.time(), progress.known, writers, now);
        Ok(Self::Partition(time))
    }

    #[inline]
    pub(super) fn bounds(&self, now: Now) -> Bounds {
        match self {
            Self::Partition(time) => time.bounds(now),
            Self::Processing(clock) => Bounds::of(*clock, false),
            Self::Moved(moved) => moved.senders.bounds(),
        }
    }

    /// Events older than this will not come from the senders of a moved topic.
    #[inline]
    pub(super) fn frontier_of_senders(&self) -> Time {
        match self {
            Self::Moved(moved) => moved.frontier,
            _ => Time::MAX,
        }
    }

    /// The time that the input has reached, to keep the others near it.
    pub(super) fn reached(&self) -> Time {
        match self {
            Self::Partition(time) => time.newest,
            Self::Processing(_) => Time::MAX,
            Self::Moved(moved) => moved.senders.bounds().hold,
        }
    }

    pub(super) fn hold_reason(&self, task: Bounds, now: Now) -> HoldReason {
        match self {
            Self::Partition(time) => time.hold_reason(now),
            Self::Processing(_) => HoldReason::Oldest,
            Self::Moved(moved) => moved.senders.hold_reason(task),
        }
    }

    pub(super) fn wait(&self, now: Now) -> Option<Wait> {
        match self {
            Self::Partition(time) => time.wait(now),
            _ => None,
        }
    }
}

impl Moved {
    /// `provisional` is the sender's [`Provisional`] watermark, if it has one in this run.
    pub(super) fn observe(
        &mut self,
        sender: u16,
        (mark, provisional): (Mark, Option<Time>),
        frontier: Time,
        now: Now,
    ) {
        if usize::from(sender) >= self.planned {
            self.strangers_until = Some(now.elapsed + STRANGER_SILENCE);
        }
        self.has_new_marks |= self.senders.observe(sender, mark, provisional);
        self.has_new_provisionals |= provisional.is_some();
        if !self.frontiers.is_empty() {
            let index = usize::from(sender);
            let count = self.frontiers.len().max(index + 1);
            self.frontiers.resize(count, Time::MIN);
            self.has_new_frontiers |= self.frontiers[index] != frontier;
            self.frontiers[index] = frontier;
            self.frontier = lowest(&self.frontiers);
        }
    }

    pub(super) fn forget_silent_strangers(&mut self, now: Now) {
        if self
            .strangers_until
            .take_if(|until| *until <= now.elapsed)
            .is_some()
        {
            self.senders.truncate(self.planned);
            self.frontiers.truncate(self.planned);
            self.frontier = lowest(&self.frontiers);
        }
    }

    /// Stores what the senders have reported, which may be too much for an offset's metadata.
    pub(super) fn flush(
        &mut self,
        topic: &str,
        run: u64,
        log: &mut StateLog,
    ) -> Result<(), BoxError> {
        if std::mem::take(&mut self.has_new_marks) {
            let marks = postcard::to_stdvec(&self.senders.marks())?;
            log.write(&key("watermarks", topic), Some(&marks))?;
        }
        // A task opens again within a run after a panic, and a finished sender repeats nothing.
        if std::mem::take(&mut self.has_new_provisionals) {
            let all = self.senders.provisionals();
            let all = Vec::from_iter(all.map(|watermark| Provisional { run, watermark }));
            log.write(
                &key("provisional", topic),
                Some(&postcard::to_stdvec(&all)?),
            )?;
        }
        if std::mem::take(&mut self.has_new_frontiers) {
            let frontiers = postcard::to_stdvec(&self.frontiers)?;
            log.write(&key("frontiers", topic), Some(&frontiers))?;
        }
        Ok(())
    }
}

fn lowest(frontiers: &[Time]) -> Time {
    frontiers.iter().copied().min().unwrap_or(Time::MAX)
}

fn load<T: crate::Stored>(store: &Store, what: &str, topic: &str) -> Result<Vec<T>> {
    let read = store.read(&key(what, topic), |bytes| Ok(postcard::from_bytes(bytes)?))?;
    Ok(read.unwrap_or_default())
}

/// No step has an empty name, so no cache uses this key.
fn key(what: &str, topic: &str) -> Vec<u8> {
    format!("/{what}/{topic}").into_bytes()
}
