//! Tumbling, sliding and calendar windows.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::calendar::Periods;
use super::{OpenWindows, Results, Windows};
use crate::error::Result;
use crate::state::{Cache, Persist};
use crate::task::{Event, Pass, Setup};
use crate::time::Timers;
use crate::{Aggregate, Key, LateReason, Stored, Time};

#[derive(Serialize, Deserialize)]
struct Window {
    /// Of its timer, so in the order of first events.
    sequence: u64,
    needs_preview: bool,
}

/// Where windows begin and end.
pub(super) enum Grid {
    Even {
        size_ms: i64,
        every_ms: i64,
        offset_ms: i64,
    },
    Calendar(Periods),
}

impl Grid {
    /// How long after `time` the last of its windows ends, and the distance between their ends.
    #[inline]
    fn ends_after(&mut self, time: Time) -> (i64, i64) {
        match *self {
            Self::Even {
                size_ms,
                every_ms,
                offset_ms,
            } => {
                let since_start = time.plus(-offset_ms).as_millis().rem_euclid(every_ms);
                (size_ms - since_start, every_ms)
            }
            Self::Calendar(ref mut periods) => {
                let until_end = periods.around(time).end.as_millis() - time.as_millis();
                (until_end.max(1), i64::MAX)
            }
        }
    }

    fn window_until(&mut self, end: Time) -> Range<Time> {
        match self {
            Self::Even { size_ms, .. } => end.plus(-*size_ms)..end,
            Self::Calendar(periods) => periods.around(end.plus(-1)).start..end,
        }
    }
}

pub(super) struct FixedWindows<K, S> {
    grid: Grid,
    has_previews: bool,
    /// By end and key.
    states: Cache<(Time, K), Window, S>,
    timers: Timers<K>,
    /// By end and sequence number.
    to_preview: Timers<K>,
}

impl<K: Key, S: Stored> FixedWindows<K, S> {
    pub(super) fn open(setup: &Setup<'_>, grid: Grid, windows: &Windows) -> Result<Self> {
        let mut open = Self {
            grid,
            has_previews: windows.has_previews(),
            states: Cache::paired(setup, 0),
            timers: Timers::new(),
            to_preview: Timers::new(),
        };
        open.states.scan(setup.store, |(end, key), window| {
            if window.needs_preview {
                open.to_preview.restore(end, window.sequence, key.clone());
            }
            open.timers.restore(end, window.sequence, key);
        })?;
        Ok(open)
    }
}

impl<K: Key, V, A: Aggregate<V>> OpenWindows<K, V, A> for FixedWindows<K, A::State> {
    fn add(
        &mut self,
        pass: &mut Pass<'_>,
        event: Event<K, V>,
        closed: Time,
        results: &mut Results<K, V, A>,
    ) -> Result<Option<(Event<K, V>, LateReason)>> {
        let aggregate = &*results.aggregate;
        let Event {
            key,
            value,
            time,
            order,
            origin,
        } = event;
        let (mut until_end, every_ms) = self.grid.ends_after(time);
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
                        order,
                        origin,
                    },
                    reason,
                )));
            }
            self.states.update(pass.store, &id, |entry| {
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
                    self.to_preview.restore(id.0, window.sequence, id.1.clone());
                }
            })?;
            reason = LateReason::SomeWindowsClosed;
            until_end -= every_ms;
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
            if self.has_previews {
                self.to_preview.remove(end, sequence, &key);
            }
            let id = (end, key);
            if let Some((_, state)) = self.states.replace(pass.store, &id, None)? {
                results.push(pass, id.1, self.grid.window_until(end), &state, true)?;
            }
        }
        Ok(())
    }

    fn preview(
        &mut self,
        pass: &mut Pass<'_>,
        until: Time,
        results: &mut Results<K, V, A>,
    ) -> Result<()> {
        while let Some((end, _, key)) = pass.fire(&mut self.to_preview, until) {
            self.states
                .update(pass.store, &(end, key.clone()), |entry| {
                    let Some((window, state)) = entry else {
                        return Ok(());
                    };
                    window.needs_preview = false;
                    results.push(pass, key, self.grid.window_until(end), state, false)
                })??;
        }
        Ok(())
    }

    fn cache(&mut self) -> &mut dyn Persist {
        &mut self.states
    }
}
