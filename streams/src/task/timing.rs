//! How far one input has come: what moves its watermark and its frontier.

use std::time::Duration;

use highwater_streams_plan::HoldReason;

use super::{Progress, StateLog};
use crate::error::Result;
use crate::state::Store;
use crate::time::{Mark, Now, PartitionTime, Position, Senders, Wait, Writers};
use crate::topic::Clock;
use crate::topology::{Plan, Reading};
use crate::{BoxError, Time};

/// How long a sender that the plan does not have counts after its last mark. It may be a task of a
/// grown input, which this instance plans for soon, or one of an earlier program, which is gone.
const STRANGER_SILENCE: Duration = Duration::from_secs(15);

pub(super) enum Timing {
    Partition(Box<PartitionTime>),
    /// The highest reading of the clock.
    Processing(Time),
    Moved(Moved),
}

/// A partition of a repartition topic.
pub(super) struct Moved {
    pub(super) senders: Senders,
    /// The number of senders in the plan, and until when further ones count.
    planned: usize,
    strangers_until: Option<Duration>,
    /// How far the slowest sender with a backlog has come.
    slowest_with_lag: Option<Time>,
    has_new_marks: bool,
}

impl Timing {
    pub(super) fn open(
        plan: &Plan,
        reading: &Reading,
        store: &Store,
        progress: Progress,
        now: Now,
    ) -> Result<Self> {
        let topic = &reading.topic;
        if let Some(senders) = plan.senders_of(reading) {
            let planned = senders as usize;
            return Ok(Self::Moved(Moved {
                senders: Senders::new(stored_marks(store, &topic.name)?, planned),
                planned,
                strangers_until: None,
                slowest_with_lag: None,
                has_new_marks: false,
            }));
        }
        if topic.clock == Clock::Processing {
            return Ok(Self::Processing(progress.task_watermark));
        }
        let writers = if !plan.writers.contains_key(&*topic.name) {
            Writers::None
        } else if topic.is_timed_by_value {
            Writers::Limit(Time::MIN)
        } else {
            Writers::Decide(Time::MIN)
        };
        let time = PartitionTime::new(topic.time(), progress.known, writers, now);
        Ok(Self::Partition(Box::new(time)))
    }

    pub(super) fn watermark(&self) -> Time {
        match self {
            Self::Partition(time) => time.watermark(),
            Self::Processing(clock) => *clock,
            Self::Moved(moved) => moved.senders.lowest().watermark,
        }
    }

    /// The time that the input has reached in a backlog, to keep the others near it. A sender
    /// without lag only follows the other inputs, so they must not wait for it.
    pub(super) fn reached(&self) -> Time {
        match self {
            Self::Partition(time) => time.known.stream_time,
            Self::Processing(_) => Time::MAX,
            Self::Moved(moved) => moved.slowest_with_lag.unwrap_or(Time::MAX),
        }
    }

    /// Whether a task that writes this input has a backlog.
    pub(super) fn has_lagging_sender(&self) -> bool {
        matches!(self, Self::Moved(moved) if moved.slowest_with_lag.is_some())
    }

    pub(super) fn hold_reason(&self, now: Now) -> HoldReason {
        match self {
            Self::Partition(time) => time.hold_reason(now),
            Self::Processing(_) => HoldReason::Oldest,
            Self::Moved(moved) => moved.senders.hold_reason(),
        }
    }

    pub(super) fn wait(&self, now: Now) -> Option<Wait> {
        match self {
            Self::Partition(time) if !time.is_following() => time.wait(now),
            _ => None,
        }
    }
}

impl Moved {
    pub(super) fn observe(&mut self, sender: u16, mark: Mark, has_lag: bool, now: Now) {
        if usize::from(sender) >= self.planned {
            self.strangers_until = Some(now.elapsed + STRANGER_SILENCE);
        }
        self.has_new_marks |= self.senders.observe(sender, mark, has_lag);
        self.slowest_with_lag = self.senders.slowest_with_lag();
    }

    pub(super) fn forget_silent_strangers(&mut self, now: Now) {
        if self.strangers_until.is_some_and(|it| it <= now.elapsed) {
            self.strangers_until = None;
            self.senders.resize(self.planned);
            self.slowest_with_lag = self.senders.slowest_with_lag();
        }
    }

    /// Stores what the senders have reported, which may be too much for an offset's metadata.
    pub(super) fn flush(&mut self, topic: &str, log: &mut StateLog) -> Result<(), BoxError> {
        if std::mem::take(&mut self.has_new_marks) {
            let marks = postcard::to_vec(self.senders.marks())?;
            log.write(&key("marks", topic), Some(&marks))?;
        }
        Ok(())
    }
}

/// A plan of version 1 has stored each sender's watermark, and whether the sender was idle.
fn stored_marks(store: &Store, topic: &str) -> Result<Vec<Mark>> {
    if let Some(marks) = load(store, "marks", topic)? {
        return Ok(marks);
    }
    let watermarks: Vec<(Time, bool)> = load(store, "watermarks", topic)?.unwrap_or_default();
    let marks = watermarks.into_iter().map(|(watermark, _)| Mark {
        watermark,
        frontier: Position::MIN,
    });
    Ok(marks.collect())
}

fn load<T: crate::Stored>(store: &Store, what: &str, topic: &str) -> Result<Option<T>> {
    store.read(&key(what, topic), |bytes| Ok(postcard::from_bytes(bytes)?))
}

/// No operator has an empty name, so no cache uses this key.
fn key(what: &str, topic: &str) -> Vec<u8> {
    format!("/{what}/{topic}").into_bytes()
}
