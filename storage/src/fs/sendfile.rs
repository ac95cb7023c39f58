//! Sending slices of mapped files to sockets without a copy.
//!
//! After `sendfile` a socket refers to the file's pages until the peer has read them. That can take
//! any time, and can outlast this process. If the file were recycled meanwhile, the peer would read
//! another log's records. So a file is marked with an extended attribute before its first use here,
//! and a marked file is removed instead of recycled.

use std::collections::BTreeMap;
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::{Arc, OnceLock, PoisonError, RwLock};
use std::{fs, io};

use rustix::fs::XattrFlags;
use rustix::io::Errno;

const MARK: &str = "user.highwater.sendfile";
/// Shorter slices are copied, many in one system call. At 16 KiB that is cheaper than `sendfile`.
const MIN_BYTES: usize = 128 << 10;

/// The mappings of this process by their addresses. A slice has no other link to its file.
static MAPPINGS: RwLock<BTreeMap<usize, Arc<Mapping>>> = RwLock::new(BTreeMap::new());

#[derive(Debug)]
struct Mapping {
    file: Arc<fs::File>,
    len: usize,
    /// Empty until marking was tried.
    is_marked: OnceLock<bool>,
}

/// Lets [`FileRegion::of`] find a mapping. It must be dropped before the mapping.
#[derive(Debug)]
pub(super) struct Registration {
    address: usize,
}

impl Registration {
    /// `map` shows `file` from its start.
    pub(super) fn new(map: &[u8], file: Arc<fs::File>) -> Self {
        let address = map.as_ptr().addr();
        let mapping = Mapping {
            file,
            len: map.len(),
            is_marked: OnceLock::new(),
        };
        let mut mappings = MAPPINGS.write().unwrap_or_else(PoisonError::into_inner);
        mappings.insert(address, Arc::new(mapping));
        Self { address }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut mappings = MAPPINGS.write().unwrap_or_else(PoisonError::into_inner);
        mappings.remove(&self.address);
    }
}

/// The part of a file that a slice shows. It borrows the slice, which prevents recycling.
#[derive(Debug)]
pub struct FileRegion<'a> {
    mapping: Arc<Mapping>,
    position: u64,
    bytes: &'a [u8],
}

impl<'a> FileRegion<'a> {
    /// `None` if `bytes` are not in a mapped file, or too few to be worth a system call.
    pub fn of(bytes: &'a [u8]) -> Option<Self> {
        if bytes.len() < MIN_BYTES {
            return None;
        }
        let address = bytes.as_ptr().addr();
        let mappings = MAPPINGS.read().unwrap_or_else(PoisonError::into_inner);
        let (start, mapping) = mappings.range(..=address).next_back()?;
        let position = address - start;
        (position + bytes.len() <= mapping.len).then(|| Self {
            mapping: Arc::clone(mapping),
            position: position as u64,
            bytes,
        })
    }

    /// Whether [`mark`](Self::mark) has not been tried yet.
    pub fn needs_mark(&self) -> bool {
        self.mapping.is_marked.get().is_none()
    }

    /// Permanently excludes the file from recycling, which makes it sendable. Has no effect if the
    /// file system has no extended attributes. Blocks.
    pub fn mark(&self) {
        let set = || rustix::fs::fsetxattr(&self.mapping.file, MARK, b"1", XattrFlags::empty());
        self.mapping.is_marked.get_or_init(|| set().is_ok());
    }

    /// Whether the file is marked.
    pub fn is_sendable(&self) -> bool {
        self.mapping.is_marked.get() == Some(&true)
    }

    /// Sends as many bytes as `socket` takes, and returns their number.
    ///
    /// # Errors
    /// Those of the socket and of the disk.
    ///
    /// # Panics
    /// If it is not [sendable](Self::is_sendable).
    pub fn send(&self, socket: BorrowedFd<'_>) -> io::Result<usize> {
        assert!(self.is_sendable(), "the file could still be recycled");
        let (file, mut position) = (&self.mapping.file, self.position);
        match rustix::fs::sendfile(socket, file, Some(&mut position), self.bytes.len()) {
            // The file system does not support it.
            Err(Errno::INVAL | Errno::NOSYS) => Ok(rustix::io::write(socket, self.bytes)?),
            sent => Ok(sent?),
        }
    }
}

/// Whether the file at `path` is marked, or that cannot be ruled out.
pub(super) fn may_be_marked(path: &Path) -> bool {
    let found = rustix::fs::getxattr(path, MARK, &mut [0_u8; 1]);
    !matches!(found, Err(Errno::NODATA | Errno::OPNOTSUPP))
}
