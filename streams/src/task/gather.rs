//! Gathers records into a chunk, always from the input whose next event is oldest. That keeps the
//! inputs close to each other, so that few events have to wait in a sorter.
//!
//! A chunk ends after a record that has caused a rollback, so that a commit gets past that record
//! before the next one can panic.

use std::time::Duration;

use super::chunk::Arrival;
use super::dead_letters::Loss;
use super::input::Decoded;
use super::timing::Timing;
use super::{Input, Task};
use crate::Time;
use crate::error::Result;
use crate::time::{Now, order_at};

/// Events older than this are a backlog, in which inputs wait for a slower one.
const BACKLOG_AGE: Duration = Duration::from_mins(5);
/// How far in event time they may be ahead of it.
const ALIGNMENT_SLACK: Duration = Duration::from_secs(1);

impl Task {
    /// Fills the chunk with up to `most` records, and returns how many it consumed.
    pub(crate) fn gather(&mut self, most: usize, now: Now) -> Result<usize> {
        for input in &mut self.inputs {
            if let Timing::Moved(moved) = &mut input.timing {
                moved.forget_silent_strangers(now);
            }
        }
        self.note_releases();
        if let Some(consumed) = self.gather_retries(most, now)? {
            return Ok(consumed);
        }
        let mut consumed = 0;
        let mut has_skipped_poison = false;
        loop {
            self.host.beat();
            // The look at the next records comes first, because it moves the frontiers.
            let next = self.oldest_input(now)?;
            let Some(input) = next.filter(|_| consumed < most && !has_skipped_poison) else {
                return Ok(consumed);
            };
            has_skipped_poison = self.consume(input, now)?;
            consumed += 1;
        }
    }

    /// The input to consume from. `None` if the task has to wait.
    #[inline]
    fn oldest_input(&mut self, now: Now) -> Result<Option<usize>> {
        if let [only] = &mut self.inputs[..]
            && !self.is_paused
        {
            only.peek(now)?;
            return Ok(only.has_head().then_some(0));
        }
        let mut oldest = None;
        for (index, input) in self.inputs.iter_mut().enumerate() {
            if self.is_paused && !input.is_moved() {
                continue;
            }
            input.peek(now)?;
            let turn = match input.head_time() {
                Some(time) if !input.loading.goes_first() => time,
                None if !input.is_awaited() => continue,
                _ => Time::MIN,
            };
            let rank = (
                turn,
                !input.loading.goes_first(),
                input.has_head(),
                input.rank,
                index,
            );
            oldest = Some(oldest.map_or(rank, |oldest| rank.min(oldest)));
        }
        let Some((time, _, true, _, index)) = oldest else {
            return Ok(None);
        };
        Ok((!self.is_ahead(index, time, now)).then_some(index))
    }

    /// Whether an event of a backlog would only wait in an operator's state for a slower input.
    fn is_ahead(&mut self, input: usize, time: Time, now: Now) -> bool {
        let approaches = |other: &mut Input| {
            other.is_approaching(time - ALIGNMENT_SLACK, self.effects.plan.patience, now)
        };
        self.inputs[input].is_aligned
            && !self.is_paused
            && time < now.wall - BACKLOG_AGE
            && self.inputs.iter_mut().any(approaches)
    }

    /// Returns whether the record is one that made an operator panic.
    fn consume(&mut self, index: usize, now: Now) -> Result<bool> {
        let input = &mut self.inputs[index];
        let (record, decoded) = input.pop();
        self.effects.counts.records += u64::from(!input.is_moved());
        let (time, mut order) = match decoded {
            Decoded::Event(time) => (time, order_at(input.position_of(&record, time, now))),
            Decoded::OrderedEvent(time, order) => (time, order),
            Decoded::Unreadable(cause) if !self.effects.plan.tolerance.leaves_failed_out => {
                let arrival = Arrival {
                    input: index,
                    record,
                };
                self.effects
                    .dead("read", input, arrival, Loss::AtSource, &cause)?;
                return Ok(false);
            }
            Decoded::Unreadable(_) | Decoded::Skipped => return Ok(false),
            Decoded::Mark {
                sender,
                mark,
                has_lag,
            } => {
                if let Timing::Moved(moved) = &mut input.timing {
                    moved.observe(sender, mark, has_lag, now);
                }
                return Ok(false);
            }
        };
        input.check_placement(&record)?;
        // Also for a record that panics, or the stream times after it would depend on the program.
        input.observe_event(&record, time, now);
        let arrival = Arrival {
            input: index,
            record,
        };
        let has_panicked = self.effects.quarantine.has_panicked(&arrival);
        if !has_panicked || !self.effects.drops_at_source(input, &arrival)? {
            self.place_straggler(index, &mut order);
            let origin = self.chunk.add(arrival);
            self.inputs[index].source.accept(time, order, origin);
        }
        Ok(has_panicked)
    }
}
