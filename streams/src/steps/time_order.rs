//! The inputs of joins of tables and of `regroup`. With `in_time_order` their changes wait for the
//! watermark; otherwise these types pass them on as they are, and have no caches.
//!
//! The last change of a key wins, so sorting must not swap two that build on each other. Therefore
//! their times never fall. A change that is behind the watermark is due at once, and is not lost.

use super::reorder::Reorder;
use crate::error::Result;
use crate::state::{Cache, Persist};
use crate::task::{Event, Pass, Setup, Side, interleave};
use crate::{Key, Stored, Time, Value};

/// An input whose changes this step or the next one sorts. It keeps the newest time of each key,
/// and whether the key has a row.
pub(super) struct TableInput<K>(Option<Cache<K, (Time, bool), ()>>);

impl<K: Key> TableInput<K> {
    /// `number` is that of its cache.
    pub(super) fn new(setup: &Setup<'_>, number: u8) -> Self {
        Self(setup.in_time_order.then(|| Cache::new(setup, number)))
    }

    pub(super) fn take<V: Value>(
        &mut self,
        pass: &mut Pass<'_>,
        input: usize,
    ) -> Result<Vec<Event<K, Option<V>>>> {
        let arrived = pass.take::<K, Option<V>>(input);
        let Some(times) = &mut self.0 else {
            return Ok(arrived);
        };
        let span = pass.step().node.input_spans[input];
        let mut changes = Vec::with_capacity(arrived.len());
        for mut change in arrived {
            let end = times.update(pass.store, &change.key, |entry| {
                let ((last, had_row), ()) = entry.unwrap_or(((Time::MIN, false), ()));
                change.time = change.time.max(last);
                *entry = Some(((change.time, change.value.is_some()), ()));
                span.filter(|_| had_row).map(|span| last + span)
            })?;
            // A row that is replaced before the watermark passes its span has got no delete.
            if let Some(end) = end.filter(|end| *end < change.time) {
                changes.push(Event::computed(change.key.clone(), None, end));
            }
            changes.push(change);
        }
        Ok(changes)
    }

    pub(super) fn cache(&mut self) -> Option<&mut dyn Persist> {
        Some(self.0.as_mut()?)
    }
}

/// The changes that wait in a step with one input.
pub(super) struct Waiting<K, V>(Option<Reorder<K, V>>);

impl<K: Key, V: Stored> Waiting<K, V> {
    /// The numbers are those of its two caches.
    pub(super) fn open(setup: &Setup<'_>, [events, carried]: [u8; 2]) -> Result<Self> {
        let open = || Reorder::open(setup, events, carried);
        setup.in_time_order.then(open).transpose().map(Self)
    }

    /// Takes the changes that have arrived, and returns those that are due.
    pub(super) fn sort(
        &mut self,
        pass: &mut Pass<'_>,
        arrived: Vec<Event<K, V>>,
    ) -> Result<Vec<Event<K, V>>> {
        let mut due = self.admit(pass, arrived)?;
        while let Some(change) = self.pop(pass)? {
            due.push(change);
        }
        Ok(due)
    }

    /// Returns those that do not wait.
    fn admit(&mut self, pass: &Pass<'_>, arrived: Vec<Event<K, V>>) -> Result<Vec<Event<K, V>>> {
        let Some(waiting) = &mut self.0 else {
            return Ok(arrived);
        };
        for change in arrived {
            waiting.push(pass, change)?;
        }
        Ok(Vec::new())
    }

    fn pop(&mut self, pass: &mut Pass<'_>) -> Result<Option<Event<K, V>>> {
        (self.0.as_mut()).map_or(Ok(None), |waiting| waiting.pop(pass, pass.watermark))
    }

    pub(super) fn caches(&mut self) -> impl Iterator<Item = &mut dyn Persist> {
        self.0.iter_mut().flat_map(Reorder::caches)
    }
}

/// The changes that wait in a step with two inputs.
pub(super) struct Sides<K, L, R>(Waiting<K, L>, Waiting<K, R>);

impl<K: Key, L: Stored, R: Stored> Sides<K, L, R> {
    /// The numbers are those of the caches of each side.
    pub(super) fn open(setup: &Setup<'_>, left: [u8; 2], right: [u8; 2]) -> Result<Self> {
        Ok(Self(
            Waiting::open(setup, left)?,
            Waiting::open(setup, right)?,
        ))
    }

    /// Takes the changes that have arrived, and returns those that do not wait.
    pub(super) fn admit(
        &mut self,
        pass: &Pass<'_>,
        left: Vec<Event<K, L>>,
        right: Vec<Event<K, R>>,
    ) -> Result<impl Iterator<Item = Side<K, L, R>> + use<K, L, R>> {
        Ok(interleave(
            self.0.admit(pass, left)?,
            self.1.admit(pass, right)?,
        ))
    }

    /// The next of `admitted`, or the oldest change that is due. The right one goes first in a tie.
    pub(super) fn next(
        &mut self,
        pass: &mut Pass<'_>,
        admitted: &mut impl Iterator<Item = Side<K, L, R>>,
    ) -> Result<Option<Side<K, L, R>>> {
        let Self(Waiting(Some(left)), Waiting(Some(right))) = self else {
            return Ok(admitted.next());
        };
        Ok(match left.oldest() < right.oldest() {
            true => self.0.pop(pass)?.map(Side::Left),
            false => self.1.pop(pass)?.map(Side::Right),
        })
    }

    pub(super) fn caches(&mut self) -> impl Iterator<Item = &mut dyn Persist> {
        self.0.caches().chain(self.1.caches())
    }
}
