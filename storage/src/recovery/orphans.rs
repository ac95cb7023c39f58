//! Unreferenced files and directories.
//!
//! A segment file that neither the checkpoint nor the journal references is removed, unless the
//! [`quarantine`] keeps it. It is not recycled, because its allocated size is unknown. A directory
//! that belongs to no log may not be ours, so it is reported and kept. Only the directories of
//! deleted logs are removed.
//!
//! If the journal was intact, a directory without a log stems from a creation that was never
//! acknowledged, and creating the log again may remove its files ([`remove_remains`]). If metadata
//! was lost, the directory may hold the records of a log whose creation was lost. It is then marked
//! ([`mark`]) for later starts, which will no longer see the damage, until a repair adopts it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::quarantine;
use crate::LogId;
use crate::checkpoint;
use crate::directory::{Directory, Registry};
use crate::fs::{self, Fs};
use crate::store::RecoveredLog;

/// Top-level directories that hold no logs. A broker keeps the key index in `index`, and may keep
/// its object storage in `bucket`.
pub(crate) const OWN_DIRECTORIES: [&str; 7] = [
    "journal",
    "checkpoint",
    "pool",
    "recycled",
    quarantine::DIRECTORY,
    "index",
    "bucket",
];
const SEGMENT_SUFFIX: &str = ".segment";
/// Marks a directory without a log that may hold one whose creation is lost.
const MARK: &str = "unclaimed";
const MARK_TEXT: &[u8] =
    b"The journal was corrupt when this directory was found, and nothing is left that says whose \
        it is.\n";

/// The paths that the checkpoint and journal reference.
#[derive(Debug)]
pub(crate) struct Named {
    segments: BTreeSet<PathBuf>,
    live: BTreeSet<PathBuf>,
    deleted: BTreeSet<PathBuf>,
}

impl Named {
    pub(crate) fn new(
        logs: &[RecoveredLog],
        registry: &Registry,
        deleted: &BTreeMap<LogId, String>,
    ) -> Self {
        let mut segments: BTreeSet<PathBuf> = logs
            .iter()
            .flat_map(|recovered| recovered.log.segment_paths())
            .collect();
        segments.extend(
            registry
                .retired
                .iter()
                .map(|(_, sealed)| sealed.segment.segment().path()),
        );
        Self {
            segments,
            live: registry
                .logs
                .values()
                .map(|log| PathBuf::from(&log.directory))
                .collect(),
            deleted: deleted.values().map(PathBuf::from).collect(),
        }
    }
}

/// Removes unreferenced files and returns the directories that belong to no log.
///
/// # Errors
/// When a directory cannot be read or a file not be removed.
pub(crate) fn remove(
    directory: &Directory,
    named: &Named,
    logs: &[RecoveredLog],
) -> fs::Result<Vec<String>> {
    let fs = &*directory.fs;
    remove_unfinished(fs)?;
    for recovered in logs {
        let path = Path::new(&recovered.log.spec().directory);
        remove_segments(directory, path, &named.segments, Some(recovered))?;
    }
    for path in &named.deleted {
        remove_segments(directory, path, &named.segments, None)?;
        checkpoint::remove_log_directory(fs, path)?;
    }
    find_all_unknown(fs, named)
}

/// Marks the directories that belong to no log. Call it after metadata was lost, before a new
/// checkpoint hides the loss.
///
/// # Errors
/// When a mark cannot be made durable: the start must be tried again.
pub(crate) fn mark(fs: &dyn Fs, named: &Named) -> fs::Result<()> {
    for directory in find_all_unknown(fs, named)? {
        let directory = Path::new(&directory);
        if !named.deleted.contains(directory) && !is_marked(fs, directory)? {
            checkpoint::write_durably(fs, &directory.join(MARK), MARK_TEXT)?;
        }
    }
    Ok(())
}

/// Whether the directory may hold a log whose creation is lost.
///
/// # Errors
/// When that cannot be read.
pub(crate) fn is_marked(fs: &dyn Fs, directory: &Path) -> fs::Result<bool> {
    Ok(fs.len(&directory.join(MARK))?.is_some())
}

/// Removes what a creation that never became durable left in `directory`.
///
/// # Errors
/// When the directory cannot be read or a file not be removed; what is left can still be removed
/// later.
pub(crate) fn remove_remains(fs: &dyn Fs, directory: &Path) -> fs::Result<()> {
    for entry in fs.list(directory)? {
        if !entry.is_dir && entry.name.ends_with(SEGMENT_SUFFIX) {
            fs.remove_file(&directory.join(entry.name))?;
        }
    }
    Ok(())
}

fn find_all_unknown(fs: &dyn Fs, named: &Named) -> fs::Result<Vec<String>> {
    let mut unknown = vec![];
    for entry in fs.list(Path::new(""))? {
        if entry.is_dir && !OWN_DIRECTORIES.contains(&entry.name.as_str()) {
            find_unknown(fs, Path::new(&entry.name), named, &mut unknown)?;
        }
    }
    Ok(unknown)
}

/// Removes files that were being written when the last run ended.
fn remove_unfinished(fs: &dyn Fs) -> fs::Result<()> {
    for directory in ["", checkpoint::DIRECTORY].map(Path::new) {
        for entry in fs.list(directory)? {
            if !entry.is_dir && entry.name.ends_with(".new") {
                fs.remove_file(&directory.join(entry.name))?;
            }
        }
    }
    Ok(())
}

/// `log` is the log in the directory, unless that is deleted.
fn remove_segments(
    directory: &Directory,
    path: &Path,
    named: &BTreeSet<PathBuf>,
    log: Option<&RecoveredLog>,
) -> fs::Result<()> {
    let entries = match directory.fs.list(path) {
        Err(error) if error.is_not_found() => return Ok(()), // No file, no directory.
        entries => entries?,
    };
    for entry in entries {
        if entry.is_dir {
            continue;
        }
        let file = path.join(&entry.name);
        let is_unnamed = entry.name.ends_with(SEGMENT_SUFFIX) && !named.contains(&file);
        if is_unnamed
            && let Some(recovered) = log
            && quarantine::must_keep(&*directory.fs, &file, recovered)?
        {
            quarantine::keep(directory, &file, &recovered.log)?;
        } else if is_unnamed || entry.name == MARK {
            directory.fs.remove_file(&file)?;
        }
    }
    Ok(())
}

/// Finds non-empty leaf directories that belong to no log.
fn find_unknown(
    fs: &dyn Fs,
    path: &Path,
    named: &Named,
    unknown: &mut Vec<String>,
) -> fs::Result<()> {
    if named.live.contains(path) {
        return Ok(());
    }
    let entries = match fs.list(path) {
        // Such as `lost+found`, which only root may read.
        Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => return Ok(()),
        entries => entries?,
    };
    let mut has_directories = false;
    for entry in entries.iter().filter(|entry| entry.is_dir) {
        has_directories = true;
        find_unknown(fs, &path.join(&entry.name), named, unknown)?;
    }
    if !has_directories && !entries.is_empty() {
        unknown.push(path.display().to_string());
    }
    Ok(())
}
