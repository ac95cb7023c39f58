//! The committed state of one task, as bytes.

use std::borrow::Cow;
use std::cell::Cell;
use std::collections::hash_map::Entry;
use std::time::Duration;

use bytes::Bytes;
use highwater_proto::batch::Record;
use highwater_streams_plan::held::BLOCKS_PREFIX;
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use super::HashMap;
use crate::BoxError;
use crate::error::{Error, Result};
use crate::task::read_records;

/// The memory that an entry takes in addition to its key and value.
const ENTRY_OVERHEAD_BYTES: usize = 100;

/// Most keys and values of state are short, and need no allocation.
type SmallBytes = SmallVec<[u8; 32]>;

/// A key, and its value or `None` to delete it.
pub(crate) type Change = (Box<[u8]>, Option<Box<[u8]>>);

/// A record of the changelog, for a store to apply.
pub(crate) struct Update {
    pub(crate) key: SmallBytes,
    value: Option<SmallBytes>,
    is_new: bool,
}

impl Update {
    /// `is_new` only if it is certain that the store has no such entry.
    #[inline]
    pub(crate) fn new(key: &[u8], value: Option<&[u8]>, is_new: bool) -> Self {
        Self {
            key: SmallBytes::from_slice(key),
            value: value.map(SmallBytes::from_slice),
            is_new,
        }
    }
}

/// An entry that has changed since the checkpoint was written.
struct Recent {
    /// `None` hides an entry of the checkpoint.
    value: Option<SmallBytes>,
    /// Otherwise a delete has nothing to hide, so short-lived entries never reach the disk.
    may_be_saved: bool,
}

pub(crate) type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> Result<()> + 'a;

/// The last record that a store has applied.
///
/// A checkpoint fits a log only if the log still has this record. After a loss the offset is
/// skipped, and brokers that start from copied directories may have another record there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Landmark {
    pub(crate) offset: u64,
    pub(crate) timestamp_ms: i64,
}

impl Landmark {
    pub(crate) fn of(record: &Record) -> Self {
        Self {
            offset: record.offset.0,
            timestamp_ms: record.timestamp_ms,
        }
    }
}

/// The state up to some offset of the state log, kept outside of memory.
pub(crate) trait Checkpoint: Send {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>>;
    fn may_have_prefix(&self, prefix: &[u8]) -> bool;
    fn scan(&self, prefix: &[u8], visit: &mut Visit<'_>) -> Result<()>;
    /// Atomically adds changes, sorted by key, that bring it up to `offset`.
    fn write(&mut self, changes: Vec<Change>, offset: u64, last: Option<Landmark>) -> Result<()>;
    /// Removes all entries.
    fn clear(&mut self) -> Result<()>;
    /// Whether writes come faster than it merges them.
    fn is_congested(&self) -> bool;
    /// Whether it is congested, and merges no more until it is written.
    fn is_stalled(&self) -> bool;
    /// Whether it must be written even without changes, to show that it is still current.
    fn needs_renewal(&self) -> bool;
    /// How far its store is behind the log. It begins with the age of what was written.
    fn lag(&self) -> Duration;
    fn set_lag(&mut self, lag: Duration);
    fn bytes(&self) -> u64;
}

/// A checkpoint, if there is one, and the records of the state log that follow it.
#[derive(Default)]
pub(crate) struct Store {
    /// The offset in the state log up to which records are applied.
    pub(crate) offset: u64,
    last: Option<Landmark>,
    /// The checkpoint's landmark, until the log has shown it. `offset` is the landmark's meanwhile.
    sought: Option<Landmark>,
    checkpoint: Option<Box<dyn Checkpoint>>,
    recent: HashMap<SmallBytes, Recent>,
    recent_bytes: usize,
    /// The part of those that is in blocks of held events.
    recent_block_bytes: usize,
    read_bytes: Cell<u64>,
}

impl Store {
    pub(crate) fn new(checkpoint: Option<Box<dyn Checkpoint>>, offset: u64) -> Self {
        Self {
            offset,
            checkpoint,
            ..Self::default()
        }
    }

