//! What outlives a single checkpoint.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use super::base::Base;
use super::{Begun, Contents};
use crate::directory::Directory;
use crate::error::{Error, Result};
use crate::journal::Start;
use crate::mutex::lock;
use crate::sync::{Mutex, MutexGuard};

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
    /// Since when turns wait for the next checkpoint.
    full_since: Option<Instant>,
    /// The snapshot files that the newest checkpoint names.
    snapshots: BTreeSet<PathBuf>,
    /// The progress of the last attempt, if it was aborted.
    abandoned: Option<Begun>,
    is_differential: bool,
    /// The bases of the retained checkpoints: of the even one, and of the odd one.
    bases: [Option<Base>; 2],
}

impl Progress {
    /// Checkpoint `newest`, which names these snapshot files, is the only one that counts.
    pub(crate) fn new(newest: &Contents, snapshots: BTreeSet<PathBuf>) -> Self {
        let mut bases = [None, None];
        let base = newest.difference.as_ref().map(|it| it.base);
        bases[parity(newest.number)] = base.map(Base::of_earlier_run);
        let state = ProgressState {
            newest: newest.number,
            journal: newest.journal,
            is_differential: false,
            bases,
            is_running: false,
            covered_bytes: 0,
            full_since: None,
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

    /// A checkpoint that has this number or a higher one will have begun after this call.
    pub(crate) fn next_to_begin(&self) -> u64 {
        let state = self.state();
        state.newest + 1 + u64::from(state.is_running)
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

    /// Bytes that were written after the newest checkpoint began.
    pub(crate) fn uncovered_bytes(&self, directory: &Directory) -> u64 {
        let written_bytes = directory.journal.written_bytes();
        written_bytes.saturating_sub(self.state().covered_bytes)
    }

    /// Whether `limit_bytes` or more are uncovered. Records since when that is so.
    pub(crate) fn is_full(&self, directory: &Directory, limit_bytes: u64) -> bool {
        let written_bytes = directory.journal.written_bytes();
        let mut state = self.state();
        let is_full = written_bytes.saturating_sub(state.covered_bytes) >= limit_bytes;
        if is_full {
            state.full_since.get_or_insert_with(Instant::now);
        }
        is_full
    }

    pub(crate) fn full_for(&self) -> Option<Duration> {
        self.state().full_since.map(|since| since.elapsed())
    }

    /// Makes checkpoint `number` the newest. Returns where the journal of the one before begins.
    pub(crate) fn advance(&self, number: u64, journal: Start, written_bytes: u64) -> Start {
        let mut state = self.state();
        state.newest = number;
        state.covered_bytes = written_bytes;
        state.full_since = None;
        std::mem::replace(&mut state.journal, journal)
    }

    /// Notes which snapshot files the newest checkpoint names. Returns those of the one before.
    pub(crate) fn swap_snapshots(&self, named: BTreeSet<PathBuf>) -> BTreeSet<PathBuf> {
        std::mem::replace(&mut self.state().snapshots, named)
    }

    pub(crate) fn set_differential(&self, is_differential: bool) {
        self.state().is_differential = is_differential;
    }

    pub(super) fn is_differential(&self) -> bool {
        self.state().is_differential
    }

    /// The base of the checkpoint whose place `number` takes.
    pub(super) fn base_for(&self, number: u64) -> Option<Base> {
        self.state().bases[parity(number)].clone()
    }

    pub(super) fn set_base(&self, number: u64, base: Option<Base>) {
        self.state().bases[parity(number)] = base;
    }

    /// The files of the bases that the retained checkpoints need.
    pub(super) fn base_files(&self) -> Vec<PathBuf> {
        let state = self.state();
        Vec::from_iter(state.bases.iter().flatten().map(|base| base.name.path()))
    }

    fn state(&self) -> MutexGuard<'_, ProgressState> {
        // Only plain stores change the state, so it is consistent even after a panic.
        lock(&self.state)
    }
}

fn parity(number: u64) -> usize {
    usize::from(number % 2 == 1)
}
