//! Decides when a checkpoint is merged as a whole.
//!
//! fjall passes a table down to the next level where that is cheapest. The keys of windows, timers
//! and buffered events ascend, so new tables overlap nothing and go down unmerged, while the one
//! with the deletes spans all that are older, and stays. Nothing would free those entries, nor
//! large values that small ones have replaced.

use std::collections::VecDeque;
use std::sync::mpsc::TryRecvError;
use std::sync::{Arc, Weak};

use fjall::{AbstractTree, Keyspace, SeqNo};

use super::{Ending, HEADER_KEY};
use crate::error::Result;

/// Each takes one read.
const SAMPLED_TABLES: usize = 32;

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
}

/// Whether most of the bytes are deleted or replaced. A table's last entry stands for all of them.
///
/// The merge writes only the others, so it costs less than the writes that have made it due.
pub(super) fn is_due(keyspace: &Keyspace) -> fjall::Result<bool> {
    let version = keyspace.tree.current_version();
    let merged = version.iter_levels().skip(1);
    let levels = Vec::from_iter(merged.filter(|level| !level.is_empty()));
    // Each merge into the last level frees what it deletes or replaces.
    if levels.len() < 2 {
        return Ok(false);
    }
    let runs = levels.iter().flat_map(|level| level.iter());
    let tables = Vec::from_iter(runs.flat_map(|run| run.iter()));
    let (mut kept_bytes, mut dead_bytes) = (0, 0);
    for table in tables.iter().step_by(tables.len().div_ceil(SAMPLED_TABLES)) {
        let last = table.metadata.key_range.max();
        let newest = keyspace.tree.get_internal_entry(last, SeqNo::MAX)?;
        let is_kept = newest.is_some_and(|it| it.key.seqno <= table.get_highest_seqno());
        // Each write replaces the header, whatever becomes of the entries before it.
        match is_kept || **last == *HEADER_KEY {
            true => kept_bytes += table.metadata.file_size,
            false => dead_bytes += table.metadata.file_size,
        }
    }
    Ok(dead_bytes > kept_bytes)
}
