//! Holds events until the watermark has passed them, to handle them by time and then by arrival.

use std::time::Duration;

use super::{LATE, RESULTS};
use crate::error::Result;
use crate::metadata::{Carried, StoredCarried};
use crate::state::{Cache, Persist};
use crate::task::{Event, Origin, Pass, Setup, Step};
use crate::time::Timers;
use crate::topology::{Edge, Node};
use crate::{Key, LateReason, Stored, Time, Value};

/// Events that a step keeps for a while, by sequence number and key.
pub(super) struct Held<K, M, V> {
    pub(super) events: Cache<(u64, K), M, V>,
    /// The places and headers of those that have any.
    carried: Cache<(u64, K), (), StoredCarried>,
}

impl<K: Key, M: Stored, V: Stored> Held<K, M, V> {
    /// The numbers are those of its two caches.
    pub(super) fn new(setup: &Setup<'_>, events: u8, carried: u8) -> Self {
        Self {
            events: Cache::paired(setup, events),
            carried: Cache::paired(setup, carried),
        }
    }

    pub(super) fn insert(
        &mut self,
        pass: &Pass<'_>,
        id: &(u64, K),
        entry: (M, V),
        origin: Origin,
    ) -> Result<()> {
        if let Some(carried) = pass.carried(origin).into_stored() {
            self.carried.replace(pass.store, id, Some(((), carried)))?;
        }
        self.events.replace(pass.store, id, Some(entry)).map(drop)
    }

    /// With an origin that has the event's place and headers.
    pub(super) fn remove(
        &mut self,
        pass: &mut Pass<'_>,
        id: &(u64, K),
    ) -> Result<Option<(M, V, Origin)>> {
        let mut origin = Origin::NONE;
        if self.carried.get(pass.store, id)?.is_some()
            && let Some((_, carried)) = self.carried.replace(pass.store, id, None)?
        {
            origin = pass.carry(origin, Carried::from_stored(carried));
        }
        let entry = self.events.replace(pass.store, id, None)?;
        Ok(entry.map(|(meta, value)| (meta, value, origin)))
    }

    pub(super) fn caches(&mut self) -> [&mut dyn Persist; 2] {
        [&mut self.events, &mut self.carried]
    }
}

pub(super) struct Reorder<K, V> {
    held: Held<K, Time, V>,
    timers: Timers<K>,
}

impl<K: Key, V: Stored> Reorder<K, V> {
    /// The numbers are those of its two caches.
    pub(super) fn open(setup: &Setup<'_>, events: u8, carried: u8) -> Result<Self> {
        let (held, mut timers) = (Held::new(setup, events, carried), Timers::new());
        held.events
            .scan(setup.store, |(sequence, key), time: Time| {
                timers.restore(time.plus(1), sequence, key)
            })?;
        Ok(Self { held, timers })
    }

    pub(super) fn push(&mut self, pass: &Pass<'_>, event: Event<K, V>) -> Result<()> {
        let sequence = self.timers.add(event.time.plus(1), event.key.clone());
        let (id, entry) = ((sequence, event.key), (event.time, event.value));
        self.held.insert(pass, &id, entry, event.origin)
    }

    /// The time of the oldest event, or the end of time.
    pub(super) fn oldest(&self) -> Time {
        self.timers.last_quiet()
    }

    /// The oldest event, if it is older than `watermark`.
    pub(super) fn pop(
        &mut self,
        pass: &mut Pass<'_>,
        watermark: Time,
    ) -> Result<Option<Event<K, V>>> {
        let Some((_, sequence, key)) = pass.fire(&mut self.timers, watermark) else {
            return Ok(None);
        };
        let id = (sequence, key);
        let entry = self.held.remove(pass, &id)?;
        Ok(entry.map(|(time, value, origin)| Event {
            key: id.1,
            value,
            time,
            origin,
        }))
    }

    pub(super) fn caches(&mut self) -> [&mut dyn Persist; 2] {
        self.held.caches()
    }
}

/// A step that passes events on in the order of their times.
pub(crate) fn node<K: Key, V: Value + Stored>(input: Edge) -> Node {
    let open = |setup: &Setup<'_>| Reorder::<K, V>::open(setup, 0, 1);
    Node::step("sort_by_time", vec![input], open).timed()
}

impl<K: Key, V: Value + Stored> Step for Reorder<K, V> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let passed = pass.closed(Duration::ZERO);
        for event in pass.take::<K, V>(0) {
            if event.time < passed {
                pass.late(LATE, event, LateReason::WindowClosed)?;
            } else {
                self.push(pass, event)?;
            }
        }
        let mut out = Vec::new();
        while let Some(event) = self.pop(pass, pass.watermark)? {
            out.push(event);
        }
        pass.put(RESULTS, out);
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        self.held.caches().into()
    }
}
