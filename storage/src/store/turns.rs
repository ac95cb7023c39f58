//! Turns, and the syncs of the journal that make them durable.

use super::Store;
use crate::directory::Directory;
use crate::error::Result;
use crate::journal::{Ticket, Turn};

impl Store {
    /// Begins a turn: a set of journal records submitted together.
    pub fn turn(&self) -> Turn {
        self.directory.journal.turn()
    }

    /// Queues the turn for the next sync. A turn that needs no sync gets the ticket of the last one
    /// that did.
    pub fn submit(&self, turn: Turn) -> Ticket {
        self.directory.journal.submit(turn)
    }

    /// Writes all submitted turns with one sync and returns the highest durable ticket. Blocks;
    /// concurrent calls are serialized.
    ///
    /// # Errors
    /// [`crate::Error::NoSpace`], [`crate::Error::Exhausted`]: the turns stay queued.
    /// [`crate::Error::Poisoned`], permanently, after any other failure.
    pub fn sync(&self) -> Result<Ticket> {
        self.directory.journal.sync()
    }

    /// The highest ticket issued.
    pub fn submitted(&self) -> Ticket {
        self.directory.journal.submitted()
    }

    /// The highest durable ticket.
    pub fn synced(&self) -> Ticket {
        self.directory.journal.synced()
    }

    /// Whether something submitted waits for [`Store::sync`].
    pub fn has_unsynced(&self) -> bool {
        self.directory.journal.has_unsynced()
    }

    /// Whether [`Store::heartbeat_journal`] has something to write.
    pub fn needs_heartbeat(&self) -> bool {
        self.directory.journal.needs_heartbeat()
    }

    /// Writes a journal group that marks the previous one as synced, plus pending commit indexes.
    /// Call it within 10 ms of the last sync if nothing was submitted since, and again while
    /// [`Store::needs_heartbeat`]. Blocks.
    ///
    /// # Errors
    /// As [`Store::sync`].
    pub fn heartbeat_journal(&self) -> Result<()> {
        self.directory.journal.heartbeat()
    }

    /// Notes outside the journal how far that is synced, so that a start can tell a lost end from
    /// an unfinished write. Call it periodically. Blocks.
    pub fn mark_journal_end(&self) {
        if self.poisoned().is_none() {
            self.directory.journal.advance_mark();
        }
    }

    /// Rises when it is time for [`Store::prepare_journal_file`]: the number of the newest journal
    /// file that is half full.
    pub fn half_full_journal_file(&self) -> u64 {
        self.directory.journal.half_full_file()
    }

    /// Gets the next journal file ready, so that no sync waits for its creation. Optional. Does
    /// nothing on a disk that is nearly full. Blocks.
    ///
    /// # Errors
    /// [`crate::Error::Poisoned`].
    pub fn prepare_journal_file(&self) -> Result<()> {
        let Directory {
            gauge,
            config,
            journal,
            ..
        } = &*self.directory;
        match (gauge.check(config.journal_file_bytes)).and_then(|()| journal.prepare_file()) {
            Err(error) if error.is_retriable() => Ok(()),
            prepared => prepared,
        }
    }
}
