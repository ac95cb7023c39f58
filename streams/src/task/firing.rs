//! Time in a pass: which events are late, which timers may fire, and the bounds that an operator
//! hands on.

use std::time::Duration;

use super::{CHUNK_RECORDS, CHUNK_RESULTS, Event, Origin, Pass, TIMERS_PER_RECORD};
use crate::Time;
use crate::error::{Error, Result};
use crate::time::{Mark, Position, Timers};

const COPIES_PER_TIMER: usize = CHUNK_RESULTS / (CHUNK_RECORDS * TIMERS_PER_RECORD);

impl Pass<'_> {
    /// The watermark of the operator's inputs, as far as it has taken their events.
    pub(crate) fn watermark(&self) -> Time {
        self.mark.watermark
    }

    /// Whether `run_to_end` has given the operator all its input, so that all its timers fire.
    pub(crate) fn is_draining(&self) -> bool {
        self.is_draining
    }

    /// The operator has given its results up to this time in earlier passes.
    pub(crate) fn closed(&self) -> Time {
        self.outlets[self.index].closed
    }

    /// The event's stream time less the disorder. An event that the clock has decided has none.
    #[inline]
    pub(crate) fn own_watermark<K, V>(&self, event: &Event<K, V>) -> Time {
        if event.order.position.by_clock {
            return Time::MIN;
        }
        event.stream_time() - self.step().disorder
    }

    /// The time before which results are closed to an event: its own watermark less the grace
    /// period. If the operator has closed more than that, the event is a straggler.
    #[inline]
    pub(crate) fn closed_to<K, V>(&mut self, event: &Event<K, V>, grace: Duration) -> Result<Time> {
        let own = self.own_watermark(event) - grace;
        let closed = self.closed().max(self.outlets[self.index].ended_earlier);
        if own < closed && event.time < closed {
            self.check_not_ended(event, own)?;
            self.count_straggler();
        }
        Ok(own.max(closed))
    }

    /// Refuses an event that is on time, but whose result an earlier `run_to_end` has given. A
    /// retried one is merely late, or a replay could keep the app from running.
    pub(crate) fn check_not_ended<K, V>(
        &self,
        event: &Event<K, V>,
        own_watermark: Time,
    ) -> Result<()> {
        let time = event.time;
        let ended_at = self.outlets[self.index].ended_earlier;
        let is_allowed = self.effects.plan.tolerance.allows_late_after_end;
        if is_allowed || !(own_watermark..ended_at).contains(&time) || self.is_retried(event.origin)
        {
            return Ok(());
        }
        Err(Error::Closed {
            operator: self.step().node.name.clone(),
            time,
            closed_until: ended_at,
        })
    }

    pub(crate) fn count_straggler(&mut self) {
        self.effects.counts.stragglers += 1;
    }

    /// Subtracts a grace period from the watermark of the next operators. Returns the time up to
    /// which results are due.
    pub(crate) fn close_until(&mut self, grace: Duration) -> Time {
        let until = self.mark.watermark.held_back(grace);
        self.mark.watermark = until;
        let outlet = &mut self.outlets[self.index];
        outlet.closed = outlet.closed.max(until);
        if self.is_draining {
            self.note_result(until);
            return Time::MAX;
        }
        until
    }

    /// The operator has given a result that no event before `time` may change.
    pub(crate) fn note_result(&mut self, time: Time) {
        if self.is_draining && time < Time::MAX {
            let outlet = &mut self.outlets[self.index];
            outlet.ended = outlet.ended.max(time);
        }
    }

    /// Keeps both bounds of the next operators where they are, because this one has more to give.
    pub(crate) fn hold(&mut self) {
        self.hold_at(Mark::START);
    }

    /// Keeps the bounds of the next operators at or below these.
    pub(crate) fn hold_at(&mut self, mark: Mark) {
        self.mark = self.mark.lowest(mark);
        self.is_draining = false;
    }

    /// A timer that waits for the watermark will give a result at this position.
    pub(crate) fn hold_frontier_at(&mut self, position: Position) {
        self.mark.frontier = self.mark.frontier.min(position);
    }

    /// The next timer that is due at or before `until`, unless enough have fired for one pass. The
    /// next operators then get a watermark just before it, so it must not emit anything older.
    pub(crate) fn fire<T>(
        &mut self,
        timers: &mut Timers<T>,
        until: Time,
    ) -> Option<(Time, u64, T)> {
        self.begin(Origin::NONE);
        let due = timers.next_due().filter(|due| *due <= until)?;
        if !self.may_fire() {
            self.hold_at(Mark {
                watermark: due.plus(-1),
                ..Mark::END
            });
            return None;
        }
        self.note_result(due);
        timers.pop(until)
    }

    /// The same for timers by the clock. Their results are as new as the watermark that they meet,
    /// so one that has to wait holds no bound back.
    pub(crate) fn fire_by_clock<T>(
        &mut self,
        timers: &mut Timers<T>,
        until: Time,
    ) -> Option<(Time, u64, T)> {
        self.begin(Origin::NONE);
        timers.next_due().filter(|due| *due <= until)?;
        if !self.may_fire() {
            self.hold_at(Mark::END);
            return None;
        }
        timers.pop(until)
    }

    /// Counts a due timer, or work like it. If this refuses, another pass follows, and the operator
    /// must [hold](Pass::hold_at) the bounds at the oldest result that it has yet to give.
    pub(crate) fn may_fire(&mut self) -> bool {
        self.is_cut_short |= self.timers_left == 0 || self.store.read_bytes() >= self.read_limit;
        self.timers_left = self.timers_left.saturating_sub(1);
        !self.is_cut_short
    }

    /// The same for an event that a sorter releases.
    #[inline]
    pub(super) fn may_release(&mut self) -> bool {
        self.is_cut_short |= self.events_left == 0 || self.store.read_bytes() >= self.read_limit;
        self.events_left = self.events_left.saturating_sub(1);
        !self.is_cut_short
    }

    /// A timer has made results with this many copies of events, so fewer others may fire.
    pub(crate) fn count_copies(&mut self, copies: usize) {
        self.timers_left = self.timers_left.saturating_sub(copies / COPIES_PER_TIMER);
        self.events_left = self.events_left.saturating_sub(copies / COPIES_PER_TIMER);
    }

    /// Whether something that was due is left to the next pass.
    pub(crate) fn has_fired_enough(&self) -> bool {
        self.is_cut_short
    }

    /// The operator may drop what only events before this time need, and has perhaps done so when
    /// it had a shorter history.
    pub(crate) fn history_start(&mut self, history: Duration) -> Time {
        let outlet = &mut self.outlets[self.index];
        outlet.history_start = outlet.history_start.max(outlet.closed.held_back(history));
        outlet.history_start
    }

    /// Hands the bounds to the next operators.
    pub(super) fn finish(self, took: Duration) {
        self.effects.counts.ran(self.index, self.taken, took);
        let outlet = &mut self.outlets[self.index];
        let mut mark = self.mark;
        outlet.is_drained = self.is_draining && !self.is_cut_short;
        let step = &self.steps[self.index];
        if step.node.retimes {
            let mut reached = mark.watermark;
            if outlet.is_drained {
                // It has given its results up to the input's newest time, so later timers that are
                // due before that fire as usual, and not as if the input had ended.
                reached = reached + step.disorder;
            }
            mark.frontier = Position::start_of(reached.as_millis(), Position::RESULT);
        }
        outlet.mark = outlet.mark.highest(mark);
        outlet.closed = outlet.closed.max(mark.watermark);
    }
}
