//! Keeps the times of a key's rows from falling.
//!
//! A joined row builds on the one before it, also if it stems from an older change of the other
//! side. Whoever lets the newest time win, here or behind a topic, must not drop it.

use crate::error::Result;
use crate::state::{Cache, Persist, Store};
use crate::task::{Event, Setup};
use crate::{Key, Time};

/// The time of each key's last result.
pub(super) struct RowTimes<K>(Cache<K, Time, ()>);

impl<K: Key> RowTimes<K> {
    pub(super) fn new(setup: &Setup<'_>, store: u8) -> Self {
        Self(Cache::new(setup, store))
    }

    /// Gives a result the time of the one before it, if that is newer.
    pub(super) fn raise<V>(&mut self, store: &Store, result: &mut Event<K, V>) -> Result<()> {
        result.time = self.note(store, &result.key, result.time)?;
        Ok(())
    }

    /// Returns the newest time that the key has had, with this one.
    pub(super) fn note(&mut self, store: &Store, key: &K, time: Time) -> Result<Time> {
        match self.last(store, key)? {
            Some(last) if last >= time => Ok(last),
            _ => self.0.replace(store, key, Some((time, ()))).map(|_| time),
        }
    }

    pub(super) fn last(&mut self, store: &Store, key: &K) -> Result<Option<Time>> {
        Ok(self.0.get(store, key)?.map(|(time, ())| *time))
    }

    pub(super) fn forget(&mut self, store: &Store, key: &K) -> Result<()> {
        self.0.replace(store, key, None).map(drop)
    }

    pub(super) fn cache(&mut self) -> &mut dyn Persist {
        &mut self.0
    }
}

/// An input of a join of tables or a `regroup`. With `in_time_order` its changes are sorted by
/// time. The last change of a key still wins, so the sort must not swap two that build on each
/// other. Therefore their times never fall. Otherwise this does nothing, and has no cache.
pub(super) struct RisingTimes<K>(Option<Cache<K, (Time, bool), ()>>);

impl<K: Key> RisingTimes<K> {
    /// `number` is that of its cache, which has each key's newest time and whether it has a row.
    pub(super) fn new(setup: &Setup<'_>, number: u8) -> Self {
        Self(setup.in_time_order.then(|| Cache::new(setup, number)))
    }

    pub(super) fn raise<V>(
        &mut self,
        store: &Store,
        changes: &mut [Event<K, Option<V>>],
    ) -> Result<()> {
        let Some(times) = &mut self.0 else {
            return Ok(());
        };
        for change in changes {
            times.update(store, &change.key, |entry| {
                if let Some(((last, _), ())) = entry {
                    change.time = change.time.max(*last);
                }
                *entry = Some(((change.time, change.value.is_some()), ()));
            })?;
        }
        Ok(())
    }

    pub(super) fn cache(&mut self) -> Option<&mut dyn Persist> {
        Some(self.0.as_mut()?)
    }
}
