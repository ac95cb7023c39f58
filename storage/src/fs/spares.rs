//! Reserved file handles, so that storage keeps working when the process has used up all others.
//!
//! A store sometimes needs a handle briefly: to sync a directory, start the next file or read an
//! old segment. If the system has none left, a spare is closed to make room. Spares are reopened
//! once other files are closed.

use std::fs::File;
use std::io;
use std::path::Path;

use rustix::io::Errno;

use crate::mutex::lock;
use crate::sync::{Mutex, MutexGuard};

/// Handles reserved for each data directory. Each lets one more file be opened while none is
/// closed.
const SPARE_HANDLES: usize = 16;

/// The handles that are kept back.
#[derive(Debug)]
pub(super) struct Spares {
    directory: File,
    kept: Mutex<Vec<File>>,
}

impl Spares {
    /// Takes the handles, as far as the system has them.
    pub(super) fn new(directory: &Path) -> io::Result<Self> {
        let spares = Self {
            directory: File::open(directory)?,
            kept: Mutex::default(),
        };
        spares.restore();
        Ok(spares)
    }

    /// Runs `open`, closing spares if no other handle is available.
    pub(super) fn lend<T>(&self, mut open: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        loop {
            match open() {
                // Another thread may take the freed handle. The next spare is closed then.
                Err(error) if is_out_of_handles(&error) && self.lock().pop().is_some() => {}
                opened => {
                    if opened.is_ok() {
                        self.restore();
                    }
                    return opened;
                }
            }
        }
    }

    fn restore(&self) {
        let mut kept = self.lock();
        while kept.len() < SPARE_HANDLES
            && let Ok(spare) = self.directory.try_clone()
        {
            kept.push(spare);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<File>> {
        // A panic while the lock was held leaves a list of open files.
        lock(&self.kept)
    }
}

fn is_out_of_handles(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::MFILE | Errno::NFILE)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_spare_serves_once_until_there_are_handles_again() {
        let directory = tempfile::tempdir().unwrap();
        let spares = Spares::new(directory.path()).unwrap();
        // So many handles are missing: each spare that is closed is one less.
        let short_of = |missing: usize| {
            let there = spares.lock().len();
            let spares = &spares;
            move || match there - spares.lock().len() {
                closed if closed >= missing => Ok(closed),
                _ => Err(Errno::MFILE.into()),
            }
        };
        assert_eq!(spares.lend(short_of(3)).unwrap(), 3);
        assert_eq!(spares.lock().len(), SPARE_HANDLES, "there were some again");
        let refused = spares.lend(short_of(SPARE_HANDLES + 1)).unwrap_err();
        assert!(is_out_of_handles(&refused));
        let other = spares.lend(|| Err::<(), _>(Errno::IO.into())).unwrap_err();
        assert!(!is_out_of_handles(&other));
        assert_eq!(spares.lock().len(), 0, "nothing says that there are some");
        spares.lend(|| Ok(())).unwrap();
        assert_eq!(spares.lock().len(), SPARE_HANDLES);
    }
}
