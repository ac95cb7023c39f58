//! The committed state of one task, as bytes.

use std::borrow::Cow;

use bytes::Bytes;

use super::HashMap;
use crate::error::Result;
use crate::task::read_records;

/// The memory that an entry takes in addition to its key and value.
const ENTRY_OVERHEAD_BYTES: usize = 80;

/// A key, and its value or `None` to delete it.
pub(crate) type Change = (Box<[u8]>, Option<Box<[u8]>>);

pub(crate) type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> Result<()> + 'a;

/// The state up to some offset of the state log, kept outside of memory.
pub(crate) trait Checkpoint: Send {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>>;
    fn may_have_prefix(&self, prefix: &[u8]) -> bool;
    fn scan(&self, prefix: &[u8], visit: &mut Visit<'_>) -> Result<()>;
    /// Atomically adds changes, sorted by key, that bring it up to `offset`.
    fn write(&mut self, changes: Vec<Change>, offset: u64) -> Result<()>;
    /// Whether it must be written even without changes, to show that it is still current.
    fn needs_renewal(&self) -> bool;
    fn bytes(&self) -> u64;
}

/// A checkpoint, if there is one, and the records of the state log that follow it.
#[derive(Default)]
pub(crate) struct Store {
    /// The offset in the state log up to which records are applied.
    pub(crate) offset: u64,
    checkpoint: Option<Box<dyn Checkpoint>>,
    /// `None` hides an entry of the checkpoint.
    recent: HashMap<Box<[u8]>, Option<Box<[u8]>>>,
    recent_bytes: usize,
}

impl Store {
    pub(crate) fn new(checkpoint: Option<Box<dyn Checkpoint>>, offset: u64) -> Self {
        Self {
            offset,
            checkpoint,
            ..Self::default()
        }
    }

    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Cow<'_, [u8]>>> {
        Ok(match (self.recent.get(key), &self.checkpoint) {
            (Some(value), _) => value.as_deref().map(Cow::Borrowed),
            (None, Some(checkpoint)) => checkpoint.get(key)?.map(Cow::Owned),
            (None, None) => None,
        })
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
        for (key, value) in &self.recent {
            if let Some(value) = value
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
            count += 1;
            // The app's own keys begin with ASCII.
            if let Some(key) = record
                .key
                .filter(|key| key.first().is_some_and(u8::is_ascii))
            {
                self.apply((key[..].into(), record.value.as_deref().map(Box::from)));
            }
            Ok(())
        })?;
        self.offset = self.offset.max(next);
        Ok(count)
    }

    pub(crate) fn apply(&mut self, (key, value): Change) {
        let fixed_bytes = ENTRY_OVERHEAD_BYTES + key.len();
        let size = |value: Option<&[u8]>| fixed_bytes + value.map_or(0, <[u8]>::len);
        let old = if value.is_none() && self.checkpoint.is_none() {
            self.recent.remove(&key)
        } else {
            self.recent_bytes += size(value.as_deref());
            self.recent.insert(key, value)
        };
        self.recent_bytes -= old.map_or(0, |old| size(old.as_deref()));
    }

    /// The memory that [`Store::write_checkpoint`] would free.
    pub(crate) fn unsaved_bytes(&self) -> usize {
        self.checkpoint.as_ref().map_or(0, |_| self.recent_bytes)
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.recent_bytes as u64 + self.checkpoint.as_ref().map_or(0, |saved| saved.bytes())
    }

    /// After an error the store lacks changes, and must be dropped.
    pub(crate) fn write_checkpoint(&mut self) -> Result<()> {
        if let Some(checkpoint) = &mut self.checkpoint
            && (!self.recent.is_empty() || checkpoint.needs_renewal())
        {
            let mut changes = Vec::from_iter(std::mem::take(&mut self.recent));
            self.recent_bytes = 0;
            changes.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
            checkpoint.write(changes, self.offset)?;
        }
        Ok(())
    }
}
