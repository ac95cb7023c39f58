//! Which records a later one with the same key has replaced, in a fixed amount of memory.
//!
//! The key map covers a *window* of the dirty part. When it is full, the records before the window
//! are looked up in it and the replaced ones are marked in a bitmap. Then the map is free for the
//! next window, so the log is rewritten only once however many keys it has. Without a bitmap there
//! is only one window.

use std::ops::Range;

use highwater_proto::batch::{self, Records};
use highwater_storage::Offset;

use super::key_map::{KeyHash, KeyMap};

/// The bitmap takes at most this part of the memory.
const BITMAP_PART: usize = 4;
/// Keys whose slots are prefetched together.
const CHUNK_KEYS: usize = 64;

/// See the module's documentation.
#[derive(Debug)]
pub(super) struct Replaced {
    keys: KeyMap,
    window_start: Offset,
    bitmap: Option<Bitmap>,
    /// The records that are looked up next.
    chunk: Vec<(KeyHash, Offset)>,
}

/// One bit for each offset of a range.
#[derive(Debug)]
struct Bitmap {
    first: Offset,
    bytes: Vec<u8>,
}

impl Replaced {
    /// It has a bitmap from `bitmap_start` to the end of `dirty`, if that is given and fits.
    pub(super) fn new(
        dirty: &Range<Offset>,
        bitmap_start: Option<Offset>,
        max_bytes: usize,
        secret: u128,
    ) -> Self {
        let bitmap =
            bitmap_start.and_then(|start| Bitmap::new(start..dirty.end, max_bytes / BITMAP_PART));
        let left = max_bytes - bitmap.as_ref().map_or(0, |bitmap| bitmap.bytes.len());
        Self {
            keys: KeyMap::new(dirty.end.0 - dirty.start.0, left, secret),
            window_start: dirty.start,
            bitmap,
            chunk: Vec::with_capacity(CHUNK_KEYS),
        }
    }

    /// Extends the window by the records from `from` on. Returns the offset of the first that does
    /// not fit.
    pub(super) fn add(
        &mut self,
        mut records: Records,
        from: Offset,
    ) -> Result<Option<Offset>, batch::Error> {
        while self.next_chunk(&mut records, from)? {
            for &(key, offset) in &self.chunk {
                let Ok(replaced) = self.keys.insert(key, offset) else {
                    return Ok(Some(offset));
                };
                if let Some((replaced, bitmap)) = replaced.zip(self.bitmap.as_mut()) {
                    bitmap.insert(replaced);
                }
            }
        }
        Ok(None)
    }

    /// The records to [`mark`](Self::mark) before the next window. `None` if there can be none.
    pub(super) fn before_window(&self) -> Option<Range<Offset>> {
        Some(self.bitmap.as_ref()?.first..self.window_start)
    }

    /// Notes in the bitmap which records of a batch the window replaces.
    pub(super) fn mark(&mut self, records: &Records) -> Result<(), batch::Error> {
        let base_offset = Offset(records.header().base_offset.0);
        // Those inside the window were marked when they were replaced.
        if self.bitmap.is_none() || base_offset >= self.window_start {
            return Ok(());
        }
        let mut records = records.clone();
        while self.next_chunk(&mut records, base_offset)? {
            for &(key, offset) in &self.chunk {
                if self.keys.get(key) > Some(offset)
                    && let Some(bitmap) = &mut self.bitmap
                {
                    bitmap.insert(offset);
                }
            }
        }
        Ok(())
    }

    pub(super) fn begin_window(&mut self, start: Offset) {
        self.keys.clear();
        self.window_start = start;
    }

    /// Whether a record is replaced by one that was added. Its batch must have been
    /// [marked](Self::mark) since.
    pub(super) fn contains(&self, key: &[u8], offset: Offset) -> bool {
        match &self.bitmap {
            Some(bitmap) if offset >= bitmap.first => bitmap.contains(offset),
            _ => self.keys.get(self.keys.hash(key)) > Some(offset),
        }
    }

    /// Takes the next records that have a key and are not marked. `false` if none is left.
    fn next_chunk(&mut self, records: &mut Records, from: Offset) -> Result<bool, batch::Error> {
        self.chunk.clear();
        while self.chunk.len() < CHUNK_KEYS
            && let Some(record) = records.next_keyed()?
        {
            let offset = Offset(record.offset.0);
            let is_marked = self
                .bitmap
                .as_ref()
                .is_some_and(|bitmap| bitmap.contains(offset));
            if let Some(key) = record.key.filter(|_| offset >= from && !is_marked) {
                self.chunk.push((self.keys.hash(key), offset));
            }
        }
        self.keys.prefetch(self.chunk.iter().map(|(key, _)| *key));
        Ok(!self.chunk.is_empty())
    }
}

impl Bitmap {
    fn new(offsets: Range<Offset>, max_bytes: usize) -> Option<Self> {
        let len = usize::try_from((offsets.end.0 - offsets.start.0).div_ceil(8)).ok()?;
        (len <= max_bytes).then(|| Self {
            first: offsets.start,
            bytes: vec![0; len],
        })
    }

    fn insert(&mut self, offset: Offset) {
        if let Some((byte, mask)) = self.locate(offset) {
            self.bytes[byte] |= mask;
        }
    }

    fn contains(&self, offset: Offset) -> bool {
        self.locate(offset)
            .is_some_and(|(byte, mask)| self.bytes[byte] & mask != 0)
    }

    /// `None` outside of the range: a batch can reach across either end.
    fn locate(&self, offset: Offset) -> Option<(usize, u8)> {
        let bit = usize::try_from(offset.0.checked_sub(self.first.0)?).ok()?;
        (bit / 8 < self.bytes.len()).then_some((bit / 8, 1 << (bit % 8)))
    }
}
