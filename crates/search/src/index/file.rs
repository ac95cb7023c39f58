//! The format of an index file. All numbers are little-endian.
//!
//! ```text
//! counts     blocks: u32 | entries: u32
//! blocks     for each block: end offset: u64 | lowest timestamp: i64 | highest timestamp: i64
//! directory  for each page: the hash of its first entry: u32
//!            checksum of all the above: u64
//! pages      up to 816 entries (hash: u32 | block: u8), sorted | checksum: u64
//! ```
//!
//! The header's checksum is seeded with the file's path, so that a file of another log or range is
//! invalid. A page's checksum is seeded with the header's checksum and the page's number.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::{Buf, BufMut};
use highwater_storage::fs::{File, Fs};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// An entry has one byte for its block.
pub(super) const MAX_BLOCKS: usize = 256;
const COUNTS_BYTES: usize = 8;
const BLOCK_BYTES: usize = 24;
const HASH_BYTES: usize = 4;
const ENTRY_BYTES: usize = HASH_BYTES + 1;
const CHECKSUM_BYTES: usize = 8;
const PAGE_ENTRIES: usize = 816;
const PAGE_BYTES: usize = PAGE_ENTRIES * ENTRY_BYTES + CHECKSUM_BYTES;

/// A block begins where the one before it ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Block {
    pub(super) end_offset: u64,
    pub(super) min_timestamp_ms: i64,
    pub(super) max_timestamp_ms: i64,
}

/// Says that a block has a key with this hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) hash: u32,
    pub(super) block: u8,
}

/// All that a file holds.
#[derive(Debug, Default)]
pub(super) struct Contents {
    pub(super) start_offset: u64,
    pub(super) blocks: Vec<Block>,
    /// Sorted by hash when they are encoded.
    pub(super) entries: Vec<Entry>,
}

/// The file is missing, unreadable, corrupt, or of another log.
#[derive(Debug)]
pub(super) struct Invalid;

impl Contents {
    pub(super) fn offsets(&self) -> Range<u64> {
        let end = self.blocks.last().map(|last| last.end_offset);
        self.start_offset..end.unwrap_or(self.start_offset)
    }

    /// Appends the blocks that follow. Together they must be at most [`MAX_BLOCKS`].
    pub(super) fn append(&mut self, later: Self) {
        let shift = u8::try_from(self.blocks.len()).expect("the later blocks have room");
        self.blocks.extend(later.blocks);
        self.entries.extend(later.entries.iter().map(|entry| Entry {
            hash: entry.hash,
            block: entry.block + shift,
        }));
    }

    pub(super) fn encode(mut self, path: &Path) -> Vec<u8> {
        // The entries are runs that are sorted already, which the stable sort only has to merge.
        self.entries.sort_by_key(|entry| entry.hash);
        let count = |count: usize| u32::try_from(count).expect("the builder bounds the counts");
        let mut bytes = Vec::new();
        bytes.put_u32_le(count(self.blocks.len()));
        bytes.put_u32_le(count(self.entries.len()));
        for block in &self.blocks {
            bytes.put_u64_le(block.end_offset);
            bytes.put_i64_le(block.min_timestamp_ms);
            bytes.put_i64_le(block.max_timestamp_ms);
        }
        for page in self.entries.chunks(PAGE_ENTRIES) {
            bytes.put_u32_le(page[0].hash);
        }
        let checksum = xxh3_64_with_seed(&bytes, header_seed(path));
        bytes.put_u64_le(checksum);
        for (number, page) in self.entries.chunks(PAGE_ENTRIES).enumerate() {
            let start = bytes.len();
            for entry in page {
                bytes.extend_from_slice(&entry.hash.to_le_bytes());
                bytes.push(entry.block);
            }
            let seed = page_seed(checksum, number);
            bytes.put_u64_le(xxh3_64_with_seed(&bytes[start..], seed));
        }
        bytes
    }
}

fn header_seed(path: &Path) -> u64 {
    xxh3_64(path.as_os_str().as_encoded_bytes())
}

fn page_seed(header_checksum: u64, page: usize) -> u64 {
    header_checksum.wrapping_add(page as u64)
}

