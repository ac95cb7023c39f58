//! One data directory.

mod metadata;
mod purges;
mod turns;

use std::ops::RangeBounds;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::checkpoint::{Checkpoint, LogStart, Progress};
use crate::config::Config;
use crate::directory::{Directory, Registered};
use crate::error::{Error, Result};
use crate::fs::Fs;
use crate::identity::Identity;
use crate::journal::{self, Random, Record, Turn};
use crate::lock::{DirectoryLock, LockWatch};
use crate::log::{
    AppliedState, Cleaned, Damage, FrontCuts, HardState, Log, LogParts, LogShared, LogSpec,
};
use crate::recovery::{self, Creation};
use crate::segment::Generation;
use crate::space::Space;
use crate::sync::{Mutex, Ordering};
use crate::{LogId, Offset, checkpoint};

/// With so much written since the last checkpoint, requests are likely to arrive during the next.
const BUSY_BYTES: u64 = 1 << 20;

/// One data directory: its journal, its checkpoints and its logs. Shared by all threads.
#[derive(Debug)]
pub struct Store {
    directory: Arc<Directory>,
    progress: Arc<Progress>,
    /// Locked while a purge advances.
    front_cuts: Mutex<FrontCuts>,
    lock: DirectoryLock,
}

/// What [`Store::open`] found.
#[derive(Debug)]
pub struct Opened {
    /// The store.
    pub store: Arc<Store>,
    /// Every log that was not deleted, by id.
    pub logs: Vec<RecoveredLog>,
    /// The directory's identity.
    pub identity: Identity,
    /// Directories that belong to no log, relative to the data directory. They are kept.
    pub unknown_directories: Vec<String>,
    /// Segment files that this or an earlier start could neither use nor safely delete, relative
    /// to the data directory.
    pub quarantined_files: Vec<String>,
    /// Describes synced journal data that was lost. Logs created in the lost part are missing from
    /// `logs`, and logs deleted in it may be present. Each log reports its own damage.
    pub damage: Option<String>,
}

/// A log as it was left.
#[derive(Debug)]
pub struct RecoveredLog {
    /// The log.
    pub log: Log,
    /// The state of its group as last checkpointed: frames above its index are still to be applied.
    pub applied: AppliedState,
    /// What could not be recovered.
    pub damage: Option<Damage>,
}

/// How urgent a checkpoint is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pressure {
    /// Not yet.
    None,
    /// Begin one.
    Due,
    /// Nothing may be written before one is done.
    TurnsMustWait,
}

/// The failures of a data directory and its logs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Health {
    /// Why the directory takes no more writes.
    pub poisoned: Option<Arc<str>>,
    /// The logs that take no more writes, and why.
    pub poisoned_logs: Vec<(LogId, Arc<str>)>,
    /// The logs that reject appends because readers found damage, each with the first error. For
    /// damage found by recovery, see [`RecoveredLog::damage`].
    pub damaged_logs: Vec<(LogId, Arc<str>)>,
}

impl Store {
    /// Locks and recovers the data directory. All recovered data is durable on return. Blocks.
    ///
    /// # Errors
    /// [`Error::Locked`], [`Error::UnsupportedFormat`]; [`Error::Corrupt`] when the identity or
    /// every checkpoint is unreadable; [`Error::Invalid`] for an invalid configuration;
    /// [`Error::Io`] or a retriable one: nothing is lost, try again.
    pub fn open(
        fs: Arc<dyn Fs>,
        random: Box<dyn FnMut() -> u64 + Send>,
        config: Config,
    ) -> Result<Opened> {
        Self::open_adopting(fs, random, config, vec![])
    }

    /// The same, and takes over the files of logs whose creation is lost. These logs are damaged,
    /// and their files that are of no use are removed or quarantined: see a dry run first.
    ///
    /// # Errors
    /// As [`Store::open`].
    pub fn open_adopting(
        fs: Arc<dyn Fs>,
        random: Box<dyn FnMut() -> u64 + Send>,
        config: Config,
        adopted: Vec<Creation>,
    ) -> Result<Opened> {
        config.validate()?;
        let lock = DirectoryLock::take(&*fs)?;
        let random: Random = Arc::new(Mutex::new(random));
        for directory in [journal::DIRECTORY, checkpoint::DIRECTORY] {
            fs.create_dir_all(Path::new(directory))?;
        }
        fs.sync_dir(Path::new(""))?;
        let identity = match Identity::read(&*fs)? {
            Some(identity) => identity,
            None => recovery::found(&*fs, &random)?,
        };
        let recovered = recovery::recover(fs, random, config, identity, adopted)?;
        let store = Self {
            directory: recovered.directory,
            progress: recovered.progress,
            front_cuts: Mutex::default(),
            lock,
        };
        store.identity().keep_spare(&*store.directory.fs);
        Ok(Opened {
            identity: store.identity(),
            store: Arc::new(store),
            logs: recovered.logs,
            unknown_directories: recovered.unknown_directories,
            quarantined_files: recovered.quarantined_files,
            damage: recovered.damage,
        })
    }

