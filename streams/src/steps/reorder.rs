//! Holds events until the watermark has passed them, to handle them by time and then by arrival.

use crate::error::Result;
use crate::state::{Cache, Store};
use crate::task::{Event, Pass, Setup};
use crate::time::Timers;
use crate::{Key, Stored, Time};

pub(super) struct Reorder<K, V> {
    /// By sequence number and key.
    pub(super) events: Cache<(u64, K), Time, V>,
    timers: Timers<K>,
}

impl<K: Key, V: Stored> Reorder<K, V> {
    pub(super) fn open(setup: &Setup<'_>, number: u8) -> Result<Self> {
        let mut held = Self {
            events: Cache::new(setup, number),
            timers: Timers::new(),
        };
        held.events.scan(setup.store, |(sequence, key), time| {
            held.timers.restore(time.plus(1), sequence, key)
        })?;
        Ok(held)
    }

    pub(super) fn push(&mut self, store: &Store, event: Event<K, V>) -> Result<()> {
        let sequence = self.timers.add(event.time.plus(1), event.key.clone());
        self.events
            .replace(
                store,
                &(sequence, event.key),
                Some((event.time, event.value)),
            )
            .map(drop)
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
        let key = (sequence, key);
        let entry = self.events.replace(pass.store, &key, None)?;
        Ok(entry.map(|(time, value)| Event::computed(key.1, value, time)))
    }
}
