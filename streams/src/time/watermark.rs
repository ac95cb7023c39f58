//! What each input says about the watermark: the time before which every event has arrived.

use std::time::Duration;

use highwater_streams_plan::HoldReason;
use serde::{Deserialize, Serialize};

use super::{Now, Time};

/// How long a partition must have had nothing to read before it is quiet.
const QUIET_AFTER: Duration = Duration::from_secs(1);
/// How long a leader's confirmation that there is nothing to read stays valid.
const CONFIRMATION_LASTS: Duration = Duration::from_secs(3);
/// How long producers get to deliver what they buffered while a leader was away.
const RECOVERY: Duration = Duration::from_secs(3);
/// A partition is live if its newest event was less than this behind the clock when it was read.
const LIVE_WITHIN: Duration = Duration::from_mins(1);
/// Events further ahead of the clock do not move the watermark.
const MAX_AHEAD: Duration = Duration::from_hours(1);

/// The limits that one or more inputs set to a watermark.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    /// The lowest watermark of the inputs that are not idle.
    pub(crate) hold: Time,
    /// The highest watermark of any input.
    pub(crate) reach: Time,
}

impl Bounds {
    pub(crate) const NONE: Self = Self {
        hold: Time::MAX,
        reach: Time::MIN,
    };

    fn of(watermark: Time, is_idle: bool) -> Self {
        Self {
            hold: if is_idle { Time::MAX } else { watermark },
            reach: watermark,
        }
    }

    pub(crate) fn and(self, other: Self) -> Self {
        Self {
            hold: self.hold.min(other.hold),
            reach: self.reach.max(other.reach),
        }
    }

    pub(crate) fn watermark(self) -> Time {
        self.hold.min(self.reach)
    }

    pub(crate) fn is_idle(self) -> bool {
        self.hold == Time::MAX
    }
}

/// The watermark of one partition of an input topic.
///
/// A quiet partition follows the clock if it is live, and is idle otherwise. Only a confirmation
/// from its leader makes it quiet, so time stops while the brokers cannot be reached.
pub(crate) struct PartitionTime {
    pub(crate) watermark: Time,
    pub(crate) is_live: bool,
    disorder: Duration,
    active_at: Duration,
    recovered_at: Duration,
    quiet_at: Option<Now>,
}

impl PartitionTime {
    pub(crate) fn new(watermark: Time, is_live: bool, disorder: Duration, now: Now) -> Self {
        Self {
            watermark,
            is_live,
            disorder,
            active_at: now.elapsed,
            recovered_at: Duration::ZERO,
            quiet_at: None,
        }
    }

    pub(crate) fn records_arrived(&mut self, now: Now) {
        self.active_at = now.elapsed;
        self.quiet_at = None;
    }

    pub(crate) fn observe(&mut self, time: Time, now: Now) {
        let watermark = time - self.disorder;
        if watermark > self.watermark && time <= now.wall + MAX_AHEAD {
            self.watermark = watermark;
            self.is_live = time > now.wall - LIVE_WITHIN;
        }
    }

    /// The leader may have been away until now. That time was no silence of the producers.
    pub(crate) fn leader_was_away(&mut self, now: Now) {
        self.recovered_at = now.elapsed + RECOVERY;
        self.quiet_at = None;
    }

    /// The leader, asked at `asked`, had nothing that is not processed.
    pub(crate) fn confirm_end(&mut self, asked: Now) {
        if asked.elapsed >= self.recovered_at.max(self.active_at + QUIET_AFTER) {
            self.quiet_at = Some(asked);
        }
    }

    fn quiet(&self, now: Now) -> Option<Now> {
        self.quiet_at
            .filter(|at| now.elapsed <= at.elapsed + CONFIRMATION_LASTS)
    }

    pub(crate) fn bounds(&self, now: Now) -> Bounds {
        match self.quiet(now) {
            Some(at) if self.is_live => Bounds::of(
                self.watermark.max(at.wall - self.disorder - QUIET_AFTER),
                false,
            ),
            quiet => Bounds::of(self.watermark, quiet.is_some()),
        }
    }