    /// Creates an empty log whose group starts with `applied` (index 0 and the initial members). It
    /// is durable once the turn's ticket is synced. Files left by a creation that a crash undid are
    /// removed.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an id or a directory that is in use, or a directory that is not a
    /// plain relative path; [`Error::Corrupt`] for a directory that belonged to no log at a start
    /// that found the journal or a checkpoint damaged; [`Error::Io`]; [`Error::Poisoned`].
    pub fn create_log(
        &self,
        turn: &mut Turn,
        id: LogId,
        spec: LogSpec,
        applied: AppliedState,
    ) -> Result<Log> {
        self.directory.check()?;
        check_spec(&spec)?;
        let shared = Arc::new(LogShared::new(id));
        {
            let mut registry = self.directory.registry();
            if registry.strangers.contains(&spec.directory) {
                self.clear_remains(id, &spec.directory)?;
                registry.strangers.remove(&spec.directory);
            }
            let is_taken = registry.logs.contains_key(&id)
                || registry.deleted.iter().any(|deleted| deleted.log == id)
                || registry.directories.contains(&spec.directory);
            if is_taken {
                return Err(Error::invalid(format!(
                    "log {id} or directory {} already exists",
                    spec.directory
                )));
            }
            registry.directories.insert(spec.directory.clone());
            let registered = Registered {
                shared: Arc::clone(&shared),
                directory: spec.directory.clone(),
                entry: None,
                snapshot_file: None,
                checkpointed_changes: 0,
                clean_offset: Offset(0),
            };
            registry.logs.insert(id, registered);
        }
        let start = LogStart {
            index: applied.index.next(),
            offset: Offset(0),
            term_before: applied.term,
        };
        turn.add(&Record::LogOpened {
            log: id,
            spec: spec.clone(),
            applied,
        });
        let parts = LogParts {
            spec,
            hard_state: HardState::default(),
            log_start: Offset(0),
            start,
            cleaned: Cleaned::default(),
            next_index: start.index,
            next_offset: Offset(0),
            next_generation: Generation(1),
            terms: vec![],
            sealed: vec![],
            heads: vec![],
            damage: None,
            lost_tail: None,
        };
        Ok(Log::new(Arc::clone(&self.directory), shared, parts))
    }

    /// Removes what is left of a creation that was never durable.
    fn clear_remains(&self, id: LogId, directory: &str) -> Result<()> {
        let fs = &*self.directory.fs;
        if recovery::is_marked(fs, Path::new(directory))? {
            // The lost metadata may have referenced these files; an empty log would hide them.
            return Err(Error::Corrupt {
                path: directory.to_owned(),
                reason: format!(
                    "there are files, but nothing says that log {id} was created: if no other \
                     replica has its records, stop the broker and run `highwater-broker repair`"
                ),
            });
        }
        tracing::info!(
            log = %id,
            directory,
            "a crash undid the creation of the log; its files are removed"
        );
        Ok(recovery::remove_remains(fs, Path::new(directory))?)
    }

    /// Deletes a log. Its files are removed once no checkpoint or journal references them.
    pub fn delete_log(&self, turn: &mut Turn, log: Log) {
        turn.add(&Record::LogDeleted { log: log.id() });
        let deleted = log.into_deleted();
        let mut registry = self.directory.registry();
        registry.logs.remove(&deleted.log);
        registry.deleted.push(deleted);
        self.directory.note_removal();
    }

    /// How urgent a checkpoint is.
    pub fn checkpoint_pressure(&self) -> Pressure {
        let interval = self.directory.config.checkpoint_interval_bytes;
        let written = self.progress.uncovered_bytes(&self.directory);
        if (self.progress).is_full(&self.directory, interval.saturating_mul(2)) {
            Pressure::TurnsMustWait
        } else if self.progress.is_running() {
            Pressure::None
        } else if written >= interval
            || self.directory.retired_bytes() >= interval
            || self.is_room_awaited(written)
            || self.directory.wants_checkpoint.load(Ordering::Acquire)
        {
            Pressure::Due
        } else {
            Pressure::None
        }
    }

    /// How long turns have been waiting for a checkpoint, if they are.
    pub fn journal_full_for(&self) -> Option<Duration> {
        self.progress.full_for()
    }

    /// Whether records are refused for lack of space that a checkpoint would free by deleting
    /// segment or journal files.
    fn is_room_awaited(&self, written_bytes: u64) -> bool {
        let directory = &self.directory;
        directory.gauge.was_refusing()
            && (directory.has_leaving.load(Ordering::Acquire)
                || directory.retired_bytes() > 0
                || written_bytes >= directory.config.journal_file_bytes)
    }

    /// Bytes journaled, referred to, or cached for logs with `write_caching`, since the start.
    pub fn written_bytes(&self) -> u64 {
        self.directory.journal.written_bytes()
    }

    /// The part of those that the journal only refers to: see [`Config::write_once_bytes`].
    pub fn referenced_bytes(&self) -> u64 {
        self.directory.journal.referenced_bytes()
    }

