//! Collects the keys and timestamps of adjacent blocks for a new index file.

use std::ops::Range;

use highwater_filter::key_hash;
use highwater_proto::batch::{RecordKey, Records};
use highwater_schema::Part;
use highwater_storage::{Frame, FrameKind};

use super::file::{Block, Contents, Entry, MAX_BLOCKS};
use super::{UNDECODED_KEYS, UNKNOWN_KEYS};
use crate::decoder::{Decoded, Decoder, SchemaSource, StaleSchemas};

/// A block ends with the batch that takes it to this stored size.
pub const BLOCK_BYTES: u64 = 1 << 20;
/// A block of very small or well compressed records ends sooner, which bounds the memory.
const MAX_BLOCK_KEYS: usize = 1 << 18;
/// A file with this many entries takes no further block. Each takes 8 bytes of memory.
pub(super) const MAX_FILE_ENTRIES: usize = 1 << 21;

/// The contents of the next index file.
#[derive(Debug)]
pub struct Builder {
    contents: Contents,
    /// The block that is not complete yet.
    block: Block,
    block_hashes: Vec<u32>,
    block_bytes: u64,
    decoder: Decoder,
    max_decompressed_bytes: usize,
}

impl Builder {
    /// A builder whose first block begins at `start_offset`.
    pub fn new(start_offset: u64, max_decompressed_bytes: usize) -> Self {
        let mut decoder = Decoder::default();
        // Whether a search decodes such a key depends on the subjects that its user may see.
        decoder.decodes_all_keys = true;
        Self {
            contents: Contents {
                start_offset,
                ..Contents::default()
            },
            block: empty_block(start_offset),
            block_hashes: Vec::new(),
            block_bytes: 0,
            decoder,
            max_decompressed_bytes,
        }
    }

    /// The offset of the next frame to add.
    pub fn next_offset(&self) -> u64 {
        self.block.end_offset
    }

    /// The offsets of the complete blocks.
    pub fn offsets(&self) -> Range<u64> {
        self.contents.offsets()
    }

    /// Whether the file takes no further block.
    pub fn is_full(&self) -> bool {
        self.contents.blocks.len() == MAX_BLOCKS || self.contents.entries.len() >= MAX_FILE_ENTRIES
    }

    /// Adds the frames that come next in the log, until the file is full.
    ///
    /// # Errors
    /// A key needs a newer registry. Continue at [`next_offset`](Self::next_offset) then.
    pub fn add(
        &mut self,
        frames: &[Frame],
        schemas: &dyn SchemaSource,
    ) -> Result<(), StaleSchemas> {
        for frame in frames {
            if self.is_full() {
                break;
            }
            match frame.kind {
                FrameKind::Batch => self.add_batch(frame, schemas)?,
                FrameKind::Lost => self.mark_unknown(),
                _ => {}
            }
            self.block.end_offset = frame.next_offset().0;
            self.block_bytes += frame.payload.len() as u64;
            if self.block_bytes >= BLOCK_BYTES || self.block_hashes.len() >= MAX_BLOCK_KEYS {
                self.end_block();
            }
        }
        Ok(())
    }

    /// Passes offsets that cannot be read, so that every search will try to read them.
    pub fn add_unreadable(&mut self, end_offset: u64) {
        self.mark_unknown();
        self.block.end_offset = end_offset;
    }

    fn add_batch(&mut self, frame: &Frame, schemas: &dyn SchemaSource) -> Result<(), StaleSchemas> {
        let opened = Records::open(frame.payload.clone(), self.max_decompressed_bytes);
        let Ok(mut records) = opened else {
            self.mark_unknown();
            return Ok(());
        };
        loop {
            match records.next_key() {
                Ok(Some(record)) => self.add_record(&record, schemas)?,
                Ok(None) => return Ok(()),
                Err(_) => {
                    self.mark_unknown();
                    return Ok(());
                }
            }
        }
    }

    fn add_record(
        &mut self,
        record: &RecordKey<'_>,
        schemas: &dyn SchemaSource,
    ) -> Result<(), StaleSchemas> {
        self.block.min_timestamp_ms = self.block.min_timestamp_ms.min(record.timestamp_ms);
        self.block.max_timestamp_ms = self.block.max_timestamp_ms.max(record.timestamp_ms);
        let Some(key) = record.key else {
            return Ok(());
        };
        self.block_hashes.push(key_hash(key));
        let headers = &record.headers;
        match self
            .decoder
            .decode(Some(key), headers, Part::Key, schemas)?
        {
            Decoded::Plain => {}
            Decoded::Json(json) => self.block_hashes.push(key_hash(json.as_bytes())),
            Decoded::Failed(_) => self.block_hashes.push(UNDECODED_KEYS),
        }
        Ok(())
    }

    fn mark_unknown(&mut self) {
        self.block.min_timestamp_ms = i64::MIN;
        self.block.max_timestamp_ms = i64::MAX;
        self.block_hashes.push(UNKNOWN_KEYS);
    }

    /// Completes the current block even if it is small. Does nothing if it has no offsets.
    pub fn end_block(&mut self) {
        if self.block.end_offset == self.offsets().end {
            return;
        }
        let block = u8::try_from(self.contents.blocks.len()).expect("a full file takes no frame");
        self.block_hashes.sort_unstable();
        self.block_hashes.dedup();
        for hash in self.block_hashes.drain(..) {
            self.contents.entries.push(Entry { hash, block });
        }
        self.contents.blocks.push(self.block);
        self.block = empty_block(self.block.end_offset);
        self.block_bytes = 0;
    }

    /// The complete blocks.
    pub(super) fn into_contents(self) -> Contents {
        self.contents
    }
}

fn empty_block(offset: u64) -> Block {
    Block {
        end_offset: offset,
        min_timestamp_ms: i64::MAX,
        max_timestamp_ms: i64::MIN,
    }
}
