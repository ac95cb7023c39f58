//! Applied states that are too large to stand in a checkpoint.
//!
//! Both kept checkpoints name the same file for a log that was idle between them, so the older one
//! cannot stand in for it. Each file therefore has a spare with the same bytes. A checkpoint that
//! stores a snapshot checks the files that are there, and writes again those that are damaged. That
//! of a start stores all.

use std::path::{Path, PathBuf};

use bytes::Bytes;

use super::file::{read_needed, snapshot_path, write_whole};
use super::{Applied, Snapshot, write_with_reserve};
use crate::directory::Directory;
use crate::error::{Error, Result};
use crate::fs::Fs;
use crate::{LogId, RaftIndex};

/// Releases without spares remove a file of this name, as a snapshot that nothing names.
pub(super) fn spare_of(path: &Path) -> PathBuf {
    path.with_extension("spare.snapshot")
}

/// Stores a log's snapshot inline or in a separate file.
pub(super) fn store_snapshot(
    directory: &Directory,
    log: LogId,
    index: RaftIndex,
    snapshot: Bytes,
) -> Result<Snapshot> {
    let (fs, bytes) = (&*directory.fs, snapshot.len() as u64);
    if bytes <= directory.config.inline_snapshot_bytes {
        return Ok(Snapshot::Inline(snapshot));
    }
    let crc = crc32fast::hash(&snapshot);
    let path = snapshot_path(log, index, crc);
    if !keep_if_whole(fs, &path, bytes, crc)? {
        write_with_reserve(directory, || write_whole(fs, &path, &snapshot))?;
    }
    if let Err(error) = write_spare(directory, &spare_of(&path), &snapshot, crc) {
        tracing::debug!(%log, %error, "a snapshot has no spare");
    }
    Ok(Snapshot::File { bytes, crc })
}

/// Takes no space below the disk's floor.
fn write_spare(directory: &Directory, path: &Path, snapshot: &[u8], crc: u32) -> Result<()> {
    let (fs, bytes) = (&*directory.fs, snapshot.len() as u64);
    if !keep_if_whole(fs, path, bytes, crc)? {
        directory.gauge.check(bytes)?;
        let file = fs.create(path, bytes)?;
        if let Err(error) = (file.write_all_at(snapshot, 0)).and_then(|()| file.sync_data()) {
            fs.remove_file(path)?;
            return Err(error.into());
        }
    }
    Ok(())
}

/// The snapshot of an applied state.
///
/// # Errors
/// [`Error::Corrupt`] if neither of its files is whole; a retriable one if they cannot be read now.
pub(crate) fn load_snapshot(fs: &dyn Fs, log: LogId, applied: &Applied) -> Result<Bytes> {
    let (bytes, crc) = match &applied.snapshot {
        Snapshot::Inline(bytes) => return Ok(bytes.clone()),
        Snapshot::File { bytes, crc } => (*bytes, *crc),
    };
    let path = snapshot_path(log, applied.index, crc);
    let error = match read_checked(fs, &path, bytes, crc) {
        Err(error) if !error.is_retriable() => error,
        read => return read,
    };
    match read_checked(fs, &spare_of(&path), bytes, crc) {
        Err(of_spare) if !of_spare.is_retriable() => Err(error),
        read => {
            read.inspect(|_| tracing::warn!(%error, "a snapshot is corrupt; its spare is used"))
        }
    }
}

/// Whether the file has this snapshot. One that is damaged is removed.
fn keep_if_whole(fs: &dyn Fs, path: &Path, bytes: u64, crc: u32) -> Result<bool> {
    if fs.len(path)?.is_none() {
        return Ok(false);
    }
    match read_checked(fs, path, bytes, crc) {
        Ok(_) => Ok(true),
        Err(error) if error.is_retriable() => Err(error),
        Err(_) => Ok(fs.remove_file(path).map(|()| false)?),
    }
}

fn read_checked(fs: &dyn Fs, path: &Path, bytes: u64, crc: u32) -> Result<Bytes> {
    let read = read_needed(fs, path)?;
    if read.len() as u64 != bytes || crc32fast::hash(&read) != crc {
        return Err(Error::Corrupt {
            path: path.display().to_string(),
            reason: "its contents are corrupt".to_owned(),
        });
    }
    Ok(read)
}
