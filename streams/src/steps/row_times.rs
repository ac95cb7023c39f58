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
