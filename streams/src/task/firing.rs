//! Time in a pass: the timers that a step may fire, and the watermark that it hands on.

use std::time::Duration;

use super::{CHUNK_RECORDS, CHUNK_RESULTS, Event, Origin, Pass, TIMERS_PER_RECORD};
use crate::Time;
use crate::time::{Expiry, Timers};

const COPIES_PER_TIMER: usize = CHUNK_RESULTS / (CHUNK_RECORDS * TIMERS_PER_RECORD);

impl Pass<'_> {
    /// The step has given its results up to this, perhaps when it had a shorter grace period.
    pub(crate) fn closed(&self, grace: Duration) -> Time {
        let handed_on = self.outlets[self.index].watermark;
        self.before.held_back(grace).max(handed_on)
    }

    /// Subtracts a grace period from the watermark of the next steps, and returns the result.
    pub(crate) fn hold_back(&mut self, grace: Duration) -> Time {
        self.reached = self.reached.held_back(grace);
        self.forward = self.watermark.held_back(grace);
        self.forward
    }

    /// Keeps the watermark of the next steps where it is, because older events are held here.
    pub(crate) fn hold(&mut self) {
        self.hold_at(Time::MIN);
    }

    /// Keeps the watermark of the next steps at or below this one.
    pub(crate) fn hold_at(&mut self, watermark: Time) {
        self.forward = self.forward.min(watermark);
        self.holds_from = self.holds_from.min(watermark);
        self.is_idle = false;
    }

    /// Whether a bounded run has a watermark only because it does not wait for inputs that have
    /// ended, while others have not.
    pub(crate) fn is_provisional(&self, watermark: Time) -> bool {
        self.reached < watermark && watermark < Time::MAX
    }

    /// The next key that may have expired, and the time of that. The end of a bounded run expires
    /// no more, because a later run continues.
    pub(crate) fn expire<K>(&mut self, expiry: &mut Expiry<K>) -> Option<(Time, K)> {
        let until = self.watermark.min(self.reached);
        let (due, _, key) = self.fire(&mut expiry.timers, until)?;
        Some((due, key))
    }

    /// The next timer that is due at or before `until`, unless enough have fired for one pass. The
    /// next steps then get a watermark just before it, so it must not emit anything older.
    pub(crate) fn fire<T>(
        &mut self,
        timers: &mut Timers<T>,
        until: Time,
    ) -> Option<(Time, u64, T)> {
        self.fire_or_hold(timers, until, |due| due.plus(-1))
    }

    /// The same for timers by the clock, whose results are as new as the watermark that they meet.
    /// So one that waits holds back only the end of a bounded run.
    pub(crate) fn fire_by_clock<T>(
        &mut self,
        timers: &mut Timers<T>,
        until: Time,
    ) -> Option<(Time, u64, T)> {
        let held = match self.watermark {
            Time::MAX => Time::MIN,
            _ => Time::MAX,
        };
        self.fire_or_hold(timers, until, |_| held)
    }

    fn fire_or_hold<T>(
        &mut self,
        timers: &mut Timers<T>,
        until: Time,
        held: impl FnOnce(Time) -> Time,
    ) -> Option<(Time, u64, T)> {
        self.begin(Origin::NONE);
        let next = timers.next_due();
        if let Some(due) = next.filter(|due| *due <= until) {
            if self.may_fire() {
                return timers.pop(until);
            }
            self.hold_at(held(due));
        }
        self.is_idle &= next.is_none();
        None
    }

    /// Counts a due timer, or work like it. If this refuses it, another pass follows, and the step
    /// must [hold](Pass::hold_at) the watermark at the oldest result that it has yet to give.
    pub(crate) fn may_fire(&mut self) -> bool {
        self.is_cut_short |= self.timers_left == 0 || self.store.read_bytes() >= self.read_limit;
        self.timers_left = self.timers_left.saturating_sub(1);
        !self.is_cut_short
    }

    /// A timer has made results with this many copies of events, so fewer others may fire.
    pub(crate) fn count_copies(&mut self, copies: usize) {
        self.timers_left = self.timers_left.saturating_sub(copies / COPIES_PER_TIMER);
    }

    /// Whether [`Pass::may_fire`] has left something to the next pass.
    pub(crate) fn has_fired_enough(&self) -> bool {
        self.is_cut_short
    }

    /// The step may drop what only older events need, and has perhaps done so when it had a shorter
    /// history. No fill or bounded run takes this past the watermark that the task goes on with.
    pub(crate) fn history_start(&mut self, history: Duration) -> Time {
        let start = self.before.min(self.resumes_at).min(self.reached);
        let known = &mut self.outlets[self.index].history_start;
        *known = start.held_back(history).max(*known);
        *known
    }

    /// The step's watermark just before each of its events. Behind a step that may have held them,
    /// that is the highest which neither the event nor a later one is behind.
    pub(crate) fn watermarks_at<K, V>(&self, events: &[Event<K, V>]) -> Vec<Time> {
        let mut lowest = self.complete_until;
        let mut watermarks = Vec::from_iter(events.iter().rev().map(|event| {
            let arrived = event.origin.arrival(self.arrivals).map(|it| it.watermark);
            if self.step().is_direct {
                return arrived.unwrap_or(self.before);
            }
            lowest = lowest.min(event.time).min(arrived.unwrap_or(Time::MAX));
            lowest.max(self.before)
        }));
        watermarks.reverse();
        watermarks
    }
}
