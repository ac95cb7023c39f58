//! Gathers records into a chunk, always from the input whose next event is oldest.
//!
//! A chunk ends before an event that is behind the watermark, so which events are late does not
//! depend on how records were batched. It also ends after a record that has caused a rollback, so
//! that a commit gets past that record before the next one can panic. And it ends where more timers
//! fall due than one pass may fire, since those between two events cannot wait for the next pass.

use std::sync::Arc;
use std::time::Duration;

use super::chunk::{Arrival, Origin};
use super::input::Decoded;
use super::timing::Timing;
use super::{Input, Task};
use crate::Time;
use crate::error::Result;
use crate::time::{Bounds, Now};

/// Events older than this are a backfill, in which inputs wait for a slower one.
const BACKFILL_AGE: Duration = Duration::from_mins(5);
/// How far in event time they may be ahead of it.
const ALIGNMENT_SLACK: Duration = Duration::from_secs(1);

impl Task {
    /// Fills the chunk with up to `most` records, and returns how many it consumed.
    pub(super) fn gather(&mut self, most: usize, now: Now) -> Result<usize> {
        let was_ahead = self.watermark > self.reached;
        let consumed = self.consume_up_to(most, now)?;
        let passes_ends = self.fill.is_none() && self.inputs.iter().any(Input::is_provisional);
        self.reached = match was_ahead || passes_ends {
            true => self.reached.max(self.lasting_bounds(now).watermark()),
            false => self.watermark,
        };
        Ok(consumed)
    }

    fn consume_up_to(&mut self, most: usize, now: Now) -> Result<usize> {
        for input in &mut self.inputs {
            if let Timing::Moved(moved) = &mut input.timing {
                moved.forget_silent_strangers(now);
            }
        }
        let known_to_steps = self.watermark;
        let (mut consumed, mut has_skipped_poison) = (0, false);
        let mut crowded_at = None;
        loop {
            self.host.beat();
            let next = self.oldest_input(now)?;
            let watermark = self.bounds(now).watermark();
            if watermark > self.watermark {
                (self.watermark, self.watermark_rose_at) = (watermark, now.wall);
            }
            let Some((time, input)) = next else {
                return Ok(consumed);
            };
            let steps_go_first = known_to_steps < self.watermark
                && (time < self.watermark
                    || *crowded_at.get_or_insert_with(|| self.crowded_at(known_to_steps))
                        <= self.watermark);
            if steps_go_first || has_skipped_poison || consumed == most {
                return Ok(consumed);
            }
            has_skipped_poison = self.consume(input, now)?;
            consumed += 1;
        }
    }

    /// The watermark at which a step would fire too many timers before the chunk's next event. A
    /// step that is held behind `known_to_steps` has none, since that would end each chunk at once.
    fn crowded_at(&self, known_to_steps: Time) -> Time {
        let (planned, most) = (&self.stage().steps, self.timers_of_a_pass());
        let steps = self.steps.iter();
        let level =
            steps.filter(|it| planned[it.index].is_direct || it.watermark == known_to_steps);
        let times = level.filter_map(|open| open.step.crowded_at(most, open.watermark));
        times.min().unwrap_or(Time::MAX)
    }

    /// The input to consume from, and the time of its record. `None` if the task has to wait.
    #[inline]
    fn oldest_input(&mut self, now: Now) -> Result<Option<(Time, usize)>> {
        if let [only] = &mut self.inputs[..] {
            only.peek(now)?;
            return Ok(only.head_time().map(|time| (time, 0)));
        }
        let mut oldest = None;
        for (index, input) in self.inputs.iter_mut().enumerate() {
            input.peek(now)?;
            // Rows are read ahead to get at older ones behind them. Events are not: the lookup
            // keeps the rows that those still need.
            let turn = match input.head_time() {
                Some(time) if !input.has_rows && !input.goes_first => time,
                _ => input.oldest_to_come(),
            };
            if input.has_head() || turn < Time::MAX {
                let rank = (turn, !input.has_rows, input.has_head(), index);
                oldest = Some(oldest.map_or(rank, |oldest| rank.min(oldest)));
            }
        }
        let next = oldest.and_then(|(.., index)| Some((self.inputs[index].head_time()?, index)));
        Ok(next.filter(|(time, index)| !self.is_ahead(*index, *time, now)))
    }

