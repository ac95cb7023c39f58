//! The two bounds that an edge of the topology carries.
//!
//! One bound is not enough. A watermark that is too high loses events, so it must be patient. A
//! frontier that is too high only swaps events, and operators wait for it, so it must be quick.

use std::time::Duration;

use highwater_streams_plan::HoldReason;
use serde::{Deserialize, Serialize};

use super::{Position, Time};

/// What is known about the events that are still to come on an edge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Mark {
    /// No event with a lower own watermark is to come.
    pub(crate) watermark: Time,
    /// No event with a lower position is to come.
    pub(crate) frontier: Position,
}

impl Mark {
    /// Nothing is known.
    pub(crate) const START: Self = Self {
        watermark: Time::MIN,
        frontier: Position::MIN,
    };
    /// No event will ever come, as from a partition that does not exist.
    pub(crate) const END: Self = Self {
        watermark: Time::MAX,
        frontier: Position::MAX,
    };

    /// The lower of each bound.
    pub(crate) fn lowest(self, other: Self) -> Self {
        Self {
            watermark: self.watermark.min(other.watermark),
            frontier: self.frontier.min(other.frontier),
        }
    }

    /// The higher of each bound.
    pub(crate) fn highest(self, other: Self) -> Self {
        Self {
            watermark: self.watermark.max(other.watermark),
            frontier: self.frontier.max(other.frontier),
        }
    }
}

/// The frontier that a watermark implies. The timers up to the watermark are below it.
pub(crate) fn frontier_at(watermark: Time, disorder: Duration) -> Position {
    match watermark {
        Time::MIN => Position::MIN,
        _ => Position::start_of((watermark + disorder).as_millis(), Position::FIRST_TOPIC),
    }
}

/// The marks of the tasks that write to one partition of a repartition topic.
pub(crate) struct Senders {
    marks: Vec<Mark>,
    /// Whether each sender had unprocessed input when it sent its last mark.
    has_lag: Vec<bool>,
}

impl Senders {
    pub(crate) fn new(marks: Vec<Mark>, count: usize) -> Self {
        let mut senders = Self {
            marks,
            has_lag: Vec::new(),
        };
        senders.resize(count);
        senders
    }

    pub(crate) fn resize(&mut self, count: usize) {
        self.marks.resize(count, Mark::START);
        self.has_lag.resize(count, false);
    }

    /// Returns whether the sender's mark has changed. A sender may be new to this task, because an
    /// input topic has grown.
    ///
    /// A watermark never falls. A frontier may: a task that restarts has to confirm again that its
    /// input is quiet.
    pub(crate) fn observe(&mut self, sender: u16, mut mark: Mark, has_lag: bool) -> bool {
        let index = usize::from(sender);
        self.resize(self.marks.len().max(index + 1));
        mark.watermark = mark.watermark.max(self.marks[index].watermark);
        self.has_lag[index] = has_lag;
        std::mem::replace(&mut self.marks[index], mark) != mark
    }

    pub(crate) fn marks(&self) -> &[Mark] {
        &self.marks
    }

    pub(crate) fn lowest(&self) -> Mark {
        self.marks.iter().copied().fold(Mark::END, Mark::lowest)
    }

    /// How far the slowest sender with unprocessed input has come. `None` if none has any.
    pub(crate) fn slowest_with_lag(&self) -> Option<Time> {
        let senders = self.marks.iter().zip(&self.has_lag);
        senders
            .filter(|(_, has_lag)| **has_lag)
            .map(|(mark, _)| Time::from_millis(mark.frontier.time_ms).max(mark.watermark))
            .min()
    }

    pub(crate) fn hold_reason(&self) -> HoldReason {
        let slowest = (0..).zip(&self.marks).min_by_key(|(_, it)| it.watermark);
        HoldReason::Upstream {
            task: slowest.map_or(0, |(task, _)| task),
        }
    }
}
