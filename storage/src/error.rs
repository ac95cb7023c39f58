//! Storage errors.

use std::sync::Arc;

use crate::fs::{self, Shortage};
use crate::{LogId, Offset, RaftIndex};

/// Storage's own result.
pub type Result<T> = std::result::Result<T, Error>;

/// A storage error. Callers handle each variant differently.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The disk is full, or below its floor. Nothing was changed. It clears by itself.
    #[error("no space left for new segments: {reason}")]
    NoSpace {
        /// What was tried.
        reason: String,
    },

    /// The system is out of file handles or memory. Nothing was changed. The error is transient.
    #[error("the system has no {shortage} left: {reason}")]
    Exhausted {
        /// The exhausted resource.
        shortage: Shortage,
        /// What was tried.
        reason: String,
    },

    /// An earlier error was fatal: writes since the last successful sync may be lost, and all
    /// further writes fail.
    #[error("{scope} takes no more writes since an earlier error: {reason}")]
    Poisoned {
        /// What is poisoned.
        scope: Scope,
        /// The first error.
        reason: Arc<str>,
    },

    /// The entry was compacted or trimmed.
    #[error("index {index} is below the log's first index {first}")]
    Compacted {
        /// The index asked for.
        index: RaftIndex,
        /// The first index still there.
        first: RaftIndex,
    },

    /// The offset is outside of what the log holds.
    #[error("offset {offset} is outside of {start}..{end}")]
    OffsetOutOfRange {
        /// The offset asked for.
        offset: Offset,
        /// The first offset that is there.
        start: Offset,
        /// The first offset that is not there yet.
        end: Offset,
    },

    /// Successfully written data is corrupt or unreadable. The rest of the log is readable.
    #[error("log {log} is corrupt at index {from} (offset {from_offset}): {reason}")]
    Damaged {
        /// The log.
        log: LogId,
        /// The first index that cannot be read.
        from: RaftIndex,
        /// The offset of its first record.
        from_offset: Offset,
        /// What was found.
        reason: String,
    },

    /// A file that the whole directory needs (identity, both checkpoints) is unreadable.
    #[error("{path} is corrupt: {reason}")]
    Corrupt {
        /// The file, relative to the data directory.
        path: String,
        /// What was found.
        reason: String,
    },

    /// Another process uses the data directory.
    #[error("the data directory is in use by another process (lock file {path})")]
    Locked {
        /// The lock file, relative to the data directory.
        path: String,
    },

    /// The data directory was written by a version that this one does not know.
    #[error(
        "the data directory has format version {found}, and this program reads up to {known}: use \
         a newer release"
    )]
    UnsupportedFormat {
        /// The version found.
        found: u32,
        /// The newest version known.
        known: u32,
    },

    /// The caller broke a rule of the interface. Nothing was changed.
    #[error("refused: {reason}")]
    Invalid {
        /// The rule and what was asked.
        reason: String,
    },

    /// An I/O error that does not affect durability (opening, listing, reading).
    #[error(transparent)]
    Io(fs::Error),
}

impl From<fs::Error> for Error {
    /// Separates transient shortages from other I/O errors.
    fn from(error: fs::Error) -> Self {
        Self::of_shortage(&error).unwrap_or(Self::Io(error))
    }
}

/// What an error makes unusable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// One log.
    Log(LogId),
    /// The data directory: its journal or checkpoint failed.
    Directory,
}

impl std::fmt::Display for Scope {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Log(log) => write!(f, "log {log}"),
            Self::Directory => f.write_str("the data directory"),
        }
    }
}

impl Error {
    /// Whether the same call may succeed later without intervention.
    pub fn is_retriable(&self) -> bool {
        matches!(self, Self::NoSpace { .. } | Self::Exhausted { .. })
    }

    /// Whether a directory cannot be opened because it has no whole checkpoint.
    pub fn is_loss_of_checkpoints(&self) -> bool {
        let is_checkpoint =
            |path| std::path::Path::new(path).starts_with(crate::checkpoint::DIRECTORY);
        matches!(self, Self::Corrupt { path, .. } if is_checkpoint(path))
    }

    /// The error for a transient resource shortage, if `error` is one.
    pub(crate) fn of_shortage(error: &fs::Error) -> Option<Self> {
        let reason = error.to_string();
        Some(match error.shortage()? {
            Shortage::Space => Self::NoSpace { reason },
            shortage => Self::Exhausted { shortage, reason },
        })
    }

    pub(crate) fn invalid(reason: impl Into<String>) -> Self {
        Self::Invalid {
            reason: reason.into(),
        }
    }
}