    /// Whether an event of a backfill would only wait in a step's state for a slower input.
    fn is_ahead(&mut self, input: usize, time: Time, now: Now) -> bool {
        let approaches = |other: &mut Input| {
            other.is_approaching(time - ALIGNMENT_SLACK, self.effects.plan.patience, now)
        };
        self.inputs[input].counts
            && time < now.wall - BACKFILL_AGE
            && self.inputs.iter_mut().any(approaches)
    }

    #[inline]
    pub(super) fn bounds(&self, now: Now) -> Bounds {
        self.bounds_by(|input| input.bounds(now))
    }

    /// Those of [`Task::reached`].
    pub(super) fn lasting_bounds(&self, now: Now) -> Bounds {
        match self.fill {
            Some(_) => self.bounds(now),
            None => self.bounds_by(|input| input.lasting_bounds(now)),
        }
    }

    /// A table can hold time back, but cannot move it beyond the streams that it is joined with.
    #[inline]
    fn bounds_by(&self, of: impl Fn(&Input) -> Bounds) -> Bounds {
        self.inputs.iter().fold(Bounds::NONE, |all, input| {
            let mut bounds = of(input);
            // It goes on after the fill, and its events must then not be late in the new steps.
            if self.fill.is_some() && input.counts && input.has_ended() {
                bounds.hold = bounds.reach.max(self.resumes_at);
            }
            if input.is_table && self.has_timed_stream {
                bounds.reach = Time::MIN;
            }
            all.and(bounds)
        })
    }

    /// The oldest event that is still to look up a table.
    pub(super) fn lookups_from(&self) -> Time {
        let lookups = self.inputs.iter().filter(|input| input.has_lookups);
        let oldest = lookups.map(Input::oldest_to_come).min();
        oldest.unwrap_or(Time::MAX)
    }

    /// Returns whether the record is one that made a step panic.
    fn consume(&mut self, index: usize, now: Now) -> Result<bool> {
        let input = &self.inputs[index];
        let is_early = self.reads_rows_ahead
            && input.has_rows
            && !input.goes_first
            && input.head_time() > Some(self.lookups_from());
        let input = &mut self.inputs[index];
        let (record, decoded) = input.pop();
        let is_first_reading = self.fill.is_none();
        self.effects.counts.records += u64::from(!input.is_moved() && is_first_reading);
        let panics = &self.effects.quarantine.panics;
        if let Some((step, cause)) = panics.get(&(index, record.offset.0)).cloned() {
            self.effects
                .dead(&step, input, &record, &cause, Vec::new(), now.wall)?;
            return Ok(true);
        }
        match decoded {
            Decoded::Unreadable(cause) if is_first_reading => {
                self.effects
                    .dead("read", input, &record, &cause, Vec::new(), now.wall)?
            }
            Decoded::Unreadable(_) | Decoded::Skipped => {}
            Decoded::Mark {
                sender,
                mark,
                frontier,
                provisional,
            } => {
                if let Timing::Moved(moved) = &mut input.timing {
                    let own = provisional.filter(|it| it.run == self.effects.plan.run);
                    moved.observe(sender, (mark, own.map(|it| it.watermark)), frontier, now);
                }
                // An idle mark from the end of another run says nothing of what has come since.
                if mark.is_idle && provisional.is_none() {
                    let watermark = self.lasting_bounds(now).unlimited();
                    if let Timing::Moved(moved) = &mut self.inputs[index].timing {
                        let sent_at = Time::from_millis(record.timestamp_ms);
                        moved.senders.allow(sender, watermark, sent_at, now);
                    }
                }
            }
            Decoded::Event(time) => {
                if input.is_misplaced(&record) {
                    let misplaced = &mut self.effects.counts.misplaced;
                    *misplaced.entry(Arc::clone(&input.topic)).or_default() += 1;
                }
                input.observe_event(&record, time, now);
                let origin = Origin::of_record(self.arrivals.len());
                input.source.accept(time, origin);
                self.has_headers |= !record.headers.is_empty();
                self.arrivals.push(Arrival {
                    input: index,
                    record,
                    watermark: self.watermark,
                    is_early,
                });
            }
        }
        Ok(false)
    }
}
