//! Checkpoints, which allow old journal files to be deleted.
//!
//! A checkpoint rolls the journal at a position J, syncs every segment written before J, and
//! captures each changed log's state at one applied index. It writes these states to one file, with
//! the previous checkpoint's entries for unchanged logs. Recovery loads the newest intact
//! checkpoint and replays the journal from its J.
//!
//! - The last two checkpoints are kept, with the journal from the older one's J, in case the newest
//!   is damaged.
//! - Captured state may be newer than J. Replay recognizes the records it already reflects, because
//!   positions, generations and terms only grow.
//! - If captured state needs turns that came after J, the journal is synced first. Otherwise it is
//!   not, because a journal without room waits for the checkpoint.
//! - Only checkpoints delete segments, once neither retained checkpoint nor the journal references
//!   them.
//! - A store may write only what differs from an earlier checkpoint ([`base`]).
//! - If a segment cannot be synced, its journaled frames are journaled again after J ([`carry`]).
//! - A retry after a failure reuses J instead of starting another journal file, unless a checkpoint
//!   interval's worth of bytes was written since.

mod base;
mod carry;
mod clean_up;
mod entry;
mod file;
mod lazy_snapshot;
mod progress;
mod snapshot_file;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use base::Base;
use carry::Carried;
pub(crate) use clean_up::remove_log_directory;
pub(crate) use entry::{Applied, LogEntry, LogStart, NO_LIMIT, SegmentEntry, Snapshot};
pub(crate) use file::{
    Contents, DIRECTORY, FILES, read, read_whole, snapshot_path, write, write_durably, write_whole,
};
pub use lazy_snapshot::LazySnapshot;
pub(crate) use progress::Progress;
pub(crate) use snapshot_file::load_snapshot;
use snapshot_file::store_snapshot;

use crate::directory::{Directory, Registry};
use crate::error::{Error, Result, Scope};
use crate::fs;
use crate::journal::Start;
use crate::log::{Frontier, Omitted, sync_or_poison};
use crate::sync::Ordering;
use crate::{LogId, SlowKind};

/// A checkpoint in progress. Its steps: [`crate::Store::begin_checkpoint`],
/// [`Checkpoint::sync_segments`] on any thread, [`crate::Log::capture`] for each changed log on
/// that log's thread, then [`Checkpoint::finish`]. Dropping it aborts it.
#[derive(Debug)]
pub struct Checkpoint {
    directory: Arc<Directory>,
    progress: Arc<Progress>,
    /// `None` once it is finished.
    begun: Option<Begun>,
    synced_group: u64,
    /// How often each log had changed when the checkpoint began.
    changes: BTreeMap<LogId, u64>,
    changed: Vec<LogId>,
}

/// The starting point of a checkpoint. An aborted checkpoint passes it to the next.
#[derive(Debug)]
pub(crate) struct Begun {
    /// Where replay starts. Earlier frames will be in segments or journaled again.
    journal: Start,
    /// Bytes written before that, or again after it.
    covered_bytes: u64,
    /// The frames that were written again.
    carried: Carried,
}

/// One log's state, captured for a checkpoint.
#[derive(Debug)]
pub struct CapturedLog {
    pub(crate) entry: LogEntry,
    pub(crate) snapshot: LazySnapshot,
    pub(crate) retired: Omitted,
    /// Segments whose last frames may be in the applied state, and in no journal.
    pub(crate) cached: Vec<Arc<Frontier>>,
    /// Whether the entry must not become durable before the turns that it reflects.
    pub(crate) needs_journal: bool,
}

impl CapturedLog {
    /// Replaces the snapshot with one of the same index that [`Checkpoint::finish`] may encode.
    #[must_use]
    pub fn with_snapshot(self, snapshot: LazySnapshot) -> Self {
        Self { snapshot, ..self }
    }
}

impl Checkpoint {
    /// Rolls the journal and records which logs changed. The caller ensures that no other
    /// checkpoint is running.
    pub(crate) fn begin(directory: Arc<Directory>, progress: Arc<Progress>) -> Result<Self> {
        let begun = Begun::new(&directory, &progress)?;
        // Segments released from now on are retired by this checkpoint or the next.
        directory.has_leaving.store(false, Ordering::Release);
        directory.wants_checkpoint.store(false, Ordering::Release);
        let synced_group = directory.journal.synced_group();
        let registry = directory.registry();
        let changes: BTreeMap<_, _> = registry
            .logs
            .iter()
            .map(|(log, registered)| (*log, registered.shared.changes()))
            .collect();
        let is_changed = |log: &LogId| {
            let registered = &registry.logs[log];
            registered.entry.is_none()
                || changes[log] != registered.checkpointed_changes
                || registered.shared.has_front_cut_for_owner()
        };
        let changed = registry
            .logs
            .keys()
            .filter(|log| is_changed(log))
            .copied()
            .collect();
        drop(registry);
        Ok(Self {
            directory,
            progress,
            begun: Some(begun),
            synced_group,
            changes,
            changed,
        })
    }

