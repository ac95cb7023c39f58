//! Recovery of a store after a shutdown or a crash.
//!
//! The phases are types, each made from the one before:
//!
//! 1. [`Loaded`]: reads the identity and the newest checkpoint. If that is damaged, uses the
//!    previous one, whose journal is still present.
//! 2. [`Replayed`]: reads the journal from the checkpoint's position to its end. Only the end shows
//!    which groups had been synced, which distinguishes a torn write from damage.
//! 3. [`Restored`]: rebuilds each log. Journaled frames beyond the durable ends are rewritten to
//!    the segments and synced, because a process crash leaves unsynced bytes in the page cache.
//!    The replayed journal is synced too.
//! 4. The store: writes a new checkpoint before any vote, response or append, then removes
//!    unreferenced files.
//!
//! How long this takes is bounded by the checkpoint interval: sealed segments are looked up by name
//! and size, not read.

mod adoption;
mod bounds;
mod build;
mod evidence;
mod finish;
mod frames;
mod orphans;
pub(crate) mod quarantine;
mod rebuild;
mod replay;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub use self::adoption::Creation;
use self::evidence::Evidence;
pub(crate) use self::orphans::{OWN_DIRECTORIES, is_marked, remove_remains};
use self::rebuild::{Rebuilder, Rebuilt};
use self::replay::LogReplay;
use crate::LogId;
use crate::checkpoint::{self, Contents, LogEntry, Progress, Snapshot};
use crate::config::Config;
use crate::directory::Directory;
use crate::error::{Error, Result};
use crate::fs::Fs;
use crate::identity::Identity;
use crate::journal::{self, FrameSource, Random, Record, Scan, Start};
use crate::mutex::lock;
use crate::parallel;
use crate::pool::Pool;
use crate::run_mark::{LastRun, RunMark};
use crate::segment::{self, Limits, SegmentFiles};
use crate::store::RecoveredLog;

/// What recovery hands to the store.
pub(crate) struct Recovered {
    pub(crate) directory: Arc<Directory>,
    pub(crate) progress: Arc<Progress>,
    pub(crate) logs: Vec<RecoveredLog>,
    pub(crate) unknown_directories: Vec<String>,
    pub(crate) quarantined_files: Vec<String>,
    pub(crate) damage: Option<String>,
}

/// Phase 1: the checkpoint to start from.
#[derive(Debug)]
struct Loaded {
    contents: Contents,
    logs: BTreeMap<LogId, LogReplay>,
    snapshots: BTreeSet<PathBuf>,
    /// Whether a newer checkpoint is damaged.
    fell_back: bool,
}

/// Phase 2: all that is known without the segments.
#[derive(Debug)]
struct Replayed {
    contents: Contents,
    snapshots: BTreeSet<PathBuf>,
    logs: BTreeMap<LogId, LogReplay>,
    /// Deleted logs and their directories.
    deleted: BTreeMap<LogId, String>,
    scan: Scan,
    evidence: Evidence,
    fell_back: bool,
}

/// Phase 3: durable logs, each intact or known to be damaged.
#[derive(Debug)]
struct Restored {
    contents: Contents,
    snapshots: BTreeSet<PathBuf>,
    logs: Vec<Rebuilt>,
    deleted: BTreeMap<LogId, String>,
    scan: Scan,
    damaged_group: Option<u64>,
    fell_back: bool,
}

/// Writes the first checkpoint and the identity of a new directory.
///
/// # Errors
/// [`Error::Corrupt`] when the directory has logs but no identity.
pub(crate) fn found(fs: &dyn Fs, random: &Random) -> Result<Identity> {
    // The first journal file is created after the identity.
    let has_journal = !fs.list(Path::new(journal::DIRECTORY))?.is_empty();
    for number in checkpoint::FILES.list(fs)? {
        let has_logs =
            checkpoint::read(fs, number).map_or(true, |contents| !contents.logs.is_empty());
        if has_logs || has_journal {
            return Err(Identity::missing());
        }
        fs.remove_file(&checkpoint::FILES.path(number))?;
    }
    let journal = Start { file: 1, group: 1 };
    let contents = Contents {
        number: 1,
        journal,
        synced_group: 0,
        logs: vec![],
        deleted: vec![],
        difference: None,
    };
    checkpoint::write(fs, &contents)?;
    journal::synced_mark::write(fs, 0)?;
    RunMark::default().set_clean(fs)?;
    let identity = Identity::new(&mut *lock(random));
    identity.write(fs)?;
    Ok(identity)
}

