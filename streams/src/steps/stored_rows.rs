//! Reads the rows of an aggregate from the records of its changelog, for a backfill.
//!
//! Computing them again would give other rows once the inputs have lost old records.

use std::marker::PhantomData;
use std::sync::Arc;

use bytes::Bytes;
use highwater_streams_plan::state_log::{PART_BYTES, split_part};

use super::RESULTS;
use super::fold::Tally;
use crate::aggregate::check_stored;
use crate::error::{Error, Result, catch_panic};
use crate::state::{Cache, Format, Persist};
use crate::task::{Event, Pass, Step};
use crate::topology::BuildStep;
use crate::{Aggregate, BoxError, Key, Time, Value};

/// The input is the changelog of the aggregate's stage, as a table of bytes.
pub(super) fn step<K: Key, V: Value, A: Aggregate<V>>(aggregate: Arc<A>) -> BuildStep {
    Arc::new(move |setup| {
        Ok(Box::new(StoredRows::<K, V, A> {
            entries: Entries {
                prefix: format!("{}/0", setup.name).into_bytes(),
                unfinished: Cache::new(setup, 0),
            },
            aggregate: Arc::clone(&aggregate),
            format: Format::new(setup.upgrades),
            newest: Time::MIN,
            types: PhantomData,
        }))
    })
}

/// The entries of one store in a changelog.
struct Entries {
    prefix: Vec<u8>,
    /// The key of a large entry, and the parts of its value so far. The others follow directly.
    unfinished: Cache<(), Vec<u8>, Vec<u8>>,
}

impl Entries {
    /// The keys and values that the records of this pass complete. `None` deletes.
    fn take(&mut self, pass: &mut Pass<'_>) -> Result<Vec<(Bytes, Option<Bytes>)>> {
        let mut entries = Vec::new();
        for record in pass.take::<Bytes, Option<Bytes>>(0) {
            let (key, part) = split_part(&record.key);
            if !key.starts_with(&self.prefix) {
                continue;
            }
            let is_continued = record
                .value
                .as_ref()
                .is_some_and(|it| it.len() == PART_BYTES);
            if part == 0 && !is_continued {
                entries.push((record.key, record.value));
                continue;
            }
            let Some(value) = record.value else {
                continue;
            };
            let earlier = self.unfinished.replace(pass.store, &(), None)?;
            let mut whole = match earlier {
                _ if part == 0 => Vec::new(),
                Some((of, whole)) if of == key && whole.len() == part * PART_BYTES => whole,
                // Compaction has removed the start of this version, so a later one follows.
                _ => continue,
            };
            whole.extend_from_slice(&value);
            if is_continued {
                let unfinished = Some((key.to_vec(), whole));
                self.unfinished.replace(pass.store, &(), unfinished)?;
            } else {
                entries.push((Bytes::copy_from_slice(key), Some(whole.into())));
            }
        }
        Ok(entries)
    }
}

struct StoredRows<K, V, A: Aggregate<V>> {
    entries: Entries,
    aggregate: Arc<A>,
    format: Format<A::State>,
    /// The time of the newest row, which deletes get.
    newest: Time,
    types: PhantomData<(K, V)>,
}

impl<K: Key, V, A: Aggregate<V>> StoredRows<K, V, A> {
    fn decode(
        &self,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<Event<K, Option<A::State>>, BoxError> {
        let key = K::read(key.get(self.entries.prefix.len() + 1..))?;
        let Some(value) = value else {
            return Ok(Event::by_clock(key, None, self.newest));
        };
        let ((time, _), state) = postcard::take_from_bytes::<Tally>(value)?;
        let state = catch_panic(|| self.format.read(state))??;
        Ok(Event::by_clock(key, Some(state), time))
    }
}

impl<K: Key, V: Value, A: Aggregate<V>> Step for StoredRows<K, V, A> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let mut out = Vec::new();
        for (key, value) in self.entries.take(pass)? {
            let entry = self.decode(&key, value.as_deref()).map_err(|error| {
                let name = &pass.step().node.name;
                Error::Incompatible(format!("an entry of `{name}` cannot be read: {error}"))
            })?;
            self.newest = self.newest.max(entry.time);
            let state = entry.value.as_ref();
            state.map_or(Ok(()), |state| check_stored(&*self.aggregate, state))?;
            let finish = || Ok(state.map(|state| self.aggregate.finish(state)));
            if let Some(row) = pass.attempt(&entry, finish)? {
                out.push(entry.with(row));
            }
        }
        // The times of a changelog's records say nothing about the events that are to come.
        pass.hold();
        pass.put(RESULTS, out);
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        vec![&mut self.entries.unfinished]
    }
}
