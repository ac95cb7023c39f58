//! Opens the database, after the checks of its files that fjall lacks.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use fjall::Database;
use xxhash_rust::xxh3::xxh3_128;

use super::MAX_AGE;

/// fjall's default, which alone nearly fills the common limit of 1,024 for a process.
const MAX_OPEN_TABLES: usize = 900;
/// As fjall opens a database, it queues a merge for each keyspace before its thread runs. With more
/// than this many it waits for good.
pub(super) const MAX_KEYSPACES_AT_OPEN: usize = 1000;

/// How many files the process may have open.
#[cfg(unix)]
pub(super) fn file_limit() -> usize {
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    limit.map_or(usize::MAX, |limit| limit.try_into().unwrap_or(usize::MAX))
}

#[cfg(not(unix))]
pub(super) fn file_limit() -> usize {
    usize::MAX
}

pub(super) fn open_database(path: &Path, file_limit: usize) -> fjall::Result<Database> {
    let keyspaces = path.join("keyspaces");
    if keyspaces.try_exists()? && is_outdated(&keyspaces)? {
        // fjall keeps the settings of each deleted keyspace for good, and copies them all whenever
        // one is created or deleted. Once none is left it also gives their ids out again, and may
        // take the new ones for deleted.
        fs::remove_dir_all(path)?;
    }
    if keyspaces.try_exists()? {
        // Without its journal, although that is empty, fjall numbers new writes from zero, and a
        // merge then prefers the old values.
        if !path.join("0.jnl").try_exists()? {
            return Err(io::Error::other("the file 0.jnl is missing").into());
        }
        drop_surplus(&keyspaces, MAX_KEYSPACES_AT_OPEN)?;
        for keyspace in fs::read_dir(keyspaces)? {
            check_manifest(&keyspace?.path())?;
        }
    }
    // The rest is for merges, connections, other apps and the program itself.
    let open_tables = (file_limit / 8).min(MAX_OPEN_TABLES);
    let builder = Database::builder(path).worker_threads(1);
    builder.max_cached_files(Some(open_tables)).open()
}

/// The files `current` of the tasks' keyspaces, by their ids. fjall replaces one at each write.
fn current_files(keyspaces: &Path) -> io::Result<BTreeMap<u64, PathBuf>> {
    let mut files = BTreeMap::new();
    for keyspace in fs::read_dir(keyspaces)? {
        let keyspace = keyspace?;
        let id = keyspace.file_name().to_str().and_then(|id| id.parse().ok());
        let file = keyspace.path().join("current");
        // The keyspace 0 holds the names of the others.
        files.extend((id.filter(|id| *id > 0 && file.is_file())).map(|id| (id, file)));
    }
    Ok(files)
}

/// Whether no checkpoint is recent enough to be used.
fn is_outdated(keyspaces: &Path) -> io::Result<bool> {
    let mut newest = None;
    for file in current_files(keyspaces)?.values() {
        newest = newest.max(Some(fs::metadata(file)?.modified()?));
    }
    Ok(newest.is_none_or(|time| time.elapsed().is_ok_and(|age| age > MAX_AGE)))
}

/// Has fjall delete all keyspaces but the `most` newest. Their names stay stored under their ids,
/// so the highest id must stay too: fjall would give it to another keyspace.
pub(super) fn drop_surplus(keyspaces: &Path, most: usize) -> io::Result<()> {
    let newest_first = current_files(keyspaces)?.into_values().rev();
    newest_first.skip(most).try_for_each(fs::remove_file)
}

/// A manifest says which tables a keyspace has, and which of them are newer. fjall writes its
/// number and its checksum to the file `current`, but does not compare them.
fn check_manifest(keyspace: &Path) -> io::Result<()> {
    let current = keyspace.join("current");
    if !current.is_file() {
        // fjall deletes such a keyspace.
        return Ok(());
    }
    let current = fs::read(current)?;
    if let Some((number, rest)) = current.split_first_chunk() {
        let manifest = fs::read(keyspace.join(format!("v{}", u64::from_le_bytes(*number))))?;
        if rest.starts_with(&xxh3_128(&manifest).to_le_bytes()) {
            return Ok(());
        }
    }
    let problem = format!(
        "the manifest of {} has a wrong checksum",
        keyspace.display()
    );
    Err(io::Error::other(problem))
}
