//! Decides when a checkpoint is merged as a whole.
//!
//! fjall passes a table down to the next level where that is cheapest. The keys of windows, timers
//! and buffered events ascend, so new tables overlap nothing and go down unmerged, while the one
//! with the deletes spans all that are older, and stays. Nothing would free those entries.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::mpsc::TryRecvError;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use fjall::{AbstractTree, Keyspace};

use super::Ending;
use crate::error::Result;

/// Each takes one read.
const SAMPLED_TABLES: usize = 32;

/// The sweeps of stopped copies. Each keeps its folder locked until it or the process ends.
static ABANDONED: Mutex<Vec<(PathBuf, Ending)>> = Mutex::new(Vec::new());

/// Those of one state folder. Each needs room for a further copy, so one runs at a time.
#[derive(Default)]
pub(super) struct Sweeps {
    /// The last one, until its result is taken.
    running: Option<Ending>,
    /// The checkpoints that were written meanwhile, so that none is passed over for good.
    waiting: VecDeque<Weak<Keyspace>>,
}

impl Sweeps {
    /// Unless one runs, calls `begin` for the checkpoints in the order in which they have asked,
    /// until one begins. Fails if the last one has failed.
    pub(super) fn ask(
        &mut self,
        written: &Arc<Keyspace>,
        mut begin: impl FnMut(&Keyspace) -> Result<Option<Ending>>,
    ) -> Result<()> {
        let written = Arc::downgrade(written);
        if !self.waiting.iter().any(|it| it.ptr_eq(&written)) {
            self.waiting.push_back(written);
        }
        while !self.is_running()?
            && let Some(next) = self.waiting.pop_front()
        {
            if let Some(keyspace) = next.upgrade() {
                self.running = begin(&keyspace)?;
            }
        }
        Ok(())
    }

    /// Fails once if the last one has failed.
    pub(super) fn is_running(&mut self) -> Result<bool> {
        match self.running.as_ref().map(Ending::try_recv) {
            Some(Err(TryRecvError::Empty)) => Ok(true),
            ended => {
                self.running = None;
                ended.and_then(Result::ok).transpose().map(|_| false)
            }
        }
    }

    /// It can take minutes and cannot be cancelled, but the end of the process does it no harm.
    pub(super) fn abandon(&mut self, folder: &Path) {
        let mut all = abandoned();
        all.retain(|(_, ending)| matches!(ending.try_recv(), Err(TryRecvError::Empty)));
        all.extend((self.running.take()).map(|ending| (folder.to_owned(), ending)));
    }
}

fn abandoned() -> MutexGuard<'static, Vec<(PathBuf, Ending)>> {
    ABANDONED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Waits until no sweep of a stopped copy in this process holds the folder.
pub(super) fn await_abandoned(folder: &Path) {
    let found = abandoned().extract_if(.., |it| it.0 == folder).next();
    drop(found.map(|(_, ending)| ending.recv()));
}

/// Whether most of the bytes belong to deleted keys. A table's last key stands for all of its keys.
///
/// The merge writes only the others, so it costs less than the writes that have made it due.
pub(super) fn is_due(keyspace: &Keyspace) -> fjall::Result<bool> {
    let version = keyspace.tree.current_version();
    let merged = version.iter_levels().skip(1);
    let levels = Vec::from_iter(merged.filter(|level| !level.is_empty()));
    // Each merge into the last level frees what it deletes.
    if levels.len() < 2 || keyspace.tree.tombstone_count() == 0 {
        return Ok(false);
    }
    let runs = levels.iter().flat_map(|level| level.iter());
    let tables = Vec::from_iter(runs.flat_map(|run| run.iter()));
    let (mut kept_bytes, mut deleted_bytes) = (0, 0);
    for table in tables.iter().step_by(tables.len().div_ceil(SAMPLED_TABLES)) {
        match keyspace.contains_key(table.metadata.key_range.max())? {
            true => kept_bytes += table.metadata.file_size,
            false => deleted_bytes += table.metadata.file_size,
        }
    }
    Ok(deleted_bytes > kept_bytes)
}
