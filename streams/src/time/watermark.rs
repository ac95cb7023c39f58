//! What each input says about the watermark: the time before which every event has arrived.

use std::time::Duration;

use highwater_streams_plan::HoldReason;
use serde::{Deserialize, Serialize};

use super::{Now, Time};

/// An idle mark that is older than this when it is read says nothing about the present.
const STALE_AFTER: Duration = Duration::from_secs(1);

/// The limits that one or more inputs set to a watermark.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    /// The lowest watermark of the inputs that are not idle.
    pub(crate) hold: Time,
    /// The highest watermark of any input.
    pub(crate) reach: Time,
    /// How far the idle tasks of earlier stages let the watermark rise. See [`Senders`].
    pub(crate) limit: Time,
}

impl Bounds {
    pub(crate) const NONE: Self = Self {
        hold: Time::MAX,
        reach: Time::MIN,
        limit: Time::MAX,
    };

    pub(crate) fn of(watermark: Time, is_idle: bool) -> Self {
        Self {
            hold: if is_idle { Time::MAX } else { watermark },
            reach: watermark,
            limit: Time::MAX,
        }
    }

    pub(crate) fn and(self, other: Self) -> Self {
        Self {
            hold: self.hold.min(other.hold),
            reach: self.reach.max(other.reach),
            limit: self.limit.min(other.limit),
        }
    }

    pub(crate) fn watermark(self) -> Time {
        self.unlimited().min(self.limit)
    }

    /// The watermark if all idle tasks of earlier stages are still idle.
    pub(crate) fn unlimited(self) -> Time {
        self.hold.min(self.reach)
    }

    /// The time at which these bounds hold a task, which has them among others.
    pub(crate) fn hold_on(self, task: Self) -> Time {
        if self.limit < task.unlimited() {
            self.limit
        } else {
            self.hold
        }
    }

    pub(crate) fn is_idle(self) -> bool {
        self.hold == Time::MAX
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

/// How far a task of a bounded run has come beyond its [`Mark`], since it waits for no input that
/// has ended. That holds only in this run: in the next, those inputs go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Provisional {
    pub(crate) run: u64,
    /// `Time::MAX` if the task has finished.
    pub(crate) watermark: Time,
}

/// The watermarks of the tasks that write to one partition of a moved topic.
///
/// An idle sender may be killed or hang while records pile up in its input. So it repeats its mark,
/// and each one lets the watermark rise only as far as the other inputs have come by then.
pub(crate) struct Senders {
    senders: Vec<Sender>,
    bounds: Bounds,
    lasting_bounds: Bounds,
}

#[derive(Clone, Copy)]
struct Sender {
    mark: Mark,
    /// That of its last [`Provisional`] in this run, or else `Time::MIN`.
    provisional: Time,
    /// The watermark that its idle marks have allowed.
    allowed: Time,
    /// A mark has arrived since [`Senders::await_marks`].
    has_reported: bool,
}

impl Sender {
    fn new(mark: Mark) -> Self {
        Self {
            mark,
            provisional: Time::MIN,
            allowed: Time::MIN,
            has_reported: false,
        }
    }

    fn bounds(&self) -> Bounds {
        match self.provisional {
            Time::MAX => Bounds::of(self.mark.watermark, true),
            provisional if provisional > self.mark.watermark => Bounds::of(provisional, false),
            _ => self.lasting_bounds(),
        }
    }

    fn lasting_bounds(&self) -> Bounds {
        let mut bounds = Bounds::of(self.mark.watermark, self.mark.is_idle);
        if self.mark.is_idle && self.provisional < Time::MAX {
            bounds.limit = self.allowed.max(self.mark.watermark);
        }
        bounds
    }
}

impl Senders {
    pub(crate) fn new(mut marks: Vec<Mark>, senders: u32) -> Self {
        marks.resize(senders as usize, Mark::START);
        let mut senders = Self {
            senders: marks.into_iter().map(Sender::new).collect(),
            bounds: Bounds::NONE,
            lasting_bounds: Bounds::NONE,
        };
        senders.combine();
        senders
    }

