//! Keeps other processes, and other stores of this one, out of the data directory.

use std::path::Path;
use std::sync::{Arc, Weak};

use crate::error::{Error, Result};
use crate::fs::{Fs, LockGuard};

const NAME: &str = "lock";

/// Held until it is dropped.
#[derive(Debug)]
pub(crate) struct DirectoryLock {
    _guard: LockGuard,
    /// Dropped after the guard, so that a watch never reports the release too early.
    held: Arc<()>,
}

/// Tells when a [`Store`](crate::Store) has released its data directory, without keeping it.
#[derive(Debug)]
pub struct LockWatch(Weak<()>);

impl DirectoryLock {
    /// # Errors
    /// [`Error::Locked`] if another process holds the lock.
    pub(crate) fn take(fs: &dyn Fs) -> Result<Self> {
        match fs.lock(Path::new(NAME)) {
            Ok(guard) => Ok(Self {
                _guard: guard,
                held: Arc::default(),
            }),
            Err(error) if error.is_locked() => Err(Error::Locked {
                path: NAME.to_owned(),
            }),
            Err(error) => Err(Error::Io(error)),
        }
    }

    pub(crate) fn watch(&self) -> LockWatch {
        LockWatch(Arc::downgrade(&self.held))
    }
}

impl LockWatch {
    /// Whether the directory can be opened again.
    pub fn is_released(&self) -> bool {
        self.0.strong_count() == 0
    }
}