    /// The logs that must be captured, unless they are deleted meanwhile: those that changed since
    /// the last checkpoint. It also lists those that a purge would like to have captured.
    pub fn changed(&self) -> &[LogId] {
        &self.changed
    }

    /// Syncs every segment that was written before the checkpoint began. Blocks. A segment that
    /// fails poisons only its own log, and its journaled frames stay in the journal.
    ///
    /// # Errors
    /// [`Error::Poisoned`] if the directory is poisoned. A retriable error or [`Error::Corrupt`] if
    /// frames that only the journal has cannot be journaled again, or a name temporarily cannot be
    /// synced. The old journal files must then be kept.
    pub fn sync_segments(&mut self) -> Result<()> {
        self.sync_segments_as_due(|_, all| all)
    }

    /// The same, in steps. `due` receives the number of synced segments and the total. It may
    /// block, and returns how many to sync concurrently next.
    ///
    /// # Errors
    /// As [`Checkpoint::sync_segments`].
    pub fn sync_segments_as_due(&mut self, due: impl FnMut(usize, usize) -> usize) -> Result<()> {
        self.directory.check()?;
        self.directory.frontiers.sync_all(due)?;
        let unsynced = self.directory.frontiers.unsynced();
        match &mut self.begun {
            Some(begun) if !unsynced.is_empty() => {
                begun.carry(&self.directory, self.progress.journal(), &unsynced)
            }
            _ => Ok(()),
        }
    }

    /// Writes the checkpoint and makes it the newest. Logs not in `captured` keep their previous
    /// entries. Blocks. Files that are no longer referenced are pooled or removed.
    ///
    /// # Errors
    /// [`Error::Invalid`] when a log of [`Checkpoint::changed`] is neither captured nor deleted; a
    /// retriable one: the last checkpoint stays, try again later; [`Error::Poisoned`]: the
    /// directory takes no more writes.
    pub fn finish(self, captured: Vec<CapturedLog>) -> Result<()> {
        self.finish_and_tell(captured, || {})
    }

    /// The same. `has_room` is called when turns may go on, before any file is removed.
    ///
    /// # Errors
    /// As [`Checkpoint::finish`].
    pub fn finish_and_tell(
        mut self,
        captured: Vec<CapturedLog>,
        has_room: impl FnOnce(),
    ) -> Result<()> {
        self.directory.check()?;
        let Some(begun) = &self.begun else {
            return Ok(());
        };
        let (journal, covered_bytes) = (begun.journal, begun.covered_bytes);
        let number = self.progress.newest() + 1;
        self.sync_cached(&captured)?;
        let needs_journal = captured.iter().any(|log| log.needs_journal);
        // Shards wait for the registry, so entries are encoded outside its lock.
        let encode = |log| self.place(log).map(|log| (log.entry.encode().into(), log));
        let captured: Result<Vec<_>> = captured.into_iter().map(encode).collect();
        let contents = {
            let mut registry = self.directory.registry();
            for (entry, log) in captured? {
                self.take(&mut registry, log, entry, number);
            }
            self.check_complete(&registry)?;
            self.contents(&mut registry, number, journal)
        };
        let directory = &self.directory;
        if needs_journal {
            directory.journal.sync()?;
        }
        self.write(&contents)?;
        self.begun = None;
        for log in directory.registry().logs.values() {
            log.shared
                .note_checkpointed(log.clean_offset, log.checkpointed_changes);
        }
        if let Some(waited) = self.progress.full_for() {
            let detail = || format!("until checkpoint {number}");
            (directory.slow_log).record(SlowKind::JournalFull, waited, detail);
        }
        let kept = self.progress.advance(number, journal, covered_bytes);
        has_room();
        self.clean_up(number, kept);
        Ok(())
    }

