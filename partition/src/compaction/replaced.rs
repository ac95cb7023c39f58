//! Which records a later one with the same key has replaced, in a fixed amount of memory.
//!
//! The key map covers a *window* of the dirty part. When it is full, the records before the window
//! are looked up in it and the replaced ones are marked in a bitmap. Then the map is free for the
//! next window, so the log is rewritten only once however many keys it has. Without a bitmap there
//! is only one window.

use std::ops::Range;

use highwater_storage::Offset;

use super::key_map::{Full, KeyMap};

/// The bitmap takes at most this part of the memory.
const BITMAP_PART: usize = 4;

/// See the module's documentation.
#[derive(Debug)]
pub(super) struct Replaced {
    keys: KeyMap,
    window_start: Offset,
    bitmap: Option<Bitmap>,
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
        }
    }

    /// Extends the window by a record.
    pub(super) fn add(&mut self, key: &[u8], offset: Offset) -> Result<(), Full> {
        if let Some(replaced) = self.keys.insert(key, offset)?
            && let Some(bitmap) = &mut self.bitmap
        {
            bitmap.insert(replaced);
        }
        Ok(())
    }

    /// The records to [`mark`](Self::mark) before the next window. `None` if there can be none.
    pub(super) fn before_window(&self) -> Option<Range<Offset>> {
        Some(self.bitmap.as_ref()?.first..self.window_start)
    }

    /// Remembers beyond this window whether a record is replaced.
    pub(super) fn mark(&mut self, key: &[u8], offset: Offset) {
        if self.contains(key, offset)
            && let Some(bitmap) = &mut self.bitmap
        {
            bitmap.insert(offset);
        }
    }

    pub(super) fn begin_window(&mut self, start: Offset) {
        self.keys.clear();
        self.window_start = start;
    }

    /// Whether a record is replaced by one that was added.
    pub(super) fn contains(&self, key: &[u8], offset: Offset) -> bool {
        match &self.bitmap {
            Some(bitmap) if bitmap.contains(offset) => true,
            Some(_) if offset >= self.window_start => false,
            _ => self.keys.get(key).is_some_and(|last| last > offset),
        }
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
