//! Session windows.
//!
//! A session's timer is not moved when the session grows. It fires too early and is set again.

use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use super::{OpenWindows, Results, Windows};
use crate::error::Result;
use crate::state::{Cache, Persist};
use crate::task::{Event, Origin, Pass, Setup};
use crate::time::Timers;
use crate::{Aggregate, Key, LateReason, Stored, Time};

#[derive(Serialize, Deserialize)]
struct Span {
    start: Time,
    end: Time,
    /// Of its timer, so in the order of first events.
    sequence: u64,
    needs_preview: bool,
}

/// Most keys have one open session, which then needs no allocation of its own.
type Spans = SmallVec<[Span; 1]>;

pub(super) struct Sessions<K, S> {
    gap_ms: i64,
    has_previews: bool,
    /// The sessions of a key, ascending and disjoint, and their states.
    states: Cache<K, Spans, Vec<S>>,
    timers: Timers<K>,
    /// Each is due by the end of its session, and void unless that needs a preview.
    to_preview: Timers<K>,
    /// The starts that sessions with early results no longer have.
    withdrawn: Vec<Event<K, Time>>,
}

impl<K: Key, S: Stored> Sessions<K, S> {
    pub(super) fn open(setup: &Setup<'_>, gap_ms: i64, windows: &Windows) -> Result<Self> {
        let fits = |spans: &Spans, states: &Vec<S>| spans.len() == states.len();
        let mut open = Self {
            gap_ms,
            has_previews: windows.has_previews(),
            states: Cache::new(setup, 0).checking(fits),
            timers: Timers::new(),
            to_preview: Timers::new(),
            withdrawn: Vec::new(),
        };
        open.states.scan(setup.store, |key, spans| {
            for span in spans {
                open.timers.restore(span.end, span.sequence, key.clone());
                if span.needs_preview {
                    (open.to_preview).restore(span.end, span.sequence, key.clone());
                }
            }
        })?;
        Ok(open)
    }

    /// Closes the sessions of a key that end at or before `until`. Their timers wait for the
    /// watermark of all partitions, but an event must not join a session that is closed to it.
    fn close_key<V, A: Aggregate<V, State = S>>(
        &mut self,
        pass: &mut Pass<'_>,
        key: &K,
        until: Time,
        results: &mut Results<K, V, A>,
    ) -> Result<()> {
        let entry = self.states.get(pass.store, key)?;
        let count = entry.map_or(0, |(spans, _)| spans.partition_point(|it| it.end <= until));
        if count == 0 {
            return Ok(());
        }
        pass.begin(Origin::NONE);
        self.states.update(pass.store, key, |entry| {
            let (spans, states) = entry.get_or_insert_default();
            for (span, state) in spans.drain(..count).zip(states.drain(..count)) {
                results.push(pass, key.clone(), span.start..span.end, &state, true)?;
            }
            entry.take_if(|(spans, _)| spans.is_empty());
            Ok(())
        })?
    }
}

impl<K: Key, V, A: Aggregate<V>> OpenWindows<K, V, A> for Sessions<K, A::State> {
    fn add(
        &mut self,
        pass: &mut Pass<'_>,
        event: Event<K, V>,
        closed: Time,
        results: &mut Results<K, V, A>,
    ) -> Result<Option<(Event<K, V>, LateReason)>> {
        if event.time < closed {
            self.close_key(pass, &event.key, closed, results)?;
            pass.begin(event.origin);
        }
        let store = pass.store;
        let aggregate = &*results.aggregate;
        let (start, end) = (event.time, event.time.plus(self.gap_ms));
        let overlaps = |span: &Span| span.start < end && start < span.end;
        if end <= closed {
            let entry = self.states.get(store, &event.key)?;
            if !entry.is_some_and(|(spans, _)| spans.iter().any(overlaps)) {
                return Ok(Some((event, LateReason::WindowClosed)));
            }
        }
        self.states.update(store, &event.key, |entry| {
            let (spans, states) = entry.get_or_insert_default();
            let place = spans.partition_point(|span| span.end <= start);
            if !spans.get(place).is_some_and(overlaps) {
                let sequence = self.timers.add(end, event.key.clone());
                spans.insert(
                    place,
                    Span {
                        start,
                        end,
                        sequence,
                        needs_preview: false,
                    },
                );
                states.insert(place, aggregate.start());
            }
            aggregate.add(&mut states[place], &event.value, event.time);
            let mut withdraw = |start| {
                let gone = || Event::by_clock(event.key.clone(), start, event.time);
                self.withdrawn.extend(self.has_previews.then(gone));
            };
            if start < spans[place].start {
                withdraw(spans[place].start);
            }
            // A session is at least one gap long, so an event touches at most two.
            if spans.get(place + 1).is_some_and(overlaps) {
                let (later, state) = (spans.remove(place + 1), states.remove(place + 1));
                aggregate.merge(&mut states[place], state);
                withdraw(later.start);
                let span = &mut spans[place];
                (span.end, span.sequence) = (later.end, span.sequence.min(later.sequence));
                span.needs_preview = false;
            }
            let span = &mut spans[place];
            (span.start, span.end) = (span.start.min(start), span.end.max(end));
            if self.has_previews && !std::mem::replace(&mut span.needs_preview, true) {
                (self.to_preview).restore(Time::MIN, span.sequence, event.key.clone());
            }
            None
        })
    }

    fn close(
        &mut self,
        pass: &mut Pass<'_>,
        until: Time,
        results: &mut Results<K, V, A>,
    ) -> Result<()> {
        while let Some((due, sequence, key)) = pass.fire(&mut self.timers, until) {
            let closed = self.states.update(pass.store, &key, |entry| {
                let (spans, states) = entry.as_mut()?;
                let place = spans.iter().position(|span| span.sequence == sequence)?;
                if spans[place].end > due {
                    self.timers.restore(spans[place].end, sequence, key.clone());
                    return None;
                }
                let closed = (spans.remove(place), states.remove(place));
                entry.take_if(|(spans, _)| spans.is_empty());
                Some(closed)
            })?;
            if let Some((span, state)) = closed {
                results.push(pass, key, span.start..span.end, &state, true)?;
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
        while let Some((_, sequence, key)) = pass.fire(&mut self.to_preview, until) {
            self.states.update(pass.store, &key, |entry| {
                let mut sessions = entry
                    .iter_mut()
                    .flat_map(|(spans, states)| spans.iter_mut().zip(states));
                let is_due = |span: &Span| span.sequence == sequence && span.needs_preview;
                let Some((span, state)) = sessions.find(|(span, _)| is_due(span)) else {
                    return Ok(());
                };
                if span.end > until {
                    self.to_preview.restore(span.end, sequence, key.clone());
                    return Ok(());
                }
                span.needs_preview = false;
                results.push(pass, key.clone(), span.start..span.end, state, false)
            })??;
        }
        Ok(())
    }

    fn take_withdrawn(&mut self) -> Vec<Event<K, Time>> {
        std::mem::take(&mut self.withdrawn)
    }

    fn cache(&mut self) -> &mut dyn Persist {
        &mut self.states
    }
}
