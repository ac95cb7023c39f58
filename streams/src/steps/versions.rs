//! The versions of a table's rows, for lookups as of a time.
//!
//! A commit writes each changed entry whole, so the versions of a key are cut into *pages*. A page
//! has those from the end of the page before it, and begins with one of just that time unless no
//! event can need that any more. The newest page has no end, and most keys have no other.

use crate::error::Result;
use crate::state::{Cache, Persist, Store};
use crate::task::Setup;
use crate::{Key, Stored, Time};

/// A page with twice as many versions gives this many to a new one.
const PAGE_VERSIONS: usize = 128;

/// The ascending times of versions, and their rows. `None` is a delete.
type Page<R> = (Vec<Time>, Vec<Option<R>>);

pub(super) struct Versions<K, R> {
    newest: Cache<K, Vec<Time>, Vec<Option<R>>>,
    /// By end and key.
    older: Cache<(Time, K), Vec<Time>, Vec<Option<R>>>,
    /// The ends of a key's older pages, ascending.
    ends: Cache<K, Vec<Time>, ()>,
}

impl<K: Key, R: Stored> Versions<K, R> {
    /// The numbers are those of its three caches.
    pub(super) fn new(setup: &Setup<'_>, [newest, older, ends]: [u8; 3]) -> Self {
        let is_page = |times: &Vec<Time>, rows: &Vec<Option<R>>| {
            times.len() == rows.len() && times.is_sorted()
        };
        Self {
            newest: Cache::new(setup, newest).checking(is_page),
            older: Cache::paired(setup, older).checking(is_page),
            ends: Cache::new(setup, ends),
        }
    }

    /// Adds a version, and drops some of its key that only events before `oldest` would need.
    pub(super) fn insert(
        &mut self,
        store: &Store,
        key: &K,
        (time, row): (Time, Option<R>),
        oldest: Time,
    ) -> Result<()> {
        let change = |page: &mut Option<Page<R>>| {
            let page = page.get_or_insert_default();
            add(page, time, row, oldest);
            split(page)
        };
        let parts = match self.end_after(store, key, time)? {
            Some(end) => self.older.update(store, &(end, key.clone()), change)?,
            None => self.newest.update(store, key, change)?,
        };
        for (end, page) in parts {
            self.older.replace(store, &(end, key.clone()), Some(page))?;
            self.ends.update(store, key, |entry| {
                let (ends, ()) = entry.get_or_insert_default();
                ends.insert(ends.partition_point(|other| *other < end), end);
            })?;
        }
        self.drop_first_page(store, key, oldest)
    }

    /// The row that the table had for a key at `time`, and since when.
    pub(super) fn row_at(
        &mut self,
        store: &Store,
        key: &K,
        time: Time,
    ) -> Result<Option<(Time, &R)>> {
        let page = match self.end_after(store, key, time)? {
            Some(end) => self.older.get(store, &(end, key.clone()))?,
            None => self.newest.get(store, key)?,
        };
        Ok(page.and_then(|(times, rows)| {
            let known = times.partition_point(|version| *version <= time);
            let last = known.checked_sub(1)?;
            Some((times[last], rows[last].as_ref()?))
        }))
    }

    pub(super) fn caches(&mut self) -> [&mut dyn Persist; 3] {
        [&mut self.newest, &mut self.older, &mut self.ends]
    }

    /// The end of the page that `time` belongs to. `None` for the newest.
    fn end_after(&mut self, store: &Store, key: &K, time: Time) -> Result<Option<Time>> {
        Ok(self.ends.get(store, key)?.and_then(|(ends, ())| {
            let passed = ends.partition_point(|end| *end <= time);
            ends.get(passed).copied()
        }))
    }

    /// A page is loaded to be deleted, so after a leap in time they go one with each change.
    fn drop_first_page(&mut self, store: &Store, key: &K, oldest: Time) -> Result<()> {
        let ends = self.ends.get(store, key)?;
        let first = ends.and_then(|(ends, ())| ends.first().copied());
        let Some(end) = first.filter(|end| *end <= oldest) else {
            return Ok(());
        };
        self.older.replace(store, &(end, key.clone()), None)?;
        self.ends.update(store, key, |entry| {
            entry.take_if(|(ends, ())| {
                ends.remove(0);
                ends.is_empty()
            });
        })
    }
}

fn add<R>((times, rows): &mut Page<R>, time: Time, row: Option<R>, oldest: Time) {
    let place = times.partition_point(|version| *version <= time);
    times.insert(place, time);
    rows.insert(place, row);
    // The version that was current when the history begins stays.
    let expired = times.partition_point(|version| *version <= oldest);
    times.drain(..expired.saturating_sub(1));
    rows.drain(..expired.saturating_sub(1));
}

/// Takes new pages, each with its end, off the front of one that is too long. A state log may have
/// a newest page of any length.
fn split<R>((times, rows): &mut Page<R>) -> Vec<(Time, Page<R>)> {
    let moved = (times.len() / PAGE_VERSIONS).saturating_sub(1) * PAGE_VERSIONS;
    let (mut parts, mut moved_rows) = (Vec::new(), rows.drain(..moved));
    for start in (0..moved).step_by(PAGE_VERSIONS) {
        let (own, end) = (
            &times[start..][..PAGE_VERSIONS],
            times[start + PAGE_VERSIONS],
        );
        let mut own_rows = Vec::from_iter(moved_rows.by_ref().take(PAGE_VERSIONS));
        // Of the versions of one time only the last counts, and that is in a later page.
        let count = own.partition_point(|time| *time < end);
        own_rows.truncate(count);
        parts.extend((count > 0).then(|| (end, (own[..count].to_vec(), own_rows))));
    }
    times.drain(..moved);
    parts
}
