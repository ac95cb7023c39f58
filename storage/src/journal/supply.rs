//! Where journal files come from and go to.
//!
//! Creating, renaming and removing files waits for the file system's own journal. So another thread
//! prepares the next file and releases old ones, without the lock under which groups are written.
//! A prepared file has no header with its number yet, so a start finds no groups in it.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;

use super::file::{DIRECTORY, FILES};
use super::zeros::ZerosAhead;
use crate::config::BLOCK_BYTES;
use crate::fs::{self, File, Fs};
use crate::mutex::lock;
use crate::pool::Pool;
use crate::sync::Mutex;

/// The fraction of a journal file that suffices if there is no space for a whole one.
const SMALL_FILE_PART: u64 = 16;
/// In a smaller one, the two headers would take much of the space.
const LEAST_SMALL_FILE_BYTES: u64 = 8 * BLOCK_BYTES;

/// The files of a journal.
pub(super) struct Supply {
    fs: Arc<dyn Fs>,
    pool: Arc<Pool>,
    file_bytes: u64,
    next: Mutex<Next>,
    /// Number and size of the files that were begun, from oldest to newest.
    begun: Mutex<VecDeque<(u64, u64)>>,
}

struct Next {
    number: u64,
    prepared: Option<JournalFile>,
}

/// An open file under its final name.
pub(super) struct JournalFile {
    pub(super) number: u64,
    pub(super) file: Arc<dyn File>,
    pub(super) zeros: ZerosAhead,
    is_name_durable: bool,
}

impl Supply {
    pub(super) fn new(
        fs: Arc<dyn Fs>,
        pool: Arc<Pool>,
        file_bytes: u64,
        next_number: u64,
        begun: Vec<(u64, u64)>,
    ) -> Self {
        Self {
            fs,
            pool,
            file_bytes,
            next: Mutex::new(Next {
                number: next_number,
                prepared: None,
            }),
            begun: Mutex::new(begun.into()),
        }
    }

    /// Creates the next file unless it is there, and makes its name and size durable.
    pub(super) fn prepare(&self) -> fs::Result<()> {
        let mut next = lock(&self.next);
        if next.prepared.is_none() {
            let mut created = self.create(next.number, self.file_bytes)?;
            let synced = created.file.sync_data();
            if let Err(error) = synced.and_then(|()| self.sync_name(&mut created)) {
                return Err(self.discard(created, error));
            }
            next.prepared = Some(created);
        }
        Ok(())
    }

    /// Begins the next file, of at least `least_bytes`. After an error the next attempt gets the
    /// same number.
    pub(super) fn begin(
        &self,
        least_bytes: u64,
        write_header: impl FnOnce(&JournalFile) -> fs::Result<()>,
    ) -> fs::Result<JournalFile> {
        let mut next = lock(&self.next);
        if (next.prepared.as_ref()).is_some_and(|prepared| prepared.file.len() < least_bytes) {
            self.pool.give(&FILES.path(next.number), self.file_bytes)?;
            next.prepared = None;
        }
        let begun = match next.prepared.take() {
            Some(prepared) => prepared,
            None => self.create_at_least(next.number, least_bytes)?,
        };
        if let Err(error) = write_header(&begun) {
            return Err(self.discard(begun, error));
        }
        lock(&self.begun).push_back((begun.number, begun.file.len()));
        next.number += 1;
        Ok(begun)
    }

    /// Makes the name of a file durable, unless it is.
    pub(super) fn sync_name(&self, file: &mut JournalFile) -> fs::Result<()> {
        if !file.is_name_durable {
            self.fs.sync_dir(Path::new(DIRECTORY))?;
            file.is_name_durable = true;
        }
        Ok(())
    }

    /// Releases the files below `number`. One caller at a time.
    pub(super) fn release_below(&self, number: u64) -> fs::Result<()> {
        let oldest = || lock(&self.begun).front().copied();
        while let Some((old, bytes)) = oldest().filter(|(old, _)| *old < number) {
            self.pool.give(&FILES.path(old), bytes)?;
            lock(&self.begun).pop_front();
        }
        Ok(())
    }

    /// Removes a file that met `error`, and returns the error to report.
    fn discard(&self, failed: JournalFile, error: fs::Error) -> fs::Error {
        drop(failed.file);
        match self.fs.remove_file(&FILES.path(failed.number)) {
            Err(removal) if error.shortage().is_some() => removal,
            _ => error,
        }
    }

    /// On a full disk a small file will do. It shares the last of the reserve with checkpoints.
    fn create_at_least(&self, number: u64, least_bytes: u64) -> fs::Result<JournalFile> {
        match self.create(number, self.file_bytes.max(least_bytes)) {
            Err(error) if error.is_no_space() => {
                let small = (self.file_bytes / SMALL_FILE_PART).next_multiple_of(BLOCK_BYTES);
                let small = small.max(LEAST_SMALL_FILE_BYTES.min(self.file_bytes));
                let create = || self.create(number, small.max(least_bytes));
                if least_bytes > self.file_bytes {
                    return create();
                }
                self.pool.with_reserve(create)
            }
            created => created,
        }
    }

    fn create(&self, number: u64, bytes: u64) -> fs::Result<JournalFile> {
        let file = self.pool.take(&FILES.path(number), bytes)?;
        Ok(JournalFile {
            number,
            zeros: ZerosAhead::new(file.unwritten()),
            file,
            is_name_durable: false,
        })
    }
}
