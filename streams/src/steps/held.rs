//! Events that an operator keeps as entries of its state, by sequence number and key.

use crate::error::Result;
use crate::metadata::{Carried, StoredCarried};
use crate::state::{Cache, Persist};
use crate::task::{Origin, Pass, Setup};
use crate::{Key, Stored};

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