    /// Makes the checkpoint durable, as a difference if the store allows that.
    fn write(&self, whole: &Contents) -> Result<()> {
        let (directory, fs) = (&self.directory, &*self.directory.fs);
        let base = match self.progress.base_for(whole.number) {
            _ if !self.progress.is_differential() => None,
            Some(base) if base.is_close_to(whole) => Some(base),
            _ => Some(write_with_reserve(directory, || Base::write(fs, whole))?),
        };
        let difference = base.as_ref().map(|base| base.difference(whole));
        let contents = difference.as_ref().unwrap_or(whole);
        write_with_reserve(directory, || file::write(fs, contents))?;
        self.progress.set_base(whole.number, base);
        Ok(())
    }

    /// Syncs the cached frames that were appended since the segments were synced. A power loss
    /// would otherwise leave an applied state that is ahead of its log.
    fn sync_cached(&self, captured: &[CapturedLog]) -> Result<()> {
        let cached = captured.iter().flat_map(|log| &log.cached);
        let cached: Vec<_> = cached.map(Arc::clone).collect();
        sync_or_poison(&*self.directory.fs, &cached)
    }

    /// Stores a log's snapshot, and completes its entry with it.
    fn place(&self, mut captured: CapturedLog) -> Result<CapturedLog> {
        let snapshot = captured.snapshot.bytes();
        let LogEntry { log, applied, .. } = &mut captured.entry;
        applied.snapshot = store_snapshot(&self.directory, *log, applied.index, snapshot)?;
        Ok(captured)
    }

    /// Puts one captured log into the registry.
    fn take(&self, registry: &mut Registry, captured: CapturedLog, entry: Bytes, number: u64) {
        for sealed in captured.retired.take() {
            sealed.retire();
            registry.retired.push((number, sealed));
        }
        let log = captured.entry.log;
        // One that is missing was deleted meanwhile.
        if let Some(registered) = registry.logs.get_mut(&log) {
            registered.entry = Some(entry);
            registered.snapshot_file = captured.entry.snapshot_file();
            registered.clean_offset = captured.entry.cleaned.clean_offset;
            registered.checkpointed_changes = self.changes.get(&log).copied().unwrap_or(0);
        }
    }

    fn check_complete(&self, registry: &Registry) -> Result<()> {
        let is_missing = |log: &&LogId| {
            let registered = registry.logs.get(log);
            registered
                .is_some_and(|registered| registered.checkpointed_changes != self.changes[log])
        };
        match self.changed.iter().find(is_missing) {
            Some(log) => Err(Error::invalid(format!(
                "log {log} has changed and was not captured"
            ))),
            None => Ok(()),
        }
    }

    fn contents(&self, registry: &mut Registry, number: u64, journal: Start) -> Contents {
        for deleted in &mut registry.deleted {
            deleted.gone_since.get_or_insert(number);
        }
        Contents {
            number,
            journal,
            synced_group: self.synced_group,
            logs: registry
                .logs
                .values()
                .filter_map(|registered| registered.entry.clone())
                .collect(),
            deleted: registry
                .deleted
                .iter()
                .map(|deleted| (deleted.log, deleted.directory.clone()))
                .collect(),
            difference: None,
        }
    }
}

impl Drop for Checkpoint {
    fn drop(&mut self) {
        match self.begun.take() {
            Some(begun) => {
                self.directory.note_leaving();
                self.progress.abandon(begun);
            }
            None => self.progress.end(),
        }
    }
}

impl Begun {
    /// Rolls the journal, or reuses the position of an aborted attempt if little was written since.
    fn new(directory: &Directory, progress: &Progress) -> Result<Self> {
        let written_bytes = directory.journal.written_bytes();
        let is_recent = |begun: &Self| {
            written_bytes.saturating_sub(begun.covered_bytes)
                < directory.config.checkpoint_interval_bytes
        };
        if let Some(begun) = progress.take_abandoned().filter(is_recent) {
            return Ok(begun);
        }
        Ok(Self {
            journal: directory.journal.roll()?,
            covered_bytes: written_bytes,
            carried: Carried::default(),
        })
    }
}

/// Writes a new file, using reserved space if needed. After a transient error the file is ignored
/// and written again later; any other error poisons the directory.
fn write_with_reserve<T>(directory: &Directory, write: impl Fn() -> fs::Result<T>) -> Result<T> {
    directory.pool.with_reserve(write).map_err(|error| {
        if error.is_no_space() {
            let reason = error.to_string();
            return Error::NoSpace { reason };
        }
        let passes = Error::of_shortage(&error);
        passes.unwrap_or_else(|| directory.poison.set(Scope::Directory, &error))
    })
}