    /// A store that can be used once the log has shown that it has `last`.
    pub(crate) fn ending_in(checkpoint: Box<dyn Checkpoint>, last: Landmark) -> Self {
        Self {
            sought: Some(last),
            ..Self::new(Some(checkpoint), last.offset)
        }
    }

    /// Whether it has what the log holds below `end`.
    pub(crate) fn has_reached(&self, end: u64) -> bool {
        self.sought.is_none() && self.offset >= end
    }

    /// For how long the oldest record that it lacks may have been in the log.
    pub(crate) fn lag(&self) -> Duration {
        (self.checkpoint.as_ref()).map_or(Duration::ZERO, |saved| saved.lag())
    }

    /// The next writes of the checkpoint count as that much older.
    pub(crate) fn set_lag(&mut self, lag: Duration) {
        (self.checkpoint.iter_mut()).for_each(|saved| saved.set_lag(lag));
    }

    /// Whether the log was read past the checkpoint's landmark and lacks it. Only
    /// [`Store::clear`] makes such a store usable.
    pub(crate) fn is_stale(&self) -> bool {
        self.sought
            .is_some_and(|sought| self.offset > sought.offset)
    }

    /// Leaves an empty store, which needs the log from its start.
    pub(crate) fn clear(&mut self) -> Result<()> {
        *self = Self::new(self.checkpoint.take(), 0);
        self.checkpoint
            .as_mut()
            .map_or(Ok(()), |saved| saved.clear())
    }

    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Cow<'_, [u8]>>> {
        let value = match (self.recent.get(key), &self.checkpoint) {
            (Some(recent), _) => recent.value.as_deref().map(Cow::Borrowed),
            (None, Some(checkpoint)) => checkpoint.get(key)?.map(Cow::Owned),
            (None, None) => None,
        };
        let bytes = value.as_deref().map_or(0, <[u8]>::len);
        self.read_bytes.set(self.read_bytes() + bytes as u64);
        Ok(value)
    }

    /// An entry of the task itself.
    pub(crate) fn read<T>(
        &self,
        key: &[u8],
        parse: impl FnOnce(&[u8]) -> Result<T, BoxError>,
    ) -> Result<Option<T>> {
        let parsed = self.get(key)?.map(|value| parse(&value)).transpose();
        parsed.map_err(|error| {
            let key = key.escape_ascii();
            Error::Incompatible(format!(
                "the entry `{key}` of a changelog cannot be read: {error}"
            ))
        })
    }

    /// The size of all values that [`Store::get`] has returned.
    pub(crate) fn read_bytes(&self) -> u64 {
        self.read_bytes.get()
    }

    pub(crate) fn may_have_prefix(&self, prefix: &[u8]) -> bool {
        self.recent.keys().any(|key| key.starts_with(prefix))
            || self
                .checkpoint
                .as_ref()
                .is_some_and(|checkpoint| checkpoint.may_have_prefix(prefix))
    }

    /// Visits the entries with a prefix, in any order.
    pub(crate) fn scan(&self, prefix: &[u8], visit: &mut Visit<'_>) -> Result<()> {
        for (key, recent) in &self.recent {
            if let Some(value) = &recent.value
                && key.starts_with(prefix)
            {
                visit(key, value)?;
            }
        }
        let Some(checkpoint) = &self.checkpoint else {
            return Ok(());
        };
        checkpoint.scan(prefix, &mut |key, value| {
            if self.recent.contains_key(key) {
                Ok(())
            } else {
                visit(key, value)
            }
        })
    }

    /// Applies a committed batch of the state log, and returns the number of its records.
    pub(crate) fn restore(&mut self, topic: &str, batch: Bytes) -> Result<u64> {
        let mut count = 0;
        let next = read_records(topic, batch, |record| {
            let landmark = Landmark::of(&record);
            if self.sought.is_some() {
                self.last = self.sought.take_if(|sought| *sought == landmark);
                return Ok(());
            }
            count += 1;
            // The app's own keys begin with ASCII.
            if let Some(key) = record
                .key
                .filter(|key| key.first().is_some_and(u8::is_ascii))
            {
                self.apply(Update::new(&key, record.value.as_deref(), false));
                self.passed(landmark);
            }
            Ok(())
        })?;
        self.offset = self.offset.max(next);
        Ok(count)
    }

