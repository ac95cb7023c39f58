//! The last phase of recovery: builds the store from the restored logs and checkpoints it.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use super::rebuild::Rebuilt;
use super::{Recovered, Restored, orphans, quarantine};
use crate::checkpoint::{Checkpoint, Contents, Progress, Snapshot};
use crate::config::Config;
use crate::directory::{Deleted, Directory, Registered, Registry};
use crate::error::Result;
use crate::fs::Fs;
use crate::identity::Identity;
use crate::journal::{Journal, Random, References, Scan, Start, Supply};
use crate::log::{AppliedState, Frontier, Frontiers, Log, LogParts, LogShared, NextFiles, Sealed};
use crate::poison::Poison;
use crate::pool::Pool;
use crate::run_mark::RunMark;
use crate::segment::{SealedSegment, SegmentFiles};
use crate::space::Gauge;
use crate::store::RecoveredLog;
use crate::sync::{AtomicBool, Mutex};
use crate::{LogId, RaftIndex};

impl Restored {
    /// Starts a new journal, writes a checkpoint and removes unreferenced files.
    pub(super) fn into_store(
        self,
        fs: Arc<dyn Fs>,
        files: Arc<SegmentFiles>,
        pool: Arc<Pool>,
        random: Random,
        config: Config,
        identity: Identity,
    ) -> Result<Recovered> {
        let Self {
            contents,
            snapshots,
            logs,
            deleted,
            scan,
            damaged_group,
            fell_back,
        } = self;
        let poison = Arc::new(Poison::default());
        let next = journal_start(&scan, &contents);
        let identity = Arc::new(Mutex::new(identity));
        let references = References {
            identity: Arc::clone(&identity),
            least_bytes: config.write_once_bytes,
        };
        let supply = Supply::new(
            Arc::clone(&fs),
            Arc::clone(&pool),
            Arc::clone(files.epochs()),
            config.journal_file_bytes,
            next.file,
            &scan.files,
        );
        let journal = Journal::new(
            Arc::clone(&fs),
            supply,
            Arc::clone(&random),
            Arc::clone(&poison),
            references,
            next.group,
        );
        let directory = Arc::new(Directory {
            gauge: Gauge::new(Arc::clone(&fs), config.floor_bytes()),
            frontiers: Frontiers::new(Arc::clone(&fs)),
            slow_log: fs.slow_log().unwrap_or_default(),
            fs,
            config,
            files,
            next_files: NextFiles::default(),
            unsynced_removals: Arc::default(),
            pool,
            journal,
            poison,
            random,
            run_mark: RunMark::default(),
            identity,
            has_leaving: AtomicBool::new(false),
            // The last run may have ended before its purge.
            has_removals: AtomicBool::new(!scan.files.is_empty()),
            full_purges: Arc::default(),
            wants_checkpoint: AtomicBool::new(false),
            registry: Mutex::new(Registry {
                deleted: tombstones(&deleted),
                ..Registry::default()
            }),
        });
        directory.restore_reserve();
        let logs = logs
            .into_iter()
            .map(|rebuilt| into_log(&directory, rebuilt))
            .collect();
        let recovered = Recovered {
            directory,
            progress: Arc::new(Progress::new(&contents, snapshots)),
            logs,
            unknown_directories: vec![],
            quarantined_files: vec![],
            damage: damaged_group.map(|group| format!("group {group} of the journal is corrupt")),
        };
        recovered.settle(&deleted, damaged_group.is_some() || fell_back)
    }
}

