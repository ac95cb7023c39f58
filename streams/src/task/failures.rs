//! What becomes of an event that fails in a step, or comes too late for it.

use highwater_proto::batch::Header;
use highwater_streams_plan::{headers, topics};

use super::Pass;
use super::chunk::{Arrival, Event};
use super::effects::{Letter, header, shown_key};
use crate::error::{Error, Result, catch_panic};
use crate::topic::key_bytes;
use crate::{BoxError, Key, Late, LateReason, Stored, Value};

impl Pass<'_> {
    /// Remembers the record that has made the step panic. Without one, the app ends.
    pub(super) fn blame(self, cause: String) -> Result<()> {
        let step = &self.step().node.name;
        let Some(arrival) = self.origin.arrival(self.arrivals) else {
            return Err(Error::step(step, cause));
        };
        let place = (arrival.input, arrival.record.offset.0);
        let panics = &mut self.effects.quarantine.panics;
        panics.insert(place, (step.clone(), cause));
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

    /// Sends an event's record to the dead topic. An event that was computed or held has none, and
    /// exists only in the state of the last commit. So the app ends, which keeps that state.
    pub(super) fn fail<K: Key, V>(&mut self, event: &Event<K, V>, cause: &str) -> Result<()> {
        let step = &self.step().node.name;
        if let Some(Arrival { input, record, .. }) = event.origin.arrival(self.arrivals) {
            let input = &self.inputs[*input];
            let notes = vec![match self.step().is_deduplicated {
                true => header(headers::DEDUPLICATED, ""),
                false => header(headers::NOT_DEDUPLICATED, ""),
            }];
            return self
                .effects
                .dead(step, input, record, cause, notes, self.now.wall);
        }
        let mut buffer = Vec::new();
        let key = shown_key(key_bytes(&event.key, &mut buffer));
        let cause = format!(
            "{cause}. The event (key {key:?}, time {}) was computed or held back, so it has no \
             record to set aside; it comes again at the next start",
            event.time
        );
        Err(Error::step(step, cause))
    }

    /// Sends a late event to an output, or to the late topic if the program does not read that.
    pub(crate) fn late<K: Key, V: Value + Stored>(
        &mut self,
        output: usize,
        event: Event<K, V>,
        reason: LateReason,
    ) -> Result<()> {
        *self.effects.counts.late.entry(reason).or_default() += 1;
        let watermark = self.before;
        if self.is_read(output) {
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
        let letter = match event.origin.arrival(self.arrivals) {
            Some(Arrival { input, record, .. }) if !self.inputs[*input].is_moved() => {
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

/// JSON, or MessagePack for what JSON cannot hold, such as a map whose keys are pairs.
fn encode_late<V: Stored>(value: &V, notes: &mut Vec<Header>) -> Result<Vec<u8>, BoxError> {
    serde_json::to_vec(value).or_else(|_| {
        notes.push(header(headers::ENCODING, "msgpack"));
        Ok(rmp_serde::to_vec_named(value)?)
    })
}
