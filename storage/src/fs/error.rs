//! What went wrong with a file: the operation, the path and the system's reason.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use rustix::io::Errno;

/// A failed operation on a file.
#[derive(Debug, thiserror::Error)]
#[error("cannot {operation} {}: {source}", path.display())]
pub struct Error {
    operation: FsOperation,
    path: PathBuf,
    source: io::Error,
}

/// What there was none of. It passes by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortage {
    /// Room on the disk, or in a quota.
    Space,
    /// File handles, of this process or of the whole system.
    Handles,
    /// Memory of the system.
    Memory,
}

/// What was tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each is a method of Fs, File or Map")]
pub enum FsOperation {
    Create,
    Allocate,
    Open,
    Rename,
    RemoveFile,
    RemoveDir,
    CreateDir,
    SyncDir,
    List,
    Stat,
    Lock,
    Write,
    Read,
    SyncData,
    Release,
    Map,
    Populate,
}

impl fmt::Display for FsOperation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Create => "create",
            Self::Allocate => "allocate space for",
            Self::Open => "open",
            Self::Rename => "rename",
            Self::RemoveFile => "remove",
            Self::RemoveDir => "remove directory",
            Self::CreateDir => "create directory",
            Self::SyncDir => "sync directory",
            Self::List => "list",
            Self::Stat => "stat",
            Self::Lock => "lock",
            Self::Write => "write",
            Self::Read => "read",
            Self::SyncData => "sync",
            Self::Release => "release space of",
            Self::Map => "map",
            Self::Populate => "read through the map of",
        })
    }
}

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Space => "room on the disk",
            Self::Handles => "file handle",
            Self::Memory => "memory",
        })
    }
}

impl Error {
    /// An error of `operation` on `path`.
    pub fn new(
        operation: FsOperation,
        path: impl Into<PathBuf>,
        source: impl Into<io::Error>,
    ) -> Self {
        Self {
            operation,
            path: path.into(),
            source: source.into(),
        }
    }

    /// What was tried.
    pub fn operation(&self) -> FsOperation {
        self.operation
    }

    /// The file or directory it was tried on.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The system's kind of error.
    pub fn kind(&self) -> io::ErrorKind {
        self.source.kind()
    }

    /// Whether the disk or the quota is full.
    pub fn is_no_space(&self) -> bool {
        matches!(
            self.kind(),
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
        )
    }

    /// The resource that ran out, if that is the only problem, so a retry may succeed. Never set
    /// for a sync, whose outcome is unknown after any error.
    pub fn shortage(&self) -> Option<Shortage> {
        if matches!(self.operation, FsOperation::SyncData | FsOperation::SyncDir) {
            return None;
        }
        if self.is_no_space() {
            return Some(Shortage::Space);
        }
        match Errno::from_io_error(&self.source) {
            Some(Errno::MFILE | Errno::NFILE) => Some(Shortage::Handles),
            Some(Errno::NOMEM) => Some(Shortage::Memory),
            _ => None,
        }
    }

    /// Whether the disk cannot read some bytes of a file. Retrying does not help, but other bytes
    /// may be fine. A lack of memory or handles does not count.
    pub fn is_unreadable(&self) -> bool {
        let is_read = matches!(self.operation, FsOperation::Read | FsOperation::Populate);
        // An error without an OS code is simulated, or means that the file has shrunk.
        let passes = matches!(
            self.kind(),
            io::ErrorKind::OutOfMemory | io::ErrorKind::Interrupted | io::ErrorKind::WouldBlock
        );
        is_read && !passes
    }

    /// Whether the name does not exist.
    pub fn is_not_found(&self) -> bool {
        self.kind() == io::ErrorKind::NotFound
    }

    /// Whether the name is taken.
    pub fn is_already_exists(&self) -> bool {
        self.kind() == io::ErrorKind::AlreadyExists
    }

    /// Whether another process holds the lock.
    pub fn is_locked(&self) -> bool {
        self.operation == FsOperation::Lock && self.kind() == io::ErrorKind::WouldBlock
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_passes_by_itself_is_a_shortage_and_no_sync_is() {
        let shortage = |operation, errno: Errno| Error::new(operation, "file", errno).shortage();
        let expected = [
            (Errno::NOSPC, Some(Shortage::Space)),
            (Errno::DQUOT, Some(Shortage::Space)),
            (Errno::MFILE, Some(Shortage::Handles)),
            (Errno::NFILE, Some(Shortage::Handles)),
            (Errno::NOMEM, Some(Shortage::Memory)),
            (Errno::IO, None),
            (Errno::ROFS, None),
        ];
        for (errno, short_of) in expected {
            assert_eq!(shortage(FsOperation::Create, errno), short_of, "{errno}");
            assert_eq!(shortage(FsOperation::Write, errno), short_of, "{errno}");
            assert_eq!(shortage(FsOperation::SyncData, errno), None, "{errno}");
            assert_eq!(shortage(FsOperation::SyncDir, errno), None, "{errno}");
        }
    }
}