impl Recovered {
    /// Checkpoints the recovered state and removes unreferenced files.
    fn settle(mut self, deleted: &BTreeMap<LogId, String>, lost_something: bool) -> Result<Self> {
        let directory = &Arc::clone(&self.directory);
        if lost_something {
            // Mark orphans first: the new checkpoint is intact, so the next start sees no loss.
            let named = orphans::Named::new(&self.logs, &directory.registry(), deleted);
            (directory.pool).with_reserve(|| orphans::mark(&*directory.fs, &named))?;
        }
        self.checkpoint()?;
        if self.logs.iter().any(|it| it.log.lost_tail().is_some()) {
            // Once the run is marked clean, a start from the older checkpoint could not find it.
            self.checkpoint()?;
        }
        directory.set_clean()?;
        self.logs
            .iter()
            .for_each(|recovered| recovered.log.release_tail());
        let named = orphans::Named::new(&self.logs, &directory.registry(), deleted);
        self.unknown_directories = orphans::remove(directory, &named, &self.logs)?;
        self.quarantined_files = quarantine::list(&*directory.fs)?;
        let strangers = self.unknown_directories.iter().cloned();
        directory.registry().strangers.extend(strangers);
        directory.registry().deleted.clear();
        for path in deleted.values() {
            directory.unsynced_removals.add(Path::new(path));
        }
        Ok(self)
    }

    fn checkpoint(&mut self) -> Result<()> {
        self.progress.begin()?;
        let begun = Checkpoint::begin(Arc::clone(&self.directory), Arc::clone(&self.progress))?;
        let capture = |it: &mut RecoveredLog| it.log.capture(it.applied.clone());
        begun.finish(self.logs.iter_mut().map(capture).collect())
    }
}

/// Where the journal goes on: after all that the checkpoint or the journal itself knows of.
fn journal_start(scan: &Scan, contents: &Contents) -> Start {
    let synced_group = scan.synced_through.max(contents.synced_group);
    Start {
        file: scan.next_file.max(contents.journal.file),
        group: scan.next_group.max(synced_group + 1),
    }
}

fn tombstones(deleted: &BTreeMap<LogId, String>) -> Vec<Deleted> {
    let tombstone = |(log, directory): (&LogId, &String)| Deleted {
        log: *log,
        directory: directory.clone(),
        segments: vec![],
        next_file: None,
        gone_since: None,
    };
    deleted.iter().map(tombstone).collect()
}

fn into_log(directory: &Arc<Directory>, rebuilt: Rebuilt) -> RecoveredLog {
    let Rebuilt {
        replay,
        sealed,
        heads,
        terms,
        next_index,
        next_offset,
        damage,
        lost_tail,
    } = rebuilt;
    let shared = Arc::new(LogShared::new(replay.log));
    let path = Path::new(&replay.spec.directory);
    let track = |segment: SealedSegment| {
        let (inner, end) = (Arc::clone(segment.segment()), segment.end());
        if damage.is_none() {
            inner.note_unknown_tail();
        } else {
            // A repair may need the frames that this start has left out.
            inner.forget_leftovers();
        }
        let frontier = Arc::new(Frontier::new(
            inner,
            path.to_owned(),
            Arc::clone(&shared),
            end,
            true,
        ));
        Sealed { segment, frontier }
    };
    let parts = LogParts {
        sealed: sealed.into_iter().map(track).collect(),
        hard_state: replay.hard_state,
        log_start: replay.log_start,
        start: replay.start,
        cleaned: replay.cleaned,
        next_index: next_index.max(RaftIndex(1)),
        next_offset,
        next_generation: replay.next_generation,
        terms,
        heads,
        damage: damage.clone(),
        lost_tail,
        spec: replay.spec.clone(),
    };
    let registered = Registered {
        shared: Arc::clone(&shared),
        directory: replay.spec.directory,
        entry: None,
        snapshot_file: None,
        checkpointed_changes: 0,
        clean_offset: replay.cleaned.clean_offset,
    };
    let mut registry = directory.registry();
    registry.directories.insert(registered.directory.clone());
    registry.logs.insert(replay.log, registered);
    drop(registry);
    let Snapshot::Inline(snapshot) = replay.applied.snapshot else {
        unreachable!("snapshots were loaded with the checkpoint")
    };
    let applied = AppliedState {
        index: replay.applied.index,
        term: replay.applied.term,
        conf_state: replay.applied.conf_state,
        snapshot,
    };
    RecoveredLog {
        log: Log::new(Arc::clone(directory), shared, parts),
        applied,
        damage,
    }
}