    pub(crate) fn hold_reason(&self, now: Now) -> HoldReason {
        match self.quiet(now) {
            Some(_) if !self.is_live => HoldReason::NoRecentEvents,
            None if now.elapsed > self.active_at + CONFIRMATION_LASTS => HoldReason::Unconfirmed,
            _ => HoldReason::Oldest,
        }
    }
}

/// A task's watermark, as it travels through a moved topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Mark {
    pub(crate) watermark: Time,
    pub(crate) is_idle: bool,
}

impl Mark {
    pub(crate) const START: Self = Self {
        watermark: Time::MIN,
        is_idle: false,
    };
}

/// The watermarks of the tasks that write to one partition of a moved topic.
pub(crate) struct Senders {
    marks: Vec<Mark>,
    bounds: Bounds,
}

impl Senders {
    pub(crate) fn new(mut marks: Vec<Mark>, senders: u32) -> Self {
        marks.resize(senders as usize, Mark::START);
        Self {
            bounds: Self::combine(&marks),
            marks,
        }
    }

    fn combine(marks: &[Mark]) -> Bounds {
        let each = marks
            .iter()
            .map(|mark| Bounds::of(mark.watermark, mark.is_idle));
        each.fold(Bounds::NONE, Bounds::and)
    }

    /// A sender may be new to this task, because an input topic has grown.
    pub(crate) fn observe(&mut self, sender: u16, mark: Mark) {
        let sender = usize::from(sender);
        self.marks
            .resize(self.marks.len().max(sender + 1), Mark::START);
        let watermark = self.marks[sender].watermark.max(mark.watermark);
        self.marks[sender] = Mark { watermark, ..mark };
        self.bounds = Self::combine(&self.marks);
    }

    pub(crate) fn marks(&self) -> &[Mark] {
        &self.marks
    }

    pub(crate) fn bounds(&self) -> Bounds {
        self.bounds
    }

    pub(crate) fn hold_reason(&self) -> HoldReason {
        let active = (0..).zip(&self.marks).filter(|(_, mark)| !mark.is_idle);
        let slowest = active.min_by_key(|(_, mark)| mark.watermark);
        slowest.map_or(HoldReason::NoRecentEvents, |(task, _)| {
            HoldReason::Upstream { task }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn second(second: u64) -> Now {
        let elapsed = Duration::from_secs(second);
        Now {
            wall: Time::from_millis(0) + elapsed,
            elapsed,
        }
    }

    #[test]
    fn a_partition_is_quiet_only_while_its_leader_confirms_it() {
        let mut partition = PartitionTime::new(Time::MIN, false, Duration::ZERO, second(0));
        partition.confirm_end(second(0));
        assert!(!partition.bounds(second(2)).is_idle());
        partition.confirm_end(second(2));
        assert!(partition.bounds(second(2)).is_idle());
        assert!(!partition.bounds(second(9)).is_idle());
        assert_eq!(partition.hold_reason(second(9)), HoldReason::Unconfirmed);
    }

    #[test]
    fn an_outage_does_not_count_as_silence() {
        let mut partition = PartitionTime::new(second(0).wall, true, Duration::ZERO, second(0));
        partition.leader_was_away(second(8));
        partition.confirm_end(second(9));
        assert_eq!(partition.bounds(second(9)).watermark(), second(0).wall);
        partition.confirm_end(second(11));
        assert_eq!(partition.bounds(second(11)).watermark(), second(10).wall);
    }

    #[test]
    fn time_follows_the_clock_only_up_to_the_last_confirmation() {
        let mut partition = PartitionTime::new(Time::MIN, false, Duration::ZERO, second(0));
        partition.observe(second(0).wall, second(0));
        partition.confirm_end(second(5));
        assert_eq!(partition.bounds(second(7)).watermark(), second(4).wall);
    }
}
