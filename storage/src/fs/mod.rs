//! The door to the disk.
//!
//! All that storage wants of a file system is in three traits: [`Fs`] (names), [`File`] (bytes) and
//! [`Map`] (bytes read without a copy). [`RealFs`] is the operating system. [`MemoryFs`] is memory
//! that ends with the process. With the feature `testing`, `SimFs` models a page cache and a disk
//! that fail.
//!
//! What the traits leave out is left out on purpose:
//!
//! - A file never changes its size after [`Fs::create`]: nothing is appended to it, nothing cut
//!   from it, so a mapping of it never loses its ground. Contents that change size are written to a
//!   new file, which is then renamed.
//! - There are no stores through a mapping, and no buffered handles: a position is given with every
//!   read and write.
//! - All paths are relative to the root of the [`Fs`], which is one data directory, and are made of
//!   plain names (no `..`).
//!
//! A change is in memory until it is synced: bytes (and the length given at creation) through
//! [`File::sync_data`], names through
//! [`Fs::sync_dir`] of each directory that gained or lost one.

#[cfg(test)]
mod conformance;
mod discard;
mod erase;
mod error;
mod mappings;
mod memory;
mod mmap;
mod overlay;
mod real;
#[cfg(target_os = "linux")]
mod sendfile;
#[cfg(any(test, feature = "testing"))]
mod sim;
mod spares;
mod unwritten;
mod write_back;

use std::fmt::Debug;
use std::io::IoSlice;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

use crate::SlowLog;

pub use error::{Error, FsOperation, Shortage};
pub use memory::MemoryFs;
pub use mmap::exit_if_unreadable;
pub(crate) use overlay::OverlayFs;
pub use real::RealFs;
#[cfg(target_os = "linux")]
pub use sendfile::FileRegion;
#[cfg(any(test, feature = "testing"))]
pub use sim::{CrashMode, Fault, Image, SimFs};
pub use unwritten::Unwritten;

/// What files are padded and filled with.
pub(crate) static ZEROS: [u8; 128 << 10] = [0; _];

/// The result of an operation on files.
pub type Result<T> = std::result::Result<T, Error>;

/// A data directory: names, and what is known of the disk below it.
pub trait Fs: Debug + Send + Sync {
    /// Creates a file of `len` bytes, all zero, with all of its space allocated.
    ///
    /// # Errors
    /// [`Error::is_already_exists`] when the name is taken; [`Error::is_no_space`] when the space
    /// cannot be had, and then no file is left.
    fn create(&self, path: &Path, len: u64) -> Result<Arc<dyn File>>;

    /// Opens a file for reading and writing.
    ///
    /// # Errors
    /// [`Error::is_not_found`] when there is none.
    fn open(&self, path: &Path) -> Result<Arc<dyn File>>;

    /// Gives a file another name, in one step also between directories. A file that had the new
    /// name is removed.
    fn rename(&self, from: &Path, to: &Path) -> Result<()>;

    /// Removes a file's name. Its bytes stay as long as a [`File`], [`Map`] or slice of it lives.
    fn remove_file(&self, path: &Path) -> Result<()>;

    /// As [`Fs::remove_file`], but the space may become free a moment later, so that the caller
    /// does not wait for a large file.
    fn discard_file(&self, path: &Path) -> Result<()> {
        self.remove_file(path)
    }

    /// Removes an empty directory.
    fn remove_dir(&self, path: &Path) -> Result<()>;

    /// Creates a directory and those above it. Not an error when it is there.
    fn create_dir_all(&self, path: &Path) -> Result<()>;

    /// Makes the names created in, renamed into or out of, and removed from this directory durable.
    /// The root is the empty path.
    ///
    /// # Errors
    /// Of [`FsOperation::Open`] when nothing was synced because the directory could not be opened.
    fn sync_dir(&self, path: &Path) -> Result<()>;

    /// The entries of a directory, sorted by name.
    fn list(&self, path: &Path) -> Result<Vec<DirEntry>>;

    /// The length of a file in bytes; `None` when there is no such name.
    fn len(&self, path: &Path) -> Result<Option<u64>>;

    /// Bytes that can still be allocated on the disk.
    fn free_bytes(&self) -> Result<u64>;

    /// Takes the exclusive lock that the file at `path` stands for, creating the file when it is
    /// missing.
    ///
    /// # Errors
    /// [`Error::is_locked`] when another process holds it.
    fn lock(&self, path: &Path) -> Result<LockGuard>;

    /// The kernel's boot id; `None` if it is unknown. The page cache does not outlive it.
    fn boot_id(&self) -> Option<String>;

    /// The id of the file system below the root, if the system provides one.
    fn filesystem_id(&self) -> Result<u64>;