/// An open file with a valid header.
#[derive(Debug)]
pub(super) struct IndexFile {
    file: Arc<dyn File>,
    pub(super) blocks: Vec<Block>,
    pub(super) entry_count: usize,
    first_hashes: Vec<u32>,
    header_bytes: usize,
    header_checksum: u64,
}

impl IndexFile {
    pub(super) fn open(fs: &dyn Fs, path: &Path) -> Result<Self, Invalid> {
        let file = fs.open(path).map_err(|_| Invalid)?;
        let mut counts = &read(&*file, 0, COUNTS_BYTES)?[..];
        let block_count = counts.get_u32_le() as usize;
        let entry_count = counts.get_u32_le() as usize;
        if !(1..=MAX_BLOCKS).contains(&block_count) {
            return Err(Invalid);
        }
        let page_count = entry_count.div_ceil(PAGE_ENTRIES);
        let header_bytes =
            COUNTS_BYTES + block_count * BLOCK_BYTES + page_count * HASH_BYTES + CHECKSUM_BYTES;
        let header = read(&*file, 0, header_bytes)?;
        let (header, header_checksum) = verify(&header, header_seed(path))?;
        let mut rest = &header[COUNTS_BYTES..];
        let blocks = (0..block_count).map(|_| Block {
            end_offset: rest.get_u64_le(),
            min_timestamp_ms: rest.get_i64_le(),
            max_timestamp_ms: rest.get_i64_le(),
        });
        let blocks = blocks.collect();
        let first_hashes = (0..page_count).map(|_| rest.get_u32_le()).collect();
        Ok(Self {
            file,
            blocks,
            entry_count,
            first_hashes,
            header_bytes,
            header_checksum,
        })
    }

    /// For each block, whether it has a key with one of these hashes.
    pub(super) fn blocks_with(&self, hashes: &[u32]) -> Result<[bool; MAX_BLOCKS], Invalid> {
        let mut has_hash = [false; MAX_BLOCKS];
        for hash in hashes {
            // The entries of a hash can begin in the last page that begins with a lower hash.
            let lower = self.first_hashes.partition_point(|first| first < hash);
            let end = self.first_hashes.partition_point(|first| first <= hash);
            for page in lower.saturating_sub(1)..end {
                for entry in self.page(page)? {
                    has_hash[usize::from(entry.block)] |= entry.hash == *hash;
                }
            }
        }
        Ok(has_hash)
    }

    pub(super) fn into_contents(self, start_offset: u64) -> Result<Contents, Invalid> {
        let mut entries = Vec::with_capacity(self.entry_count);
        for page in 0..self.first_hashes.len() {
            entries.extend(self.page(page)?);
        }
        Ok(Contents {
            start_offset,
            blocks: self.blocks,
            entries,
        })
    }

    fn page(&self, number: usize) -> Result<Vec<Entry>, Invalid> {
        let count = PAGE_ENTRIES.min(self.entry_count - number * PAGE_ENTRIES);
        let position = self.header_bytes + number * PAGE_BYTES;
        let page = read(&*self.file, position, count * ENTRY_BYTES + CHECKSUM_BYTES)?;
        let (page, _) = verify(&page, page_seed(self.header_checksum, number))?;
        let (entries, _) = page.as_chunks::<ENTRY_BYTES>();
        let entries = entries.iter().map(|&[hash @ .., block]| Entry {
            hash: u32::from_le_bytes(hash),
            block,
        });
        Ok(entries.collect())
    }
}

fn read(file: &dyn File, position: usize, length: usize) -> Result<Vec<u8>, Invalid> {
    if (position + length) as u64 > file.len() {
        return Err(Invalid);
    }
    let mut bytes = vec![0; length];
    let read = file.read_exact_at(&mut bytes, position as u64);
    read.map_err(|_| Invalid)?;
    Ok(bytes)
}

/// Splits the checksum off the end of `bytes`, and checks it.
fn verify(bytes: &[u8], seed: u64) -> Result<(&[u8], u64), Invalid> {
    let (contents, checksum) = bytes.split_last_chunk().ok_or(Invalid)?;
    let checksum = u64::from_le_bytes(*checksum);
    if checksum != xxh3_64_with_seed(contents, seed) {
        return Err(Invalid);
    }
    Ok((contents, checksum))
}
