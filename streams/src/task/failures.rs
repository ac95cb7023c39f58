//! What becomes of an event that fails in a step, or comes too late for it.

use highwater_proto::batch::Header;
use highwater_streams_plan::{headers, topics};

use super::chunk::{Arrival, Event};
use super::dead_letters::Loss;
use super::effects::{Letter, header, shown_key};
use super::{Occasion, Pass};
use crate::error::{Error, Result, catch_panic};
use crate::topic::key_bytes;
use crate::topology::{PlannedStep, is_table_of_lookup};
use crate::{BoxError, Key, Late, LateReason, Stored, Time, Value};

impl Pass<'_> {
    /// Remembers the record that has made the step panic. Without one, the app ends. It also ends
    /// in the pass of a commit, which cannot roll the task back and must not store half a pass.
    pub(super) fn blame(self, cause: String) -> Result<()> {
        let step = &self.step().node.name;
        let arrival = self.chunk.arrival(self.origin);
        let Some(arrival) = arrival.filter(|_| self.occasion == Occasion::Chunk) else {
            return Err(Error::step(step, cause));
        };
        let place = (arrival.input, arrival.record.offset.0);
        let panic = self.effects.quarantine.panics.entry(place).or_default();
        panic.causes.insert(self.index, cause);
        Ok(())
    }

    /// Whether the operator drops the events of this input that stem from a record, because the
    /// record has caused a panic. See [`is_dropped_at`].
    fn drops(&self, input: usize, arrival: &Arrival) -> bool {
        let mut failed = self.effects.quarantine.failed_steps(arrival);
        failed.any(|failed| is_dropped_at(self.steps, self.index, failed))
            && !is_table_of_lookup(&self.step().node, input)
    }

    /// Drops those of the events that have just arrived at an input of an operator that sorts.
    #[cold]
    pub(super) fn drop_poison<K, V>(&mut self, input: usize, events: &mut Vec<Event<K, V>>) {
        events.retain(|event| {
            let arrival = self.chunk.arrival(event.origin);
            let Some(arrival) = arrival.filter(|it| self.drops(input, it)) else {
                return true;
            };
            self.dropped.push((input, arrival.clone()));
            false
        });
    }

    /// The same for a held event. Returns whether it is dropped.
    #[inline]
    pub(super) fn drops_held(&mut self, input: usize, arrival: &Arrival) -> bool {
        let drops = self.drops(input, arrival);
        if drops {
            self.dropped.push((input, arrival.clone()));
            // A commit must get past this event before the next one can panic.
            self.is_cut_short = true;
        }
        drops
    }

    /// Sends the records of the dropped events to the dead topic.
    pub(super) fn set_dropped_aside(&mut self) -> Result<()> {
        let step = self.index;
        for (input, arrival) in std::mem::take(&mut self.dropped) {
            let loss = Loss::Before { step, input };
            self.effects
                .drop_poison(&self.inputs[arrival.input], &arrival, step, loss)?;
        }
        Ok(())
    }

    /// Calls a user function that changes no state. If it fails, see [`Pass::fail`]. A panic is
    /// caught here only if there is no record that the task could skip instead.
    pub(crate) fn attempt<K: Key, V, T>(
        &mut self,
        event: &Event<K, V>,
        call: impl FnOnce() -> Result<T, String>,
    ) -> Result<Option<T>> {
        self.begin(event.origin);
        let result = if event.origin.has_record() {
            call()
        } else {
            catch_panic(call).flatten()
        };
        match result {
            Ok(value) => Ok(Some(value)),
            Err(cause) => self.fail(event, &cause).map(|()| None),
        }
    }

    /// Sends an event's record to the dead topic. An event that was computed has none, and
    /// exists only in the state of the last commit. So the app ends, which keeps that state.
    pub(super) fn fail<K: Key, V>(&mut self, event: &Event<K, V>, cause: &str) -> Result<()> {
        let step = &self.step().node.name;
        if let Some(arrival) = self.chunk.arrival(event.origin) {
            let input = &self.inputs[arrival.input];
            let loss = Loss::In(self.index);
            return self.effects.dead(step, input, arrival.clone(), loss, cause);
        }
        let mut buffer = Vec::new();
        let key = shown_key(key_bytes(&event.key, &mut buffer));
        let cause = format!(
            "{cause}. The event (key {key:?}, time {}) was computed, so it has no record that \
             could become a dead letter; it comes again at the next start",
            event.time
        );
        Err(Error::step(step, cause))
    }

    /// Sends a late event to an output, or to the late topic if the program does not read that.
    /// `closed` is the time that the event was behind.
    pub(crate) fn late<K: Key, V: Value + Stored>(
        &mut self,
        output: usize,
        mut event: Event<K, V>,
        reason: LateReason,
        closed: Time,
    ) -> Result<()> {
        if self.step().is_repeated && !self.is_read(output) {
            return Ok(());
        }
        *self.effects.counts.late.entry(reason).or_default() += 1;
        let watermark = self.own_watermark(&event).max(closed);
        if self.is_read(output) {
            if self.step().node.retimes {
                event.order = self.order_keys().retimed(&event.order, closed);
            }
            self.put(
                output,
                vec![event.map(|_, value| Late {
                    value,
                    reason,
                    watermark,
                })],
            );
            return Ok(());
        }
        let step = &self.step().node.name;
        let mut notes = vec![
            header(headers::TIME, event.time.as_millis()),
            header(headers::WATERMARK, watermark.as_millis()),
        ];
        let mut buffer = Vec::new();
        let value;
        let letter = match self.chunk.arrival(event.origin) {
            Some(Arrival { input, record }) if !self.inputs[*input].is_moved() => {
                let input = &self.inputs[*input];
                Letter::Read { input, record }
            }
            _ => {
                value = encode_late(&event.value, &mut notes).map_err(|error| {
                    Error::step(step, format!("a late event cannot be kept: {error}"))
                })?;
                Letter::Computed {
                    key: key_bytes(&event.key, &mut buffer),
                    value: &value,
                    time: event.time,
                }
            }
        };
        let topic = topics::late(&self.effects.plan.app);
        self.effects
            .set_aside(&topic, step, letter, reason.as_str(), notes, self.now.wall)
    }
}

/// Whether a record that has made operator `failed` panic is dropped at `step`: at the last
/// operator on its way that sorts, or at its source if there is none. A commit may come while a
/// sorter holds the event, so the operators before that one must keep the record in every run.
pub(super) fn is_dropped_at(steps: &[PlannedStep], step: usize, failed: usize) -> bool {
    if step == failed {
        return true;
    }
    let mut sources = steps[failed].node.inputs.iter().map(|edge| edge.from.node);
    !steps[failed].waits.sorts()
        && sources.any(|source| source >= step && is_dropped_at(steps, step, source))
}

/// JSON, or MessagePack for what JSON cannot hold, such as a map whose keys are pairs.
fn encode_late<V: Stored>(value: &V, notes: &mut Vec<Header>) -> Result<Vec<u8>, BoxError> {
    serde_json::to_vec(value).or_else(|_| {
        notes.push(header(headers::ENCODING, "msgpack"));
        Ok(rmp_serde::to_vec_named(value)?)
    })
}
