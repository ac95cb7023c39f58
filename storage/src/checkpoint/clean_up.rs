//! Removes the files that neither the two retained checkpoints nor their journal reference.
//!
//! A deleted topic can leave thousands. Writes stop when the next checkpoint is late, so removal
//! yields to it, and goes on afterwards.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::path::{Path, PathBuf};

use super::snapshot_file::spare_of;
use super::{Checkpoint, DIRECTORY, FILES, base};
use crate::directory::Deleted;
use crate::error::Result;
use crate::fs;
use crate::journal::Start;

/// Files and directories of deleted logs that each checkpoint removes, however busy the store is.
const LEAST_REMOVALS: usize = 32;

impl Checkpoint {
    /// Cleans up after checkpoint `number`. The journal of the one before begins at `older`.
    ///
    /// What cannot be removed is logged and left, so that one stray entry does not fill the disk.
    pub(super) fn clean_up(&self, number: u64, older: Start) {
        let directory = &self.directory;
        or_warn(remove_checkpoints_before(&*directory.fs, number));
        or_warn(directory.journal.release_below(older.file));
        // A trimmed segment that still waits may be in the directory of a deleted log.
        if self.retire_segments(number) {
            self.remove_deleted(number);
        }
        or_warn(directory.files.collect());
        or_warn(self.remove_unnamed_files());
        directory.restore_reserve();
    }

    fn is_next_due(&self) -> bool {
        let directory = &self.directory;
        self.progress.uncovered_bytes(directory) >= directory.config.checkpoint_interval_bytes
    }

    /// Keeps pace with the writers: it retires more than they can fill between two checkpoints.
    /// False if some still wait.
    fn retire_segments(&self, number: u64) -> bool {
        let directory = &self.directory;
        let is_gone = |(since, _): &mut (u64, _)| *since < number;
        let mut gone: Vec<_> = (directory.registry().retired.extract_if(.., is_gone)).collect();
        let mut owed_bytes = directory.config.checkpoint_interval_bytes.saturating_mul(4);
        while let Some((_, sealed)) = gone.pop_if(|_| owed_bytes > 0 || !self.is_next_due()) {
            owed_bytes = owed_bytes.saturating_sub(sealed.segment.spec().file_bytes);
            or_warn(directory.files.retire(sealed.segment));
        }
        let is_done = gone.is_empty();
        directory.registry().retired.append(&mut gone);
        is_done
    }

    fn remove_deleted(&self, number: u64) {
        let directory = &self.directory;
        let is_gone = |log: &mut Deleted| log.gone_since.is_some_and(|since| since < number);
        let mut gone: Vec<_> = (directory.registry().deleted.extract_if(.., is_gone)).collect();
        let mut removals = 0..LEAST_REMOVALS;
        let mut goes_on = || removals.next().is_some() || !self.is_next_due();
        while let Some(mut log) = gone.pop_if(|_| goes_on()) {
            if let Some(sealed) = log.segments.pop() {
                or_warn(directory.files.discard(sealed.segment));
                gone.push(log);
                continue;
            }
            if let Some(next_file) = &log.next_file {
                next_file.give_up(&*directory.fs);
            }
            if or_warn(remove_log_directory(
                &*directory.fs,
                Path::new(&log.directory),
            )) {
                // Only now may another log take its place.
                directory.registry().directories.remove(&log.directory);
            }
        }
        directory.registry().deleted.append(&mut gone);
    }

    /// Removes the snapshots and bases that neither this checkpoint nor the one before names.
    fn remove_unnamed_files(&self) -> Result<()> {
        let named: BTreeSet<PathBuf> = {
            let registry = self.directory.registry();
            let logs = registry.logs.values();
            logs.filter_map(|log| log.snapshot_file.clone()).collect()
        };
        let before = self.progress.swap_snapshots(named.clone());
        let bases = self.progress.base_files();
        let snapshots = named.into_iter().chain(before);
        let snapshots = BTreeSet::from_iter(snapshots.flat_map(|path| [spare_of(&path), path]));
        remove_unnamed(&*self.directory.fs, |path| {
            snapshots.contains(path) || bases.contains(path)
        })?;
        Ok(())
    }
}

/// Logs a removal that failed. True if it succeeded.
fn or_warn<T>(removed: std::result::Result<T, impl Display>) -> bool {
    if let Err(error) = &removed {
        tracing::warn!(%error, "a file that is not needed any more could not be removed");
    }
    removed.is_ok()
}

/// Removes the checkpoints that are older than the one before `number`.
fn remove_checkpoints_before(fs: &dyn fs::Fs, number: u64) -> fs::Result<()> {
    for old in FILES.list(fs)?.into_iter().filter(|old| old + 1 < number) {
        or_warn(fs.remove_file(&FILES.path(old)));
    }
    Ok(())
}

/// Removes the snapshots and bases for which `is_named` is false.
fn remove_unnamed(fs: &dyn fs::Fs, is_named: impl Fn(&PathBuf) -> bool) -> fs::Result<()> {
    for entry in fs.list(Path::new(DIRECTORY))? {
        let path = Path::new(DIRECTORY).join(&entry.name);
        let is_part = entry.name.ends_with(".snapshot") || entry.name.ends_with(base::EXTENSION);
        if is_part && !is_named(&path) {
            or_warn(fs.remove_file(&path));
        }
    }
    Ok(())
}

/// Removes the directory of a deleted log, and its parent if that becomes empty. Unknown files are
/// kept.
pub(crate) fn remove_log_directory(fs: &dyn fs::Fs, path: &Path) -> fs::Result<()> {
    for directory in path
        .ancestors()
        .take_while(|path| path.components().count() > 1)
    {
        match fs.list(directory) {
            Ok(entries) if entries.is_empty() => fs.remove_dir(directory)?,
            Err(error) if error.is_not_found() => {}
            Ok(_) => break,
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
