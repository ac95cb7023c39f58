//! Sending slices of mapped files to sockets without a copy.
//!
//! After `sendfile` a socket refers to the file's pages until the peer has read them. That can take
//! any time, and can outlast this process. If the file were recycled meanwhile, the peer would read
//! another log's records. So a file is marked with an extended attribute before its first use here,
//! and a marked file is removed instead of recycled.

use std::io;
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::Arc;

use rustix::fs::XattrFlags;
use rustix::io::Errno;

use super::mappings::{self, Mapping};

const MARK: &str = "user.highwater.sendfile";
/// Shorter slices are copied, many in one system call. At 16 KiB that is cheaper than `sendfile`.
const MIN_BYTES: usize = 128 << 10;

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
        let (mapping, position) = mappings::find(bytes.as_ptr().addr())?;
        (position + bytes.len() <= mapping.len).then_some(Self {
            mapping,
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
    /// Those of the socket, and of the disk as [`exit_if_unreadable`](super::exit_if_unreadable)
    /// knows them.
    ///
    /// # Panics
    /// If it is not [sendable](Self::is_sendable).
    pub fn send(&self, socket: BorrowedFd<'_>) -> io::Result<usize> {
        assert!(self.is_sendable(), "the file could still be recycled");
        let (file, mut position) = (&self.mapping.file, self.position);
        match rustix::fs::sendfile(socket, file, Some(&mut position), self.bytes.len()) {
            // The file system does not support it, or the file has failed: a write tells which.
            Ok(0) | Err(Errno::INVAL | Errno::NOSYS | Errno::IO) => {
                Ok(rustix::io::write(socket, self.bytes)?)
            }
            sent => Ok(sent?),
        }
    }
}

/// Whether the file at `path` is marked, or that cannot be ruled out.
pub(super) fn may_be_marked(path: &Path) -> bool {
    let found = rustix::fs::getxattr(path, MARK, &mut [0_u8; 1]);
    !matches!(found, Err(Errno::NODATA | Errno::OPNOTSUPP))
}