    /// Whether a restart would have to replay changes made since the newest checkpoint, or files
    /// are waiting for the next checkpoint to delete them.
    pub fn is_behind(&self) -> bool {
        let registry = self.directory.registry();
        let mut logs = registry.logs.values();
        !registry.deleted.is_empty()
            || !registry.retired.is_empty()
            || logs
                .any(|log| log.entry.is_none() || log.checkpointed_changes != log.shared.changes())
    }

    /// Closes segments unused since the last call, so that idle logs hold no files open. Segments
    /// that no checkpoint has synced stay open. Removes files that were created ahead and are
    /// unused as long. Blocks.
    pub fn close_unused_segments(&self) {
        self.directory.files.open_files().close_unused();
        self.directory.next_files.remove_unused(&*self.directory.fs);
    }

    /// Begins a checkpoint; one at a time.
    ///
    /// # Errors
    /// [`Error::Invalid`] while another is running; [`Error::Poisoned`]; a retriable error.
    pub fn begin_checkpoint(&self) -> Result<Checkpoint> {
        self.directory.check()?;
        let is_busy = self.checkpoint_pressure() > Pressure::None
            || self.progress.uncovered_bytes(&self.directory) >= BUSY_BYTES;
        self.progress.begin()?;
        // Syncs wait while the checkpoint rolls the journal.
        let prepared = if is_busy {
            self.prepare_journal_file()
        } else {
            Ok(())
        };
        let begin = |()| Checkpoint::begin(Arc::clone(&self.directory), Arc::clone(&self.progress));
        let begun = prepared.and_then(begin);
        if begun.is_err() {
            self.progress.end();
        }
        begun
    }

    /// The data directory, for files that belong to no log.
    pub fn fs(&self) -> &Arc<dyn Fs> {
        &self.directory.fs
    }

    /// Disk space, as measured for refusing records.
    pub fn space(&self) -> Space {
        self.directory.space()
    }

    /// Whether records were refused at the last such measurement, or at a later allocation.
    pub fn was_refusing(&self) -> bool {
        self.directory.gauge.was_refusing()
    }

    /// The slow operations on this directory's files, and those that its users record.
    pub fn slow_log(&self) -> &crate::SlowLog {
        &self.directory.slow_log
    }

    /// Deletes pooled files while free space is below the minimum, and checks whether space is
    /// available again after a failed allocation. Call it periodically. Blocks.
    ///
    /// # Errors
    /// When a file that is not needed cannot be removed.
    pub fn tend_space(&self) -> Result<()> {
        Ok(self.directory.tend_space()?)
    }

    /// Whether the directory and its logs work. It looks at every log.
    pub fn health(&self) -> Health {
        self.health_of(..)
    }

    /// The same for some logs only.
    pub fn health_of(&self, logs: impl RangeBounds<LogId>) -> Health {
        let mut health = Health {
            poisoned: self.poisoned(),
            ..Health::default()
        };
        for (log, registered) in self.directory.registry().logs.range(logs) {
            if let Some(reason) = registered.shared.poison_reason() {
                health.poisoned_logs.push((*log, reason));
            }
            if let Some(met) = registered.shared.damage().blocking() {
                health.damaged_logs.push((*log, met.reason));
            }
        }
        health
    }

    /// Why the directory takes no more writes, if it has failed.
    pub fn poisoned(&self) -> Option<Arc<str>> {
        self.directory.poison.reason()
    }

    /// Syncs everything, including cached frames, and records a clean shutdown. Call it after all
    /// writers have stopped. Blocks.
    ///
    /// # Errors
    /// As [`Store::sync`]; the next start then treats this as a crash.
    pub fn close(&self) -> Result<()> {
        self.sync()?;
        self.directory.journal.heartbeat()?;
        self.directory.frontiers.sync_all(|_, all| all)?;
        while self.directory.next_files.give_back(&*self.directory.fs) {}
        let health = self.health();
        if health.poisoned.is_none() && health.poisoned_logs.is_empty() {
            self.directory.set_clean()?;
        }
        Ok(())
    }

    /// The data directory stays locked until the last reference to the store is dropped.
    pub fn watch_lock(&self) -> LockWatch {
        self.lock.watch()
    }

    /// Segment files that are open now, for tests and metrics.
    pub fn open_segments(&self) -> usize {
        self.directory.files.open_files().count()
    }
}

/// Checks that the log's path is inside the data directory and outside the store's own directories.
fn check_spec(spec: &LogSpec) -> Result<()> {
    let parts: Vec<&str> = spec.directory.split('/').collect();
    let is_plain =
        |part: &&str| !part.is_empty() && *part != "." && *part != ".." && !part.contains('\\');
    if parts.len() < 2 || !parts.iter().all(is_plain) {
        return Err(Error::invalid(format!(
            "{:?} is not a plain path of at least two names",
            spec.directory
        )));
    }
    if recovery::OWN_DIRECTORIES.contains(&parts[0]) {
        return Err(Error::invalid(format!(
            "{:?} is in a directory of the store itself",
            spec.directory
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
