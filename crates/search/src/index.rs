//! The key index of a replica: a cache that says which offsets a search need not read.
//!
//! The log is divided into blocks of about 1 MiB. For each block the index has the range of its
//! timestamps and the hashes of its keys. A file covers up to 256 adjacent blocks, and is named
//! after its offsets. Offsets that no valid file covers are scanned, so deleting or corrupting
//! files changes no result. That is also why files are not synced.

mod builder;
mod directory;
mod file;
mod lookup;
#[cfg(test)]
mod tests;

pub use builder::{BLOCK_BYTES, Builder};
pub use directory::{IndexDirectory, remove_other_directories};
pub use lookup::Lookup;

/// Stands for the keys of a block that could not be decoded. A search that decodes keys reads such
/// a block, because a key may be decodable by then. A real key with this hash only costs a read.
const UNDECODED_KEYS: u32 = 0;
/// Stands for records that could not be read. Every search reads such a block, because a repair
/// may have brought the records back.
const UNKNOWN_KEYS: u32 = 1;