/// Recovers a directory that has an identity.
///
/// # Errors
/// [`Error::Corrupt`] when no checkpoint is whole; [`Error::Io`], [`Error::NoSpace`]: nothing is
/// lost, try again.
pub(crate) fn recover(
    fs: Arc<dyn Fs>,
    random: Random,
    config: Config,
    identity: Identity,
    adopted: Vec<Creation>,
) -> Result<Recovered> {
    let last_run = RunMark::read(&*fs)?;
    let limits = Limits {
        open_files: config.open_segments,
        pool_bytes: config.pool_bytes,
        shares_files: config.shares_segment_files,
    };
    let files = SegmentFiles::open(Arc::clone(&fs), limits)?;
    // Recovery can use the reserved space too.
    let pool = Arc::new(Pool::open(Arc::clone(&fs), config.pool_bytes)?);
    let restored = Loaded::read(&*fs)?
        .replay_adopting(&*fs, last_run, adopted)?
        .restore(&fs, &files)?;
    let identity = pool.with_reserve(|| identity.raise_format(&*fs))?;
    restored.into_store(fs, files, pool, random, config, identity)
}

impl Loaded {
    fn read(fs: &dyn Fs) -> Result<Self> {
        let mut numbers = checkpoint::FILES.list(fs)?;
        let mut first_error = None;
        while let Some(number) = numbers.pop() {
            match Self::read_one(fs, number) {
                Ok(loaded) => {
                    let fell_back = first_error.is_some();
                    return Ok(Self {
                        fell_back,
                        ..loaded
                    });
                }
                Err(error @ Error::Corrupt { .. }) => {
                    tracing::warn!(
                        %error,
                        "a checkpoint is corrupt; the one before it is used if there is one"
                    );
                    first_error.get_or_insert(error);
                    if !numbers.is_empty() {
                        fs.rename(
                            &checkpoint::FILES.path(number),
                            &checkpoint::FILES.path(number).with_extension("damaged"),
                        )?;
                    }
                }
                Err(error) => return Err(error),
            }
        }
        Err(first_error.unwrap_or_else(|| Error::Corrupt {
            path: checkpoint::DIRECTORY.to_owned(),
            reason: "there is no checkpoint".to_owned(),
        }))
    }

    fn read_one(fs: &dyn Fs, number: u64) -> Result<Self> {
        let contents = checkpoint::read(fs, number)?;
        let corrupt = |reason: &str| Error::Corrupt {
            path: checkpoint::FILES.path(number).display().to_string(),
            reason: reason.to_owned(),
        };
        if !contents.deleted.iter().all(|log| bounds::is_inside(&log.1)) {
            return Err(corrupt("a deleted log lies outside of the data directory"));
        }
        let mut logs = BTreeMap::new();
        let mut snapshots = BTreeSet::new();
        for bytes in &contents.logs {
            let entry = LogEntry::decode(bytes.clone()).filter(bounds::holds_entry);
            let mut entry = entry.ok_or_else(|| corrupt("a log entry is invalid"))?;
            snapshots.extend(entry.snapshot_file());
            let snapshot = checkpoint::load_snapshot(fs, entry.log, &entry.applied)?;
            entry.applied.snapshot = Snapshot::Inline(snapshot);
            let replay =
                LogReplay::from_entry(entry).ok_or_else(|| corrupt("a log head is invalid"))?;
            logs.insert(replay.log, replay);
        }
        Ok(Self {
            contents,
            logs,
            snapshots,
            fell_back: false,
        })
    }

