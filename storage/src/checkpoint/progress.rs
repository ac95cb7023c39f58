//! What outlives a single checkpoint.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard};

use super::Begun;
use crate::error::{Error, Result};
use crate::journal::Start;
use crate::mutex::lock;

/// The existing checkpoints, and whether one is running.
#[derive(Debug)]
pub(crate) struct Progress {
    state: Mutex<ProgressState>,
}

#[derive(Debug)]
struct ProgressState {
    newest: u64,
    /// Where the newest checkpoint's journal begins.
    journal: Start,
    is_running: bool,
    /// Bytes that were written when the newest checkpoint began.
    covered_bytes: u64,
    /// The snapshot files that the newest checkpoint names.
    snapshots: BTreeSet<PathBuf>,
    /// The progress of the last attempt, if it was aborted.
    abandoned: Option<Begun>,
}

impl Progress {
    /// Checkpoint `newest`, whose journal begins at `journal` and which names these snapshot files,
    /// is the only one that counts.
    pub(crate) fn new(newest: u64, journal: Start, snapshots: BTreeSet<PathBuf>) -> Self {
        let state = ProgressState {
            newest,
            journal,
            is_running: false,
            covered_bytes: 0,
            snapshots,
            abandoned: None,
        };
        Self {
            state: Mutex::new(state),
        }
    }

    pub(crate) fn newest(&self) -> u64 {
        self.state().newest
    }

    pub(crate) fn begin(&self) -> Result<()> {
        let mut state = self.state();
        if state.is_running {
            return Err(Error::invalid("a checkpoint is already running"));
        }
        state.is_running = true;
        Ok(())
    }

    /// The checkpoint is done.
    pub(crate) fn end(&self) {
        self.state().is_running = false;
    }

    /// Abandons the checkpoint. The next one may reuse its work.
    pub(crate) fn abandon(&self, begun: Begun) {
        let mut state = self.state();
        state.is_running = false;
        state.abandoned = Some(begun);
    }

    /// The progress of the last attempt, if it was aborted.
    pub(crate) fn take_abandoned(&self) -> Option<Begun> {
        self.state().abandoned.take()
    }

    /// Where the newest checkpoint's journal begins.
    pub(crate) fn journal(&self) -> Start {
        self.state().journal
    }

    pub(crate) fn is_running(&self) -> bool {
        self.state().is_running
    }

    pub(crate) fn covered_bytes(&self) -> u64 {
        self.state().covered_bytes
    }

    /// Makes checkpoint `number` the newest. Returns where the journal of the one before begins.
    pub(crate) fn advance(&self, number: u64, journal: Start, written_bytes: u64) -> Start {
        let mut state = self.state();
        state.newest = number;
        state.covered_bytes = written_bytes;
        std::mem::replace(&mut state.journal, journal)
    }

    /// Notes which snapshot files the newest checkpoint names. Returns those of the one before.
    pub(crate) fn swap_snapshots(&self, named: BTreeSet<PathBuf>) -> BTreeSet<PathBuf> {
        std::mem::replace(&mut self.state().snapshots, named)
    }

    fn state(&self) -> MutexGuard<'_, ProgressState> {
        // Only plain stores change the state, so it is consistent even after a panic.
        lock(&self.state)
    }
}
