//! Tumbling and sliding windows.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{OpenWindows, Results, Windows};
use crate::error::Result;
use crate::state::{Cache, Persist, Store};
use crate::task::{Event, Pass, Setup};
use crate::time::Timers;
use crate::{Aggregate, Key, LateReason, Stored, Time};

#[derive(Serialize, Deserialize)]
struct Window {
    /// Of its timer, so in the order of first events.
    sequence: u64,
    needs_preview: bool,
}

pub(super) struct FixedWindows<K, S> {
    size_ms: i64,
    every_ms: i64,
    offset_ms: i64,
    has_previews: bool,
    /// By end and key.
    states: Cache<(Time, K), Window, S>,
    timers: Timers<K>,
    /// By end and sequence number.
    to_preview: BTreeMap<(Time, u64), K>,
}

impl<K: Key, S: Stored> FixedWindows<K, S> {
    pub(super) fn open(
        setup: &Setup<'_>,
        size_ms: i64,
        every_ms: i64,
        windows: &Windows,
    ) -> Result<Self> {
        let mut open = Self {
            size_ms,
            every_ms,
            offset_ms: windows.offset_ms,
            has_previews: windows.early.is_some(),
            states: Cache::new(setup, 0),
            timers: Timers::new(),
            to_preview: BTreeMap::new(),
        };
        open.states.scan(setup.store, |(end, key), window| {
            if window.needs_preview {
                open.to_preview.insert((end, window.sequence), key.clone());
            }
            open.timers.restore(end, window.sequence, key);
        })?;
        Ok(open)
    }
}

impl<K: Key, V, A: Aggregate<V>> OpenWindows<K, V, A> for FixedWindows<K, A::State> {
    fn add(
        &mut self,
        store: &Store,
        aggregate: &A,
        event: Event<K, V>,
        closed: Time,
    ) -> Result<Option<(Event<K, V>, LateReason)>> {
        let Event {
            key,
            value,
            time,
            origin,
        } = event;
        let since_start = time
            .plus(-self.offset_ms)
            .as_millis()
            .rem_euclid(self.every_ms);
        let mut until_end = self.size_ms - since_start;
        let mut id = (time, key);
        let mut reason = LateReason::WindowClosed;
        // From the window that ends last to the one that ends first.
        while until_end > 0 {
            id.0 = time.plus(until_end);
            if id.0 <= closed {
                return Ok(Some((
                    Event {
                        key: id.1,
                        value,
                        time,
                        origin,
                    },
                    reason,
                )));
            }
            self.states.update(store, &id, |entry| {
                let (window, state) = entry.get_or_insert_with(|| {
                    let sequence = self.timers.add(id.0, id.1.clone());
                    (
                        Window {
                            sequence,
                            needs_preview: false,
                        },
                        aggregate.start(),
                    )
                });
                aggregate.add(state, &value, time);
                if self.has_previews && !std::mem::replace(&mut window.needs_preview, true) {
                    self.to_preview
                        .insert((id.0, window.sequence), id.1.clone());
                }
            })?;
            reason = LateReason::SomeWindowsClosed;
            until_end -= self.every_ms;
        }
        Ok(None)
    }

    fn close(
        &mut self,
        pass: &mut Pass<'_>,
        until: Time,
        results: &mut Results<K, V, A>,
    ) -> Result<()> {
        while let Some((end, sequence, key)) = pass.fire(&mut self.timers, until) {
            self.to_preview.remove(&(end, sequence));
            let id = (end, key);
            if let Some((_, state)) = self.states.replace(pass.store, &id, None)? {
                results.push(pass, id.1, end.plus(-self.size_ms)..end, &state, true)?;
            }
        }
        Ok(())
    }

    fn preview(&mut self, pass: &mut Pass<'_>, results: &mut Results<K, V, A>) -> Result<()> {
        for ((end, _), key) in std::mem::take(&mut self.to_preview) {
            self.states
                .update(pass.store, &(end, key.clone()), |entry| {
                    let Some((window, state)) = entry else {
                        return Ok(());
                    };
                    window.needs_preview = false;
                    results.push(pass, key, end.plus(-self.size_ms)..end, state, false)
                })??;
        }
        Ok(())
    }

    fn cache(&mut self) -> &mut dyn Persist {
        &mut self.states
    }
}