    /// Reads the journal.
    fn replay(self, fs: &dyn Fs, last_run: LastRun) -> Result<Replayed> {
        let Self {
            contents,
            mut logs,
            snapshots,
            fell_back,
        } = self;
        let mut deleted: BTreeMap<LogId, String> = contents.deleted.iter().cloned().collect();
        let scan = journal::scan(fs, contents.journal, &mut |mut group| {
            while let Some((record, location)) = group.next_record()? {
                let log = record.log();
                if !bounds::holds_record(&record) {
                    return Err(Error::Corrupt {
                        path: journal::DIRECTORY.to_owned(),
                        reason: format!("group {} holds an impossible record", group.number),
                    });
                }
                match record {
                    Record::LogOpened { spec, applied, .. } => {
                        // A tombstone outlasts the files, and the id may be in use again by then.
                        deleted.remove(&log);
                        logs.entry(log)
                            .or_insert_with(|| LogReplay::opened(log, spec, applied));
                    }
                    Record::LogDeleted { .. } => {
                        if let Some(replay) = logs.remove(&log) {
                            deleted.insert(log, replay.spec.directory);
                        }
                    }
                    record => {
                        if let Some(replay) = logs.get_mut(&log) {
                            replay.apply(record, location, group.number);
                        }
                    }
                }
            }
            Ok(())
        })?;
        if !bounds::are_small(&[scan.next_group, scan.synced_through, contents.synced_group]) {
            return Err(Error::Corrupt {
                path: journal::DIRECTORY.to_owned(),
                reason: "a group has an impossible number".to_owned(),
            });
        }
        let damaged_group = scan.damaged(contents.synced_group);
        if let Some(group) = damaged_group {
            tracing::error!(
                group,
                "the journal is corrupt: synced write groups are missing"
            );
        }
        let evidence = Evidence {
            damaged_group,
            is_torn: !scan.missing.is_empty(),
            last_run: match last_run {
                // The lost checkpoint may have been the only record of where cached frames end.
                LastRun::Clean if fell_back => LastRun::CacheKept,
                other => other,
            },
        };
        Ok(Replayed {
            contents,
            snapshots,
            logs,
            deleted,
            scan,
            evidence,
            fell_back,
        })
    }
}

impl Replayed {
    /// Puts each log together and makes it durable.
    fn restore(self, fs: &Arc<dyn Fs>, files: &Arc<SegmentFiles>) -> Result<Restored> {
        let mut rebuilder = Rebuilder {
            fs: &**fs,
            files,
            source: FrameSource::new(Arc::clone(fs)),
            evidence: self.evidence,
            directories: BTreeSet::new(),
            unsynced: vec![],
        };
        let rebuilt: Result<Vec<_>> = self
            .logs
            .into_values()
            .map(|replay| rebuilder.rebuild(replay))
            .collect();
        let logs = rebuilt?;
        rebuilder.sync_segments().map_err(|error| match error {
            segment::Error::Io(error) => Error::Io(error),
            segment::Error::Damaged { reason, .. } => Error::Corrupt {
                path: "topics".to_owned(),
                reason,
            },
        })?;
        let directories: BTreeSet<&Path> = rebuilder
            .directories
            .iter()
            .flat_map(|directory| directory.ancestors())
            .collect();
        let directories: Vec<&Path> = directories.into_iter().collect();
        parallel::try_for_each(&directories, |directory| fs.sync_dir(directory))?;
        // Later groups will say that these were synced, and a start that finds the next checkpoint
        // damaged reads them again.
        self.scan.sync(&**fs, self.contents.journal)?;
        for rebuilt in &logs {
            if let Some(damage) = &rebuilt.damage {
                tracing::error!(
                    log = %rebuilt.replay.log,
                    reason = %damage.reason,
                    "a log is corrupt"
                );
            }
        }
        Ok(Restored {
            contents: self.contents,
            snapshots: self.snapshots,
            logs,
            deleted: self.deleted,
            scan: self.scan,
            damaged_group: self.evidence.damaged_group,
            fell_back: self.fell_back,
        })
    }
}