    /// The log has no further committed record below `offset`. One may follow there at once only if
    /// a transaction is open.
    pub(crate) fn reached_end(&mut self, offset: u64, has_open_transaction: bool) {
        self.offset = self.offset.max(offset);
        if let Some(sought) = self.sought.filter(|_| !has_open_transaction) {
            self.offset = self.offset.max(sought.offset + 1);
        }
    }

    /// The log's records up to this one are applied.
    pub(crate) fn passed(&mut self, record: Landmark) {
        self.offset = self.offset.max(record.offset + 1);
        if self.last.is_none_or(|last| last.offset < record.offset) {
            self.last = Some(record);
        }
    }

    pub(crate) fn apply(&mut self, Update { key, value, is_new }: Update) {
        let fixed_bytes = ENTRY_OVERHEAD_BYTES + key.len();
        let size = |value: Option<&[u8]>| fixed_bytes + value.map_or(0, <[u8]>::len);
        let is_block = key.starts_with(BLOCKS_PREFIX.as_bytes());
        let mut removed = 0;
        let mut added = 0;
        match self.recent.entry(key) {
            Entry::Occupied(mut entry) => {
                removed = size(entry.get().value.as_deref());
                if value.is_some() || entry.get().may_be_saved {
                    added = size(value.as_deref());
                    entry.get_mut().value = value;
                } else {
                    entry.remove();
                }
            }
            Entry::Vacant(free) => {
                let may_be_saved = self.checkpoint.is_some() && !is_new;
                if value.is_some() || may_be_saved {
                    added = size(value.as_deref());
                    free.insert(Recent {
                        value,
                        may_be_saved,
                    });
                }
            }
        }
        self.recent_bytes = self.recent_bytes + added - removed;
        if is_block {
            self.recent_block_bytes = self.recent_block_bytes + added - removed;
        }
    }

    /// The memory that [`Store::write_checkpoint`] would free.
    pub(crate) fn unsaved_bytes(&self) -> usize {
        self.checkpoint.as_ref().map_or(0, |_| self.recent_bytes)
    }

    /// The part of [`Store::unsaved_bytes`] that is in blocks of held events.
    pub(crate) fn unsaved_block_bytes(&self) -> usize {
        self.checkpoint
            .as_ref()
            .map_or(0, |_| self.recent_block_bytes)
    }

    /// Whether its checkpoint should get no further changes for the moment. One whose landmark is
    /// sought gets none anyway, and only the log can make it writable.
    pub(crate) fn is_congested(&self) -> bool {
        self.sought.is_none() && (self.checkpoint.as_ref()).is_some_and(|it| it.is_congested())
    }

    /// Makes a congested checkpoint go on merging. For errors see [`Store::write_checkpoint`].
    pub(crate) fn keep_merging(&mut self) -> Result<()> {
        match self.checkpoint.as_ref().is_some_and(|it| it.is_stalled()) {
            true => self.write_checkpoint(),
            false => Ok(()),
        }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.recent_bytes as u64 + self.checkpoint.as_ref().map_or(0, |saved| saved.bytes())
    }

    /// After an error the store lacks changes, and must be dropped.
    pub(crate) fn write_checkpoint(&mut self) -> Result<()> {
        if let Some(checkpoint) = &mut self.checkpoint
            && self.sought.is_none()
            && (!self.recent.is_empty() || checkpoint.needs_renewal())
        {
            let recent = std::mem::take(&mut self.recent).into_iter();
            let changes = recent.map(|(key, recent)| {
                (
                    key.into_boxed_slice(),
                    recent.value.map(SmallBytes::into_boxed_slice),
                )
            });
            let mut changes: Vec<Change> = changes.collect();
            self.recent_bytes = 0;
            self.recent_block_bytes = 0;
            changes.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
            checkpoint.write(changes, self.offset, self.last)?;
        }
        Ok(())
    }
}
