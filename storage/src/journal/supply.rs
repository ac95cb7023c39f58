//! Where journal files come from and go to.
//!
//! Creating, renaming and removing files waits for the file system's own journal. So another thread
//! prepares the next file and releases old ones, without the lock under which groups are written.
//! A prepared file has no header with its number yet, so a start finds no groups in it.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;

use super::file::{DIRECTORY, FILES};
use super::group::second_header_position;
use super::zeros::ZerosAhead;
use crate::config::BLOCK_BYTES;
use crate::fs::{self, File, Fs};
use crate::mutex::lock;
use crate::pool::Pool;
use crate::purge::{Claim, Epoch, Epochs, Leftovers};
use crate::sync::Mutex;

/// The fraction of a journal file that suffices if there is no space for a whole one.
const SMALL_FILE_PART: u64 = 16;
/// In a smaller one, the two headers would take much of the space.
const LEAST_SMALL_FILE_BYTES: u64 = 8 * BLOCK_BYTES;

/// The files of a journal.
pub(crate) struct Supply {
    fs: Arc<dyn Fs>,
    pool: Arc<Pool>,
    epochs: Arc<Epochs>,
    file_bytes: u64,
    next: Mutex<Next>,
    /// The files that take no more groups, from oldest to newest. Not locked during I/O.
    closed: Mutex<VecDeque<ClosedFile>>,
    /// Held while closed files are released or erased.
    tending: Mutex<()>,
}

#[derive(Clone)]
struct ClosedFile {
    number: u64,
    bytes: u64,
    /// Where its groups end, and their claim. `None` if it has no group.
    groups: Option<(u64, Claim)>,
    /// What follows the groups.
    leftovers: Leftovers,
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
    /// What it holds from its earlier uses.
    pub(super) leftovers: Leftovers,
    /// Present from its first group on: any record in the file may be removed after that.
    pub(super) groups: Option<Claim>,
    is_name_durable: bool,
}

impl Supply {
    /// `found` are the numbers and sizes of the existing files.
    pub(crate) fn new(
        fs: Arc<dyn Fs>,
        pool: Arc<Pool>,
        epochs: Arc<Epochs>,
        file_bytes: u64,
        next_number: u64,
        found: &[(u64, u64)],
    ) -> Self {
        let closed = found.iter().map(|&(number, bytes)| ClosedFile {
            number,
            bytes,
            groups: Some((bytes, epochs.claim())),
            leftovers: Leftovers::default(),
        });
        Self {
            closed: Mutex::new(closed.collect()),
            fs,
            pool,
            epochs,
            file_bytes,
            next: Mutex::new(Next {
                number: next_number,
                prepared: None,
            }),
            tending: Mutex::default(),
        }
    }

    /// A claim in the current epoch of the purges.
    pub(super) fn claim(&self) -> Claim {
        self.epochs.claim()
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
        if let Some(prepared) = &mut next.prepared
            && prepared.file.len() < least_bytes
        {
            let path = FILES.path(prepared.number);
            (self.pool).give(&path, self.file_bytes, &mut prepared.leftovers)?;
            next.prepared = None;
        }
        let begun = match next.prepared.take() {
            Some(prepared) => prepared,
            None => self.create_at_least(next.number, least_bytes)?,
        };
        if let Err(error) = write_header(&begun) {
            return Err(self.discard(begun, error));
        }
        next.number += 1;
        Ok(begun)
    }

    /// Takes back a file that was begun, and whose groups end at `end`.
    pub(super) fn close(&self, mut file: JournalFile, end: u64) {
        file.leftovers.note_overwritten(end);
        lock(&self.closed).push_back(ClosedFile {
            number: file.number,
            bytes: file.file.len(),
            groups: file.groups.map(|claim| (end, claim)),
            leftovers: file.leftovers,
        });
    }

    /// Makes the name of a file durable, unless it is.
    pub(super) fn sync_name(&self, file: &mut JournalFile) -> fs::Result<()> {
        if !file.is_name_durable {
            self.fs.sync_dir(Path::new(DIRECTORY))?;
            file.is_name_durable = true;
        }
        Ok(())
    }

    /// Releases the files below `number`.
    pub(super) fn release_below(&self, number: u64) -> fs::Result<()> {
        let _tending = lock(&self.tending);
        let oldest = || lock(&self.closed).front().cloned();
        while let Some(mut old) = oldest().filter(|old| old.number < number) {
            if let Some((end, claim)) = old.groups {
                // The headers hold no records.
                let end = end.min(second_header_position(old.bytes));
                old.leftovers.add(BLOCK_BYTES..end, claim);
            }
            let path = FILES.path(old.number);
            self.pool.give(&path, old.bytes, &mut old.leftovers)?;
            lock(&self.closed).pop_front();
        }
        Ok(())
    }

    /// Whether a closed file has groups that the purge of `epoch` must remove.
    pub(super) fn has_due_groups(&self, epoch: Epoch) -> bool {
        let closed = lock(&self.closed);
        let mut groups = closed.iter().filter_map(|file| file.groups.as_ref());
        groups.any(|(_, claim)| claim.is_due(epoch))
    }

    /// Durably erases the due leftovers of the prepared file. Blocks.
    pub(super) fn erase_due_in_prepared(&self, epoch: Epoch) -> fs::Result<()> {
        let mut next = lock(&self.next);
        if let Some(prepared) = &mut next.prepared
            && prepared.leftovers.has_due(epoch)
        {
            let path = FILES.path(prepared.number);
            prepared.leftovers.purge(&*self.fs, &path, epoch)?;
            prepared.zeros = ZerosAhead::new(prepared.file.unwritten());
        }
        Ok(())
    }

    /// The same for the closed files.
    pub(super) fn erase_due_in_closed(&self, epoch: Epoch) -> fs::Result<()> {
        // Meanwhile files are only added, at the end.
        let _tending = lock(&self.tending);
        let closed = lock(&self.closed).clone();
        for (place, mut file) in closed.into_iter().enumerate() {
            let path = FILES.path(file.number);
            file.leftovers.purge(&*self.fs, &path, epoch)?;
            lock(&self.closed)[place] = file;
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
        let (file, leftovers) = self.pool.take(&FILES.path(number), bytes)?;
        Ok(JournalFile {
            number,
            zeros: ZerosAhead::new(file.unwritten()),
            file,
            leftovers,
            groups: None,
            is_name_durable: false,
        })
    }
}