    fn combine(&mut self) {
        let all = |of: fn(&Sender) -> Bounds| {
            let each = self.senders.iter().map(of);
            each.fold(Bounds::NONE, Bounds::and)
        };
        (self.bounds, self.lasting_bounds) = (all(Sender::bounds), all(Sender::lasting_bounds));
    }

    /// Returns whether the sender's mark has changed. A sender may be new to this task, because an
    /// input topic has grown. `provisional` is its watermark in this run, if it has another there.
    pub(crate) fn observe(
        &mut self,
        sender: u16,
        mut mark: Mark,
        provisional: Option<Time>,
    ) -> bool {
        let index = usize::from(sender);
        let count = self.senders.len().max(index + 1);
        self.senders.resize(count, Sender::new(Mark::START));
        let sender = &mut self.senders[index];
        mark.watermark = mark.watermark.max(sender.mark.watermark);
        sender.has_reported = true;
        sender.provisional = sender.provisional.max(provisional.unwrap_or(Time::MIN));
        let old = std::mem::replace(&mut sender.mark, mark);
        self.combine();
        old != mark
    }

    /// Takes the stored provisional watermarks of this run, each with the index of its sender.
    pub(crate) fn pass_ahead(&mut self, watermarks: impl IntoIterator<Item = (usize, Time)>) {
        for (index, watermark) in watermarks {
            if let Some(sender) = self.senders.get_mut(index) {
                sender.provisional = watermark.max(sender.provisional);
            }
        }
        self.combine();
    }

    /// By sender.
    pub(crate) fn provisionals(&self) -> impl Iterator<Item = Time> {
        self.senders.iter().map(|sender| sender.provisional)
    }

    /// Forgets all senders but the first `count`.
    pub(crate) fn truncate(&mut self, count: usize) {
        self.senders.truncate(count);
        self.combine();
    }

    /// Lets the watermark rise to `watermark`, after an idle mark from `sent_at` was observed.
    pub(crate) fn allow(&mut self, sender: u16, mut watermark: Time, sent_at: Time, now: Now) {
        if sent_at + STALE_AFTER < now.wall {
            watermark = watermark.min(sent_at - STALE_AFTER);
        }
        let allowed = &mut self.senders[usize::from(sender)].allowed;
        *allowed = watermark.max(*allowed);
        self.combine();
    }

    pub(crate) fn have_all_reported(&self) -> bool {
        self.senders.iter().all(|sender| sender.has_reported)
    }

    pub(crate) fn await_marks(&mut self) {
        for sender in &mut self.senders {
            sender.has_reported = false;
        }
    }

    pub(crate) fn marks(&self) -> Vec<Mark> {
        self.senders.iter().map(|sender| sender.mark).collect()
    }

    pub(crate) fn bounds(&self) -> Bounds {
        self.bounds
    }

    /// The bounds without what is [`Provisional`].
    pub(crate) fn lasting_bounds(&self) -> Bounds {
        self.lasting_bounds
    }

    pub(crate) fn hold_reason(&self, task: Bounds) -> HoldReason {
        let holds = self
            .senders
            .iter()
            .map(|sender| sender.bounds().hold_on(task));
        let holding = (0..).zip(holds).filter(|(_, hold)| *hold < Time::MAX);
        let slowest = holding.min_by_key(|(_, hold)| *hold);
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
    fn an_idle_mark_that_was_delayed_does_not_cover_the_delay() {
        let mut senders = Senders::new(Vec::new(), 1);
        senders.observe(
            0,
            Mark {
                is_idle: true,
                ..Mark::START
            },
            None,
        );
        senders.allow(0, second(9).wall, second(3).wall, second(9));
        assert_eq!(senders.bounds().limit, second(2).wall);
        senders.allow(0, second(9).wall, second(9).wall, second(9));
        assert_eq!(senders.bounds().limit, second(9).wall);
    }
}