    /// Whether the file may be overwritten once no slice of it is left. False if a socket may still
    /// refer to its pages.
    fn is_recyclable(&self, _path: &Path) -> bool {
        true
    }

    /// How many files and connections the process may have open; `None` if there is no limit.
    fn handle_limit(&self) -> Option<u64> {
        None
    }

    /// Where slow operations on files are recorded, if they are.
    fn slow_log(&self) -> Option<SlowLog> {
        None
    }
}

/// An open file. Its size is fixed. Handles are shared: all methods take `&self`, and concurrent
/// writes to different ranges are fine.
pub trait File: Debug + Send + Sync {
    /// The size in bytes.
    fn len(&self) -> u64;

    /// Whether the size is zero.
    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Writes all of `bytes` at `position`, into the page cache.
    ///
    /// # Errors
    /// Any error leaves the range undefined. A range outside the file is refused.
    /// [`Error::shortage`]: file systems that write nothing in place need room even for a range
    /// that was allocated, or written before.
    fn write_all_at(&self, bytes: &[u8], position: u64) -> Result<()> {
        self.write_vectored_all_at(&mut [IoSlice::new(bytes)], position)
    }

    /// Writes all of `buffers`, one after the other, from `position` on, into the page cache. The
    /// slices are used up.
    ///
    /// # Errors
    /// As [`File::write_all_at`].
    fn write_vectored_all_at(&self, buffers: &mut [IoSlice<'_>], position: u64) -> Result<()>;

    /// Fills `buffer` from `position`.
    ///
    /// # Errors
    /// A range outside the file is an error, as is a disk that cannot read.
    fn read_exact_at(&self, buffer: &mut [u8], position: u64) -> Result<()>;

    /// Makes all bytes written so far, and the size, durable; not the name.
    ///
    /// # Errors
    /// After any error, the bytes written since the last successful sync may be lost, even if a
    /// later sync succeeds.
    fn sync_data(&self) -> Result<()>;

    /// Starts sending what was written to the disk, so that the syncs of several files overlap. It
    /// promises nothing, and leaves errors to [`File::sync_data`].
    fn begin_sync(&self) {}

    /// Gives the space of `range` back to the disk, where the system can. Reading it gives zeros
    /// then, or what was there; writing to it may meet a full disk. The size stays.
    ///
    /// # Errors
    /// When the disk fails; the bytes outside of `range` are as they were.
    fn release(&self, _range: Range<u64>) -> Result<()> {
        Ok(())
    }

    /// Makes `range` read as zeros, and keeps its space. Returns whether that changed the file,
    /// which is then durable after [`File::sync_data`].
    ///
    /// # Errors
    /// As [`File::write_all_at`] and [`File::read_exact_at`].
    fn erase(&self, range: Range<u64>) -> Result<bool> {
        erase::overwrite(self, range)
    }

    /// The blocks that were never written, if it pays to write them ahead.
    fn unwritten(&self) -> Unwritten {
        Unwritten::starting_at(self.len())
    }

    /// Maps the whole file for reading. The map shows what is written later, too.
    fn map(&self) -> Result<Arc<dyn Map>>;
}

/// A read-only view of a whole file. It outlives the file's handle and name.
pub trait Map: Debug + Send + Sync {
    /// The size in bytes.
    fn len(&self) -> u64;

    /// Whether the size is zero.
    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The bytes of `range`, without a copy where the system allows; they keep the map alive.
    ///
    /// `range` must not be written while the slice lives. Bytes that are not in memory are read on
    /// access, and a read error then ends the process with status 74, so call [`Map::populate`]
    /// first.
    ///
    /// # Panics
    /// When `range` is not inside the file.
    fn slice(self: Arc<Self>, range: Range<u64>) -> Bytes;

    /// Reads `range` into memory.
    ///
    /// # Errors
    /// If the disk cannot read the bytes.
    fn populate(&self, range: Range<u64>) -> Result<()>;

    /// Whether all of `range` is known to be in memory now. Never waits for the disk.
    fn is_resident(&self, _range: Range<u64>) -> bool {
        false
    }
}

/// One name in a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirEntry {
    /// The name, without the directory. Names that are not UTF-8 are not listed.
    pub name: String,
    /// Whether it is a directory.
    pub is_dir: bool,
}

/// Holds a lock taken by [`Fs::lock`] until dropped.
#[must_use = "the lock ends when the guard is dropped"]
pub struct LockGuard {
    _held: Box<dyn Send + Sync>,
}

impl LockGuard {
    fn new(held: impl Send + Sync + 'static) -> Self {
        Self {
            _held: Box::new(held),
        }
    }
}

impl Debug for LockGuard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("LockGuard")
    }
}
